//! Responds to the request for a listing.
//!
//! With `limit`, the response is one page. Without it, the response has all rows. They are read in pages from one
//! pinned state, and each page is sent before the next is read.
//!
//! Invariant: a listing that fails after its first page ends without its closing brackets and without the terminator
//! of the response, so no client takes it for a whole one.

use super::{ApiError, read_headers, read_json};
use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use futures_util::stream::unfold;
use holdfast_env::{self as env, timeout};
use holdfast_node::error::Error;
use holdfast_service::{Context, ListingPermit, Read};
use serde::Serialize;
use serde_json::{Map, Value};
use std::io;
use std::time::Duration;
use tokio::sync::mpsc;

/// While a client takes no page, its state is checked this often for whether the store can still keep it.
const CHECK_EVERY: Duration = Duration::from_millis(50);

/// The end of the previous page.
pub(super) struct Cursor {
    pub(super) next: String,
    pub(super) next_hex: Option<String>,
    /// The tag of the rows so far, if the listing has one.
    pub(super) tag: Option<String>,
}

/// A page, taken apart.
struct Page {
    /// The fields that describe the whole listing.
    head: Map<String, Value>,
    rows: Vec<Value>,
    cursor: Option<Cursor>,
    /// It covers the rows up to the end of this page, so only that of the last page is sent.
    tag: Option<String>,
}

impl Page {
    fn of(page: &impl Serialize, rows_field: &str) -> Result<Self, Error> {
        let invalid = || Error::internal(format!("a page of {rows_field} has an unexpected form"));
        let Ok(Value::Object(mut head)) = serde_json::to_value(page) else { return Err(invalid()) };
        let Some(Value::Array(rows)) = head.remove(rows_field) else { return Err(invalid()) };
        let mut take = |field| Some(head.remove(field)?.as_str()?.to_owned());
        let next_hex = take("next_hex");
        let tag = take("tag");
        let cursor = take("next").map(|next| Cursor { next, next_hex, tag: tag.clone() });
        Ok(Self { head, rows, cursor, tag })
    }
}

/// `read_page` returns the first page, or the one after a cursor. `rows_field` is the field of a page with its rows.
pub(super) async fn respond<P, F>(
    cx: Context,
    rows_field: &'static str,
    limit: Option<usize>,
    read_page: impl Fn(Context, Option<Cursor>) -> F + Send + 'static,
) -> Result<Response, ApiError>
where
    P: Serialize + Send + 'static,
    F: Future<Output = Result<Read<P>, Error>> + Send + 'static,
{
    let cx = cx.for_listing();
    let read = read_page(cx.clone(), None).await?;
    if limit.is_some() {
        return Ok(read_json(read).into_response());
    }
    let first = Page::of(&read.value, rows_field)?;
    if first.cursor.is_none() {
        return Ok(read_json(read).into_response());
    }
    let permit = cx.listing_permit()?;
    let (sender, receiver) = mpsc::channel(1);
    env::spawn(async move {
        let read_after = move |cursor| read_page(cx.clone(), Some(cursor));
        if let Err(why) = feed(first, rows_field, read_after, &permit, sender).await {
            tracing::warn!("a listing of {rows_field} was cut short: {}", why.message);
        }
    });
    let chunks = unfold(Some(receiver), |receiver| async {
        let mut receiver = receiver?;
        match receiver.recv().await {
            Some(Chunk { text, is_last }) => Some((Ok(text), (!is_last).then_some(receiver))),
            None => Some((Err(io::Error::other("the listing was cut short")), None)),
        }
    });
    let kind = [(CONTENT_TYPE, "application/json")];
    Ok((kind, read_headers(read.applied, read.age), Body::from_stream(chunks)).into_response())
}

struct Chunk {
    text: String,
    is_last: bool,
}

/// Sends one chunk for each page, until the listing ends or the client leaves.
async fn feed<P: Serialize, F: Future<Output = Result<Read<P>, Error>>>(
    first: Page,
    rows_field: &str,
    read_after: impl Fn(Cursor) -> F,
    permit: &ListingPermit,
    sender: mpsc::Sender<Chunk>,
) -> Result<(), Error> {
    let Page { head, mut rows, mut cursor, mut tag } = first;
    let fields = head.into_iter().map(|(name, value)| format!("{}:{value},", Value::from(name)));
    let mut text = format!("{{{}\"next\":null,\"{rows_field}\":[", String::from_iter(fields));
    let mut separator = "";
    let Some(mut slot) = reserve(&sender, permit).await? else { return Ok(()) };
    loop {
        for row in rows {
            text.push_str(std::mem::replace(&mut separator, ","));
            text.push_str(&row.to_string());
        }
        let Some(after) = cursor else {
            let tag = tag.map(|tag| format!(",\"tag\":{}", Value::from(tag))).unwrap_or_default();
            slot.send(Chunk { text: format!("{text}]{tag}}}"), is_last: true });
            return Ok(());
        };
        slot.send(Chunk { text: std::mem::take(&mut text), is_last: false });
        let Some(free) = reserve(&sender, permit).await? else { return Ok(()) };
        slot = free;
        Page { rows, cursor, tag, .. } = Page::of(&read_after(after).await?.value, rows_field)?;
    }
}

/// Waits until the client can take a chunk. Returns `None` if it has left.
async fn reserve<'a>(
    sender: &'a mpsc::Sender<Chunk>,
    permit: &ListingPermit,
) -> Result<Option<mpsc::Permit<'a, Chunk>>, Error> {
    while !permit.is_outgrown() {
        if let Ok(slot) = timeout(CHECK_EVERY, sender.reserve()).await {
            return Ok(slot.ok());
        }
    }
    Err(Error::unavailable(
        "the store cannot keep its state under so many writes; read it faster, or in pages with `limit`",
    ))
}
