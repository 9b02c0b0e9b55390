//! Writes to topics and their links.

use super::calls::{Call, Family};
use super::catalog::{Query, owners};
use super::confirm::Question;
use super::export::Export;
use super::oracle::{self, INVALID, Outcome, Rejection, apply, rejection, require};
use super::request::{Request, body, json, number};
use crate::check::ensure;
use crate::check::ledger::Log;
use crate::check::placement::drains;
use crate::check::rights::{Caller, Level, Right};
use crate::slots::Slot;
use crate::world::{MILLISECOND, World, world};
use holdfast_env::clock;
use holdfast_fsm::checked::{CheckedCommand, TopicOperation};
use holdfast_fsm::child::CreateChild;
use holdfast_fsm::command::{AttachChild, DetachChild};
use holdfast_fsm::policy::{Compatibility, PolicyChange};
use holdfast_fsm::topics::{
    AddSchema, AlterTopic, CreateWhole, DeleteUnaltered, TopicChange, TopicCommand, TopicOwner,
};
use holdfast_fsm::view::WholeTopic;
use holdfast_fsm::{Command, CreateTopic, DeleteTopic};
use holdfast_node::error::Error;
use holdfast_service::preconditions::{Preconditions, Tags};
use holdfast_service::{Context, Need, Service};
use holdfast_sim::generator::Draw;
use holdfast_sim::model::{Model, is_name};
use serde::Serialize;
use serde_json::{Value, json};
use std::rc::Rc;

methods! {
    CreateTopic "create_topic" 3,
    AlterTopic "alter_topic" 8,
    DeleteTopic "delete_topic" 2,
    DeleteTopicIf "delete_topic_if" 1,
    AddSchema "add_schema" 6,
    Attach "attach" 5,
    Detach "detach" 2,
}

/// Brokers write records only to the topics that start with `data`.
pub(crate) const NAMES: &[&str] = &["data-1", "data-2", "empty"];
/// Each of these schemas accepts more documents than the previous one.
const SCHEMAS: [&str; 3] = [r#"{"type":"integer"}"#, r#"{"type":"number"}"#, "true"];
const USERS: &str = "access/users/";
const INCOMPATIBLE: &str = "incompatible_schema";
const PARTITIONS_MAX: u32 = 4;
const DAY_MS: u64 = 86_400_000;

pub(super) const FAMILY: Family = Family::of::<Write>(55 * MILLISECOND);

/// A user that was added or removed after this index.
fn changed_user(log: &Log, since: u64) -> Option<&str> {
    let id = |name, at| &log.record(&format!("{USERS}{name}"), at)["id"];
    let mut names = super::access::USERS.iter().copied();
    names.find(|name| since < log.end() && id(*name, since) != id(*name, log.end()))
}

/// Makes one call that writes, reads, confirms or exports topics.
pub(crate) async fn any_call(world: &Rc<World>, slot: Slot) {
    let (reads, exports) = (Family::of::<Query>(0), Family::of::<Export>(0));
    let questions = Family::of::<Question>(0);
    let families = [FAMILY, FAMILY, FAMILY, FAMILY, reads, reads, questions, exports];
    slot.pick("family", &families).any(world, slot).await;
}

/// The arguments of all methods. Each uses some of them.
#[derive(Clone, Debug)]
pub(super) struct Write {
    method: Method,
    name: String,
    /// The incarnation of the topic, or of the link that is to end.
    pinned: Option<u64>,
    link: Option<Link>,
    conditions: Preconditions,
    owners_within_ms: Option<u64>,
    /// The body does not decode.
    is_garbled: bool,
    /// A position in [`SCHEMAS`].
    schema: usize,
    change: TopicChange,
    policy: PolicyChange,
}

#[derive(Clone, Debug, Serialize)]
struct Link {
    parent: String,
    parent_incarnation: Option<u64>,
    delay_ms: u64,
    tails: Option<Vec<u64>>,
}

impl Call for Write {
    const METHODS: &[(&str, u64)] = Method::ALL;

    fn draw(request: &Request, slot: &Slot) -> Self {
        let log = &request.world.ledger.borrow().metadata;
        let mut write = slot.generate(log, NAMES, |draw| Self::generate(draw, slot));
        let users = log.records_in(USERS, log.end().saturating_sub(4));
        let name = match users.is_empty() || slot.one_in("no user", 8) {
            true => slot.one_in("unknown user", 4).then(|| slot.pick("user", &["nobody", ""])),
            false => Some(slot.pick("user", &users).0),
        };
        let unknown = changed_user(log, request.applied);
        let owner =
            unknown.or(name).map(|name| TopicOwner { name: name.to_owned(), id: String::new() });
        write.change.owner = (unknown.is_some() || slot.one_in("owned", 2)).then_some(owner);
        // Each partition costs an entry and a directory, unless no node may take it.
        let is_free = !request.world.is_turbulent()
            && log.members().names.values().all(|it| drains(log, it, log.end()));
        write.change.partitions = write.change.partitions.map(|count| match count {
            100_001.. => count,
            _ if is_free => slot.pick("partitions", &[count, 1_001, 99_999, 100_000, 100_000]),
            _ => count.min(PARTITIONS_MAX),
        });
        // Otherwise few calls would meet all of their conditions.
        if slot.is_plain || slot.one_in("unconditional", 3) {
            (write.pinned, write.conditions.matches, write.conditions.none_match) =
                (None, None, None);
            write.link = write.link.map(|it| Link { parent_incarnation: None, tails: None, ..it });
        }
        // Without a tag it would be the other method.
        if write.method == Method::DeleteTopicIf && write.conditions.only_demand_existence() {
            let found = log.latest().topic(&write.name);
            let current = found.map_or(tag(1, 1), |it| tag(it.topic.stamp.incarnation, it.version));
            write.conditions.matches = Some(Tags::These(vec![(true, current)]));
        }
        write
    }

    fn success(&self, _: &Value) -> Option<&'static str> {
        Some(self.method.name())
    }

    fn need(&self) -> Need {
        if matches!(self.method, Method::Attach | Method::Detach) {
            Need::Current
        } else {
            Need::Recent
        }
    }

    fn right(&self, request: &Request) -> Right {
        let (name, end) = (&self.name, request.world.ledger.borrow().metadata.end());
        match self.method {
            _ if self.link.is_some() || self.method == Method::Detach => Right::Operate,
            Method::CreateTopic if self.owner().is_some() => Right::topic(Level::Admin, name),
            Method::CreateTopic => Right::topic(Level::Write, name),
            Method::AlterTopic | Method::AddSchema | Method::DeleteTopicIf if !is_name(name) => {
                oracle::everybody()
            }
            Method::AddSchema => Right::whole_topic(Level::Write, name, request.floor..=end),
            _ => Right::whole_topic(Level::Admin, name, request.floor..=end),
        }
    }

    fn final_rejections(&self) -> Option<&'static [&'static str]> {
        match self.method {
            Method::Attach | Method::Detach => None,
            Method::DeleteTopic => Some(&["topic_not_found", "wrong_incarnation"]),
            _ => Some(&[]),
        }
    }

    async fn send(self, service: &Service, cx: Context) -> Result<Value, Error> {
        let (fields, name, conditions) = (self.body(), self.name.clone(), &self.conditions);
        let (encoded, incarnation) = (fields.to_string().into_bytes(), self.pinned);
        Ok(match self.method {
            Method::CreateTopic => {
                let (begun, within) = (clock::instant(), self.owners_within_ms);
                let mut created = service.create_topic(&cx, body(fields), &encoded, within).await?;
                let has_waited = Some(clock::since(begun).as_millis()) >= within.map(u128::from);
                world().check("honest-results", self.has_owners(&json(&created), has_waited));
                // They differ between attempts.
                created.owners = None;
                json(&created)
            }
            Method::AlterTopic => {
                let body =
                    serde_json::from_value(fields).map_err(|e| Error::invalid(e.to_string()));
                json(&service.alter_topic(&cx, name, conditions, body, &encoded).await?)
            }
            Method::AddSchema => {
                let document = if self.is_garbled { "{" } else { SCHEMAS[self.schema] };
                match service.add_schema(&cx, name, conditions, document.into()).await {
                    // The details depend on which topics the caller may read.
                    Err(it) if it.code == INCOMPATIBLE => {
                        return Err(Error::new(it.kind, it.code, it.message));
                    }
                    Ok(it) if it.existed => {
                        json!({ "existed": true, "added": it.index, "schema": it.schema })
                    }
                    other => json(&other?),
                }
            }
            Method::Attach => json(&service.attach(&cx, name, body(fields)).await?),
            Method::Detach => json(&service.detach(&cx, name, incarnation).await?),
            Method::DeleteTopicIf => json(&service.delete_topic_if(&cx, name, conditions).await?),
            Method::DeleteTopic => {
                json(&service.delete_topic(&cx, DeleteTopic { name, incarnation }).await?)
            }
        })
    }

    fn check(&self, request: &Request, result: &Result<Value, Error>) -> Result<(), String> {
        let (world, log) = (&request.world, &request.world.ledger.borrow().metadata);
        let states = &oracle::states(log, request.floor, result);
        // An existing link decides whether schemas are compared, but is not reported as a change.
        let relinks = |at| {
            self.method == Method::Attach && log.model(at).links() != log.model(at - 1).links()
        };
        let reads = (request.floor..=log.end())
            .filter(|at| *at == request.floor || !log.changes(*at).is_empty() || relinks(*at));
        let pairs = reads.flat_map(|read| states.iter().map(move |at| (read, *at)));
        let outcome = |(read, at)| match self.method {
            Method::CreateTopic => self.create(request, log, read, at),
            Method::AlterTopic => self.alter(log, read, at),
            Method::AddSchema => self.add_schema(log, at, result),
            Method::Attach => self.attach(log, read, at, result.is_ok()),
            Method::DeleteTopicIf => self.delete_if(log, at),
            Method::DeleteTopic | Method::Detach => self.remove(request, log, read, at),
        };
        oracle::explain(result.as_ref(), &mut pairs.map(outcome))?;
        let Ok(response) = result else { return Ok(()) };
        world.mark(if self.link.is_some() { "link-attached" } else { "topic-changed" });
        // Only the owner of the version that is altered, or of the incarnation that is deleted, needs no role.
        let first = match self.method {
            Method::AlterTopic | Method::DeleteTopicIf => states[0],
            Method::DeleteTopic => number(response, "incarnation").max(request.floor),
            _ if self.link.is_none() => return Ok(()),
            _ => return request.claim(Right::Operate).since(world, log, request.floor),
        };
        request
            .claim(Right::whole_topic(Level::Admin, &self.name, first..=states[0]))
            .for_write(world, log)
    }
}

fn tag(incarnation: u64, version: u64) -> String {
    let altered = if version == incarnation { String::new() } else { format!("-{version}") };
    format!("\"{incarnation}{altered}\"")
}

/// `added` is the entry that added the latest schema, or zero.
fn schema_tag(incarnation: u64, added: u64) -> String {
    if added == 0 { "\"0\"".to_owned() } else { format!("\"{incarnation}-{added}\"") }
}

pub(super) fn existing(model: &Model, name: &str) -> Result<WholeTopic, Rejection> {
    require(is_name(name), INVALID)?;
    model.topic(name).ok_or_else(|| rejection("topic_not_found"))
}

/// The position of a topic's latest schema in [`SCHEMAS`].
fn width(model: &Model, name: &str) -> Option<usize> {
    let latest = model.schemas(name).pop()?;
    SCHEMAS.iter().position(|it| latest.document == it)
}

/// If a parent or its child requires compatibility, the child's schema must include the parent's.
fn is_compatible(
    model: &Model,
    pair: [&String; 2],
    width: impl Fn(&String) -> Option<usize>,
) -> bool {
    let [Some(parent), Some(child)] = pair.map(width) else { return true };
    parent <= child || !pair.iter().any(|it| model.policy(it).checks_schemas())
}

fn require_compatible(model: &Model, link: &AttachChild) -> Result<(), Rejection> {
    let exists = model.links().iter().any(|it| it.child.name == link.child);
    let fits = is_compatible(model, [&link.parent, &link.child], |it| width(model, it));
    let details = json!({ "keyword": "type", "path": "/type", "verdict": "incompatible" });
    require(exists || fits, INCOMPATIBLE).map_err(|(code, _)| (code, details))
}

impl Write {
    /// A missing topic is usually created instead.
    fn generate(draw: &mut Draw<'_>, slot: &Slot) -> Self {
        let name = draw.name();
        let creates =
            is_name(&name) && draw.model.topic(&name).is_none() && !slot.one_in("stays missing", 4);
        let method = if creates { Method::CreateTopic } else { Method::of(slot) };
        let AlterTopic { name, mut incarnation, version, mut change } = draw.alteration(name);
        if slot.one_in("no details", 3) {
            change = TopicChange { retention_ms: change.retention_ms, ..TopicChange::default() };
        }
        if slot.one_in("only grows", 4) {
            change = TopicChange { partitions: Some(PARTITIONS_MAX), ..TopicChange::default() };
        }
        if method == Method::CreateTopic {
            change.partitions = Some(draw.partitions(2));
            change.labels.retain(|_, value| value.is_some());
        }
        if slot.one_in("retention of a feed", 6) {
            change.retention_ms = Some(Some(draw.around("day", DAY_MS)));
        }
        let mut new = draw.attachment(name.clone());
        match draw.model.links().into_iter().find(|it| it.child.name == name) {
            Some(old) if method == Method::Detach => {
                incarnation = draw.near("link", old.stamp.incarnation)
            }
            Some(old) if !slot.one_in("another link", 3) => {
                (new.parent, new.parent_incarnation) = (old.parent.name, old.parent.incarnation);
                new.delay_ms = draw.near("delay", old.delay_ms);
                new.tails = draw.one_of("tails", &[old.tails, new.tails]);
            }
            _ => {}
        }
        let has_link =
            method == Method::Attach || method == Method::CreateTopic && slot.one_in("child", 3);
        let link = has_link.then(|| Link {
            parent: new.parent,
            parent_incarnation: draw.maybe("pins-parent", 500, |_| new.parent_incarnation),
            delay_ms: new.delay_ms,
            tails: draw.maybe("with-tails", 600, |_| new.tails),
        });
        let mut current = tag(incarnation, version);
        if method == Method::AddSchema {
            let added = draw.model.schemas(&name).last().map_or(0, |it| it.added);
            current = schema_tag(incarnation, draw.near("schema", added));
        }
        let tags = |draw: &mut Draw<'_>| {
            let ours = (draw.choices.chance("strong", 800), current.clone());
            let these = draw.one_of("tags", &[vec![ours.clone()], vec![(true, tag(1, 1)), ours]]);
            if draw.choices.chance("any", 200) { Tags::Any } else { Tags::These(these) }
        };
        Self {
            method,
            name,
            pinned: draw.maybe("pinned", 500, |_| incarnation),
            link,
            conditions: Preconditions {
                matches: draw.maybe("if", 400, tags),
                none_match: draw.maybe("unless", 120, tags),
            },
            owners_within_ms: slot.pick("owners", &[None, None, Some(0), Some(30), Some(400)]),
            is_garbled: slot.one_in("garbled", 16),
            schema: slot.draw("schema") % SCHEMAS.len(),
            change,
            policy: draw
                .maybe("policy", 400, Draw::policy)
                .filter(|_| method != Method::AddSchema)
                .unwrap_or_default(),
        }
    }

    fn owner(&self) -> Option<&str> {
        Some(&self.change.owner.as_ref()?.as_ref()?.name)
    }

    fn body(&self) -> Value {
        let change = &self.change;
        let fields = [
            ("partitions", change.partitions.map(Value::from)),
            ("retention_ms", change.retention_ms.map(Value::from)),
            ("max_record_bytes", change.max_record_bytes.map(Value::from)),
            ("visibility", change.visibility.as_ref().map(json)),
            ("visibility_timeout_ms", self.policy.visibility_timeout_ms.map(Value::from)),
            ("compatibility", self.policy.compatibility.as_ref().map(json)),
            ("owner", change.owner.as_ref().map(|_| self.owner().into())),
            ("labels", Some(json(&change.labels))),
        ];
        let mut body = Value::from_iter(fields.into_iter().filter_map(|it| Some((it.0, it.1?))));
        match self.method {
            Method::CreateTopic => {
                (body["name"], body["link"]) = (json(&self.name), json(&self.link))
            }
            Method::Attach => {
                (body, body["child_incarnation"]) = (json(&self.link), json(&self.pinned))
            }
            _ if self.is_garbled => body["retention_ms"] = json!(-1),
            _ => {}
        }
        body
    }

    /// The change, with the id that its owner has at an index.
    fn change_at(&self, log: &Log, index: u64) -> Result<TopicChange, Rejection> {
        let mut change = self.change.clone();
        if let Some(Some(owner)) = &mut change.owner {
            let id = log.record(&format!("{USERS}{}", owner.name), index)["id"].as_str();
            owner.id = id.ok_or_else(|| rejection("not_found"))?.to_owned();
        }
        Ok(change)
    }

    /// The outcome if the node has looked at the state at `read`, and its command meets the state at `at`.
    fn create(&self, request: &Request, log: &Log, read: u64, at: u64) -> Outcome {
        let (mut with, name) = (self.change_at(log, read)?, self.name.clone());
        let (partitions, retention_ms) =
            (with.partitions.take().unwrap_or(0), with.retention_ms.take().flatten());
        let stored = log.model(at + 1).topic(&name).map(|it| it.topic.created_at_ms);
        let created_at_ms = oracle::wall_ms(request, stored);
        let topic = CreateTopic { name, partitions, retention_ms, created_at_ms };
        let child = CreateWhole { topic, with, schema: None };
        let operation = match self.link.clone() {
            None => TopicOperation::Topic(TopicCommand::Create(child)),
            Some(Link { parent, parent_incarnation, delay_ms, tails }) => {
                TopicOperation::Child(CreateChild {
                    child,
                    parent,
                    parent_incarnation,
                    delay_ms,
                    tails,
                })
            }
        };
        let index = &self.apply(log, at, operation)?["index"];
        Ok(json!({
            "name": self.name, "incarnation": index, "index": index, "partitions": partitions, "retention_ms": retention_ms,
        }))
    }

    /// Applies an operation with the policy, and with the topics that must be checked at that index.
    fn apply(&self, log: &Log, at: u64, operation: TopicOperation) -> Outcome {
        let mut command = CheckedCommand { policy: self.policy, ..operation.into() };
        command.checked = log.model(at).to_check(&command);
        apply(log, at, "topic", command.encode(None, 0))
    }

    fn has_owners(&self, created: &Value, has_waited: bool) -> Result<(), String> {
        let (world, found, index) = (world(), &created["owners"], number(created, "index"));
        let (ledger, is_asked) = (world.ledger.borrow(), self.owners_within_ms.is_some());
        ensure!(created.get("owners").is_some() == is_asked, "{self:?} got {created}");
        let Some(rows) = found.as_array().filter(|_| !ledger.is_closed) else { return Ok(()) };
        ensure!(
            has_waited || number(created, "partitions") <= rows.len() as u64,
            "{created} did not wait for its owners"
        );
        let log = &ledger.metadata;
        oracle::explain(
            Ok(found),
            &mut (index..=log.end()).map(|at| Ok(owners(log.model(at), index))),
        )
    }

    fn alter(&self, log: &Log, read: u64, at: u64) -> Outcome {
        let WholeTopic { topic, version, .. } = existing(log.model(at), &self.name)?;
        require(!self.is_garbled, INVALID)?;
        let (change, incarnation) = (self.change_at(log, read)?, topic.stamp.incarnation);
        require(
            change != TopicChange::default() || self.policy != PolicyChange::default(),
            INVALID,
        )?;
        self.require_tag(incarnation, version)?;
        let alter = AlterTopic { name: self.name.clone(), incarnation, version, change };
        let mut altered = self.apply(log, at, TopicOperation::Topic(TopicCommand::Alter(alter)))?;
        altered["name"] = json(&self.name);
        Ok(altered)
    }

    fn delete_if(&self, log: &Log, at: u64) -> Outcome {
        let WholeTopic { topic, version, .. } = existing(log.model(at), &self.name)?;
        let incarnation = topic.stamp.incarnation;
        self.require_tag(incarnation, version)?;
        let delete = DeleteUnaltered { name: self.name.clone(), incarnation, version };
        let mut deleted = apply(log, at, "topic", TopicCommand::Delete(delete).encode(None, 0))?;
        deleted["name"] = json(&self.name);
        Ok(deleted)
    }

    fn require_tag(&self, incarnation: u64, version: u64) -> Result<(), Rejection> {
        let current = json!({ "incarnation": incarnation, "version": version });
        require(self.meets_conditions(&tag(incarnation, version)), "precondition_failed")
            .map_err(|(code, _)| (code, current))
    }

    fn meets_conditions(&self, tag: &str) -> bool {
        let lists = |tags: &Tags, accepts_weak: bool| match tags {
            Tags::Any => true,
            Tags::These(tags) => tags.iter().any(|it| (it.0 || accepts_weak) && it.1 == tag),
        };
        self.conditions.matches.iter().all(|it| lists(it, false))
            && !self.conditions.none_match.iter().any(|it| lists(it, true))
    }

    /// A new schema must be compatible with the latest ones in the state that its entry meets.
    fn add_schema(&self, log: &Log, at: u64, result: &Result<Value, Error>) -> Outcome {
        let (model, name) = (log.model(at), self.name.clone());
        let WholeTopic { topic, schemas, .. } = existing(model, &name)?;
        require(!self.is_garbled, INVALID)?;
        let existed = result.as_ref().is_ok_and(|it| it["existed"] == true);
        // The node compares schemas in a later state than the one in which it evaluates the conditions.
        let was_compared = result.as_ref().is_err_and(|it| it.code == INCOMPATIBLE);
        let added = model.schemas(&name).last().map_or(0, |it| it.added);
        if !was_compared && !self.meets_conditions(&schema_tag(topic.stamp.incarnation, added)) {
            return Err(("wrong_version".to_owned(), json!({ "schema": schemas.latest })));
        }
        let (old, new) = (width(model, &name), Some(self.schema));
        if let Some(it) = model.schemas(&name).pop().filter(|_| existed && old == new) {
            return Ok(json!({ "existed": true, "added": it.added, "schema": it.version }));
        }
        let is_allowed = old.is_none()
            || match model.policy(&name).compatibility {
                Compatibility::None => true,
                Compatibility::Backward => old <= new,
                Compatibility::Forward => new <= old,
                _ => old == new,
            };
        let links = model.links();
        let mut pairs = links.iter().map(|it| [&it.parent.name, &it.child.name]);
        let after = |it: &String| if *it == name { new } else { width(model, it) };
        let fits = pairs.all(|pair| !pair.contains(&&name) || is_compatible(model, pair, after));
        require(is_allowed && fits, INCOMPATIBLE)?;
        let (incarnation, document) = (topic.stamp.incarnation, SCHEMAS[self.schema].into());
        let add = TopicCommand::AddSchema(AddSchema { name, incarnation, document });
        let mut added = self.apply(log, at, TopicOperation::Topic(add))?;
        added["name"] = json(&self.name);
        Ok(added)
    }

    /// Deletes the topic, or ends its link.
    fn remove(&self, request: &Request, log: &Log, read: u64, at: u64) -> Outcome {
        let (name, mut incarnation) = (self.name.clone(), self.pinned);
        if self.method == Method::Detach {
            let command = Command::DetachChild(DetachChild { child: name, incarnation });
            let ended = &apply(log, at, "link", command.encode(None))?["incarnation"];
            return Ok(json!({ "attachment": ended, "child": self.name, "index": at + 1 }));
        }
        // An owner deletes only the incarnation that it has found.
        if let Some(found) =
            log.model(read).topic(&name).filter(|_| request.caller != Caller::Owner)
        {
            incarnation =
                incarnation.or(found.details.owner.map(|_| found.topic.stamp.incarnation));
        }
        let command = Command::DeleteTopic(DeleteTopic { name, incarnation });
        let ended = &apply(log, at, "topic", command.encode(None))?["incarnation"];
        Ok(json!({ "incarnation": ended, "name": self.name, "index": at + 1 }))
    }

    fn attach(&self, log: &Log, read: u64, at: u64, has_succeeded: bool) -> Outcome {
        let link = self.link.clone().expect("`generate` gives `attach` a link");
        let child = existing(log.model(read), &self.name)?.topic.stamp;
        let parent = existing(log.model(read), &link.parent)?.topic;
        let new = AttachChild {
            child_incarnation: self.pinned.unwrap_or(child.incarnation),
            child: child.name,
            parent_incarnation: link.parent_incarnation.unwrap_or(parent.stamp.incarnation),
            parent: link.parent,
            delay_ms: link.delay_ms,
            tails: link.tails.unwrap_or_else(|| vec![0; parent.partitions as usize]),
        };
        // A link that is created must be compatible in the state that its entry meets.
        require_compatible(log.model(if has_succeeded { at } else { read }), &new)?;
        // A repeated request succeeds, unless its link has ended before the node could compare it.
        let same = log.model(at).links().into_iter().find(|old| {
            let added = new.tails.strip_prefix(&old.tails[..]);
            (&old.child.name, &old.parent.name, old.delay_ms)
                == (&new.child, &new.parent, new.delay_ms)
                && added.is_some_and(|added| added.iter().all(|tail| *tail == 0))
                && (has_succeeded || log.latest().links().contains(old))
        });
        let index = match (self.apply(log, at, TopicOperation::Link(new)), same) {
            (Err((code, _)), Some(old)) if code == "already_attached" => old.stamp.incarnation,
            (outcome, _) => number(&outcome?, "index"),
        };
        Ok(
            json!([index > at, { "attachment": index, "child": self.name, "parent": parent.stamp.name }]),
        )
    }
}
