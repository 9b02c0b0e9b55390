//! Parses the server-sent events of a watch.

use super::{Change, Event, Position};
use bytes::{Bytes, BytesMut};
use data_encoding::HEXLOWER_PERMISSIVE;
use serde::Deserialize;

/// The largest event that is accepted, in bytes. A range delete names all its keys in one event, and a byte of a
/// binary key takes up to eight in JSON.
const EVENT_MAX: usize = 9 * holdfast_command::mvcc::CHANGED_BYTES_MAX;

/// A message from a node.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Message {
    Changed(Event),
    Progress { position: Position, partial: bool },
    Ended { code: String, message: String },
}

/// The `data` of any event.
#[derive(Deserialize)]
struct Data {
    position: String,
    #[serde(default)]
    changes: Vec<Changed>,
    #[serde(default)]
    partial: bool,
    #[serde(default)]
    code: String,
    #[serde(default)]
    message: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Changed {
    Put { key: String, key_hex: Option<String>, value: Option<String>, value_hex: Option<String> },
    Delete { key: String, key_hex: Option<String> },
}

/// Splits a byte stream into events. An incomplete event is never returned.
#[derive(Default)]
pub(super) struct Parser {
    buffer: BytesMut,
    /// No event ends before this offset.
    searched: usize,
}

impl Parser {
    pub(super) fn feed(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// The next message, or `None` if more input is needed.
    pub(super) fn message(&mut self) -> Result<Option<Message>, String> {
        while let Some(end) = self.buffer[self.searched..].windows(2).position(|two| two == b"\n\n")
        {
            let event = self.buffer.split_to(self.searched + end + 2);
            self.searched = 0;
            let event = std::str::from_utf8(&event).map_err(|e| e.to_string())?;
            if let Some(message) = parse(event)? {
                return Ok(Some(message));
            }
        }
        self.searched = self.buffer.len().saturating_sub(1);
        match self.buffer.len() > EVENT_MAX {
            true => Err(format!("it is larger than {} MiB", EVENT_MAX >> 20)),
            false => Ok(None),
        }
    }
}

/// Returns `None` for comments and for event types that this client does not know.
fn parse(event: &str) -> Result<Option<Message>, String> {
    let field =
        |name: &str| event.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    let (name, Some(json)) = (field("event"), field("data")) else { return Ok(None) };
    if !matches!(name, None | Some("progress" | "ended" | "compacted")) {
        return Ok(None);
    }
    let data: Data = serde_json::from_str(json).map_err(|e| e.to_string())?;
    let position = data.position.parse::<Position>().map_err(|e| e.to_string())?;
    Ok(Some(match name {
        None => {
            let changes = data.changes.into_iter().map(change).collect::<Option<_>>();
            let changes = changes.ok_or("a change has no valid key or value")?;
            Message::Changed(Event { position, changes, json: json.to_owned() })
        }
        Some("progress") => Message::Progress { position, partial: data.partial },
        Some(_) => Message::Ended { code: data.code, message: data.message },
    }))
}

fn change(changed: Changed) -> Option<Change> {
    Some(match changed {
        Changed::Delete { key, key_hex } => Change::Delete { key: exact(Some(key), key_hex)? },
        Changed::Put { key, key_hex, value, value_hex } => {
            Change::Put { key: exact(Some(key), key_hex)?, value: exact(value, value_hex)? }
        }
    })
}

/// The bytes of a field. If it has a hexadecimal form, its text is lossy or absent.
pub(crate) fn exact(text: Option<String>, hex: Option<String>) -> Option<Bytes> {
    let Some(hex) = hex else { return text.map(Bytes::from) };
    HEXLOWER_PERMISSIVE.decode(hex.as_bytes()).ok().map(Bytes::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_parse_at_any_split_point() {
        let json = r#"{"changes":[{"put":{"key":"a","value_hex":"ff00"}}],"index":7,"position":"7-00000000000000ff"}"#;
        let all = format!(
            "event: progress\nid: 6\ndata: {{\"position\":\"6\"}}\n\n: comment\n\nevent: newer\ndata: 1\n\n\
             id: 7\ndata: {json}\n\nid: 8\ndata: {{\"changes\":["
        );
        let put = Change::Put { key: "a".into(), value: Bytes::from_static(b"\xff\0") };
        let position = Position { index: 7, history: Some(255) };
        let expected = [
            Message::Progress { position: Position::from(6), partial: false },
            Message::Changed(Event { position, changes: vec![put], json: json.to_owned() }),
        ];
        for split in 0..all.len() {
            let (mut parser, mut messages) = (Parser::default(), Vec::new());
            for part in [&all[..split], &all[split..]] {
                parser.feed(part.as_bytes());
                messages.extend(std::iter::from_fn(|| parser.message().expect("valid")));
            }
            assert_eq!(messages, expected, "split at {split}");
        }
    }
}
