//! The rows in which a database keeps Holdfast's bookkeeping.
//!
//! The note `p` has the format version (`u8`) and the progress: the [`Metadata`], the [`Types`] and whether the state is
//! hashed. Each remembered request has a note whose key is `r`, its expiry (big-endian `u64`) and its id. In that order,
//! new requests and expired ones touch only the two ends of the table.
//!
//! Invariant: the notes change only in the transaction of the entries that they describe.
//!
//! The id in a request's key has 16 bytes. The value of that note is the expiry, the hash of the
//! command and the result.

use super::stream::Header;
use super::{Note, OnDisk, Result, Store};
use crate::application::RequestId;
use crate::encoding;
use crate::format::LoadError;
use crate::requests::Record;
use crate::state::{Metadata, State, Types};
use holdfast_consensus::Micros;

const VERSION: u8 = 1;
const PROGRESS: u8 = b'p';
const REQUEST: u8 = b'r';
const MALFORMED: LoadError = LoadError::Corrupt("a note is malformed");

fn request_key(expires: Micros, id: RequestId) -> Vec<u8> {
    [&[REQUEST][..], &expires.to_be_bytes(), &id.0].concat()
}

/// Writes the progress, and the requests that have changed since the last call.
pub(super) fn write_changes<S: Store>(
    transaction: &mut S::Transaction<'_>,
    state: &mut State<OnDisk<S>>,
) -> Result<()> {
    let requests = &mut state.extension.requests;
    for (expires, id) in requests.changed.replace(Vec::new()).unwrap_or_default() {
        let record = requests.get(id).filter(|record| record.expires == expires);
        let value =
            record.map(|record| encoding::append("note", Vec::new(), record)).transpose()?;
        S::set_note(transaction, &request_key(expires, id), value.as_deref())?;
    }
    let progress = (&state.metadata, &state.types, state.extension.is_hashed);
    let value = encoding::append("note", vec![VERSION], &progress)?;
    S::set_note(transaction, &[PROGRESS], Some(&value))
}

/// Writes every note of a state.
pub(super) fn write_all<S: Store>(
    transaction: &mut S::Transaction<'_>,
    state: &mut State<OnDisk<S>>,
) -> Result<()> {
    let requests = &mut state.extension.requests;
    let mut all = Vec::from_iter(requests.iter().map(|(id, record)| (record.expires, *id)));
    all.sort_unstable();
    requests.changed = Some(all);
    write_changes(transaction, state)
}

pub(super) fn read(notes: Vec<Note>) -> std::result::Result<Header, LoadError> {
    let progress = notes.iter().find(|(key, _)| *key == [PROGRESS]);
    let (_, progress) = progress.ok_or(LoadError::Corrupt("`Store::notes` lacks a note"))?;
    let (version, progress) = progress.split_first().ok_or(MALFORMED)?;
    if *version != VERSION {
        return Err(LoadError::Version((*version).into(), VERSION.into()));
    }
    let (metadata, types, is_hashed): (Metadata, Types, bool) =
        encoding::decode("note", progress).map_err(|_| MALFORMED)?;
    let mut header = Header { metadata, types, is_hashed, ..Header::default() };
    for (key, value) in notes.into_iter().filter(|(key, _)| *key != [PROGRESS]) {
        let record: Record = encoding::decode("note", &value).map_err(|_| MALFORMED)?;
        let id = RequestId(*key.last_chunk().ok_or(MALFORMED)?);
        if key != request_key(record.expires, id) {
            return Err(MALFORMED);
        }
        header.requests.insert(id, record);
    }
    Ok(header)
}
