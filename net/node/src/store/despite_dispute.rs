//! Access to the local replica that also works while its state is in dispute.
//!
//! An operator must be identified, export each member's state, and remove the members that are wrong. Nothing else may
//! use these functions, because the state may be the wrong one.

use super::{Reader, timeout};
use crate::condition::{Admission, admission_despite_dispute};
use crate::error::Error;
use crate::node::Node;
use holdfast_consensus::message::Outcome;

/// Like [`super::require_serving`].
pub fn require_serving(node: &Node) -> Result<(), Error> {
    match admission_despite_dispute(node) {
        Admission::Serve | Admission::Impaired => Ok(()),
        Admission::Reject(why) => Err(why),
    }
}

/// Like [`super::newest_view`].
pub async fn newest_view(node: &Node, timeout_ms: Option<u64>) -> Result<Reader, Error> {
    if node.published().dispute.is_none() {
        return super::newest_view(node, timeout_ms).await;
    }
    require_serving(node)?;
    match node.background_barrier(timeout(node, timeout_ms)).await {
        Outcome::Ready { .. } => open_view(node, true),
        other => Err(Error::from_outcome(other, false, &node.published())),
    }
}

/// Like [`super::open_view`].
pub fn open_view(node: &Node, after_barrier: bool) -> Result<Reader, Error> {
    let published = node.published();
    // A member can be displaced after it has caught up.
    if !after_barrier && published.serves_reads() && published.not_ready().is_some() {
        require_serving(node)?;
    }
    match node.reader() {
        Some(view) if after_barrier || published.serves_reads() => Ok(view.clone()),
        _ => Err(Error::not_ready(published.not_ready().unwrap_or_default())),
    }
}
