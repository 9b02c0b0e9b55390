//! The stored form of streams: rows of the `kv` table under reserved keys.
//!
//! Numbers in keys have a fixed width, so that they sort numerically. The exception is the
//! incarnation in the trim queue, which orders streams with the same due time as text.
//!
//! The keys of events and consumers contain the stream's incarnation. A recreated stream therefore
//! inherits nothing from its predecessor, whose rows may not have been removed yet.
//!
//! Streams are stored in the `kv` table of their own group. Numbers in these keys are hexadecimal:
//!
//! | key after `_holdfast/streams/` | value |
//! |---|---|
//! | `named/NAME` | the incarnation, settings, version, last deleted version, size in bytes, consumer count, and position in the retention queue |
//! | `INCARNATION/e/VERSION` | the version, log time, wall-clock time and event |
//! | `INCARNATION/c/CONSUMER` | the last version that the consumer acknowledged |
//! | `INCARNATION/acknowledged` | only with `delete_acknowledged`: the lowest cursor, or zero without consumers |
//! | `due/TIME.INCARNATION` | the retention queue: the stream has events to delete from this log time on |
//! | `incarnation` | the last incarnation that was issued |
//! | `group` | in the metadata group only: the number of the streams' group |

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
    /// If the stream deletes acknowledged events, the version up to which all consumers have
    /// acknowledged them, or zero without consumers. It has its own row, because the encoding of
    /// this record is frozen.
    #[serde(skip)]
    pub acknowledged: Option<u64>,
    /// The log time at which its oldest event expires, if ever. The stream is in the trim queue
    /// under this time.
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

/// An entry of the trim queue, which lists the streams that have rows to remove.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Due {
    pub(crate) at: Micros,
    pub(crate) incarnation: u64,
    pub(crate) name: String,
}

fn reserved_key(rest: std::fmt::Arguments<'_>) -> Vec<u8> {
    key(TableId::Kv, format!("{STREAMS_PREFIX}{rest}").as_bytes())
}

/// The key that stores the id of the streams group.
pub(crate) fn group_key() -> Vec<u8> {
    reserved_key(format_args!("group"))
}

/// The key that stores the last assigned incarnation.
pub(crate) fn counter_key() -> Vec<u8> {
    reserved_key(format_args!("incarnation"))
}

/// The key of a [`Stream`].
pub(crate) fn stream_key(name: &str) -> Vec<u8> {
    reserved_key(format_args!("named/{name}"))
}

/// The key prefix of the trim queue.
pub(crate) fn queue_prefix() -> Vec<u8> {
    reserved_key(format_args!("due/"))
}

/// The key of a [`Due`].
pub(crate) fn due_key(at: Micros, incarnation: u64) -> Vec<u8> {
    reserved_key(format_args!("due/{at:016x}.{incarnation:x}"))
}

/// The key prefix of a stream's events and consumers.
pub(crate) fn stream_prefix(incarnation: u64) -> Vec<u8> {
    reserved_key(format_args!("{incarnation:016x}/"))
}

/// The key prefix of a stream's events.
pub(crate) fn events_prefix(incarnation: u64) -> Vec<u8> {
    reserved_key(format_args!("{incarnation:016x}/e/"))
}

/// The key of an [`Event`].
pub(crate) fn event_key(incarnation: u64, version: u64) -> Vec<u8> {
    reserved_key(format_args!("{incarnation:016x}/e/{version:016x}"))
}

/// The key that stores [`Stream::acknowledged`].
pub(crate) fn acknowledged_key(incarnation: u64) -> Vec<u8> {
    reserved_key(format_args!("{incarnation:016x}/acknowledged"))
}

/// The key that stores a consumer's last acknowledged version.
pub(crate) fn cursor_key(incarnation: u64, consumer: &str) -> Vec<u8> {
    reserved_key(format_args!("{incarnation:016x}/c/{consumer}"))
}
