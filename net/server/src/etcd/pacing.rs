//! Makes the large messages of streams take turns in the response budget.
//!
//! One change of a large value wakes all its watchers. They share the value until each encodes its own copy, and all those
//! copies at once would evict each other from the budget although every client is reading.

use super::api::Api;
use super::format::{Format, Message};
use super::status::{Code, Result};
use crate::sending::budget::SMALL;
use std::sync::Arc;

/// For messages that other threads have encoded and not yet added to the budget.
const HEADROOM: usize = 8 << 20;

/// Encodes messages of a stream once they fit.
pub(super) async fn encode<M: Message>(
    api: Arc<Api>,
    format: Format,
    messages: Vec<M>,
) -> Result<Vec<u8>> {
    let messages = api.outgoing(messages)?;
    let bytes: usize = messages.iter().map(M::encoded_len).sum();
    let encoded = bytes * format.expansion();
    if encoded <= SMALL {
        return Ok(format.encode(&messages, true));
    }
    let waiting =
        u32::try_from(bytes).ok().and_then(|bytes| api.waiting.try_acquire_many(bytes).ok());
    let why = "too many large events are waiting to be sent; resume the watch";
    let _waiting = waiting.ok_or_else(|| Code::Unavailable.with(why))?;
    // If the wait times out, the message displaces the slowest readers.
    let _reserved = Box::pin(api.responses.reserve(encoded + HEADROOM)).await;
    Ok(format.encode(&messages, true))
}
