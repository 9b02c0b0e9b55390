//! Every value reads back equal, or is rejected with its path.

use super::compatibility::hex;
use crate::cbor;
use crate::{encoding, value};
use cbor4ii::core::{Value as Item, dec::Decode, utils::SliceReader};
use holdfast_consensus::rng::SplitMix64;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeMap;
use std::net::IpAddr;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Key {
    x: i64,
    y: Option<char>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Small(u8),
    Large(u64),
    Address { ip: IpAddr },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Tagged {
    Empty,
    Patch { name: Option<Option<String>>, data: Vec<u8> },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "t", content = "c")]
enum Adjacent {
    Pair(f32, ()),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Sample {
    Wide(u128, i128, f64),
    Map(BTreeMap<Key, Sample>),
    List(Vec<Sample>),
    #[serde(skip)]
    Local,
    Deposit(i64),
    Withdraw(i64),
    Json(Option<serde_json::Value>),
    Untagged(Untagged),
    Tagged(Tagged, Adjacent),
    Flat {
        #[serde(flatten)]
        key: Key,
        #[serde(flatten)]
        rest: BTreeMap<String, u64>,
    },
    Sparse {
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        tags: Vec<String>,
        #[serde(default, skip_serializing_if = "is_one")]
        weight: u64,
        #[serde(skip)]
        cache: u8,
    },
}

fn is_one(value: &u64) -> bool {
    *value == 1
}

/// Draws a value, and notes the paths of the parts that no encoding can keep.
fn draw(rng: &mut SplitMix64, depth: u32, lossy: &mut Vec<&str>) -> Sample {
    let (bits, few) = (rng.next_u64() >> rng.between(0, 64), rng.between(0, 3));
    let (signed, wide) =
        (bits.cast_signed() ^ -(few.cast_signed() & 1), u128::from(bits) << (32 * few));
    let key = |x| Key { x, y: (few > 0).then_some('\u{e9}') };
    let sample = match rng.between(0, if depth < 3 { 20 } else { 13 }) {
        0 => Sample::Wide(wide, !wide.cast_signed(), f64::from_bits(rng.next_u64() & !(1 << 52))),
        1 if few == 0 => Sample::Local,
        1 | 2 => Sample::Deposit(signed),
        3 => Sample::Json(Some(if few == 0 {
            json!(null)
        } else {
            json!({ "a": [signed, 0.1, null], "": {} })
        })),
        4 => Sample::Untagged(Untagged::Large(bits)),
        5 => Sample::Untagged(Untagged::Address { ip: wide.to_be_bytes().into() }),
        6 => Sample::Tagged(Tagged::Empty, Adjacent::Pair(f32::INFINITY, ())),
        7 | 8 => {
            let name = (few > 0).then(|| (few > 1).then(|| bits.to_string()));
            Sample::Tagged(
                Tagged::Patch { name, data: bits.to_le_bytes().into() },
                Adjacent::Pair(0.1, ()),
            )
        }
        9 | 10 => Sample::Flat {
            key: key(signed),
            rest: (0..few).map(|n| (n.to_string(), bits)).collect(),
        },
        11 | 12 => Sample::Sparse {
            tags: (0..few).map(|n| n.to_string()).collect(),
            weight: bits % 5,
            cache: 0,
        },
        13..17 => Sample::List((0..2 * few).map(|_| draw(rng, depth + 1, lossy)).collect()),
        _ => Sample::Map(
            (0..few.cast_signed()).map(|x| (key(x), draw(rng, depth + 1, lossy))).collect(),
        ),
    };
    lossy.extend(match sample {
        Sample::Local => Some("Sample::Local"),
        Sample::Untagged(Untagged::Large(..256)) => Some("Untagged`"),
        Sample::Sparse { weight: 1, .. } => Some("Sparse.weight`"),
        _ => None,
    });
    sample
}

#[test]
fn a_value_reads_back_equal_or_is_rejected_with_its_path() {
    let [mut named, mut positional, mut rejected] = [0; 3];
    for seed in 0..3000 {
        let mut lossy = Vec::new();
        let sample = draw(&mut SplitMix64::new(seed), 0, &mut lossy);
        match value::encode(&sample, seed % 2 == 0) {
            Ok(bytes) => {
                assert_eq!(
                    (&value::decode::<Sample>(&bytes).unwrap(), bytes[0]),
                    (&sample, value::NAMED),
                    "seed {seed}"
                );
                Item::decode(&mut SliceReader::new(&bytes[1..])).expect("another library reads it");
                let item = cbor::encode(&sample).unwrap().bytes;
                assert!(
                    (1..item.len())
                        .step_by(7)
                        .all(|len| cbor::decode::<Sample>(&item[..len]).is_err())
                );
                named += 1;
            }
            Err(error) => {
                assert!(
                    lossy.iter().any(|path| error.to_string().contains(path)),
                    "seed {seed}: {error} in {sample:?}"
                );
                rejected += 1;
            }
        }
        if let Ok(bytes) = value::encode_positional(&sample) {
            assert_eq!(encoding::decode("sample", &bytes), Ok(sample), "seed {seed}");
            positional += 1;
        }
    }
    assert!(
        named > 2000 && positional > 300 && rejected > 200,
        "{named}, {positional}, {rejected}"
    );
}

#[test]
fn the_positional_encoding_names_a_variant_that_it_would_misread() {
    let error = value::encode_positional(&Sample::List(vec![Sample::Deposit(100)])).unwrap_err();
    assert_eq!(error.to_string(), r#"at `List.0`: "Deposit" reads back as "Withdraw""#);
}

#[test]
fn untagged_commands_with_equal_fields_are_rejected() {
    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Command {
        Withdraw { amount: u64 },
        Deposit { amount: u64 },
    }
    assert!(value::encode(&Command::Withdraw { amount: 1 }, false).is_ok());
    assert!(value::encode(&Command::Deposit { amount: 1 }, false).is_err());
}

#[test]
fn a_type_that_works_only_by_position_keeps_working_but_cannot_change() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Asymmetric<T> {
        #[serde(rename(serialize = "out"))]
        field: T,
    }
    let bytes = value::encode(&Asymmetric { field: 1001_u64 }, false).unwrap();
    assert_eq!(value::decode::<Asymmetric<u64>>(&bytes).unwrap().field, 1001);
    assert!(value::decode::<Asymmetric<i64>>(&bytes).is_err());
}

#[test]
fn a_type_that_relies_on_the_habits_of_json_survives() {
    fn present<'de, D: serde::Deserializer<'de>>(input: D) -> Result<Option<Option<u8>>, D::Error> {
        Option::deserialize(input).map(Some)
    }
    fn as_number<S: serde::Serializer>(
        map: &BTreeMap<String, u8>,
        output: S,
    ) -> Result<S::Ok, S::Error> {
        output.collect_map(map.iter().map(|(key, value)| (key.parse::<u8>().unwrap(), value)))
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Habit {
        Text(String),
        Binary(bytes::Bytes),
        Keys {
            #[serde(serialize_with = "as_number")]
            keys: BTreeMap<String, u8>,
        },
        Patch {
            #[serde(
                default,
                deserialize_with = "present",
                skip_serializing_if = "Option::is_none"
            )]
            note: Option<Option<u8>>,
        },
    }
    for (habit, encoding) in [
        (Habit::Binary("text".into()), value::NAMED),
        (Habit::Patch { note: Some(None) }, value::NAMED),
        (Habit::Keys { keys: [("7".to_owned(), 1)].into() }, value::JSON),
    ] {
        let bytes = value::encode(&habit, false).unwrap();
        assert_eq!((bytes[0], value::decode::<Habit>(&bytes).unwrap()), (encoding, habit));
    }
}

#[test]
fn nesting_has_a_limit_that_fits_the_stack_of_a_thread() {
    #[derive(PartialEq, Serialize, Deserialize)]
    struct Revision {
        previous: Option<Box<Revision>>,
    }
    let chain = |length| {
        let link = |previous, _| Some(Box::new(Revision { previous }));
        (0..length).fold(None, link)
    };
    let longest = chain(cbor::DEPTH_MAX - 1);
    let bytes = value::encode(&longest, true).unwrap();
    assert!(value::decode::<Option<Box<Revision>>>(&bytes).unwrap() == longest);
    let error = value::encode(&chain(5000), false).unwrap_err().to_string();
    assert!(error.contains("more than 512 levels deep") && error.len() < 500, "{error}");
    assert_eq!(crate::hash::named_hash(&chain(5000)), 0);
}

#[test]
fn golden_value() {
    let patch = Tagged::Patch { name: Some(None), data: vec![255] };
    let value = (patch, BTreeMap::from([(-500, f32::NAN)]), 1_u128 << 64);
    let expected = concat!(
        "049fbf",                               // named, a tuple, a struct
        "646b696e64d827655061746368",           // kind: Patch
        "646e616d65d87af6",                     // name: Some(None)
        "6464617461d84041ffff",                 // data: [255]
        "a13901f3fa7fc00000",                   // {-500: NaN}
        "c25000000000000000010000000000000000", // 2^64
        "ff",
    );
    assert_eq!(hex(&value::encode(&value, false).unwrap()), expected);
    assert_eq!(crate::hash::named_hash(&value), 3_768_867_144_043_924_005);
}
