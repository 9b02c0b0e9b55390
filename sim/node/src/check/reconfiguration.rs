//! Checks a membership change when a leader starts it, against what that leader must know by then.

use super::ensure;
use super::quorum::{GROUPS, service_time, truth};
use crate::world::{MILLISECOND, SECOND, World};
use holdfast_consensus::{MemberId, Membership, Micros};

/// No rule promotes a learner while a voter has been silent for this long.
const UNAVAILABLE_AFTER: Micros = 2 * SECOND;
/// A member counts as lost after a second of silence, which may start a heartbeat before its fault.
const LOST_AFTER: Micros = 700 * MILLISECOND;

/// The leader has planned the change after the time `since`.
pub(super) fn on_start(
    world: &World,
    (leader, group): (usize, usize),
    [old, new]: [&Membership; 2],
    since: Micros,
) -> Result<(), String> {
    let (truth, now) = (truth(world), world.now());
    let all = &truth.groups[group];
    let is_down = |machine, at, silence| truth.is_down((leader, machine), at, silence);
    // A member whose directory was just replaced has no machine.
    let is_known =
        new.members().iter().all(|it| all.machine_of(*it).is_some() || !new.is_voter(*it));
    ensure!(
        !is_known || all.has_quorum(new, |it| !is_down(it, now, all.election(world))),
        "starts a change whose quorum is down"
    );
    for member in new.voters.iter().filter(|it| !old.voters.contains(it)) {
        let name = new.name_of(*member);
        ensure!(old.learners.contains(member), "promotes {name}, which is no learner");
        ensure!(
            all.machine_of(*member).is_none_or(|it| !is_down(it, now, 2 * all.election(world))),
            "promotes {name}, which is down"
        );
        if group == 0
            && new.voters.len() > old.voters.len()
            && !world.intents.borrow().votes.contains(&name)
        {
            // The rule may have decided as soon as it applied to the learner.
            let log = &world.ledger.borrow().metadata;
            let applies = |at: &u64| {
                log.record("members", *at)["join"] == "voter"
                    && log.configurations(*at..=*at).any(|it| it.learners.contains(member))
            };
            let decided =
                (1..=log.end()).find(applies).and_then(|at| log.step(at)).map_or(now, |it| it.at);
            // A new leader has not counted any silence yet.
            let has_counted = all.replicas[leader]
                .works_since
                .is_some_and(|at| at + UNAVAILABLE_AFTER + SECOND + truth.slack < decided);
            let mut voters = old.voters.iter().filter_map(|it| all.machine_of(*it));
            ensure!(
                !voters.any(|it| is_down(
                    it,
                    decided,
                    if has_counted { UNAVAILABLE_AFTER } else { now }
                )),
                "promotes {name} by a rule while a voter is down"
            );
        }
    }
    for node in old.voters.iter().filter(|it| group == 0 && !new.voters.contains(it)) {
        let machine = all.machine_of(*node).filter(|_| all.leader() == Some(leader));
        ensure!(
            !world.intents.borrow().suspects.contains(&old.name_of(*node))
                || machine.is_none_or(|it| now > all.replicas[it].works_at + LOST_AFTER),
            "removes {node} as lost, although it has just worked"
        );
        is_prepared(world, leader, *node, since)?;
    }
    // The plan follows a barrier, which has a timeout.
    let recent = now.saturating_sub(world.setup.write_timeout_ms * MILLISECOND);
    let since = if truth.hosts[leader].sound_from <= recent { since.max(recent) } else { since };
    let changed =
        old.names.keys().chain(new.names.keys()).filter(|it| rank(old, **it) != rank(new, **it));
    changed
        .filter(|_| group > 0)
        .try_for_each(|it| follows_node(world, *it, [old, new], since.saturating_sub(SECOND / 2)))
}

/// A group that waits to bootstrap learns of a removal first, or it could bootstrap with the removed voter.
/// A group that runs has taken the vote of a node that is not lost.
fn is_prepared(world: &World, leader: usize, node: MemberId, since: Micros) -> Result<(), String> {
    let (truth, planned) = (truth(world), world.now().saturating_sub(3 * service_time(world)));
    let is_prompt = truth.works(0, leader, planned);
    let since = if is_prompt { planned.max(since) } else { since };
    let machine =
        truth.groups[0].machine_of(node).filter(|it| world.machines[*it].is_enabled.get());
    let machine =
        machine.filter(|it| !world.intents.borrow().suspects.contains(&world.machines[*it].name));
    let member = machine.and_then(|it| truth.groups[1].replicas[it].id).filter(|_| is_prompt);
    ensure!(
        member.is_none_or(|it| !world.ledger.borrow().streams.members().is_voter(it)),
        "removes {node}, which still votes in the streams group"
    );
    let (log, key) = (&world.ledger.borrow().metadata, format!("groups/{}", GROUPS[1]));
    ensure!(
        log.records(&key, log.end_at(since))
            .any(|it| it.is_null() || it["founded"].is_object() || it["leaving"]["node"] == node.0),
        "removes {node} without telling the streams group, which is about to bootstrap"
    );
    Ok(())
}

/// Zero for a stranger or an outgoing voter, one for a learner and two for a voter.
fn rank(members: &Membership, member: MemberId) -> u8 {
    if members.voters.contains(&member) { 2 } else { members.learners.contains(&member).into() }
}

/// A member of the streams group moves only towards the role that its node has had in the metadata group since a time.
fn follows_node(
    world: &World,
    member: MemberId,
    [old, new]: [&Membership; 2],
    since: Micros,
) -> Result<(), String> {
    let (log, key) = (&world.ledger.borrow().metadata, format!("groups/{}", GROUPS[1]));
    let (name, first) = (
        if old.names.contains_key(&member) { old } else { new }.name_of(member),
        log.end_at(since),
    );
    let registered =
        log.records(&key, 0).map(|it| &it["here"][&name]).find(|it| it["member"] == member.0);
    let node = registered
        .and_then(|it| it["node"].as_u64())
        .ok_or(format!("changes {name}, which has not registered"))?;
    let mut wanted = log.records(&key, first).flat_map(|record| {
        let here = &record["here"][&name];
        let limit = match () {
            () if here["node"] == node && here["member"] != member.0 => 0,
            () if record["leaving"]["node"] == node => 1,
            () => 2,
        };
        // An announcement may have expired.
        let ranks = log.configurations(first..=log.end()).map(|it| rank(it, MemberId(node)));
        ranks.flat_map(move |it| [it, it.min(limit)])
    });
    let (from, to) = (rank(old, member), rank(new, member));
    ensure!(
        wanted.any(|it| it.cmp(&from) == to.cmp(&from)),
        "changes the role of {name} in the streams group, unlike that of its node since index {first}"
    );
    Ok(())
}
