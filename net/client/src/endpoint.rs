//! Keeps one endpoint connected until the client is dropped.

use crate::link::{Link, LinkError, Target};
use crate::routes::Routes;
use holdfast_env::{clock, sleep};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The backoff after a failed connection. It doubles up to [`BACKOFF_MAX`].
const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// The first and the longest backoff after the node has asked the client to disconnect. The node
/// may need the connection slot for a busier client. A call that has no other connection ends the
/// wait, because after a rolling restart every node has asked.
const LEAVE_BACKOFF_MIN: Duration = Duration::from_secs(1);
const LEAVE_BACKOFF_MAX: Duration = Duration::from_secs(30);
/// A connection that lasts this long resets the backoffs.
const STABLE_AFTER: Duration = Duration::from_secs(60);

/// One endpoint of a client.
pub(crate) struct Endpoint {
    /// Its position in the client's list.
    pub(crate) position: usize,
    /// Its address and TLS settings.
    pub(crate) to: Target,
    /// The name that the client reports.
    pub(crate) name: String,
    /// The token that the client authenticates with.
    pub(crate) token: Option<String>,
}

impl Endpoint {
    /// Connects, and reconnects whenever the connection ends, until the client is dropped.
    pub(crate) async fn run(self, routes: Weak<Routes>) {
        let (mut backoff, mut leave_backoff) = (BACKOFF_MIN, LEAVE_BACKOFF_MIN);
        loop {
            let started = clock::instant();
            let ended = self.run_connection(&routes).await;
            let Some(routes) = routes.upgrade() else { return };
            if clock::since(started) > STABLE_AFTER {
                (backoff, leave_backoff) = (BACKOFF_MIN, LEAVE_BACKOFF_MIN);
            }
            // Subscribe before calls see the disconnect, so that no request to reconnect is missed.
            let mut reconnect_requests = routes.reconnect_requests();
            let failed = ended.is_err();
            routes.on_disconnected(
                self.position,
                ended.err().unwrap_or_else(|| "the node closed the connection".into()),
            );
            drop(routes);
            if failed {
                sleep(backoff).await;
                backoff = (2 * backoff).min(BACKOFF_MAX);
                continue;
            }
            sleep(BACKOFF_MIN).await;
            tokio::select! {
                biased;
                () = sleep(leave_backoff) => {}
                request = reconnect_requests.changed() => if request.is_err() { return },
            }
            (backoff, leave_backoff) = (BACKOFF_MIN, (2 * leave_backoff).min(LEAVE_BACKOFF_MAX));
        }
    }

    /// Runs one connection from the handshake until it closes.
    async fn run_connection(&self, routes: &Weak<Routes>) -> Result<(), String> {
        let connected = Link::connect(&self.to, &self.name, self.token.as_deref()).await;
        let (link, driver) = connected.map_err(|e| describe(&e))?;
        {
            let Some(routes) = routes.upgrade() else { return Ok(()) };
            routes.on_connected(self.position, Arc::new(link))?;
        }
        let on_leader = |term, leader| {
            if let Some(routes) = routes.upgrade() {
                routes.on_leader(term, leader);
            }
        };
        driver.run(on_leader).await.map_err(|e| describe(&e))
    }
}

fn describe(error: &LinkError) -> String {
    match error {
        LinkError::Io(e) if e.kind() == std::io::ErrorKind::UnexpectedEof => {
            "the node closed the connection".to_owned()
        }
        other => other.to_string(),
    }
}
