//! Membership requests. A request describes the target configuration. It is idempotent, so it can be retried on any
//! leader.

use super::{KnownPeer, Leader};
use crate::capabilities::Capabilities;
use crate::change::Change;
use crate::replica::PeerStatus;
use crate::{ClusterId, Index, MemberId, Membership, Micros};
use std::collections::BTreeMap;
use thiserror::Error;

/// A membership request. A member can be given by name or by id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipRequest {
    /// Add the empty node with this name.
    Join {
        /// Its configured name.
        name: String,
        /// Whether it becomes a voter once it has caught up.
        votes: bool,
    },
    /// Promote a learner to voter.
    Promote {
        /// Its name.
        name: String,
    },
    /// Remove a member, running or not.
    Leave {
        /// Its name.
        name: String,
        /// The member is permanently lost. The request is rejected if it responds.
        lost: bool,
    },
    /// Replace a permanently lost member with an empty node.
    Replace {
        /// Name of the member.
        name: String,
        /// Name of the empty node, the same in most cases.
        by: String,
    },
}

/// Why a membership request cannot be fulfilled now.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Unfulfilled {
    /// No member has the name.
    #[error("{name} is not a member; the members are {members}")]
    NoMember {
        /// The name.
        name: String,
        /// The names of all members.
        members: String,
    },
    /// No empty node with the name is connected.
    #[error(
        "no empty node named {name} is connected: start it with an empty data_dir and with a member in its initial_members"
    )]
    NobodyWaits {
        /// The name.
        name: String,
    },
    /// Two nodes wait under one name.
    #[error("two empty nodes are named {name} ({first} and {second}): stop one of them")]
    Ambiguous {
        /// The name.
        name: String,
        /// One of them.
        first: MemberId,
        /// The other.
        second: MemberId,
    },
    /// A replacement is half done, and the name does not say which of the two is meant, or both would vote.
    #[error(
        "two members are called {name}, {bearers}: `holdfast cluster replace {name}` ends that, and so does \
         `holdfast cluster leave` with the id of one"
    )]
    Namesakes {
        /// The name.
        name: String,
        /// Role and id of each.
        bearers: String,
    },
    /// The member is fenced or stuck, but still connected. Members are dialled by name.
    #[error(
        "{name} still runs, at {http}, and the node that is to take its name cannot be reached beside it: stop it first"
    )]
    StillRuns {
        /// Its name.
        name: String,
        /// The address of its API.
        http: String,
    },
    /// The node would stop at an entry that the cluster has used.
    #[error(
        "{name} runs build {build}, which does not know entries of type {kind}, and this cluster has used them: install \
         a newer build there"
    )]
    TooOld {
        /// The name.
        name: String,
        /// Its build.
        build: String,
        /// The newest entry type that was used.
        kind: u16,
    },
    /// A member already has the name.
    #[error(
        "{name} is already a member, but the node with that name has an empty data directory: put the \
         directory back, or run `holdfast cluster replace {name}` if it is lost"
    )]
    NameTaken {
        /// The name.
        name: String,
    },
    /// The member that was declared lost responds.
    #[error("{name} is there: stop it first, or run `holdfast cluster leave {name}`")]
    Alive {
        /// Its name.
        name: String,
    },
    /// The member responded recently.
    #[error(
        "cannot treat {name} as lost yet: it responded recently; waiting to confirm that it is down"
    )]
    Unsure {
        /// Its name.
        name: String,
    },
    /// The replacement is already a voter.
    #[error("{by} is already a voter, so it cannot replace {name}")]
    HasPlace {
        /// The member that is lost.
        name: String,
        /// The other one.
        by: String,
    },
    /// The last voter cannot go.
    #[error("{name} is the only voter and cannot be removed")]
    LastVoter {
        /// Its name.
        name: String,
    },
}

impl Unfulfilled {
    /// True if the condition is temporary: a node has yet to start or stop.
    #[must_use]
    pub fn may_pass(&self) -> bool {
        matches!(self, Self::NobodyWaits { .. } | Self::Unsure { .. } | Self::StillRuns { .. })
    }
}

/// What a leader knows about its peers.
pub(super) struct Known {
    pub(super) me: MemberId,
    pub(super) cluster: ClusterId,
    pub(super) met: BTreeMap<MemberId, KnownPeer>,
    /// Members that responded recently.
    pub(super) answering: Vec<MemberId>,
    /// Members that are certainly up: they responded after the request was made.
    pub(super) heard: Vec<MemberId>,
    /// The newest entry type that the cluster has used.
    pub(super) used_type: u16,
    /// The member that an earlier step of this request started to remove. Its name may belong to another member by now.
    pub(super) goes: Option<MemberId>,
}

impl Known {
    /// A follower that has been silent for `patience` counts as down. A leader knows nothing about the time before its
    /// election. `age` is the age of the request.
    pub(super) fn of(leader: &Leader<'_>, patience: Micros, age: Micros) -> Self {
        let who = |is_up: &dyn Fn(&PeerStatus) -> bool| {
            leader.status.peers.iter().filter(|peer| is_up(peer)).map(|peer| peer.member).collect()
        };
        Self {
            me: leader.status.member,
            cluster: leader.cluster,
            met: leader.peers.clone(),
            answering: who(&|peer| peer.silent.unwrap_or(leader.led_for) <= patience),
            heard: who(&|peer| is_there(peer.silent, age, patience)),
            used_type: 0,
            goes: None,
        }
    }

    /// The members that the request may be referring to.
    fn going(&self, word: &str, from: &Membership) -> Vec<MemberId> {
        self.goes.map_or_else(|| meant(word, from), |member| vec![member])
    }

    /// The empty node of this name that is waiting to be added.
    fn waiting(&self, name: &str, from: &Membership) -> Result<MemberId, Unfulfilled> {
        let is_free = |(member, met): &(&MemberId, &KnownPeer)| {
            let hello = &met.hello;
            let is_empty = hello.cluster == ClusterId::default()
                // One that was about to be taken in when the leader changed.
                || hello.cluster == self.cluster && !hello.membership.is_voter(**member);
            hello.name == name
                && met.connections > 0
                && is_empty
                && !from.names.contains_key(member)
        };
        let mut waiting = self.met.iter().filter(is_free);
        let name = name.to_owned();
        match (waiting.next(), waiting.next()) {
            (Some((_, met)), None) if met.hello.newest_type < self.used_type => {
                let (build, kind) = (met.hello.build.clone(), self.used_type);
                Err(Unfulfilled::TooOld { name, build, kind })
            }
            (Some((only, _)), None) => Ok(*only),
            (Some((first, _)), Some((second, _))) => {
                Err(Unfulfilled::Ambiguous { name, first: *first, second: *second })
            }
            (None, _) => Err(Unfulfilled::NobodyWaits { name }),
        }
    }

    fn answers(&self, member: MemberId) -> bool {
        member == self.me || self.answering.contains(&member)
    }

    /// Fails unless the member is certainly lost. A member that responds after the request was made is up.
    fn is_lost(&self, member: MemberId, name: &str) -> Result<(), Unfulfilled> {
        let name = name.to_owned();
        if member == self.me || self.heard.contains(&member) {
            Err(Unfulfilled::Alive { name })
        } else if self.answers(member) {
            Err(Unfulfilled::Unsure { name })
        } else {
            Ok(())
        }
    }

    /// What each member of either configuration understands. A member that is away and was not met since this
    /// process began follows changes if the cluster has made one before: from then on no older build can
    /// be a member. And whoever leaves as lost follows nothing any more.
    pub(super) fn change(
        &self,
        from: (Index, &Membership),
        to: Membership,
        goal: &Membership,
    ) -> Change {
        const FIRST: Index = Index(1);
        let members = [from.1.members(), to.members()].concat();
        let understands = |member: MemberId| {
            let leaves = !goal.names.contains_key(&member) && !self.answers(member);
            match self.met.get(&member) {
                _ if leaves => Some(Capabilities::THIS_BUILD),
                Some(met) => Some(met.understands),
                None => (from.0 > FIRST).then_some(Capabilities::THIS_BUILD),
            }
        };
        let understands = members.into_iter().filter_map(|m| Some((m, understands(m)?))).collect();
        Change { to, understands }
    }
}

/// True if a member responded so long after the request that it must be up. Messages of a dead process can still
/// arrive for a while, because the kernel retransmits them.
fn is_there(silent: Option<Micros>, age: Micros, patience: Micros) -> bool {
    silent.is_some_and(|silent| silent.saturating_add(patience) <= age)
}

fn bearers(name: &str, from: &Membership) -> Vec<MemberId> {
    from.names.iter().filter(|(_, n)| *n == name).map(|(member, _)| *member).collect()
}

/// The members that bear this name, or else the one that has this id.
fn meant(word: &str, from: &Membership) -> Vec<MemberId> {
    match bearers(word, from) {
        none if none.is_empty() => {
            from.names.keys().copied().filter(|member| member.to_string() == word).collect()
        }
        some => some,
    }
}

/// True if this is how a member id is written.
fn is_id(word: &str) -> bool {
    u64::from_str_radix(word, 16).is_ok_and(|id| MemberId(id).to_string() == word)
}

/// Finds a member by name or id. If two members share the name, this returns the voter, which the other one replaces.
///
/// # Errors
/// [`Unfulfilled::NoMember`].
pub fn resolve(word: &str, from: &Membership) -> Result<MemberId, Unfulfilled> {
    senior_of(&meant(word, from), from).ok_or_else(|| {
        let mut names: Vec<_> = from.names.values().map(String::as_str).collect();
        names.sort_unstable();
        let members = names.join(", ");
        Unfulfilled::NoMember { name: word.to_owned(), members }
    })
}

fn senior_of(some: &[MemberId], from: &Membership) -> Option<MemberId> {
    some.iter().find(|member| from.voters.contains(member)).or(some.first()).copied()
}

/// The member of this name or id, unless another one has its name.
fn sole(word: &str, from: &Membership) -> Result<MemberId, Unfulfilled> {
    let member = resolve(word, from)?;
    let name = from.name_of(member);
    if bearers(&name, from).len() > 1 { Err(namesakes(&name, from)) } else { Ok(member) }
}

fn namesakes(name: &str, from: &Membership) -> Unfulfilled {
    let told = |member: MemberId| {
        format!("the {} {member}", if from.is_voter(member) { "voter" } else { "learner" })
    };
    let bearers: Vec<_> = bearers(name, from).into_iter().map(told).collect();
    Unfulfilled::Namesakes { name: name.to_owned(), bearers: bearers.join(" and ") }
}

/// The warning for a cluster that grows from one voter to two.
#[must_use]
pub fn second_voter_warning(name: &str) -> String {
    format!(
        "with {name} the cluster will have two voters and cannot tolerate the loss of either; add a third"
    )
}

/// Puts members into a list that is kept in order.
fn add(list: &mut Vec<MemberId>, member: MemberId) {
    if let Err(at) = list.binary_search(&member) {
        list.insert(at, member);
    }
}

impl MembershipRequest {
    /// The name or id of the node that the request adds or promotes.
    #[must_use]
    pub fn newcomer(&self) -> Option<&str> {
        match self {
            Self::Join { name, .. } | Self::Promote { name } => Some(name),
            Self::Replace { by, .. } => Some(by),
            Self::Leave { .. } => None,
        }
    }

    /// True if the member that the request removes must be permanently down.
    #[must_use]
    pub const fn removes_lost_member(&self) -> bool {
        matches!(self, Self::Leave { lost: true, .. } | Self::Replace { .. })
    }

    /// The configuration that fulfils the request, which is `from` itself if there is nothing to do.
    pub(super) fn fulfilled(
        &self,
        from: &Membership,
        known: &Known,
    ) -> Result<Membership, Unfulfilled> {
        let mut to = from.clone();
        if known.goes.is_some_and(|member| !from.names.contains_key(&member)) {
            return Ok(to);
        }
        match self {
            Self::Join { name, votes } => {
                let member = match sole(name, from) {
                    Ok(member) if known.waiting(name, from).is_ok() && !known.answers(member) => {
                        return Err(Unfulfilled::NameTaken { name: name.clone() });
                    }
                    Ok(member) => member,
                    Err(Unfulfilled::NoMember { .. }) => known.waiting(name, from)?,
                    Err(why) => return Err(why),
                };
                to.names.entry(member).or_insert_with(|| name.clone());
                if *votes {
                    to.learners.retain(|m| *m != member);
                    add(&mut to.voters, member);
                } else if !to.voters.contains(&member) {
                    add(&mut to.learners, member);
                }
            }
            Self::Promote { name } => {
                let member = sole(name, from)?;
                to.learners.retain(|m| *m != member);
                add(&mut to.voters, member);
            }
            Self::Leave { name, lost } => {
                let going = known.going(name, from);
                let away: Vec<_> = going.iter().filter(|member| !known.answers(**member)).collect();
                let member = match (going.as_slice(), away.as_slice()) {
                    // Whoever has gone already has left.
                    ([], _) => return Ok(to),
                    ([only], _) => *only,
                    (_, [silent]) if *lost => **silent,
                    _ => return Err(namesakes(name, from)),
                };
                if *lost {
                    known.is_lost(member, name)?;
                }
                remove(&mut to, member);
                if to.voters.is_empty() {
                    return Err(Unfulfilled::LastVoter { name: name.clone() });
                }
            }
            Self::Replace { name, by } => replace(&mut to, name, by, known)?,
        }
        Ok(to)
    }
}

fn remove(from: &mut Membership, member: MemberId) {
    from.voters.retain(|m| *m != member);
    from.learners.retain(|m| *m != member);
    from.names.remove(&member);
}

/// Half-way the new node follows and does not vote yet: then both are members, maybe of one name.
fn replace(to: &mut Membership, name: &str, by: &str, known: &Known) -> Result<(), Unfulfilled> {
    let Some(old) = senior_of(&known.going(name, to), to) else {
        // Done, unless there never was one.
        let is_done = is_id(name) || !meant(by, to).is_empty();
        return if is_done { Ok(()) } else { resolve(name, to).map(drop) };
    };
    let old_name = to.name_of(old);
    let (name, by) = (old_name.as_str(), if by == name { old_name.as_str() } else { by });
    let new = match meant(by, to).into_iter().find(|member| *member != old) {
        Some(new) => Ok(new),
        None => known.waiting(by, to),
    };
    let new = match (new, known.is_lost(old, name)) {
        // It was replaced, and is there.
        (Err(Unfulfilled::NobodyWaits { .. }), Err(Unfulfilled::Alive { .. })) if name == by => {
            return Ok(());
        }
        (_, Err(why)) | (Err(why), _) => return Err(why),
        (Ok(new), Ok(())) => new,
    };
    let its_name = to.name_of(new);
    if bearers(&its_name, to).iter().any(|member| ![old, new].contains(member)) {
        return Err(namesakes(&its_name, to));
    }
    let votes = to.voters.contains(&old);
    if to.voters.contains(&new) && (by != name || !votes) {
        return Err(Unfulfilled::HasPlace { name: name.to_owned(), by: by.to_owned() });
    }
    remove(to, old);
    let keeps_name = to.names.entry(new).or_insert_with(|| by.to_owned()) == name;
    if let Some(met) = known.met.get(&old).filter(|met| keeps_name && met.connections > 0) {
        return Err(Unfulfilled::StillRuns { name: name.to_owned(), http: met.hello.http.clone() });
    }
    if votes {
        to.learners.retain(|m| *m != new);
        add(&mut to.voters, new);
    } else {
        add(&mut to.learners, new);
    }
    Ok(())
}

/// How long a silent member still counts as up.
pub(super) fn patience(election_max_ms: u64) -> Micros {
    (4 * 1000 * election_max_ms).max(1_000_000)
}

#[cfg(test)]
mod tests {
    use super::super::tests::acquaintance;
    use super::*;
    use crate::change::steps;

    const LOST: MemberId = MemberId(3);

    /// Voters 1 to 3 are n1 to n3; the third does not answer. Nodes 8 and 9 are empty.
    fn three(empty: &[(u64, &str)]) -> (Membership, Known) {
        let from = Membership::of_voters((1..=3).map(|id| (MemberId(id), format!("n{id}"))));
        let met = empty.iter().map(|(id, name)| (MemberId(*id), acquaintance(name, *id, 0)));
        let known = Known {
            me: MemberId(1),
            cluster: ClusterId(7),
            met: met.collect(),
            answering: vec![MemberId(2)],
            heard: Vec::new(),
            used_type: 0,
            goes: None,
        };
        (from, known)
    }

    fn voters(membership: &Membership) -> Vec<u64> {
        membership.voters.iter().map(|member| member.0).collect()
    }

    #[test]
    fn the_last_words_of_a_member_that_was_killed_do_not_make_it_live() {
        let (patience, second) = (patience(300), 1_000_000);
        assert!(!is_there(Some(0), second / 3, patience), "they came a moment after the request");
        assert!(!is_there(Some(5 * second), 5 * second, patience), "and nothing came behind them");
        assert!(is_there(Some(second / 20), 2 * second, patience), "a member that lives goes on");
        assert!(!is_there(None, 5 * second, patience));
    }

    #[test]
    fn a_node_joins_once_and_only_where_its_name_is_free() {
        let (from, mut known) = three(&[(8, "n4"), (9, "n3")]);
        let join = |name: &str, votes| MembershipRequest::Join { name: name.into(), votes };
        let learns = join("n4", false).fulfilled(&from, &known).expect("it waits");
        assert_eq!((voters(&learns), &learns.learners[..]), (vec![1, 2, 3], &[MemberId(8)][..]));
        let votes = join("n4", true).fulfilled(&learns, &known).expect("it follows");
        assert_eq!(voters(&votes), [1, 2, 3, 8]);
        for (again, then) in [(join("n4", true), &votes), (join("n4", false), &votes)] {
            assert_eq!(again.fulfilled(then, &known).as_ref(), Ok(then), "nothing is left to do");
        }
        let taken = join("n3", true).fulfilled(&from, &known);
        assert_eq!(taken, Err(Unfulfilled::NameTaken { name: "n3".into() }));
        let nobody = join("n5", true).fulfilled(&from, &known).expect_err("nobody is there");
        assert!(nobody.may_pass(), "{nobody}");
        known.met.insert(MemberId(10), acquaintance("n4", 10, 0));
        assert!(matches!(
            join("n4", true).fulfilled(&from, &known),
            Err(Unfulfilled::Ambiguous { .. })
        ));
    }

    #[test]
    fn a_learner_that_waits_for_the_place_of_its_namesake_takes_no_other() {
        let (mut half, known) = three(&[]);
        half.names.insert(MemberId(0), "n2".into());
        half.learners.push(MemberId(0));
        for by in ["n2".to_owned(), MemberId(0).to_string()] {
            let goal =
                MembershipRequest::Replace { name: "n3".into(), by }.fulfilled(&half, &known);
            assert!(matches!(goal, Err(Unfulfilled::Namesakes { .. })), "{goal:?}");
        }
    }

    #[test]
    fn a_lost_member_is_replaced_under_its_name_by_steps_that_know_their_way() {
        let (from, mut known) = three(&[(9, "n3")]);
        let request = MembershipRequest::Replace { name: "n3".into(), by: "n3".into() };
        let goal = request.fulfilled(&from, &known).expect("n3 is lost, and an empty n3 waits");
        assert_eq!(voters(&goal), [1, 2, 9]);
        // It follows first. Whoever leads then comes to the same end, whether it has answered or not.
        let half = steps(&from, &goal).remove(0);
        assert_eq!((voters(&half), &half.learners[..]), (vec![1, 2, 3], &[MemberId(9)][..]));
        assert_eq!(request.fulfilled(&half, &known).as_ref(), Ok(&goal));
        known.answering.push(MemberId(9));
        assert_eq!(request.fulfilled(&half, &known).as_ref(), Ok(&goal));
        let unsure = request.fulfilled(&goal, &known).expect_err("it may have died a moment ago");
        assert!(unsure.may_pass(), "{unsure}");
        known.heard.push(MemberId(9));
        assert_eq!(request.fulfilled(&goal, &known).as_ref(), Ok(&goal), "it is done");
        // Nobody who is there is replaced, and nobody gets two places.
        let second = MembershipRequest::Replace { name: "n3".into(), by: "n2".into() };
        assert!(matches!(second.fulfilled(&from, &known), Err(Unfulfilled::HasPlace { .. })));
        known.answering.push(LOST);
        assert!(matches!(request.fulfilled(&from, &known), Err(Unfulfilled::Unsure { .. })));
        known.heard.push(LOST);
        assert!(matches!(request.fulfilled(&from, &known), Err(Unfulfilled::Alive { .. })));
    }

    #[test]
    fn a_member_leaves_unless_it_is_the_last_and_is_lost_only_if_it_is_silent() {
        let (from, mut known) = three(&[]);
        known.heard.push(MemberId(2));
        let leave = |name: &str, lost| MembershipRequest::Leave { name: name.into(), lost };
        assert_eq!(
            leave("n2", false).fulfilled(&from, &known).as_ref().map(voters),
            Ok(vec![1, 3])
        );
        assert!(matches!(
            leave("n2", true).fulfilled(&from, &known),
            Err(Unfulfilled::Alive { .. })
        ));
        let two = leave("n3", true).fulfilled(&from, &known).expect("it is lost");
        assert_eq!(leave("n3", true).fulfilled(&two, &known).as_ref(), Ok(&two), "it has gone");
        let one = leave("n2", false).fulfilled(&two, &known).expect("one may be left");
        assert!(matches!(
            leave("n1", false).fulfilled(&one, &known),
            Err(Unfulfilled::LastVoter { .. })
        ));
    }

    #[test]
    fn of_two_members_with_one_name_only_the_one_that_is_meant_goes() {
        // The id of the learner is the lower one.
        let (mut half, mut known) = three(&[]);
        half.names.insert(MemberId(2), "n3".into());
        (half.voters, half.learners) = (vec![MemberId(1), LOST], vec![MemberId(2)]);
        known.heard.push(MemberId(2));
        assert_eq!(resolve("n3", &half), Ok(LOST));
        let (name, id) = (|| "n3".to_owned(), |id| MemberId(id).to_string());
        for unclear in [
            MembershipRequest::Leave { name: name(), lost: false },
            MembershipRequest::Join { name: name(), votes: true },
            MembershipRequest::Promote { name: id(2) },
        ] {
            let why = unclear.fulfilled(&half, &known);
            assert!(matches!(why, Err(Unfulfilled::Namesakes { .. })), "{unclear:?}: {why:?}");
        }
        for (request, left) in [
            (MembershipRequest::Leave { name: id(2), lost: false }, (vec![1, 3], 0)),
            (MembershipRequest::Leave { name: name(), lost: true }, (vec![1], 1)),
            (MembershipRequest::Replace { name: id(3), by: id(3) }, (vec![1, 2], 0)),
        ] {
            known.goes = None;
            let goal = request.fulfilled(&half, &known).expect("it is clear who is meant");
            assert_eq!((voters(&goal), goal.learners.len()), left, "{request:?}");
            assert_eq!(goal.names.values().collect::<Vec<_>>(), ["n1", "n3"]);
            known.goes = half.names.keys().copied().find(|m| !goal.names.contains_key(m));
            assert_eq!(request.fulfilled(&goal, &known).as_ref(), Ok(&goal), "{request:?} is done");
        }
    }

    #[test]
    fn who_is_away_follows_changes_if_there_was_one_before() {
        let (from, known) = three(&[]);
        let follows = |at, to: &Membership| {
            let change = known.change((Index(at), &from), to.clone(), to);
            change.understands.contains_key(&LOST)
        };
        let without = |id| {
            let mut to = from.clone();
            remove(&mut to, MemberId(id));
            to
        };
        assert!(!follows(1, &without(2)), "it may run the first release");
        assert!(follows(9, &without(2)));
        assert!(follows(1, &without(3)), "it goes, and follows nothing");
        // Also on the way there, when it is still named.
        let half = known.change((Index(1), &from), from.clone(), &without(3));
        assert!(half.understands.contains_key(&LOST));
    }

    #[test]
    fn who_does_not_know_an_entry_that_was_used_is_refused_before_it_is_a_member() {
        let (from, mut known) = three(&[(4, "n4")]);
        let join = MembershipRequest::Join { name: "n4".into(), votes: true };
        assert!(join.fulfilled(&from, &known).is_ok());
        known.used_type = known.met[&MemberId(4)].hello.newest_type + 1;
        let why = join.fulfilled(&from, &known).expect_err("it is too old");
        assert!(
            matches!(&why, Unfulfilled::TooOld { name, .. } if name == "n4") && !why.may_pass()
        );
    }
}
