//! The site on a narrow touch screen.

use crate::player::{Player, site};
use serde_json::json;

const WIDTH: u32 = 360;
const HEIGHT: u32 = 700;

fn start() -> Player {
    let mut player = Player::start();
    player.page.resize(WIDTH, HEIGHT);
    player.page.call("Emulation.setTouchEmulationEnabled", &json!({ "enabled": true }));
    player.page.wait_for(&format!("innerWidth === {WIDTH}"));
    player
}

/// Touches the row of a node, and moves the finger down by this many pixels.
fn touch(player: &mut Player, node: &str, distance: f64) {
    let top = player.page.evaluate(&format!(
        "const row = q('.row[data-node={node}]'); row.scrollIntoView({{ block: 'center' }}); row.getBoundingClientRect().top"
    ));
    let y = top.as_f64().expect("a number") + 10.0;
    for (kind, points) in [
        ("touchStart", json!([{ "x": 100, "y": y }])),
        ("touchMove", json!([{ "x": 100, "y": y + distance }])),
        ("touchEnd", json!([])),
    ] {
        player
            .page
            .call("Input.dispatchTouchEvent", &json!({ "type": kind, "touchPoints": points }));
    }
}

#[test]
fn a_tap_selects_a_node_and_a_swipe_does_not() {
    let mut player = start();
    touch(&mut player, "n2", 0.0);
    player.page.wait_for("play.selected === 1");
    touch(&mut player, "n3", 60.0);
    player.page.click("#power-loss");
    assert_eq!(player.page.wait_for("play.plan.moves[0]?.node"), 1);
}

#[test]
fn the_result_of_a_read_is_in_view_and_covers_no_button() {
    let mut player = start();
    player.act("n1", "put");
    player.run_until_told("is committed at index 3");
    player.act("n1", "read");
    player.page.wait_for("q('#latest').innerText.includes('color=blue.')");
    let hidden = player.page.evaluate(
        "const isCovered = it => {
           const { x, y, width, height } = it.getBoundingClientRect();
           return document.elementFromPoint(x + width / 2, y + height / 2) !== it;
         };
         q('#timeout').scrollIntoView({ block: 'end' });
         const buttons = [...document.querySelectorAll('#actions button')].filter(it => it.checkVisibility());
         [q('#latest'), q('#notice'), ...buttons].filter(isCovered).map(it => it.id)",
    );
    player.page.screenshot("site-read-phone.png");
    assert_eq!(hidden, json!([]));
}

/// The log of n1 ends before the hidden entries, and that of n2 fills its row.
#[test]
fn a_narrow_log_marks_only_entries_that_it_has_and_shows_the_next_index() {
    let mut reader = Player::visit(&site(), "tours/index.html");
    reader.page.resize(WIDTH, HEIGHT);
    reader.page.wait_for(&format!("q('.row') !== null && innerWidth === {WIDTH}"));
    reader.show("stale-cursor/off", 4);
    let drawn = reader.page.evaluate(
        "draw(tour.timeline, tour.steps[3].count, tour.steps[3].at, { hasBroker: true });
         const right = selector => q(selector).getBoundingClientRect().right;
         const gaps = node => document.querySelectorAll(`.row[data-node=${node}] .gap`).length;
         [gaps('n1'), gaps('n2'), right('.row[data-node=n2] .bars b:last-child') <= right('#logs')]",
    );
    reader.page.screenshot("site-logs-phone.png");
    assert_eq!(drawn, json!([1, 2, true]));
}

#[test]
fn the_figures_of_the_losses_keep_their_size() {
    let mut reader = Player::visit(&site(), "scenarios.html");
    reader.page.resize(WIDTH, HEIGHT);
    reader.page.wait_for(&format!("document.readyState === 'complete' && innerWidth === {WIDTH}"));
    let scale = reader.page.wait_for(
        "const figure = q('img[src^=losses]'); figure?.scrollIntoView({ block: 'center' }); figure && figure.width / figure.naturalWidth",
    );
    assert_eq!(scale, 1);
    assert_eq!(reader.page.evaluate("document.documentElement.scrollWidth"), WIDTH);
    reader.page.screenshot("site-figure-phone.png");
}
