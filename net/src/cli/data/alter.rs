//! The settings of a topic, and `holdfast topic alter`.

use super::super::ask::{Ask, ask, expect_success};
use super::super::{ClientArgs, Failure};
use super::{done, shown};
use bytes::Bytes;
use holdfast_node::client::escape;
use holdfast_node::config::duration;
use hyper::Method;
use serde_json::{Map, Value, json};

/// The settings that both `create` and `alter` accept.
#[derive(clap::Args)]
pub(in super::super) struct MoreArgs {
    /// A user that may alter and delete it
    #[arg(long, value_name = "USER")]
    owner: Option<String>,
    /// Maximum size of a record, in bytes
    #[arg(long, value_name = "N")]
    max_record_bytes: Option<u64>,
    /// Whether every user may read the topic, or only users with a grant
    #[arg(long, value_parser = ["public", "private"])]
    visibility: Option<String>,
    /// How long a broker hides a delivered record from other consumers, as in 30s or 5m
    #[arg(long, value_name = "TIME", value_parser = duration::parse_millis)]
    visibility_timeout: Option<u64>,
    /// What each new schema version must satisfy, relative to the latest
    #[arg(long, value_parser = ["none", "backward", "forward", "full"])]
    compatibility: Option<String>,
    /// Set a label; may be repeated
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = label)]
    labels: Vec<(String, String)>,
}

impl MoreArgs {
    /// The fields of a request for what was given.
    pub(super) fn fields(self) -> Map<String, Value> {
        let mut fields = Map::new();
        let mut put = |name: &str, value: Option<Value>| {
            fields.extend(value.map(|value| (name.to_owned(), value)));
        };
        put("owner", self.owner.map(Value::from));
        put("max_record_bytes", self.max_record_bytes.map(Value::from));
        put("visibility", self.visibility.map(Value::from));
        put("visibility_timeout_ms", self.visibility_timeout.map(Value::from));
        put("compatibility", self.compatibility.map(Value::from));
        let labels: Map<_, _> = self.labels.into_iter().map(|(k, v)| (k, v.into())).collect();
        put("labels", (!labels.is_empty()).then(|| labels.into()));
        fields
    }
}

#[derive(clap::Args)]
pub(in super::super) struct AlterArgs {
    /// Name of the topic
    name: String,
    /// Number of partitions; it can only grow
    #[arg(long, value_name = "N")]
    partitions: Option<u32>,
    /// How long records are kept, as in 7d, 12h or 90s, or forever
    #[arg(long, value_name = "TIME", value_parser = time)]
    retention: Option<Kept>,
    #[command(flatten)]
    more: MoreArgs,
    /// Remove the owner
    #[arg(long, conflicts_with = "owner")]
    no_owner: bool,
    /// Use the broker's default maximum record size
    #[arg(long, conflicts_with = "max_record_bytes")]
    no_max_record_bytes: bool,
    /// Use the broker's default visibility timeout
    #[arg(long, conflicts_with = "visibility_timeout")]
    no_visibility_timeout: bool,
    /// Remove a label; may be repeated
    #[arg(long, value_name = "KEY")]
    remove_label: Vec<String>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// A retention limit in milliseconds or bytes. `None` is unlimited.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(in super::super) struct Kept(pub(in super::super) Option<u64>);

/// Parses a retention time, or `forever`.
pub(in super::super) fn time(text: &str) -> Result<Kept, String> {
    if matches!(text, "forever" | "for ever") {
        return Ok(Kept(None));
    }
    let ms = duration::parse_millis(text).ok();
    let wrong = "write a number followed by ms, s, m, h, d or w, such as 7d, or forever";
    ms.map(|ms| Kept(Some(ms))).ok_or_else(|| wrong.to_owned())
}

/// Formats a retention time in the largest unit that divides it. `humantime` counts months of 30.44 days, so it
/// would show 90 days as `2months 29days 2h 52m 48s`.
pub(in super::super) fn kept(ms: &Value) -> String {
    let Some(ms) = ms.as_u64() else { return "forever".to_owned() };
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1000, "s")];
    let whole = units.into_iter().find(|(unit, _)| ms > 0 && ms.is_multiple_of(*unit));
    whole.map_or_else(|| format!("{ms} ms"), |(unit, name)| format!("{} {name}", ms / unit))
}

fn label(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("write it as KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

pub(super) async fn alter(args: AlterArgs) -> Result<(), Failure> {
    let mut fields = args.more.fields();
    if let Some(partitions) = args.partitions {
        fields.insert("partitions".to_owned(), partitions.into());
    }
    if let Some(Kept(retention)) = args.retention {
        fields.insert("retention_ms".to_owned(), json!(retention));
    }
    for (given, name) in [
        (args.no_owner, "owner"),
        (args.no_max_record_bytes, "max_record_bytes"),
        (args.no_visibility_timeout, "visibility_timeout_ms"),
    ] {
        if given {
            fields.insert(name.to_owned(), Value::Null);
        }
    }
    if !args.remove_label.is_empty() {
        let labels = fields.entry("labels").or_insert_with(|| json!({}));
        args.remove_label.iter().for_each(|key| labels[key] = Value::Null);
    }
    if fields.is_empty() {
        return Err(Failure::usage("specify a change, such as --partitions 12"));
    }
    let path = format!("/v1/topics/{}", escape(&args.name));
    let body = Bytes::from(Value::from(fields).to_string());
    let request = Ask { method: Method::PATCH, path: &path, body };
    let answer = expect_success(ask(&args.client, request).await?)?;
    done(&args.client, &answer, &format!("altered topic {}", args.name));
    Ok(())
}

/// The other settings of a topic, one per line.
pub(super) fn said(topic: &Value) -> String {
    let mut lines = String::new();
    let mut line = |name: &str, value: String| {
        lines.push_str(&format!("\n{name}: {}", shown(value.as_bytes(), false)));
    };
    if let Some(most) = topic["max_record_bytes"].as_u64() {
        line("largest record", format!("{most} bytes"));
    }
    if topic["visibility_timeout_ms"].is_u64() {
        line("visibility timeout", kept(&topic["visibility_timeout_ms"]));
    }
    for (key, value) in topic["labels"].as_object().into_iter().flatten() {
        line("label", format!("{key}={}", value.as_str().unwrap_or_default()));
    }
    if let Some(latest) = topic["schemas"].as_u64().filter(|latest| *latest > 0) {
        line("schema", format!("version {latest}"));
    }
    if let Some(required) = topic["compatibility"].as_str().filter(|it| *it != "none") {
        line("compatibility", required.to_owned());
    }
    if lines.is_empty() { lines } else { format!("\n{lines}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_and_shown_as_people_write_them() {
        for (text, ms) in [("7d", 604_800_000), ("12h", 43_200_000), ("90s", 90_000), ("5ms", 5)] {
            assert_eq!(time(text), Ok(Kept(Some(ms))), "{text}");
        }
        assert_eq!(time("forever"), Ok(Kept(None)));
        for bad in ["", "7", "d", "-1d", "7x", "99999999999999999w"] {
            assert!(time(bad).is_err(), "{bad:?}");
        }
        let cases = [(json!(604_800_000), "7 d"), (json!(90_000), "90 s"), (json!(1), "1 ms")];
        for (ms, text) in cases {
            assert_eq!(kept(&ms), text);
        }
        assert_eq!(kept(&Value::Null), "forever");
    }
}
