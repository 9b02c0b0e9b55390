//! The JSON Schemas of a topic's records. Schemas are added and never replaced.

use super::preconditions::Preconditions;
use super::topics::{Tagged, TopicWrite, checks, rejected, schema_tag, visible};
use super::{Consistency, Context, Read, Service, page_size};
use crate::schema::{self, require_usable, valid_json};
use bytes::Bytes;
use holdfast_fsm::checked::{CheckedCommand, TopicOperation};
use holdfast_fsm::rules;
use holdfast_fsm::topics::{AddSchema, TopicAnswer, TopicCommand};
use holdfast_fsm::view::{Schema, WholeTopic};
use holdfast_node::auth::caller::Caller;
use holdfast_node::auth::grants::Access;
use holdfast_node::error::{Error, Kind};
use holdfast_node::store::{Reader, reading};
use schemars::JsonSchema;
use serde::Serialize;
use std::sync::Arc;
use tokio::sync::Semaphore;

#[derive(Serialize, JsonSchema)]
pub struct Schemas {
    applied: u64,
    /// Pass this as `after` to get the next page; null on the last page.
    next: Option<String>,
    schemas: Vec<SchemaListed>,
}

#[derive(Serialize, JsonSchema)]
struct SchemaListed {
    /// The index of the entry that added it.
    added: u64,
    bytes: u64,
    /// Its `ETag`, without the quotes.
    tag: String,
    version: u32,
}

#[derive(Serialize, JsonSchema)]
pub struct SchemaAdded {
    /// The schema was already the latest version, so nothing was added.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub existed: bool,
    pub incarnation: u64,
    pub index: u64,
    pub name: String,
    /// Its version.
    pub schema: u32,
}

#[derive(Serialize, JsonSchema)]
pub struct Checked {
    /// A JSON pointer to the invalid part of the document.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    at: Option<String>,
    fits: bool,
    /// The schema version that the document was validated against.
    schema: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    why: Option<String>,
}

/// A schema that the caller has read, and may therefore validate documents against.
pub struct Readable {
    schema: Schema,
    incarnation: u64,
    places: Arc<Semaphore>,
}

impl Readable {
    pub fn into_inner(self) -> Schema {
        self.schema
    }

    pub fn tag(&self) -> String {
        schema_tag(self.incarnation, self.schema.added)
    }

    pub async fn check(self, document: Bytes) -> Result<Checked, Error> {
        let document = valid_json("the document", document)?;
        let schema = valid_json("the schema", self.schema.document)?;
        let misfit = schema::check(&self.places, schema, Some(document)).await?;
        let (at, why) = misfit.map(|misfit| (misfit.at, misfit.why)).unzip();
        Ok(Checked { fits: at.is_none(), at, schema: self.schema.version, why })
    }
}

impl Service {
    /// Adds a version, unless it equals the latest. `preconditions` refer to the [`tag`] of the latest version,
    /// or to `"0"` if there is none.
    pub async fn add_schema(
        &self,
        cx: &Context,
        name: String,
        preconditions: &Preconditions,
        document: Bytes,
    ) -> Result<SchemaAdded, Error> {
        rules::topic_name(&name).map_err(Error::broken)?;
        let (is_conditional, conditions) =
            (!preconditions.only_demand_existence(), preconditions.bytes());
        let mut request = vec![name.as_bytes(), &document];
        request.extend(is_conditional.then_some(&conditions[..]));
        let write = TopicWrite {
            action: "add a schema to topic",
            name: &name,
            access: Access::Write,
            preconditions,
            tagged: Tagged::Schema,
            ticket: cx.key.ticket_of("add schema", &request),
        };
        let command = |topic: &WholeTopic, (): &()| {
            let (name, incarnation) = (name.clone(), topic.topic.stamp.incarnation);
            let add = TopicCommand::AddSchema(AddSchema {
                name,
                incarnation,
                document: document.clone(),
            });
            // Naming the latest version keeps concurrent requests from adding a schema twice.
            let checked = vec![checks::state(topic)];
            CheckedCommand { checked, ..TopicOperation::Topic(add).into() }
        };
        match self.write_topic(cx, &write, require_usable(&self.node, &document), command).await? {
            (at, TopicAnswer::SchemaAdded { incarnation, schema }, existed) => {
                Ok(SchemaAdded { existed, incarnation, index: at.index.0, name, schema })
            }
            (_, other, _) => Err(rejected(&name, other)),
        }
    }

    pub async fn list_schemas(
        &self,
        cx: &Context,
        name: String,
        after: Option<u32>,
        limit: Option<usize>,
        consistency: Consistency,
    ) -> Result<Read<Schemas>, Error> {
        let (limit, after) = (page_size(limit)?, after.unwrap_or(0));
        let read = |view: Reader, caller: Arc<Caller>| async move {
            let wanted = name.clone();
            let found = reading(&view, move |view| view.schemas(&wanted, after, limit)).await??;
            let (applied, topic, schemas) = visible(&caller, &name, found)?;
            // A page may also end early, at its limit of bytes.
            let last = schemas.last().map(|schema| schema.version);
            let next =
                last.filter(|last| *last < topic.schemas.latest).map(|next| next.to_string());
            let listed = |Schema { version, document, added, .. }| SchemaListed {
                added,
                bytes: document.len() as u64,
                tag: schema_tag(topic.topic.stamp.incarnation, added).trim_matches('"').to_owned(),
                version,
            };
            Ok((
                applied,
                Schemas { applied, next, schemas: schemas.into_iter().map(listed).collect() },
            ))
        };
        self.read(cx, consistency, |_| Ok(()), read).await
    }

    /// Reads a schema. `version` is a number or `latest`.
    pub async fn schema(
        &self,
        cx: &Context,
        name: String,
        version: &str,
        consistency: Consistency,
    ) -> Result<Read<Readable>, Error> {
        let invalid = |_| Error::invalid("a schema version is a positive integer or latest");
        let number = (version != "latest").then(|| version.parse().map_err(invalid)).transpose()?;
        let read = |view: Reader, caller: Arc<Caller>| async move {
            let wanted = name.clone();
            let found = reading(&view, move |view| view.schema(&wanted, number)).await??;
            let (applied, topic, schema) = visible(&caller, &name, found)?;
            let missing = || {
                let why = format!(
                    "topic {name} has no schema {version} in the state that this node has applied"
                );
                Error::new(Kind::NotFound, "schema_not_found", why).with("applied", applied)
            };
            let places = Arc::clone(&self.node.schema_checks);
            let incarnation = topic.topic.stamp.incarnation;
            Ok((applied, Readable { schema: schema.ok_or_else(missing)?, incarnation, places }))
        };
        self.read(cx, consistency, |_| Ok(()), read).await
    }
}
