//! The queue against an ordered map, across checkpoints, old readers and power losses.

use super::{Id, PREFIX, key_of};
use crate::header::{HEADER_KEY, Header};
use crate::mvcc::layout::{Change, ChangeId};
use crate::reader::{Flow, Reader};
use crate::records::TableId;
use crate::rows::{Rows, measure};
use crate::storage::compaction::StoreCopy;
use crate::storage::draft::Draft;
use crate::storage::overlay::Order;
use crate::store::{Store, StoreOptions};
use holdfast_consensus::ClusterId;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::rng::SplitMix64;
use holdfast_log::MemDisk;
use holdfast_log::disk::Disk;
use holdfast_log::mem_disk::RandomLoss;
use std::assert_matches;
use std::collections::{BTreeMap, VecDeque};

const PATH: &str = "store.redb";
const OPTIONS: StoreOptions = StoreOptions::small(ClusterId(1), 1);

#[derive(Clone, Default)]
struct Model {
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
    changes: VecDeque<ChangeId>,
    revision: u64,
}

fn create(disk: &MemDisk) -> Store {
    let header = Header { cluster: OPTIONS.cluster, epoch: OPTIONS.epoch, ..Header::default() };
    let store = Store::create(disk, PATH, &OPTIONS, &header, 0).unwrap();
    disk.sync_dir("").unwrap();
    store
}

fn change_of(value: &[u8]) -> Change<'_> {
    Change { time: 1, key: b"k", before: None, after: Some(value), deletion: None }
}

impl Model {
    /// Adds a change, to the map if `is_old`, as releases before 0.2.0 did.
    fn append(&mut self, rows: &mut Rows<'_>, length: usize, is_old: bool) {
        self.revision += 2;
        let id = ChangeId { revision: self.revision, position: u32::MAX };
        let value = vec![self.revision.to_le_bytes()[0]; length];
        let mut row = Vec::new();
        change_of(&value).encode(&mut row);
        match is_old {
            true => rows.put_internal(&id.key(), &row).unwrap(),
            false => rows.append_change(id, &change_of(&value)).unwrap(),
        }
        self.rows.insert(id.key().to_vec(), row);
        self.changes.push_back(id);
    }

    fn trim(&mut self, rows: &mut Rows<'_>) {
        let Some(id) = self.changes.pop_front() else { return };
        let row = self.rows.remove(&id.key()[..]).unwrap();
        rows.remove_change(id, measure(TableId::Kv, &id.key(), &row)).unwrap();
    }

    /// A key before, among or after the changes.
    fn key(&self, rng: &mut SplitMix64) -> Vec<u8> {
        let first = self.changes.front().map_or(0, |id| id.revision);
        let revision = rng.between(first.saturating_sub(4), self.revision + 4);
        let key = ChangeId { revision, position: u32::MAX }.key();
        match rng.between(0, 8) {
            0 => key[..PREFIX.len() - 3].to_vec(),
            1 => key[..PREFIX.len() + 8].to_vec(),
            2 => [&key[..], &[0]].concat(),
            3 => vec![TableId::Kv as u8, b'z'],
            _ => key.to_vec(),
        }
    }

    fn step(&mut self, rows: &mut Rows<'_>, rng: &mut SplitMix64, is_old: bool) {
        let size = [40, 40, 700, 700, 6000, 40_000][usize::try_from(rng.between(0, 6)).unwrap()];
        match rng.between(0, 20) {
            0 => (0..rng.between(0, 26)).for_each(|_| self.trim(rows)),
            1 => {
                let key = self.key(rng);
                if super::id_of(&key).is_none() {
                    rows.put_raw(TableId::Kv, &key, b"other").unwrap();
                    self.rows.insert(key, b"other".to_vec());
                }
            }
            _ => self.append(rows, 1 + usize::try_from(rng.between(0, size)).unwrap(), is_old),
        }
    }

    fn check(&self, reader: &Reader, newer: &Draft, rng: &mut SplitMix64) {
        let from = self.key(rng);
        let found = reader.with_newer(newer, &from, <[u8]>::to_vec).unwrap();
        assert_eq!(found.as_ref(), self.rows.get(&from));
        let end = self.key(rng).max(from.clone());
        let limit = usize::try_from(rng.between(1, 60)).unwrap();
        let mut expected = self.rows.range(from.clone()..end.clone()).take(limit);
        let mut visited = 0;
        let visit = |key: &[u8], value: &[u8]| {
            assert_eq!(
                expected.next().map(|(key, value)| (&key[..], &value[..])),
                Some((key, value))
            );
            visited += 1;
            Ok(if visited < limit { Flow::Continue } else { Flow::Stop })
        };
        reader.scan(newer, (&from, Some(&end)), Order::Ascending, visit).unwrap();
        assert_eq!(expected.next(), None);
    }

    /// Returns the keys that have changed.
    fn transact(&mut self, store: &Store, rng: &mut SplitMix64, is_old: bool) -> Vec<Vec<u8>> {
        let transaction = |rows: &mut Rows<'_>, _: &mut Header| {
            rows.history.head.rows = self.changes.len() as u64;
            rows.journal = Some(Vec::new());
            for _ in 0..rng.between(1, 12) {
                self.step(rows, rng, is_old);
            }
            self.check(rows.source().reader, rows.source().newer, rng);
            Ok(rows.journal.take().unwrap())
        };
        store.change(transaction).unwrap().0
    }

    /// Returns the store after a power loss, which must have exactly these rows.
    fn reopen(&self, disk: &MemDisk) -> Store {
        let (store, _) = Store::open(disk, PATH, &OPTIONS, None, None, &mut false).unwrap();
        let reader = store.read();
        reader.verify().unwrap();
        assert_eq!(reader.header.counts.total(), self.rows.len() as u64);
        let bytes: usize = self.rows.iter().map(|(key, value)| key.len() + value.len()).sum();
        assert_eq!(reader.bytes, bytes as u64);
        store
    }
}

#[test]
fn a_store_matches_an_ordered_map_before_and_after_its_upgrade() {
    for seed in 0..4 {
        let mut rng = SplitMix64::new(seed);
        let mut disk = MemDisk::new();
        let mut store = create(&disk);
        let mut model = Model::default();
        for _ in 0..6 {
            model.transact(&store, &mut rng, true);
        }
        store.save_with(|_| Ok(())).unwrap();
        let mut frozen = model.clone();
        let mut durable = model.clone();
        let mut older = (store.read(), model.clone());
        for _ in 0..200 {
            match rng.between(0, 16) {
                0 | 1 if !store.is_checkpointing() => {
                    store.freeze();
                    frozen = model.clone();
                }
                2 if !store.is_checkpointing() => store.shrink().unwrap(),
                3 => older = (store.read(), model.clone()),
                4 if rng.chance(300) => {
                    disk = disk.crash(&mut RandomLoss::new(seed));
                    store = durable.reopen(&disk);
                    model = durable.clone();
                    older = (store.read(), model.clone());
                }
                5..10 if store.is_checkpointing() => {
                    for _ in 0..rng.between(1, 8) {
                        store.step().unwrap();
                    }
                    if !store.is_checkpointing() {
                        durable = frozen.clone();
                    }
                }
                _ => drop(model.transact(&store, &mut rng, false)),
            }
            model.check(&store.read(), Draft::EMPTY, &mut rng);
            older.1.check(&older.0, Draft::EMPTY, &mut rng);
        }
        assert!(
            durable.changes.front().is_some_and(|id| id.revision > 200),
            "seed {seed} has trimmed"
        );
    }
}

#[test]
fn a_compaction_follows_appends_and_trims_on_both_sides_of_its_cursor() {
    for seed in 0..6 {
        let mut rng = SplitMix64::new(seed);
        let live = create(&MemDisk::new());
        let mut model = Model::default();
        for round in 0..12 {
            model.transact(&live, &mut rng, round < 8);
        }
        // The copy takes several slices for these, after it has passed the queue.
        for key in 0..40 {
            let key = vec![TableId::Kv as u8, b'x', key];
            live.change(|rows, _| rows.put_raw(TableId::Kv, &key, &[0; 9000])).unwrap();
            model.rows.insert(key, vec![0; 9000]);
        }
        let disk = MemDisk::new();
        let mut copy = StoreCopy::new(create(&disk));
        loop {
            let slice = copy.read(&live, 30_000).unwrap();
            if copy.write(&slice).unwrap() {
                break;
            }
            copy.record_changes(model.transact(&live, &mut rng, false));
        }
        drop(copy);
        let store = model.reopen(&disk);
        let compact = store.read();
        assert_eq!(compact.queue.rows, model.changes.len() as u64);
        (0..50).for_each(|_| model.check(&compact, Draft::EMPTY, &mut rng));
    }
}

#[test]
fn chunks_fill_their_pages_and_are_deleted_after_a_trim() {
    let store = create(&MemDisk::new());
    let mut model = Model::default();
    for _ in 0..1000 {
        let append = |rows: &mut Rows<'_>, _: &mut Header| {
            model.append(rows, 500, false);
            Ok(())
        };
        store.change(append).unwrap();
    }
    store.save_with(|_| Ok(())).unwrap();
    let density = store.read().base.chunks.as_ref().unwrap().density().unwrap();
    assert!(density.bytes > 500_000 && density.pages < density.bytes / 16 * 17, "{density:?}");

    let trim_all = |rows: &mut Rows<'_>, _: &mut Header| {
        rows.history.head.rows = 1000;
        (0..1000).for_each(|_| model.trim(rows));
        Ok(())
    };
    store.change(trim_all).unwrap();
    store.freeze();
    while store.step().unwrap() {}
    assert!(store.read().base.chunks.is_none());
}

#[test]
fn only_a_store_with_chunks_has_the_new_version() {
    let store = create(&MemDisk::new());
    let version = || {
        store.save_with(|_| Ok(())).unwrap();
        store.read().base.get(&HEADER_KEY, |header| header[4]).unwrap()
    };
    // A restore of a client's key that looks like a change. Its row starts with the index of its entry.
    let key = key_of(Id::from(7u8));
    store.change(|rows, _| rows.add(TableId::Kv, &key, &[1; 16])).unwrap();
    assert_eq!(version(), Some(2));
    assert!(store.change(|rows, _| rows.remove_raw(TableId::Kv, &key)).unwrap().0);
    store.change(|rows, _| rows.add(TableId::Kv, &key, &[0; 16])).unwrap();
    assert_eq!(version(), Some(3));
}

#[test]
fn a_change_out_of_order_is_a_fault() {
    let store = create(&MemDisk::new());
    let id = ChangeId { revision: 9, position: 0 };
    let append = || store.change(|rows, _| rows.append_change(id, &change_of(b"v")));
    append().unwrap();
    assert_matches!(append(), Err(StoreFault::Untrusted(_)));
    let client_key = ChangeId { revision: 10, position: 0 }.key();
    let restored = store.change(|rows, _| rows.add(TableId::Kv, &client_key, &[1; 16]));
    assert_matches!(restored, Err(StoreFault::Untrusted(_)));
}
