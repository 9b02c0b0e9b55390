//! What an older build may drop of a newer one's values.

use super::evolution::{gate, new, runs};
use super::{Machine, apply, transfer};
use crate::application::{App, Context};
use crate::value::{self, Value};
use crate::{decode_reply, entry};
use holdfast_consensus::traits::StateMachine;
use serde::{Deserialize, Deserializer, Serialize};
use std::cell::Cell;

#[expect(clippy::disallowed_types, reason = "applications may use a HashSet")]
type Channels = std::collections::HashSet<String>;

macro_rules! types {
    ($($item:item)*) => { $(#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)] $item)* };
}

types! {
    struct Plain { title: String }
    #[derive(Default)]
    enum Kind { #[default] Task, Bug }
    struct Task { #[serde(default)] kind: Kind, title: String, #[serde(default)] due: Option<u64> }
    struct Painted { title: String, #[serde(default = "blue")] color: Vec<u16> }
    struct Loose { title: String, #[serde(default)] extra: serde_json::Value }
    enum Rule { Tag(u64), Above { limit: u64 }, Not(Box<Rule>), All(Vec<Rule>) }
}

fn blue() -> Vec<u16> {
    vec![0, 0, 255]
}

fn title() -> String {
    "a".to_owned()
}

fn task(kind: Kind) -> Task {
    Task { kind, title: title(), due: None }
}

fn is_read_by<Old: Value>(new: &impl Value) -> bool {
    value::decode::<Old>(&value::encode(new, true).unwrap()).is_ok()
}

#[test]
fn only_a_field_with_exactly_its_default_may_be_dropped() {
    assert!(is_read_by::<Plain>(&task(Kind::Task)) && !is_read_by::<Plain>(&task(Kind::Bug)));
    let painted = |color| Painted { title: title(), color };
    assert!(is_read_by::<Vec<Plain>>(&vec![painted(blue()), painted(blue())]));
    assert!(!is_read_by::<Plain>(&painted(vec![255, 0, 0])));
    assert!(!is_read_by::<Vec<Plain>>(&vec![painted(blue()), painted(vec![255, 0, 0])]));
    assert!(!is_read_by::<Plain>(&Loose { title: title(), extra: 0.into() }));
}

#[test]
fn a_reply_that_would_lose_a_field_is_an_error() {
    let reply = |kind| decode_reply::<Old>(&entry::named_reply(&task(kind), true));
    assert_eq!(reply(Kind::Task), Ok(Plain { title: title() }));
    assert!(reply(Kind::Bug).unwrap_err().to_string().contains("`kind`"));
}

thread_local! {
    /// The number of items that were decoded.
    static DECODED: Cell<usize> = const { Cell::new(0) };
}

fn counted<'de, D: Deserializer<'de>>(input: D) -> Result<String, D::Error> {
    DECODED.set(DECODED.get() + 1);
    String::deserialize(input)
}

fn channels() -> Channels {
    ["web".to_owned(), "store".to_owned()].into()
}

fn table() -> Vec<u64> {
    (0..1000).collect()
}

types! {
    #[derive(Default)]
    struct Old { items: Vec<Plain>, rules: Vec<Rule>, next: u64 }
    #[derive(Default)]
    struct New<const VERSION: u16> {
        items: Vec<Item>,
        rules: Vec<Rule>,
        next: u64,
        #[serde(default)] sold: u64,
    }
    struct Item { #[serde(deserialize_with = "counted")] title: String, #[serde(default = "channels")] channels: Channels }
}

const ITEMS: usize = 4000;

fn rule(seed: u64, depth: u32) -> Rule {
    let next = |step| rule(crate::hash::mix(seed, step), depth - 1);
    match seed % if depth == 0 { 2 } else { 4 } {
        0 => Rule::Tag(seed),
        1 => Rule::Above { limit: seed },
        2 => Rule::Not(next(0).into()),
        _ => Rule::All(vec![next(1), next(2)]),
    }
}

impl App for Old {
    type Command = Plain;
    type Reply = Plain;
    const NAME: &str = "shop";

    fn apply(&mut self, item: Plain, _: &Context) -> Plain {
        self.items.extend(vec![item.clone(); ITEMS]);
        self.rules.extend((0..300).map(|seed| rule(seed, 6)));
        item
    }
}

impl<const VERSION: u16> App for New<VERSION> {
    type Command = Task;
    type Reply = Plain;
    const NAME: &str = "shop";
    const VERSION: u16 = VERSION;

    fn apply(&mut self, Task { title, .. }: Task, _: &Context) -> Plain {
        self.items.extend((0..ITEMS).map(|_| Item { title: title.clone(), channels: channels() }));
        self.rules.extend((0..300).map(|seed| rule(seed, 6)));
        Plain { title }
    }
}

/// An old machine after one request, and a new one that has installed its snapshot.
fn upgrading() -> (Machine<Old>, Machine<New<1>>) {
    let mut old = new::<Old>();
    let command = entry::encode_named::<Old>(&Plain { title: title() }, Some(9.into()), 0);
    apply(&mut old, &[entry::start::<Old>(0).unwrap(), command.unwrap()]).unwrap();
    let mut later = new();
    let snapshot = transfer(&mut old, &mut later);
    later.adopt(snapshot).unwrap();
    (old, later)
}

#[test]
fn a_large_state_is_decoded_a_few_times_during_an_upgrade_and_can_be_rolled_back() {
    let (old, mut later) = upgrading();
    DECODED.set(0);
    later.checkpoint().unwrap();
    // One decoding verifies the state, and two confirm the default of the set.
    assert!(DECODED.get() < 4 * ITEMS, "{} items", DECODED.get());
    let reopened = Machine::<Old>::open(later.disk().clone()).unwrap();
    assert_eq!(reopened.view().read(Old::clone), old.view().read(Old::clone));
}

#[test]
fn a_large_default_may_be_dropped_too() {
    types! {
        struct Tabled { title: String, #[serde(default = "table")] table: Vec<u64> }
    }
    for (table, is_default) in [(table(), true), (Vec::from_iter(1..=1000), false)] {
        let mut bytes = value::encode(&Tabled { title: title(), table }, false).unwrap();
        bytes.extend(value::encode_defaults::<Tabled>(&bytes[1..], true).unwrap());
        assert_eq!(value::decode::<Plain>(&bytes).is_ok(), is_default);
    }
}

#[test]
fn a_rollback_replays_the_log_in_place_of_a_checkpoint_with_an_early_write() {
    let (_, mut later) = upgrading();
    later.view().lock_mut().unwrap().app.sold = 1;
    later.checkpoint().unwrap();
    let reopened = Machine::<Old>::open(later.disk().clone()).unwrap();
    assert_eq!(reopened.applied().last.index.0, 0);
}

#[test]
fn a_retry_is_recognized_although_its_command_has_gained_a_default() {
    let (_, mut later) = upgrading();
    let retry = |kind| gate(&later, runs::<Old>()).command(&task(kind), Some(9.into()), 1).unwrap();
    let retries = [retry(Kind::Task), retry(Kind::Bug)];
    let results = apply(&mut later, &retries).unwrap();
    assert_eq!(decode_reply::<New<1>>(&results[0]), Ok(Plain { title: title() }));
    assert_eq!(results[1], entry::ID_REUSED);
}

#[test]
fn outside_an_upgrade_a_default_differs_from_an_empty_value() {
    #[derive(Default, Serialize, Deserialize)]
    struct Canvas;
    impl App for Canvas {
        type Command = Painted;
        type Reply = ();

        fn apply(&mut self, _: Painted, _: &Context) {}
    }
    let paint = |color| {
        entry::encode_named::<Canvas>(&Painted { title: title(), color }, Some(9.into()), 0)
            .unwrap()
    };
    let log = [entry::start::<Canvas>(0).unwrap(), paint(Vec::new()), paint(blue())];
    assert_eq!(apply(&mut new::<Canvas>(), &log).unwrap()[2], entry::ID_REUSED);
}

#[test]
fn only_a_state_that_was_stored_too_deep_may_stay_so() {
    #[derive(Default, Serialize, Deserialize)]
    struct Chain {
        previous: Option<Box<Chain>>,
    }
    impl App for Chain {
        type Command = ();
        type Reply = ();

        fn apply(&mut self, (): (), _: &Context) {
            for _ in 0..520 {
                self.previous = Some(Box::new(std::mem::take(self)));
            }
        }
    }
    let mut machine = new::<Chain>();
    let log = [entry::start::<Chain>(0), entry::encode_named::<Chain>(&(), None, 0)];
    apply(&mut machine, &log.map(Result::unwrap)).unwrap();
    assert!(machine.checkpoint().unwrap_err().to_string().contains("512 levels"));
    // Release 0.1.4 has no limit.
    machine.view().lock_mut().unwrap().depth_max = usize::MAX;
    machine.checkpoint().unwrap();
    Machine::<Chain>::open(machine.disk().clone()).unwrap().checkpoint().unwrap();
}

#[test]
fn a_retired_field_must_be_empty_in_data_of_an_earlier_version() {
    types! {
        #[derive(Default)]
        struct Retired<const VERSION: u16> {
            #[serde(default, skip_serializing)] items: Vec<Plain>,
            #[serde(alias = "rules")] filters: Vec<Rule>,
            #[serde(default, skip_serializing)] next: u64,
        }
    }
    impl<const VERSION: u16> App for Retired<VERSION> {
        type Command = Plain;
        type Reply = Plain;
        const NAME: &str = "shop";
        const VERSION: u16 = VERSION;

        fn apply(&mut self, item: Plain, _: &Context) -> Plain {
            item
        }
    }
    let (mut old, _) = upgrading();
    old.checkpoint().unwrap();
    assert!(Machine::<Retired<1>>::open(old.disk().clone()).is_ok());
    let error = Machine::<Retired<2>>::open(old.disk().clone()).err().unwrap().to_string();
    assert!(error.contains("would discard the field `items` of version 0"), "{error}");
    old.view().lock_mut().unwrap().app.items.clear();
    old.checkpoint().unwrap();
    assert!(Machine::<Retired<2>>::open(old.disk().clone()).is_ok());
}
