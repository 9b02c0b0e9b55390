//! What this node remembers of the members of further groups, whether it runs those now or not.
//!
//! Group 0 cannot speak for them: it may have promised nothing since a copy was made in which another group lacks much.
//! The start of a testimony is that of the node here, since hellos name no other. A group that is opened twice in one
//! process has so one start, and what it said before the second opening is compared with what it holds by then.

use super::dial::{self, Way};
use super::groups::Place;
use super::remote::Peer;
use super::{Peers, Shared};
use holdfast_consensus::message::{Message, SendLane};
use holdfast_consensus::testimony::{PeerRecord, PeerRecords};
use holdfast_consensus::wire::Introduction;
use holdfast_consensus::{MemberId, Membership};
use holdfast_env as env;
use holdfast_env::timeout;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

#[derive(Default)]
struct Kept {
    witness: PeerRecords,
    /// Empty until the group has run in this process.
    members: Vec<MemberId>,
}

/// By the number of the group.
#[derive(Default)]
pub(super) struct InGroups(Mutex<BTreeMap<u64, Kept>>);

/// Those testimonies that are about this member of this group.
pub(super) fn about(
    (group, member): (u64, MemberId),
    told: &[(u64, PeerRecord)],
) -> impl Iterator<Item = PeerRecord> {
    told.iter().filter(move |(of, told)| (*of, told.of) == (group, member)).map(|(_, told)| *told)
}

impl InGroups {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Kept>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// As [`PeerRecords::heard`], in a group.
    pub(super) fn heard(&self, group: u64, me: MemberId, from: (MemberId, u64), message: &Message) {
        // Calls and their answers are most of what comes, and promise nothing.
        if !message.is_call() && !matches!(message, Message::ForwardReply { .. }) {
            self.lock().entry(group).or_default().witness.heard(me, from, message);
        }
    }

    /// Somebody remembers this. What is about a member on this node is kept as well: its group may be opened later.
    pub(super) fn learn(&self, told: &[(u64, PeerRecord)]) {
        let mut groups = self.lock();
        let mut count: usize = groups.values().map(|kept| kept.witness.all().count()).sum();
        for (group, told) in told {
            let kept = groups.get(group);
            let is_known = kept.is_some_and(|kept| kept.witness.all().any(|t| t.of == told.of));
            let is_wanted = match kept.filter(|kept| !kept.members.is_empty()) {
                Some(kept) => kept.members.contains(&told.of),
                None => is_known || count < Introduction::IN_GROUPS_MAX,
            };
            if is_wanted {
                count += usize::from(!is_known);
                groups.entry(*group).or_default().witness.learn(told);
            }
        }
    }

    /// Whoever is no member of the group any more has nothing to come back to.
    pub(super) fn follow(&self, group: u64, membership: &Membership) {
        let members = membership.members();
        // One that was not taken in yet knows no configuration.
        if !members.is_empty() {
            let mut groups = self.lock();
            let kept = groups.entry(group).or_default();
            kept.witness.keep_only(&members);
            kept.members = members;
        }
    }

    /// What is remembered of this member of this group.
    pub(super) fn of(&self, group: u64, member: MemberId) -> Option<PeerRecord> {
        self.lock().get(&group)?.witness.all().find(|told| told.of == member).copied()
    }

    /// As much as a hello takes. Groups that run here come first: the others may have been given up.
    pub(super) fn all(&self) -> Vec<(u64, PeerRecord)> {
        let groups = self.lock();
        let mut ranked: Vec<_> = groups.iter().collect();
        ranked.sort_by_key(|(_, kept)| kept.members.is_empty());
        let all = ranked.into_iter();
        let all = all.flat_map(|(group, kept)| kept.witness.all().map(move |told| (*group, *told)));
        all.take(Introduction::IN_GROUPS_MAX).collect()
    }
}

/// What a peer remembers now: the hellos on its connections may be older than anything that matters.
async fn ask(shared: Arc<Shared>, peer: Arc<Peer>) -> Vec<(u64, PeerRecord)> {
    loop {
        let next = peer.at().next();
        if let Some(address) = next {
            let way = Way { address: &address, at: None };
            // Why it is not reached is said by whoever dials it all the time.
            if let Ok((_, _, met)) = dial::open(&shared, &peer, way, SendLane::Urgent).await {
                // The peer has heard a hello now, which may replace what it remembered: it tells that only once.
                drop(shared.arrived(&met));
                return met.said.in_groups;
            }
        }
        env::sleep(shared.setup.pace.retry).await;
    }
}

impl Peers {
    /// What is remembered of a member on this node: here, and by every peer that answers in time.
    pub(crate) async fn ask_about(&self, place: Place, within: Duration) -> Vec<PeerRecord> {
        let Place { group, member, .. } = place;
        let mut asked = Vec::new();
        for peer in self.shared.peers().into_iter().filter(|peer| *peer.wanted.borrow()) {
            // The transport may adopt a connection that this attempt leaves unfinished.
            let _entered = self.shared.runtime.enter();
            asked.push(env::spawn(timeout(within, ask(Arc::clone(&self.shared), peer))));
        }
        // Who is away is heard when it comes.
        let answers: Vec<_> = env::join_all(asked).await.into_iter().flatten().flatten().collect();
        about((group, member), &answers).chain(self.shared.in_groups.of(group, member)).collect()
    }

    /// What this node remembers of the members of further groups.
    pub(crate) fn memories_in_groups(&self) -> Vec<(u64, PeerRecord)> {
        self.shared.in_groups.all()
    }

    /// Goes on with what was remembered of them in an earlier start.
    pub(crate) fn remember_in_groups(&self, told: &[(u64, PeerRecord)]) {
        self.shared.in_groups.learn(told);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(group: u64, member: u64) -> (u64, PeerRecord) {
        (group, PeerRecord { of: MemberId(member), ..PeerRecord::default() })
    }

    #[test]
    fn the_memory_is_bounded_and_groups_that_run_come_first() {
        let memory = InGroups::default();
        let many: Vec<_> = (1..1000).map(|member| told(1, member)).collect();
        memory.learn(&many);
        assert_eq!(memory.of(1, MemberId(999)), None);
        memory.follow(2, &Membership::of_voters([(MemberId(5), "n1".to_owned())]));
        memory.learn(&[told(2, 5), told(2, 6)]);
        let all = memory.all();
        assert_eq!((all.len(), all[0], all[1].0), (Introduction::IN_GROUPS_MAX, told(2, 5), 1));
        memory.follow(2, &Membership::default());
        assert!(memory.of(2, MemberId(5)).is_some(), "no configuration leaves nobody out");
        memory.follow(2, &Membership::of_voters([(MemberId(6), "n1".to_owned())]));
        assert_eq!(memory.of(2, MemberId(5)), None);
    }
}
