//! Stops a second restored node from serving beside the first.
//!
//! `import` and `recover` each create a cluster of one member. If they are run on several nodes, each of those would
//! accept writes. So they leave a marker file, and at its first start a restored node connects to the other nodes in
//! `initial_members`. A node listens before it connects, so of two that can reach each other, at least one finds the
//! other and stops. Surviving members of the source cluster are no reason to stop.

use crate::node::{Node, NodeError};
use holdfast_consensus::fault::StopReason;
use holdfast_env as env;
use holdfast_fsm::header::Header;
use holdfast_host::restore::files::{RESTORED, Source, find_rival};
use holdfast_log::DiskFile;
use std::io;
use std::path::Path;

/// The marker file, in the data directory.
pub const FILE: &str = RESTORED;

/// Marks a data directory as restored from this state. The caller syncs the directory.
pub fn mark(dir: &Path, source: &Header) -> io::Result<()> {
    let source = Source { cluster: source.cluster, epoch: source.epoch };
    let file = env::open_disk(dir)?.create_private(FILE)?;
    file.write_at(0, &serde_json::to_vec(&source)?)?;
    file.sync()
}

/// Fails if this is the first start after a restore, and a listed peer runs a cluster of its own.
pub(super) async fn check(node: &Node) -> Result<(), NodeError> {
    let dir = &node.config.data_dir;
    let failed = |error| NodeError::Disk { dir: dir.display().to_string(), error };
    let disk = env::open_disk(dir).map_err(failed)?;
    if let Some(peer) = find_rival(&disk, node.peers()).await.map_err(failed)? {
        let me = &node.config.name;
        return Err(NodeError::Stopped(StopReason::NeedsOperator(format!(
            "{me} was restored as a cluster of one member, but {peer} in initial_members runs a different cluster, \
             and both would accept writes. Run `import` or `recover` on one node only. Start the other nodes with \
             empty data directories and add them with `holdfast cluster join`. If {peer} is unrelated, remove it \
             from initial_members"
        ))));
    }
    Ok(())
}
