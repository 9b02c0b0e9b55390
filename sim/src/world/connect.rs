//! Connections: handshakes, admission and cluster bootstrap, as in the real transport.

use super::Subject;
use super::{Event, WorldOf};
use crate::check::{Verdict, Violation, durable_promises};
use crate::choices::{Actor, Stream};
use crate::node::{self, State};
use crate::trace::What;
use holdfast_consensus::ClusterId;
use holdfast_consensus::bootstrap::{Step, first_epoch};
use holdfast_consensus::handshake::{Hello, admit};
use holdfast_log::startup::Directory;

impl<S: Subject> WorldOf<S> {
    /// Schedules a new process's first attempts to connect to its peers.
    pub(super) fn dial_all(&mut self, node: usize) {
        for peer in 0..self.nodes.len() {
            if peer != node && self.nodes[peer].is_running() {
                self.dial(node, peer, 5_000);
            }
        }
    }

    pub(super) fn dial(&mut self, a: usize, b: usize, within: u64) {
        let lives = [self.nodes[a].life, self.nodes[b].life];
        self.choices.enter(Stream::Dial, Actor::Link(a, b), "");
        let at = self.now + self.choices.between("after", within / 4, within);
        let at = at + self.conditions.as_ref().map_or(0, |it| it.connect(a, b));
        // TCP and the handshake each take a round trip.
        let at = at + 4 * self.added_latency(a, b);
        self.choices.leave();
        self.queue.push(at, Event::Connect { nodes: [a, b], lives });
    }

    pub(super) fn connect(&mut self, [a, b]: [usize; 2], lives: [u64; 2]) -> Verdict {
        let current = self.is_alive(a, lives[0]) && self.is_alive(b, lives[1]);
        if !current || self.network.is_connected(a, b) {
            return Ok(());
        }
        let blocked = self.network.is_cut(a, b) || self.network.is_cut(b, a);
        let paused = self.nodes[a].paused || self.nodes[b].paused;
        let hellos = (self.nodes[a].hello(), self.nodes[b].hello());
        let (false, false, (Some(of_a), Some(of_b))) = (blocked, paused, hellos) else {
            self.dial(a, b, 200_000);
            return Ok(());
        };
        for (node, hello) in [(a, &of_a), (b, &of_b)] {
            let n = &self.nodes[node];
            durable_promises::presents(&n.name, hello.term, &n.ground)?;
        }
        if self.stop_if_removed(a, &of_a, b, &of_b)? || self.stop_if_removed(b, &of_b, a, &of_a)? {
            return Ok(());
        }
        if admit(&of_a, &of_b).is_ok() && admit(&of_b, &of_a).is_ok() {
            self.receive_peer_records(a, b, &of_b)?;
            self.receive_peer_records(b, a, &of_a)?;
            S::on_connect(self, a, b);
            self.network.set_connected(a, b, true);
            self.note(Some(a), || What::life("connects", format!("connected to {}", of_b.name)));
            return Ok(());
        }
        self.on_hello(a, &of_b)?;
        self.on_hello(b, &of_a)?;
        self.dial(a, b, 100_000);
        Ok(())
    }

    fn on_hello(&mut self, node: usize, peer: &Hello) -> Verdict {
        let step = match &mut self.nodes[node].state {
            State::Forming(waiting) => waiting.1.hello(peer),
            State::Down | State::Up(_) => return Ok(()),
        };
        self.bootstrap_step(node, step)
    }

    /// Performs the next bootstrap step of a node that is waiting for a cluster.
    pub(super) fn bootstrap_step(&mut self, node: usize, step: Step) -> Verdict {
        // Two kinds of node may find a cluster that excludes them, and must keep waiting: a spare
        // machine, and a bootstrap node that was removed before it learned of the cluster.
        let may_be_excluded = self.setup.wishes > 0 || !self.nodes[node].founds;
        let waits = matches!(step, Step::Refuse(_)) && may_be_excluded;
        if waits || matches!(step, Step::Wait { .. } | Step::Stranger(_)) {
            return Ok(());
        }
        self.choices.enter(Stream::Boot, Actor::Node(node), "forming");
        let verdict = self.finish_bootstrap(node, step);
        self.choices.leave();
        verdict
    }

    fn finish_bootstrap(&mut self, node: usize, step: Step) -> Verdict {
        let name = self.nodes[node].name.clone();
        let state = std::mem::replace(&mut self.nodes[node].state, State::Down);
        let State::Forming(waiting) = state else {
            self.nodes[node].state = state;
            return Ok(());
        };
        let (mut directory, bootstrap) = *waiting;
        let formed = match step {
            Step::Wait { .. } | Step::Stranger(_) => Ok(()),
            Step::Refuse(why) => return Err(Violation::new("forming", format!("{name}: {why}"))),
            Step::Found { membership } => {
                let high = u128::from(self.choices.bits("cluster"));
                let low = u128::from(self.choices.bits("cluster"));
                let cluster = ClusterId((high << 64) | low | 1);
                self.note(Some(node), || What::life("founds", format!("bootstraps {cluster}")));
                directory.create(cluster, first_epoch(cluster, &membership), membership)
            }
            Step::Adopt { cluster, epoch } => {
                self.note(Some(node), || What::life("adopts", format!("joins {cluster}")));
                directory.join(cluster, epoch, bootstrap.first_configuration())
            }
        };
        let seed = self.choices.bits("seed");
        let started = formed.map_err(S::Error::from).and_then(|()| {
            node::start(&self.subject, &self.nodes[node], directory, &self.setup, seed, self.now)
        });
        match started {
            Ok(process) => self.start_replica(node, process),
            Err(why) => self.start_failed(node, &why.to_string()),
        }
    }
}
