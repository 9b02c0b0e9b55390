//! The fields of a value that only hold their default. A build that lacks such a field may drop it.
//!
//! During an upgrade, the writer lists them after the value, because only its own type knows the defaults.

use crate::cbor::inspect::{self, Step};
use crate::cbor::{self, Result};
use crate::fields::{Occurrences, by_path, edit, identity, is_field, ranges, try_decode};
use crate::value::Value;
use std::collections::BTreeSet;
use std::ops::Range;

/// A sample has the whole value of a field up to this size.
const SMALL_BYTES: usize = 1024;

/// The first occurrence of each field that holds its default everywhere.
pub(crate) type Defaults = Vec<Range<usize>>;

type Field<'a> = (Vec<Step<'a>>, Occurrences);

/// The fields that have one value everywhere.
fn candidates(bytes: &[u8]) -> Result<Vec<Field<'_>>> {
    let (mut fields, varying): (Vec<_>, Vec<_>) =
        by_path(bytes)?.into_iter().partition(|(_, field)| field.are_alike);
    // A variant looks like a single field. In a recursive type it has many paths, some of which occur only once.
    let varying = BTreeSet::from_iter(varying.iter().map(|(path, _)| path.last()));
    fields.retain(|(path, field)| {
        is_field(path) && !(field.are_alone && varying.contains(&path.last()))
    });
    Ok(fields)
}

/// The value with only those elements of its collections that show one of the fields.
fn sample(bytes: &[u8], fields: &[Field<'_>]) -> Result<Vec<u8>> {
    let needed = |(_, field): &Field<'_>| match field.first.clone() {
        whole if whole.len() <= SMALL_BYTES => whole,
        large => large.start..large.start + 1,
    };
    inspect::select(bytes, fields.iter().map(needed).collect())
}

/// A field holds its default if the value is the same without it.
///
/// Each field costs a decoding, so that uses a small sample if the type `accepts_samples`.
pub(crate) fn find<T: Value>(bytes: &[u8], accepts_samples: bool) -> Result<Defaults> {
    let fields = candidates(bytes)?;
    let identify = |edited: &[u8]| identity(&try_decode::<T>(edited)?);
    let sample = accepts_samples.then(|| sample(bytes, &fields)).transpose()?;
    let (sample, expected) = match sample.as_deref().map(|sample| (sample, identify(sample))) {
        Some((sample, Some(expected))) => (sample, Some(expected)),
        _ => (bytes, identify(bytes)),
    };
    let mut defaults = Defaults::new();
    for (path, field) in fields {
        let rest = edit(sample, ranges(sample, &path)?, None);
        let Some(copy) = try_decode::<T>(&rest) else { continue };
        let is_default_in_whole = || {
            let rest = edit(bytes, ranges(bytes, &path)?, None);
            Result::Ok(identify(&rest).is_some_and(|found| Some(found) == identify(bytes)))
        };
        let is_default = if field.first.len() > SMALL_BYTES {
            let default_bytes = cbor::encode(&copy)?.bytes.len().saturating_sub(rest.len());
            default_bytes > SMALL_BYTES / 2 && is_default_in_whole()?
        } else {
            expected.is_some()
                && identity(&copy) == expected
                && (field.are_identical || is_default_in_whole()?)
        };
        defaults.extend(is_default.then_some(field.first));
    }
    Ok(defaults)
}

/// Removes the [`Defaults`] that a type lacks. It might reject them, or collect them in a flattened map.
pub(crate) fn without_unknown<T: Value>(bytes: &[u8], defaults: &Defaults) -> Result<Vec<u8>> {
    let mut fields = Vec::new();
    for (path, field) in by_path(bytes)? {
        if defaults.contains(&field.first) {
            fields.push((ranges(bytes, &path)?, field.first));
        }
    }
    let keeping = |is_kept: &[bool], repeated| {
        let removed = fields.iter().zip(is_kept).filter(|(_, is_kept)| !**is_kept);
        edit(bytes, removed.flat_map(|((all, _), _)| all.clone()).collect(), repeated)
    };
    let decodes = |edited: &[u8]| try_decode::<T>(edited).is_some();
    // A type that denies unknown fields starts without any of them.
    let mut is_kept = vec![decodes(bytes); fields.len()];
    for (position, (_, first)) in fields.iter().enumerate() {
        is_kept[position] = true;
        // Serde rejects a field that occurs twice only if the type has that field.
        is_kept[position] =
            decodes(&keeping(&is_kept, None)) && !decodes(&keeping(&is_kept, Some(first)));
    }
    let known = keeping(&is_kept, None);
    // The error should be about the stored value.
    Ok(if decodes(&known) { known } else { bytes.to_vec() })
}

/// The names of the fields that hold their default.
pub(crate) fn names<T: Value>(value: &T) -> Result<BTreeSet<String>> {
    let bytes = cbor::encode(value)?.bytes;
    let name = |range: Range<usize>| cbor::decode(&bytes[range]).map(|(name, _)| name);
    find::<T>(&bytes, false)?.into_iter().map(name).collect()
}
