//! `/v1/topics/{name}/schemas`: JSON Schemas of the records of a topic. They are added and never replaced.

use super::guard::caller;
use super::intake::{json_body, unmarked, whole};
use super::kv::DeleteQuery;
use super::once::IdempotencyKey;
use super::preconditions::Preconditions;
use super::topic_entry::{TopicWrite, refused};
use super::topics::{ReadQuery, unseen};
use super::{Age, ApiError, number_header, reading, view};
use crate::auth::grants::Access;
use crate::auth::topics::may;
use crate::node::Node;
use crate::schema::{self, Unchecked};
use axum::Json;
use axum::body::Body;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::header::{CONTENT_TYPE, LOCATION};
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use bytes::Bytes;
use holdfast_fsm::topics::{AddSchema, SCHEMA_MAX, TopicAnswer, TopicCommand, TopicRule};
use holdfast_fsm::view::{At, Schema, WholeTopic};
use holdfast_fsm::{ReadError, View, rules};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

/// Schemas in one page unless the caller asks for fewer.
const PAGE: usize = 1000;
/// Header with the version of a schema.
const VERSION: &str = "holdfast-schema-version";

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SchemasQuery {
    /// Go on behind this version: `next` of the page before.
    after: Option<u32>,
    limit: Option<usize>,
    #[serde(default)]
    level: super::Level,
    max_age_ms: Option<u64>,
    timeout_ms: Option<u64>,
}

impl From<Unchecked> for ApiError {
    fn from(why: Unchecked) -> Self {
        let text = why.to_string();
        match why {
            Unchecked::Schema(_) => {
                Self::new(StatusCode::UNPROCESSABLE_ENTITY, "unusable_schema", text)
            }
            Unchecked::TooLong | Unchecked::TooLarge(_) => {
                Self::new(StatusCode::UNPROCESSABLE_ENTITY, "check_too_long", text)
            }
            Unchecked::Inexact(_) => Self::invalid(text),
            Unchecked::Busy => Self::busy(),
            Unchecked::Failed(_) => Self::internal(text),
        }
    }
}

fn valid_json(what: &str, text: Bytes) -> Result<Bytes, ApiError> {
    serde_json::from_slice::<Value>(&text)
        .map_err(|e| ApiError::invalid(format!("{what} is not valid JSON: {e}")))?;
    Ok(text)
}

/// Rejects an unusable schema before it is stored permanently.
pub(super) async fn must_be_usable(document: &[u8]) -> Result<(), ApiError> {
    schema::check(valid_json("the schema", Bytes::copy_from_slice(document))?, None).await?;
    Ok(())
}

pub(super) async fn add(
    State(node): State<Arc<Node>>,
    path: Result<Path<String>, PathRejection>,
    query: Result<Query<DeleteQuery>, QueryRejection>,
    once: IdempotencyKey,
    headers: HeaderMap,
    body: Body,
) -> Result<impl IntoResponse, ApiError> {
    let (Path(name), Query(query)) = (path?, query?);
    rules::topic_name(&name).map_err(ApiError::broken)?;
    let preconditions = Preconditions::of(&headers)?;
    let larger =
        ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", TopicRule::Schema.to_string());
    let document = unmarked(whole(body, SCHEMA_MAX, larger).await?);
    let write = TopicWrite {
        did: "add a schema to topic",
        name: &name,
        access: Access::Write,
        preconditions: &preconditions,
        ticket: once.ticket_of("add schema", &[name.as_bytes(), &document]),
        timeout_ms: query.timeout_ms,
    };
    let added = write.run(&node, must_be_usable(&document), |topic, ()| {
        let incarnation = topic.topic.stamp.incarnation;
        TopicCommand::AddSchema(AddSchema {
            name: name.clone(),
            incarnation,
            document: document.clone(),
        })
    });
    let (at, answer) = added.await?;
    let TopicAnswer::SchemaAdded { incarnation, schema } = answer else {
        return Err(refused(&name, answer));
    };
    let body =
        json!({ "name": name, "incarnation": incarnation, "schema": schema, "index": at.index.0 });
    let place = [(LOCATION, format!("/v1/topics/{name}/schemas/{schema}"))];
    Ok((StatusCode::CREATED, place, Json(body)))
}

/// What was found under a topic, if the caller may look at it.
fn shown<T>(name: &str, found: At<Option<(WholeTopic, T)>>) -> Result<(u64, T), ApiError> {
    let applied = found.applied.0;
    let caller = caller()?;
    let found = found.value.filter(|(topic, _)| may(topic, &caller, Access::Read));
    let (_, found) = found.ok_or_else(|| unseen(&caller, Access::Read, name, applied))?;
    Ok((applied, found))
}

pub(super) async fn list(
    State(node): State<Arc<Node>>,
    path: Result<Path<String>, PathRejection>,
    query: Result<Query<SchemasQuery>, QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let (Path(name), Query(query)) = (path?, query?);
    if query.limit == Some(0) {
        return Err(ApiError::invalid("limit must be at least 1"));
    }
    let limit = query.limit.unwrap_or(PAGE).min(PAGE);
    let (view, age) = view(&node, query.level, query.max_age_ms, query.timeout_ms).await?;
    let (wanted, after) = (name.clone(), query.after.unwrap_or(0));
    let read = move |view: &View| {
        let found = view.schemas(&wanted, after, limit)?;
        let latest = found.value.as_ref().map(|(topic, _)| topic.schemas.latest);
        Ok::<_, ReadError>((found, latest))
    };
    let (found, latest) = reading(&view, read).await??;
    let (applied, schemas) = shown(&name, found).map_err(|why| age.told_with(why))?;
    // A page may also end early, at its limit of bytes.
    let last = schemas.last().map(|schema| schema.version);
    let next = last.filter(|last| latest.is_some_and(|latest| *last < latest));
    // Text, as in every other list.
    let next = next.map(|next| next.to_string());
    let render =
        |s: &Schema| json!({ "version": s.version, "bytes": s.document.len(), "added": s.added });
    let schemas: Vec<_> = schemas.iter().map(render).collect();
    let body = json!({ "schemas": schemas, "next": next, "applied": applied });
    Ok((age.headers(applied), Json(body)))
}

/// The version that a path names; `None` for the latest.
fn version(text: &str) -> Result<Option<u32>, ApiError> {
    match text {
        "latest" => Ok(None),
        _ => text
            .parse()
            .map(Some)
            .map_err(|_| ApiError::invalid("a schema version is a positive integer or latest")),
    }
}

async fn find(
    node: &Node,
    (name, wanted): (String, String),
    query: ReadQuery,
) -> Result<(u64, Age, Schema), ApiError> {
    let version = version(&wanted)?;
    let (view, age) = view(node, query.level, query.max_age_ms, query.timeout_ms).await?;
    let topic = name.clone();
    let found = reading(&view, move |view| view.schema(&topic, version)).await??;
    let (applied, schema) = shown(&name, found).map_err(|why| age.told_with(why))?;
    let missing = || {
        let why =
            format!("topic {name} has no schema {wanted} in the state that this node has applied");
        ApiError::new(StatusCode::NOT_FOUND, "schema_not_found", why).with("applied", applied)
    };
    Ok((applied, age, schema.ok_or_else(|| age.told_with(missing()))?))
}

pub(super) async fn read(
    State(node): State<Arc<Node>>,
    path: Result<Path<(String, String)>, PathRejection>,
    query: Result<Query<ReadQuery>, QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let (Path(path), Query(query)) = (path?, query?);
    let (applied, age, schema) = find(&node, path, query).await?;
    let headers = (age.headers(applied), [number_header(VERSION, schema.version.into())]);
    Ok(([(CONTENT_TYPE, "application/schema+json")], headers, schema.document))
}

pub(super) async fn check(
    State(node): State<Arc<Node>>,
    path: Result<Path<(String, String)>, PathRejection>,
    query: Result<Query<ReadQuery>, QueryRejection>,
    body: Body,
) -> Result<impl IntoResponse, ApiError> {
    let (Path(path), Query(query)) = (path?, query?);
    let (applied, age, found) = find(&node, path, query).await?;
    let document = valid_json("the document", json_body(body).await?)?;
    let misfit = schema::check(valid_json("the schema", found.document)?, Some(document)).await?;
    let mut answer = json!({ "fits": misfit.is_none(), "schema": found.version });
    if let Some(misfit) = misfit {
        answer["at"] = misfit.at.into();
        answer["why"] = misfit.why.into();
    }
    Ok((age.headers(applied), Json(answer)))
}
