//! How commands choose their endpoints, and fail over between them.

use crate::common::{Dev, Process, binary, done, eventually, holdfast, http, stderr, stdout};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread::spawn;

/// An endpoint that completes TCP handshakes and never responds, like a stopped process.
pub(crate) fn hung() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("bound"));
    (listener, url)
}

/// What a [`Proxy`] does with requests other than `GET`.
#[derive(Copy, Clone, PartialEq, Eq)]
pub(crate) enum Writes {
    Forward,
    /// Never forwards them, like a node without a quorum.
    Stall,
    /// Forwards them, and closes the connection instead of returning the response.
    LoseResponse,
}

pub(crate) struct Rules {
    pub(crate) port: u16,
    pub(crate) writes: Writes,
    /// Everything that clients have sent.
    pub(crate) received: String,
}

/// A proxy in front of a node of the test.
pub(crate) struct Proxy {
    pub(crate) url: String,
    rules: Arc<Mutex<Rules>>,
}

impl Proxy {
    pub(crate) fn start(port: u16, writes: Writes) -> Self {
        let (listener, url) = hung();
        let rules = Arc::new(Mutex::new(Rules { port, writes, received: String::new() }));
        let shared = Arc::clone(&rules);
        spawn(move || listener.incoming().flatten().for_each(|client| relay(client, &shared)));
        Self { url, rules }
    }

    pub(crate) fn rules(&self) -> std::sync::MutexGuard<'_, Rules> {
        self.rules.lock().expect("unpoisoned")
    }
}

fn relay(client: TcpStream, rules: &Arc<Mutex<Rules>>) {
    let port = rules.lock().expect("unpoisoned").port;
    let Ok(node) = TcpStream::connect(("127.0.0.1", port)) else { return };
    let (from_node, to_client) =
        (node.try_clone().expect("open"), client.try_clone().expect("open"));
    let mode = Arc::new(Mutex::new(Writes::Forward));
    let (rules, request_mode) = (Arc::clone(rules), Arc::clone(&mode));
    spawn(move || {
        copy(client, node, |part| {
            let (mut rules, mut mode) =
                (rules.lock().expect("unpoisoned"), request_mode.lock().expect("unpoisoned"));
            rules.received += &String::from_utf8_lossy(part);
            if !part.starts_with(b"GET ") {
                *mode = rules.writes;
            }
            Some(*mode != Writes::Stall)
        });
    });
    let lost = move || *mode.lock().expect("unpoisoned") == Writes::LoseResponse;
    spawn(move || copy(from_node, to_client, |_| (!lost()).then_some(true)));
}

/// Copies the parts for which `decide` returns true, and closes when it returns `None`.
fn copy(mut from: TcpStream, mut to: TcpStream, decide: impl Fn(&[u8]) -> Option<bool>) {
    let mut buffer = [0; 8192];
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        let Some(forward) = decide(&buffer[..length]) else { break };
        if forward && to.write_all(&buffer[..length]).is_err() {
            break;
        }
    }
    // The other side may have closed first.
    drop(to.shutdown(Shutdown::Both));
}

#[test]
fn endpoints_come_from_a_comma_list_or_the_variable_and_the_flag_wins() {
    let (dir, dev) = Dev::temporary(1, &[]);
    let ((_listener, silent), url) = (hung(), dev.url(0));
    done(&holdfast(&["kv", "put", "k", "v", "--endpoint", &format!("{silent}, {url},")]));
    let run = |variable: &str, args: &[&str]| {
        binary().env("HOLDFAST_ENDPOINT", variable).args(args).output().expect("it runs")
    };
    for variable in [url.clone(), format!("\u{feff}\"{silent},{url}\"\r")] {
        assert_eq!(stdout(&run(&variable, &["kv", "get", "k"])), "v", "{variable:?}");
    }
    assert_eq!(stdout(&run("nonsense", &["kv", "get", "k", "--endpoint", &url])), "v");
    for (output, blamed) in [
        (run("nonsense", &["kv", "get", "k"]), "HOLDFAST_ENDPOINT"),
        (run("nonsense", &["bench"]), "HOLDFAST_ENDPOINT"),
        (run(&url, &["kv", "delete", "k", "--endpoint", ""]), "--endpoint"),
    ] {
        assert_eq!(output.status.code(), Some(2), "{}", stderr(&output));
        assert!(stderr(&output).contains(blamed), "{}", stderr(&output));
    }
    let file = dir.path().join("n1.toml");
    let check = run(&url, &["config", "check", "--config", file.to_str().expect("UTF-8")]);
    let text = stdout(&check) + &stderr(&check);
    assert!(check.status.success() && !text.contains("HOLDFAST_ENDPOINT"), "{text}");
    dev.stop();
}

#[test]
fn no_command_waits_for_a_hung_endpoint() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Dev::start(&dir.path().join("dev"), 1, &[]);
    let (_listener, silent) = hung();
    // With this timeout, a command that waits for the first endpoint outlasts the test.
    let start = |words: &str| {
        let mut command = binary();
        command.current_dir(dir.path()).args(words.split(' ')).args(["--timeout", "3600"]);
        command.args(["--endpoint", &silent, "--endpoint", &dev.url(0)]);
        Process::start(command)
    };
    let commands = [
        "kv put k v",
        "kv get k",
        "status",
        "topic list",
        "cluster status",
        "health",
        "whoami",
        "export image",
        "bench --clients 1 --seconds 1",
    ];
    let watch = start("kv watch k --from 1");
    for words in commands {
        let mut process = start(words);
        assert_eq!(process.ended(), Some(0), "{words}: {}", process.text());
    }
    watch.wait_for_line("the change", |line| line.contains("put"));
    drop(watch);
    dev.stop();
}

#[test]
fn failover_applies_a_write_once() {
    let (_dir, dev) = Dev::temporary(1, &[]);
    let proxies = [(); 2].map(|()| Proxy::start(dev.http, Writes::LoseResponse));
    let lossy = format!("{},{}", proxies[0].url, proxies[1].url);
    // A second execution would find the key and fail.
    let all = format!("{lossy},{}", dev.url(0));
    done(&holdfast(&["kv", "cas", "k", "v", "--timeout", "60", "--endpoint", &all]));
    eventually("the value", || (http(dev.http, "GET", "/v1/kv/k", b"").1 == "v").then_some(()));

    // This route has no idempotency key, so its request is never repeated.
    let forget = holdfast(&["broker", "forget", "n1", "--json", "--endpoint", &lossy]);
    assert!(stdout(&forget).contains("no_answer"), "{}{}", stdout(&forget), stderr(&forget));
    let sent = proxies.iter().map(|proxy| proxy.rules().received.matches("DELETE /v1/").count());
    assert_eq!(sent.sum::<usize>(), 1);
    dev.stop();
}
