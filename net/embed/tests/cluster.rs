//! Members in this process, on loopback. Each test target has its own module `port`, simulated or real.
#![allow(dead_code, reason = "each target uses its own part")]

use crate::port::Port;
use holdfast::store::Replicated;
use holdfast::{App, Builder, Context, Error, Host};
use holdfast_env::{self as env, clock};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
const HEARTBEAT: Duration = Duration::from_millis(50);
/// Elections start after one to two seconds. More would slow every stop, because the last leader tries to hand over.
const ELECTION: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Counter(pub(crate) u64);

impl App for Counter {
    type Command = u64;
    type Reply = u64;

    fn apply(&mut self, amount: u64, _: &Context) -> u64 {
        self.0 += amount;
        self.0
    }
}

/// The directories and addresses of the members n1 to n6. The first `founders` bootstrap.
pub(crate) struct Cluster {
    pub(crate) root: tempfile::TempDir,
    pub(crate) ports: [Port; 6],
    founders: usize,
}

impl Cluster {
    pub(crate) fn new(founders: usize) -> Self {
        let root = tempfile::tempdir().expect("a directory");
        Self { root, ports: [(); 6].map(|()| Port::reserve()), founders }
    }

    pub(crate) fn directory(&self, n: usize) -> PathBuf {
        self.root.path().join(format!("n{n}"))
    }

    pub(crate) fn address(&self, n: usize) -> SocketAddr {
        self.ports[n - 1].address()
    }

    pub(crate) fn builder(&self, n: usize) -> Builder {
        Builder::new(format!("n{n}"), self.directory(n))
            .initial_members((1..=self.founders).map(|m| (format!("n{m}"), self.address(m))))
            .bootstrap(n <= self.founders)
            .timing(HEARTBEAT, ELECTION)
            .compare_states(Duration::from_millis(200))
            .timeout(PATIENCE)
    }

    pub(crate) async fn start_with<A: Replicated>(
        &self,
        n: usize,
        builder: Builder,
    ) -> Result<Host<A>, Error> {
        self.ports[n - 1].start(builder).await
    }

    pub(crate) async fn start<A: Replicated>(&self, n: usize) -> Host<A> {
        self.start_with(n, self.builder(n)).await.expect("the member starts")
    }

    /// Starts the founders, and waits until they are ready.
    pub(crate) async fn start_all<A: Replicated>(&self) -> Vec<Host<A>> {
        let mut hosts = Vec::new();
        for n in 1..=self.founders {
            hosts.push(self.start(n).await);
        }
        for host in &hosts {
            soon(host.ready()).await.expect("ready");
        }
        hosts
    }
}

pub(crate) async fn soon<T>(future: impl Future<Output = T>) -> T {
    env::timeout(PATIENCE, future).await.expect("it happens in time")
}

/// Repeats an attempt until it succeeds.
pub(crate) async fn eventually<T, E: std::fmt::Debug>(
    mut attempt: impl AsyncFnMut() -> Result<T, E>,
) -> T {
    let started = clock::instant();
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(error) => assert!(clock::since(started) < PATIENCE, "{error:?}"),
        }
        env::sleep(Duration::from_millis(50)).await;
    }
}

pub(crate) async fn stop_all<A: Replicated>(hosts: &[Host<A>]) {
    for host in hosts {
        soon(host.stop()).await.expect("a graceful stop");
    }
}
