//! Records how each node looks whenever that changes, for the playground. It never affects the run.

use crate::broker::{accepted, layout};
use crate::node::{Clock, Node, Process, State};
use crate::trace::Recording;
use crate::world::World;
use crate::world::script::Script;
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::traits::LogStore;
use holdfast_consensus::{Body, Index, LogId, MemberId, Micros, Term};
use holdfast_fsm::View;
use holdfast_fsm::view::LIST_MAX;
use serde::Serialize;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

/// The newest entries of a log that a frame has.
const ENTRIES: u64 = 48;
/// The keys and the topics that a frame lists. It only counts the others.
const ROWS: usize = 12;

/// A change in how a node looks.
#[derive(Clone, Debug)]
pub(crate) struct Frame {
    pub(crate) at: Micros,
    /// The number of transitions before it.
    pub(crate) position: usize,
    pub(crate) node: usize,
    /// The fields of [`NodeDisplay`] that have changed. If the election timer was set, `timer` has
    /// its length in milliseconds.
    pub(crate) changes: Map<String, Value>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
struct NodeDisplay {
    #[serde(flatten)]
    raft: Raft,
    /// The node that it voted for in its term.
    vote: Option<String>,
    /// Index, term and content of each entry.
    log: Vec<(u64, u64, String)>,
    topics: Vec<String>,
    keys: Vec<String>,
    /// The broker's data on its disk.
    data: Vec<String>,
    /// The cursors as they last ran. A restart stops them, but their files remain.
    cursors: Vec<String>,
}

/// The part of a look that is cheap to compute.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
struct Raft {
    /// A role of Raft, or `down`, `spare`, `learner`, `removed` or `fenced`. It is `wiped` on an
    /// empty machine whose previous member is still a voter.
    role: &'static str,
    term: Term,
    #[serde(skip)]
    voted_for: Option<MemberId>,
    #[serde(skip)]
    last: LogId,
    durable: Index,
    /// These two are not known while the node is down.
    commit: Option<Index>,
    applied: Option<Index>,
    /// The index to which the state returns after a power loss: that of the store's checkpoint, or
    /// the log's durable commit index. These three keep their last value while the node is down.
    saved: Index,
    snapshot: Index,
    first: Index,
    corrupt: Vec<Index>,
    paused: bool,
    /// Its latest configuration is committed and has it as a voter.
    voter: bool,
    /// The nodes that vote in its own configuration: one set, or the old and the new one.
    quorums: Vec<Vec<usize>>,
    /// The nodes that have replied to its campaign, and whether they granted their vote.
    votes: BTreeMap<usize, bool>,
    /// A leader's match index and next index for each node.
    progress: BTreeMap<usize, (Index, Option<Index>)>,
    #[serde(skip)]
    disk_hash: u64,
}

#[derive(Default)]
pub(super) struct Frames {
    all: Vec<Frame>,
    /// By node: its look, and the end of its election timer on its own clock.
    latest: Vec<(NodeDisplay, Option<(Micros, Clock)>)>,
    /// By node: the commit index that its log has synced, and the one that it has written.
    commits: Vec<[Index; 2]>,
}

fn fields(look: &NodeDisplay) -> Map<String, Value> {
    if let Value::Object(fields) = json!(look) { fields } else { Map::new() }
}

impl World {
    /// Call this after a start or a write of the log. Each write syncs the commit index of the one before.
    pub(super) fn track_saved_commit(&mut self, node: usize, is_start: bool) {
        if let (Some(frames), Some(process)) =
            (&mut self.subject.frames, self.nodes[node].process())
        {
            let (written, [_, before]) = (process.log.recovered().commit, frames.commits[node]);
            frames.commits[node] = [if is_start { written } else { before }, written];
        }
    }

    /// Adds a frame for each node that has changed, if frames are recorded.
    pub(in crate::world) fn capture_frames(&mut self) {
        let Some(mut frames) = self.subject.frames.take() else { return };
        for (node, (latest, latest_timer)) in frames.latest.iter_mut().enumerate() {
            let (n, mut changes) = (&self.nodes[node], Map::new());
            let (raft, running) =
                (self.raft(node, &latest.raft, frames.commits[node][0]), self.cursors(node));
            if raft != latest.raft || !(running.is_empty() || running == latest.cursors) {
                let cursors = if running.is_empty() { latest.cursors.clone() } else { running };
                let look = NodeDisplay { cursors, ..self.display_of(n, raft) };
                let before = fields(&std::mem::replace(latest, look));
                changes = fields(latest);
                changes.retain(|name, value| before.get(name) != Some(value));
            }
            let timer = n.process().and_then(|it| it.replica.core().election_timer());
            let timer = timer.map(|deadline| (deadline, n.clock));
            if std::mem::replace(latest_timer, timer) != timer {
                let left = self.election_timer(node).map(|at| (at - self.now).div_ceil(1_000));
                changes.insert("timer".to_owned(), json!(left));
            }
            if !changes.is_empty() {
                let position = self.trace.items().len();
                frames.all.push(Frame { at: self.now, position, node, changes });
            }
        }
        self.subject.frames = Some(frames);
    }

    fn has_wiped_voter(&self, node: usize) -> bool {
        let was_here =
            |it: &MemberId| *it != self.nodes[node].member && self.members.get(it) == Some(&node);
        self.suite.membership().voters.iter().any(was_here)
    }

    fn raft(&self, node: usize, latest: &Raft, saved_commit: Index) -> Raft {
        let n = &self.nodes[node];
        let has_left = self.suite.configurations.has_left(n.member, self.suite.committed.last());
        let stored = Raft {
            role: match n.state {
                _ if has_left => "removed",
                State::Down => "down",
                _ if self.has_wiped_voter(node) => "wiped",
                _ => "spare",
            },
            term: n.ground.hard().term,
            voted_for: n.ground.hard().voted_for,
            last: n.ground.last(),
            durable: n.ground.last().index,
            saved: latest.saved.min(n.ground.last().index),
            snapshot: latest.snapshot.min(n.ground.last().index),
            first: latest.first.min(n.ground.last().index.next()),
            corrupt: n.ground.corrupt().iter().copied().collect(),
            paused: n.paused,
            voter: self.suite.membership().voters.contains(&n.member),
            disk_hash: n.disk.trace_hash(),
            ..Raft::default()
        };
        let Some(process) = n.process() else { return stored };
        let status = process.replica.status(0);
        let role = match status.role {
            _ if process.fenced => "fenced",
            RoleKind::Follower if status.membership.learners.contains(&n.member) => "learner",
            role => role.as_str(),
        };
        let (core, node_of) =
            (process.replica.core(), |it: &MemberId| self.members.get(it).copied());
        let nodes = |members: &Vec<MemberId>| {
            Vec::from_iter(members.iter().filter_map(node_of).collect::<BTreeSet<_>>())
        };
        let quorums = [&status.membership.outgoing, &status.membership.voters];
        let votes = core.votes().into_iter().flatten();
        let progress = status.peers.iter().filter_map(|peer| {
            Some((node_of(&peer.member)?, (peer.match_index, core.next_index(peer.member))))
        });
        Raft {
            role,
            quorums: quorums.into_iter().filter(|it| !it.is_empty()).map(nodes).collect(),
            votes: votes.filter_map(|(voter, granted)| Some((node_of(voter)?, *granted))).collect(),
            progress: progress.collect(),
            saved: status.applied.durable.index.max(saved_commit),
            snapshot: status.snapshot,
            first: status.first,
            term: status.hard.term,
            voted_for: status.hard.voted_for,
            last: status.last,
            durable: status.proved.index,
            commit: Some(status.commit),
            applied: Some(status.applied.last.index),
            ..stored
        }
    }

    fn display_of(&self, node: &Node, raft: Raft) -> NodeDisplay {
        let newest = raft.last.index.0.saturating_sub(ENTRIES - 1).max(1)..=raft.last.index.0;
        let id = |index: u64| match node.process() {
            Some(process) => Some(LogId {
                term: process.replica.core().term_at(Index(index))?,
                index: Index(index),
            }),
            None => node.ground.log().at(Index(index)),
        };
        let entry = |id: LogId| (id.index.0, id.term.0, self.content(node, id));
        let log = newest.filter_map(id).map(entry).collect();
        let vote = raft.voted_for.and_then(|member| self.members.get(&member));
        let (topics, keys) = node
            .process()
            .map(|Process { view, .. }| (topics(view), keys(view)))
            .unwrap_or_default();
        let vote = vote.map(|node| self.names[*node].clone());
        NodeDisplay { raft, vote, log, topics, keys, data: data(node), cursors: Vec::new() }
    }

    fn content(&self, node: &Node, id: LogId) -> String {
        // The node's own copy comes first. Two leaders of one term give one id to different entries.
        let cached = node.process().map(|it| it.replica.core().cached(id.index, id.index));
        let own = cached.as_ref().and_then(|entries| entries.as_slice().first());
        let Some(entry) = own.or_else(|| self.suite.history.get(id).map(|(_, entry)| entry)) else {
            return "not written yet".to_owned();
        };
        match &entry.body {
            Body::Blank => "no-op".to_owned(),
            Body::Command(bytes) => {
                self.trace.labels().map(|it| it.command(bytes)).unwrap_or_default()
            }
            Body::Membership(members) => {
                let list = |of: &[MemberId]| {
                    let names =
                        of.iter().filter_map(|it| members.names.get(it).map(String::as_str));
                    Vec::from_iter(names.collect::<BTreeSet<_>>()).join(", ")
                };
                let (count, voters) = (members.voters.len(), list(&members.voters));
                match (members.outgoing.len(), members.learners.len()) {
                    (0, 0) => {
                        format!("{count} voter{}: {voters}", if count == 1 { "" } else { "s" })
                    }
                    (0, _) => {
                        format!("with learners: {}; voters {voters}", list(&members.learners))
                    }
                    _ => {
                        format!("joint voters: old {}; new {voters}", list(&members.outgoing))
                    }
                }
            }
        }
    }
}

fn or_error<E: Display>(rows: Result<Vec<String>, E>) -> Vec<String> {
    rows.unwrap_or_else(|error| vec![format!("({error})")])
}

/// Replaces the rows after the first [`ROWS`] with their number.
fn abridged(mut rows: Vec<String>, noun: &str) -> Vec<String> {
    let more = rows.len().saturating_sub(ROWS);
    rows.truncate(ROWS);
    rows.extend(
        (more > 0).then(|| format!("and {more} more {noun}{}", if more == 1 { "" } else { "s" })),
    );
    rows
}

fn topics(view: &View) -> Vec<String> {
    or_error(view.topics(None, LIST_MAX).and_then(|topics| {
        let links = view.links(None, LIST_MAX)?.value.into_iter();
        let links = links.map(|it| {
            format!(
                "{} attached to {} (attachment {})",
                it.child.name, it.parent.name, it.stamp.incarnation
            )
        });
        let names = topics.value.into_iter().map(|topic| topic.stamp.name);
        Ok([abridged(names.collect(), "topic"), abridged(links.collect(), "attachment")].concat())
    }))
}

fn keys(view: &View) -> Vec<String> {
    let text = String::from_utf8_lossy;
    let rows = view.kv_scan(b"", None, LIST_MAX);
    or_error(rows.as_ref().map(|rows| {
        let pairs =
            rows.value.iter().map(|(key, row)| format!("{}={}", text(key), text(&row.value)));
        abridged(pairs.collect(), "key")
    }))
}

fn data(node: &Node) -> Vec<String> {
    or_error(layout::partition_logs(&node.disk).and_then(|logs| {
        let mut rows: Vec<_> =
            logs.iter().map(|(of, log)| format!("{}: {} records", of.topic, log.len())).collect();
        let queued = accepted::held(&node.disk)?.len();
        rows.extend((queued > 0).then(|| format!("queue: {queued} records")));
        Ok(rows)
    }))
}

impl Script {
    /// Starts to record frames. The trace must be on.
    pub(crate) fn record_frames(&mut self) {
        let latest = vec![Default::default(); self.world.nodes.len()];
        let changes = fields(&NodeDisplay::default());
        let first = |node| Frame { at: 0, position: 0, node, changes: changes.clone() };
        let all = (0..latest.len()).map(first).collect();
        let commits = vec![Default::default(); latest.len()];
        self.world.subject.frames = Some(Frames { all, latest, commits });
        self.world.trace.keep_sources();
        self.world.capture_frames();
    }

    /// Returns the frames up to now, and the recording that their positions refer to.
    pub(crate) fn frames(&mut self) -> Option<(&[Frame], &Recording)> {
        self.world.capture_frames();
        Some((&self.world.subject.frames.as_ref()?.all, self.world.trace.recording()?))
    }
}
