//! The history of the committed log, as the [specification](crate::model) yields it: the response to
//! every entry, and the state at every index.

use super::placement::Placements;
use crate::model::{self, Change, Expected, Origin, Unspecified};
use bytes::Bytes;
use holdfast_consensus::{Body, Entry, Index};
use holdfast_fsm::command::{Envelope, kind};
use holdfast_fsm::{Answer, SessionRef};
use std::collections::BTreeMap;

/// The number of earlier states that are cached for reads on lagging replicas.
const CACHED: usize = 8;

/// The values of a key, each with the index that wrote it.
type Versions = Vec<(u64, Option<Bytes>)>;

/// The state after some prefix of the committed log.
#[derive(Debug, Default)]
pub struct Model {
    state: model::Model,
    /// The state before the first entry, and some later ones in the order of their last use.
    empty: model::Model,
    cached: Vec<model::Model>,
    log: Vec<(Entry, Expected)>,
    unspecified: Option<Unspecified>,
    kv: BTreeMap<Bytes, Versions>,
    topics: BTreeMap<String, u64>,
    answers: BTreeMap<u64, Answer>,
    /// Index at which each command of a session was executed.
    executed: BTreeMap<SessionRef, u64>,
    /// The log index of each request id.
    requests: BTreeMap<u128, u64>,
    twice: Option<(u64, u64)>,
}

impl Model {
    /// Last applied index.
    #[must_use]
    pub const fn applied(&self) -> Index {
        self.state.applied()
    }

    /// Sets the cluster and group whose log this is.
    #[doc(hidden)]
    pub const fn set_origin(&mut self, origin: Origin) {
        self.state.set_origin(origin);
        self.empty.set_origin(origin);
    }

    /// Takes the next committed entry. The model stops at an entry that it does not specify.
    pub fn apply(&mut self, entry: &Entry) {
        let expected = match self.state.apply(entry) {
            Ok(expected) => expected,
            Err(why) => {
                self.unspecified.get_or_insert(why);
                return;
            }
        };
        let index = entry.id.index.0;
        let envelope = match &entry.body {
            Body::Command(bytes) => Envelope::open(bytes).ok(),
            _ => None,
        };
        if let Some(request) = envelope.and_then(|it| it.request)
            && let Some(before) = self.requests.insert(request, index)
        {
            self.twice = Some((before, index));
        }
        if envelope.is_none_or(|it| it.kind < kind::ONCE)
            && let Some(Ok(answer)) = expected.response.as_deref().map(Answer::decode)
        {
            self.answers.insert(index, answer);
        }
        self.executed.extend(expected.executed.map(|by| (by, index)));
        for change in expected.changes.iter().cloned() {
            match change {
                Change::Put { key, value } => {
                    self.kv.entry(key).or_default().push((index, Some(value)))
                }
                Change::Delete { key } => self.kv.entry(key).or_default().push((index, None)),
                Change::CreateTopic { name, incarnation } => {
                    self.topics.insert(name, incarnation);
                }
                Change::DeleteTopic { name, .. } => {
                    self.topics.remove(&name);
                }
                Change::AlterTopic { .. } | Change::AddSchema { .. } => {}
            }
        }
        self.log.push((entry.clone(), expected));
    }

    /// Returns the reason why the model has stopped, if it has.
    #[doc(hidden)]
    #[must_use]
    pub const fn unspecified(&self) -> Option<&Unspecified> {
        self.unspecified.as_ref()
    }

    /// Returns the entry at an index, with its required response and changes.
    #[doc(hidden)]
    #[must_use]
    pub fn entry_at(&self, index: Index) -> Option<&(Entry, Expected)> {
        self.log.get(usize::try_from(index.0.checked_sub(1)?).ok()?)
    }

    /// Returns the current state.
    #[doc(hidden)]
    #[must_use]
    pub const fn state(&self) -> &model::Model {
        &self.state
    }

    /// Returns the state at an index, or `None` if that index is not committed.
    #[doc(hidden)]
    pub fn state_at(&mut self, index: Index) -> Option<&model::Model> {
        if index == self.applied() {
            return Some(&self.state);
        }
        let earlier = self.cached.iter().filter(|state| state.applied() <= index);
        let mut state = earlier.max_by_key(|state| state.applied()).unwrap_or(&self.empty).clone();
        while state.applied() < index {
            let (entry, _) = self.entry_at(state.applied().next())?;
            state.apply(entry).expect("the model has applied this entry before");
        }
        self.cached.retain(|other| other.applied() != index);
        if self.cached.len() == CACHED {
            self.cached.remove(0);
        }
        self.cached.push(state);
        self.cached.last()
    }

    /// Returns the positions of a request id that was committed twice, if any.
    #[must_use]
    pub const fn twice(&self) -> Option<(u64, u64)> {
        self.twice
    }

    /// Returns a key's value at index `applied`.
    #[must_use]
    pub fn value_at(&self, key: &[u8], applied: Index) -> Option<&Bytes> {
        let versions = self.kv.get(key)?;
        let after = versions.partition_point(|(index, _)| *index <= applied.0);
        versions[..after].last()?.1.as_ref()
    }

    /// Returns the response to the entry at an index, if it is a [`Command`](holdfast_fsm::Command).
    #[must_use]
    pub fn answer_at(&self, index: Index) -> Option<&Answer> {
        self.answers.get(&index.0)
    }

    /// Where a command of a session was executed.
    #[must_use]
    pub fn executed_at(&self, by: SessionRef) -> Option<Index> {
        self.executed.get(&by).copied().map(Index)
    }

    /// Live keys with their values.
    pub fn live(&self) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.kv.iter().filter_map(|(key, versions)| Some((key, versions.last()?.1.as_ref()?)))
    }

    /// Returns the partition owners and topic links.
    #[must_use]
    pub const fn placements(&self) -> &Placements {
        &self.state.placements
    }

    /// Live topics with their incarnations.
    #[must_use]
    pub const fn topics(&self) -> &BTreeMap<String, u64> {
        &self.topics
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_consensus::LogId;
    use holdfast_fsm::Command;

    fn apply(model: &mut Model, session: Option<(u64, u64)>, command: &Command) -> Answer {
        let by = session.map(|(client, sequence)| SessionRef { client, sequence });
        let body = Body::Command(command.encode(by).expect("encodes"));
        let index = model.applied().0 + 1;
        model.apply(&Entry { id: LogId::new(1, index), time: 0, body });
        model.answer_at(Index(index)).expect("answered").clone()
    }

    #[test]
    fn model_deduplicates_commands_and_keeps_history() {
        let mut model = Model::default();
        assert_eq!(
            apply(&mut model, None, &Command::RegisterSession),
            Answer::SessionRegistered { client: 1 }
        );
        let put = |v: &'static str| Command::KvPut { key: "k".into(), value: v.into() };
        assert_eq!(apply(&mut model, Some((1, 1)), &put("a")), Answer::KvStored);
        assert_eq!(apply(&mut model, None, &put("b")), Answer::KvStored);
        assert_eq!(apply(&mut model, Some((1, 1)), &put("a")), Answer::KvStored);
        assert_eq!(model.value_at(b"k", Index(4)), Some(&"b".into()), "the retry did nothing");
        assert_eq!(model.value_at(b"k", Index(2)), Some(&"a".into()));
        assert_eq!(model.value_at(b"k", Index(1)), None);
        assert_eq!(apply(&mut model, Some((9, 1)), &put("c")), Answer::SessionExpired);
        let by = SessionRef { client: 1, sequence: 1 };
        assert_eq!(model.executed_at(by), Some(Index(2)));
        let unique = put("d").encode_unique(None, 77).expect("encodes");
        for index in [6, 7] {
            assert_eq!(model.twice(), None);
            let body = Body::Command(unique.clone());
            model.apply(&Entry { id: LogId::new(1, index), time: 0, body });
        }
        assert_eq!(model.twice(), Some((6, 7)));
        for (index, value) in [(3, "b"), (2, "a"), (7, "d"), (5, "b")] {
            let state = model.state_at(Index(index)).expect("committed");
            assert_eq!(state.keys[&b"k"[..]].value, value, "at {index}");
        }
        assert!(model.state_at(Index(8)).is_none());
    }
}
