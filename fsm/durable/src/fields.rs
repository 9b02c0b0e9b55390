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
        Step::Key => "key".to_owned(),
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
        if rewritten_hash::<T>(without(bytes, &path)?) == Some(expected) {
            defaults.push(field.first);
        }
    }
    Ok(defaults)
}

fn without(bytes: &[u8], path: &[Step<'_>]) -> Result<Vec<u8>> {
    let (mut rest, mut copied) = (Vec::new(), 0);
    inspect::walk(bytes, &mut |at, range| {
        if at == path && copied <= range.start {
            rest.extend_from_slice(&bytes[copied..range.start]);
            copied = range.end;
        }
    })?;
    rest.extend_from_slice(&bytes[copied..]);
    Ok(rest)
}

/// Serde rejects a field that occurs twice only if the type has that field.
fn is_unknown<T: DeserializeOwned>(bytes: &[u8], field: &Range<usize>) -> bool {
    cbor::decode::<T>(&[&bytes[..field.end], &bytes[field.start..]].concat()).is_ok()
}

/// Removes the [`Defaults`] that a type lacks. It might reject them, or collect them in a flattened map.
pub(crate) fn without_unknown<T: DeserializeOwned>(
    bytes: &[u8],
    defaults: &Defaults,
) -> Result<Vec<u8>> {
    let mut fields =
        Vec::from_iter(by_path(bytes)?.into_iter().filter(|it| defaults.contains(&it.1.first)));
    fields.sort_by_key(|it| it.1.first.start);
    let mut rest = bytes.to_vec();
    while let Err(error) = cbor::decode::<T>(&rest) {
        let text = error.to_string();
        let is_denied = |path: &[_]| {
            text.contains(&format!("unknown field `{}`", show(&path[path.len() - 1..])))
        };
        let denied = fields.iter().position(|it| is_denied(&it.0)).ok_or(error)?;
        rest = without(&rest, &fields.remove(denied).0)?;
    }
    for (path, _) in fields {
        if by_path(&rest)?.get(&path).is_some_and(|field| is_unknown::<T>(&rest, &field.first)) {
            rest = without(&rest, &path)?;
        }
    }
    Ok(rest)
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

/// Checks that `value`, which was decoded from `stored`, has lost nothing. Returns the fields and variants that it has
/// read but no longer writes under their names, as with an alias.
pub(crate) fn check_complete<T: Serialize + DeserializeOwned>(
    value: &T,
    stored: &[u8],
) -> Result<Vec<String>> {
    let (written, mut unwritten) = (cbor::encode(value)?.bytes, Vec::new());
    if written == stored {
        return Ok(unwritten);
    }
    let kept = by_path(&written)?;
    for (path, part) in by_path(stored)? {
        let samples = match kept.get(&path) {
            Some(kept) if kept.count >= part.count => continue,
            Some(_) => by_neighbors(stored, &path)?,
            None => vec![part.first],
        };
        let is_ignored = |range: &Range<usize>| match is_field(&path) {
            true => is_unknown::<T>(stored, range),
            // With `#[serde(other)]`, any other name gives the same value.
            false => {
                rewritten_hash::<T>([&stored[..range.end - 1], &[0], &stored[range.end..]].concat())
                    == inspect::hash(&written).ok()
            }
        };
        if samples.iter().any(is_ignored) {
            let (what, name) = (if is_field(&path) { "field" } else { "variant" }, show(&path));
            return Err(Error::new(format_args!(
                "this build would drop the {what} `{name}`; keep it, or name it in `#[serde(alias)]`"
            )));
        }
        unwritten.push(show(&path));
    }
    Ok(unwritten)
}

/// One occurrence of a path for each pair of names around it. Untagged variants share their paths.
fn by_neighbors(bytes: &[u8], path: &[Step<'_>]) -> Result<Vec<Range<usize>>> {
    let (mut samples, mut previous, mut open) = (BTreeMap::new(), None, None);
    inspect::walk(bytes, &mut |at, range| {
        let name = at.last().copied();
        samples.extend(open.take().map(|(before, range)| ((before, name), range)));
        (open, previous) = ((at == path).then_some((previous, range)), name);
    })?;
    Ok(samples.into_values().chain(open.map(|(_, range)| range)).collect())
}
