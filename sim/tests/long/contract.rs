//! Scripts written for the simulator of version 8d5372e keep working. Checks each command, flag,
//! exit status and JSON key in `fixtures/8d5372e/contract.txt`.

use crate::common::command::run;
use serde_json::Value;
use std::process::Output;

const CONTRACT: &str = include_str!("../fixtures/8d5372e/contract.txt");

/// Names the type of a JSON value, including the element type of a list.
fn kind(value: &Value) -> String {
    match value {
        Value::Null => "null".to_owned(),
        Value::Bool(_) => "boolean".to_owned(),
        Value::Number(_) => "number".to_owned(),
        Value::String(_) => "string".to_owned(),
        Value::Array(items) => format!("list of {}", items.first().map_or("null".to_owned(), kind)),
        Value::Object(_) => "object".to_owned(),
    }
}

/// Describes how the output differs from an expected line, if it does.
fn mismatch(output: &Output, line: &str) -> Option<String> {
    let (key, wanted) = line.split_once(' ').expect("a key and what it holds");
    let found = if key == "exit" {
        output.status.code().expect("no signal").to_string()
    } else {
        let answer: Value = serde_json::from_slice(&output.stdout).expect("JSON");
        let holder = if answer.is_array() { &answer[0] } else { &answer };
        holder.get(key).map_or("nothing".to_owned(), kind)
    };
    (found != wanted).then(|| format!("{key}: {wanted}, but {found}"))
}

#[test]
fn command_line_matches_the_released_contract() {
    let mut answer = None;
    let mut broken = Vec::new();
    for line in CONTRACT.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if let Some(request) = line.strip_prefix("$ ") {
            // The keys do not depend on the size of a search.
            let bounds = match request.split(' ').next() {
                Some("explore") if request.ends_with("--json") => " --crashes 0 --losses 0",
                Some("crash-explore") if request.ends_with("--json") => " --outcomes 2",
                _ => "",
            };
            answer = Some((request, run(&format!("{request}{bounds}"))));
            continue;
        }
        let (request, output) = answer.as_ref().expect("a request stands above");
        broken.extend(mismatch(output, line).map(|why| format!("$ {request}\n    {why}")));
    }
    assert!(broken.is_empty(), "{} promises are broken:\n{}", broken.len(), broken.join("\n"));
}
