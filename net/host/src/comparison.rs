//! Starts comparisons of the members' states, collects the hashes, and proposes the verdict.
//!
//! The leader compares at an interval. Any member also starts a comparison while its own state is in doubt: after a
//! restart, after a snapshot, and during a dispute. No write waits for any of this.

use crate::admin::Survey;
use crate::clock;
use crate::error::CallError;
use crate::host_core::HostCore;
use crate::membership::MemberBuild;
use crate::proposer::Proposer;
use crate::question::{Answer, Question};
use holdfast_consensus::{Index, MemberId, Membership};
use holdfast_durable::View;
use holdfast_durable::internal::{Report, Verdict, decide, verdict};
use holdfast_durable::protocol::Protocol;
use holdfast_env as env;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How often a member checks whether its state is in doubt, and the first pause before it repeats a comparison.
const POLL: Duration = Duration::from_millis(100);
/// How long the first comparison waits for hashes that could decide it. Each timeout doubles this, because the time
/// of an export is unknown until one has ended.
const FIRST_PATIENCE: Duration = Duration::from_secs(30);

/// What a comparison depends on, besides the states.
#[derive(PartialEq)]
struct Circumstances {
    /// The reason for which this member's state is in doubt.
    doubt: u64,
    members: Membership,
    connected: Vec<MemberId>,
}

/// When a member whose state is in doubt starts its next comparison.
struct Retry {
    circumstances: Circumstances,
    pause: Duration,
    /// `None` if a repetition under the same circumstances would have the same result.
    at: Option<Instant>,
}

struct Comparer<'a, A> {
    host: &'a HostCore,
    view: &'a View<A>,
    interval: Duration,
    patience: Duration,
    /// The builds at the last periodic comparison. Another build may read an unchanged state differently.
    compared: Vec<MemberBuild>,
    retry: Option<Retry>,
}

/// Runs until it is dropped.
pub(crate) async fn run<A: Protocol>(host: &HostCore, view: &View<A>, interval: Duration) {
    let mut comparer = Comparer {
        host,
        view,
        interval,
        patience: FIRST_PATIENCE,
        compared: Vec::new(),
        retry: None,
    };
    let mut last_turn = clock::instant();
    host.primary.state.wait_for(|it| it.caught_up).await;
    loop {
        comparer.resolve_doubt().await;
        if clock::since(last_turn) >= comparer.interval() {
            comparer.compare_as_leader().await;
            last_turn = clock::instant();
        }
        env::sleep(POLL.min(interval)).await;
    }
}

impl<A: Protocol> Comparer<'_, A> {
    /// Hashing reads the whole state, so the pause grows by a second per megabyte.
    fn interval(&self) -> Duration {
        self.interval.max(Duration::from_micros(self.view.summary().checkpoint_bytes))
    }

    fn proposer(&self) -> Proposer<'_, A> {
        Proposer::new(self.host, self.view, None, self.host.settings.write_timeout)
    }

    async fn compare_as_leader(&mut self) {
        let builds = self.host.member_builds();
        let is_due = !self.view.summary().is_compared || builds != self.compared;
        if is_due
            && self.host.primary.state.get().led_term().is_some()
            && self.proposer().gate().allows_verdicts()
            && self.compare().await.is_some()
        {
            self.compared = builds;
        }
    }

    async fn resolve_doubt(&mut self) {
        let Some(doubt) = self.view.examiner().doubt() else { return };
        let members = self.host.membership();
        let connected =
            Vec::from_iter(members.members().into_iter().filter(|it| self.host.can_ask(*it)));
        // A member that is alone learns nothing, except that its dispute ends if the others were removed.
        let is_useful = connected.len() > 1 || self.view.examiner().finding().is_some();
        if !is_useful || !self.proposer().gate().allows_verdicts() {
            return;
        }
        let circumstances = Circumstances { doubt, members, connected };
        let pause = match self.retry.as_ref().filter(|it| it.circumstances == circumstances) {
            Some(Retry { at: Some(at), pause, .. }) if clock::until(*at).is_zero() => *pause * 2,
            Some(_) => return,
            None => POLL,
        };
        let pause = pause.min(self.interval());
        let is_final = self.compare().await.is_some_and(|round| round.is_final);
        let at = (!is_final).then(|| clock::instant() + pause);
        self.retry = Some(Retry { circumstances, pause, at });
    }

    /// Returns `None` if the comparison was interrupted.
    async fn compare(&mut self) -> Option<Round> {
        let compared = self.try_compare().await;
        compared
            .inspect_err(|error| {
                tracing::info!("the comparison of the states is postponed: {error}")
            })
            .ok()
    }

    async fn try_compare(&mut self) -> Result<Round, CallError> {
        let at = self.proposer().propose_capture().await?;
        let host = self.host;
        let members = host.membership();
        let mut survey = Survey::new(host, members.members(), Question::Hash(at));
        let mut decided = None;
        // A slow member needs no more time after an agreement. It judges its own hash when it has one.
        while !matches!(decided, Some(Verdict::Agreed(_))) && survey.advance().await {
            decided = decide(&members, &reports(&survey));
            if survey.age() >= self.patience {
                self.patience *= 2;
                break;
            }
        }
        log(&survey, &members, at, decided);
        if let Some(decided) = decided {
            self.proposer().propose(verdict(at, decided)).await?;
        }
        let has_all_hashes =
            survey.awaited().next().is_none() && reports(&survey).len() == survey.answers().len();
        Ok(Round { is_final: has_all_hashes && !matches!(decided, Some(Verdict::Agreed(_))) })
    }
}

/// A comparison that has ended.
struct Round {
    /// Every connected member has reported its hash, and they have not agreed.
    is_final: bool,
}

fn reports(survey: &Survey<'_>) -> BTreeMap<MemberId, Report> {
    let report = |(member, answer): (&MemberId, &Answer)| match answer {
        Answer::Hash { hash: Some(Ok(hash)), is_witness } => {
            Some((*member, Report { hash: *hash, is_witness: *is_witness }))
        }
        _ => None,
    };
    survey.answers().iter().filter_map(report).collect()
}

fn log(survey: &Survey<'_>, members: &Membership, at: Index, decided: Option<Verdict>) {
    for (member, answer) in survey.answers() {
        let Answer::Hash { hash: Some(hash), is_witness } = answer else { continue };
        let name = members.name_of(*member);
        let origin = if *is_witness { "" } else { ", in a copy from a snapshot" };
        match (hash, decided) {
            (Err(why), _) => tracing::warn!("the state of {name} is not compared: {why}"),
            (Ok(hash), Some(Verdict::Agreed(agreed))) if *hash != agreed => tracing::error!(
                "{name} holds another state than a majority of the replicas: it will stop itself; see its log for details"
            ),
            (Ok(hash), Some(Verdict::Disputed)) => {
                tracing::error!(
                    "the states differ at entry {at}, where {name} has the hash {hash:016x}{origin}"
                );
            }
            _ => {}
        }
    }
}
