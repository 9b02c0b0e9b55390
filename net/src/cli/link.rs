//! `holdfast link`.

mod separate;

use super::ask::{Ask, ask, expect_success};
use super::data::{ReadArgs, done};
use super::listing::{Layout, Listing};
use super::{ClientArgs, Failure};
use bytes::Bytes;
use clap::Subcommand;
use holdfast_node::client::escape;
use holdfast_node::config::duration;
use hyper::Method;
use serde_json::json;

#[derive(Subcommand)]
pub(super) enum LinkCommand {
    /// Link a child topic to a parent, whose records brokers copy to it
    #[command(alias = "create")]
    Attach {
        /// The child topic
        child: String,
        /// The parent topic
        #[arg(long, value_name = "TOPIC")]
        parent: String,
        /// Delay before a record is copied; a bare number is milliseconds
        #[arg(long, value_name = "TIME", value_parser = duration::millis, default_value = "0")]
        delay: u64,
        /// First offset to copy, for each partition of the parent: 120,98,0 [default: all records]
        #[arg(long, value_name = "OFFSETS", value_delimiter = ',')]
        tails: Option<Vec<u64>>,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Remove the link between a topic and its parent
    #[command(alias = "delete")]
    Detach {
        /// The child topic
        child: String,
        /// Detach only if the link has this attachment number, as shown by `attach` and `list`
        #[arg(long, value_name = "N")]
        attachment: Option<u64>,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Move each partition of a child off the node that has the same partition of its parent
    ///
    /// Use it if the child is a replica of its parent. `holdfast cluster rules --separate-children on`
    /// keeps them apart afterwards.
    #[command(verbatim_doc_comment)]
    Separate {
        /// The child topic
        child: String,
        /// Show what would move, and change nothing
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// List the links
    List {
        /// Only the children of this topic
        #[arg(long, value_name = "TOPIC")]
        parent: Option<String>,
        #[command(flatten)]
        client: ClientArgs,
        #[command(flatten)]
        read: ReadArgs,
    },
}

impl LinkCommand {
    pub(super) fn client(&self) -> &ClientArgs {
        match self {
            Self::Attach { client, .. }
            | Self::Detach { client, .. }
            | Self::Separate { client, .. }
            | Self::List { client, .. } => client,
        }
    }
}

pub(super) async fn link(command: LinkCommand) -> Result<(), Failure> {
    match command {
        LinkCommand::Attach { child, parent, delay, tails, client } => {
            let body = json!({ "parent": parent, "delay_ms": delay, "tails": tails }).to_string();
            let path = format!("/v1/links/{}", escape(&child));
            let request = Ask { method: Method::PUT, path: &path, body: body.into() };
            let answer = expect_success(ask(&client, request).await?)?;
            let number = &answer.json()["attachment"];
            done(&client, &answer, &format!("{parent} feeds {child} (attachment {number})"));
        }
        LinkCommand::Detach { child, attachment, client } => {
            let only = attachment.map(|number| format!("?attachment={number}")).unwrap_or_default();
            let path = format!("/v1/links/{}{only}", escape(&child));
            let request = Ask { method: Method::DELETE, path: &path, body: Bytes::new() };
            let answer = expect_success(ask(&client, request).await?)?;
            let number = &answer.json()["attachment"];
            done(&client, &answer, &format!("detached {child} (attachment {number})"));
        }
        LinkCommand::Separate { child, dry_run, client } => {
            separate::separate(&client, &child, dry_run).await?;
        }
        LinkCommand::List { parent, client, read } => {
            let only = parent.map(|name| format!("?parent={}", escape(&name))).unwrap_or_default();
            let path = format!("/v1/links{only}");
            Listing::fetch(&client, &read, &path)
                .await?
                .print(&client, "links", &LINKS, |_| true)?;
        }
    }
    Ok(())
}

const LINKS: Layout = Layout {
    heads: &["CHILD", "PARENT", "ATTACHMENT", "DELAY"],
    cells: |link| {
        let name = |field: &str| link[field].as_str().unwrap_or_default().to_owned();
        let delay = format!("{} ms", link["delay_ms"]);
        vec![name("child"), name("parent"), link["attachment"].to_string(), delay]
    },
};
