//! `holdfast stream append` and `read`.

use super::super::data::{done, shown};
use super::super::{Failure, input, print_bytes, print_line};
use super::Of;
use clap::Args;
use holdfast_env::process;
use holdfast_fsm::streams::{APPENDED_BYTES_MAX, APPENDED_MAX, EVENT_MAX};
use holdfast_node::client::escape;
use holdfast_node::stderr::say;
use holdfast_server::http::{hex, unhex};
use hyper::Method;
use serde_json::{Value, json};
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

#[derive(Args)]
pub(in super::super) struct AppendArgs {
    #[command(flatten)]
    pub(super) of: Of,
    /// Up to 128 events, appended atomically
    #[arg(required_unless_present_any = ["lines", "file"], conflicts_with_all = ["lines", "file"])]
    events: Vec<OsString>,
    /// Append each non-empty line of this file as an event; - is standard input
    #[arg(long, value_name = "FILE", conflicts_with = "file")]
    lines: Option<PathBuf>,
    /// Append this file as one event; - is standard input
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Append only if the stream has this version; 0 means that it never had an event
    #[arg(long, value_name = "VERSION")]
    expect: Option<u64>,
    /// The history in which the version was read, as `stream read --json` prints it. A restored or recreated stream requires it
    #[arg(long, value_name = "ID", requires = "expect")]
    history: Option<String>,
    /// The acknowledgement to wait for. With none, events may be lost
    #[arg(long, value_name = "LEVEL", value_parser = ["quorum", "leader", "none"], default_value = "quorum")]
    ack: String,
}

#[derive(Args)]
pub(in super::super) struct ReadArgs {
    #[command(flatten)]
    pub(super) of: Of,
    /// Start after this version [default: at the oldest event]
    #[arg(long, value_name = "VERSION")]
    after: Option<u64>,
    /// The history in which the version was read, as `stream read --json` prints it. A restored or recreated stream requires it
    #[arg(long, value_name = "ID", requires = "after")]
    history: Option<String>,
    /// Start after the cursor of this consumer
    #[arg(long, value_name = "NAME", conflicts_with = "after")]
    consumer: Option<String>,
    /// Advance the cursor past the printed events
    #[arg(long, requires = "consumer")]
    ack: bool,
    /// Print at most N events
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// Keep waiting for new events until interrupted
    #[arg(long)]
    follow: bool,
}

pub(super) async fn append(args: AppendArgs) -> Result<(), Failure> {
    let events = match (&args.lines, &args.file) {
        (Some(path), _) => {
            input::lines(path, APPENDED_BYTES_MAX)?.into_iter().map(String::into_bytes).collect()
        }
        (None, Some(path)) => vec![input::bytes(path, EVENT_MAX)?],
        (None, None) => args.events.into_iter().map(OsString::into_vec).collect(),
    };
    if events.len() > APPENDED_MAX {
        let count = events.len();
        return Err(input::too_large(&format!(
            "{count} events exceed the limit of {APPENDED_MAX} per append; split the input, for example with `split -l`"
        )));
    }
    let event = |bytes: Vec<u8>| match std::str::from_utf8(&bytes) {
        Ok(text) => json!({ "value": text }),
        Err(_) => json!({ "value_hex": hex(&bytes) }),
    };
    let events: Vec<Value> = events.into_iter().map(event).collect();
    let mut body = json!({ "events": events, "expected_version": args.expect, "ack": args.ack });
    if let Some(history) = args.history {
        body["history"] = history.into();
    }
    let answer = args.of.ask(Method::POST, "/events", "", &body).await?;
    let (said, name) = (answer.json(), &args.of.name);
    let text = match (&said["first_version"], &said["version"]) {
        (Value::Null, _) => format!("submitted to {name}; delivery is not confirmed"),
        (first, last) if first == last => format!("appended version {last} to {name}"),
        (first, last) => format!("appended versions {first} to {last} to {name}"),
    };
    done(&args.of.client, &answer, &text);
    Ok(())
}

pub(super) async fn read(args: ReadArgs) -> Result<(), Failure> {
    let ReadArgs { mut of, after, mut history, consumer, ack, limit, follow } = args;
    let named = consumer.as_ref().map(|name| format!("&consumer={}", escape(name)));
    let mut from = after.map(|after| format!("&after={after}")).or(named).unwrap_or_default();
    // Each endpoint has its share of the time.
    let share = of.client.timeout()?.as_millis() / of.client.endpoints().len() as u128;
    let wait = if follow { share / 2 } else { 0 };
    let mut left = limit.unwrap_or(u64::MAX);
    let mut end = None;
    while left > 0 {
        let within =
            history.as_deref().map(|it| format!("&history={}", escape(it))).unwrap_or_default();
        let query = format!("{from}{within}&limit={}&wait_ms={wait}", left.min(1000));
        let page = of.ask(Method::GET, "/events", &query, &Value::Null).await?.json();
        history = page["history"].as_str().map(str::to_owned);
        let number = |field: &str| page[field].as_u64().unwrap_or(0);
        let events = page["events"].as_array().map_or(&[][..], Vec::as_slice);
        if number("missed") > 0 {
            say(format_args!("retention removed {} events before they were read", page["missed"]));
        }
        events.iter().for_each(|event| print_event(event, &page["history"], of.client.json));
        of.incarnation = Some(number("incarnation"));
        let has_moved = !events.is_empty() || number("missed") > 0;
        if let Some(consumer) = consumer.as_ref().filter(|_| ack && has_moved) {
            of.acknowledge(consumer, number("through"), false, history.as_deref()).await?;
        }
        (from, left) = (format!("&after={}", number("through")), left - events.len() as u64);
        // Stop at the version of the first page, or concurrent appends could keep the read going
        // forever.
        if !follow && (!has_moved || number("through") >= *end.get_or_insert(number("version"))) {
            break;
        }
    }
    Ok(())
}

/// Prints an event: escaped and with its version on a terminal, and otherwise byte for byte.
fn print_event(event: &Value, history: &Value, json: bool) {
    let text = event["value"].as_str().map(|text| text.to_owned().into());
    let value = text.or_else(|| unhex(event["value_hex"].as_str()?)).unwrap_or_default();
    if json {
        let mut event = event.clone();
        event["history"] = history.clone();
        print_line(&event.to_string());
    } else if process::is_terminal(&std::io::stdout()) {
        print_line(&format!("{}  {}", event["version"], shown(&value, false)));
    } else {
        print_bytes(&value);
    }
}
