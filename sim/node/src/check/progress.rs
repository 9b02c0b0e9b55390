//! While a majority of the voters can exchange messages and finish writes, however slowly, a write succeeds in a time
//! that is proportional to that slowness.
//!
//! The bound follows from the settings and the injected delays, never from the product's constants. It counts the
//! delays of the fastest majority, those of the member that takes the write, and the links of the leader. A delay
//! that is no longer in force counts only for the few seconds that [`RecentDelays`] allows.
//!
//! In the plan `slowness`, each write must succeed within 8 election timeouts plus 60 times the
//! delay, plus the duration of read leases. The delay is the cluster's usual latency plus the
//! longest of these:
//!
//! - the delay of the slowest member of the fastest majority, in each configuration that a commit
//!   needs;
//! - the delay of the links of the leader;
//! - the delay of the member that takes the write.
//!
//! A slow minority therefore adds nothing, unless it leads over slow links. A write may fail and be
//! repeated only if the leader or the term changes, so a forwarded write must survive a reset. The
//! command may fail or stay unfinished during the faults, but a membership change must complete
//! after them.
//!
//! The bound has no term for the size of the state, so these seeds have a small state and send no
//! snapshots.

use super::ensure;
use super::quorum::SAMPLE_EVERY;
use crate::world::{MILLISECOND, World, sleep};
use holdfast_consensus::{Micros, Term};
use holdfast_sim::check::recent_delays::RecentDelays;
use std::cell::RefCell;
use std::collections::BTreeMap;

/// The election timeouts in the bound: enough to notice a dead leader, and for a few split votes.
const ELECTIONS: u64 = 8;
/// The multiple of the delay in the bound. Connecting and committing take several steps each. Timeouts that double need
/// about seven terms of three steps to reach the longest delay, and a split vote at the end costs as much again.
const DELAYS: u64 = 60;

/// The bound if no member that counts is slow.
pub(crate) const fn usual_bound(world: &World) -> Micros {
    let setup = &world.setup;
    ELECTIONS * setup.election() + DELAYS * (2 * setup.network_latency + setup.disk_latency)
}

/// What lasting faults add to the work of one machine.
#[derive(Copy, Clone, Debug, Default)]
pub(crate) struct Delay {
    /// To syncing and applying an entry.
    pub(crate) jobs: Micros,
    /// To a round trip with a large write.
    pub(crate) links: Micros,
}

impl Delay {
    pub(crate) const fn total(self) -> Micros {
        self.jobs + self.links
    }
}

/// What the checker needs to know about a group. Members are the numbers of their machines.
pub(crate) struct View {
    /// Each set of voters whose majority a commit may need.
    pub(crate) voters: Vec<Vec<usize>>,
    /// The members that believe that they lead.
    pub(crate) leaders: Vec<usize>,
    /// The term of each machine.
    pub(crate) terms: Vec<Term>,
    /// A wait that is promised besides elections, such as the duration of read leases, which a new leader waits out.
    pub(crate) grace: Micros,
}

impl View {
    /// The leader and its term, if it is the only one and this member is in that term.
    fn leadership(&self, member: usize) -> Option<(usize, Term)> {
        let [leader] = self.leaders[..] else { return None };
        let term = *self.terms.iter().max()?;
        (self.terms[leader] == term && self.terms[member] == term).then_some((leader, term))
    }
}

/// Why an attempt at a write has failed.
pub(crate) struct Failure {
    pub(crate) message: String,
    /// The longest timeout that a caller can ask for has passed.
    pub(crate) is_timeout: bool,
}

/// A write that has not succeeded yet.
struct Waiting {
    since: Micros,
    last_error: Option<String>,
}

pub(crate) struct Progress<'a> {
    world: &'a World,
    /// By machine.
    delays: Vec<Delay>,
    view: fn(&World) -> View,
    /// The delays that every write has to bear.
    shared_delays: RefCell<RecentDelays>,
    /// By the member that has taken it.
    waiting: RefCell<BTreeMap<usize, Waiting>>,
}

impl<'a> Progress<'a> {
    pub(crate) fn new(world: &'a World, delays: Vec<Delay>, view: fn(&World) -> View) -> Self {
        Self { world, delays, view, shared_delays: RefCell::default(), waiting: RefCell::default() }
    }

    /// Judges the writes that `work` makes through [`Progress::write`].
    pub(crate) async fn judge(&self, work: impl Future<Output = ()>) {
        let audit = async {
            loop {
                self.world.check("progress", self.audit());
                sleep(SAMPLE_EVERY).await;
            }
        };
        tokio::select! {
            biased;
            () = audit => {}
            () = work => {}
        }
    }

    /// Repeats a write at a member until it succeeds. Returns false if that member or the majority is gone first.
    /// A member takes one write at a time.
    pub(crate) async fn write(
        &self,
        member: usize,
        attempt: impl AsyncFn() -> Result<(), Failure>,
    ) -> bool {
        let since = self.world.now();
        self.waiting.borrow_mut().insert(member, Waiting { since, last_error: None });
        let is_released = async {
            while self.waiting.borrow().contains_key(&member) {
                sleep(SAMPLE_EVERY).await;
            }
        };
        tokio::select! {
            biased;
            () = is_released => return false,
            () = self.repeat(member, attempt) => {}
        }
        self.waiting.borrow_mut().remove(&member);
        self.on_success(member, since);
        true
    }

    /// Only another term excuses a failure. A lost message or connection does not.
    async fn repeat(&self, member: usize, attempt: impl AsyncFn() -> Result<(), Failure>) {
        let leadership = || (self.view)(self.world).leadership(member);
        loop {
            let before = leadership();
            let Err(Failure { message, is_timeout }) = attempt().await else { return };
            if before.is_some() && before == leadership() && self.runs(member) && !is_timeout {
                let name = &self.world.machines[member].name;
                let evidence = format!("a write at {name} fails under one leader: {message}");
                self.world.fail("progress", evidence);
            }
            if let Some(waiting) = self.waiting.borrow_mut().get_mut(&member) {
                waiting.last_error = Some(message);
            }
            sleep(self.world.setup.timing.heartbeat_ms * MILLISECOND).await;
        }
    }

    fn on_success(&self, member: usize, since: Micros) {
        let took = self.world.now() - since;
        let bound = self.bound(member, since, &(self.view)(self.world));
        let name = &self.world.machines[member].name;
        tracing::info!("a write at {name} has taken {took} of {bound} microseconds");
        self.shared_delays.borrow_mut().on_served(self.world.now());
        let delay = self.delay(member, since);
        if self.shared_delays.borrow().longest_since(since) > self.world.setup.election() {
            self.world.mark("written-by-a-slow-majority");
        }
        if self.delays.iter().any(|it| it.total() > delay) {
            self.world.mark("written-beside-a-slow-minority");
        }
    }

    fn runs(&self, member: usize) -> bool {
        let machine = &self.world.machines[member];
        self.world.is_running(machine)
            && (machine.node().is_some() || crate::embedded::has_started(self.world, machine))
    }

    /// The delay of the slowest member of the fastest majority, if a majority runs.
    fn majority_delay(&self, voters: &[usize]) -> Option<Micros> {
        let running = voters.iter().filter(|it| self.runs(**it));
        let mut delays = Vec::from_iter(running.map(|it| self.delays[*it].total()));
        delays.sort_unstable();
        delays.get(voters.len() / 2).copied()
    }

    /// The delay that counts for a write which began at the time `since`.
    fn delay(&self, member: usize, since: Micros) -> Micros {
        // A write may end before the next sample.
        let shared = self.shared_delays.borrow().longest_since(since.saturating_sub(SAMPLE_EVERY));
        shared.max(self.delays[member].total())
    }

    fn bound(&self, member: usize, since: Micros, view: &View) -> Micros {
        usual_bound(self.world) + view.grace + DELAYS * self.delay(member, since)
    }

    fn audit(&self) -> Result<(), String> {
        let view = (self.view)(self.world);
        let mut waiting = self.waiting.borrow_mut();
        let majorities = view.voters.iter().map(|voters| self.majority_delay(voters));
        let Some(majorities) = majorities.collect::<Option<Vec<_>>>() else {
            waiting.clear();
            return Ok(());
        };
        let links = view.leaders.iter().map(|it| self.delays[*it].links);
        let in_force = links.chain(majorities).max().unwrap_or(0);
        self.shared_delays.borrow_mut().observe(in_force, self.world.now());
        waiting.retain(|member, _| self.runs(*member));
        for (member, Waiting { since, last_error }) in waiting.iter() {
            let bound = self.bound(*member, *since, &view);
            ensure!(
                self.world.now() <= since + bound,
                "a write at {} has waited for {} ms, although the delays that count are at most {} ms; \
                 the terms are {:?}, and its last error is {last_error:?}",
                self.world.machines[*member].name,
                bound / MILLISECOND,
                self.delay(*member, *since) / MILLISECOND,
                Vec::from_iter(view.terms.iter().map(|it| it.0))
            );
        }
        Ok(())
    }
}
