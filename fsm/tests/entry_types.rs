//! What holds for every entry type.

use crate::common::*;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Body, Index};
use holdfast_fsm::command::{Envelope, kind};
use holdfast_fsm::streams::DELETED_PREFIX;
use holdfast_fsm::topics::{DeleteUnaltered, TopicCommand};
use holdfast_fsm::transaction::{Operation, Transaction};
use holdfast_fsm::{Command, Metastore};
use holdfast_log::MemDisk;

/// The frozen response to an undecodable payload.
fn undecodable(kind: u16) -> Vec<u8> {
    let done = |variant| vec![0, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, variant, 0, 0, 0];
    match kind {
        ..=1012 | 1021 | 1026 => vec![6, 0, 0, 0],
        1013 => done(6),
        1014 => done(2),
        1015 | 1019 => vec![1, 0, 0, 0],
        1016..=1018 | 1020 | 1022 | 1024 | 1025 | 1028 => done(9),
        1023 | 1027 => vec![0; 8],
        _ => panic!("add the response of type {kind}"),
    }
}

#[test]
fn undecodable_payload_gets_the_response_of_its_type_and_is_idle() {
    let mut machine = fresh();
    for (index, kind) in (1..).zip(kind::all()) {
        let command = [&kind.to_le_bytes()[..], &[0, 0xff]].concat();
        let entries = run(vec![entry(index, Body::Command(command.into()))]);
        let mut replies = Vec::new();
        machine.apply(&entries, &mut replies).unwrap();
        let index = Index(index);
        assert_eq!(replies, [(index, undecodable(kind).into())], "type {kind}");
        assert_eq!(machine.view().idle(index, index).unwrap(), Some(vec![index]), "type {kind}");
    }
    assert_eq!(machine.counts().total(), 0);
}

#[test]
fn newest_type_is_the_last_that_decodes() {
    assert_eq!(kind::all().last(), Some(kind::NEWEST));
}

#[test]
fn leader_judges_the_write_of_a_key_without_decoding_it() {
    let view = fresh().view();
    let swap = Command::KvCas { key: bytes("k"), expected: None, value: bytes("v") };
    for command in [put("k", "v"), swap, Command::KvDelete { key: bytes("k") }] {
        let encoded = command.encode(None).unwrap();
        let expected = Envelope::open(&encoded).unwrap().decode().unwrap().frees();
        let allocations = allocation_counter::measure(|| {
            assert_eq!(Metastore::<MemDisk>::frees_in(&view, &encoded), expected, "{command:?}");
        });
        assert_eq!(allocations.count_total, 0, "{command:?}");
    }
}

#[test]
fn full_disk_accepts_every_entry_that_a_deletion_needs() {
    let view = fresh().view();
    let frees = |command| Metastore::<MemDisk>::frees_in(&view, &command);
    let put = |key: String| {
        let then = vec![Operation::Put { key: key.into(), value: bytes("1"), ttl_ms: None }];
        Transaction { then, ..Transaction::default() }.encode(None, 1).unwrap()
    };
    assert!(frees(put(format!("{DELETED_PREFIX}orders"))));
    assert!(!frees(put("orders".to_owned())));
    let delete = DeleteUnaltered { name: "orders".to_owned(), incarnation: 1, version: 1 };
    assert!(frees(TopicCommand::Delete(delete).encode(None, 1).unwrap()));
}
