//! The HTTP/JSON API.
//!
//! `routes.rs` lists every route. A `GET` of a key returns the raw value, with the index that wrote
//! it in `Holdfast-Modified`. A `PUT` takes the raw body, and `?expected=TEXT`, `?expected_hex=` or
//! `?absent=true` makes it conditional. `GET /v1/status?scope=local` describes only the node that
//! receives the request.
//!
//! Every read returns `Holdfast-Applied`, the index of the state that it read, and
//! `Holdfast-Age-Ms`, a bound on its staleness. `?level=linearizable` confirms leadership first.
//! `?timeout_ms=` limits a write or a linearizable read.

mod age;
mod alter;
mod batch;
mod binary;
mod brokers;
mod confirm;
mod connection;
mod entry;
mod error;
mod export;
mod guard;
mod http2;
mod intake;
mod kv;
mod links;
mod members;
mod nodes;
mod once;
mod openapi;
mod page;
mod partitions;
mod preconditions;
mod prefix;
mod probes;
mod remotes;
pub(crate) mod routes;
mod schemas;
mod sending;
mod server;
mod status;
mod streams;
mod topic_entry;
mod topics;
mod txn;
mod users;
mod watch;
mod whoami;

pub(crate) use alter::changed;
pub use error::ApiError;
pub(crate) use kv::asks_for_reserved;
pub(crate) use once::IDEMPOTENCY_KEY;
pub(crate) use probes::{CLUSTER, RETRIES};
pub use server::Server;
pub use status::{ClusterStatus, LocalStatus, MemberStatus, PeerView};

use crate::node::{Node, Phase, Published};
use age::Age;
use axum::Router;
use axum::http::{HeaderName, HeaderValue};
use axum::routing::any;
use bytes::Bytes;
use holdfast_consensus::LogId;
use holdfast_consensus::message::Outcome;
use holdfast_fsm::rules::Rule;
use holdfast_fsm::{Answer, Command, View};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The header with the applied index of the state that a response was read from.
pub const APPLIED: &str = "holdfast-applied";
/// The header with that state's maximum staleness: it includes everything committed this many
/// milliseconds before the read started. A node that knows no bound omits the header.
pub const AGE: &str = "holdfast-age-ms";
/// Header with the index of the entry that wrote a value.
pub const MODIFIED: &str = "holdfast-modified";
/// The header with a key's remaining TTL in milliseconds. It is omitted for a key without a TTL.
pub const TTL: &str = "holdfast-ttl-ms";
/// Largest request body in JSON, in bytes.
const BODY_MAX: usize = 256 << 10;
/// Longest deadline that a caller may ask for.
const LONGEST: Duration = Duration::from_secs(300);

/// All routes.
pub fn router(node: Arc<Node>) -> Router {
    let routes = routes::routes(&node)
        .route("/v1/topics/", any(|| async { ApiError::broken(Rule::TopicName) }))
        .route("/v1/kv/", any(|| async { ApiError::broken(Rule::KvKey) }))
        .fallback(|| async { ApiError::no_route() })
        .method_not_allowed_fallback(|| async { ApiError::no_method() })
        .with_state(node);
    // Around the routes as a whole, so that it sees what each of them allows.
    Router::new().fallback_service(routes).layer(axum::middleware::from_fn(intake::intake))
}

/// How fresh a read must be.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, serde::Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Level {
    /// What this node has applied.
    #[default]
    Local,
    /// Everything that was committed before the call.
    Linearizable,
}

fn deadline(node: &Node, timeout_ms: Option<u64>) -> Duration {
    timeout_ms.map_or(node.config().write_timeout, Duration::from_millis).min(LONGEST)
}

/// Proposes a command, if the caller may give it, and returns its place and answer.
async fn write(
    node: &Node,
    command: &Command,
    timeout_ms: Option<u64>,
) -> Result<(LogId, Answer), ApiError> {
    permitted(node, command, propose(node, command, timeout_ms)).await
}

/// Writes a command in this way, if the caller may give it, and writes down what became of it.
async fn permitted(
    node: &Node,
    command: &Command,
    write: impl Future<Output = Result<(LogId, Answer), ApiError>>,
) -> Result<(LogId, Answer), ApiError> {
    let call = guard::permit(node, command)?;
    let written = write.await;
    call.note_written(node, command, &written);
    written
}

/// Proposes a command and returns its place and answer.
pub(crate) async fn propose(
    node: &Node,
    command: &Command,
    timeout_ms: Option<u64>,
) -> Result<(LogId, Answer), ApiError> {
    command.validate().map_err(ApiError::broken)?;
    let bytes = command
        .encode_unique(None, node.request_id())
        .map_err(|e| ApiError::invalid(e.to_string()))?;
    let (at, result) = submit(node, bytes, timeout_ms).await?;
    match Answer::decode(&result) {
        Ok(answer) => Ok((at, answer)),
        Err(e) => Err(ApiError::internal(format!("cannot decode the response to entry {at}: {e}"))),
    }
}

/// Proposes an encoded command and returns its place and encoded answer.
async fn submit(
    node: &Node,
    command: Bytes,
    timeout_ms: Option<u64>,
) -> Result<(LogId, Bytes), ApiError> {
    refuse_if_out(node)?;
    node.may_propose(&command).map_err(ApiError::older_member)?;
    match node.propose(command, deadline(node, timeout_ms)).await {
        Outcome::Committed { at, result } => Ok((at, result)),
        other => Err(ApiError::from_outcome(other, true, &node.published())),
    }
}

/// A held member cannot prove what it once acknowledged, so it takes no call; nor does a node without
/// a cluster. Waiting for the deadline would not change that. One that still opens its files may take
/// longer for it than the caller waits, and others could serve at once.
pub(crate) fn refuse_if_out(node: &Node) -> Result<(), ApiError> {
    // Whoever asks several nodes learns which one said so.
    let named = |why| Err(ApiError::not_ready(format!("{}: {why}", node.config().name)));
    why_out(&node.published()).map_or(Ok(()), named)
}

fn why_out(published: &Published) -> Option<String> {
    match &published.phase {
        Phase::Waiting(why) => {
            return Some(format!("this node belongs to no cluster ({why}); ask another node"));
        }
        Phase::Starting => {
            return Some("this node is opening its files; ask another node".to_owned());
        }
        Phase::Running | Phase::Stopping | Phase::Stopped(_) => {}
    }
    let held = published.replica.as_ref()?.held.as_ref()?;
    Some(format!("this member is fenced: {held}; ask another node"))
}

/// The view to read from, fresh enough for `level` and not older than this if an age is given, and its age.
async fn view(
    node: &Node,
    level: Level,
    max_age_ms: Option<u64>,
    timeout_ms: Option<u64>,
) -> Result<(View, Age), ApiError> {
    if level == Level::Local {
        let age = Age::local(node);
        if max_age_ms.is_none_or(|most| age.is_within(most)) {
            return Ok((open_view(node, false)?, age));
        }
    }
    Ok((newest_view(node, timeout_ms).await?, Age::PROVED))
}

/// The view, once it holds all that was committed before the call.
async fn newest_view(node: &Node, timeout_ms: Option<u64>) -> Result<View, ApiError> {
    refuse_if_out(node)?;
    match node.barrier(deadline(node, timeout_ms)).await {
        Outcome::Ready { .. } => open_view(node, true),
        other => Err(ApiError::from_outcome(other, false, &node.published())),
    }
}

/// The view, if local reads may be served, or leadership was `proved` for this one.
fn open_view(node: &Node, proved: bool) -> Result<View, ApiError> {
    let published = node.published();
    // What was proved is more than `serves_reads` asks for.
    let may = proved || published.serves_reads();
    match node.view() {
        Some(view) if may => Ok(view.clone()),
        _ => Err(ApiError::not_ready(published.not_ready().unwrap_or_default())),
    }
}

/// Reads that are made at once on the threads that serve connections: half of these, so that the others serve
/// the peers however long a disk takes. A leader that is not heard for that long would be deposed.
const READS_AT_ONCE: usize = crate::IO_THREADS / 2;
static READS: Semaphore = Semaphore::const_new(READS_AT_ONCE);
/// Concurrent reads on blocking threads. Each can hold a page of several MiB that is not yet a response.
static BLOCKING_READS: Semaphore = Semaphore::const_new(8);

/// Reads the state: at once, which takes microseconds, or behind others on a thread that may wait.
pub(crate) async fn reading<T: Send + 'static>(
    view: &View,
    read: impl FnOnce(&View) -> T + Send + 'static,
) -> Result<T, ApiError> {
    if let Ok(_place) = READS.try_acquire() {
        return Ok(read(view));
    }
    let _place = BLOCKING_READS.acquire().await;
    let view = view.clone();
    tokio::task::spawn_blocking(move || read(&view))
        .await
        .map_err(|e| ApiError::internal(format!("the state could not be read: {e}")))
}

fn number_header(name: &'static str, value: u64) -> (HeaderName, HeaderValue) {
    (HeaderName::from_static(name), HeaderValue::from(value))
}

/// An answer that the state machine may give to some commands, but not to this one.
fn unexpected(answer: &Answer) -> ApiError {
    match answer {
        Answer::Invalid(rule) => ApiError::broken(*rule),
        other => ApiError::internal(format!("unexpected response {other:?}")),
    }
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.map(|digit| char::from(DIGITS[usize::from(digit)])).collect()
}

pub(crate) fn unhex(text: &str) -> Option<Bytes> {
    if !text.len().is_multiple_of(2) || !text.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return None;
    }
    let digits = |at: usize| u8::from_str_radix(text.get(at..at + 2)?, 16).ok();
    (0..text.len()).step_by(2).map(digits).collect::<Option<Vec<u8>>>().map(Bytes::from)
}

#[cfg(test)]
mod guard_tests;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_cannot_take_a_call_says_so_at_once() {
        let published = |phase| Published::of(phase, None, false);
        let why = why_out(&published(Phase::Starting)).expect("refused");
        assert!(why.contains("opening its files"), "{why}");
        assert!(why_out(&published(Phase::Waiting("n2".into()))).is_some());
        assert_eq!(why_out(&published(Phase::Running)), None);
    }

    #[test]
    fn hex_round_trips_and_refuses_everything_else() {
        assert_eq!(unhex(&hex(&[0, 255, 16])).expect("good"), Bytes::from_static(&[0, 255, 16]));
        for bad in ["0", "0g", "\u{e4}\u{e4}"] {
            assert_eq!(unhex(bad), None, "{bad}");
        }
    }
}
