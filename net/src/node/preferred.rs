//! Leadership goes to the members that the [rules](super::rules) prefer.
//!
//! Only by a hand-over, never in an election: whoever can lead does so at once, and gives way later.

use super::{Node, ReplicaStatus};
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::replica::PeerStatus;
use holdfast_consensus::{Index, MemberId, Membership, Micros};
use std::time::{Duration, Instant};

/// Looks in a row at which a member must have kept up. One that starts again and again is not worth an election.
const STEADY: u32 = 3;
/// Who has not answered for this long does not keep up.
const SILENT: Micros = 1_000_000;
/// The pause between two hand-overs doubles up to this. A member with a slow disk gives leadership back
/// each time.
const PAUSE: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(600));
/// How long a hand-over is waited for.
const WITHIN: Duration = Duration::from_secs(5);

/// Who is to lead, as of the last look at the rules.
#[derive(Clone, Debug, Default)]
pub(super) struct Preferred {
    names: Vec<String>,
    /// What was committed then.
    commit: Index,
}

impl Preferred {
    /// The preferred voters that hold what was committed at the last look and have answered within `lately`, the
    /// most preferred first.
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

/// What this node has seen of preferred members.
#[derive(Debug, Default)]
pub(super) struct Preference {
    /// What was committed at the last look.
    commit: Index,
    /// Who had no space when its turn came. It has another when all others have had theirs.
    full: Vec<MemberId>,
    /// Who has kept up, at how many looks.
    steady: Option<(MemberId, u32)>,
    /// The last hand-over, and the pause behind it.
    tried: Option<(Instant, Duration)>,
}

impl Preference {
    /// Hands leadership over, if this node leads and one of these names should.
    pub(super) async fn follow(&mut self, node: &Node, names: &[String], replica: &ReplicaStatus) {
        let fit = self.fittest(names, replica.member, &replica.membership, &replica.peers);
        if fit.is_none() {
            self.full.clear();
        }
        self.commit = replica.commit;
        node.state.set_preferred(Preferred { names: names.to_vec(), commit: replica.commit });
        // A leader without space would not be refused an heir without space, and finds one with some by itself.
        let fit = fit.filter(|_| replica.no_space.is_none());
        let Some(to) = self.due(fit, Instant::now()) else { return };
        let name = replica.membership.name_of(to);
        match node.transfer(to, WITHIN).await {
            Outcome::NotCommitted(Refusal::DiskFull) => {
                tracing::warn!("{name} is preferred as leader, and is low on disk space");
                self.full.push(to);
            }
            Outcome::NotCommitted(why) | Outcome::Unknown(why) => {
                tracing::warn!("the leadership transfer to {name} failed, will retry: {why}");
            }
            _ => {
                tracing::info!("handed leadership to {name}, which the rules of the cluster prefer")
            }
        }
    }

    /// The first preferred voter that keeps up, unless this member is preferred itself. Only a leader has peers.
    fn fittest(
        &self,
        names: &[String],
        me: MemberId,
        members: &Membership,
        peers: &[PeerStatus],
    ) -> Option<MemberId> {
        if names.contains(&members.name_of(me)) || !members.outgoing.is_empty() {
            return None;
        }
        let preferred = Preferred { names: names.to_vec(), commit: self.commit };
        let mut fit = preferred.keeping_up(members, peers, SILENT).into_iter();
        fit.find(|member| !self.full.contains(member))
    }

    /// Whom to hand over to now, after a look that found this one fit.
    fn due(&mut self, fit: Option<MemberId>, now: Instant) -> Option<MemberId> {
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
        let preference = Preference { commit: Index(9), ..Preference::default() };
        let fit = |names: &[&str], (index, silent)| {
            let peer = |n, index, silent| PeerStatus {
                member: MemberId(n),
                match_index: Index(index),
                silent,
                state: "replicate",
            };
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            let peers = [peer(2, 9, Some(0)), peer(3, index, silent)];
            preference.fittest(&names, MemberId(1), &members, &peers).map(|member| member.0)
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
        let (mut preference, begun) = (Preference::default(), Instant::now());
        let due =
            |s: &u64| preference.due(Some(MemberId(2)), begun + Duration::from_secs(*s)).is_some();
        let at: Vec<u64> = (0..2000).filter(due).collect();
        assert_eq!(at, [2, 7, 17, 37, 77, 157, 317, 637, 1237, 1837]);
    }
}
