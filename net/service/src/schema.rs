//! Checks documents against the JSON Schemas of topics.
//!
//! The author of a schema decides what it costs, so each job runs in a child process with limits on CPU time and
//! memory. References to other documents are rejected and never fetched.

#[cfg(feature = "schemas")]
mod evaluate;
#[cfg(feature = "schemas")]
mod job;
#[cfg(feature = "schemas")]
mod numbers;
#[cfg(feature = "schemas")]
mod validator;
#[cfg(feature = "schemas")]
mod worker;

#[cfg(feature = "schemas")]
pub(crate) use job::check;
#[cfg(feature = "schemas")]
use job::{Job, spawn_thread};
#[cfg(feature = "schemas")]
pub use validator::Validator;
#[cfg(feature = "schemas")]
pub use worker::schema_worker;

use bytes::Bytes;
use holdfast_node::error::{Error, Kind};
use holdfast_node::node::Node;
use serde::{Deserialize, Serialize};

/// `Ok(None)` if the schema is usable and the document is valid.
type Outcome = Result<Option<Misfit>, Unchecked>;

/// Why a document is not valid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Misfit {
    /// The part of the document, as a JSON pointer.
    pub at: String,
    pub why: String,
}

/// Why there is no result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum Unchecked {
    #[error("the JSON Schema cannot be used: {0}")]
    Schema(String),
    #[error("the check took more than a second; simplify the schema or check a smaller document")]
    TooLong,
    #[error(
        "the check needs more than {0} MiB of memory; simplify the schema or check a smaller document"
    )]
    TooLarge(u64),
    #[error(
        "the number {0} does not fit in a 64-bit integer, so this check cannot be exact; use a string instead"
    )]
    Inexact(String),
    #[error("too many checks are running; try again shortly")]
    Busy,
    #[error("the check failed: {0}")]
    Failed(String),
}

/// This build cannot check schemas, so it accepts neither a schema nor a document.
#[cfg(not(feature = "schemas"))]
pub(crate) async fn check(_: &tokio::sync::Semaphore, _: Bytes, _: Option<Bytes>) -> Outcome {
    Err(Unchecked::Failed("this node was built without the `schemas` feature".to_owned()))
}

/// Returns `None`, because a build without the `schemas` feature starts no worker process.
#[cfg(not(feature = "schemas"))]
#[must_use]
pub fn schema_worker() -> Option<std::process::ExitCode> {
    None
}

pub(crate) fn valid_json(what: &str, text: Bytes) -> Result<Bytes, Error> {
    serde_json::from_slice::<serde_json::Value>(&text)
        .map_err(|e| Error::invalid(format!("{what} is not valid JSON: {e}")))?;
    Ok(text)
}

/// Rejects an unusable schema before it is stored permanently.
pub(crate) async fn require_usable(node: &Node, document: &[u8]) -> Result<(), Error> {
    let schema = valid_json("the schema", Bytes::copy_from_slice(document))?;
    // Compilation takes a real thread or process, which a simulation does not have.
    if holdfast_env::simulation().is_none() {
        check(&node.schema_checks, schema, None).await?;
    }
    Ok(())
}

impl From<Unchecked> for Error {
    fn from(why: Unchecked) -> Self {
        let text = why.to_string();
        match why {
            Unchecked::Schema(_) => Self::new(Kind::Unprocessable, "unusable_schema", text),
            Unchecked::TooLong | Unchecked::TooLarge(_) => {
                Self::new(Kind::Unprocessable, "check_too_long", text)
            }
            Unchecked::Inexact(_) => Self::invalid(text),
            Unchecked::Busy => Self::busy(),
            Unchecked::Failed(_) => Self::internal(text),
        }
    }
}
