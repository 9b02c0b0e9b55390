//! Keeps a watch connected: failover, and resuming after the last event.

use super::connection::{Connection, Endpoint, Failure, Rejection};
use super::events::Message;
use super::{Position, Update};
use crate::Error;
use holdfast_env::{TaskSet, clock, sleep, sleep_until};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::sync::mpsc;

/// The interval between connection attempts. Earlier attempts stay open, so a hung node costs no more than this.
const STAGGER: Duration = Duration::from_millis(200);
/// The pause after a lost connection, in case a node accepts watches and ends them immediately.
const PAUSE: Duration = Duration::from_millis(50);
const TIMEOUT_MAX: Duration = Duration::from_secs(86_400);

pub(super) struct Follower {
    endpoints: Vec<Endpoint>,
    /// The endpoint in use, or the one to try next.
    current: usize,
    /// The prefix, percent-encoded.
    prefix: String,
    timeout: Duration,
    /// All changes up to here were delivered. `None` until a node has chosen the start.
    position: Option<Position>,
    /// A node has reported that the user may read all watched keys.
    complete: bool,
}

/// Why the endpoints have not accepted the watch so far.
#[derive(Default)]
struct Failures {
    unavailable: BTreeMap<usize, String>,
    compacted: BTreeMap<usize, String>,
}

impl Follower {
    pub(super) fn new(
        endpoints: Vec<Endpoint>,
        prefix: &str,
        position: Option<Position>,
        timeout: Duration,
    ) -> Result<Self, Error> {
        if endpoints.is_empty() {
            return Err(Error::Invalid("a watch needs an endpoint, as http://HOST:PORT".into()));
        }
        let prefix = utf8_percent_encode(prefix, NON_ALPHANUMERIC).to_string();
        let timeout = timeout.min(TIMEOUT_MAX);
        Ok(Self { endpoints, current: 0, prefix, timeout, position, complete: false })
    }

    /// Delivers updates until the watch fails. The task is aborted when the watch is dropped.
    pub(super) async fn run(
        mut self,
        mut connection: Connection,
        to: mpsc::Sender<Update>,
    ) -> Error {
        loop {
            let update = match self.receive(&mut connection).await {
                Ok(update) => update,
                Err(error) => return error,
            };
            let is_lost = matches!(update, Update::Reconnecting(_));
            if to.send(update).await.is_err() {
                return Error::Invalid("the watch was dropped".to_owned());
            }
            if is_lost {
                drop(connection);
                self.current = (self.current + 1) % self.endpoints.len();
                sleep(PAUSE).await;
                connection = match self.connect().await {
                    Ok(connection) => connection,
                    Err(error) => return error,
                };
            }
        }
    }

    async fn receive(&mut self, connection: &mut Connection) -> Result<Update, Error> {
        let why = match connection.message().await {
            Ok(Message::Changed(event)) => {
                self.position = Some(event.position);
                return Ok(Update::Changed(event));
            }
            Ok(Message::Progress { position, .. }) => {
                self.position = Some(position);
                return Ok(Update::Progress(position));
            }
            // Reconnecting could succeed with fewer rights, and would then leave changes out.
            Ok(Message::Ended { code, message }) if code == "forbidden" => {
                return Err(Error::Refused { code, message });
            }
            Ok(Message::Ended { message: why, .. }) | Err(why) => why,
        };
        Ok(Update::Reconnecting(format!("{}: {why}", self.endpoints[self.current])))
    }

    /// Tries the endpoints in turn until one accepts the watch.
    pub(super) async fn connect(&mut self) -> Result<Connection, Error> {
        // A node rejects a position from another history.
        let after = self.position.map(|seen| format!("&after={seen}"));
        let query = format!("only=keys&prefix={}{}", self.prefix, after.unwrap_or_default());
        let count = self.endpoints.len();
        // Every endpoint gets its turn, however short the timeout is.
        let stagger = STAGGER.min(self.timeout / u32::try_from(count).unwrap_or(u32::MAX));
        let (mut due, deadline) = (clock::instant(), clock::instant() + self.timeout);
        let (mut attempts, mut pending) = (TaskSet::default(), BTreeSet::new());
        let (mut turn, mut failures) = (self.current, Failures::default());
        while failures.compacted.len() < count {
            tokio::select! {
                biased;
                Some(Ok((at, result))) = attempts.join_next() => {
                    pending.remove(&at);
                    self.current = at;
                    match result {
                        Ok(connection) => return self.adopt(connection),
                        Err(failure) => self.record(failure, &mut failures)?,
                    }
                }
                () = sleep_until(deadline) => break,
                () = sleep_until(due) => {
                    if pending.insert(turn) {
                        let (at, endpoint, query) = (turn, self.endpoints[turn].clone(), query.clone());
                        attempts.spawn(async move { (at, endpoint.watch(&query).await) });
                    }
                    (turn, due) = ((turn + 1) % count, clock::instant() + stagger);
                }
            }
        }
        Err(self.final_error(failures))
    }

    fn adopt(&mut self, connection: Connection) -> Result<Connection, Error> {
        if self.complete && connection.partial {
            let message = "the user may no longer read all watched keys".to_owned();
            return Err(Error::Refused { code: "forbidden".to_owned(), message });
        }
        self.complete |= !connection.partial;
        self.position = Some(connection.position);
        Ok(connection)
    }

    /// Records why the current endpoint failed. Returns an error if trying others cannot help.
    fn record(&self, failure: Failure, failures: &mut Failures) -> Result<(), Error> {
        match failure {
            Failure::Unavailable(why) => failures.unavailable.insert(self.current, why),
            Failure::Rejected(Rejection { code, message }) => {
                if code != "compacted" {
                    return Err(Error::Refused { code, message });
                }
                // Another node may have kept more of its log.
                failures.compacted.insert(self.current, message)
            }
        };
        Ok(())
    }

    fn final_error(&self, mut failures: Failures) -> Error {
        if let Some((_, message)) = failures.compacted.pop_first() {
            return Error::Refused { code: "compacted".to_owned(), message };
        }
        let reasons = self.endpoints.iter().enumerate().map(|(at, endpoint)| {
            let why = failures.unavailable.get(&at).map_or("no response in time", String::as_str);
            format!("{endpoint}: {why}")
        });
        Error::Unreachable(reasons.collect::<Vec<_>>().join("; "))
    }
}
