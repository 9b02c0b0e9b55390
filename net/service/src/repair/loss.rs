//! The commands that declare a disk lost. They go through the repair, which is the only gate for giving up records.

use super::store_lineage;
use crate::moves::lost_copy;
use crate::revocation::waits_for_broker;
use crate::{Context, Service};
use holdfast_controller::records::{Drain, PartitionGoals};
use holdfast_controller::repair::{Census, Choices, Plan, Verdict};
use holdfast_fsm::records::Assignment;
use holdfast_node::error::Error;
use holdfast_node::node::Node;
use holdfast_node::operator::{census, former};
use holdfast_node::store::{Reader, newest_view, reading};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Takes a census, and fails unless it has every node that is not declared lost.
async fn complete_census(
    node: &Arc<Node>,
    view: &Reader,
    partition: Option<&str>,
    lost: &str,
) -> Result<Census, Error> {
    let mut goals = reading(view, PartitionGoals::read).await??;
    let header = view.held()?;
    goals.retain(&header.membership);
    let is_declared =
        |drain: &Drain| !drain.lost_disks.is_empty() && drain.lost_in_epoch == header.state_epoch;
    let is_lost = |name: &str| name == lost || goals.draining.get(name).is_some_and(is_declared);
    let census = census::take(node, partition).await?;
    match census.silent.iter().find(|(name, _)| !is_lost(name)) {
        Some((name, why)) => Err(Error::unavailable(format!(
            "{name} may have a copy, but has not listed its partitions ({why}). Follow `holdfast health`"
        ))),
        None => Ok(census),
    }
}

impl Service {
    /// Lets a partition whose owner has lost it continue on the node `to`, unless another one has a better copy.
    pub(crate) async fn continue_lost(
        &self,
        cx: &Context,
        row: &Assignment,
        to: &str,
    ) -> Result<(), Error> {
        let name = &row.stamp.name;
        let view = newest_view(&self.node, None).await?;
        let census = complete_census(&self.node, &view, Some(name), &row.owner.node).await?;
        let owned = row.clone();
        let plan =
            reading(&view, move |view| Plan::of_partition(view, &census, owned.clone())).await??;
        let finding = plan.findings.first().ok_or_else(Error::busy)?;
        if let Some(better) = finding.better_than(to) {
            let error = Error::conflict(format!(
                "{better} has a better copy of {name} than {to}; `holdfast partition repair` shows all copies. To continue on {to} \
                 anyway, add `--use {name}={to} --accept-loss` to that command"
            ));
            return Err(match finding.verdict() {
                Verdict::Conflict => error,
                Verdict::Adopt | Verdict::Lost => error.with("best_copy_on", better),
            });
        }
        let nodes = [(name.clone(), to.to_owned())].into();
        let choices = Choices { nodes, accepts_loss: true, ..Choices::default() };
        let source = choices.source(finding).ok_or_else(Error::busy)?;
        match self.reassign(cx, &view, &plan, &[(finding, source)], &BTreeSet::new()).await? {
            Some(why) => Err(Error::conflict(why)),
            None => Ok(()),
        }
    }

    /// Lets the partitions on these lost volumes continue from their best copies. Returns `None` once only those without
    /// any copy are left.
    pub(crate) async fn rescue(
        &self,
        cx: &Context,
        lost: &str,
        volumes: &BTreeSet<String>,
    ) -> Result<Option<String>, Error> {
        let choices = Choices { accepts_loss: true, ..Choices::default() };
        let view = newest_view(&self.node, None).await?;
        if let Some(why) = waits_for_broker(&self.node, lost, lost_copy(&self.node, lost)?).await? {
            return Ok(Some(why));
        }
        let census = match complete_census(&self.node, &view, None, lost).await {
            Ok(census) => census,
            Err(why) => return Ok(Some(why.message)),
        };
        let mut plan = census::plan(&view, census, &choices).await?;
        plan.findings.retain(|finding| {
            finding.best().is_some() && volumes.contains(&finding.row.owner.volume.to_string())
        });
        let mut due = Vec::new();
        for finding in &plan.findings {
            let name = &finding.row.stamp.name;
            let source = choices.source(finding).ok_or_else(|| {
                Error::conflict(format!(
                    "the copies of {name} conflict; choose one with `holdfast partition repair`"
                ))
            })?;
            due.push((finding, source));
        }
        let waits_for = self.reassign(cx, &view, &plan, &due, &BTreeSet::new()).await?;
        if waits_for.is_none() {
            // The leader places the remaining partitions next, even if none was due here.
            store_lineage(&self.node, &plan).await?;
            former::withdraw(&self.node, &[lost.to_owned()].into()).await?;
        }
        Ok(waits_for)
    }
}
