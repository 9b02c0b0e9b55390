//! `/v1/repair`. `GET` shows what a repair of the partitions would do, and `POST` does it.

use super::ApiError;
use super::guard::Authenticated;
use super::intake::read_body;
use super::relay::{progress, relay, routed};
use axum::Json;
use axum::body::Body;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::Uri;
use axum::response::Response;
use bytes::Bytes;
use holdfast_service::Service;
use holdfast_service::comparison::{Occasion, Uncovered};
use holdfast_service::repair::{Choices, Copies, RepairPlan};
use schemars::JsonSchema;
use serde::Deserialize;

/// The size limit of a question, which has room for its file names even if all are as long as a path can be.
const QUESTION_MAX: usize = 1 << 20;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RepairQuery {
    /// The silent members whose copies are left out, separated by commas.
    without: Option<String>,
    /// The node on which each of these partitions continues, such as `orders/0=n2,orders/1=n3`. `n2@57` names
    /// the copy of one placement.
    #[serde(rename = "use")]
    nodes: Option<String>,
    /// The topics to bring back, separated by commas.
    topics: Option<String>,
    /// A partition whose newest copy is lost continues from the best that remains, or else empty.
    #[serde(default)]
    accept_loss: bool,
    timeout_ms: Option<u64>,
    /// Set by a node that forwards the request to the leader.
    #[serde(default)]
    passed: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct CopiesQuery {
    /// Only the copies of this partition, such as `orders/0`.
    partition: Option<String>,
}

fn items(list: Option<&str>) -> impl Iterator<Item = String> {
    list.unwrap_or_default()
        .split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty())
        .map(str::to_owned)
}

impl RepairQuery {
    fn choices(&self) -> Result<Choices, ApiError> {
        let pair = |item: String| match item.split_once('=') {
            Some((partition, node)) => Ok((partition.to_owned(), node.to_owned())),
            None => {
                Err(ApiError::invalid("write `use` as TOPIC/PARTITION=NODE, such as orders/0=n2"))
            }
        };
        Ok(Choices {
            without: items(self.without.as_deref()).collect(),
            nodes: items(self.nodes.as_deref()).map(pair).collect::<Result<_, _>>()?,
            topics: items(self.topics.as_deref()).collect(),
            accepts_loss: self.accept_loss,
        })
    }
}

pub(super) async fn copies(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    query: Result<Query<CopiesQuery>, QueryRejection>,
) -> Result<Json<Copies>, ApiError> {
    Ok(Json(service.copies(&cx, query?.0.partition).await?))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct CompareQuery {
    /// The SHA-256 hash of the body, in hexadecimal.
    digest: String,
}

pub(super) async fn compare(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    query: Result<Query<CompareQuery>, QueryRejection>,
    body: Body,
) -> Result<Bytes, ApiError> {
    let Query(CompareQuery { digest }) = query?;
    let question =
        read_body(body, QUESTION_MAX, ApiError::invalid("the question is too large")).await?;
    Ok(service.compare(&cx, &digest, question).await?)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct UncoveredQuery {
    /// Why the node is checked. Before it leaves, every byte is compared again.
    occasion: Occasion,
}

pub(super) async fn uncovered(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    query: Result<Query<UncoveredQuery>, QueryRejection>,
) -> Result<Json<Uncovered>, ApiError> {
    Ok(Json(service.uncovered(&cx, query?.occasion).await?))
}

pub(super) async fn plan(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    query: Result<Query<RepairQuery>, QueryRejection>,
) -> Result<Json<RepairPlan>, ApiError> {
    Ok(Json(service.repair_plan(&cx, &query?.choices()?).await?))
}

pub(super) async fn repair(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    uri: Uri,
    query: Result<Query<RepairQuery>, QueryRejection>,
) -> Result<Response, ApiError> {
    let Query(query) = query?;
    let cx = cx.with_timeout(query.timeout_ms);
    Ok(routed(service.repair(&cx, &relay(&uri, query.passed), &query.choices()?).await?, progress))
}
