//! Directories that are backed up, put back, started twice and moved, and what members remember of each other.
//!
//! Injected: a member whose whole directory is replaced by an older copy, or whose copy is started beside it, while
//! somebody can be reached to whom it has promised more since. It must be held. And a directory whose files go to
//! another disk as they are: neither that one nor any other that has lost nothing may ever be contradicted.
//!
//! Never injected: an older copy whose witnesses are all away. That counts as the loss of the member and of all of
//! them. A real node waits for their hellos; here a copy hears those who can be reached at once.

use super::Subject;
#[cfg(feature = "metastore")]
use super::script::Script;
use super::{Event, WorldOf};
use crate::check::{Verdict, Violation};
#[cfg(feature = "metastore")]
use crate::choices::Actor;
use crate::faults::Fault;
use crate::node::{self, directory::DataDirectory};
use crate::trace::What;
use holdfast_consensus::handshake::Hello;
use holdfast_consensus::message::Message;
use holdfast_consensus::testimony::{Past, PeerRecord, PeerRecords, acknowledged};
use holdfast_consensus::{LogId, MemberId, Recovered, Term};
use holdfast_log::MemDisk;
use std::collections::BTreeMap;

/// The name of this property.
const PROPERTY: &str = "identity";

/// What happens to a directory in a slot, by its name on a tape, with its weight.
const DEEDS: [(&str, u64); 5] =
    [("nothing", 200), ("back-up", 6), ("roll-back", 2), ("start-copy", 2), ("move", 1)];

type Files = BTreeMap<String, Vec<u8>>;

/// What belongs to one machine.
#[derive(Default)]
pub(super) struct Memory {
    witness: PeerRecords,
    /// What its directory held at the last start.
    past: Past,
    /// The highest entry that it has named to others since.
    highest: LogId,
    /// The checker's own account of the running process: the latest term and entry that each member has promised it.
    promised: BTreeMap<MemberId, (Term, LogId)>,
    backup: Option<Files>,
}

impl Memory {
    pub(super) fn starts(&mut self, recovered: &Recovered) {
        self.past = Past::of(recovered);
        self.highest = LogId::default();
        self.promised.clear();
    }

    fn names(&mut self, entry: LogId) {
        self.highest = self.highest.max(entry);
    }

    fn of(&self, member: MemberId) -> impl Iterator<Item = PeerRecord> {
        self.witness.all().copied().filter(move |told| told.of == member)
    }
}

impl<S: Subject> WorldOf<S> {
    /// A message arrives.
    pub(super) fn witness(&mut self, node: usize, from: MemberId, message: &Message) {
        let Some(&sender) = self.members.get(&from) else { return };
        let boot = self.memories[sender].past.boot;
        self.memories[sender].names(acknowledged(message).unwrap_or_default());
        let memory = &mut self.memories[node];
        memory.witness.heard(self.nodes[node].member, (from, boot), message);
        let promise = match *message {
            Message::Vote { pre: false, term, .. }
            | Message::VoteReply { pre: false, granted: true, asked: term, .. }
            | Message::Append { term, .. } => (term, LogId::default()),
            Message::AppendReply { term, result: Ok(acked), .. } => (term, acked),
            _ => return,
        };
        let latest = memory.promised.entry(from).or_default();
        *latest = promise.max(*latest);
    }

    /// A member hears in a handshake what a peer remembers. Whoever runs and is not held has forgotten nothing.
    pub(super) fn hears_memories(&mut self, node: usize, peer: usize, said: &Hello) -> Verdict {
        self.memories[peer].names(said.durable);
        let n = &self.nodes[node];
        let (mine, others): (Vec<PeerRecord>, Vec<PeerRecord>) =
            self.memories[peer].witness.all().partition(|told| told.of == n.member);
        let memory = &mut self.memories[node];
        memory.witness.met(said);
        others.iter().for_each(|told| memory.witness.learn(told));
        let Some(process) = n.process().filter(|process| !process.held) else { return Ok(()) };
        let core = process.replica.core();
        let now = (core.hard(), core.last());
        memory.past.forgotten_since(&mine, now, memory.highest).map_or(Ok(()), |why| {
            let what =
                format!("{} has its own directory, but {} reports: {why}", n.name, said.name);
            Err(Violation::new(PROPERTY, what))
        })
    }

    /// Something may happen to a directory. Not beside other groups, whose files lie on the same disk.
    pub(super) fn handle_directories(&mut self) -> Verdict {
        let deed = DEEDS[self.choices.among("directory", &DEEDS)].0;
        if deed == "nothing" || self.has_company() {
            return Ok(());
        }
        let node = self.choices.pick("directory-of", self.nodes.len());
        if self.nodes[node].damaged || self.nodes[node].process().is_none() {
            return Ok(());
        }
        match deed {
            "back-up" => self.back_up(node),
            "move" => self.move_directory(node),
            _ => {
                return self.use_backup(node, deed == "roll-back" && self.may_fail(node)).map(drop);
            }
        }
        Ok(())
    }

    fn back_up(&mut self, node: usize) {
        self.note(Some(node), || What::fault("back-up", "its directory is copied"));
        self.memories[node].backup = Some(self.nodes[node].disk.files());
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

    /// The backup of a member is started: in its place, or beside it. True if it is held; else it is thrown away.
    pub(super) fn use_backup(&mut self, node: usize, in_place: bool) -> Result<bool, Violation> {
        let Some(files) = self.memories[node].backup.clone() else { return Ok(false) };
        let copy = MemDisk::from_files(files);
        let Some(why) = self.probation(node, &copy)? else { return Ok(false) };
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
        // What it has heard of others since the backup is gone too.
        self.memories[node].witness = PeerRecords::default();
        let n = &mut self.nodes[node];
        n.ground = std::mem::take(&mut n.ground).gone();
        (n.damaged, n.sick, n.kept_down) = (true, true, false);
        self.queue.push(self.now + 20_000, Event::Start { node, life: n.life });
        Ok(true)
    }

    /// A copy of the directory of a machine is opened, and hears the others. Why it is held, if it is.
    fn probation(&self, node: usize, copy: &MemDisk) -> Result<Option<String>, Violation> {
        let n = &self.nodes[node];
        let refused = |why| Violation::new("restart", format!("the copy of {}: {why}", n.name));
        let options = node::home_options(&n.name, &self.setup, n.member);
        let mut directory = self.subject.open_directory(n, copy, &options).map_err(refused)?;
        let recovered = directory.recovered();
        let answers = |peer: &usize| {
            let cut = self.network.is_cut(node, *peer) || self.network.is_cut(*peer, node);
            let p = &self.nodes[*peer];
            *peer != node && !cut && !p.paused && p.process().is_some()
        };
        let heard = || (0..self.nodes.len()).filter(answers).map(|peer| &self.memories[peer]);
        let told: Vec<PeerRecord> = heard().flat_map(|memory| memory.of(n.member)).collect();
        if let Some(why) = Past::of(&recovered).forgotten(&told, (recovered.hard, recovered.last)) {
            directory.fence(&why).map_err(refused)?;
            return Ok(Some(why));
        }
        let knows = (recovered.hard.term, recovered.last);
        match heard().filter_map(|memory| memory.promised.get(&n.member)).max() {
            Some(promised) if *promised > knows => {
                let what = format!(
                    "{} promised {promised:?}, but a copy with {knows:?} is not fenced",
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
