//! The inbox of an event loop.
//!
//! Votes, appends, their responses and finished jobs never queue behind calls, of which there may be thousands. A
//! sender wakes the loop only if it sleeps, so a burst costs one wake-up.

use super::ClientCall;
use super::membership::PendingAttempt;
use crate::peer::PeerEvent;
use holdfast_consensus::fault::LogFault;
use holdfast_consensus::{Membership, Micros};
use holdfast_env as env;
use std::any::Any;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;

/// An input of the event loop.
pub(crate) enum Input {
    /// An event of the transport.
    Peer(PeerEvent),
    /// A call of a client.
    Call(Box<ClientCall>),
    /// The result of a job. Its type depends on the state machine, which the senders of other inputs need not know.
    Done(Box<dyn Any + Send>),
    /// The scrubber found corrupt entries.
    Corrupt(LogFault),
    /// An attempt to advance a membership request.
    Request(Box<PendingAttempt>),
    /// Take one step towards this configuration, if this replica leads.
    Reconcile(Membership),
    /// Grant leases of this duration from now on.
    Lease(Micros),
    /// Stop immediately, for this reason.
    Fail(String),
    /// Stop gracefully.
    Stop,
}

/// The loop has ended. The input was dropped, which answers a call.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ended;

#[derive(Default)]
struct Queues {
    priority: VecDeque<Input>,
    /// Includes requests to stop, so that earlier calls are still taken.
    calls: VecDeque<Input>,
    is_sleeping: bool,
    ended: bool,
}

#[derive(Default)]
struct Shared {
    queues: Mutex<Queues>,
    arrived: Notify,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The sending side.
#[derive(Clone)]
pub(crate) struct Sender(Arc<Shared>);

/// The receiving side.
pub(crate) struct Inbox(Arc<Shared>);

/// An empty inbox.
pub(crate) fn inbox() -> (Sender, Inbox) {
    let shared = Arc::new(Shared::default());
    (Sender(Arc::clone(&shared)), Inbox(shared))
}

fn is_call(input: &Input) -> bool {
    match input {
        Input::Call(_) | Input::Stop => true,
        Input::Peer(PeerEvent::Message { message, .. }) => message.is_call(),
        _ => false,
    }
}

impl Sender {
    /// Queues an input.
    ///
    /// # Errors
    /// [`Ended`].
    pub(crate) fn send(&self, input: Input) -> Result<(), Ended> {
        self.enqueue(|queues| match is_call(&input) {
            true => queues.calls.push_back(input),
            false => queues.priority.push_back(input),
        })
    }

    /// Queues calls in order, with nothing between them. If the loop has ended they are dropped, which answers them.
    pub(crate) fn send_calls(&self, calls: impl Iterator<Item = ClientCall>) -> Result<(), Ended> {
        self.enqueue(|queues| queues.calls.extend(calls.map(|call| Input::Call(Box::new(call)))))
    }

    /// A rejected input is dropped outside the lock, because its caller may send again.
    fn enqueue(&self, put: impl FnOnce(&mut Queues)) -> Result<(), Ended> {
        let mut queues = self.0.lock();
        if queues.ended {
            drop(queues);
            return Err(Ended);
        }
        put(&mut queues);
        let was_sleeping = std::mem::take(&mut queues.is_sleeping);
        drop(queues);
        if was_sleeping {
            self.0.arrived.notify_one();
        }
        Ok(())
    }
}

impl Inbox {
    /// Moves the queued inputs to `into`, with at most `calls` calls. Waits up to `max_wait` if the
    /// inbox is empty.
    pub(crate) async fn take(&self, into: &mut Vec<Input>, calls: usize, max_wait: Duration) {
        let mut queues = self.wait_for_input(max_wait).await;
        into.extend(queues.priority.drain(..));
        let calls = calls.min(queues.calls.len());
        into.extend(queues.calls.drain(..calls));
    }

    /// Waits up to `max_wait` for an input. It also yields if there is one, so that a busy loop cannot starve the transport.
    async fn wait_for_input(&self, max_wait: Duration) -> MutexGuard<'_, Queues> {
        let is_empty = {
            let mut queues = self.0.lock();
            let is_empty = queues.priority.is_empty() && queues.calls.is_empty();
            queues.is_sleeping = is_empty;
            is_empty
        };
        if is_empty && !max_wait.is_zero() {
            // A timeout is a normal wake-up.
            env::timeout(max_wait, self.0.arrived.notified()).await.ok();
        } else {
            env::yield_now().await;
        }
        self.0.lock()
    }

    /// The next input, if one comes within `max_wait`.
    pub(crate) async fn next(&self, max_wait: Duration) -> Option<Input> {
        let mut queues = self.wait_for_input(max_wait).await;
        queues.priority.pop_front().or_else(|| queues.calls.pop_front())
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        let mut queues = self.0.lock();
        queues.ended = true;
        let left = (std::mem::take(&mut queues.priority), std::mem::take(&mut queues.calls));
        // Dropping a call responds to its caller, which must not block on the lock.
        drop(queues);
        drop(left);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_consensus::MemberId;
    use std::thread;

    const NOW: Duration = Duration::ZERO;

    fn priority_input() -> Input {
        Input::Corrupt(LogFault::Refused(String::new()))
    }

    fn taken(inbox: &Inbox, calls: usize, max_wait: Duration) -> Vec<bool> {
        let mut inputs = Vec::new();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        runtime.expect("a runtime").block_on(inbox.take(&mut inputs, calls, max_wait));
        inputs.iter().map(is_call).collect()
    }

    #[test]
    fn calls_have_low_priority_and_a_batch_limit() {
        let (sender, inbox) = inbox();
        for input in [Input::Stop, Input::Stop, priority_input(), Input::Stop, priority_input()] {
            assert_eq!(sender.send(input), Ok(()));
        }
        assert_eq!(taken(&inbox, 2, NOW), [false, false, true, true]);
        assert_eq!(sender.send(Input::Peer(PeerEvent::Reset(MemberId(1)))), Ok(()));
        assert_eq!(taken(&inbox, 2, NOW), [false, true]);
        assert!(taken(&inbox, 2, Duration::from_millis(1)).is_empty());
        drop(inbox);
        assert_eq!(sender.send(priority_input()), Err(Ended));
    }

    #[test]
    fn send_wakes_a_sleeping_receiver() {
        let (sender, inbox) = inbox();
        let sleeper = thread::spawn(move || {
            (0..100).map(|_| taken(&inbox, 1, Duration::from_secs(60)).len()).sum::<usize>()
        });
        while sender.send(priority_input()) == Ok(()) {
            thread::yield_now();
        }
        assert!(sleeper.join().expect("it ends") >= 100);
    }
}
