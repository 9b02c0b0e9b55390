//! The simulation that the tutorial adds to its key-value server.

use holdfast_sim::lab::App;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Kv(BTreeMap<String, String>);

#[derive(Debug, Serialize, Deserialize)]
enum Command {
    Set { key: String, value: String },
}

impl App for Kv {
    type Command = Command;
    type Reply = Option<String>; // The previous value.

    fn apply(&mut self, command: Command) -> Option<String> {
        let Command::Set { key, value } = command;
        self.0.insert(key, value)
    }
}

// ANCHOR: test
#[test]
fn kv_survives_every_fault() {
    use holdfast_sim::lab::Simulation;

    Simulation::of_app::<Kv>(|random| Command::Set {
        key: random.pick(&["color", "shape", "size"]).to_owned(),
        value: random.below(1000).to_string(),
    })
    .invariant("each key is stored once", |kv| kv.0.len() <= 3)
    // The model is a list of all writes. The reply to a write is the key's previous value.
    .model(Vec::<(String, String)>::new(), |writes, Command::Set { key, value }| {
        let previous = writes.iter().rfind(|(k, _)| k == key).map(|(_, v)| v.clone());
        writes.push((key.clone(), value.clone()));
        previous
    })
    .run();
}
// ANCHOR_END: test

#[test]
fn the_machine_above_is_the_tutorials() {
    let here = include_str!("tutorial.rs");
    let (from, to) =
        (here.find("#[derive").expect("a type"), here.find("// ANCHOR").expect("a test"));
    assert!(include_str!("../../../net/host/examples/kv.rs").contains(&here[from..to]));
}
