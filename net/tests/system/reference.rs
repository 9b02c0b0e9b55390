//! Generates the pages under `book/src/reference`, and checks that they are current.

use crate::common::commands::commands;
use crate::common::{Dev, get_json};
use clap::{Arg, Args, Command};
use holdfast_net::config::{Settings, Tables};
use holdfast_net::exposition::FAMILIES;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;

const REGENERATE: &str = "HOLDFAST_REGENERATE=1 cargo test --workspace --test system reference::";

fn check_page(file: &str, title: &str, source: &str, body: &str) {
    let page = format!(
        "# {title}\n\n> Generated from {source}. Do not edit. To regenerate, run\n> `{REGENERATE}`\n\n{body}"
    );
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../book/src/reference").join(file);
    if std::env::var("HOLDFAST_REGENERATE").is_ok_and(|value| value == "1") {
        std::fs::write(&path, &page).expect("the page is writable");
    }
    let is_current = std::fs::read_to_string(&path).is_ok_and(|stored| stored == page);
    assert!(is_current, "reference/{file} is out of date; run `{REGENERATE}`");
}

fn row(cells: &[&str]) -> String {
    let cells: Vec<_> = cells.iter().map(|it| it.replace('\n', " ").replace('|', "\\|")).collect();
    format!("| {} |\n", cells.join(" | "))
}

/// A Markdown table, or nothing if there are no rows.
fn table(heading: &[&str], rows: impl IntoIterator<Item = String>) -> String {
    let rows: String = rows.into_iter().collect();
    if rows.is_empty() {
        return rows;
    }
    format!("\n{}{}|\n{rows}", row(heading), "|---".repeat(heading.len()))
}

/// Formats plain help text as Markdown. Flags become code, because mdBook turns `--` into a dash.
fn markdown(help: &impl ToString) -> String {
    let (help, mut text, mut in_code) = (help.to_string(), String::new(), false);
    for word in help.split_inclusive([' ', '\n']) {
        let flag = word.trim_end_matches(|c: char| !c.is_alphanumeric());
        text += &match !in_code && flag.starts_with("--") {
            true => word.replace(flag, &format!("`{flag}`")),
            false => word.to_owned(),
        };
        in_code ^= word.matches('`').count() % 2 == 1;
    }
    text
}

/// The help of a flag, with its default, values and aliases.
fn meaning(arg: &Arg) -> String {
    let mut text = markdown(arg.get_help().expect("every argument has help"));
    for alias in arg.get_visible_aliases().unwrap_or_default() {
        text += &format!(" [alias: `--{alias}`]");
    }
    if arg.get_action().takes_values() {
        for default in arg.get_default_values().iter().filter(|it| !it.is_empty()) {
            text += &format!(" [default: {}]", default.display());
        }
        for value in arg.get_possible_values().iter().filter(|it| !it.is_hide_set()) {
            let help = value.get_help().map(|help| format!(": {help}"));
            let separator = if help.is_none() && text.ends_with('`') { ", " } else { "<br>" };
            text += &format!("{separator}`{}`{}", value.get_name(), help.unwrap_or_default());
        }
    }
    text
}

fn settings() -> Command {
    Tables::augment_args(Settings::augment_args(Command::new("settings")))
}

/// The name and table row of each argument of a command, or of each parameter of a route.
type Rows = Vec<(String, String)>;

/// The rows that at least five sections have in common, by name. A name stands for its most frequent row.
fn shared_rows(sections: &[(String, Rows)]) -> BTreeMap<String, String> {
    let mut counts = BTreeMap::new();
    for entry in sections.iter().flat_map(|(_, rows)| rows).filter(|(name, _)| !name.is_empty()) {
        *counts.entry(entry).or_insert(0) += 1;
    }
    let mut frequent: Vec<_> = counts.into_iter().filter(|(_, count)| *count >= 5).collect();
    frequent.sort_by_key(|(_, count)| *count);
    frequent.into_iter().map(|(entry, _)| entry.clone()).collect()
}

/// Lists the shared rows once, and then each section's text and own rows.
fn with_shared(what: &str, heading: &[&str], sections: Vec<(String, Rows)>) -> String {
    let shared = shared_rows(&sections);
    let mut page = format!("\n## Shared {what}\n{}", table(heading, shared.values().cloned()));
    for (text, rows) in sections {
        let (common, own): (Rows, Rows) =
            rows.into_iter().partition(|(name, row)| shared.get(name) == Some(row));
        page += &(text + &table(heading, own.into_iter().map(|(_, row)| row)));
        if !common.is_empty() {
            let names: Vec<_> = common.into_iter().map(|(name, _)| name).collect();
            page += &format!("\n[Shared {what}](#shared-{what}): `{}`\n", names.join("`, `"));
        }
    }
    page
}

fn command_section((path, mut command): (String, Command)) -> (String, Rows) {
    let about = markdown(command.get_long_about().or(command.get_about()).expect("a summary"));
    let mut text = format!("\n{} {path}\n\n", if path.contains(' ') { "###" } else { "##" });
    if !command.has_subcommands() {
        text += &format!("`{}`: ", command.render_usage().to_string().replace("Usage: ", ""));
    }
    text += &format!("{about}\n");
    text.extend(command.get_after_help().map(|help| format!("\n```text\n{help}\n```\n")));
    let mut args: Vec<_> =
        command.get_arguments().filter(|it| !it.is_hide_set() && it.get_id() != "help").collect();
    if args.iter().any(|arg| arg.get_id() == "heartbeat_ms") {
        text += "\nEvery [configuration key](configuration.md) is a flag too.\n";
        let settings = settings();
        args.retain(|arg| settings.get_arguments().all(|key| key.get_id() != arg.get_id()));
    }
    let entry = |arg: &Arg| {
        let name = arg.get_long().map(|long| format!("--{long}")).unwrap_or_default();
        (name, row(&[&format!("`{arg}`"), &meaning(arg)]))
    };
    (text, args.into_iter().map(entry).collect())
}

#[test]
fn commands_page_is_current() {
    let sections = commands().into_iter().map(command_section).collect();
    let connection = "`--timeout`, `--ca`, `--cert`, `--key`, `--token-file`";
    let sections = with_shared("flags", &["argument", "meaning"], sections)
        .replace(&format!("`--endpoint`, `--json`, {connection}"), "connection flags, `--json`");
    let help = holdfast_net::cli::command().render_help();
    let body = format!(
        "[Command line](../cli.md) explains the conventions.\n\n```text\n{help}```\n{sections}"
    );
    check_page("commands.md", "Commands", "the help of `holdfast`", &body);
}

#[test]
fn configuration_page_is_current() {
    let settings = settings();
    let rows = settings.get_arguments().map(|arg| {
        let id = arg.get_id().as_str();
        let is_top_level = holdfast_net::config::KEYS.contains(&id);
        let key = if is_top_level { id.to_owned() } else { id.replacen('_', ".", 1) };
        // The page states this rule instead of listing the names.
        assert_eq!(arg.get_long(), Some(&*id.replace('_', "-")));
        assert_eq!(arg.get_env(), Some(format!("HOLDFAST_{}", id.to_uppercase()).as_ref()));
        row(&[&format!("`{key}`"), &meaning(arg)])
    });
    let intro = "`tls.client_ca` is the key `client_ca` in the table `[tls]`, the variable `HOLDFAST_TLS_CLIENT_CA` and the flag\n\
        `--tls-client-ca`. All keys follow this rule. See also [Configuration](../configuration.md).\n";
    let body = intro.to_owned() + &table(&["key", "meaning"], rows);
    check_page("configuration.md", "Configuration keys", "the definition of the settings", &body);
}

#[test]
fn metrics_page_is_current() {
    let mut families = FAMILIES.to_vec();
    families.sort_by_key(|(name, ..)| (!name.starts_with("holdfast_"), *name));
    let rows = families.iter().map(|(name, kind, help)| row(&[&format!("`{name}`"), kind, help]));
    let intro = "Labels follow the word \"by\". [Monitoring](../metrics.md) explains health checks and alerts.\n";
    let body = intro.to_owned() + &table(&["metric", "type", "meaning"], rows);
    check_page("metrics.md", "Metrics", "the help texts of `/metrics`", &body);
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn fields(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten().collect::<BTreeMap<_, _>>().into_iter()
}

fn choices(schema: &Value) -> impl Iterator<Item = &Value> {
    items(&schema["oneOf"]).chain(items(&schema["anyOf"]))
}

/// The type of a JSON Schema with its bounds, in a few words.
fn type_of(schema: &Value) -> String {
    if let Some((_, name)) = text(&schema["$ref"]).rsplit_once('/') {
        return format!("[{name}](#{})", name.to_lowercase());
    }
    let values = items(&schema["enum"]).chain(schema.get("const")).map(|it| format!("`{it}`"));
    let mut types: Vec<_> = values.chain(choices(schema).map(type_of)).collect();
    if types.is_empty() {
        let names = items(&schema["type"]).map(text).chain(schema["type"].as_str());
        types.extend(names.map(|name| match name {
            "array" => format!("array of {}", type_of(&schema["items"])),
            "object" if schema["properties"].is_object() => {
                let all = fields(&schema["properties"])
                    .map(|(name, it)| format!("`{name}`: {}", type_of(it)));
                format!("{{{}}}", all.collect::<Vec<_>>().join(", "))
            }
            "object" if schema["additionalProperties"].is_object() => {
                format!("map of {}", type_of(&schema["additionalProperties"]))
            }
            name => name.to_owned(),
        }));
    }
    let mut words = if types.is_empty() { "any".to_owned() } else { types.join(" or ") };
    for bound in ["minimum", "maximum", "minLength", "maxLength", "minItems", "maxItems"] {
        words.extend(schema[bound].as_u64().filter(|n| *n > 0).map(|n| format!(", {bound} {n}")));
    }
    words
}

fn field_row(name: &str, is_required: bool, schema: &Value, about: &Value) -> String {
    let name = if is_required { format!("**`{name}`**") } else { format!("`{name}`") };
    row(&[&name, &type_of(schema), text(&about["description"])])
}

fn content(message: &Value) -> String {
    let describe =
        |(kind, media): (_, &Value)| media.get("schema").map_or(format!("`{kind}`"), type_of);
    fields(&message["content"]).map(describe).next().unwrap_or("no body".to_owned())
}

fn route_section(method: &str, path: &str, operation: &Value) -> (String, Rows) {
    let mut section =
        format!("\n## `{} {path}`\n\n{}.", method.to_uppercase(), text(&operation["summary"]));
    section.extend(operation.get("security").map(|_| " Needs no credentials."));
    section
        .extend(operation.get("requestBody").map(|body| format!(" Request: {}.", content(body))));
    for (status, response) in fields(&operation["responses"]).filter(|(it, _)| *it != "default") {
        section += &format!(" Response {status}: {}.", content(response));
    }
    let rows = items(&operation["parameters"]).filter(|it| it["in"] != "path").map(|it| {
        let name = text(&it["name"]).to_owned() + if it["in"] == "header" { ":" } else { "" };
        let row = field_row(&name, it["required"] == true, &it["schema"], it);
        (name, row)
    });
    (section + "\n", rows.collect())
}

fn type_section((name, schema): (&String, &Value)) -> String {
    let mut section = format!("\n### {name}\n");
    section.extend(schema["description"].as_str().map(|about| format!("\n{about}\n")));
    let rows = fields(&schema["properties"]).map(|(name, field)| {
        field_row(name, items(&schema["required"]).any(|it| it == name), field, field)
    });
    let variants = choices(schema).map(|it| row(&[&type_of(it), text(&it["description"])]));
    let tables =
        table(&["field", "type", "meaning"], rows) + &table(&["one of", "meaning"], variants);
    section + &if tables.is_empty() { format!("\n{}\n", type_of(schema)) } else { tables }
}

#[test]
fn routes_page_is_current() {
    let (_dir, dev) = Dev::temporary(1, &[]);
    let document = get_json(dev.http, "/v1/openapi.json");
    let routes = fields(&document["paths"]).flat_map(|(path, methods)| {
        fields(methods).map(move |(method, operation)| route_section(method, path, operation))
    });
    let routes = with_shared("parameters", &["parameter", "type", "meaning"], routes.collect());
    let types: String = fields(&document["components"]["schemas"]).map(type_section).collect();
    let intro = "[HTTP API](../http.md) explains the semantics. Required parameters and fields are bold. A parameter that ends with\n\
        a colon is a header; the others go in the query. A failed request returns an [Error](#error).\n";
    check_page(
        "routes.md",
        "HTTP routes",
        "`/v1/openapi.json`",
        &format!("{intro}{routes}\n## Types\n{types}"),
    );
}
