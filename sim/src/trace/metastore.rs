//! Commands and responses of the metadata store as text.

use super::words::{plain, short};
use holdfast_fsm::command::decode;
use holdfast_fsm::{Answer, Command, SessionRef};

pub(super) fn response(bytes: &[u8]) -> String {
    // A change of members has no response of the state machine.
    if bytes.is_empty() {
        return "done".to_owned();
    }
    Answer::decode(bytes).map_or_else(|e| e.to_string(), |answer| short(&answer))
}

pub(super) fn command(bytes: &[u8]) -> String {
    let (by, command) = match decode(bytes) {
        Ok(decoded) => decoded,
        Err(fault) => return format!("{} bytes ({fault})", bytes.len()),
    };
    let by = by.map_or_else(String::new, |SessionRef { client, sequence }| {
        format!(" (session {client} #{sequence})")
    });
    let what = match &command {
        Command::KvPut { key, value } => format!("put {}={}", plain(key), plain(value)),
        Command::KvCas { key, expected, value } => {
            let expected = expected.as_ref().map_or_else(|| "nothing".to_owned(), |v| plain(v));
            format!("cas {} {expected}->{}", plain(key), plain(value))
        }
        Command::KvDelete { key } => format!("delete {}", plain(key)),
        Command::CreateTopic(c) => format!("create topic {}", c.name),
        Command::DeleteTopic(c) => {
            let which = c.incarnation.map_or_else(String::new, |i| format!(" (incarnation {i})"));
            format!("delete topic {}{which}", c.name)
        }
        Command::AssignPartition(c) => {
            format!("assign {} partition {} to {}", c.to.topic, c.to.partition, c.owner.node)
        }
        Command::AttachChild(c) => format!("attach {} to {}", c.child, c.parent),
        Command::DetachChild(c) => format!("detach {}", c.child),
        Command::RegisterSession => "register a session".to_owned(),
        other => short(other),
    };
    format!("{what}{by}")
}
