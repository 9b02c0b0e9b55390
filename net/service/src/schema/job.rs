//! Runs a check in a worker process, or on a thread if the program has no worker.

use super::evaluate::{Stage, evaluate};
use super::{Outcome, Unchecked, worker};
use bytes::Bytes;
use holdfast_explain::schema::{Backtracking, DeadlineExceeded, limit_time};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// How long a job waits for its turn.
const PLACE_WITHIN: Duration = Duration::from_secs(5);
/// Stack of a job: a chain of references can be as long as the schema. Only the used part takes memory.
const STACK: usize = 512 << 20;
/// Limits without a worker process: validation time, and the size of a compiled pattern in bytes.
const IN_PROCESS_WITHIN: Duration = Duration::from_secs(1);
const IN_PROCESS_PATTERN_SIZE: usize = 256 << 10;

/// A schema to compile, and optionally a document to validate. Both are valid JSON.
pub(super) struct Job {
    pub(super) schema: Bytes,
    pub(super) document: Option<Bytes>,
}

/// Compiles the schema, and validates the document if there is one. Both must be valid JSON.
pub(crate) async fn check(
    places: &Arc<Semaphore>,
    schema: Bytes,
    document: Option<Bytes>,
) -> Outcome {
    run(places, Job { schema, document }, IN_PROCESS_WITHIN).await
}

async fn run(places: &Arc<Semaphore>, job: Job, in_process_within: Duration) -> Outcome {
    let place = timeout(PLACE_WITHIN, Arc::clone(places).acquire_owned()).await;
    let place = place.ok().and_then(Result::ok).ok_or(Unchecked::Busy)?;
    if worker::is_available() {
        return worker::run(job).await;
    }
    let (send, outcome) = tokio::sync::oneshot::channel();
    let spawned = spawn_thread(move || {
        let outcome = in_process(&job, in_process_within);
        drop(place);
        // The caller may be gone.
        drop(send.send(outcome));
    });
    spawned.map_err(|e| Unchecked::Failed(e.to_string()))?;
    outcome.await.map_err(|e| Unchecked::Failed(e.to_string()))?
}

pub(super) fn spawn_thread(run: impl FnOnce() + Send + 'static) -> std::io::Result<()> {
    let thread = std::thread::Builder::new().name("holdfast-schema".to_owned()).stack_size(STACK);
    thread.spawn(run).map(drop)
}

/// Runs a job in a program that embeds a node and does not call [`schema_worker`](super::schema_worker).
fn in_process(job: &Job, within: Duration) -> Outcome {
    let reached = |stage| {
        if stage == Stage::Validating {
            limit_time(within);
        }
    };
    let run = AssertUnwindSafe(|| {
        evaluate(job, IN_PROCESS_PATTERN_SIZE, Backtracking::Forbidden, reached)
    });
    catch_unwind(run).unwrap_or_else(|panic| {
        Err(match panic.is::<DeadlineExceeded>() {
            true => Unchecked::TooLong,
            false => Unchecked::Failed("the schema library panicked".to_owned()),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::{Duration, Job, Outcome, Semaphore, Unchecked};
    use crate::schema::evaluate::PATTERNS_MAX;
    use serde_json::{Value, json};
    use std::assert_matches;

    /// No check reaches this limit, even on a busy machine.
    const PATIENCE: Duration = Duration::from_secs(600);

    async fn check(schema: Value, document: Option<Value>) -> Outcome {
        let document = document.map(|it| it.to_string().into());
        let job = Job { schema: schema.to_string().into(), document };
        super::run(&Semaphore::new(1).into(), job, PATIENCE).await
    }

    #[tokio::test]
    async fn a_document_fits_or_is_told_where_it_does_not() {
        let schema = json!({
            "type": "object", "required": ["id"],
            "properties": { "id": { "type": "integer" }, "tags": { "items": { "pattern": "^[a-z]+$" } } },
        });
        assert_eq!(check(schema.clone(), Some(json!({ "id": 1, "tags": ["a"] }))).await, Ok(None));
        let found = check(schema.clone(), Some(json!({ "id": 1, "tags": ["a", "B"] }))).await;
        let misfit = found.expect("checked").expect("B is none");
        assert_eq!(misfit.at, "/tags/1");
        assert!(misfit.why.contains("^[a-z]+$"), "{misfit:?}");
        let missing = check(schema, Some(json!({}))).await.expect("checked").expect("no id");
        assert!(missing.at.is_empty() && missing.why.contains("id"), "{missing:?}");
    }

    #[tokio::test]
    async fn what_cannot_be_checked_within_bounds_is_refused() {
        let numbered = |n: usize| json!({ "pattern": n.to_string() });
        assert_eq!(check(json!({ "allOf": vec![numbered(0); 999] }), None).await, Ok(None));
        for bad in [
            json!({ "type": "text" }),
            json!({ "$ref": "http://127.0.0.1:1/schema.json" }),
            json!({ "$ref": "file:///etc/hostname" }),
            json!({ "pattern": "(" }),
            json!({ "pattern": "(a)\\1" }),
            json!({ "pattern": "((a{100}){100}){100}" }),
            json!({ "allOf": Value::from_iter((0..=PATTERNS_MAX).map(numbered)) }),
        ] {
            let found = check(bad.clone(), None).await;
            assert_matches!(found, Err(Unchecked::Schema(_)), "{bad}: {found:?}");
        }
    }

    #[tokio::test]
    async fn a_check_without_an_end_is_ended() {
        // Each item is held against each of many schemas, of which the last one fits.
        let items = vec![json!({ "a": "b" }); 50_000];
        let each = |n: usize| json!({ "properties": { "a": { "minLength": n } } });
        let mut schemas: Vec<Value> = (2..3002).map(each).collect();
        schemas.push(json!({ "required": ["a"] }));
        let schema = json!({ "items": { "anyOf": schemas } });
        let document = Some(Value::from(items).to_string().into());
        let found =
            super::check(&Semaphore::new(1).into(), schema.to_string().into(), document).await;
        assert_eq!(found, Err(Unchecked::TooLong));
    }

    #[tokio::test]
    async fn the_longest_chain_of_references_fits_on_the_stack() {
        let link = |n: usize| (n.to_string(), json!({ "$ref": format!("#/$defs/{}", n + 1) }));
        let mut defs: serde_json::Map<_, _> = (0..4000).map(link).collect();
        defs.insert("4000".to_owned(), json!({ "type": "string" }));
        let schema = json!({ "$ref": "#/$defs/0", "$defs": defs });
        assert!(schema.to_string().len() < holdfast_fsm::topics::SCHEMA_MAX);
        let found = check(schema, Some(json!(1))).await;
        assert_matches!(found, Ok(Some(_)) | Err(Unchecked::Schema(_)));
    }
}
