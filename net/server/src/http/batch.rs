//! `/v1/batch`: many writes in one request, each with the status and the body that it would have had alone.

use super::ApiError;
use super::intake::text_body;
use super::kv::{self, DeleteQuery};
use super::once::Idempotent;
use axum::Json;
use axum::body::Body;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use bytes::Bytes;
use holdfast_fsm::DeleteTopic;
use holdfast_service::Service;
use holdfast_service::batch::{self, Done};
use holdfast_service::topics::retention;
use hyper::body::Body as _;
use schemars::JsonSchema;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};
use std::fmt;
use tokio::sync::SemaphorePermit;

/// Largest body. A compare-and-set of the largest values fits, however they are escaped.
const BATCH_MAX: usize = 1 << 20;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Batch {
    #[serde(deserialize_with = "numbered")]
    writes: Vec<Write>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Write {
    Put(Put),
    Delete(Delete),
    CreateTopic(CreateBody),
    DeleteTopic(Named),
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Put {
    key: String,
    value: Option<String>,
    value_hex: Option<String>,
    expected: Option<String>,
    expected_hex: Option<String>,
    #[serde(default)]
    absent: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Delete {
    key: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Named {
    name: String,
    /// Delete only this incarnation.
    incarnation: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct CreateBody {
    name: String,
    partitions: u32,
    #[serde(default, deserialize_with = "retention")]
    retention_ms: Option<u64>,
}

/// Reads the writes, and names the one that cannot be read.
fn numbered<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Write>, D::Error> {
    struct Writes;
    impl<'de> Visitor<'de> for Writes {
        type Value = Vec<Write>;

        fn expecting(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
            to.write_str("a list of writes")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
            let mut writes = Vec::new();
            loop {
                let next = list.next_element();
                match next
                    .map_err(|e| A::Error::custom(format!("writes[{}]: {e}", writes.len())))?
                {
                    Some(write) => writes.push(write),
                    None => return Ok(writes),
                }
            }
        }
    }
    from.deserialize_seq(Writes)
}

impl Write {
    fn decode(self) -> Result<batch::Write, holdfast_node::error::Error> {
        Ok(match self {
            Self::Put(put) => batch::Write::Put {
                key: put.key,
                value: kv::value_of(put.value, put.value_hex)?,
                expected: kv::condition(put.expected, put.expected_hex, put.absent)?,
            },
            Self::Delete(Delete { key }) => batch::Write::Delete { key },
            Self::CreateTopic(CreateBody { name, partitions, retention_ms }) => {
                batch::Write::CreateTopic { name, partitions, retention_ms }
            }
            Self::DeleteTopic(Named { name, incarnation }) => {
                batch::Write::DeleteTopic(DeleteTopic { name, incarnation })
            }
        })
    }
}

/// The body that a write would have had alone, with its status.
fn outcome(result: Result<Done, holdfast_node::error::Error>) -> Value {
    let (status, mut body) = match result {
        Ok(done @ Done::TopicCreated(_)) => (StatusCode::CREATED, json!(done)),
        Ok(done) => (StatusCode::OK, json!(done)),
        Err(why) => ApiError::from(why).into_parts(),
    };
    body["status"] = status.as_u16().into();
    body
}

/// Reads a large JSON body, and reserves its share of the memory for such bodies.
pub(super) async fn large_json(
    service: &Service,
    body: Body,
    most: usize,
) -> Result<(Option<SemaphorePermit<'_>>, Bytes), ApiError> {
    let size = body.size_hint();
    let expected = size.upper().map_or(most as u64, |upper| upper.min(most as u64));
    let room = u32::try_from(expected >> 10).unwrap_or(u32::MAX).saturating_add(1);
    // An oversized body gets "too large" instead of "busy", because a retry cannot help.
    let fits = size.lower() <= most as u64;
    let room = fits.then(|| service.bodies_kib().try_acquire_many(room));
    let room = room.transpose().map_err(|_| ApiError::busy())?;
    Ok((room, text_body(body, most, || ApiError::too_large(most)).await?))
}

pub(super) async fn batch(
    State(service): State<Service>,
    query: Result<Query<DeleteQuery>, QueryRejection>,
    Idempotent(cx): Idempotent,
    body: Body,
) -> Result<Json<Value>, ApiError> {
    let cx = cx.with_timeout(query?.timeout_ms);
    let (_room, body) = large_json(&service, body, BATCH_MAX).await?;
    let Batch { writes } = serde_json::from_slice(&body)
        .map_err(|e| ApiError::invalid(format!("the body must be {{\"writes\": [...]}}: {e}")))?;
    let results = service.batch(&cx, writes.into_iter().map(Write::decode)).await?;
    Ok(Json(json!({ "outcomes": results.map(outcome).collect::<Value>() })))
}
