//! Deadlines on real hosts, for a state in memory and in a store.

use crate::cluster::{Cluster, eventually, soon, stop_all};
use holdfast::store::Replicated;
use holdfast::{App, Context, ErrorKind, Host, OnDisk};
use holdfast_env::{clock, sleep};
use holdfast_sim::lab::Journaled;
use holdfast_sim_node::testbed::Testbed;
use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// How late an alarm may ring in a healthy cluster.
const PROMPTLY: Duration = Duration::from_millis(100);

/// Version 1 has no deadlines.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Alarm<const VERSION: u16 = 2> {
    at: Option<Duration>,
    /// The log time of each ring.
    rings: Vec<Duration>,
    /// It differs between the members after [`Command::Diverge`].
    noise: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Command {
    /// Rings after this long, or never.
    Set(Option<Duration>),
    /// It does not check the time.
    Ring,
    /// It is not deterministic.
    Diverge,
}

impl<const VERSION: u16> App for Alarm<VERSION> {
    type Command = Command;
    type Reply = Option<Duration>;
    const VERSION: u16 = VERSION;

    fn apply(&mut self, command: Command, context: &Context) -> Option<Duration> {
        self.at = match command {
            Command::Set(after) => after.map(|after| context.time() + after),
            Command::Ring => {
                self.rings.push(context.time());
                None
            }
            Command::Diverge => {
                static CALLS: AtomicU64 = AtomicU64::new(0);
                self.noise = CALLS.fetch_add(1, Ordering::Relaxed);
                self.at
            }
        };
        self.at
    }

    fn deadline(&self, _: u16) -> Option<Duration> {
        self.at.filter(|_| VERSION > 1)
    }

    fn deadline_command() -> Option<Command> {
        (VERSION > 1).then_some(Command::Ring)
    }
}

type Stored<const VERSION: u16 = 2> = OnDisk<Journaled<Alarm<VERSION>>>;

trait Ringing: Replicated<Command = Command, Reply = Option<Duration>> {
    fn rings(&self) -> Vec<Duration>;
}

impl<const VERSION: u16> Ringing for Alarm<VERSION> {
    fn rings(&self) -> Vec<Duration> {
        self.rings.clone()
    }
}

impl<const VERSION: u16> Ringing for Stored<VERSION> {
    fn rings(&self) -> Vec<Duration> {
        self.state().rings.clone()
    }
}

/// Returns the log time of the alarm.
async fn set<A: Ringing>(host: &Host<A>, after: Duration) -> Duration {
    host.execute(&Command::Set(Some(after))).await.expect("a quorum").expect("it is set")
}

async fn rings<A: Ringing>(host: &Host<A>) -> Vec<Duration> {
    host.read(A::rings).await.expect("a quorum")
}

async fn await_ring<A: Ringing>(host: &Host<A>) {
    soon(host.wait_for(|alarm| !alarm.rings().is_empty())).await.expect("the member runs");
}

async fn rings_once_and_on_time<A: Ringing>() {
    let cluster = Cluster::new(3);
    let hosts = cluster.start_all::<A>().await;
    let (_, mut commands) = hosts[1].subscribe(|_| ()).await.expect("a quorum");
    let started = clock::instant();
    let at = set(&hosts[0], Duration::from_secs(30)).await;
    for name in ["n1", "n2", "n3"] {
        sleep(Duration::from_secs(7)).await;
        hosts[0].transfer(name).await.expect("it runs");
    }
    await_ring(&hosts[0]).await;
    let waited = clock::since(started).as_secs_f64();
    assert!((30.0..30.5).contains(&waited), "{waited}");

    // The entries that have only recorded log time are no commands.
    assert!(soon(commands.next()).await.expect("the alarm is set").command != Command::Ring);
    let ring = soon(commands.next()).await.expect("it rings");
    assert_eq!(ring.command, Command::Ring);
    assert!((at..at + PROMPTLY).contains(&ring.context.time()), "{ring:?} for {at:?}");

    // The members compare the new state, and then write nothing.
    sleep(Duration::from_secs(1)).await;
    let applied = hosts[0].status().applied_index;
    sleep(Duration::from_secs(15)).await;
    assert_eq!(hosts[0].status().applied_index, applied);
    for host in &hosts {
        assert_eq!(rings(host).await, [ring.context.time()]);
    }
    stop_all(&hosts).await;
}

#[test]
fn an_alarm_rings_once_and_on_time_across_leaders() {
    Testbed::run(rings_once_and_on_time::<Alarm>());
    Testbed::run(rings_once_and_on_time::<Stored>());
}

/// The network is cut first, so that no member records the time as it stops.
fn survives_a_restart<A: Ringing>(runs_for: Duration) {
    let testbed = Testbed::start();
    holdfast_sim_node::testbed::block_on(Box::pin(async {
        let cluster = Cluster::new(3);
        let hosts = cluster.start_all::<A>().await;
        set(&hosts[0], Duration::from_secs(20)).await;
        sleep(runs_for).await;
        testbed.set_cut(true);
        stop_all(&hosts).await;
        sleep(Duration::from_secs(10)).await;
        testbed.set_cut(false);
        let hosts = cluster.start_all::<A>().await;
        let restarted = clock::instant();
        await_ring(&hosts[0]).await;
        let uptime = (runs_for + clock::since(restarted)).as_secs_f64();
        assert!((19.0..25.0).contains(&uptime), "{uptime} after {runs_for:?}");
        assert_eq!(rings(&hosts[1]).await.len(), 1);
        stop_all(&hosts).await;
    }));
}

#[test]
fn a_restart_of_all_members_delays_an_alarm_by_at_most_five_seconds_and_the_outage() {
    survives_a_restart::<Alarm>(Duration::from_millis(3_900));
    survives_a_restart::<Stored>(Duration::from_secs(15));
}

#[test]
fn an_alarm_that_is_cancelled_at_its_time_rings_before_that_or_never() {
    Testbed::run(async {
        let cluster = Cluster::new(3);
        let hosts = cluster.start_all::<Alarm>().await;
        let attempts = 60;
        for attempt in 0..attempts {
            set(&hosts[0], Duration::from_millis(30)).await;
            sleep(Duration::from_micros(20_000 + 500 * attempt)).await;
            hosts[1].execute(&Command::Set(None)).await.expect("a quorum");
            let at_cancel = hosts[1].read_stale(Alarm::rings).await.expect("it runs");
            sleep(PROMPTLY).await;
            assert_eq!(rings(&hosts[2]).await, at_cancel);
        }
        let count = rings(&hosts[0]).await.len() as u64;
        assert!(0 < count && count < attempts, "{count} rings");
        stop_all(&hosts).await;
    });
}

#[test]
fn a_dispute_delays_an_alarm_for_as_long_as_it_lasts() {
    Testbed::run(async {
        let cluster = Cluster::new(3);
        let hosts = cluster.start_all::<Alarm>().await;
        set(&hosts[0], Duration::from_secs(10)).await;
        hosts[0].execute(&Command::Diverge).await.expect("a quorum");
        sleep(Duration::from_secs(60)).await;
        let renewal = hosts[0].execute(&Command::Set(None)).await;
        assert_eq!(renewal.map_err(|error| error.kind()), Err(ErrorKind::Diverged));
        for name in ["n3", "n2"] {
            hosts[0].remove(name).await.expect("a quorum");
        }
        assert_eq!(eventually(async || hosts[0].read(Alarm::rings).await).await, []);
        let resumed = clock::instant();
        await_ring(&hosts[0]).await;
        let waited = clock::since(resumed).as_secs_f64();
        assert!((8.0..10.5).contains(&waited), "{waited}");
        stop_all(&hosts).await;
    });
}

/// Replaces one member at a time. `mixed` runs once n1 has the new build and leads.
async fn upgrade<Old: Ringing, New: Ringing>(mixed: impl AsyncFn(&Host<New>)) {
    let cluster = Cluster::new(3);
    let old = cluster.start_all::<Old>().await;
    set(&old[0], Duration::from_secs(8)).await;
    let mut new = Vec::new();
    for (n, host) in (1..).zip(&old) {
        host.stop().await.expect("a graceful stop");
        new.push(cluster.start::<New>(n).await);
        if n == 1 {
            eventually(async || new[0].transfer("n1").await).await;
            sleep(Duration::from_secs(10)).await;
            mixed(&new[0]).await;
            assert_eq!(rings(&old[1]).await, rings(&new[0]).await);
        }
    }
    await_ring(&new[0]).await;
    assert_eq!(rings(&new[2]).await.len(), 1);
    stop_all(&new).await;
}

#[test]
fn deadlines_start_once_the_upgrade_that_adds_them_is_complete() {
    Testbed::run(upgrade::<Alarm<1>, Alarm>(async |n1| assert_eq!(rings(n1).await, [])));
    Testbed::run(upgrade::<Stored<1>, Stored>(async |n1| assert_eq!(rings(n1).await, [])));
}

#[test]
fn deadlines_continue_during_a_later_upgrade() {
    Testbed::run(upgrade::<Alarm, Alarm<3>>(async |n1| assert_eq!(rings(n1).await.len(), 1)));
}

#[test]
fn the_deadline_of_an_initial_state_needs_no_client() {
    #[derive(Default, Serialize, Deserialize)]
    struct Minutes(u32);

    const MINUTE: Duration = Duration::from_secs(60);

    impl App for Minutes {
        type Command = ();
        type Reply = ();

        fn apply(&mut self, (): (), _: &Context) {
            self.0 += 1;
        }

        fn deadline(&self, _: u16) -> Option<Duration> {
            Some(MINUTE * (self.0 + 1))
        }

        fn deadline_command() -> Option<()> {
            Some(())
        }
    }

    Testbed::run(async {
        let cluster = Cluster::new(1);
        let host = cluster.start::<Minutes>(1).await;
        sleep(3 * MINUTE + MINUTE / 2).await;
        assert_eq!(host.read_stale(|minutes| minutes.0).await, Ok(3));
        host.stop().await.expect("a graceful stop");
    });
}

/// Version 3 has forgotten its command, so it would stop every member at the entry of its upgrade.
#[test]
fn a_faulty_deadline_fails_while_a_rollback_is_possible() {
    #[derive(Clone, Default, Serialize, Deserialize)]
    #[serde(rename = "Alarm")]
    struct Silent {
        at: Option<Duration>,
        rings: Vec<Duration>,
        noise: u64,
    }

    impl App for Silent {
        type Command = Command;
        type Reply = Option<Duration>;
        const VERSION: u16 = 3;

        fn apply(&mut self, _: Command, _: &Context) -> Option<Duration> {
            self.at
        }

        fn deadline(&self, _: u16) -> Option<Duration> {
            self.at
        }
    }

    async fn is_rejected<Old: Ringing, New: Replicated>() {
        let cluster = Cluster::new(1);
        let old = cluster.start_all::<Old>().await;
        set(&old[0], Duration::from_secs(60)).await;
        // The member takes a checkpoint meanwhile.
        sleep(Duration::from_secs(10)).await;
        stop_all(&old).await;
        let error =
            cluster.start_with::<New>(1, cluster.builder(1)).await.expect_err("it is faulty");
        assert!(error.to_string().contains("`deadline_command` returns no command"), "{error}");
        stop_all(&cluster.start_all::<Old>().await).await;
    }

    Testbed::run(is_rejected::<Alarm<1>, Silent>());
    Testbed::run(is_rejected::<Stored<1>, OnDisk<Journaled<Silent>>>());
}
