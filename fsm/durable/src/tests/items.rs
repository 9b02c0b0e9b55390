//! Single CBOR items, hashes and schemas, at the limits of their forms.

use super::compatibility::hex;
use crate::cbor::{self, Error, inspect};
use crate::fields::{by_path, show};
use crate::hash::{named_hash, named_hash_without, state_hash};
use bytes::Bytes;
use serde::Serialize;
use serde_json::json;
use std::collections::BTreeMap;

fn encoded(value: impl Serialize) -> Vec<u8> {
    cbor::encode(&value).unwrap().bytes
}

#[test]
fn an_integer_has_the_shortest_head() {
    for (value, expected) in [
        (0_i128, "00"),
        (23, "17"),
        (24, "1818"),
        (0xff, "18ff"),
        (0x100, "190100"),
        (0xffff, "19ffff"),
        (0x1_0000, "1a00010000"),
        (0xffff_ffff, "1affffffff"),
        (0x1_0000_0000, "1b0000000100000000"),
        (1 << 64, "c25000000000000000010000000000000000"),
        (-1, "20"),
        (-(1 << 64), "3bffffffffffffffff"),
        (-(1 << 64) - 1, "c35000000000000000010000000000000000"),
    ] {
        let bytes = encoded(value);
        assert_eq!(hex(&bytes), expected);
        assert_eq!(cbor::decode::<i128>(&bytes).unwrap(), (value, &[][..]));
    }
}

#[test]
fn a_float_takes_only_a_number_that_it_holds_exactly() {
    for (bytes, fits_32, fits_64) in [
        (encoded((1 << 24) - 1), true, true),
        (encoded((1 << 24) + 1), false, true),
        (encoded(-(1 << 24) - 1), false, true),
        (encoded(-(1 << 24) - 2), true, true),
        (encoded((1_u64 << 53) + 1), false, false),
        (encoded(1_u64 << 63), true, true),
        (encoded(0.1_f32), true, true),
        (encoded(0.5_f64), true, true),
        (encoded(0.1_f64), false, true),
        (encoded(-f64::NAN), true, true),
    ] {
        let fits = (cbor::decode::<f32>(&bytes).is_ok(), cbor::decode::<f64>(&bytes).is_ok());
        assert_eq!(fits, (fits_32, fits_64), "{}", hex(&bytes));
    }
}

#[test]
fn each_kind_of_item_has_an_empty_form() {
    for (empty, filled) in [
        (encoded(0), encoded(1)),
        (encoded(0), encoded(-1)),
        (encoded(false), encoded(true)),
        (encoded(0.0_f32), encoded(1.0_f32)),
        (encoded(0.0), encoded(1.0)),
        (encoded(None::<()>), encoded(Some(()))),
        (encoded(""), encoded("a")),
        (encoded(Bytes::new()), encoded(Bytes::from("a"))),
        (encoded(Vec::<u8>::new()), encoded(vec![0_u8])),
        (encoded(json!([])), encoded(json!([0]))),
        (encoded(json!({})), encoded(json!({ "a": 0 }))),
    ] {
        assert!(inspect::is_empty(&empty) && !inspect::is_empty(&filled), "{}", hex(&filled));
    }
}

#[test]
fn a_difference_is_named_with_its_path() {
    for (original, copy, expected) in [
        (json!({ "a": [1, 2] }), json!({ "a": [1, 3] }), r#"at `a.1`: "2" reads back as "3""#),
        (json!({ "a": 1 }), json!({ "b": 1 }), r#""a" reads back as "b""#),
        (json!([1, 1]), json!([1]), "at `1`: it is lost"),
        (json!([1]), json!([1, 2]), "at `1`: it reads back with another value"),
        (json!(true), json!(false), "it reads back as another value or variant"),
    ] {
        let difference = inspect::difference(&encoded(original), &encoded(copy));
        assert_eq!(difference.to_string(), expected);
    }
    for (steps, is_shortened) in [(24, false), (25, true)] {
        let error = (0..steps).fold(Error::new("why"), Error::within).to_string();
        assert_eq!(error.contains("...`"), is_shortened, "{error}");
    }
    let error = cbor::decode::<Vec<u16>>(&encoded(json!([1, 2, "a"]))).unwrap_err().to_string();
    assert!(error.starts_with("at `2`"), "{error}");
}

#[derive(Serialize)]
enum Shape {
    Point,
    Line(u8, Option<u8>),
    Square { side: u8, label: &'static str },
}

#[test]
fn a_selection_keeps_only_the_elements_that_overlap_a_range() {
    // The four numbers are at the offsets 2 to 5.
    let bytes = encoded((vec![1, 2, 3, 4], "text"));
    for (ranges, kept) in [
        (vec![], vec![]),
        (vec![(3, 4)], vec![2]),
        (vec![(5, 6), (2, 4), (2, 3)], vec![1, 2, 4]),
        (vec![(0, 2), (6, 9)], vec![]),
    ] {
        let ranges = ranges.into_iter().map(|(start, end)| start..end).collect();
        assert_eq!(inspect::select(&bytes, ranges).unwrap(), encoded((kept, "text")));
    }
}

#[test]
fn the_occurrences_of_a_field_share_its_path() {
    let square = |side| Shape::Square { side, label: "a" };
    let bytes = encoded((vec![square(1), square(2)], BTreeMap::from([(1, Shape::Point)])));
    let describe = |(path, field): (Vec<_>, crate::fields::Occurrences)| {
        format!("{} {} {}", show(&path), field.are_identical, field.are_alone)
    };
    assert_eq!(
        Vec::from_iter(by_path(&bytes).unwrap().into_iter().map(describe)),
        [
            "0.Square false true",
            "0.Square.label true false",
            "0.Square.side false false",
            "1.Point true true"
        ]
    );
}

/// Members of different releases compare these hashes.
#[test]
fn golden_hashes() {
    let square = Shape::Square { side: 0, label: "a" };
    let value = (Shape::Point, Shape::Line(1, None), &square, -1_i128, f64::NAN, json!({ "a": 1 }));
    let hashes = [state_hash(&value), named_hash(&value), inspect::hash(&encoded(&value)).unwrap()];
    assert_eq!(hashes, [0x4c49_330b_3891_2d68, 0xefa6_cca1_26ba_088f, 0x648_a128_4f0f_3e61]);
    assert_eq!(named_hash_without(&square, &["side"]), named_hash(&square), "zero does not count");
    assert_ne!(named_hash_without(&square, &["label"]), named_hash(&square));
}
