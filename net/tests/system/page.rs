//! The status page of real nodes in Chromium. The target `long` shows it every kind of alarm.

use crate::chromium::Chromium;
use crate::common::users::administer;
use crate::common::{Cluster, PASSWORD, binary, done, fed, http, single, sleep, text};
use serde_json::json;
use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

fn url(port: u16) -> String {
    format!("http://127.0.0.1:{port}/")
}

fn visit(page: &mut Chromium, url: &str) {
    page.call("Page.navigate", &json!({ "url": url }));
}

/// Waits for a headline that contains these words.
fn shows(page: &mut Chromium, urgency: &str, words: &str) {
    page.wait_for(&format!("q('#verdict.{urgency}')?.textContent.includes({words:?})"));
}

/// Waits until the page has displayed a later response.
fn refreshes(page: &mut Chromium) {
    let age = page.evaluate("q('#age').textContent");
    page.wait_for(&format!("q('#age').textContent !== {age}"));
}

#[test]
fn the_page_outlives_its_node_and_claims_nothing_without_evidence() {
    let Some(mut page) = Chromium::open("about:blank") else { return };
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let (status, html) = http(trio.port, "GET", "/", b"");
    assert_eq!(status, 200);
    assert!(!html.contains("<script>") && html.contains("status.js"), "no script within: {html}");
    visit(&mut page, &url(trio.port));
    shows(&mut page, "ok", "All 3 members are healthy");
    page.wait_for("q('#members').textContent.split('up to date').length === 4");
    page.wait_for("q('#facts meter').max > 0 && document.title === '\u{2713} Holdfast'");
    page.screenshot("status-page.png");

    trio.kill(0);
    shows(&mut page, "critical", "Cannot load the status");
    page.screenshot("status-dead-node.png");
    let links = page.evaluate("[...document.querySelectorAll('#members a')].map(it => it.href)");
    assert_eq!(links, json!([0, 1, 2].map(|node| url(trio.port + node))));
    assert_eq!(page.evaluate("/up to date|leader/.test(q('main').textContent)"), false);

    trio.kill(1);
    trio.kill(2);
    trio.start(0, binary(), &[]);
    shows(&mut page, "critical", "no leader");
    page.wait_for("q('#members').textContent.includes('lag unknown, applied index')");
    page.wait_for("q('#steps').textContent.includes('Start n2, n3')");
    page.screenshot("status-survivor.png");
    assert_eq!(page.evaluate("q('main').textContent.includes('up to date')"), false);
}

#[test]
fn a_waiting_node_is_no_outage_and_its_command_stays_selected() {
    let Some(mut page) = Chromium::open("about:blank") else { return };
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::of_one(dir.path(), &[]);
    cluster.start_seeded(1, &[]);
    visit(&mut page, &url(cluster.port));
    page.wait_for("q('#steps code') && (getSelection().selectAllChildren(q('#steps code')), true)");
    refreshes(&mut page);
    assert_eq!(page.evaluate("String(getSelection())"), "holdfast cluster join n2");

    visit(&mut page, &url(cluster.port + 1));
    shows(&mut page, "warning", "waits to be added");
    page.wait_for("q('#steps').textContent.includes('Ask a member')");
    page.screenshot("status-empty-node.png");
}

#[test]
fn a_hidden_tab_shows_no_tick_and_reports_a_failure() {
    let Some(mut page) = Chromium::open("about:blank") else { return };
    let dir = tempfile::tempdir().expect("a directory");
    let (node, port) = single(dir.path(), &[]);
    visit(&mut page, &url(port));
    page.wait_for("document.title === '\u{2713} Holdfast'");
    page.call("Target.createTarget", &json!({ "url": "about:blank" }));
    page.wait_for("document.hidden && document.title === 'Holdfast'");
    drop(node);
    page.wait_for("document.hidden && document.title === '\u{2717} Holdfast'");
}

/// Asserts that the page gives this reason for a rejection, and then sends no further request.
fn is_rejected(page: &mut Chromium, reason: &str) {
    shows(page, "critical", "rejected");
    page.wait_for(&format!("q('#reason').textContent.includes({reason:?})"));
    page.evaluate("window.sent = 0; window.fetch = () => new Promise(() => window.sent++); 0");
    // Longer than the pause between two polls.
    sleep(Duration::from_millis(1500));
    assert_eq!(page.evaluate("window.sent"), 0);
}

/// True if the response to an anonymous request with these header lines makes a browser ask for a password.
fn prompts(port: u16, headers: &str) -> bool {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
    write!(stream, "GET /v1/status HTTP/1.0\r\nhost: 127.0.0.1\r\n{headers}\r\n").expect("sent");
    let response = std::io::read_to_string(stream).expect("a response");
    assert_eq!(response.split(' ').nth(1), Some("401"), "{response}");
    response.contains("www-authenticate: Basic")
}

#[test]
fn credentials_in_the_url_work_until_the_grant_or_the_password_changes() {
    let Some(mut page) = Chromium::open("about:blank") else { return };
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path();
    let (_node, port) = single(data, &[]);
    administer(data, "user add root --admin");
    administer(data, "role set watch --grant read:cluster");
    administer(data, "user add bob --role watch");
    assert!(prompts(port, ""));
    assert!(!prompts(port, "x-requested-with: fetch\r\n"));
    let url = format!("http://bob:{}@127.0.0.1:{port}/", PASSWORD.replace(' ', "%20"));
    visit(&mut page, &url);
    shows(&mut page, "ok", "healthy");
    administer(data, "role set watch --grant read:export");
    is_rejected(&mut page, "read:cluster");
    page.screenshot("status-rejected.png");

    administer(data, "role set watch --grant read:cluster");
    visit(&mut page, &url);
    shows(&mut page, "ok", "healthy");
    done(&fed(data, &["user", "password", "bob", "--data-dir", text(data)], "another password"));
    is_rejected(&mut page, "the password is wrong");
}
