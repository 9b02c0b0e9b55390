//! Runs the sweep and the trash handling of the production [`Reconciler`] in a guarded broker.
//!
//! A pass is a future that the broker polls. It is suspended where a node's worker would block, so
//! the world keeps running while the leader responds. As on a node, passes never overlap.

use super::engine::{Broker, BrokerView, Pending};
use super::guarded::runtime_status;
use super::io::{Act, BrokerEffect, reaping_of};
use super::layout::{self, Copy};
use crate::trace::Decision;
use bytes::Bytes;
use holdfast_consensus::Micros;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_fsm::View;
use holdfast_log::mem_disk::MemDisk;
use holdfast_partitions::guard::{Keep, Proof, RuntimeStatus};
use holdfast_partitions::keeper::{Event, Host, PassError, Reconciler, Waiter};
use holdfast_partitions::plane::{PartitionStorage, Place, Volume};
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

/// How long data stays in the trash. This is short, so that a scenario loses wrongly trashed data
/// unless it is restored immediately.
const TRASH_DELAY: Micros = 1_000_000;
/// The maximum number of queries to the leader in one sweep.
const QUERIES_PER_PASS: usize = 64;

/// The reconciler of a simulated broker.
pub(super) type BrokerReconciler = Reconciler<MemDisk, View, BrokerHost>;

/// Creates a broker's reconciler.
pub(super) fn reconciler(storage: PartitionStorage<MemDisk>, view: View) -> Arc<BrokerReconciler> {
    Arc::new(Reconciler::new(storage, view, BrokerHost { mailbox: Mutex::default() }))
}

/// A pass in progress.
pub(super) struct Pass {
    future: Pin<Box<dyn Future<Output = Result<(), PassError>> + Send>>,
    /// The copies at its start, which the narration names.
    copies: Vec<Copy>,
    /// The end of the delay before a removal, or `None` if the pass waits for the leader.
    pub(super) delayed_until: Option<Micros>,
}

/// A request or a report from a pass to its broker.
enum Output {
    Ask(Bytes),
    Delay,
    Trashed(Place, Proof),
    Kept(Place, Keep),
    Restored(Place),
    Uncovered(Place),
    Reaped(String, Result<Proof, Keep>),
}

/// The values that a broker exchanges with a pass.
#[derive(Default)]
struct Mailbox {
    status: Option<RuntimeStatus>,
    nonce: u64,
    has_delay: bool,
    response: Option<Outcome>,
    outputs: Vec<Output>,
}

/// The simulated node of a reconciler.
pub(super) struct BrokerHost {
    mailbox: Mutex<Mailbox>,
}

impl BrokerHost {
    fn mailbox(&self) -> MutexGuard<'_, Mailbox> {
        self.mailbox.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn send(&self, output: Output) {
        self.mailbox().outputs.push(output);
    }

    /// Sends a request, and suspends the pass until the broker resumes it.
    async fn suspend(&self, request: Output) {
        let mut request = Some(request);
        poll_fn(|_| {
            let Some(request) = request.take() else { return Poll::Ready(()) };
            self.send(request);
            Poll::Pending
        })
        .await;
    }
}

impl Host for BrokerHost {
    fn standing(&self, volume: &Volume, state_epoch: u64) -> RuntimeStatus {
        let status = self.mailbox().status.clone().expect("`Broker::reconciler` sets the status");
        RuntimeStatus { cluster: volume.cluster, volume: volume.volume, state_epoch, ..status }
    }

    fn nonce(&self) -> u64 {
        let mut mailbox = self.mailbox();
        mailbox.nonce += 1;
        mailbox.nonce
    }

    fn ask(&self, _: Bytes) -> Outcome {
        unreachable!("a simulated broker cannot block, so its passes ask through `Waiter`")
    }

    fn done(&self, event: Event<'_>) {
        match event {
            Event::Trashed(place, proof) => {
                self.send(Output::Trashed(place.clone(), proof.clone()))
            }
            Event::PutBack(place) => self.send(Output::Restored(place.clone())),
            Event::Uncovered(place) => self.send(Output::Uncovered(place.clone())),
            Event::Created(..) | Event::Permitted(_) | Event::Reaped(_) | Event::Occupied(_) => {}
        }
    }

    fn trash_checked(&self, name: &str, result: Result<&Proof, &Keep>) {
        self.send(Output::Reaped(name.to_owned(), result.cloned().map_err(Keep::clone)));
    }
}

impl Waiter for BrokerHost {
    async fn ask(&self, question: Bytes) -> Outcome {
        self.suspend(Output::Ask(question)).await;
        self.mailbox().response.take().expect("a query ends with a response")
    }

    async fn before_removal(&self) {
        if self.mailbox().has_delay {
            self.suspend(Output::Delay).await;
        }
    }
}

impl Broker {
    /// Returns the reconciler, after giving it the replica's current status.
    pub(super) fn reconciler(&self, local: &BrokerView<'_>) -> Option<Arc<BrokerReconciler>> {
        let reconciler = self.guard.reconciler.as_ref().ok()?;
        let volume = reconciler.plane().volume();
        let mut mailbox = reconciler.host().mailbox();
        mailbox.status = Some(runtime_status(local, volume.cluster, volume.volume, 0));
        mailbox.has_delay = self.delayed.delay > 0;
        Some(Arc::clone(reconciler))
    }

    /// Starts a pass unless one is in progress.
    pub(super) fn start_sweep(&mut self, local: &BrokerView<'_>) -> io::Result<()> {
        if self.sweep.is_some() {
            return Ok(());
        }
        let copies = layout::copies(&self.disk)?;
        let Some(reconciler) = self.reconciler(local) else {
            let foreign = "the partition storage belongs to another node or cluster".to_owned();
            self.report_kept(copies, &Keep::BadStamp(foreign).to_string(), local);
            return Ok(());
        };
        let future = Box::pin(async move {
            let host = reconciler.host();
            for (place, keep) in reconciler.sweep_async(QUERIES_PER_PASS, host).await?.kept {
                host.send(Output::Kept(place, keep));
            }
            let now = host.standing(reconciler.plane().volume(), 0).now;
            reconciler.look_through_trash(now, TRASH_DELAY)?;
            Ok(())
        });
        self.sweep = Some(Pass { future, copies, delayed_until: None });
        self.resume_sweep(None, local)
    }

    /// Runs the pass until it ends or is suspended again. `response` completes its query.
    pub(super) fn resume_sweep(
        &mut self,
        response: Option<Outcome>,
        local: &BrokerView<'_>,
    ) -> io::Result<()> {
        let (Some(mut pass), Some(reconciler)) = (self.sweep.take(), self.reconciler(local)) else {
            return Ok(());
        };
        reconciler.host().mailbox().response = response;
        pass.delayed_until = None;
        let result = pass.future.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        let outputs = std::mem::take(&mut reconciler.host().mailbox().outputs);
        outputs.into_iter().for_each(|output| self.on_output(output, &mut pass, local));
        match result {
            Poll::Pending => self.sweep = Some(pass),
            Poll::Ready(Ok(())) => {}
            Poll::Ready(Err(PassError::Metadata(why))) => {
                self.report_kept(pass.copies, &format!("cannot read the metadata: {why}"), local);
            }
            Poll::Ready(Err(PassError::Plane(e))) => return Err(io::Error::other(e)),
        }
        Ok(())
    }

    /// Narrates what the reconciler has done outside a pass.
    pub(super) fn report_outputs(&mut self, local: &BrokerView<'_>) {
        let Some(reconciler) = self.reconciler(local) else { return };
        let outputs = std::mem::take(&mut reconciler.host().mailbox().outputs);
        outputs.into_iter().for_each(|output| self.report(output, &[], local));
    }

    fn on_output(&mut self, output: Output, pass: &mut Pass, local: &BrokerView<'_>) {
        match output {
            Output::Ask(question) => self.call(Pending::Sweep, Call::Confirm { question }, local),
            Output::Delay => pass.delayed_until = Some(local.now + self.delayed.delay),
            output => self.report(output, &pass.copies, local),
        }
    }

    fn report(&mut self, output: Output, copies: &[Copy], local: &BrokerView<'_>) {
        let copy = |place: &Place| copies.iter().find(|copy| copy.dir == place.dir()).cloned();
        match output {
            Output::Ask(_) | Output::Delay => unreachable!("only a pass makes requests"),
            Output::Trashed(place, proof) => {
                let act = copy(&place).map(Act::Remove);
                let action = act.map_or_else(|| format!("remove {place}"), |act| act.describe());
                self.report_permit(&action, &proof);
            }
            Output::Uncovered(place) => {
                let line = format!("restores {place}, because its owner has lost bytes");
                self.effects.push(BrokerEffect::Say(line));
            }
            Output::Kept(place, keep) => self.report_kept(copy(&place), &keep.to_string(), local),
            Output::Restored(place) => {
                self.effects.push(BrokerEffect::Say(format!("restores {place}, which is live")));
            }
            Output::Reaped(name, Ok(proof)) => self.report_permit(&reaping_of(&name), &proof),
            // The entry only has to age, so there is no decision to report.
            Output::Reaped(_, Err(Keep::TooYoung { .. })) => {}
            Output::Reaped(name, Err(keep)) => {
                self.report_keep(&reaping_of(&name), &keep.to_string())
            }
        }
    }

    /// Narrates that copies are kept, except those that the local metadata assigns to this node.
    fn report_kept(
        &mut self,
        copies: impl IntoIterator<Item = Copy>,
        why: &str,
        local: &BrokerView<'_>,
    ) {
        for copy in copies {
            if let Some(act) = self.removal_of(copy, local) {
                self.keep(&act, why);
            }
        }
    }

    /// Narrates an action that the guard has permitted.
    pub(super) fn report_permit(&mut self, action: &str, proof: &Proof) {
        let line = format!("gets a permit to {action}: {proof}");
        self.effects.push(BrokerEffect::Decided(Decision::Permits, line));
    }
}
