//! `holdfast partition`: who owns which partition, and moving one.

use super::ask::{Ask, ask, expect_success};
use super::cluster::{POLL_TIMEOUT, until_done};
use super::data::ReadArgs;
use super::listing::{Layout, Listing};
use super::repair::{self, RepairArgs};
use super::{ClientArgs, Failure, print_line};
use bytes::Bytes;
use clap::Subcommand;
use holdfast_node::client::escape;
use hyper::Method;
use serde_json::Value;
use std::str::FromStr;

/// A partition as a person names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Named {
    topic: String,
    partition: u32,
}

impl FromStr for Named {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.rsplit_once('/').filter(|(topic, _)| !topic.is_empty());
        let parts = parts.and_then(|(topic, number)| Some((topic, number.parse().ok()?)));
        let (topic, partition) = parts.ok_or("write TOPIC/PARTITION, such as orders/0")?;
        Ok(Self { topic: topic.to_owned(), partition })
    }
}

impl std::fmt::Display for Named {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.topic, self.partition)
    }
}

impl Named {
    fn path(&self, verb: &str) -> String {
        format!("/v1/partitions/{}/{}/{verb}", escape(&self.topic), self.partition)
    }
}

#[derive(Subcommand)]
pub(super) enum PartitionCommand {
    /// List partitions with their owners and moves in progress
    List {
        /// Only partitions of this topic
        topic: Option<String>,
        /// Only partitions that this node owns or is receiving
        #[arg(long, value_name = "NAME")]
        node: Option<String>,
        /// Only partitions that are moving
        #[arg(long)]
        moving: bool,
        #[command(flatten)]
        client: ClientArgs,
        #[command(flatten)]
        read: ReadArgs,
    },
    /// Move a partition to another node, with its records
    ///
    /// Waits until the new owner's broker has copied the records. After --timeout it exits with 3, and the
    /// move continues.
    #[command(verbatim_doc_comment)]
    Move {
        /// TOPIC/PARTITION, such as orders/0
        partition: Named,
        /// Name of the new owner
        #[arg(long, value_name = "NODE")]
        to: String,
        /// The owner's copy is permanently lost: continue with any copy that the new owner has kept, or else without
        /// records. The owner must report its copy missing, or be unreachable for five seconds. Rejected if another
        /// node has a better copy
        #[arg(long)]
        lost: bool,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Compare the copies on all nodes, and let each partition continue from its newest
    ///
    /// Run it after a restore, a recovery or the loss of a disk. It shows its plan first, and deletes no copy.
    /// Partitions that need your decision are listed and left as they are.
    #[command(verbatim_doc_comment)]
    Repair(RepairArgs),
    /// Abort the move of a partition; it keeps its current owner
    #[command(alias = "cancel")]
    Abort {
        /// TOPIC/PARTITION, such as orders/0
        partition: Named,
        #[command(flatten)]
        client: ClientArgs,
    },
}

impl PartitionCommand {
    pub(super) fn client(&self) -> &ClientArgs {
        match self {
            Self::Repair(args) => &args.client,
            Self::List { client, .. } | Self::Move { client, .. } | Self::Abort { client, .. } => {
                client
            }
        }
    }
}

pub(super) async fn partition(command: PartitionCommand) -> Result<(), Failure> {
    match command {
        PartitionCommand::Repair(args) => repair::run(args).await?,
        PartitionCommand::List { topic, node, moving, client, read } => {
            let part = |name: &str, value: Option<String>| {
                value.map_or_else(String::new, |value| format!("&{name}={}", escape(&value)))
            };
            let (topic, node) = (part("topic", topic), part("node", node));
            let path = format!("/v1/partitions?moving={moving}{topic}{node}");
            let partitions = Listing::fetch(&client, &read, &path).await?;
            partitions.print(&client, "partitions", &PARTITIONS, |_| true)?;
        }
        PartitionCommand::Move { partition, to, lost, client } => {
            let (verb, query) = (partition.path("move"), escape(&to));
            let path =
                format!("{verb}?to={query}&lost={lost}&timeout_ms={}", POLL_TIMEOUT.as_millis());
            let (answer, _) = until_done(&client, &path).await?;
            let Named { topic, partition } = partition;
            print_line(&match client.json {
                true => String::from_utf8_lossy(&answer.body).into_owned(),
                false => format!("{to} owns {topic}/{partition}"),
            });
        }
        PartitionCommand::Abort { partition, client } => {
            let path = partition.path("abort");
            let request = Ask { method: Method::POST, path: &path, body: Bytes::new() };
            let answer = expect_success(ask(&client, request).await?)?;
            let said = answer.json();
            let owner = said["node"].as_str().unwrap_or_default();
            let Named { topic, partition } = partition;
            print_line(&match (client.json, said["changed"] == true) {
                (true, _) => said.to_string(),
                (false, true) => format!("{topic}/{partition} stays with {owner}"),
                (false, false) => format!("{topic}/{partition} is not moving; {owner} owns it"),
            });
        }
    }
    Ok(())
}

const PARTITIONS: Layout = Layout {
    heads: &["PARTITION", "OWNER", "MOVING TO", "PLACED", "DIRECTORY"],
    cells: |row| {
        let text = |value: &Value| value.as_str().unwrap_or("-").to_owned();
        let name = format!("{}/{}", text(&row["topic"]), row["partition"]);
        // A directory's name has the placement in hexadecimal, and no other placement has that number.
        let pattern = row["placed"].as_u64().map(|placed| format!("*-m{placed:x}.*"));
        vec![
            name,
            text(&row["node"]),
            text(&row["moving"]["node"]),
            row["placed"].to_string(),
            pattern.unwrap_or_default(),
        ]
    },
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_is_named_by_its_topic_and_number() {
        let named: Named = "orders/12".parse().expect("a partition");
        assert_eq!(named.path("abort"), "/v1/partitions/orders/12/abort");
        for bad in ["orders", "orders/", "/1", "orders/-1", "orders/x"] {
            assert!(bad.parse::<Named>().is_err(), "{bad}");
        }
    }
}
