//! Transactions that arrive over the binary protocol.

use super::{authorize_reads, broken, writes};
use crate::auth::caller::{Caller, Who};
use crate::http::ApiError;
use crate::node::Node;
use axum::http::StatusCode;
use bytes::Bytes;
use holdfast_fsm::Ticket;
use holdfast_fsm::command::Envelope;
use holdfast_fsm::rules::{KV_RESERVED, KV_VALUE_MAX};
use holdfast_fsm::transaction::{BYTES_MAX, Operation, Repeated, Transaction};
use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The most bytes of values that the unanswered transactions of one connection may read. A small
/// request can have a large result, and a client may stop reading results.
const READ_BYTES_MAX: usize = 16 << 20;

/// The unanswered transactions of one connection that read values.
#[derive(Default)]
pub(in crate::http) struct Transactions(Mutex<Reads>);

#[derive(Default)]
struct Reads {
    /// The largest possible result of each request, by its id.
    by_request: HashMap<u32, usize>,
    total: usize,
}

impl Transactions {
    fn reads(&self) -> MutexGuard<'_, Reads> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks and authorizes request `id`, and returns the command to propose.
    pub(in crate::http) fn admit(
        &self,
        node: &Node,
        caller: &Caller,
        id: u32,
        envelope: &Envelope<'_>,
    ) -> Result<Bytes, ApiError> {
        let invalid = |e| ApiError::invalid(format!("cannot read the transaction: {e}"));
        let (repeated, transaction) = Transaction::open(envelope).map_err(invalid)?;
        transaction.validate().map_err(broken)?;
        authorize(caller, &transaction)?;
        let request = repeated.map(|_| transaction.encode(None, 0)).transpose().map_err(invalid)?;
        let repeated =
            repeated.zip(request).map(|(given, request)| scoped(given, caller, &request));
        let command = transaction.encode(repeated, node.request_id()).map_err(invalid)?;
        node.may_propose(&command).map_err(ApiError::older_member)?;
        let operations = transaction.then.iter().chain(&transaction.otherwise);
        let gets =
            operations.filter(|operation| matches!(operation, Operation::Get { .. })).count();
        let (bytes, mut reads) = (BYTES_MAX.min(gets * KV_VALUE_MAX), self.reads());
        if reads.by_request.contains_key(&id) {
            return Err(ApiError::invalid("another request with this id is in flight"));
        }
        if reads.total + bytes > READ_BYTES_MAX {
            return Err(ApiError::busy());
        }
        if bytes > 0 {
            reads.total += bytes;
            reads.by_request.insert(id, bytes);
        }
        Ok(command)
    }

    /// Frees what request `id` has reserved.
    pub(in crate::http) fn answered(&self, id: u32) {
        let mut reads = self.reads();
        reads.total -= reads.by_request.remove(&id).unwrap_or(0);
    }
}

/// Requires the rights for every part of both branches. Writes to reserved keys must be audited,
/// which only the HTTP route does.
fn authorize(caller: &Caller, transaction: &Transaction) -> Result<(), ApiError> {
    authorize_reads(caller, transaction)?;
    for branch in [&transaction.then, &transaction.otherwise] {
        let writes_reserved = |operation: &Operation| {
            !matches!(operation, Operation::Get { .. }) && operation.key().starts_with(KV_RESERVED)
        };
        if branch.iter().any(writes_reserved) {
            let why = "a transaction of the binary protocol cannot write keys under _holdfast/";
            return Err(ApiError::new(StatusCode::FORBIDDEN, "forbidden", why));
        }
        writes(branch).try_for_each(|write| caller.must_command(&write))?;
    }
    Ok(())
}

/// Binds a client's ticket to its user and its request, so that it cannot fetch another result.
fn scoped(given: Repeated, caller: &Caller, request: &[u8]) -> Repeated {
    let digest = |bytes: &[u8]| {
        u64::from_le_bytes(*Sha256::digest(bytes).first_chunk().expect("a digest has 32 bytes"))
    };
    let user = if let Who::User { id, .. } = &caller.who { id.as_str() } else { "" };
    let key = digest(format!("binary {} {user}", given.ticket.key).as_bytes());
    Repeated { ticket: Ticket { key, request: digest(request) }, ..given }
}
