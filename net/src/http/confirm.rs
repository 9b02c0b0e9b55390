//! `/v1/confirm`: what is known for certain of an incarnation, for brokers in any language that
//! are about to destroy something because of metadata.
//!
//! An answer is definite or none. *Gone* needs the word of a leader that proved itself and a second
//! look at this node's own state, which must hold the same tombstone; *live* needs the leader's
//! word. Everything else is *unknown*, with a reason: keep the data and ask again.

use super::guard::caller;
use super::intake::json_body;
use super::{ApiError, deadline, reading};
use crate::auth::grants::{Access, Subject};
use crate::node::Node;
use axum::Json;
use axum::body::Body;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use holdfast_consensus::ClusterId;
use holdfast_consensus::message::{Confirmation, Outcome};
use holdfast_fsm::{StateSummary, View};
use holdfast_partitions::Metadata;
use holdfast_partitions::guard::inquiry::{Question, agrees};
use holdfast_partitions::guard::{Claim, Keep, Verdict};
use holdfast_partitions::stamp::{ResourceKind, Stamp};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ConfirmQuery {
    timeout_ms: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ConfirmBody {
    kind: String,
    name: String,
    incarnation: u64,
    /// Cluster and state epoch of the stamp in hexadecimal; those of now if they are absent.
    cluster: Option<String>,
    epoch: Option<String>,
}

/// No definite answer, and why.
fn unknown(why: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "unknown", why).with("verdict", "unknown")
}

/// The response of a node that is too stale to authorize the request.
pub(super) fn undecided(why: &str) -> ApiError {
    unknown(why).with("reason", "no-answer").with("may_commit", false)
}

fn kept(keep: &Keep) -> ApiError {
    let error = unknown(keep.to_string()).with("reason", keep.code());
    match keep {
        Keep::Unwalked | Keep::Rebuilt => error.with("may_commit", false),
        _ => error,
    }
}

pub(super) async fn confirm(
    State(node): State<Arc<Node>>,
    query: Result<Query<ConfirmQuery>, QueryRejection>,
    body: Body,
) -> Result<Json<Value>, ApiError> {
    let (Query(query), body) = (query?, json_body(body).await?);
    let body: ConfirmBody = serde_json::from_slice(&body).map_err(|e| {
        ApiError::invalid(format!("the body must be {{\"kind\", \"name\", \"incarnation\"}}: {e}"))
    })?;
    caller()?.must(Access::Read, Subject::Topic(&body.name))?;
    let not_open = || node.published().not_ready().unwrap_or_default();
    let view = node.view().ok_or_else(|| unknown(not_open()).with("may_commit", false))?;
    let held = reading(view, View::held).await?;
    let held = held.map_err(|e| unknown(e.to_string()).with("may_commit", false))?;
    let claim = Claim::Gone(stamp(body, &held)?);
    let question = Question {
        cluster: held.cluster,
        epoch: held.state_epoch,
        asker: node.member(),
        nonce: node.nonce(),
        claim,
    };
    let bytes = question.encode().map_err(|keep| ApiError::invalid(keep.to_string()))?;
    let outcome = node.confirm(bytes, deadline(&node, query.timeout_ms)).await;
    let judged = move |view: &View| (judge(view, &question, &outcome), question);
    let (answered, question) = reading(view, judged).await?;
    node.metrics().count(
        "holdfast_confirmations_total",
        "verdict",
        match &answered {
            Ok((_, Verdict::Gone { .. })) => "gone",
            Ok(_) => "live",
            Err(_) => "unknown",
        },
    );
    let (said, verdict) = answered?;
    Ok(Json(render(&node, question.claim.subject(), &said, &verdict)))
}

/// The stamp that is asked about.
fn stamp(body: ConfirmBody, held: &StateSummary) -> Result<Stamp, ApiError> {
    let kind = [ResourceKind::Topic, ResourceKind::Attachment, ResourceKind::Move]
        .into_iter()
        .find(|kind| kind.word() == body.kind);
    let kind = kind.ok_or_else(|| {
        ApiError::invalid(format!("kind: {:?} is not topic, attachment or move", body.kind))
    })?;
    let bad =
        |key: &str, text: &str| ApiError::invalid(format!("{key}: {text:?} is not a valid hex id"));
    let cluster = match &body.cluster {
        None => held.cluster,
        Some(text) if text.starts_with('+') => return Err(bad("cluster", text)),
        Some(text) => {
            u128::from_str_radix(text, 16).map(ClusterId).map_err(|_| bad("cluster", text))?
        }
    };
    let epoch = match &body.epoch {
        None => held.state_epoch,
        Some(text) if text.starts_with('+') => return Err(bad("epoch", text)),
        Some(text) => u64::from_str_radix(text, 16).map_err(|_| bad("epoch", text))?,
    };
    Ok(Stamp { cluster, epoch, group: 0, kind, name: body.name, incarnation: body.incarnation })
}

/// The definite verdict, if there is one.
fn judge(
    view: &View,
    question: &Question,
    outcome: &Outcome,
) -> Result<(Confirmation, Verdict), ApiError> {
    let said = match outcome {
        Outcome::Confirmed(said) => said,
        Outcome::NotCommitted(why) | Outcome::Unknown(why) => {
            return Err(unknown(format!("the leader gave no answer: {why}"))
                .with("reason", "no-answer")
                .with("may_commit", false));
        }
        Outcome::Committed { .. } | Outcome::Ready { .. } => {
            return Err(ApiError::internal("unexpected response to a query"));
        }
    };
    let verdict = question.verdict(said).map_err(|keep| kept(&keep))?;
    match verdict {
        // The own state, read again behind the answer, must hold the same tombstone.
        Verdict::Gone { .. } => {
            let evidence = Metadata::evidence(view, &question.claim).map_err(|e| unknown(e.0))?;
            agrees(&question.claim, &verdict, &evidence).map_err(|keep| kept(&keep))?;
        }
        Verdict::Live { .. } => {}
        Verdict::Moved { .. } | Verdict::Unknown => return Err(kept(&Keep::LeaderUnknown)),
    }
    Ok((said.clone(), verdict))
}

fn render(node: &Node, stamp: &Stamp, said: &Confirmation, verdict: &Verdict) -> Value {
    let leader = match &node.published().replica {
        Some(replica) => replica.membership.name_of(said.leader),
        None => said.leader.to_string(),
    };
    let mut body = json!({
        "verdict": "live",
        "kind": stamp.kind.word(),
        "name": stamp.name,
        "incarnation": stamp.incarnation,
        "leader": leader,
        "term": said.term.0,
        "index": said.index.0,
    });
    if let Verdict::Gone { deleted_at } = verdict {
        body["verdict"] = "gone".into();
        body["deleted_at"] = (*deleted_at).into();
    }
    body
}
