//! Broken state machines. The book shows them, so each is as short as its mistake allows.
#![expect(clippy::disallowed_types, clippy::disallowed_methods, reason = "these are the mistakes")]

use super::counter::{self, CORRECT, State, Storage, read, replace, write_and_rename};
use holdfast_durable::application::{App, Context};
use holdfast_log::disk::Disk;
use holdfast_sim::lab::{AppHarness, Harness, MemDisk, Simulation};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The failure must be found, and shrink to fewer than 20 commands, which the report lists.
#[track_caller]
pub(super) fn assert_reported<H: Harness>(
    simulation: Simulation<H>,
    property: &str,
    mistake: &str,
) -> Vec<String> {
    let failure = simulation.shrink_runs(300).try_run().expect_err("the machine is broken");
    println!("{failure}");
    assert_eq!(failure.violation.property, property, "{failure}");
    assert!(failure.violation.evidence.contains(mistake), "{failure}");
    assert!(failure.commands.len() < 20, "{failure}");
    let text = failure.to_string();
    assert!(failure.commands.iter().all(|command| text.contains(command)), "{text}");
    failure.commands
}

#[test]
fn a_machine_that_iterates_a_hash_map() {
    // ANCHOR: hash-map
    /// Assigns each task to the worker that has the fewest.
    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Scheduler(HashMap<u64, u64>);

    impl App for Scheduler {
        type Command = u64;
        type Reply = Option<u64>;

        fn apply(&mut self, new_worker: u64, _: &Context) -> Option<u64> {
            self.0.entry(new_worker).or_default();
            // Among workers with equal loads, the order of iteration decides.
            let (worker, load) = self.0.iter_mut().min_by_key(|(_, load)| **load)?;
            *load += 1;
            Some(*worker)
        }
    }
    // ANCHOR_END: hash-map
    let simulation = Simulation::of_app::<Scheduler>(|random| random.below(4));
    assert_reported(simulation, "deterministic-apply", "iteration order of a `HashMap`");
}

#[test]
fn a_machine_that_reads_the_clock() {
    // ANCHOR: clock
    /// The second at which each lease expires.
    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Leases(BTreeMap<u64, u64>);

    impl App for Leases {
        type Command = u64;
        type Reply = ();

        fn apply(&mut self, lease: u64, _: &Context) {
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            self.0.insert(lease, now.as_secs() + 30);
        }
    }
    // ANCHOR_END: clock
    let simulation = Simulation::of_app::<Leases>(|random| random.below(3));
    assert_reported(simulation, "deterministic-apply", "reads the clock");
}

#[test]
fn a_clock_that_ticks_during_the_diagnosis_is_reported_at_the_first_command() {
    /// The clock ticks after this many readings: during the run, and again while it is diagnosed.
    const TICKS: [u64; 2] = [250, 800];
    static READINGS: AtomicU64 = AtomicU64::new(0);

    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Times(Vec<usize>);

    impl App for Times {
        type Command = u64;
        type Reply = ();

        fn apply(&mut self, _: u64, _: &Context) {
            let readings = READINGS.fetch_add(1, Ordering::Relaxed);
            self.0.push(TICKS.partition_point(|tick| *tick <= readings));
        }
    }
    let simulation = Simulation::of_app::<Times>(|random| random.below(3));
    assert_eq!(assert_reported(simulation, "deterministic-apply", "reads the clock").len(), 1);
}

#[test]
fn a_machine_that_reads_a_fine_clock_is_not_blamed_for_its_hash_map() {
    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Seen(HashMap<u64, u128>);

    impl App for Seen {
        type Command = u64;
        type Reply = ();

        fn apply(&mut self, key: u64, _: &Context) {
            self.0.insert(key, UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos());
        }
    }
    let simulation = Simulation::of_app::<Seen>(|random| random.below(3));
    assert_reported(simulation, "deterministic-apply", "reads the clock");
}

#[test]
fn a_machine_whose_snapshot_omits_a_field() {
    // ANCHOR: snapshot
    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Orders {
        open: Vec<u64>,
        #[serde(skip)]
        last_id: u64,
    }

    impl App for Orders {
        type Command = ();
        type Reply = u64;

        fn apply(&mut self, (): (), _: &Context) -> u64 {
            self.last_id += 1;
            self.open.push(self.last_id);
            self.last_id
        }
    }
    // ANCHOR_END: snapshot
    assert_reported(Simulation::of_app::<Orders>(|_| ()), "snapshot-round-trip", "snapshot omits");
}

#[test]
fn a_machine_that_stores_its_applied_index_apart_from_its_data() {
    // ANCHOR: index
    let two_files = Storage {
        // Each file is replaced atomically, but a crash can come between the two.
        save: |disk, state| {
            replace(disk, "store/sum", &state.sum)?;
            replace(disk, "store/applied", &state.applied)
        },
        load: |disk| {
            Ok(State { sum: read(disk, "store/sum")?, applied: read(disk, "store/applied")? })
        },
        ..CORRECT
    };
    // ANCHOR_END: index
    assert_reported(
        counter::simulation(two_files),
        "crash-recovery",
        "applied index apart from its data",
    );
}

#[test]
fn a_machine_that_acknowledges_a_checkpoint_before_the_sync() {
    // ANCHOR: sync
    // The file is synced, but the directory that holds its new name is not.
    let unsynced =
        Storage { save: |disk, state| write_and_rename(disk, "store/state", state), ..CORRECT };
    // ANCHOR_END: sync
    assert_reported(
        counter::simulation(unsynced),
        "durable-checkpoint",
        "checkpoint before the sync",
    );
}

#[test]
fn a_machine_that_removes_its_last_checkpoint_too_early() {
    let save = |disk: &MemDisk, state: &State| {
        if read::<State>(disk, "store/state")?.sum > 0 {
            disk.unlink("store/state")?;
        }
        replace(disk, "store/state", state)
    };
    let simulation = counter::simulation(Storage { save, ..CORRECT });
    assert_reported(simulation, "durable-checkpoint", "gives up its last checkpoint");
}

/// Charges each client once. It detects retries with a table of the last `CLIENTS` clients.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Charges<const CLIENTS: usize>(VecDeque<u64>);

impl<const CLIENTS: usize> App for Charges<CLIENTS> {
    type Command = u64;
    type Reply = bool;

    fn apply(&mut self, client: u64, _: &Context) -> bool {
        let is_new = !self.0.contains(&client);
        if is_new {
            self.0.push_front(client);
            self.0.truncate(CLIENTS);
        }
        is_new
    }
}

fn charges<const CLIENTS: usize>(clients: u64) -> Simulation<AppHarness<Charges<CLIENTS>>> {
    Simulation::of_app(move |random| random.below(clients))
        .model(BTreeSet::new(), |charged, client| charged.insert(*client))
}

#[test]
fn a_table_of_retries_that_forgets_clients() {
    let commands = assert_reported(charges::<8>(12), "model", "the replies to");
    assert_eq!(commands.len(), 10, "nine clients and one retry: {commands:?}");
}

/// This takes 129 clients and one retry, so no run of fewer than 130 commands shows it.
#[test]
fn a_table_of_retries_that_forgets_clients_after_the_128th() {
    let failure = charges::<128>(132).shrink_for(Duration::ZERO).try_run().expect_err("it forgets");
    assert_eq!(failure.violation.property, "model", "{failure}");
    assert!(failure.commands.len() >= 130, "{failure}");
    assert!(failure.to_string().contains("the last 40 of"), "{failure}");
}
