//! `GET /v1/export`: an image of the cluster's state, taken while writes continue.

use super::connection::TAKEN_WITHIN;
use super::{ApiError, Level, deadline, streams, view};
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
use std::time::Instant;
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio::time::timeout;

/// Exports at once. Each keeps pages of its moment in the store's file, which grows by what is written
/// meanwhile.
static PLACES: Semaphore = Semaphore::const_new(2);

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ExportQuery {
    /// By default the image has every write that was acknowledged before the request. `local` needs no quorum.
    level: Option<Level>,
    /// Include the streams. Releases that do not know this parameter cannot read such an image.
    #[serde(default)]
    streams: bool,
    timeout_ms: Option<u64>,
}

pub(super) async fn export(
    State(node): State<Arc<Node>>,
    query: Result<Query<ExportQuery>, QueryRejection>,
) -> Result<Response, ApiError> {
    let Query(query) = query?;
    let place = PLACES.try_acquire().map_err(|_| ApiError::busy())?;
    let level = query.level.unwrap_or(Level::Linearizable);
    let until = Instant::now() + deadline(&node, query.timeout_ms);
    let (view, age) = view(&node, level, None, query.timeout_ms).await?;
    let pinned = tokio::task::spawn_blocking(move || {
        let image = view.image()?;
        let group = image.stream_group().map_err(|e| ApiError::internal(e.to_string()))?;
        Ok::<_, ApiError>((image, group))
    });
    let (image, group) = pinned.await.map_err(|e| ApiError::internal(e.to_string()))??;
    let applied = image.applied().index;
    let mut images = Vec::new();
    if let Some(group) = group.filter(|_| query.streams) {
        let left = u64::try_from(until.saturating_duration_since(Instant::now()).as_millis());
        let pinned = streams::image(&node, group, level, left.ok()).await;
        images.extend(pinned.map_err(|why| why.with("group", group))?);
    }
    // The metadata group ends an image.
    images.push(image);
    let (parts, taken) = mpsc::channel(1);
    tokio::spawn(feed(images, place, parts));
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
    Ok(([kind], super::read_headers(applied.0, age), Body::from_stream(parts)).into_response())
}

/// Sends the images to a client, then `None`. A client that stops reading releases the images and its place.
async fn feed(
    images: Vec<Image>,
    _place: SemaphorePermit<'static>,
    parts: mpsc::Sender<Option<Bytes>>,
) {
    let send = |part| timeout(TAKEN_WITHIN, parts.send(part));
    for mut image in images {
        loop {
            let (next, read) = match part(image).await {
                Ok((next, Some(read))) => (next, read),
                Ok((_, None)) => break,
                Err(e) => return tracing::warn!("an export failed: {e}"),
            };
            if !matches!(send(Some(read)).await, Ok(Ok(()))) {
                return;
            }
            image = next;
        }
    }
    if !matches!(send(None).await, Ok(Ok(()))) {
        tracing::debug!("a client left before the end of its export");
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
