//! How commands choose their endpoints, and fail over between them.

use crate::common::proxy::{Proxy, Writes, hung};
use crate::common::{
    Dev, Process, Testbed, binary, done, eventually, holdfast, http, stderr, stdout,
};

#[test]
fn endpoints_come_from_a_comma_list_or_the_variable_and_the_flag_wins() {
    let _testbed = Testbed::start();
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
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Dev::start(&dir.path().join("dev"), 1, &[]);
    let (_listener, silent) = hung();
    // With this timeout, a command that waits for the first endpoint outlasts the test.
    let start = |words: &str| {
        let mut command = binary();
        let in_dir = |word: &str| if word == "image" { dir.path().join(word) } else { word.into() };
        command.args(words.split(' ').map(in_dir)).args(["--timeout", "3600"]);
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
    let _testbed = Testbed::start();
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
