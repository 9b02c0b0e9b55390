//! Topics, their settings and their schemas.

use super::limits::require;
use super::{Change, Model, Resource};
use bytes::Bytes;
use holdfast_fsm::child::CreateChild;
use holdfast_fsm::command::AttachChild;
use holdfast_fsm::policy::{PolicyChange, TopicPolicy};
use holdfast_fsm::records::TopicDetails;
use holdfast_fsm::topics::{
    AddSchema, AlterTopic, CreateWhole, DeleteUnaltered, TopicAnswer, TopicChange, TopicCommand,
    TopicRule,
};
use holdfast_fsm::{Answer, CreateTopic, DeleteTopic, Ticket};

const LABELS_MAX: usize = 64;
const VERSIONS_MAX: usize = 1000;
const TOPIC_SCHEMA_BYTES_MAX: usize = 4 << 20;
const ALL_SCHEMA_BYTES_MAX: usize = 256 << 20;

/// What an alteration can change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Settings {
    pub(crate) partitions: u32,
    pub(crate) retention_ms: Option<u64>,
    pub(crate) details: TopicDetails,
    pub(crate) policy: TopicPolicy,
}

#[derive(Clone, Debug)]
pub(crate) struct Topic {
    pub(crate) incarnation: u64,
    /// The entry that last changed the settings.
    pub(crate) version: u64,
    pub(super) created_at_ms: u64,
    pub(crate) settings: Settings,
    /// Each schema with the entry that added it, from version 1 on.
    pub(crate) schemas: Vec<(u64, Bytes)>,
}

impl Topic {
    fn new(c: &CreateTopic, index: u64) -> Self {
        let CreateTopic { partitions, retention_ms, created_at_ms, .. } = *c;
        let settings = Settings {
            partitions,
            retention_ms,
            details: TopicDetails::default(),
            policy: TopicPolicy::default(),
        };
        Self { incarnation: index, version: index, created_at_ms, settings, schemas: Vec::new() }
    }

    pub(super) fn schema_bytes(&self) -> usize {
        self.schemas.iter().map(|(_, document)| document.len()).sum()
    }

    pub(crate) fn latest_schema(&self) -> u32 {
        u32::try_from(self.schemas.len()).expect("a topic has at most VERSIONS_MAX schemas")
    }
}

impl Settings {
    fn changed(&self, change: TopicChange, new: PolicyChange) -> Result<Self, TopicAnswer> {
        let partitions = change.partitions.unwrap_or(self.partitions);
        let fewer = TopicAnswer::FewerPartitions { partitions: self.partitions };
        require(partitions >= self.partitions, fewer)?;
        let mut labels = self.details.labels.clone();
        labels.retain(|key, _| !change.labels.contains_key(key));
        labels.extend(change.labels.into_iter().filter_map(|(key, value)| Some((key, value?))));
        require(labels.len() <= LABELS_MAX, TopicAnswer::Invalid(TopicRule::Labels))?;
        let details = TopicDetails {
            max_record_bytes: change.max_record_bytes.unwrap_or(self.details.max_record_bytes),
            visibility: change.visibility.unwrap_or(self.details.visibility),
            owner: change.owner.unwrap_or_else(|| self.details.owner.clone()),
            labels,
        };
        let retention_ms = change.retention_ms.unwrap_or(self.retention_ms);
        let policy = TopicPolicy {
            compatibility: new.compatibility.unwrap_or(self.policy.compatibility),
            visibility_timeout_ms: new
                .visibility_timeout_ms
                .unwrap_or(self.policy.visibility_timeout_ms),
        };
        Ok(Self { partitions, retention_ms, details, policy })
    }
}

type Response = Result<TopicAnswer, TopicAnswer>;

impl Model {
    pub(super) fn create_topic(&mut self, c: &CreateTopic) -> Result<Answer, Answer> {
        if let Some(topic) = self.topics.get(&c.name) {
            return Err(Answer::TopicExists { incarnation: topic.incarnation });
        }
        self.insert_topic(c, Topic::new(c, self.index));
        Ok(Answer::TopicCreated { incarnation: self.index })
    }

    fn insert_topic(&mut self, c: &CreateTopic, topic: Topic) {
        self.topics.insert(c.name.clone(), topic);
        self.placements.created(c, self.index);
        self.changes.push(Change::CreateTopic { name: c.name.clone(), incarnation: self.index });
    }

    /// Deletes a topic with its schemas, placements and links.
    pub(super) fn delete_topic(&mut self, c: &DeleteTopic) -> Result<Answer, Answer> {
        let current = self.topics.get(&c.name).ok_or(Answer::NotFound)?.incarnation;
        require(c.incarnation.unwrap_or(current) == current, Answer::WrongIncarnation { current })?;
        self.topics.remove(&c.name);
        self.placements.deleted(&c.name);
        self.add_tombstone(Resource::topic(&c.name, current));
        self.changes.push(Change::DeleteTopic { name: c.name.clone(), incarnation: current });
        Ok(Answer::TopicDeleted { incarnation: current })
    }

    /// Only a success is stored for retries. A rejected request is evaluated again.
    pub(super) fn store_success(
        &mut self,
        ticket: Option<Ticket>,
        run: impl FnOnce(&mut Self) -> Response,
    ) -> Bytes {
        self.idempotent(ticket, |model| match run(model) {
            Ok(answer) => (answer.encode(), Some(answer.encode())),
            Err(rejection) => (rejection.encode(), None),
        })
    }

    pub(super) fn topic_command(
        &mut self,
        command: TopicCommand,
        policy: PolicyChange,
    ) -> Response {
        match command {
            TopicCommand::Create(c) => self.create_whole(c, policy),
            TopicCommand::Alter(c) => self.alter(c, policy),
            TopicCommand::AddSchema(c) => self.add_schema(c),
            TopicCommand::Delete(c) => self.delete_unaltered(c),
        }
    }

    fn delete_unaltered(&mut self, c: DeleteUnaltered) -> Response {
        let current = self.pinned(&c.name, c.incarnation)?.version;
        require(c.version == current, TopicAnswer::WrongVersion { current })?;
        self.delete_topic(&DeleteTopic { name: c.name, incarnation: None }).expect("it exists");
        self.placements.take_ended().into_iter().for_each(|it| self.add_tombstone(it));
        Ok(TopicAnswer::Deleted { incarnation: c.incarnation })
    }

    /// A copy of this incarnation of a topic.
    fn pinned(&self, name: &str, incarnation: u64) -> Result<Topic, TopicAnswer> {
        let topic = self.topics.get(name).ok_or(TopicAnswer::NotFound)?;
        let current = topic.incarnation;
        require(current == incarnation, TopicAnswer::WrongIncarnation { current })?;
        Ok(topic.clone())
    }

    fn create_whole(&mut self, c: CreateWhole, policy: PolicyChange) -> Response {
        if let Some(topic) = self.topics.get(&c.topic.name) {
            return Err(TopicAnswer::Exists { incarnation: topic.incarnation });
        }
        let mut topic = Topic::new(&c.topic, self.index);
        topic.settings = topic.settings.changed(c.with, policy)?;
        if let Some(document) = c.schema {
            self.push_schema(&mut topic, document).map_err(TopicAnswer::Invalid)?;
        }
        self.insert_topic(&c.topic, topic);
        Ok(TopicAnswer::Created { incarnation: self.index })
    }

    /// Creates a topic together with the link from its parent.
    pub(super) fn create_child(&mut self, c: CreateChild, policy: PolicyChange) -> Response {
        let current = self.topics.get(&c.parent).ok_or(TopicAnswer::NotFound)?.incarnation;
        let partitions =
            self.pinned(&c.parent, c.parent_incarnation.unwrap_or(current))?.settings.partitions;
        let tails = c.tails.unwrap_or_else(|| vec![0; partitions as usize]);
        require(tails.len() == partitions as usize, TopicAnswer::WrongTails { partitions })?;
        let (child, index) = (c.child.topic.name.clone(), self.index);
        let created = self.create_whole(c.child, policy)?;
        let CreateChild { parent, delay_ms, .. } = c;
        let link = AttachChild {
            child,
            child_incarnation: index,
            parent,
            parent_incarnation: current,
            delay_ms,
            tails,
        };
        self.placements.attach(link, index).expect("a new topic has no link and feeds nothing");
        Ok(created)
    }

    fn alter(&mut self, c: AlterTopic, policy: PolicyChange) -> Response {
        let topic = self.pinned(&c.name, c.incarnation)?;
        let mut version = topic.version;
        require(c.version == version, TopicAnswer::WrongVersion { current: version })?;
        let settings = topic.settings.changed(c.change, policy)?;
        if settings.partitions != topic.settings.partitions {
            self.grown = self.index;
            self.placements.resized(&c.name, settings.partitions);
        }
        if settings != topic.settings {
            version = self.index;
            self.topics.insert(c.name.clone(), Topic { version, settings, ..topic });
            self.changes.push(Change::AlterTopic { name: c.name });
        }
        Ok(TopicAnswer::Altered { incarnation: c.incarnation, version })
    }

    fn add_schema(&mut self, c: AddSchema) -> Response {
        let mut topic = self.pinned(&c.name, c.incarnation)?;
        self.push_schema(&mut topic, c.document).map_err(TopicAnswer::Invalid)?;
        let schema = topic.latest_schema();
        self.topics.insert(c.name.clone(), topic);
        self.changes.push(Change::AddSchema { name: c.name });
        Ok(TopicAnswer::SchemaAdded { incarnation: c.incarnation, schema })
    }

    pub(super) fn all_schema_bytes(&self) -> usize {
        self.topics.values().map(Topic::schema_bytes).sum()
    }

    fn push_schema(&self, topic: &mut Topic, document: Bytes) -> Result<(), TopicRule> {
        let total = self.all_schema_bytes() + document.len();
        topic.schemas.push((self.index, document));
        require(topic.schemas.len() <= VERSIONS_MAX, TopicRule::SchemaVersions)?;
        require(topic.schema_bytes() <= TOPIC_SCHEMA_BYTES_MAX, TopicRule::SchemaBytes)?;
        require(total <= ALL_SCHEMA_BYTES_MAX, TopicRule::SchemasTotal)
    }
}
