//! Applies log entries to the state. This code reads only the entry and the state, so every replica
//! computes the same records, responses and digest.

mod checked;
mod child;
mod keys;
mod links;
mod mvcc;
mod placement;
mod streams;
mod topics;

use crate::answer::Answer;
use crate::command::{Command, CreateTopic, DeleteTopic, Envelope, EnvelopeFault, PutMember};
use crate::header::Header;
use crate::mvcc::recorder;
use crate::notice::Notice;
use crate::once;
use crate::records::{self, Member, ResourceKind, Stamp, TableId, Tombstone, Topic};
use crate::rows::Rows;
use crate::rules::Rule;
use crate::session;
use crate::tombstones;
use bytes::Bytes;
use holdfast_command::Payload;
use holdfast_command::assign::AssignToMember;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::{Body, Entry};

/// The result of an entry that has a command.
pub(crate) struct AppliedCommand {
    pub(crate) response: Bytes,
    /// True if watchers need a note in case it has changed nothing.
    pub(crate) may_change: bool,
}

/// Applies one entry and advances the header to it, even if its command is rejected. Otherwise the
/// entry would be applied again after a restart.
pub(crate) fn entry(
    rows: &mut Rows<'_>,
    header: &mut Header,
    entry: &Entry,
) -> Result<Option<AppliedCommand>, StoreFault> {
    session::sweep(rows, header.time, entry.time)?;
    let answer = match &entry.body {
        Body::Blank => None,
        Body::Membership(membership) => {
            header.membership = membership.as_ref().clone();
            header.membership_index = entry.id.index;
            None
        }
        Body::Command(bytes) => Some(command(rows, header, entry, bytes)?),
    };
    header.last = entry.id;
    header.time = entry.time;
    recorder::end_entry(rows, entry)?;
    Ok(answer)
}

fn command(
    rows: &mut Rows<'_>,
    header: &mut Header,
    entry: &Entry,
    bytes: &[u8],
) -> Result<AppliedCommand, StoreFault> {
    let envelope = match Envelope::open(bytes) {
        Ok(envelope) => envelope,
        Err(EnvelopeFault::Malformed) => {
            rows.notice = Some(Notice::Undecodable);
            return Ok(AppliedCommand {
                response: Answer::Undecodable.encode(),
                may_change: false,
            });
        }
        Err(EnvelopeFault::Unknown { kind }) => {
            return Err(StoreFault::UnknownType { at: entry.id.index, kind });
        }
    };
    header.newest_type = header.newest_type.max(envelope.kind);
    let payload = envelope.decode().ok();
    // After a rollback, release 0.2.0 needs the note of an undecodable transaction to serve a watch across it.
    let may_change = payload.as_ref().is_none_or(Payload::may_change);
    let admitted = match envelope.session {
        None => None,
        Some(session_ref) => match session::admit(rows, session_ref, entry.time)? {
            session::Admission::Respond(response) => {
                return Ok(AppliedCommand { response, may_change });
            }
            session::Admission::Execute(admitted) => Some((admitted, session_ref)),
        },
    };
    let response = match payload {
        Some(payload) => execute(&mut ApplyContext { rows, header, entry }, payload)?,
        None => {
            rows.notice = Some(Notice::Undecodable);
            envelope.undecodable_response()
        }
    };
    if let Some((admitted, session_ref)) = admitted {
        session::record(rows, admitted, session_ref, entry, response.clone())?;
    }
    Ok(AppliedCommand { response, may_change })
}

fn execute(context: &mut ApplyContext<'_, '_>, payload: Payload) -> Result<Bytes, StoreFault> {
    Ok(match payload {
        Payload::Command(command) => run(context, command)?.encode(),
        Payload::Once(once, command) => {
            once::apply(context, &once, |context| run(context, command))?.encode()
        }
        Payload::Transaction(ticket, it) => keys::transact(context, ticket, it)?.encode(),
        Payload::Expire(it) => keys::expire(context, &it)?.encode(),
        Payload::Topic(ticket, it) => checked::apply(context, ticket, it)?,
        Payload::Reap(it) => tombstones::reap(context, &it)?.encode(),
        Payload::Stream(ticket, it) => streams::apply(context, ticket, it)?.encode(),
        Payload::AssignToMember(it) => assign_to_member(context, it)?.encode(),
        Payload::Mvcc(it) => mvcc::apply(context, it)?.encode(),
        Payload::Reassign(it) => placement::reassign(context, it)?.encode(),
        Payload::SkipRevisions(it) => mvcc::skip(context, it)?.encode(),
    })
}

fn run(context: &mut ApplyContext<'_, '_>, command: Command) -> Result<Answer, StoreFault> {
    if let Err(rule) = command.validate() {
        return Ok(Answer::Invalid(rule));
    }
    let ApplyContext { rows, header, entry } = context;
    let index = entry.id.index.0;
    match command {
        Command::CreateTopic(c) => create_topic(context, c),
        Command::DeleteTopic(c) => delete_topic(context, &c),
        Command::AssignPartition(c) => placement::assign(context, c),
        Command::SetTarget(c) => placement::set_target(context, c),
        Command::CompleteMove(c) => placement::complete(context, &c),
        Command::AbortMove(c) => placement::abort(context, &c),
        Command::AttachChild(c) => links::attach(context, c, &[]),
        Command::DetachChild(c) => links::detach(context, &c),
        Command::PutMember(c) => put_member(rows, index, c),
        Command::RegisterSession => session::register(rows, entry),
        Command::CloseSession { client } => session::close(rows, client),
        Command::KvPut { key, .. } | Command::KvCas { key, .. } | Command::KvDelete { key }
            if rows.history.owns(&key) =>
        {
            Ok(Answer::Invalid(Rule::KvKey))
        }
        Command::KvPut { key, value } => {
            keys::put(rows, header, (&key, value), index)?;
            Ok(Answer::KvStored)
        }
        Command::KvCas { key, expected, value } => {
            keys::compare_and_set(rows, header, (&key, value), expected.as_ref(), index)
        }
        Command::KvDelete { key } => {
            let existed = keys::delete(rows, header, &key)?;
            Ok(if existed { Answer::KvDeleted } else { Answer::NotFound })
        }
    }
}

/// Runs an assignment unless its owner is missing from the configuration that precedes the entry.
fn assign_to_member(
    context: &mut ApplyContext<'_, '_>,
    command: AssignToMember,
) -> Result<Answer, StoreFault> {
    match command.check_member(&context.header.membership) {
        Ok(()) => run(context, Command::AssignPartition(command.assign)),
        Err(rule) => Ok(Answer::Invalid(rule)),
    }
}

fn create_topic(context: &mut ApplyContext<'_, '_>, c: CreateTopic) -> Result<Answer, StoreFault> {
    let key = records::key(TableId::Topics, c.name.as_bytes());
    if let Some(live) = context.rows.get::<Topic>(&key)? {
        return Ok(Answer::TopicExists { incarnation: live.stamp.incarnation });
    }
    let stamp = context.stamp(ResourceKind::Topic, c.name);
    let topic = Topic {
        stamp,
        partitions: c.partitions,
        retention_ms: c.retention_ms,
        created_at_ms: c.created_at_ms,
    };
    context.rows.put(&key, &topic)?;
    Ok(Answer::TopicCreated { incarnation: topic.stamp.incarnation })
}

/// The entry that is being applied, with the state that it changes.
pub(crate) struct ApplyContext<'a, 'txn> {
    pub(crate) rows: &'a mut Rows<'txn>,
    pub(crate) header: &'a Header,
    pub(crate) entry: &'a Entry,
}

impl ApplyContext<'_, '_> {
    /// The stamp of a resource that this entry creates. An entry creates or deletes at most one
    /// resource of each kind and name, so its index identifies the incarnation.
    fn stamp(&self, kind: ResourceKind, name: String) -> Stamp {
        Stamp {
            cluster: self.header.cluster,
            epoch: self.header.state_epoch,
            group: self.header.group,
            kind,
            name,
            incarnation: self.entry.id.index.0,
        }
    }

    /// Returns the topic if this incarnation exists, or else the response that rejects the command.
    fn topic(&self, name: &str, incarnation: u64) -> Result<Result<Topic, Answer>, StoreFault> {
        let found = self.rows.get::<Topic>(&records::key(TableId::Topics, name.as_bytes()))?;
        Ok(match found {
            None => Err(Answer::NotFound),
            Some(live) if live.stamp.incarnation != incarnation => {
                Err(Answer::WrongIncarnation { current: live.stamp.incarnation })
            }
            Some(live) => Ok(live),
        })
    }
}

/// Writes the tombstone of a resource that this entry deletes. It is the only local proof that the
/// data of this incarnation may be destroyed. A missing row proves nothing, because the store may
/// be stale.
fn write_tombstone(context: &mut ApplyContext<'_, '_>, stamp: Stamp) -> Result<(), StoreFault> {
    let tombstone = Tombstone {
        epoch: context.header.state_epoch,
        deleted_at: context.entry.id.index.0,
        time: context.entry.time,
        stamp,
    };
    context.rows.put(&records::tombstone_key(&tombstone.stamp), &tombstone)
}

/// Deletes a topic with its placements and attachments, and writes their tombstones, in the same
/// transaction.
fn delete_topic(context: &mut ApplyContext<'_, '_>, c: &DeleteTopic) -> Result<Answer, StoreFault> {
    let key = records::key(TableId::Topics, c.name.as_bytes());
    let Some(live) = context.rows.get::<Topic>(&key)? else { return Ok(Answer::NotFound) };
    let incarnation = live.stamp.incarnation;
    if c.incarnation.is_some_and(|wanted| wanted != incarnation) {
        return Ok(Answer::WrongIncarnation { current: incarnation });
    }
    context.rows.remove::<Topic>(&key)?;
    topics::remove_for_topic(context, &live.stamp)?;
    write_tombstone(context, live.stamp)?;
    placement::remove_for_topic(context, &c.name)?;
    links::remove_for_topic(context, &c.name)?;
    Ok(Answer::TopicDeleted { incarnation })
}

fn put_member(rows: &mut Rows<'_>, index: u64, c: PutMember) -> Result<Answer, StoreFault> {
    let member = Member {
        member: c.member,
        name: c.name,
        http: c.http,
        build: c.build,
        newest_type: c.newest_type,
        updated: index,
    };
    rows.put(&records::number_key(TableId::Members, member.member.0), &member)?;
    Ok(Answer::MemberStored)
}
