//! A configuration either works as intended, or is rejected with the key and a remedy.

use crate::common::{Testbed, binary, holdfast, stderr, stdout};
use serde_json::Value;
use std::process::Output;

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
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let (file, token) = (dir.path().join("n1.toml"), dir.path().join("token"));
    std::fs::write(&token, "0123456789abcdef0123456789abcdef").expect("written");
    let text = format!(
        "name = 'n1'\ndata_dir = '/data'\npeer_token_file = '{}'\nheartbeat_ms = 20\nlog = 'warn'\n\
         insecure_plaintext = true\n\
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
    let _testbed = Testbed::start();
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
    let _testbed = Testbed::start();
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
fn plaintext_beyond_loopback_needs_the_setting() {
    let _testbed = Testbed::start();
    let node = ["--name", "n1", "--data-dir", "/data", "--insecure-peers"];
    for (key, http, members) in [
        ("http_addr", "0.0.0.0:7600", "n1=127.0.0.1:7700"),
        ("http_addr", "n1.example:7600", "n1=127.0.0.1:7700"),
        ("peer_addr", "127.0.0.1:7600", "n1=10.0.0.1:7700"),
        ("peer_addr", "localhost:7600", "n1=[fd00::1]:7700"),
        ("initial_members", "[::1]:7600", "n1=127.0.0.1:7700,n2=10.0.0.2:7700"),
    ] {
        let args = [&node[..], &["--http-addr", http, "--initial-members", members]].concat();
        refused(&[], &args, &[key, "holdfast cert create", "insecure_plaintext"]);
        let serve = holdfast(&[&["serve"], &args[..]].concat());
        assert_eq!(serve.status.code(), Some(2), "{}", stderr(&serve));
        assert!(stderr(&serve).contains("unencrypted"), "{}", stderr(&serve));
        checked(&[("HOLDFAST_INSECURE_PLAINTEXT", "true")], &args);
    }
    let open = [&ONE[..], &["--peer-addr", "0.0.0.0:7700", "--insecure-plaintext"]].concat();
    refused(&[], &open, &["peer_token_file"]);
}

#[test]
fn a_file_is_read_as_editors_save_it() {
    let _testbed = Testbed::start();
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
    let _testbed = Testbed::start();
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
