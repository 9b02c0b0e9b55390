//! Divides the file descriptors of the process between client connections and the node's own files.

use holdfast_socket::transport::Transport;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::os::fd::AsRawFd;
use tokio::sync::Semaphore;

/// An eighth of the descriptors, within these bounds, is left to the log, the store, the peers and extra connections.
const RESERVED: (u64, u64) = (256, 1024);
/// Descriptors that no lasting connection gets, however many files the node has open.
const HEADROOM: u64 = 128;
/// Connections that are served however few file descriptors there are.
const CONNECTIONS_MIN: usize = 8;

/// The open file limit, or `None` if there is none.
#[derive(Copy, Clone)]
pub(super) struct FileLimit(Option<u64>);

impl FileLimit {
    /// Raises the soft limit to the hard one.
    pub(super) fn raise() -> Self {
        if holdfast_env::simulation().is_some() {
            return Self(None);
        }
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        match setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
            Ok(()) => Self(maximum),
            Err(e) => {
                tracing::debug!("failed to raise the open file limit: {e}");
                Self(current)
            }
        }
    }

    /// How many connections are served of those that the configuration allows.
    pub(super) fn connections(self, wanted: usize) -> usize {
        // A semaphore panics if it gets too many permits.
        let wanted = wanted.min(Semaphore::MAX_PERMITS);
        let Some(files) = self.0 else { return wanted };
        let room = files.saturating_sub((files / 8).clamp(RESERVED.0, RESERVED.1));
        let room = usize::try_from(room).unwrap_or(usize::MAX).max(CONNECTIONS_MIN);
        if room < wanted {
            tracing::warn!(
                "the open file limit of {files} allows only {room} HTTP connections, but \
                 http_connections is {wanted}; raise the limit (`ulimit -n`, or LimitNOFILE of \
                 the service)"
            );
        }
        wanted.min(room)
    }

    /// False if the process is close to its limit, because it has more files open than were reserved. The kernel
    /// assigns the lowest free descriptor, so all below that of a new connection are in use.
    pub(super) fn has_room_for(self, stream: &Transport) -> bool {
        let Some(socket) = stream.socket() else { return true };
        let in_use = u64::from(socket.as_raw_fd().unsigned_abs());
        self.0.is_none_or(|files| in_use < files.saturating_sub(HEADROOM).max(HEADROOM / 2))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_leave_file_descriptors_to_the_log() {
        let allowed = |wanted, files| FileLimit(files).connections(wanted);
        assert_eq!(allowed(512, None), 512);
        assert_eq!(allowed(usize::MAX, None), Semaphore::MAX_PERMITS);
        assert_eq!(allowed(512, Some(1 << 20)), 512);
        assert_eq!(allowed(2000, Some(1024)), 768);
        assert_eq!(allowed(20_000, Some(12_000)), 10_976);
        assert_eq!(allowed(512, Some(100)), CONNECTIONS_MIN);
    }
}
