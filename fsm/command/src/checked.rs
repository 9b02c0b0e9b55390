//! Topic commands that change a [policy](crate::policy) or depend on a comparison of schemas.
//!
//! The proposer compares the schemas, so that a later build can accept more without making replicas
//! diverge. The entry names the state of each topic that was compared. Invariant: the state machine
//! adds a schema or a link that needs a comparison only in exactly that state.

use crate::answer::{Answer, Current};
use crate::child::CreateChild;
use crate::command::{AttachChild, Command, encode_envelope, kind};
use crate::once::Ticket;
use crate::policy::PolicyChange;
use crate::topics::{TopicCommand, TopicRule};
use bytes::Bytes;
use holdfast_consensus::codec::{self, CodecError};
use serde::{Deserialize, Serialize};

const WHAT: &str = "checked topic command";

/// The response to a link whose schemas were not compared in their current state. It takes the place
/// of [`TopicAnswer::Unchecked`](crate::topics::TopicAnswer::Unchecked), because [`Answer`] is frozen.
pub const UNCHECKED_LINK: Answer = Answer::CasMissed { current: Current::Absent };

/// The state of a topic, as the proposer read it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicState {
    /// Its name.
    pub name: String,
    /// Its incarnation.
    pub incarnation: u64,
    /// The version of its settings.
    pub version: u64,
    /// Its latest schema version, or zero.
    pub schema: u32,
    /// The link to its parent, or zero. A link between two topics cannot be reversed without changing this.
    pub attachment: u64,
}

/// What a [`CheckedCommand`] does. Each operation has the response of its own entry type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TopicOperation {
    /// Types 1016 to 1018 and 1028.
    Topic(TopicCommand),
    /// Type 1022.
    Child(CreateChild),
    /// Type 13, which ignores a ticket.
    Link(AttachChild),
}

/// Payload of an entry of type [`kind::CHECKED_TOPIC`], after its optional [`Ticket`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckedCommand {
    /// The operation.
    pub operation: TopicOperation,
    /// A change to the topic that the operation creates or alters. Other operations ignore it.
    pub policy: PolicyChange,
    /// The operation has no effect unless all of these topics are unchanged.
    pub checked: Vec<TopicState>,
}

impl From<TopicOperation> for CheckedCommand {
    fn from(operation: TopicOperation) -> Self {
        Self { operation, policy: PolicyChange::default(), checked: Vec::new() }
    }
}

impl CheckedCommand {
    /// True if it has a policy or checked topics, which the entry type of its operation cannot express.
    #[must_use]
    pub fn needs_own_type(&self) -> bool {
        self.policy != PolicyChange::default() || !self.checked.is_empty()
    }

    /// Checks the limits that do not depend on the state.
    ///
    /// # Errors
    /// The [`TopicRule`] that is violated.
    pub fn validate(&self) -> Result<(), TopicRule> {
        match &self.operation {
            TopicOperation::Topic(c) => c.validate()?,
            TopicOperation::Child(c) => c.validate()?,
            TopicOperation::Link(c) => return Ok(c.validate()?),
        }
        let is_valid = self.policy.visibility_timeout_ms != Some(Some(0));
        is_valid.ok_or(TopicRule::VisibilityTimeout)
    }

    /// Encodes the entry. Without a policy or checked topics it has the type of its operation, so
    /// that older builds can apply it.
    ///
    /// # Errors
    /// If the entry exceeds the codec's limits.
    pub fn encode(&self, ticket: Option<Ticket>, request: u128) -> Result<Bytes, CodecError> {
        if self.needs_own_type() {
            let payload = codec::encode(WHAT, &(ticket, self))?;
            return Ok(encode_envelope(kind::CHECKED_TOPIC, None, Some(request), &payload));
        }
        match &self.operation {
            TopicOperation::Topic(c) => c.encode(ticket, request),
            TopicOperation::Child(c) => c.encode(ticket, request),
            TopicOperation::Link(c) => Command::AttachChild(c.clone()).encode_unique(None, request),
        }
    }
}
