//! Completes a rolling upgrade of an application.
//!
//! Invariant: every check comes before the entry after which the old build cannot return.

use crate::admin::ask;
use crate::clock;
use crate::error::CallError;
use crate::host_core::HostCore;
use crate::membership::MemberBuild;
use crate::proposer::{Proposer, barrier};
use crate::question::{Answer, Question};
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::{Index, MemberId};
use holdfast_durable::View;
use holdfast_durable::internal::{Trial, can_be_asked, judge};
use holdfast_durable::protocol::Protocol;
use holdfast_env as env;
use std::time::Duration;

/// How often an idle member checks whether every member runs its build.
const POLL: Duration = Duration::from_millis(500);
/// The pause while a member has yet to apply a trial.
const TRIAL_POLL: Duration = Duration::from_millis(10);
/// Each member waits this much longer than the one before it, so that they usually share one trial.
const TURN: Duration = Duration::from_millis(50);
/// The least pause after a failed trial. A command may have repaired the state since.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// Moves the cluster to this build whenever that is due. The states must be equal only if the application `is_compared`.
pub(crate) async fn run<A: Protocol>(host: &HostCore, view: &View<A>, is_compared: bool) {
    let mut retry_at = clock::instant();
    let mut fresh_after = None;
    loop {
        env::timeout(POLL, host.upgrade_wanted.notified()).await.ok();
        // A trial reads the whole state, so its time grows by a second per megabyte.
        let by_size = Duration::from_micros(view.summary().checkpoint_bytes);
        let proposer = Proposer::new(host, view, None, host.settings.write_timeout + by_size);
        if !proposer.is_upgrade_due() {
            view.withhold_upgrade(None);
            retry_at = clock::instant();
            fresh_after = None;
        } else if clock::until(retry_at).is_zero() {
            match attempt(host, view, &proposer, &mut fresh_after, is_compared).await {
                Ok(true) => {}
                Ok(false) => retry_at = clock::instant() + RETRY_AFTER + by_size,
                Err(error) => {
                    tracing::debug!("the upgrade of the cluster is postponed: {error}");
                    env::sleep(TRIAL_POLL).await;
                }
            }
        }
    }
}

/// Returns false if the upgrade is withheld. A trial after the index `fresh_after` is recent enough to be judged. That
/// outlasts an attempt, because a migration may take longer than any timeout.
async fn attempt<A: Protocol>(
    host: &HostCore,
    view: &View<A>,
    proposer: &Proposer<'_, A>,
    fresh_after: &mut Option<Index>,
    is_compared: bool,
) -> Result<bool, CallError> {
    if fresh_after.is_none() {
        barrier(&host.primary, proposer.remaining()).await?;
        *fresh_after = Some(view.summary().applied);
        let me = host.peers.me().member;
        let before_me = host.member_builds().into_iter().take_while(|build| build.member != me);
        env::sleep(before_me.map(|_| TURN).sum()).await;
    }
    if proposer.upgrade_entry().await?.is_none() {
        return Ok(true);
    }
    let latest = view.summary().trials.pop_last().map(|(at, _)| at);
    let at = match latest.filter(|at| Some(*at) > *fresh_after) {
        Some(at) => at,
        None => proposer.propose_trial().await?,
    };
    *fresh_after = None;
    let trials = collect(host, view, proposer, at).await?;
    let trials = Vec::from_iter(trials.into_iter().map(|(build, trial)| (build.name, trial)));
    if let Err(why) = judge(&trials, is_compared) {
        if view.withhold_upgrade(Some(why.clone())).as_ref() != Some(&why) {
            tracing::error!("the cluster keeps its version: {why}");
        }
        return Ok(false);
    }
    // A member may have been rolled back during the trial.
    if let Some(entry) = proposer.upgrade_entry().await? {
        proposer.propose(entry).await?;
    }
    Ok(true)
}

/// The trials of the members, or the hashes of their databases. It waits for a majority, and gives the others half of the time. A member has no trial if it
/// runs a later build or Holdfast 0.1.4, or has installed a snapshot in place of that entry.
pub(crate) async fn collect<A: Protocol>(
    host: &HostCore,
    view: &View<A>,
    proposer: &Proposer<'_, A>,
    at: Index,
) -> Result<Vec<(MemberBuild, Trial)>, CallError> {
    let me = host.peers.me().member;
    let patience = proposer.remaining() / 2;
    let mut trials = Vec::new();
    let mut awaited = host.member_builds();
    awaited.retain(|build| build.runs.as_ref().is_some_and(can_be_asked));
    loop {
        for build in std::mem::take(&mut awaited) {
            let answer = match build.member == me {
                true => Some(trial_at(view, at)),
                false => ask(host, build.member, Question::Trial(at), proposer.remaining()).await,
            };
            match answer {
                Some(Answer::Trial(trial)) => trials.extend(trial.map(|trial| (build, trial))),
                _ => awaited.push(build),
            }
        }
        let absent = Vec::from_iter(awaited.iter().map(|build| build.member));
        let may_answer = |member: &MemberId| *member == me || host.peers.accepts_admin(*member);
        if !absent.iter().any(may_answer) || proposer.remaining() <= patience {
            proposer.require_majority_without(&absent)?;
            return if trials.is_empty() {
                Err(CallError::Rejected(Refusal::Busy))
            } else {
                Ok(trials)
            };
        }
        env::sleep(TRIAL_POLL).await;
    }
}

/// This member's answer about the trial or the capture at an index.
pub(crate) fn trial_at<A: Protocol>(view: &View<A>, at: Index) -> Answer {
    let mut summary = view.summary();
    match summary.export_hash {
        _ if summary.applied < at => Answer::Later,
        Some((index, hash)) if index == at => {
            hash.map_or(Answer::Later, |hash| Answer::Trial(Some(hash)))
        }
        _ => Answer::Trial(summary.trials.remove(&at)),
    }
}
