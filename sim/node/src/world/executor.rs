//! A seeded executor with virtual time.
//!
//! The next task is drawn from the *set* of woken tasks. The order of wake-ups therefore has no effect, which matters
//! because tokio's `watch` channel wakes its receivers in a random order.

use super::world;
use crate::slots::Slot;
use holdfast_consensus::Micros;
use holdfast_consensus::rng::SplitMix64;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

/// A healthy cluster needs fewer than a tenth of this many polls in a virtual second.
const POLLS_PER_SECOND_MAX: u64 = 400_000;
/// The same for tasks that exist at once.
const TASKS_MAX: usize = 20_000;

/// One life of a node, or the outside world.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ProcessId(usize);

impl ProcessId {
    /// Clients, the nemesis and the checkers.
    pub(crate) const OUTSIDE: Self = Self(0);
}

enum State {
    Running,
    /// Holds the tasks that were woken meanwhile.
    Paused(Vec<u64>),
    Dead,
}

struct Process {
    machine: Option<usize>,
    state: State,
}

struct Task {
    process: ProcessId,
    /// The generated call during which it was started.
    call: Option<Rc<Slot>>,
    waker: Waker,
    /// Absent while it is being polled.
    future: Option<Pin<Box<dyn Future<Output = ()>>>>,
    /// It was woken while it blocked in a poll.
    is_woken: bool,
}

#[derive(Clone, Default)]
struct Woken(Arc<Mutex<BTreeSet<u64>>>);

impl Woken {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct TaskWaker(u64, Woken);

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.1.lock().insert(self.0);
    }
}

pub(crate) struct Executor {
    now: Cell<Micros>,
    current: Cell<ProcessId>,
    task: Cell<u64>,
    call: RefCell<Option<Rc<Slot>>>,
    next_id: Cell<u64>,
    processes: RefCell<Vec<Process>>,
    tasks: RefCell<BTreeMap<u64, Task>>,
    timers: RefCell<BTreeMap<(Micros, u64), Waker>>,
    woken: Woken,
    rng: RefCell<SplitMix64>,
    polls: Cell<u64>,
    /// The current virtual second, and the number of polls before it.
    second: Cell<(u64, u64)>,
    hash: Cell<u64>,
}

impl Executor {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            now: Cell::new(0),
            current: Cell::new(ProcessId::OUTSIDE),
            task: Cell::new(0),
            call: RefCell::default(),
            next_id: Cell::new(0),
            processes: RefCell::new(vec![Process { machine: None, state: State::Running }]),
            tasks: RefCell::default(),
            timers: RefCell::default(),
            woken: Woken::default(),
            rng: RefCell::new(SplitMix64::new(seed)),
            polls: Cell::new(0),
            second: Cell::new((0, 0)),
            hash: Cell::new(0),
        }
    }

    pub(super) fn now(&self) -> Micros {
        self.now.get()
    }

    /// Suspends every machine for this long.
    pub(crate) fn skip(&self, duration: Micros) {
        self.now.set(self.now.get() + duration);
    }

    pub(crate) fn polls(&self) -> u64 {
        self.polls.get()
    }

    /// Covers every poll, and whatever was passed to [`Executor::trace`].
    pub(crate) fn hash(&self) -> u64 {
        self.hash.get()
    }

    pub(crate) fn trace(&self, value: u64) {
        self.hash
            .set((self.hash.get() ^ value).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(23));
    }

    pub(crate) fn current(&self) -> ProcessId {
        self.current.get()
    }

    pub(super) fn current_machine(&self) -> Option<usize> {
        self.processes.borrow()[self.current.get().0].machine
    }

    pub(crate) fn new_id(&self) -> u64 {
        self.next_id.replace(self.next_id.get() + 1)
    }

    pub(crate) fn new_process(&self, machine: usize) -> ProcessId {
        let mut processes = self.processes.borrow_mut();
        processes.push(Process { machine: Some(machine), state: State::Running });
        ProcessId(processes.len() - 1)
    }

    pub(crate) fn is_dead(&self, process: ProcessId) -> bool {
        matches!(self.processes.borrow()[process.0].state, State::Dead)
    }

    pub(crate) fn is_running(&self, process: ProcessId) -> bool {
        matches!(self.processes.borrow()[process.0].state, State::Running)
    }

    pub(crate) fn spawn(&self, process: ProcessId, future: Pin<Box<dyn Future<Output = ()>>>) {
        if self.is_dead(process) {
            return;
        }
        let id = self.new_id();
        let waker = Waker::from(Arc::new(TaskWaker(id, self.woken.clone())));
        self.tasks.borrow_mut().insert(
            id,
            Task {
                process,
                call: self.call.borrow().clone(),
                waker,
                future: Some(future),
                is_woken: false,
            },
        );
        self.woken.lock().insert(id);
    }

    /// A waker of no task. It makes a [`Executor::step`] return before time advances further.
    pub(crate) fn interrupter(&self) -> Waker {
        Waker::from(Arc::new(TaskWaker(self.new_id(), self.woken.clone())))
    }

    /// Stops polling the tasks of a process, or continues to. Its clock keeps running.
    pub(crate) fn set_paused(&self, process: ProcessId, is_paused: bool) {
        let state = &mut self.processes.borrow_mut()[process.0].state;
        match (&mut *state, is_paused) {
            (State::Running, true) => *state = State::Paused(Vec::new()),
            (State::Paused(woken), false) => {
                self.woken.lock().extend(woken.iter());
                *state = State::Running;
            }
            _ => {}
        }
    }

    /// Drops all tasks of a process. One that is being polled is dropped when its poll returns.
    pub(crate) fn kill(&self, process: ProcessId) {
        self.processes.borrow_mut()[process.0].state = State::Dead;
        let doomed: Vec<_> =
            self.tasks.borrow_mut().extract_if(.., |_, task| task.process == process).collect();
        self.enter(process, || drop(doomed));
    }

    pub(crate) fn enter<T>(&self, process: ProcessId, work: impl FnOnce() -> T) -> T {
        let outer = self.current.replace(process);
        let result = work();
        self.current.set(outer);
        result
    }

    /// Runs `work` as a part of this call.
    pub(crate) fn serve<T>(&self, call: Option<Rc<Slot>>, work: impl FnOnce() -> T) -> T {
        let outer = self.call.replace(call);
        let result = work();
        self.call.replace(outer);
        result
    }

    /// The call that the running task serves.
    pub(crate) fn call(&self) -> Option<Slot> {
        self.call.borrow().as_deref().copied()
    }

    /// The number of tasks that are being polled. All but one of them block.
    pub(crate) fn depth(&self) -> usize {
        self.tasks.borrow().values().filter(|it| it.future.is_none()).count()
    }

    /// The task that was polled last.
    pub(crate) fn task(&self) -> u64 {
        self.task.get()
    }

    pub(super) fn wake_at(&self, key: (Micros, u64), waker: &Waker) {
        self.timers.borrow_mut().insert(key, waker.clone());
    }

    /// Polls one task. Returns its machine, or the reason why the run makes no progress.
    pub(crate) fn step(&self) -> Result<Option<usize>, String> {
        let id = self.next_task()?;
        let mut tasks = self.tasks.borrow_mut();
        if tasks.len() > TASKS_MAX {
            return Err(format!("more than {TASKS_MAX} tasks exist at once"));
        }
        let Some(task) = tasks.get_mut(&id) else { return Ok(None) };
        let (process, call, waker) = (task.process, task.call.clone(), task.waker.clone());
        if let State::Paused(woken) = &mut self.processes.borrow_mut()[process.0].state {
            woken.push(id);
            return Ok(None);
        }
        task.is_woken = task.future.is_none();
        let Some(mut future) = task.future.take() else { return Ok(None) };
        drop(tasks);
        self.count_poll(id)?;
        self.task.set(id);
        self.enter(process, || {
            // The panic hook reports a panic.
            let poll = || future.as_mut().poll(&mut Context::from_waker(&waker));
            let poll = self.serve(call, || catch_unwind(AssertUnwindSafe(poll)));
            let mut tasks = self.tasks.borrow_mut();
            match (poll, tasks.get_mut(&id)) {
                (Ok(Poll::Pending), Some(task)) => {
                    task.future = Some(future);
                    self.woken.lock().extend(task.is_woken.then_some(id));
                }
                _ => {
                    tasks.remove(&id);
                    drop(tasks);
                    drop(future);
                }
            }
            Ok(self.current_machine())
        })
    }

    /// Each poll takes a microsecond, so that all events of a run have different times.
    fn count_poll(&self, id: u64) -> Result<(), String> {
        let (now, polls) = (self.now.get() + 1, self.polls.get() + 1);
        self.now.set(now);
        self.polls.set(polls);
        self.trace(id ^ now << 24);
        let (second, before) = self.second.get();
        if second != now / super::SECOND {
            self.second.set((now / super::SECOND, polls));
        } else if polls - before > POLLS_PER_SECOND_MAX {
            return Err(format!(
                "tasks were polled more than {POLLS_PER_SECOND_MAX} times in one second"
            ));
        }
        Ok(())
    }

    fn next_task(&self) -> Result<u64, String> {
        loop {
            let mut timers = self.timers.borrow_mut();
            while let Some(due) =
                timers.first_entry().filter(|first| first.key().0 <= self.now.get())
            {
                due.remove().wake();
            }
            let mut woken = self.woken.lock();
            if !woken.is_empty() {
                let position = self.rng.borrow_mut().between(0, woken.len() as u64);
                let id =
                    usize::try_from(position).ok().and_then(|at| woken.iter().nth(at).copied());
                let id = id.expect("the position is within the set");
                woken.remove(&id);
                return Ok(id);
            }
            self.now
                .set(timers.first_key_value().ok_or("every task waits, and no timer is set")?.0.0);
        }
    }
}

/// A timer.
pub(crate) struct Sleep((Micros, u64));

/// Completes after this much true time.
pub(crate) fn sleep(duration: Micros) -> Sleep {
    let world = world();
    Sleep((world.now().saturating_add(duration.max(1)), world.executor.new_id()))
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let world = world();
        if world.now() >= self.0.0 {
            return Poll::Ready(());
        }
        world.executor.wake_at(self.0, cx.waker());
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let Some(world) = super::try_world() {
            world.executor.timers.borrow_mut().remove(&self.0);
        }
    }
}
