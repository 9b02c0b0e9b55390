//! Snapshots of large states and of many random histories.

use crate::common::*;
use holdfast_consensus::traits::{SNAPSHOT_CHUNK_MAX, SnapshotSink, StateMachine};
use holdfast_fsm::Command;
use holdfast_fsm::snapshot::{Parser, Part};
use proptest::prelude::*;

#[test]
fn large_snapshot_restores_with_any_chunk_size() {
    let mut source = fresh();
    for n in 0..60u8 {
        let value = vec![n; 65_536].into();
        apply_one(&mut source, None, &Command::KvPut { key: bytes(&format!("k{n:03}")), value });
    }
    let (meta, chunks) = snapshot(&mut source);
    assert!(chunks.len() > 20);
    assert!(chunks.iter().all(|c| c.len() <= SNAPSHOT_CHUNK_MAX));
    let stream = chunks.concat();
    for piece in [777, 100_000] {
        let mut target = fresh();
        let mut sink = target.restore(&meta).unwrap();
        for part in stream.chunks(piece) {
            sink.put_chunk(sink.offset(), part).unwrap();
        }
        assert_eq!(sink.offset(), stream.len() as u64);
        let applied = target.adopt(sink).unwrap();
        assert_eq!((applied.last, applied.digest), (meta.last, meta.digest));
        let value = target.view().kv_get(b"k059").unwrap().value.unwrap().value;
        assert_eq!(value, vec![59u8; 65_536]);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    #[test]
    fn mutated_stream_is_rejected_or_incomplete(at in any::<prop::sample::Index>(), with in 1u8..) {
        let mut source = fresh();
        feed(&mut source, &random_history(15, 40), 40);
        let mut stream = snapshot(&mut source).1.concat();
        let at = at.index(stream.len());
        stream[at] ^= with;
        let mut parser = Parser::default();
        parser.feed(&stream);
        let mut footer = false;
        loop {
            match parser.next_part() {
                Ok(Some(Part::Footer { .. })) => footer = true,
                Ok(Some(_)) => {}
                Ok(None) | Err(_) => break,
            }
        }
        prop_assert!(!footer, "a flipped byte at {} went unnoticed", at);
    }

    #[test]
    fn incremental_digest_matches_recomputation(seed in any::<u64>(), batch_size in 1usize..40) {
        let all = random_history(seed, 150);
        let mut machine = fresh();
        let mut done = 0;
        while done < all.len() {
            done += batch_size;
            machine.apply(&all.take(done), &mut Vec::new()).unwrap();
            machine.view().verify_digest().unwrap();
        }
        let mut other = fresh();
        feed(&mut other, &all, 1 + batch_size / 2);
        prop_assert_eq!(machine.applied().digest, other.applied().digest);
        prop_assert_eq!(machine.header(), other.header());
    }
}
