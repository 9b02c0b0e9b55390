//! Finds the members that are connected, but do not answer questions. Their process may be frozen.
//!
//! Invariant: a member is silent only after it has taken an election timeout longer than a majority. So slow links
//! between all members silence nobody.

use crate::admin::Survey;
use crate::host_core::HostCore;
use crate::question::Question;
use holdfast_consensus::{Index, MemberId};
use holdfast_durable::internal::can_be_asked;
use holdfast_env as env;
use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;

/// Every member that can be asked answers this at once.
const PING: Question = Question::Trial(Index(0));

#[derive(Default)]
pub(crate) struct Silence {
    members: Mutex<BTreeSet<MemberId>>,
    is_needed: Notify,
}

impl Silence {
    fn members(&self) -> MutexGuard<'_, BTreeSet<MemberId>> {
        self.members.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// True if the member has missed its last ping. It also asks for another round of pings.
    pub(crate) fn covers(&self, member: MemberId) -> bool {
        self.is_needed.notify_one();
        self.members().contains(&member)
    }
}

/// Pings the members for as long as a caller needs the result, or one of them is silent.
pub(crate) async fn watch(host: &HostCore) {
    loop {
        if host.silence.members().is_empty() {
            host.silence.is_needed.notified().await;
        }
        let builds = host.member_builds().into_iter();
        let members = builds.filter(|it| it.runs.as_ref().is_some_and(can_be_asked));
        let mut survey = Survey::new(host, members.map(|it| it.member), PING);
        while survey.advance_with_majority().await {
            host.silence.members().retain(|member| !survey.answers().contains_key(member));
        }
        *host.silence.members() = survey.awaited().collect();
        env::sleep(Duration::from_millis(host.settings.timing.heartbeat_ms)).await;
    }
}
