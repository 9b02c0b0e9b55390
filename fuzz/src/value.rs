//! The CBOR codec of an application's values. No input may cause a panic, and a value that decodes must be stored and
//! read back unchanged, or be rejected.

use holdfast_durable::internal::{decode_value, encode_value};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Stored values are within the limit of nesting, so the decoder has none. A short input cannot overflow the stack.
const INPUT_BYTES_MAX: usize = 1024;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Sample {
    Empty,
    Wide(u128, i128),
    List(Vec<Sample>),
    Map(BTreeMap<(u8, char), Sample>),
    Bytes(Vec<u8>, bytes::Bytes),
    Tagged(Tagged),
    Untagged(Untagged),
    Flat {
        #[serde(default)]
        note: Option<Option<String>>,
        #[serde(flatten)]
        rest: BTreeMap<String, i64>,
    },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Tagged {
    Task {
        #[serde(default, alias = "name")]
        title: String,
    },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Text(String),
    Binary(bytes::Bytes),
}

/// Checks one input.
pub fn check(data: &[u8]) {
    let Some(value) = decode_value::<Sample>(&data[..data.len().min(INPUT_BYTES_MAX)]) else {
        return;
    };
    if let Some(stored) = encode_value(&value) {
        assert_eq!(decode_value(&stored), Some(value));
    }
}

/// The initial corpus, by file name.
#[must_use]
pub fn seeds() -> Vec<(String, Vec<u8>)> {
    let rest = [("a".to_owned(), -1)].into();
    let samples = [
        ("numbers", Sample::List(vec![Sample::Empty, Sample::Wide(u128::MAX, i128::MIN)])),
        ("map", Sample::Map([((1, 'a'), Sample::Bytes(vec![255], "b".into()))].into())),
        ("tagged", Sample::Tagged(Tagged::Task { title: String::new() })),
        ("untagged", Sample::Untagged(Untagged::Binary("text".into()))),
        ("flat", Sample::Flat { note: Some(None), rest }),
    ];
    let encode = |(name, sample): (&str, Sample)| {
        (name.to_owned(), encode_value(&sample).expect("it survives its round trip"))
    };
    samples.map(encode).into()
}
