//! Request ids, workloads with state, messages of invariants, and the length of a run.

use holdfast_durable::application::{App, Context};
use holdfast_sim::lab::{AppHarness, Random, Simulation, Workload};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// Hands out tickets that cannot be guessed, and takes them back. Request ids last for `WINDOW` milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Tickets<const WINDOW: u64> {
    open: BTreeSet<u64>,
    issued: u64,
    returned: u64,
}

impl<const WINDOW: u64> App for Tickets<WINDOW> {
    type Command = Option<u64>;
    type Reply = u64;

    const RETRY_WINDOW: Duration = Duration::from_millis(WINDOW);

    fn apply(&mut self, ticket: Option<u64>, context: &Context) -> u64 {
        match ticket {
            Some(ticket) => self.returned += u64::from(self.open.remove(&ticket)),
            None => self.issued += u64::from(self.open.insert(1_000_003 * context.index())),
        }
        1_000_003 * context.index()
    }
}

#[derive(Clone, Default)]
struct Holder(Vec<u64>);

impl Workload for Holder {
    type Command = Option<u64>;
    type Reply = u64;

    fn command(&mut self, random: &mut Random) -> Option<u64> {
        self.0.pop_if(|_| random.below(4) > 0)
    }

    fn on_reply(&mut self, command: &Option<u64>, ticket: &u64) {
        self.0.extend(command.is_none().then_some(ticket));
    }
}

fn tickets<const WINDOW: u64>() -> Simulation<AppHarness<Tickets<WINDOW>>> {
    Simulation::of_app_with(Holder::default())
}

#[test]
fn a_retry_is_executed_once_within_its_window() {
    let remembered = tickets::<600_000>().seeds(0..8).try_run().unwrap_or_else(|it| panic!("{it}"));
    let forgotten = tickets::<0>().seeds(0..8).try_run().unwrap_or_else(|it| panic!("{it}"));
    assert!(forgotten.retries < remembered.retries, "{forgotten}\n{remembered}");
}

#[test]
fn a_workload_uses_replies_and_an_invariant_says_what_is_wrong() {
    let simulation = tickets::<600_000>().check("few returns", |it| match it.returned {
        0..3 => Ok(()),
        count => Err(format!("{count} tickets came back")),
    });
    super::gallery::assert_reported(simulation, "invariant", ": 3 tickets came back\n");
}

#[test]
fn a_report_shows_the_end_of_a_long_state() {
    let simulation = Simulation::of_app::<Tickets<0>>(|_| None).shrink_for(Duration::ZERO);
    let failure = simulation.invariant("few", |it| it.issued < 100).try_run().expect_err("many");
    let evidence = failure.violation.evidence;
    assert!(evidence.len() > 1_000 && evidence.contains("issued: 100"), "{evidence}");
}

#[test]
fn the_length_of_a_run_can_be_set() {
    let commands = |operations| {
        let report = tickets::<600_000>().seeds(0..1).operations(operations).try_run();
        report.unwrap_or_else(|failure| panic!("{failure}")).commands
    };
    assert!((1..30).contains(&commands(20..21)));
    assert!((500..1_510).contains(&commands(1_400..1_500)));
}

#[expect(clippy::disallowed_types, reason = "applications may use a HashMap")]
type ByItem = std::collections::HashMap<u64, f64>;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Ratings(ByItem);

impl App for Ratings {
    type Command = (u64, f64);
    type Reply = ();

    fn apply(&mut self, (item, rating): (u64, f64), _: &Context) {
        self.0.insert(item, rating);
    }
}

#[test]
fn a_hash_map_in_the_state_gives_one_hash_for_a_seed() {
    let run =
        || Simulation::of_app::<Ratings>(|random| (random.below(50), 1.5)).seeds(0..2).try_run();
    let [first, second] = [run(), run()].map(|it| it.unwrap_or_else(|it| panic!("{it}")).hash);
    assert_eq!(first, second);
}

#[test]
fn a_nan_is_not_blamed_on_a_hash_map() {
    super::gallery::assert_reported(
        Simulation::of_app::<Ratings>(|_| (1, f64::NAN)),
        "deterministic-apply",
        "holds a NaN",
    );
}
