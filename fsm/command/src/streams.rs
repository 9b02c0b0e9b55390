//! Streams of events: appended to at an expected version, read by consumers that keep a cursor, cut by age and size.
//!
//! The first event of a stream has version 1, and the version of a stream is that of its last event. Every command may
//! carry a [`Ticket`], by which it is carried out once for all attempts of a request.

use crate::command::{Envelope, enclose, kind};
use crate::once::Ticket;
use crate::rules::topic_name;
use bytes::Bytes;
use holdfast_consensus::codec::{self, CodecError};
use serde::{Deserialize, Serialize};
use thiserror::Error;

const WHAT: &str = "stream command";
/// Largest event, in bytes.
pub const EVENT_MAX: usize = 64 << 10;
/// Most events of one append.
pub const APPENDED_MAX: usize = 128;
/// Most bytes of one append.
pub const APPENDED_BYTES_MAX: usize = 256 << 10;
/// Most rows that one entry removes: more than an append adds, so that a stream at its limit stays there.
pub const REMOVED_MAX: usize = 2 * APPENDED_MAX;
/// Most consumers of one stream.
pub const CONSUMERS_MAX: u32 = 1000;

/// What the sender of an append waits for, the weakest first.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Ack {
    /// Nothing: the events may be lost, and nobody hears of it.
    None,
    /// The events are on the disks of a majority, and have their versions.
    #[default]
    Quorum,
}

/// What can be said of a stream.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// Events go at this age, in milliseconds of log time.
    pub retention_ms: Option<u64>,
    /// The oldest event goes while the newer ones have this many bytes without it.
    pub retention_bytes: Option<u64>,
    /// An append that waits for less is refused.
    pub min_ack: Ack,
}

/// What is to be different. What is `None` stays; `Some(None)` takes a limit away.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// See [`Settings::retention_ms`].
    pub retention_ms: Option<Option<u64>>,
    /// See [`Settings::retention_bytes`].
    pub retention_bytes: Option<Option<u64>>,
    /// See [`Settings::min_ack`].
    pub min_ack: Option<Ack>,
}

impl Change {
    /// These settings with the change.
    #[must_use]
    pub fn of(self, settings: Settings) -> Settings {
        Settings {
            retention_ms: self.retention_ms.unwrap_or(settings.retention_ms),
            retention_bytes: self.retention_bytes.unwrap_or(settings.retention_bytes),
            min_ack: self.min_ack.unwrap_or(settings.min_ack),
        }
    }
}

/// Events for the end of a stream: all of them, or none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Append {
    /// Only if the stream has this version.
    pub expected: Option<u64>,
    /// What its sender waits for.
    pub ack: Ack,
    /// Wall time at the proposer, in milliseconds since 1970.
    pub at_ms: u64,
    /// The events.
    pub events: Vec<Bytes>,
}

/// What is done with a stream that there is. Stored in logs: new variants come last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Deed {
    /// Changes its settings.
    Alter(Change),
    /// Deletes it with its events and consumers.
    Delete,
    /// Appends.
    Append(Append),
    /// Moves the cursor of a consumer, which is made if there is none.
    Acknowledge {
        /// Its name.
        consumer: String,
        /// It is done with all events up to this version.
        through: u64,
        /// The cursor may go back. Without this a late acknowledgement changes nothing.
        rewind: bool,
    },
    /// Removes a consumer.
    Forget {
        /// Its name.
        consumer: String,
    },
}

/// Payload of an entry of type [`kind::STREAM`]. Stored in logs: new variants come last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamCommand {
    /// Of the metadata group: says which group keeps the streams.
    Place {
        /// Its number.
        group: u64,
        /// Only if that is this one so far, or with `None` if there is none.
        instead_of: Option<u64>,
    },
    /// Creates a stream.
    Create {
        /// Its name, by the rule for those of topics.
        name: String,
        /// Its settings.
        settings: Settings,
        /// Wall time at the proposer, in milliseconds since 1970. Its incarnation is no lower, so that it is not that
        /// of a stream of an earlier group or cluster either.
        at_ms: u64,
    },
    /// Does something with one.
    With {
        /// Its name.
        name: String,
        /// Only with this incarnation; `None` takes whichever lives.
        incarnation: Option<u64>,
        /// What is done.
        deed: Deed,
    },
    /// Removes some of the events that are over by the log time of the entry, or belong to a deleted stream.
    Trim,
}

/// A rule that a command broke. Kept with tickets: new rules come last.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum StreamRule {
    /// The name of a stream or consumer.
    #[error(
        "the name of a stream or consumer has 1 to 249 characters out of a-z, A-Z, 0-9, '.', '_' and '-', and is neither \".\" nor \"..\""
    )]
    Name,
    /// A retention.
    #[error("a retention is at least 1; leave it out to keep everything")]
    Retention,
    /// The number of events.
    #[error("an append has 1 to {APPENDED_MAX} events")]
    Events,
    /// An event without content.
    #[error("an event has at least one byte")]
    Empty,
    /// The length of events.
    #[error("an event has at most {EVENT_MAX} bytes, and an append {APPENDED_BYTES_MAX}")]
    Bytes,
    /// The number of consumers.
    #[error("a stream has at most {CONSUMERS_MAX} consumers; remove one that reads no more")]
    Consumers,
    /// The level of an append.
    #[error(
        "this stream takes only appends that wait for a quorum; leave ack out, or lower its min_ack"
    )]
    Ack,
}

/// Checks the name of a stream or of a consumer.
///
/// # Errors
/// [`StreamRule::Name`].
pub fn name(name: &str) -> Result<(), StreamRule> {
    topic_name(name).map_err(|_| StreamRule::Name)
}

impl Settings {
    fn validate(self) -> Result<(), StreamRule> {
        let is_zero = [self.retention_ms, self.retention_bytes].contains(&Some(0));
        if is_zero { Err(StreamRule::Retention) } else { Ok(()) }
    }
}

impl Append {
    fn validate(&self) -> Result<(), StreamRule> {
        let lengths = || self.events.iter().map(Bytes::len);
        if !(1..=APPENDED_MAX).contains(&self.events.len()) {
            Err(StreamRule::Events)
        } else if lengths().any(|length| length == 0) {
            Err(StreamRule::Empty)
        } else if lengths().max() > Some(EVENT_MAX) || lengths().sum::<usize>() > APPENDED_BYTES_MAX
        {
            Err(StreamRule::Bytes)
        } else {
            Ok(())
        }
    }
}

impl StreamCommand {
    /// Checks the limits that a command keeps or breaks by itself.
    ///
    /// # Errors
    /// The [`StreamRule`] that is broken.
    pub fn validate(&self) -> Result<(), StreamRule> {
        match self {
            Self::Place { .. } | Self::Trim => Ok(()),
            Self::Create { name: stream, settings, .. } => name(stream).and(settings.validate()),
            Self::With { name: stream, deed, .. } => name(stream).and(match deed {
                Deed::Alter(change) => change.of(Settings::default()).validate(),
                Deed::Delete => Ok(()),
                Deed::Append(append) => append.validate(),
                Deed::Acknowledge { consumer, .. } | Deed::Forget { consumer } => name(consumer),
            }),
        }
    }

    /// True of what is needed to get out of a full disk, and takes next to no space itself.
    #[must_use]
    pub const fn frees(&self) -> bool {
        match self {
            Self::Trim => true,
            Self::With { deed, .. } => !matches!(deed, Deed::Append(_)),
            Self::Place { .. } | Self::Create { .. } => false,
        }
    }

    /// The bytes of an entry's command, with a request id as
    /// [`Command::encode_unique`](crate::Command::encode_unique) takes it.
    ///
    /// # Errors
    /// [`CodecError::Unencodable`] if a field exceeds every limit.
    pub fn encode(&self, ticket: Option<Ticket>, request: u128) -> Result<Bytes, CodecError> {
        Ok(enclose(kind::STREAM, None, Some(request), &codec::encode(WHAT, &(ticket, self))?))
    }

    /// Decodes the payload of an envelope of type [`kind::STREAM`].
    ///
    /// # Errors
    /// [`CodecError`]; the same on every replica, hence a result.
    pub fn open(envelope: &Envelope<'_>) -> Result<(Option<Ticket>, Self), CodecError> {
        codec::decode(WHAT, envelope.payload())
    }
}

/// What a [`StreamCommand`] is answered with, inside a [`OnceAnswer`](crate::OnceAnswer). Kept with tickets: new
/// variants come last.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum StreamAnswer {
    /// This group keeps the streams now, whether it is the one that was asked for or not.
    Placed {
        /// Its number.
        group: Option<u64>,
    },
    /// It was done.
    Done {
        /// The stream that it was done with.
        incarnation: u64,
        /// Its version now; of an acknowledgement, where the cursor stands.
        version: u64,
    },
    /// So many rows went.
    Trimmed(u32),
    /// A stream of that name lives already; nothing changed.
    Exists {
        /// Its incarnation.
        incarnation: u64,
    },
    /// There is no such stream; nothing changed.
    NotFound,
    /// There is no such consumer; nothing changed.
    NoConsumer,
    /// Another incarnation lives under the name; nothing changed.
    WrongIncarnation {
        /// The one that lives.
        current: u64,
    },
    /// The stream has another version than the expected one, or not yet the acknowledged one; nothing changed.
    WrongVersion {
        /// The one that it has.
        current: u64,
    },
    /// The command broke a limit; nothing changed.
    Invalid(StreamRule),
    /// The payload could not be decoded; nothing changed.
    Undecodable,
}

impl StreamAnswer {
    /// The bytes of a reply.
    ///
    /// # Panics
    /// Never: an answer has a few bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        codec::encode("answer", self).expect("an answer is far below the codec's limit").into()
    }

    /// Decodes a reply.
    ///
    /// # Errors
    /// [`CodecError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        codec::decode("answer", bytes)
    }
}
