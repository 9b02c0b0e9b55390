//! Draws commands about topics and their schemas.

use super::{Draw, Drawn};
use bytes::Bytes;
use holdfast_fsm::checked::{CheckedCommand, TopicOperation};
use holdfast_fsm::child::CreateChild;
use holdfast_fsm::policy::{Compatibility, PolicyChange};
use holdfast_fsm::topics::{
    AddSchema, AlterTopic, CreateWhole, DeleteUnaltered, TopicChange, TopicCommand, TopicOwner,
    Visibility,
};
use holdfast_fsm::{Command, CreateTopic, DeleteTopic};
use std::collections::BTreeMap;

impl Draw<'_> {
    /// A command of this kind. If the topic does not exist, it is usually created instead.
    pub fn topic_command(&mut self, kind: &str) -> Drawn {
        let mut name = self.name();
        // Staying with one topic lets a partition move several times.
        if kind == "place" && self.choices.chance("same-topic", 600) {
            name = self.model.topics.keys().next().cloned().unwrap_or(name);
        }
        let topic = self.model.topics.get(&name);
        if self.choices.chance("creates", if topic.is_some() { 40 } else { 850 }) {
            return self.create(name);
        }
        let command = match kind {
            "alter" => TopicCommand::Alter(self.alteration(name)),
            "schema" => {
                let incarnation = self.incarnation(&name);
                TopicCommand::AddSchema(AddSchema { name, incarnation, document: self.schema() })
            }
            "place" if self.workload.is_large && self.choices.chance("to-member", 200) => {
                return self.assign_to_member(name);
            }
            "place" => return self.plain(|draw| draw.place(name)),
            "link" if self.workload.is_large && self.choices.chance("checked-link", 300) => {
                let link = TopicOperation::Link(self.attachment(name));
                return self.checked(link);
            }
            "link" => return self.plain(|draw| draw.link(name)),
            _ if self.workload.is_large && self.choices.chance("unless-altered", 300) => {
                let AlterTopic { name, incarnation, version, .. } = self.alteration(name);
                let delete = TopicCommand::Delete(DeleteUnaltered { name, incarnation, version });
                return delete.encode(self.maybe_ticket(), self.request);
            }
            _ => return self.plain(|draw| draw.delete_topic(Some(name))),
        };
        self.checked(TopicOperation::Topic(command))
    }

    /// Encodes an operation, sometimes with a policy and with checked topics. Some of those are stale or missing.
    fn checked(&mut self, operation: TopicOperation) -> Drawn {
        let mut command = CheckedCommand::from(operation);
        if self.workload.is_large && self.choices.chance("checked", 600) {
            command.policy = self.policy();
            command.checked = self.model.to_check(&command);
            let other = self.maybe("expects", 200, Self::name);
            command.checked.extend(other.and_then(|name| self.model.topic_state(&name)));
            if !command.checked.is_empty() && self.choices.chance("stale", 400) {
                let at = self.choices.pick("stale-topic", command.checked.len());
                match self.choices.pick("stale-part", 4) {
                    0 => command.checked[at].incarnation -= 1,
                    1 => command.checked[at].version -= 1,
                    2 => command.checked[at].schema ^= 1,
                    _ => drop(command.checked.remove(at)),
                }
            }
        }
        command.encode(self.maybe_ticket(), self.request)
    }

    pub fn policy(&mut self) -> PolicyChange {
        use Compatibility::{Backward, Forward, Full};
        let (modes, timeouts) = (
            [Compatibility::None, Backward, Forward, Full],
            [None, Some(1), Some(9), Some(9), Some(0)],
        );
        PolicyChange {
            compatibility: self.maybe("requires", 500, |it| it.one_of("compatibility", &modes)),
            visibility_timeout_ms: self
                .maybe("hides", 300, |it| it.one_of("visibility-timeout", &timeouts)),
        }
    }

    pub fn alteration(&mut self, name: String) -> AlterTopic {
        let (version, partitions) =
            self.model.topics.get(&name).map_or((0, 1), |it| (it.version, it.settings.partitions));
        let change = TopicChange {
            partitions: self.maybe("resizes", 300, |draw| draw.partitions(partitions)),
            retention_ms: self.maybe("retains", 300, Self::retention),
            ..self.details()
        };
        let (incarnation, version) = (self.incarnation(&name), self.near("version", version));
        AlterTopic { name, incarnation, version, change }
    }

    pub fn incarnation(&mut self, topic: &str) -> u64 {
        let current = self.model.topics.get(topic).map_or(0, |it| it.incarnation);
        // Most commands have further conditions, so this one holds more often than those.
        if self.choices.chance("doubts", 500) { self.near("incarnation", current) } else { current }
    }

    pub fn delete_topic(&mut self, name: Option<String>) -> Command {
        let name = name.unwrap_or_else(|| self.name());
        let current = self.model.topics.get(&name).map_or(0, |it| it.incarnation);
        let incarnation = self.maybe("pinned", 700, |draw| draw.around("incarnation", current));
        Command::DeleteTopic(DeleteTopic { name, incarnation })
    }

    pub fn new_topic(&mut self, name: Option<String>) -> CreateTopic {
        CreateTopic {
            name: name.unwrap_or_else(|| self.name()),
            partitions: self.partitions(2),
            retention_ms: self.retention(),
            created_at_ms: self.now / 1000 + 1,
        }
    }

    pub fn create(&mut self, name: String) -> Drawn {
        let topic = self.new_topic(Some(name));
        if self.choices.chance("plain", 300) {
            return self.plain(|_| Command::CreateTopic(topic));
        }
        let with = TopicChange {
            partitions: self.rarely("partitions-twice").then_some(1),
            retention_ms: self.rarely("retention-twice").then_some(None),
            ..self.details()
        };
        let schema = self.maybe("with-schema", 500, Self::schema);
        let child = CreateWhole { topic, with, schema };
        if !(self.workload.is_large && self.choices.chance("with-link", 400)) {
            return self.checked(TopicOperation::Topic(TopicCommand::Create(child)));
        }
        let parent = self.name();
        let partitions =
            self.model.topics.get(&parent).map_or(1, |it| it.settings.partitions.min(16));
        let tails = self
            .maybe("with-tails", 500, |draw| (1..=draw.near("tails", partitions.into())).collect());
        let parent_incarnation = self.maybe("pinned", 500, |draw| draw.incarnation(&parent));
        let delay_ms = self.choices.between("delay", 0, 3);
        self.checked(TopicOperation::Child(CreateChild {
            child,
            parent,
            parent_incarnation,
            delay_ms,
            tails,
        }))
    }

    pub fn partitions(&mut self, about: u32) -> u32 {
        match self.rarely("odd-partitions") {
            true => self.one_of("partition-limit", &[0, 100_000, 100_001]),
            false => self.one_of("partitions", &[about, about + 1, about - 1]),
        }
    }

    pub fn retention(&mut self) -> Option<u64> {
        if self.rarely("no-retention") {
            Some(0)
        } else {
            self.one_of("ms", &[None, Some(1), Some(9)])
        }
    }

    pub fn schema(&mut self) -> Bytes {
        match self.rarely_large("large-schema") {
            true => vec![b' '; self.edge(128 << 10)].into(),
            false => self.value(),
        }
    }

    /// A change of the settings other than partitions and retention. It often changes nothing.
    pub fn details(&mut self) -> TopicChange {
        let record_bytes = |draw: &mut Self| match draw.choices.chance("odd-record", 150) {
            true => Some(draw.one_of("record-limit", &[0, 1 << 30, (1 << 30) + 1])),
            false => draw.one_of("record-bytes", &[None, Some(1), Some(2)]),
        };
        let owner = |draw: &mut Self| TopicOwner {
            name: draw.text("owner-name", 64),
            id: draw.text("owner-id", 64),
        };
        let visibility = [None, None, Some(Visibility::Private), Some(Visibility::Public)];
        TopicChange {
            max_record_bytes: self.maybe("limits", 300, record_bytes),
            visibility: self.one_of("visibility", &visibility),
            owner: self.maybe("gives", 300, |draw| draw.maybe("owned", 700, owner)),
            labels: self.labels(),
            ..TopicChange::default()
        }
    }

    pub fn labels(&mut self) -> BTreeMap<String, Option<String>> {
        if self.choices.chance("many-labels", 80) {
            let set = self.one_of("labels-set", &[62, 63, 64, 65, 0]);
            let named = self.one_of("labels-named", &[65, 65, 128, 129]);
            return (0..named).map(|n| (format!("l{n}"), (n < set).then(String::new))).collect();
        }
        if self.rarely("odd-label") {
            let (key, value) = self.one_of("label", &[("a/._-", " "), ("a b", ""), ("a", "\n")]);
            return [(key.to_owned(), Some(value.to_owned()))].into();
        }
        let count = self.choices.between("labels", 0, 3);
        let one = |_| {
            (self.text("label-key", 63), self.maybe("sets", 600, |it| it.text("label-value", 255)))
        };
        (0..count).map(one).collect()
    }
}
