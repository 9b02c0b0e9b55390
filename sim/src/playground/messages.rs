//! Describes a message for the page: its name in the Raft paper, and its fields.

use crate::trace::Recording;
use holdfast_consensus::comparison::DigestReport;
use holdfast_consensus::message::{Message, Outcome, TransferState, campaign_term};
use holdfast_consensus::{Body, Entries, Index, LogId};
use serde::Serialize;

/// The entries of a message that are listed.
const ENTRIES_MAX: usize = 4;

#[derive(Serialize)]
pub(super) struct Description {
    kind: String,
    /// Decides its colour.
    family: &'static str,
    /// For a reply: whether it grants or accepts the request.
    accepts: Option<bool>,
    fields: Vec<(&'static str, String)>,
}

fn entry(id: LogId) -> String {
    match id.index {
        Index(0) => "none".to_owned(),
        Index(index) => format!("index {index}, term {}", id.term.0),
    }
}

fn list(entries: &Entries, recording: &Recording) -> String {
    let listed = entries.iter().take(ENTRIES_MAX).map(|entry| {
        let content = match &entry.body {
            Body::Blank => "no-op".to_owned(),
            Body::Command(bytes) => recording.command(bytes),
            Body::Membership(_) => "configuration".to_owned(),
        };
        format!("{} ({content})", entry.id.index.0)
    });
    let mut parts: Vec<_> = listed.collect();
    let more = entries.len() - parts.len();
    parts.extend((more > 0).then(|| format!("and {more} more")));
    if parts.is_empty() { "none".to_owned() } else { parts.join(", ") }
}

macro_rules! fields {
    ($($name:literal: $value:expr),* $(,)?) => { vec![$(($name, $value.to_string())),*] };
}

/// `answers_heartbeat` is true if the sender has just received a heartbeat. Returns `None` for
/// messages that are not part of Raft: the comparison of states, and a leader's report of its own disk.
pub(super) fn describe(
    message: &Message,
    answers_heartbeat: bool,
    recording: &Recording,
) -> Option<Description> {
    let vote = |pre: bool| if pre { "PreVote" } else { "RequestVote" };
    let append = |is_heartbeat| {
        if is_heartbeat { ("Heartbeat", "beat") } else { ("AppendEntries", "append") }
    };
    let ((name, family), accepts, fields) = match message {
        _ if DigestReport::of(message).is_some() => return None,
        Message::AppendReply { round: 0, result: Ok(_), .. } => return None,
        Message::Vote { term, pre, last, .. } => {
            let term = campaign_term(*term, *last);
            ((vote(*pre), "vote"), None, fields!("for term": term.0, "last entry": entry(*last)))
        }
        Message::VoteReply { term, pre, asked, granted } => {
            let mut fields =
                fields!("for term": asked.0, "vote": if *granted { "granted" } else { "rejected" });
            fields.extend((!granted).then(|| ("voter's term", term.0.to_string())));
            ((vote(*pre), "vote"), Some(*granted), fields)
        }
        Message::TimeoutNow { term, last, .. } => {
            (("TimeoutNow", "vote"), None, fields!("term": term.0, "last entry": entry(*last)))
        }
        Message::Append { term, prev, commit, entries, .. } => {
            let listed = list(entries, recording);
            let fields = fields!("term": term.0, "previous entry": entry(*prev), "entries": listed, "commit index": commit.0);
            (append(entries.is_empty()), None, fields)
        }
        Message::AppendReply { term, result: Ok(durable), .. } => {
            let fields =
                fields!("term": term.0, "result": "accepted", "on disk through": entry(*durable));
            (append(answers_heartbeat), Some(true), fields)
        }
        Message::AppendReply { term, result: Err(conflict), .. } => {
            let fields = fields!("term": term.0, "result": "rejected", "previous entry in the request": entry(conflict.prev), "last index here": conflict.last.0);
            (append(false), Some(false), fields)
        }
        other => {
            let (name, accepts, fields) = describe_other(other, recording);
            ((name, "other"), accepts, fields)
        }
    };
    let kind = if accepts.is_some() { format!("{name} reply") } else { name.to_owned() };
    Some(Description { kind, family, accepts, fields })
}

/// The messages beyond elections and replication.
fn describe_other(
    message: &Message,
    recording: &Recording,
) -> (&'static str, Option<bool>, Vec<(&'static str, String)>) {
    let indexes =
        |all: Vec<Index>| Vec::from_iter(all.iter().map(|it| it.0.to_string())).join(", ");
    match message {
        Message::SnapshotOffer { term, meta, .. } => {
            let fields =
                fields!("term": term.0, "last entry": entry(meta.last), "bytes": meta.bytes);
            ("InstallSnapshot", None, fields)
        }
        Message::SnapshotChunk { offset, bytes, .. } => {
            ("InstallSnapshot chunk", None, fields!("offset": offset, "bytes": bytes.len()))
        }
        Message::SnapshotAck { next, state, .. } => (
            "InstallSnapshot",
            Some(*state != TransferState::Failed),
            fields!("bytes received": next),
        ),
        Message::Forward { within: 0, .. } => {
            ("Inquiry about a forwarded request", None, Vec::new())
        }
        Message::Forward { command, .. } => {
            ("Forwarded request", None, fields!("command": recording.command(command)))
        }
        Message::ForwardReply { outcome: Outcome::Committed { at, .. }, .. }
        | Message::ForwardCommitted { at, .. } => {
            ("Forwarded request", Some(true), fields!("committed entry": entry(*at)))
        }
        Message::ForwardReply {
            outcome: Outcome::NotCommitted(why) | Outcome::Unknown(why),
            ..
        } => ("Forwarded request", Some(false), fields!("error": why)),
        Message::ReadIndex { .. } => ("ReadIndex", None, fields!("asks for": "the commit index")),
        Message::ReadIndexReply { result, .. } => match result {
            Ok(index) => ("ReadIndex", Some(true), fields!("commit index": index.0)),
            Err(why) => ("ReadIndex", Some(false), fields!("error": why)),
        },
        Message::Confirm { .. } => {
            ("Deletion query", None, fields!("asks": "whether the broker may delete some data"))
        }
        Message::ConfirmReply { result, .. } => match result {
            Ok(answer) => {
                ("Deletion query", Some(true), fields!("answered at index": answer.index.0))
            }
            Err(why) => ("Deletion query", Some(false), fields!("error": why)),
        },
        Message::Repair { wants, .. } => (
            "Repair",
            None,
            fields!("corrupt entries": indexes(wants.iter().map(|it| it.index).collect())),
        ),
        Message::RepairReply { entries, .. } if entries.is_empty() => {
            ("Repair", Some(false), fields!("entries": "none"))
        }
        Message::RepairReply { entries, .. } => (
            "Repair",
            Some(true),
            fields!("entries": indexes(entries.iter().map(|it| it.id.index).collect())),
        ),
        Message::Vote { .. }
        | Message::VoteReply { .. }
        | Message::TimeoutNow { .. }
        | Message::Append { .. }
        | Message::AppendReply { .. }
        | Message::ForwardReply { .. }
        | Message::Replicated { .. } => ("Message", None, Vec::new()),
    }
}
