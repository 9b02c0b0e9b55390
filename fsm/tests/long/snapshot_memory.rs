//! The memory that a snapshot needs does not grow with the store.
#![forbid(unsafe_code)]

use crate::common::{CLUSTER, bytes, command, options, run, voters};
use holdfast_consensus::MemberId;
use holdfast_consensus::traits::{
    LogStore, SnapshotSink, SnapshotSource, SnapshotStore, StateMachine,
};
use holdfast_fsm::{Command, Started};
use holdfast_log::{DataDir, HomeOptions, LogOptions, RealDisk};

const MIB: u64 = 1 << 20;
const STORE_BYTES: u64 = 64 * MIB;
const VALUE_BYTES: u64 = 4096;

/// Returns the result of `work` and the most heap memory that it held. Only this thread is counted,
/// and the store starts no other.
fn measured<T>(work: impl FnOnce() -> T) -> (T, u64) {
    let mut result = None;
    let peak = allocation_counter::measure(|| result = Some(work())).bytes_max;
    (result.expect("the work has run"), peak)
}

fn member(dir: &tempfile::TempDir) -> Started<RealDisk> {
    let disk = RealDisk::open(dir.path()).expect("a disk");
    let log = LogOptions { segment_bytes: MIB };
    let home = HomeOptions { name: "n1".to_owned(), fresh_member: MemberId(1), log };
    let mut home = DataDir::open(disk.clone(), &home).expect("a data directory");
    home.bootstrap(CLUSTER, 1, voters(1)).expect("a cluster");
    holdfast_fsm::start(home, disk, options()).expect("a member")
}

fn copy(mut source: impl SnapshotSource, sink: &mut impl SnapshotSink) {
    while let Some(chunk) = source.next_chunk().expect("a chunk is read") {
        sink.put_chunk(sink.offset(), &chunk).expect("a chunk is written");
    }
}

/// The bound includes the page cache of 1 MiB.
#[test]
fn writing_and_restoring_a_large_snapshot_take_under_two_mebibytes() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let [mut sender, mut receiver] = dirs.each_ref().map(member);
    let (files, source, target) = (sender.log.snapshots(), &mut sender.store, &mut receiver.store);
    let value = bytes(&"v".repeat(usize::try_from(VALUE_BYTES).expect("small")));
    for index in 1..=STORE_BYTES / VALUE_BYTES {
        let put = Command::KvPut { key: bytes(&format!("{index:08}")), value: value.clone() };
        source.apply(&run(vec![command(index, None, &put)]), &mut Vec::new()).expect("applied");
    }
    source.checkpoint().expect("a checkpoint");
    // An empty cache has no pages whose release could hide an allocation.
    source.reopen().expect("the store reopens");

    let (meta, writing) = measured(|| {
        let (meta, image) = source.pin().expect("an image");
        let mut file = files.create(&meta).expect("a file");
        copy(image, &mut file);
        files.publish(file).expect("the file is complete")
    });
    let (applied, restoring) = measured(|| {
        let mut restore = target.restore(&meta).expect("a restore");
        copy(files.open(&meta, 0).expect("the file opens"), &mut restore);
        target.adopt(restore).expect("the state is complete")
    });
    println!("{} bytes: {writing} to write, {restoring} to restore", meta.bytes);
    assert!(meta.bytes > STORE_BYTES && applied.digest == source.applied().digest, "{meta:?}");
    assert!(writing.max(restoring) < 2 * MIB, "{writing} and {restoring} bytes");
}
