//! Changes of the configuration: dissertation chapter 4, by joint consensus (4.3).

use super::rig::*;
use crate::scenario::change;
use crate::world::of;
use holdfast_consensus::change::{Change, ChangeRefusal, next_step};
use holdfast_consensus::event::{Event, RoleKind, StepDown};
use holdfast_consensus::io::{CoreConfig, Effect, Input};
use holdfast_consensus::message::{Conflict, Message};
use holdfast_consensus::types::*;

const SECOND: Micros = 1_000_000;

/// These peers durably hold all that the leader holds.
pub(super) fn all_from(rig: &mut Rig, peers: &[u64]) -> Vec<Effect> {
    let (term, index) = (rig.core.last().term.0, rig.core.last().index.0);
    peers
        .iter()
        .flat_map(|peer| rig.deliver(MemberId(*peer), ack(term, 1, (term, index))))
        .collect()
}

/// This member leads term 5 as the first of `voters` and has committed i2, the first entry of the term;
/// only `answering` have said anything.
pub(super) fn leader_of(voters: &[u64], learners: &[u64], answering: &[u64]) -> Rig {
    let config = CoreConfig::new(ME);
    let before = recovered(in_term(4), &of(voters, learners), &[(4, 1)]);
    let mut rig = Rig::with(config, before);
    rig.elect(voters.len() as u64, 5);
    rig.sync();
    all_from(&mut rig, answering);
    assert_eq!(rig.core.commit(), Index(2));
    rig
}

fn ask_change(rig: &mut Rig, change: &Change) -> (Result<LogId, ChangeRefusal>, Vec<Effect>) {
    let mut out = Vec::new();
    let place = rig.core.change(rig.now, change, &mut out);
    rig.writes.extend(out.iter().filter_map(|effect| match effect {
        Effect::Persist(persist) => Some(persist.seq),
        _ => None,
    }));
    // Nothing is left to be done, and the invariants hold.
    rig.step(Input::Wake);
    (place, out)
}

/// Begins a change, which is durable here afterwards and nowhere else.
pub(super) fn begin(rig: &mut Rig, voters: &[u64], learners: &[u64]) -> Vec<Effect> {
    let (place, mut out) = ask_change(rig, &change(&of(voters, learners)));
    assert_eq!(place, Ok(rig.core.last()));
    out.extend(rig.sync());
    out
}

fn refusal(rig: &mut Rig, voters: &[u64], learners: &[u64]) -> ChangeRefusal {
    let last = rig.core.last();
    let (place, _) = ask_change(rig, &change(&of(voters, learners)));
    assert_eq!(rig.core.last(), last, "what is refused enters no log");
    place.expect_err("it is refused")
}

/// Index, voters and outgoing voters of the configuration in force.
pub(super) fn in_force(rig: &Rig) -> (u64, Vec<u64>, Vec<u64>) {
    let (at, membership) = rig.core.membership();
    let ids = |members: &[MemberId]| members.iter().map(|m| m.0).collect();
    (at.0, ids(&membership.voters), ids(&membership.outgoing))
}

fn asked_to_campaign(out: &[Effect]) -> Vec<MemberId> {
    let asked = sent(out).into_iter().filter(|(_, m)| matches!(m, Message::TimeoutNow { .. }));
    asked.map(|(to, _)| to).collect()
}

fn reads(out: &[Effect]) -> usize {
    out.iter().filter(|effect| matches!(effect, Effect::ReadAt { .. })).count()
}

#[test]
fn only_a_leader_changes_the_configuration() {
    let mut rig = Rig::follower(3, 5, &[(4, 1)]);
    rig.deliver(B, append(5, 1, (4, 1), 0, &[]));
    assert_eq!(refusal(&mut rig, &[1, 2], &[]), ChangeRefusal::NotLeader { hint: Some(B) });
}

/// An earlier leader may have left another configuration on a minority, which could still decide by
/// itself (the bug of the single-server change, in its joint form).
#[test]
fn a_leader_changes_nothing_before_an_entry_of_its_own_is_committed() {
    let before =
        Recovered { commit: Index(1), ..recovered(in_term(4), &of(&[1, 2, 3], &[]), &[(4, 1)]) };
    let mut rig = Rig::with(CoreConfig::new(ME), before);
    rig.elect(3, 5);
    rig.sync();
    rig.deliver(B, ack(5, 1, (4, 1)));
    assert_eq!(refusal(&mut rig, &[1, 2], &[]), ChangeRefusal::JustElected);
    all_from(&mut rig, &[2]);
    begin(&mut rig, &[1, 2], &[]);
}

#[test]
fn a_newcomer_follows_before_it_votes() {
    let mut rig = leader_of(&[1, 2, 3], &[], &[2, 3]);
    let next = of(&[1, 2, 3], &[4]);
    assert_eq!(refusal(&mut rig, &[1, 2, 3, 4], &[]), ChangeRefusal::TooFar { next: next.into() });
    let out = begin(&mut rig, &[1, 2, 3], &[4]);
    assert_eq!(appends(&out, D).len(), 1, "it is fed at once");
    assert_eq!(in_force(&rig), (3, vec![1, 2, 3], vec![]), "learners need no joint phase");
    all_from(&mut rig, &[2, 3]);
    let behind = ChangeRefusal::Behind { member: "n4".into() };
    assert_eq!(refusal(&mut rig, &[1, 2, 3, 4], &[]), behind);
    all_from(&mut rig, &[4]);
    begin(&mut rig, &[1, 2, 3, 4], &[]);
    assert_eq!(in_force(&rig), (4, vec![1, 2, 3, 4], vec![1, 2, 3]));
}

/// A learner that answers and needs longer than an election timeout for a round would hold up every write.
#[test]
fn a_learner_that_falls_behind_does_not_vote() {
    let mut rig = leader_of(&[1, 2, 3], &[4], &[2, 3, 4]);
    rig.propose(1..9);
    rig.sync();
    for _ in 0..10 {
        rig.after(50_000);
        all_from(&mut rig, &[2, 3]);
        rig.deliver(D, ack(5, 1, (5, 3)));
    }
    let behind = ChangeRefusal::Behind { member: "n4".into() };
    assert_eq!(refusal(&mut rig, &[1, 2, 3, 4], &[]), behind);
    all_from(&mut rig, &[4]);
    assert_eq!(refusal(&mut rig, &[1, 2, 3, 4], &[]), behind, "that round took too long");
    rig.after(50_000);
    all_from(&mut rig, &[2, 3, 4]);
    begin(&mut rig, &[1, 2, 3, 4], &[]);
}

#[test]
fn a_change_needs_both_majorities_to_answer() {
    let mut rig = leader_of(&[1, 2, 3], &[4], &[2, 3, 4]);
    // n3 and n4 fall silent: n1 and n2 are a majority of three, and none of four.
    for _ in 0..10 {
        rig.after(50_000);
        all_from(&mut rig, &[2]);
    }
    assert_eq!(rig.core.role(), RoleKind::Leader);
    let silent = vec!["n3".to_owned(), "n4".to_owned()];
    assert_eq!(refusal(&mut rig, &[1, 2, 3, 4], &[]), ChangeRefusal::NoMajority { silent });
    begin(&mut rig, &[1, 2], &[4]);
}

/// Its last answer is recent, but its host has refused a connection since.
#[test]
fn a_learner_that_is_known_to_be_down_is_not_promoted() {
    let mut rig = leader_of(&[1], &[2], &[2]);
    rig.step(Input::PeerReset { peer: B });
    let silent = ChangeRefusal::NoMajority { silent: vec!["n2".to_owned()] };
    assert_eq!(refusal(&mut rig, &[1, 2], &[]), silent);
    all_from(&mut rig, &[2]);
    assert_eq!(refusal(&mut rig, &[1, 2], &[]), silent, "that answer was sent before it died");
    let heartbeats = sent(&rig.after(100_000));
    let round = heartbeats.iter().find_map(|(_, message)| match message {
        Message::Append { round, .. } => Some(*round),
        _ => None,
    });
    rig.deliver(B, ack(5, round.expect("a heartbeat"), (5, 2)));
    begin(&mut rig, &[1, 2], &[]);
}

#[test]
fn no_change_counts_on_a_member_that_is_known_to_be_down() {
    let mut rig = leader_of(&[1, 2, 3], &[4], &[2, 3, 4]);
    rig.step(Input::PeerReset { peer: D });
    let behind = ChangeRefusal::Behind { member: "n4".into() };
    assert_eq!(refusal(&mut rig, &[1, 2, 3, 4], &[]), behind);
    rig.step(Input::PeerReset { peer: C });
    let silent = vec!["n3".to_owned()];
    assert_eq!(refusal(&mut rig, &[1, 3], &[4]), ChangeRefusal::NoMajority { silent });
    begin(&mut rig, &[1, 2], &[4]);
}

/// It would take the joint configuration, and never leave it if it came to lead.
#[test]
fn a_member_that_cannot_follow_a_change_prevents_it_by_name() {
    let mut rig = leader_of(&[1, 2, 3], &[], &[2, 3]);
    let older = |member: &str| Err(ChangeRefusal::OlderMember { member: member.into() });
    let mut wanted = change(&of(&[1, 2], &[]));
    let understood = wanted.understands.remove(&C).expect("it was told");
    assert_eq!(ask_change(&mut rig, &wanted).0, older("n3"), "nobody has heard of it");
    let first = holdfast_consensus::capabilities::Capabilities::FIRST_RELEASE;
    wanted.understands.insert(C, first);
    assert_eq!(ask_change(&mut rig, &wanted).0, older("n3"), "not even on its way out");
    wanted.understands.insert(C, understood);
    assert_eq!(ask_change(&mut rig, &wanted).0, Ok(LogId::new(5, 3)));
}

/// If both newcomers died behind the first entry, the old voters could neither end nor undo it.
#[test]
fn a_change_that_newcomers_could_block_is_done_in_steps() {
    let mut rig = leader_of(&[1, 2, 3], &[4, 5], &[2, 3, 4, 5]);
    let next = next_step(&of(&[1, 2, 3], &[4, 5]), &of(&[1, 4, 5], &[]));
    assert_eq!(next.voters, [1, 2, 4].map(MemberId));
    assert_eq!(
        refusal(&mut rig, &[1, 4, 5], &[]),
        ChangeRefusal::TooFar { next: next.clone().into() }
    );
    assert!(ask_change(&mut rig, &change(&next)).0.is_ok());
}

#[test]
fn what_is_no_configuration_or_nothing_new_is_refused() {
    let mut rig = leader_of(&[1, 2, 3], &[], &[2, 3]);
    assert_eq!(refusal(&mut rig, &[], &[1]), ChangeRefusal::Malformed("nobody votes"));
    assert_eq!(refusal(&mut rig, &[1, 2, 3], &[]), ChangeRefusal::InForce { at: Index(1) });
}

#[test]
fn a_change_is_committed_by_both_majorities_and_only_then_ended() {
    let mut rig = leader_of(&[1, 2, 3], &[4], &[2, 3, 4]);
    begin(&mut rig, &[1, 2, 3, 4], &[]);
    all_from(&mut rig, &[2]);
    assert_eq!(rig.core.commit(), Index(2), "a majority of three is none of four");
    assert_eq!(in_force(&rig), (3, vec![1, 2, 3, 4], vec![1, 2, 3]));
    let under_way = ChangeRefusal::UnderWay { at: Index(3) };
    assert_eq!(refusal(&mut rig, &[1, 2], &[]), under_way);
    let out = all_from(&mut rig, &[4]);
    assert_eq!(commits(&out), [3]);
    assert_eq!(in_force(&rig), (4, vec![1, 2, 3, 4], vec![]));
    let under_way = ChangeRefusal::UnderWay { at: Index(4) };
    assert_eq!(refusal(&mut rig, &[1, 2, 3], &[]), under_way, "its end has to be committed too");
    rig.sync();
    all_from(&mut rig, &[2, 4]);
    begin(&mut rig, &[1, 2, 3], &[]);
}

/// Whoever leads ends the joint phase that it finds, and not before it knows that it is committed.
#[test]
fn a_later_leader_ends_the_change_that_it_finds() {
    let joint = Membership { outgoing: [1, 2, 3].map(MemberId).to_vec(), ..of(&[1, 2], &[]) };
    let mut before = recovered(in_term(4), &of(&[1, 2, 3], &[]), &[(4, 1), (4, 2)]);
    before.memberships.push((Index(2), joint));
    let mut rig = Rig::with(CoreConfig::new(ME), before);
    rig.elect(3, 5);
    rig.sync();
    assert_eq!(in_force(&rig), (2, vec![1, 2], vec![1, 2, 3]));
    all_from(&mut rig, &[3]);
    assert_eq!(in_force(&rig).0, 2, "n3 and this member are no majority of the new voters");
    all_from(&mut rig, &[2]);
    assert_eq!(in_force(&rig), (4, vec![1, 2], vec![]));
}

#[test]
fn a_second_voter_does_not_depose_the_leader_of_one() {
    let mut rig = leader_of(&[1], &[], &[]);
    rig.after(10 * SECOND);
    let out = begin(&mut rig, &[1], &[2]);
    assert_eq!(appends(&out, B).len(), 1);
    rig.after(40_000);
    assert_eq!(rig.core.role(), RoleKind::Leader);
    let beat = rig.after(10_000);
    assert_eq!(appends(&beat, B).len(), 1, "the clock of heartbeats began with the first peer");
    all_from(&mut rig, &[2]);
    begin(&mut rig, &[1, 2], &[]);
    assert_eq!(rig.core.commit(), Index(3), "from here on nothing is committed without it");
    rig.after(200_000);
    assert_eq!(rig.core.role(), RoleKind::Leader);
    all_from(&mut rig, &[2]);
    assert_eq!(in_force(&rig), (5, vec![1, 2], vec![]));
}

#[test]
fn a_member_that_is_out_is_fed_no_more() {
    let mut rig = leader_of(&[1, 2, 3], &[4], &[2, 3]);
    let meta = SnapshotMeta {
        last: LogId::new(5, 2),
        membership: of(&[1, 2, 3], &[4]),
        membership_index: Index(1),
        ..SnapshotMeta::default()
    };
    rig.step(Input::Snapshotted { meta });
    rig.step(Input::Compacted { first: Index(3) });
    let (last, first_of_term) = (Index(0), Index(1));
    let empty = Conflict { prev: LogId::new(4, 1), last, term: None, first_of_term };
    let out = rig.deliver(D, reject(5, 3, empty));
    let shipped = out.iter().find_map(|effect| match effect {
        Effect::Ship { transfer, to, .. } if *to == D => Some(*transfer),
        _ => None,
    });
    let transfer = shipped.expect("it needs a snapshot");
    let out = begin(&mut rig, &[1, 2, 3], &[]);
    assert!(out.contains(&Effect::StopShip { transfer }), "{out:?}");
    assert_eq!(sent_to(&rig.after(100_000), D), []);
}

/// A round that the voters from before the change answered proves nothing under the new configuration.
#[test]
fn a_read_waits_for_the_voters_of_the_configuration_in_force() {
    let mut rig = leader_of(&[1, 2, 3], &[], &[2, 3]);
    rig.step(Input::ReadIndex { ticket: Ticket(1), deadline: rig.now + SECOND });
    begin(&mut rig, &[1, 2], &[]);
    let answer = |rig: &mut Rig, from| {
        let round = appends(&rig.after(50_000), from).last().expect("a heartbeat").0;
        rig.deliver(from, ack(5, round, (5, 2)))
    };
    assert_eq!(reads(&answer(&mut rig, C)), 0, "n1 and n3 were a majority before");
    assert_eq!(reads(&answer(&mut rig, B)), 1);
}

#[test]
fn a_leader_that_is_removed_leads_on_until_the_others_can() {
    let mut rig = leader_of(&[1, 2, 3], &[], &[2, 3]);
    begin(&mut rig, &[2, 3], &[]);
    all_from(&mut rig, &[2, 3]);
    assert_eq!(in_force(&rig), (4, vec![2, 3], vec![]));
    rig.sync();
    all_from(&mut rig, &[2]);
    assert_eq!(rig.core.commit(), Index(3), "it counts itself nowhere, and n2 is half of two");
    let told = all_from(&mut rig, &[3]);
    assert_eq!(rig.core.commit(), Index(4));
    assert_eq!(asked_to_campaign(&told), [], "first the others learn that it is committed");
    assert!(!appends(&told, B).is_empty() && !appends(&told, C).is_empty());
    let out = rig.after(1_000);
    let why = StepDown::Removed;
    assert!(events(&out).contains(&Event::SteppedDown { term: Term(5), why }), "{out:?}");
    assert_eq!(asked_to_campaign(&out).len(), 1);
    assert_eq!(rig.core.role(), RoleKind::Follower);
    rig.after(10 * SECOND);
    assert_eq!((rig.core.role(), rig.core.hard().term), (RoleKind::Follower, Term(5)));
    assert_eq!((rig.core.named_at(), rig.core.membership().0), (Index(3), Index(4)));
}

/// Under load nobody ever holds the newest entry: a leader that leaves stops taking more.
#[test]
fn a_leader_that_leaves_waits_for_a_voter_that_holds_everything() {
    let mut rig = leader_of(&[1, 2, 3], &[], &[2, 3]);
    begin(&mut rig, &[2, 3], &[]);
    all_from(&mut rig, &[2, 3]);
    rig.propose(1..3);
    for peer in [B, C] {
        rig.deliver(peer, ack(5, 1, (5, 4)));
    }
    assert_eq!(rig.core.commit(), Index(4));
    assert_eq!(asked_to_campaign(&rig.after(1_000)), []);
    let refused = rig.propose(3..4);
    assert!(refused.iter().any(|e| matches!(e, Effect::Refused { .. })), "{refused:?}");
    // Nobody feeds it afterwards, and its callers wait for what it has taken.
    assert_eq!(asked_to_campaign(&all_from(&mut rig, &[2])), []);
    let (told, then) = (all_from(&mut rig, &[3]), rig.after(1_000));
    assert_eq!(rig.core.commit(), Index(6));
    assert!(!asked_to_campaign(&[told, then].concat()).is_empty());
    assert_eq!(rig.core.role(), RoleKind::Follower);
}

/// It would have to hand leadership over again at once.
#[test]
fn leadership_never_goes_to_a_voter_that_is_leaving() {
    let mut rig = leader_of(&[1, 2, 3], &[], &[2, 3]);
    begin(&mut rig, &[1, 2], &[]);
    rig.deliver(C, ack(5, 1, (5, 3)));
    assert_eq!(asked_to_campaign(&rig.step(Input::Transfer { to: C })), []);
    assert_eq!(rig.core.successor(), Some(B), "although n3 holds more");
    assert_eq!(asked_to_campaign(&rig.step(Input::Headroom { low: true })), []);
    assert_eq!(asked_to_campaign(&all_from(&mut rig, &[2])).first(), None);
    rig.sync();
    assert_eq!(asked_to_campaign(&all_from(&mut rig, &[2])), [B]);
}

fn configuration(term: u64, index: u64, membership: Membership) -> Entry {
    let body = Body::Membership(membership.into());
    Entry { id: LogId::new(term, index), time: index, body }
}

#[test]
fn a_configuration_that_is_cut_leaves_the_one_before_in_force() {
    let mut rig = Rig::follower(3, 5, &[(4, 1)]);
    let joint = Membership { outgoing: [1, 2, 3].map(MemberId).to_vec(), ..of(&[2, 3], &[]) };
    let message = Message::Append {
        term: Term(5),
        round: 1,
        prev: LogId::new(4, 1),
        commit: Index(1),
        commit_own_term: false,
        entries: holdfast_consensus::Entries::new(vec![configuration(5, 2, joint)]).expect("one"),
    };
    rig.deliver(B, message);
    assert_eq!(in_force(&rig), (2, vec![2, 3], vec![1, 2, 3]), "in force before it is committed");
    let out = rig.deliver(C, append(6, 1, (4, 1), 1, &[(6, 2)]));
    assert!(events(&out).contains(&Event::Membership { at: Index(1) }), "{out:?}");
    assert_eq!(in_force(&rig), (1, vec![1, 2, 3], vec![]));
}

/// A member that was removed while it was cut off campaigns when it is back.
#[test]
fn a_removed_member_that_was_not_told_disturbs_nobody() {
    let before = recovered(in_term(5), &of(&[1, 2], &[]), &[(5, 1)]);
    let mut rig = Rig::with(CoreConfig::new(ME), before);
    rig.deliver(B, append(5, 1, (5, 1), 1, &[]));
    for pre in [true, false] {
        let out = rig.deliver(C, ask(9, pre, (5, 9), false));
        assert_eq!(sent_to(&out, C), [vote(5, pre, 9, false)]);
    }
    assert_eq!((rig.core.leader(), rig.core.hard().term), (Some(B), Term(5)));
}

/// The leader that took it in may be replaced before anybody commits that, and then it never was a member.
#[test]
fn a_learner_was_a_member_once_the_entry_that_names_it_is_committed() {
    let named_at = |to: Membership, committed| {
        let mut before = recovered(in_term(4), &of(&[2, 3], &[]), &[(4, 1), (4, 2)]);
        before.memberships.push((Index(2), to));
        before.commit = Index(committed);
        Rig::with(CoreConfig::new(ME), before).core.named_at()
    };
    assert_eq!(named_at(of(&[2, 3], &[1]), 1), Index(0));
    assert_eq!(named_at(of(&[2, 3], &[1]), 2), Index(2));
    assert_eq!(named_at(of(&[1, 2, 3], &[]), 1), Index(2), "it followed before it voted");
}

/// A member whose log ends with its removal by n2, the other one of two voters; `committed` is known.
fn left_out(committed: u64) -> Rig {
    let joint = Membership { outgoing: vec![ME, B], ..of(&[2], &[]) };
    let mut before = recovered(in_term(4), &of(&[1, 2], &[]), &[(4, 1), (4, 2), (4, 3)]);
    before.memberships.extend([(Index(2), joint), (Index(3), of(&[2], &[]))]);
    before.commit = Index(committed);
    Rig::with(CoreConfig::new(ME), before)
}

/// n2 lacks the last entry and needs the vote of this member, whose log is longer: if this one did not
/// campaign either, nobody would ever lead.
#[test]
fn a_member_that_a_change_leaves_out_may_still_have_to_lead_it_to_its_end() {
    let mut rig = left_out(2);
    rig.deliver(B, ask(5, true, (4, 2), false));
    rig.elect(2, 5);
    rig.sync();
    assert_eq!(rig.core.commit(), Index(2), "it counts for nothing itself");
    all_from(&mut rig, &[2]);
    assert_eq!(rig.core.commit(), Index(4));
    assert_eq!(asked_to_campaign(&rig.after(1_000)), [B]);
    assert_eq!(rig.core.role(), RoleKind::Follower);

    let mut rig = left_out(3);
    rig.after(10 * SECOND);
    assert_eq!(rig.core.role(), RoleKind::Follower, "what is committed needs it no more");
}

/// Who was cut off during a change knows neither newcomers nor that it is a member itself; without its
/// vote there might be no majority.
#[test]
fn a_vote_goes_by_log_and_term_and_not_by_configuration() {
    let before = recovered(in_term(5), &of(&[2, 3], &[]), &[(5, 1)]);
    let mut rig = Rig::with(CoreConfig::new(ME), before);
    rig.deliver(E, ask(6, false, (5, 2), false));
    assert_eq!(sent_to(&rig.sync(), E), [vote(6, false, 6, true)]);
    rig.after(10 * SECOND);
    assert_eq!(rig.core.role(), RoleKind::Follower, "but it never campaigns itself");
    assert_eq!(rig.core.hard().term, Term(6));
}

#[test]
fn a_leader_that_leaves_under_load_asks_one_voter_alone() {
    for (quick, slow) in [(2, 3), (3, 2)] {
        let mut rig = leader_of(&[1, 2, 3], &[], &[2, 3]);
        begin(&mut rig, &[2, 3], &[]);
        all_from(&mut rig, &[2, 3]);
        rig.propose(0..1);
        rig.sync();
        // The change is committed, and the write behind it is not.
        let mut out = all_from(&mut rig, &[quick]);
        out.extend(rig.deliver(MemberId(slow), ack(5, 1, (5, 4))));
        out.extend(rig.after(1_000));
        out.extend(all_from(&mut rig, &[slow]));
        out.extend(rig.after(1_000));
        assert_eq!(rig.core.role(), RoleKind::Follower);
        let mut asked = asked_to_campaign(&out);
        asked.dedup();
        assert_eq!(asked.len(), 1, "{asked:?} split the vote");
    }
}

#[test]
fn a_quorum_is_lost_by_the_configuration_in_force_however_well_the_one_before_answers() {
    const MS: Micros = 1_000;
    let mut rig = leader_of(&[1, 2, 3], &[], &[2, 3]);
    rig.after(100 * MS);
    all_from(&mut rig, &[3]);
    rig.after(150 * MS);
    all_from(&mut rig, &[2]);
    rig.after(50 * MS);
    begin(&mut rig, &[1, 3], &[]);
    rig.after(100 * MS - 1);
    assert_eq!(rig.core.role(), RoleKind::Leader);
    let why = StepDown::LostQuorum;
    assert!(events(&rig.after(1)).contains(&Event::SteppedDown { term: Term(5), why }));
}
