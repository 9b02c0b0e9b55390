//! How the page loads, takes keys, and survives a panic of the simulator.

use crate::player::{Player, SIMULATOR_FILES, site};
use std::assert_matches;
use std::fs;
use std::io::Write;
use tempfile::TempDir;

/// No session is known to panic. This addition to the worker imitates one that does so while the key `bad` is applied.
const PANICKING_WORKER: &str = "
    const post = wasm_bindgen.Simulator.prototype.post;
    wasm_bindgen.Simulator.prototype.post = function (path, body) {
      const plan = { '/events': () => JSON.parse(body).plan, '/save': () => JSON.parse(body) }[path]?.();
      const move = plan?.moves.find(it => it.name === 'bad');
      if (!move || plan.until < move.at + 20500) return post.call(this, path, body);
      recordPanic('an invariant is broken');
      throw new WebAssembly.RuntimeError('unreachable');
    };";

fn copy_of_page(files: &[&str]) -> TempDir {
    let copy = tempfile::tempdir().expect("a directory");
    for name in files.iter().chain(&["index.html", "election-raft.js"]) {
        fs::copy(site().join("tours").join(name), copy.path().join(name)).expect("it is copied");
    }
    copy
}

#[test]
fn the_book_links_to_free_play_which_shows_its_progress() {
    let mut reader = Player::visit(&site(), "playground.html");
    let link = reader.page.wait_for("q('a[href$=\"#play\"]')?.getAttribute('href')");
    let mut player = Player::visit(&site(), link.as_str().expect("a path"));
    let elapsed = player.page.wait_for("q('.row') && Math.round(performance.now())");
    println!("the first frame came after {elapsed} ms");
    assert_eq!(player.page.evaluate("q('#progress').value"), 1);
    assert_eq!(player.page.evaluate("q('#loading').checkVisibility()"), false);
}

#[test]
fn without_the_module_the_page_points_to_play_and_the_tours_work() {
    let copy = copy_of_page(&[]);
    let mut player = Player::visit(copy.path(), "index.html#play");
    player.page.wait_for("q('#loading')?.innerText.includes('holdfast-sim -- play')");
    player.page.press("ArrowRight");
    player.page.screenshot("site-without-module.png");
    player.page.evaluate("q('#loading a').click()");
    player.page.wait_for("q('#count').innerText.startsWith('1 of') && q('main').checkVisibility()");
}

/// Presses Tab until an element has the focus, and then Enter.
fn activate(player: &mut Player, selector: &str) {
    const MOST_TABS: usize = 100;
    let has_focus = format!("document.activeElement.matches({selector:?})");
    let is_reached = (0..MOST_TABS).any(|_| {
        player.page.press("Tab");
        player.page.evaluate(&has_focus) == true
    });
    assert!(is_reached, "the keyboard does not reach {selector}");
    player.page.press("Enter");
}

#[test]
fn free_play_works_by_keyboard() {
    let mut player = Player::start();
    activate(&mut player, "#put");
    player.page.wait_for("q('#notes').textContent.includes('color=blue')");
    activate(&mut player, "[data-kind=AppendEntries]");
    activate(&mut player, "#drop");
    player.page.wait_for("q('#notes').textContent.includes('n1 loses one of its messages.')");
    let before = player.page.evaluate("play.time");
    player.page.press("ArrowRight");
    player.page.wait_for(&format!("play.time > {before}"));
    player.page.press(" ");
    player.page.wait_for("q('#notes').textContent.includes('is committed at index 3')");
}

#[test]
fn after_a_mouse_click_escape_dismisses_the_notice_and_space_runs() {
    let mut player = Player::start();
    let click = "new MouseEvent('click', { detail: 1, bubbles: true })";
    player.page.evaluate(&format!("q('#put').focus(); q('#put').dispatchEvent({click})"));
    player.page.wait_for("q('#notice').innerText.includes('paused')");
    player.page.press("Escape");
    player.page.wait_for("q('#notice').hidden");
    player.page.press(" ");
    player.page.wait_for("q('#notes').textContent.includes('is committed at index 3')");
    assert_eq!(player.page.evaluate("play.plan.moves.length"), 1);
}

#[test]
fn the_buttons_stay_in_place_while_the_logs_grow() {
    const TOP: &str = "q('#put').getBoundingClientRect().top + scrollY";
    let mut player = Player::start();
    let top = player.page.evaluate(TOP);
    player.act("n4", "add");
    player.run_until("q('.row[data-node=n4][data-role=follower]')");
    player.act("n2", "create-topic");
    player.run_until_row_has("n2", "orders: 0 records");
    player.act("n2", "produce");
    player.run_until("q('#verdict').checkVisibility()");
    assert_eq!(player.page.evaluate(TOP), top);
}

#[test]
fn space_pauses_after_a_click_on_the_guard() {
    let mut player = Player::start();
    player.page.click("#run");
    let mut event = player.page.evaluate(
        "const { x, y } = q('#guard').getBoundingClientRect(); ({ x: x + 5, y: y + 5, button: 'left', clickCount: 1 })",
    );
    for kind in ["mousePressed", "mouseReleased"] {
        event["type"] = kind.into();
        player.page.call("Input.dispatchMouseEvent", &event);
    }
    player.page.wait_for("play.plan.guard === 'off'");
    player.page.press(" ");
    assert_eq!(player.page.evaluate("play.running || q('#guard').checked"), false);
}

#[test]
fn a_moving_message_takes_no_focus() {
    let mut player = Player::start();
    player.page.click("#run");
    let is_in_flight = "drawPlay(0); q('#messages g') && [q('#messages g').tabIndex]";
    assert_eq!(player.page.wait_for(is_in_flight)[0], -1);
}

#[test]
fn a_panic_is_shown_as_a_violation_and_can_be_rewound() {
    let copy = copy_of_page(&SIMULATOR_FILES);
    let worker = fs::OpenOptions::new().append(true).open(copy.path().join("worker.js"));
    worker.and_then(|mut it| it.write_all(PANICKING_WORKER.as_bytes())).expect("it is written");
    let mut player = Player::visit(copy.path(), "index.html#play");
    player.pause_after_the_election();
    let written_at = player.page.evaluate("play.time");
    player.enter("key", "bad");
    player.act("n1", "put");
    player.page.click("#run");
    player.page.wait_for("q('#violation').innerText.includes('panic: an invariant is broken')");
    let shown = player.page.evaluate(&format!("play.time - {written_at}"));
    assert_matches!(shown.as_u64(), Some(20_500..=21_500), "the page stops after {shown} us");
    player.page.screenshot("site-violation.png");

    player.page.click("#save");
    let file = player.page.download("playground.tape");
    let tape = fs::read_to_string(&file).expect("text");
    let end = player.page.evaluate("play.time");
    assert!(tape.contains("name=bad") && tape.contains(&format!("until={end}")), "{tape}");
    fs::remove_file(file).expect("the next download gets the same name");

    let rewind = format!("q('#scrub').value = {written_at} - 1");
    player.page.evaluate(&format!("{rewind}; q('#scrub').dispatchEvent(new Event('input'))"));
    player.page.wait_for("q('#violation').hidden");
    player.enter("key", "good");
    player.act_despite("n1", "put", "discards 1 move");
    player.run_until_told("\"put good=blue\" is committed at index 3");
    player.save_and_replay();
}
