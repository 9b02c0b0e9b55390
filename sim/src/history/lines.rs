//! Parses histories in the JSON Lines form that Jepsen tests write: one event per line, in order.
//! Positions in the history are line numbers, starting at 1.
//!
//! The fields are `process` (a number or string), `type` (`invoke`, `ok`, `fail`, `info`), `f`
//! (`read`, `write`, `cas`), `key` (omit it for a single register) and `value` (an array of two for
//! `cas`). Other fields are ignored. Values are compared as JSON, and `null` is the value of a
//! register that was never written.
//!
//! A completion needs only `process` and `type`, plus `value` for an `ok` read. Any other fields
//! must match the invocation. A process has one operation at a time. After `info` it may invoke
//! another, and the earlier operation stays pending forever.

use super::{Action, End, History, NOTHING, Operation, Value};
use serde_json::{Map, Value as Json};
use std::collections::BTreeMap;
use std::fmt;

/// A line that cannot be parsed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadLine {
    /// Its number, from 1.
    pub line: usize,
    /// What is wrong.
    pub what: String,
    /// What to do about it.
    pub remedy: &'static str,
}

impl fmt::Display for BadLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}; {}", self.line, self.what, self.remedy)
    }
}

type Bad = (String, &'static str);

/// A process's pending operation.
struct Pending {
    line: usize,
    f: String,
    key: String,
    given: Option<Json>,
}

#[derive(Default)]
struct Reader {
    history: History,
    open: BTreeMap<String, Pending>,
}

/// Reads a history.
///
/// # Errors
/// The first line that cannot be read.
pub fn parse(text: &str) -> Result<History, BadLine> {
    let mut reader = Reader { history: History::new(), open: BTreeMap::new() };
    for (at, content) in text.lines().enumerate() {
        let line = at + 1;
        if content.trim().is_empty() {
            continue;
        }
        reader.event(line, content).map_err(|(what, remedy)| BadLine { line, what, remedy })?;
    }
    let pending: Vec<(String, Pending)> = std::mem::take(&mut reader.open).into_iter().collect();
    for (process, pending) in pending {
        let line = pending.line;
        (reader.finish(&process, pending, End::Open, None)).map_err(|(what, remedy)| BadLine {
            line,
            what,
            remedy,
        })?;
    }
    reader.history.operations.sort_by_key(|operation| operation.begun);
    Ok(reader.history)
}

const FORM: &str = "expected one JSON object per line, such as \
    {\"process\":0,\"type\":\"invoke\",\"f\":\"write\",\"key\":\"x\",\"value\":1}";

impl Reader {
    fn event(&mut self, line: usize, content: &str) -> Result<(), Bad> {
        let json: Json =
            serde_json::from_str(content).map_err(|e| (format!("invalid JSON ({e})"), FORM))?;
        let Json::Object(fields) = json else {
            return Err(("not a JSON object".into(), FORM));
        };
        let process = match fields.get("process") {
            Some(Json::Number(number)) => number.to_string(),
            Some(Json::String(text)) => text.clone(),
            Some(other) => {
                return Err((format!("`process` is {other}"), "expected a number or a string"));
            }
            None => {
                return Err((
                    "missing `process`".into(),
                    "add the process that performed this operation",
                ));
            }
        };
        let kind = text(&fields, "type")?.ok_or_else(|| {
            ("missing `type`".to_owned(), "expected one of \"invoke\", \"ok\", \"fail\", \"info\"")
        })?;
        match kind {
            "invoke" => self.invoke(line, process, &fields),
            "ok" => self.ended(&process, &fields, End::Ok(line)),
            "fail" => self.ended(&process, &fields, End::Fail(line)),
            "info" => self.ended(&process, &fields, End::Open),
            other => Err((
                format!("`type` is {other:?}"),
                "expected one of \"invoke\", \"ok\", \"fail\", \"info\"",
            )),
        }
    }

    fn invoke(
        &mut self,
        line: usize,
        process: String,
        fields: &Map<String, Json>,
    ) -> Result<(), Bad> {
        if let Some(pending) = self.open.get(&process) {
            return Err((
                format!(
                    "process {process} invokes an operation while its operation from line \
                     {} is still pending",
                    pending.line
                ),
                "complete that operation first (`info` if its outcome is unknown), or use \
                 another process",
            ));
        }
        let Some(f) = text(fields, "f")? else {
            return Err(("missing `f`".into(), "expected one of \"read\", \"write\", \"cas\""));
        };
        let given = fields.get("value").cloned();
        match (f, &given) {
            ("read", _) | ("write", Some(_)) => {}
            ("write", None) => {
                return Err(("a write without `value`".into(), "add the value that is written"));
            }
            ("cas", Some(Json::Array(pair))) if pair.len() == 2 => {}
            ("cas", _) => {
                return Err((
                    "the `value` of a cas must be an array of two elements".into(),
                    "use [expected, new]",
                ));
            }
            (other, _) => {
                return Err((
                    format!("`f` is {other:?}"),
                    "expected one of \"read\", \"write\", \"cas\"",
                ));
            }
        }
        let key = key(fields).unwrap_or_default();
        self.open.insert(process, Pending { line, f: f.to_owned(), key, given });
        Ok(())
    }

    fn ended(&mut self, process: &str, fields: &Map<String, Json>, end: End) -> Result<(), Bad> {
        let Some(pending) = self.open.remove(process) else {
            return Err((
                format!("process {process} completes an operation that it did not invoke"),
                "every completion needs an earlier `invoke` by the same process",
            ));
        };
        let began = pending.line;
        let other = |what: &str| {
            let what = format!("{what} differs from the invocation on line {began}");
            Err((what, "a completion must match its invocation"))
        };
        if text(fields, "f")?.is_some_and(|f| f != pending.f) {
            return other("`f`");
        }
        if key(fields).is_some_and(|key| key != pending.key) {
            return other("`key`");
        }
        let returned = fields.get("value");
        let ok = matches!(end, End::Ok(_));
        if ok
            && pending.f != "read"
            && returned.is_some_and(|v| !v.is_null() && pending.given.as_ref() != Some(v))
        {
            return other("`value`");
        }
        self.finish(process, pending, end, returned)
    }

    /// Adds an operation to the history, unless it is a read without a result.
    fn finish(
        &mut self,
        process: &str,
        pending: Pending,
        end: End,
        returned: Option<&Json>,
    ) -> Result<(), Bad> {
        let Pending { line, f, key, given } = pending;
        let action = match (f.as_str(), given) {
            ("read", _) if !matches!(end, End::Ok(_)) => return Ok(()),
            ("read", _) => {
                let Some(value) = returned else {
                    return Err((
                        "an ok read without `value`".into(),
                        "add the value that it returned (null if the key was never written)",
                    ));
                };
                Action::Read(self.value(value))
            }
            ("cas", Some(Json::Array(pair))) => match pair.as_slice() {
                [expected, value] => {
                    Action::Cas { expected: self.value(expected), value: self.value(value) }
                }
                _ => return Ok(()),
            },
            (_, Some(value)) => Action::Write(self.value(&value)),
            (_, None) => return Ok(()),
        };
        let history = &mut self.history;
        let (process, key) = (history.processes.of(process), history.keys.of(&key));
        history.operations.push(Operation { process, key, action, begun: line, end });
        Ok(())
    }

    fn value(&mut self, value: &Json) -> Value {
        if value.is_null() {
            return NOTHING;
        }
        Value(self.history.values.of(&value.to_string()))
    }
}

fn text<'a>(fields: &'a Map<String, Json>, name: &str) -> Result<Option<&'a str>, Bad> {
    match fields.get(name) {
        None | Some(Json::Null) => Ok(None),
        Some(Json::String(text)) => Ok(Some(text)),
        Some(other) => {
            Err((format!("`{name}` is {other}"), "expected a string in quotation marks"))
        }
    }
}

/// The register, if one is named: a text as it is, anything else as JSON.
fn key(fields: &Map<String, Json>) -> Option<String> {
    match fields.get("key") {
        None | Some(Json::Null) => None,
        Some(Json::String(text)) => Some(text.clone()),
        Some(other) => Some(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::search::{Outcome, check};
    use std::assert_matches;

    fn verdict(text: &str) -> Outcome {
        check(&parse(text).expect("reads"), 1 << 20, &mut |_| {})
    }

    #[test]
    fn history_is_parsed_and_checked() {
        let text = r#"
{"process":0,"type":"invoke","f":"write","value":1}
{"process":1,"type":"invoke","f":"read","value":null,"time":12}
{"process":0,"type":"ok","f":"write","value":1}
{"process":1,"type":"ok","f":"read","value":null}
{"process":1,"type":"invoke","f":"cas","value":[1,2]}
{"process":1,"type":"info"}
{"process":1,"type":"invoke","f":"read"}
{"process":1,"type":"ok","value":2}
"#;
        let history = parse(text).expect("reads");
        assert_eq!(history.operations.len(), 4);
        assert_eq!(history.describe(&history.operations[2]), "process 1 cas 1 to 2");
        assert_eq!(verdict(text), Outcome::Linearizable);
        let stale = text.replace("\"value\":2}", "\"value\":null}");
        let Outcome::Fails(failure) = verdict(&stale) else { panic!("a stale read") };
        assert_eq!((failure.position, failure.operation.begun), (9, 8));
    }

    #[test]
    fn keys_are_separate_registers() {
        let line = |kind: &str, f: &str, key: &str, value: &str| {
            format!(r#"{{"process":"a","type":"{kind}","f":"{f}","key":{key},"value":{value}}}"#)
        };
        let text = [
            line("invoke", "write", "\"x\"", "1"),
            line("ok", "write", "\"x\"", "1"),
            line("invoke", "read", "7", "null"),
            line("ok", "read", "7", "null"),
        ];
        assert_eq!(verdict(&text.join("\n")), Outcome::Linearizable);
        let same = text.join("\n").replace("7", "\"x\"");
        assert_matches!(verdict(&same), Outcome::Fails(_));
    }

    #[test]
    fn bad_lines_report_number_and_remedy() {
        let invoke = r#"{"process":0,"type":"invoke","f":"write","value":1}"#;
        let cases = [
            ("nonsense", 1),
            ("[1]", 1),
            (r#"{"type":"invoke","f":"read"}"#, 1),
            (r#"{"process":[],"type":"invoke","f":"read"}"#, 1),
            (r#"{"process":0,"f":"read"}"#, 1),
            (r#"{"process":0,"type":"begin","f":"read"}"#, 1),
            (r#"{"process":0,"type":"invoke"}"#, 1),
            (r#"{"process":0,"type":"invoke","f":"append","value":1}"#, 1),
            (r#"{"process":0,"type":"invoke","f":"write"}"#, 1),
            (r#"{"process":0,"type":"invoke","f":"cas","value":[1]}"#, 1),
            (r#"{"process":0,"type":"ok","f":"read","value":1}"#, 1),
        ];
        for (text, line) in cases {
            let bad = parse(text).expect_err(text);
            assert_eq!(bad.line, line, "{text}");
            assert!(!bad.remedy.is_empty(), "{text}");
        }
        let second = [
            invoke.to_owned(),
            r#"{"process":0,"type":"ok","f":"read"}"#.into(),
            r#"{"process":0,"type":"ok","f":"write","value":2}"#.into(),
            r#"{"process":0,"type":"ok","f":"write","key":"x"}"#.into(),
        ];
        for text in second {
            assert_eq!(parse(&format!("{invoke}\n{text}")).expect_err(&text).line, 2, "{text}");
        }
        let read = r#"{"process":0,"type":"invoke","f":"read"}"#;
        let bad = parse(&format!("{read}\n\n{{\"process\":0,\"type\":\"ok\"}}")).expect_err("bare");
        assert_eq!(bad.line, 3);
        assert!(bad.to_string().starts_with("line 3: an ok read without `value`; "), "{bad}");
    }
}
