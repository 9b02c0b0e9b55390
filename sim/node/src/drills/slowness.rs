//! Writes through every voter while faults last, across a command of the operator and the leader's death.
//!
//! Soon after the faults have ended, another leader dies. The bound on those writes allows for no delay.

use super::Drill;
use crate::check::finish::{self, members};
use crate::check::progress::{Delay, Failure, Progress, View};
use crate::check::quorum::{published, truth};
use crate::clients::operator::{Command, change, drain, voters};
use crate::clients::request::Request;
use crate::lasting::Lasting;
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, World, sleep};
use futures_util::future::{join_all, try_join_all};
use holdfast_consensus::{MemberId, Membership, Micros};
use holdfast_fsm::rules::KV_VALUE_MAX;
use holdfast_host::MembershipRequest::{Join, Leave};
use holdfast_service::Need;
use std::cell::Cell;
use tokio::sync::Notify;

/// The longest timeout that a request may have.
const TIMEOUT_MS: u64 = 300_000;
/// The length of an ordinary value.
const SMALL_VALUE: usize = 6;
/// The operator waits for this many of the longest delays.
const COMMAND_DELAYS: u64 = 6;
/// A writer makes at most this many writes in the longest delay, so that a slow minority does not make a run expensive.
const WRITES_PER_DELAY: u64 = 2;

/// The state of the metadata group.
fn view(world: &World) -> View {
    let truth = truth(world);
    let group = &truth.groups[0];
    let leaders = Vec::from_iter(members(world).filter(|it| it.leads()).map(|it| it.number));
    let latest =
        |leader: &usize| Some(published(&world.machines[*leader], 0)?.replica.clone()?.membership);
    let committed = world.ledger.borrow().metadata.members();
    let halves = |members: Membership| [members.voters, members.outgoing];
    let machines =
        |ids: Vec<MemberId>| Vec::from_iter(ids.into_iter().filter_map(|id| group.machine_of(id)));
    let voters = leaders.iter().filter_map(latest).chain([committed]).flat_map(halves);
    View {
        voters: voters.filter(|ids| !ids.is_empty()).map(machines).collect(),
        leaders,
        terms: group.replicas.iter().map(|it| it.term).collect(),
        grace: truth.lease,
    }
}

/// One run of the plan.
struct Slowness<'a> {
    drill: &'a Drill<'a>,
    faults: &'a Lasting,
    progress: Progress<'a>,
    /// Signals the start of each write.
    writes: Notify,
    command: Command,
    /// The member that the command is about.
    target: &'a Machine,
    /// The longest delay of any machine, and at least an election timeout.
    longest: Micros,
}

pub(super) async fn run(drill: &Drill<'_>) {
    let world = drill.world;
    let faults = &Lasting::draw(world);
    let (command, target) = prepare_command(drill, faults).await;
    let delays = Vec::from_iter((0..world.machines.len()).map(|it| faults.delay(it)));
    let plan = Slowness {
        drill,
        faults,
        longest: delays.iter().map(|it| it.total()).fold(world.setup.election(), Micros::max),
        progress: Progress::new(world, delays, view),
        writes: Notify::new(),
        command,
        target,
    };
    faults.during(world, &plan.writes, plan.progress.judge(plan.script())).await;
    members(world).for_each(|machine| machine.down_until.set(0));
    plan.complete_command().await;
    let aftermath = Slowness {
        faults: &Lasting::default(),
        longest: world.setup.election(),
        progress: Progress::new(world, vec![Delay::default(); world.machines.len()], view),
        ..plan
    };
    aftermath.fail_over_again().await;
}

/// Chooses a command, usually about the slowest voter, and does what must come before it.
async fn prepare_command<'a>(drill: &'a Drill<'a>, faults: &Lasting) -> (Command, &'a Machine) {
    let Drill { world, slot, .. } = *drill;
    let slowest = voters(world).into_iter().max_by_key(|it| faults.delay(*it).total());
    let slowest = slowest.filter(|_| !slot.one_in("any voter", 3));
    let voter = slowest.map_or(drill.machine, |it| &world.machines[it]);
    let name = voter.name.clone();
    match slot.pick("command", &["transfer", "transfer", "join", "leave"]) {
        "join" => {
            let newcomer = drill.newcomer().await;
            let name = newcomer.name.clone();
            (Command::Change(name.clone(), Join { name, votes: true }), newcomer)
        }
        "leave" => {
            drain(world, voter.number, false).await;
            (Command::Change(name.clone(), Leave { name, lost: false }), voter)
        }
        _ => (Command::Lead(name), voter),
    }
}

impl Slowness<'_> {
    const fn is_removal(&self) -> bool {
        matches!(self.command, Command::Change(_, Leave { .. }))
    }

    async fn script(&self) {
        let Drill { slot, voters, .. } = *self.drill;
        self.write_across("onset", sleep(self.longest)).await;
        let dies_first = !self.is_removal() && slot.one_in("dies first", 2);
        if dies_first {
            self.write_across("death", self.kill_leader("death-during-slowness")).await;
        }
        self.write_across("command", self.send_command()).await;
        // Two voters have no majority without their leader.
        if !dies_first && voters - usize::from(self.is_removal()) > 2 {
            self.write_across("death", self.kill_leader("death-during-slowness")).await;
        }
    }

    /// Kills the leader as soon as every member works again, and every voter has taken a quick write.
    async fn fail_over_again(&self) {
        let world = self.drill.world;
        if voters(world).len() <= 2 {
            return;
        }
        finish::until_calm(world).await;
        let script = async {
            self.write_across("recovery", sleep(self.longest)).await;
            self.write_across("later death", self.kill_leader("death-after-slowness")).await;
        };
        self.progress.judge(script).await;
        members(world).for_each(|machine| machine.down_until.set(0));
    }

    /// Every voter that stays takes writes until one that began after the event has succeeded. One of them is large.
    async fn write_across(&self, name: &'static str, event: impl Future<Output = ()>) {
        let Drill { world, slot, .. } = *self.drill;
        tracing::info!("PLAN writes across the {name}");
        let mut writers = voters(world);
        writers.retain(|it| !self.is_removal() || *it != self.target.number);
        let sender_of_large = slot.pick(name, &writers);
        let is_over = Cell::new(false);
        let writer = async |member: usize| {
            let mut length = if member == sender_of_large { self.faults.large_write() } else { 0 };
            loop {
                let is_last = is_over.get();
                if !self.write(member, length.max(SMALL_VALUE)).await || is_last {
                    return;
                }
                length = 0;
                let next = world.now() + self.longest / WRITES_PER_DELAY;
                while world.now() < next && !is_over.get() {
                    sleep(world.setup.timing.heartbeat_ms * MILLISECOND).await;
                }
            }
        };
        let event = async {
            event.await;
            is_over.set(true);
        };
        tokio::join!(join_all(writers.into_iter().map(&writer)), event);
    }

    /// Returns false if the member or the majority is gone. A large write consists of several concurrent values.
    async fn write(&self, member: usize, length: usize) -> bool {
        let world = self.drill.world;
        let attempt = async || {
            let request = Request::by_owner(world, member, Need::Recent);
            let request = Request { timeout_ms: TIMEOUT_MS, ..request };
            let leader = truth(world).groups[0].leader().filter(|it| *it != member);
            self.writes.notify_waiters();
            let parts = length.div_ceil(KV_VALUE_MAX);
            let values = (0..parts).map(|_| finish::write(&request, "slow", length / parts, None));
            try_join_all(values).await.map_err(|error| Failure {
                message: error.message,
                is_timeout: world.now() - request.begun >= TIMEOUT_MS * MILLISECOND * 99 / 100,
            })?;
            let link = leader.map(|it| world.network.borrow().link(member, it));
            if link.is_some_and(|it| it.reset_at > request.begun) {
                world.mark("forwarded-across-a-reset");
            }
            Ok(())
        };
        self.progress.write(member, attempt).await
    }

    /// The command may fail or remain unfinished, but it must not stop the writes.
    async fn send_command(&self) {
        let Drill { world, slot, .. } = *self.drill;
        let timeout_ms = COMMAND_DELAYS * self.longest / MILLISECOND;
        self.command.intend(world);
        tracing::info!("OPERATOR {:?}", self.command);
        if let Err(error) = self.command.attempt(world, slot.machine, timeout_ms).await {
            tracing::info!("the command is not done: {}", error.message);
        }
        if self.faults.delay(self.target.number).total() > 0 {
            world.mark("command-about-a-slow-member");
        }
    }

    /// The leader stays down until the caller lets it start. `mark` is the coverage point.
    async fn kill_leader(&self, mark: &'static str) {
        let Drill { world, slot, .. } = *self.drill;
        sleep(slot.draw("moment of death") as u64 % world.setup.election()).await;
        let Some(leader) = members(world).find(|it| it.leads()) else { return };
        tracing::info!("FAULT the leader {} dies", leader.name);
        leader.down_until.set(Micros::MAX);
        // Peers notice a killed process immediately, and a power failure only by its silence.
        if slot.one_in("silently", 2) {
            world.cut_power(leader);
        } else {
            world.kill(leader);
        }
        world.mark(mark);
    }

    /// Without the faults, a membership change must complete.
    async fn complete_command(&self) {
        let world = self.drill.world;
        let Command::Change(_, request) = &self.command else { return };
        change(world, self.target, request.clone()).await;
        if self.is_removal() {
            self.target.is_enabled.set(false);
            world.cut_power(self.target);
        }
    }
}
