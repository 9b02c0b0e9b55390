//! The wire format of log repair: golden encodings, bounds checks before any allocation, and round
//! trips.
#![forbid(unsafe_code)]

use crate::common::hex;
use bytes::Bytes;
use holdfast_consensus::message::{Message, REPAIR_WANTS_MAX};
use holdfast_consensus::wire::{self, FrameError};
use holdfast_consensus::{
    Body, CorruptEntry, Entry, Identity, Index, LogId, MemberId, Membership, Term,
};
use proptest::prelude::*;
use std::assert_matches;

fn corrupt(index: u64, term: Option<u64>) -> CorruptEntry {
    let known = term.map(|term| Identity { term: Term(term), crc: 0xc0de });
    CorruptEntry { index: Index(index), known }
}

fn entry(term: u64, index: u64, body: Body) -> Entry {
    Entry { id: LogId::new(term, index), time: 8, body }
}

fn command(index: u64) -> Entry {
    entry(2, index, Body::Command(Bytes::from_static(b"\x01\x00topic")))
}

#[test]
fn repair_messages_match_golden_bytes() {
    let voters = Membership::of_voters([(MemberId(1), "n1".into())]);
    let all = [
        (
            Message::Repair { ask: 7, wants: vec![corrupt(5, Some(2)), corrupt(9, None)] },
            "320000000e0000000700000000000000020000000000000005000000000000000102000000000000\
00dec00000090000000000000000",
        ),
        (
            Message::RepairReply {
                ask: 7,
                entries: vec![
                    command(5),
                    entry(2, 9, Body::Blank),
                    entry(3, 11, Body::Membership(voters.into())),
                ],
            },
            "a60000000f0000000700000000000000030000000000000002000000000000000500000000000000\
08000000000000000100000007000000020000000000000009000000000000000800000000000000\
0000000003000000000000000b000000000000000800000000000000020000000100000000000000\
01000000000000000000000000000000000000000000000001000000000000000100000000000000\
02000000000000006e310100746f706963",
        ),
        (
            Message::RepairReply { ask: 7, entries: vec![] },
            "140000000f00000007000000000000000000000000000000",
        ),
        (Message::Replicated { through: Index(9) }, "0c000000100000000900000000000000"),
    ];
    for (message, golden) in all {
        let body = wire::encode_message(&message).expect("a small message");
        assert_eq!(hex(&body), golden, "{message:?}");
        assert_eq!(wire::decode_message(&body), Ok(message));
    }
}

/// Encodes a message and overwrites the list length at offset `at` with `count`.
fn with_list_length(message: &Message, at: usize, count: u64) -> Bytes {
    let mut bytes = wire::encode_message(message).expect("a small message").to_vec();
    bytes[at..at + 8].copy_from_slice(&count.to_le_bytes());
    bytes.into()
}

#[test]
fn invalid_repair_lists_are_rejected() {
    let limit = REPAIR_WANTS_MAX as u64;
    let wants = |count: u64| (1..=count).map(|index| corrupt(index, None)).collect();
    let commands = |count: u64| (1..=count).map(command).collect();
    let fits = [
        Message::Repair { ask: 1, wants: wants(limit) },
        Message::RepairReply { ask: 1, entries: commands(limit) },
    ];
    for message in fits {
        let body = wire::encode_message(&message).expect("the bound itself is allowed");
        assert_eq!(wire::decode_message(&body), Ok(message));
    }
    let over = [
        Message::Repair { ask: 1, wants: wants(limit + 1) },
        Message::Repair { ask: 1, wants: vec![] },
        Message::Repair { ask: 1, wants: vec![corrupt(4, None), corrupt(4, None)] },
        Message::RepairReply { ask: 1, entries: commands(limit + 1) },
        Message::RepairReply { ask: 1, entries: vec![command(4), command(3)] },
        Message::RepairReply { ask: 1, entries: vec![entry(3, 4, Body::Blank), command(5)] },
    ];
    for message in over {
        let rejected = wire::encode_message(&message);
        assert_matches!(rejected, Err(FrameError::Malformed(_)), "{message:?}: {rejected:?}");
    }
    // The list length follows the head length (4 bytes), the variant (4) and the request id (8).
    for count in [limit + 1, u64::MAX] {
        for message in [
            Message::Repair { ask: 1, wants: wants(3) },
            Message::RepairReply { ask: 1, entries: commands(3) },
        ] {
            let decoded = wire::decode_message(&with_list_length(&message, 16, count));
            assert_matches!(decoded, Err(FrameError::Codec(_)));
        }
    }
}

fn any_entries() -> impl Strategy<Value = Vec<Entry>> {
    let body = prop_oneof![
        Just(Body::Blank),
        proptest::collection::vec(any::<u8>(), 0..40).prop_map(|b| Body::Command(b.into())),
    ];
    proptest::collection::vec((1u64..5, 0u64..3, any::<u64>(), body), 0..6).prop_map(|steps| {
        let mut id = LogId::new(1, 0);
        let entry = |(index, term, time, body): (u64, u64, u64, Body)| {
            id = LogId::new(id.term.0 + term, id.index.0 + index);
            Entry { id, time, body }
        };
        steps.into_iter().map(entry).collect()
    })
}

fn any_wants() -> impl Strategy<Value = Vec<CorruptEntry>> {
    let known = proptest::option::of((any::<u64>(), any::<u32>()));
    proptest::collection::btree_map(any::<u64>(), known, 1..8).prop_map(|wants| {
        let corrupt = |(index, known): (u64, Option<(u64, u32)>)| CorruptEntry {
            index: Index(index),
            known: known.map(|(term, crc)| Identity { term: Term(term), crc }),
        };
        wants.into_iter().map(corrupt).collect()
    })
}

proptest! {
    #[test]
    fn repair_messages_round_trip(
        ask in any::<u64>(), wants in any_wants(), entries in any_entries()
    ) {
        for message in [Message::Repair { ask, wants }, Message::RepairReply { ask, entries }] {
            let body = wire::encode_message(&message).expect("small messages encode");
            prop_assert_eq!(wire::decode_message(&body), Ok(message));
        }
    }

    #[test]
    fn corrupt_message_round_trips_or_is_rejected(
        entries in any_entries(), at in any::<prop::sample::Index>(), byte in any::<u8>()
    ) {
        let message = Message::RepairReply { ask: 1, entries };
        let mut bytes = wire::encode_message(&message).expect("small messages encode").to_vec();
        let at = at.index(bytes.len());
        bytes[at] = byte;
        let body = Bytes::from(bytes);
        if let Ok(message) = wire::decode_message(&body) {
            prop_assert_eq!(wire::encode_message(&message), Ok(body));
        }
    }
}
