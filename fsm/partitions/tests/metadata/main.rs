//! Tests the guard and the partition storage with a custom `Metadata` implementation.
#![forbid(unsafe_code)]

mod adoption;

use bytes::Bytes;
use holdfast_consensus::codec;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::message::{Confirmation, Outcome};
use holdfast_consensus::traits::Contact;
use holdfast_consensus::{ClusterId, Index, MemberId, Term};
use holdfast_disk::mem_disk::{LoseAll, Op};
use holdfast_disk::{Disk, MemDisk};
use holdfast_partitions::clearing::Clearing;
use holdfast_partitions::guard::inquiry::{self, Question, Reply};
use holdfast_partitions::guard::{Claim, Guard, Keep, Proof, RuntimeStatus, Verdict};
use holdfast_partitions::keeper::{Event, Host, Reconciler, Wanted};
use holdfast_partitions::metadata::{
    Deletion, Evidence, Metadata, Placement, StateId, Trust, Unreadable,
};
use holdfast_partitions::plane::{Cursor, PartitionStorage, Place, Volume};
use holdfast_partitions::stamp::{CopyStamp, Owner, ResourceKind, Stamp, VolumeId, move_name};
use std::assert_matches;
use std::cell::{Cell, RefCell};
use std::sync::Arc;

const CLUSTER: ClusterId = ClusterId(7);
const DISK: VolumeId = VolumeId(1);

/// Metadata that returns the same evidence or error for every claim.
#[derive(Clone)]
struct Fixed(Result<Evidence, Unreadable>);

impl Metadata for Fixed {
    fn state_id(&self) -> Result<StateId, Unreadable> {
        let evidence = self.0.clone()?;
        let (cluster, state_epoch) = (evidence.cluster, evidence.state_epoch);
        Ok(StateId { cluster, state_epoch, generation: evidence.generation })
    }

    fn evidence(&self, _claim: &Claim) -> Result<Evidence, Unreadable> {
        self.0.clone()
    }
}

/// A verified, empty state.
fn empty() -> Evidence {
    Evidence {
        generation: 3,
        trust: Trust::Walked,
        cluster: CLUSTER,
        state_epoch: 0,
        applied: Index(9),
        tombstones: Vec::new(),
        live: Vec::new(),
        placement: None,
    }
}

fn deleted(stamp: &Stamp) -> Fixed {
    let tombstones = vec![Deletion { stamp: stamp.clone(), epoch: 0, deleted_at: 9 }];
    Fixed(Ok(Evidence { tombstones, ..empty() }))
}

fn stamp(kind: ResourceKind, name: &str, incarnation: u64) -> Stamp {
    Stamp { cluster: CLUSTER, epoch: 0, group: 0, kind, name: name.to_owned(), incarnation }
}

fn copy(partition: u32) -> CopyStamp {
    let placed = stamp(ResourceKind::Move, &move_name("orders", partition), 6);
    CopyStamp { volume: DISK, topic: stamp(ResourceKind::Topic, "orders", 5), partition, placed }
}

fn status() -> RuntimeStatus {
    let (leader, term) = (MemberId(2), Term(4));
    RuntimeStatus {
        member: MemberId(1),
        cluster: CLUSTER,
        volume: DISK,
        state_epoch: 0,
        now: 50,
        contact: Some(Contact { leader, term, commit: Index(9), own_term: true, at: 50 }),
        stopped: false,
        shutting_down: false,
        held: false,
        dispute: false,
    }
}

/// The response of a leader with this state.
fn leader(state: &Fixed, question: &[u8]) -> Outcome {
    match inquiry::answer(state, question) {
        Some((index, answer)) => {
            Outcome::Confirmed(Confirmation { leader: MemberId(2), term: Term(4), index, answer })
        }
        None => Outcome::Unknown(Refusal::Busy),
    }
}

#[test]
fn unreadable_metadata_keeps_the_copy() {
    let gone = Claim::CopyGone(copy(0));
    let closed = Fixed(Err(Unreadable("the store is closed".to_owned())));
    let keep = Guard::new().prove(gone.clone(), &closed, &status());
    assert_eq!(keep, Err(Keep::Unreadable("the store is closed".to_owned())));
    // Closing the store also invalidates earlier permits.
    let storage = PartitionStorage::open(MemDisk::new(), CLUSTER, "n1", DISK).unwrap();
    let place = storage.create(&copy(0)).unwrap();
    let state = deleted(&copy(0).topic);
    let permit = Guard::new().prove(gone.clone(), &state, &status()).unwrap();
    assert_eq!(storage.trash(permit, &closed).unwrap_err().code(), "unreadable");
    // References and shared pointers to metadata are metadata.
    let shared = Arc::new(&state);
    let permit = Guard::new().prove(gone, &shared, &status()).unwrap();
    assert_eq!(storage.trash(permit, &shared), Ok(place));
}

#[test]
fn leader_and_local_state_must_agree() {
    let gone = || Claim::CopyGone(copy(0));
    let (behind, ahead) = (Fixed(Ok(empty())), deleted(&copy(0).topic));
    let ask = |own: &Fixed, other: &Fixed| {
        let ask = |question: Bytes| leader(other, &question);
        Guard::new().ask_leader(gone(), own, status, 1, ask)
    };
    let permit = ask(&ahead, &ahead).unwrap();
    assert_matches!(permit.proof(), Proof::Confirmed { index: Index(9), .. }, "{permit:?}");
    assert_eq!(ask(&ahead, &behind).unwrap_err(), Keep::LeaderUnknown);
    // The leader reports a deletion that the local state lacks at the same applied index.
    assert_eq!(ask(&behind, &ahead).unwrap_err().code(), "unknown");
    let other = Fixed(Ok(Evidence { cluster: ClusterId(8), ..empty() }));
    assert_eq!(ask(&ahead, &other).unwrap_err().code(), "no-answer");
}

#[test]
fn status_is_rechecked_after_leader_response() {
    let state = deleted(&copy(0).topic);
    let calls = Cell::new(0);
    let stopping = || {
        calls.set(calls.get() + 1);
        RuntimeStatus { shutting_down: calls.get() > 1, ..status() }
    };
    let ask = |question: Bytes| leader(&state, &question);
    let keep = Guard::new().ask_leader(Claim::CopyGone(copy(0)), &state, stopping, 1, ask);
    assert_eq!(keep, Err(Keep::ShuttingDown));
}

#[test]
fn reply_must_match_its_question() {
    let question = |nonce| Question {
        cluster: CLUSTER,
        epoch: 0,
        asker: MemberId(1),
        nonce,
        claim: Claim::Gone(copy(0).topic),
    };
    let verdict = Verdict::Gone { deleted_at: 9 };
    let answer = |to: Question| Confirmation {
        leader: MemberId(2),
        term: Term(4),
        index: Index(9),
        answer: codec::encode("reply", &Reply { to, verdict: verdict.clone() }).unwrap().into(),
    };
    assert_eq!(question(1).verdict(&answer(question(1))), Ok(verdict.clone()));
    assert_eq!(question(1).verdict(&answer(question(2))), Err(Keep::StrangeReply));

    let claim = Claim::Gone(copy(0).topic);
    let Fixed(Ok(own)) = deleted(&copy(0).topic) else { panic!("it can be read") };
    assert_eq!(inquiry::agrees(&claim, &verdict, &own), Ok(()));
    let later = Verdict::Gone { deleted_at: 10 };
    assert_eq!(inquiry::agrees(&claim, &later, &own), Err(Keep::Disagreement));
    let unverified = Evidence { trust: Trust::Unwalked, ..own };
    assert_eq!(inquiry::agrees(&claim, &verdict, &unverified), Err(Keep::Unwalked));
}

#[test]
fn sweep_trashes_and_reports_permitted_copies() {
    let storage = PartitionStorage::open(MemDisk::new(), CLUSTER, "n1", DISK).unwrap();
    for partition in 0..3 {
        storage.create(&copy(partition)).unwrap();
    }
    let state = deleted(&copy(0).topic);
    let mut reported = Vec::new();
    let permit = |copy: CopyStamp| match copy.partition {
        1 => Err(Keep::ShuttingDown),
        _ => Guard::new().prove(Claim::CopyGone(copy), &state, &status()),
    };
    let trashed =
        |place: &Place, proof: &Proof| reported.push((format!("{place}"), proof.to_string()));
    let sweep = storage.sweep_with(&state, permit, trashed).unwrap();
    assert_eq!(sweep.kept.iter().map(|(_, keep)| keep).collect::<Vec<_>>(), [&Keep::ShuttingDown]);
    let places: Vec<_> = sweep.trashed.iter().map(ToString::to_string).collect();
    assert_eq!(
        reported.iter().map(|(place, _)| place).collect::<Vec<_>>(),
        places.iter().collect::<Vec<_>>()
    );
    assert!(places.len() == 2 && reported[0].1.contains("was deleted by entry i9"), "{reported:?}");
}

/// Metadata that change between two passes.
struct Changing(RefCell<Fixed>);

impl Changing {
    fn becomes(&self, evidence: Evidence) {
        *self.0.borrow_mut() = Fixed(Ok(evidence));
    }
}

impl Metadata for Changing {
    fn state_id(&self) -> Result<StateId, Unreadable> {
        self.0.borrow().state_id()
    }

    fn evidence(&self, claim: &Claim) -> Result<Evidence, Unreadable> {
        self.0.borrow().evidence(claim)
    }
}

/// A node whose leader knows that the topic was deleted.
#[derive(Default)]
struct Node {
    questions: Cell<u32>,
    events: RefCell<Vec<&'static str>>,
    /// Overrides the leader's state.
    leader: Option<Fixed>,
    /// Records in a copy from which its partition has moved away.
    length: Cell<Option<u64>>,
}

impl Host for Node {
    fn standing(&self, volume: &Volume, state_epoch: u64) -> RuntimeStatus {
        RuntimeStatus { volume: volume.volume, state_epoch, ..status() }
    }

    fn nonce(&self) -> u64 {
        u64::from(self.questions.get())
    }

    fn ask(&self, question: Bytes) -> Outcome {
        self.questions.set(self.questions.get() + 1);
        leader(self.leader.as_ref().unwrap_or(&deleted(&copy(0).topic)), &question)
    }

    fn length(&self, place: &Place) -> Option<u64> {
        assert!(place.to_string().contains("-p00000-m6."), "{place} is not the old copy");
        self.length.get()
    }

    fn failed(&self, _what: &str, why: &Keep) {
        assert_matches!(why, Keep::Disk(_));
        self.events.borrow_mut().push("failed");
    }

    fn done(&self, event: Event<'_>) {
        self.events.borrow_mut().push(match event {
            Event::Created(..) => "created",
            Event::Permitted(Proof::Local { .. }) => "permitted here",
            Event::Permitted(Proof::Confirmed { .. }) => "permitted by the leader",
            Event::Trashed(..) => "trashed",
            Event::PutBack(_) => "put back",
            Event::Reaped(_) => "reaped",
            Event::Occupied(_) => "occupied",
        });
    }
}

#[test]
fn reconciler_removes_only_verified_deletions() {
    let storage = PartitionStorage::open(MemDisk::new(), CLUSTER, "n1", DISK).unwrap();
    let live = Evidence { live: vec![copy(0).topic, copy(0).placed], ..empty() };
    let metadata = Changing(RefCell::new(Fixed(Ok(live.clone()))));
    let reconciler = Reconciler::new(storage, &metadata, Node::default());
    let kept = |reconciler: &Reconciler<_, _, Node>, questions| {
        let sweep = reconciler.sweep(questions).unwrap();
        sweep.kept.iter().map(|(_, keep)| keep.code()).collect::<Vec<_>>()
    };
    reconciler.make(&copy(0)).unwrap();
    assert_eq!(kept(&reconciler, 1), ["live"]);
    // The topic is missing here, and only the leader knows that it is gone: that is not enough.
    metadata.becomes(empty());
    assert_eq!(kept(&reconciler, 0), ["unknown"]);
    assert_eq!(reconciler.host().questions.get(), 0, "no question is left");
    assert_eq!(kept(&reconciler, 1), ["unknown"]);
    assert_eq!(reconciler.host().questions.get(), 1);
    assert_eq!(*reconciler.host().events.borrow(), ["created"]);

    let Fixed(Ok(gone)) = deleted(&copy(0).topic) else { panic!("it can be read") };
    metadata.becomes(gone.clone());
    assert!(kept(&reconciler, 0).is_empty());
    metadata.becomes(live.clone());
    assert_eq!(reconciler.look_through_trash(0, 10), Ok(1));
    assert_eq!(kept(&reconciler, 0), ["live"], "it came back");
    metadata.becomes(gone);
    assert!(kept(&reconciler, 0).is_empty());
    assert_eq!(reconciler.look_through_trash(0, 10), Ok(1));
    assert_eq!(reconciler.look_through_trash(10, 10), Ok(1));
    assert_eq!(reconciler.look_through_trash(10, 10), Ok(0));
    let events = reconciler.host().events.take();
    let trashed = ["permitted here", "trashed"];
    let expected = [&["created"][..], &trashed, &["put back"], &trashed, &["reaped"]].concat();
    assert_eq!(events, expected);

    // After a restore the first pass only learns of the new epoch.
    reconciler.make(&copy(0)).unwrap();
    metadata.becomes(Evidence { state_epoch: 1, ..live });
    assert_eq!(kept(&reconciler, 0), ["other-epoch"]);
    assert_eq!(kept(&reconciler, 0), ["live"]);
}

/// A state in which the move `incarnation` has taken the partition to another node.
fn moved_at(incarnation: u64, length: u64, forced_at: Option<u64>) -> Fixed {
    let placement = Placement {
        stamp: Stamp { incarnation, ..copy(0).placed },
        topic: copy(0).topic,
        partition: 0,
        owner: Owner { node: "n2".to_owned(), volume: VolumeId(2) },
        length,
        forced_at,
    };
    let live = vec![copy(0).topic, placement.stamp.clone()];
    Fixed(Ok(Evidence { live, placement: Some(placement), ..empty() }))
}

#[test]
fn moved_copy_is_removed_once_closed_and_transferred() {
    let moved = |length, forced_at| moved_at(8, length, forced_at);
    let sweep = |state: &Fixed, length| {
        let storage = PartitionStorage::open(MemDisk::new(), CLUSTER, "n1", DISK).unwrap();
        storage.create(&copy(0)).unwrap();
        let host =
            Node { leader: Some(state.clone()), length: Cell::new(length), ..Node::default() };
        let reconciler = Reconciler::new(storage, state.clone(), host);
        let sweep = reconciler.sweep(1).unwrap();
        assert_eq!(sweep.kept.len() + sweep.trashed.len(), 1);
        (sweep.kept.first().map(|(_, keep)| keep.code()), reconciler)
    };
    assert_eq!(sweep(&moved(5, None), None).0, Some("in-use"), "the copy is not closed");
    assert_eq!(sweep(&moved(5, None), Some(6)).0, Some("shorter"));
    assert_eq!(sweep(&moved(5, Some(8)), Some(0)).0, Some("forced"));
    let (kept, reconciler) = sweep(&moved(5, None), Some(5));
    assert_eq!(kept, None);
    // The leader confirms again before permanent removal, but only after the delay.
    for (now, entries, questions) in [(0, 1, 1), (9, 1, 1), (10, 1, 2), (10, 0, 2)] {
        assert_eq!(reconciler.look_through_trash(now, 10), Ok(entries), "{now}");
        assert_eq!(reconciler.host().questions.get(), questions, "{now}");
    }
    let events = reconciler.host().events.take();
    assert_eq!(events[1..], ["trashed", "permitted by the leader", "reaped"], "{events:?}");
}

/// The first move lacks the sixth record. The second has ten, but the last five were appended by the second owner.
#[test]
fn later_move_does_not_end_the_quarantine_of_a_longer_copy() {
    let mut disk = MemDisk::new();
    let mut sweep_after_restart = |state: Fixed| {
        disk = disk.crash(&mut LoseAll);
        let storage = PartitionStorage::open(disk.clone(), CLUSTER, "n1", DISK).unwrap();
        storage.create(&copy(0)).unwrap();
        let length = Cell::new(Some(6));
        let host = Node { leader: Some(state.clone()), length, ..Node::default() };
        Reconciler::new(storage, state, host).sweep(1).unwrap().kept
    };
    let quarantined = [(Place::of(&copy(0)), Keep::Shorter { reported: 5, mine: 6 })];
    assert_eq!(sweep_after_restart(moved_at(8, 5, None)), quarantined);
    assert_eq!(sweep_after_restart(moved_at(9, 10, None)), quarantined);

    // A repair continues from the copy, which may then grow and move as any other.
    let storage = PartitionStorage::open(disk, CLUSTER, "n1", DISK).unwrap();
    let reconciler = Reconciler::new(storage, Fixed(Ok(empty())), Node::default());
    let chosen = CopyStamp { placed: Stamp { incarnation: 10, ..copy(0).placed }, ..copy(0) };
    let wanted = vec![Wanted { copy: chosen.clone(), length: Some(0) }];
    reconciler.provide(wanted, 0, &|_| copy(0), &|_| true).unwrap();
    assert_eq!(reconciler.host().events.take(), ["put back"]);
    assert_eq!(reconciler.plane().check_handover(&chosen, 7), Ok(()));
}

/// The broker of the source is down during both moves, and closes its copy with six records afterwards.
#[test]
fn copy_that_is_closed_late_is_compared_with_each_move() {
    let kept_after = |reported: &[u64]| {
        let mut disk = MemDisk::new();
        let mut sweep_after_restart = |state: Fixed, length| {
            disk = disk.crash(&mut LoseAll);
            let storage = PartitionStorage::open(disk.clone(), CLUSTER, "n1", DISK).unwrap();
            let place = storage.create(&copy(0)).unwrap();
            assert!(storage.is_unused(&place), "the node's own files are not records");
            let length = Cell::new(length);
            let host = Node { leader: Some(state.clone()), length, ..Node::default() };
            let sweep = Reconciler::new(storage, state, host).sweep(1).unwrap();
            sweep.kept.first().map(|(_, keep)| keep.clone())
        };
        for (incarnation, length) in (8..).zip(reported) {
            let kept = sweep_after_restart(moved_at(incarnation, *length, None), None);
            assert_eq!(kept, Some(Keep::InUse));
        }
        sweep_after_restart(moved_at(20, 10, None), Some(6))
    };
    let quarantined = Some(Keep::Shorter { reported: 5, mine: 6 });
    assert_eq!(kept_after(&[5]), quarantined);
    assert_eq!(kept_after(&[5, 8]), quarantined);
    assert_eq!(kept_after(&[6, 5]), quarantined);
    assert_eq!(kept_after(&[6, 8]), None);
}

/// A restore can undo the forced move. The copy then grows, and must be able to move as any other.
#[test]
fn forced_move_leaves_no_length_in_an_open_copy() {
    let storage = PartitionStorage::open(MemDisk::new(), CLUSTER, "n1", DISK).unwrap();
    let place = storage.create(&copy(0)).unwrap();
    let reconciler = Reconciler::new(storage, moved_at(8, 0, Some(8)), Node::default());
    assert_eq!(reconciler.sweep(1).unwrap().kept, [(place, Keep::Forced { at: 8 })]);
    assert_eq!(reconciler.plane().check_handover(&copy(0), 6), Ok(()));
}

#[test]
fn copy_from_before_a_restore_is_compared_with_each_move() {
    let restored = |epoch, incarnation, length| {
        let mut state = moved_at(incarnation, length, None).0.unwrap();
        state.state_epoch = 1;
        state.placement.as_mut().unwrap().stamp.epoch = epoch;
        state
    };
    // A move that was in progress in the backup keeps its epoch.
    for epoch_of_first_move in [0, 1] {
        let storage = PartitionStorage::open(MemDisk::new(), CLUSTER, "n1", DISK).unwrap();
        storage.create(&copy(0)).unwrap();
        let metadata = Changing(RefCell::new(Fixed(Ok(Evidence { state_epoch: 1, ..empty() }))));
        let host = Node { leader: Some(Fixed(Ok(restored(1, 9, 10)))), ..Node::default() };
        let reconciler = Reconciler::new(storage, &metadata, host);
        let provide = |wanted| reconciler.provide(wanted, 0, &CopyStamp::clone, &|_| true).unwrap();
        provide(vec![Wanted { copy: copy(0), length: Some(0) }]);
        metadata.becomes(restored(epoch_of_first_move, 8, 5));
        provide(Vec::new());
        metadata.becomes(restored(1, 9, 10));
        reconciler.host().length.set(Some(6));
        provide(Vec::new());
        let kept = reconciler.sweep(1).unwrap().kept;
        assert_matches!(kept[..], [(_, Keep::Shorter { reported: 5, mine: 6 })]);
    }
}

#[test]
fn failed_writes_leave_no_temporary_files() {
    let disk = MemDisk::new();
    let storage = PartitionStorage::open(disk.clone(), CLUSTER, "n1", DISK).unwrap();
    storage.create(&copy(0)).unwrap();
    let host = Node { length: Cell::new(Some(6)), ..Node::default() };
    let reconciler = Reconciler::new(storage, moved_at(8, 5, None), host);
    for op in [Op::Write, Op::Sync, Op::Rename] {
        disk.fail_next(op, "data/tmp/");
        reconciler.sweep(1).unwrap();
        assert_eq!(reconciler.host().events.take(), ["failed"], "{op:?}");
        assert_eq!(disk.list("data/tmp").unwrap(), [""; 0], "{op:?}");
    }
}

#[test]
fn quarantine_of_a_longer_copy_outlasts_a_full_disk_and_the_trash() {
    let disk = MemDisk::new();
    let open = || PartitionStorage::open(disk.clone(), CLUSTER, "n1", DISK).unwrap();
    let later = moved_at(9, 10, None);
    let host =
        || Node { leader: Some(later.clone()), length: Cell::new(Some(6)), ..Node::default() };
    let metadata = Changing(RefCell::new(moved_at(8, 5, None)));
    let reconciler = Reconciler::new(open(), &metadata, host());
    let place = reconciler.plane().create(&copy(0)).unwrap();
    let quarantined = [(place, Keep::Shorter { reported: 5, mine: 6 })];
    disk.set_budget(Some(disk.used()));
    assert_eq!(reconciler.sweep(1).unwrap().kept, quarantined);
    assert_eq!(reconciler.host().events.take(), ["failed"]);
    disk.set_budget(None);
    metadata.becomes(later.0.clone().unwrap());
    assert_eq!(reconciler.sweep(1).unwrap().kept, quarantined);

    // The previous release ignores the record.
    let claim = Claim::MovedAway { copy: copy(0), length: 6 };
    let ask = |question: Bytes| leader(&later, &question);
    let permit = Guard::new().ask_leader(claim, &later, status, 1, ask).unwrap();
    reconciler.plane().trash_moved(permit, &later, || Ok(6)).unwrap();
    let restarted = Reconciler::new(open(), &metadata, host());
    for now in [0, 10, 20] {
        assert_eq!(restarted.look_through_trash(now, 10), Ok(1), "{now}");
    }
}

#[test]
fn discard_note_expires_from_trash() {
    let storage = PartitionStorage::open(MemDisk::new(), CLUSTER, "n1", DISK).unwrap();
    let (topic, state) = (copy(0).topic, deleted(&copy(0).topic));
    let reconciler = Reconciler::new(storage, state.clone(), Node::default());
    let permit = reconciler.ask_permit(Claim::Gone(topic.clone())).unwrap();
    assert_eq!(
        reconciler.plane().discard(permit, &state, &topic, 1, b"record").unwrap().count(),
        1
    );
    let entries = [0, 9, 10, 10].map(|now| reconciler.look_through_trash(now, 10).unwrap());
    assert_eq!(entries, [1, 1, 1, 0]);
}

#[test]
fn a_stamp_that_cannot_be_read_may_need_any_tombstone() {
    let disk = MemDisk::new();
    let storage = PartitionStorage::open(disk.clone(), CLUSTER, "n1", DISK).unwrap();
    let place = storage.create(&copy(0)).unwrap();
    disk.flip_bit(&format!("{}/stamp", place.dir()), 20, 1).unwrap();
    let (mut clearing, state) = (Clearing::default(), deleted(&copy(0).topic));
    assert_eq!([20, 21].map(|at| clearing.look(&storage, &state, Index(at))), [Ok(None), Ok(None)]);
    let reported = clearing.unreadable().unwrap();
    assert!(reported.contains(&place.dir()), "{reported}");
    disk.flip_bit(&format!("{}/stamp", place.dir()), 20, 1).unwrap();
    clearing.look(&storage, &state, Index(22)).unwrap();
    assert_eq!(clearing.unreadable(), None);
}

/// Returns the number of failures reported since the last call.
fn failures(host: &Node) -> usize {
    host.events.take().iter().filter(|event| **event == "failed").count()
}

#[test]
fn trash_disk_error_is_reported_once_per_pass() {
    let disk = MemDisk::new();
    let storage = PartitionStorage::open(disk.clone(), CLUSTER, "n1", DISK).unwrap();
    let (topic, state) = (copy(0).topic, deleted(&copy(0).topic));
    let reconciler = Reconciler::new(storage, state.clone(), Node::default());
    reconciler.make(&copy(0)).unwrap();
    reconciler.sweep(0).unwrap();
    let permit = reconciler.ask_permit(Claim::Gone(topic.clone())).unwrap();
    assert_eq!(
        reconciler.plane().discard(permit, &state, &topic, 1, b"record").unwrap().count(),
        1
    );
    let pass = |now, failing: &[Op]| {
        failing.iter().for_each(|op| disk.fail_next(*op, ""));
        (reconciler.look_through_trash(now, 10).unwrap(), failures(reconciler.host()))
    };
    assert_eq!(pass(0, &[]), (2, 0), "too early is no failure");
    assert_eq!(pass(10, &[Op::Rename, Op::Unlink]), (2, 1), "both");
    assert_eq!(pass(10, &[Op::Rename]), (2, 1), "the copy");
    assert_eq!([pass(10, &[]), pass(10, &[])], [(1, 0), (0, 0)]);
}

#[test]
fn tombstone_is_needed_until_one_check_after_reaping() {
    let storage = PartitionStorage::open(MemDisk::new(), CLUSTER, "n1", DISK).unwrap();
    let reconciler = Reconciler::new(storage, deleted(&copy(0).topic), Node::default());
    reconciler.make(&copy(0)).unwrap();
    let mut clearing = Clearing::default();
    let mut check = |state: &Fixed, applied| {
        clearing.look(reconciler.plane(), state, Index(applied)).unwrap().map(|through| through.0)
    };
    let state = reconciler.metadata();
    assert_eq!([check(state, 20), check(state, 21)], [None, Some(8)]);
    let unverified = Fixed(Ok(Evidence { trust: Trust::Unwalked, ..empty() }));
    assert_eq!(
        [check(&unverified, 22), check(state, 22)],
        [None, None],
        "it may lack the tombstone"
    );
    assert_eq!(reconciler.sweep(0).unwrap().trashed.len(), 1);
    assert_eq!([check(state, 23), check(state, 24)], [Some(8), Some(8)]);
    assert_eq!(reconciler.look_through_trash(0, 0), Ok(1));
    assert_eq!([check(state, 25), check(state, 26)], [Some(8), Some(25)]);
}

#[test]
fn cursor_of_deleted_link_is_trashed() {
    let disk = MemDisk::new();
    let storage = PartitionStorage::open(disk.clone(), CLUSTER, "n1", DISK).unwrap();
    let (child, link) =
        (stamp(ResourceKind::Topic, "retry", 7), stamp(ResourceKind::Attachment, "retry", 8));
    let live = Fixed(Ok(Evidence { live: vec![link.clone()], ..empty() }));
    let metadata = Changing(RefCell::new(live.clone()));
    let reconciler =
        Reconciler::new(storage, &metadata, Node { leader: Some(live), ..Node::default() });
    reconciler.make(&copy(0)).unwrap();
    let permit =
        reconciler.ask_permit(Claim::Current { attachment: link.clone(), file: None }).unwrap();
    let cursor = Cursor { attachment: link.clone(), parent: copy(0).topic, next: 3 };
    reconciler.plane().replace_cursor(permit, &metadata, &copy(0), &child, None, &cursor).unwrap();
    assert_eq!(reconciler.drop_ended_cursors(), Ok(0), "it is in force");
    assert_eq!(reconciler.plane().cursors(&copy(0)), Ok(vec![(child, cursor)]));
    metadata.becomes(deleted(&link).0.unwrap());
    disk.fail_next(Op::Write, "");
    assert_eq!((reconciler.drop_ended_cursors(), failures(reconciler.host())), (Ok(0), 1));
    assert_eq!(reconciler.drop_ended_cursors(), Ok(1));
    assert_eq!(reconciler.plane().cursors(&copy(0)), Ok(Vec::new()));
    assert_eq!(reconciler.plane().trashed().unwrap().len(), 1);
}

#[test]
fn failed_sync_of_a_new_copy_is_retried_before_the_copy_is_used() {
    let uses: [fn(&PartitionStorage<MemDisk>) -> bool; 3] =
        [|it| it.create(&copy(0)).is_ok(), |it| it.lease(&copy(0)).is_ok(), |it| it.list().is_ok()];
    for (failures, succeeds) in [1, 3].into_iter().flat_map(|count| uses.map(|it| (count, it))) {
        let disk = MemDisk::new();
        let storage = PartitionStorage::open(disk.clone(), CLUSTER, "n1", DISK).unwrap();
        (0..failures).for_each(|_| disk.fail_next(Op::SyncDir, "data/topics"));
        assert!(storage.create(&copy(0)).is_err());
        if failures > 1 {
            assert_eq!([succeeds(&storage), succeeds(&storage)], [false, true]);
        }
        let stamp = format!("{}/stamp", Place::of(&copy(0)).dir());
        assert!(disk.synced(&["data/"]).files().contains_key(&stamp), "{failures} failures");
    }
}
