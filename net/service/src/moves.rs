//! Moves of single partitions. An operator starts one, and the brokers report when it is complete.

use super::comparison::check_arrival;
use super::leader::{POLL_EVERY, Pending, Progress, Relay, Routed};
use super::partitions::Partition;
use super::revocation::{revoke_lease, waits_for_broker};
use super::{Context, Need, Service};
use holdfast_consensus::Membership;
use holdfast_controller::Proposal;
use holdfast_controller::moves::{self, LOST_AFTER};
use holdfast_controller::records::PartitionGoals;
use holdfast_controller::revocation::OldCopy;
use holdfast_env as env;
use holdfast_fsm::command::SetTarget;
use holdfast_fsm::records::{Assignment, Owner, VolumeId};
use holdfast_fsm::{Answer, Command, rules};
use holdfast_host::clock;
use holdfast_node::auth::grants::{Access, Subject};
use holdfast_node::error::{Error, Kind};
use holdfast_node::node::Node;
use holdfast_node::node::copy::wanted;
use holdfast_node::node::owners::{Presence, presence};
use holdfast_node::node::passes::Pass;
use holdfast_node::store::{self, Reader, newest_view, reading};
use schemars::JsonSchema;
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;

/// The partition has reached its new owner.
#[derive(Serialize, JsonSchema)]
pub struct Moved {
    /// False if it was already there.
    changed: bool,
    /// Always true.
    done: bool,
    #[serde(flatten)]
    partition: Partition,
}

#[derive(Serialize, JsonSchema)]
pub struct MoveCompleted {
    /// False if the move was already complete.
    changed: bool,
    /// Always true.
    done: bool,
    /// The number of the move.
    #[serde(rename = "move")]
    of: u64,
}

#[derive(Serialize, JsonSchema)]
pub struct MoveAborted {
    /// False if no such move was in progress.
    changed: bool,
    /// Always true.
    done: bool,
    /// The owner of the partition.
    node: String,
}

impl Service {
    /// The current assignment of a partition that the caller may write to.
    async fn assignment(
        &self,
        cx: &Context,
        (topic, number): (&str, u32),
    ) -> Result<Assignment, Error> {
        let verdict = cx.caller().must(Access::Write, Subject::Topic(topic));
        verdict.inspect_err(|why| self.audit_denial(cx, "change a move", why))?;
        rules::topic_name(topic).map_err(Error::broken)?;
        find(&newest_view(&self.node, cx.timeout_ms()).await?, topic, number).await
    }

    /// Moves a partition to the node `to`, and waits for that. With `lost`, the owner's records are not copied.
    /// With `is_recorded`, it only waits for a move that an earlier request has started, and fails if that was aborted.
    pub async fn move_partition(
        &self,
        cx: &Context,
        relay: &Relay,
        (topic, number): (&str, u32),
        to: &str,
        lost: bool,
        is_recorded: bool,
    ) -> Result<Routed<Progress<Moved>>, Error> {
        let node = &*self.node;
        let until = clock::instant() + store::timeout(node, cx.timeout_ms());
        if let Some(answer) = self.relay_with(cx, relay, lost).await? {
            return Ok(Routed::Relayed(answer));
        }
        let pending = |why: Pending| Ok(Routed::Local(Progress::Pending(why)));
        let row = self.assignment(cx, (topic, number)).await?;
        while let Some(why) =
            if lost && !is_recorded { not_lost_yet(node, &row).await? } else { None }
        {
            if clock::instant() >= until {
                return pending(Pending::new(why));
            }
            env::sleep(POLL_EVERY).await;
        }
        let changed = is_recorded || start_move(self, cx, &row, to, lost).await?;
        loop {
            let view = node.reader().ok_or_else(|| Error::not_ready("the store is not open"))?;
            let row = find(view, topic, number).await?;
            if row.owner.node == to && row.target.is_none() {
                let moved = Moved { changed, done: true, partition: Partition::of(&row) };
                return Ok(Routed::Local(Progress::Done(moved)));
            }
            if row.target.as_ref().is_none_or(|target| target.owner.node != to) {
                return Err(Error::conflict(format!("the move of {topic}/{number} was aborted")));
            }
            if clock::instant() >= until {
                let from = &row.owner.node;
                let why = format!(
                    "{topic}/{number} is on its way from {from} to {to}, and its records are copied first"
                );
                return pending(Pending::new(why).recorded(true));
            }
            env::sleep(POLL_EVERY).await;
        }
    }

    /// Completes the move `of`, because the new owner has `length` durable records. Repeating the call with
    /// that length is harmless.
    pub async fn complete_move(
        &self,
        cx: &Context,
        partition: (&str, u32),
        of: u64,
        length: u64,
        forced: bool,
    ) -> Result<MoveCompleted, Error> {
        self.authorize(cx, Need::Recent, "change a move", |caller| match forced {
            true => caller.must(Access::Admin, Subject::Cluster),
            false => Ok(()),
        })?;
        let row = self.assignment(cx, partition).await?;
        let changed = row.stamp.incarnation != of;
        if changed {
            let is_running = row.target.as_ref().is_some_and(|it| it.stamp.incarnation == of);
            let mut cx = cx.clone();
            if forced {
                // A move that starts meanwhile must not be forced without a revocation.
                is_running.ok_or_else(moved_concurrently)?;
                let copy = old_copy(&self.node, &row).await;
                let deadline = revoke_lease(&self.node, &row.owner.node, copy, cx.timeout_ms());
                cx = cx.with_timeout(deadline.await?.left_ms());
            } else if is_running {
                check_arrival(&self.node, &row).await?;
            }
            moved(self, &cx, &moves::complete(&row, of, length, forced)).await?;
        } else if row.length != length {
            return Err(Error::conflict(format!(
                "move {of} was already completed with the length {}, and that cannot be changed; the old copy is \
                 kept if the new one lacks any of its bytes",
                row.length
            )));
        }
        Ok(MoveCompleted { changed, done: true, of })
    }

    /// Aborts the move `of`, or whichever is in progress. The owner keeps the partition.
    pub async fn abort_move(
        &self,
        cx: &Context,
        partition: (&str, u32),
        of: Option<u64>,
    ) -> Result<MoveAborted, Error> {
        cx.client(Need::Recent)?;
        let row = self.assignment(cx, partition).await?;
        if of == Some(row.stamp.incarnation) {
            return Err(Error::conflict("the move is complete, and can no longer be aborted"));
        }
        let running = row.target.as_ref().map(|target| target.stamp.incarnation);
        let wanted = running.filter(|running| of.is_none_or(|of| of == *running));
        if let Some(incarnation) = wanted {
            moved(self, cx, &moves::abort(&row, incarnation)).await?;
        }
        Ok(MoveAborted { changed: wanted.is_some(), done: true, node: row.owner.node })
    }
}

async fn find(view: &Reader, topic: &str, number: u32) -> Result<Assignment, Error> {
    let name = topic.to_owned();
    let found = reading(view, move |view| view.assignment(&name, number)).await??;
    found.value.ok_or_else(|| {
        let why = format!(
            "{topic}/{number} has no owner: the partition does not exist or is not assigned yet"
        );
        Error::new(Kind::NotFound, "not_found", why)
    })
}

/// Starts a move unless it is in progress. Returns false if there is nothing to do.
async fn start_move(
    service: &Service,
    cx: &Context,
    row: &Assignment,
    to: &str,
    lost: bool,
) -> Result<bool, Error> {
    let node = &*service.node;
    let of = format!("{}/{}", row.topic.name, row.partition);
    let published = node.published();
    let replica = published.replica.as_ref().ok_or_else(Error::busy)?;
    let live = node.live_owners(replica);
    let mut has_records = live.contains(&row.owner);
    if let Some(copy) = wanted(row, &row.owner).next().filter(|_| has_records && lost) {
        has_records = presence(node, &row.owner, &copy).await != Presence::Missing;
    }
    if row.target.is_none() && row.owner.node == to && has_records {
        return Ok(false);
    }
    if lost && has_records {
        let why = format!(
            "{} is reachable, so it is not lost; move {of} without --lost to keep its records",
            row.owner.node
        );
        return Err(Error::conflict(why));
    }
    let is_missing = !has_records && live.contains(&row.owner);
    let is_replaced = |target: &Owner| is_missing || lost && target.node == to;
    if let Some(target) = row.target.as_ref().filter(|it| !is_replaced(&it.owner)) {
        let other = &target.owner.node;
        if other == to {
            return Ok(true);
        }
        let advice = if has_records || !live.contains(&target.owner) {
            format!("`holdfast partition abort {of}` ends that")
        } else {
            format!(
                "it may have the last copy. If the owner's is permanently lost, `holdfast partition move {of} --to \
                 {other} --lost` keeps the records that have arrived"
            )
        };
        return Err(Error::conflict(format!("{of} moves to {other} already; {advice}")));
    }
    let members = &replica.membership;
    let Some(target) = live.into_iter().find(|owner| owner.node == to) else {
        if members.voters.iter().any(|voter| members.name_of(*voter) == to) {
            return Err(Error::unavailable(format!("{to} does not answer now")));
        }
        return Err(Error::conflict(format!("{to} is not a voter")));
    };
    let pass = start_pass(&service.node, members, to).await?;
    let placed = row.stamp.incarnation;
    let command = Command::SetTarget(SetTarget { of: moves::partition_ref(row), placed, target });
    if lost {
        // In one step, the target continues from a copy that it has kept instead of creating an empty one.
        service.check(cx, &command)?;
        return service.continue_lost(cx, row, to).await.map(|()| true);
    }
    let audit = service.admit(cx, &command)?;
    let result = store::propose_in(node, &pass, &Proposal::Command(command), cx.timeout_ms()).await;
    audit.finish_command(&result);
    move_number(result?.1).map(|_| true)
}

/// Starts a pass that gives a partition to the node `name`, unless that is draining.
async fn start_pass(node: &Arc<Node>, members: &Membership, name: &str) -> Result<Pass, Error> {
    let view = node.reader().ok_or_else(Error::busy)?;
    let pass = Pass::start(node, view.applied()?.0.term);
    let mut goals = reading(view, PartitionGoals::read).await??;
    goals.retain(members);
    if goals.drains(name) {
        return Err(Error::conflict(format!(
            "{name} is draining; `holdfast node resume {name}` ends that"
        )));
    }
    Ok(pass)
}

/// Returns why a move from a supposedly lost owner must wait: the owner must be silent for as long
/// as a drain requires. A responding node causes no wait. Either the move is rejected later, or the
/// node has a new disk and the old one is lost.
pub(super) fn too_early(node: &Node, row: &Assignment) -> Result<Option<String>, Error> {
    let (published, name) = (node.published(), &row.owner.node);
    let replica = published.replica.as_ref().ok_or_else(Error::busy)?;
    if node.live_owners(replica).iter().any(|owner| owner.node == *name) {
        return Ok(None);
    }
    let is_owner = |member| replica.membership.names.get(member).is_some_and(|n| n == name);
    let Some(peer) = replica.peers.iter().find(|peer| is_owner(&peer.member)) else {
        return match replica.membership.names.values().any(|n| n == name) {
            // This node is no longer the leader.
            true => Err(Error::busy()),
            false => Ok(None),
        };
    };
    // A new leader may never have received a response from the owner.
    let led_for = published.leads_since.map_or(0, |since| clock::now().saturating_sub(since));
    let silent = Duration::from_micros(peer.silent.unwrap_or(led_for));
    let why =
        || format!("{name} responded recently; it counts as lost after {LOST_AFTER:?} of silence");
    Ok((silent < LOST_AFTER).then(why))
}

/// Returns why a move from a supposedly lost owner must wait for that node or for its broker.
async fn not_lost_yet(node: &Node, row: &Assignment) -> Result<Option<String>, Error> {
    if let Some(why) = too_early(node, row)? {
        return Ok(Some(why));
    }
    waits_for_broker(node, &row.owner.node, lost_copy(node, &row.owner.node)?).await
}

/// Classifies a copy that the node `owner` is declared to have lost. Only the leader knows the live nodes.
pub(super) fn lost_copy(node: &Node, owner: &str) -> Result<OldCopy, Error> {
    let published = node.published();
    let replica = published.replica.as_ref().ok_or_else(Error::busy)?;
    Ok(OldCopy::lost_by(owner, &node.live_owners(replica)))
}

/// Finds out whether the member with the owner's name may offer the partition to its broker.
async fn old_copy(node: &Node, row: &Assignment) -> OldCopy {
    let me = node.owner();
    let peer = node.peers().seen().remove(&row.owner.node).map(|it| VolumeId(it.hello.volume));
    let volume = (me.node == row.owner.node).then_some(me.volume).or(peer);
    // A node that has not opened its partitions yet reports no volume.
    if volume.is_some_and(|it| it != row.owner.volume && it != VolumeId::default()) {
        return OldCopy::NotOffered;
    }
    match wanted(row, &row.owner).next() {
        Some(copy) if presence(node, &row.owner, &copy).await == Presence::Missing => {
            OldCopy::NotOffered
        }
        _ => OldCopy::Offered,
    }
}

/// Proposes a command about a move, and returns the move's number.
async fn moved(service: &Service, cx: &Context, command: &Command) -> Result<u64, Error> {
    move_number(service.execute(cx, command).await?.1)
}

fn moved_concurrently() -> Error {
    Error::conflict("the partition was moved concurrently; check its owner and try again")
}

pub(super) fn move_number(answer: Answer) -> Result<u64, Error> {
    match answer {
        Answer::MoveStarted { incarnation }
        | Answer::MoveCompleted { incarnation }
        | Answer::MoveAborted { incarnation } => Ok(incarnation),
        Answer::NotFound | Answer::WrongIncarnation { .. } => {
            Err(Error::conflict("the topic was deleted meanwhile"))
        }
        Answer::WrongPlacement { .. }
        | Answer::MoveUnderWay { .. }
        | Answer::NoMove { .. }
        | Answer::AlreadyOwner => Err(moved_concurrently()),
        other => Err(Error::unexpected(&other)),
    }
}
