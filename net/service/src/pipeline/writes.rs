//! The writes of a pipeline. They arrive as encoded commands, and most are proposed without being encoded again.

use super::{Open, Pipeline, WRITES, lock};
use crate::context::Deadline;
use crate::idempotency::{self, undecodable};
use crate::write::{Audit, Proposal};
use crate::{Context, Need, long_keys, topics, transactions};
use bytes::Bytes;
use holdfast_client::protocol::ResponseBody;
use holdfast_consensus::LogId;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_fsm::command::{self, Envelope, SessionRef};
use holdfast_fsm::mvcc::MvccCommand;
use holdfast_fsm::rules::KV_VALUE_MAX;
use holdfast_fsm::transaction::{BYTES_MAX, IdempotencyTicket, Operation, Transaction};
use holdfast_fsm::{Answer, Command, DeleteTopic, Payload, View};
use holdfast_host::clock;
use holdfast_node::auth::caller::Caller;
use holdfast_node::auth::grants::Access;
use holdfast_node::error::Error;
use holdfast_node::node::NumberedCall;
use holdfast_node::store;
use holdfast_node::traces::CallSpan;
use std::collections::BTreeMap;
use std::time::Duration;

/// The most bytes of values that the transactions in flight on one pipeline may read. A small request can have a large
/// result, and a client may stop reading results.
const READ_BYTES_MAX: usize = 16 << 20;

/// The form of the response to a write.
#[derive(Copy, Clone, PartialEq, Eq)]
enum Form {
    Command,
    /// With the largest possible size of the values that it reads.
    Transaction(usize),
    /// A delete that is proposed as a history command.
    LongDelete,
}

/// An admitted write.
pub(super) struct Write {
    command: Bytes,
    form: Form,
    audit: Audit,
}

/// The result of admitting a write without waiting.
pub(super) enum Admission {
    Done(Write),
    /// Only the topic's owner may do this, which takes a barrier to check.
    IfOwner(DeleteTopic, Option<SessionRef>),
    /// The transaction must not replace too many bytes, which takes a read to check.
    IfWithinLimit(Box<AdmittedTransaction>),
}

/// A transaction that is authorized and valid.
pub(super) struct AdmittedTransaction {
    transaction: Transaction,
    encoded: Result<Bytes, Error>,
    form: Form,
    audit: Audit,
}

/// A write that needs more than a response when it finishes.
struct Tracked {
    open: Open,
    form: Form,
    audit: Audit,
    trace: Option<CallSpan>,
}

/// The tracked writes, by the number of their call. The pipeline chooses these numbers, so a client that reuses a
/// request id cannot change what is audited.
#[derive(Default)]
pub(super) struct InFlight {
    tracked: BTreeMap<u64, Tracked>,
    count: u64,
    /// The bytes that the transactions may read.
    read_bytes: usize,
}

fn malformed<E>(_: E) -> Error {
    Error::invalid("cannot decode the command; the client may be newer than this node")
}

/// Members and placements belong to the cluster.
const fn is_for_clients(command: &Command) -> bool {
    matches!(
        command,
        Command::CreateTopic(_)
            | Command::DeleteTopic(_)
            | Command::RegisterSession
            | Command::CloseSession { .. }
            | Command::KvPut { .. }
            | Command::KvCas { .. }
            | Command::KvDelete { .. }
    )
}

fn written((at, answer): (LogId, Bytes)) -> ResponseBody {
    ResponseBody::Written { index: at.index.0, answer }
}

impl Pipeline {
    /// Decodes and admits a write.
    pub(super) fn admit_write(&self, cx: &Context, given: &Bytes) -> Result<Admission, Error> {
        let service = &self.service;
        let envelope = Envelope::open(given).map_err(malformed)?;
        let mut command = match envelope.decode().map_err(|e| Error::invalid(e.to_string()))? {
            Payload::Command(command) if is_for_clients(&command) => command,
            Payload::Transaction(ticket, it) => return self.admit_transaction(cx, ticket, it),
            _ => return Err(Error::invalid("clients do not write commands of this type")),
        };
        let session = envelope.session;
        let of_session = matches!(command, Command::RegisterSession | Command::CloseSession { .. });
        if of_session || session.is_some() {
            service.authorize(cx, Need::Recent, "use a session", Caller::must_have_sessions)?;
        }
        match &command {
            Command::DeleteTopic(delete) if topics::requires_ownership(cx, delete) => {
                return Ok(Admission::IfOwner(delete.clone(), session));
            }
            Command::KvDelete { key } if session.is_none() && service.is_long_key(key)? => {
                let command = MvccCommand::Txn(long_keys::deletion(key.clone()));
                let audit = service.admit(cx, &command)?;
                let encoded = command.encode(service.node.request_id()).map_err(malformed);
                return self.prepare(encoded, Form::LongDelete, audit).map(Admission::Done);
            }
            _ => {}
        }
        let (audit, request) = (service.admit(cx, &command)?, service.node.request_id());
        let encoded = if let Command::CreateTopic(create) = &mut command {
            // Timestamps come from the clocks of the nodes.
            create.created_at_ms = clock::wall_millis();
            command.encode_unique(session, request).map_err(malformed)
        } else {
            command::stamped(given, request).map_err(malformed)
        };
        self.prepare(encoded, Form::Command, audit).map(Admission::Done)
    }

    /// Admits the delete of a topic if the caller owns it.
    pub(super) async fn admit_as_owner(
        &self,
        cx: &Context,
        (delete, session): (DeleteTopic, Option<SessionRef>),
        deadline: Deadline,
    ) -> Result<Write, Error> {
        let service = &self.service;
        let audit = service.audit(cx, Command::DeleteTopic(delete.clone()).actions());
        let encoded = async {
            let (caller, name) = (cx.client(Need::Recent)?, delete.name.clone());
            let read = move |view: &View| view.whole_topic(&name);
            let (_, found) = service.read_for_write(None, deadline, read).await?;
            let topic = topics::permitted(caller, Access::Admin, &delete.name, found)?;
            let exact = topics::delete_owned(&delete, &topic);
            exact.encode_unique(session, service.node.request_id()).map_err(malformed)
        };
        self.prepare(encoded.await, Form::Command, audit)
    }

    fn admit_transaction(
        &self,
        cx: &Context,
        repeated: Option<IdempotencyTicket>,
        transaction: Transaction,
    ) -> Result<Admission, Error> {
        let is_get = |operation: &&Operation| matches!(operation, Operation::Get { .. });
        let gets = transactions::operations(&transaction).filter(is_get).count();
        // One value that etcd's API wrote can use up all that a transaction may read.
        let largest =
            if gets > 0 && self.service.has_history()? { BYTES_MAX } else { KV_VALUE_MAX };
        let is_large = self.service.may_replace_too_much(&transaction)?;
        let audit = self.service.admit(cx, &transaction)?;
        let bind = |given: IdempotencyTicket| {
            let request = transaction.encode(None, 0);
            request.map(|request| idempotency::bind(given, &cx.caller().who, &request))
        };
        let encoded = repeated.map(bind).transpose();
        let encoded = encoded.and_then(|it| transaction.encode(it, self.service.node.request_id()));
        let form = Form::Transaction(BYTES_MAX.min(gets * largest));
        let encoded = encoded.map_err(|e| Error::invalid(e.to_string()));
        if is_large {
            let admitted = AdmittedTransaction { transaction, encoded, form, audit };
            return Ok(Admission::IfWithinLimit(Box::new(admitted)));
        }
        self.prepare(encoded, form, audit).map(Admission::Done)
    }

    pub(super) async fn admit_within_limit(
        &self,
        AdmittedTransaction { transaction, encoded, form, audit }: AdmittedTransaction,
    ) -> Result<Write, Error> {
        let checked = self.service.check_replaced_bytes(&transaction).await;
        self.prepare(checked.and(encoded), form, audit)
    }

    /// Checks the entry type of an admitted write, and reserves memory for its result.
    fn prepare(
        &self,
        encoded: Result<Bytes, Error>,
        form: Form,
        audit: Audit,
    ) -> Result<Write, Error> {
        let checked = encoded.and_then(|command| {
            store::require_supported(&self.service.node, &command)?;
            if let Form::Transaction(bytes @ 1..) = form {
                let mut writes = lock(&self.writes);
                if writes.read_bytes + bytes > READ_BYTES_MAX {
                    return Err(Error::busy());
                }
                writes.read_bytes += bytes;
            }
            Ok(command)
        });
        match checked {
            Ok(command) => Ok(Write { command, form, audit }),
            Err(why) => {
                audit.fail(&why);
                Err(why)
            }
        }
    }

    /// The call that proposes a write. Most writes are not tracked, and use their request id as its number.
    pub(super) fn call_of(&self, open: Open, write: Write, within: Duration) -> NumberedCall {
        let Write { command, form, audit } = write;
        let call = Call::ProposeUnique { command };
        let is_plain = matches!(form, Form::Command | Form::Transaction(0)) && audit.is_empty();
        if is_plain && open.span.is_none() {
            return NumberedCall { number: open.id.into(), call, within, steps: None };
        }
        let trace = open.span.as_ref().map(|span| span.call(&call));
        let (steps, mut writes) = (trace.as_ref().map(CallSpan::steps), lock(&self.writes));
        writes.count += 1;
        let number = WRITES + writes.count;
        writes.tracked.insert(number, Tracked { open, form, audit, trace });
        NumberedCall { number, call, within, steps }
    }

    /// The response to a write that is not tracked.
    pub(super) fn finish_plain(&self, outcome: Outcome) -> ResponseBody {
        let result = store::committed(&self.service.node, outcome);
        result.map_or_else(|why| super::rejection(&why), written)
    }

    /// Releases what a tracked write has reserved, audits it, and returns its response.
    pub(super) fn finish_tracked(&self, number: u64, outcome: Outcome) -> (u32, ResponseBody) {
        let tracked = lock(&self.writes).tracked.remove(&number);
        let Tracked { open, form, audit, trace } = tracked.expect("a call has only one outcome");
        if let Some(trace) = trace {
            trace.end(&outcome);
        }
        let mut result = store::committed(&self.service.node, outcome);
        match form {
            Form::Command => audit.finish_command(&result.clone().and_then(|(at, answer)| {
                Ok((at, Answer::decode(&answer).map_err(|e| undecodable(at, &e))?))
            })),
            Form::Transaction(bytes) => {
                lock(&self.writes).read_bytes -= bytes;
                if !audit.is_empty() {
                    let executed = |(at, it): (LogId, Bytes)| transactions::executed(at, &it);
                    transactions::finish(audit, &result.clone().and_then(executed));
                }
            }
            Form::LongDelete => {
                result =
                    result.and_then(|(at, it)| Ok((at, long_keys::native_response(&it)?.encode())));
                audit.finish(&result);
            }
        }
        match result {
            Ok(committed) => open.respond(written(committed)),
            Err(why) => open.reject(&self.service, &why),
        }
    }
}
