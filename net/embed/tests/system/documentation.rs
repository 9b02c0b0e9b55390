//! Runs the examples in the documentation, which rustdoc only compiles.

use crate::cluster::{Cluster, Counter, soon, stop_all};
use holdfast::{Builder, Host};
use std::error::Error;
use std::net::SocketAddr;
use std::path::Path;

mod front_page {
    include!("../../src/example.rs");

    #[test]
    fn the_example_runs() {
        main().expect("it succeeds");
    }
}

fn directory(cluster: &Cluster) -> &Path {
    cluster.root.path()
}

fn address(cluster: &Cluster) -> SocketAddr {
    cluster.address(1)
}

/// Runs each snippet with a cluster of one, and with these further arguments.
macro_rules! snippets {
    ($($name:ident($($argument:ident),*))*) => {
        const SNIPPETS: &[&str] = &[$(concat!(stringify!($name), ".rs")),*];
        $(mod $name {
            use super::*;

            include!(concat!("../../src/snippets/", stringify!($name), ".rs"));

            #[tokio::test(flavor = "multi_thread")]
            async fn the_example_runs() {
                let cluster = Cluster::new(1);
                let hosts = cluster.start_all().await;
                soon(example(&hosts[0], $($argument(&cluster)),*)).await.expect("it succeeds");
                stop_all(&hosts).await;
            }
        })*
    };
}

snippets! {
    execute()
    execute_once()
    join(directory, address)
    leadership()
    metrics()
    read()
    recover(directory)
    restore_from(directory)
    set_aside(directory)
    status()
    subscribe()
    transfer()
    wait_for()
    wait_for_status()
}

#[test]
fn every_snippet_is_run() {
    for entry in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/src/snippets")).unwrap() {
        let name = entry.unwrap().file_name();
        assert!(SNIPPETS.iter().any(|listed| name == *listed), "{name:?}");
    }
}
