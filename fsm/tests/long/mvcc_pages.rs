//! Reads of ranges with many keys or large values.

use crate::common::mvcc_pages::{first, replica};
use crate::common::replica::{Replica, all, delete, put};
use holdfast_consensus::rng::SplitMix64;
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::mvcc::{
    KeyRange, KeyValue, Op, OpResult, Queried, Range, RangeEnd, Room, Select, SortBy, Txn,
};
use holdfast_log::MemDisk;
use std::assert_matches;

fn size(records: &[KeyValue]) -> usize {
    records.iter().map(KeyValue::size).sum()
}

#[test]
fn oversized_range_with_limit_returns_shorter_page() {
    let mut replica = Replica::new();
    let writes = (0..66).map(|n| replica.commit(&put(&format!("{n:02}"), vec![n; 1 << 20], 0)));
    let full = writes.fold(0, u64::max);
    replica.commit(&delete(KeyRange::single("01")));
    let limited = Range { limit: Some(10_000), ..Range::of(all()) };
    let values = |range: &Range, count| {
        let page = replica.range(range);
        assert_eq!((page.more, page.count), (true, count));
        page.records.iter().map(|record| record.value[0]).collect::<Vec<_>>()
    };
    let past = Range { revision: Some(full), ..limited.clone() };
    assert_eq!(values(&past, 66), (0..63).collect::<Vec<_>>());
    let by_value = Range { sort_by: SortBy::Value, descending: true, ..limited.clone() };
    assert_eq!(values(&by_value, 65), (3..66).rev().collect::<Vec<_>>());
    let twice = Txn { success: vec![Op::Range(limited); 2], ..Txn::default() };
    for result in replica.store.view().query(&twice).unwrap().value.unwrap().results {
        assert_matches!(result, OpResult::Range(page) if page.more && page.records.len() == 31);
    }
}

#[test]
fn indexed_range_loads_only_returned_values() {
    const VALUE: usize = 6000;
    let disk = MemDisk::new();
    let mut replica = replica(&disk, 1 << 20);
    let write =
        |replica: &mut Replica, n: u32| replica.commit(&put(&format!("{n:04}"), vec![1; VALUE], 0));
    let past = (0..1000).map(|n| write(&mut replica, n)).fold(0, u64::max);
    let count = Range { select: Select::Count, ..Range::of(all()) };
    assert_eq!(replica.range(&count).count, 1000);
    (500..1100).for_each(|n| _ = write(&mut replica, n));
    replica.store.checkpoint().unwrap();

    let before = disk.counts().store.bytes_read;
    let one = Range { limit: Some(1), ..Range::of(all()) };
    assert_eq!(replica.range(&count).count, 1100);
    assert_eq!(
        replica.range(&Range { select: Select::Keys, ..Range::of(all()) }).records.len(),
        1100
    );
    for (sort_by, descending, key) in
        [(SortBy::Key, false, "0000"), (SortBy::Modified, true, "1099")]
    {
        let page = replica.range(&Range { sort_by, descending, ..one.clone() });
        assert!(page.records[0].key == key && page.records[0].value == vec![1; VALUE]);
    }
    let page = Range { limit: Some(500), ..Range::of(all()) };
    assert_eq!(replica.within(&page, Room::Reserved(1000)), Queried::Needs(500 * (VALUE + 52)));
    let keys = KeyRange { start: "0100".into(), end: RangeEnd::Before("1000".into()) };
    assert_eq!(replica.range(&Range { keys, revision: Some(past), ..one }).count, 900);
    let read = disk.counts().store.bytes_read - before;
    assert!(read < 30 * VALUE as u64, "{read} bytes were read");
}

/// Keys on both sides of the reserved ones.
fn key(rng: &mut SplitMix64) -> String {
    format!("{}{:02}", if rng.chance(500) { 'A' } else { 'a' }, rng.between(0, 100))
}

fn random_range(rng: &mut SplitMix64, revisions: (u64, u64)) -> Range {
    const SORTS: [SortBy; 5] =
        [SortBy::Key, SortBy::Version, SortBy::Created, SortBy::Modified, SortBy::Value];
    let end = if rng.chance(500) { RangeEnd::Unbounded } else { RangeEnd::Before(key(rng).into()) };
    let keys = KeyRange { start: key(rng).into(), end };
    let [revision, modified] = [(); 2].map(|()| rng.between(revisions.0, revisions.1));
    let [sort, select] = [4, 3].map(|last| usize::try_from(rng.between(0, last)).expect("small"));
    Range {
        revision: rng.chance(500).then_some(revision),
        limit: rng.chance(700).then(|| rng.between(1, 30)),
        sort_by: if rng.chance(500) { SortBy::Key } else { SORTS[sort] },
        descending: rng.chance(300),
        select: [Select::Records, Select::Records, Select::Keys, Select::Count][select],
        modified: if rng.chance(200) { modified } else { 0 }..=u64::MAX,
        ..Range::of(keys)
    }
}

/// The smaller cache leaves room for only a part of the keys in the index.
#[test]
fn view_read_matches_read_through_log() {
    for cache_bytes in [8 << 10, 512 << 10] {
        let (mut replica, mut rng) = (replica(&MemDisk::new(), cache_bytes), SplitMix64::new(7));
        let (floor, mut shortened) = (replica.head().floor, 0);
        for _ in 0..1500 {
            let value = rng.next_u64().to_string().repeat(rng.between(0, 30).try_into().unwrap());
            let revision = match rng.between(0, 100) {
                0 => replica.commit(&delete(KeyRange::prefix(key(&mut rng)[..2].to_owned()))),
                1..20 => replica.commit(&delete(KeyRange::single(key(&mut rng)))),
                _ => replica.commit(&put(&key(&mut rng), value, 0)),
            };
            let range = random_range(&mut rng, (floor, revision));
            let expected = replica.logged(&range);
            assert_eq!(replica.range(&range), expected, "{range:?}");
            if range.select != Select::Records {
                continue;
            }
            match replica.within(&range, Room::Reserved(2000)) {
                Queried::Done(result) => assert_eq!(first(result), expected, "{range:?}"),
                Queried::Needs(bytes) => {
                    assert!(bytes.min(size(&expected.records)) > 2000, "{range:?}")
                }
            }
            if let (Some(_), Queried::Done(result)) =
                (range.limit, replica.within(&range, Room::Page(2000)))
            {
                let (page, all) = (first(result), &expected.records);
                let fitting =
                    (0..=all.len()).rfind(|&length| size(&all[..length]) <= 2000).unwrap();
                assert_eq!(page.records, all[..fitting], "{range:?}");
                assert_eq!(page.more, expected.more || fitting < all.len(), "{range:?}");
                shortened += usize::from(fitting < all.len());
            }
        }
        assert!(shortened > 50, "{shortened}");
    }
}
