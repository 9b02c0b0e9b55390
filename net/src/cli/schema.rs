//! `holdfast schema`.

use super::ask::{Ask, ask, ask_if, expect_success};
use super::data::{ReadArgs, done, level, shown};
use super::listing::{Layout, Listing};
use super::{ClientArgs, Failure, input, print_line};
use bytes::Bytes;
use clap::Subcommand;
use holdfast_node::client::escape;
use hyper::Method;
use hyper::header::HeaderValue;
use std::path::{Path, PathBuf};

/// As much as a node reads of a document.
const DOCUMENT_MAX: usize = 256 << 10;

#[derive(Subcommand)]
pub(super) enum SchemaCommand {
    /// Add a new version of the schema
    Add {
        /// The topic
        topic: String,
        /// File with the JSON Schema; standard input if - or omitted
        file: Option<PathBuf>,
        /// Add it only if the latest version has this tag, as `schema list` shows it; 0 if there is none yet
        #[arg(long, value_name = "TAG", value_parser = tag)]
        if_latest: Option<HeaderValue>,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// List the versions
    List {
        /// The topic
        topic: String,
        #[command(flatten)]
        client: ClientArgs,
        #[command(flatten)]
        read: ReadArgs,
    },
    /// Print a schema, byte for byte
    Show {
        /// The topic
        topic: String,
        /// Schema version
        #[arg(long, value_name = "N", default_value = "latest")]
        schema: String,
        #[command(flatten)]
        client: ClientArgs,
        #[command(flatten)]
        read: ReadArgs,
    },
    /// Validate a document: exit 0 if it is valid, 1 if not
    Check {
        /// The topic
        topic: String,
        /// File with the document; standard input if - or omitted
        file: Option<PathBuf>,
        /// Schema version to validate against
        #[arg(long, value_name = "N", default_value = "latest")]
        schema: String,
        #[command(flatten)]
        client: ClientArgs,
        #[command(flatten)]
        read: ReadArgs,
    },
}

impl SchemaCommand {
    pub(super) fn client(&self) -> &ClientArgs {
        match self {
            Self::Add { client, .. }
            | Self::List { client, .. }
            | Self::Show { client, .. }
            | Self::Check { client, .. } => client,
        }
    }
}

/// Reads a tag, with or without the quotes of an `ETag`.
fn tag(text: &str) -> Result<HeaderValue, String> {
    let text = text.trim().trim_matches('"');
    let is_tag = text.split('-').all(|number| number.parse::<u64>().is_ok());
    let tag = HeaderValue::try_from(format!("\"{text}\"")).ok().filter(|_| is_tag);
    tag.ok_or_else(|| "write the TAG that `holdfast schema list` shows, as in 4-9, or 0".to_owned())
}

fn document(file: Option<&Path>) -> Result<Bytes, Failure> {
    input::text(file.unwrap_or(Path::new("-")), DOCUMENT_MAX).map(Bytes::from)
}

pub(super) async fn schema(command: SchemaCommand) -> Result<(), Failure> {
    match command {
        SchemaCommand::Add { topic, file, if_latest, client } => {
            let path = format!("/v1/topics/{}/schemas", escape(&topic));
            let body = document(file.as_deref())?;
            let request = Ask { method: Method::POST, path: &path, body };
            let answer = expect_success(ask_if(&client, request, if_latest).await?)?;
            let version = &answer.json()["schema"];
            let text = match answer.json()["existed"] == true {
                true => format!("topic {topic} already has this schema as version {version}"),
                false => format!("added version {version} to topic {topic}"),
            };
            done(&client, &answer, &text);
        }
        SchemaCommand::List { topic, client, read } => list(&topic, &client, &read).await?,
        SchemaCommand::Show { topic, schema, client, read } => {
            let path = format!("/v1/topics/{}/schemas/{}", escape(&topic), escape(&schema));
            let path = format!("{path}{}", level(&read, '?'));
            let answer = expect_success(ask(&client, Ask::get(&path)).await?)?;
            match client.json {
                true => print_line(&String::from_utf8_lossy(&answer.body)),
                false => super::data::print_value(&answer.body),
            }
        }
        SchemaCommand::Check { topic, file, schema, client, read } => {
            let path = format!("/v1/topics/{}/schemas/{}/check", escape(&topic), escape(&schema));
            let path = path + &level(&read, '?');
            let body = document(file.as_deref())?;
            let request = Ask { method: Method::POST, path: &path, body };
            let answer = expect_success(ask(&client, request).await?)?;
            let said = answer.json();
            let part = |key: &str| shown(said[key].as_str().unwrap_or_default().as_bytes(), false);
            if said["fits"] == true {
                done(&client, &answer, &format!("it fits version {}", said["schema"]));
                return Ok(());
            }
            let at = Some(part("at")).filter(|at| !at.is_empty());
            let at = at.unwrap_or_else(|| "the document itself".to_owned());
            let why = format!("it does not fit version {}: {at}: {}", said["schema"], part("why"));
            return Err(Failure::check(why).with(said));
        }
    }
    Ok(())
}

async fn list(topic: &str, client: &ClientArgs, read: &ReadArgs) -> Result<(), Failure> {
    let path = format!("/v1/topics/{}/schemas", escape(topic));
    Listing::fetch(client, read, &path).await?.print(client, "schemas", &SCHEMAS, |_| true)
}

const SCHEMAS: Layout = Layout {
    heads: &["VERSION", "BYTES", "ADDED", "TAG"],
    cells: |schema| {
        let mut row = ["version", "bytes", "added"].map(|cell| schema[cell].to_string()).to_vec();
        row.push(schema["tag"].as_str().unwrap_or("-").to_owned());
        row
    },
};
