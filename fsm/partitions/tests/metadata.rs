//! The guard and the directories with metadata that are no store of this project.
#![forbid(unsafe_code)]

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
use holdfast_partitions::metadata::{
    Deletion, Evidence, Metadata, Placement, StateId, Trust, Unreadable,
};
use holdfast_partitions::plane::{Cursor, Place, Plane, Volume};
use holdfast_partitions::stamp::{CopyStamp, Owner, ResourceKind, Stamp, VolumeId, move_name};
use std::cell::{Cell, RefCell};
use std::sync::Arc;

const CLUSTER: ClusterId = ClusterId(7);
const DISK: VolumeId = VolumeId(1);

/// Metadata that say the same to every claim, or nothing.
#[derive(Clone)]
struct Fixed(Result<Evidence, Unreadable>);

impl Metadata for Fixed {
    fn state_id(&self) -> Result<StateId, Unreadable> {
        let said = self.0.clone()?;
        let (cluster, state_epoch) = (said.cluster, said.state_epoch);
        Ok(StateId { cluster, state_epoch, generation: said.generation })
    }

    fn evidence(&self, _claim: &Claim) -> Result<Evidence, Unreadable> {
        self.0.clone()
    }
}

/// A state that was walked, and holds nothing.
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

fn standing() -> RuntimeStatus {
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

/// What a leader with this state answers.
fn leader(state: &Fixed, question: &[u8]) -> Outcome {
    match inquiry::answer(state, question) {
        Some((index, answer)) => {
            Outcome::Confirmed(Confirmation { leader: MemberId(2), term: Term(4), index, answer })
        }
        None => Outcome::Unknown(Refusal::Busy),
    }
}

#[test]
fn a_failed_read_keeps_the_copy_and_says_why() {
    let gone = Claim::CopyGone(copy(0));
    let closed = Fixed(Err(Unreadable("the store is closed".to_owned())));
    let keep = Guard::new().prove(gone.clone(), &closed, &standing());
    assert_eq!(keep, Err(Keep::Unreadable("the store is closed".to_owned())));
    // A permit that was given before the store was closed is void as well.
    let plane = Plane::open(MemDisk::new(), CLUSTER, "n1", DISK).unwrap();
    let place = plane.create(&copy(0)).unwrap();
    let state = deleted(&copy(0).topic);
    let permit = Guard::new().prove(gone.clone(), &state, &standing()).unwrap();
    assert_eq!(plane.trash(permit, &closed).unwrap_err().code(), "unreadable");
    // References and shared pointers to metadata are metadata.
    let shared = Arc::new(&state);
    let permit = Guard::new().prove(gone, &shared, &standing()).unwrap();
    assert_eq!(plane.trash(permit, &shared), Ok(place));
}

#[test]
fn the_leader_is_asked_for_what_is_not_known_here_and_both_must_agree() {
    let gone = || Claim::CopyGone(copy(0));
    let (behind, ahead) = (Fixed(Ok(empty())), deleted(&copy(0).topic));
    let ask = |own: &Fixed, other: &Fixed| {
        let ask = |question: Bytes| leader(other, &question);
        Guard::new().ask_leader(gone(), own, standing, 1, ask)
    };
    let permit = ask(&ahead, &ahead).unwrap();
    assert!(matches!(permit.proof(), Proof::Confirmed { index: Index(9), .. }), "{permit:?}");
    assert_eq!(ask(&ahead, &behind).unwrap_err(), Keep::LeaderUnknown);
    // The leader says that it is gone, and the own state, as far applied, has never heard of that.
    assert_eq!(ask(&behind, &ahead).unwrap_err().code(), "unknown");
    let other = Fixed(Ok(Evidence { cluster: ClusterId(8), ..empty() }));
    assert_eq!(ask(&ahead, &other).unwrap_err().code(), "no-answer");
}

#[test]
fn the_replica_is_looked_at_again_once_the_leader_has_answered() {
    let state = deleted(&copy(0).topic);
    let looks = Cell::new(0);
    let stopping = || {
        looks.set(looks.get() + 1);
        RuntimeStatus { shutting_down: looks.get() > 1, ..standing() }
    };
    let ask = |question: Bytes| leader(&state, &question);
    let keep = Guard::new().ask_leader(Claim::CopyGone(copy(0)), &state, stopping, 1, ask);
    assert_eq!(keep, Err(Keep::ShuttingDown));
}

#[test]
fn a_verdict_counts_only_under_the_very_question() {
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
    let unwalked = Evidence { trust: Trust::Unwalked, ..own };
    assert_eq!(inquiry::agrees(&claim, &verdict, &unwalked), Err(Keep::Unwalked));
}

#[test]
fn a_sweep_takes_what_is_permitted_and_tells_of_each() {
    let plane = Plane::open(MemDisk::new(), CLUSTER, "n1", DISK).unwrap();
    for partition in 0..3 {
        plane.create(&copy(partition)).unwrap();
    }
    let state = deleted(&copy(0).topic);
    let mut told = Vec::new();
    let permit = |copy: CopyStamp| match copy.partition {
        1 => Err(Keep::ShuttingDown),
        _ => Guard::new().prove(Claim::CopyGone(copy), &state, &standing()),
    };
    let trashed = |place: &Place, proof: &Proof| told.push((format!("{place}"), proof.to_string()));
    let sweep = plane.sweep_with(&state, permit, trashed).unwrap();
    assert_eq!(sweep.kept.iter().map(|(_, keep)| keep).collect::<Vec<_>>(), [&Keep::ShuttingDown]);
    let places: Vec<_> = sweep.trashed.iter().map(ToString::to_string).collect();
    assert_eq!(
        told.iter().map(|(place, _)| place).collect::<Vec<_>>(),
        places.iter().collect::<Vec<_>>()
    );
    assert!(places.len() == 2 && told[0].1.contains("was deleted by entry i9"), "{told:?}");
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
    /// What the leader knows instead.
    leader: Option<Fixed>,
    /// Records in a copy from which its partition has moved away.
    length: Cell<Option<u64>>,
}

impl Host for Node {
    fn standing(&self, volume: &Volume, state_epoch: u64) -> RuntimeStatus {
        RuntimeStatus { volume: volume.volume, state_epoch, ..standing() }
    }

    fn nonce(&self) -> u64 {
        u64::from(self.questions.get())
    }

    fn ask(&self, question: Bytes) -> Outcome {
        self.questions.set(self.questions.get() + 1);
        leader(self.leader.as_ref().unwrap_or(&deleted(&copy(0).topic)), &question)
    }

    fn length(&self, place: &Place) -> Option<u64> {
        assert_eq!(*place, Place::of(&copy(0)));
        self.length.get()
    }

    fn failed(&self, _what: &str, why: &Keep) {
        assert!(matches!(why, Keep::Disk(_)), "{why}");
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
fn a_keeper_follows_the_metadata_and_destroys_only_what_is_proved_gone() {
    let plane = Plane::open(MemDisk::new(), CLUSTER, "n1", DISK).unwrap();
    let live = Evidence { live: vec![copy(0).topic, copy(0).placed], ..empty() };
    let metadata = Changing(RefCell::new(Fixed(Ok(live.clone()))));
    let keeper = Reconciler::new(plane, &metadata, Node::default());
    let kept = |keeper: &Reconciler<_, _, Node>, questions| {
        let sweep = keeper.sweep(questions).unwrap();
        sweep.kept.iter().map(|(_, keep)| keep.code()).collect::<Vec<_>>()
    };
    keeper.make(&copy(0)).unwrap();
    assert_eq!(kept(&keeper, 1), ["live"]);
    // The topic is missing here, and only the leader knows that it is gone: that is not enough.
    metadata.becomes(empty());
    assert_eq!(kept(&keeper, 0), ["unknown"]);
    assert_eq!(keeper.host().questions.get(), 0, "no question is left");
    assert_eq!(kept(&keeper, 1), ["unknown"]);
    assert_eq!(keeper.host().questions.get(), 1);
    assert_eq!(*keeper.host().events.borrow(), ["created"]);

    let Fixed(Ok(gone)) = deleted(&copy(0).topic) else { panic!("it can be read") };
    metadata.becomes(gone.clone());
    assert!(kept(&keeper, 0).is_empty());
    metadata.becomes(live.clone());
    assert_eq!(keeper.look_through_trash(0, 10), Ok(1));
    assert_eq!(kept(&keeper, 0), ["live"], "it came back");
    metadata.becomes(gone);
    assert!(kept(&keeper, 0).is_empty());
    assert_eq!(keeper.look_through_trash(0, 10), Ok(1));
    assert_eq!(keeper.look_through_trash(10, 10), Ok(1));
    assert_eq!(keeper.look_through_trash(10, 10), Ok(0));
    let events = keeper.host().events.take();
    let trashed = ["permitted here", "trashed"];
    let expected = [&["created"][..], &trashed, &["put back"], &trashed, &["reaped"]].concat();
    assert_eq!(events, expected);

    // After a restore the first pass only learns of the new epoch.
    keeper.make(&copy(0)).unwrap();
    metadata.becomes(Evidence { state_epoch: 1, ..live });
    assert_eq!(kept(&keeper, 0), ["other-epoch"]);
    assert_eq!(kept(&keeper, 0), ["live"]);
}

#[test]
fn a_copy_that_its_partition_left_goes_once_the_owner_has_as_much_and_nobody_writes() {
    let placement = |length, forced_at| Placement {
        stamp: Stamp { incarnation: 8, ..copy(0).placed },
        topic: copy(0).topic,
        partition: 0,
        owner: Owner { node: "n2".to_owned(), volume: VolumeId(2) },
        length,
        forced_at,
    };
    let moved = |length, forced_at| {
        let placement = placement(length, forced_at);
        let live = vec![copy(0).topic, placement.stamp.clone()];
        Fixed(Ok(Evidence { live, placement: Some(placement), ..empty() }))
    };
    let sweep = |state: &Fixed, length| {
        let plane = Plane::open(MemDisk::new(), CLUSTER, "n1", DISK).unwrap();
        plane.create(&copy(0)).unwrap();
        let host =
            Node { leader: Some(state.clone()), length: Cell::new(length), ..Node::default() };
        let keeper = Reconciler::new(plane, state.clone(), host);
        let sweep = keeper.sweep(1).unwrap();
        assert_eq!(sweep.kept.len() + sweep.trashed.len(), 1);
        (sweep.kept.first().map(|(_, keep)| keep.code()), keeper)
    };
    assert_eq!(sweep(&moved(5, None), None).0, Some("in-use"), "nobody has said that it is closed");
    assert_eq!(sweep(&moved(5, None), Some(6)).0, Some("shorter"));
    assert_eq!(sweep(&moved(5, Some(8)), Some(0)).0, Some("forced"));
    let (kept, keeper) = sweep(&moved(5, None), Some(5));
    assert_eq!(kept, None);
    // The leader is asked again before it goes for good, and not before it is time.
    for (now, there, questions) in [(0, 1, 1), (9, 1, 1), (10, 1, 2), (10, 0, 2)] {
        assert_eq!(keeper.look_through_trash(now, 10), Ok(there), "{now}");
        assert_eq!(keeper.host().questions.get(), questions, "{now}");
    }
    let events = keeper.host().events.take();
    assert_eq!(events[1..], ["trashed", "permitted by the leader", "reaped"], "{events:?}");
}

#[test]
fn a_note_of_discarded_records_leaves_the_trash_in_its_time_too() {
    let plane = Plane::open(MemDisk::new(), CLUSTER, "n1", DISK).unwrap();
    let (topic, state) = (copy(0).topic, deleted(&copy(0).topic));
    let keeper = Reconciler::new(plane, state.clone(), Node::default());
    let permit = keeper.ask_permit(Claim::Gone(topic.clone())).unwrap();
    assert_eq!(keeper.plane().discard(permit, &state, &topic, 1, b"record").unwrap().count(), 1);
    let there = [0, 9, 10, 10].map(|now| keeper.look_through_trash(now, 10).unwrap());
    assert_eq!(there, [1, 1, 1, 0]);
}

#[test]
fn a_stamp_that_cannot_be_read_may_need_any_tombstone() {
    let disk = MemDisk::new();
    let plane = Plane::open(disk.clone(), CLUSTER, "n1", DISK).unwrap();
    let place = plane.create(&copy(0)).unwrap();
    disk.flip_bit(&format!("{}/stamp", place.dir()), 20, 1).unwrap();
    let (mut clearing, state) = (Clearing::default(), deleted(&copy(0).topic));
    assert_eq!([20, 21].map(|at| clearing.look(&plane, &state, Index(at))), [Ok(None), Ok(None)]);
    let told = clearing.unreadable().unwrap();
    assert!(told.contains(&place.dir()), "{told}");
    disk.flip_bit(&format!("{}/stamp", place.dir()), 20, 1).unwrap();
    clearing.look(&plane, &state, Index(22)).unwrap();
    assert_eq!(clearing.unreadable(), None);
}

/// How often the host has heard of a failure since this was asked last.
fn failures(host: &Node) -> usize {
    host.events.take().iter().filter(|event| **event == "failed").count()
}

#[test]
fn a_disk_that_fails_to_empty_the_trash_is_told_of_once_a_look() {
    let disk = MemDisk::new();
    let plane = Plane::open(disk.clone(), CLUSTER, "n1", DISK).unwrap();
    let (topic, state) = (copy(0).topic, deleted(&copy(0).topic));
    let keeper = Reconciler::new(plane, state.clone(), Node::default());
    keeper.make(&copy(0)).unwrap();
    keeper.sweep(0).unwrap();
    let permit = keeper.ask_permit(Claim::Gone(topic.clone())).unwrap();
    assert_eq!(keeper.plane().discard(permit, &state, &topic, 1, b"record").unwrap().count(), 1);
    let look = |now, failing: &[Op]| {
        failing.iter().for_each(|op| disk.fail_next(*op, ""));
        (keeper.look_through_trash(now, 10).unwrap(), failures(keeper.host()))
    };
    assert_eq!(look(0, &[]), (2, 0), "too early is no failure");
    assert_eq!(look(10, &[Op::Rename, Op::Unlink]), (2, 1), "both");
    assert_eq!(look(10, &[Op::Rename]), (2, 1), "the copy");
    assert_eq!([look(10, &[]), look(10, &[])], [(1, 0), (0, 0)]);
}

#[test]
fn a_tombstone_is_needed_until_its_copy_has_left_the_trash_and_for_one_look_more() {
    let plane = Plane::open(MemDisk::new(), CLUSTER, "n1", DISK).unwrap();
    let keeper = Reconciler::new(plane, deleted(&copy(0).topic), Node::default());
    keeper.make(&copy(0)).unwrap();
    let mut clearing = Clearing::default();
    let mut look = |state: &Fixed, applied| {
        clearing.look(keeper.plane(), state, Index(applied)).unwrap().map(|through| through.0)
    };
    let state = keeper.metadata();
    assert_eq!([look(state, 20), look(state, 21)], [None, Some(8)]);
    let unwalked = Fixed(Ok(Evidence { trust: Trust::Unwalked, ..empty() }));
    assert_eq!([look(&unwalked, 22), look(state, 22)], [None, None], "it may lack the tombstone");
    assert_eq!(keeper.sweep(0).unwrap().trashed.len(), 1);
    assert_eq!([look(state, 23), look(state, 24)], [Some(8), Some(8)]);
    assert_eq!(keeper.look_through_trash(0, 0), Ok(1));
    assert_eq!([look(state, 25), look(state, 26)], [Some(8), Some(25)]);
}

#[test]
fn a_cursor_that_its_broker_forgot_goes_to_the_trash_once_its_link_has_ended() {
    let disk = MemDisk::new();
    let plane = Plane::open(disk.clone(), CLUSTER, "n1", DISK).unwrap();
    let (child, link) =
        (stamp(ResourceKind::Topic, "retry", 7), stamp(ResourceKind::Attachment, "retry", 8));
    let live = Fixed(Ok(Evidence { live: vec![link.clone()], ..empty() }));
    let metadata = Changing(RefCell::new(live.clone()));
    let keeper = Reconciler::new(plane, &metadata, Node { leader: Some(live), ..Node::default() });
    keeper.make(&copy(0)).unwrap();
    let permit =
        keeper.ask_permit(Claim::Current { attachment: link.clone(), file: None }).unwrap();
    let cursor = Cursor { attachment: link.clone(), parent: copy(0).topic, next: 3 };
    keeper.plane().replace_cursor(permit, &metadata, &copy(0), &child, None, &cursor).unwrap();
    assert_eq!(keeper.drop_ended_cursors(), Ok(0), "it is in force");
    assert_eq!(keeper.plane().cursors(&copy(0)), Ok(vec![(child, cursor)]));
    metadata.becomes(deleted(&link).0.unwrap());
    disk.fail_next(Op::Write, "");
    assert_eq!((keeper.drop_ended_cursors(), failures(keeper.host())), (Ok(0), 1));
    assert_eq!(keeper.drop_ended_cursors(), Ok(1));
    assert_eq!(keeper.plane().cursors(&copy(0)), Ok(Vec::new()));
    assert_eq!(keeper.plane().trashed().unwrap().len(), 1);
}
