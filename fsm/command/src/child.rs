//! Creates a topic and its link to a parent in one entry, so that no placement pass can see the
//! topic without the link.

use crate::command::{encode_envelope, kind};
use crate::once::Ticket;
use crate::rules;
use crate::topics::{CreateWhole, TopicRule};
use bytes::Bytes;
use holdfast_consensus::codec::{self, CodecError};
use serde::{Deserialize, Serialize};

const WHAT: &str = "creation of a child topic";

/// Payload of an entry of type [`kind::CREATE_CHILD`], after its optional [`Ticket`].
///
/// The response is a [`TopicAnswer`](crate::topics::TopicAnswer) inside a
/// [`OnceAnswer`](crate::OnceAnswer), in which `NotFound` and `WrongIncarnation` refer to the
/// parent. The index of the entry is both the topic's incarnation and the link's attachment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateChild {
    /// The new topic.
    pub child: CreateWhole,
    /// Name of the parent.
    pub parent: String,
    /// The parent's expected incarnation. `None` accepts the current one.
    pub parent_incarnation: Option<u64>,
    /// How long a record waits before it is forwarded, in milliseconds.
    pub delay_ms: u64,
    /// The first record to forward from each partition of the parent. `None` forwards all records.
    pub tails: Option<Vec<u64>>,
}

impl CreateChild {
    /// Checks the limits that do not depend on the state.
    ///
    /// # Errors
    /// The [`TopicRule`] that is violated.
    pub fn validate(&self) -> Result<(), TopicRule> {
        self.child.validate()?;
        rules::topic_name(&self.parent)?;
        Ok(self.tails.as_deref().map_or(Ok(()), rules::tails)?)
    }

    /// Encodes the entry with a request id that is unique in the cluster.
    ///
    /// # Errors
    /// If the entry exceeds the codec's limits.
    pub fn encode(&self, ticket: Option<Ticket>, request: u128) -> Result<Bytes, CodecError> {
        let payload = codec::encode(WHAT, &(ticket, self))?;
        Ok(encode_envelope(kind::CREATE_CHILD, None, Some(request), &payload))
    }
}
