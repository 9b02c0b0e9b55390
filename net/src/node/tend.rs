//! The leader takes empty nodes in, and replaces lost members by them, as far as the [rules](super::rules) of
//! the cluster allow it.
//!
//! Level-triggered: each look goes by the members and nodes that there are, so a change that one leader began
//! goes on under the next. What the rules do not allow waits for an operator, also if one has begun it.

use super::MembershipOutcome;
use super::Node;
use super::Phase;
use super::preferred::Preference;
use super::rules::{Joining, LastReplaced, REPLACED_KEY, Replaced, Rules, replace_key};
use super::{MembershipRequest, senior};
use crate::said::Said;
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::handshake::Hello;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_consensus::{ClusterId, LogId, MemberId, Membership, Term};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Pause between two looks.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Who has not answered for this long is away.
const AWAY: Duration = Duration::from_secs(2);
/// How long one wish is followed before the next look.
const WITHIN: Duration = Duration::from_secs(10);
/// With more voters a cluster does not survive more in practice, and each write waits for more of them. Who
/// comes later follows.
const VOTERS_MAX: usize = 7;

/// What a look found.
struct Scene<'a> {
    membership: &'a Membership,
    /// Names of the empty nodes that are here.
    waiting: &'a [String],
    /// How long this member has not answered the leader.
    silent: &'a dyn Fn(MemberId) -> Duration,
    /// Whether this member may be replaced as far as others were before it, and its process has ended.
    allows: &'a dyn Fn(MemberId) -> bool,
}

/// Something to do.
#[derive(Debug, PartialEq, Eq)]
struct Task {
    wish: MembershipRequest,
    /// The member that is replaced, and nobody asked for it.
    lost: Option<MemberId>,
}

impl Task {
    fn of(wish: MembershipRequest) -> Option<Self> {
        Some(Self { wish, lost: None })
    }
}

impl Rules {
    /// The first thing to do, if there is one.
    fn task(&self, scene: &Scene<'_>) -> Option<Task> {
        let members = scene.membership;
        let named = |name: &String| {
            let bears = members.names.iter().filter(|(_, n)| *n == name);
            bears.map(|(member, _)| *member).collect::<Vec<_>>()
        };
        // Who joins while a voter is away would raise the majority that is needed, and not the number of those
        // that are there.
        let is_there = |member: &MemberId| (scene.silent)(*member) < AWAY;
        let votes = self.join == Joining::Voter
            && members.voters.len() < VOTERS_MAX
            && members.voters.iter().all(is_there);
        let only = |name: &&String| scene.waiting.iter().filter(|n| n == name).count() == 1;
        let waiting = || scene.waiting.iter().filter(only);
        // A name that two members bear is being passed on.
        let passed_on = members.names.values().filter(|name| named(name).len() > 1);
        let lost = passed_on.chain(waiting()).find_map(|name| {
            let member = senior(name, members).ok()?;
            self.is_lost(member, scene).then_some((name, member))
        });
        if let Some((name, member)) = lost {
            let wish = MembershipRequest::Replace { name: name.clone(), by: name.clone() };
            return Some(Task { wish, lost: Some(member) });
        }
        // It follows first. Whether it is to vote is asked again when it can.
        let newcomer = waiting().find(|name| named(name).is_empty());
        if let Some(name) = newcomer.filter(|_| self.join != Joining::Ask) {
            return Task::of(MembershipRequest::Join { name: name.clone(), votes: false });
        }
        // One that is away would be waited for in vain, and one whose name another has is not promoted by it.
        let may_vote = |member: &&MemberId| {
            votes && is_there(member) && named(&members.name_of(**member)).len() == 1
        };
        let learner = members.learners.iter().find(may_vote)?;
        Task::of(MembershipRequest::Promote { name: members.name_of(*learner) })
    }

    fn is_lost(&self, member: MemberId, scene: &Scene<'_>) -> bool {
        self.patience().is_some_and(|patience| (scene.silent)(member) >= patience)
            && (scene.allows)(member)
    }
}

/// Runs until the node stops.
pub(super) async fn run(node: Arc<Node>) {
    let (said, mut last) = (Said::default(), LastReplaced::default());
    let mut leads: Option<(Term, Instant)> = None;
    let mut preference = Preference::default();
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let published = node.published();
        if matches!(published.phase, Phase::Stopping | Phase::Stopped(_)) {
            return;
        }
        let Some(replica) = published.replica.as_ref().filter(|r| r.not_ready.is_none()) else {
            leads = None;
            continue;
        };
        // Also a follower looks: it may lead later, and then knows how long ago the last one was replaced.
        let Some((rules, seen)) = look(&node, last).await else { return };
        last = seen;
        if let Some(rules) = &rules {
            preference.follow(&node, &rules.prefer_leaders, replica).await;
        }
        if replica.role != RoleKind::Leader {
            leads = None;
            continue;
        }
        // Silence counts only since this election: nobody had a chance to answer before.
        let term = replica.hard.term;
        let (_, since) = *leads.insert(
            leads.filter(|(led, _)| *led == term).unwrap_or_else(|| (term, Instant::now())),
        );
        let led_for = since.elapsed();
        let Some(task) =
            rules.as_ref().and_then(|rules| task(&node, rules, replica, &last, led_for, &said))
        else {
            continue;
        };
        // A new leader may not have applied the last change of the rules yet.
        if matches!(node.barrier(WITHIN).await, Outcome::Ready { .. })
            && look(&node, LastReplaced::default())
                .await
                .is_some_and(|(current, _)| current == rules)
        {
            carry_out(&node, task, &last, &said).await;
        }
    }
}

/// Reads the rules and the last replacement; `None` if the node ends. A read may wait for the disk, and the
/// threads here serve the peers.
async fn look(node: &Arc<Node>, mut last: LastReplaced) -> Option<(Option<Rules>, LastReplaced)> {
    let Some(view) = node.view().cloned() else { return Some((None, last)) };
    let reading = tokio::task::spawn_blocking(move || {
        // A closed store is opened again, and looked at next time.
        let rules = last.look(&view).and_then(|()| Rules::read(&view)).ok();
        (rules, last)
    });
    reading.await.ok()
}

fn task(
    node: &Node,
    rules: &Rules,
    replica: &ReplicaStatus,
    last: &LastReplaced,
    led_for: Duration,
    said: &Said,
) -> Option<Task> {
    let membership = &replica.membership;
    if !membership.outgoing.is_empty() {
        return None;
    }
    let me = node.peers().me();
    // Also one that was about to be taken in when the leader changed, which knows the cluster and nothing else.
    let is_empty = |hello: &Hello| {
        let knows_nothing = hello.membership.names.is_empty() && hello.durable == LogId::default();
        hello.cluster == ClusterId::default() || hello.cluster == me.cluster && knows_nothing
    };
    let met = node.peers().acquaintances();
    let waits = met.iter().filter(|(member, met)| {
        met.connections > 0 && !membership.names.contains_key(member) && is_empty(&met.hello)
    });
    let waiting: Vec<_> = waits.map(|(_, met)| met.hello.name.clone()).collect();
    let is_up = |member| met.get(&member).is_some_and(|met| met.connections > 0);
    let silent = |member: MemberId| {
        let peer = replica.peers.iter().find(|peer| peer.member == member);
        let Some(peer) = peer else { return Duration::ZERO };
        let silent = peer.silent.map_or(led_for, Duration::from_micros).min(led_for);
        // A connection that broke tells sooner than silence.
        if is_up(member) { silent } else { silent.max(AWAY) }
    };
    let allows = |member| {
        let name = membership.name_of(member);
        let why = match (last.allows(member), is_up(member)) {
            (true, false) => return true,
            (true, true) => {
                format!(
                    "{name} is not participating, but cannot be replaced while it runs: stop it"
                )
            }
            (false, _) => format!(
                "{name} is lost, and another member was replaced within the last hour: waiting for the hour to pass; `holdfast cluster replace {name}` replaces it now"
            ),
        };
        if said.is_due("not replaced", &why) {
            tracing::warn!("{why}");
        }
        false
    };
    rules.task(&Scene { membership, waiting: &waiting, silent: &silent, allows: &allows })
}

async fn carry_out(node: &Node, task: Task, last: &LastReplaced, said: &Said) {
    let what = described(&task.wish);
    if let Some(member) = task.lost
        && !last.names(member)
        && !note(node, member, last).await
    {
        return;
    }
    if said.is_news("rules", &what) {
        tracing::info!("{what}, according to the cluster rules");
    }
    let (end, detail) = node.fulfil_explained(task.wish, WITHIN).await;
    match end {
        MembershipOutcome::Done { changed: true, .. } => tracing::info!("done: {what}"),
        // Somebody else leads, and goes by the same rules.
        MembershipOutcome::Done { .. } | MembershipOutcome::NotLeader(_) => {}
        MembershipOutcome::Waits(why) | MembershipOutcome::Refused(why) => {
            let why = detail.unwrap_or_else(|| why.to_string());
            if said.is_due("hindrance", &why) {
                tracing::warn!("{what}: {why}");
            }
        }
    }
}

fn described(wish: &MembershipRequest) -> String {
    match wish {
        MembershipRequest::Join { name, .. } => format!("adding the empty node {name}"),
        MembershipRequest::Promote { name } => format!("promoting {name}"),
        MembershipRequest::Leave { name, .. } => format!("removing {name}"),
        MembershipRequest::Replace { name, .. } => {
            format!("replacing the lost member {name} with the empty node of that name")
        }
    }
}

/// Writes down that this member is replaced; false if another one was meanwhile, or if nobody knows.
async fn note(node: &Node, member: MemberId, last: &LastReplaced) -> bool {
    let Ok(value) = serde_json::to_vec(&Replaced::now(member)) else { return false };
    replace_key(node, REPLACED_KEY.to_owned(), last.held.clone(), value).await
}

#[cfg(test)]
#[path = "tend_tests.rs"]
mod whole_nodes;

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);
    const LOST: MemberId = MemberId(3);

    fn three() -> Membership {
        Membership::of_voters((1..=3).map(|id| (MemberId(id), format!("n{id}"))))
    }

    /// What is done if the third member is silent for an hour.
    fn done(
        rules: &Rules,
        membership: &Membership,
        waiting: &[&str],
        allowed: bool,
    ) -> Option<Task> {
        let waiting: Vec<_> = waiting.iter().map(|name| (*name).to_owned()).collect();
        let silent = |member| if member == LOST { HOUR } else { Duration::ZERO };
        rules.task(&Scene { membership, waiting: &waiting, silent: &silent, allows: &|_| allowed })
    }

    #[test]
    fn nothing_is_done_that_was_not_allowed() {
        let rules = Rules::default();
        assert_eq!(done(&rules, &three(), &["n3", "n4"], true), None);
        let rules = Rules { join: Joining::Voter, ..Rules::default() };
        assert_eq!(done(&rules, &three(), &["n3"], true), None, "its name is taken");
        let rules = Rules { join: Joining::Ask, replace_after_s: Some(60), ..Rules::default() };
        assert_eq!(done(&rules, &three(), &["n2", "n4"], true), None, "n2 answers");
        assert_eq!(done(&rules, &three(), &["n3"], false), None, "another was replaced just now");
        let rules = Rules { replace_after_s: Some(3601), ..rules };
        assert_eq!(done(&rules, &three(), &["n3"], true), None, "it may come back");
    }

    #[test]
    fn an_empty_node_joins_and_then_votes_while_there_is_room() {
        let join = Task::of(MembershipRequest::Join { name: "n4".into(), votes: false });
        let done = |rules: Rules, membership: &Membership, waiting: &[&str], silent: Duration| {
            let waiting: Vec<_> = waiting.iter().map(|name| (*name).to_owned()).collect();
            let silent = |member| if member == LOST { silent } else { Duration::ZERO };
            rules.task(&Scene { membership, waiting: &waiting, silent: &silent, allows: &|_| true })
        };
        let none = Duration::ZERO;
        let rules = |join| Rules { join, ..Rules::default() };
        assert_eq!(done(rules(Joining::Learner), &three(), &["n4"], none), join);
        assert_eq!(done(rules(Joining::Voter), &three(), &["n4"], none), join);
        // With a voter less a fourth one would make it worse.
        assert_eq!(done(rules(Joining::Voter), &three(), &["n4"], HOUR), join);
        // Its leader died before it had caught up.
        let mut half = three();
        half.names.insert(MemberId(4), "n4".into());
        half.learners.push(MemberId(4));
        let promote = Task::of(MembershipRequest::Promote { name: "n4".into() });
        assert_eq!(done(rules(Joining::Voter), &half, &[], none), promote);
        assert_eq!(done(rules(Joining::Learner), &half, &[], none), None);
        let seven = Membership::of_voters((1..=7).map(|id| (MemberId(id + 10), format!("m{id}"))));
        assert_eq!(done(rules(Joining::Voter), &seven, &["n4"], none), join);
    }

    #[test]
    fn a_lost_member_is_replaced_by_the_empty_node_of_its_name_and_that_goes_on_under_any_leader() {
        let rules = Rules { join: Joining::Ask, replace_after_s: Some(60), ..Rules::default() };
        let wish = MembershipRequest::Replace { name: "n3".into(), by: "n3".into() };
        let task = Some(Task { wish, lost: Some(LOST) });
        assert_eq!(done(&rules, &three(), &["n3"], true), task);
        let mut half = three();
        half.names.insert(MemberId(9), "n3".into());
        half.learners.push(MemberId(9));
        assert_eq!(done(&rules, &half, &[], true), task);
        // Half a replacement is no licence for the rest: the member may have come back since, and be restarting.
        assert_eq!(done(&rules, &half, &[], false), None, "another was replaced just now");
        for replace_after_s in [None, Some(3601)] {
            assert_eq!(done(&Rules { replace_after_s, ..rules.clone() }, &half, &[], true), None);
        }
        // The other one is there again: nobody has allowed that it goes.
        let back = |_| Duration::ZERO;
        let scene = Scene { membership: &half, waiting: &[], silent: &back, allows: &|_| true };
        assert_eq!(rules.task(&scene), None);
    }
}
