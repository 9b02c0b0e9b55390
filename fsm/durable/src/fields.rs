//! Finds the stored fields that a type would drop.
//!
//! Serde ignores an unknown field, and inside `untagged`, `tag` or `flatten` no decoder can see that. This module
//! therefore edits the bytes, and observes how the type responds.

use crate::cbor::inspect::{self, Step};
use crate::cbor::{self, Error, Result};
use crate::hash::named_hash;
use crate::value::Value;
use std::collections::BTreeMap;
use std::ops::Range;

/// Zero, false, null, and an empty string, list and map.
const EMPTY_ITEMS: [u8; 6] = [0x00, 0xf4, 0xf6, 0x60, 0x80, 0xa0];

/// All occurrences of one field or variant in a value.
pub(crate) struct Occurrences {
    pub(crate) first: Range<usize>,
    count: usize,
    /// Their bytes are equal.
    pub(crate) are_identical: bool,
    /// They differ at most in the order of some elements.
    pub(crate) are_alike: bool,
    /// Each is the only entry of its map, as a variant is.
    pub(crate) are_alone: bool,
}

pub(crate) fn by_path(bytes: &[u8]) -> Result<BTreeMap<Vec<Step<'_>>, Occurrences>> {
    let mut all = BTreeMap::<Vec<_>, Occurrences>::new();
    let hash = |range: &Range<usize>| inspect::hash(inspect::content(&bytes[range.clone()])).ok();
    inspect::walk(bytes, &mut |path, range, is_alone| {
        let Some(seen) = all.get_mut(path) else {
            let first = Occurrences {
                first: range,
                count: 1,
                are_identical: true,
                are_alike: true,
                are_alone: is_alone,
            };
            all.insert(path.to_vec(), first);
            return;
        };
        seen.count += 1;
        seen.are_alone &= is_alone;
        if seen.are_alike && bytes[seen.first.clone()] != bytes[range.clone()] {
            seen.are_identical = false;
            seen.are_alike = seen.first.len() == range.len() && hash(&seen.first) == hash(&range);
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

pub(crate) fn is_field(path: &[Step<'_>]) -> bool {
    matches!(path.last(), Some(Step::Field(_)))
}

/// Every occurrence of a path.
pub(crate) fn ranges(bytes: &[u8], path: &[Step<'_>]) -> Result<Vec<Range<usize>>> {
    let mut found = Vec::new();
    inspect::walk(bytes, &mut |at, range, _| found.extend((at == path).then_some(range)))?;
    Ok(found)
}

/// Copies a value without the `removed` fields, which may be nested. The field `repeated` occurs twice.
pub(crate) fn edit(
    bytes: &[u8],
    mut removed: Vec<Range<usize>>,
    repeated: Option<&Range<usize>>,
) -> Vec<u8> {
    removed.sort_unstable_by_key(|range| range.start);
    let copy = |whole: Range<usize>| {
        let mut kept = Vec::new();
        let mut next = whole.start;
        for range in removed.iter().filter(|range| whole.contains(&range.start)) {
            kept.extend_from_slice(&bytes[next..range.start.max(next)]);
            next = next.max(range.end);
        }
        kept.extend_from_slice(&bytes[next.min(whole.end)..whole.end]);
        kept
    };
    let is_kept = |field: &&Range<usize>| !removed.iter().any(|range| range.contains(&field.start));
    match repeated.filter(is_kept) {
        Some(field) => [copy(0..field.end), copy(field.start..bytes.len())].concat(),
        None => copy(0..bytes.len()),
    }
}

/// Decodes an edited value, which its type may reject or panic at.
pub(crate) fn try_decode<T: Value>(edited: &[u8]) -> Option<T> {
    Some(std::panic::catch_unwind(|| cbor::decode(edited)).ok()?.ok()?.0)
}

/// Equal for equal values. The first hash notices the order of lists, and the second tells empty values apart.
pub(crate) fn identity<T: Value>(value: &T) -> Option<(u64, u64)> {
    Some((named_hash(value), inspect::hash(&cbor::encode(value).ok()?.bytes).ok()?))
}

/// The hash of an edited value after it has passed through its type.
pub(crate) fn rewritten_hash<T: Value>(edited: Vec<u8>) -> Option<u64> {
    let value = try_decode::<T>(&edited)?;
    drop(edited);
    let rewrite = std::panic::AssertUnwindSafe(|| inspect::hash(&cbor::encode(&value)?.bytes));
    std::panic::catch_unwind(rewrite).ok()?.ok()
}

/// Checks that `value`, which was decoded from `stored`, has lost nothing. Returns the fields and variants that it has
/// read but no longer writes under their names, as with an alias.
pub(crate) fn check_complete<'a, T: Value>(
    value: &T,
    stored: &'a [u8],
) -> Result<Vec<Vec<Step<'a>>>> {
    let written = cbor::encode(value)?.bytes;
    let mut unwritten = Vec::new();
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
            // Serde rejects a field that occurs twice only if the type has that field.
            true => try_decode::<T>(&edit(stored, Vec::new(), Some(range))).is_some(),
            // With `#[serde(other)]`, any other name gives the same value.
            false => {
                rewritten_hash::<T>([&stored[..range.end - 1], &[0], &stored[range.end..]].concat())
                    == inspect::hash(&written).ok()
            }
        };
        if samples.iter().any(is_ignored) {
            let what = if is_field(&path) { "field" } else { "variant" };
            return Err(Error::new(format_args!(
                "the type would drop the {what} `{}`, because it has no such name or alias",
                show(&path)
            )));
        }
        unwritten.push(path);
    }
    Ok(unwritten)
}

/// True if `value` writes nothing of what `stored` has in this field, as with `skip_serializing`, and that is not empty.
pub(crate) fn is_discarded<T: Value>(value: &T, stored: &[u8], path: &[Step<'_>]) -> Result<bool> {
    let mut filled = ranges(stored, path)?;
    filled.retain(|range| !inspect::is_empty(inspect::content(&stored[range.clone()])));
    let Some(first) = filled.first().filter(|_| is_field(path)) else { return Ok(false) };
    let expected = identity(value);
    let is_same = |edited: &[u8]| try_decode::<T>(edited).map(|copy| identity(&copy) == expected);
    // A renamed field may hold its default. Another value in it then has an effect.
    let name_end = first.end - inspect::content(&stored[first.clone()]).len();
    let has_effect = |item: u8| {
        is_same(&[&stored[..name_end], &[item], &stored[first.end..]].concat()) == Some(false)
    };
    let is_renamed = EMPTY_ITEMS.into_iter().any(has_effect);
    Ok(!is_renamed && is_same(&edit(stored, filled, None)) == Some(true))
}

/// One occurrence of a path for each pair of names around it. Untagged variants share their paths.
fn by_neighbors(bytes: &[u8], path: &[Step<'_>]) -> Result<Vec<Range<usize>>> {
    let (mut samples, mut previous, mut open) = (BTreeMap::new(), None, None);
    inspect::walk(bytes, &mut |at, range, _| {
        let name = at.last().copied();
        samples.extend(open.take().map(|(before, range)| ((before, name), range)));
        (open, previous) = ((at == path).then_some((previous, range)), name);
    })?;
    Ok(samples.into_values().chain(open.map(|(_, range)| range)).collect())
}
