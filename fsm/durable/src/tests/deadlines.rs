//! Which entries apply the command for a deadline, when the leader proposes them, and which builds get them.

use super::compatibility::hex;
use super::evolution::{gate, new, runs};
use super::{Machine, transfer};
use crate::application::{App, Context};
use crate::internal::{NOT_DUE, Rejection, Summary, Timer, check_entry};
use bytes::Bytes;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Body, Entries, Entry, Index, LogId, Micros};
use serde::{Deserialize, Serialize};
use std::assert_matches;
use std::time::Duration;

const SECOND: Micros = 1_000_000;

/// The parameters say which of the two methods for deadlines a build has.
#[derive(Default, Serialize, Deserialize)]
struct Alarm<const HAS_TIME: bool, const HAS_COMMAND: bool> {
    at: Option<Micros>,
    rings: u64,
}

type With = Alarm<true, true>;
type Without = Alarm<false, false>;

#[derive(Serialize, Deserialize)]
enum Command {
    Set(Option<Micros>),
    /// It does not check the time.
    Ring,
}

impl<const HAS_TIME: bool, const HAS_COMMAND: bool> App for Alarm<HAS_TIME, HAS_COMMAND> {
    type Command = Command;
    type Reply = ();

    fn apply(&mut self, command: Command, _: &Context) {
        match command {
            Command::Set(at) => self.at = at,
            Command::Ring => {
                self.at = None;
                self.rings += 1;
            }
        }
    }

    fn deadline(&self, _: u16) -> Option<Duration> {
        self.at.filter(|_| HAS_TIME).map(Duration::from_micros)
    }

    fn deadline_command() -> Option<Command> {
        HAS_COMMAND.then_some(Command::Ring)
    }
}

/// Applies the entries as one batch with this log time, and returns the last result.
fn apply_at<A: App>(machine: &mut Machine<A>, time: Micros, batch: &[Bytes]) -> Bytes {
    let entry = |(bytes, index): (&Bytes, u64)| Entry {
        id: LogId::new(1, index),
        time,
        body: Body::Command(bytes.clone()),
    };
    let entries = batch.iter().zip(machine.applied().last.index.0 + 1..).map(entry);
    let mut replies = Vec::new();
    machine.apply(&Entries::new(entries.collect()).unwrap(), &mut replies).unwrap();
    replies.pop().unwrap().1
}

/// Moves the cluster to the build of this machine.
fn prepare<A: App>(machine: &mut Machine<A>) {
    let entry = gate(machine, runs::<A>()).preparation(0).unwrap().unwrap();
    apply_at(machine, 0, &[entry]);
}

fn started<A: App>() -> Machine<A> {
    let mut machine = new();
    prepare(&mut machine);
    machine
}

fn set(at: Option<Micros>) -> Bytes {
    crate::internal::encode_named::<With>(&Command::Set(at), None, 0).unwrap()
}

fn ring() -> Bytes {
    gate(&started::<With>(), runs::<With>()).deadline(&Command::Ring, 0).unwrap()
}

#[test]
fn the_command_is_applied_only_while_a_deadline_is_due() {
    // The entries between the alarm for 100 and the last one, the log time of that, and whether it rings.
    let cases = [
        (vec![], 99, false),
        (vec![], 100, true),
        (vec![], 101, true),
        (vec![set(None)], 100, false),
        (vec![set(Some(101))], 100, false),
        (vec![set(Some(99))], 99, true),
    ];
    for (between, time, rings) in cases {
        let mut machine = started::<With>();
        apply_at(&mut machine, 0, &[set(Some(100))]);
        let result = apply_at(&mut machine, time, &[&between[..], &[ring()]].concat());
        assert_eq!(result != NOT_DUE, rings, "{between:?} at {time}");
        assert_eq!(apply_at(&mut machine, time, &[ring()]), NOT_DUE);
        assert_eq!(machine.view().read(|alarm| alarm.rings), u64::from(rings));
    }
}

#[test]
fn a_loaded_state_counts_as_due_until_a_batch_has_run() {
    let deadline = |machine: &Machine<With>| machine.view().summary().deadline;
    assert_eq!(deadline(&new()), None);
    for at in [None, Some(100)] {
        let mut machine = started::<With>();
        apply_at(&mut machine, 0, &[set(at)]);
        assert_eq!(deadline(&machine), at.map(Duration::from_micros));
        machine.checkpoint().unwrap();
        let mut reopened = Machine::open(machine.disk().clone()).unwrap();
        assert_eq!(deadline(&reopened), Some(Duration::ZERO));
        assert_eq!(apply_at(&mut reopened, 1, &[ring()]), NOT_DUE);
        assert_eq!(deadline(&reopened), deadline(&machine));
    }
}

#[test]
fn deadlines_start_with_the_upgrade_even_if_the_version_was_not_raised() {
    let mut old = started::<Without>();
    apply_at(&mut old, 0, &[set(Some(100))]);
    let mut machine = new::<With>();
    let restore = transfer(&mut old, &mut machine);
    machine.adopt(restore).unwrap();
    assert_eq!(machine.view().summary().deadline, None);
    let mixed = gate(&machine, runs::<Without>());
    assert_matches!(mixed.deadline(&Command::Ring, 0), Err(Rejection::Pending));
    assert_matches!(mixed.preparation(0), Ok(None));
    prepare(&mut machine);
    assert_eq!(machine.view().summary().deadline, Some(Duration::from_micros(100)));
}

#[test]
fn a_build_without_deadlines_stops_at_their_entry() {
    assert_eq!(hex(&ring()), "0b00000000000000000000000000000000000001000104d8276452696e67");
    assert_eq!(check_entry::<With>(&ring()), Ok(()));
    assert!(check_entry::<Without>(&ring()).unwrap_err().contains("`deadline_command`"));
}

#[test]
#[should_panic = "`deadline_command` returns no command"]
fn a_deadline_without_a_command_is_reported() {
    apply_at(&mut started::<Alarm<true, false>>(), 0, &[set(Some(100))]);
}

#[test]
fn the_leader_proposes_at_the_deadline_or_to_record_log_time() {
    // The last entry has the log time of ten seconds. The deadline, the time since that entry, and the wait.
    let cases = [
        (None, 60 * SECOND, None),
        (Some(9 * SECOND), 0, Some(0)),
        (Some(11 * SECOND), SECOND - 1, Some(1)),
        (Some(11 * SECOND), SECOND, Some(0)),
        (Some(Micros::MAX), 4 * SECOND - 1, Some(1)),
        (Some(Micros::MAX), 4 * SECOND, Some(0)),
    ];
    for (deadline, elapsed, wait) in cases {
        let deadline = deadline.map(Duration::from_micros);
        let mut summary = Summary::default();
        summary.applied = Index(3);
        summary.time = 10 * SECOND;
        summary.deadline = deadline;
        let mut timer = Timer::default();
        timer.wait(&summary, 500);
        let now = 500 + elapsed;
        assert_eq!(timer.wait(&summary, now), wait.map(Duration::from_micros), "{deadline:?}");
        timer.on_proposal(now);
        assert_eq!(timer.wait(&summary, now), wait.map(|_| Duration::from_millis(10)));
    }
}
