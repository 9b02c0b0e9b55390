//! Rust clients of a development cluster.

use crate::common::Dev;
use holdfast_client::{Client, Options};
use std::time::Duration;

pub(crate) fn client(dev: &Dev) -> Client {
    client_of(&(0..dev.nodes).map(|node| dev.url(node)).collect::<Vec<_>>())
}

pub(crate) fn client_of(endpoints: &[String]) -> Client {
    let options = Options { timeout: Duration::from_secs(20), ..Options::default() };
    Client::with(endpoints, options).expect("endpoints")
}
