//! The playground and the trace page in a browser.
#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "these tests drive real processes"
)]

mod chromium;
mod tours;

use chromium::{Chromium, Running};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

fn simulator() -> Command {
    Command::new(env!("CARGO_BIN_EXE_holdfast-sim"))
}

/// Starts the playground, and returns its address.
fn playground() -> (Running, String) {
    let server = simulator().args(["play", "--port", "0"]).stdout(Stdio::piped()).spawn();
    let (mut server, mut line) = (Running(server.expect("it starts")), String::new());
    BufReader::new(server.0.stdout.as_mut().expect("a pipe")).read_line(&mut line).expect("a line");
    (
        server,
        line.split(' ').find(|word| word.starts_with("http://")).expect("an address").to_owned(),
    )
}

#[test]
fn a_partitioned_leader_is_replaced_and_the_saved_tape_replays_to_the_same_hash() {
    let (_server, address) = playground();
    let Some(mut page) = Chromium::open(&address) else { return };
    let old = page.wait_for("q('.row[data-role=leader]')?.dataset.node");
    let old = old.as_str().expect("a name");
    page.evaluate("q('#speed').value = '0.2'; q('#value').value = 'blue'");
    page.click(&format!("#select-{old}"));
    page.click("#put");
    page.wait_for("[...document.querySelectorAll('.facts')].filter(it => it.textContent.includes('color=blue')).length === 3");
    page.click("#isolate");
    let new =
        page.wait_for(&format!("q('.row[data-role=leader]:not([data-node={old}])')?.dataset.node"));
    page.evaluate("q('#value').value = 'green'");
    page.click(&format!("#select-{}", new.as_str().expect("a name")));
    page.click("#put");
    page.wait_for("[...document.querySelectorAll('.facts')].filter(it => it.textContent.includes('color=green')).length === 2");
    page.click("#run");

    page.click("#save");
    let notice = page.wait_for("q('#notice').textContent.match(/hash (\\w+)/)?.[1]");
    let replay =
        simulator().arg("replay").arg(page.download("playground.tape")).output().expect("it runs");
    let said = String::from_utf8_lossy(&replay.stdout);
    assert!(replay.status.success() && replay.stderr.is_empty(), "{replay:?}");
    assert!(said.contains(&format!("hash {}", notice.as_str().expect("a hash"))), "{said}");

    page.click("#back");
    page.wait_for("q('#notice').hidden");
    page.screenshot("playground.png");
    page.evaluate("q('#key').value = '<i>k</i>'");
    page.click("#put");
    page.wait_for("q('#notes').textContent.includes('<i>k</i>')");
    page.evaluate("q('#scrub').value = 1; q('#scrub').dispatchEvent(new Event('input'))");
    page.wait_for("!q('.row[data-role=leader]') && !q('#ring .cut')");
}

#[test]
fn free_play_inspects_and_drops_a_message_and_marks_a_stale_read() {
    let (_server, address) = playground();
    let Some(mut page) = Chromium::open(&address) else { return };
    page.wait_for("q('.row[data-node=n2]')?.textContent.includes('match 2')");
    page.wait_for("document.querySelectorAll('#timers circle').length === 2");
    let shown =
        "[...document.querySelectorAll('#actions button')].filter(it => it.checkVisibility())";
    assert_eq!(page.evaluate(&format!("{shown}.length")), 12, "five nodes and seven actions");
    page.click("#run");
    page.click("#select-n3");
    page.click("#isolate");
    page.click("#select-n1");
    page.click("#put");
    let to_n2 = "[...document.querySelectorAll('[data-kind=AppendEntries]')].findLast(it => it.textContent.endsWith('n2'))";
    page.wait_for(&format!(
        "q('#notes').textContent.includes('color=blue') && {to_n2}?.dispatchEvent(new Event('pointerdown'))"
    ));
    page.wait_for("q('#message').textContent.includes('3 (put color=blue)')");
    page.screenshot("message.png");
    page.click("#drop");
    page.wait_for("q('#notes').textContent.includes('n1 loses one of its messages.')");
    page.evaluate("q('#speed').value = '1'");
    page.click("#run");
    page.wait_for("q('#notes').textContent.includes('is committed at index 3')");
    page.click("#select-n3");
    page.click("#read");
    page.wait_for("q('#notes .bad')?.textContent.includes('This read is stale')");

    // The log of n3 stays visible when the others are far ahead.
    page.click("#select-n1");
    (0..20).for_each(|_| page.click("#put"));
    page.wait_for("q('[data-node=n1] [data-index=\"23\"]') !== null");
    assert_eq!(page.evaluate("q('[data-node=n3] [data-index=\"2\"]') !== null"), true);
    page.screenshot("lagging.png");
}

#[test]
fn the_trace_page_opens_at_the_deletion_without_heartbeats() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("trace.html");
    let mut run = simulator();
    run.args(["scenario", "run", "stale-cursor", "--guard", "off", "--trace"]).arg(&file);
    assert_eq!(run.output().expect("it runs").status.code(), Some(1));
    let Some(mut page) = Chromium::open(&format!("file://{}", file.display())) else { return };
    assert_eq!(page.wait_for("q('#panel h2')?.textContent"), "Unguarded deletion");
    // The same deletion also occurs during the setup, where it is harmless.
    assert_eq!(
        page.evaluate(
            "items[view.selected].at > 6e6 && items[view.selected].text.includes('attachment 7')"
        ),
        true
    );
    let heartbeats = "items.some(item => item.kind.startsWith('Heartbeat') && shown(item))";
    assert_eq!(page.evaluate(heartbeats), false);
    page.screenshot("trace.png");
    page.click("#heartbeats");
    page.wait_for(heartbeats);
}
