//! When the reconciler compares an old copy, and what it does with the result.

use super::covering::{Side, moved, restored};
use super::{CLUSTER, DISK, Fixed, Node, copy};
use holdfast_consensus::Micros;
use holdfast_disk::mem_disk::Op;
use holdfast_disk::{Disk, MemDisk};
use holdfast_partitions::guard::Keep;
use holdfast_partitions::keeper::{Queue, Reconciler, Since};
use holdfast_partitions::plane::{Area, PartitionStorage, Stage};

const SECOND: Micros = 1_000_000;
const DELAY: Micros = 300 * SECOND;

/// A node with the old copy of a partition, and the partition's owner.
struct Nodes {
    disk: MemDisk,
    reconciler: Reconciler<MemDisk, Fixed, Node>,
    owner: Side,
    owner_responds: bool,
    now: Micros,
}

impl Nodes {
    fn with(records: &[u8]) -> Self {
        let Side { disk, storage, .. } = Side::source(&[("log", records)]);
        let reconciler = Reconciler::new(storage, moved(), Node::default());
        let owner = Side::owner(&[("log", records)]);
        Self { disk, reconciler, owner, owner_responds: true, now: 0 }
    }

    fn restart(&mut self) {
        let storage = PartitionStorage::open(self.disk.clone(), CLUSTER, "node", DISK);
        self.reconciler = Reconciler::new(storage.expect("it opens"), moved(), Node::default());
    }

    fn check(&self, queue: Queue) {
        let Some(mut check) = self.reconciler.start_check(queue, self.now) else { return };
        let mut ask = || {
            while let Some(question) = check.comparison.question() {
                if !self.owner_responds {
                    return Err(Keep::NoOwner("it is down".to_owned()));
                }
                let response = self.owner.storage.respond(&question)?;
                check.comparison.receive(self.reconciler.plane(), &response)?;
            }
            Ok(())
        };
        let result = ask();
        self.reconciler.finish_check(check, result, self.now);
    }

    /// Runs a pass and the due checks in each second. Returns where the copy is then, or why it is kept in place.
    fn after(&mut self, seconds: u64) -> &'static str {
        for _ in 0..seconds {
            self.now += SECOND;
            self.reconciler.sweep(0).expect("the disk works");
            self.reconciler.look_through_trash(self.now, DELAY).expect("the disk works");
            self.check(Queue::Spot);
            self.check(Queue::Full);
        }
        let trashed = self.reconciler.plane().trashed().expect("the disk works");
        match self.reconciler.sweep(0).expect("the disk works").kept.first() {
            Some((_, why)) => why.code(),
            None if trashed.is_empty() => "removed",
            None => "trash",
        }
    }
}

#[test]
fn a_covered_copy_waits_in_the_trash_and_is_compared_again() {
    let mut nodes = Nodes::with(b"abc");
    assert_eq!(nodes.after(1), "trash");
    assert_eq!(nodes.after(299), "trash");
    assert_eq!(nodes.after(3), "removed");
    assert_eq!(nodes.reconciler.host().events.take(), ["covered", "trashed", "covered", "reaped"]);
}

#[test]
fn a_copy_waits_for_a_silent_owner_in_either_place() {
    let mut nodes = Nodes::with(b"abc");
    nodes.owner_responds = false;
    assert_eq!(nodes.after(400), "no-owner");
    nodes.owner_responds = true;
    assert_eq!(nodes.after(31), "trash");
    nodes.owner_responds = false;
    assert_eq!(nodes.after(400), "trash");
    nodes.owner_responds = true;
    assert_eq!(nodes.after(31), "removed");
}

#[test]
fn a_copy_leaves_the_trash_soon_after_its_owner_has_lost_records() {
    for (what, left) in [("emptied", &b""[..]), ("emptied, and grown again", b"defg")] {
        let mut nodes = Nodes::with(b"abc");
        assert_eq!(nodes.after(1), "trash");
        nodes.owner.write("log", left);
        assert_eq!(nodes.after(35), "uncovered", "{what}");
        nodes.restart();
        assert_eq!(nodes.after(400), "uncovered", "{what}");
        nodes.owner.write("log", b"abcd");
        assert_eq!(nodes.after(31), "trash", "{what}");
    }
}

#[test]
fn the_last_comparison_finds_what_no_spot_check_reads() {
    let mut records = vec![7; 10_000];
    let mut nodes = Nodes::with(&records);
    assert_eq!(nodes.after(1), "trash");
    records[0] = 8;
    nodes.owner.write("log", &records);
    assert_eq!(nodes.after(290), "trash");
    assert_eq!(nodes.after(20), "uncovered");
    // A spot check of that byte is enough to see that nothing has changed.
    nodes.now += DELAY;
    nodes.check(Queue::Spot);
    assert_eq!(nodes.reconciler.next_check(Queue::Full), None);
}

#[test]
fn a_gap_that_closes_immediately_raises_no_alarm() {
    let mut nodes = Nodes::with(b"abc");
    nodes.owner.write("log", b"");
    assert_eq!(nodes.after(1), "not-compared");
    nodes.owner.write("log", b"abc");
    assert_eq!(nodes.after(1), "trash");
}

#[test]
fn only_a_check_after_the_request_clears_a_departure() {
    let mut nodes = Nodes::with(b"abc");
    let doubt = |nodes: &Nodes, area, checked| {
        let since = Since { checked, compared: 0 };
        nodes.reconciler.doubt(&copy(0), area, since).map(|why| why.code())
    };
    assert_eq!(doubt(&nodes, Area::Topics, 0), Some("not-compared"));
    assert_eq!(nodes.after(2), "trash");
    let asked = nodes.now;
    assert_eq!(doubt(&nodes, Area::Trash, asked), Some("not-compared"));
    nodes.after(1);
    assert_eq!(doubt(&nodes, Area::Trash, asked), None);

    nodes.owner.write("log", b"");
    let asked = nodes.now + 1;
    for expected in ["not-compared", "not-compared", "uncovered"] {
        assert_eq!(doubt(&nodes, Area::Trash, asked), Some(expected));
        nodes.after(1);
    }
}

#[test]
fn a_spot_check_alone_clears_no_departure() {
    // After a restart, the copy may be one that an earlier release has trashed without a comparison.
    for restarts in [false, true] {
        let mut records = vec![7; 10_000];
        let mut nodes = Nodes::with(&records);
        assert_eq!(nodes.after(1), "trash");
        records[0] = 8;
        nodes.owner.write("log", &records);
        if restarts {
            nodes.restart();
        }
        let checked = nodes.now + 1;
        let since = Since { checked, compared: if restarts { 0 } else { checked } };
        for _ in 0..6 {
            assert!(nodes.reconciler.doubt(&copy(0), Area::Trash, since).is_some());
            nodes.after(1);
        }
        assert_eq!(nodes.after(1), "uncovered");
    }
}

/// A restore would otherwise serve this copy again.
#[test]
fn a_move_that_the_node_has_missed_enters_the_history_once_the_disk_works() {
    let nodes = Nodes::with(b"abc");
    for op in [Op::Write, Op::Sync, Op::Rename] {
        nodes.disk.fail_next(op, "data/tmp/");
        nodes.reconciler.sweep(0).unwrap();
        assert_eq!(nodes.reconciler.host().events.take(), ["failed"], "{op:?}");
        assert_eq!(nodes.disk.list("data/tmp").unwrap(), [""; 0], "{op:?}");
    }
    nodes.reconciler.sweep(0).unwrap();
    let history = nodes.reconciler.plane().history(&copy(0)).unwrap().unwrap();
    assert_eq!(history.stage, Stage::Opened { successor: Some(8) });
}

#[test]
fn only_a_forced_move_enters_the_history_of_a_copy_from_before_a_restore() {
    for forced_at in [None, Some(8)] {
        let source = Side::source(&[("log", b"abc")]);
        let reconciler = Reconciler::new(source.storage, restored(forced_at), Node::default());
        reconciler.sweep(0).unwrap();
        let history = reconciler.plane().history(&copy(0)).unwrap();
        assert_eq!(history.is_some(), forced_at.is_some());
    }
}
