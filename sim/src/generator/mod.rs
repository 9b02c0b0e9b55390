//! Draws a command of any type from a state of the model. Both simulators take their requests from here.
//!
//! There are few names, so commands collide. Most conditions in a command match the state exactly,
//! and the others miss it by one. Sizes and ages lie on the limits, or next to them.

mod keys;
mod mvcc;
mod placements;
mod queries;
mod streams;
mod topics;

use crate::choices::Choices;
use crate::model::{Model, Origin};
use bytes::Bytes;
use holdfast_consensus::codec::CodecError;
use holdfast_consensus::{MemberId, Micros};
use holdfast_fsm::mvcc::LeaseId;
use holdfast_fsm::{Command, Once, PutMember, SessionRef, Ticket};

/// The names of keys, topics, streams, consumers and nodes. The clients use none of them. One is a
/// prefix of another.
const NAMES: &[&str] = &["x0", "x1", "x10", "x2"];
/// The number of idempotency keys.
const TICKETS: u64 = 12;

/// A group of commands that work on the same part of the state.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Family {
    Keys,
    Topics,
    Placements,
    Tombstones,
    Sessions,
    Streams,
}

impl Family {
    pub const ALL: [Self; 6] = [
        Self::Keys,
        Self::Topics,
        Self::Placements,
        Self::Tombstones,
        Self::Sessions,
        Self::Streams,
    ];
}

/// The kinds of commands, with their names on a tape and their weights.
const KINDS: [(&str, u64, Family); 14] = [
    ("transaction", 10, Family::Keys),
    ("key", 4, Family::Keys),
    ("expire", 3, Family::Keys),
    ("alter", 4, Family::Topics),
    ("schema", 2, Family::Topics),
    ("place", 7, Family::Placements),
    ("link", 4, Family::Placements),
    ("delete", 2, Family::Tombstones),
    ("report", 4, Family::Tombstones),
    ("reap", 2, Family::Tombstones),
    ("once", 3, Family::Sessions),
    ("session", 2, Family::Sessions),
    ("member", 1, Family::Sessions),
    ("stream", 10, Family::Streams),
];

/// A deadline that log time has just reached, or is about to. The next command tests it.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Deadline {
    Key,
    Event,
    Tombstone,
    Session(u64),
    Response(u64),
    Lease(LeaseId),
}

pub type Drawn = Result<Bytes, CodecError>;

/// What persists from one command to the next.
#[derive(Clone, Debug)]
pub struct Workload {
    /// At least two names, of which requests use few others.
    pub names: &'static [&'static str],
    pub origin: Origin,
    /// The family whose commands are most frequent.
    pub focus: Option<Family>,
    /// The length of the longest ordinary value.
    pub longest: u64,
    /// Whether commands may be as large as the store's limits.
    pub is_large: bool,
    /// The latest sessions that this workload has registered, live or not.
    sessions: Vec<u64>,
}

impl Default for Workload {
    fn default() -> Self {
        let (origin, sessions) = Default::default();
        Self { names: NAMES, origin, focus: None, longest: 0, is_large: false, sessions }
    }
}

impl Workload {
    pub fn on_session(&mut self, id: u64) {
        self.sessions.insert(0, id);
        self.sessions.truncate(3);
    }
}

/// The inputs of one command or query.
pub struct Draw<'a> {
    pub choices: &'a mut Choices,
    pub workload: &'a Workload,
    pub model: &'a Model,
    /// The request id, which makes the command unique.
    pub request: u128,
    /// The log time that the entry is expected to have.
    pub now: Micros,
    pub deadline: Option<Deadline>,
}

impl Draw<'_> {
    pub fn command(&mut self) -> Drawn {
        let kinds = KINDS.map(|(name, weight, family)| {
            (name, if self.workload.focus == Some(family) { 6 * weight } else { weight })
        });
        let kind = match self.deadline {
            Some(Deadline::Key) => "expire",
            Some(Deadline::Event) => "stream",
            Some(Deadline::Tombstone) => "reap",
            Some(Deadline::Session(_)) => self.one_of("use", &["key", "key", "session"]),
            Some(Deadline::Response(_)) => "once",
            Some(Deadline::Lease(_)) => return self.mvcc_command(),
            None => kinds[self.choices.among("kind", &kinds)].0,
        };
        let command = match kind {
            "transaction" => self.transaction(),
            "key" => self.plain(Self::key_command),
            "expire" => self.expire(),
            "report" => self.plain(Self::report),
            "reap" => self.reap(),
            "once" => self.once(),
            "session" => self.plain(Self::session_command),
            "member" => self.plain(Self::member),
            "stream" => self.stream_command(),
            of_topic => self.topic_command(of_topic),
        }?;
        Ok(self.rarely_garbled(command))
    }

    /// A trailing byte makes the payload undecodable.
    pub fn rarely_garbled(&mut self, command: Bytes) -> Bytes {
        if self.rarely("garbled") { [&command[..], &[0]].concat().into() } else { command }
    }

    /// Encodes a plain command, sometimes as part of a session.
    pub fn plain(&mut self, draw: impl FnOnce(&mut Self) -> Command) -> Drawn {
        let command = draw(self);
        let is_due = matches!(self.deadline, Some(Deadline::Session(_)));
        let has_one = !self.workload.sessions.is_empty();
        let by = (is_due || has_one && self.choices.chance("in-session", 200)).then(|| {
            let client = self.session();
            let last = self.model.sessions.get(&client).map_or(0, |it| it.sequence);
            let step = self.one_of("sequence", &[2, 2, 2, 2, 1, 1, 0, 3]);
            SessionRef { client, sequence: (last + step).saturating_sub(1) }
        });
        command.encode_unique(by, self.request)
    }

    /// One of the workload's sessions, or a number that no client's session can have.
    pub fn session(&mut self) -> u64 {
        match self.deadline {
            Some(Deadline::Session(id)) => id,
            // Stored responses share the table, under numbers with the highest bit set.
            _ if self.workload.sessions.is_empty() || self.choices.chance("no-session", 60) => {
                1 << 63 | self.ticket().key
            }
            _ => self.one_of("session", &self.workload.sessions),
        }
    }

    pub fn session_command(&mut self) -> Command {
        match self.deadline.is_some() || self.choices.chance("closes", 400) {
            true => Command::CloseSession { client: self.session() },
            false => Command::RegisterSession,
        }
    }

    pub fn member(&mut self) -> Command {
        Command::PutMember(PutMember {
            member: MemberId(self.choices.between("member", 0, 4)),
            name: self.text("member-name", 255),
            http: self.text("http", 512),
            build: self.text("build", 512),
            newest_type: self.one_of("newest-type", &[1012, 1020]),
        })
    }

    pub fn once(&mut self) -> Drawn {
        let command = match self.choices.between("once", 0, 6) {
            0 => Command::CreateTopic(self.new_topic(None)),
            1 => self.delete_topic(None),
            _ => self.key_command(),
        };
        let keeps_misses = self.choices.chance("keeps-misses", 500);
        Once::new(self.ticket(), keeps_misses, &command)?.encode(self.request)
    }

    /// An idempotency key. It is sometimes reused for another request, or differs only in the bits
    /// that are ignored.
    pub fn ticket(&mut self) -> Ticket {
        let key = match self.deadline {
            Some(Deadline::Response(key)) => key,
            _ if self.choices.chance("fresh-ticket", 400) => self.model.applied().0 + TICKETS,
            _ if self.choices.chance("recent-ticket", 600) => {
                (self.model.applied().0 + TICKETS).saturating_sub(self.choices.between("ago", 1, 8))
            }
            _ => self.choices.between("ticket", 0, TICKETS),
        };
        let ignored = self.one_of("ticket-bits", &[0, 0, 0, 0, 0, 1, 2, 3]) << 62;
        Ticket { key: key | ignored, request: self.choices.chance("other", 100).into() }
    }

    pub fn maybe_ticket(&mut self) -> Option<Ticket> {
        self.maybe("repeated", 200, Self::ticket)
    }

    pub fn maybe<T>(
        &mut self,
        name: &'static str,
        per_mille: u64,
        draw: impl FnOnce(&mut Self) -> T,
    ) -> Option<T> {
        self.choices.chance(name, per_mille).then(|| draw(self))
    }

    pub fn rarely(&mut self, name: &'static str) -> bool {
        self.choices.chance(name, 15)
    }

    /// Like [`Draw::rarely`], for a command that is too large for a simulated cluster.
    pub fn rarely_large(&mut self, name: &'static str) -> bool {
        self.workload.is_large && self.choices.chance(name, 30)
    }

    /// One element of a list that is not empty.
    pub fn one_of<T: Clone>(&mut self, name: &'static str, all: &[T]) -> T {
        all[self.choices.pick(name, all.len())].clone()
    }

    /// Usually the exact number. Otherwise one less, one more, or any smaller one.
    pub fn near(&mut self, name: &'static str, exact: u64) -> u64 {
        match self.choices.between(name, 0, 20) {
            15 | 16 => exact.saturating_sub(1),
            17 | 18 => exact.saturating_add(1),
            19 => self.choices.between("stale", 0, exact),
            _ => exact,
        }
    }

    /// The number, one less or one more, equally often.
    pub fn around(&mut self, name: &'static str, exact: u64) -> u64 {
        self.one_of(name, &[exact, exact.saturating_sub(1), exact.saturating_add(1)])
    }

    /// A size on its limit, or one above it.
    pub fn edge(&mut self, limit: usize) -> usize {
        limit + self.choices.pick("above", 2)
    }

    /// A short text, or rarely one that is empty or on the limit of its length.
    pub fn text(&mut self, name: &'static str, longest: usize) -> String {
        match self.rarely(name) {
            true => "x".repeat(self.one_of("length", &[0, 1, longest, longest + 1])),
            false => self.one_of("text", &self.workload.names[..2]).to_owned(),
        }
    }

    /// The name of a topic, stream or consumer, which is rarely invalid.
    pub fn name(&mut self) -> String {
        if !self.rarely("odd-name") {
            return self.one_of("name", self.workload.names).to_owned();
        }
        let long = "x".repeat(self.edge(249));
        self.one_of("odd", &[&long, &long, "", ".", "..", "x y", "x/0", "x._-Z"]).to_owned()
    }

    /// A value that starts with the request id. Its length is sometimes on a limit of what responses
    /// contain.
    pub fn value(&mut self) -> Bytes {
        let mut value = format!("{:04}", self.request).into_bytes();
        let length = match self.choices.between("size", 0, 16) {
            12 => self.edge(256),
            13 => self.edge(128),
            14 if self.workload.is_large => self.edge(4096),
            15 if self.rarely_large("huge") => self.edge(64 << 10),
            15 => self.choices.pick("tiny", 3),
            _ => {
                let longest = usize::try_from(self.workload.longest).unwrap_or(0);
                value.len() + self.choices.pick("padding", longest)
            }
        };
        value.resize(length, b'.');
        value.into()
    }
}
