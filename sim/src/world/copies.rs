//! Backups, rollbacks, clones and moves of data directories, and the peer records that detect them.
//!
//! # Injected faults
//! - A member's directory is replaced by an older copy, or the copy is started as a clone. If a
//!   reachable peer has since received a vote or acknowledgement from the member, the copy must be
//!   fenced.
//! - A directory moves unchanged to another disk. Peer records must never contradict it, or any
//!   other directory that has lost nothing.
//!
//! # Faults that are not injected
//! A rollback while all peers that could detect it are unreachable. That counts as the loss of the
//! member and of those peers. A real node waits for their handshakes. Here, a copy immediately
//! receives the records of all reachable peers.

use super::Subject;
#[cfg(feature = "metastore")]
use super::script::Script;
use super::{Event, WorldOf};
use crate::check::durable_promises::promises_nothing;
use crate::check::{Verdict, Violation};
#[cfg(feature = "metastore")]
use crate::choices::Actor;
use crate::faults::Fault;
use crate::node;
use crate::trace::What;
use holdfast_consensus::handshake::Hello;
use holdfast_consensus::message::Message;
use holdfast_consensus::peer_records::{PeerRecord, PeerRecords, StateAtOpen, acknowledged};
use holdfast_consensus::{LogId, MemberId, Recovered, Term};
use holdfast_log::MemDisk;
use holdfast_log::startup::Directory;
use std::collections::BTreeMap;

/// The name of this property.
const PROPERTY: &str = "identity";

/// The possible actions on a directory in a slot, with their tape names and weights.
const ACTIONS: [(&str, u64); 5] =
    [("nothing", 200), ("back-up", 6), ("roll-back", 2), ("start-copy", 2), ("move", 1)];

type Files = BTreeMap<String, Vec<u8>>;

/// One machine's state for rollback detection.
#[derive(Default)]
pub(super) struct RollbackState {
    peer_records: PeerRecords,
    /// The state of its directory at the last startup.
    at_open: StateAtOpen,
    /// The highest entry that it has reported to peers since then.
    highest: LogId,
    /// The latest term and entry that each member has promised to the running process. The checker
    /// tracks these independently of the peer records.
    promised: BTreeMap<MemberId, (Term, LogId)>,
    backup: Option<Files>,
}

impl RollbackState {
    pub(super) fn on_start(&mut self, recovered: &Recovered) {
        self.at_open = StateAtOpen::of(recovered);
        self.highest = LogId::default();
        self.promised.clear();
    }

    fn on_reported(&mut self, entry: LogId) {
        self.highest = self.highest.max(entry);
    }

    fn of(&self, member: MemberId) -> impl Iterator<Item = PeerRecord> {
        self.peer_records.all().copied().filter(move |record| record.of == member)
    }
}

impl<S: Subject> WorldOf<S> {
    /// Updates the receiver's peer records with a message.
    pub(super) fn update_peer_records(&mut self, node: usize, from: MemberId, message: &Message) {
        let Some(&sender) = self.members.get(&from) else { return };
        let boot = self.rollback_states[sender].at_open.boot;
        self.rollback_states[sender].on_reported(acknowledged(message).unwrap_or_default());
        let state = &mut self.rollback_states[node];
        state.peer_records.heard(self.nodes[node].member, (from, boot), message);
        let promise = match *message {
            Message::Vote { pre: false, term, .. }
            | Message::VoteReply { pre: false, granted: true, asked: term, .. }
            | Message::Append { term, .. } => (term, LogId::default()),
            Message::AppendReply { term, result: Ok(acked), .. } => (term, acked),
            Message::Vote { pre: true, .. }
            | Message::VoteReply { .. }
            | Message::AppendReply { result: Err(_), .. }
            | promises_nothing!() => return,
        };
        let latest = state.promised.entry(from).or_default();
        *latest = promise.max(*latest);
    }

    /// Passes a peer's records to a member during a handshake. They must not contradict a running
    /// member unless it is fenced.
    pub(super) fn receive_peer_records(
        &mut self,
        node: usize,
        peer: usize,
        hello: &Hello,
    ) -> Verdict {
        self.rollback_states[peer].on_reported(hello.durable);
        let n = &self.nodes[node];
        let (mine, others): (Vec<PeerRecord>, Vec<PeerRecord>) =
            self.rollback_states[peer].peer_records.all().partition(|record| record.of == n.member);
        let state = &mut self.rollback_states[node];
        state.peer_records.met(hello);
        others.iter().for_each(|record| state.peer_records.learn(record));
        let Some(process) = n.process().filter(|process| !process.fenced) else { return Ok(()) };
        let core = process.replica.core();
        let now = (core.hard(), core.last());
        state.at_open.forgotten_since(&mine, now, state.highest).map_or(Ok(()), |why| {
            let what =
                format!("{} has its own directory, but {} reports: {why}", n.name, hello.name);
            Err(Violation::new(PROPERTY, what))
        })
    }

    /// Draws and performs an action on a directory. Does nothing if other groups share the disks.
    pub(super) fn handle_directories(&mut self) -> Verdict {
        let action = ACTIONS[self.choices.among("directory", &ACTIONS)].0;
        if action == "nothing" || self.shares_machines() {
            return Ok(());
        }
        let node = self.choices.pick("directory-of", self.nodes.len());
        if self.nodes[node].damaged || self.nodes[node].process().is_none() {
            return Ok(());
        }
        match action {
            "back-up" => self.back_up(node),
            "move" => self.move_directory(node),
            _ => {
                return self
                    .use_backup(node, action == "roll-back" && self.may_fail(node))
                    .map(drop);
            }
        }
        Ok(())
    }

    fn back_up(&mut self, node: usize) {
        self.note(Some(node), || What::fault("back-up", "its directory is copied"));
        self.rollback_states[node].backup = Some(self.nodes[node].disk.files());
    }

    fn move_directory(&mut self, node: usize) {
        self.faults.count(Fault::Moved);
        self.note(Some(node), || What::fault("move", "its files are moved to another disk"));
        self.crash(node, true);
        self.change_disk(node, self.nodes[node].disk.files());
    }

    fn change_disk(&mut self, node: usize, files: Files) {
        self.nodes[node].disk = self.nodes[node].disk.with_files(files);
        self.audits[node].checkers.storage = Default::default();
    }

    /// Starts a member's backup, in place of the member or as a clone. Returns `true` if the copy
    /// is fenced. Otherwise the copy is discarded.
    pub(super) fn use_backup(&mut self, node: usize, in_place: bool) -> Result<bool, Violation> {
        let Some(files) = self.rollback_states[node].backup.clone() else { return Ok(false) };
        let copy = MemDisk::from_files(files);
        let Some(why) = self.check_rollback(node, &copy)? else { return Ok(false) };
        if !in_place {
            self.faults.count(Fault::CopyStarted);
            self.note(Some(node), || {
                What::fault("start-copy", format!("its copy is fenced: {why}"))
            });
            return Ok(true);
        }
        self.faults.count(Fault::RolledBack);
        self.note(Some(node), || {
            What::fault("roll-back", "its directory is restored from a backup")
        });
        if self.nodes[node].is_running() {
            self.crash(node, true);
        }
        self.change_disk(node, copy.files());
        // The rollback also loses the member's records of its peers.
        self.rollback_states[node].peer_records = PeerRecords::default();
        let n = &mut self.nodes[node];
        n.ground = std::mem::take(&mut n.ground).gone();
        (n.damaged, n.sick, n.kept_down) = (true, true, false);
        self.queue.push(self.now + 20_000, Event::Start { node, life: n.life });
        Ok(true)
    }

    /// Opens a copy of a node's directory and runs the startup rollback check against the reachable
    /// peers. Returns the reason if the copy is fenced.
    fn check_rollback(&self, node: usize, copy: &MemDisk) -> Result<Option<String>, Violation> {
        let n = &self.nodes[node];
        let rejected = |why| Violation::new("restart", format!("the copy of {}: {why}", n.name));
        let options = node::home_options(&n.name, &self.setup, n.member);
        let mut directory = self.subject.open_directory(n, copy, &options).map_err(rejected)?;
        let recovered = directory.recovered();
        let is_reachable = |peer: &usize| {
            let cut = self.network.is_cut(node, *peer) || self.network.is_cut(*peer, node);
            let p = &self.nodes[*peer];
            *peer != node && !cut && !p.paused && p.process().is_some()
        };
        let reachable =
            || (0..self.nodes.len()).filter(is_reachable).map(|peer| &self.rollback_states[peer]);
        let records: Vec<PeerRecord> = reachable().flat_map(|state| state.of(n.member)).collect();
        if let Some(why) =
            StateAtOpen::of(&recovered).forgotten(&records, (recovered.hard, recovered.last))
        {
            directory.fence(&why).map_err(|error| rejected(error.into()))?;
            return Ok(Some(why));
        }
        let stored = (recovered.hard.term, recovered.last);
        match reachable().filter_map(|state| state.promised.get(&n.member)).max() {
            Some(promised) if *promised > stored => {
                let what = format!(
                    "{} promised {promised:?}, but a copy with {stored:?} is not fenced",
                    n.name
                );
                Err(Violation::new(PROPERTY, what))
            }
            _ => Ok(None),
        }
    }
}

#[cfg(feature = "metastore")]
impl Script {
    /// Takes a backup of a node's directory.
    pub fn back_up(&mut self, node: usize) {
        self.world.back_up(node);
    }

    /// Starts a node from its backup.
    ///
    /// # Errors
    /// Violates the property `identity` unless the node is fenced.
    pub fn roll_back(&mut self, node: usize) -> Verdict {
        if !self.acts(Actor::Node(node), "roll-back") || self.world.use_backup(node, true)? {
            return Ok(());
        }
        Err(Violation::new(
            PROPERTY,
            format!("the backup of {} is not fenced", self.world.names[node]),
        ))
    }

    /// Cuts a node's power and restarts it with the same files on another disk.
    pub fn move_directory(&mut self, node: usize) {
        if self.acts(Actor::Node(node), "move") && self.is_running(node) {
            self.world.move_directory(node);
        }
    }

    /// The node starts on an empty disk.
    pub fn wipe(&mut self, node: usize) {
        if self.acts(Actor::Node(node), "wipe") {
            self.world.wipe(node);
        }
    }
}
