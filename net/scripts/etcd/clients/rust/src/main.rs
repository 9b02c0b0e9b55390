//! A lock, a watch and a lease through the `etcd-client` crate. The arguments are endpoint URLs.
#![forbid(unsafe_code)]

mod checks;

use checks::{Result, lease, lock, watch};
use etcd_client::Client;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let endpoints: Vec<_> = std::env::args().skip(1).collect();
    let (first, last) = endpoints.first().zip(endpoints.last()).ok_or("no endpoint is given")?;
    let mut one = Client::connect([first], None).await?;
    let mut two = Client::connect([last], None).await?;
    let prefix = format!("/rust-{}", std::process::id());
    lock(&mut one, &mut two, &format!("{prefix}/lock")).await?;
    watch(&mut one, &mut two, &format!("{prefix}/watched")).await?;
    lease(&mut one, &mut two, &format!("{prefix}/leased")).await
}
