//! Confirms whether an incarnation exists, for brokers in any language that are about to delete
//! data because of metadata.
//!
//! *Live* requires a response from a leader that a quorum has confirmed. *Gone* also requires the
//! same tombstone in this node's own state. Every other result is *unknown*, with a reason. The
//! broker must then keep the data and retry.
//!
//! A move of a live topic needs [more evidence](aborted) than its tombstone.

mod aborted;
mod request;

pub use request::ConfirmBody;

use super::{Context, Need, Service};
use holdfast_consensus::message::{Confirmation, Outcome};
use holdfast_fsm::View;
use holdfast_node::auth::grants::{Access, Subject};
use holdfast_node::error::{Error, Kind};
use holdfast_node::node::Node;
use holdfast_node::store::{self, reading, reading_file};
use holdfast_partitions::Metadata;
use holdfast_partitions::guard::inquiry::{Question, agrees};
use holdfast_partitions::guard::{Claim, Keep, Verdict};
use holdfast_partitions::stamp::Stamp;
use schemars::JsonSchema;
use serde::Serialize;

#[derive(Serialize, JsonSchema)]
pub struct Confirmed {
    verdict: Fate,
    kind: &'static str,
    name: String,
    incarnation: u64,
    /// The index of the entry that deleted it.
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted_at: Option<u64>,
    /// The leader, confirmed by a quorum.
    leader: String,
    term: u64,
    index: u64,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Fate {
    Gone,
    Live,
}

/// Returns the verdict `unknown` with its reason.
fn unknown(why: impl Into<String>) -> Error {
    Error::new(Kind::Unavailable, "unknown", why).with("verdict", "unknown")
}

/// The response of a node that is too stale to authorize the request.
pub fn undecided(why: &str) -> Error {
    unknown(why).with("reason", "no-answer").not_committed()
}

fn kept(keep: &Keep) -> Error {
    let error = unknown(keep.to_string()).with("reason", keep.code());
    match keep {
        Keep::Unwalked | Keep::Rebuilt => error.not_committed(),
        _ => error,
    }
}

impl Service {
    /// Asks a confirmed leader whether an incarnation exists or was deleted.
    pub async fn confirm(&self, cx: &Context, body: ConfirmBody) -> Result<Confirmed, Error> {
        cx.client(Need::Read)?.must(Access::Read, Subject::Topic(&body.name))?;
        let node = &*self.node;
        let not_open = || node.published().not_ready().unwrap_or_default();
        let view = node.reader().ok_or_else(|| unknown(not_open()).not_committed())?;
        let held = reading(view, View::held).await?;
        let held = held.map_err(|e| unknown(e.to_string()).not_committed())?;
        let subject = body.subject()?;
        let deadline = cx.deadline(node);
        let stamp = reading_file(view, move |view| subject.resolve(view)).await?;
        let claim = Claim::Gone(stamp.map_err(|e| unknown(e.to_string()).not_committed())?);
        let question = Question {
            cluster: held.cluster,
            epoch: held.state_epoch,
            asker: node.member(),
            nonce: node.nonce(),
            claim,
        };
        let bytes = question.encode().map_err(|keep| Error::invalid(keep.to_string()))?;
        let outcome = node.confirm(bytes, store::timeout(node, cx.timeout_ms())).await;
        let check = move |view: &View| (verify(view, &question, &outcome), question);
        let (mut verified, question) = reading_file(view, check).await?;
        if matches!(verified, Ok((_, Verdict::Gone { .. }))) {
            let stamp = question.claim.subject();
            verified =
                aborted::require_retired(&self.node, view, stamp, deadline).await.and(verified);
        }
        node.metrics().count(
            "holdfast_confirmations_total",
            "verdict",
            match &verified {
                Ok((_, Verdict::Gone { .. })) => "gone",
                Ok(_) => "live",
                Err(_) => "unknown",
            },
        );
        cx.recheck(node).await?;
        let (confirmation, verdict) = verified?;
        Ok(render(node, question.claim.subject(), &confirmation, &verdict))
    }
}

/// The definite verdict, if there is one.
fn verify(
    view: &View,
    question: &Question,
    outcome: &Outcome,
) -> Result<(Confirmation, Verdict), Error> {
    let confirmation = match outcome {
        Outcome::Confirmed(confirmation) => confirmation,
        Outcome::NotCommitted(why) | Outcome::Unknown(why) => {
            return Err(unknown(format!("the leader gave no answer: {why}"))
                .with("reason", "no-answer")
                .not_committed());
        }
        Outcome::Committed { .. } | Outcome::Ready { .. } => {
            return Err(Error::internal("unexpected response to a query"));
        }
    };
    let verdict = question.verdict(confirmation).map_err(|keep| kept(&keep))?;
    match verdict {
        // The local state, read after the leader's response, must have the same tombstone.
        Verdict::Gone { .. } => {
            let evidence = Metadata::evidence(view, &question.claim).map_err(|e| unknown(e.0))?;
            agrees(&question.claim, &verdict, &evidence).map_err(|keep| kept(&keep))?;
        }
        Verdict::Live { .. } => {}
        Verdict::Moved { .. } | Verdict::Unknown => return Err(kept(&Keep::LeaderUnknown)),
    }
    Ok((confirmation.clone(), verdict))
}

fn render(node: &Node, stamp: &Stamp, confirmation: &Confirmation, verdict: &Verdict) -> Confirmed {
    let leader = match &node.published().replica {
        Some(replica) => replica.membership.name_of(confirmation.leader),
        None => confirmation.leader.to_string(),
    };
    let (verdict, deleted_at) = match verdict {
        Verdict::Gone { deleted_at } => (Fate::Gone, Some(*deleted_at)),
        _ => (Fate::Live, None),
    };
    Confirmed {
        verdict,
        kind: stamp.kind.word(),
        name: stamp.name.clone(),
        incarnation: stamp.incarnation,
        deleted_at,
        leader,
        term: confirmation.term.0,
        index: confirmation.index.0,
    }
}
