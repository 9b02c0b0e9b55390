//! Snapshots: equal states produce equal bytes, and only a complete stream that matches its
//! metadata is installed.
#![forbid(unsafe_code)]

use crate::common::*;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{SnapshotSink, SnapshotSource, StateMachine};
use holdfast_consensus::{ClusterId, Index, SnapshotMeta};
use holdfast_fsm::snapshot::Parser;
use holdfast_fsm::{Answer, Command};
use proptest::prelude::*;
use std::assert_matches;

#[test]
fn snapshot_bytes_do_not_depend_on_batching() {
    let all = random_history(11, 300);
    let streams: Vec<_> = [1, 7, 300]
        .into_iter()
        .map(|batch_size| {
            let mut machine = fresh();
            feed(&mut machine, &all, batch_size);
            if batch_size == 7 {
                machine.checkpoint().unwrap();
                machine.reopen().unwrap();
            }
            snapshot(&mut machine)
        })
        .collect();
    assert_eq!(streams[0], streams[1]);
    assert_eq!(streams[0], streams[2]);
    assert!(streams[0].1.len() >= 3, "header, records, footer");
}

#[test]
fn snapshots_include_sessions_and_tombstones() {
    let mut source = fresh();
    apply_one(&mut source, None, &Command::RegisterSession);
    let first = apply_one(&mut source, session(1, 1), &create("a"));
    let stamp = source.view().topic("a").unwrap().value.unwrap().stamp;
    apply_one(&mut source, None, &delete("a", None));
    let (meta, chunks) = snapshot(&mut source);
    let mut target = fresh();
    let sink = restore(&mut target, &meta, &chunks);
    target.adopt(sink).unwrap();
    assert!(target.view().tombstone(&stamp).unwrap().value.is_some());
    assert_eq!(apply_one(&mut target, session(1, 1), &create("a")), first);
    assert!(target.view().topic("a").unwrap().value.is_none(), "nothing was executed");
    let next = apply_one(&mut target, session(1, 2), &create("a"));
    assert_eq!(next, Answer::TopicCreated { incarnation: 5 });
}

#[test]
fn pinned_image_is_isolated_from_later_changes() {
    let all = random_history(12, 100);
    let mut machine = fresh();
    machine.apply(&all.take(60), &mut Vec::new()).unwrap();
    let want = snapshot(&mut machine);
    let (meta, mut image) = machine.pin().unwrap();
    machine.apply(&all, &mut Vec::new()).unwrap();
    assert_eq!(meta.last.index, Index(60));
    let mut chunks = Vec::new();
    while let Some(chunk) = image.next_chunk().unwrap() {
        chunks.push(chunk);
    }
    assert_eq!((meta, chunks), want);
    let (_, mut image) = machine.pin().unwrap();
    machine.reopen().unwrap();
    let mut ended = Ok(());
    while ended.is_ok() {
        match image.next_chunk() {
            Ok(Some(_)) => {}
            // redb may serve the rest from its cache, which is still consistent.
            Ok(None) => break,
            Err(fault) => ended = Err(fault),
        }
    }
    assert_matches!(ended, Ok(()) | Err(StoreFault::Poisoned { .. }));
    assert_eq!(machine.applied().last.index, Index(0), "nothing was checkpointed");
}

#[test]
fn corrupt_or_truncated_snapshot_leaves_live_store_unchanged() {
    let all = random_history(13, 60);
    let mut source = fresh();
    feed(&mut source, &all.take(40), 40);
    let (meta, chunks) = snapshot(&mut source);
    let stream = chunks.concat();
    let mut machine = fresh();
    feed(&mut machine, &all.take(10), 10);
    let before = machine.applied();
    let mut tried = 0;
    let mut attempt = |bytes: &[u8], what: &str| {
        let mut sink = machine.restore(&meta).unwrap();
        let fed = sink.put_chunk(0, bytes);
        let adopted = fed.and_then(|()| machine.adopt(sink));
        assert_matches!(adopted, Err(StoreFault::Snapshot(_)), "{what}: {adopted:?}");
        assert_eq!(machine.applied(), before, "{what}");
        tried += 1;
    };
    for at in (0..stream.len()).step_by(stream.len() / 40) {
        let mut flipped = stream.clone();
        flipped[at] ^= 0x10;
        attempt(&flipped, &format!("flipped {at}"));
        attempt(&stream[..at], &format!("cut at {at}"));
    }
    attempt(&[stream.as_slice(), b"x"].concat(), "one byte too many");
    assert!(tried > 80);
    machine.apply(&all, &mut Vec::new()).unwrap();
    machine.view().verify_digest().unwrap();
}

#[test]
fn snapshot_of_other_cluster_or_newer_build_is_rejected() {
    let mut source = fresh();
    apply_one(&mut source, None, &create("a"));
    let (meta, _) = snapshot(&mut source);
    let mut machine = fresh();
    let other = SnapshotMeta { cluster: ClusterId(9), ..meta.clone() };
    assert_matches!(machine.restore(&other).err(), Some(StoreFault::Snapshot(_)));
    let newer = SnapshotMeta { newest_type: 4000, ..meta };
    let at = Index(1);
    let fault = machine.restore(&newer).err();
    assert_eq!(fault, Some(StoreFault::UnknownType { at, kind: 4000 }));
}

#[test]
fn snapshot_with_mismatched_metadata_is_rejected() {
    let mut source = fresh();
    feed(&mut source, &random_history(14, 20), 20);
    let (meta, chunks) = snapshot(&mut source);
    let m = || meta.clone();
    let wrong = [
        SnapshotMeta { last: holdfast_consensus::LogId::new(1, 21), ..m() },
        SnapshotMeta { time: meta.time + 1, ..m() },
        SnapshotMeta { membership: voters(1), ..m() },
        SnapshotMeta { membership_index: Index(99), ..m() },
        SnapshotMeta { digest: meta.digest ^ 1, ..m() },
        SnapshotMeta { newest_type: 1, ..m() },
    ];
    for label in wrong {
        let mut machine = fresh();
        let mut sink = machine.restore(&label).unwrap();
        let fed = sink.put_chunk(0, &chunks.concat());
        let text = fed.expect_err("rejected").to_string();
        assert!(text.contains("differ"), "{text}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    #[test]
    fn arbitrary_bytes_never_break_the_parser(
        noise in prop::collection::vec(any::<u8>(), 0..400),
        cut in 0usize..400,
    ) {
        let mut parser = Parser::default();
        parser.feed(&noise[..cut.min(noise.len())]);
        let mut result = parser.next_part();
        parser.feed(&noise[cut.min(noise.len())..]);
        while let Ok(Some(_)) = result {
            result = parser.next_part();
        }
        prop_assert!(!parser.is_complete());
    }
}
