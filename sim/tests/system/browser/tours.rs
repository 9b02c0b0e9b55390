//! The last step of each tour shows what its caption claims, both live and in the book.

use super::chromium::Chromium;
use super::playground;

/// Reads the page as a student sees it.
const HELPERS: &str = "
    const all = selector => [...document.querySelectorAll(selector)];
    const rows = all('.row'), running = rows.filter(it => it.dataset.role !== 'down');
    const row = name => q(`.row[data-node=${name}]`), leaders = all('.row[data-role=leader]');
    const facts = it => it.querySelector('.facts').textContent;
    const committed = (it, index) => it.querySelector(`.committed[data-index='${index}']`)?.title;
    const agree = index => committed(running[0], index) && new Set(running.map(it => committed(it, index))).size === 1;
    const disagree = index => leaders.length === 2 && leaders.every(it => committed(it, index)) && committed(leaders[0], index) !== committed(leaders[1], index);
    const told = text => q('#notes').textContent.includes(text), verdict = q('#verdict').textContent;
";

/// Each variant, whether it ends badly, and what its last step shows.
const CLAIMS: [(&str, bool, &str); 26] = [
    (
        "election/raft",
        false,
        "leaders.length === 1 && ['n1', 'n4', 'n5'].includes(leaders[0].dataset.node)",
    ),
    ("election/broken", true, "disagree(4) && leaders.every(it => it.dataset.term === '3')"),
    ("split-vote/raft", false, "leaders.length === 1 && leaders[0].dataset.term === '4'"),
    (
        "split-vote/broken",
        true,
        "running.length === 2 && running.every(it => it.dataset.role === 'candidate' && it.dataset.term === '4' && it.querySelector('.who').textContent.includes('rejected by'))",
    ),
    (
        "replication/raft",
        false,
        "running.length === 4 && agree(3) && running.every(it => facts(it).includes('x=1'))",
    ),
    (
        "replication/broken",
        true,
        "told('\"put x=1\" is committed') && told('finds no value for x') && committed(leaders[0], 3).endsWith('no-op')",
    ),
    (
        "partition/raft",
        false,
        "running.length === 5 && agree(3) && agree(4) && !told('\"put x=1\" is committed') && running.every(it => facts(it).includes('x=2'))",
    ),
    (
        "partition/broken",
        true,
        "disagree(3) && told('\"put x=1\" is committed') && told('\"put x=2\" is committed')",
    ),
    (
        "pre-vote/raft",
        false,
        "leaders[0] === row('n1') && rows.every(it => it.dataset.term === '2') && row('n3').dataset.role === 'follower'",
    ),
    ("pre-vote/broken", true, "leaders.length === 0 && row('n1').dataset.term === '5'"),
    ("read/raft", false, "told('n1 answers the read with x=2.') && !told('stale')"),
    (
        "read/broken",
        true,
        "leaders.length === 2 && told('n1 answers the read with x=1. This read is stale: x=2')",
    ),
    (
        "membership/raft",
        false,
        "running.length === 5 && agree(7) && committed(row('n5'), 6).includes('joint') && committed(row('n5'), 7).includes('5 voters')",
    ),
    (
        "membership/broken",
        true,
        "disagree(5) && told('\"put x=1\" is committed') && told('\"put x=2\" is committed')",
    ),
    (
        "repair/raft",
        false,
        "told('n2 has repaired 1 entry') && !q('.corrupt') && rows.every(it => facts(it).includes('x=1, y=1'))",
    ),
    (
        "repair/broken",
        true,
        "told('finds no value for x') && committed(leaders[0], 3).endsWith('no-op')",
    ),
    (
        "figure-8/d",
        false,
        "running.length === 5 && agree(3) && committed(row('S1'), 3) === 'Entry 3 of term 3: no-op' && !told('is committed')",
    ),
    ("figure-8/e", false, "agree(3) && committed(row('S5'), 3).endsWith('x=1')"),
    (
        "orphan-sweep/off",
        true,
        "verdict === '20 records are lost.' && facts(row('n1')).includes('orders') && !facts(row('n1')).includes('20 records')",
    ),
    ("orphan-sweep/on", false, "facts(row('n1')).includes('orders: 20 records')"),
    (
        "stale-cursor/off",
        true,
        "verdict === '60 records are lost.' && facts(row('n1')).includes('retry: 0 records')",
    ),
    ("stale-cursor/on", false, "facts(row('n1')).includes('retry: 60 records')"),
    (
        "discarded-records/off",
        true,
        "verdict === '20 records are lost.' && facts(row('n2')).includes('orders: 0 records') && !facts(row('n1')).includes('queue')",
    ),
    ("discarded-records/on", false, "facts(row('n2')).includes('orders: 20 records')"),
    (
        "fresh-leader/local",
        true,
        "verdict === '60 records are lost.' && facts(row('n1')).includes('retry: 0 records') && /offset 60 \\(attachment 7\\).*n1 becomes the leader of term 4/.test(q('#notes').textContent)",
    ),
    ("fresh-leader/on", false, "facts(row('n1')).includes('retry: 60 records')"),
];

fn book() -> String {
    format!("file://{}/../book/src/tours/index.html", env!("CARGO_MANIFEST_DIR"))
}

/// Opens a step, and waits until it is drawn.
fn show(page: &mut Chromium, variant: &str, step: usize) {
    page.evaluate(&format!("location.hash = '{variant}/{step}'"));
    page.wait_for(&format!(
        "tour?.name === '{variant}' && tour.step + 1 === Math.min({step}, tour.steps.length) && tour.elapsed >= (tour.span ? tour.duration : 1e-9)"
    ));
}

fn check_last_steps(url: &str) {
    let Some(mut page) = Chromium::open(url) else { return };
    page.wait_for("q('.row') !== null");
    let names = page.evaluate("VARIANTS.map(it => it.name)");
    assert_eq!(names, serde_json::json!(CLAIMS.map(|(name, ..)| name)));
    for (name, is_bad, claim) in CLAIMS {
        show(&mut page, name, 99);
        assert_eq!(page.evaluate("q('#verdict').className"), if is_bad { "bad" } else { "good" });
        let holds = page.evaluate(&format!("{HELPERS} Boolean({claim})"));
        assert_eq!(holds, true, "{name}: {}", page.evaluate("q('main').innerText"));
    }
}

#[test]
fn live_tours_end_as_they_claim() {
    let (_server, address) = playground();
    check_last_steps(&address);
}

#[test]
fn static_tours_end_as_they_claim() {
    check_last_steps(&book());
}

#[test]
fn static_tours_work_with_the_keyboard_and_on_a_phone() {
    let Some(mut page) = Chromium::open(&book()) else { return };
    page.wait_for("q('#count')?.textContent.startsWith('1 of')");
    for (key, step) in [("ArrowRight", 2), ("ArrowRight", 3), ("ArrowLeft", 2)] {
        page.press(key);
        page.wait_for(&format!("q('#count').textContent.startsWith('{step} of')"));
    }
    for (screen, width, height) in [("wide", 1280, 760), ("narrow", 360, 1100)] {
        page.resize(width, height);
        show(&mut page, "election/raft", 7);
        page.wait_for("q('.row.candidate')?.textContent.includes('needs 3 of 5')");
        page.evaluate("q('[data-kind=\"RequestVote reply\"]').focus()");
        page.press("Enter");
        page.wait_for("!q('#message').hidden && q('#message').textContent.includes('granted')");
        page.screenshot(&format!("election-{screen}.png"));

        show(&mut page, "orphan-sweep/off", 7);
        let n1 = page.evaluate("q('.row[data-node=n1]').textContent").to_string();
        for text in ["create orders", "saved 5", "applied 5", "match 0", "orders: 20 records"] {
            assert!(n1.contains(text), "{screen}: {n1}");
        }
        assert_eq!(page.evaluate("document.documentElement.scrollWidth"), width, "{screen}");
        page.screenshot(&format!("orphan-sweep-{screen}.png"));
    }
}
