//! The status page in Chromium, with every kind of alarm.
//!
//! The clusters run in virtual time, where a browser cannot reach them. A real listener replays their responses.

use crate::chromium::Chromium;
use crate::common::commands::at;
use crate::common::nodes::led_by_n1;
use crate::common::{
    Cluster, Testbed, binary, disk, done, eventually, flip, get_json, holdfast, http, log_dump,
    parse_json, stdout, text,
};
use holdfast_service::next_step::AlarmKind;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// What the page loads, with the content types.
const RESOURCES: [(&str, &str); 5] = [
    ("/", "text/html"),
    ("/status.css", "text/css"),
    ("/status.js", "text/javascript"),
    ("/v1/status", "application/json"),
    ("/v1/next-step", "application/json"),
];
const SMALLEST_BUDGET: &[&str] = &["--disk-budget", "256MiB"];

/// Serves the recorded responses of a simulated node on a real port.
struct Replay {
    url: String,
    bodies: Arc<Mutex<BTreeMap<&'static str, String>>>,
}

impl Replay {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}/", listener.local_addr().expect("it is bound"));
        let replay = Self { url, bodies: Arc::default() };
        let bodies = Arc::clone(&replay.bodies);
        let serve = move |mut stream: std::net::TcpStream| {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: String = lines.take_while(|line| !line.is_empty()).collect();
            let (path, kind) = RESOURCES.iter().find(|it| head.split(' ').nth(1) == Some(it.0))?;
            let body = bodies.lock().expect("unpoisoned").get(path)?.clone();
            // The browser may have cancelled the request.
            write!(stream, "HTTP/1.0 200 OK\r\ncontent-type: {kind}; charset=utf-8\r\n\r\n{body}")
                .ok()
        };
        std::thread::spawn(move || {
            // The browser opens connections in advance, so an idle one must not block the others.
            for stream in listener.incoming().flatten() {
                let serve = serve.clone();
                std::thread::spawn(move || serve(stream));
            }
        });
        replay
    }

    fn record(&self, port: u16) {
        let bodies = RESOURCES.map(|(path, _)| (path, http(port, "GET", path, b"").1));
        *self.bodies.lock().expect("unpoisoned") = bodies.into();
    }
}

/// Creates a topic with a partition on every node, and returns the directory of one on n3.
fn partition_of_n3(trio: &Cluster) -> PathBuf {
    trio.must(&["topic", "create", "orders", "--partitions", "3"]);
    eventually("a directory on n3", || {
        let listing = get_json(trio.port + 2, "/v1/partitions?topic=orders&here=true");
        Some(trio.data(2).join(listing["partitions"][0]["here"]["dir"].as_str()?))
    })
}

/// Uses up most of the disk budget of these nodes, which leaves space for 2 MiB of live data.
fn crowd(trio: &Cluster, nodes: &[u16]) {
    for node in nodes {
        let folder = trio.data(*node).join("before-recovery-1");
        disk::create_dir(&folder).expect("the disk works");
        disk::write(folder.join("state"), vec![1; 242 << 20]).expect("the disk works");
    }
}

fn corrupt_an_entry(trio: &mut Cluster) {
    trio.must(&["kv", "put", "key", &"v".repeat(200)]);
    trio.must(&["kv", "put", "later", "v"]);
    trio.stop_all();
    let (_, entries) = log_dump(&trio.data(0), &[]);
    let is_large = |it: &&Value| it["kind"] == "entry" && it["len"].as_u64() > Some(200);
    let entry = entries.iter().rfind(is_large).expect("the entry");
    let file = trio.data(0).join(entry["file"].as_str().expect("a file"));
    flip(&file, &[entry["offset"].as_u64().expect("an offset") + 70]);
    trio.start(0, binary(), &[]);
    eventually("n1 listens", || trio.local_status(0));
}

/// Causes an alarm, and returns the urgency that the page must show for it.
fn raise(kind: AlarmKind, trio: &mut Cluster) -> &'static str {
    match kind {
        AlarmKind::Rival => {
            trio.stop(2);
            done(&holdfast(&["recover", text(&trio.data(2)), "--others-are-lost"]));
            trio.start(2, binary(), &[]);
        }
        AlarmKind::DiskFull => (0..3).for_each(|node| disk::set_full(trio.data(node), true)),
        AlarmKind::Corrupt => corrupt_an_entry(trio),
        AlarmKind::LowSpace => crowd(trio, &[2]),
        AlarmKind::Quota => crowd(trio, &[0, 1]),
        AlarmKind::MissingLink => trio.set_apart(1, 2, true),
        AlarmKind::Stranded => {
            partition_of_n3(trio);
            trio.wipe(2);
            trio.start(2, binary(), &[]);
            eventually("the replacement", || {
                at(trio, 0, "cluster replace n3").status.success().then_some(())
            });
        }
        AlarmKind::Missing => disk::remove_dir_all(partition_of_n3(trio)).expect("the disk works"),
        AlarmKind::Quarantined => {
            let directory = partition_of_n3(trio);
            trio.stop(1);
            let name = directory.file_name().expect("a name");
            disk::copy(&directory, trio.data(1).join("data/topics").join(name)).expect("copied");
            trio.start(1, binary(), &[]);
        }
        AlarmKind::ShortTimers => trio.delay_syncs(2, Duration::from_millis(400)),
        AlarmKind::UnreliableDisk => {
            trio.stop(2);
            disk::write(trio.data(2).join("store/meta.redb"), [7; 8192]).expect("the disk works");
            trio.start(2, binary(), &[]);
        }
        AlarmKind::Other => _ = trio.must(&["kv", "put", "_holdfast/partitions", "<b>"]),
    }
    use AlarmKind::{Corrupt, DiskFull, Missing, Quota, Rival, Stranded};
    match kind {
        Rival | DiskFull | Corrupt | Quota | Stranded | Missing => "critical",
        _ => "warning",
    }
}

/// Waits until n1 reports the alarm with this urgency. Some alarms need writes.
fn wait_for_alarm(trio: &Cluster, kind: AlarmKind, urgency: &str) {
    let size = if matches!(kind, AlarmKind::LowSpace | AlarmKind::Quota) { 30_000 } else { 1 };
    let mut keys = 0..;
    eventually(kind.as_str(), || {
        let status = get_json(trio.port, "/v1/status");
        let kinds = status["alarm_kinds"].as_array();
        if kinds.is_some_and(|kinds| kinds.contains(&json!(kind.as_str()))) {
            return (status["verdict"]["urgency"] == urgency).then_some(());
        }
        let path = format!("/v1/kv/k{}?timeout_ms=1000", keys.next()?);
        http(trio.port, "PUT", &path, &vec![b'v'; size]);
        None
    });
}

/// A text as the page shows it. Durations and sizes may change between two requests, so numbers are left out.
fn displayed(text: &Value) -> String {
    let text = text.as_str().expect("a text").replace('`', "");
    let is_measure = |word: &&str| word.chars().all(|it| it.is_ascii_digit());
    Vec::from_iter(text.split(' ').filter(|word| !is_measure(word))).join(" ")
}

fn items(page: &mut Chromium, section: &str) -> Vec<String> {
    let script =
        format!("[...document.querySelectorAll('#{section} li')].map(it => it.textContent)");
    let items = page.wait_for(&format!("q('#{section} li') && {script}"));
    items.as_array().expect("a list").iter().map(displayed).collect()
}

#[test]
fn the_page_shows_the_verdict_the_alarms_and_the_steps_of_health_for_every_kind_of_alarm() {
    let Some(mut page) = Chromium::open("about:blank") else { return };
    let replay = Replay::start();
    for (kind, name) in AlarmKind::ALL {
        let _testbed = Testbed::start();
        let dir = tempfile::tempdir().expect("a directory");
        let mut trio = led_by_n1(dir.path(), SMALLEST_BUDGET);
        let urgency = raise(kind, &mut trio);
        wait_for_alarm(&trio, kind, urgency);
        let check = || parse_json(&stdout(&at(&trio, 0, "health --json")));
        let health = eventually("a report that lasts", || {
            let before = check();
            replay.record(trio.port);
            let after = check();
            let is_same = |field: &str| {
                displayed(&before[field].to_string().into())
                    == displayed(&after[field].to_string().into())
            };
            ["verdict", "alarms", "steps"].into_iter().all(is_same).then_some(after)
        });

        page.call("Page.navigate", &json!({ "url": replay.url }));
        let shown =
            page.wait_for("q('#steps li') && [q('#verdict').className, q('#verdict').textContent]");
        page.screenshot(&format!("status-{name}.png"));
        assert_eq!(shown, json!([urgency, health["verdict"]["summary"]]), "{name}");
        let list = |field: &str| health[field].as_array().expect("a list").iter();
        let steps = Vec::from_iter(list("steps").map(|step| displayed(&step["text"])));
        assert_eq!(items(&mut page, "steps"), steps, "{name}");
        let alarms = items(&mut page, "alarms");
        let (kinds, texts): (Vec<_>, Vec<_>) =
            alarms.iter().map(|it| it.split_once(" on ").expect("a kind")).unzip();
        assert!(kinds.contains(&name), "{name}: {alarms:?}");
        assert_eq!(texts, Vec::from_iter(list("alarms").map(displayed)), "{name}");
    }
}
