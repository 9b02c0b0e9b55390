//! The helpers that the ordinary tests and the system tests share. Each target has its own module `platform`, with
//! simulated or real processes.
#![allow(dead_code, unused_imports, reason = "each target uses its own part of this module")]

pub(crate) mod clients;
mod cluster;
pub(crate) mod commands;
mod dev;
pub(crate) mod etcd_client;
pub(crate) mod history;
pub(crate) mod nodes;
pub(crate) mod probes;
pub(crate) mod proxy;
pub(crate) mod raw_http;
mod requests;
pub(crate) mod status;
pub(crate) mod streams;
pub(crate) mod users;
pub(crate) mod watches;

pub(crate) use crate::platform::*;
pub(crate) use cluster::*;
pub(crate) use dev::*;
pub(crate) use requests::*;

use holdfast_client::Options;
use holdfast_env::clock;
use serde_json::Value;
use std::path::Path;
use std::process::Output;
use std::time::Duration;

/// How long anything may take before a test fails.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
pub(crate) const PASSWORD: &str = "correct horse battery";

/// Client options with [`PATIENCE`] as the timeout.
pub(crate) fn patient_options() -> Options {
    Options { timeout: PATIENCE, ..Options::default() }
}

/// Runs the binary to its end.
pub(crate) fn holdfast(args: &[&str]) -> Output {
    binary().args(args).output().expect("the binary runs")
}

/// Runs the binary with this on its standard input, and a home of its own.
pub(crate) fn fed(home: &Path, args: &[&str], input: &str) -> Output {
    feed(binary().args(args).env("XDG_CONFIG_HOME", home), input.as_bytes())
}

/// Asserts that a command succeeded, and returns its trimmed standard output.
#[track_caller]
pub(crate) fn done(output: &Output) -> String {
    assert!(output.status.success(), "{}{}", stdout(output), stderr(output));
    stdout(output).trim().to_owned()
}

pub(crate) fn parse_json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|e| panic!("{e}: {text}"))
}

pub(crate) fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

pub(crate) fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Runs the binary, demands success, and returns its standard output as JSON.
pub(crate) fn json(args: &[&str]) -> Value {
    let output = holdfast(args);
    assert!(output.status.success(), "{args:?}: {}{}", stdout(&output), stderr(&output));
    serde_json::from_slice(&output.stdout).expect("JSON on standard output")
}

/// Retries `attempt` until it returns a value. The pauses grow, so that a long wait stays cheap.
pub(crate) fn eventually<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    const PAUSE_MIN: Duration = Duration::from_millis(20);
    const PAUSE_MAX: Duration = Duration::from_millis(200);
    /// Between those bounds, a pause is this fraction of the wait so far.
    const DIVISOR: u32 = 10;
    let started = clock::instant();
    loop {
        if let Some(value) = attempt() {
            return value;
        }
        let waited = clock::since(started);
        assert!(waited < PATIENCE, "not within {PATIENCE:?}: {what}");
        sleep((waited / DIVISOR).clamp(PAUSE_MIN, PAUSE_MAX));
    }
}

/// Waits until a node has written the secret that gives access to the owner of its data directory.
pub(crate) fn wait_for_owner(data: &Path) {
    eventually("access.json is written", || disk::read(data.join("access.json")).ok());
}

impl Process {
    pub(crate) fn text(&self) -> String {
        self.lines().join("\n")
    }

    /// Sends SIGTERM, and asserts that the process exits cleanly.
    #[track_caller]
    pub(crate) fn stop(&mut self) {
        kill(self.pid(), rustix::process::Signal::TERM);
        assert_eq!(self.ended(), Some(0), "{}", self.text());
    }

    pub(crate) fn wait_for_line(&self, what: &str, wanted: impl Fn(&str) -> bool) -> String {
        let until = clock::instant() + PATIENCE;
        loop {
            if let Some(line) = self.lines().into_iter().find(|line| wanted(line)) {
                return line;
            }
            assert!(
                clock::instant() < until,
                "not within {PATIENCE:?}: {what}; it said:\n{}",
                self.text()
            );
            sleep(Duration::from_millis(20));
        }
    }
}

pub(crate) fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

/// Flips a bit of a file at each of these offsets.
pub(crate) fn flip(file: &Path, offsets: &[u64]) {
    let mut bytes = disk::read(file).expect("a file");
    for offset in offsets {
        bytes[usize::try_from(*offset).expect("small")] ^= 0x40;
    }
    disk::write(file, bytes).expect("written");
}

/// The exit status and the lines of `log dump --json` with these arguments, the summary last.
pub(crate) fn log_dump(data: &Path, more: &[&str]) -> (Option<i32>, Vec<Value>) {
    let output = holdfast(&[&["log", "dump", text(data), "--json"], more].concat());
    let records = stdout(&output).lines().map(parse_json).collect();
    (output.status.code(), records)
}
