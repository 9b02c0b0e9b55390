//! `GET /v1/export`: the whole state of this node at one moment, while writes go on.

use super::connection::TAKEN_WITHIN;
use super::{ApiError, Level, view};
use crate::node::Node;
use axum::body::Body;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::HeaderValue;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream::unfold;
use holdfast_consensus::traits::SnapshotSource;
use holdfast_fsm::Image;
use schemars::JsonSchema;
use serde::Deserialize;
use std::io;
use std::sync::Arc;
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio::time::timeout;

/// Exports at once. Each keeps pages of its moment in the store's file, which grows by what is written
/// meanwhile.
static PLACES: Semaphore = Semaphore::const_new(2);

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ExportQuery {
    /// Everything that was acknowledged before, unless the caller makes do with less.
    level: Option<Level>,
    timeout_ms: Option<u64>,
}

pub(super) async fn export(
    State(node): State<Arc<Node>>,
    query: Result<Query<ExportQuery>, QueryRejection>,
) -> Result<Response, ApiError> {
    let Query(query) = query?;
    let place = PLACES.try_acquire().map_err(|_| ApiError::busy())?;
    let level = query.level.unwrap_or(Level::Linearizable);
    let (view, age) = view(&node, level, None, query.timeout_ms).await?;
    let image = tokio::task::spawn_blocking(move || view.image()).await;
    let image = image.map_err(|e| ApiError::internal(e.to_string()))??;
    let applied = image.applied().index;
    let (parts, taken) = mpsc::channel(1);
    tokio::spawn(feed(image, place, parts));
    let parts = unfold(Some(taken), |taken| async {
        let mut taken = taken?;
        match taken.recv().await {
            Some(Some(part)) => Some((Ok(part), Some(taken))),
            Some(None) => None,
            // The answer ends without its end, which whoever reads it notices.
            None => Some((Err(io::Error::other("the export was cut short")), None)),
        }
    });
    let kind = (CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    Ok(([kind], age.headers(applied.0), Body::from_stream(parts)).into_response())
}

/// Gives the parts of an image to a client, and `None` behind the last one. Who leaves them lying gives image and
/// place back.
async fn feed(
    mut image: Image,
    _place: SemaphorePermit<'static>,
    parts: mpsc::Sender<Option<Bytes>>,
) {
    loop {
        let (next, read) = match part(image).await {
            Ok(read) => read,
            Err(e) => return tracing::warn!("an export was cut short: {e}"),
        };
        let is_last = read.is_none();
        let taken = timeout(TAKEN_WITHIN, parts.send(read)).await;
        if is_last || !matches!(taken, Ok(Ok(()))) {
            return;
        }
        image = next;
    }
}

/// The next part. It is read from the disk, on a thread that may wait.
async fn part(mut image: Image) -> io::Result<(Image, Option<Bytes>)> {
    let reading = tokio::task::spawn_blocking(move || {
        let part = image.next_chunk();
        part.map(|part| (image, part))
    });
    reading.await.map_err(io::Error::other)?.map_err(io::Error::other)
}
