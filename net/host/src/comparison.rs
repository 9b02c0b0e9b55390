//! Starts comparisons of the members' states, collects the hashes, and proposes the verdict.
//!
//! The leader compares at an interval. Any member also starts a comparison while its own state is in doubt: after a
//! restart, after a snapshot, after it has abstained, and during a dispute.

use crate::admin::Survey;
use crate::clock;
use crate::error::CallError;
use crate::host_core::HostCore;
use crate::membership::MemberBuild;
use crate::proposer::Proposer;
use crate::question::{Answer, Question};
use holdfast_consensus::verdict::{Basis, Report, Verdict, decide, witnessed};
use holdfast_consensus::{Index, MemberId, Membership};
use holdfast_durable::View;
use holdfast_durable::internal::{Progress, verdict};
use holdfast_durable::protocol::Protocol;
use holdfast_env as env;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// How often a member checks whether its state is in doubt, and the first pause before it repeats a comparison.
const POLL: Duration = Duration::from_millis(100);
/// How long a comparison waits for hashes that could decide it, besides the time that exports are known to take.
const PATIENCE: Duration = Duration::from_secs(30);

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
    /// True if the hashes differed in the last comparison that this member has started.
    has_seen_difference: bool,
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
        has_seen_difference: false,
        compared: Vec::new(),
        retry: None,
    };
    let mut last_turn = clock::instant();
    host.primary.state.wait_for(|it| it.caught_up).await;
    loop {
        comparer.resolve_doubt().await;
        host.is_checking_state.store(false, Ordering::Relaxed);
        if clock::since(last_turn) >= comparer.interval() {
            comparer.compare_as_leader().await;
            last_turn = clock::instant();
        }
        env::sleep(POLL.min(interval)).await;
    }
}

/// Runs until it is dropped. A party to a dispute installs no snapshot, so it cannot reach a verdict that the leader has
/// compacted. It therefore asks the other members whether the dispute is over.
pub(crate) async fn watch_dispute<A: Protocol>(host: &HostCore, view: &View<A>) {
    loop {
        host.primary.state.wait_for(|it| it.dispute.is_some()).await;
        if let Some(disputed_at) = view.examiner().disputed_at() {
            let members = host.membership().members().into_iter();
            let asked = members.filter(|member| host.peers.accepts_newest_admin(*member));
            let mut survey = Survey::new(host, asked, Question::Decided(disputed_at));
            while survey.advance_with_majority().await {}
            if survey.answers().values().any(|answer| *answer == Answer::Decided(true)) {
                view.examiner().on_decided_elsewhere(disputed_at);
            }
        }
        env::sleep(host.settings.election_timeout()).await;
    }
}

impl<'a, A: Protocol> Comparer<'a, A> {
    /// Hashing reads the whole state, so it gets a second per megabyte.
    fn time_by_size(&self) -> Duration {
        Duration::from_micros(self.view.summary().checkpoint_bytes)
    }

    fn interval(&self) -> Duration {
        self.interval.max(self.time_by_size())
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
        self.finish_last().await?;
        let at = self.proposer().propose_capture().await?;
        let members = self.host.membership();
        let (survey, mut decided) = self.collect(&members, at).await;
        log(&survey, &members, at, decided);
        let differs = decided == Some(Verdict::Disputed);
        // A member that has just restarted, or was busy, can decide the next comparison. A dispute would stop all writes.
        let is_skipped = |answer: &Answer| matches!(answer, Answer::Hash { hash: None, .. });
        if differs && !self.has_seen_difference && survey.answers().values().any(is_skipped) {
            decided = None;
        }
        self.has_seen_difference = differs;
        if let Some(decided) = decided {
            self.proposer().propose(verdict(at, decided)).await?;
        }
        let has_all_hashes =
            survey.awaited().next().is_none() && reports(&survey).len() == survey.answers().len();
        Ok(Round { is_final: has_all_hashes && !matches!(decided, Some(Verdict::Agreed(_))) })
    }

    /// Waits for the last comparison, unless it has ended in an agreement. Busy members would otherwise keep missing
    /// each other's captures. It also concludes a comparison whose member has stopped, or has given up.
    async fn finish_last(&self) -> Result<(), CallError> {
        let mut finished = Index(0);
        loop {
            let at = self.view.summary().captured_at;
            if at <= finished.max(self.view.examiner().agreed_at()) {
                return Ok(());
            }
            let (_, decided) = self.collect(&self.host.membership(), at).await;
            if let Some(agreed @ Verdict::Agreed(_)) = decided
                && at > self.view.examiner().agreed_at()
            {
                self.proposer().propose(verdict(at, agreed)).await?;
            }
            finished = at;
        }
    }

    /// A slow member needs no more time after an agreement. It judges its own hash when it has one.
    async fn collect(&self, members: &Membership, at: Index) -> (Survey<'a>, Option<Verdict>) {
        let mut survey = Survey::new(self.host, members.members(), Question::Hash(at));
        let mut hashes = BTreeMap::new();
        let mut limit = PATIENCE + self.time_by_size();
        // Before the first export has ended, nothing says how long one takes.
        let is_exporting = || self.view.examiner().progress(at) == Progress::Running;
        while (survey.age() < limit || hashes.is_empty() && is_exporting())
            && survey.advance().await
        {
            let earlier = std::mem::replace(&mut hashes, reports(&survey));
            if hashes.len() > earlier.len() {
                limit = PATIENCE + self.time_by_size().max(2 * survey.age());
            }
            if let Some(hash) = witnessed(members, &hashes) {
                return (survey, Some(Verdict::Agreed(hash)));
            }
        }
        let disputed_at = self.view.examiner().disputed_at();
        let basis = Basis::of(disputed_at, members, self.host.peers.configured_at());
        (survey, decide(members, &hashes, basis))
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
