//! Expects the members from before a restore or a recovery, until each has joined or an operator withdraws it.

use super::goals;
use crate::error::Error;
use crate::node::Node;
use crate::restore::former as file;
use crate::store::{Reader, newest_view, open_view, reading};
use holdfast_controller::records::FormerMembers;
use holdfast_env as env;
use holdfast_log::layout::FORMER_MEMBERS;
use std::collections::BTreeSet;

/// The former members that have not joined, as far as this replica knows.
pub async fn expected(node: &Node) -> Result<BTreeSet<String>, Error> {
    if !was_restored(node)? {
        return Ok(BTreeSet::new());
    }
    // A name leaves the file only after the record has it, so the file is read first.
    let own = read_file(node).await?;
    expected_with(&open_view(node, true)?, &own).await
}

/// Why a census lacks the directories of an [`expected`] node.
pub(super) const REASON: &str =
    "it was a member before the restore or recovery, and has not joined again";

/// Stops expecting these nodes. Returns true if any of them was expected. It writes nothing otherwise.
pub async fn withdraw(node: &Node, names: &BTreeSet<String>) -> Result<bool, Error> {
    if names.is_empty() || !was_restored(node)? {
        return Ok(false);
    }
    let own = read_file(node).await?;
    let view = newest_view(node, None).await?;
    if expected_with(&view, &own).await?.is_disjoint(names) {
        return Ok(false);
    }
    change(node, &view, &own, names).await.map(|()| true)
}

/// Adds the names from this node's file to the record.
pub(crate) async fn record(node: &Node, own: &BTreeSet<String>) -> Result<(), Error> {
    let view = newest_view(node, None).await?;
    change(node, &view, own, &BTreeSet::new()).await
}

/// The nodes that are expected once the names in `own` are recorded.
pub(crate) async fn expected_with(
    view: &Reader,
    own: &BTreeSet<String>,
) -> Result<BTreeSet<String>, Error> {
    let mut former = read_record(view).await?;
    let header = view.held()?;
    former.expect(own, &header.membership, header.state_epoch);
    former.settle_members(&header.membership, header.state_epoch);
    Ok(former.expected)
}

async fn change(
    node: &Node,
    view: &Reader,
    own: &BTreeSet<String>,
    withdrawn: &BTreeSet<String>,
) -> Result<(), Error> {
    let header = view.held()?;
    let change = |former: &mut FormerMembers| {
        former.expect(own, &header.membership, header.state_epoch);
        withdrawn.iter().for_each(|name| former.settle(name, header.state_epoch));
    };
    goals::update(node, FormerMembers::KEY, FormerMembers::parse, change).await
}

fn was_restored(node: &Node) -> Result<bool, Error> {
    Ok(open_view(node, true)?.held()?.state_epoch != 0)
}

async fn read_record(view: &Reader) -> Result<FormerMembers, Error> {
    let row = reading(view, |view| view.kv_get(FormerMembers::KEY.as_bytes())).await??.value;
    FormerMembers::parse(row.map(|row| row.value).as_deref())
        .map_err(|why| Error::conflict(why.to_string()))
}

/// The names that this node may not have recorded yet.
async fn read_file(node: &Node) -> Result<BTreeSet<String>, Error> {
    let dir = node.config.data_dir.clone();
    let read = env::blocking(move || file::read(&env::open_disk(&dir)?)).await;
    read.map_err(|_| Error::unavailable("the node is stopping"))?.map_err(|why| {
        Error::unavailable(format!(
            "{} cannot read {FORMER_MEMBERS}: {why}. If that file is corrupt, remove it once every node that may have \
             records has joined",
            node.config.name
        ))
    })
}
