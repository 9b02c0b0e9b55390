//! Looks for [rival clusters](holdfast_consensus::rivals), and words what the host finds.

use crate::clock;
use crate::error::HostError;
use crate::host_core::HostCore;
use holdfast_consensus::ClusterId;
use holdfast_consensus::fault::StopReason;
pub use holdfast_consensus::rivals::Source;
use holdfast_consensus::rivals::{is_restored, is_sole_voter};
use holdfast_log::layout::{RESTORED, SOURCE};
use holdfast_log::{Disk, DiskFile, RealDisk, disk::atomic_file};
use std::io;

const BYTES_MAX: u64 = 64 << 10;

/// Marks a data directory as restored from this cluster and recovery epoch. The caller syncs the directory.
pub fn mark(disk: &RealDisk, cluster: ClusterId, epoch: u64) -> io::Result<()> {
    let file = disk.create_private(RESTORED)?;
    file.write_at(0, &serde_json::to_vec(&Source { cluster, epoch })?)?;
    file.sync()
}

impl HostCore {
    /// Meets the listed nodes before the replica starts. Fails at the first start after a restore if
    /// one of them was restored too. Both listen before they dial, so at least one finds the other.
    pub(crate) async fn look_for_rivals(&self, disk: &RealDisk) -> Result<(), HostError> {
        let failed =
            |error: io::Error| HostError::Disk { dir: disk.root().display().to_string(), error };
        let read = |name| atomic_file::read(disk, name, BYTES_MAX).map_err(failed);
        let (marker, me) = (read(RESTORED)?, self.peers.me());
        self.peers.rivals().is_lineage_unknown = self.settings.is_lineage_unknown;
        if let Some(text) = marker.as_ref().or(read(SOURCE)?.as_ref()) {
            match serde_json::from_slice(text) {
                Ok(source) => self.peers.rivals().source = Some(source),
                Err(why) => tracing::warn!("the record of the restore's source is corrupt: {why}"),
            }
        }
        if marker.is_some() || is_restored(&me) || is_sole_voter(&me) {
            self.peers.probe().await;
        }
        if marker.is_none() {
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

    /// Describes the [rivals](Self::rivals), if there are any.
    #[must_use]
    pub fn rival_alarm(&self) -> Option<String> {
        let names = Some(self.rivals().join(", ")).filter(|it| !it.is_empty())?;
        Some(format!(
            "a rival cluster runs on {names}. {}. If that cluster is unrelated, correct the peer addresses instead",
            self.rival_remedy()
        ))
    }

    /// Why this member must acknowledge nothing, if a rival cluster takes precedence.
    #[must_use]
    pub fn displacement(&self) -> Option<String> {
        let names = Vec::from_iter(self.peers.displacing()).join(", ");
        (!names.is_empty()).then(|| {
            format!(
                "this member serves nothing, because {names} run another cluster that precedes its own. {}. A \
                 restored member resumes by itself once the other cluster has stopped; restart any other",
                self.rival_remedy()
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
