//! Encodes an application's states, commands and replies, and verifies the result.
//!
//! Invariant: bytes are used only if they decode to a value that serializes like the original.
//!
//! A value is stored with its names, as [CBOR](crate::cbor). Releases up to 0.1.3 know only the
//! [positional encoding](crate::encoding). That also remains the fallback for a type that works in no other.

use crate::cbor::{self, Encoder, Error, Result, inspect};
use crate::encoding;
use crate::fields::{self, Defaults};
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use std::borrow::Cow;
use std::mem::discriminant;

/// Starts a CBOR item, which its [`Defaults`] may follow.
pub(crate) const NAMED: u8 = 4;
/// Starts a hash of the value with its names, which the positional encoding follows.
pub(crate) const HASHED: u8 = 5;

pub(crate) trait Value: Serialize + DeserializeOwned {}

impl<T: Serialize + DeserializeOwned> Value for T {}

/// Encodes a value for [`decode`]. `for_older` says that a build without some of its fields may read it.
pub(crate) fn encode<T: Value>(value: &T, for_older: bool) -> Result<Vec<u8>> {
    let encoded = cbor::encode(value)?;
    let verified = match cbor::decode(&encoded.bytes) {
        Ok((copy, [])) => compare(value, &encoded, &copy),
        Ok(_) => Err(Error::new("it writes more than it reads")),
        Err(error) => Err(error),
    };
    if let Err(error) = verified {
        return encode_hashed(value).or(Err(error));
    }
    let defaults = if for_older { encode_defaults::<T>(&encoded.bytes)? } else { Vec::new() };
    Ok([&[NAMED], &encoded.bytes[..], &defaults].concat())
}

pub(crate) fn encode_defaults<T: Value>(item: &[u8]) -> Result<Vec<u8>> {
    postcard::to_allocvec(&fields::defaults::<T>(item)?).map_err(Error::new)
}

/// Like [`encode`], without names. The hash keeps a changed type from misreading it.
pub(crate) fn encode_hashed<T: Value>(value: &T) -> Result<Vec<u8>> {
    Ok([&[HASHED][..], &hash(value)?[..], &encode_positional(value)?].concat())
}

pub(crate) fn encode_positional<T: Value>(value: &T) -> Result<Vec<u8>> {
    let named = cbor::encode(value)?;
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

/// The CBOR item of a value that has names, and its defaults.
pub(crate) fn item(named: &[u8]) -> Result<(&[u8], Defaults)> {
    let (IgnoredAny, rest) = cbor::decode(named)?;
    let defaults = if rest.is_empty() {
        Ok(Defaults::new())
    } else {
        encoding::decode("list of defaults", rest)
    };
    Ok((&named[..named.len() - rest.len()], defaults.map_err(Error::new)?))
}

/// Like [`decode`], but ignores unknown fields. Also returns the CBOR item that was decoded, if there is one.
pub(crate) fn split<T: Value>(bytes: &[u8]) -> Result<(T, Option<Cow<'_, [u8]>>)> {
    match bytes {
        [NAMED, named @ ..] => {
            if let Ok((value, [])) = cbor::decode(named) {
                return Ok((value, Some(named.into())));
            }
            let (item, defaults) = item(named)?;
            let known = fields::without_unknown::<T>(item, &defaults)?;
            Ok((cbor::decode(&known)?.0, Some(known.into())))
        }
        [HASHED, rest @ ..] if rest.len() >= 8 => match encoding::decode("value", &rest[8..]) {
            Ok(value) if rest.starts_with(&hash(&value)?) => Ok((value, None)),
            _ => Err(Error::new("it was stored without names, so its type must not change")),
        },
        _ => Err(Error::new("its encoding is unknown")),
    }
}

/// Invariant: a build that would drop a stored field fails instead, unless that field only holds its default.
pub(crate) fn decode<T: Value>(bytes: &[u8]) -> Result<T> {
    let (value, item) = split(bytes)?;
    item.map(|item| fields::check_complete(&value, &item)).transpose().map(|_| value)
}
