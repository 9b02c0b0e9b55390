//! Traces: every transition of a run as a typed value.
//!
//! A disabled trace allocates nothing, and an enabled trace does not affect the run
//! (`sim/tests/long/campaign.rs` compares the hashes). Times are microseconds of virtual time. [`text`]
//! renders a recording as aligned lines, [`html`] as an interactive page, [`svg`] as a static
//! figure, and [`tla`] as a module that TLC validates against the specification.

pub(crate) mod cause;
pub(crate) mod figure;
pub mod html;
#[cfg(feature = "metastore")]
mod metastore;
mod of_node;
mod source;
pub mod steps;
pub mod svg;
pub mod text;
pub mod tla;
mod words;

use crate::check::Violation;
use crate::node::{NodeOf, State};
use crate::world::Subject;
use holdfast_consensus::event::{Event, RoleKind};
use holdfast_consensus::job::Lane;
use holdfast_consensus::message::Message;
use holdfast_consensus::{Index, LogId, MemberId, Micros, Term};

pub(crate) use source::Source;
pub(crate) use words::Labels;
pub use words::{call, outcome, read};

/// The id of one copy of a message, which links its sending to its arrival. It is unique within a
/// run, and zero while tracing is off.
pub type Copy = u64;

/// What the network does with a sent message.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Fate {
    /// Delivered in order.
    Underway,
    /// Delayed, so that later messages overtake it.
    Held,
    /// A duplicate of the previous message.
    Again,
    /// Dropped at random.
    Dropped,
    /// Lost to a network partition.
    Cut,
    /// Lost because there is no connection.
    Unconnected,
}

impl Fate {
    /// Returns the label used in traces.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Underway => "",
            Self::Held => "held back",
            Self::Again => "duplicate",
            Self::Dropped => "lost",
            Self::Cut => "lost: cut",
            Self::Unconnected => "lost: no connection",
        }
    }

    /// True if it never arrives.
    #[must_use]
    pub const fn is_lost(self) -> bool {
        matches!(self, Self::Dropped | Self::Cut | Self::Unconnected)
    }
}

/// A broker's decision about destroying data.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// It sends a query.
    Asks,
    /// It keeps the data.
    Keeps,
    /// The guard permits destroying the data.
    Permits,
    /// The broker destroys the data without a permit.
    Destroys,
}

impl Decision {
    /// Returns the label used in traces.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Asks => "asks",
            Self::Keeps => "keeps",
            Self::Permits => "permits",
            Self::Destroys => "destroys",
        }
    }
}

/// A transition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum What {
    /// A line of a scenario's narration.
    Story(String),
    /// A decision about destroying data, with or without the guard.
    Guard(Decision, String),
    /// A message was sent.
    Sent {
        /// This copy.
        copy: Copy,
        /// Number of the receiving node.
        to: usize,
        /// Kind of the message.
        kind: &'static str,
        /// Its content.
        text: String,
        /// What becomes of it.
        fate: Fate,
    },
    /// A message was delivered.
    Arrived {
        /// This copy.
        copy: Copy,
        /// Number of the sending node.
        from: usize,
        /// Kind of the message.
        kind: &'static str,
        /// Its content.
        text: String,
    },
    /// A message arrived after the receiving process had exited.
    Missed {
        /// This copy.
        copy: Copy,
        /// Number of the sending node, if it is known.
        from: usize,
        /// Kind of the message.
        kind: &'static str,
    },
    /// An event inside the replica, such as a role change, commit or snapshot.
    Inside {
        /// Name of the event.
        kind: &'static str,
        /// What happened.
        text: String,
    },
    /// The deadline of a replica passed.
    Timer,
    /// A job was submitted to its lane (worker queue).
    JobBegan {
        /// The lane.
        lane: String,
        /// The job.
        kind: &'static str,
    },
    /// A job completed.
    JobEnded {
        /// The lane.
        lane: String,
        /// The job.
        kind: &'static str,
    },
    /// A process event, such as a startup, bootstrap, connection or broker report, or a phase of a
    /// scenario.
    Life {
        /// Name of the step.
        kind: &'static str,
        /// What happened.
        text: String,
    },
    /// A fault is injected or scheduled.
    Fault {
        /// Its name.
        kind: &'static str,
        /// What it does.
        text: String,
        /// When it ends, if that is known.
        until: Option<Micros>,
    },
    /// A fault ends.
    Relief {
        /// Name of the fault.
        kind: &'static str,
        /// A description.
        text: String,
    },
    /// Links are cut. Cuts of one link add up.
    Cut {
        /// Pairs of sending and receiving nodes.
        links: Vec<(usize, usize)>,
    },
    /// One cut is removed from each of these links.
    Uncut {
        /// Pairs of sending and receiving nodes.
        links: Vec<(usize, usize)>,
    },
    /// A client calls a node.
    Called {
        /// The client's number, or `None` for a call by the scenario itself.
        client: Option<usize>,
        /// The call's id.
        ticket: u64,
        /// Kind of the call.
        kind: &'static str,
        /// What is asked for.
        text: String,
    },
    /// A node responds.
    Answered {
        /// The call's id.
        ticket: u64,
        /// `committed`, `ready`, `refused`, `unknown` and so on.
        kind: &'static str,
        /// The response.
        text: String,
    },
    /// A client stops waiting for a response.
    GaveUp {
        /// Number of the client.
        client: usize,
        /// The call's id.
        ticket: u64,
    },
    /// A local read.
    Read {
        /// Key and value.
        text: String,
    },
    /// A property did not hold.
    Violated {
        /// The property.
        property: &'static str,
        /// What was seen.
        evidence: String,
    },
}

impl From<String> for What {
    fn from(text: String) -> Self {
        Self::Story(text)
    }
}

impl What {
    /// A fault without a known end.
    pub fn fault(kind: &'static str, text: impl Into<String>) -> Self {
        Self::Fault { kind, text: text.into(), until: None }
    }

    /// Creates a process event.
    pub fn life(kind: &'static str, text: impl Into<String>) -> Self {
        Self::Life { kind, text: text.into() }
    }

    /// The kind, for filters: kind of the message, event, job, fault or call.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Story(_) => "story",
            Self::Guard(decision, _) => decision.as_str(),
            Self::Sent { kind, .. }
            | Self::Arrived { kind, .. }
            | Self::Missed { kind, .. }
            | Self::Inside { kind, .. }
            | Self::JobBegan { kind, .. }
            | Self::JobEnded { kind, .. }
            | Self::Life { kind, .. }
            | Self::Fault { kind, .. }
            | Self::Relief { kind, .. }
            | Self::Called { kind, .. }
            | Self::Answered { kind, .. } => kind,
            Self::Timer => "timer",
            Self::Cut { .. } | Self::Uncut { .. } => "cut",
            Self::GaveUp { .. } => "gave-up",
            Self::Read { .. } => "read",
            Self::Violated { property, .. } => property,
        }
    }
}

/// A replica's role and log positions after a transition.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Position {
    /// Role.
    pub role: RoleKind,
    /// Term, in memory.
    pub term: Term,
    /// Commit index.
    pub commit: Index,
    /// Last applied index.
    pub applied: Index,
    /// Last entry known durable.
    pub durable: LogId,
    /// Last entry.
    pub last: LogId,
}

/// A node's state after a transition.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    /// No process.
    Down,
    /// A process that waits for a cluster.
    Forming,
    /// A replica.
    Up(Position),
}

impl Standing {
    fn of(node: &NodeOf<impl Subject>) -> Self {
        match &node.state {
            State::Down => Self::Down,
            State::Forming(_) => Self::Forming,
            State::Up(process) => {
                let status = process.replica.status(0);
                Self::Up(Position {
                    role: status.role,
                    term: status.hard.term,
                    commit: status.commit,
                    applied: status.applied.last.index,
                    durable: status.durable,
                    last: status.last,
                })
            }
        }
    }
}

/// One transition, with its time, its node and the resulting state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    /// The virtual time.
    pub at: Micros,
    /// The node's zero-based number, or `None` if the transition concerns all nodes.
    pub node: Option<usize>,
    /// The transition.
    pub what: What,
    /// The node's state after the transition.
    pub after: Option<Standing>,
}

/// Everything that was recorded of a run.
#[derive(Clone, Debug, Default)]
pub struct Recording {
    /// The title, such as `seed 7`.
    pub title: String,
    /// Facts about the run, as names and values.
    pub facts: Vec<(String, String)>,
    /// Names of the nodes.
    pub nodes: Vec<String>,
    /// The transitions, in the order in which they happened.
    pub items: Vec<Item>,
    members: Vec<(MemberId, usize)>,
    /// The item that delivered the input of the current step.
    open: Option<usize>,
    copies: Copy,
    steps: steps::Steps,
    labels: Labels,
    /// By position in `items`. Only the playground asks for them.
    sources: Option<std::collections::BTreeMap<usize, Source>>,
}

impl Recording {
    /// The violation it ends with.
    #[must_use]
    pub fn violation(&self) -> Option<(&'static str, &str)> {
        self.items.iter().rev().find_map(|item| match &item.what {
            What::Violated { property, evidence } => Some((*property, evidence.as_str())),
            _ => None,
        })
    }

    /// Returns each member's state after each of its steps.
    #[must_use]
    pub const fn steps(&self) -> &steps::Steps {
        &self.steps
    }

    /// Name of a node.
    #[must_use]
    pub fn name(&self, node: usize) -> &str {
        self.nodes.get(node).map_or("?", String::as_str)
    }

    /// Appends the run's violation, if any.
    pub fn conclude(&mut self, violation: Option<&Violation>) {
        if let Some(violation) = violation {
            let at = self.items.last().map_or(0, |item| item.at);
            let (property, evidence) = (violation.property, violation.evidence.clone());
            let what = What::Violated { property, evidence };
            self.items.push(Item { at, node: None, what, after: None });
        }
    }

    fn push(&mut self, at: Micros, node: Option<(usize, &NodeOf<impl Subject>)>, what: What) {
        let opens = matches!(
            what,
            What::Arrived { .. } | What::Timer | What::JobEnded { .. } | What::Called { .. }
        );
        self.open = opens.then_some(self.items.len());
        let after = node.map(|(_, node)| Standing::of(node));
        if let (What::Life { kind: "runs", .. }, Some((_, node))) = (&what, node) {
            self.steps.add(at, node, true);
        }
        self.items.push(Item { at, node: node.map(|(number, _)| number), what, after });
    }

    /// Name of a member, if one of the nodes has it.
    pub(crate) fn who(&self, member: MemberId) -> String {
        let found = self.members.iter().rev().find(|(known, _)| *known == member);
        found.map_or_else(|| member.to_string(), |(_, node)| self.name(*node).to_owned())
    }
}

/// An optional recording.
#[derive(Debug, Default)]
pub struct Trace(Option<Box<Recording>>);

impl Trace {
    /// A trace that records.
    #[must_use]
    pub fn on() -> Self {
        Self(Some(Box::default()))
    }

    /// True if it records.
    #[must_use]
    pub const fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// Stops recording and returns the recording, which is empty if tracing was off.
    pub fn take(&mut self) -> Recording {
        self.0.take().map(|recording| *recording).unwrap_or_default()
    }

    /// Names the nodes.
    pub fn begin(&mut self, nodes: &[String]) {
        if let Some(recording) = &mut self.0 {
            recording.nodes = nodes.to_vec();
        }
    }

    /// A node has a member id.
    pub fn member(&mut self, member: MemberId, node: usize) {
        if let Some(recording) = &mut self.0 {
            recording.members.push((member, node));
        }
    }

    /// Gives a command or a response the text by which later transitions show it.
    pub(crate) fn label(&mut self, bytes: &[u8], text: impl FnOnce() -> String) {
        if let Some(recording) = &mut self.0 {
            recording.labels.insert(bytes, &text());
        }
    }

    /// Returns the transitions so far.
    pub(crate) fn items(&self) -> &[Item] {
        self.0.as_ref().map_or(&[], |recording| &recording.items)
    }

    /// Returns the labels so far, or `None` if tracing is off.
    pub(crate) fn labels(&self) -> Option<&Labels> {
        self.0.as_ref().map(|recording| &recording.labels)
    }

    /// Adds a transition, if it is on.
    pub(crate) fn add_at<W: Into<What>>(
        &mut self,
        now: Micros,
        node: Option<(usize, &NodeOf<impl Subject>)>,
        what: impl FnOnce() -> W,
    ) {
        if let Some(recording) = &mut self.0 {
            recording.push(now, node, what().into());
        }
    }

    /// Adds an event of a replica, if it is on.
    pub(crate) fn record_inside(
        &mut self,
        now: Micros,
        node: (usize, &NodeOf<impl Subject>),
        event: &Event,
    ) {
        if let Some(recording) = &mut self.0 {
            let (kind, text) = words::event(event, &|member| recording.who(member));
            recording.push_within(now, node, What::Inside { kind, text });
        }
    }

    /// Records the start or completion of a job, if tracing is on.
    pub(crate) fn record_job(
        &mut self,
        now: Micros,
        node: (usize, &NodeOf<impl Subject>),
        lane: Lane,
        kind: &'static str,
        begins: bool,
    ) {
        let Some(recording) = &mut self.0 else { return };
        let lane = match lane {
            Lane::Fetch(peer) => format!("fetch for {}", recording.who(peer)),
            Lane::Ship(peer) => format!("ship to {}", recording.who(peer)),
            other => format!("{other:?}").to_lowercase(),
        };
        if begins {
            recording.push_within(now, node, What::JobBegan { lane, kind });
        } else {
            recording.push(now, Some(node), What::JobEnded { lane, kind });
        }
    }

    /// Records a sent message, if tracing is on. The returned id links it to its arrival.
    pub(crate) fn record_sent(
        &mut self,
        now: Micros,
        node: (usize, &NodeOf<impl Subject>),
        to: usize,
        message: &Message,
        fate: Fate,
    ) -> Copy {
        let Some(recording) = &mut self.0 else { return 0 };
        recording.copies += 1;
        let copy = recording.copies;
        let (kind, text) = recording.labels.message(message);
        recording.push_within(now, node, What::Sent { copy, to, kind, text, fate });
        copy
    }

    /// Adds a message that arrives, if it is on.
    pub(crate) fn record_arrived(
        &mut self,
        now: Micros,
        node: (usize, &NodeOf<impl Subject>),
        from: MemberId,
        copy: Copy,
        message: &Message,
    ) {
        if let Some(recording) = &mut self.0 {
            let (kind, text) = recording.labels.message(message);
            let from = recording.number(from);
            recording.push(now, Some(node), What::Arrived { copy, from, kind, text });
        }
    }

    /// Records a message that cannot be delivered, if tracing is on.
    pub(crate) fn record_missed(
        &mut self,
        now: Micros,
        node: (usize, &NodeOf<impl Subject>),
        from: MemberId,
        copy: Copy,
        message: &Message,
    ) {
        if let Some(recording) = &mut self.0 {
            let (kind, _) = recording.labels.message(message);
            let from = recording.number(from);
            recording.push(now, Some(node), What::Missed { copy, from, kind });
        }
    }

    /// Ends a replica's step, and attaches the resulting state to the input that caused it.
    pub(crate) fn record_settle(&mut self, node: (usize, &NodeOf<impl Subject>)) {
        let Some(recording) = &mut self.0 else { return };
        // The input that caused the step was recorded just before it.
        let at = recording.items.last().map_or(0, |item| item.at);
        recording.steps.add(at, node.1, false);
        if let Some(open) = recording.open.take()
            && let Some(item) = recording.items.get_mut(open)
            && item.node == Some(node.0)
        {
            item.after = Some(Standing::of(node.1));
        }
    }
}

impl Recording {
    /// Like [`Recording::push`], for an effect of the current step. The step's input stays open.
    fn push_within(&mut self, at: Micros, node: (usize, &NodeOf<impl Subject>), what: What) {
        let open = self.open;
        self.push(at, Some(node), what);
        self.open = open;
    }

    fn number(&self, member: MemberId) -> usize {
        let found = self.members.iter().rev().find(|(known, _)| *known == member);
        found.map_or(usize::MAX, |(_, node)| *node)
    }
}
