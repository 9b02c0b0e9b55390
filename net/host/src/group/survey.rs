//! Reads the configuration of every additional group, as of a read barrier in each.
//!
//! Membership changes of the cluster are decided on this, never on what a replica happens to have applied.

use super::GroupStatus;
use super::record::{Current, Record, UNCONFIRMED, is_bootstrapped, read_current};
use crate::clock;
use crate::handle::state::Published;
use crate::host_core::HostCore;
use holdfast_consensus::Membership;
use holdfast_consensus::message::Outcome;
use holdfast_env as env;
use std::collections::BTreeSet;
use std::time::Instant;

/// A group's configuration, confirmed by a quorum of the group.
pub(super) struct Confirmed {
    pub(super) group: u64,
    /// Its record in the metadata group.
    pub(super) record: Record,
    /// The members of the metadata group.
    pub(super) nodes: Membership,
    /// Its own members. This configuration is committed and not joint.
    pub(super) members: Membership,
    /// True for the required group, which every host runs. A program opens its groups on the nodes it chooses.
    pub(super) runs_everywhere: bool,
}

/// The required group and every group that is open on this host.
#[derive(Default)]
pub(super) struct Survey {
    pub(super) confirmed: Vec<Confirmed>,
    /// The groups that wait to bootstrap, with their records.
    pub(super) waiting: Vec<(u64, Record)>,
}

/// Reads every group's configuration. The error names the read that could not be confirmed.
pub(super) async fn survey(host: &HostCore, until: Instant) -> Result<Survey, String> {
    host.catch_up(until).await?;
    let required = host.read_registry(|registry| registry.required_group()).await?;
    let mut survey = Survey::default();
    for group in host.groups.numbers().into_iter().chain(required).collect::<BTreeSet<_>>() {
        let Current { known, nodes } = read_current(host, group, until).await.ok_or(UNCONFIRMED)?;
        if !is_bootstrapped(host, group).await {
            survey.waiting.push((group, known.record));
            continue;
        }
        let runs_everywhere = Some(group) == required;
        if !runs_everywhere && host.groups.handle(group).is_none() {
            continue;
        }
        let members = members(host, group, until).await.map_err(|why| {
            match host.registry().filter(|_| runs_everywhere) {
                Some(registry) => registry.explain_required(group, why),
                None => why.unwrap_or_else(|| {
                    format!("group {group} is not running on {}", host.settings.name)
                }),
            }
        })?;
        let members = members.ok_or_else(|| format!("group {group} is changing its members"))?;
        survey.confirmed.push(Confirmed {
            group,
            record: known.record,
            nodes,
            members,
            runs_everywhere,
        });
    }
    Ok(survey)
}

/// The committed configuration of a group, or `None` while it is changing. The error is `None` if the group is not
/// open on this host.
async fn members(
    host: &HostCore,
    group: u64,
    until: Instant,
) -> Result<Option<Membership>, Option<String>> {
    let unavailable =
        |why: &str| Some(format!("group {group} is unavailable on {}: {why}", host.settings.name));
    let unconfirmed = || unavailable("no quorum confirmed a read in time");
    let handle = host.groups.handle(group).ok_or(None)?;
    if let Some(why) = GroupStatus::of(group, &handle).not_caught_up() {
        return Err(unavailable(why));
    }
    let within = clock::until(until);
    let Outcome::Ready { applied, .. } = handle.background_barrier(within).await else {
        return Err(unconfirmed());
    };
    let covers =
        |it: &Published| it.replica.as_ref().is_some_and(|it| it.applied.last.index >= applied);
    let published = env::timeout_at(until, handle.state.wait_for(covers)).await;
    let published = published.map_err(|_| unconfirmed())?;
    Ok(published.replica.as_ref().filter(|_| published.is_settled).map(|it| it.membership.clone()))
}
