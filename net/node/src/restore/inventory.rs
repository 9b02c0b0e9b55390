//! The access and the topics in a state, as a set that can be compared with that of another state.

use crate::auth::access_file::Policy;
use crate::auth::grants::Grant;
use crate::auth::records::{self, Role, STATE_KEY, State, Token, User};
use crate::auth::records::{role_key, token_key, user_key};
use crate::auth::token;
use crate::remotes::{FEEDS, REMOTES};
use bytes::Bytes;
use holdfast_consensus::traits::SnapshotSource;
use holdfast_fsm::Image;
use holdfast_fsm::backup::{BackupError, Contents, Row, Verifier};
use holdfast_fsm::records::{KvValue, Record, TableId, Topic, TopicDetails};
use holdfast_fsm::topics::Visibility;
use holdfast_host::clock;
use holdfast_partitions::stamp::Stamp;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A user or a topic. A later one with the same name has another id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(transparent)]
pub struct Named {
    name: String,
    #[serde(skip)]
    id: String,
}

/// Something that a restore can bring back or remove.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Item {
    /// Callers on other hosts need no credentials.
    RemoteAnonymous,
    /// Callers on a member's machine need no credentials, if that node sets `insecure_loopback`.
    LocalAnonymous,
    User {
        user: Named,
    },
    Password {
        user: Named,
        #[serde(skip)]
        id: String,
    },
    Grant {
        user: Named,
        grant: String,
    },
    Token {
        user: Named,
        id: String,
    },
    TopicOwner {
        topic: Named,
        user: Named,
    },
    PublicTopic {
        topic: Named,
    },
    /// Brokers send the topic's records to the cluster at this URL.
    Feed {
        topic: Named,
        url: String,
    },
    Topic {
        topic: Named,
    },
}

impl Item {
    /// True if it lets somebody do something.
    pub const fn is_access(&self) -> bool {
        !matches!(self, Self::Topic { .. })
    }

    /// The topic whose setting this is, if it is one.
    pub(super) fn parent(&self) -> Option<Self> {
        match self {
            Self::TopicOwner { topic, .. }
            | Self::PublicTopic { topic }
            | Self::Feed { topic, .. } => Some(Self::Topic { topic: topic.clone() }),
            _ => None,
        }
    }
}

impl fmt::Display for Named {
    /// An image may come from anywhere, so its names are escaped.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.name.escape_debug())
    }
}

impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RemoteAnonymous => write!(f, "full access without credentials from any host"),
            Self::LocalAnonymous => {
                write!(f, "full access without credentials on a machine with insecure_loopback")
            }
            Self::User { user } => write!(f, "user {user}"),
            Self::Password { user, .. } => write!(f, "a password of {user}"),
            Self::Grant { user, grant } => write!(f, "grant {} of {user}", grant.escape_debug()),
            Self::Token { user, id } => write!(f, "token {} of {user}", id.escape_debug()),
            Self::TopicOwner { topic, user } => write!(f, "{user} as the owner of topic {topic}"),
            Self::PublicTopic { topic } => write!(f, "every user's access to topic {topic}"),
            Self::Feed { topic, url } => {
                write!(f, "the feed of topic {topic} to {}", url.escape_debug())
            }
            Self::Topic { topic } => write!(f, "topic {topic}"),
        }
    }
}

/// A verified state.
pub(super) struct Inventory {
    pub(super) contents: Contents,
    pub(super) items: BTreeSet<Item>,
}

impl Inventory {
    /// A verifier that keeps the rows for [`Self::of`].
    pub(super) fn verifier() -> Verifier {
        Verifier::keeping(|table, key| match table {
            TableId::Kv => {
                let prefixes = [records::PREFIX, REMOTES, FEEDS];
                prefixes.iter().any(|it| key.starts_with(it.as_bytes()))
                    || TopicDetails::is_key(key)
            }
            _ => table == TableId::Topics,
        })
    }

    /// Finishes a [verifier](Self::verifier) that has taken a whole image.
    pub(super) fn of(mut verifier: Verifier) -> Result<Self, BackupError> {
        let rows = verifier.take_kept();
        let contents = verifier.finish()?;
        let tables = Tables::decode(rows)?;
        let mut items = BTreeSet::new();
        tables.add_access(&mut items);
        tables.add_topics(&mut items);
        Ok(Self { contents, items })
    }

    /// Reads the whole image of a stored state.
    pub(super) fn read(image: &mut Image) -> Result<Self, BackupError> {
        let mut verifier = Self::verifier();
        while let Some(chunk) = image.next_chunk()? {
            verifier.take(&chunk)?;
        }
        Self::of(verifier)
    }

    /// The access that a later state may have revoked.
    ///
    /// Local access is left out. Only a node's own setting grants it, as it does in every new cluster.
    pub(super) fn revocable(&self) -> impl Iterator<Item = &Item> {
        self.items.iter().filter(|item| item.is_access() && **item != Item::LocalAnonymous)
    }
}

/// The fields of a remote's record that say where records go.
#[derive(Deserialize)]
struct Remote {
    id: String,
    url: String,
}

/// The fields of a feed's record that say which records go to which remote.
#[derive(Deserialize)]
struct Feed {
    remote: String,
    remote_id: String,
    parent: String,
    parent_incarnation: u64,
    paused: bool,
}

impl Feed {
    fn sends(&self, topic: &Stamp) -> bool {
        !self.paused && self.parent == topic.name && self.parent_incarnation == topic.incarnation
    }
}

#[derive(Default)]
struct Tables {
    keys: BTreeMap<Bytes, KvValue>,
    topics: Vec<Topic>,
}

impl Tables {
    fn decode(rows: Vec<Row>) -> Result<Self, BackupError> {
        fn decoded<R: Record>(value: &[u8]) -> Result<R, BackupError> {
            R::decode(value).map_err(|error| BackupError::Image(error.to_string()))
        }
        let mut tables = Self::default();
        for (table, key, value) in rows {
            if table == TableId::Topics {
                tables.topics.push(decoded(&value)?);
            } else {
                tables.keys.insert(key, decoded(&value)?);
            }
        }
        Ok(tables)
    }

    /// A record that does not parse grants nothing in a running cluster, so it counts as absent.
    fn record<T: DeserializeOwned>(&self, key: &str) -> Option<T> {
        serde_json::from_slice(&self.keys.get(key.as_bytes())?.value).ok()
    }

    /// The records under a prefix, with the rest of their keys.
    fn records<T: DeserializeOwned>(&self, prefix: &str) -> BTreeMap<&str, T> {
        let record = |key| {
            let key = std::str::from_utf8(key).ok()?;
            Some((key.strip_prefix(prefix)?, self.record(key)?))
        };
        self.keys.keys().map(|key| &key[..]).filter_map(record).collect()
    }

    fn add_access(&self, items: &mut BTreeSet<Item>) {
        let state: State = self.record(STATE_KEY).unwrap_or_default();
        items.extend((state.policy() <= Policy::Nobody).then_some(Item::RemoteAnonymous));
        items.extend((state.policy() <= Policy::Strangers).then_some(Item::LocalAnonymous));
        let users = self.records::<User>(&user_key(""));
        for (name, record) in &users {
            let user = Named { name: (*name).to_owned(), id: record.id.clone() };
            let roles = record.roles.iter().filter_map(|role| self.record::<Role>(&role_key(role)));
            let is_administrator = state.administrators.get(*name) == Some(&record.id);
            let all = is_administrator.then(|| Grant::ALL.to_string());
            let grants = roles.flat_map(|role| role.grants).chain(all);
            items.extend(grants.map(|grant| Item::Grant { user: user.clone(), grant }));
            items.extend(record.password_id().map(|id| Item::Password { user: user.clone(), id }));
            items.insert(Item::User { user });
        }
        let now = clock::wall_millis();
        for (hash, record) in self.records::<Token>(&token_key("")) {
            let has_user = users.get(&*record.user).is_some_and(|user| record.belongs_to(user));
            if has_user && record.expires_ms.is_none_or(|at| now < at) {
                let user = Named { name: record.user, id: record.user_id };
                items.insert(Item::Token { user, id: token::id(hash).to_owned() });
            }
        }
    }

    fn add_topics(&self, items: &mut BTreeSet<Item>) {
        let users = self.records::<User>(&user_key(""));
        let remotes = self.records::<Remote>(REMOTES);
        let feeds = self.records::<Feed>(FEEDS);
        for Topic { stamp, .. } in &self.topics {
            // The stamp's cluster id is no part of the identity, because a restore changes it.
            let id = format!("{}.{}", stamp.incarnation, stamp.epoch);
            let topic = Named { name: stamp.name.clone(), id };
            let details = TopicDetails::among(&self.keys, stamp);
            if let Some(owner) = details.owner
                && users.get(&*owner.name).is_some_and(|user| user.id == owner.id)
            {
                let user = Named { name: owner.name, id: owner.id };
                items.insert(Item::TopicOwner { topic: topic.clone(), user });
            }
            if details.visibility == Visibility::Public && !users.is_empty() {
                items.insert(Item::PublicTopic { topic: topic.clone() });
            }
            for feed in feeds.values().filter(|feed| feed.sends(stamp)) {
                let remote = remotes.get(&*feed.remote).filter(|it| it.id == feed.remote_id);
                items.extend(
                    remote.map(|it| Item::Feed { topic: topic.clone(), url: it.url.clone() }),
                );
            }
            items.insert(Item::Topic { topic });
        }
    }
}
