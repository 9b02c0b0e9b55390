//! Writes histories for other linearizability checkers, with one event per line.

use super::{Action, End, History, NOTHING, Operation, Value};
use serde_json::json;

impl History {
    /// Returns the history as Jepsen's EDN. Each `:value` is a pair of a key and a value, as in
    /// `jepsen.independent`.
    #[must_use]
    pub fn to_edn(&self) -> String {
        self.render("nil", " ", |process, kind, [f, key, value]| {
            format!("{{:process {process}, :type :{kind}, :f :{f}, :value [{key} {value}]}}")
        })
    }

    /// Returns the history in the form that [`lines`](super::lines) parses.
    #[must_use]
    pub fn to_json_lines(&self) -> String {
        self.render("null", ",", |process, kind, [f, key, value]| {
            format!(
                r#"{{"process":{process},"type":"{kind}","f":"{f}","key":{key},"value":{value}}}"#
            )
        })
    }

    fn render(
        &self,
        nil: &str,
        separator: &str,
        line: fn(usize, &str, [&str; 3]) -> String,
    ) -> String {
        let text = |value: Value| match value {
            NOTHING => nil.to_owned(),
            _ => json!(self.values.text(value.0)).to_string(),
        };
        let mut processes: Vec<usize> = (0..self.processes.len()).collect();
        let mut events = Vec::new();
        for &Operation { process, key, action, begun, end } in &self.operations {
            let key = json!(self.keys.text(key)).to_string();
            let (f, value) = match action {
                Action::Read(value) => ("read", text(value)),
                Action::Write(value) => ("write", text(value)),
                Action::Cas { expected, value } => {
                    ("cas", format!("[{}{separator}{}]", text(expected), text(value)))
                }
            };
            let (ended, kind) = match end {
                End::Ok(at) => (at, "ok"),
                End::Fail(at) => (at, "fail"),
                End::Open => (usize::MAX, "info"),
            };
            let process = &mut processes[process as usize];
            let argument = if action.produces().is_some() { &value } else { nil };
            events.push((begun, line(*process, "invoke", [f, &key, argument])));
            events.push((ended, line(*process, kind, [f, &key, &value])));
            // Jepsen never reuses a process whose operation may still take effect.
            if end == End::Open {
                *process += self.processes.len();
            }
        }
        events.sort_by_key(|(position, _)| *position);
        events.into_iter().map(|(_, line)| line + "\n").collect()
    }
}
