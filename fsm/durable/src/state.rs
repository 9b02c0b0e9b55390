//! The replicated state, and how entries change it.

use crate::application::{Application, Context};
use crate::encoding;
use crate::entry::{self, Initial, Once, Operation};
use crate::hash::state_hash;
use crate::requests::{Record, Requests};
use bytes::Bytes;
use holdfast_consensus::types::{Body, Entry, Index, LogId, Membership, Micros, SnapshotMeta};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

/// The multiplier of 128-bit FNV.
const DIGEST_PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;

/// Everything that is replicated besides the application's state.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Metadata {
    pub(crate) applied: LogId,
    time: Micros,
    /// A running hash of the applied entries, and of the state at each comparison.
    pub(crate) digest: u128,
    /// The newest entry type that a build must support. It is zero until the first command.
    pub(crate) newest_type: u16,
    pub(crate) membership: Membership,
    pub(crate) membership_index: Index,
    pub(crate) groups: BTreeMap<u64, Bytes>,
    /// The last entry that changed `groups`.
    pub(crate) groups_index: Index,
}

impl Metadata {
    pub(crate) fn snapshot_meta(&self) -> SnapshotMeta {
        SnapshotMeta {
            last: self.applied,
            time: self.time,
            membership: self.membership.clone(),
            membership_index: self.membership_index,
            digest: self.digest,
            newest_type: self.newest_type,
            ..SnapshotMeta::default()
        }
    }

    fn add_to_digest(&mut self, word: u64) {
        self.digest = (self.digest ^ u128::from(word)).wrapping_mul(DIGEST_PRIME);
    }

    pub(crate) fn advance(&mut self, entry: &Entry) {
        let checksum = match &entry.body {
            Body::Blank => 0,
            Body::Command(bytes) => crc32c::crc32c(bytes),
            Body::Membership(membership) => {
                self.membership = membership.as_ref().clone();
                self.membership_index = entry.id.index;
                0
            }
        };
        for word in [entry.id.term.0, entry.id.index.0, checksum.into()] {
            self.add_to_digest(word);
        }
        self.applied = entry.id;
        self.time = entry.time;
    }
}

/// The metadata that format version 2 adds.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Extension {
    requests: Requests,
    pub(crate) captured: Option<CapturedHash>,
    /// True if no command was executed since the state was last hashed.
    pub(crate) is_hashed: bool,
}

/// The hash of an earlier state. The first thread that needs it computes it, and others wait.
#[derive(Clone, Serialize, Deserialize)]
#[serde(from = "u64", into = "u64")]
pub(crate) struct CapturedHash(Arc<LazyLock<u64, Box<dyn FnOnce() -> u64 + Send>>>);

impl CapturedHash {
    fn of<A: Application>(app: &A) -> Self {
        let Some(copy) = app.cheap_clone() else { return state_hash(app).into() };
        let hash = Self(Arc::new(LazyLock::new(Box::new(move || state_hash(&copy)))));
        let shared = hash.clone();
        // If no thread can be started, the comparison computes the hash.
        drop(std::thread::Builder::new().name("hash".into()).spawn(move || u64::from(shared)));
        hash
    }
}

impl From<u64> for CapturedHash {
    fn from(hash: u64) -> Self {
        Self(Arc::new(LazyLock::new(Box::new(move || hash))))
    }
}

impl From<CapturedHash> for u64 {
    fn from(hash: CapturedHash) -> Self {
        **hash.0
    }
}

/// What an entry did to the application's state.
pub(crate) enum Effect {
    None,
    Executed(Context),
    Replaced,
}

/// Invariant: the applied index and the application's state change and are stored together.
#[derive(Default)]
pub(crate) struct State<A> {
    pub(crate) metadata: Metadata,
    pub(crate) extension: Extension,
    pub(crate) app: A,
}

impl<A: Application> State<A> {
    pub(crate) fn cheap_clone(&self) -> Option<Self> {
        let app = self.app.cheap_clone()?;
        Some(Self { metadata: self.metadata.clone(), extension: self.extension.clone(), app })
    }

    /// Executes the content of an entry that needs the entry type `needs`, and returns its result. An error says why
    /// this build must not apply it.
    pub(crate) fn execute(
        &mut self,
        entry: &Entry,
        needs: u16,
        operation: Operation<A>,
    ) -> Result<(Bytes, Effect), String> {
        self.extension.requests.expire(entry.time);
        let (mut result, mut effect) = (None, Effect::None);
        match operation {
            Operation::Command(once, command) => {
                let done = self.execute_command(entry, once, command);
                (result, effect) = (Some(done.0), done.1);
            }
            Operation::Initial(initial) => effect = self.initialize(*initial)?,
            Operation::Capture => {
                self.extension.captured = Some(CapturedHash::of(&self.app));
                self.extension.is_hashed = true;
            }
            Operation::Compare => {
                let captured = self.extension.captured.take();
                self.extension.is_hashed |= captured.is_none();
                let hash = captured.map_or_else(|| state_hash(&self.app), u64::from);
                self.metadata.add_to_digest(hash);
            }
            Operation::Registry(replace) => {
                let metadata = &mut self.metadata;
                let matches = metadata.groups.get(&replace.group) == replace.expected.as_ref();
                if matches {
                    metadata.groups.insert(replace.group, replace.value);
                    metadata.groups_index = entry.id.index;
                }
                result = Some(entry::reply(&matches));
            }
            Operation::Truncated => {
                result = Some(entry::error("the entry is truncated and was not applied"));
            }
        }
        self.metadata.newest_type = self.metadata.newest_type.max(needs);
        Ok((result.unwrap_or_else(|| entry::reply(&())), effect))
    }

    /// Invariant: every replica applies the first command to the same state, whatever its own `Default` returns.
    fn initialize(&mut self, initial: Initial<A>) -> Result<Effect, String> {
        let encode = |app: &A| encoding::append("state", Vec::new(), app);
        match initial {
            _ if self.metadata.newest_type > 0 => Ok(Effect::None),
            // An equal state stays, with any fields that serde skips.
            Initial::State(app) if encode(&app) == encode(&self.app) => Ok(Effect::None),
            Initial::State(app) => {
                self.app = app;
                Ok(Effect::Replaced)
            }
            Initial::Hash(hash) if hash == state_hash(&self.app) => Ok(Effect::None),
            Initial::Hash(_) => {
                Err("the cluster's initial state was too large to record, and this build's \
                `Default` returns another one"
                    .to_owned())
            }
        }
    }

    fn execute_command(
        &mut self,
        entry: &Entry,
        once: Once,
        command: A::Command,
    ) -> (Bytes, Effect) {
        let requests = &mut self.extension.requests;
        let once = once.map(|(id, window)| (id, window, state_hash(&command)));
        let earlier = once.and_then(|(id, _, command_hash)| match requests.get(id) {
            Some(record) if record.command_hash == command_hash => Some(record.result.clone()),
            Some(_) => Some(entry::ID_REUSED.into()),
            None => requests.is_full().then(|| entry::TOO_MANY_REQUESTS.into()),
        });
        if let Some(result) = earlier {
            return (result, Effect::None);
        }
        let context = Context::new(entry.id.index.0, Duration::from_micros(entry.time));
        let result = entry::reply(&self.app.apply(command, &context));
        if let Some((id, window, command_hash)) = once {
            let expires = entry.time.saturating_add(window);
            requests.insert(id, Record { expires, command_hash, result: result.clone() });
        }
        self.extension.is_hashed = false;
        (result, Effect::Executed(context))
    }
}
