//! Finds a node that responds, without waiting for one that hangs.
//!
//! Only `GET /livez` goes to several nodes concurrently. It has no effect, so the race cannot
//! repeat a write.

use super::client::connect;
use super::context::context;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use holdfast_env::{sleep, timeout};
use holdfast_node::client::{Answer, Client, ClientError};
use holdfast_node::condition::IMPAIRED;
use std::collections::BTreeMap;
use std::sync::PoisonError;
use std::time::Duration;

/// The head start of each endpoint, as recommended for connection attempts by RFC 8305.
pub(super) const HEAD_START: Duration = Duration::from_millis(250);
/// How long a node may take to respond to a probe, if there are other nodes.
pub(super) const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

fn with_ranks(work: impl FnOnce(&mut BTreeMap<String, i64>)) {
    work(&mut context().ranks.lock().unwrap_or_else(PoisonError::into_inner));
}

fn demote(endpoint: &str) {
    with_ranks(|ranks| {
        let last = ranks.values().copied().fold(0, i64::max);
        ranks.insert(endpoint.to_owned(), last + 1);
    });
}

/// Records that this endpoint served a request.
pub(super) fn promote(endpoint: &str) {
    with_ranks(|ranks| {
        let first = ranks.values().copied().fold(0, i64::min);
        ranks.insert(endpoint.to_owned(), first - 1);
    });
}

/// The endpoints in the order in which to try them.
pub(super) fn ranked(mut endpoints: Vec<String>) -> Vec<String> {
    with_ranks(|ranks| endpoints.sort_by_key(|endpoint| ranks.get(endpoint).copied().unwrap_or(0)));
    endpoints
}

/// The endpoints with a responsive one first, for commands that manage their own connections.
pub(super) async fn responsive_first(endpoints: Vec<String>) -> Vec<String> {
    if endpoints.len() > 1
        && let Ok(live) = race(&endpoints, HEAD_START, PROBE_TIMEOUT).await
    {
        promote(&live.endpoint);
    }
    ranked(endpoints)
}

/// A connection to a node that has just responded.
pub(super) struct Live {
    pub(super) endpoint: String,
    pub(super) client: Client,
    /// Its response to `GET /livez`.
    pub(super) probe: Answer,
}

/// Probes the endpoints in order, each with a head start, and returns the first that responds
/// `within` this time. An impaired node is the last resort. If none responds, returns the last error.
pub(super) async fn race(
    endpoints: &[String],
    head_start: Duration,
    within: Duration,
) -> Result<Live, ClientError> {
    let shares = u32::try_from(endpoints.len() + 1).unwrap_or(u32::MAX);
    let head_start = head_start.min(within / shares);
    let (mut waiting, mut probes) = (endpoints.iter(), FuturesUnordered::new());
    let mut last = timed_out(&endpoints.join(", "), within);
    let mut impaired = None;
    let race = async {
        loop {
            if let Some(endpoint) = waiting.next() {
                demote(endpoint);
                probes.push(probe(endpoint, within));
            }
            tokio::select! {
                biased;
                result = probes.next() => match result {
                    Some(Ok(live)) if live.probe.headers.contains_key(IMPAIRED) => {
                        impaired.get_or_insert(live);
                    }
                    Some(Ok(live)) => return Some(live),
                    Some(Err(e)) => last = e,
                    None => return None,
                },
                () = sleep(head_start), if waiting.len() > 0 => {}
                () = sleep(head_start), if waiting.len() == 0 && impaired.is_some() => return None,
            }
        }
    };
    let live = timeout(within, race).await.ok().flatten();
    // If all are impaired, they take turns.
    live.or_else(|| impaired.inspect(|it| demote(&it.endpoint))).ok_or(last)
}

async fn probe(endpoint: &str, within: Duration) -> Result<Live, ClientError> {
    let mut client = connect(endpoint).await?;
    let probe = client.probe(within).await?;
    Ok(Live { endpoint: endpoint.to_owned(), client, probe })
}

fn timed_out(endpoint: &str, within: Duration) -> ClientError {
    let why = format!("nothing within {} ms", within.as_millis());
    ClientError::Unreachable { endpoint: endpoint.to_owned(), why }
}
