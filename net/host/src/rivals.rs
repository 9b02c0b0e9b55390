//! Looks for [rival clusters](holdfast_consensus::rivals), and words what the host finds.

use crate::clock;
use crate::error::HostError;
use crate::host_core::HostCore;
use holdfast_consensus::ClusterId;
use holdfast_consensus::fault::StopReason;
use holdfast_consensus::handshake::Hello;
pub use holdfast_consensus::rivals::Source;
use holdfast_consensus::rivals::{is_restored, is_sole_voter};
use holdfast_log::disk::tree::exists;
use holdfast_log::layout::{IMPORT, RESTORED, SOURCE};
use holdfast_log::{Disk, DiskFile, RealDisk, disk::atomic_file};
use std::io;
use std::time::Duration;

const BYTES_MAX: u64 = 64 << 10;

/// Marks a data directory as restored from this cluster and recovery epoch. The caller syncs the directory.
pub fn mark(disk: &RealDisk, cluster: ClusterId, epoch: u64) -> io::Result<()> {
    let file = disk.create_private(RESTORED)?;
    file.write_at(0, &serde_json::to_vec(&Source { cluster, epoch })?)?;
    file.sync()
}

/// Parses the file with this name, which [`mark`] has written.
pub(crate) fn parse_source(name: &str, text: &[u8]) -> io::Result<Source> {
    serde_json::from_slice(text).map_err(|why| {
        io::Error::other(format!(
            "`{name}` is corrupt ({why}). It names the cluster that this one was restored from. Check the disk, and try \
             again. If the file stays corrupt, make sure that no node of that cluster runs, and remove the file"
        ))
    })
}

/// The cluster that this directory was restored from, if any.
fn read_source(disk: &RealDisk) -> io::Result<Option<Source>> {
    let name = if exists(disk, RESTORED)? { RESTORED } else { SOURCE };
    atomic_file::read(disk, name, BYTES_MAX)?.map(|text| parse_source(name, &text)).transpose()
}

/// Rejects a corrupt record of the source before the start has written anything. An unfinished import may have left half
/// a record, and has its own rejection.
pub(crate) fn check_source(disk: &RealDisk) -> io::Result<()> {
    if exists(disk, IMPORT)? { Ok(()) } else { read_source(disk).map(drop) }
}

impl HostCore {
    /// Meets the listed nodes before the replica starts. Fails at the first start after a restore if
    /// one of them was restored too. Both listen before they dial, so at least one finds the other.
    pub(crate) async fn look_for_rivals(&self, disk: &RealDisk) -> Result<(), HostError> {
        let failed =
            |error: io::Error| HostError::Disk { dir: disk.root().display().to_string(), error };
        let is_first_start = exists(disk, RESTORED).map_err(failed)?;
        let me = self.peers.me();
        self.peers.rivals().source = read_source(disk).map_err(failed)?;
        if is_first_start || is_restored(&me) || is_sole_voter(&me) {
            self.peers.probe().await;
        }
        if !is_first_start {
            return Ok(());
        }
        if let Some(peer) = self.peers.rivals().other_restore(clock::now()) {
            return Err(HostError::Stopped(StopReason::NeedsOperator(format!(
                "{} was restored as a cluster of one member, but {peer} runs a different cluster, and both would \
                 accept writes; import or recover only one member. {}. If {peer} is unrelated, remove it from \
                 initial_members",
                me.name,
                self.rival_remedy()
            ).into())));
        }
        disk.rename(RESTORED, SOURCE).and_then(|()| disk.sync_dir("")).map_err(failed)
    }

    /// Looks for a descendant on the listed nodes, unless the member rejoins a cluster that is serving. A node that is
    /// unreachable delays the start by no more than a voter that is down.
    pub(crate) async fn look_for_descendants(&self) {
        let me = self.peers.me();
        let has_looked = is_restored(&me) || is_sole_voter(&me);
        if has_looked || self.peers.rivals().is_cluster_serving(&me) {
            return;
        }
        let within = Duration::from_millis(self.settings.timing.election_max_ms);
        if holdfast_env::timeout(within, self.peers.probe()).await.is_err() {
            tracing::debug!("some nodes of initial_members have not responded");
        }
    }

    /// The cluster whose state was restored or recovered on this member.
    #[must_use]
    pub fn source_cluster(&self) -> Option<ClusterId> {
        self.peers.rivals().source.map(|source| source.cluster)
    }

    /// The nodes that run another cluster under this one's names.
    #[must_use]
    pub fn rivals(&self) -> Vec<String> {
        self.peers.rivals().names(clock::now())
    }

    /// Describes the [rivals](Self::rivals), if there are any, or if this member still yields to one that has stopped.
    #[must_use]
    pub fn rival_alarm(&self) -> Option<String> {
        if let Some(why) = self.why_it_yields_to_a_descendant() {
            return Some(why);
        }
        let names = Some(self.rivals().join(", ")).filter(|it| !it.is_empty())?;
        let me = self.peers.me();
        let origin = if self.peers.rivals().is_newest(clock::now(), &me) {
            " This node's cluster is the one that was restored or recovered last."
        } else {
            ""
        };
        Some(format!(
            "a rival cluster runs on {names}.{origin} {}. If that cluster is unrelated, correct the peer addresses instead",
            self.rival_remedy()
        ))
    }

    /// Why this member must acknowledge nothing, if a rival cluster takes precedence.
    #[must_use]
    pub fn displacement(&self) -> Option<String> {
        let names = Some(Vec::from_iter(self.peers.displacing()).join(", "));
        let names = names.filter(|it| !it.is_empty())?;
        Some(self.why_it_yields_to_a_descendant().unwrap_or_else(|| {
            format!(
                "this member serves nothing, because {names} run another cluster that precedes its own. {}. A \
                 restored member resumes by itself once the other cluster has stopped; restart any other",
                self.rival_remedy()
            )
        }))
    }

    /// No member can tell a recovery from a drill, so this gives the steps for both. A drill may reuse a member's name.
    fn why_it_yields_to_a_descendant(&self) -> Option<String> {
        let me = self.peers.me();
        let describe = |node: &Hello| match node.http.as_str() {
            "" => node.name.clone(),
            api => format!("{} ({})", node.name, api.escape_debug()),
        };
        let nodes = Vec::from_iter(self.peers.rivals().preferred_descendants(&me).map(describe));
        (!nodes.is_empty()).then(|| {
            format!(
                "this member serves nothing, because a rival cluster was restored or recovered from its own, and has served \
                 clients on {}. If that cluster replaces this one, stop this node, {}, start it without bootstrapping, and \
                 join it there. If that cluster is only a drill, stop the drill, and then restart this node",
                nodes.join(", "),
                self.settings.front_end.set_aside()
            )
        })
    }

    fn rival_remedy(&self) -> String {
        let reset = self.settings.front_end.set_aside();
        format!(
            "Choose the cluster to keep. Stop each node of the other, {reset}, start it without bootstrapping, and join or replace it"
        )
    }
}
