//! The status page, tested in a browser if one is installed.

use crate::common::{Cluster, eventually, http};
use crate::prerequisite;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

/// What a browser shows of the page once its script has run; `None` where there is no browser. A picture of it
/// is left in `target/tmp`.
fn shown(url: &str) -> Option<String> {
    let profile = tempfile::tempdir().expect("a directory");
    let mut browser = Command::new("chromium");
    browser.args([
        "--headless",
        "--disable-gpu",
        "--disable-quic",
        "--no-first-run",
        "--disable-background-networking",
        "--disable-component-update",
        "--disable-sync",
        "--virtual-time-budget=4000",
        "--dump-dom",
    ]);
    if rustix::process::geteuid().is_root() {
        // Chromium does not start as root otherwise.
        browser.arg("--no-sandbox");
    }
    let picture = Path::new(env!("CARGO_TARGET_TMPDIR")).join("status-page.png");
    browser.arg("--window-size=1100,480").arg(format!("--screenshot={}", picture.display()));
    browser.arg(format!("--user-data-dir={}", profile.path().display())).arg(url);
    match browser.output() {
        Ok(output) => Some(String::from_utf8_lossy(&output.stdout).into_owned()),
        Err(e) => {
            prerequisite::missing(&format!("a browser (chromium: {e})"), "install chromium");
            None
        }
    }
}

#[test]
fn the_page_shows_healthy_and_unhealthy_members() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let (status, page) = http(trio.port, "GET", "/", b"");
    assert_eq!(status, 200);
    assert!(!page.contains("<script>") && page.contains("status.js"), "no script within: {page}");
    let url = format!("http://127.0.0.1:{}/", trio.port);
    if shown(&url).is_none() {
        return;
    }
    // On a busy machine a member may respond too late for one poll, and the page then rightly reports it.
    let shows = |text: &str| eventually(text, || shown(&url).filter(|page| page.contains(text)));
    shows("All 3 members are healthy");
    trio.kill(2);
    shows("n3 is unhealthy");
    let page = eventually("the page loses its node", || {
        shown(&serves_one_status(trio.port))
            .filter(|page| page.contains("updated at") && page.contains("Cannot load"))
    });
    assert!(!page.contains("up to date") && !page.contains("leader"), "{page}");
}

/// The URL of a proxy for a node, which stops listening when the page polls for the second time.
fn serves_one_status(port: u16) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}/", listener.local_addr().expect("it is bound"));
    std::thread::spawn(move || {
        let mut has_served = false;
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: String = lines.take_while(|line| !line.is_empty()).collect();
            let Some(path) = head.split(' ').nth(1) else { continue };
            if path == "/v1/status" && std::mem::replace(&mut has_served, true) {
                return;
            }
            let (status, body) = http(port, "GET", path, b"");
            // The browser may have cancelled the request.
            drop(write!(stream, "HTTP/1.0 {status} -\r\n\r\n{body}"));
        }
    });
    url
}
