//! The version gate, the initial state, request ids and comparisons.

use super::compatibility::hex;
use super::evolution::new;
use super::{Machine, apply, transfer};
use crate::application::{App, Context};
use crate::internal::{self, Requirement, announced, required_to_join, state_hash};
use crate::{decode_reply, encode, entry};
use holdfast_consensus::traits::StateMachine;
use holdfast_disk::MemDisk;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Starts at its version, and adds `STEP` for each command.
#[derive(Serialize, Deserialize)]
struct Tally<const VERSION: u16, const STEP: u64 = 1>(u64);

impl<const VERSION: u16, const STEP: u64> Default for Tally<VERSION, STEP> {
    fn default() -> Self {
        Self(VERSION.into())
    }
}

#[derive(Serialize, Deserialize)]
enum Command {
    #[serde(alias = "Increment")]
    Add,
    AddWithNote(String),
}

impl<const VERSION: u16, const STEP: u64> App for Tally<VERSION, STEP> {
    type Command = Command;
    type Reply = u64;
    const VERSION: u16 = VERSION;
    /// The entries of the tests are a microsecond apart.
    const RETRY_WINDOW: Duration = Duration::from_micros(3);

    fn needs(command: &Command) -> u16 {
        if matches!(command, Command::Add) { 1 } else { 2 }
    }

    fn apply(&mut self, _: Command, _: &Context) -> u64 {
        self.0 += STEP;
        self.0
    }
}

fn once(command: &Command) -> bytes::Bytes {
    entry::positional_command::<Tally<2>>(command, Some(9.into()), 7).unwrap()
}

#[test]
fn the_gate_names_the_member_and_the_cause() {
    assert_eq!(announced::<Tally<2>>(), 0x302, "an alias is no variant");
    let new = Requirement::command::<Tally<2>>(&Command::AddWithNote("long enough".into()), false);
    for (member, used, expected) in [
        (Some(0x302), 0, None),
        (Some(0x202), 0x200, Some("n2 runs version 1, but version 2 is needed; upgrade it")),
        (Some(0x301), 0x300, Some("n2 runs a build that lacks this command; upgrade it")),
        (Some(0), 1, Some("n2 last ran Holdfast 0.1.2; start it with this release, or remove it")),
        (None, 0x200, Some("n2 has not announced its version; start it, or remove it")),
        (None, 0x300, None),
    ] {
        let problem = new.check("n2", member, used).err().map(|it| it.to_string());
        assert_eq!(problem.as_deref(), expected, "{member:x?}, {used:x}");
    }
}

#[test]
fn a_new_member_must_apply_whatever_can_pass_the_gate() {
    assert_eq!(required_to_join(0x200, [0x302, 0x303].into_iter()), 0x302);
    assert_eq!(required_to_join(0x300, [0x302, 0x201].into_iter()), 0x300);
}

#[test]
fn a_later_version_replays_from_the_recorded_initial_state() {
    let [first, late] = [entry::initial::<Tally<1>>(0), entry::initial::<Tally<2>>(1)];
    let add = encode::<Tally<1>>(&Command::Add, 0).unwrap();
    let mut machine = new::<Tally<2>>();
    apply(&mut machine, &[first.unwrap(), add, late.unwrap()]).unwrap();
    assert_eq!(machine.view().read(|tally| tally.0), 2);
}

#[test]
fn a_request_runs_once_within_its_window_even_across_a_snapshot() {
    let (mut from, mut to) = (new::<Tally<2>>(), new::<Tally<2>>());
    let (add, other) = (once(&Command::Add), once(&Command::AddWithNote(String::new())));
    let mut results = apply(&mut from, std::slice::from_ref(&add)).unwrap();
    let restore = transfer(&mut from, &mut to);
    to.adopt(restore).unwrap();
    results.extend(apply(&mut to, &[add.clone(), other, add.clone(), add]).unwrap());
    assert_eq!(results.remove(2), internal::ID_REUSED);
    let replies: Vec<_> = results.iter().map(|it| decode_reply::<Tally<2>>(it).unwrap()).collect();
    assert_eq!(replies, [3, 3, 3, 4]);
}

#[test]
fn a_comparison_covers_the_captured_state_even_after_a_restart() {
    fn digest<A: App>(restarts: bool) -> u128 {
        let (disk, add) = (MemDisk::new(), encode::<Tally<2>>(&Command::Add, 0).unwrap());
        let mut machine = Machine::<A>::open(disk.clone()).unwrap();
        apply(&mut machine, &[add.clone(), entry::capture(0), add]).unwrap();
        if restarts {
            machine.checkpoint().unwrap();
            machine = Machine::open(disk).unwrap();
        }
        apply(&mut machine, &[entry::compare(0)]).unwrap();
        machine.applied().digest
    }
    assert_eq!(digest::<Tally<2>>(true), digest::<Tally<2>>(false));
    assert_ne!(digest::<Tally<2, 5>>(false), digest::<Tally<2>>(false));
}

#[test]
#[expect(clippy::disallowed_types, reason = "applications may use them")]
fn the_hash_depends_on_the_order_of_lists_only() {
    use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
    let unordered = || {
        let map: HashMap<_, _> = (0..64).zip(1..).collect::<HashMap<u8, u8>>();
        state_hash(&(map, (0..64).collect::<HashSet<u8>>()))
    };
    assert_eq!(unordered(), unordered());
    assert_ne!(state_hash(&vec![1, 2]), state_hash(&vec![2, 1]));
    assert_eq!(state_hash(&VecDeque::from([1, 2])), state_hash(&vec![1, 2]));
    let map = |first, second| state_hash(&BTreeMap::from([("a", first), ("b", second)]));
    assert_ne!(map(1, 2), map(2, 1));
    let golden = (Some(-1_i8), "text", vec![1.5_f32], BTreeMap::from([(1_u128, Command::Add)]));
    assert_eq!(state_hash(&golden), 3_996_775_834_903_308_748);
}

#[test]
fn golden_entries_and_checkpoint_of_version_2() {
    let nonce = "07000000000000000000000000000000";
    let entries = [
        (entry::initial::<Tally<2>>(7).unwrap(), ["0300", nonce, "0003", "0002"]),
        (once(&Command::Add), ["0002", nonce, "010900000000000000000000000000000003", "00"]),
        (entry::capture(7), ["0400", nonce, "", ""]),
        (entry::compare(7), ["0500", nonce, "", ""]),
    ];
    let disk = MemDisk::new();
    let mut machine = Machine::<Tally<2>>::open(disk.clone()).unwrap();
    for (entry, expected) in entries {
        assert_eq!(hex(&entry), expected.concat());
        apply(&mut machine, &[entry]).unwrap();
    }
    machine.checkpoint().unwrap();
    let expected = concat!(
        "484641505053544102000000",                     // magic and version
        "010404c18cacdaa695e1f78bb0afc0d8f796b082fc01", // term, index, log time, digest
        "8006",                                         // newest entry type
        "00000000000000",                               // configuration and registry
        "010900000000000000000000000000000005",         // one request: id and expiry
        "af9bf7d89787aa90e201020003",                   // the hash of its command, and its result
        "0001",                                         // no captured hash; the state is hashed
        "03",                                           // the application's state
        "92d42408",                                     // checksum
    );
    assert_eq!(hex(&disk.files()["store/checkpoint"]), expected);
    let error = Machine::<Tally<1>>::open(disk).err().unwrap().to_string();
    assert!(error.contains("needs version 2 of the application"), "{error}");
}
