//! Streams as they are stored: rows of the `kv` table, under reserved keys. Numbers in keys have a fixed width, so that
//! the order of keys is theirs. The exception is the incarnation in the queue, so streams that are due at the same
//! time are in the order of its text. Events and consumers name their stream by its incarnation: a stream that is
//! created anew finds nothing of the one before, whose rows may still be on their way out.

use super::{TableId, key};
use bytes::Bytes;
use holdfast_command::streams::Settings;
use holdfast_consensus::Micros;
use serde::{Deserialize, Serialize};

/// The prefix of the `kv` keys that belong to streams.
pub const STREAMS_PREFIX: &str = "_holdfast/streams/";

/// A stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stream {
    /// Distinguishes it from every other stream that this group has had.
    pub incarnation: u64,
    /// Its settings.
    pub settings: Settings,
    /// Version of its last event; zero before the first.
    pub version: u64,
    /// Events up to this version are gone.
    pub trimmed: u64,
    /// The total size of the retained events, in bytes.
    pub bytes: u64,
    /// How many consumers it has.
    pub consumers: u32,
    /// The log time at which its oldest event goes, if it ever does. It stands in the queue under that time.
    pub(crate) due: Option<Micros>,
}

/// An event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Its position in the stream.
    pub version: u64,
    /// Log time of the entry that appended it.
    pub time: Micros,
    /// Wall time at the proposer, in milliseconds since 1970.
    pub at_ms: u64,
    /// Its payload.
    pub value: Bytes,
}

/// A place in the queue of streams that have something to remove.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Due {
    pub(crate) at: Micros,
    pub(crate) incarnation: u64,
    pub(crate) name: String,
}

fn of(rest: std::fmt::Arguments<'_>) -> Vec<u8> {
    key(TableId::Kv, format!("{STREAMS_PREFIX}{rest}").as_bytes())
}

/// The key of the number of the group that keeps the streams.
pub(crate) fn group_key() -> Vec<u8> {
    of(format_args!("group"))
}

/// The key of the last incarnation that was given out.
pub(crate) fn counter_key() -> Vec<u8> {
    of(format_args!("incarnation"))
}

/// The key of a [`Stream`].
pub(crate) fn stream_key(name: &str) -> Vec<u8> {
    of(format_args!("named/{name}"))
}

/// The part that the keys of the queue share.
pub(crate) fn queue() -> Vec<u8> {
    of(format_args!("due/"))
}

/// The key of a [`Due`].
pub(crate) fn due_key(at: Micros, incarnation: u64) -> Vec<u8> {
    of(format_args!("due/{at:016x}.{incarnation:x}"))
}

/// The part that the keys of a stream's events and consumers share.
pub(crate) fn all_of(incarnation: u64) -> Vec<u8> {
    of(format_args!("{incarnation:016x}/"))
}

/// The part that the keys of its events share.
pub(crate) fn events_of(incarnation: u64) -> Vec<u8> {
    of(format_args!("{incarnation:016x}/e/"))
}

/// The key of an [`Event`].
pub(crate) fn event_key(incarnation: u64, version: u64) -> Vec<u8> {
    of(format_args!("{incarnation:016x}/e/{version:016x}"))
}

/// The key of the version up to which a consumer is done.
pub(crate) fn cursor_key(incarnation: u64, consumer: &str) -> Vec<u8> {
    of(format_args!("{incarnation:016x}/c/{consumer}"))
}
