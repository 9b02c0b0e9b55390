//! Peer records for the members of additional groups, including groups that are not running here.
//!
//! Group 0's records cannot detect a rollback of another group: group 0 may have been idle since
//! the directory was copied, while the other group advanced. These records use the node's boot
//! number, because hellos carry no other. A group that is opened twice in one process therefore
//! keeps its boot number, and its earlier messages are compared with its state at the second
//! opening.

use super::groups::LocalMember;
use super::open::{DialTarget, Opener};
use super::remote::Peer;
use super::{Peers, Shared};
use holdfast_consensus::duty::rollback::VoteFloor;
use holdfast_consensus::message::{Message, SendLane};
use holdfast_consensus::peer_records::{PeerRecord, PeerRecords};
use holdfast_consensus::wire::Introduction;
use holdfast_consensus::{MemberId, Membership};
use holdfast_env as env;
use holdfast_env::timeout;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

#[derive(Default)]
struct GroupEntry {
    records: PeerRecords,
    /// Empty until the group has run in this process.
    members: Vec<MemberId>,
    /// The durable term and log of the local member, while its directory is open.
    log: Option<VoteFloor>,
    /// That log is fenced or a copy. Group 0 has an entry for this alone.
    is_doubtful: bool,
}

/// Peer records by group number.
#[derive(Default)]
pub(super) struct GroupRecords(Mutex<BTreeMap<u64, GroupEntry>>);

/// Selects the records about one member of one group.
pub(super) fn records_about(
    (group, member): (u64, MemberId),
    reported: &[(u64, PeerRecord)],
) -> impl Iterator<Item = PeerRecord> {
    reported
        .iter()
        .filter(move |(of, reported)| (*of, reported.of) == (group, member))
        .map(|(_, reported)| *reported)
}

impl GroupRecords {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, GroupEntry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Like [`PeerRecords::heard`], within a group.
    pub(super) fn heard(&self, group: u64, me: MemberId, from: (MemberId, u64), message: &Message) {
        // Client calls and their replies are most of the traffic, and imply no durable state.
        if !message.is_call() && !matches!(message, Message::ForwardReply { .. }) {
            self.lock().entry(group).or_default().records.heard(me, from, message);
        }
    }

    /// Merges records from a peer or from disk. Records about local members are kept too, because
    /// their group may be opened later.
    pub(super) fn learn(&self, reported: &[(u64, PeerRecord)]) {
        let mut groups = self.lock();
        let mut count: usize = groups.values().map(|entry| entry.records.all().count()).sum();
        for (group, reported) in reported {
            let entry = groups.get(group);
            let is_known =
                entry.is_some_and(|entry| entry.records.all().any(|t| t.of == reported.of));
            let is_wanted = match entry.filter(|entry| !entry.members.is_empty()) {
                Some(entry) => entry.members.contains(&reported.of),
                None => is_known || count < Introduction::IN_GROUPS_MAX,
            };
            if is_wanted {
                count += usize::from(!is_known);
                groups.entry(*group).or_default().records.learn(reported);
            }
        }
    }

    /// Drops the records of removed members, which cannot rejoin.
    pub(super) fn follow(&self, group: u64, membership: &Membership) {
        let members = membership.members();
        // A replica that has not been added yet has no configuration.
        if !members.is_empty() {
            let mut groups = self.lock();
            let entry = groups.entry(group).or_default();
            entry.records.keep_only(&members);
            entry.members = members;
        }
    }

    /// The logs of the groups that are open here.
    pub(super) fn logs(&self) -> Vec<(u64, VoteFloor)> {
        self.lock().iter().filter_map(|(group, entry)| Some((*group, entry.log?))).collect()
    }

    /// The groups in which the local member is no witness.
    pub(super) fn doubtful(&self) -> Vec<u64> {
        self.lock().iter().filter(|(_, entry)| entry.is_doubtful).map(|(group, _)| *group).collect()
    }

    /// Returns the record about one member of one group.
    pub(super) fn of(&self, group: u64, member: MemberId) -> Option<PeerRecord> {
        self.lock().get(&group)?.records.all().find(|record| record.of == member).copied()
    }

    /// Returns as many records as fit in a hello. Groups that run here come first, because the
    /// others may have been abandoned.
    pub(super) fn all(&self) -> Vec<(u64, PeerRecord)> {
        let groups = self.lock();
        let mut ranked: Vec<_> = groups.iter().collect();
        ranked.sort_by_key(|(_, entry)| entry.members.is_empty());
        let all = ranked.into_iter();
        let all =
            all.flat_map(|(group, entry)| entry.records.all().map(move |record| (*group, *record)));
        all.take(Introduction::IN_GROUPS_MAX).collect()
    }
}

/// Fetches a peer's current introduction with a new handshake. The hellos of its open connections may be
/// too old.
async fn fetch(shared: Arc<Shared>, peer: Arc<Peer>) -> (String, Introduction) {
    let mut opener = Opener::new(&shared, &peer, SendLane::Urgent);
    loop {
        let next = peer.addresses().next();
        if let Some(address) = next {
            let target = DialTarget { address: &address, at: None };
            // The dial loop already logs connection errors.
            if let Ok((_, _, handshake)) = opener.open(target).await {
                // Our hello may have replaced the peer's records about us, so it sends them only
                // once. Process them now.
                drop(shared.on_connect(&handshake));
                return (handshake.peer.name, handshake.introduction);
            }
        }
        env::sleep(shared.setup.pace.retry).await;
    }
}

/// A handshake in progress, which yields the peer's name and introduction.
type Handshake = env::Task<Result<(String, Introduction), env::Elapsed>>;

impl Peers {
    /// Starts a new handshake with every peer, and gives up after this time. Each one delivers a hello.
    pub(crate) fn repeat_handshakes(&self, within: Duration) -> Vec<Handshake> {
        // The transport may adopt a connection that an attempt leaves unfinished.
        let _entered = self.shared.runtime.enter();
        let wanted = self.shared.peers().into_iter().filter(|peer| *peer.wanted.borrow());
        let attempt = |peer| timeout(within, fetch(Arc::clone(&self.shared), peer));
        wanted.map(attempt).map(env::spawn).collect()
    }

    /// The current introductions of the peers that respond in time, by name.
    pub(crate) async fn introductions(&self, within: Duration) -> Vec<(String, Introduction)> {
        env::join_all(self.repeat_handshakes(within)).await.into_iter().flatten().collect()
    }

    /// The records about a local member, from this node and from these peers. A peer that is down delivers its records when
    /// it reconnects.
    pub(crate) fn records_about(
        &self,
        local: LocalMember,
        introductions: &[(String, Introduction)],
    ) -> Vec<PeerRecord> {
        let LocalMember { group, member, .. } = local;
        let of_peers =
            introductions.iter().flat_map(|(_, it)| records_about((group, member), &it.in_groups));
        of_peers.chain(self.shared.in_groups.of(group, member)).collect()
    }

    /// Sets whether later hellos say that the local log of a group is fenced or a copy.
    pub(crate) fn present_doubt(&self, group: u64, is_doubtful: bool) {
        self.shared.in_groups.lock().entry(group).or_default().is_doubtful = is_doubtful;
    }

    /// Sets what later hellos say about the log of an additional group.
    pub(crate) fn present_group_log(&self, group: u64, log: Option<VoteFloor>) {
        self.shared.in_groups.lock().entry(group).or_default().log = log;
    }

    /// Returns this node's peer records for additional groups.
    pub(crate) fn group_records(&self) -> Vec<(u64, PeerRecord)> {
        self.shared.in_groups.all()
    }

    /// Restores the additional groups' peer records that an earlier run saved.
    pub(crate) fn restore_group_records(&self, reported: &[(u64, PeerRecord)]) {
        self.shared.in_groups.learn(reported);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(group: u64, member: u64) -> (u64, PeerRecord) {
        (group, PeerRecord { of: MemberId(member), ..PeerRecord::default() })
    }

    #[test]
    fn records_are_bounded_and_prefer_running_groups() {
        let memory = GroupRecords::default();
        let many: Vec<_> = (1..1000).map(|member| record(1, member)).collect();
        memory.learn(&many);
        assert_eq!(memory.of(1, MemberId(999)), None);
        memory.follow(2, &Membership::of_voters([(MemberId(5), "n1".to_owned())]));
        memory.learn(&[record(2, 5), record(2, 6)]);
        let all = memory.all();
        assert_eq!((all.len(), all[0], all[1].0), (Introduction::IN_GROUPS_MAX, record(2, 5), 1));
        memory.follow(2, &Membership::default());
        assert!(memory.of(2, MemberId(5)).is_some(), "an empty configuration drops no record");
        memory.follow(2, &Membership::of_voters([(MemberId(6), "n1".to_owned())]));
        assert_eq!(memory.of(2, MemberId(5)), None);
    }
}
