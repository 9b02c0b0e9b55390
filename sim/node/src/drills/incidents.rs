//! Generates incidents: faults and commands in a particular order. The checkers judge what follows.

use super::Drill;
use super::advised::Advised;
use crate::check::availability::silence;
use crate::check::copies;
use crate::check::finish::{self, is_placed, members};
use crate::check::membership::SILENCE;
use crate::check::quorum::{service_time, truth};
use crate::clients::broker::Activity;
use crate::clients::operator::{
    self, Command, change, create_topic, drain, leave, move_one, resume, set_rule, start_empty,
    voters,
};
use crate::clients::request::Request;
use crate::clients::watcher::Watch;
use crate::clients::{calls::Family, cluster, permits, topics};
use crate::nemesis::network_fault;
use crate::second_event;
use crate::slots::{Slot, pick};
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, SECOND, sleep};
use futures_util::future::join_all;
use holdfast_consensus::Micros;
use holdfast_fsm::DeleteTopic;
use holdfast_host::MembershipRequest::{Join, Replace};
use holdfast_service::{Context, Service};
use serde_json::json;
use std::time::Duration;

const HOUR: Micros = 3_600 * SECOND;

impl Drill<'_> {
    /// Each incident has the name of its mark. Those that return early are marked where their effect is observed.
    pub(super) async fn cause(&self) {
        let Self { world, machine, slot, .. } = *self;
        match slot.kind {
            "rebalanced" => return self.rebalance().await,
            "replaced-by-a-rule" => return self.wipe_voters().await,
            "outage" => return self.outage().await,
            "cut-off" => return self.cut_off().await,
            "handover" => return self.stop_leader().await,
            "false-alarm" | "lost-volume" => return self.declare_lost().await,
            "live-member" => {
                let is_live = truth(world).works(0, machine.number, world.now());
                operator::lose(world, machine.number, &slot).await;
                return self.mark_if(is_live);
            }
            "wiped-founder" => return operator::replace(world, voters(world)[0], &slot).await,
            "two-departures" => self.two_departures().await,
            "absent-voter" => return self.absent_voter().await,
            "unfit-newcomer" => return self.unfit_newcomer().await,
            "lost-node" => self.lose_node().await,
            "limits" => self.limits().await,
            "day-passed" => self.next_day().await,
            "idle-ttl" => self.idle_ttl().await,
            "streams-election" => self.streams_election().await,
            other => unreachable!("there is no incident {other}"),
        }
        world.mark(slot.kind);
    }

    fn mark_if(&self, has_happened: bool) {
        if has_happened {
            self.world.mark(self.slot.kind);
        }
    }

    /// Without a working leader, nothing decides on the incident.
    fn is_led(&self) -> bool {
        members(self.world).any(|it| truth(self.world).works(0, it.number, self.world.now()))
    }

    /// Starts a number of calls, one in each period of milliseconds.
    async fn calls(&self, (count, period): (usize, u64), call: impl AsyncFn(Slot)) {
        let call = async |variant| {
            sleep(variant as u64 * period * MILLISECOND).await;
            call(Slot { variant, machine: variant * 7 % 60, ..self.slot }).await;
        };
        join_all((0..count).map(call)).await;
    }

    pub(super) fn kill_for(&self, machine: &Machine, time: Micros) {
        machine.down_until.set(self.world.now().saturating_add(time));
        self.world.kill(machine);
    }

    async fn isolate(&self, machine: &Machine, time: Micros) {
        network_fault(self.world, &Slot { kind: "isolate", ..self.slot }, machine.number, time)
            .await;
    }

    async fn transfer(&self, to: &Machine) {
        Command::Lead(to.name.clone()).attempt(self.world, 1, 500).await.ok();
    }

    async fn put_with_ttl(&self, ms: u64) {
        let put = async || finish::write(&self.request(), "idle", 6, Some(ms)).await;
        self.retry(async || put().await.map(drop).map_err(|it| it.message)).await;
    }

    /// Creates a topic with a partition for each voter, and lets the brokers write to it.
    pub(super) async fn create(&self, name: &str) {
        let new = json!({ "name": name, "partitions": self.voters });
        self.retry(async || create_topic(self.request(), new.clone()).await).await;
        self.world.brokers.set(Activity::Writing);
        sleep(SECOND / 2).await;
    }

    async fn delete_topics(&self) {
        let delete = async || {
            let topics = self.world.ledger.borrow().metadata.latest().topics();
            for name in topics.into_iter().map(|it| it.topic.stamp.name) {
                let delete = DeleteTopic { name, incarnation: None };
                let send = async |it: &Service, cx: Context| it.delete_topic(&cx, delete).await;
                self.request().send(send).await.map_err(|error| error.message)?;
            }
            is_placed(self.world)
        };
        self.retry(delete).await;
    }

    /// Starts an empty node, after making room for it.
    pub(super) async fn newcomer(&self) -> &Machine {
        let spare = self.world.machines.iter().find(|it| !it.is_enabled.get());
        let machine = spare.unwrap_or(self.other());
        if spare.is_none() {
            leave(self.world, machine.number).await;
        }
        start_empty(self.world, machine, false);
        machine
    }

    /// The operator declares a volume with records lost. After a false alarm it returns within five seconds.
    async fn declare_lost(&self) {
        let Self { world, machine, slot, .. } = *self;
        self.create(&format!("data-drill-{}", slot.number)).await;
        let rows = world.ledger.borrow().metadata.latest().assignments();
        let (node, is_lost) = (machine.name.clone(), slot.kind == "lost-volume");
        let Some(row) = rows.into_iter().find(|it| it.owner.node == node) else { return };
        let command = if slot.one_in("one partition", 3) {
            world.intents.borrow_mut().lost.insert(node);
            let partition = (row.topic.name, row.partition);
            Command::Move { partition, to: self.other().name.clone(), lost: true }
        } else {
            Command::Drain { node, lost: !is_lost || slot.one_in("at once", 2) }
        };
        self.kill_for(machine, Micros::MAX);
        command
            .insist(world, SECOND * if is_lost { 6 } else { slot.pick("outage", &[2, 3]) })
            .await;
        self.mark_if(is_lost || self.is_led());
        if is_lost {
            drain(world, machine.number, true).await;
        }
        machine.down_until.set(0);
        sleep(2 * SECOND * u64::from(!is_lost)).await;
        resume(world, machine.number).await;
    }

    /// The leader is asked to stop, perhaps while its log is stalled.
    async fn stop_leader(&self) {
        let Some(leader) = members(self.world).find(|machine| machine.leads()) else { return };
        let stall = self.slot.pick("stall", &[0, 0, 8 * SECOND]);
        leader.stall("persist", self.world.now() + stall);
        self.put_with_ttl(500).await;
        self.world.stop(leader);
        sleep(stall).await;
    }

    /// A voter loses its Raft state, and perhaps its partitions too.
    async fn lose_node(&self) {
        let Self { world, machine, slot, .. } = *self;
        self.create("data-drill").await;
        world.brokers.set(Activity::Copying);
        machine.is_enabled.set(false);
        world.cut_power(machine);
        let survivors =
            Vec::from_iter(slot.one_in("keeps its partitions", 2).then_some(machine.number));
        let operator = Advised::new(world, &world.ledger.borrow().metadata, survivors);
        operator.follow().await;
    }

    /// While all voters drain, partitions get no owners. Generated calls can then afford as many as the limit allows.
    async fn limits(&self) {
        let world = self.world;
        self.delete_topics().await;
        join_all(voters(world).into_iter().map(|it| drain(world, it, false))).await;
        for variant in 0..40 {
            topics::any_call(world, Slot { variant, ..self.slot }).await;
        }
        // Duplicates and calls that have timed out may still take effect.
        sleep(SECOND).await;
        self.delete_topics().await;
        join_all(voters(world).into_iter().map(|it| resume(world, it))).await;
    }

    /// Rebalances an uneven cluster with linked topics, and then moves partitions while brokers ask for permits.
    async fn rebalance(&self) {
        let Self { world, machine, slot, .. } = *self;
        drain(world, machine.number, false).await;
        self.create("data-2").await;
        resume(world, machine.number).await;
        // A client may have deleted the parent.
        let child =
            json!({ "name": "data-1", "partitions": self.voters, "link": { "parent": "data-2" } });
        create_topic(self.request(), child).await.ok();
        sleep(2 * service_time(world)).await;
        if slot.one_in("new leader", 2) {
            self.transfer(self.other()).await;
        }
        Command::Rebalance.repeat(world).await;
        tokio::join!(
            self.calls((150, 6), async |slot| permits::FAMILY.any(world, slot).await),
            self.calls((20, 45), async |slot| topics::any_call(world, slot).await),
            move_one(world, machine.number, &slot)
        );
    }

    async fn next_day(&self) {
        if self.slot.one_in("deletes", 2) {
            self.delete_topics().await;
        }
        self.pass_a_day(|| ()).await;
    }

    /// The clocks skip 23 hours, and two more after `meanwhile`.
    pub(super) async fn pass_a_day(&self, meanwhile: impl FnOnce()) {
        let world = self.world;
        let activity = world.brokers.get();
        // The day of an entry in the trash starts with the first pass that finds it.
        self.create("empty-drill").await;
        world.brokers.set(activity);
        self.retry(async || is_placed(world)).await;
        members(world).for_each(|it| it.old_trash.borrow_mut().extend(copies::names(it, "trash")));
        world.executor.skip(23 * HOUR);
        sleep(3 * SECOND / 2).await;
        meanwhile();
        world.executor.skip(2 * HOUR);
        sleep(3 * SECOND / 2).await;
    }

    /// A rule asks for the promotion of a learner while a voter is down.
    async fn absent_voter(&self) {
        let Self { world, machine, slot, .. } = *self;
        set_rule(world, "join", json!("ask")).await;
        let learner = self.newcomer().await;
        change(world, learner, Join { name: learner.name.clone(), votes: false }).await;
        // Peers notice a killed process immediately, and a power failure only by its silence.
        let is_silent = slot.one_in("silently", 2);
        if is_silent {
            world.cut_power(machine);
        }
        self.kill_for(machine, Micros::MAX);
        sleep(if is_silent { 7 * SECOND / 2 } else { SECOND }).await;
        set_rule(world, "join", json!("voter")).await;
        sleep(3 * SECOND / 2).await;
        self.mark_if(self.is_led());
        machine.down_until.set(0);
        change(world, learner, Join { name: learner.name.clone(), votes: true }).await;
    }

    async fn two_departures(&self) {
        let (world, both) = (self.world, [self.machine.number, self.other().number]);
        join_all(both.map(|it| drain(world, it, false))).await;
        let delay = self.slot.pick("delay", &[0, 10, 60]);
        self.calls((2, delay), async |slot| leave(world, both[slot.variant]).await).await;
    }

    /// Wipes one voter, or three in a row. The rule spares the last of all voters, so the operator replaces the third.
    async fn wipe_voters(&self) {
        let Self { world, slot, .. } = *self;
        // A shorter time counts as a minute.
        set_rule(world, "replace_after_s", json!(slot.pick("silence", &[1, 60]))).await;
        // The leader counts neither the time before its election nor the age of its process.
        world.executor.skip(2 * SILENCE);
        for turn in 0..if slot.one_in("series", 8) { 3 } else { 1 } {
            finish::until_calm(world).await;
            let machine = &world.machines[pick(&voters(world), slot.target + turn)];
            start_empty(world, machine, true);
            // A new leader measures the silence again, and a second event that lasts may still lead to one.
            let mut measured_from = world.now();
            while world.now() < measured_from + SILENCE || second_event::is_striking(world) {
                sleep(SECOND / 2).await;
                let group = &truth(world).groups[0];
                let elected_at = group.leader().and_then(|it| group.replicas[it].elected_at);
                measured_from = measured_from.max(elected_at.unwrap_or(0));
            }
            if turn == 2 {
                sleep(5 * SECOND).await;
                let name = || machine.name.clone();
                change(world, machine, Replace { name: name(), by: name() }).await;
            }
            self.retry(async || finish::votes(world, machine).await).await;
        }
    }

    /// The operator adds a node without the cluster's peer token, or with a build that cannot apply a TTL.
    async fn unfit_newcomer(&self) {
        self.put_with_ttl(1_000).await;
        let (world, machine) = (self.world, self.newcomer().await);
        match world.setup.has_peer_token {
            true => machine.peer_token.set(self.slot.pick("token", &[None, Some('b')])),
            false => machine.outdated_until.set(Micros::MAX),
        }
        let join = Join { name: machine.name.clone(), votes: false };
        Command::Change(machine.name.clone(), join).insist(world, 3 * SECOND / 2).await;
        self.mark_if(self.is_led());
        machine.is_enabled.set(false);
        world.cut_power(machine);
    }

    /// A TTL runs on an idle cluster, while leadership moves or before all nodes restart.
    async fn idle_ttl(&self) {
        let Self { world, slot, .. } = *self;
        if slot.one_in("restarts", 4) {
            self.put_with_ttl(8_000).await;
            sleep(7 * SECOND).await;
            return members(world).for_each(|it| world.kill(it));
        }
        self.put_with_ttl(3_000).await;
        for turn in 0..2 {
            sleep(5 * SECOND / 4).await;
            self.transfer(&world.machines[pick(&voters(world), slot.machine + turn)]).await;
        }
    }

    /// The quorum is lost for longer than a TTL.
    async fn outage(&self) {
        let (world, lasts) = (self.world, 3 * SECOND);
        self.put_with_ttl(500).await;
        let strike = async |it: &Machine| match self
            .slot
            .pick("outage", &["all", "others", "links", "logs"])
        {
            "links" => self.isolate(it, lasts).await,
            "logs" if !it.leads() => {
                _ = it.stalls.borrow_mut().insert("persist", world.now() + lasts)
            }
            "others" if it.number != self.machine.number => self.kill_for(it, lasts),
            "all" => self.kill_for(it, lasts),
            _ => {}
        };
        tokio::join!(join_all(members(world).map(strike)), sleep(lasts));
    }

    /// A node with a watcher is isolated for longer than a watch may stay open. Both sides get queries and writes.
    async fn cut_off(&self) {
        let Self { world, machine, .. } = *self;
        let watch = async {
            let ended = Watch::of_all(self.request(), None).follow(u64::MAX).await;
            ended.is_err() && silence(world, machine.number) > 0
        };
        let calls = self.calls((40, 300), async |slot| {
            let at = slot.pick("side", &[machine, self.other()]).number;
            match slot.variant {
                1 => self.isolate(machine, 12 * SECOND).await,
                30 if !world.is_turbulent()
                    && truth(world).works(1, self.other().number, world.now()) =>
                {
                    finish::keeps_healthy_streams(world, self.other()).await
                }
                it if it % 4 == 0 => {
                    drop(finish::put(&Request::by_owner(world, at, self.request().need)).await)
                }
                _ => Family::of::<cluster::Query>(0).any(world, slot.at(at)).await,
            }
        });
        let (watched, ()) =
            tokio::join!(holdfast_env::timeout(Duration::from_secs(12), watch), calls);
        if matches!(watched, Ok(true)) {
            world.mark("cut-off");
        }
    }

    /// The operator tries to abandon the streams while their group elects a leader.
    async fn streams_election(&self) {
        let world = self.world;
        self.retry(async || finish::append(self.request()).await).await;
        finish::until_calm(world).await;
        let leader = truth(world).groups[1].leader().expect("the group works");
        let asked = if leader == self.machine.number { self.other() } else { self.machine };
        self.transfer(asked).await;
        self.kill_for(&world.machines[leader], SECOND);
        // Slow disks prolong the election, so that for a moment no node knows a leader.
        let until = world.now() + self.slot.pick("stall", &[0, 120, 120]) * MILLISECOND;
        members(world).for_each(|it| _ = it.stalls.borrow_mut().insert("persist", until));
        self.calls((20, 15), async |_| finish::keeps_healthy_streams(world, asked).await).await;
    }
}
