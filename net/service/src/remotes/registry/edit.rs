//! The changes of remotes and feeds: each is checked against one [`Registry`], and becomes one transaction.

use super::{Feed, HEAD, Head, Registry, Remote, canonical_address, feed_key, purpose, remote_key};
use bytes::Bytes;
use holdfast_fsm::records::Topic;
use holdfast_fsm::rules;
use holdfast_fsm::transaction::{Compare, Operation, PARTS_MAX, Transaction};
use holdfast_node::auth::token::random_hex;
use holdfast_node::error::{Error, Kind};
use holdfast_node::seal::{Keys, Sealer};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Map;
use std::collections::BTreeMap;

/// The maximum number of remotes. One transaction must be able to re-encrypt all of them.
const REMOTES_MAX: usize = 100;
/// The maximum number of feeds, per parent and in total.
const FEEDS_PER_PARENT: usize = 16;
const FEEDS_MAX: usize = 1024;
/// The minimum retention of a parent, which lets a remote be down for a day.
const RETENTION_MIN_MS: u64 = 86_400_000;
/// Longest name, other text, and credential, in bytes.
const NAME_MAX: usize = 64;
const TEXT_MAX: usize = 512;
const CREDENTIAL_MAX: usize = 4096;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewRemote {
    url: String,
    #[serde(default)]
    user: String,
    /// A password or a token. It is stored encrypted.
    credential: String,
    #[serde(default)]
    note: String,
}

/// Omitted fields stay unchanged.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RemoteChange {
    /// Changing this also requires `credential`.
    url: Option<String>,
    /// Changing this also requires `credential`.
    user: Option<String>,
    credential: Option<String>,
    note: Option<String>,
    /// Only if the remote still has this version.
    version: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewFeed {
    /// The topic of this cluster whose records are sent.
    pub parent: String,
    /// Only if the parent is this incarnation, from which the offsets were read.
    parent_incarnation: Option<u64>,
    /// The first record to send from each partition of the parent. By default, the oldest one.
    tails: Option<Vec<u64>>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FeedChange {
    /// Apply only if the feed still has this attachment.
    attachment: u64,
    paused: Option<bool>,
    /// Records of these partitions below these offsets are not sent. An offset is never lowered.
    #[serde(default)]
    skip_to: BTreeMap<u32, u64>,
}

fn conflict(code: &'static str, why: String) -> Error {
    Error::new(Kind::Conflict, code, why)
}

fn outdated(code: &'static str, why: String) -> Error {
    Error::new(Kind::PreconditionFailed, code, why)
}

fn random() -> Result<String, Error> {
    random_hex::<16>()
        .map_err(|e| Error::internal(format!("the system gives no random bytes: {e}")))
}

fn check_name(name: &str) -> Result<(), Error> {
    let why = || {
        format!(
            "the name of a remote can have at most {NAME_MAX} characters: a-z, A-Z, 0-9, '.', '_' and '-'"
        )
    };
    let is_good = name.len() <= NAME_MAX && rules::topic_name(name).is_ok();
    is_good.ok_or_else(|| Error::invalid(why()))
}

/// A change under construction.
pub(crate) struct Edit<'a> {
    registry: &'a Registry,
    salt: String,
    compare: Vec<Compare>,
    then: Vec<Operation>,
}

impl<'a> Edit<'a> {
    pub(crate) fn of(registry: &'a Registry) -> Result<Self, Error> {
        let salt = registry.salt.clone().map_or_else(random, Ok)?;
        Ok(Self { registry, salt, compare: Vec::new(), then: Vec::new() })
    }

    /// Returns the transaction, or `None` if nothing has to change.
    pub(crate) fn finish(mut self) -> Result<Option<Transaction>, Error> {
        if self.then.is_empty() {
            return Ok(None);
        }
        let key = Bytes::from_static(HEAD.as_bytes());
        if let Some(head) = &self.registry.head {
            self.compare.push(Compare::Modified { key: key.clone(), index: head.modified });
            self.then.push(Operation::Put { key, value: head.value.clone(), ttl_ms: None });
        } else {
            self.compare.push(Compare::Absent { key: key.clone() });
            self.put(key, &Head { salt: self.salt.clone() })?;
        }
        // Delete orphans first, because a new feed may reuse an orphan's key.
        let room = PARTS_MAX.saturating_sub(self.compare.len() + self.then.len());
        let orphans = self.registry.orphans.iter().take(room).cloned();
        let then = orphans.map(|key| Operation::Delete { key }).chain(self.then).collect();
        Ok(Some(Transaction { compare: self.compare, then, otherwise: Vec::new() }))
    }

    fn put(&mut self, key: Bytes, record: &impl Serialize) -> Result<(), Error> {
        let value = serde_json::to_vec(record).map_err(|e| Error::internal(e.to_string()))?;
        if rules::kv_value(&value).is_err() {
            return Err(Error::invalid(
                "a feed has room for about 3000 partitions that do not begin at 0",
            ));
        }
        self.then.push(Operation::Put { key, value: value.into(), ttl_ms: None });
        Ok(())
    }

    fn sealer(&self, keys: &Keys) -> Result<Sealer, Error> {
        keys.salted(&self.salt).map_err(Error::internal)
    }

    /// Validates a remote and encrypts its credential.
    fn sealed(&self, name: &str, new: &NewRemote, keys: &Keys) -> Result<Remote, Error> {
        let NewRemote { url, user, credential, note } = new;
        canonical_address(url)?;
        [("url", url), ("user", user), ("note", note)].into_iter().try_for_each(check_text)?;
        if !(1..=CREDENTIAL_MAX).contains(&credential.len()) {
            return Err(Error::invalid(format!("credential: give 1 to {CREDENTIAL_MAX} bytes")));
        }
        let sealed = self.sealer(keys)?.seal(credential, &purpose(name, url, user));
        let (url, user, note) = (url.clone(), user.clone(), note.clone());
        let sealed = sealed.map_err(Error::internal)?;
        Ok(Remote { id: random()?, url, user, note, sealed, later: Map::new() })
    }

    /// Creates a remote. An identical request changes nothing, so clients can retry.
    pub(crate) fn create(&mut self, name: &str, new: &NewRemote, keys: &Keys) -> Result<(), Error> {
        check_name(name)?;
        let remote = self.sealed(name, new, keys)?;
        if let Ok((old, _)) = self.registry.remote(name) {
            let held = self.sealer(keys)?.open(&old.sealed, &remote.purpose(name));
            let why =
                || format!("there is another remote {name}; `holdfast remote set` changes it");
            let is_same = held.as_ref() == Ok(&new.credential) && old.note == new.note;
            return is_same.ok_or_else(|| conflict("remote_exists", why()));
        }
        if self.registry.remotes.len() >= REMOTES_MAX {
            return Err(conflict(
                "too_many",
                format!("a cluster has at most {REMOTES_MAX} remotes"),
            ));
        }
        self.put(remote_key(name), &remote)
    }

    /// Changes the fields that are named. Only a new credential needs the keys.
    pub(crate) fn change(
        &mut self,
        name: &str,
        change: &RemoteChange,
        keys: impl FnOnce() -> Result<Keys, Error>,
    ) -> Result<(), Error> {
        let (old, version) = self.registry.remote(name)?;
        if change.version.is_some_and(|wanted| wanted != *version) {
            let why = format!("nothing was changed: the current version of {name} is {version}");
            return Err(outdated("wrong_version", why).with("version", *version));
        }
        let or = |new: &Option<String>, old: &String| new.as_ref().unwrap_or(old).clone();
        let (url, user) = (or(&change.url, &old.url), or(&change.user, &old.user));
        let note = or(&change.note, &old.note);
        let remote = match change.credential.clone() {
            Some(credential) => {
                let new =
                    self.sealed(name, &NewRemote { url, user, credential, note }, &keys()?)?;
                Remote { id: old.id.clone(), later: old.later.clone(), ..new }
            }
            None if (&url, &user) == (&old.url, &old.user) => {
                check_text(("note", &note))?;
                Remote { note, ..old.clone() }
            }
            None => {
                let why =
                    "a credential is sealed for its URL and user: give it again with another one";
                return Err(Error::invalid(why));
            }
        };
        for feed in self.registry.feeds.iter().filter(|feed| feed.remote == name) {
            self.check_no_duplicate_feed(name, &remote.url, &feed.topic)?;
        }
        if remote == *old { Ok(()) } else { self.put(remote_key(name), &remote) }
    }

    /// Removes a remote. If it has feeds, that requires `force`.
    pub(crate) fn remove(&mut self, name: &str, force: bool) -> Result<(), Error> {
        self.registry.remote(name)?;
        let feeds = self.registry.feeds.iter().filter(|feed| feed.remote == name).count();
        if feeds > 0 && !force {
            let why = format!(
                "topics are fed to {name} ({feeds}): detach them, or end them with --force (?force=true)"
            );
            return Err(conflict("remote_in_use", why));
        }
        self.then.push(Operation::Delete { key: remote_key(name) });
        Ok(())
    }

    /// Atomically re-encrypts all credentials that do not use the first key. Returns their number.
    pub(crate) fn reseal(&mut self, keys: &Keys) -> Result<usize, Error> {
        let sealer = self.sealer(keys)?;
        for (name, (old, _)) in &self.registry.remotes {
            if old.sealed.key != sealer.current() {
                let credential = old.credential(name, &sealer)?;
                let sealed =
                    sealer.seal(&credential, &old.purpose(name)).map_err(Error::internal)?;
                self.put(remote_key(name), &Remote { sealed, ..old.clone() })?;
            }
        }
        Ok(self.then.len())
    }

    /// Rejects a topic that is already fed through another remote with the same address.
    fn check_no_duplicate_feed(&self, name: &str, url: &str, topic: &str) -> Result<(), Error> {
        let to = canonical_address(url)?;
        for other in
            self.registry.feeds.iter().filter(|feed| feed.topic == topic && feed.remote != name)
        {
            if canonical_address(&self.registry.remote(&other.remote)?.0.url)? == to {
                let why = format!(
                    "{} feeds {topic} there already, through {}",
                    other.parent, other.remote
                );
                return Err(conflict("already_attached", why));
            }
        }
        Ok(())
    }

    fn feed(&self, name: &str, topic: &str) -> Option<&'a Feed> {
        self.registry.feeds.iter().find(|feed| feed.remote == name && feed.topic == topic)
    }

    /// Makes `parent` feed a topic of a remote. Returns the attachment if an identical feed exists.
    pub(crate) fn attach(
        &mut self,
        (name, topic): (&str, &str),
        new: &NewFeed,
        parent: &Topic,
    ) -> Result<Option<u64>, Error> {
        rules::topic_name(topic).map_err(Error::broken)?;
        let ((remote, _), from) = (self.registry.remote(name)?, start_offsets(new, parent)?);
        let incarnation = parent.stamp.incarnation;
        if let Some(old) = self.feed(name, topic) {
            let why = || format!("{} feeds {topic} at {name} already; detach it first", old.parent);
            let is_same = (old.parent_incarnation, &old.from) == (incarnation, &from);
            return is_same
                .then_some(Some(old.attachment))
                .ok_or_else(|| conflict("already_attached", why()));
        }
        self.check_no_duplicate_feed(name, &remote.url, topic)?;
        let feeds = &self.registry.feeds;
        let siblings = feeds.iter().filter(|feed| feed.parent == new.parent).count();
        if siblings >= FEEDS_PER_PARENT || feeds.len() >= FEEDS_MAX {
            let why =
                format!("a topic has at most {FEEDS_PER_PARENT} feeds, and a cluster {FEEDS_MAX}");
            return Err(conflict("too_many", why));
        }
        self.compare.push(Compare::Topic { name: new.parent.clone(), incarnation });
        let feed = Feed {
            remote: name.to_owned(),
            remote_id: remote.id.clone(),
            topic: topic.to_owned(),
            parent: new.parent.clone(),
            parent_incarnation: incarnation,
            attachment: 0,
            paused: false,
            from,
            later: Map::new(),
        };
        self.put(feed_key(name, topic), &feed).map(|()| None)
    }

    /// The feed, if it is that attachment.
    pub(crate) fn attached(
        &self,
        (name, topic): (&str, &str),
        attachment: Option<u64>,
    ) -> Result<&'a Feed, Error> {
        self.registry.remote(name)?;
        let why = || format!("nothing feeds {topic:?} at {name}");
        let missing = || Error::new(Kind::NotFound, "feed_not_found", why());
        let feed = self.feed(name, topic).ok_or_else(missing)?;
        if attachment.is_some_and(|wanted| wanted != feed.attachment) {
            let why = format!("nothing was changed: the current attachment is {}", feed.attachment);
            return Err(outdated("wrong_incarnation", why).with("incarnation", feed.attachment));
        }
        Ok(feed)
    }

    /// Pauses or resumes a feed, or makes it skip records. `partitions` returns a topic's partition
    /// count.
    pub(crate) fn steer(
        &mut self,
        at: (&str, &str),
        change: &FeedChange,
        partitions: impl FnOnce(&str) -> Result<u32, Error>,
    ) -> Result<Feed, Error> {
        let old = self.attached(at, Some(change.attachment))?;
        let mut feed = Feed { paused: change.paused.unwrap_or(old.paused), ..old.clone() };
        let partitions = partitions(&old.parent)?;
        for (&partition, &offset) in &change.skip_to {
            if partition >= partitions {
                let why =
                    format!("skip_to: {} has the partitions 0 to {}", old.parent, partitions - 1);
                return Err(Error::invalid(why));
            }
            let from = feed.from.get(&partition).copied().unwrap_or(0);
            if offset < from {
                let why = format!(
                    "partition {partition} is sent from {from} on, and brokers may already have continued from \
                     there; to go back, detach the feed and attach it with tails"
                );
                return Err(conflict("skipped_further", why));
            }
            if offset > from {
                feed.from.insert(partition, offset);
            }
        }
        if feed != *old {
            self.put(feed_key(at.0, at.1), &feed)?;
        }
        Ok(feed)
    }

    /// Ends a feed.
    pub(crate) fn detach(
        &mut self,
        at: (&str, &str),
        attachment: Option<u64>,
    ) -> Result<Feed, Error> {
        let feed = self.attached(at, attachment)?;
        self.then.push(Operation::Delete { key: feed_key(at.0, at.1) });
        Ok(feed.clone())
    }
}

impl Remote {
    /// Returns the decrypted credential.
    pub fn credential(&self, name: &str, sealer: &Sealer) -> Result<String, Error> {
        sealer.open(&self.sealed, &self.purpose(name)).map_err(|why| {
            let why = format!(
                "the credential of {name} does not open: {why}, or give the credential again"
            );
            conflict("sealed", why)
        })
    }
}

fn check_text((what, text): (&str, &String)) -> Result<(), Error> {
    if text.len() > TEXT_MAX || text.contains(char::is_control) {
        let why = format!("{what}: give at most {TEXT_MAX} bytes without control characters");
        return Err(Error::invalid(why));
    }
    Ok(())
}

/// Checks that the topic can be a parent, and returns the feed's start offsets.
fn start_offsets(new: &NewFeed, parent: &Topic) -> Result<BTreeMap<u32, u64>, Error> {
    let (name, incarnation) = (&new.parent, parent.stamp.incarnation);
    if new.parent_incarnation.is_some_and(|wanted| wanted != incarnation) {
        let why = format!("nothing was attached: topic {name} has a different incarnation");
        return Err(outdated("wrong_incarnation", why).with("incarnation", incarnation));
    }
    if parent.retention_ms.is_some_and(|kept| kept < RETENTION_MIN_MS) {
        let why = format!(
            "{name} keeps its records for less than a day, but a remote may be unreachable for that long; raise its \
             retention"
        );
        return Err(conflict("retention_too_short", why));
    }
    match &new.tails {
        Some(tails) if tails.len() != parent.partitions as usize => Err(Error::invalid(format!(
            "tails: give one number for each partition of {name}, which has {}",
            parent.partitions
        ))),
        tails => {
            Ok((0..).zip(tails.iter().flatten().copied()).filter(|(_, tail)| *tail > 0).collect())
        }
    }
}
