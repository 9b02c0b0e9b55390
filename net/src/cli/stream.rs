//! `holdfast stream`.

mod events;

use super::ask::{Ask, ask, expect_success};
use super::credentials::LocalArgs;
use super::data::{Kept, PrefixArgs, ReadArgs, done, kept, time};
use super::listing::{Layout, Listing};
use super::node::{confirm, is_interactive};
use super::rules::Switch;
use super::show::table_of;
use super::{ClientArgs, Failure};
use bytes::Bytes;
use clap::{Args, Subcommand};
use holdfast_node::client::{Answer, escape};
use hyper::Method;
use serde_json::{Map, Value, json};

/// The stream that a command is for.
#[derive(Args)]
pub(super) struct Of {
    /// Name of the stream
    #[arg(value_parser = name)]
    name: String,
    /// Fail unless the stream has this incarnation (see `describe`)
    #[arg(long, value_name = "N")]
    incarnation: Option<u64>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Args)]
pub(super) struct SettingsArgs {
    /// How long events are kept, as in 7d, 12h or 90s, or forever
    #[arg(long, value_name = "TIME", value_parser = age)]
    retention: Option<Kept>,
    /// Remove the oldest events beyond this size, as in 500MiB or 2GB, or unlimited
    #[arg(long, value_name = "SIZE", value_parser = size)]
    retention_size: Option<Kept>,
    /// Remove events once the stream has consumers and all have acknowledged them [default for a new stream: off]
    #[arg(long, value_enum)]
    delete_acknowledged: Option<Switch>,
    /// The weakest acknowledgement level that an append may use [default for a new stream: quorum]
    #[arg(long, value_name = "LEVEL", value_parser = ["quorum", "none"])]
    min_ack: Option<String>,
}

#[derive(Subcommand)]
pub(super) enum StreamCommand {
    /// Create a stream
    Create {
        /// Name of the stream
        #[arg(value_parser = name)]
        name: String,
        #[command(flatten)]
        settings: SettingsArgs,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Change the settings of a stream. Omitted settings keep their values
    Alter {
        #[command(flatten)]
        of: Of,
        #[command(flatten)]
        settings: SettingsArgs,
    },
    /// List the streams
    List {
        #[command(flatten)]
        only: PrefixArgs,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Show a stream and the positions of its consumers
    Describe {
        /// Name of the stream
        #[arg(value_parser = name)]
        name: String,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Delete a stream with its events and consumers
    Delete(Of),
    /// Append events
    Append(events::AppendArgs),
    /// Print events, one per line
    Read(events::ReadArgs),
    /// Acknowledge all events up to a version for a consumer
    Ack {
        #[command(flatten)]
        of: Of,
        /// Name of the consumer
        #[arg(value_parser = name)]
        consumer: String,
        /// The version
        through: u64,
        /// Let the cursor go back, so that events are read again
        #[arg(long)]
        rewind: bool,
        /// The history in which the version was read, as `stream read --json` prints it. A restored or recreated stream requires it
        #[arg(long, value_name = "ID")]
        history: Option<String>,
    },
    /// Remove a consumer
    Forget {
        #[command(flatten)]
        of: Of,
        /// Name of the consumer
        #[arg(value_parser = name)]
        consumer: String,
    },
    /// Discard ALL streams, after their Raft group has permanently lost its quorum
    Abandon {
        /// The number of that group, as `holdfast status` shows it
        #[arg(long, value_name = "N")]
        group: u64,
        /// Do not ask for confirmation at a terminal
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        local: LocalArgs,
        #[command(flatten)]
        client: ClientArgs,
    },
}

impl StreamCommand {
    pub(super) fn client(&self) -> &ClientArgs {
        match self {
            Self::Create { client, .. }
            | Self::List { client, .. }
            | Self::Describe { client, .. }
            | Self::Abandon { client, .. } => client,
            Self::Alter { of, .. }
            | Self::Delete(of)
            | Self::Ack { of, .. }
            | Self::Forget { of, .. }
            | Self::Append(events::AppendArgs { of, .. })
            | Self::Read(events::ReadArgs { of, .. }) => &of.client,
        }
    }
}

fn age(text: &str) -> Result<Kept, String> {
    let kept = time(text)?;
    if kept == Kept(Some(0)) { Err("write at least 1ms, or forever".to_owned()) } else { Ok(kept) }
}

fn name(text: &str) -> Result<String, String> {
    holdfast_fsm::streams::name(text).map(|()| text.to_owned()).map_err(|rule| rule.to_string())
}

/// Reads a size as people write it.
fn size(text: &str) -> Result<Kept, String> {
    let text = text.trim().to_lowercase();
    if text == "unlimited" {
        return Ok(Kept(None));
    }
    let bytes = holdfast_node::config::size::parse(&text).filter(|it| *it > 0);
    let wrong =
        "write a number of bytes above 0, or with KiB, MiB, GiB, kB, MB or GB, or unlimited";
    bytes.map(|bytes| Kept(Some(bytes))).ok_or_else(|| wrong.to_owned())
}

impl SettingsArgs {
    fn body(self) -> Value {
        let limit = |kept: Option<Kept>| kept.map(|Kept(limit)| json!(limit));
        let fields = [
            ("retention_ms", limit(self.retention)),
            ("retention_bytes", limit(self.retention_size)),
            ("delete_acknowledged", self.delete_acknowledged.map(|it| json!(it == Switch::On))),
            ("min_ack", self.min_ack.map(Value::from)),
        ];
        let given = fields.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
        given.collect::<Map<_, _>>().into()
    }
}

impl Of {
    /// Sends a request to a path below the stream. `query` is a sequence of `&name=value`.
    async fn ask(&self, method: Method, below: &str, query: &str, body: &Value) -> Asked {
        let only = self.incarnation.map(|it| format!("&incarnation={it}")).unwrap_or_default();
        let query = format!("{query}{only}").replacen('&', "?", 1);
        send(&self.client, method, &format!("/{}{below}{query}", escape(&self.name)), body).await
    }

    async fn acknowledge(
        &self,
        consumer: &str,
        through: u64,
        rewind: bool,
        history: Option<&str>,
    ) -> Asked {
        let mut body = json!({ "through": through, "rewind": rewind });
        if let Some(history) = history {
            body["history"] = history.into();
        }
        self.ask(Method::POST, &format!("/consumers/{}", escape(consumer)), "", &body).await
    }
}

type Asked = Result<Answer, Failure>;

async fn send(client: &ClientArgs, method: Method, below: &str, body: &Value) -> Asked {
    let body = if body.is_null() { Bytes::new() } else { body.to_string().into() };
    let path = format!("/v1/streams{below}");
    expect_success(ask(client, Ask { method, path: &path, body }).await?)
}

pub(super) async fn stream(command: StreamCommand) -> Result<(), Failure> {
    let (client, answer, text) = match command {
        StreamCommand::Append(args) => return events::append(args).await,
        StreamCommand::Read(args) => return events::read(args).await,
        StreamCommand::List { only, client } => return list(&only, &client).await,
        StreamCommand::Create { name, settings, client } => {
            let path = format!("/{}", escape(&name));
            let answer = send(&client, Method::PUT, &path, &settings.body()).await?;
            (client, answer, format!("created stream {name}"))
        }
        StreamCommand::Alter { of, settings } => {
            let body = settings.body();
            if body == json!({}) {
                return Err(Failure::usage(
                    "name --retention, --retention-size, --delete-acknowledged or --min-ack",
                ));
            }
            let answer = of.ask(Method::PATCH, "", "", &body).await?;
            (of.client, answer, format!("altered stream {}", of.name))
        }
        StreamCommand::Describe { name, client } => {
            let path = format!("/{}", escape(&name));
            let answer = send(&client, Method::GET, &path, &Value::Null).await?;
            let stream = answer.json();
            let consumers =
                table_of(&stream["consumers"], &["name", "through", "behind", "missed"]);
            let consumers = consumers.unwrap_or_else(|| "no consumers".to_owned());
            (client, answer, format!("{}\n\n{consumers}", STREAMS.table_of(&stream)))
        }
        StreamCommand::Delete(of) => {
            let answer = of.ask(Method::DELETE, "", "", &Value::Null).await?;
            (of.client, answer, format!("deleted stream {}", of.name))
        }
        StreamCommand::Ack { of, consumer, through, rewind, history } => {
            let answer = of.acknowledge(&consumer, through, rewind, history.as_deref()).await?;
            let stands = answer.json()["through"].clone();
            let hint = if stands == through { "" } else { "; only --rewind takes it back" };
            (of.client, answer, format!("{consumer} is done through version {stands}{hint}"))
        }
        StreamCommand::Forget { of, consumer } => {
            let path = format!("/consumers/{}", escape(&consumer));
            let answer = of.ask(Method::DELETE, &path, "", &Value::Null).await?;
            (of.client, answer, format!("removed consumer {consumer}"))
        }
        StreamCommand::Abandon { group, yes, client, .. } => {
            if !yes && is_interactive(&client) {
                confirm("this discards all streams with their events, and cannot be undone")?;
            }
            let query = format!("?group={group}");
            let answer = send(&client, Method::DELETE, &query, &Value::Null).await?;
            let new = answer.json()["group"].clone();
            let stays = format!("the folders groups/{group} are kept");
            (client, answer, format!("streams start empty in group {new}; {stays}"))
        }
    };
    done(&client, &answer, &text);
    Ok(())
}

async fn list(only: &PrefixArgs, client: &ClientArgs) -> Result<(), Failure> {
    let streams = Listing::fetch(client, &ReadArgs::NEWEST, "/v1/streams").await?;
    streams.print(client, "streams", &STREAMS, |stream| only.selects(stream))
}

const STREAMS: Layout = Layout {
    heads: &[
        "NAME",
        "INCARNATION",
        "VERSION",
        "EVENTS",
        "BYTES",
        "MAX AGE",
        "MAX BYTES",
        "MIN ACK",
        "ACKNOWLEDGED",
    ],
    cells: |stream| {
        let text = |field: &str| match &stream[field] {
            Value::String(text) => text.clone(),
            Value::Null => "unlimited".to_owned(),
            number => number.to_string(),
        };
        let mut row = ["name", "incarnation", "version", "events", "bytes"].map(text).to_vec();
        row.extend([kept(&stream["retention_ms"]), text("retention_bytes"), text("min_ack")]);
        row.push(if stream["delete_acknowledged"] == true { "deleted" } else { "kept" }.to_owned());
        row
    },
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_is_read_as_people_write_it() {
        let read = ["7", "2 KiB", "3mb", "1G", "Unlimited"].map(|text| size(text).map(|it| it.0));
        assert_eq!(read, [Some(7), Some(2048), Some(3_000_000), Some(1 << 30), None].map(Ok));
        assert_eq!(size("1.5GB").map(|it| it.0), Ok(Some(1_500_000_000)));
        for bad in ["", "MiB", "-1", "0", "1XB", "99999999999999999999", "99999999999GiB"] {
            assert!(size(bad).is_err(), "{bad}");
        }
    }
}
