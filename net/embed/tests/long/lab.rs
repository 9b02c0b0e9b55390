//! The example job queue in the simulator.

#[path = "../../examples/queue.rs"]
#[expect(dead_code, reason = "the simulator does not run the server")]
mod example;

use example::{Command, Queue, Reply};
use holdfast::sim::{AppHarness, Random, Simulation, Workload};
use std::time::Duration;

/// The jobs that the clients have pushed, and the leases that they hold.
#[derive(Clone, Default)]
struct Workers {
    pushed: Vec<u64>,
    held: Vec<(u64, u64)>,
}

impl Workload for Workers {
    type Command = Command;
    type Reply = Reply;

    fn command(&mut self, random: &mut Random) -> Command {
        let command = match random.below(10) {
            0..3 => Some(Command::Claim(Duration::from_millis(random.below(300)))),
            3..5 => self.held.pop().map(|(job, lease)| Command::Complete { job, lease }),
            5 => Some(Command::Claim(Duration::from_hours(24))),
            6 => self.pushed.pop().map(Command::Cancel),
            _ => None,
        };
        command.unwrap_or_else(|| Command::Push("job".into()))
    }

    fn on_reply(&mut self, _: &Command, reply: &Reply) {
        match *reply {
            Reply::Pushed(job) => self.pushed.push(job),
            Reply::Claimed { job, lease, .. } => self.held.push((job, lease)),
            Reply::Done | Reply::NotFound => {}
        }
    }
}

fn simulation() -> Simulation<AppHarness<Queue<2>>> {
    Simulation::of_app_with::<Queue<2>>(Workers::default()).check("one place per job", |queue| {
        let both = queue.leased.keys().find(|job| queue.ready.contains_key(job));
        both.map_or(Ok(()), |job| Err(format!("job {job} is both ready and leased")))
    })
}

/// A lease id serves as a fencing token.
fn leases_are_distinct(queue: &Queue<2>) -> Result<(), String> {
    let mut holders = std::collections::BTreeMap::new();
    queue.leased.iter().try_for_each(|(job, lease)| match holders.insert(lease.id, job) {
        Some(other) => Err(format!("jobs {other} and {job} share lease {}", lease.id)),
        None => Ok(()),
    })
}

#[test]
fn the_queue_survives_every_fault() {
    let report = simulation().check("distinct leases", leases_are_distinct).seeds(0..6).try_run();
    let report = report.unwrap_or_else(|failure| panic!("{failure}"));
    assert!(report.retries > 0 && report.crashes > 0 && report.snapshots > 0, "{report}");
    assert!(report.deadlines > 0, "{report}");
}

#[test]
fn the_queue_survives_an_upgrade_that_adds_a_command() {
    let report = simulation().upgrade_from::<Queue<1>>().seeds(6..12).try_run();
    let report = report.unwrap_or_else(|failure| panic!("{failure}"));
    assert!(report.upgrades > 0 && report.held_back > 0, "{report}");
}

#[test]
fn the_workers_complete_and_cancel_real_jobs() {
    let simulation = simulation().invariant("short", |queue| queue.ready.len() < 30);
    let failure = simulation.shrink_for(Duration::ZERO).try_run().expect_err("the queue grows");
    for name in ["Complete", "Cancel"] {
        let has_succeeded = |line: &String| line.contains(name) && line.ends_with("-> Done");
        assert!(failure.commands.iter().any(has_succeeded), "{failure}");
    }
}
