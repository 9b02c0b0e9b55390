//! The conventions of the command line, checked for every command where possible.

use crate::common::commands::commands;
use crate::common::{Testbed, binary, done, fed, holdfast, parse_json, stderr, stdout};
use crate::logins::{secured, token};
use clap::error::ErrorKind;
use clap::{Arg, Command};
use std::process::Output;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn run(line: &str) -> Output {
    holdfast(&words(line))
}

fn has_flag(command: &Command, name: &str) -> bool {
    command.get_arguments().any(|arg| arg.get_long() == Some(name))
}

#[test]
fn help_lists_every_command_in_one_group() {
    let _testbed = Testbed::start();
    let help = done(&run("--help"));
    for (name, _) in commands().iter().filter(|(path, _)| !path.contains(' ')) {
        assert_eq!(help.matches(&format!("\n  {name} ")).count(), 1, "{name}: {help}");
    }
}

#[test]
fn help_mentions_only_existing_flags() {
    let _testbed = Testbed::start();
    for (path, mut command) in commands().into_iter().filter(|(_, it)| !it.has_subcommands()) {
        let help = command.render_long_help().to_string();
        // Text in backticks quotes other commands.
        let own = help
            .split('`')
            .step_by(2)
            .flat_map(|it| it.split(|c: char| !c.is_alphanumeric() && c != '-'));
        for flag in own.filter(|word| word.starts_with("--")) {
            let error = command.try_get_matches_from_mut(["holdfast", flag]).err();
            assert_ne!(error.map(|e| e.kind()), Some(ErrorKind::UnknownArgument), "{path} {flag}");
        }
    }
}

fn is_time(arg: &Arg) -> bool {
    arg.get_value_names().is_some_and(|names| names[0] == "TIME")
}

#[test]
fn every_duration_accepts_units_and_documents_bare_numbers() {
    let _testbed = Testbed::start();
    let suffixes =
        ["-ms", "seconds", "days", "timeout", "ttl", "delay", "-age", "retention", "wait"];
    for (path, command) in commands() {
        for arg in command.get_arguments().filter(|arg| arg.get_action().takes_values()) {
            let flag = format!("--{}", arg.get_long().unwrap_or_default());
            if !is_time(arg) {
                assert!(!suffixes.iter().any(|it| flag.ends_with(it)), "{path} {flag}");
                continue;
            }
            let accepts = |value| {
                let error = command.clone().try_get_matches_from(["holdfast", &flag, value]).err();
                error.is_none_or(|e| e.kind() == ErrorKind::MissingRequiredArgument)
            };
            let valid =
                if flag == "--lease-reads" { ["200ms", "1.5s"] } else { ["90000ms", "1h30m"] };
            assert!(valid.into_iter().all(accepts) && !accepts("5x"), "{path} {flag}");
            let help = arg.get_help().expect("help").to_string();
            assert_eq!(accepts("2000"), help.contains("a bare number is"), "{path} {flag}");
        }
    }
}

#[test]
fn duration_settings_accept_units_from_every_source() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let (_, serve) = commands().into_iter().find(|(path, _)| path == "serve").expect("serve");
    for id in serve.get_arguments().filter(|arg| is_time(arg)).map(|arg| arg.get_id().as_str()) {
        let key = id.replace("ready_", "ready.");
        let (time, ms) = if id == "heartbeat_ms" { ("0.04s", 40) } else { ("2s", 2000) };
        for (value, in_file) in
            [(time.to_owned(), format!("{time:?}")), (ms.to_string(), ms.to_string())]
        {
            std::fs::write(dir.path().join("file"), format!("{key} = {in_file}")).expect("written");
            for source in ["flag", "variable", "file"] {
                let mut check = binary();
                check.args(words("config check --json --name n1 --data-dir n1"));
                check.args(words("--initial-members n1=127.0.0.1:7700"));
                match source {
                    "flag" => check.arg(format!("--{}={value}", id.replace('_', "-"))),
                    "variable" => check.env(format!("HOLDFAST_{}", id.to_uppercase()), &value),
                    _ => check.arg("--config").arg(dir.path().join("file")),
                };
                let report = parse_json(&done(&check.output().expect("it runs")));
                assert_eq!(report["settings"][&key]["value"], ms, "{key} = {value} in a {source}");
            }
        }
    }
}

#[test]
fn every_client_command_takes_connection_flags_first() {
    let _testbed = Testbed::start();
    let flags = "--endpoints=u --endpoint u --json --cacert f --cert f --key kv --token-file f";
    for (path, _) in commands().iter().filter(|(_, command)| has_flag(command, "endpoint")) {
        // The last flag is invalid: the command must have parsed the others, and does not run.
        let error = stderr(&run(&format!("{flags} --timeout soon {path}")));
        assert!(error.contains("invalid value 'soon' for '--timeout"), "{path}: {error}");
    }
    for line in ["--endpoint u completion bash", "--endpoint", "--json kv"] {
        assert_eq!(run(line).status.code(), Some(2), "{line}");
    }
}

#[test]
fn synonyms_work_or_name_the_right_command() {
    let _testbed = Testbed::start();
    let root = holdfast_net::cli::command();
    for noun in words("kv topic stream link remote broker user role token") {
        let noun = root.find_subcommand(noun).expect("a command");
        for verb in words("delete remove del rm list ls") {
            assert!(noun.find_subcommand(verb).is_some(), "{noun} {verb}");
        }
    }
    assert!(done(&run("cluster add --help")).contains("holdfast cluster join"));
    for (typed, meant) in [
        ("cluster remove n2", "cluster leave"),
        ("member list", "cluster status"),
        ("--endpoints u snapshot save file", "export"),
        ("snapshot restore file", "restore"),
        ("endpoint health", "health"),
        ("kv get a --keys-only", "kv list"),
        ("put key value", "kv put"),
    ] {
        let output = run(typed);
        assert_eq!(output.status.code(), Some(2), "{typed}");
        assert!(stderr(&output).contains(&format!("use `holdfast {meant}`")), "{output:?}");
    }
}

#[test]
fn errors_contain_no_footer_or_control_character() {
    let _testbed = Testbed::start();
    let error = stdout(&run("--json kv put a b --ttl 3"));
    assert!(error.contains("--ttl") && !error.contains("For more"), "{error}");
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, "name = 'a'\rheartbeat_ms = 50\r").expect("written");
    let output = binary().args(["config", "check", "--config"]).arg(file.path()).output();
    let error = stderr(&output.expect("it runs"));
    assert!(error.contains("line 1") && !error.contains('\r'), "{error}");
}

#[test]
fn conventions_hold_against_a_node() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let (dev, home) = (secured(dir.path()), dir.path());
    let as_user = |user: &str, line: &str, input: &str| {
        let (url, file) = (dev.url(0), home.join(user));
        let flags = vec!["--endpoint", &url, "--token-file", file.to_str().expect("UTF-8")];
        fed(home, &[flags, words(line)].concat(), input)
    };
    for (user, grants) in [("alice", &[][..]), ("bob", &["read:keys:*"])] {
        std::fs::write(home.join(user), token(home, user, grants)).expect("written");
    }
    let ok = |line: &str| done(&as_user("alice", line, ""));
    prefixes_select_names(&ok);
    rules_print_flags_that_set_them(&ok);

    let dump = r#"{"kvs": [{"key": "YXBw", "value": "eA=="}, {"key": "bmV3", "value": "eA=="}]}"#;
    let keys = ok("kv ls");
    let import =
        done(&as_user("alice", "kv import-etcd --dry-run --overwrite --other-keys keep", dump));
    assert!(import.starts_with("would import 2 keys"), "{import}");
    assert_eq!(ok("kv del --prefix ap --dry-run"), ok("kv ls ap"));
    assert_eq!(ok("kv del --prefix _holdfast --dry-run").trim(), "no keys");
    assert_eq!(ok("kv del app --dry-run").trim(), "would delete key app");
    assert_eq!(ok("kv --timeout 1m ls"), keys);
    assert_eq!(ok("node rebalance --dry-run"), ok("node rebalance --plan"));

    for (flag, expires) in
        [("--ttl 12h", "in 12 h"), ("--days 1", "in 24 h"), ("--days 3h", "in 3 h")]
    {
        ok(&format!("token create bob {flag}"));
        assert!(ok("token ls").contains(expires), "{flag}");
    }
    let health = as_user("bob", "health", "");
    assert_eq!((health.status.code(), &*stdout(&health)), (Some(3), "unknown\n"));
    assert_eq!(parse_json(&stdout(&as_user("bob", "health --json", "")))["code"], "forbidden");
    let bench = as_user("alice", "bench --clients 1 --duration 2s --json", "");
    assert!(parse_json(&done(&bench))["ops"].as_u64() > Some(0));
    assert_eq!(stderr(&bench).contains("--release"), cfg!(debug_assertions));
}

fn prefixes_select_names(ok: &dyn Fn(&str) -> String) {
    for (noun, create) in [("kv", "set @ 1"), ("topic", "add @"), ("stream", "add @")] {
        for name in ["app", "other"] {
            ok(&format!("{noun} {}", create.replace('@', name)));
        }
        for prefix in ["ap", "--prefix ap", "ap --prefix"] {
            let list = ok(&format!("{noun} list {prefix}"));
            assert!(list.contains("app") && !list.contains("other"), "{noun} {prefix}: {list}");
        }
    }
    ok("kv watch --prefix ap --help");
}

fn rules_print_flags_that_set_them(ok: &dyn Fn(&str) -> String) {
    let (_, command) =
        commands().into_iter().find(|(path, _)| path == "cluster rules").expect("rules");
    let rules = ok("cluster rules --replace-after 600 --keep-history-bytes 2MB");
    let flags: Vec<_> =
        rules.lines().skip(1).flat_map(|it| it.split_whitespace().take(2)).collect();
    let own = command
        .get_arguments()
        .filter(|it| it.get_help_heading().is_none() && it.get_action().takes_values());
    assert_eq!(flags.len(), 2 * own.count(), "{rules}");
    assert_eq!(ok("cluster rules --replace-after 599500ms"), rules, "never sooner than requested");
    assert!(flags.join(" ").contains("--replace-after 10m"), "{rules}");
    assert_eq!(ok(&format!("cluster rules {}", flags.join(" "))), rules);
}
