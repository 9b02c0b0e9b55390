//! Carries out the [plan of a repair](holdfast_controller::repair). Every command that declares records lost consults
//! that plan too.

mod loss;
mod revival;
mod types;

pub use holdfast_controller::repair::Choices;
pub use types::{Copies, RepairPlan, Repaired};

use super::leader::{Pending, Progress, Relay, Routed};
use super::moves::{move_number, too_early};
use super::revocation::{revoke_lease, waits_for_broker};
use super::{Context, Need, Service};
use holdfast_consensus::LogId;
use holdfast_controller::Proposal;
use holdfast_controller::moves::partition_ref;
use holdfast_controller::ownership::Ownership;
use holdfast_controller::records::Decision;
use holdfast_controller::repair::{Finding, Judgement, PartitionCopy, Plan, Source, Verdict, age};
use holdfast_controller::revocation::OldCopy;
use holdfast_env as env;
use holdfast_fsm::Answer;
use holdfast_fsm::assign::Reassign;
use holdfast_fsm::command::{SetTarget, kind};
use holdfast_fsm::records::{Assignment, Owner};
use holdfast_host::clock;
use holdfast_node::auth::grants::{Access, Subject};
use holdfast_node::error::Error;
use holdfast_node::node::Node;
use holdfast_node::node::passes::Pass;
use holdfast_node::operator::census::{self, current_plan};
use holdfast_node::operator::{former, goals};
use holdfast_node::store::{self, Reader, reading, scanning};
use std::collections::BTreeSet;
use std::time::Duration;

/// The pause between two rounds. In each, every member lists its directories.
pub(super) const ROUND_PAUSE: Duration = Duration::from_millis(250);
/// The most partitions that one round reassigns, so that a request ends in time.
const PER_ROUND: usize = 64;

impl Service {
    /// This node's partition directories, or only those of one partition.
    pub async fn copies(&self, cx: &Context, partition: Option<String>) -> Result<Copies, Error> {
        cx.client_or_member(Need::LocalRead)?.must(Access::Read, Subject::Cluster)?;
        census::holdings(&self.node, partition).await.map(Copies)
    }

    /// What [`Self::repair`] would do.
    pub async fn repair_plan(&self, cx: &Context, choices: &Choices) -> Result<RepairPlan, Error> {
        cx.client_or_member(Need::LocalRead)?.must(Access::Read, Subject::Cluster)?;
        let (_, plan) = current_plan(&self.node, choices).await?;
        cx.recheck(&self.node).await?;
        Ok(RepairPlan::of(&plan, choices))
    }

    /// Makes the repairs that need no further decision, and waits until their owners have the directories.
    pub async fn repair(
        &self,
        cx: &Context,
        relay: &Relay,
        choices: &Choices,
    ) -> Result<Routed<Progress<Repaired>>, Error> {
        if let Some(answer) = self.relay_with(cx, relay, true).await? {
            return Ok(Routed::Relayed(answer));
        }
        let until = clock::instant() + store::timeout(&self.node, cx.timeout_ms());
        loop {
            let (view, plan) = current_plan(&self.node, choices).await?;
            let Some(why) = self.repair_round(cx, &view, &plan, choices).await? else {
                former::withdraw(&self.node, &choices.without).await?;
                let remaining = RepairPlan::of(&plan, choices);
                return Ok(Routed::Local(Progress::Done(Repaired { done: true, remaining })));
            };
            env::sleep(ROUND_PAUSE).await;
            if clock::instant() >= until {
                return Ok(Routed::Local(Progress::Pending(Pending::new(why))));
            }
        }
    }

    /// Returns what the repair still waits for.
    async fn repair_round(
        &self,
        cx: &Context,
        view: &Reader,
        plan: &Plan,
        choices: &Choices,
    ) -> Result<Option<String>, Error> {
        if let Some((name, why)) = plan.silent.first_key_value() {
            return Err(Error::conflict(format!(
                "{name} may have newer copies, but has not listed them ({why}). Follow `holdfast health`, or leave its copies out with \
                 --without {name}"
            )));
        }
        let revivals = plan.revivals.iter().filter(|(name, _)| choices.topics.contains(*name));
        revivals.clone().try_for_each(|(name, _)| revival::require_choices(plan, name))?;
        let due = plan.findings.iter().filter_map(|it| Some((it, choices.source(it)?)));
        let due = Vec::from_iter(due);
        let mut waits_for = self.reassign(cx, view, plan, &due, &choices.without).await?;
        if !due.is_empty() {
            waits_for.get_or_insert_with(|| "the new owners are adopting their copies".to_owned());
        }
        revival::store_choices(&self.node, view, plan, choices).await?;
        for (name, revival) in revivals {
            store_lineage(&self.node, plan).await?;
            let is_settled = !plan.unplaced.contains(name) && !plan.unsettled.contains(name);
            revival::advance(&self.node, view, name, revival, is_settled).await?;
            waits_for = Some(format!("bringing back {name}"));
        }
        let preparing = |topic| format!("the owners are preparing the directories of {topic}");
        Ok(waits_for.or_else(|| plan.unsettled.first().map(preparing)))
    }

    /// Gives partitions to the nodes on which they continue. Returns what the rest waits for, if any are left.
    ///
    /// Invariant: every partition is checked before the first one changes, so a rejected plan changes nothing.
    async fn reassign(
        &self,
        cx: &Context,
        view: &Reader,
        plan: &Plan,
        due: &[(&Finding, Source<'_>)],
        without: &BTreeSet<String>,
    ) -> Result<Option<String>, Error> {
        if due.is_empty() {
            return Ok(None);
        }
        let node = &self.node;
        let published = node.published();
        let replica = published.replica.as_ref().ok_or_else(Error::busy)?;
        let live = node.live_owners(replica);
        let members = replica.membership.clone();
        let pass = Pass::start(node, view.applied()?.0.term);
        let mut ownership = scanning(view, move |view| Ownership::read(view, &members)).await??;
        store::require_supported(node, &kind::REASSIGN.to_le_bytes())?;
        let mut targets = Vec::new();
        for (finding, source) in due {
            let row = &finding.row;
            if let Some(why) = too_early(node, row)? {
                return Ok(Some(why));
            }
            if live.contains(&row.owner) && without.contains(&row.owner.node) {
                let name = &row.owner.node;
                return Err(Error::conflict(format!(
                    "{name} still runs, so its partitions are not lost; see `holdfast health`"
                )));
            }
            let target = new_owner(row, *source, &live, &ownership)?;
            let copy = old_copy(finding, &target, &live);
            if let Some(why) = waits_for_broker(node, &row.owner.node, copy).await? {
                return Ok(Some(why));
            }
            *ownership.owned.entry(target.clone()).or_default() += 1;
            targets.push((target, copy));
        }
        store_lineage(node, plan).await?;
        for ((finding, source), target) in due.iter().zip(targets).take(PER_ROUND) {
            if let Some(why) = self.continue_on(cx, view, &pass, (finding, *source), target).await?
            {
                return Ok(Some(why));
            }
        }
        Ok((due.len() > PER_ROUND)
            .then(|| format!("partitions left to repair: {}", due.len() - PER_ROUND)))
    }

    /// Stores the decision about one partition, and carries it out. Returns why the next round must decide again.
    async fn continue_on(
        &self,
        cx: &Context,
        view: &Reader,
        pass: &Pass,
        (finding, source): (&Finding, Source<'_>),
        (target, old_copy): (Owner, OldCopy),
    ) -> Result<Option<String>, Error> {
        let row = &finding.row;
        let deadline = revoke_lease(&self.node, &row.owner.node, old_copy, None).await?;
        let from = match source {
            Source::Copy(copy) => Some(copy),
            Source::EmptyOn(_) | Source::Empty => None,
        };
        let action =
            format!("repair {} on {}{}", row.stamp.name, target.node, accepted_loss(finding, from));
        let audit = self.audit(cx, [action.into()]);
        let decided = decide(&self.node, view, &row.stamp.name, from, &finding.judgement).await;
        // A decision names placements, so the served copy needs a new one to differ from a duplicate.
        let is_duplicated =
            finding.judgement.copies.iter().filter(|it| it.placed == age(&row.stamp)).count() > 1;
        let stays = from.is_some() && from == finding.served.as_ref() && !is_duplicated;
        if stays || decided.is_err() {
            audit.finish_command(&decided);
            return decided.map(|_| None);
        }
        let to = SetTarget { of: partition_ref(row), placed: row.stamp.incarnation, target };
        let proposal = Proposal::Reassign(Reassign { to, forced: true });
        let result = store::propose_in(&self.node, pass, &proposal, deadline.left_ms()).await;
        audit.finish_command(&result);
        Ok(move_number(result?.1).err().map(|why| why.message))
    }
}

/// Returns whether a broker other than the target's may serve the partition now.
fn old_copy(finding: &Finding, target: &Owner, live: &[Owner]) -> OldCopy {
    let owner = &finding.row.owner.node;
    if finding.served.is_some() && target.node != *owner {
        return OldCopy::Offered;
    }
    OldCopy::lost_by(owner, live)
}

/// Stores the clusters whose copies the plan has considered, so that a new owner continues from the same ones.
///
/// It must precede every placement that the plan causes. A cluster that was restored under 0.1.6 has no such record, and
/// its nodes accept the copies of every relative until it has one.
async fn store_lineage(node: &Node, plan: &Plan) -> Result<(), Error> {
    goals::change(node, |goals| goals.lineage.extend(plan.lineage.iter().cloned())).await
}

/// What the operator gives up by continuing from this copy, as a suffix for the audit log.
fn accepted_loss(finding: &Finding, from: Option<&PartitionCopy>) -> &'static str {
    match finding.verdict() {
        Verdict::Adopt if from == finding.best_copy() => "",
        _ if !from.is_some_and(PartitionCopy::has_records) => {
            ", accepting the loss of its records: it starts empty"
        }
        Verdict::Lost => ", accepting the loss of any newer records",
        Verdict::Adopt | Verdict::Conflict => {
            ", accepting the loss of any records that only other copies have"
        }
    }
}

/// Stores that a partition continues from this copy, and without the others that the operator has seen.
async fn decide(
    node: &Node,
    view: &Reader,
    partition: &str,
    from: Option<&PartitionCopy>,
    seen: &Judgement,
) -> Result<(LogId, Answer), Error> {
    let name = partition.to_owned();
    let earlier = reading(view, move |view| Decision::read(view, &name)).await??;
    let listed = seen.copies.iter().map(PartitionCopy::number);
    let command = earlier.choosing(from.map(PartitionCopy::number), listed).store(partition);
    match store::propose(node, &command, None).await? {
        stored @ (_, Answer::KvStored) => Ok(stored),
        (_, other) => Err(Error::unexpected(&other)),
    }
}

/// An empty partition stays with its node if that runs, and otherwise goes to the one with the fewest.
fn new_owner(
    row: &Assignment,
    source: Source<'_>,
    live: &[Owner],
    ownership: &Ownership,
) -> Result<Owner, Error> {
    let name = &row.stamp.name;
    let running = |node: &str| {
        let owner = live.iter().find(|owner| owner.node == node).cloned();
        owner.ok_or_else(|| {
            Error::unavailable(format!("{name} continues on {node}, which must be a running voter"))
        })
    };
    match source {
        Source::Copy(copy) => running(&copy.node),
        Source::EmptyOn(node) => running(node),
        Source::Empty => {
            let cost =
                |owner: &Owner| (owner.node != row.owner.node, ownership.owned_by(&owner.node));
            let owner = ownership.staying(live).into_iter().min_by_key(cost);
            // A node that drains passes the partition on later.
            owner.or_else(|| live.first().cloned()).ok_or_else(Error::busy)
        }
    }
}
