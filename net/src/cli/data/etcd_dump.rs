//! Reads the output of `etcdctl get -w json` one key at a time, in bounded memory.

use base64ct::{Base64, Encoding};
use holdfast_env::text::decode_stream;
use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use std::cell::Cell;
use std::fmt;
use std::io::{self, BufReader, ErrorKind, Read};

/// Most bytes of input from one item to the next. It holds a value of 10 MiB, the most that etcd recommends, so that
/// such a key can be named and skipped.
pub(super) const RECORD_BYTES_MAX: usize = 14 << 20;

pub(super) enum Item {
    /// The revision of a response, which etcd writes before the keys.
    Revision(u64),
    Key(Record),
}

/// The header of a response.
#[derive(Deserialize)]
pub(super) struct Header {
    revision: Option<Number>,
}

impl Header {
    pub(super) fn revision(&self) -> Option<u64> {
        self.revision.as_ref()?.0.as_u64()
    }
}

/// etcd's JSON gateway writes numbers as strings, and tools such as `jq` may round them to floats.
struct Number(serde_json::Number);

impl<'de> Deserialize<'de> for Number {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(NumberVisitor).map(Self)
    }
}

struct NumberVisitor;

impl Visitor<'_> for NumberVisitor {
    type Value = serde_json::Number;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a number")
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Self::Value, E> {
        Ok(number.into())
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Self::Value, E> {
        Ok(number.into())
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Self::Value, E> {
        serde_json::Number::from_f64(number).ok_or_else(|| E::custom("a number is not finite"))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
        text.parse().map_err(|_| E::custom("a lease or a revision is not a number"))
    }
}

/// A key of the dump. etcd omits fields that are empty or zero.
#[derive(Deserialize)]
pub(super) struct Record {
    #[serde(deserialize_with = "base64")]
    pub(super) key: Vec<u8>,
    #[serde(default, deserialize_with = "base64")]
    pub(super) value: Vec<u8>,
    #[serde(default, rename = "lease", deserialize_with = "is_not_zero")]
    pub(super) is_leased: bool,
}

fn base64<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
    let text = String::deserialize(from)?;
    Base64::decode_vec(&text).map_err(|_| Error::custom("a key or value is not Base64"))
}

fn is_not_zero<'de, D: Deserializer<'de>>(from: D) -> Result<bool, D::Error> {
    Ok(Number::deserialize(from)?.0.as_f64() != Some(0.0))
}

/// Input that fails with [`ErrorKind::FileTooLarge`] when its allowance is used up. The parser holds a whole string in
/// memory, and has no limit of its own.
struct Limited<'a, R> {
    input: R,
    allowance: &'a Cell<usize>,
}

impl<R: Read> Read for Limited<'_, R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let length = self.input.read(into)?;
        let left = self.allowance.get().checked_sub(length).ok_or(ErrorKind::FileTooLarge)?;
        self.allowance.set(left);
        Ok(length)
    }
}

/// Passes each item to `visit`, until that returns false. The input may hold several responses, such as the pages of a
/// large range. It is an error if the last one says that more keys follow.
pub(super) fn read(
    input: impl Read,
    mut visit: impl FnMut(Item) -> bool,
) -> Result<(), serde_json::Error> {
    let allowance = Cell::new(RECORD_BYTES_MAX);
    let mut visit = |item| {
        allowance.set(RECORD_BYTES_MAX);
        visit(item)
    };
    // Keys and values are Base64, so a replaced character is an error.
    let input = BufReader::new(Limited { input: decode_stream(input), allowance: &allowance });
    let mut json = serde_json::Deserializer::from_reader(input);
    loop {
        let more = json.deserialize_map(Response(&mut visit))?;
        match json.end() {
            Ok(()) if more => return Err(Error::custom("it lacks the keys after its --limit")),
            // Another response follows.
            Err(e) if e.is_syntax() => {}
            end => return end,
        }
    }
}

/// Visits one response, and returns its field `more`.
struct Response<'a>(&'a mut dyn FnMut(Item) -> bool);

impl<'de> Visitor<'de> for Response<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with `header` and `kvs`")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<bool, A::Error> {
        let mut more = false;
        let mut has_keys = false;
        let mut has_header = false;
        let mut has_others = false;
        while let Some(field) = map.next_key::<String>()? {
            match field.as_str() {
                "kvs" => {
                    map.next_value_seed(Records(self.0))?;
                    has_keys = true;
                }
                "header" => {
                    let revision = map.next_value::<Header>()?.revision();
                    if revision.is_some_and(|it| !(self.0)(Item::Revision(it))) {
                        return Err(Error::custom("the import has stopped"));
                    }
                    has_header = true;
                }
                "more" => more = map.next_value()?,
                _ => {
                    map.next_value::<IgnoredAny>()?;
                    has_others = true;
                }
            }
        }
        // The response for an empty range has only a header.
        let is_empty = has_header && !has_others;
        if has_keys || is_empty { Ok(more) } else { Err(Error::missing_field("kvs")) }
    }
}

struct Records<'a>(&'a mut dyn FnMut(Item) -> bool);

impl<'de> DeserializeSeed<'de> for Records<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<(), D::Error> {
        from.deserialize_seq(self)
    }
}

impl<'de> Visitor<'de> for Records<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of keys")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut records: A) -> Result<(), A::Error> {
        while let Some(record) = records.next_element()? {
            if !(self.0)(Item::Key(record)) {
                return Err(Error::custom("the import has stopped"));
            }
        }
        Ok(())
    }
}
