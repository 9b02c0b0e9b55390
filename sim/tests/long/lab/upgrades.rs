//! Upgrades from one version of an application to the next: a correct one, and each usual mistake.

use super::gallery::assert_reported;
use holdfast_durable::application::{App, Context};
use holdfast_sim::lab::{AppHarness, Simulation};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt::Debug;

/// Version 1 keeps a sum and the amounts that it has seen.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Old(u64, BTreeSet<u64>);

/// Inside a tuple, the gate cannot count its variants.
#[derive(Debug, Serialize, Deserialize)]
enum OldCommand {
    Add(u64),
}

impl App for Old {
    type Command = (OldCommand,);
    type Reply = u64;

    const VERSION: u16 = 1;

    fn apply(&mut self, (OldCommand::Add(amount),): (OldCommand,), _: &Context) -> u64 {
        self.1.insert(amount);
        self.0 += amount;
        self.0
    }
}

/// Version 2 adds `Reset`. The parameters select how it deviates from a correct one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct New<const NEEDS: u16 = 2, const LIMIT: u64 = 1_000_000, const START: u64 = 0>(
    u64,
    BTreeSet<u64>,
);

#[derive(Debug, Serialize, Deserialize)]
enum Command {
    Add(u64),
    Reset,
}

impl<const NEEDS: u16, const LIMIT: u64, const START: u64> Default for New<NEEDS, LIMIT, START> {
    fn default() -> Self {
        Self(START, BTreeSet::new())
    }
}

impl<const NEEDS: u16, const LIMIT: u64, const START: u64> App for New<NEEDS, LIMIT, START> {
    type Command = (Command,);
    type Reply = u64;

    const VERSION: u16 = 2;

    fn needs((command,): &(Command,)) -> u16 {
        if matches!(command, Command::Reset) { NEEDS } else { 0 }
    }

    fn apply(&mut self, (command,): (Command,), _: &Context) -> u64 {
        match command {
            Command::Add(amount) => {
                self.1.insert(amount);
                self.0 = LIMIT.min(self.0 + amount);
            }
            Command::Reset => self.0 = 0,
        }
        self.0
    }
}

fn upgrade<A>() -> Simulation<AppHarness<A>>
where
    A: App<Command = (Command,), Reply = u64> + Clone + Debug + PartialEq,
{
    Simulation::of_app::<A>(|random| match random.below(10) {
        0 | 1 => (Command::Reset,),
        amount => (Command::Add(amount),),
    })
    .upgrade_from::<Old>()
}

#[test]
fn a_correct_upgrade_passes_and_the_gate_holds_the_new_command_back() {
    let report = upgrade::<New>().seeds(0..10).try_run().unwrap_or_else(|it| panic!("{it}"));
    assert!(report.upgrades > 10 && report.held_back > 0 && report.snapshots > 0, "{report}");
    assert!(report.verdicts > 0, "{report:?}");
}

#[test]
fn the_new_command_commits_after_the_upgrade() {
    let is_never_reset = |it: &New| it.0 > 0 || it.1.is_empty();
    assert_reported(upgrade().invariant("never reset", is_never_reset), "invariant", "Reset");
}

#[test]
fn a_changed_default_is_harmless() {
    let report = upgrade::<New<2, 1_000_000, 77>>().seeds(10..16).try_run();
    let report = report.unwrap_or_else(|failure| panic!("{failure}"));
    assert!(report.upgrades > 0, "{report}");
}

#[test]
fn a_version_that_applies_an_old_command_differently() {
    assert_reported(upgrade::<New<2, 30>>(), "upgrade", "applies an old command differently");
}

#[test]
fn a_new_command_without_needs_is_held_back_by_its_name() {
    let report = upgrade::<New<0>>().seeds(0..6).try_run().unwrap_or_else(|it| panic!("{it}"));
    assert!(report.held_back > 0, "{report}");
}

#[test]
fn a_version_that_wraps_the_state() {
    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Wider(New, u64);

    impl App for Wider {
        type Command = (Command,);
        type Reply = u64;

        const VERSION: u16 = 2;

        fn apply(&mut self, command: (Command,), context: &Context) -> u64 {
            self.0.apply(command, context)
        }
    }
    assert_reported(upgrade::<Wider>(), "upgrade", "cannot read the state of the old one");
}

#[test]
fn a_version_that_stores_a_set_as_a_list() {
    /// Both are encoded alike, but only the hash of the list depends on the order.
    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Listed(u64, Vec<u64>);

    impl App for Listed {
        type Command = (OldCommand,);
        type Reply = u64;

        const VERSION: u16 = 1;

        fn apply(&mut self, command: (OldCommand,), context: &Context) -> u64 {
            let mut old = Old(self.0, self.1.iter().copied().collect());
            let reply = old.apply(command, context);
            *self = Self(old.0, old.1.into_iter().collect());
            reply
        }
    }
    let simulation = Simulation::of_app::<Listed>(|random| (OldCommand::Add(random.below(9)),));
    assert_reported(simulation.upgrade_from::<Old>(), "upgrade", "hash equal states differently");
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Account {
    balance: u64,
}

impl App for Account {
    type Command = serde_json::Value;
    type Reply = u64;

    fn apply(&mut self, amount: serde_json::Value, _: &Context) -> u64 {
        self.balance += amount.as_u64().unwrap_or(0);
        self.balance
    }
}

/// Counts deposits in a new field, from the version `FROM` on.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Counted<const FROM: u16> {
    #[serde(default)]
    deposits: u64,
    balance: u64,
    #[serde(default)]
    migrations: Vec<u64>,
}

impl<const FROM: u16> App for Counted<FROM> {
    type Command = serde_json::Value;
    type Reply = u64;

    const VERSION: u16 = 1;

    fn apply(&mut self, amount: serde_json::Value, context: &Context) -> u64 {
        self.deposits += u64::from(context.version() >= FROM);
        self.balance += amount.as_u64().unwrap_or(0);
        self.balance
    }

    fn migrate(&mut self, context: &Context) {
        self.migrations.push(context.index());
    }
}

fn counted<const FROM: u16>() -> Simulation<AppHarness<Counted<FROM>>> {
    Simulation::of_app(|random| serde_json::Value::from(random.below(9))).upgrade_from::<Account>()
}

#[test]
fn a_state_gains_a_field_and_is_migrated_once() {
    let once =
        |it: &Counted<1>| it.migrations.len() == 1 || it.migrations.is_empty() && it.deposits == 0;
    let report = counted().invariant("one migration", once).seeds(0..12).try_run();
    let report = report.unwrap_or_else(|failure| panic!("{failure}"));
    assert!(report.upgrades > 10 && report.snapshots > 0, "{report}");
    assert_reported(
        counted::<1>().invariant("unused", |it| it.deposits == 0),
        "invariant",
        "deposits: 1",
    );
}

#[test]
fn a_new_field_that_changes_before_the_upgrade_is_complete() {
    assert_reported(counted::<0>(), "upgrade", "`Context::version`");
}

#[test]
fn a_new_command_that_the_gate_cannot_see() {
    /// No deserializer can list the variants of an untagged enum.
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Hidden {
        Any((Command,)),
    }
    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Opaque(New);

    impl App for Opaque {
        type Command = Hidden;
        type Reply = u64;

        const NAME: &str = "Old";
        const VERSION: u16 = 2;

        fn apply(&mut self, Hidden::Any(command): Hidden, context: &Context) -> u64 {
            self.0.apply(command, context)
        }
    }
    // Only about one seed in twenty gets the command past the gate.
    let simulation = Simulation::of_app::<Opaque>(|_| Hidden::Any((Command::Reset,))).seeds(0..200);
    assert_reported(simulation.upgrade_from::<Old>(), "upgrade", "return it from `needs`");
}
