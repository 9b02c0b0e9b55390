//! The decoded command of an entry of any type.
//!
//! Every decision that depends on the type is an exhaustive match on [`Payload`], so the compiler lists what a new
//! type needs.

mod changes;
mod format;
mod space;

use crate::assign::{AssignToMember, Reassign};
use crate::checked::CheckedCommand;
use crate::command::{Command, Envelope};
use crate::expire::Expire;
use crate::mvcc::{MvccCommand, SkipRevisions};
use crate::once::{Once, Ticket};
use crate::reap::Reap;
use crate::streams::StreamRequest;
use crate::transaction::{IdempotencyTicket, Transaction};
pub use changes::{Change, Changes};
pub(crate) use format::Format;
use holdfast_consensus::codec::CodecError;

/// What an entry asks the store to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// The types up to 1012.
    Command(Command),
    /// Type 1013, and the command in it.
    Once(Once, Command),
    /// Type 1014.
    Transaction(Option<IdempotencyTicket>, Transaction),
    /// Type 1015.
    Expire(Expire),
    /// Types 1016 to 1018, 1022, 1024 and 1028.
    Topic(Option<Ticket>, CheckedCommand),
    /// Type 1019.
    Reap(Reap),
    /// Types 1020 and 1025.
    Stream(Option<Ticket>, StreamRequest),
    /// Type 1021.
    AssignToMember(AssignToMember),
    /// Type 1023.
    Mvcc(MvccCommand),
    /// Type 1026.
    Reassign(Reassign),
    /// Type 1027.
    SkipRevisions(SkipRevisions),
}

impl Payload {
    /// Decodes the command of an entry, for a caller that does not need its [`Envelope`].
    ///
    /// # Errors
    /// [`CodecError`] if the envelope or the payload cannot be decoded.
    pub fn of(command: &[u8]) -> Result<Self, CodecError> {
        Envelope::open(command)?.decode()
    }
}
