//! Finds out whether a learner has applied its data. One that has only stored the log may be unable to use it.

use crate::admin::Survey;
use crate::clock;
use crate::host_core::HostCore;
use crate::question::Question;
use holdfast_consensus::{Index, MemberId};
use holdfast_env as env;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// How long a learner is asked about one entry, and how long its answer counts.
const LIFETIME: Duration = Duration::from_secs(10);

/// For each learner, when it has confirmed, or `None` while it is being asked. The questions outlast the attempts at
/// a promotion, which may be shorter than a round trip.
#[derive(Clone, Default)]
pub(crate) struct AppliedLearners(Arc<Mutex<BTreeMap<MemberId, Option<Instant>>>>);

impl AppliedLearners {
    fn all(&self) -> MutexGuard<'_, BTreeMap<MemberId, Option<Instant>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// True if the learner has recently had what this member had applied. Otherwise it is asked about `applied`.
    pub(crate) fn includes(&self, host: Arc<HostCore>, learner: MemberId, applied: Index) -> bool {
        let mut all = self.all();
        all.retain(|_, confirmed| confirmed.is_none_or(|at| clock::since(at) < LIFETIME));
        if let Some(confirmed) = all.get(&learner) {
            return confirmed.is_some();
        }
        all.insert(learner, None);
        let learners = self.clone();
        env::spawn(async move {
            // A member answers this question only once it has applied the entry.
            let mut survey = Survey::new(&host, [learner], Question::Trial(applied));
            while survey.age() < LIFETIME && survey.advance().await {}
            match survey.is_missing(learner) {
                true => learners.all().remove(&learner),
                false => learners.all().insert(learner, Some(clock::instant())),
            }
        });
        false
    }
}
