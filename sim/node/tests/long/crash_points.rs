//! An embedder's offline calls at their crash points, on directories that earlier crashes have left.

use holdfast::store::Replicated;
use holdfast::{App, Builder, Context, Error, Host, OnDisk};
use holdfast_consensus::replica::ReplicaConfig;
use holdfast_consensus::traits::StateMachine;
use holdfast_env::{self as env, clock};
use holdfast_host::internal::Listener;
use holdfast_host::restore::{self, OpenOptions};
use holdfast_log::disk::tree::remove_tree;
use holdfast_log::startup::open_replica;
use holdfast_log::{DataDir, Disk, HomeOptions, LogOptions};
use holdfast_sim::lab::Journaled;
use holdfast_sim_node::testbed::crashes::{
    Command, Image, Recording, Search, Start, Visit, replay,
};
use holdfast_sim_node::testbed::{Testbed, block_on, disk, free_ports};
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::marker::PhantomData;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

const SEGMENT_BYTES: u64 = 64 << 10;
/// The amount of the command in the backup.
const SAVED: u64 = 1000;
/// The amount of a command that never commits. Those that do add one.
const DEAD: u64 = 1_000_000;
/// More entries than the next leader writes, so that they end after its snapshot.
const DEAD_ENTRIES: usize = 80;
/// Enough to fill a segment of the log, and to cause snapshots.
const LIVE_ENTRIES: usize = 36;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Counter(u64);

impl App for Counter {
    type Command = u64;
    type Reply = u64;

    fn apply(&mut self, amount: u64, _: &Context) -> u64 {
        self.0 += amount;
        self.0
    }
}

async fn stop_all<A: Replicated>(hosts: &[Host<A>]) {
    for host in hosts {
        host.stop().await.expect("a graceful stop");
    }
}

trait Sum: Replicated + Send + Sync + 'static {
    fn sum(&self) -> u64;
    async fn add(host: &Host<Self>, amount: u64) -> Result<u64, Error>;
}

/// A cluster whose first member is examined.
struct Fixture<A> {
    root: tempfile::TempDir,
    first_port: u16,
    /// The data directory of that member.
    dir: PathBuf,
    backup: PathBuf,
    app: PhantomData<A>,
}

impl<A: Sum> Fixture<A> {
    #[expect(clippy::disallowed_methods, reason = "the test provides the operator's files")]
    fn new() -> (Self, Vec<Host<A>>) {
        let root = tempfile::tempdir().expect("a directory");
        let dir = root.path().join("n1");
        let backup = root.path().join("backup");
        let fixture = Self { root, first_port: free_ports(3), dir, backup, app: PhantomData };
        let hosts = Vec::from_iter((1..=3).map(|n| fixture.start_member(n)));
        let saved = fixture.root.path().join("n2/backup");
        block_on(async {
            hosts[0].ready().await.expect("a quorum");
            A::add(&hosts[0], SAVED).await.expect("a quorum");
            hosts[1].backup(&saved).await.expect("a quorum");
            A::add(&hosts[0], SAVED).await.expect("a quorum");
        });
        let bytes = disk::read(saved).expect("the disk works");
        std::fs::write(&fixture.backup, bytes).expect("the disk works");
        (fixture, hosts)
    }

    fn address(&self, n: u16) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.first_port + n - 1).into()
    }

    fn start_with(&self, n: u16, builder: Builder) -> Result<Host<A>, Error> {
        let address = self.address(n);
        block_on(async {
            // A member that has stopped releases its port a moment later.
            env::sleep(Duration::from_millis(1)).await;
            let listener = Listener::bind(address).await.expect("the port is free");
            Ok(builder.snapshot_entries(12).start_on(address, listener, SEGMENT_BYTES).await?.0)
        })
    }

    fn start_member(&self, n: u16) -> Host<A> {
        let name = format!("n{n}");
        let builder = Builder::new(&name, self.root.path().join(&name))
            .initial_members((1..=3).map(|n| (format!("n{n}"), self.address(n))))
            .bootstrap(true)
            .timing(Duration::from_millis(50), Duration::from_secs(1));
        self.start_with(n, builder).expect("the member starts")
    }

    fn options(&self, accept_loss: bool) -> OpenOptions {
        let log = LogOptions { segment_bytes: SEGMENT_BYTES };
        let fresh_member = holdfast_consensus::MemberId(clock::random_u64().expect("a number"));
        let home = HomeOptions { name: "n1".to_owned(), fresh_member, log };
        OpenOptions { home, store: Default::default(), accept_loss }
    }

    /// Starts the member. It has no quorum, so its state is then read from its directory.
    fn start(&self) -> Start {
        let started = self.start_with(1, Builder::new("n1", &self.dir));
        if let Err(why) = started.and_then(|host| block_on(host.stop())) {
            return Start::Rejected(why.to_string());
        }
        let disk = env::open_disk(&self.dir).expect("the disk works");
        let options = self.options(false);
        let home = DataDir::open(disk.clone(), &options.home).expect("it has just started");
        if !home.is_formed() {
            return Start::Empty;
        }
        let (_lock, identity, mut log) = home.into_parts();
        let mut machine = A::open_machine(&disk, &options.store).expect("it has just started");
        let config = ReplicaConfig::new(identity.member);
        drop(open_replica(config, 1, &mut log, &mut machine, 1).expect("its files are consistent"));
        replay(&log, &mut machine);
        let sum = machine.view().read(A::sum);
        assert!(sum < DEAD || sum.is_multiple_of(SAVED), "two histories are mixed: {sum}");
        Start::Serves { state: sum.to_string(), voters: machine.view().membership().voters.len() }
    }

    /// What [`Builder::recover`] does, with small segments.
    fn recover(&self, accept_loss: bool) -> Result<(), String> {
        let disk = env::open_disk(&self.dir).map_err(|why| why.to_string())?;
        let epoch = clock::random_u64().expect("a number");
        let options = self.options(accept_loss);
        let recovered = restore::recover::<A>(&disk, &options, epoch, clock::wall_millis());
        recovered.map(drop).map_err(|why| why.to_string())
    }

    fn set_aside(&self) -> Result<(), String> {
        block_on(Builder::new("n1", &self.dir).set_aside()).map(drop).map_err(|why| why.to_string())
    }

    fn restore(&self) -> Result<(), String> {
        let members = [("n1", self.address(1))];
        let builder =
            Builder::new("n1", &self.dir).initial_members(members).restore_from(&self.backup);
        let host = self.start_with(1, builder).map_err(|why| why.to_string())?;
        let ready = block_on(host.ready());
        block_on(host.stop()).and(ready).map_err(|why| why.to_string())
    }

    /// Visits each call with a directory that it applies to.
    fn commands(&self, search: &Search<'_>, from: &Image, visit: Visit<'_>) {
        let recovered = search.start_on(from).alone();
        let command =
            |name, run, result, is_recovery| Command { name, run, result, is_recovery, undo: None };
        let plain = || self.recover(false);
        visit(from, &command("recover", &plain, recovered.clone(), true));
        let forced = || self.recover(true);
        visit(from, &command("recover with accept_loss", &forced, recovered, true));
        let set_aside = || self.set_aside();
        let set_aside = command("set_aside", &set_aside, Start::Empty, false);
        visit(from, &set_aside);
        let restore = || self.restore();
        let restored = Start::Serves { state: SAVED.to_string(), voters: 1 };
        visit(
            &search.complete(from, &set_aside),
            &command("restore_from", &restore, restored, false),
        );
    }

    /// True if the stored state is the leader's, before any entry is replayed.
    fn has_installed(&self, image: &Image) -> bool {
        image.mount(&self.dir);
        let disk = env::open_disk(&self.dir).expect("the disk works");
        let machine = A::open_machine(&disk, &self.options(false).store).expect("it is intact");
        !machine.view().read(A::sum).is_multiple_of(SAVED)
    }

    /// Records a deposed leader that receives a snapshot, takes checkpoints, and rebuilds its state.
    fn origins(&self, mut hosts: Vec<Host<A>>) -> Vec<Image> {
        block_on(async {
            hosts[0].transfer("n1").await.expect("a quorum");
            stop_all(&hosts[1..]).await;
            for _ in 0..DEAD_ENTRIES {
                let hasty = hosts[0].with_timeout(Duration::from_millis(2));
                A::add(&hasty, DEAD).await.expect_err("there is no quorum");
            }
            stop_all(&hosts[..1]).await;
        });
        hosts = Vec::from_iter((2..=3).map(|n| self.start_member(n)));
        let write = |count| {
            for _ in 0..count {
                block_on(A::add(&hosts[0], 1)).expect("a quorum");
            }
        };
        write(LIVE_ENTRIES);
        let mut origins = Vec::new();
        for (story, writes) in [("install", 12), ("rebuild", 0)] {
            if story == "rebuild" {
                let disk = env::open_disk(&self.dir).expect("the disk works");
                remove_tree(&disk, "store")
                    .and_then(|()| disk.sync_dir(""))
                    .expect("the disk works");
            }
            let recording = Recording::start(&self.dir);
            let host = self.start_member(1);
            block_on(host.ready()).expect("a quorum");
            write(writes);
            block_on(host.stop()).expect("a graceful stop");
            origins.extend(recording.steps(story));
        }
        block_on(stop_all(&hosts));
        origins
    }
}

fn search<A: Sum>() {
    let _testbed = Testbed::start();
    let (fixture, hosts) = Fixture::<A>::new();
    let origins = fixture.origins(hosts);
    let start = || fixture.start();
    let search = Search::new(&fixture.dir, &start);
    let served = format!("{:?}", search.start_on(&origins[0]));
    assert!(served.contains("002000"), "the deposed leader has its entries: {served}");
    let has_snapshot = |image: &Image| image.paths().iter().any(|it| it.ends_with(".partial"));
    assert!(origins.iter().any(has_snapshot), "it receives a snapshot");
    let installed = origins.iter().find(|it| fixture.has_installed(it)).expect("it installs one");
    let is_copy = installed.paths().iter().any(|it| it.ends_with("store/unconfirmed"));
    assert!(is_copy, "{}: a copy counts as a witness", installed.story);
    search.share(&origins, |from, visit| fixture.commands(&search, from, visit));
    let stopped = origins.last().expect("there is one");
    fixture.commands(&search, stopped, &|from, command| search.damage_small_files(from, command));
    println!("{search}");
}

fn fail_each_disk_call<A: Sum>() {
    let _testbed = Testbed::start();
    let (fixture, hosts) = Fixture::<A>::new();
    block_on(stop_all(&hosts));
    let start = || fixture.start();
    let search = Search::new(&fixture.dir, &start);
    let faults = Cell::new(0);
    fixture.commands(&search, &Image::of(&fixture.dir, "stopped"), &|from, command| {
        // A restore is a part of a start, and no offline call.
        if command.name != "restore_from" {
            faults.update(|count| count + search.fail_calls(from, command));
        }
    });
    assert!(faults.get() > 100, "only {} calls have failed", faults.get());
    println!("{} faults, {search}", faults.get());
}

impl Sum for Counter {
    fn sum(&self) -> u64 {
        self.0
    }

    async fn add(host: &Host<Self>, amount: u64) -> Result<u64, Error> {
        host.execute(&amount).await
    }
}

impl Sum for OnDisk<Journaled<Counter>> {
    fn sum(&self) -> u64 {
        self.state().0
    }

    async fn add(host: &Host<Self>, amount: u64) -> Result<u64, Error> {
        host.execute(&amount).await
    }
}

#[test]
fn of_a_state_in_memory() {
    search::<Counter>();
}

#[test]
fn of_a_database() {
    search::<OnDisk<Journaled<Counter>>>();
}

#[test]
fn with_each_disk_call_failing_for_a_state_in_memory() {
    fail_each_disk_call::<Counter>();
}

#[test]
fn with_each_disk_call_failing_for_a_database() {
    fail_each_disk_call::<OnDisk<Journaled<Counter>>>();
}
