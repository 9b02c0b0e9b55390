//! Version counters, and the caches that they invalidate.

use crate::common::{
    apply_one, assign, attach, create, delete, detach, entry, fresh, part, put, restore, run,
    snapshot,
};
use bytes::Bytes;
use holdfast_consensus::Body;
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::records::TOPICS_PREFIX;
use holdfast_fsm::topics::{AddSchema, AlterTopic, TopicChange, TopicCommand};
use holdfast_fsm::view::{Cache, CatalogChange, Family};
use holdfast_fsm::{Command, ReadError, View};
use std::assert_matches;
use std::cell::Cell;

const FAMILIES: [Family; 4] = [Family::Topics, Family::Placements, Family::Links, Family::Keys];

#[test]
fn counters_increase_only_for_changed_names() {
    use Family::{Keys, Links, Placements, Topics};
    let mut machine = fresh();
    let view = machine.view();
    let old = |command: Command| command.encode(None).expect("it encodes");
    let new = |command: TopicCommand| command.encode(None, 1).expect("it encodes");
    let (name, document) = ("a".to_owned(), Bytes::from_static(b"{}"));
    let schema = new(TopicCommand::AddSchema(AddSchema { name, incarnation: 1, document }));
    let change = TopicChange { max_record_bytes: Some(Some(9000)), ..TopicChange::default() };
    let alter = AlterTopic { name: "a".to_owned(), incarnation: 1, version: 1, change };
    let alter = new(TopicCommand::Alter(alter));
    let steps: [(Bytes, &[(Family, &str)]); 12] = [
        (old(create("a")), &[(Topics, "a")]),
        (old(create("b")), &[(Topics, "b")]),
        (old(create("a")), &[]),
        (alter.clone(), &[(Topics, "a")]),
        (alter, &[]),
        (schema, &[(Topics, "a")]),
        (old(assign(part("a", 1, 2), 1)), &[(Placements, "a")]),
        (old(detach("b", None)), &[]),
        (old(attach(("b", 2), ("a", 1), &[0, 0, 0])), &[(Links, "b")]),
        (old(put("a", "1")), &[(Keys, "a")]),
        (old(Command::KvDelete { key: "b".into() }), &[]),
        (old(delete("a", None)), &[(Topics, "a"), (Placements, "a"), (Links, "b")]),
    ];
    let names: Vec<_> = FAMILIES.into_iter().flat_map(|of| [(of, "a"), (of, "b")]).collect();
    let of_name = |(family, name): &(Family, &str)| view.version_of(*family, name.as_bytes());
    for (index, (command, expected)) in (1..).zip(steps) {
        let before: Vec<_> = names.iter().map(of_name).collect();
        let families = FAMILIES.map(|family| view.version(family));
        let entries = run(vec![entry(index, Body::Command(command))]);
        machine.apply(&entries, &mut Vec::new()).expect("it applies");
        let increased = names.iter().zip(before).filter(|(name, before)| of_name(name) > *before);
        assert_eq!(increased.map(|(name, _)| *name).collect::<Vec<_>>(), expected, "entry {index}");
        for (family, before) in FAMILIES.into_iter().zip(families) {
            let is_expected = expected.iter().any(|(changed, _)| *changed == family);
            assert_eq!(view.version(family) > before, is_expected, "entry {index}, {family:?}");
        }
    }
}

#[test]
fn catalog_changes_are_listed_until_the_store_is_replaced() {
    use CatalogChange::{Assignments, Topic};
    let mut machine = fresh();
    let view = machine.view();
    let (start, unknown) = view.catalog_changes(None);
    assert_eq!(unknown, None);
    let placed = (0..3).map(|partition| assign(part("a", 1, partition), 1));
    for command in [create("a"), put("a", "1")].into_iter().chain(placed).chain([delete("a", None)])
    {
        apply_one(&mut machine, None, &command);
    }
    let topic = || Topic("a".to_owned());
    let rows = |partitions| Assignments("a".to_owned(), partitions);
    let (end, changes) = view.catalog_changes(Some(start));
    assert_eq!(
        changes,
        Some(vec![topic(), rows(0..1), rows(1..2), rows(2..3), topic(), rows(0..3)])
    );
    assert_eq!(view.catalog_changes(Some(end)), (end, Some(Vec::new())));

    let mut follower = fresh();
    let (before, _) = follower.view().catalog_changes(None);
    let (meta, chunks) = snapshot(&mut machine);
    let restored = restore(&mut follower, &meta, &chunks);
    follower.adopt(restored).expect("it is installed");
    assert_eq!(follower.view().catalog_changes(Some(before)).1, None);
}

#[test]
fn plain_write_to_topic_rows_invalidates_topic() {
    let mut machine = fresh();
    apply_one(&mut machine, None, &create("a"));
    let key = format!("{TOPICS_PREFIX}0000000000000001.0/schema/00000001");
    let view = machine.view();
    for command in [put(&key, "{}"), Command::KvDelete { key: key.clone().into() }] {
        let before = view.version_of(Family::Topics, b"a");
        apply_one(&mut machine, None, &command);
        assert!(view.version_of(Family::Topics, b"a") > before, "{command:?}");
    }
}

#[test]
fn cache_is_invalidated_by_change_snapshot_and_close() {
    let (mut machine, mut other) = (fresh(), fresh());
    let (view, reads) = (machine.view(), Cell::new(0));
    let mut cache = Cache::new(view.clone(), Family::Keys, 2);
    let mut get = |key: &[u8]| {
        let value = cache.get(key, |view: &View| {
            reads.set(reads.get() + 1);
            Ok(view.kv_get(key)?.value.map(|row| row.value))
        });
        value.map(|value| (value.unwrap_or_default(), reads.get()))
    };
    assert_eq!([get(b"a"), get(b"a")], [Ok(("".into(), 1)), Ok(("".into(), 1))]);
    apply_one(&mut machine, None, &put("a", "mine"));
    assert_eq!(get(b"a"), Ok(("mine".into(), 2)));
    apply_one(&mut machine, None, &put("b", "other"));
    assert_eq!(get(b"a"), Ok(("mine".into(), 2)));

    for value in ["1", "2", "theirs"] {
        apply_one(&mut other, None, &put("a", value));
    }
    let (before, (meta, chunks)) = (FAMILIES.map(|of| view.version(of)), snapshot(&mut other));
    let restored = restore(&mut machine, &meta, &chunks);
    machine.adopt(restored).expect("it is installed");
    assert!(FAMILIES.into_iter().zip(before).all(|(of, before)| view.version(of) > before));
    assert_eq!(get(b"a"), Ok(("theirs".into(), 3)));

    let past_its_capacity = [b"b", b"c", b"a"].map(|key| get(key).map(|(_, reads)| reads));
    assert_eq!(past_its_capacity, [Ok(4), Ok(5), Ok(6)]);
    drop(machine);
    assert_matches!(get(b"a"), Err(ReadError::Closed { .. }));
}
