//! Encodes an application's states, commands and replies, and verifies the result.
//!
//! Invariant: bytes are used only if they decode to a value that serializes like the original.
//!
//! A value is stored with its names, as [CBOR](crate::cbor). Releases up to 0.1.3 know only the
//! [positional encoding](crate::encoding). That and JSON are also the fallbacks for a type that CBOR cannot hold.
//!
//! The first byte of a value selects its encoding:
//!
//! | byte | followed by |
//! |---|---|
//! | 4 | a CBOR item; during an upgrade, also the byte ranges of the fields that hold their default |
//! | 5 | a hash of the CBOR item (8 bytes), and the value in postcard |
//! | 6 | the same hash, and the value in JSON; only if no other encoding reads the value back |
//!
//! In CBOR, structs, variants and tuples have an indefinite length. `cbor/mod.rs` lists the tags.

use crate::cbor::{self, DEPTH_MAX, Encoder, Error, Result, inspect};
use crate::defaults::{self, Defaults};
use crate::{encoding, fields};
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use std::borrow::Cow;
use std::mem::discriminant;

/// Starts a CBOR item, which its [`Defaults`] may follow.
pub(crate) const NAMED: u8 = 4;
/// Starts a hash of the value with its names, which the positional encoding follows.
pub(crate) const HASHED: u8 = 5;
/// Starts the same hash, which JSON follows.
pub(crate) const JSON: u8 = 6;

pub(crate) trait Value: Serialize + DeserializeOwned {}

impl<T: Serialize + DeserializeOwned> Value for T {}

/// Encodes a value for [`decode`]. `for_other` says that a build without some of its fields may read it.
pub(crate) fn encode<T: Value>(value: &T, for_other: bool) -> Result<Vec<u8>> {
    encode_within(value, for_other, DEPTH_MAX)
}

pub(crate) fn encode_within<T: Value>(
    value: &T,
    for_other: bool,
    depth_max: usize,
) -> Result<Vec<u8>> {
    let encoded = cbor::encode_within(value, depth_max)?;
    let named = |item: &[u8]| match cbor::decode(item)? {
        (copy, []) => compare(value, &encoded, &copy).map(|()| [&[NAMED], item].concat()),
        _ => Err(Error::new("it writes more than it reads")),
    };
    let like_json = || named(&cbor::encode_like_json(value)?);
    let mut bytes = match named(&encoded.bytes).or_else(|error| like_json().or(Err(error))) {
        Ok(bytes) => bytes,
        Err(error) => return encode_hashed(value).or_else(|_| encode_json(value)).or(Err(error)),
    };
    if for_other {
        bytes.extend(encode_defaults::<T>(&bytes[1..], false)?);
    }
    Ok(bytes)
}

pub(crate) fn encode_defaults<T: Value>(item: &[u8], accepts_samples: bool) -> Result<Vec<u8>> {
    postcard::to_vec(&defaults::find::<T>(item, accepts_samples)?).map_err(Error::new)
}

/// Like [`encode`], without names. The hash keeps a changed type from misreading it.
pub(crate) fn encode_hashed<T: Value>(value: &T) -> Result<Vec<u8>> {
    let positional = encode_positional(value)?;
    Ok([&[HASHED][..], &hash(value)?[..], &positional].concat())
}

fn encode_json<T: Value>(value: &T) -> Result<Vec<u8>> {
    let text = serde_json::to_vec(value).map_err(Error::new)?;
    compare(value, &cbor::encode(value)?, &serde_json::from_slice(&text).map_err(Error::new)?)?;
    Ok([&[JSON][..], &hash(value)?[..], &text].concat())
}

pub(crate) fn encode_positional<T: Value>(value: &T) -> Result<Vec<u8>> {
    let named = cbor::encode_within(value, DEPTH_MAX)?;
    let unreadable = |error| {
        let paths = fields::by_path(&named.bytes).unwrap_or_default();
        let names = Vec::from_iter(paths.keys().take(8).map(|path| fields::show(path)));
        Error::new(format_args!(
            "the positional encoding supports neither `untagged`, `tag`, `flatten`, `skip_serializing_if` nor \
             skipped variants ({error}); check {names:?}"
        ))
    };
    let bytes = encoding::append("value", Vec::new(), value).map_err(unreadable)?;
    compare(value, &named, &encoding::decode("value", &bytes).map_err(unreadable)?).map(|()| bytes)
}

fn hash<T: Value>(value: &T) -> Result<[u8; 8]> {
    inspect::hash(&cbor::encode(value)?.bytes).map(u64::to_le_bytes)
}

fn compare<T: Value>(original: &T, encoded: &Encoder<'_>, copy: &T) -> Result<()> {
    let again = cbor::encode(copy)?;
    let is_equal = again.types == encoded.types
        && discriminant(copy) == discriminant(original)
        && (again.bytes == encoded.bytes
            || inspect::hash(&again.bytes)? == inspect::hash(&encoded.bytes)?);
    match is_equal {
        true => Ok(()),
        false => {
            Err(inspect::difference(&Encoder::with_types(original)?, &Encoder::with_types(copy)?))
        }
    }
}

/// The CBOR item of a value that has names, and its defaults if it was written for another build.
pub(crate) fn item(bytes: &[u8]) -> Result<(&[u8], Option<Defaults>)> {
    let named = bytes.strip_prefix(&[NAMED]).ok_or_else(|| Error::new("it has no names"))?;
    let (IgnoredAny, rest) = cbor::decode(named)?;
    let defaults = (!rest.is_empty()).then(|| encoding::decode("list of defaults", rest));
    Ok((&named[..named.len() - rest.len()], defaults.transpose().map_err(Error::new)?))
}

/// Invariant: a build that would drop a stored field fails instead, unless that field only holds its default. This
/// holds for states, commands and replies alike.
pub(crate) fn decode<T: Value>(bytes: &[u8]) -> Result<T> {
    Ok(read(bytes)?.0)
}

/// Like [`decode`]. It also returns the CBOR item, if the value does not write everything back under the same names.
pub(crate) fn read<T: Value>(bytes: &[u8]) -> Result<(T, Option<Cow<'_, [u8]>>)> {
    let Some(named) = bytes.strip_prefix(&[NAMED]) else { return Ok((read_hashed(bytes)?, None)) };
    let whole = read_item(named).map(|(value, item)| (value, item.map(Cow::from)));
    let Err(error) = whole else { return whole };
    let (item, Some(defaults)) = item(bytes)? else { return Err(error) };
    let known = defaults::without_unknown::<T>(item, &defaults)?;
    let (value, is_changed) = read_item(&known).map(|(value, item)| (value, item.is_some()))?;
    Ok((value, is_changed.then_some(known.into())))
}

fn read_item<T: Value>(bytes: &[u8]) -> Result<(T, Option<&[u8]>)> {
    let (value, rest) = cbor::decode(bytes)?;
    let item = &bytes[..bytes.len() - rest.len()];
    let unwritten = fields::check_complete(&value, item)?;
    Ok((value, (!unwritten.is_empty()).then_some(item)))
}

fn read_hashed<T: Value>(bytes: &[u8]) -> Result<T> {
    let parts =
        bytes.split_first().and_then(|(kind, rest)| Some((*kind, rest.split_first_chunk()?)));
    let (expected, value) = match parts {
        Some((HASHED, (expected, rest))) => (expected, encoding::decode("value", rest).ok()),
        Some((JSON, (expected, rest))) => (expected, serde_json::from_slice(rest).ok()),
        _ => return Err(Error::new("its encoding is unknown")),
    };
    let value = value.filter(|value| hash(value).is_ok_and(|found| found == *expected));
    value.ok_or_else(|| Error::new("it was stored without names, so its type must not change"))
}

/// Encodes a value, for a fuzz target.
pub fn encode_value<T: Serialize + DeserializeOwned>(value: &T) -> Option<Vec<u8>> {
    encode(value, true).ok()
}

/// Decodes a value, for a fuzz target.
#[must_use]
pub fn decode_value<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    decode(bytes).ok()
}
