//! Renders changes as server-sent events, one chunk at a time.

use crate::http::alter::changed;
use crate::http::hex;
use crate::http::kv::hex_unless_text;
use holdfast_client::watch::Position;
use holdfast_consensus::Index;
use holdfast_node::error::Error;
use holdfast_node::node::{Change, Page};
use holdfast_service::watch::Encoder;
use serde_json::{Value, json};

/// A chunk ends with the change that takes it past this size, even within an event.
const CHUNK: usize = 32 << 10;

/// How far the stream of a watcher has been rendered.
///
/// Invariant: it advances only together with the text that is returned, so no `id` covers an event that does not
/// precede it in the stream.
#[derive(Copy, Clone, Debug)]
pub(super) struct Cursor {
    /// The first entry that is not completely rendered.
    next: Index,
    /// The change of that entry with which its event continues; zero between events.
    part: usize,
    history: u64,
    /// The `id` of an event is its position instead of its index.
    full_ids: bool,
}

impl Cursor {
    pub(super) const fn new(next: Index, history: u64, full_ids: bool) -> Self {
        Self { next, part: 0, history, full_ids }
    }

    const fn position_of(&self, index: Index) -> Position {
        Position { index: index.0, history: Some(self.history) }
    }

    fn id_of(&self, index: Index) -> Position {
        if self.full_ids { self.position_of(index) } else { Position::from(index.0) }
    }

    /// An event about the watch itself, with the current position added to the fields of `data`.
    fn notice(&self, event: &str, mut data: Value) -> String {
        let position = self.position();
        data["index"] = position.index.into();
        data["position"] = position.to_string().into();
        format!("event: {event}\nid: {}\ndata: {data}\n\n", self.id_of(self.next.prev()))
    }
}

impl Encoder for Cursor {
    fn next(&self) -> Index {
        self.next
    }

    fn is_within_event(&self) -> bool {
        self.part > 0
    }

    fn position(&self) -> Position {
        self.position_of(self.next.prev())
    }

    fn changes(&mut self, page: &Page, wanted: impl Fn(&Change) -> bool) -> String {
        // The rest of an event is a chunk of its own: the caller checks permissions only between events.
        let (continues, mut text) = (self.is_within_event(), String::new());
        let first = page.changes.partition_point(|(index, _)| *index < self.next);
        for (index, changes) in &page.changes[first..] {
            let mut is_open = self.is_within_event();
            let rest = changes.iter().enumerate().skip(self.part);
            for (part, change) in rest.filter(|(_, change)| wanted(change)) {
                if !is_open {
                    text += &format!("id: {}\ndata: {{\"changes\":[", self.id_of(*index));
                } else if text.len() < CHUNK {
                    text.push(',');
                } else {
                    (self.next, self.part) = (*index, part);
                    return text;
                }
                text += &json_of(change).to_string();
                is_open = true;
            }
            if is_open {
                let position = self.position_of(*index);
                text += &format!("],\"index\":{},\"position\":\"{position}\"}}\n\n", index.0);
            }
            (self.next, self.part) = (index.next(), 0);
            if continues || text.len() >= CHUNK {
                return text;
            }
        }
        self.next = page.through.next();
        text
    }

    fn progress(&self, is_partial: bool) -> String {
        self.notice("progress", if is_partial { json!({ "partial": true }) } else { json!({}) })
    }

    fn end(&self, why: &Error) -> String {
        let event = if why.code == "compacted" { "compacted" } else { "ended" };
        self.notice(event, json!({ "code": why.code, "message": why.message }))
    }
}

/// A key as text, and also in hexadecimal if the text is lossy.
fn key_fields(key: &[u8]) -> Value {
    let mut fields = json!({ "key": String::from_utf8_lossy(key) });
    if let Some(digits) = hex_unless_text(key) {
        fields["key_hex"] = digits.into();
    }
    fields
}

/// A change in the format of `POST /v1/batch`.
fn json_of(change: &Change) -> Value {
    match change {
        Change::Put { key, value } => {
            let mut fields = key_fields(key);
            match std::str::from_utf8(value) {
                Ok(text) => fields["value"] = text.into(),
                Err(_) => fields["value_hex"] = hex(value).into(),
            }
            Value::from_iter([("put", fields)])
        }
        Change::Delete { key } => json!({ "delete": key_fields(key) }),
        Change::CreateTopic { name, partitions, retention_ms } => json!({
            "create_topic": { "name": name, "partitions": partitions, "retention_ms": retention_ms }
        }),
        Change::AlterTopic { name, change, policy } => {
            let mut fields = changed(change, *policy);
            fields.insert("name".to_owned(), name.as_str().into());
            json!({ "alter_topic": fields })
        }
        Change::AddSchema { name } => json!({ "add_schema": { "name": name } }),
        Change::DeleteTopic { name } => json!({ "delete_topic": { "name": name } }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(key: &'static str, value: Vec<u8>) -> Change {
        Change::Put { key: key.into(), value: value.into() }
    }

    #[test]
    fn an_event_holds_the_wanted_changes_of_one_entry() {
        let topic = Change::DeleteTopic { name: "app".to_owned() };
        let hidden = put("hidden", Vec::new());
        let changes = vec![put("a", b"x\ny".to_vec()), hidden.clone(), put("b", vec![255]), topic];
        let changes = vec![
            (Index(5), changes.clone()),
            (Index(7), changes),
            (Index(8), vec![hidden.clone()]),
        ];
        let page = Page { from: Index(5), through: Index(9), changes };
        let mut cursor = Cursor::new(Index(6), 255, false);
        assert_eq!(
            cursor.changes(&page, |change| *change != hidden),
            concat!(
                "id: 7\ndata: ",
                r#"{"changes":[{"put":{"key":"a","value":"x\ny"}},{"put":{"key":"b","value_hex":"ff"}},"#,
                r#"{"delete_topic":{"name":"app"}}],"index":7,"position":"7-00000000000000ff"}"#,
                "\n\n"
            )
        );
        assert_eq!(cursor.position().index, 9);
    }

    #[test]
    fn a_large_event_is_split_and_the_position_moves_only_at_its_end() {
        let large = vec![put("a", vec![b'x'; CHUNK]); 3];
        let changes = vec![(Index(1), large), (Index(2), vec![put("b", Vec::new())])];
        let page = Page { from: Index(1), through: Index(2), changes };
        let (mut cursor, mut text) = (Cursor::new(Index(1), 0, false), String::new());
        for index in [0, 0, 1] {
            text += &cursor.changes(&page, |_| true);
            assert_eq!(cursor.position().index, index);
        }
        let data = text.strip_prefix("id: 1\ndata: ").expect("one event");
        let data: Value = serde_json::from_str(data).expect("JSON");
        assert_eq!(data["changes"].as_array().map(Vec::len), Some(3));
    }
}
