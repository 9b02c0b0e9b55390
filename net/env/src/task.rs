//! Tasks and blocking jobs.
//!
//! Both are boxed before they reach tokio, so its task machinery is compiled once instead of once per call site.

use crate::{Pending, simulation, sleep};
use std::any::Any;
use std::fmt;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::runtime::{EnterGuard, Handle};
use tokio::sync::oneshot;

/// A blocking job.
pub(crate) type Job = Box<dyn FnOnce() + Send>;

/// Why a task has no result.
#[derive(Debug)]
pub enum Interrupted {
    /// It panicked with this payload.
    Panicked(Box<dyn Any + Send>),
    /// The runtime is shutting down.
    Cancelled,
}

impl fmt::Display for Interrupted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Panicked(payload) = self else { return f.write_str("the task was cancelled") };
        let text = payload.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| payload.downcast_ref::<&str>().copied());
        write!(f, "the task panicked ({})", text.unwrap_or("no message"))
    }
}

/// The result of a task or a blocking job. Dropping it does not stop the work.
#[derive(Debug)]
pub struct Task<T>(pub(crate) oneshot::Receiver<std::thread::Result<T>>);

impl<T> Future for Task<T> {
    type Output = Result<T, Interrupted>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(cx).map(|result| match result {
            Ok(result) => result.map_err(Interrupted::Panicked),
            Err(_) => Err(Interrupted::Cancelled),
        })
    }
}

/// Runs a future, and returns its panic as an error.
///
/// # Errors
/// The payload of the panic.
pub async fn catch_panic<F: Future + Unpin>(mut future: F) -> std::thread::Result<F::Output> {
    poll_fn(|cx| match catch_unwind(AssertUnwindSafe(|| Pin::new(&mut future).poll(cx))) {
        Ok(poll) => poll.map(Ok),
        Err(payload) => Poll::Ready(Err(payload)),
    })
    .await
}

/// Starts a task. Call it inside a tokio runtime or a simulation.
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> Task<T> {
    fn boxed<T: Send + 'static>(task: Pending<T>) -> Task<T> {
        let (sender, result) = oneshot::channel();
        // The caller may not want the result.
        start(Box::pin(async { drop(sender.send(catch_panic(task).await)) }));
        Task(result)
    }
    boxed(Box::pin(task))
}

pub(crate) fn start(task: Pending<()>) {
    match simulation() {
        Some(simulation) => simulation.spawn(task),
        None => drop(tokio::spawn(task)),
    }
}

/// Starts work that may wait for the disk, on a thread that serves no connection.
pub fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Task<T> {
    let (sender, result) = oneshot::channel();
    start_job(
        "blocking",
        Box::new(move || {
            let result = catch_unwind(AssertUnwindSafe(work));
            Box::new(move || drop(sender.send(result)))
        }),
    );
    Task(result)
}

/// Runs a job on the blocking pool, and then the job that it returns, which reports the result.
pub(crate) fn start_job(kind: &'static str, job: Box<dyn FnOnce() -> Job + Send>) {
    let Some(simulation) = simulation() else {
        return drop(tokio::task::spawn_blocking(move || job()()));
    };
    let (before, after) = simulation.latency(kind);
    simulation.spawn_blocking(Box::pin(async move {
        sleep(before).await;
        // Code outside this job has caused that cost.
        drop(simulation.take_cost());
        let report = job();
        if let Some(cost) = simulation.take_cost() {
            cost.await;
        }
        sleep(after).await;
        report();
    }));
}

/// Waits for all tasks. Returns the results of those that were not cancelled.
///
/// # Panics
/// If one of them panicked.
pub async fn join_all<T>(tasks: Vec<Task<T>>) -> Vec<T> {
    let mut results = Vec::new();
    for task in tasks {
        match task.await {
            Ok(result) => results.push(result),
            Err(Interrupted::Panicked(payload)) => std::panic::resume_unwind(payload),
            Err(Interrupted::Cancelled) => {}
        }
    }
    results
}

/// Lets other tasks run.
pub async fn yield_now() {
    match simulation() {
        Some(_) => sleep(Duration::ZERO).await,
        None => tokio::task::yield_now().await,
    }
}

/// The runtime of a host, for use from threads that do not belong to it.
#[derive(Clone, Debug)]
pub struct Runtime(Option<Handle>);

impl Runtime {
    /// The runtime of the calling task.
    ///
    /// # Panics
    /// Outside a tokio runtime or a simulation.
    #[must_use]
    pub fn current() -> Self {
        Self(simulation().is_none().then(Handle::current))
    }

    /// True inside a tokio runtime or a simulation, where [`spawn`] may be called.
    #[must_use]
    pub fn exists() -> bool {
        simulation().is_some() || Handle::try_current().is_ok()
    }

    /// Lets this thread start tasks until the guard is dropped.
    #[must_use]
    pub fn enter(&self) -> Option<EnterGuard<'_>> {
        self.0.as_ref().map(Handle::enter)
    }

    /// Blocks until the future completes.
    ///
    /// # Panics
    /// In an async task.
    pub fn block_on<F: Future>(&self, future: F) -> F::Output {
        if let Some(handle) = &self.0 {
            return handle.block_on(future);
        }
        let mut output = None;
        let simulation = simulation().expect("a simulated runtime stays on its thread");
        simulation.block_on(pin!(async { output = Some(future.await) }));
        output.expect("the simulation unwinds unless the future has completed")
    }
}
