//! The channels to a running group, whatever its state machine is.

use super::GroupStatus;
use super::runtime::{Input, Waiting};
use crate::clock;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

/// Bytes of calls of one group that wait for their outcome; beyond it callers get `Busy`.
const CALL_BYTES: usize = 32 << 20;
/// What a call is charged in addition to its command.
const CALL_OVERHEAD: usize = 256;
/// How much longer than its deadline a call is waited for: the replica answers at the deadline.
const GRACE: Duration = Duration::from_millis(1500);

#[derive(Clone, Debug)]
pub(super) struct Handle {
    pub(super) inputs: mpsc::UnboundedSender<Input>,
    pub(super) status: watch::Receiver<Arc<GroupStatus>>,
    room: Arc<Semaphore>,
}

impl Handle {
    pub(super) fn new(
        inputs: mpsc::UnboundedSender<Input>,
        status: watch::Receiver<Arc<GroupStatus>>,
    ) -> Self {
        Self { inputs, status, room: Arc::new(Semaphore::new(CALL_BYTES)) }
    }

    pub(super) async fn call(&self, call: Call, within: Duration) -> Outcome {
        let bytes = match &call {
            Call::Propose { command } | Call::ProposeUnique { command } => command.len(),
            Call::Confirm { question } => question.len(),
            Call::Barrier | Call::Transfer { .. } => 0,
        };
        let weight = u32::try_from(bytes + CALL_OVERHEAD).unwrap_or(u32::MAX);
        let Ok(permit) = Arc::clone(&self.room).try_acquire_many_owned(weight) else {
            return Outcome::NotCommitted(Refusal::Busy);
        };
        let (reply, outcome) = oneshot::channel();
        let micros = u64::try_from(within.as_micros()).unwrap_or(u64::MAX);
        let deadline = clock::now().saturating_add(micros);
        let waiting = Waiting { reply, _permit: permit };
        if self.inputs.send(Input::Call { call, deadline, waiting }).is_err() {
            return Outcome::NotCommitted(Refusal::Stopping);
        }
        match tokio::time::timeout(within.saturating_add(GRACE), outcome).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Outcome::Unknown(Refusal::Stopping),
            Err(_) => Outcome::Unknown(Refusal::Deadline),
        }
    }

    /// A status that reflects everything the group had committed before the call.
    pub(super) async fn confirmed_status(
        &self,
        until: Instant,
    ) -> Result<Arc<GroupStatus>, String> {
        let left = || until.saturating_duration_since(Instant::now());
        let unconfirmed = || "no quorum confirmed a read in time".to_owned();
        let mut status = self.status.clone();
        if let Some(why) = status.borrow().not_ready() {
            return Err(why.to_owned());
        }
        let Outcome::Ready { applied, .. } = self.call(Call::Barrier, left()).await else {
            return Err(unconfirmed());
        };
        let published = status.wait_for(|status| status.replica.applied.last.index >= applied);
        match tokio::time::timeout(left(), published).await {
            Ok(Ok(status)) => Ok(Arc::clone(&status)),
            _ => Err(unconfirmed()),
        }
    }
}
