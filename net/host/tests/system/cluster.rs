//! A cluster of hosts in this process, and an application for it.

use holdfast_host::config::Timing;
use holdfast_host::{
    App, AppMachine, Builder, CallError, Host, MembershipOutcome, MembershipRequest,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;
use tempfile::TempDir;
use tokio::net::TcpListener;

/// Only a failing test waits this long.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
/// Elections start after one to two seconds. More would slow every stop, because the last leader tries to hand over.
pub(crate) const TIMING: Timing =
    Timing { heartbeat_ms: 50, election_min_ms: 1000, election_max_ms: 2000 };
/// The members that bootstrap a cluster.
pub(crate) const INITIAL: [&str; 3] = ["n1", "n2", "n3"];

/// A list of numbers, which shows a command that was lost, repeated or reordered.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct List(pub(crate) Vec<u32>);

#[derive(Serialize, Deserialize)]
pub(crate) enum Command {
    Push(u32),
    /// The text only takes space in the log.
    PushPadded(u32, String),
    PushAndPanic,
}

impl App for List {
    type Command = Command;
    type Reply = usize;

    fn apply(&mut self, command: Command) -> usize {
        let (Command::Push(value) | Command::PushPadded(value, _)) = command else {
            self.0.push(u32::MAX);
            panic!("a bug in the application");
        };
        self.0.push(value);
        self.0.len()
    }
}

pub(crate) type ListHost = Host<AppMachine<List>>;

/// Returns a free port on a loopback address of its own, so that no other test takes the port while
/// its member is down.
pub(crate) fn free_address() -> SocketAddr {
    static NEXT: AtomicU8 = AtomicU8::new(2);
    let [.., high, low] = std::process::id().to_be_bytes();
    let ip = Ipv4Addr::new(127, high, low, NEXT.fetch_add(1, Ordering::Relaxed));
    let listener = std::net::TcpListener::bind((ip, 0)).expect("a free loopback port");
    listener.local_addr().expect("the listener is bound")
}

/// Fails the test if `future` does not finish.
pub(crate) async fn finish<T>(what: &str, future: impl Future<Output = T>) -> T {
    let result = tokio::time::timeout(TIMEOUT, future).await;
    result.unwrap_or_else(|_| panic!("timed out waiting for {what}"))
}

/// Repeats `attempt` until it succeeds. Fails the test with the last error if it never does.
pub(crate) async fn retry<T>(mut attempt: impl AsyncFnMut() -> Result<T, String>) -> T {
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(error) => assert!(tokio::time::Instant::now() < deadline, "timed out: {error}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Retries a call for as long as it is certain to have had no effect.
pub(crate) async fn accepted<T>(call: impl AsyncFn() -> Result<T, CallError>) -> T {
    retry(async || match call().await {
        Ok(value) => Ok(value),
        Err(CallError::Rejected(why)) => Err(why.to_string()),
        Err(error) => panic!("{error}"),
    })
    .await
}

pub(crate) struct Cluster {
    hosts: BTreeMap<&'static str, ListHost>,
    pub(crate) addresses: BTreeMap<&'static str, SocketAddr>,
    pub(crate) root: TempDir,
}

impl Cluster {
    /// Directories and addresses for `n1` to `n4`. No member runs yet.
    pub(crate) fn new() -> Self {
        let addresses = ["n1", "n2", "n3", "n4"].map(|name| (name, free_address())).into();
        Self { hosts: BTreeMap::new(), addresses, root: TempDir::new().expect("a directory") }
    }

    /// A cluster of the initial members, all ready.
    pub(crate) async fn of_three() -> Self {
        let mut cluster = Self::new();
        for name in INITIAL {
            cluster.start(name).await;
        }
        cluster.ready().await;
        cluster
    }

    pub(crate) fn dir(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    pub(crate) fn host(&self, name: &str) -> &ListHost {
        &self.hosts[name]
    }

    pub(crate) async fn start(&mut self, name: &'static str) {
        self.start_with(name, |builder| builder).await;
    }

    pub(crate) async fn start_with(
        &mut self,
        name: &'static str,
        configure: impl FnOnce(Builder) -> Builder,
    ) {
        let builder = Builder::new(name, self.dir(name))
            .initial_members(INITIAL.map(|name| (name, self.addresses[name])))
            .bootstrap(INITIAL.contains(&name))
            .timing(TIMING);
        let listener = TcpListener::bind(self.addresses[name]).await.expect("the port is free");
        let host = configure(builder).start_app(listener).await.expect("the host starts");
        self.hosts.insert(name, host);
    }

    pub(crate) async fn ready(&self) {
        for (name, host) in &self.hosts {
            finish(name, host.ready()).await.expect("the host becomes ready");
        }
    }

    pub(crate) async fn stop(&mut self, name: &str) {
        let host = self.hosts.remove(name).expect("the host was started");
        finish("a host to stop", host.stop()).await.expect("the host stops cleanly");
    }

    /// Waits for a host that stops itself, and returns its error.
    pub(crate) async fn failure(&mut self, name: &str) -> String {
        let host = self.hosts.remove(name).expect("the host was started");
        finish("a host to fail", host.stopped()).await.expect_err("it has a reason").to_string()
    }

    pub(crate) async fn stop_all(mut self) {
        while let Some(name) = self.hosts.keys().next().copied() {
            self.stop(name).await;
        }
    }

    fn leader(&self) -> Result<&ListHost, String> {
        let leads = |host: &&ListHost| host.leader().as_deref() == Some(host.name());
        self.hosts.values().find(leads).ok_or_else(|| "no member leads".to_owned())
    }

    pub(crate) async fn push(&self, name: &str, value: u32) -> usize {
        accepted(async || self.host(name).execute(&Command::Push(value), TIMEOUT).await).await
    }

    pub(crate) async fn list(&self, name: &str) -> Vec<u32> {
        accepted(async || self.host(name).read(|list| list.0.clone(), TIMEOUT).await).await
    }

    pub(crate) async fn change_members(&self, request: MembershipRequest) {
        retry(async || match self.leader()?.change_members(request.clone(), TIMEOUT).await {
            MembershipOutcome::Done { .. } => Ok(()),
            other => Err(format!("{request:?}: {other:?}")),
        })
        .await;
    }

    /// Transfers leadership until `to` leads.
    pub(crate) async fn transfer(&self, to: &str) {
        retry(async || {
            let leader = self.leader()?;
            if leader.name() == to {
                return Ok(());
            }
            let outcome = leader.transfer(to, TIMEOUT).await.expect("it is a member");
            Err(format!("{} still leads after {outcome:?}", leader.name()))
        })
        .await;
    }

    /// The sorted names of the voters and of the learners, once the member has caught up.
    pub(crate) async fn members(&self, name: &str) -> [Vec<String>; 2] {
        self.list(name).await;
        let membership = self.host(name).view().membership();
        [&membership.voters, &membership.learners].map(|ids| {
            let mut names: Vec<_> = ids.iter().map(|id| membership.name_of(*id)).collect();
            names.sort();
            names
        })
    }
}
