//! The writes of a pipeline. They arrive as encoded commands, and most are proposed without being encoded again.

use super::{Pipeline, lock, rejection};
use crate::transactions::{as_write, operations};
use crate::{Context, Need, idempotency, long_keys};
use bytes::Bytes;
use holdfast_client::protocol::Said;
use holdfast_consensus::message::Outcome;
use holdfast_fsm::command::{self, Envelope, kind};
use holdfast_fsm::mvcc::MvccCommand;
use holdfast_fsm::rules::KV_VALUE_MAX;
use holdfast_fsm::transaction::{BYTES_MAX, Operation, Transaction};
use holdfast_fsm::{Answer, Command};
use holdfast_host::clock;
use holdfast_node::auth::audit::{outcome, told};
use holdfast_node::error::Error;
use holdfast_node::node::Node;
use holdfast_node::store;
use std::collections::{HashMap, HashSet};

/// The commands that clients may write, apart from transactions. Members and placements belong to the cluster.
const FOR_CLIENTS: [u16; 7] = [
    kind::CREATE_TOPIC,
    kind::DELETE_TOPIC,
    kind::REGISTER_SESSION,
    kind::CLOSE_SESSION,
    kind::KV_PUT,
    kind::KV_CAS,
    kind::KV_DELETE,
];
/// The most bytes of values that the transactions in flight on one pipeline may read. A small request can have a large
/// result, and a client may stop reading results.
const READ_BYTES_MAX: usize = 16 << 20;

/// What must be done when a write finishes, by request id. Most writes have no entry.
#[derive(Default)]
pub(super) struct InFlight {
    /// The caller and the action for the audit log.
    audits: HashMap<u32, (Context, String)>,
    /// The largest possible result of each transaction that reads values, and their sum.
    read_bytes: HashMap<u32, usize>,
    read_total: usize,
    /// Deletes that were proposed as history commands.
    long_deletes: HashSet<u32>,
}

impl InFlight {
    /// Reserves memory for the result of a transaction.
    fn reserve(&mut self, id: u32, bytes: usize) -> Result<(), Error> {
        if self.read_bytes.contains_key(&id) {
            return Err(Error::invalid("another request with this id is in flight"));
        }
        if self.read_total + bytes > READ_BYTES_MAX {
            return Err(Error::busy());
        }
        if bytes > 0 {
            self.read_total += bytes;
            self.read_bytes.insert(id, bytes);
        }
        Ok(())
    }

    /// Releases what a write has reserved, audits it, and returns its response.
    pub(super) fn finish(&mut self, node: &Node, id: u32, finished: Outcome) -> Said {
        let mut result = store::committed(node, finished);
        if !self.long_deletes.is_empty() && self.long_deletes.remove(&id) {
            result =
                result.and_then(|(at, it)| Ok((at, long_keys::native_response(&it)?.encode())));
        }
        self.read_total -= self.read_bytes.remove(&id).unwrap_or(0);
        if let Some((cx, action)) = self.audits.remove(&id) {
            let outcome = match &result {
                Ok((_, answer)) => Answer::decode(answer).map_or("unknown", |a| outcome(&a)),
                Err(why) => why.code,
            };
            cx.audit(node, &action, outcome);
        }
        match result {
            Ok((at, answer)) => Said::Written { index: at.index.0, answer },
            Err(why) => rejection(&why),
        }
    }
}

fn undecodable<E>(_: E) -> Error {
    Error::invalid("cannot decode the command; the client may be newer than this node")
}

impl Pipeline {
    /// Admits the write with this request id, and returns the command to propose.
    pub(super) fn admit_write(&self, cx: &Context, id: u32, given: &Bytes) -> Result<Bytes, Error> {
        let envelope = Envelope::open(given).map_err(undecodable)?;
        if envelope.kind == kind::TRANSACTION {
            return self.admit_transaction(cx, id, &envelope);
        }
        if !FOR_CLIENTS.contains(&envelope.kind) {
            return Err(Error::invalid("clients do not write commands of this type"));
        }
        let mut command = envelope.command().map_err(undecodable)?;
        if let (Command::KvDelete { key }, None) = (&command, envelope.session)
            && self.service.is_long_key(key)?
        {
            cx.client(Need::Recent)?.must_command(&command)?;
            return self.encode_long_delete(id, key.clone());
        }
        self.service.admit(cx, &command)?;
        let encoded = self.encode(cx, &mut command, &envelope, given);
        match (&encoded, told(&command)) {
            (_, None) => {}
            (Ok(_), Some(action)) => {
                drop(lock(&self.writes).audits.insert(id, (cx.clone(), action)))
            }
            (Err(why), Some(action)) => cx.audit(&self.service.node, &action, why.code),
        }
        encoded
    }

    /// The command as it enters the log, if the caller may use its session and every member can apply it.
    fn encode(
        &self,
        cx: &Context,
        command: &mut Command,
        envelope: &Envelope<'_>,
        given: &Bytes,
    ) -> Result<Bytes, Error> {
        let node = &self.service.node;
        let of_session = matches!(command, Command::RegisterSession | Command::CloseSession { .. });
        if of_session || envelope.session.is_some() {
            cx.caller().must_have_sessions()?;
        }
        let request = node.request_id();
        let bytes = if let Command::CreateTopic(create) = command {
            // Timestamps come from the clocks of the nodes.
            create.created_at_ms = clock::wall_millis();
            command.encode_unique(envelope.session, request).map_err(undecodable)?
        } else {
            command::stamped(given, request).map_err(undecodable)?
        };
        node.may_propose(&bytes).map_err(Error::older_member)?;
        Ok(bytes)
    }

    fn encode_long_delete(&self, id: u32, key: Bytes) -> Result<Bytes, Error> {
        let (node, command) = (&self.service.node, MvccCommand::Txn(long_keys::deletion(key)));
        let bytes = command.encode(node.request_id()).map_err(undecodable)?;
        node.may_propose(&bytes).map_err(Error::older_member)?;
        lock(&self.writes).long_deletes.insert(id);
        Ok(bytes)
    }

    fn admit_transaction(
        &self,
        cx: &Context,
        id: u32,
        envelope: &Envelope<'_>,
    ) -> Result<Bytes, Error> {
        let node = &self.service.node;
        let invalid = |e| Error::invalid(format!("cannot read the transaction: {e}"));
        let (repeated, transaction) = Transaction::open(envelope).map_err(invalid)?;
        self.service.admit_transaction(cx, &transaction)?;
        // Writes to reserved keys must be audited, and a pipeline does not track which branch ran.
        if let Some(action) = operations(&transaction).filter_map(as_write).find_map(|w| told(&w)) {
            let why = "a transaction of the binary protocol cannot write keys under _holdfast/";
            let why = Error::forbidden(why);
            cx.audit(node, &action, why.code);
            return Err(why);
        }
        let request = repeated.map(|_| transaction.encode(None, 0)).transpose().map_err(invalid)?;
        let bind =
            |(given, request): (_, Bytes)| idempotency::bind(given, &cx.caller().who, &request);
        let repeated = repeated.zip(request).map(bind);
        let command = transaction.encode(repeated, node.request_id()).map_err(invalid)?;
        node.may_propose(&command).map_err(Error::older_member)?;
        let gets = operations(&transaction).filter(|o| matches!(o, Operation::Get { .. })).count();
        // One value that etcd's API wrote can use up all that a transaction may read.
        let largest =
            if gets > 0 && self.service.has_history()? { BYTES_MAX } else { KV_VALUE_MAX };
        lock(&self.writes).reserve(id, BYTES_MAX.min(gets * largest))?;
        Ok(command)
    }
}
