//! One command of any type, over a few keys and topics, so that most of them meet what others have made.

use super::OWN;
use crate::choices::Choices;
use bytes::Bytes;
use holdfast_consensus::MemberId;
use holdfast_consensus::codec::CodecError;
use holdfast_fsm::command::{
    AbortMove, AssignPartition, AttachChild, CompleteMove, DetachChild, PartitionRef, SetTarget,
};
use holdfast_fsm::expire::{EXPIRED_MAX, Expire};
use holdfast_fsm::records::{Owner, VolumeId};
use holdfast_fsm::topics::{AddSchema, AlterTopic, CreateWhole, TopicChange, TopicCommand};
use holdfast_fsm::transaction::{Compare, Operation, Repeated, Transaction};
use holdfast_fsm::view::WholeTopic;
use holdfast_fsm::{
    Command, CreateTopic, DeleteTopic, Once, PutMember, ReadError, Ticket, View, reap,
};

/// What is drawn, by its name on a tape, with its weight.
const KINDS: [(&str, u64); 13] = [
    ("transaction", 8),
    ("expire", 3),
    ("once", 2),
    ("alter", 2),
    ("schema", 2),
    ("place", 6),
    ("link", 3),
    ("delete", 2),
    ("report", 4),
    ("reap", 2),
    ("session", 1),
    ("member", 1),
    ("stream", 8),
];
/// How many names there are of keys and of topics, and how many keys of requests.
const NAMES: u64 = 3;
const TICKETS: u64 = 40;

/// Why there is no command.
pub(super) enum Undrawn {
    Read,
    Codec(CodecError),
}

impl From<ReadError> for Undrawn {
    fn from(_: ReadError) -> Self {
        Self::Read
    }
}

impl From<CodecError> for Undrawn {
    fn from(error: CodecError) -> Self {
        Self::Codec(error)
    }
}

pub(super) type Drawn = Result<Option<Bytes>, Undrawn>;

/// What one is drawn from.
pub(super) struct Draw<'a> {
    pub(super) choices: &'a mut Choices,
    pub(super) view: &'a View,
    pub(super) request: u128,
    /// Bytes of the longest value.
    pub(super) longest: u64,
    pub(super) session: Option<u64>,
}

impl Draw<'_> {
    pub(super) fn command(mut self) -> Drawn {
        match KINDS[self.choices.among("kind", &KINDS)].0 {
            "transaction" => self.transaction(),
            "stream" => self.of_stream(),
            "expire" => {
                let keys = self.view.kv_going(EXPIRED_MAX)?.value.keys.into_iter();
                Ok(Some(Expire { keys: keys.map(|(_, key)| key).collect() }.encode(self.request)?))
            }
            "once" => {
                let put = Command::KvPut { key: self.name().into(), value: self.value() };
                Ok(Some(Once::new(self.ticket(), true, &put)?.encode(self.request)?))
            }
            "report" => {
                let held = self.view.held()?;
                let members: Vec<MemberId> = held.membership.names.into_keys().collect();
                let member = members.get(self.choices.pick("member", members.len().max(1)));
                member
                    .map_or(Ok(None), |member| self.plain(&reap::report(*member, held.last.index)))
            }
            "reap" => Ok(Some(self.view.reapable(100, 0, None)?.value.reap.encode(self.request)?)),
            "session" => match self.session.filter(|_| self.choices.chance("closes", 500)) {
                Some(client) => self.plain(&Command::CloseSession { client }),
                None => self.plain(&Command::RegisterSession),
            },
            "member" => {
                let (name, http, build) = (self.name(), String::new(), String::new());
                self.plain(&Command::PutMember(PutMember {
                    member: MemberId(1),
                    name,
                    http,
                    build,
                    newest_type: 0,
                }))
            }
            of_topic => {
                let name = self.name();
                match self.view.whole_topic(&name)?.value {
                    Some(topic) => self.of_topic(of_topic, &topic),
                    None => self.create(name),
                }
            }
        }
    }

    fn plain(&self, command: &Command) -> Drawn {
        Ok(Some(command.encode_unique(None, self.request)?))
    }

    pub(super) fn name(&mut self) -> String {
        format!("{OWN}{}", self.choices.between("name", 0, NAMES))
    }

    /// A text in JSON, so that it does for a schema too.
    pub(super) fn value(&mut self) -> Bytes {
        let padding =
            usize::try_from(self.choices.between("padding", 0, self.longest)).unwrap_or(0);
        format!(r#"{{"title":"{}{}"}}"#, self.request, ".".repeat(padding)).into()
    }

    /// Keys come again, now and then with another request.
    pub(super) fn ticket(&mut self) -> Ticket {
        Ticket {
            key: self.choices.between("ticket", 0, TICKETS),
            request: self.choices.chance("other", 100).into(),
        }
    }

    fn operations(&mut self) -> Vec<Operation> {
        let count = self.choices.between("operations", 0, 4);
        let one = |_| {
            let (key, ttl_ms) = (self.name().into(), self.choices.between("ttl", 1, 1500));
            match self.choices.between("operation", 0, 6) {
                0 => Operation::Get { key },
                1 => Operation::Delete { key },
                2 => Operation::Renew { key, ttl_ms },
                3 => Operation::Put { key, value: self.value(), ttl_ms: None },
                _ => Operation::Put { key, value: self.value(), ttl_ms: Some(ttl_ms) },
            }
        };
        (0..count).map(one).collect()
    }

    fn transaction(&mut self) -> Drawn {
        let key = Bytes::from(self.name());
        let compare = match self.view.kv_get(&key)?.value {
            Some(held) => Compare::Modified { key, index: held.modified },
            None => Compare::Absent { key },
        };
        let (then, otherwise) = (self.operations(), self.operations());
        let repeated = self
            .choices
            .chance("repeated", 200)
            .then(|| Repeated { ticket: self.ticket(), keeps_misses: true });
        Ok(Some(
            Transaction { compare: vec![compare], then, otherwise }
                .encode(repeated, self.request)?,
        ))
    }

    fn create(&mut self, name: String) -> Drawn {
        let topic = CreateTopic { name, partitions: 1, retention_ms: None, created_at_ms: 0 };
        let schema = self.choices.chance("with-schema", 500).then(|| self.value());
        let whole = CreateWhole { topic, with: TopicChange::default(), schema };
        Ok(Some(TopicCommand::Create(whole).encode(None, self.request)?))
    }

    fn of_topic(&mut self, kind: &str, whole: &WholeTopic) -> Drawn {
        let (name, incarnation) = (whole.topic.stamp.name.clone(), whole.topic.stamp.incarnation);
        let command = match kind {
            "alter" => {
                let labels = [("by".to_owned(), Some(self.request.to_string()))].into();
                let change = TopicChange {
                    partitions: Some(whole.topic.partitions + 1),
                    labels,
                    ..TopicChange::default()
                };
                TopicCommand::Alter(AlterTopic {
                    name,
                    incarnation,
                    version: whole.version,
                    change,
                })
            }
            "schema" => {
                TopicCommand::AddSchema(AddSchema { name, incarnation, document: self.value() })
            }
            "place" => return self.place(PartitionRef { topic: name, incarnation, partition: 0 }),
            "link" => return self.link(whole),
            _ => {
                return self.plain(&Command::DeleteTopic(DeleteTopic {
                    name,
                    incarnation: Some(incarnation),
                }));
            }
        };
        let ticket = self.choices.chance("repeated", 200).then(|| self.ticket());
        Ok(Some(command.encode(ticket, self.request)?))
    }

    /// The next step in the life of a partition.
    fn place(&mut self, of: PartitionRef) -> Drawn {
        let owner = Owner { node: self.name(), volume: VolumeId(self.request) };
        let row = self.view.assignment(&of.topic, of.partition)?.value;
        let command = match row
            .map(|row| (row.stamp.incarnation, row.target.map(|to| to.stamp.incarnation)))
        {
            None => Command::AssignPartition(AssignPartition { to: of, owner }),
            Some((placed, None)) => Command::SetTarget(SetTarget { of, placed, target: owner }),
            Some((_, Some(incarnation))) => match self.choices.chance("aborts", 400) {
                true => Command::AbortMove(AbortMove { of, incarnation }),
                false => Command::CompleteMove(CompleteMove {
                    of,
                    incarnation,
                    length: 1,
                    forced: false,
                }),
            },
        };
        self.plain(&command)
    }

    fn link(&mut self, whole: &WholeTopic) -> Drawn {
        let (child, other) = (whole.topic.stamp.name.clone(), self.name());
        if self.view.link(&child)?.value.is_some() {
            return self.plain(&Command::DetachChild(DetachChild { child, incarnation: None }));
        }
        let Some(parent) = self.view.topic(&other)?.value else { return Ok(None) };
        self.plain(&Command::AttachChild(AttachChild {
            child,
            child_incarnation: whole.topic.stamp.incarnation,
            parent: other,
            parent_incarnation: parent.stamp.incarnation,
            delay_ms: 0,
            tails: vec![0; parent.partitions as usize],
        }))
    }
}
