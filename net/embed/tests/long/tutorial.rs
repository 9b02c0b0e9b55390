//! The tutorial's server in the simulator.

#[path = "../../examples/kv.rs"]
#[expect(dead_code, reason = "the simulator does not run the server")]
mod example;

use example::{Command, Kv};

// ANCHOR: test
#[test]
fn kv_survives_every_fault() {
    use holdfast::sim::Simulation;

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
