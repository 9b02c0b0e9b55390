//! Gives hyper the tasks and timers of `holdfast-env`.

use holdfast_env::{self as env, Pending, clock};
use hyper::rt::{Executor, Sleep, Timer};
use std::pin::Pin;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

#[derive(Clone)]
pub(super) struct Environment;

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for Environment {
    fn execute(&self, task: F) {
        env::spawn(task);
    }
}

impl Timer for Environment {
    fn now(&self) -> Instant {
        clock::instant()
    }

    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(self.now() + duration)
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        Box::pin(Deadline(Some(Mutex::new(Box::pin(env::sleep_until(deadline))))))
    }
}

/// `None` once it has passed, because hyper may poll it again. The mutex only makes it `Sync`.
struct Deadline(Option<Mutex<Pending<()>>>);

impl Sleep for Deadline {}

impl Future for Deadline {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if let Some(timer) = &mut self.0 {
            let timer = timer.get_mut().unwrap_or_else(PoisonError::into_inner);
            std::task::ready!(timer.as_mut().poll(cx));
            self.0 = None;
        }
        Poll::Ready(())
    }
}
