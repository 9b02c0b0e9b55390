//! Finds the stored fields that a type would drop, and those that only hold their default.
//!
//! Serde ignores an unknown field, and inside `untagged`, `tag` or `flatten` no decoder can see that. This module
//! therefore edits the bytes, and observes how the type responds.

use crate::cbor::inspect::{self, Step};
use crate::cbor::{self, Error, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::ops::Range;

/// All occurrences of one field or variant in a value.
pub(crate) struct Occurrences {
    pub(crate) first: Range<usize>,
    count: usize,
    are_equal: bool,
}

pub(crate) fn by_path(bytes: &[u8]) -> Result<BTreeMap<Vec<Step<'_>>, Occurrences>> {
    let mut all = BTreeMap::<Vec<_>, Occurrences>::new();
    inspect::walk(bytes, &mut |path, range| match all.get_mut(path) {
        Some(seen) => {
            seen.count += 1;
            seen.are_equal = seen.are_equal && bytes[seen.first.clone()] == bytes[range];
        }
        None => {
            _ = all.insert(path.to_vec(), Occurrences { first: range, count: 1, are_equal: true })
        }
    })?;
    Ok(all)
}

pub(crate) fn show(path: &[Step<'_>]) -> String {
    let step = |step: &Step<'_>| match step {
        Step::Field(name) | Step::Variant(name) => name.escape_debug().to_string(),
        Step::Position(position) => position.to_string(),
    };
    Vec::from_iter(path.iter().map(step)).join(".")
}

fn is_field(path: &[Step<'_>]) -> bool {
    matches!(path.last(), Some(Step::Field(_)))
}

/// The first occurrences of the fields that hold their default everywhere. A build that lacks them loses nothing.
pub(crate) type Defaults = Vec<Range<usize>>;

pub(crate) fn is_default(defaults: &Defaults, field: &Occurrences) -> bool {
    defaults.iter().any(|range| range.contains(&field.first.start))
}

/// A field holds its default if the value is the same without it.
pub(crate) fn defaults<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<Defaults> {
    let (expected, mut defaults) = (inspect::hash(bytes)?, Defaults::new());
    for (path, field) in by_path(bytes)? {
        if !field.are_equal || !is_field(&path) || is_default(&defaults, &field) {
            continue;
        }
        let (mut without, mut copied) = (Vec::new(), 0);
        // Equal occurrences cannot contain each other, so they arrive in order.
        inspect::walk(bytes, &mut |at, range| {
            if at == path {
                without.extend_from_slice(&bytes[copied..range.start]);
                copied = range.end;
            }
        })?;
        without.extend_from_slice(&bytes[copied..]);
        if rewritten_hash::<T>(without) == Some(expected) {
            defaults.push(field.first);
        }
    }
    Ok(defaults)
}

/// The hash of an edited value after it has passed through its type, which may reject it or panic.
pub(crate) fn rewritten_hash<T: Serialize + DeserializeOwned>(edited: Vec<u8>) -> Option<u64> {
    let rewrite = move || {
        let (value, _) = cbor::decode::<T>(&edited)?;
        drop(edited);
        inspect::hash(&cbor::encode(&value)?.bytes)
    };
    std::panic::catch_unwind(rewrite).ok()?.ok()
}

/// Checks that `value`, which was decoded from `stored`, has lost no field.
///
/// A field that the value no longer writes may still have been read, for example through an alias. Serde rejects a
/// field that occurs twice only if it reads that field.
pub(crate) fn check_complete<T: Serialize + DeserializeOwned>(
    value: &T,
    stored: &[u8],
    defaults: &Defaults,
) -> Result<()> {
    let written = cbor::encode(value)?.bytes;
    if written == stored {
        return Ok(());
    }
    let kept = by_path(&written)?;
    for (path, field) in by_path(stored)? {
        let is_kept = kept.get(&path).is_some_and(|it| it.count >= field.count);
        let twice = || [&stored[..field.first.end], &stored[field.first.start..]].concat();
        if !is_kept
            && is_field(&path)
            && !is_default(defaults, &field)
            && cbor::decode::<T>(&twice()).is_ok()
        {
            return Err(Error::new(format_args!(
                "this build would drop the field `{}`; keep that field, or name it in `#[serde(alias)]`",
                show(&path)
            )));
        }
    }
    Ok(())
}
