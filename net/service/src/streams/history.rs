//! Rejects a reader's position if it may come from before a restore.
//!
//! A restored stream uses the versions of its lost events again. A reader that resumed after such a version would skip
//! the new events up to it.

use super::calls::FIRST_GROUP;
use holdfast_node::error::{Error, Kind};
use holdfast_node::group::Group;
use holdfast_node::node::{Node, RealStore};
use holdfast_node::store::open_view;

/// Returns the current history of the streams, if `version` belongs to it. `given` is the history that the reader names.
pub(super) fn check(
    node: &Node,
    group: &Group<RealStore>,
    version: u64,
    given: Option<&str>,
) -> Result<String, Error> {
    let current = format!("{:016x}", node.history_id() ^ group.number());
    let why = match given {
        Some(given) if !given.trim().eq_ignore_ascii_case(&current) => {
            "the streams were recovered, imported or abandoned since that page was read, so its versions may now \
             name other events; read the stream again from the start"
                .to_owned()
        }
        // Nothing tells on which side of the restore a bare version was read.
        None if version > 0 && (was_abandoned(group) || was_restored(node)?) => format!(
            "this cluster was restored or its streams were abandoned, so version {version} may now name another event; read the stream again \
             from the start, and pass the `history` of the page with every version (`--history` on the command \
             line). The current history is {current}"
        ),
        _ => return Ok(current),
    };
    Err(Error::new(Kind::Gone, "history_changed", why).with("history", current))
}

/// Only `restore`, `import` and `recover` raise the state epoch.
fn was_restored(node: &Node) -> Result<bool, Error> {
    Ok(open_view(node, true)?.held()?.state_epoch > 0)
}

/// Each `stream abandon` moves the streams to a group with a higher number.
fn was_abandoned(group: &Group<RealStore>) -> bool {
    group.number() > FIRST_GROUP
}
