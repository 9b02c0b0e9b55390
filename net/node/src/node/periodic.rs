//! Blocking work that repeats while the store is open.

use holdfast_env::{self as env, Interrupted, Task};
use std::time::Duration;
use tokio::sync::watch;

/// A running loop. Dropping it ends the loop without waiting for it.
pub(crate) struct Periodic {
    what: &'static str,
    stop: watch::Sender<()>,
    task: Task<Result<(), Interrupted>>,
}

impl Periodic {
    /// Runs `step` on a blocking thread again and again. Each call returns the pause before the next.
    pub(crate) fn start(
        what: &'static str,
        mut step: impl FnMut() -> Duration + Send + 'static,
    ) -> Self {
        let (stop, mut stopped) = watch::channel(());
        let task = env::spawn(async move {
            loop {
                let pause;
                (pause, step) = env::blocking(move || (step(), step)).await?;
                if env::timeout(pause, stopped.changed()).await.is_ok() {
                    return Ok(());
                }
            }
        });
        Self { what, stop, task }
    }

    /// Ends the loop, and waits until `step` has been dropped.
    pub(crate) async fn join(self) {
        drop(self.stop);
        if let Err(why @ Interrupted::Panicked(_)) = self.task.await.flatten() {
            tracing::error!("the {} failed: {why}", self.what);
        }
    }
}
