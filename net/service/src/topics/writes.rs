//! Creating, altering and deleting topics.

use super::types::Owner;
use super::{
    AlterBody, NewTopic, TopicAltered, TopicCreated, TopicDeleted, assignments, checks, not_found,
    permitted, tag,
};
use crate::context::Deadline;
use crate::idempotency::Committed;
use crate::idempotency::{decode_response, final_attempt, propose_once, undecodable};
use crate::preconditions::Preconditions;
use crate::read::PAGE;
use crate::schema::require_usable;
use crate::write::Proposal;
use crate::{Context, Need, Service, settled};
use bytes::Bytes;
use holdfast_consensus::{Index, LogId};
use holdfast_env as env;
use holdfast_fsm::checked::{CheckedCommand, TopicOperation};
use holdfast_fsm::policy::{Compatibility, PolicyChange};
use holdfast_fsm::topics::{
    AlterTopic, CreateWhole, DeleteUnaltered, TopicAnswer, TopicChange, TopicCommand, TopicOwner,
    TopicRule,
};
use holdfast_fsm::view::{At, WholeTopic};
use holdfast_fsm::{Answer, Command, CreateTopic, DeleteTopic, OnceAnswer, Ticket, View, rules};
use holdfast_host::clock;
use holdfast_node::auth::grants::{Access, Subject};
use holdfast_node::auth::topics::owner;
use holdfast_node::error::{Error, Kind};
use holdfast_node::store::{newest_view, reading, scanning, submit};
use std::time::Duration;

/// The longest wait for partition owners, and the interval at which they are polled.
const OWNERS_WITHIN_MAX: Duration = Duration::from_secs(10);
const POLL_EVERY: Duration = Duration::from_millis(10);

/// A write to an existing topic.
pub(crate) struct TopicWrite<'a> {
    /// The action for the audit log, without the name.
    pub action: &'a str,
    pub name: &'a str,
    /// The right that the caller needs.
    pub access: Access,
    pub preconditions: &'a Preconditions,
    pub tagged: Tagged,
    pub ticket: Option<Ticket>,
}

/// What the entity tags of a write's preconditions refer to.
#[derive(Copy, Clone)]
pub(crate) enum Tagged {
    Settings,
    /// The latest schema version.
    Schema,
}

/// What a write finds after its barrier.
enum Lookup {
    /// The response to an earlier attempt. It is returned even if the topic or the caller's rights have changed since.
    Answered(OnceAnswer),
    /// The topic, to which the caller has the right, and the entry that added its latest schema.
    Topic(Box<WholeTopic>, Option<u64>),
}

impl Service {
    /// Creates a topic. `request` is the encoded form of `new`, which identifies it for retries. With
    /// `owners_within_ms`, waits that long for every partition to get an owner.
    pub async fn create_topic(
        &self,
        cx: &Context,
        new: NewTopic,
        request: &[u8],
        owners_within_ms: Option<u64>,
    ) -> Result<TopicCreated, Error> {
        cx.client(Need::Recent)?;
        // Looking up an owner reveals whether the user exists, and compiling a schema is expensive.
        if new.owner.is_some() || new.schema.is_some() {
            self.authorize_creation(cx, &new)?;
        }
        let NewTopic { name, partitions, retention_ms, .. } = new;
        let schema = new.schema.map(|schema| Bytes::from(schema.to_string()));
        if let Some(schema) = &schema {
            require_usable(&self.node, schema).await?;
        }
        let owner = self.find_owner(cx, new.owner).await;
        let with = TopicChange {
            max_record_bytes: new.max_record_bytes.map(Some),
            visibility: new.visibility,
            owner: owner.clone().unwrap_or_default().map(Some),
            labels: new.labels.into_iter().map(|(key, value)| (key, Some(value))).collect(),
            ..TopicChange::default()
        };
        let policy = PolicyChange {
            compatibility: new.compatibility.filter(|it| *it != Compatibility::None),
            visibility_timeout_ms: new.visibility_timeout_ms.map(Some),
        };
        let created_at_ms = clock::wall_millis();
        let topic = CreateTopic { name, partitions, retention_ms, created_at_ms };
        let committed = if let Err(why) = owner {
            self.earlier_creation(cx, &topic.name, request, why).await
        } else if let Some(link) = new.link {
            let child = CreateWhole { topic: topic.clone(), with, schema };
            self.create_child(cx, child, policy, link, request).await
        } else if with == TopicChange::default()
            && policy == PolicyChange::default()
            && schema.is_none()
        {
            // The stored idempotency keys of such requests have the fingerprint of this command. With another one, a retry
            // across an upgrade would be rejected as a different request.
            let command = Command::CreateTopic(topic.clone());
            let repeated = cx.key.ticket(0, &command, b"")?.map(final_attempt);
            self.write(cx, &command, repeated, cx.timeout_ms()).await
        } else {
            let create = CreateWhole { topic: topic.clone(), with, schema };
            let audit = self.audit(cx, [format!("create topic {}", topic.name).into()]);
            let result = self.create_with_details(cx, create, policy, request).await;
            audit.finish_command(&result);
            result
        };
        let mut created = created(topic, committed?)?;
        if let Some(within_ms) = owners_within_ms {
            // The topic exists even if its owners cannot be read.
            created.owners = Some(self.wait_for_owners(&created, within_ms).await.ok());
        }
        Ok(created)
    }

    fn authorize_creation(&self, cx: &Context, new: &NewTopic) -> Result<(), Error> {
        let (access, subject) = match (&new.link, &new.owner) {
            (Some(_), _) => (Access::Admin, Subject::Cluster),
            (None, Some(_)) => (Access::Admin, Subject::Topic(&new.name)),
            (None, None) => (Access::Write, Subject::Topic(&new.name)),
        };
        let action = format!("create topic {}", new.name);
        self.authorize(cx, Need::Recent, &action, |caller| caller.must(access, subject))
    }

    /// The stored response to a creation whose owner has been removed since. Without one, returns `why`.
    async fn earlier_creation(
        &self,
        cx: &Context,
        name: &str,
        request: &[u8],
        why: Error,
    ) -> Result<Committed, Error> {
        let ticket = cx.key.ticket_of("create", &[request]);
        if ticket.is_none() || why.kind != Kind::NotFound {
            return Err(why);
        }
        let (earlier, ()) =
            self.read_for_write(ticket, cx.deadline(&self.node), |_| Ok(())).await?;
        creation(name, decode(LogId::default(), earlier.ok_or(why)?)?)
    }

    async fn create_with_details(
        &self,
        cx: &Context,
        create: CreateWhole,
        policy: PolicyChange,
        request: &[u8],
    ) -> Result<Committed, Error> {
        let name = create.topic.name.clone();
        cx.client(Need::Recent)?.must(access_to_create(&create), Subject::Topic(&name))?;
        let ticket = cx.key.ticket_of("create", &[request]);
        let command =
            CheckedCommand { policy, ..TopicOperation::Topic(TopicCommand::Create(create)).into() };
        creation(&name, self.propose_topic(cx, ticket, command, cx.timeout_ms()).await?)
    }

    async fn wait_for_owners(
        &self,
        topic: &TopicCreated,
        within_ms: u64,
    ) -> Result<Vec<Owner>, Error> {
        let (wanted, incarnation) = (PAGE.min(topic.partitions as usize), topic.incarnation);
        let until = clock::instant() + Duration::from_millis(within_ms).min(OWNERS_WITHIN_MAX);
        loop {
            let view =
                self.node.reader().ok_or_else(|| Error::not_ready("the store is not open"))?;
            let name = topic.name.clone();
            let found = reading(view, move |view| assignments(view, &name, incarnation)).await??;
            let found: Vec<Owner> = found.map(Into::into).collect();
            if found.len() >= wanted || clock::instant() >= until {
                return Ok(found);
            }
            env::sleep(POLL_EVERY).await;
        }
    }

    /// Looks up the user who is to own a topic. A stale replica might miss the user, or find a deleted one of that name.
    async fn find_owner(
        &self,
        cx: &Context,
        name: Option<String>,
    ) -> Result<Option<TopicOwner>, Error> {
        let Some(name) = name else { return Ok(None) };
        let (view, wanted) = (newest_view(&self.node, cx.timeout_ms()).await?, name.clone());
        let found = reading(&view, move |view| owner(view, &wanted)).await??;
        let why = || format!("the owner {name:?} is not a user; see `holdfast user list`");
        found.map(Some).ok_or_else(|| Error::new(Kind::NotFound, "not_found", why()))
    }

    /// Alters a topic. `request` is the encoded form of `body`, which identifies it for retries. A body that could not
    /// be decoded is reported only to a caller with the right to the topic.
    pub async fn alter_topic(
        &self,
        cx: &Context,
        name: String,
        preconditions: &Preconditions,
        body: Result<AlterBody, Error>,
        request: &[u8],
    ) -> Result<TopicAltered, Error> {
        rules::topic_name(&name).map_err(Error::broken)?;
        let ticket = cx.key.ticket_of("alter", &[name.as_bytes(), request, &preconditions.bytes()]);
        let write = TopicWrite {
            action: "alter topic",
            name: &name,
            access: Access::Admin,
            preconditions,
            tagged: Tagged::Settings,
            ticket,
        };
        let change = async { self.change_of(cx, body?).await };
        let command = |topic: &WholeTopic, (change, policy): &(TopicChange, PolicyChange)| {
            let (incarnation, version) = (topic.topic.stamp.incarnation, topic.version);
            let (name, change) = (name.clone(), change.clone());
            let alter = TopicCommand::Alter(AlterTopic { name, incarnation, version, change });
            CheckedCommand { policy: *policy, ..TopicOperation::Topic(alter).into() }
        };
        match self.write_topic(cx, &write, change, command).await? {
            (at, TopicAnswer::Altered { incarnation, version }, _) => {
                Ok(TopicAltered { incarnation, index: at.index.0, name, version })
            }
            (_, other, _) => Err(rejected(&name, other)),
        }
    }

    async fn change_of(
        &self,
        cx: &Context,
        body: AlterBody,
    ) -> Result<(TopicChange, PolicyChange), Error> {
        let policy = PolicyChange {
            compatibility: body.compatibility.map(Option::unwrap_or_default),
            visibility_timeout_ms: body.visibility_timeout_ms,
        };
        let AlterBody {
            partitions, retention_ms, max_record_bytes, visibility, owner, labels, ..
        } = body;
        let owner = match owner {
            Some(name) => Some(self.find_owner(cx, name).await?),
            None => None,
        };
        let change =
            TopicChange { partitions, retention_ms, max_record_bytes, visibility, owner, labels };
        if change == TopicChange::default() && policy == PolicyChange::default() {
            return Err(Error::invalid(
                "give at least one field to change: partitions, retention_ms, max_record_bytes, visibility, \
                 visibility_timeout_ms, compatibility, owner or labels",
            ));
        }
        Ok((change, policy))
    }

    /// Proposes the command that `command` builds from the topic and from the result of `prepare`, and audits the
    /// result. `prepare` runs only if the caller has the right and no earlier attempt was answered. The flag in the result
    /// is true if the command repeats the latest schema, and was therefore not proposed.
    pub(crate) async fn write_topic<T>(
        &self,
        cx: &Context,
        write: &TopicWrite<'_>,
        prepare: impl Future<Output = Result<T, Error>>,
        command: impl Fn(&WholeTopic, &T) -> CheckedCommand,
    ) -> Result<(LogId, TopicAnswer, bool), Error> {
        let mut existed = false;
        let TopicWrite { action, name, access, preconditions, tagged, ticket } = *write;
        let attempts = async {
            let deadline = cx.deadline(&self.node);
            let mut found = self.look_up(cx, name, access, ticket, deadline).await?;
            if let Lookup::Answered(earlier) = found {
                return decode(LogId::default(), earlier);
            }
            let prepared = prepare.await?;
            loop {
                let (topic, added) = match found {
                    Lookup::Answered(earlier) => return decode(LogId::default(), earlier),
                    Lookup::Topic(topic, added) => (topic, added),
                };
                require_conditions(preconditions, tagged, &topic, added)?;
                let command = command(&topic, &prepared);
                if let TopicOperation::Topic(TopicCommand::AddSchema(add)) = &command.operation {
                    let (incarnation, add) = (add.incarnation, add.clone());
                    let view = newest_view(&self.node, deadline.left_ms()).await?;
                    let found = scanning(&view, move |view| checks::repeated(view, &add)).await??;
                    if let Some((topic, latest)) = found {
                        require_conditions(preconditions, tagged, &topic, Some(latest.added))?;
                        existed = true;
                        let at = LogId { index: Index(latest.added), ..LogId::default() };
                        return Ok((
                            at,
                            TopicAnswer::SchemaAdded { incarnation, schema: latest.version },
                        ));
                    }
                }
                match self.propose_topic(cx, ticket, command, deadline.left_ms()).await? {
                    (
                        _,
                        TopicAnswer::WrongVersion { .. }
                        | TopicAnswer::WrongIncarnation { .. }
                        | TopicAnswer::NotFound
                        | TopicAnswer::Unchecked,
                    ) => {}
                    (at, answer) if answer.is_done() => return Ok((at, answer)),
                    (_, answer) => return Err(rejected(name, answer)),
                }
                found = self.look_up(cx, name, access, ticket, deadline).await?;
            }
        };
        let audit = self.audit(cx, [format!("{action} {name}").into()]);
        let result = attempts.await;
        audit.finish(&result);
        result.map(|(at, answer)| (at, answer, existed))
    }

    /// Reads the topic after a barrier, and requires `access` to it.
    async fn look_up(
        &self,
        cx: &Context,
        name: &str,
        access: Access,
        ticket: Option<Ticket>,
        deadline: Deadline,
    ) -> Result<Lookup, Error> {
        let (caller, wanted) = (cx.client(Need::Recent)?, name.to_owned());
        let read = move |view: &View| view.schema(&wanted, None);
        let (earlier, At { value, applied }) = self.read_for_write(ticket, deadline, read).await?;
        if let Some(earlier) = earlier {
            return Ok(Lookup::Answered(earlier));
        }
        let (topic, latest) = value.unzip();
        let topic = permitted(caller, access, name, At { value: topic, applied })?;
        Ok(Lookup::Topic(Box::new(topic), latest.flatten().map(|schema| schema.added)))
    }

    /// Deletes a topic if its entity tag meets the conditions.
    pub async fn delete_topic_if(
        &self,
        cx: &Context,
        name: String,
        preconditions: &Preconditions,
    ) -> Result<TopicDeleted, Error> {
        let incarnation = preconditions.incarnation();
        // These conditions do not depend on the version, so they need no entry type that older members lack.
        if incarnation.is_some() || preconditions.only_demand_existence() {
            return self.delete_topic(cx, DeleteTopic { name, incarnation }).await;
        }
        rules::topic_name(&name).map_err(Error::broken)?;
        let write = TopicWrite {
            action: "delete topic",
            name: &name,
            access: Access::Admin,
            preconditions,
            tagged: Tagged::Settings,
            ticket: cx.key.ticket_of("delete", &[name.as_bytes(), &preconditions.bytes()]),
        };
        let command = |topic: &WholeTopic, (): &()| {
            let incarnation = topic.topic.stamp.incarnation;
            let delete =
                DeleteUnaltered { name: name.clone(), incarnation, version: topic.version };
            TopicOperation::Topic(TopicCommand::Delete(delete)).into()
        };
        let with_remedy = |mut error: Error| {
            if error.kind == Kind::PreconditionFailed || error.details.contains_key("older_member")
            {
                error.message += ". To delete an incarnation whatever its settings, send If-Match: \"INCARNATION-*\", \
                                  or use `topic delete --incarnation` of this release";
            }
            error
        };
        match self.write_topic(cx, &write, async { Ok(()) }, command).await.map_err(with_remedy)? {
            (at, TopicAnswer::Deleted { incarnation }, _) => {
                Ok(TopicDeleted { incarnation, index: at.index.0, name })
            }
            (_, other, _) => Err(rejected(&name, other)),
        }
    }

    pub async fn delete_topic(
        &self,
        cx: &Context,
        delete: DeleteTopic,
    ) -> Result<TopicDeleted, Error> {
        let ticket = cx.key.ticket(0, &Command::DeleteTopic(delete.clone()), b"")?;
        let committed = self.write_delete(cx, &delete, ticket, cx.timeout_ms()).await?;
        deleted(delete.name, committed)
    }

    /// Deletes a topic. A caller whose only right is ownership deletes exactly the incarnation that it owns.
    pub(crate) async fn write_delete(
        &self,
        cx: &Context,
        delete: &DeleteTopic,
        ticket: Option<Ticket>,
        timeout_ms: Option<u64>,
    ) -> Result<Committed, Error> {
        let (command, repeated) = (Command::DeleteTopic(delete.clone()), ticket.map(final_attempt));
        if !requires_ownership(cx, delete) {
            return self.write(cx, &command, repeated, timeout_ms).await;
        }
        let as_owner = async {
            let deadline = Deadline::after(&self.node, timeout_ms);
            match self.look_up(cx, &delete.name, Access::Admin, ticket, deadline).await? {
                Lookup::Answered(earlier) => decode_response(LogId::default(), earlier),
                Lookup::Topic(topic, _) => {
                    let exact = delete_owned(delete, &topic);
                    propose_once(&self.node, &exact, repeated, deadline.left_ms()).await
                }
            }
        };
        let audit = self.audit(cx, command.actions());
        let result = as_owner.await;
        audit.finish_command(&result);
        result
    }

    /// Validates a command, compares its schemas and proposes it. This checks no rights. A command that adds a schema or
    /// a link must follow a barrier.
    pub(super) async fn propose_topic(
        &self,
        cx: &Context,
        ticket: Option<Ticket>,
        mut command: CheckedCommand,
        timeout_ms: Option<u64>,
    ) -> Result<(LogId, TopicAnswer), Error> {
        command.validate().map_err(broken)?;
        if let TopicOperation::Topic(TopicCommand::AddSchema(_)) | TopicOperation::Child(_) =
            command.operation
        {
            let view =
                self.node.reader().ok_or_else(|| Error::not_ready("the store is not open"))?;
            let caller = cx.caller().clone();
            command = scanning(view, move |view| checks::check(view, &caller, command)).await??;
        }
        let bytes = command.encode(ticket, self.node.request_id());
        let bytes = bytes.map_err(|e| Error::invalid(e.to_string()))?;
        let (at, result) = submit(&self.node, bytes, timeout_ms).await?;
        decode(at, OnceAnswer::decode(&result).map_err(|e| undecodable(at, &e))?)
    }
}

pub(super) fn decode(at: LogId, answer: OnceAnswer) -> Result<(LogId, TopicAnswer), Error> {
    let (at, answer) = settled(at, answer)?;
    Ok((at, TopicAnswer::decode(&answer).map_err(|e| undecodable(at, &e))?))
}

/// True if no role lets the caller delete the topic, so that it must be the owner.
pub(crate) fn requires_ownership(cx: &Context, delete: &DeleteTopic) -> bool {
    !cx.caller().may(Access::Admin, Subject::Topic(&delete.name))
}

/// The command that deletes no other incarnation than the one that the caller owns.
pub(crate) fn delete_owned(delete: &DeleteTopic, topic: &WholeTopic) -> Command {
    let owned = topic.topic.stamp.incarnation;
    // No topic has incarnation zero, so the state machine reports the mismatch.
    let exact = if delete.incarnation.is_none_or(|wanted| wanted == owned) { owned } else { 0 };
    Command::DeleteTopic(DeleteTopic { name: delete.name.clone(), incarnation: Some(exact) })
}

/// An owner has every right to the topic, so a caller that may only create topics must not name one.
pub(super) fn access_to_create(create: &CreateWhole) -> Access {
    if create.with.owner.is_some() { Access::Admin } else { Access::Write }
}

/// Converts a response to the one that [`Command::CreateTopic`] would have had.
pub(super) fn creation(name: &str, (at, answer): (LogId, TopicAnswer)) -> Result<Committed, Error> {
    match answer {
        TopicAnswer::Created { incarnation } => Ok((at, Answer::TopicCreated { incarnation })),
        TopicAnswer::Exists { incarnation } => Ok((at, Answer::TopicExists { incarnation })),
        other => Err(rejected(name, other)),
    }
}

/// The result of creating a topic.
pub(crate) fn created(topic: CreateTopic, (at, answer): Committed) -> Result<TopicCreated, Error> {
    let (CreateTopic { name, partitions, retention_ms, .. }, index) = (topic, at.index.0);
    match answer {
        Answer::TopicCreated { incarnation } => {
            Ok(TopicCreated { incarnation, index, name, owners: None, partitions, retention_ms })
        }
        Answer::TopicExists { incarnation } => {
            let why =
                format!("topic {name} exists already; choose another name or delete it first");
            Err(Error::new(Kind::Conflict, "topic_exists", why).with("incarnation", incarnation))
        }
        other => Err(Error::unexpected(&other)),
    }
}

/// The result of deleting a topic.
pub(crate) fn deleted(name: String, (at, answer): Committed) -> Result<TopicDeleted, Error> {
    match answer {
        Answer::TopicDeleted { incarnation } => {
            Ok(TopicDeleted { incarnation, index: at.index.0, name })
        }
        Answer::NotFound => Err(not_found(&name)),
        Answer::WrongIncarnation { current } => {
            let why = format!("nothing was deleted: topic {name} has a different incarnation");
            let error = Error::new(Kind::PreconditionFailed, "wrong_incarnation", why);
            Err(error.with("incarnation", current))
        }
        other => Err(Error::unexpected(&other)),
    }
}

/// `added` is the entry that added the topic's latest schema.
fn require_conditions(
    conditions: &Preconditions,
    tagged: Tagged,
    topic: &WholeTopic,
    added: Option<u64>,
) -> Result<(), Error> {
    let (name, incarnation) = (&topic.topic.stamp.name, topic.topic.stamp.incarnation);
    let latest = topic.schemas.latest;
    let latest_tag =
        || added.map_or_else(|| "\"0\"".to_owned(), |it| super::schema_tag(incarnation, it));
    match tagged {
        Tagged::Settings => conditions.hold(Some(&tag(incarnation, topic.version))).map_err(|_| {
            let why = format!(
                "nothing was changed: topic {name} does not match the condition in the request's headers; read it again"
            );
            Error::new(Kind::PreconditionFailed, "precondition_failed", why)
                .with("incarnation", incarnation)
                .with("version", topic.version)
        }),
        Tagged::Schema => conditions.hold(Some(&latest_tag())).map_err(|_| {
            let why = format!(
                "nothing was added: the latest schema version of topic {name} is {latest}, which does not match the \
                 request's condition; read that version, and send its ETag (the TAG in `holdfast schema list`) instead \
                 of a version number"
            );
            Error::new(Kind::PreconditionFailed, "wrong_version", why).with("schema", latest)
        }),
    }
}

pub(super) fn broken(rule: TopicRule) -> Error {
    match rule {
        TopicRule::Topic(rule) => Error::broken(rule),
        TopicRule::Schema => Error::too_large(rule.to_string()),
        TopicRule::Labels
        | TopicRule::SchemaVersions
        | TopicRule::SchemaBytes
        | TopicRule::SchemasTotal => Error::new(Kind::Conflict, "limit_reached", rule.to_string()),
        _ => Error::invalid(rule.to_string()),
    }
}

/// Why a command had no effect.
pub(crate) fn rejected(name: &str, answer: TopicAnswer) -> Error {
    match answer {
        TopicAnswer::Invalid(rule) => broken(rule),
        TopicAnswer::FewerPartitions { partitions } => {
            let why = format!(
                "topic {name} has {partitions} partitions; the count cannot be reduced, because records would be lost"
            );
            Error::new(Kind::Conflict, "fewer_partitions", why).with("partitions", partitions)
        }
        other => Error::internal(format!("unexpected response {other:?}")),
    }
}
