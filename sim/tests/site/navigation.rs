//! The ways between the book and the tours, and what a wrong address shows.

use crate::player::{Player, site};
use std::fs;

#[test]
fn the_tours_lead_back_to_the_book_and_take_its_theme() {
    let mut reader = Player::visit(&site(), "playground.html");
    reader.page.wait_for("q('a[href=\"tours/index.html\"]') !== null");
    reader.page.evaluate("localStorage.setItem('mdbook-theme', 'navy')");
    reader.page.evaluate("q('a[href=\"tours/index.html\"]').click()");
    reader.page.wait_for("q('#count')?.textContent.startsWith('1 of')");
    let entries = reader.page.evaluate("history.length");
    while reader.page.evaluate("tour.name") == "election/raft" {
        let caption = reader.page.evaluate("q('#caption').textContent");
        reader.page.click("#next");
        reader.page.wait_for(&format!("q('#caption').textContent !== {caption}"));
    }
    assert_eq!(reader.page.evaluate("history.length"), entries);
    assert_eq!(reader.page.evaluate("getComputedStyle(document.body).colorScheme"), "dark");
    reader.page.screenshot("site-tour-dark.png");
    reader.page.evaluate("q('#book').click()");
    reader.page.wait_for("location.pathname === '/playground.html'");
}

#[test]
fn a_tour_that_cannot_be_shown_gives_the_reason_and_no_picture() {
    let copy = tempfile::tempdir().expect("a directory");
    for name in ["index.html", "election-raft.js"] {
        fs::copy(site().join("tours").join(name), copy.path().join(name)).expect("it is copied");
    }
    fs::write(copy.path().join("read-raft.js"), "").expect("it is written");
    let mut reader = Player::visit(copy.path(), "index.html");
    reader.page.wait_for("q('.row') !== null");
    for (address, reason) in [
        ("repair/raft", "HTTP status 404"),
        ("read/raft", "incomplete"),
        ("fresh-leader/off", "This tour has #fresh-leader/local and #fresh-leader/on"),
    ] {
        reader.page.evaluate(&format!("location.hash = '{address}'"));
        reader.page.wait_for(&format!("q('#failure').innerText.includes('{reason}')"));
        assert_eq!(reader.page.evaluate("q('main').checkVisibility()"), false, "{address}");
        reader.show("election/raft", 1);
        assert_eq!(reader.page.evaluate("q('#failure').checkVisibility()"), false, "{address}");
    }
}

#[test]
fn no_listing_offers_to_run_on_another_site() {
    let mut reader = Player::visit(&site(), "write-scenario.html");
    reader.page.wait_for("document.readyState === 'complete' && q('code.language-rust') !== null");
    assert_eq!(reader.page.evaluate("q('.playground, .play-button') === null"), true);
}

#[test]
fn the_page_for_a_missing_file_works_below_the_root() {
    let root = tempfile::tempdir().expect("a directory");
    let book = root.path().join("holdfast");
    fs::create_dir_all(book.join("missing")).expect("it is created");
    fs::copy(site().join("toc.html"), book.join("toc.html")).expect("it is copied");
    fs::copy(site().join("404.html"), book.join("missing/page.html")).expect("it is copied");
    let mut reader = Player::visit(root.path(), "holdfast/missing/page.html");
    assert_eq!(reader.page.wait_for("q('a[href]')?.pathname"), "/holdfast/");
    assert_eq!(reader.page.evaluate("q('link[rel=stylesheet], script[src]') === null"), true);
}
