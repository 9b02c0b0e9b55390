//! Detects that the directory of an additional group is an older copy.

use crate::host_core::HostCore;
use holdfast_consensus::message::Message;
use holdfast_consensus::peer_records::{PeerRecord, StateAtOpen, acknowledged};
use holdfast_consensus::{HardState, LogId, Recovered};
use holdfast_log::home::group_dir;

/// The state that peer records are checked against: the directory's state when the group was
/// opened, and the highest entry that the member has acknowledged since.
#[derive(Copy, Clone)]
pub(crate) struct RollbackDetector {
    group: u64,
    at_open: StateAtOpen,
    highest_reported: LogId,
}

impl RollbackDetector {
    pub(crate) fn of(host: &HostCore, group: u64, recovered: &Recovered) -> Self {
        let mut at_open = StateAtOpen::of(recovered);
        // Peer records use the node's boot number, not the group's.
        at_open.boot = host.peers.me().boot;
        Self { group, at_open, highest_reported: LogId::default() }
    }

    /// Records a message that the member is sending.
    pub(crate) fn on_send(&mut self, message: &Message) {
        self.highest_reported =
            acknowledged(message).unwrap_or_default().max(self.highest_reported);
    }

    /// Returns the reason and the remedy if the records show that the member must be fenced.
    pub(crate) fn detect(&self, records: &[PeerRecord], now: (HardState, LogId)) -> Option<String> {
        let why = self.at_open.forgotten_since(records, now, self.highest_reported)?;
        Some(format!(
            "{why}. The folder `{}` is an older copy, or its disk has lost what it had synced. Stop the group on this \
             node, and put the folder back as it was last. If you do not have it, move the folder away: the member \
             then rejoins the group with an empty log",
            group_dir(self.group)
        ))
    }
}
