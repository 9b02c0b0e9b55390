//! Runs work on the partitions' directories outside the async runtime.

use super::Node;
use crate::error::Error;
use holdfast_env as env;
use std::sync::Arc;

/// Runs work that uses the disk or the broker's code. A panic becomes an error.
///
/// # Errors
/// The error of `work`. After a panic, the effect of `work` is unknown.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let interrupted = |why| Error { may_commit: Some(true), ..Error::internal(format!("{why}")) };
    env::blocking(work).await.map_err(interrupted)?
}

/// Like [`blocking`], for work in a partition's directory. The node keeps its data directory locked until `work` ends.
///
/// # Errors
/// That of `work`, or the node has stopped.
pub async fn in_directory<T: Send + 'static>(
    node: &Node,
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let unlocked = Arc::clone(&node.unlocked).read_owned().await;
    blocking(move || if *unlocked { Err(Error::not_ready("the node has stopped")) } else { work() })
        .await
}
