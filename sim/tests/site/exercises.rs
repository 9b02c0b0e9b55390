//! The exercises of the book's playground page. Each saved session also replays natively.

use crate::player::Player;

#[test]
fn lose_an_uncommitted_write() {
    let mut player = Player::start();
    player.act("n1", "isolate");
    player.act("n1", "put");
    player.run_until_row_has("n1", "blue");
    player.run_until("q('.row[data-role=leader]:not([data-node=n1])')");
    player.act("n1", "heal");
    player.run_until_told("n1 removes the uncommitted");
    assert_eq!(player.page.evaluate("q('#logs').textContent.includes('blue')"), false);
    player.save_and_replay();
}

#[test]
fn read_a_stale_value() {
    let mut player = Player::start();
    player.act("n3", "isolate");
    player.act("n1", "put");
    player.run_until_told("is committed at index 3");
    player.act("n3", "read");
    player.run_until_told("This read is stale");
    player.enter("level", "linearizable");
    player.act("n3", "read");
    player.act("n3", "heal");
    player.run_until_told("n3 answers the read with color=blue.");
    player.save_and_replay();
}

#[test]
fn send_a_snapshot() {
    let mut player = Player::start();
    player.act("n3", "power-loss");
    // The run stays paused until the snapshot has been requested.
    (0..20).for_each(|_| player.act("n1", "put"));
    player.act("n1", "snapshot");
    player.run_until_told("which its snapshot covers");
    player.act("n3", "start");
    player.run_until_told("n3 installs a snapshot");
    player.run_until_row_has("n3", "color=blue");
    player.save_and_replay();
}

#[test]
fn repair_a_log() {
    let mut player = Player::start();
    for key in ["a", "b", "c"] {
        player.enter("key", key);
        player.act("n1", "put");
        player.run_until_row_has("n2", &format!("{key}=blue"));
    }
    player.act_despite("n2", "corrupt", "damages an entry");
    player.act("n2", "start");
    player.run_until_told("n2 has repaired 1 entry with data from a peer");
    player.save_and_replay();
}

#[test]
fn fence_a_node() {
    let mut player = Player::start();
    player.act("n2", "back-up");
    player.act("n1", "put");
    player.run_until_row_has("n2", "match 3");
    player.act_despite("n2", "restore", "replaces the disk of n2");
    player.run_until("q('.row[data-node=n2][data-role=fenced]')");
    player.act_despite("n2", "wipe", "erases the disk of n2");
    player.run_until_row_has("n2", "still counts in the quorum");
    player.act("n2", "add");
    player.run_until("q('.row[data-node=n2][data-role=follower]')");
    player.run_until_row_has("n2", "color=blue");
    player.save_and_replay();
}

#[test]
fn lose_data() {
    let mut player = Player::start();
    player.act("n2", "create-topic");
    player.run_until_row_has("n2", "orders: 0 records");
    for action in ["produce", "power-loss", "isolate", "start"] {
        player.act("n2", action);
    }
    let later = player.page.evaluate("play.time + 1000000");
    player.run_until(&format!("play.time > {later}"));
    assert_eq!(player.page.evaluate("q('#verdict').className"), "good");
    player.page.click("#guard");
    player.page.wait_for("q('#verdict').textContent === '10 acknowledged records are lost.'");
    let blamed =
        "[q('#notes .bad').innerText.includes('decides to remove'), q('.at-fault').dataset.node]";
    assert_eq!(player.page.evaluate(blamed), serde_json::json!([true, "n2"]));
    for (screen, width, height) in [("laptop", 1280, 760), ("phone", 360, 1500)] {
        player.page.resize(width, height);
        player.page.wait_for(&format!("innerWidth === {width}"));
        player.page.wait_for("document.documentElement.scrollWidth <= innerWidth");
        player.page.screenshot(&format!("site-loss-{screen}.png"));
    }
    let replay = player.save_and_replay();
    assert!(replay.contains("10 "), "{replay}");
}
