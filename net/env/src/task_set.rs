//! Tasks that end with their owner.

use crate::task::start;
use crate::{Interrupted, Pending, Task, catch_panic};
use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use tokio::sync::oneshot;

/// A few tasks. Dropping the set cancels them.
#[derive(Debug)]
pub struct TaskSet<T>(Vec<Task<T>>);

impl<T> Default for TaskSet<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: Send + 'static> TaskSet<T> {
    /// Starts one task. Call it inside a tokio runtime or a simulation.
    pub fn of(task: impl Future<Output = T> + Send + 'static) -> Self {
        let mut set = Self::default();
        set.spawn(task);
        set
    }

    /// Starts another task.
    pub fn spawn(&mut self, task: impl Future<Output = T> + Send + 'static) {
        self.spawn_boxed(Box::pin(task));
    }

    fn spawn_boxed(&mut self, task: Pending<T>) {
        let (mut sender, result) = oneshot::channel();
        start(Box::pin(async move {
            tokio::select! {
                biased;
                () = sender.closed() => {}
                // The set may have been dropped during the last poll.
                outcome = catch_panic(task) => drop(sender.send(outcome)),
            }
        }));
        self.0.push(Task(result));
    }

    /// Cancels all tasks.
    pub fn cancel(&mut self) {
        self.0.clear();
    }

    /// Waits for a task to end, and removes it. Returns `None` if the set is empty. Cancelling the wait loses nothing.
    pub async fn join_next(&mut self) -> Option<Result<T, Interrupted>> {
        poll_fn(|cx| {
            for position in 0..self.0.len() {
                if let Poll::Ready(result) = Pin::new(&mut self.0[position]).poll(cx) {
                    self.0.remove(position);
                    return Poll::Ready(Some(result));
                }
            }
            if self.0.is_empty() { Poll::Ready(None) } else { Poll::Pending }
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[tokio::test]
    async fn dropping_the_set_cancels_a_task_that_waits() {
        let (held, released) = oneshot::channel::<()>();
        let mut set = TaskSet::of(async move {
            let _held = held;
            std::future::pending().await
        });
        set.spawn(async { 7 });
        assert_matches!(set.join_next().await, Some(Ok(7)));
        drop(set);
        assert!(released.await.is_err());
    }

    #[tokio::test]
    async fn a_panic_is_reported_once() {
        let mut set = TaskSet::<()>::of(async { panic!("expected") });
        assert_matches!(set.join_next().await, Some(Err(Interrupted::Panicked(_))));
        assert!(set.join_next().await.is_none());
    }
}
