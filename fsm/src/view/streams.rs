//! Reading streams.

use super::{At, LIST_MAX, ReadError, View, list};
use crate::reader::Reader;
use crate::records::KvValue;
use crate::records::details::read;
use crate::records::streams::{
    Due, Event, Stream, acknowledged_key, cursor_key, event_key, events_prefix, group_key,
    queue_prefix, stream_key,
};
use holdfast_consensus::Micros;
use holdfast_consensus::fault::StoreFault;
use serde::de::DeserializeOwned;

/// The position at which a read of events starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Position {
    /// After this version.
    After(u64),
    /// After this consumer's cursor. A consumer without one starts at the oldest event.
    Of(String),
}

/// A run of consecutive events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Events {
    /// Their stream.
    pub stream: Stream,
    /// The version after which events were requested. If the stream was trimmed beyond it, this
    /// reader missed the events in between.
    pub after: u64,
    /// The events.
    pub events: Vec<Event>,
}

/// A stream with the cursors of its consumers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consumed {
    /// The stream.
    pub stream: Stream,
    /// Each consumer's name and last acknowledged version.
    pub cursors: Vec<(String, u64)>,
}

fn get<T: DeserializeOwned>(reader: &Reader, key: &[u8]) -> Result<Option<T>, StoreFault> {
    Ok(read(reader.get(key)?).map(|(value, _)| value))
}

/// Adds the field that is stored outside the stream's row.
fn completed(reader: &Reader, stream: Stream) -> Result<Stream, StoreFault> {
    Ok(Stream { acknowledged: get(reader, &acknowledged_key(stream.incarnation))?, ..stream })
}

fn named(reader: &Reader, name: &str) -> Result<Option<Stream>, StoreFault> {
    get(reader, &stream_key(name))?.map(|stream| completed(reader, stream)).transpose()
}

/// Lists the values under a full key prefix, each with the rest of its key.
fn with_prefix<T: DeserializeOwned>(
    reader: &Reader,
    prefix: &[u8],
    after: Option<&[u8]>,
    limit: usize,
) -> Result<Vec<(String, T)>, StoreFault> {
    let prefix = &prefix[1..];
    let rows = list::<KvValue>(reader, prefix, after.map(|key| &key[1..]), limit)?;
    let named = |(key, row): (bytes::Bytes, KvValue)| {
        Some((String::from_utf8_lossy(&key[prefix.len()..]).into_owned(), read(Some(row))?.0))
    };
    Ok(rows.into_iter().filter_map(named).collect())
}

impl View {
    /// On the metadata group, returns the group that stores the streams, if there is one.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn stream_group(&self) -> Result<At<Option<u64>>, ReadError> {
        self.read(|reader, _| get(reader, &group_key()))
    }

    /// Streams in the order of their names, starting after `after`, at most `limit`.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn streams(
        &self,
        after: Option<&str>,
        limit: usize,
    ) -> Result<At<Vec<(String, Stream)>>, ReadError> {
        let after = after.map(stream_key);
        self.read(|reader, _| {
            let rows = with_prefix(reader, &stream_key(""), after.as_deref(), limit)?;
            rows.into_iter().map(|(name, stream)| Ok((name, completed(reader, stream)?))).collect()
        })
    }

    /// A stream with its consumers.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn stream(&self, name: &str) -> Result<At<Option<Consumed>>, ReadError> {
        self.read(|reader, _| {
            let Some(stream) = named(reader, name)? else { return Ok(None) };
            let cursors = with_prefix(reader, &cursor_key(stream.incarnation, ""), None, LIST_MAX)?;
            Ok(Some(Consumed { stream, cursors }))
        })
    }

    /// At most `limit` events of a stream, and no more bytes than a listing may have.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn events(
        &self,
        name: &str,
        from: &Position,
        limit: usize,
    ) -> Result<At<Option<Events>>, ReadError> {
        self.read(|reader, _| {
            let Some(stream) = named(reader, name)? else { return Ok(None) };
            let incarnation = stream.incarnation;
            let after = match from {
                Position::After(version) => *version,
                Position::Of(consumer) => {
                    get(reader, &cursor_key(incarnation, consumer))?.unwrap_or(stream.trimmed)
                }
            };
            let rows = with_prefix(
                reader,
                &events_prefix(incarnation),
                Some(&event_key(incarnation, after)),
                limit,
            )?;
            let events = rows.into_iter().map(|(_, event)| event).collect();
            Ok(Some(Events { stream, after, events }))
        })
    }

    /// Returns the log time of the last entry, and the log time from which a trim would remove
    /// something.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn trim_due(&self) -> Result<At<(Micros, Option<Micros>)>, ReadError> {
        self.read(|reader, _| {
            let first = list::<KvValue>(reader, &queue_prefix()[1..], None, 1)?.pop();
            let at = first.map(|(_, row)| read::<Due>(Some(row)).map_or(0, |(due, _)| due.at));
            Ok((reader.header.time, at))
        })
    }
}
