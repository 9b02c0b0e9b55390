//! Ways to run and to list commands.

use crate::common::{Cluster, Dev, Process, binary};
use clap::Command;
use std::process::Output;

/// Every visible command with its path, such as `kv put`.
pub(crate) fn commands() -> Vec<(String, Command)> {
    pub(crate) fn collect(prefix: &str, parent: &Command, all: &mut Vec<(String, Command)>) {
        for command in parent.get_subcommands().filter(|it| !it.is_hide_set()) {
            let path = format!("{prefix}{}", command.get_name());
            all.push((path.clone(), command.clone()));
            collect(&format!("{path} "), command, all);
        }
    }
    let (mut root, mut all) = (holdfast_net::cli::command(), Vec::new());
    root.build();
    collect("", &root, &mut all);
    all
}

/// Runs a command against one node.
pub(crate) fn at(trio: &Cluster, node: u16, words: &str) -> Output {
    trio.run_at(node, &words.split(' ').collect::<Vec<_>>())
}

/// Runs `holdfast` against all nodes until the result is dropped.
pub(crate) fn start(dev: &Dev, words: &[&str], behind: &[&str]) -> Process {
    let mut command = binary();
    command.args(dev.args(0, words)).args(behind);
    Process::start(command)
}
