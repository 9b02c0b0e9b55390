//! A node's signal handlers. By default, most signals would end the process without a leadership
//! transfer or a log line.

use holdfast_env::{self as env, Task, process};
use std::io::Read;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;

/// Signals that stop a node.
const STOP: [(i32, &str); 4] = [
    (rustix::process::Signal::TERM.as_raw(), "SIGTERM"),
    (rustix::process::Signal::INT.as_raw(), "Ctrl-C"),
    (rustix::process::Signal::QUIT.as_raw(), "SIGQUIT"),
    (
        rustix::process::Signal::XCPU.as_raw(),
        "its CPU time limit was reached (LimitCPU, or ulimit -t)",
    ),
];

/// Signals that are only logged, with their messages.
const HARMLESS: [(i32, &str); 4] = [
    (rustix::process::Signal::USR1.as_raw(), "SIGUSR1 means nothing to a node"),
    (rustix::process::Signal::USR2.as_raw(), "SIGUSR2 means nothing to a node"),
    (rustix::process::Signal::ALARM.as_raw(), "SIGALRM means nothing to a node"),
    (
        rustix::process::Signal::XFSZ.as_raw(),
        "a file reached this process's size limit; raise the limit (LimitFSIZE, or ulimit -f)",
    ),
];

/// Installs the handlers. The task returns the reason when the node should stop. With `with_stdin`,
/// that includes the end of standard input, which the parent process holds open.
pub(super) fn asked_to_stop(with_stdin: bool) -> Task<&'static str> {
    if let Some(simulated) = process::simulated() {
        return env::spawn(async move {
            simulated.terminate.notified().await;
            STOP[0].1
        });
    }
    let terminal = has_terminal();
    for (number, meaning) in HARMLESS {
        let Some(mut signal) = take(number) else { continue };
        env::spawn(async move {
            while signal.recv().await.is_some() {
                tracing::info!("{meaning}");
            }
        });
    }
    let [term, interrupt, quit, cpu] = STOP.map(|(number, _)| take(number));
    let hangup = take(rustix::process::Signal::HUP.as_raw());
    env::spawn(async move {
        tokio::select! {
            biased;
            () = next(term) => STOP[0].1,
            () = next(interrupt) => STOP[1].1,
            () = next(quit) => STOP[2].1,
            () = next(cpu) => STOP[3].1,
            () = hung_up(hangup, terminal) => "its terminal was closed",
            () = stdin_end(with_stdin) => "the process that started it has ended",
        }
    })
}

fn take(number: i32) -> Option<Signal> {
    match signal(SignalKind::from_raw(number)) {
        Ok(signal) => Some(signal),
        Err(e) => {
            tracing::error!("cannot handle signal {number}: {e}");
            None
        }
    }
}

async fn next(signal: Option<Signal>) {
    let Some(mut signal) = signal else { return std::future::pending().await };
    if signal.recv().await.is_none() {
        std::future::pending().await
    }
}

fn has_terminal() -> bool {
    process::is_terminal(&std::io::stdin())
}

/// Returns when the node's terminal is closed. Any other SIGHUP, such as one from log rotation,
/// requests a reload. Only certificates are reloaded, and they have their own handler.
async fn hung_up(hangup: Option<Signal>, had_terminal: bool) {
    let Some(mut hangup) = hangup else { return std::future::pending().await };
    while hangup.recv().await.is_some() {
        if had_terminal && !has_terminal() {
            return;
        }
        tracing::info!(
            "SIGHUP: reloading certificates, if any; the configuration is only read at \
             startup, and logs go to standard error"
        );
    }
}

/// Waits for the end of standard input on a thread of its own, which the exit of the process ends.
async fn stdin_end(wanted: bool) {
    if !wanted {
        return std::future::pending().await;
    }
    let (ended, end) = oneshot::channel();
    std::thread::spawn(move || {
        let mut rest = [0; 64];
        while matches!(std::io::stdin().read(&mut rest), Ok(n) if n > 0) {}
        if ended.send(()).is_err() {
            tracing::debug!("the node had ended before its standard input");
        }
    });
    if end.await.is_err() {
        tracing::debug!("the watcher of standard input ended early");
    }
}
