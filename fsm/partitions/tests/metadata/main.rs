//! Tests the guard and the partition storage with a custom `Metadata` implementation.
#![forbid(unsafe_code)]

mod adoption;
mod arrival;
mod covering;
mod old_copies;

use bytes::Bytes;
use holdfast_consensus::codec;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::message::{Confirmation, Outcome};
use holdfast_consensus::traits::Contact;
use holdfast_consensus::{ClusterId, Index, MemberId, Term};
use holdfast_disk::MemDisk;
use holdfast_disk::mem_disk::Op;
use holdfast_partitions::clearing::Clearing;
use holdfast_partitions::guard::inquiry::{self, Question, Reply};
use holdfast_partitions::guard::{Claim, Guard, Keep, Proof, RuntimeStatus, Verdict};
use holdfast_partitions::keeper::{Event, Host, Reconciler};
use holdfast_partitions::metadata::{Deletion, Evidence, Metadata, StateId, Trust, Unreadable};
use holdfast_partitions::plane::{Cursor, PartitionStorage, Place, Volume};
use holdfast_partitions::stamp::{CopyStamp, ResourceKind, Stamp, VolumeId, move_name};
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

    fn failed(&self, _what: &str, why: &Keep) {
        assert_matches!(why, Keep::Disk(_));
        self.events.borrow_mut().push("failed");
    }

    fn done(&self, event: Event<'_>) {
        self.events.borrow_mut().push(match event {
            Event::Created(..) => "created",
            Event::Permitted(Proof::Local { .. }) => "permitted here",
            Event::Permitted(Proof::Confirmed { .. }) => "permitted by the leader",
            Event::Permitted(Proof::Covered { .. }) => "covered",
            Event::Uncovered(_) => "uncovered",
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
