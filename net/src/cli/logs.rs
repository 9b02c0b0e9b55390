//! `holdfast log` and its `verify` command. All are read-only, and safe while the node runs.

use super::dump::Choice;
use super::show::table;
use super::{Failure, print_line};
use clap::Subcommand;
use holdfast_consensus::fault::{Problem, Remedy};
use holdfast_consensus::{ClusterId, MemberId};
use holdfast_env as env;
use holdfast_log::Disk;
use holdfast_log::RealDisk;
use holdfast_log::inspect::{self, Report};
use holdfast_node::stderr::say;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

#[derive(Subcommand)]
pub(super) enum LogCommand {
    /// Print the log's records and decode its entries
    ///
    /// Each line has a record's file, offset, length, kind and index. Filters never hide corruption: a
    /// range that fails verification is always printed, with the kind `none` and a `!`, and the exit status
    /// covers the whole log.
    ///
    /// In JSON, an entry has an `entry` field with its `kind`. A command also has `command` (such as
    /// `kv_put`), `type`, `session` and its own fields, or else `undecodable` and `bytes`. Keys and values
    /// are strings, or `{"hex"}` if they are not UTF-8.
    #[command(verbatim_doc_comment)]
    Dump {
        /// A node's data directory
        dir: PathBuf,
        #[command(flatten)]
        choice: Choice,
        /// Print one JSON object per line. The last has the kind `summary`, unless the dump is truncated
        #[arg(long)]
        json: bool,
    },
    /// Verify every checksum as startup would, without changing anything
    ///
    /// Exits with 1 if anything is corrupt, even after peers have repaired the entries, because a repair
    /// does not overwrite the corrupt bytes. The column ROW names the recovery rule that classified a
    /// corrupt range. If the log cannot be opened for writing, the JSON field `fault` gives the reason.
    #[command(verbatim_doc_comment)]
    Verify {
        /// A node's data directory
        dir: PathBuf,
        /// Print only JSON on standard output
        #[arg(long)]
        json: bool,
    },
    /// Compare two logs entry by entry, without changing anything
    ///
    /// Compares term, kind, log time and content, or the recorded term and checksum of a corrupt entry.
    /// Exits with 0 if all common entries are identical, and with 1 if some differ or cannot be compared,
    /// or if the logs do not overlap.
    ///
    /// Uncommitted tails may legitimately differ. Within one cluster and recovery epoch, a difference is
    /// reported as a SAFETY VIOLATION if both logs record the index as committed, if the entries have the
    /// same term, or if the logs match again later. It is also one if a log records the index as committed,
    /// and the other log's entry has a higher term than the first has seen: the leader of that term lacked
    /// a committed entry.
    ///
    /// JSON fields: `verdict` (`same`, `differ`, `unknown`, `violation`), `violation`, `common`, `same`,
    /// `differ`, `uncompared`, `only_a`, `only_b`, `first_difference`, `one_cluster`, and `a` and `b` with
    /// the output of `log verify`.
    #[command(verbatim_doc_comment)]
    Diff {
        /// A node's data directory
        a: PathBuf,
        /// Another node's data directory
        b: PathBuf,
        /// Print only JSON on standard output
        #[arg(long)]
        json: bool,
    },
}

impl LogCommand {
    pub(super) fn json(&self) -> bool {
        match self {
            Self::Dump { json, .. } | Self::Verify { json, .. } | Self::Diff { json, .. } => *json,
        }
    }
}

pub(super) fn run(command: LogCommand) -> Result<(), Failure> {
    match command {
        LogCommand::Dump { dir, choice, json } => super::dump::run(&dir, &choice, json),
        LogCommand::Verify { dir, json } => verify(&dir, json),
        LogCommand::Diff { a, b, json } => super::diff::run(&a, &b, json),
    }
}

fn has_log(dir: &Path) -> bool {
    env::open_disk(&dir.join("log")).is_ok()
}

pub(super) fn open(dir: &Path) -> Result<RealDisk, Failure> {
    if !has_log(dir) {
        return Err(Failure::environment(format!(
            "{} holds no log; give a node's data directory, the one with `log` in it",
            dir.display()
        )));
    }
    env::open_disk(dir).map_err(|e| Failure::environment(e.to_string()))
}

pub(super) fn failed(dir: &Path, e: &dyn std::fmt::Display) -> Failure {
    Failure::environment(format!("{}: {e}", dir.display()))
}

/// Summarises the corruption in a log that can still be opened.
pub(super) fn damage_text(report: &Report) -> Option<String> {
    let first = report.damage.first()?;
    let corrupt = match report.corrupt.as_slice() {
        [] => "no entry is missing".to_owned(),
        [one] => format!("entry {} is missing until it is repaired from a peer", one.index),
        [one, .., last] => format!(
            "{} entries from {} to {} are missing until they are repaired from peers",
            report.corrupt.len(),
            one.index,
            last.index
        ),
    };
    let more = report.damage.len() - 1;
    Some(format!(
        "corrupt at {} offset {} (row {}): {}{}; {corrupt}",
        first.file,
        first.offset,
        first.row,
        first.detail,
        match more {
            0 => String::new(),
            1 => ", and one more place".to_owned(),
            _ => format!(", and {more} more places"),
        },
    ))
}

/// The member that owns the log, if known. No member has the id zero.
pub(super) fn member(report: &Report) -> Option<String> {
    (report.member != MemberId(0)).then(|| report.member.to_string())
}

fn verify(dir: &Path, json: bool) -> Result<(), Failure> {
    let report = inspect::verify(&open(dir)?).map_err(|e| failed(dir, &e))?;
    print_line(&if json { report_json(&report).to_string() } else { report_text(&report) });
    let groups = open(dir)?.list("groups").unwrap_or_default();
    for group in
        groups.iter().map(|name| dir.join("groups").join(name)).filter(|group| has_log(group))
    {
        say(format_args!("{} has a log of its own: verify that folder too", group.display()));
    }
    if report.healthy() {
        return Ok(());
    }
    // Do not recommend the command that is running.
    let next_step = |fault: &Problem| match fault.remedy {
        Some(Remedy::VerifyLog) => {
            super::with_commands(&Problem::new(&fault.message, Remedy::Replace))
        }
        _ => super::with_commands(fault),
    };
    let fault = report.fault.as_ref().map(next_step).or_else(|| damage_text(&report));
    let broken = report.snapshots.iter().find_map(|s| {
        s.fault.as_ref().map(|fault| format!("snapshot {} does not verify: {fault}", s.file))
    });
    Err(Failure::check(fault.or(broken).unwrap_or_default()))
}

pub(super) fn report_json(report: &Report) -> Value {
    // If the log cannot be opened, these values are unknown: print null, not zero.
    let known = |value: Value| if report.fault.is_none() { value } else { Value::Null };
    let segments: Vec<_> = report
        .segments
        .iter()
        .map(|s| {
            json!({
                "file": s.file, "segment": s.segment, "first": s.first.0, "records": known(s.records.into()),
                "entries": known(s.entries.into()), "end": known(s.end.into()), "state": s.state, "row": s.row,
            })
        })
        .collect();
    let snapshots: Vec<_> = report
        .snapshots
        .iter()
        .map(|s| {
            json!({
                "file": s.file, "term": s.last.term.0, "index": s.last.index.0,
                "bytes": s.bytes, "fault": s.fault,
            })
        })
        .collect();
    let damage: Vec<_> = report
        .damage
        .iter()
        .map(|d| {
            json!({
                "file": d.file, "offset": d.offset, "end": d.end, "row": d.row,
                "term": d.entry.map(|id| id.term.0), "index": d.entry.map(|id| id.index.0),
                "crc": d.crc, "detail": d.detail,
            })
        })
        .collect();
    let corrupt: Vec<_> = report
        .corrupt
        .iter()
        .map(|h| json!({ "index": h.index.0, "term": h.term.map(|term| term.0), "crc": h.crc }))
        .collect();
    json!({
        "format": report.format,
        "member": member(report),
        "cluster": (report.cluster != ClusterId(0)).then(|| report.cluster.to_string()),
        "term": known(report.term.0.into()),
        "voted_for": report.voted_for.map(|member| member.to_string()),
        "last_term": known(report.last.term.0.into()),
        "last_index": known(report.last.index.0.into()),
        "durable": known(json!({ "segment": report.durable.0, "offset": report.durable.1 })),
        "segments": segments,
        "snapshots": snapshots,
        "damage": damage,
        "holes": corrupt,
        "healthy": report.healthy(),
        "fault": report.fault.as_ref().map(super::with_commands),
    })
}

fn report_text(report: &Report) -> String {
    let known = |n: u64| if report.fault.is_none() { n.to_string() } else { "-".to_owned() };
    let mut rows =
        vec![["FILE", "STATE", "FIRST", "RECORDS", "ENTRIES", "END"].map(str::to_owned).to_vec()];
    for s in &report.segments {
        rows.push(vec![
            s.file.clone(),
            s.state.to_owned(),
            s.first.0.to_string(),
            known(s.records),
            known(s.entries),
            known(s.end),
        ]);
    }
    for s in &report.snapshots {
        let state = if s.fault.is_none() { "ok" } else { "damaged" };
        let last = s.last.index.0.to_string();
        let blank = String::from("-");
        rows.push(vec![
            s.file.clone(),
            state.to_owned(),
            last,
            blank.clone(),
            blank,
            s.bytes.to_string(),
        ]);
    }
    let proved = match &report.fault {
        Some(_) => "nothing could be verified: the log cannot be opened in this state".to_owned(),
        None => format!(
            "term {}, voted for {}\nlast entry {}, verified durable up to segment {} offset {}",
            report.term.0,
            report.voted_for.map_or("nobody".to_owned(), |member| member.to_string()),
            report.last,
            report.durable.0,
            report.durable.1
        ),
    };
    let mut text = format!(
        "member {}, cluster {}, {proved}\n\n{}",
        member(report).unwrap_or_else(|| "-".to_owned()),
        match report.cluster {
            ClusterId(0) => "none yet".to_owned(),
            cluster => cluster.to_string(),
        },
        table(&rows)
    );
    for part in damage_table(report) {
        text = format!("{text}\n\n{part}");
    }
    text
}

/// The corrupt ranges with their recovery rules, and the missing entries.
pub(super) fn damage_table(report: &Report) -> Vec<String> {
    let mut parts = Vec::new();
    if !report.damage.is_empty() {
        let mut rows =
            vec![["DAMAGED", "OFFSET", "END", "ROW", "ENTRY", "CRC"].map(str::to_owned).to_vec()];
        rows.extend(report.damage.iter().map(|d| {
            let entry = d.entry.map_or_else(|| "-".to_owned(), |id| id.to_string());
            let (from, to) = (d.offset.to_string(), d.end.to_string());
            vec![d.file.clone(), from, to, d.row.to_owned(), entry, d.crc.clone()]
        }));
        parts.push(table(&rows));
    }
    if !report.corrupt.is_empty() {
        let corrupt: Vec<String> = report.corrupt.iter().map(|h| h.index.to_string()).collect();
        parts.push(format!("entries to be repaired from peers: {}", corrupt.join(" ")));
    }
    parts
}
