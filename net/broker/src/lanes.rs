//! Work that runs side by side, so that an owner which does not respond delays only its own records.

use crate::Failed;
use futures_util::StreamExt;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout_at};

/// Each lane has a name, and runs one job at a time. The jobs advance only inside the waits of this type.
#[derive(Default)]
pub(crate) struct Lanes<'a> {
    jobs: FuturesUnordered<LocalBoxFuture<'a, (String, Result<(), Failed>)>>,
    busy: BTreeSet<String>,
    /// The busy lanes that nobody has waited for yet.
    new: BTreeSet<String>,
    /// The error of each lane's last job, so that it is logged once.
    errors: BTreeMap<String, String>,
}

impl<'a> Lanes<'a> {
    /// Starts a job, unless the lane is still busy with its last one.
    pub(crate) fn start(
        &mut self,
        lane: String,
        job: impl Future<Output = Result<(), Failed>> + 'a,
    ) {
        if self.busy.insert(lane.clone()) {
            self.new.insert(lane.clone());
            self.jobs.push(Box::pin(async { (lane, job.await) }));
        }
    }

    /// Waits until the jobs that were just started have ended, but no longer than `patience`.
    pub(crate) async fn settle(&mut self, patience: Duration) {
        let deadline = Instant::now() + patience;
        while !self.new.is_empty() && self.end_one(deadline).await {}
        self.new.clear();
    }

    pub(crate) async fn sleep(&mut self, pause: Duration) {
        let deadline = Instant::now() + pause;
        while self.end_one(deadline).await {}
        sleep_until(deadline).await;
    }

    /// Returns false if no job has ended by the deadline.
    async fn end_one(&mut self, deadline: Instant) -> bool {
        let Ok(Some((lane, result))) = timeout_at(deadline, self.jobs.next()).await else {
            return false;
        };
        self.busy.remove(&lane);
        self.new.remove(&lane);
        self.report(&lane, result);
        true
    }

    /// Logs an error, unless the lane has just had the same one.
    pub(crate) fn report(&mut self, lane: &str, result: Result<(), Failed>) {
        let Err(error) = result.map_err(|error| error.to_string()) else {
            return drop(self.errors.remove(lane));
        };
        if self.errors.insert(lane.to_owned(), error.clone()).as_ref() != Some(&error) {
            tracing::warn!("{error}");
        }
    }
}
