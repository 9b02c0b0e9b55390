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
use crate::command::{Command, CreateTopic, DeleteTopic, Envelope, EnvelopeFault, PutMember, kind};
use crate::header::Header;
use crate::mvcc::recorder;
use crate::once;
use crate::records::{self, Member, ResourceKind, Stamp, TableId, Tombstone, Topic};
use crate::rows::Rows;
use crate::rules::Rule;
use crate::session;
use crate::tombstones;
use bytes::Bytes;
use holdfast_command::assign::{AssignToMember, Reassign};
use holdfast_command::checked::CheckedCommand;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::{Body, Entry};

/// Applies one entry and advances the header to it, even if its command is rejected. Otherwise the
/// entry would be applied again after a restart.
pub(crate) fn entry(
    rows: &mut Rows<'_>,
    header: &mut Header,
    entry: &Entry,
) -> Result<Option<Bytes>, StoreFault> {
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
) -> Result<Bytes, StoreFault> {
    let envelope = match Envelope::open(bytes) {
        Ok(envelope) => envelope,
        Err(EnvelopeFault::Malformed) => return Ok(rows.undecodable(Answer::Undecodable).encode()),
        Err(EnvelopeFault::Unknown { kind }) => {
            return Err(StoreFault::UnknownType { at: entry.id.index, kind });
        }
    };
    header.newest_type = header.newest_type.max(envelope.kind);
    let Some(session_ref) = envelope.session else {
        return execute(rows, header, entry, &envelope);
    };
    let admitted = match session::admit(rows, session_ref, entry.time)? {
        session::Admission::Respond(answer) => return Ok(answer),
        session::Admission::Execute(admitted) => admitted,
    };
    let answer = execute(rows, header, entry, &envelope)?;
    session::record(rows, admitted, session_ref, entry, answer.clone())?;
    Ok(answer)
}

fn execute(
    rows: &mut Rows<'_>,
    header: &Header,
    entry: &Entry,
    envelope: &Envelope<'_>,
) -> Result<Bytes, StoreFault> {
    Ok(match envelope.kind {
        kind::ONCE => {
            let run = |rows: &mut _, command| run(rows, header, entry, command);
            once::apply(rows, entry, envelope, run)?.encode()
        }
        kind::TRANSACTION => keys::transact(rows, header, entry, envelope)?.encode(),
        kind::EXPIRE => keys::expire(rows, header, entry, envelope)?.encode(),
        kind::REAP => tombstones::reap(rows, header, entry, envelope)?.encode(),
        kind::STREAM | kind::STREAM_SETTING => streams::apply(rows, entry, envelope)?.encode(),
        kind::ASSIGN_TO_MEMBER => assign_to_member(rows, header, entry, envelope)?.encode(),
        kind::REASSIGN => match Reassign::open(envelope) {
            Ok(it) => placement::reassign(&mut ApplyContext { rows, header, entry }, it)?.encode(),
            Err(_) => rows.undecodable(Answer::Undecodable).encode(),
        },
        kind::MVCC => mvcc::apply(&mut ApplyContext { rows, header, entry }, envelope)?.encode(),
        kind::SKIP_REVISIONS => {
            mvcc::skip(&mut ApplyContext { rows, header, entry }, envelope)?.encode()
        }
        kind if CheckedCommand::KINDS.contains(&kind) => {
            checked::apply(&mut ApplyContext { rows, header, entry }, envelope)?
        }
        _ => match envelope.command() {
            Ok(command) => run(rows, header, entry, command)?.encode(),
            Err(_) => rows.undecodable(Answer::Undecodable).encode(),
        },
    })
}

fn run(
    rows: &mut Rows<'_>,
    header: &Header,
    entry: &Entry,
    command: Command,
) -> Result<Answer, StoreFault> {
    if let Err(rule) = command.validate() {
        return Ok(Answer::Invalid(rule));
    }
    let index = entry.id.index.0;
    match command {
        Command::CreateTopic(c) => create_topic(rows, header, index, c),
        Command::DeleteTopic(c) => delete_topic(&mut ApplyContext { rows, header, entry }, &c),
        Command::AssignPartition(c) => {
            placement::assign(&mut ApplyContext { rows, header, entry }, c)
        }
        Command::SetTarget(c) => {
            placement::set_target(&mut ApplyContext { rows, header, entry }, c)
        }
        Command::CompleteMove(c) => {
            placement::complete(&mut ApplyContext { rows, header, entry }, &c)
        }
        Command::AbortMove(c) => placement::abort(&mut ApplyContext { rows, header, entry }, &c),
        Command::AttachChild(c) => links::attach(&mut ApplyContext { rows, header, entry }, c, &[]),
        Command::DetachChild(c) => links::detach(&mut ApplyContext { rows, header, entry }, &c),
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
    rows: &mut Rows<'_>,
    header: &Header,
    entry: &Entry,
    envelope: &Envelope<'_>,
) -> Result<Answer, StoreFault> {
    let Ok(command) = AssignToMember::open(envelope) else {
        return Ok(rows.undecodable(Answer::Undecodable));
    };
    match command.check_member(&header.membership) {
        Ok(()) => run(rows, header, entry, Command::AssignPartition(command.assign)),
        Err(rule) => Ok(Answer::Invalid(rule)),
    }
}

fn create_topic(
    rows: &mut Rows<'_>,
    header: &Header,
    index: u64,
    c: CreateTopic,
) -> Result<Answer, StoreFault> {
    let key = records::key(TableId::Topics, c.name.as_bytes());
    if let Some(live) = rows.get::<Topic>(&key)? {
        return Ok(Answer::TopicExists { incarnation: live.stamp.incarnation });
    }
    let stamp = Stamp {
        cluster: header.cluster,
        epoch: header.state_epoch,
        group: header.group,
        kind: ResourceKind::Topic,
        name: c.name,
        incarnation: index,
    };
    let topic = Topic {
        stamp,
        partitions: c.partitions,
        retention_ms: c.retention_ms,
        created_at_ms: c.created_at_ms,
    };
    rows.put(&key, &topic)?;
    Ok(Answer::TopicCreated { incarnation: index })
}

/// The entry that is being applied, with the state that it changes.
struct ApplyContext<'a, 'txn> {
    rows: &'a mut Rows<'txn>,
    header: &'a Header,
    entry: &'a Entry,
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
