//! The playground's longer sessions and its tours, without a browser.

use crate::common::playground::{MILLI, events, last_look, looks, plan, post};
use holdfast_consensus::rng::SplitMix64;
use holdfast_sim::campaign::{Source, Watch, run_source};
use holdfast_sim::playground::{Action, Move, Plan, Playground, static_tours};
use holdfast_sim::tape::Tape;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::Path;

fn texts<'a>(events: &'a [Value], kind: &str) -> Vec<&'a str> {
    events.iter().filter(|it| it["type"] == kind).filter_map(|it| it["text"].as_str()).collect()
}

/// Rejects Rust's debug output, the ids of traces such as `t2.i5`, and member ids.
fn assert_is_sentence(text: &str) {
    let is_id = |word: &str| {
        let is_number = word.strip_prefix(['t', 'i']).is_some_and(|it| it.parse::<u64>().is_ok());
        is_number || word.len() == 16 && u64::from_str_radix(word, 16).is_ok()
    };
    let is_type =
        |word: &str| word != "AppendEntries" && word.chars().skip(1).any(char::is_uppercase);
    let mut words = text.split(|c: char| !c.is_alphanumeric());
    let has_ids = words.any(|word| is_id(word) || is_type(word));
    assert!(text.ends_with('.') && !text.contains(['{', '[']) && !has_ids, "{text}");
}

const ACTIONS: [Action; 31] = {
    use Action::*;
    [
        Put,
        Put,
        CreateTopic,
        Produce,
        DeleteTopic,
        Lead,
        PowerLoss,
        Kill,
        Start,
        Start,
        Start,
        Pause,
        Resume,
        Isolate,
        Cut,
        Mute,
        Heal,
        Heal,
        FillDisk,
        FreeDisk,
        Corrupt,
        BackUp,
        Restore,
        Wipe,
        Add,
        Remove,
        Timeout,
        Snapshot,
        Read,
        Drop,
        Delay,
    ]
};

/// Varies the level of a read, and directs a drop or a delay at the last message that was sent.
fn aim(plan: &mut Plan, position: usize) {
    let Move { at, action, .. } = plan.moves[position];
    if action == Action::Read {
        plan.moves[position].value = ["local", "bounded", "linearizable"][position % 3].to_owned();
    } else if matches!(action, Action::Drop | Action::Delay) {
        let before =
            events(&Plan { moves: plan.moves[..position].to_vec(), until: at, ..plan.clone() });
        if let Some(sent) =
            before.iter().rfind(|it| it["type"] == "sent" && !it["flight"].is_null())
        {
            let node = serde_json::from_value(sent["node"].clone()).expect("a node");
            (plan.moves[position].node, plan.moves[position].name) = (node, sent["id"].to_string());
        }
    }
}

/// The page asks for spans in its own rhythm, and rewinds. Neither may change the run.
#[test]
fn random_sessions_keep_every_property_and_replay_from_their_tapes() {
    let mut rescheduled = 0;
    for seed in 0..12 {
        let mut random = SplitMix64::new(seed);
        let mut pick = |len: usize| usize::try_from(random.next_u64() % len as u64).expect("small");
        let draw = |step: u64| {
            (step / 2 * 300, ACTIONS[pick(ACTIONS.len())], pick(5), ["n2", "7", ""][pick(3)])
        };
        let mut whole = plan("on", 7_000, &(0..40).map(draw).collect::<Vec<_>>());
        for n in 0..whole.moves.len() {
            aim(&mut whole, n);
        }

        let (mut playground, mut pieces, mut from) =
            (Playground::default(), Vec::<Value>::new(), 0);
        for until in [450, 900, 3_333, 2_100, 7_000].map(|it| it * MILLI) {
            let moves = whole.moves.iter().filter(|it| it.at <= until).cloned().collect();
            from = until.min(from);
            let span = post(
                &mut playground,
                "/events",
                &json!({ "plan": Plan { moves, until, ..whole.clone() }, "from": from }),
            );
            pieces.retain(|event| event["at"].as_u64() < Some(from));
            pieces.extend(span["events"].as_array().expect("a list").iter().cloned());
            from = until;
        }
        texts(&pieces, "note").into_iter().for_each(assert_is_sentence);
        let all = events(&whole);
        rescheduled += all.iter().filter(|it| it["type"] == "rescheduled").count();
        for node in 0..5 {
            let [mut piecewise, mut at_once] = [&pieces, &all].map(|it| last_look(it, node));
            (piecewise["at"], at_once["at"]) = (Value::Null, Value::Null);
            assert_eq!(piecewise, at_once, "seed {seed}");
        }
        let notes = |events: Vec<Value>| {
            events.into_iter().filter(|it| it["type"] != "look").collect::<Vec<_>>()
        };
        assert!(notes(pieces) == notes(all), "seed {seed}");

        let saved = post(&mut playground, "/save", &json!(whole));
        let tape = Tape::parse(saved["tape"].as_str().expect("text")).expect("a tape");
        assert_eq!(Plan::from_tape(&tape).as_ref(), Ok(&whole));
        let run = run_source(&Source::Tape(tape), Watch::default());
        assert_eq!(
            (run.violation, format!("{:016x}", run.summary.hash).into()),
            (None, saved["hash"].clone())
        );
    }
    assert!(rescheduled > 0, "no message was dropped or delayed");
}

#[test]
fn the_guard_decides_whether_a_stale_node_keeps_its_records() {
    use Action::*;
    let moves = [
        (1_000, CreateTopic, 1, "orders"),
        (1_500, Produce, 1, "orders"),
        (1_500, PowerLoss, 1, ""),
        (1_500, Isolate, 1, ""),
        (1_600, Start, 1, ""),
    ];
    for (guard, data, verdict) in [
        ("off", json!([]), "10 acknowledged records are lost."),
        ("on", json!(["orders: 10 records"]), "No acknowledged record is lost."),
    ] {
        let plan = plan(guard, 3_000, &moves);
        let events = events(&plan);
        assert_eq!(last_look(&events, 1)["data"], data);
        assert_eq!(texts(&events, "verdict").last(), Some(&verdict));
        let run = run_source(&Source::Tape(plan.to_tape()), Watch::default());
        assert_eq!(run.violation.is_some(), guard == "off");
    }
}

#[test]
fn the_exercises_on_data_loss_and_snapshots_work_whenever_they_start() {
    use Action::*;
    for start in [400, 1_150, 2_700, 4_900, 5_150, 5_300, 10_300] {
        let strike = [(Produce, "orders"), (PowerLoss, ""), (Isolate, ""), (Start, "")];
        let strike = strike.map(|(action, name)| (start + 400, action, 1, name));
        let moves = [&[(start, CreateTopic, 1, "orders")][..], &strike].concat();
        let loss = events(&plan("off", start + 1_500, &moves));
        let verdict = texts(&loss, "verdict").pop();
        assert_eq!(verdict, Some("10 acknowledged records are lost."), "from {start} ms");

        let puts = (0..20).map(|n| (start + 10 * n, Put, 0, "k"));
        let rest = [(start + 190, Snapshot, 0, ""), (start + 400, Start, 2, "")];
        let moves = Vec::from_iter([(start, PowerLoss, 2, "")].into_iter().chain(puts).chain(rest));
        let transfer = events(&plan("on", start + 1_500, &moves));
        let is_installed = |text: &&str| text.starts_with("n3 installs a snapshot");
        assert!(texts(&transfer, "note").iter().any(is_installed), "from {start} ms");
    }
}

#[test]
fn a_restored_node_is_fenced_and_can_be_replaced() {
    use Action::*;
    let moves = [
        (1_000, BackUp, 1, ""),
        (1_100, Put, 0, "k"),
        (1_500, Restore, 1, ""),
        (2_000, Wipe, 1, ""),
        (2_100, Add, 1, ""),
    ];
    let events = events(&plan("on", 5_000, &moves));
    assert!(looks(&events, 1).any(|look| look["role"] == "fenced"));
    let look = last_look(&events, 1);
    assert_eq!((&look["voter"], &look["keys"]), (&json!(true), &json!(["k=1 <b>\u{e4}=%"])));
}

#[test]
fn members_join_and_leave() {
    let events =
        events(&plan("on", 6_000, &[(1_000, Action::Add, 3, ""), (3_000, Action::Remove, 0, "")]));
    let voters: Vec<_> = (0..5).filter(|node| last_look(&events, *node)["voter"] == true).collect();
    assert_eq!(voters, [1, 2, 3]);
}

#[test]
fn a_power_loss_returns_a_node_to_its_saved_index() {
    use Action::*;
    let mut seen = BTreeSet::new();
    for at in (1_100..3_000).step_by(100) {
        let moves = [(1_000, Put, 0, "k"), (at, PowerLoss, 1, ""), (at, Isolate, 1, "")];
        let saved = last_look(&events(&plan("on", at, &moves)), 1)["saved"].clone();
        let moves = [&moves[..], &[(at, Start, 1, "")]].concat();
        assert_eq!(last_look(&events(&plan("on", at + 100, &moves)), 1)["applied"], saved, "{at}");
        seen.insert(saved.as_u64());
    }
    assert!(seen.contains(&Some(3)) && seen.len() > 1, "{seen:?}");
}

#[test]
fn only_a_read_without_a_quorum_is_stale() {
    use Action::*;
    let answer = |level: &str, at| {
        let moves = [
            (900, Read, 2, "k"),
            (1_000, Isolate, 2, ""),
            (1_000, Put, 0, "k"),
            (at, Read, 2, "k"),
        ];
        let mut plan = plan("on", 3_000, &[&moves[..], &[(2_000, Heal, 2, "")]].concat());
        (plan.moves[2].value, plan.moves[3].value) = ("new".to_owned(), level.to_owned());
        let events = events(&plan);
        let notes = texts(&events, "note");
        notes.into_iter().rfind(|it| it.starts_with("n3 ") && it.contains(" k")).map(str::to_owned)
    };
    let stale = "n3 finds no value for k. This read is stale: k=new was already acknowledged.";
    let current = "n3 answers the read with k=new.";
    assert_eq!(answer("local", 1_900).as_deref(), Some(stale));
    assert_eq!(answer("bounded", 1_200).as_deref(), Some(stale));
    assert_eq!(answer("bounded", 1_900).as_deref(), Some(current));
    assert_eq!(answer("linearizable", 1_200).as_deref(), Some(current));
}

#[test]
fn a_message_can_be_dropped_or_delayed() {
    let put = (1_000, Action::Put, 0, "k");
    let undisturbed = events(&plan("on", 1_001, &[put]));
    let is_entry = |it: &&Value| it["kind"] == "AppendEntries" && it["to"] == 1;
    let id = undisturbed.iter().rfind(is_entry).expect("it is sent")["id"].to_string();
    let arrival = |actions: &[Action]| {
        let moves: Vec<_> = actions.iter().map(|action| (1_001, *action, 0, &*id)).collect();
        let events = events(&plan("on", 1_500, &[&[put][..], &moves].concat()));
        let look = looks(&events, 1).find(|look| look["log"][2].is_array()).expect("it arrives");
        look["at"].as_u64().expect("a time")
    };
    let usual = arrival(&[]);
    assert_eq!(arrival(&[Action::Delay]), usual + 100 * MILLI);
    assert!(arrival(&[Action::Drop]) > usual + 100 * MILLI, "the leader has to send it again");
}

#[test]
fn a_lagging_node_installs_a_requested_snapshot() {
    use Action::*;
    let puts = (0..40).map(|n| (1_000 + 40 * n, Put, 0, "k"));
    let rest = [(3_000, Snapshot, 0, ""), (3_500, Start, 2, "")];
    let moves: Vec<_> = [(900, Kill, 2, "")].into_iter().chain(puts).chain(rest).collect();
    let events = events(&plan("on", 5_000, &moves));
    assert_eq!(last_look(&events, 0)["snapshot"], 42);
    assert!(texts(&events, "note").contains(&"n3 installs a snapshot that ends at index 42."));
    assert_eq!(last_look(&events, 0)["progress"]["2"], json!([42, 43]));
}

/// Generating a tour fails if it does not run as its captions say.
#[test]
#[expect(clippy::disallowed_methods, reason = "it reads the book")]
fn the_book_has_the_current_tours() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../book/src/tours");
    let files = static_tours().expect("every tour runs");
    for (name, text) in &files {
        let stored = std::fs::read_to_string(directory.join(name)).unwrap_or_default();
        let remedy = "run `holdfast-sim play --export book/src/tours`";
        assert!(
            stored.replace("\r\n", "\n") == text.replace("\r\n", "\n"),
            "{name} differs; {remedy}"
        );
    }
    let stored = std::fs::read_dir(directory).expect("it exists").count();
    assert_eq!(stored, files.len(), "delete the files of former tours");
    assert!(files.iter().map(|(_, text)| text.len()).sum::<usize>() < 1_000_000);

    for (_, script) in files.iter().filter(|(name, _)| name != "index.html") {
        let json = script.lines().nth(1).and_then(|line| line.strip_suffix(");")).expect("a call");
        let tour: Value = serde_json::from_str(json).expect("JSON");
        let pairs = tour["pairs"].as_array().expect("a list").iter();
        pairs
            .filter(|pair| pair[0] == "text")
            .filter_map(|it| it[1].as_str())
            .for_each(assert_is_sentence);
    }
}
