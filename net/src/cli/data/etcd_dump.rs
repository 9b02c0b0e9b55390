//! Reads the output of `etcdctl get -w json` one key at a time.

use base64ct::{Base64, Encoding};
use holdfast_env::text::decode_stream;
use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use std::fmt;
use std::io::{BufReader, Read};

pub(super) enum Item {
    /// The revision of a response, which etcd writes before the keys.
    Revision(u64),
    Key(Record),
}

/// The revision in the header of a response.
pub(super) fn revision(header: &Value) -> Option<u64> {
    header["revision"].as_u64().or_else(|| header["revision"].as_str()?.parse().ok())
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

/// etcd's JSON gateway writes numbers as strings, and tools such as `jq` may round them to floats.
fn is_not_zero<'de, D: Deserializer<'de>>(from: D) -> Result<bool, D::Error> {
    let value = Value::deserialize(from)?;
    let number = value.as_f64().or_else(|| value.as_str()?.parse().ok());
    number.map(|id| id != 0.0).ok_or_else(|| Error::custom("a lease is not a number"))
}

/// Passes each item to `visit`, until that returns false. The input may hold several responses, such as the pages of a
/// large range. It is an error if the last one says that more keys follow.
pub(super) fn read(
    input: impl Read,
    mut visit: impl FnMut(Item) -> bool,
) -> Result<(), serde_json::Error> {
    // Keys and values are Base64, so a replaced character is an error.
    let input = BufReader::new(decode_stream(input));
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
        let (mut more, mut has_keys, mut others) = (false, false, Vec::new());
        while let Some(field) = map.next_key::<String>()? {
            match field.as_str() {
                "kvs" => {
                    map.next_value_seed(Records(self.0))?;
                    has_keys = true;
                }
                "header" => {
                    if revision(&map.next_value()?).is_some_and(|it| !(self.0)(Item::Revision(it)))
                    {
                        return Err(Error::custom("the import has stopped"));
                    }
                    others.push(field);
                }
                "more" => more = map.next_value()?,
                _ => {
                    map.next_value::<IgnoredAny>()?;
                    others.push(field);
                }
            }
        }
        // The response for an empty range has only a header.
        if has_keys || others == ["header"] { Ok(more) } else { Err(Error::missing_field("kvs")) }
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
