//! Runs reads of the store without starving the threads that serve sockets.

use crate::error::Error;
use holdfast_env as env;
use holdfast_fsm::View;
use tokio::sync::Semaphore;

/// Threads for client sockets and additional groups. The transport and group 0 have their own.
pub const IO_THREADS: usize = 4;

/// Concurrent reads on the threads that serve connections. Half of the threads stay free, so that a slow disk delays
/// neither other requests nor the event loops of additional groups.
static INLINE_READS: Semaphore = Semaphore::const_new(IO_THREADS / 2);

/// Concurrent reads on blocking threads. Each can hold a page of several MiB that is not yet a response.
static BLOCKING_READS: Semaphore = Semaphore::const_new(8);

/// Concurrent scans, each of which can hold 64 MiB.
static SCANS: Semaphore = Semaphore::const_new(4);

/// Runs a read on this thread, which takes microseconds, or on a blocking thread if too many are running.
pub async fn reading<T: Send + 'static>(
    view: &View,
    read: impl FnOnce(&View) -> T + Send + 'static,
) -> Result<T, Error> {
    // The simulations of a process must not share the limits.
    if env::has_threads()
        && let Ok(_permit) = INLINE_READS.try_acquire()
    {
        return Ok(read(view));
    }
    blocking(&BLOCKING_READS, view, read).await
}

/// Runs a read that may take long on a blocking thread. Short reads do not queue behind it.
pub async fn scanning<T: Send + 'static>(
    view: &View,
    read: impl FnOnce(&View) -> T + Send + 'static,
) -> Result<T, Error> {
    blocking(&SCANS, view, read).await
}

async fn blocking<T: Send + 'static>(
    limit: &'static Semaphore,
    view: &View,
    read: impl FnOnce(&View) -> T + Send + 'static,
) -> Result<T, Error> {
    let permit = if env::has_threads() { Some(limit.acquire().await) } else { None };
    let view = view.clone();
    // The read keeps its permit even if the caller gives up.
    env::blocking(move || (read(&view), permit).0)
        .await
        .map_err(|e| Error::internal(format!("the state could not be read: {e}")))
}
