//! Notifies the service manager with systemd's protocol (`sd_notify(3)`), if `NOTIFY_SOCKET` is
//! set.
//!
//! A node counts as started once it is ready, or once it only waits for other members. Otherwise
//! `systemctl start` on the first of three machines would wait for the second.

use holdfast_env::{self as env, clock, process};
use holdfast_node::node::{Node, Phase, Published};
use holdfast_node::stderr::say;
#[cfg(target_os = "linux")]
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The polling interval until the node has started.
const POLL_EVERY: Duration = Duration::from_millis(100);
/// The polling interval afterwards.
const IDLE: Duration = Duration::from_secs(1);
/// How often a long start extends its timeout.
const EXTEND_EVERY: Duration = Duration::from_secs(5);
/// Extends the timeout by 30 seconds.
const EXTEND: &str = "EXTEND_TIMEOUT_USEC=30000000";
/// A node that knows no leader for this long waits for other members.
const ALONE_AFTER: Duration = Duration::from_secs(15);
/// The core loop publishes at least once a second: one that is silent for this long is stuck.
const STUCK_AFTER: Duration = Duration::from_secs(10);

/// The connection to the service manager.
#[derive(Clone, Debug)]
pub(crate) struct Supervisor {
    to: Option<Arc<(UnixDatagram, SocketAddr)>>,
    /// The manager's watchdog timeout.
    watchdog: Option<Duration>,
}

impl Supervisor {
    /// Reads the manager's environment variables.
    pub(crate) fn of_this_process() -> Self {
        let var = |name: &str| process::var(name).filter(|value| !value.is_empty());
        let to = var("NOTIFY_SOCKET").and_then(|name| match open(&name) {
            Ok(to) => Some(Arc::new(to)),
            Err(e) => {
                say(format_args!("NOTIFY_SOCKET: cannot send notifications to {name}: {e}"));
                None
            }
        });
        let mine = var("WATCHDOG_PID").is_none_or(|pid| pid == std::process::id().to_string());
        let watchdog = var("WATCHDOG_USEC").and_then(|usec| usec.parse().ok());
        let watchdog = watchdog.filter(|usec| mine && *usec > 0).map(Duration::from_micros);
        Self { to, watchdog }
    }

    /// Sends assignments, one a line.
    pub(crate) fn tell(&self, state: &str) {
        let Some((socket, to)) = self.to.as_deref() else { return };
        if let Err(e) = socket.send_to_addr(state.as_bytes(), to) {
            tracing::debug!("failed to notify the service manager of {state:?}: {e}");
        }
    }

    /// Shows what the node does, in the manager's own status.
    pub(crate) fn status(&self, text: &str) {
        self.tell(&status_line(text));
    }

    /// Keeps extending the start timeout until the task is cancelled.
    pub(crate) async fn starting(&self) {
        while self.to.is_some() {
            self.tell(EXTEND);
            env::sleep(EXTEND_EVERY).await;
        }
    }

    /// Reports the node's state until the process ends.
    pub(crate) async fn attend(self, node: Arc<Node>) {
        if self.to.is_none() {
            return;
        }
        let mut pulse = Pulse { last: node.published(), at: clock::instant() };
        let (begun, mut extended, mut said) = (clock::instant(), clock::instant(), String::new());
        let mut started = false;
        // Half of what is allowed, as the protocol recommends.
        let beat = self.watchdog.map_or(IDLE, |every| (every / 2).clamp(POLL_EVERY, IDLE));
        loop {
            let now = node.published();
            let text = now.not_ready().unwrap_or_else(|| "ready".to_owned());
            if said != text {
                self.status(&text);
                said = text;
            }
            if !started && has_started(&now, clock::since(begun)) {
                started = true;
                self.tell("READY=1");
            }
            if !started && clock::since(extended) >= EXTEND_EVERY {
                extended = clock::instant();
                self.tell(EXTEND);
            }
            if pulse.beats(now) && self.watchdog.is_some() {
                self.tell("WATCHDOG=1");
            }
            env::sleep(if started { beat } else { POLL_EVERY }).await;
        }
    }
}

/// A status is one line.
fn status_line(text: &str) -> String {
    format!("STATUS={}", text.replace(['\n', '\r'], " "))
}

fn open(name: &str) -> std::io::Result<(UnixDatagram, SocketAddr)> {
    let to = match name.strip_prefix('@') {
        #[cfg(target_os = "linux")]
        Some(name) => SocketAddr::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(name)?,
    };
    let socket = UnixDatagram::unbound()?;
    // A manager that does not listen must not hold up a node.
    socket.set_nonblocking(true)?;
    Ok((socket, to))
}

/// True if the node is ready, or needs other members to become ready.
fn has_started(now: &Published, after: Duration) -> bool {
    match &now.phase {
        Phase::Waiting(_) => true,
        Phase::Running => now.replica.as_ref().is_some_and(|replica| {
            replica.not_ready.is_none() || (replica.leader.is_none() && after >= ALONE_AFTER)
        }),
        Phase::Starting | Phase::Stopping | Phase::Stopped(_) => false,
    }
}

/// Whether the core loop makes progress.
struct Pulse {
    last: Arc<Published>,
    at: Instant,
}

impl Pulse {
    /// Every publication is a new value. Before there is a replica, and while it ends, there is no loop
    /// whose silence would mean anything.
    fn beats(&mut self, now: Arc<Published>) -> bool {
        if !Arc::ptr_eq(&self.last, &now) || now.phase != Phase::Running {
            self.at = clock::instant();
            self.last = now;
        }
        clock::since(self.at) < STUCK_AFTER
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn published(phase: Phase) -> Arc<Published> {
        Arc::new(Published::of(phase, None, false))
    }

    #[test]
    fn a_silent_core_loop_loses_its_watchdog() {
        let long_ago =
            || Instant::now().checked_sub(STUCK_AFTER * 2).expect("the machine runs for longer");
        let running = published(Phase::Running);
        let mut pulse = Pulse { last: Arc::clone(&running), at: Instant::now() };
        assert!(pulse.beats(Arc::clone(&running)), "silent for a moment only");
        pulse.at = long_ago();
        assert!(!pulse.beats(Arc::clone(&running)), "stuck");
        assert!(pulse.beats(published(Phase::Running)), "it goes on");
        let waiting = published(Phase::Waiting("for n2".into()));
        pulse = Pulse { last: Arc::clone(&waiting), at: long_ago() };
        assert!(pulse.beats(waiting), "an empty node waits for others, not for itself");
    }

    #[test]
    fn node_that_waits_for_peers_has_started() {
        let after = Duration::from_secs(1);
        assert!(has_started(&published(Phase::Waiting("for n2".into())), after));
        assert!(!has_started(&published(Phase::Starting), ALONE_AFTER));
        assert!(!has_started(&published(Phase::Stopped("why".into())), ALONE_AFTER));
        assert_eq!(status_line("a\nb"), "STATUS=a b");
    }
}
