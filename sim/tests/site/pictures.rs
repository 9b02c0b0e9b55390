//! The tours and the timeline show the true state of their runs.

use crate::player::{Player, site};
use serde_json::json;
use std::process::Command;

fn open_tours() -> Player {
    let mut reader = Player::visit(&site(), "tours/index.html");
    reader.page.wait_for("q('.row') !== null");
    reader
}

/// Draws every step of the current tour, and lists the rules that its picture breaks.
const BROKEN_RULES: &str = "
    const all = selector => [...document.querySelectorAll(selector)];
    let cutBefore = [];
    tour.steps.flatMap(({ count, at, text }, step) => {
      const { looks } = draw(tour.timeline, count, at, { hasBroker: tour.hasBroker });
      const cut = all('.cross').map(it => it.textContent), hasNewCut = cut.some(it => !cutBefore.includes(it));
      const isLast = step === tour.steps.length - 1, isLoss = tour.hasBroker && isLast && q('#verdict').className === 'bad';
      cutBefore = cut;
      const rules = {
        'the caption mentions a new cut': !hasNewCut || /cut|split|partition|reach|lost/.test(text),
        'applied is at least saved': !tour.hasBroker || looks.every(it => it.applied === null || it.applied >= it.saved),
        'a broker ends with working links': !(tour.hasBroker && isLast) || !cut.length,
        'only the loss is red': !tour.hasBroker || all('#notes .bad').length <= 1,
        'current metadata is not red': !isLoss || !q('.at-fault'),
      };
      return Object.keys(rules).filter(rule => !rules[rule]).map(rule => `${tour.name}/${step + 1}: ${rule}`);
    })";

#[test]
fn every_step_of_every_tour_keeps_the_rules_of_its_picture() {
    let mut reader = open_tours();
    let variants = reader.page.evaluate("VARIANTS.map(it => it.name)");
    let mut broken = Vec::new();
    for variant in variants.as_array().expect("a list") {
        reader.show(variant.as_str().expect("a name"), 1);
        broken.extend(reader.page.evaluate(BROKEN_RULES).as_array().expect("a list").clone());
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn steps_show_what_their_captions_name() {
    const EQUAL_TIMERS: &str = "const left = [...document.querySelectorAll('#timers title')].map(it => it.textContent.slice(2));
        left.length === 2 && left[0] === left[1]";
    let mut reader = open_tours();
    for (variant, step, claim) in [
        ("split-vote/raft", 1, EQUAL_TIMERS),
        ("split-vote/broken", 1, EQUAL_TIMERS),
        ("split-vote/broken", 2, EQUAL_TIMERS),
        ("split-vote/broken", 3, EQUAL_TIMERS),
        ("repair/raft", 4, "q('[data-kind=Repair]') !== null"),
        ("stale-cursor/off", 2, "q('#notes .bad') === null"),
        (
            "stale-cursor/off",
            5,
            "q('#notes .bad') !== null && q('.at-fault').dataset.node === 'n1'",
        ),
    ] {
        reader.show(variant, step);
        reader.page.screenshot(&format!("site-{}-{step}.png", variant.replace('/', "-")));
        assert_eq!(reader.page.evaluate(claim), true, "{variant}/{step}");
    }
}

/// Draws the whole run. Lists each line of an index that does not end at its true value, and all labels.
const DRAWN: &str = "
    fitAll();
    const labels = [], ends = [];
    let end;
    pen.fillText = text => labels.push(text);
    draw();
    pen.lineTo = (x, y) => { end = y; };
    pen.stroke = () => ends.push(end);
    layout.lanes.forEach(drawChart);
    for (const method of ['fillText', 'lineTo', 'stroke']) delete pen[method];
    draw();
    const [low, high] = chartScale, room = layout.each - 20 - layout.band - layout.bandHeight;
    const wrong = layout.lanes.flatMap(node => MARKS.flatMap(([, field]) => {
      const drawn = Math.round(low + (layout.y.get(node) + layout.each - 14 - ends.shift()) / room * (high - low));
      return drawn === runs[node].at(-1).state[field] ? [] : `${field} of ${nodes[node]} is drawn at ${drawn}`;
    }));
    ({ wrong, labels })";

#[test]
fn the_timeline_draws_the_true_indexes_and_links_and_finds_the_deletion() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut run = Command::new(env!("CARGO_BIN_EXE_holdfast-sim"));
    run.args(["scenario", "run", "orphan-sweep", "--guard", "off", "--trace"]);
    let output = run.arg(directory.path().join("run.html")).output().expect("it runs");
    assert_eq!(output.status.code(), Some(1));
    let mut reader = Player::visit(directory.path(), "run.html");
    reader.page.wait_for("q('#panel h2') !== null");
    let drawn = reader.page.evaluate(DRAWN);
    reader.page.screenshot("site-timeline.png");
    assert_eq!(drawn["wrong"], json!([]));
    assert!(drawn["labels"].to_string().contains("cannot reach n2 n3"), "{drawn}");
    assert_eq!(reader.page.evaluate("search('delete'); found[raw.cause]"), 1);
}
