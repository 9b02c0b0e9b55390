//! Complete data directories for tests of startup.

use crate::common::*;
use holdfast_consensus::io::Persist;
use holdfast_consensus::traits::LogStore;
use holdfast_consensus::{Entries, MemberId, Membership, Seq};
use holdfast_fsm::{StartError, Started, start};
use holdfast_log::{DataDir, HomeOptions, LogOptions, MemDisk};

pub(crate) const MEMBER: MemberId = MemberId(1);

pub(crate) fn home(disk: &MemDisk) -> DataDir<MemDisk> {
    let log = LogOptions { segment_bytes: 32_768 };
    let options = HomeOptions { name: "n1".to_owned(), fresh_member: MEMBER, log };
    DataDir::open(disk.clone(), &options).expect("the data directory opens")
}

pub(crate) fn formed() -> MemDisk {
    let disk = MemDisk::new();
    let mut home = home(&disk);
    home.bootstrap(CLUSTER, 1, Membership::of_voters([(MEMBER, "n1".to_owned())]))
        .expect("bootstraps");
    disk
}

pub(crate) fn try_start(disk: &MemDisk) -> Result<Started<MemDisk>, StartError> {
    start(home(disk), disk.clone(), options())
}

/// A history that starts with the bootstrap entry.
pub(crate) fn history(last: u64) -> Entries {
    let bootstrap = holdfast_consensus::Body::Membership(
        Membership::of_voters([(MEMBER, "n1".to_owned())]).into(),
    );
    let mut entries = vec![entry(1, bootstrap)];
    entries[0].time = 0;
    entries.extend((2..=last).map(|n| command(n, None, &put(&format!("k{n}"), "v"))));
    run(entries)
}

/// Appends in batches of twenty, so that a long history fills several segments.
pub(crate) fn persist(started: &mut Started<MemDisk>, append: &Entries) {
    let mut left = append.clone();
    for seq in 1.. {
        let batch = left.take(20);
        let Some(last) = batch.last() else { return };
        let persist = Persist { seq: Seq(seq), truncate_from: None, append: batch, hard: None };
        started.log.persist(&[persist]).expect("the log takes it");
        if Some(last) == append.last() {
            return;
        }
        left = left.starting_at(last.index.next());
    }
}

pub(crate) fn start_with_reserve(disk: &MemDisk) -> Started<MemDisk> {
    let options = holdfast_fsm::StoreOptions { reserve: true, ..options() };
    start(home(disk), disk.clone(), options).expect("starts")
}
