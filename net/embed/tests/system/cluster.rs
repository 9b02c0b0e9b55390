//! Members in this process, on loopback.

use holdfast::{App, Builder, Context, Error, Host};
use lzma_rust2::XzReader;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket};

pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
const HEARTBEAT: Duration = Duration::from_millis(50);
/// Elections start after one to two seconds. More would slow every stop, because the last leader tries to hand over.
const ELECTION: Duration = Duration::from_secs(1);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Counter(pub(crate) u64);

impl App for Counter {
    type Command = u64;
    type Reply = u64;

    fn apply(&mut self, amount: u64, _: &Context) -> u64 {
        self.0 += amount;
        self.0
    }
}

/// A bound socket that does not listen. It keeps its port from other tests, but not from a listener.
pub(crate) fn reserve_port() -> TcpSocket {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).expect("an option");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("a port");
    socket
}

/// The directories and addresses of the members n1 to n6. The first `founders` bootstrap.
pub(crate) struct Cluster {
    pub(crate) root: tempfile::TempDir,
    ports: [TcpSocket; 6],
    founders: usize,
}

impl Cluster {
    pub(crate) fn new(founders: usize) -> Self {
        let root = tempfile::tempdir().expect("a directory");
        Self { root, ports: [(); 6].map(|()| reserve_port()), founders }
    }

    /// Three founders with the directories of a released fixture.
    pub(crate) fn unpacked(archive: &[u8]) -> Self {
        let cluster = Self::new(3);
        let mut archive = tar::Archive::new(XzReader::new(archive, true));
        archive.unpack(cluster.root.path()).expect("the archive is intact");
        cluster
    }

    pub(crate) fn directory(&self, n: usize) -> PathBuf {
        self.root.path().join(format!("n{n}"))
    }

    pub(crate) fn address(&self, n: usize) -> SocketAddr {
        self.ports[n - 1].local_addr().expect("bound")
    }

    pub(crate) fn builder(&self, n: usize) -> Builder {
        Builder::new(format!("n{n}"), self.directory(n))
            .initial_members((1..=self.founders).map(|m| (format!("n{m}"), self.address(m))))
            .bootstrap(n <= self.founders)
            .timing(HEARTBEAT, ELECTION)
            .compare_states(Duration::from_millis(200))
            .timeout(PATIENCE)
    }

    pub(crate) async fn start_with<A: App>(
        &self,
        n: usize,
        builder: Builder,
    ) -> Result<Host<A>, Error> {
        // A process that another test is starting may briefly hold a copy of the previous listener.
        builder.start(eventually(async || TcpListener::bind(self.address(n)).await).await).await
    }

    pub(crate) async fn start<A: App>(&self, n: usize) -> Host<A> {
        self.start_with(n, self.builder(n)).await.expect("the member starts")
    }

    /// Starts the founders, and waits until they are ready.
    pub(crate) async fn start_all<A: App>(&self) -> Vec<Host<A>> {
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
    tokio::time::timeout(PATIENCE, future).await.expect("it happens in time")
}

/// Repeats an attempt until it succeeds.
pub(crate) async fn eventually<T, E: std::fmt::Debug>(
    mut attempt: impl AsyncFnMut() -> Result<T, E>,
) -> T {
    let started = tokio::time::Instant::now();
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(error) => assert!(started.elapsed() < PATIENCE, "{error:?}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

pub(crate) async fn stop_all<A: App>(hosts: &[Host<A>]) {
    for host in hosts {
        soon(host.stop()).await.expect("a graceful stop");
    }
}
