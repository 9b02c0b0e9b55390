//! `GET /v1/export`.

use super::ApiError;
use super::guard::Authenticated;
use super::{Level, read_headers};
use crate::connection::STALL_TIMEOUT;
use axum::body::Body;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use holdfast_service::{ExportScope, Service};
use schemars::JsonSchema;
use serde::Deserialize;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ExportQuery {
    /// By default the image has every write that was acknowledged before the request. `local` needs no quorum.
    level: Option<Level>,
    /// `false` leaves the streams out, for example if their group is unavailable. Such an image is not a whole backup.
    streams: Option<bool>,
    /// `false` leaves out the Raft groups of a program that embeds the node. No image can hold them, so the export otherwise fails.
    groups: Option<bool>,
    timeout_ms: Option<u64>,
}

pub(super) async fn export(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    query: Result<Query<ExportQuery>, QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let Query(ExportQuery { level, streams, groups, timeout_ms }) = query?;
    let (cx, consistency) = (cx.with_timeout(timeout_ms), super::consistency(level, None));
    let scope = ExportScope { streams: streams.unwrap_or(true), groups: groups.unwrap_or(true) };
    let image = service.export(&cx, consistency, scope, STALL_TIMEOUT).await?;
    let kind = [(CONTENT_TYPE, "application/octet-stream")];
    Ok((kind, read_headers(image.applied, image.age), Body::from_stream(image.value)))
}
