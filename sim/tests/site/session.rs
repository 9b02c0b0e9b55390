//! Free play loses nothing without a question, and hides nothing without a mark.

use crate::player::Player;

#[test]
fn a_reload_keeps_the_session() {
    const STATE: &str = "q('.row') && [q('#time').value, q('#logs').innerText, q('#run').innerText, q('#guard').checked, play.selected, q('#key').value, q('#actions details').open]";
    let mut player = Player::start();
    player.page.click("#guard");
    player.page.evaluate("q('#actions summary').click()");
    player.enter("key", "shape");
    player.act("n2", "put");
    player.run_until_told("is committed at index 3");
    player.page.evaluate("drawPlay(0); window.isOld = true");
    let before = player.page.evaluate(STATE);
    // The browser rejects a script that it receives while it replaces the page.
    let no_params = serde_json::json!({});
    player.page.call("Page.enable", &no_params);
    player.page.call_until("Page.reload", &no_params, |it| it["method"] == "Page.loadEventFired");
    assert_eq!(player.page.wait_for(&format!("!window.isOld && {STATE}")), before);
}

#[test]
fn start_over_asks_first() {
    let mut player = Player::start();
    player.act("n1", "put");
    for (button, moves) in [("#cancel", 1), ("#agree", 0)] {
        player.page.click("#reset");
        player.answer("discards the session and its 1 move", button);
        assert_eq!(player.page.evaluate("play.plan.moves.length"), moves);
    }
}

#[test]
fn adding_a_removed_node_warns_that_it_erases_the_disk() {
    let mut player = Player::start();
    player.act("n3", "remove");
    player.run_until("q('.row[data-node=n3][data-role=removed]')");
    player.press("n3", "add");
    player.page.wait_for("q('#question').open");
    player.page.screenshot("site-question.png");
    player.answer("erases its disk", "#cancel");
    assert_eq!(player.page.evaluate("play.plan.moves.length"), 1);
    player.act_despite("n3", "add", "erases its disk");
    player.run_until("q('.row[data-node=n3][data-role=follower]')");
}

#[test]
fn cut_lists_say_that_they_are_cut() {
    let mut player = Player::start();
    for number in 0..26 {
        player.enter("key", &format!("key{number}"));
        player.act("n1", "put");
    }
    player.run_until_row_has("n1", "and 14 more keys");
    player.run_until("/^and \\d+ earlier events?$/.test(q('#notes').lastChild.textContent)");
    player.page.screenshot("site-cut-lists.png");
}

/// The simulator would have to run the session again from its start.
#[test]
fn a_run_is_not_simulated_beyond_the_picture() {
    let mut player = Player::start();
    player.act("n1", "put");
    player.run_until_told("is committed at index 3");
    assert_eq!(player.page.evaluate("play.until - play.time"), 0);
}

#[test]
fn the_page_says_when_the_simulator_keeps_it_waiting() {
    let mut player = Player::start();
    player.page.evaluate("enqueue(() => new Promise(resolve => { window.finish = resolve; }))");
    player.page.wait_for("q('#working').checkVisibility()");
    player.page.evaluate("finish()");
    player.page.wait_for("!q('#working').checkVisibility()");
}
