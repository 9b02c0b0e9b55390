//! `holdfast remote`.

use super::ask::{Ask, ask, expect_success};
use super::credentials::password;
use super::data::{ReadArgs, done, level, shown};
use super::show::table_of;
use super::{ClientArgs, Failure};
use clap::{Args, Subcommand};
use holdfast_node::client::{Answer, escape};
use hyper::Method;
use serde_json::{Value, json};

#[derive(Subcommand)]
pub(super) enum RemoteCommand {
    /// Add a remote cluster. Prompts for its credential, or reads the first line of standard input
    Add {
        /// URL of the remote, such as https://other.example:7600
        #[arg(long)]
        url: String,
        #[command(flatten)]
        about: About,
    },
    /// Change a remote. Changing the URL or user requires the credential again
    #[command(alias = "alter")]
    Set {
        /// New URL
        #[arg(long)]
        url: Option<String>,
        /// Prompt for a new credential, or read the first line of standard input
        #[arg(long)]
        credential: bool,
        #[command(flatten)]
        about: About,
    },
    /// Remove a remote
    Remove {
        /// Name of the remote
        name: String,
        /// Also remove its feeds
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// List remotes and feeds, and the key that encrypts each credential
    List {
        #[command(flatten)]
        read: ReadArgs,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Re-encrypt all credentials with the first key in the key file, so that the other keys can be removed
    Reseal(ClientArgs),
    /// Create a feed that sends a local topic's records to a topic of a remote
    Attach {
        /// The local topic
        #[arg(long, value_name = "TOPIC")]
        parent: String,
        /// The first record to send, for each partition of the parent: 120,98,0 [default: all records]
        #[arg(long, value_name = "OFFSETS", value_delimiter = ',')]
        tails: Option<Vec<u64>>,
        #[command(flatten)]
        feed: Target,
    },
    /// Remove a feed
    Detach(Attachment),
    /// Pause a feed
    Pause(Attachment),
    /// Resume a paused feed
    Resume(Attachment),
    /// Skip the records of a partition below an offset
    Skip {
        /// The partition of the parent
        #[arg(long, value_name = "N")]
        partition: u32,
        /// The first record that is sent
        #[arg(long, value_name = "OFFSET")]
        to: u64,
        #[command(flatten)]
        of: Attachment,
    },
}

#[derive(Args)]
pub(super) struct About {
    /// Name of the remote
    name: String,
    /// User name with which brokers log in to the remote
    #[arg(long)]
    user: Option<String>,
    /// Free-form description
    #[arg(long)]
    note: Option<String>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Args)]
pub(super) struct Target {
    /// The remote
    remote: String,
    /// The topic on the remote
    topic: String,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Args)]
pub(super) struct Attachment {
    #[command(flatten)]
    feed: Target,
    /// Act only if the feed has this attachment number, as shown by `attach` and `list` [default: the current one]
    #[arg(long, value_name = "N")]
    attachment: Option<u64>,
}

impl RemoteCommand {
    pub(super) fn client(&self) -> &ClientArgs {
        match self {
            Self::Add { about, .. } | Self::Set { about, .. } => &about.client,
            Self::Remove { client, .. } | Self::List { client, .. } | Self::Reseal(client) => {
                client
            }
            Self::Attach { feed, .. } => &feed.client,
            Self::Detach(of) | Self::Pause(of) | Self::Resume(of) | Self::Skip { of, .. } => {
                &of.feed.client
            }
        }
    }
}

/// Sends an object without its fields that are null.
async fn send(
    client: &ClientArgs,
    method: Method,
    path: &str,
    mut body: Value,
) -> Result<Answer, Failure> {
    let body = body.as_object_mut().map(|fields| {
        fields.retain(|_, value| !value.is_null());
        json!(fields).to_string()
    });
    expect_success(ask(client, Ask { method, path, body: body.unwrap_or_default().into() }).await?)
}

fn path_of(remote: &str) -> String {
    format!("/v1/remotes/{}", escape(remote))
}

impl About {
    async fn write(
        &self,
        method: Method,
        url: Option<&String>,
        with_credential: bool,
    ) -> Result<(), Failure> {
        let Self { name, user, note, client } = self;
        let credential = with_credential.then(|| password(&format!("the remote {name}"), false));
        let credential = credential.transpose()?;
        let body = json!({ "url": url, "user": user, "note": note, "credential": credential });
        let answer = send(client, method, &path_of(name), body).await?;
        let became = if answer.json()["changed"] == true { "is stored" } else { "is unchanged" };
        done(client, &answer, &format!("the remote {name} {became}"));
        Ok(())
    }
}

impl Target {
    fn path(&self) -> String {
        format!("{}/feeds/{}", path_of(&self.remote), escape(&self.topic))
    }

    async fn write(
        &self,
        method: Method,
        path: &str,
        body: Value,
        became: &str,
    ) -> Result<(), Failure> {
        let answer = send(&self.client, method, path, body).await?;
        let (Self { remote, topic, client }, number) = (self, &answer.json()["attachment"]);
        done(
            client,
            &answer,
            &format!("the feed of {topic} at {remote} {became} (attachment {number})"),
        );
        Ok(())
    }
}

impl Attachment {
    async fn steer(&self, mut change: Value, became: &str) -> Result<(), Failure> {
        let feed = &self.feed;
        change["attachment"] = match self.attachment {
            Some(number) => number.into(),
            None => {
                let all = ask(&feed.client, Ask::get("/v1/remotes?level=linearizable")).await?;
                let all = expect_success(all)?.json();
                let is_it =
                    |one: &&Value| one["remote"] == *feed.remote && one["topic"] == *feed.topic;
                // If the feed does not exist, the node reports that.
                let found = all["feeds"].as_array().into_iter().flatten().find(is_it);
                found.map_or(json!(0), |one| one["attachment"].clone())
            }
        };
        feed.write(Method::PATCH, &feed.path(), change, became).await
    }
}

pub(super) async fn remote(command: RemoteCommand) -> Result<(), Failure> {
    match &command {
        RemoteCommand::Add { url, about } => about.write(Method::PUT, Some(url), true).await,
        RemoteCommand::Set { url, credential, about } => {
            let needs_it = *credential || url.is_some() || about.user.is_some();
            if !needs_it && about.note.is_none() {
                return Err(Failure::usage(
                    "give at least one of --url, --user, --credential or --note",
                ));
            }
            about.write(Method::PATCH, url.as_ref(), needs_it).await
        }
        RemoteCommand::Remove { name, force, client } => {
            let path = format!("{}?force={force}", path_of(name));
            let answer = send(client, Method::DELETE, &path, Value::Null).await?;
            done(client, &answer, &format!("removed the remote {name}"));
            Ok(())
        }
        RemoteCommand::List { read, client } => list(read, client).await,
        RemoteCommand::Reseal(client) => {
            let answer = send(client, Method::POST, "/v1/reseal", Value::Null).await?;
            let count = &answer.json()["resealed"];
            done(
                client,
                &answer,
                &format!("all credentials have the first key now; {count} had another"),
            );
            Ok(())
        }
        RemoteCommand::Attach { parent, tails, feed } => {
            let body = json!({ "parent": parent, "tails": tails });
            feed.write(Method::PUT, &feed.path(), body, &format!("comes from {parent}")).await
        }
        RemoteCommand::Detach(Attachment { feed, attachment }) => {
            let only = attachment.map(|number| format!("?attachment={number}")).unwrap_or_default();
            feed.write(Method::DELETE, &(feed.path() + &only), Value::Null, "is removed").await
        }
        RemoteCommand::Pause(of) => of.steer(json!({ "paused": true }), "is paused").await,
        RemoteCommand::Resume(of) => of.steer(json!({ "paused": false }), "is resumed").await,
        RemoteCommand::Skip { partition, to, of } => {
            let became = format!("leaves out the records of partition {partition} below {to}");
            of.steer(json!({ "skip_to": { partition.to_string(): to } }), &became).await
        }
    }
}

async fn list(read: &ReadArgs, client: &ClientArgs) -> Result<(), Failure> {
    let path = format!("/v1/remotes{}", level(read, '?'));
    let answer = expect_success(ask(client, Ask::get(&path)).await?)?;
    let all = answer.json();
    let remotes =
        table_of(&all["remotes"], &["name", "url", "user", "key", "opens", "version", "note"]);
    let feeds =
        table_of(&all["feeds"], &["parent", "remote", "topic", "attachment", "paused", "from"]);
    let key = match all["key"].as_str() {
        Some(key) => format!("the node that responded encrypts with the key {key}"),
        None => shown(all["no_key"].as_str().unwrap_or_default().as_bytes(), false),
    };
    let parts = remotes.map(|remotes| [Some(remotes), feeds, Some(key)].into_iter().flatten());
    let text = parts.map(|parts| parts.collect::<Vec<_>>().join("\n\n"));
    done(client, &answer, text.as_deref().unwrap_or("no remotes"));
    Ok(())
}
