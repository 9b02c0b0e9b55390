//! A runtime with one thread of its own. Its tasks wake each other without a context switch, and never wait for the
//! tasks of the caller's runtime. In a simulation they are ordinary tasks.

use crate::{Runtime, has_threads};
use std::io;
use std::thread::{Builder, JoinHandle};
use tokio::runtime::EnterGuard;
use tokio::sync::oneshot;

/// Dropping it cancels its tasks and waits for its thread, so none of its tasks may own it.
#[derive(Debug)]
pub struct Executor {
    runtime: Runtime,
    thread: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Executor {
    /// Starts the thread.
    ///
    /// # Errors
    /// The thread or its runtime cannot be started.
    pub fn start(name: &str) -> io::Result<Self> {
        if !has_threads() {
            return Ok(Self { runtime: Runtime::current(), thread: None });
        }
        let ((stop, stopped), (report, started)) = (oneshot::channel(), std::sync::mpsc::channel());
        // The thread builds the runtime, because dropping one in the caller's task would panic.
        let thread = Builder::new().name(name.to_owned()).spawn(move || {
            let report = |result| report.send(result).expect("the caller waits for the result");
            match tokio::runtime::Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => runtime.block_on(async {
                    report(Ok(Runtime::current()));
                    stopped.await.ok();
                }),
                Err(e) => report(Err(e)),
            }
        })?;
        let runtime = started.recv().map_err(io::Error::other)??;
        Ok(Self { runtime, thread: Some((stop, thread)) })
    }

    /// Until the guard is dropped, the tasks, timers and sockets that this thread creates belong to the executor.
    #[must_use]
    pub fn enter(&self) -> Option<EnterGuard<'_>> {
        self.runtime.enter()
    }
}

impl Drop for Executor {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.thread.take() {
            drop(stop);
            // The panic hook has already reported a panic of the thread.
            thread.join().ok();
        }
    }
}
