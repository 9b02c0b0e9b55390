//! Blocking work that repeats while the store is open.

use holdfast_env::{self as env, Interrupted, Task};
use std::convert::Infallible;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// A running loop. Dropping it ends the loop without waiting for it.
pub(crate) struct Periodic {
    what: &'static str,
    stop: watch::Sender<()>,
    task: Task<Result<(), Interrupted>>,
    /// Closes when the step is dropped. If the runtime shuts down, that can be after the task has ended.
    dropped: mpsc::Receiver<Infallible>,
}

impl Periodic {
    /// Runs `step` on a blocking thread again and again. Each call returns the pause before the next.
    pub(crate) fn start(
        what: &'static str,
        step: impl FnMut() -> Duration + Send + 'static,
    ) -> Self {
        let (stop, mut stopped) = watch::channel(());
        let (alive, dropped) = mpsc::channel(1);
        let mut work = (step, alive);
        let task = env::spawn(async move {
            loop {
                let pause;
                (pause, work) = env::blocking(move || (work.0(), work)).await?;
                if env::timeout(pause, stopped.changed()).await.is_ok() {
                    return Ok(());
                }
            }
        });
        Self { what, stop, task, dropped }
    }

    /// Ends the loop, and waits until `step` has been dropped.
    pub(crate) async fn join(mut self) {
        drop(self.stop);
        if let Err(why @ Interrupted::Panicked(_)) = self.task.await.flatten() {
            tracing::error!("the {} failed: {why}", self.what);
        }
        let None = self.dropped.recv().await;
    }
}
