//! Runs the jobs of a replica. The replica has at most one job per lane outstanding, so no queue grows beyond that.
//!
//! Invariant: a job that panics stops its replica, and neither its log nor its state machine is used again.

use super::RealLog;
use crate::clock;
use crate::handle::inbox::{Input, Sender};
use crate::metrics::Metrics;
use holdfast_consensus::job::{Done, Job};
use holdfast_consensus::traits::StateMachine;
use std::any::Any;
use std::convert::Infallible;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, PoisonError, mpsc};

/// Threads for the side lanes, so that one slow disk read does not delay the next segment.
const SIDE_THREADS: usize = 3;

type Task = Box<dyn FnOnce() + Send>;

/// Where jobs run.
pub(crate) enum Workers {
    /// Dedicated threads for the log, the state machine and the side lanes. Group 0 has these, so that it never waits
    /// for the pool.
    Threads([mpsc::Sender<Task>; 3]),
    /// The blocking pool of a runtime. An idle group then needs no thread.
    Pool(tokio::runtime::Handle),
}

impl Workers {
    /// Starts dedicated threads. They end when this value is dropped.
    pub(crate) fn threads() -> io::Result<Self> {
        let side = threads("holdfast-side", SIDE_THREADS)?;
        Ok(Self::Threads([threads("holdfast-log", 1)?, threads("holdfast-apply", 1)?, side]))
    }

    fn run(&self, queue: usize, task: Task) {
        match self {
            Self::Threads(queues) => queues[queue].send(task).expect("workers outlive the loop"),
            Self::Pool(runtime) => drop(runtime.spawn_blocking(task)),
        }
    }
}

fn threads(name: &str, count: usize) -> io::Result<mpsc::Sender<Task>> {
    let (sender, tasks) = mpsc::channel::<Task>();
    let tasks = Arc::new(Mutex::new(tasks));
    for number in 0..count {
        let name = if count == 1 { name.to_owned() } else { format!("{name}-{number}") };
        let tasks = Arc::clone(&tasks);
        let next = move || tasks.lock().unwrap_or_else(PoisonError::into_inner).recv().ok();
        let work = move || std::iter::from_fn(next).for_each(|task| task());
        std::thread::Builder::new().name(name).spawn(work)?;
    }
    Ok(sender)
}

/// The reason to stop after a panic.
pub(super) fn panicked(what: &str, payload: &(dyn Any + Send)) -> String {
    let text = payload.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| payload.downcast_ref::<&str>().copied()).unwrap_or("no message");
    format!("{what} panicked ({text}); fix the cause and start this member again")
}

/// The log and the state machine of a replica, and the workers that use them.
pub(crate) struct Lanes<M> {
    log: Arc<Mutex<RealLog>>,
    machine: Arc<Mutex<M>>,
    workers: Workers,
    inbox: Sender,
    metrics: Arc<Metrics>,
    /// Each outstanding job holds a clone, so `idle` disconnects when the last one has ended.
    busy: mpsc::Sender<Infallible>,
    idle: mpsc::Receiver<Infallible>,
}

impl<M: StateMachine> Lanes<M> {
    pub(crate) fn new(
        (log, machine): (RealLog, M),
        workers: Workers,
        inbox: Sender,
        metrics: Arc<Metrics>,
    ) -> Self {
        let (log, machine) = (Arc::new(Mutex::new(log)), Arc::new(Mutex::new(machine)));
        let (busy, idle) = mpsc::channel();
        Self { log, machine, workers, inbox, metrics, busy, idle }
    }

    /// Starts a job. Its result arrives in the inbox.
    pub(super) fn run(&self, job: Job<RealLog, M>) {
        const UNPOISONED: &str = "a lane gets no job after a panic";
        match job {
            Job::Log(job) => {
                let log = Arc::clone(&self.log);
                self.spawn(0, job.kind(), move || {
                    Done::Log(job.run(&mut log.lock().expect(UNPOISONED)))
                });
            }
            Job::Apply(job) => {
                let machine = Arc::clone(&self.machine);
                self.spawn(1, job.kind(), move || {
                    Done::Apply(job.run(&mut machine.lock().expect(UNPOISONED)))
                });
            }
            Job::Side(lane, job) => self.spawn(2, job.kind(), move || Done::Side(lane, job.run())),
        }
    }

    fn spawn(
        &self,
        queue: usize,
        kind: &'static str,
        job: impl FnOnce() -> Done<RealLog, M> + Send + 'static,
    ) {
        let (inbox, metrics, busy) =
            (self.inbox.clone(), Arc::clone(&self.metrics), self.busy.clone());
        let task = move || {
            let begun = clock::now();
            let input = match catch_unwind(AssertUnwindSafe(job)) {
                Ok(done) => Input::Done(Box::new(done)),
                Err(payload) => Input::Fail(panicked(&format!("the {kind} job"), &*payload)),
            };
            metrics.job(kind, clock::now().saturating_sub(begun));
            if inbox.send(input).is_err() {
                // The next start finds whatever the job made durable.
                tracing::debug!("a job ended after the event loop");
            }
            drop(busy);
        };
        self.workers.run(queue, Box::new(task));
    }

    /// Blocks until the outstanding jobs have ended. Returns `None` if one of them panicked while it used the log or
    /// the state machine.
    pub(super) fn join(self) -> Option<(RealLog, M)> {
        drop((self.busy, self.workers));
        let Err(mpsc::RecvError) = self.idle.recv();
        let log = Arc::into_inner(self.log)?.into_inner().ok()?;
        Some((log, Arc::into_inner(self.machine)?.into_inner().ok()?))
    }
}
