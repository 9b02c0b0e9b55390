//! The module has 32-bit pointers and another compiler. Neither may change a run.

use crate::player::Player;
use holdfast_consensus::rng::SplitMix64;
use holdfast_sim::playground::Playground;
use serde_json::{Value, json};

const SESSIONS: u64 = 12;
const MOVES: u64 = 60;
const MICROS_BETWEEN_MOVES: u64 = 150_000;
const NODES: u64 = 5;

fn random_plan(seed: u64, actions: &[Value]) -> Value {
    let mut random = SplitMix64::new(seed);
    let mut step = |number: u64| {
        let position = usize::try_from(random.next_u64() % actions.len() as u64).expect("small");
        let at = number * MICROS_BETWEEN_MOVES;
        let node = random.next_u64() % NODES;
        json!({ "at": at, "action": actions[position], "node": node, "name": "n2", "value": "local" })
    };
    let moves: Vec<_> = (0..MOVES).map(&mut step).collect();
    json!({ "seed": seed, "guard": "on", "moves": moves, "until": MOVES * MICROS_BETWEEN_MOVES })
}

#[test]
fn random_sessions_have_the_same_hashes_in_the_browser_and_natively() {
    let mut player = Player::start();
    let buttons = "[...document.querySelectorAll('#actions button[title]')].map(it => it.id)";
    let actions = player.page.evaluate(buttons);
    player.page.wait_for("pending === 0");
    for seed in 0..SESSIONS {
        let plan = random_plan(seed, actions.as_array().expect("a list")).to_string();
        let request = format!("simulator.request('save', {plan:?})");
        player.page.evaluate(&format!(
            "window.saved = null; enqueue(async () => {{ saved = await {request}.catch(String); }})"
        ));
        let native = Playground::default().respond("POST", "/save", plan.as_bytes());
        let native: Value = serde_json::from_str(&native.body).expect("the plan is accepted");
        assert_eq!(player.page.wait_for("saved"), native, "seed {seed}");
    }
}
