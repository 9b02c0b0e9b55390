//! `PATCH /v1/topics/{name}`, and what else a new topic may come with.

use super::guard::{call, caller};
use super::intake::json_body;
use super::kv::DeleteQuery;
use super::once::IdempotencyKey;
use super::preconditions::Preconditions;
use super::schemas::must_be_usable;
use super::topic_entry::{TopicWrite, propose, refused};
use super::topics::{retention, tag};
use super::{ApiError, newest_view, reading};
use crate::auth;
use crate::auth::grants::{Access, Subject};
use crate::clock;
use crate::node::Node;
use axum::Json;
use axum::body::Body;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::header::ETAG;
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use bytes::Bytes;
use holdfast_consensus::LogId;
use holdfast_fsm::topics::{
    AlterTopic, CreateWhole, TopicAnswer, TopicChange, TopicCommand, TopicOwner, Visibility,
};
use holdfast_fsm::{Answer, CreateTopic, rules};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What is to be different. What is left out stays; null takes away.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub(super) struct AlterBody {
    /// Never fewer than before.
    #[serde(deserialize_with = "given")]
    partitions: Option<u32>,
    #[serde(deserialize_with = "given_retention")]
    retention_ms: Option<Option<u64>>,
    #[serde(deserialize_with = "given")]
    max_record_bytes: Option<Option<u64>>,
    /// `public` or `private`.
    #[serde(deserialize_with = "given")]
    #[schemars(with = "Option<String>")]
    visibility: Option<Visibility>,
    /// The name of a user.
    #[serde(deserialize_with = "given")]
    owner: Option<Option<String>>,
    labels: BTreeMap<String, Option<String>>,
}

/// What was given, be it null.
pub(super) fn given<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(from).map(Some)
}

fn given_retention<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Option<u64>>, D::Error> {
    retention(from).map(Some)
}

/// Looks up the user who is to own a topic. A stale replica might miss the user, or find a deleted one of that name.
async fn owner_named(
    node: &Node,
    name: &str,
    timeout_ms: Option<u64>,
) -> Result<TopicOwner, ApiError> {
    let view = &newest_view(node, timeout_ms).await?;
    let wanted = name.to_owned();
    let found = reading(view, move |view| auth::topics::owner(view, &wanted)).await??;
    found.ok_or_else(|| {
        let why = format!("the owner {name:?} is not a user; see `holdfast user list`");
        ApiError::new(StatusCode::NOT_FOUND, "not_found", why)
    })
}

impl AlterBody {
    /// What a body says is to be different.
    async fn read(
        node: &Node,
        body: &[u8],
        timeout_ms: Option<u64>,
    ) -> Result<TopicChange, ApiError> {
        let asked: Self = serde_json::from_slice(body).map_err(|e| {
            ApiError::invalid(format!(
                "the body must list the fields to change, as in {{\"partitions\": 12}}: {e}"
            ))
        })?;
        let change = asked.change(node, timeout_ms).await?;
        if change == TopicChange::default() {
            return Err(ApiError::invalid(
                "give at least one field to change: partitions, retention_ms, max_record_bytes, visibility, owner \
                 or labels",
            ));
        }
        Ok(change)
    }

    async fn change(self, node: &Node, timeout_ms: Option<u64>) -> Result<TopicChange, ApiError> {
        let owner = match self.owner {
            Some(Some(name)) => Some(Some(owner_named(node, &name, timeout_ms).await?)),
            Some(None) => Some(None),
            None => None,
        };
        Ok(TopicChange {
            partitions: self.partitions,
            retention_ms: self.retention_ms,
            max_record_bytes: self.max_record_bytes,
            visibility: self.visibility,
            owner,
            labels: self.labels,
        })
    }
}

/// A change as its request had it: what is to be different, and nothing else.
pub(crate) fn changed(change: &TopicChange) -> Map<String, Value> {
    let TopicChange { partitions, retention_ms, max_record_bytes, visibility, owner, labels } =
        change;
    let owner = owner.as_ref().map(|owner| owner.as_ref().map(|owner| &owner.name));
    let all = [
        ("partitions", partitions.map(Value::from)),
        ("retention_ms", retention_ms.map(Value::from)),
        ("max_record_bytes", max_record_bytes.map(Value::from)),
        ("visibility", visibility.map(|visibility| json!(visibility))),
        ("owner", owner.map(|owner| json!(owner))),
        ("labels", (!labels.is_empty()).then(|| json!(labels))),
    ];
    all.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
}

pub(super) async fn alter(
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
    let body = json_body(body).await?;
    let ticket = once.ticket_of("alter", &[name.as_bytes(), &body, &preconditions.bytes()]);
    let write = TopicWrite {
        did: "alter topic",
        name: &name,
        access: Access::Admin,
        preconditions: &preconditions,
        ticket,
        timeout_ms: query.timeout_ms,
    };
    let asked = AlterBody::read(&node, &body, query.timeout_ms);
    let altered = write.run(&node, asked, |topic, change| {
        TopicCommand::Alter(AlterTopic {
            name: name.clone(),
            incarnation: topic.topic.stamp.incarnation,
            version: topic.version,
            change: change.clone(),
        })
    });
    let (at, answer) = altered.await?;
    let TopicAnswer::Altered { incarnation, version } = answer else {
        return Err(refused(&name, answer));
    };
    let body = json!({
        "name": name, "incarnation": incarnation, "version": version, "index": at.index.0,
    });
    Ok(([(ETAG, tag(incarnation, version))], Json(body)))
}

/// A topic that is to be created.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewTopic {
    pub(super) name: String,
    partitions: u32,
    #[serde(default, deserialize_with = "retention")]
    retention_ms: Option<u64>,
    max_record_bytes: Option<u64>,
    /// `public` or `private`.
    #[schemars(with = "Option<String>")]
    visibility: Option<Visibility>,
    /// The name of a user.
    owner: Option<String>,
    #[serde(default)]
    labels: BTreeMap<String, String>,
    /// The first version of its schemas.
    schema: Option<Value>,
}

impl NewTopic {
    /// The topic, what else is said of it, and its schema.
    pub(super) async fn parts(
        self,
        node: &Node,
        timeout_ms: Option<u64>,
    ) -> Result<(CreateTopic, TopicChange, Option<Bytes>), ApiError> {
        let schema = self.schema.map(|schema| Bytes::from(schema.to_string()));
        if let Some(schema) = &schema {
            must_be_usable(schema).await?;
        }
        let owner = match &self.owner {
            Some(name) => Some(Some(owner_named(node, name, timeout_ms).await?)),
            None => None,
        };
        let topic = CreateTopic {
            name: self.name,
            partitions: self.partitions,
            retention_ms: self.retention_ms,
            created_at_ms: clock::wall_millis(),
        };
        let with = TopicChange {
            max_record_bytes: self.max_record_bytes.map(Some),
            visibility: self.visibility,
            owner,
            labels: self.labels.into_iter().map(|(key, value)| (key, Some(value))).collect(),
            ..TopicChange::default()
        };
        Ok((topic, with, schema))
    }
}

/// Creates a topic of which more is said than an entry of the first release can carry.
pub(super) async fn create_whole(
    node: &Node,
    whole: CreateWhole,
    ticket: Option<holdfast_fsm::Ticket>,
    timeout_ms: Option<u64>,
) -> Result<(LogId, Answer), ApiError> {
    let (name, caller) = (whole.topic.name.clone(), caller()?);
    // Its owner may do everything with it, which whoever only creates topics may not.
    let access = if whole.with.owner.is_some() { Access::Admin } else { Access::Write };
    let command = TopicCommand::Create(whole);
    let written = match caller.must(access, Subject::Topic(&name)) {
        Ok(()) => propose(node, ticket, &command, timeout_ms).await,
        Err(why) => Err(why),
    };
    let written = written.and_then(|(at, answer)| match answer {
        TopicAnswer::Created { incarnation } => Ok((at, Answer::TopicCreated { incarnation })),
        TopicAnswer::Exists { incarnation } => Ok((at, Answer::TopicExists { incarnation })),
        other => Err(refused(&name, other)),
    });
    let outcome = match &written {
        Ok((_, answer)) => auth::audit::outcome(answer),
        Err(why) => why.said().0,
    };
    call()?.note_deed(node, &format!("create topic {name}"), outcome);
    written
}
