//! Describes rows for tools that compare states. Keys are without their table.

use super::layout::{Change, ChangeId, Head, Lease, Section, Version, decode};
use super::{Gaps, KeyValue, PREFIX, Skips};
use bytes::{Buf, Bytes};

/// The record of an ordinary key, if it was written with history on.
#[must_use]
pub fn record(key: Bytes, row: &[u8]) -> Option<KeyValue> {
    let version = Version::decode(row).ok()?;
    (version.encode() == row).then(|| version.to_record(key))
}

/// The key and the content of a row under [`PREFIX`] as text, or `None` for any other row.
#[must_use]
pub fn internal_row(key: &[u8], row: &[u8]) -> Option<(String, String)> {
    use Section::{Deleted, Due, Leased};
    Version::decode(row).ok().filter(|it| it.id.revision == 0 && key.starts_with(PREFIX))?;
    let (section, mut rest) = [
        Section::Change,
        Deleted,
        Due,
        Section::Gaps,
        Section::Head,
        Section::Lease,
        Leased,
        Section::Skips,
    ]
    .into_iter()
    .find_map(|section| Some((section, key.strip_prefix(&section.prefix()[1..])?)))?;
    let prefix = key[..key.len() - rest.len()].escape_ascii();
    let mut number = || rest.try_get_u64().ok();
    let (name, content) = match section {
        Section::Change => (id(ChangeId::of_key(key).ok()?), change(row)?),
        Deleted => {
            (rest.escape_ascii().to_string(), format!("by change {}", id(decode(row).ok()?)))
        }
        Due => (format!("{}/{:016x}", number()?, number()?), "present".to_owned()),
        Section::Gaps => (String::new(), format!("{:?}", decode::<Gaps>(row).ok()?)),
        Section::Skips => (String::new(), format!("{:?}", decode::<Skips>(row).ok()?)),
        Section::Head => (String::new(), format!("{:?}", decode::<Head>(row).ok()?)),
        Section::Lease => {
            (format!("{:016x}", number()?), format!("{:?}", decode::<Lease>(row).ok()?))
        }
        Leased => (format!("{:016x}/{}", number()?, rest.escape_ascii()), "present".to_owned()),
    };
    Some((format!("{prefix}{name}"), content))
}

fn id(id: ChangeId) -> String {
    format!("{}.{}", id.revision, id.position)
}

fn change(row: &[u8]) -> Option<String> {
    let state = |row: Option<&[u8]>| {
        let Some(row) = row else { return Some("absent".to_owned()) };
        let Version { value, number, lease, .. } = Version::decode(row).ok()?;
        Some(format!("\"{}\" (version {number}, lease {lease:x})", value.escape_ascii()))
    };
    let Change { time, key, before, after, .. } = Change::decode(row).ok()?;
    Some(format!(
        "\"{}\" at {time} us from {} to {}",
        key.escape_ascii(),
        state(before)?,
        state(after)?
    ))
}
