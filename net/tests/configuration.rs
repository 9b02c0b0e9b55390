//! A configuration either works as intended, or is rejected with the key and a remedy.

use crate::common::{
    Process, binary, done, eventually, free_ports, holdfast, http, json, serve_among, stderr,
    stdout,
};
use serde_json::Value;
use std::path::Path;
use std::process::{Command, Output};

/// Arguments of a cluster of one; HTTP on `port`, peers on the next one.
fn alone(port: u16, dir: &Path) -> Vec<String> {
    let dir = dir.to_str().expect("UTF-8");
    let members = format!("n1=127.0.0.1:{}", port + 1);
    let http = format!("127.0.0.1:{port}");
    ["--name", "n1", "--data-dir", dir, "--http-addr", &http, "--initial-members", &members]
        .map(str::to_owned)
        .to_vec()
}

fn start(port: u16, dir: &Path, more: &[&str]) -> Process {
    let mut command = binary();
    command.arg("serve").args(alone(port, dir)).args(["--cluster-state", "new"]).args(more);
    let node = Process::start(command);
    wait_until_ready(&node, port);
    node
}

fn wait_until_ready(node: &Process, port: u16) {
    node.wait_for_line("the listeners", |line| line.contains("HTTP on"));
    eventually("the node is ready", || (http(port, "GET", "/readyz", b"").0 == 200).then_some(()));
}

/// Runs `config check` with these environment variables.
fn check(vars: &[(&str, &str)], args: &[&str]) -> Output {
    let mut command = binary();
    command.args(["config", "check", "--json"]).args(args).envs(vars.iter().copied());
    command.output().expect("the binary runs")
}

fn checked(vars: &[(&str, &str)], args: &[&str]) -> Value {
    let output = check(vars, args);
    assert!(output.status.success(), "{vars:?} {args:?}: {}", stderr(&output));
    serde_json::from_slice(&output.stdout).expect("JSON")
}

fn refused(vars: &[(&str, &str)], args: &[&str], words: &[&str]) {
    let output = check(vars, args);
    assert_eq!(output.status.code(), Some(2), "{args:?}: {}{}", stdout(&output), stderr(&output));
    let said: Value = serde_json::from_slice(&output.stdout).expect("JSON, always");
    assert_eq!(said["code"], "usage");
    let message = said["message"].as_str().expect("a message");
    for word in words {
        assert!(message.contains(word), "{word}: {message}");
    }
}

const ONE: [&str; 6] =
    ["--name", "n1", "--data-dir", "/data", "--initial-members", "n1=127.0.0.1:7700"];

#[test]
fn every_value_is_shown_with_where_it_comes_from() {
    let dir = tempfile::tempdir().expect("a directory");
    let (file, token) = (dir.path().join("n1.toml"), dir.path().join("token"));
    std::fs::write(&token, "0123456789abcdef0123456789abcdef").expect("written");
    let text = format!(
        "name = 'n1'\ndata_dir = '/data'\npeer_token_file = '{}'\nheartbeat_ms = 20\nlog = 'warn'\n\n\
         [[initial_members]]\nname = 'n1'\npeer = '10.0.0.1:7700'\n\
         [[initial_members]]\nname = 'n2'\npeer = '10.0.0.2:7700'\n",
        token.display()
    );
    std::fs::write(&file, text).expect("written");
    let file = file.to_str().expect("UTF-8");
    let vars = [("HOLDFAST_HEARTBEAT_MS", "30"), ("HOLDFAST_LOG", "")];
    let said = checked(&vars, &["--config", file, "--name", "n1"]);
    let place = |key: &str| {
        let setting = &said["settings"][key];
        let text = |part: &str| setting[part].as_str().expect("text").to_owned();
        (setting["value"].clone(), text("from"), text("where"))
    };
    assert_eq!(place("name"), ("n1".into(), "flag".into(), "--name".into()));
    let variable = (30.into(), "variable".into(), "HOLDFAST_HEARTBEAT_MS".into());
    assert_eq!(place("heartbeat_ms"), variable);
    assert_eq!(place("log"), ("warn".into(), "file".into(), format!("{file} line 5")));
    assert_eq!(place("segment_bytes"), (16_777_216.into(), "default".into(), "default".into()));
    assert_eq!(place("peer_addr").0, "10.0.0.1:7700");
    assert!(said["warnings"][0].as_str().is_some_and(|w| w.contains("http_addr")), "{said}");

    let output = holdfast(&["config", "check", "--config", file]);
    let text = stdout(&output);
    assert!(text.contains("segment_bytes") && text.contains("warning: "), "{text}");
    assert!(!text.contains("0123456789abcdef"), "the token is nobody's business: {text}");
}

#[test]
fn environment_variables_are_parsed_as_intended() {
    let vars = [
        ("HOLDFAST_NAME", "\"n1\"\r"),
        ("HOLDFAST_DATA_DIR", "/data\r"),
        ("HOLDFAST_INITIAL_MEMBERS", "n1=127.0.0.1:7700,\n n2=127.0.0.1:7701,"),
        ("HOLDFAST_HTTP_ADVERTISE", ""),
        ("HOLDFAST_INSECURE_PEERS", "True"),
        ("HOLDFAST_LOG_FORMAT", "JSON"),
        ("HOLDFAST_PORT", "tcp://127.0.0.1:7600"),
        ("HOLDFAST_HEARTBEAT", "500"),
    ];
    let said = checked(&vars, &[]);
    let value = |key: &str| said["settings"][key]["value"].clone();
    assert_eq!((value("name"), value("data_dir")), ("n1".into(), "/data".into()));
    assert_eq!(value("initial_members")[1]["peer"], "127.0.0.1:7701");
    assert_eq!((value("insecure_peers"), value("log_format")), (true.into(), "json".into()));
    assert_eq!(said["settings"]["http_advertise"]["from"], "default");
    let warnings = said["warnings"].as_array().expect("a list");
    let [slip] = &warnings[..] else { panic!("{warnings:?}") };
    assert!(slip.as_str().is_some_and(|w| w.contains("HOLDFAST_HEARTBEAT_MS")), "{slip}");
    refused(&[("HOLDFAST_HEARTBEAT_MS", "fast")], &ONE, &["HOLDFAST_HEARTBEAT_MS", "fast"]);
}

#[test]
fn addresses_are_fully_validated_before_startup() {
    for peer in [
        "http://127.0.0.1:7701",
        "127.0.0.1:7701/",
        ":7701",
        "127.0.0.1 :7701",
        "::1",
        "h:0",
        "h:70000",
    ] {
        let members = format!("n1=127.0.0.1:7700,n2={peer}");
        let args = ["--name", "n1", "--data-dir", "/data", "--initial-members", &members];
        refused(&[], &args, &["initial_members", "n2", "PORT"]);
        for key in ["--http-addr", "--peer-addr"] {
            // Port 0 of a listener is any free one.
            if peer != "h:0" {
                let args = [&ONE[..], &[key, peer]].concat();
                refused(&[], &args, &[&key[2..].replace('-', "_"), "PORT"]);
            }
        }
    }
    let both = [&ONE[..], &["--http-addr", "0.0.0.0:7700"]].concat();
    refused(&[], &both, &["http_addr", "peer_addr", "another port"]);
}

#[test]
fn a_file_is_read_as_editors_save_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("n1.toml");
    let text = "name = 'n1'\r\ndata_dir = '/data'\r\npeer_addr = '127.0.0.1:1'\r\n";
    let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let path = file.to_str().expect("UTF-8");
    for bytes in [
        text.into(),
        [&b"\xef\xbb\xbf"[..], text.as_bytes()].concat(),
        [&b"\xff\xfe"[..], &wide[..]].concat(),
    ] {
        std::fs::write(&file, bytes).expect("written");
        let said = checked(&[("HOLDFAST_CONFIG", path)], &[]);
        assert_eq!(said["settings"]["name"]["value"], "n1");
    }
    std::fs::write(&file, b"name = 'caf\xe9'").expect("written");
    refused(&[], &["--config", path], &[path, "UTF-8"]);
    std::fs::write(&file, "name = 'n1'\ndata-dir = 'x'\n").expect("written");
    refused(&[], &["--config", path], &["data-dir", "is data_dir meant?"]);
}

#[test]
fn an_unexpanded_variable_does_not_become_a_directory() {
    let home = [("HOME", "/home/ann")];
    let at = |dir: &'static str| {
        ["--name", "n1", "--initial-members", "n1=127.0.0.1:7700", "--data-dir", dir]
    };
    let said = checked(&home, &at("~/holdfast"));
    assert_eq!(said["settings"]["data_dir"]["value"], "/home/ann/holdfast");
    refused(&home, &at("$HOME/holdfast"), &["data_dir", "$HOME/holdfast", "write the path out"]);
    refused(
        &home,
        &[&ONE[..], &["--peer-token-file", "${X}/token"]].concat(),
        &["peer_token_file"],
    );
    refused(&home, &["--config", "$HOME/n1.toml"], &["--config", "write the path out"]);
}

#[test]
fn a_mistyped_log_level_does_not_disable_logging() {
    let dir = tempfile::tempdir().expect("a directory");
    let port = free_ports(2);
    let node = start(port, dir.path(), &["--log", "infp"]);
    node.wait_for_line("the slip", |line| line.contains("WARN") && line.contains("infp"));
    node.wait_for_line("what the default shows", |line| line.contains("bootstrapped cluster"));
}

fn is_json(text: &str) -> bool {
    !text.is_empty() && text.lines().all(|line| serde_json::from_str::<Value>(line).is_ok())
}

#[test]
fn fatal_errors_use_the_configured_log_format() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("n1.toml");
    std::fs::write(&file, "log_format = 'json'\nname = 1\n").expect("written");
    let file = file.to_str().expect("UTF-8");
    let run = |args: &[&str], var: &str| -> Output {
        let mut command: Command = binary();
        command.arg("serve").args(args).env("HOLDFAST_LOG_FORMAT", var);
        command.output().expect("the binary runs")
    };
    for (args, var) in [
        (&["--log-format", "json"][..], ""),
        (&["--log-format=json", "--nonsense"], ""),
        (&["--heartbeat-ms", "x"], "json"),
        (&["--name", "n1"], "JSON"),
        (&["--config", file], ""),
    ] {
        let output = run(args, var);
        assert_eq!(output.status.code(), Some(2), "{args:?}");
        assert!(is_json(&stderr(&output)), "{args:?}: {}", stderr(&output));
    }
    assert!(!is_json(&stderr(&run(&["--name", "n1"], ""))), "people read text");
    // A port in use fails after logging has started, so the error uses the log format.
    let port = free_ports(2);
    let _taken = std::net::TcpListener::bind(("127.0.0.1", port)).expect("free");
    let args = alone(port, &dir.path().join("n1"));
    let output = run(&args.iter().map(String::as_str).collect::<Vec<_>>(), "json");
    assert_eq!(output.status.code(), Some(3));
    assert!(is_json(&stderr(&output)), "{}", stderr(&output));

    for args in [&["status", "--json", "--nonsense"][..], &["kv", "put", "--json"], &["--json"]] {
        let output = holdfast(args);
        assert_eq!(output.status.code(), Some(2), "{args:?}");
        let said: Value = serde_json::from_slice(&output.stdout).expect("JSON on standard output");
        assert_eq!(said["code"], "usage", "{said}");
        assert!(!stderr(&output).is_empty());
    }
}

#[test]
fn clients_and_members_interpret_base_urls_alike() {
    let dir = tempfile::tempdir().expect("a directory");
    let port = free_ports(6);
    let members =
        format!("n1=127.0.0.1:{},n2=127.0.0.1:{},n3=127.0.0.1:{}", port + 3, port + 4, port + 5);
    // A path that no proxy strips, an address that cannot be dialled, and a trailing slash.
    let urls = ["http://127.0.0.1:{}/holdfast/n1", "http://0.0.0.0:{}", "http://127.0.0.1:{}/"];
    let mut nodes = Vec::new();
    for (port, (name, url)) in (port..).zip(["n1", "n2", "n3"].into_iter().zip(urls)) {
        let url = url.replace("{}", &port.to_string());
        let more = ["--cluster-state", "new", "--http-advertise", url.as_str()];
        nodes.push(Process::start(serve_among(
            name,
            &members,
            port,
            &dir.path().join(name),
            &more,
        )));
    }
    for (port, node) in (port..).zip(&nodes) {
        wait_until_ready(node, port);
    }
    nodes[1].wait_for_line("a warning", |line| line.contains("WARN") && line.contains("0.0.0.0"));
    let at = format!("127.0.0.1:{}", port + 1);
    eventually("every node finds all three", || {
        let found = (port..port + 3).all(|port| {
            let status = json(&["status", "--json", "--endpoint", &format!("127.0.0.1:{port}")]);
            let members = status["members"].as_array().expect("members").clone();
            members.len() == 3 && members.iter().all(|m| m["healthy"] == true)
        });
        found.then_some(())
    });
    for endpoint in [
        at.clone(),
        format!("http://{at}/"),
        format!("HTTP://{at}"),
        format!("http://{at}/v1"),
        format!("http://{at}/behind/a/proxy"),
    ] {
        let mut command = binary();
        command.args(["kv", "put", "a", &endpoint, "--endpoint", &endpoint]);
        // This proxy does not exist, so the command must connect directly.
        command.env("http_proxy", "http://127.0.0.1:9").env("HTTP_PROXY", "http://127.0.0.1:9");
        let output = command.output().expect("the binary runs");
        assert!(output.status.success(), "{endpoint}: {}", stderr(&output));
        let read = json(&["kv", "get", "a", "--linearizable", "--json", "--endpoint", &endpoint]);
        assert_eq!(read["value"], endpoint.as_str());
    }
    let output = holdfast(&["status", "--timeout", "4", "--endpoint", &format!("https://{at}")]);
    assert_eq!(output.status.code(), Some(3));
    assert!(stderr(&output).contains("speaks no TLS"), "{}", stderr(&output));
}

#[test]
fn a_relative_path_in_the_file_is_relative_to_the_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let root = dir.path().canonicalize().expect("it exists");
    let [etc, elsewhere] = ["etc", "elsewhere"].map(|name| root.join(name));
    let create = |path: &Path| std::fs::create_dir_all(path).expect("created");
    create(&etc);
    create(&elsewhere);
    std::fs::write(etc.join("token"), "t".repeat(32)).expect("written");
    std::fs::write(elsewhere.join("token"), "unrelated").expect("written");
    let text = "name = 'n1'\ndata_dir = 'data'\npeer_token_file = 'token'\n\
                [[initial_members]]\nname = 'n1'\npeer = '127.0.0.1:7700'\n";
    std::fs::write(etc.join("holdfast.toml"), text).expect("written");
    let resolves_to = |expected: &Path, warns: bool| {
        let args = ["config", "check", "--json", "--config", "../etc/holdfast.toml"];
        let output = binary().args(args).current_dir(&elsewhere).output().expect("it runs");
        let found: Value = serde_json::from_str(&done(&output)).expect("JSON");
        let data_dir = Path::new(found["settings"]["data_dir"]["value"].as_str().expect("a path"));
        let parent = data_dir.parent().expect("absolute").canonicalize().expect("it exists");
        assert_eq!(parent, expected, "{found}");
        assert_eq!(found["warnings"].to_string().contains("data_dir"), warns, "{found}");
    };
    resolves_to(&etc, false);
    // A node of an earlier release was given an empty volume in its working directory.
    create(&elsewhere.join("data/lost+found"));
    resolves_to(&elsewhere, true);
    create(&elsewhere.join("data/holiday photos"));
    resolves_to(&etc, false);
    create(&etc.join("data/store"));
    resolves_to(&etc, false);
    create(&elsewhere.join("data/store"));
    resolves_to(&elsewhere, true);
    std::fs::rename(etc.join("token"), elsewhere.join("token")).expect("moved");
    resolves_to(&elsewhere, true);
}
