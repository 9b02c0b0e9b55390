//! Runs `holdfast dev`.

use super::{Process, binary};
use crate::common::{SEGMENT_BYTES, eventually};
use std::path::Path;

/// A cluster under `holdfast dev`.
pub(crate) struct Dev {
    pub(crate) process: Process,
    pub(crate) http: u16,
    pub(crate) nodes: u16,
    /// The CA certificate file, with `--tls`.
    pub(crate) ca: Option<String>,
}

impl Dev {
    pub(crate) fn start_at(dir: &Path, nodes: u16, http: u16, more: &[&str]) -> Self {
        let mut command = binary();
        command.arg("dev").arg("--dir").arg(dir).args(more).args([
            "--nodes",
            &nodes.to_string(),
            "--http-base",
            &http.to_string(),
            "--peer-base",
            &(http + nodes).to_string(),
        ]);
        if !more.iter().any(|it| it.starts_with("--segment-") || it.starts_with("--snapshot-")) {
            command.args(["--segment-bytes", SEGMENT_BYTES]);
        }
        let mut process = Process::start(command);
        eventually("dev is ready", || {
            let ended = process.child.try_wait().expect("a child");
            assert!(ended.is_none(), "dev ended early: {}", process.text());
            process.lines().iter().any(|line| line == "ready").then_some(())
        });
        let ca = dir.join("tls/ca.crt").to_str().expect("UTF-8").to_owned();
        Self { process, http, nodes, ca: more.contains(&"--tls").then_some(ca) }
    }

    /// Waits until `dev` prints the restart command of a node that has ended.
    pub(crate) fn restart_line(&self, name: &str) -> String {
        // The name alone can also occur in that of a temporary directory.
        let config = format!("/{name}.toml");
        self.process.wait_for_line("the line that starts it again", |line| {
            line.contains("holdfast serve --config ") && line.contains(&config)
        })
    }

    /// Asks `dev` to stop and waits until it has.
    pub(crate) fn stop(mut self) {
        self.process.stop();
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        // The nodes exit with `dev`, because their pipe to it closes.
        if std::thread::panicking() {
            eprintln!("dev said:\n{}", self.process.text());
        }
    }
}
