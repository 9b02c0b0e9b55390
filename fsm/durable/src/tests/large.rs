//! States that are spooled to a file, and states that are cheap to clone.

use super::{Machine, apply, transfer};
use crate::application::{App, Context};
use crate::{encode, entry};
use holdfast_consensus::traits::{SnapshotSource, StateMachine};
use holdfast_disk::MemDisk;
use holdfast_disk::mem_disk::LoseAll;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize, Serializer};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, RwLock};

/// A command replaces the state by 4 MiB of lines.
#[derive(Default, Serialize, Deserialize)]
struct Large<T>(T);

impl<T> App for Large<T>
where
    T: Default + FromIterator<String> + Serialize + DeserializeOwned + Send + Sync + 'static,
{
    type Command = ();
    type Reply = ();

    fn apply(&mut self, (): (), _: &Context) {
        self.0 = (0..4096).map(|n| format!("{n:1024}")).collect();
    }
}

fn filled<A: App<Command = ()>>(disk: &MemDisk) -> Machine<A> {
    let mut machine = Machine::open(disk.clone()).unwrap();
    apply(&mut machine, &[entry::start::<A>(0).unwrap(), encode::<A>(&(), 0).unwrap()]).unwrap();
    machine
}

/// Its deserialization records the longest list, and panics at a shortened one if it is `STRICT`.
#[derive(Default, Serialize, Deserialize)]
#[serde(from = "Vec<String>")]
struct Indexed<const STRICT: bool>(Vec<String>);

static LONGEST: AtomicUsize = AtomicUsize::new(0);

impl<const STRICT: bool> From<Vec<String>> for Indexed<STRICT> {
    fn from(lines: Vec<String>) -> Self {
        match STRICT {
            true => assert!(lines.len().is_multiple_of(4096), "the index names a missing line"),
            false => drop(LONGEST.fetch_max(lines.len(), Relaxed)),
        }
        Self(lines)
    }
}

impl<const STRICT: bool> FromIterator<String> for Indexed<STRICT> {
    fn from_iter<I: IntoIterator<Item = String>>(lines: I) -> Self {
        Self(lines.into_iter().collect())
    }
}

#[test]
fn a_large_state_is_verified_without_a_second_copy() {
    let disk = MemDisk::new();
    let mut machine = filled::<Large<Indexed<false>>>(&disk);
    machine.checkpoint().unwrap();
    let mut other = Machine::<Large<Indexed<false>>>::open(MemDisk::new()).unwrap();
    let restore = transfer(&mut machine, &mut other);
    assert!((512..530).contains(&LONGEST.load(Relaxed)));
    assert_eq!(disk.files().into_keys().collect::<Vec<_>>(), ["store/checkpoint"]);
    other.adopt(restore).unwrap();
    assert_eq!(other.view().read(|large| large.0.0.len()), 4096);
}

#[test]
fn a_state_that_needs_its_whole_collections_is_verified_in_full() {
    let disk = MemDisk::new();
    filled::<Large<Indexed<true>>>(&disk).checkpoint().unwrap();
    let reopened = Machine::<Large<Indexed<true>>>::open(disk).unwrap();
    assert_eq!(reopened.view().read(|large| large.0.0.len()), 4096);
}

#[test]
fn a_large_state_whose_last_element_cannot_be_read_back_is_never_stored() {
    #[derive(Serialize, Deserialize)]
    struct Line(#[serde(skip_serializing_if = "is_last")] String, u8);
    fn is_last(line: &str) -> bool {
        line.ends_with("4095")
    }
    #[derive(Default, Serialize, Deserialize)]
    struct Lines(Vec<Line>);
    impl FromIterator<String> for Lines {
        fn from_iter<I: IntoIterator<Item = String>>(lines: I) -> Self {
            Self(lines.into_iter().map(|line| Line(line, 0)).collect())
        }
    }

    let disk = MemDisk::new();
    let mut machine = filled::<Large<Lines>>(&disk);
    let [_, fault] = [(); 2].map(|()| machine.checkpoint().unwrap_err());
    assert!(fault.to_string().contains("at `4095.0`"), "{fault}");
    assert!(disk.files().is_empty());
}

#[test]
fn a_checkpoint_reuses_the_image_of_the_same_state_only() {
    static SERIALIZED: AtomicUsize = AtomicUsize::new(0);
    fn count<S: Serializer>(lines: &[String], serializer: S) -> Result<S::Ok, S::Error> {
        lines
            .serialize(serializer)
            .inspect(|_| _ = SERIALIZED.fetch_add(lines.len() / 4096, Relaxed))
    }
    #[derive(Default, Serialize, Deserialize)]
    struct Counted(#[serde(serialize_with = "count")] Vec<String>);
    impl FromIterator<String> for Counted {
        fn from_iter<I: IntoIterator<Item = String>>(lines: I) -> Self {
            Self(lines.into_iter().collect())
        }
    }

    for (commands_between, serializations) in [(0, 1), (1, 2)] {
        let disk = MemDisk::new();
        let mut machine = filled::<Large<Counted>>(&disk);
        SERIALIZED.store(0, Relaxed);
        let _image = machine.pin().unwrap();
        let command = encode::<Large<Counted>>(&(), 1).unwrap();
        for _ in 0..commands_between {
            apply(&mut machine, std::slice::from_ref(&command)).unwrap();
        }
        let applied = machine.checkpoint().unwrap();
        assert_eq!(SERIALIZED.load(Relaxed), serializations);
        let reopened = Machine::<Large<Counted>>::open(disk.crash(&mut LoseAll)).unwrap();
        assert_eq!(reopened.applied(), applied);
        assert_eq!(reopened.view().read(|large| large.0.0.len()), 4096);
    }
}

/// Serializing it waits while its gate is locked.
#[derive(Clone, Default, Deserialize)]
struct Gated {
    count: u64,
    #[serde(skip)]
    gate: Arc<RwLock<()>>,
}

impl Serialize for Gated {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        drop(self.gate.read());
        self.count.serialize(serializer)
    }
}

impl App for Gated {
    type Command = ();
    type Reply = ();

    fn apply(&mut self, (): (), _: &Context) {
        self.count += 1;
    }

    fn cheap_clone(&self) -> Option<Self> {
        Some(self.clone())
    }
}

#[test]
fn commands_do_not_wait_for_the_serialization_of_a_cheap_clone() {
    let disk = MemDisk::new();
    let mut machine = filled::<Gated>(&disk);
    let gate = machine.view().read(|state| Arc::clone(&state.gate));
    let closed = gate.write().unwrap();
    machine.begin_checkpoint().unwrap();
    let (_, mut image) = machine.pin().unwrap();
    apply(
        &mut machine,
        &[
            entry::named_capture(crate::schema::Schema::of::<Gated>().fingerprint, 0),
            encode::<Gated>(&(), 1).unwrap(),
        ],
    )
    .unwrap();
    assert_eq!(machine.view().read(|state| state.count), 2);
    drop((closed, machine));
    assert_eq!(image.next_chunk().unwrap().unwrap(), disk.files()["store/checkpoint"]);
    assert_eq!(Machine::<Gated>::open(disk).unwrap().view().read(|state| state.count), 1);
}
