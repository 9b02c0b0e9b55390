//! Ends the lease of the old owner's broker before a forced move. [`holdfast_controller::revocation`] has the rule.

use super::context::Deadline;
use super::transactions::propose;
use holdfast_controller::revocation::{self, LiveLease, OldCopy, VALID_MS};
use holdfast_node::error::{Error, Kind};
use holdfast_node::node::Node;
use holdfast_node::store::{open_view, reading};

/// Returns why a forced move must wait for the broker of the node `owner`.
pub(super) async fn waits_for_broker(
    node: &Node,
    owner: &str,
    copy: OldCopy,
) -> Result<Option<String>, Error> {
    let owner = owner.to_owned();
    let view = open_view(node, true)?;
    let lease = reading(&view, move |view| LiveLease::find(view, &owner, copy)).await??;
    Ok(lease.map(|lease| lease.to_string()))
}

/// Revokes the lease of the broker of the node `owner`, or fails while it is live. Returns the deadline of the forced
/// move.
pub(super) async fn revoke_lease(
    node: &Node,
    owner: &str,
    copy: OldCopy,
    timeout_ms: Option<u64>,
) -> Result<Deadline, Error> {
    let held = |why: String| Error::new(Kind::Conflict, "lease_held", why);
    let deadline = Deadline::after(node, Some(timeout_ms.unwrap_or(VALID_MS).min(VALID_MS)));
    if let Some(why) = waits_for_broker(node, owner, copy).await? {
        return Err(held(why));
    }
    if copy == OldCopy::Offered
        && !propose(node, &revocation::revoke(owner), None, deadline.left_ms()).await?.succeeded
    {
        return Err(held(format!("the broker of {owner} has just taken its lease; stop it first")));
    }
    Ok(deadline)
}
