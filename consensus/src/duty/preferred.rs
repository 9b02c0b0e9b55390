//! Moves leadership to preferred members.
//!
//! Preference never affects an election. Any voter may win it, and transfers leadership later.

use crate::fault::Refusal;
use crate::message::Outcome;
use crate::replica::{PeerStatus, ReplicaStatus};
use crate::{Index, MemberId, Membership, Micros};

/// The consecutive steps at which a member must have kept up. A member in a restart loop is not worth an election.
const STEADY: u32 = 3;
/// A member that has been silent for this long does not keep up.
const SILENT: Micros = 1_000_000;
/// The first and the longest pause between two transfers. The pause doubles, because a member with a slow disk gives
/// leadership back each time.
const PAUSE: (Micros, Micros) = (5_000_000, 600_000_000);

/// The preferred members as of the last step.
#[derive(Clone, Debug, Default)]
pub struct Preferred {
    names: Vec<String>,
    /// The commit index at that step.
    commit: Index,
}

impl Preferred {
    /// The preferred voters that have that commit index and responded within `lately`, the most preferred first.
    pub(super) fn keeping_up(
        &self,
        members: &Membership,
        peers: &[PeerStatus],
        lately: Micros,
    ) -> Vec<MemberId> {
        let keeps_up = |peer: &&PeerStatus| {
            members.voters.contains(&peer.member)
                && peer.match_index >= self.commit
                && peer.silent.is_some_and(|silent| silent < lately)
        };
        let fit = || peers.iter().filter(keeps_up).map(|peer| peer.member);
        let bearer = |name: &String| fit().find(|member| members.name_of(*member) == *name);
        self.names.iter().filter_map(bearer).collect()
    }
}

/// Decides when a leader transfers leadership to a preferred member.
#[derive(Debug, Default)]
pub struct Preference {
    preferred: Preferred,
    /// Members whose disk was full at their turn. They get another turn after all others have had theirs.
    full: Vec<MemberId>,
    /// The candidate, and for how many steps it has kept up.
    steady: Option<(MemberId, u32)>,
    /// The time of the last transfer, and the pause after it.
    tried: Option<(Micros, Micros)>,
}

impl Preference {
    /// Returns the member to transfer leadership to, if any. Call it about once a second, with the names in order of
    /// preference.
    pub fn step(
        &mut self,
        now: Micros,
        names: &[String],
        replica: &ReplicaStatus,
    ) -> Option<MemberId> {
        self.preferred.names = names.to_vec();
        let fit =
            self.fittest(&self.preferred, replica.member, &replica.membership, &replica.peers);
        if fit.is_none() {
            self.full.clear();
        }
        self.preferred.commit = replica.commit;
        // A leader with a full disk chooses a target with free space by itself.
        self.due(fit.filter(|_| replica.no_space.is_none()), now)
    }

    /// Takes the outcome of the transfer.
    pub fn completed(&mut self, to: MemberId, outcome: &Outcome) {
        if *outcome == Outcome::NotCommitted(Refusal::DiskFull) {
            self.full.push(to);
        }
    }

    /// The preferred members, for a [handover](super::handover).
    #[must_use]
    pub const fn preferred(&self) -> &Preferred {
        &self.preferred
    }

    /// The first preferred voter that keeps up, unless this member is preferred itself. Only a leader has peers.
    fn fittest(
        &self,
        preferred: &Preferred,
        me: MemberId,
        members: &Membership,
        peers: &[PeerStatus],
    ) -> Option<MemberId> {
        if preferred.names.contains(&members.name_of(me)) || !members.outgoing.is_empty() {
            return None;
        }
        let mut fit = preferred.keeping_up(members, peers, SILENT).into_iter();
        fit.find(|member| !self.full.contains(member))
    }

    /// Returns the candidate once it has been steady and the pause is over.
    fn due(&mut self, fit: Option<MemberId>, now: Micros) -> Option<MemberId> {
        let before = self.steady.filter(|(member, _)| Some(*member) == fit);
        self.steady = fit.map(|member| (member, before.map_or(1, |(_, looks)| looks + 1)));
        let (member, _) = self.steady.filter(|(_, looks)| *looks >= STEADY)?;
        let pause = match self.tried {
            Some((at, pause)) if now < at + pause => return None,
            Some((at, pause)) if now < at + 2 * PAUSE.1 => (2 * pause).min(PAUSE.1),
            _ => PAUSE.0,
        };
        (self.steady, self.tried) = (None, Some((now, pause)));
        Some(member)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_voter_that_keeps_up_is_preferred_and_never_to_another_such() {
        let members = Membership::of_voters([1, 2, 3].map(|n| (MemberId(n), format!("n{n}"))));
        let preference = Preference::default();
        let fit = |names: &[&str], (index, silent)| {
            let peer = |n, index, silent| PeerStatus {
                member: MemberId(n),
                match_index: Index(index),
                silent,
                state: "replicate",
            };
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            let peers = [peer(2, 9, Some(0)), peer(3, index, silent)];
            preference
                .fittest(&Preferred { names, commit: Index(9) }, MemberId(1), &members, &peers)
                .map(|member| member.0)
        };
        assert_eq!(fit(&["n3", "n2"], (9, Some(0))), Some(3));
        for unfit in [(8, Some(0)), (9, Some(SILENT)), (9, None)] {
            assert_eq!(fit(&["n3", "n2"], unfit), Some(2));
        }
        for names in [&["n3", "n1"][..], &["n9"], &[]] {
            assert_eq!(fit(names, (9, Some(0))), None);
        }
    }

    #[test]
    fn who_gives_leadership_back_gets_it_more_and_more_rarely() {
        let mut preference = Preference::default();
        let due = |s: &u64| preference.due(Some(MemberId(2)), s * 1_000_000).is_some();
        let at: Vec<u64> = (0..2000).filter(due).collect();
        assert_eq!(at, [2, 7, 17, 37, 77, 157, 317, 637, 1237, 1837]);
    }
}
