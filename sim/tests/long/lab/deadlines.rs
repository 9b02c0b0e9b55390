//! Applications with deadlines.

use super::gallery::assert_reported;
use holdfast_durable::application::{App, Context};
use holdfast_sim::lab::{AppHarness, Harness, Journaled, Random, Report, Simulation};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

const DAY: Duration = Duration::from_hours(24);

/// Version 1 has no deadlines. A build that is not `CORRECT` never removes alarm 0.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Alarms<const VERSION: u16 = 2, const CORRECT: bool = true>(BTreeMap<u64, Duration>);

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Command {
    Set { id: u64, after: Duration },
    Cancel(u64),
    Ring,
}

impl<const VERSION: u16, const CORRECT: bool> App for Alarms<VERSION, CORRECT> {
    type Command = Command;
    /// The alarms that ring.
    type Reply = Vec<u64>;
    const VERSION: u16 = VERSION;

    fn apply(&mut self, command: Command, context: &Context) -> Vec<u64> {
        match command {
            Command::Set { id, after } => self.0.insert(id, context.time() + after),
            Command::Cancel(id) => self.0.remove(&id),
            Command::Ring => {
                let due =
                    self.0.extract_if(.., |id, at| *at <= context.time() && (CORRECT || *id > 0));
                return due.map(|(id, _)| id).collect();
            }
        };
        Vec::new()
    }

    fn deadline(&self, _: u16) -> Option<Duration> {
        self.0.values().copied().min().filter(|_| VERSION > 1)
    }

    fn deadline_command() -> Option<Command> {
        (VERSION > 1).then_some(Command::Ring)
    }
}

fn workload(random: &mut Random) -> Command {
    let id = random.below(3);
    let after =
        random.pick(&[Duration::ZERO, Duration::from_millis(20), Duration::from_secs(60), DAY]);
    random.pick(&[Command::Set { id, after }, Command::Set { id, after }, Command::Cancel(id)])
}

/// Runs with a model that requires an alarm for every ring.
#[track_caller]
fn run<H: Harness<Command = Command, Reply = Vec<u64>>>(simulation: Simulation<H>) -> Report {
    let step = |model: &mut Alarms, command: &Command, context: &Context| {
        let rung = model.apply(command.clone(), context);
        assert!(!matches!(command, Command::Ring) || !rung.is_empty(), "no alarm is due");
        rung
    };
    let report = simulation.model_with_context(Alarms::default(), step).try_run();
    let report = report.unwrap_or_else(|failure| panic!("{failure}"));
    println!("{report}");
    assert!(report.deadlines > 0, "{report}");
    report
}

fn alarms<const VERSION: u16>() -> Simulation<AppHarness<Alarms<VERSION>>> {
    Simulation::of_app(workload)
}

#[test]
fn alarms_ring_only_when_they_are_due_under_every_fault() {
    let report = run(alarms::<2>().seeds(0..6));
    assert!(report.crashes > 0 && report.snapshots > 0, "{report}");
}

#[test]
fn a_store_has_deadlines_too() {
    let read = |store: &Journaled<Alarms>| Ok(store.state().clone());
    run(Simulation::of_store(workload, read).seeds(6..10));
}

#[test]
fn an_upgrade_adds_deadlines_or_keeps_them() {
    assert!(run(alarms::<2>().upgrade_from::<Alarms<1>>().seeds(10..14)).upgrades > 0);
    assert!(run(alarms::<3>().upgrade_from::<Alarms<2>>().seeds(14..18)).upgrades > 0);
}

#[test]
fn a_run_skips_the_day_before_its_last_alarm() {
    let daily = Simulation::of_app::<Alarms>(|_| Command::Set { id: 0, after: DAY });
    run(daily.operations(20..21).seeds(0..1));
}

#[test]
fn a_command_that_leaves_its_deadline_in_place_is_reported() {
    let simulation = Simulation::of_app::<Alarms<2, false>>(workload);
    assert_reported(simulation, "deadline", "leaves that deadline in place");
}
