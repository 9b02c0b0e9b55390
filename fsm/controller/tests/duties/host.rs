//! A host for duties: the leader `n1` of three voters, which commits every proposal immediately.

use bytes::Bytes;
use holdfast_consensus::replica::PeerStatus;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{
    Body, ClusterId, Entries, Entry, Index, LogId, MemberId, Membership, Micros, Term,
};
use holdfast_controller::moves::{Moves, complete};
use holdfast_controller::records::{Codec, Drain, PartitionGoals};
use holdfast_controller::repair::Plan;
use holdfast_controller::{Action, Context, Duty, Event, Notice, Observation, Peer, Proposal};
use holdfast_fsm::command::{AssignPartition, PartitionRef, SetTarget};
use holdfast_fsm::records::{Assignment, Owner, VolumeId};
use holdfast_fsm::view::LIST_MAX;
use holdfast_fsm::{Command, CreateTopic, Metastore, StoreOptions, View};
use holdfast_log::MemDisk;

pub(crate) const SECOND: Micros = 1_000_000;

pub(crate) fn owner(n: u64) -> Owner {
    Owner { node: format!("n{n}"), volume: VolumeId(n.into()) }
}

pub(crate) fn voters(ids: impl IntoIterator<Item = u64>) -> Membership {
    Membership::of_voters(ids.into_iter().map(|n| (MemberId(n), format!("n{n}"))))
}

pub(crate) struct Host {
    store: Metastore<MemDisk>,
    pub(crate) view: View,
    pub(crate) observed: Observation,
    /// Barriers and proposals fail without a quorum.
    pub(crate) has_quorum: bool,
    /// Everything that a duty has proposed.
    pub(crate) proposed: Vec<Proposal>,
    pub(crate) notices: Vec<Notice>,
}

impl Host {
    pub(crate) fn new() -> Self {
        let options = StoreOptions::small(ClusterId(7), 1);
        let store = Metastore::open(MemDisk::new(), options).expect("the store opens");
        let observed = Observation {
            now: 100 * SECOND,
            wall_ms: 1_700_000_000_000,
            log_time: 0,
            election_timeout: 300_000,
            member: MemberId(1),
            owner: owner(1),
            term: Term(1),
            is_leader: true,
            leader_since: Some(0),
            is_ready: true,
            is_fenced: false,
            applied: LogId::default(),
            membership: Membership::default(),
            progress: Vec::new(),
            accepted: Vec::new(),
            introduced: Vec::new(),
        };
        let (view, proposed, notices) = (store.view(), Vec::new(), Vec::new());
        let mut host = Self { store, view, observed, has_quorum: true, proposed, notices };
        host.configure(voters(1..=3));
        host.set_peer(2, true, Some(0));
        host.set_peer(3, true, Some(0));
        host
    }

    pub(crate) fn configure(&mut self, membership: Membership) {
        self.observed.membership = membership.clone();
        self.apply([Body::Membership(membership.into())]);
    }

    /// Sets whether member `n` is connected, and how long it has been silent. It keeps up if it has just responded.
    pub(crate) fn set_peer(&mut self, n: u64, is_connected: bool, silent: Option<Micros>) {
        let (member, observed) = (MemberId(n), &mut self.observed);
        for peers in [&mut observed.accepted, &mut observed.introduced] {
            peers.retain(|peer| peer.member != member);
            let keeps_up = silent == Some(0);
            peers.push(Peer { member, owner: owner(n), is_connected, is_empty: false, keeps_up });
        }
        observed.progress.retain(|peer| peer.member != member);
        observed.progress.push(PeerStatus {
            member,
            match_index: Index(0),
            silent,
            state: "probe",
        });
    }

    /// Applies entries at the current log time and returns the replies.
    fn apply(&mut self, bodies: impl IntoIterator<Item = Body>) -> Vec<Bytes> {
        let (term, time) = (self.observed.term.0, self.observed.log_time);
        let indexes = self.observed.applied.index.0 + 1..;
        let entry = |(index, body)| Entry { id: LogId::new(term, index), time, body };
        let entries = Entries::new(indexes.zip(bodies).map(entry).collect());
        let mut replies = Vec::new();
        self.store.apply(&entries.expect("contiguous"), &mut replies).expect("the entries apply");
        self.observed.applied = self.store.applied().last;
        replies.into_iter().map(|(_, reply)| reply).collect()
    }

    pub(crate) fn commit(&mut self, command: Bytes) -> Bytes {
        self.apply([Body::Command(command)]).remove(0)
    }

    pub(crate) fn write(&mut self, commands: impl IntoIterator<Item = Command>) {
        self.apply(commands.into_iter().map(|it| Body::Command(it.encode(None).expect("encodes"))));
    }

    pub(crate) fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.write([Command::KvPut { key: key.into(), value: value.into() }]);
    }

    pub(crate) fn get(&self, key: impl AsRef<[u8]>) -> Option<Bytes> {
        self.view.kv_get(key.as_ref()).expect("read").value.map(|row| row.value)
    }

    /// Creates a topic and returns its incarnation.
    pub(crate) fn create_topic(&mut self, name: &str, partitions: u32) -> u64 {
        let name = name.to_owned();
        let topic = CreateTopic { name, partitions, retention_ms: None, created_at_ms: 0 };
        self.write([Command::CreateTopic(topic)]);
        self.observed.applied.index.0
    }

    /// Creates a topic whose partitions all belong to node `n`, and starts moving them to `target`.
    pub(crate) fn place(&mut self, topic: &str, partitions: u32, n: u64, target: Option<u64>) {
        let incarnation = self.create_topic(topic, partitions);
        let part = |partition| PartitionRef { topic: topic.to_owned(), incarnation, partition };
        let assign = |to| Command::AssignPartition(AssignPartition { to, owner: owner(n) });
        self.write((0..partitions).map(part).map(assign));
        if let Some(target) = target {
            let start = |(of, placed)| SetTarget { of, placed, target: owner(target) };
            let placed = (0..partitions).map(part).zip(incarnation + 1..);
            self.write(placed.map(start).map(Command::SetTarget));
        }
    }

    pub(crate) fn assignments(&self) -> Vec<Assignment> {
        self.view.placements(None, LIST_MAX).expect("read").value
    }

    /// Returns how many partitions each of the three nodes owns.
    pub(crate) fn spread(&self) -> [usize; 3] {
        let rows = self.assignments();
        [1, 2, 3].map(|n| rows.iter().filter(|row| row.owner == owner(n)).count())
    }

    pub(crate) fn advance(&mut self, by: Micros) {
        self.observed.now += by;
        self.observed.log_time += by;
        self.observed.wall_ms += by / 1000;
    }

    pub(crate) fn step<D: Duty>(
        &mut self,
        duty: &mut D,
        event: Event<D::Response>,
    ) -> Action<D::Request> {
        let mut cx = Context { observed: &self.observed, view: &self.view, notices: Vec::new() };
        let action = duty.step(event, &mut cx).expect("the store is readable");
        self.notices.extend(cx.notices);
        action
    }

    /// Runs a duty for `duration`. `respond` handles its requests.
    pub(crate) fn run_with<D: Duty>(
        &mut self,
        duty: &mut D,
        duration: Micros,
        mut respond: impl FnMut(&mut Self, D::Request) -> D::Response,
    ) {
        let (end, mut event) = (self.observed.now + duration, Event::Timer);
        while self.observed.now < end {
            event = match self.step(duty, event) {
                Action::Wait(pause) => {
                    self.advance(pause);
                    Event::Timer
                }
                Action::Idle => return self.stay_idle(duty, end),
                Action::Barrier if self.has_quorum => Event::Confirmed,
                Action::Barrier => Event::Timer,
                Action::Propose(proposals) => {
                    Event::Proposed(proposals.into_iter().map(|it| self.propose(it)).collect())
                }
                Action::Request(request) => Event::Response(respond(self, request)),
            };
        }
    }

    /// Checks that time alone gives an idle duty no work.
    fn stay_idle<D: Duty>(&mut self, duty: &mut D, end: Micros) {
        while self.observed.now < end {
            self.advance(D::POLL);
            assert!(matches!(self.step(duty, Event::Timer), Action::Idle), "it would have slept");
        }
    }

    /// Runs a duty that makes no requests.
    pub(crate) fn run<D: Duty>(&mut self, duty: &mut D, duration: Micros) {
        self.run_with(duty, duration, |_, _| panic!("unexpected request"));
    }

    /// Runs the moves in a cluster in which no partition needs a repair.
    pub(crate) fn run_moves(&mut self, moves: &mut Moves, duration: Micros) {
        self.run_with(moves, duration, |_, _| Some(Plan::default()));
    }

    pub(crate) fn propose(&mut self, proposal: Proposal) -> Result<Bytes, String> {
        let command = proposal.encode(self.proposed.len() as u128).expect("encodes");
        self.proposed.push(proposal);
        if self.has_quorum { Ok(self.commit(command)) } else { Err("no quorum".to_owned()) }
    }
}

pub(crate) fn goals(host: &Host) -> PartitionGoals {
    PartitionGoals::read(&host.view).expect("read")
}

/// Drains node `n` and declares these volumes lost.
pub(crate) fn drain(host: &mut Host, n: u64, lost: &[u128]) {
    let (mut goals, name) = (goals(host), owner(n).node);
    let lost = lost.iter().map(|volume| VolumeId(*volume).to_string()).collect();
    goals.draining.insert(name.clone(), Drain::of(&name, &host.observed.membership, lost));
    host.put(PartitionGoals::KEY, goals.encode());
}

/// Returns the source and target node of each move in progress.
pub(crate) fn moving(host: &Host) -> Vec<(String, String)> {
    let rows = host.assignments().into_iter();
    rows.filter_map(|row| Some((row.owner.node, row.target?.owner.node))).collect()
}

/// Runs the duty while a broker completes every move. The leader changes after each batch.
pub(crate) fn run_with_broker(host: &mut Host) {
    for _ in 0..6 {
        host.observed.term.0 += 1;
        host.run_moves(&mut Moves::default(), SECOND);
        assert!(moving(host).len() <= 16);
        for row in host.assignments() {
            if let Some(target) = &row.target {
                host.write([complete(&row, target.stamp.incarnation, 0, false)]);
            }
        }
    }
}
