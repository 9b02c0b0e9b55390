//! The comparisons of partition copies between nodes.

use super::{Context, Need, Service};
use bytes::Bytes;
use holdfast_fsm::records::{Assignment, CopyStamp, Owner};
use holdfast_node::error::Error;
use holdfast_node::node::Node;
use holdfast_node::node::copy::wanted;
use holdfast_node::node::owners::{self, Silent};
use holdfast_node::operator::departure::uncovered;
pub use holdfast_node::operator::departure::{Occasion, Uncovered};
use holdfast_partitions::guard::Keep;
use holdfast_partitions::guard::cover::{Party, unfinished};
use std::time::Duration;

/// How long a node may take to list its copy. The partition's writes are paused meanwhile.
const TIMEOUT: Duration = Duration::from_secs(2);

impl Service {
    /// Responds to another member's question about a copy. The hashes can reveal records, so no user may ask.
    pub async fn compare(
        &self,
        cx: &Context,
        digest: &str,
        question: Bytes,
    ) -> Result<Bytes, Error> {
        cx.client_or_member(Need::LocalRead)?.must_be_member()?;
        if owners::digest(&question) != digest {
            return Err(Error::invalid("the question does not match its signed digest"));
        }
        owners::respond(&self.node, question).await
    }

    /// This node's directories that may have the only copy of some bytes.
    pub async fn uncovered(&self, cx: &Context, occasion: Occasion) -> Result<Uncovered, Error> {
        cx.client_or_member(Need::LocalRead)?.must_be_member()?;
        uncovered(&self.node, occasion).await
    }
}

/// Rejects the completion of a move whose target clearly lacks records.
pub(super) async fn check_arrival(node: &Node, row: &Assignment) -> Result<(), Error> {
    let Some(target) = &row.target else { return Ok(()) };
    let side = |owner: &Owner, copy: Option<CopyStamp>| {
        let copy = copy.expect("both sides of a move have a copy");
        Side { node, owner: owner.clone(), copy }
    };
    let source = side(&row.owner, wanted(row, &row.owner).next());
    let target = side(&target.owner, wanted(row, &target.owner).last());
    let name = &row.stamp.name;
    let why = match unfinished(&source, &target, node.nonce()).await {
        // A node of the previous release cannot be asked, and the guard still keeps the old copy.
        Ok(None) | Err(Unchecked::Silent(Silent::Outdated(_))) => return Ok(()),
        Ok(Some(gap)) => {
            return Err(Error::conflict(format!(
                "the move of {name} is unfinished, because {} {gap}; stop the source's writes and copy the rest. \
                 If that file has no records, declare it in holdfast-ignore",
                target.owner.node
            )));
        }
        Err(Unchecked::Silent(why)) => why.to_string(),
        Err(Unchecked::Response(why)) => why.to_string(),
    };
    let why = format!("cannot check that all records of {name} have arrived, so try again: {why}");
    Err(Error::unavailable(why).not_committed())
}

/// The source or the target of a move.
struct Side<'a> {
    node: &'a Node,
    owner: Owner,
    copy: CopyStamp,
}

enum Unchecked {
    Silent(Silent),
    Response(Keep),
}

impl From<Keep> for Unchecked {
    fn from(why: Keep) -> Self {
        Self::Response(why)
    }
}

impl Party for Side<'_> {
    type Error = Unchecked;

    fn copy(&self) -> &CopyStamp {
        &self.copy
    }

    async fn ask(&self, question: Bytes) -> Result<Bytes, Unchecked> {
        owners::put_question(self.node, &self.owner, question, TIMEOUT)
            .await
            .map_err(Unchecked::Silent)
    }
}
