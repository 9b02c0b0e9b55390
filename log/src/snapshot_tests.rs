use super::*;
use crate::mem_disk::{MemDisk, Op};
use holdfast_consensus::{ClusterId, Index, LogId, MemberId, Membership};
use std::assert_matches;

fn label_of(index: u64) -> SnapshotMeta {
    SnapshotMeta {
        last: LogId::new(3, index),
        time: 90,
        membership: Membership::of_voters([(MemberId(7), "a".to_owned())]),
        membership_index: Index(1),
        group: 0,
        cluster: ClusterId(0x42),
        epoch: 6,
        digest: 0x99,
        bytes: 0,
        newest_type: 1002,
    }
}

fn publish(
    store: &SnapshotFiles<MemDisk>,
    index: u64,
    content: &[u8],
) -> Result<SnapshotMeta, StoreFault> {
    let mut writer = store.create(&label_of(index))?;
    writer.put_chunk(writer.offset(), content)?;
    store.publish(writer)
}

/// Written by an independent program from the description of the format.
const GOLDEN: &[&str] = &[
    "4846534e415053480100000093000000030000000000000009000000000000005a0000000000000001000000",
    "0000000007000000000000000000000000000000000000000000000001000000000000000700000000000000",
    "0100000000000000610100000000000000000000000000000042000000000000000000000000000000060000",
    "0000000000990000000000000000000000000000000000000000000000ea03bd21a70e070000004d23d6ae00",
    "00000000000000636f6e74656e7400000000f65b9cc8070000000000000001000000000000003375af61",
];

#[test]
fn snapshot_matches_golden_bytes() {
    let disk = MemDisk::new();
    let store = SnapshotFiles::open(disk.clone(), None).unwrap();
    let meta = publish(&store, 9, b"content").unwrap();
    assert_eq!(meta.bytes, 7);
    let path = "snap/00000000000000000009-00000000000000000003.snap";
    let bytes: String = disk.files()[path].iter().map(|b| format!("{b:02x}")).collect();
    assert_eq!(bytes, GOLDEN.concat());
}

#[test]
fn large_snapshot_is_synced_incrementally() {
    let disk = MemDisk::new();
    let store = SnapshotFiles::open(disk.clone(), None).unwrap();
    let before = disk.counts().log.syncs;
    let mut writer = store.create(&label_of(9)).unwrap();
    let chunk = vec![7; SNAPSHOT_CHUNK_MAX];
    for _ in 0..64 {
        writer.put_chunk(writer.offset(), &chunk).unwrap();
    }
    assert!(disk.counts().log.syncs >= before + 3, "16 MiB have been written");
    // A file is not resumed after a failed sync.
    disk.fail_next(Op::Sync, "snap");
    let rest = (0..16).try_for_each(|_| writer.put_chunk(writer.offset(), &chunk));
    assert_matches!(rest, Err(StoreFault::Poisoned { .. }));
    assert_eq!(store.create(&label_of(9)).unwrap().offset(), 0);
}

#[test]
fn snapshot_detects_every_bit_flip() {
    let disk = MemDisk::new();
    let store = SnapshotFiles::open(disk.clone(), None).unwrap();
    publish(&store, 9, b"some content").unwrap();
    let files = disk.files();
    let (path, bytes) = files.iter().next().unwrap();
    for bit in 0..bytes.len() * 8 {
        let mut bad = files.clone();
        bad.get_mut(path).unwrap()[bit / 8] ^= 1 << (bit % 8);
        let store = SnapshotFiles::open(MemDisk::from_files(bad), None).unwrap();
        assert_eq!(store.newest(), None, "bit {bit}");
    }
}

#[test]
fn older_snapshot_is_verified_on_read() {
    let disk = MemDisk::new();
    let store = SnapshotFiles::open(disk.clone(), None).unwrap();
    let older = publish(&store, 5, b"some content").unwrap();
    let newer = publish(&store, 9, b"other content").unwrap();
    let files = disk.files();
    let read_older = |files| -> Result<Vec<u8>, StoreFault> {
        let store = SnapshotFiles::open(MemDisk::from_files(files), None).unwrap();
        assert_eq!(store.newest().as_ref(), Some(&newer));
        let (mut reader, mut content) = (store.open(&older, 0)?, Vec::new());
        while let Some(chunk) = reader.next_chunk()? {
            content.extend_from_slice(&chunk);
        }
        Ok(content)
    };
    assert_eq!(read_older(files.clone()).unwrap(), b"some content");
    let (path, bytes) = files.iter().next().unwrap();
    for bit in 0..bytes.len() * 8 {
        let mut bad = files.clone();
        bad.get_mut(path).unwrap()[bit / 8] ^= 1 << (bit % 8);
        assert!(read_older(bad).is_err(), "bit {bit}");
    }
}

#[test]
fn failed_publish_is_discarded() {
    for op in [Op::Sync, Op::Rename, Op::Write] {
        let disk = MemDisk::new();
        let store = SnapshotFiles::open(disk.clone(), None).unwrap();
        let older = publish(&store, 5, b"older").unwrap();
        let mut writer = store.create(&label_of(9)).unwrap();
        writer.put_chunk(0, b"new").unwrap();
        disk.fail_next(op, ".partial");
        assert!(store.publish(writer).is_err(), "{op:?}");
        disk.clear_failures();
        assert_eq!(store.newest(), Some(older.clone()), "{op:?}");
        // A failed sync may have lost what still reads back.
        assert_eq!(store.create(&label_of(9)).unwrap().offset(), 0, "{op:?}");
        assert_eq!(SnapshotFiles::open(disk, None).unwrap().newest(), Some(older), "{op:?}");
    }
}

#[test]
fn snapshot_releases_space_on_full_disk() {
    let disk = MemDisk::new();
    let store = SnapshotFiles::open(disk.clone(), None).unwrap();
    disk.set_budget(Some(2000));
    let mut writer = store.create(&label_of(9)).unwrap();
    let fault = writer.put_chunk(0, &[1; 4000]).unwrap_err();
    assert_matches!(fault, StoreFault::Full { .. });
    drop(writer);
    assert!(disk.files().is_empty());
    assert_eq!(store.newest(), None);
}

#[test]
fn snapshot_resumes_after_last_valid_chunk() {
    let disk = MemDisk::new();
    let store = SnapshotFiles::open(disk.clone(), None).unwrap();
    let mut writer = store.create(&label_of(9)).unwrap();
    writer.put_chunk(0, &[1; 100]).unwrap();
    writer.put_chunk(100, &[2; 100]).unwrap();
    let path = writer.path.clone();
    drop(writer);
    let mut files = disk.files();
    let partial = files.get_mut(&path).unwrap();
    let last = partial.len() - 1;
    partial[last] ^= 1;
    let store = SnapshotFiles::open(MemDisk::from_files(files), None).unwrap();
    let mut writer = store.create(&label_of(9)).unwrap();
    assert_eq!(writer.offset(), 100);
    writer.put_chunk(100, &[3; 50]).unwrap();
    let meta = store.publish(writer).unwrap();
    let mut reader = store.open(&meta, 100).unwrap();
    assert_eq!(reader.next_chunk().unwrap().unwrap(), Bytes::from(vec![3; 50]));
    assert_eq!(reader.next_chunk().unwrap(), None);
}

/// The length comes from a peer.
#[test]
fn oversized_snapshot_is_rejected_before_writing() {
    let disk = MemDisk::new();
    disk.set_budget(Some(1 << 40));
    let store = SnapshotFiles::open(disk.clone(), None).unwrap();
    for bytes in [u64::MAX, u64::MAX - 100, u64::MAX / 2] {
        let fault = store.create(&SnapshotMeta { bytes, ..label_of(9) }).unwrap_err();
        assert_matches!(fault, StoreFault::Full { .. });
    }
    assert!(disk.files().is_empty());
    let dir = tempfile::tempdir().unwrap();
    let store = SnapshotFiles::open(crate::RealDisk::open(dir.path()).unwrap(), None).unwrap();
    assert!(store.create(&SnapshotMeta { bytes: u64::MAX, ..label_of(9) }).is_err());
}

/// Repeated crashes during snapshots must not fill the disk.
#[test]
fn startup_keeps_only_newest_partial_snapshot() {
    let disk = MemDisk::new();
    for index in [8, 11, 9, 10] {
        let store = SnapshotFiles::open(disk.clone(), None).unwrap();
        store.create(&label_of(index)).unwrap().put_chunk(0, b"half").unwrap();
    }
    let store = SnapshotFiles::open(disk.clone(), None).unwrap();
    assert_eq!(disk.files().into_keys().collect::<Vec<_>>(), [partial_path(&label_of(11))]);
    assert_eq!(store.create(&label_of(11)).unwrap().offset(), 4);
}

#[test]
fn fenced_member_keeps_partial_snapshots() {
    use holdfast_consensus::traits::LogStore;
    let disk = MemDisk::new();
    let owner = crate::Owner { member: MemberId(7), ..crate::Owner::default() };
    let options = crate::LogOptions { segment_bytes: crate::LogOptions::SEGMENT_MIN };
    let open = || crate::Log::open(disk.clone(), owner, options.clone()).unwrap();
    let store = open().snapshots();
    publish(&store, 5, b"whole").unwrap();
    for index in [4, 8, 9] {
        store.create(&label_of(index)).unwrap().put_chunk(0, b"half").unwrap();
    }
    crate::recovery::fence(&disk, "it was put back").unwrap();
    let before = disk.files();
    assert!(open().recovered().fenced.is_some());
    assert!(disk.files() == before, "{:?}", disk.files().keys());
}

fn reserved(disk: &MemDisk) -> SnapshotFiles<MemDisk> {
    let store = SnapshotFiles::open(disk.clone(), None).unwrap();
    store.reserve_space(10_000, &mut 20_000, 0).unwrap();
    store
}

#[test]
fn withheld_room_is_not_reserved_but_a_snapshot_may_use_it() {
    let store = SnapshotFiles::open(MemDisk::new(), None).unwrap();
    publish(&store, 1, &[7; 9000]).unwrap();
    let mut room = 12_000;
    store.reserve_space(10_000, &mut room, 4000).unwrap_err();
    assert_eq!(room, 12_000);
    publish(&store, 2, &[7; 9000]).unwrap();
}

#[test]
fn first_snapshot_takes_the_spare_that_has_its_space() {
    let disk = MemDisk::new();
    let store = SnapshotFiles::open(disk.clone(), None).unwrap();
    store.reserve_space(10_000, &mut 12_000, 0).unwrap_err();
    disk.set_budget(Some(disk.used() + 512));
    publish(&store, 1, &[7; 9000]).unwrap();
}

#[test]
fn a_loan_leaves_the_space_of_one_snapshot() {
    let disk = MemDisk::new();
    let store = reserved(&disk);
    assert_eq!(store.lend_space(15_000).unwrap(), 0);
    assert_eq!(store.lend_space(5000).unwrap(), 10_000);
    assert_eq!(store.lend_space(5000).unwrap(), 0);
    disk.set_budget(Some(disk.used() + 512));
    publish(&store, 1, &[7; 9000]).unwrap();
}

#[test]
fn state_that_has_outgrown_one_spare_takes_both() {
    let disk = MemDisk::new();
    let store = reserved(&disk);
    store.set_state_bytes(15_000);
    store.reserve_space(16_000, &mut 0, 0).unwrap_err();
    disk.set_budget(Some(disk.used() + 512));
    publish(&store, 1, &[7; 15_000]).unwrap();
}

#[test]
fn first_snapshot_does_not_exceed_the_room() {
    let disk = MemDisk::new();
    let store = SnapshotFiles::open(disk.clone(), None).unwrap();
    store.set_state_bytes(9000);
    store.reserve_space(10_000, &mut 4000, 0).unwrap_err();
    publish(&store, 1, &[7; 9000]).unwrap_err();
    assert_eq!(disk.used(), 0);
}

#[test]
fn reserved_snapshots_need_no_free_space() {
    let disk = MemDisk::new();
    let store = reserved(&disk);
    for index in 1..6 {
        // Only a new name fits.
        disk.set_budget(Some(disk.used() + 512));
        let meta = publish(&store, index, &[7; 9000]).unwrap();
        assert_eq!(SnapshotFiles::find(&disk.synced(&["snap/"])).unwrap().pop(), Some(meta));
    }
    assert_eq!(disk.used(), 20_000);
}

#[test]
fn open_snapshot_is_not_overwritten() {
    let store = reserved(&MemDisk::new());
    let mut reader = store.open(&publish(&store, 1, b"first").unwrap(), 0).unwrap();
    (2..5).for_each(|index| drop(publish(&store, index, b"later").unwrap()));
    assert_eq!(reader.next_chunk().unwrap().unwrap(), &b"first"[..]);
}

#[test]
fn interrupted_overwrite_keeps_the_newest_and_is_not_resumed() {
    let disk = MemDisk::new();
    let store = reserved(&disk);
    let [_, newest] = [1, 2].map(|index| publish(&store, index, b"stale").unwrap());
    drop(store.create(&label_of(3)).unwrap());
    let store = reserved(&disk.kill());
    assert_eq!(store.newest(), Some(newest));
    assert_eq!(store.create(&label_of(3)).unwrap().offset(), 0);
}
