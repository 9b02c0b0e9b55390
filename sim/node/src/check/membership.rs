//! Checks each committed configuration of the metadata group.

use super::ledger::Ledger;
use super::quorum::{GROUPS, truth};
use super::{ensure, finish};
use crate::world::machine::Machine;
use crate::world::{SECOND, World, sleep};
use holdfast_consensus::{MemberId, Membership, Micros};
use std::rc::Rc;

/// The silence after which a rule may replace a member, less the drift of clocks.
pub(crate) const SILENCE: Micros = 59 * SECOND;
/// The pause that ends a series of replacements by a rule, less the time that one may take.
const INTERVAL: Micros = 3_400 * SECOND;

/// Every change needs a request or a rule, and no removal takes the quorum of the streams group.
pub(super) fn on_commit(world: &World, ledger: &Ledger) -> Result<(), String> {
    let log = &ledger.metadata;
    let mut configurations = log.configurations(log.end() - 1..=log.end());
    let (Some(old), Some(new)) = (configurations.next(), configurations.next()) else {
        return Ok(());
    };
    let intents = &mut *world.intents.borrow_mut();
    for name in old.names.values().chain(new.names.values()) {
        let named = |members: &Membership| {
            Vec::from_iter(members.names.iter().filter(|it| it.1 == name).map(|it| *it.0))
        };
        let (since, silent_since) = intents.emptied.get(name).copied().unwrap_or((0, Micros::MAX));
        let rules = || log.records("members", since);
        let may_replace = rules().any(|it| it["replace_after_s"].is_u64())
            && world.now().saturating_sub(silent_since) >= SILENCE;
        let is_replacement = named(old).len().max(named(new).len()) > 1;
        let by_rule = is_replacement && may_replace;
        for member in named(new) {
            let may_join = intents.joins.contains(name)
                || by_rule
                || !is_replacement
                    && rules().any(|it| it["join"] == "learner" || it["join"] == "voter");
            ensure!(old.names.contains_key(&member) || may_join, "{name} was added unasked");
            let is_unfit = |it: &Machine| {
                it.outdated_until.get() == Micros::MAX
                    || it.peer_token.get() != world.setup.has_peer_token.then_some('a')
            };
            ensure!(
                !world.machines.iter().any(|it| it.name == *name && is_unfit(it)),
                "the unfit node {name} has joined"
            );
            let may_vote = intents.votes.contains(name)
                || by_rule
                || !is_replacement && rules().any(|it| it["join"] == "voter");
            let is_promoted = new.voters.contains(&member) && !old.voters.contains(&member);
            ensure!(!is_promoted || may_vote, "{name} was promoted unasked");
        }
        for member in named(old).into_iter().filter(|it| has_left(old, new, it)) {
            if !intents.removals.contains(&member) {
                ensure!(by_rule, "{name} was removed unasked");
                world.mark("replaced-by-a-rule");
                intents.replaced.retain(|(_, at)| world.now() - at < INTERVAL);
                intents.replaced.push((old.voters.clone(), world.now()));
                ensure!(
                    intents.replaced[0].0.iter().any(|it| new.voters.contains(it)),
                    "a rule replaced {name}, the last of the voters, within an hour"
                );
            }
            if old.voters.contains(&member) {
                keeps_quorum(&ledger.streams.members(), name, new)?;
            }
        }
    }
    Ok(())
}

/// A node says that it votes in every group only once each group that it knows has committed that.
pub(crate) async fn audit_votes(world: Rc<World>, number: usize) {
    let machine = &world.machines[number];
    let lacks_vote = |group: usize| {
        let (truth, ledger) = (truth(&world), world.ledger.borrow());
        let (log, group) = (ledger.log(group), &truth.groups[group]);
        let has_voted = |id| log.configurations(0..=log.end()).any(|it| it.is_voter(id));
        log.end() >= group.committed.index.0.max(1)
            && !group.replicas[number].id.is_some_and(has_voted)
    };
    while !world.ledger.borrow().is_closed {
        let knows_streams = || {
            world
                .ledger
                .borrow()
                .metadata
                .record(&format!("groups/{}", GROUPS[1]), machine.applied())["founded"]
                .is_object()
        };
        let group = (0..2).find(|it| {
            machine.node().is_some() && lacks_vote(*it) && (*it == 0 || knows_streams())
        });
        if let Some(group) = group
            && finish::votes(&world, machine).await.is_ok()
            && lacks_vote(group)
        {
            world.fail(
                "health",
                format!("{} claims a vote in group {}", machine.name, GROUPS[group]),
            );
        }
        sleep(SECOND / 20).await;
    }
}

fn has_left(old: &Membership, new: &Membership, member: &MemberId) -> bool {
    match old.voters.contains(member) {
        true => !new.voters.contains(member),
        false => old.learners.contains(member) && !new.names.contains_key(member),
    }
}

fn keeps_quorum(streams: &Membership, leaving: &String, nodes: &Membership) -> Result<(), String> {
    let stays = |voter: &&MemberId| {
        let name = streams.name_of(**voter);
        name != *leaving && nodes.names.values().any(|it| *it == name)
    };
    let staying = streams.voters.iter().filter(stays).count();
    ensure!(
        streams.voters.is_empty() || 2 * staying > streams.voters.len(),
        "the removal of {leaving} takes the quorum of the streams group {streams:?}"
    );
    Ok(())
}
