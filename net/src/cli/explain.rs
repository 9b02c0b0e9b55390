//! `holdfast explain-restart`: what a start on a data directory would do, and why, without doing it.

use super::logs::{damage_table, failed, report_json};
use super::show::table;
use super::with_commands;
use super::{Failure, print_line};
use clap::Args;
use holdfast_consensus::fault::Problem;
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_consensus::{ClusterId, Recovered};
use holdfast_explain::explain;
use holdfast_fsm::Plan;
use holdfast_fsm::StoreOptions;
use holdfast_fsm::explain::{Configured, End, Explained, Stage};
use holdfast_fsm::startup::decision::StoreFacts;
use holdfast_host::internal::wait_of_copy;
use holdfast_log::inspect::Report;
use holdfast_log::overlay::{Change, Changed};
use holdfast_log::{IdentityState, RealDisk};
use holdfast_node::config::Settings;
use holdfast_node::node::plan_text;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The file that a running node holds locked.
const LOCK: &str = "lock";
/// How often to read the directory of a running node if the result is inconsistent. The node may
/// have removed a file or written a page between two reads.
const TRIES: u32 = 5;
/// Pause between those attempts.
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Args)]
pub(super) struct ExplainArgs {
    /// A node's data directory
    dir: PathBuf,
    /// The configuration that the node would be started with, for its name and segment size
    /// [default: the directory's own values]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Print only JSON on standard output
    #[arg(long)]
    pub(super) json: bool,
}

pub(super) fn run(args: &ExplainArgs) -> Result<(), Failure> {
    contain_panics();
    let dir = &args.dir;
    let above = dir.canonicalize().ok().and_then(|dir| Some(dir.parent()?.to_owned()));
    if above.is_some_and(|it| it.ends_with("groups") && it.with_file_name("identity").exists()) {
        let why = "belongs to an additional Raft group, which this command does not support";
        return Err(Failure::usage(format!("{} {why}: use `holdfast log verify`", dir.display())));
    }
    let settings = args.config.as_deref().map(Settings::read).transpose();
    let settings = settings.map_err(|e| Failure::usage(e.to_string()))?.unwrap_or_default();
    let configured = Configured {
        name: settings.name,
        segment_bytes: settings.segment_bytes,
        store: StoreOptions::new,
    };
    let disk = RealDisk::open(dir).map_err(|e| failed(dir, &e))?;
    let (explained, live) = examine(dir, &disk, &configured)?;
    print_line(&if args.json {
        as_json(dir, live, &explained).to_string()
    } else {
        as_text(dir, live, &explained)
    });
    match &explained.end {
        End::Refused { why, .. } => {
            Err(Failure::check(format!("a start would refuse: {}", with_commands(why))))
        }
        End::Runs { plan: Plan::Look { fenced }, .. } => {
            let why = with_commands(&Problem::of_fence(fenced));
            Err(Failure::check(format!("the member would be fenced: {why}")))
        }
        End::Runs { .. } | End::Waits => Ok(()),
    }
}

/// What a start would do, and whether a process runs on the directory.
fn examine(
    dir: &Path,
    disk: &RealDisk,
    configured: &Configured,
) -> Result<(Explained, bool), Failure> {
    let mut tries = 1;
    loop {
        let live = disk.is_locked(LOCK).map_err(|e| failed(dir, &e))?;
        let explained = explain(disk, configured);
        let doubtful = explained.as_ref().map_or(true, |explained| {
            let sound =
                matches!(&explained.end, End::Runs { status, .. } if status.damaged.is_none());
            !sound
                || matches!(
                    explained.store,
                    Some(StoreFacts::Untrusted(_) | StoreFacts::Unreadable(_))
                )
        });
        if !live || !doubtful || tries == TRIES {
            return explained.map(|explained| (explained, live)).map_err(|e| failed(dir, &e));
        }
        tries += 1;
        std::thread::sleep(PAUSE);
    }
}

/// Silences panics of the store's library on corrupt pages. The caller catches them and includes
/// them in the report.
fn contain_panics() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        if !holdfast_fsm::panic_is_contained() {
            before(info);
        }
    }));
}

fn stage(by: Stage) -> &'static str {
    match by {
        Stage::Home => "home",
        Stage::Plane => "plane",
        Stage::Store => "store",
        Stage::Replica => "replica",
    }
}

fn as_json(dir: &Path, live: bool, explained: &Explained) -> Value {
    let identity = explained.identity.as_ref().map(|identity| {
        let state = match identity.state {
            IdentityState::Empty => "empty",
            IdentityState::Founding { .. } => "founding",
            IdentityState::Formed => "formed",
        };
        json!({
            "name": identity.name, "member": identity.member.to_string(), "state": state,
            "cluster": identity.cluster.to_string(), "epoch": format!("{:016x}", identity.epoch),
        })
    });
    let (end, by, why) = match &explained.end {
        End::Waits => ("waits", None, None),
        End::Runs { .. } => ("runs", None, None),
        End::Refused { by, why } => ("refused", Some(stage(*by)), Some(with_commands(why))),
    };
    let (boot, plan, replica) = match &explained.end {
        End::Runs { plan, recovered, status } => {
            (Some(boot(plan, recovered)), Some(plan_json(plan)), Some(replica_json(status)))
        }
        _ => (None, None, None),
    };
    json!({
        "dir": dir.display().to_string(),
        "live": live,
        "identity": identity,
        "start": boot,
        "end": end,
        "refused_by": by,
        "why": why,
        "waits_as_copy": waits_as_copy(dir, explained),
        "plan": plan,
        "replica": replica,
        "store": explained.store.as_ref().map(store_json),
        "log": explained.log.as_ref().ok().map(report_json),
        "log_fault": explained.log.as_ref().err().map(ToString::to_string),
        "changes": explained.changes.iter().map(change_json).collect::<Vec<_>>(),
    })
}

/// What the member would wait for before it runs, if its directory is a copy.
fn waits_as_copy(dir: &Path, explained: &Explained) -> Option<String> {
    let End::Runs { recovered, status, .. } = &explained.end else { return None };
    wait_of_copy(dir, status.member, recovered)
}

/// The number of the start. A fenced member writes nothing, so its stored number is one lower.
fn boot(plan: &Plan, recovered: &Recovered) -> u64 {
    recovered.boot + u64::from(matches!(plan, Plan::Look { .. }))
}

fn plan_json(plan: &Plan) -> Value {
    let (kind, from, snapshot) = match plan {
        Plan::Fresh => ("fresh", None, None),
        Plan::Replay { from } => ("replay", Some(from.0), None),
        Plan::Install { snapshot } => ("install", None, Some(*snapshot)),
        Plan::SetAside { .. } => ("set_aside", None, None),
        Plan::Keep { .. } => ("keep", None, None),
        Plan::Look { .. } => ("look", None, None),
        Plan::Refuse(_) => ("refuse", None, None),
    };
    json!({
        "kind": kind, "from": from, "text": plan_text(plan),
        "snapshot_term": snapshot.map(|id| id.term.0),
        "snapshot_index": snapshot.map(|id| id.index.0),
    })
}

fn store_json(store: &StoreFacts) -> Value {
    let (state, last, why) = match store {
        StoreFacts::Empty => ("empty", None, None),
        StoreFacts::Holds(last) => ("holds", Some(last), None),
        StoreFacts::Untrusted(why) => ("untrusted", None, Some(why)),
        StoreFacts::Unreadable(why) => ("unreadable", None, Some(why)),
        StoreFacts::Foreign(why) => ("foreign", None, Some(why)),
    };
    json!({
        "state": state, "term": last.map(|id| id.term.0), "index": last.map(|id| id.index.0),
        "why": why,
    })
}

fn replica_json(status: &ReplicaStatus) -> Value {
    let damaged = status
        .damaged
        .as_ref()
        .map(|d| json!({ "first": d.first.0, "last": d.last.0, "count": d.count }));
    let known = |value: Value| if status.fenced.is_none() { value } else { Value::Null };
    json!({
        "voter": status.membership.is_voter(status.member),
        "stands": can_campaign(status),
        "term": known(status.hard.term.0.into()),
        "voted_for": status.hard.voted_for.map(|member| member.to_string()),
        "votes_as_term": known(status.proved.term.0.into()),
        "votes_as_index": known(status.proved.index.0.into()),
        "acknowledges": known(status.durable.index.0.into()),
        "commit": status.commit.0,
        "applied": status.applied.last.index.0,
        "damaged": damaged,
        "held": status.fenced.as_deref().map(|why| with_commands(&Problem::of_fence(why))),
        "not_ready": status.not_ready,
    })
}

/// True if the member can become a candidate in this state.
fn can_campaign(status: &ReplicaStatus) -> bool {
    let voter = status.membership.is_voter(status.member);
    voter && status.damaged.is_none() && status.fenced.is_none()
}

fn change_json(changed: &Changed) -> Value {
    let Changed { path, to, change } = changed;
    let (kind, from, before, bytes) = match change {
        None => ("renamed", None, None, None),
        Some(Change::Made(bytes)) => ("made", None, None, *bytes),
        Some(Change::Removed) => ("removed", None, None, None),
        Some(Change::Replaced(bytes)) => ("replaced", None, None, Some(*bytes)),
        Some(Change::Rewritten { from, before, now }) => {
            ("rewritten", Some(*from), Some(*before), Some(*now))
        }
    };
    json!({
        "path": path, "to": to, "kind": kind, "from": from, "bytes_before": before,
        "bytes": bytes, "why": purpose(changed),
    })
}

/// What a path is for, so that a change of it can be understood.
fn purpose(changed: &Changed) -> &'static str {
    let (path, to) = (changed.path.as_str(), changed.to.as_deref());
    let here = to.unwrap_or(path);
    match here.split_once('/') {
        None if here == "identity" => "the directory's identity",
        None if here == "formed" => "marks that the member belongs to a cluster",
        None if here == LOCK => "the lock of the process",
        Some(("log", "newest")) => "the pointer to the newest segment",
        Some(("log", name)) if name.starts_with("spare-") => "a prepared segment",
        Some(("log", _)) if changed.change == Some(Change::Removed) => {
            "a segment; its valid records are copied to the new one"
        }
        Some(("log", _)) if to.is_some() => "a spare becomes this start's new segment",
        Some(("log", _)) => "a segment",
        Some(("snap", _)) => "a snapshot",
        Some(("store", name)) if name.starts_with("stale-") => "the store, set aside",
        Some(("store", _)) => "the store",
        Some(("data", _)) => "the directories of the node's partitions",
        _ => "",
    }
}

fn as_text(dir: &Path, live: bool, explained: &Explained) -> String {
    let mut lines = vec![who(explained)];
    let nobodys = explained.identity.is_none()
        && explained.log.as_ref().is_ok_and(|log| log.segments.is_empty());
    if nobodys && std::fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_some()) {
        lines.push(
            "the directory is not empty but contains no node files: check the path".to_owned(),
        );
    }
    if live {
        lines.push(
            "a running process has locked this directory and is not affected; this is what a start \
             would find if that process were killed now"
                .to_owned(),
        );
    }
    match &explained.log {
        Ok(report) => lines.extend(log_text(report)),
        Err(fault) => lines.push(format!("\nthe log cannot be verified: {fault}")),
    }
    lines.extend(explained.store.as_ref().map(store_text));
    lines.push(String::new());
    match &explained.end {
        End::Refused { why, .. } => lines.push(format!("a start would REFUSE: {}", with_commands(why))),
        End::Waits => lines.push(
            "a start would wait: the member belongs to no cluster yet. After `holdfast init` it forms one \
             with its initial_members, else it waits for one that lists it"
                .to_owned(),
        ),
        End::Runs { plan, recovered, status } => {
            lines.extend(waits_as_copy(dir, explained).map(|why| format!("a start would first WAIT: {why}\n")));
            lines.push(format!("start {} would run:", boot(plan, recovered)));
            lines.extend(member_text(plan, status).iter().map(|line| format!("- {line}")));
        }
    }
    lines.push(String::new());
    lines.extend(changes_text(&explained.changes));
    lines.join("\n")
}

fn who(explained: &Explained) -> String {
    match &explained.identity {
        Some(identity) if identity.cluster == ClusterId::default() => {
            format!("node {}, member {}, no cluster yet", identity.name, identity.member)
        }
        Some(identity) => format!(
            "node {}, member {}, cluster {}, epoch {:016x}",
            identity.name, identity.member, identity.cluster, identity.epoch
        ),
        None => "the directory has no readable identity".to_owned(),
    }
}

fn log_text(report: &Report) -> Vec<String> {
    let mut lines = vec![String::new()];
    if report.segments.is_empty() {
        lines.push("there is no log".to_owned());
        return lines;
    }
    let heading = ["SEGMENT", "STATE", "ROW", "FIRST", "RECORDS", "ENTRIES", "END"];
    let mut rows = vec![heading.map(str::to_owned).to_vec()];
    rows.extend(report.segments.iter().map(|s| {
        let (first, end) = (s.first.0.to_string(), s.end.to_string());
        let (records, entries) = (s.records.to_string(), s.entries.to_string());
        vec![s.file.clone(), s.state.to_owned(), s.row.to_owned(), first, records, entries, end]
    }));
    lines.push(table(&rows));
    lines.extend(damage_table(report));
    match &report.fault {
        Some(why) => lines.push(format!("the log's vote or end cannot be verified: {why}")),
        None => lines.push(format!(
            "verified: term {}, {}, last entry {}, durable up to segment {} offset {}",
            report.term.0,
            report.voted_for.map_or("no vote".to_owned(), |member| format!("vote for {member}")),
            report.last,
            report.durable.0,
            report.durable.1,
        )),
    }
    for segment in report.segments.iter().filter(|s| s.state == "torn") {
        lines.push(format!(
            "torn write: the data after offset {} of {} was never acknowledged and is ignored",
            segment.end, segment.file
        ));
    }
    for snapshot in &report.snapshots {
        lines.push(match &snapshot.fault {
            None => format!("snapshot {}, {} bytes", snapshot.last, snapshot.bytes),
            Some(why) => format!("{} is ignored: {why}", snapshot.file),
        });
    }
    lines
}

fn store_text(store: &StoreFacts) -> String {
    match store {
        StoreFacts::Empty => "the store has applied nothing, or there is none".to_owned(),
        StoreFacts::Holds(last) => format!("the store has applied {last}, durably"),
        StoreFacts::Untrusted(why) | StoreFacts::Unreadable(why) | StoreFacts::Foreign(why) => {
            why.clone()
        }
    }
}

/// What the member would do and leave undone.
fn member_text(plan: &Plan, status: &ReplicaStatus) -> Vec<String> {
    let mut lines = vec![plan_text(plan)];
    if status.fenced.is_some() {
        return lines;
    }
    let name = |member| status.membership.name_of(member);
    let vote = match status.hard.voted_for {
        Some(member) => format!("in term {} it voted for {}", status.hard.term.0, name(member)),
        None => format!("in term {} it has not voted", status.hard.term.0),
    };
    lines.push(format!("it compares candidates with its last entry, {}; {vote}", status.proved));
    let voter = status.membership.is_voter(status.member);
    match &status.damaged {
        Some(damaged) => {
            let what = match damaged.count {
                1 => format!("corrupt entry {} is", damaged.first),
                n => format!("{n} corrupt entries, {} to {}, are", damaged.first, damaged.last),
            };
            lines.push(format!(
                "{what} fetched from other members; until then it does not campaign and \
                 acknowledges nothing after {}",
                status.durable.index
            ));
        }
        None => lines.push(format!(
            "it acknowledges entries up to {} and {}",
            status.durable.index,
            if voter {
                "may campaign"
            } else {
                "never campaigns: its configuration does not list it as a voter"
            }
        )),
    }
    lines.push(format!(
        "{} is known to be committed; it serves local reads once a leader has confirmed everything \
         up to {} and those entries are applied",
        status.commit, status.proved.index
    ));
    lines
}

fn changes_text(changes: &[Changed]) -> Vec<String> {
    if changes.is_empty() {
        return vec!["on disk it would change nothing".to_owned()];
    }
    let mut rows = Vec::new();
    for changed in changes {
        let Changed { path, to, change } = changed;
        let what = match change {
            None => "renamed".to_owned(),
            Some(Change::Made(None)) => "created, a directory".to_owned(),
            Some(Change::Made(Some(bytes))) => format!("created, {bytes} bytes"),
            Some(Change::Removed) => "removed".to_owned(),
            Some(Change::Replaced(bytes)) => format!("replaced, {bytes} bytes"),
            Some(Change::Rewritten { from, before, now }) if before == now => {
                format!("written from byte {from} on")
            }
            Some(Change::Rewritten { from, before, now }) => {
                format!("written from byte {from} on, {before} to {now} bytes")
            }
        };
        let path = to.as_ref().map_or_else(|| path.clone(), |to| format!("{path} -> {to}"));
        let why = purpose(changed).to_owned();
        rows.push(vec![format!("  {path}"), what, why]);
    }
    vec!["on disk it would change, before anything else happens:".to_owned(), table(&rows)]
}
