//! The replicated state, and how entries change it.
//!
//! The digest starts at zero. For each entry, and for each of its term, its index and the CRC-32C
//! of its command (zero if it has none), the digest becomes `(digest XOR value) * (2^88 + 0x13b)`
//! modulo 2^128. A comparison of 0.1.5 or older first adds the state's hash in the same way.
//! `hash.rs` defines that hash.
//!
//! The state's *newest entry type* is the highest type that it has applied. For this purpose, types
//! 4 and 5 count as 256. Types 3 and 6 to 11 count as the type in the first two bytes of their
//! payload.

use crate::application::Context;
use crate::entry::{self, Initial, Operation, Request};
use crate::examiner::{Kind, Work};
use crate::hash::{named_hash, named_hash_without, state_hash};
use crate::protocol::Protocol;
use crate::requests::{Record, Requests};
use crate::schema::Schema;
use crate::value::Value;
use crate::version::version_of;
use crate::{cbor, defaults};
use bytes::Bytes;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::types::{Body, Entry, Index, LogId, Membership, Micros, SnapshotMeta};
use holdfast_consensus::verdict::Verdict;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

/// The multiplier of 128-bit FNV.
const DIGEST_PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;
/// A retry is recognized across builds if its command has at most this many defaults that are not empty.
const DEFAULTS_MAX: usize = 10;

/// Everything that is replicated besides the application's state.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Metadata {
    pub(crate) applied: LogId,
    pub(crate) time: Micros,
    /// A running hash of the applied entries, and of the state at each comparison of an earlier release.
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
    pub(crate) requests: Requests,
    pub(crate) captured: Option<CapturedHash>,
    /// True if no command was executed since the state was last hashed.
    pub(crate) is_hashed: bool,
}

/// The metadata that format version 3 adds.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Types {
    /// The types that all members have. Until there are any, the cluster uses the positional encoding.
    pub(crate) recorded: Option<Schema>,
    /// A later build might replay the entries up to here differently, so it gets a snapshot in their place.
    pub(crate) replay_floor: Index,
    pub(crate) captured_at: Index,
}

/// Invariant: a state without names is converted only by a build with the types that all members had.
pub(crate) fn check_conversion(own: &Schema, converted: &Schema) -> Result<(), String> {
    let why = "the data before it has no field names, and this build has other types; first run the build that has \
        upgraded the cluster from Holdfast 0.1.3 or older";
    (own.fingerprint == converted.fingerprint).ok_or_else(|| why.to_owned())
}

/// Computes a hash, or fails to read the state.
type Hashing = Box<dyn FnOnce() -> Option<u64> + Send>;

/// The hash of an earlier state. The first thread that needs it computes it, and others wait.
#[derive(Clone, Serialize, Deserialize)]
#[serde(from = "u64", into = "u64")]
pub(crate) struct CapturedHash(Arc<LazyLock<Option<u64>, Hashing>>);

impl CapturedHash {
    pub(crate) fn lazy(hash: impl FnOnce() -> Option<u64> + Send + 'static) -> Self {
        Self(Arc::new(LazyLock::new(Box::new(hash))))
    }

    /// `None` if the export of a database has failed, or has not ended yet.
    pub(crate) fn get(&self) -> Option<u64> {
        **self.0
    }
}

impl From<u64> for CapturedHash {
    fn from(hash: u64) -> Self {
        Self::lazy(move || Some(hash))
    }
}

impl From<CapturedHash> for u64 {
    fn from(hash: CapturedHash) -> Self {
        hash.get().expect("only the hash of a state in memory is stored")
    }
}

/// Why an entry was not applied.
pub(crate) enum Halt {
    /// This build must not apply it.
    Unsupported(String),
    /// The database has failed.
    Store(StoreFault),
}

/// The steps that differ between a state in memory and one in a database.
pub(crate) trait Executor<A: Protocol> {
    fn apply(&mut self, app: &mut A, command: A::Command, at: &Context) -> Result<A::Reply, Halt>;
    fn deadline(&self, app: &A, at: &Context) -> Result<Option<Duration>, StoreFault>;
    /// Invariant: every replica applies the first command to the same state, whatever its build.
    fn initialize(
        &mut self,
        app: &mut A,
        initial: Initial<A>,
        hash: fn(&A) -> u64,
        at: &Context,
    ) -> Result<Effect, Halt>;
    fn migrate(&mut self, app: &mut A, at: &Context) -> Result<(), Halt>;
    /// Captures the state for a hash, or returns `None` if that follows the batch.
    fn capture(&mut self, app: &A, hash: fn(&A) -> u64) -> Option<CapturedHash>;
    /// Captures the state for a trial, or returns `None` if that follows the batch.
    fn trial(&mut self, state: &State<A>) -> Option<Work>;
}

/// What an entry did to the application's state.
pub(crate) enum Effect {
    None,
    Executed(Context),
    Replaced,
    /// It has not changed it, but asks for this work in the background.
    Examined(Kind, Work),
    /// It has the verdict on the capture at this index.
    Judged(Index, Verdict),
}

/// True if a build with the `earlier` types, which lack some fields that hold their default, gives the command this hash.
fn is_earlier_form<C: Value>(command: &C, earlier: &Schema, hash: u64) -> bool {
    let names = defaults::names(command).unwrap_or_default();
    let whole = named_hash(command);
    let names = names.iter().map(String::as_str).filter(|name| !earlier.has_name(name));
    let names = names.filter(|name| named_hash_without(command, &[name]) != whole);
    let names = Vec::from_iter(names.take(DEFAULTS_MAX));
    (1..1_usize << names.len()).any(|subset| {
        let omitted = names.iter().enumerate().filter(|(bit, _)| subset >> bit & 1 == 1);
        named_hash_without(command, &Vec::from_iter(omitted.map(|(_, name)| *name))) == hash
    })
}

/// Invariant: the applied index and the application's state change and are stored together.
pub(crate) struct State<A> {
    pub(crate) metadata: Metadata,
    pub(crate) extension: Extension,
    pub(crate) types: Types,
    pub(crate) app: A,
    /// The types of this build.
    pub(crate) own: Arc<Schema>,
    /// Set once the state has failed to read back. It is then compared with its copy in memory, which finds the cause.
    pub(crate) is_suspect: Arc<AtomicBool>,
    /// A state that an earlier release has stored beyond the limit of nesting is exempt from it.
    pub(crate) depth_max: usize,
    /// The types before the last upgrade that this process has applied, and the time of that entry.
    pub(crate) previous: Option<(Schema, Micros)>,
    /// The application's deadline after the last batch. It is not stored, so it counts as due until a batch has run.
    pub(crate) deadline: Option<Duration>,
}

impl<A: Protocol> State<A> {
    pub(crate) fn new(app: A) -> Self {
        let (metadata, extension, types, is_suspect) = Default::default();
        Self {
            metadata,
            extension,
            types,
            app,
            own: Schema::of::<A>().into(),
            is_suspect,
            depth_max: cbor::DEPTH_MAX,
            previous: None,
            deadline: Some(Duration::ZERO),
        }
    }

    /// True while the cluster has yet to move to this build's types.
    pub(crate) fn is_upgrading(&self) -> bool {
        let recorded = self.types.recorded.as_ref();
        recorded.is_some_and(|recorded| recorded.fingerprint != self.own.fingerprint)
    }

    pub(crate) fn context(&self, entry: &Entry) -> Context {
        let version = version_of(self.metadata.newest_type).unwrap_or(0);
        Context::new(entry.id.index.0, Duration::from_micros(entry.time)).with_version(version)
    }

    /// Executes the content of an entry that needs the entry type `needs`, and returns its result.
    pub(crate) fn execute(
        &mut self,
        entry: &Entry,
        needs: u16,
        operation: Operation<A>,
        executor: &mut impl Executor<A>,
    ) -> Result<(Bytes, Effect), Halt> {
        self.extension.requests.expire(entry.time);
        let (mut result, mut effect) = (None, Effect::None);
        match operation {
            Operation::Command(request, command) => {
                let done = self.execute_command(entry, &request, command, executor)?;
                (result, effect) = (Some(done.0), done.1);
            }
            Operation::Deadline(command)
                if self.is_deadline_due(entry, executor).map_err(Halt::Store)? =>
            {
                let done = self.execute_command(entry, &Request::DEADLINE, command, executor)?;
                result = Some(done.0);
                effect = done.1;
            }
            Operation::Deadline(_) => result = Some(entry::NOT_DUE.into()),
            // It must not raise the version, which would skip a migration.
            Operation::Initial(..) if self.types.recorded.is_some() => {
                return Ok((entry::reply(&()), effect));
            }
            Operation::Initial(..) if self.metadata.newest_type > 0 => {}
            Operation::Initial(schema, initial) => {
                let hash = if schema.is_some() { named_hash::<A> } else { state_hash };
                let context = self.context(entry).with_version(version_of(needs).unwrap_or(0));
                self.types.recorded = schema;
                effect = executor.initialize(&mut self.app, *initial, hash, &context)?;
            }
            Operation::Upgrade(schema) => effect = self.upgrade(entry, needs, schema, executor)?,
            Operation::NamedCapture(fingerprint) => {
                effect = self.capture(entry.id.index, fingerprint, executor);
            }
            Operation::Verdict(at, verdict) => {
                self.extension.captured.take_if(|_| at == self.types.captured_at);
                effect = Effect::Judged(at, verdict);
            }
            // Equal states leave the digest alone, so that a build with other types can replay the comparison.
            Operation::NamedCompare((at, expected)) => {
                let captured = self.extension.captured.take_if(|_| at == self.types.captured_at);
                if let Some(hash) =
                    captured.and_then(|hash| hash.get()).filter(|hash| *hash != expected)
                {
                    self.metadata.add_to_digest(hash);
                    self.types.replay_floor = entry.id.index;
                }
            }
            Operation::Capture | Operation::Compare if self.types.recorded.is_some() => {}
            Operation::Capture => {
                self.extension.captured = executor.capture(&self.app, state_hash);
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

    /// A member with this fingerprint hashes its state if the cluster has the same one, and otherwise tries the upgrade.
    fn capture(&mut self, at: Index, fingerprint: u64, executor: &mut impl Executor<A>) -> Effect {
        self.types.captured_at = at;
        self.extension.is_hashed = true;
        self.extension.captured = None;
        if fingerprint != self.own.fingerprint {
            return Effect::None;
        }
        // Before its migration, a new field may differ between the members.
        if self.types.recorded.as_ref().is_none_or(|it| it.fingerprint != fingerprint) {
            return executor
                .trial(self)
                .map_or(Effect::None, |it| Effect::Examined(Kind::Trial, it));
        }
        self.extension.captured = executor.capture(&self.app, named_hash);
        self.extension.captured.clone().map_or(Effect::None, |hash| {
            Effect::Examined(Kind::Hash, Box::new(move |_| Ok(hash.into())))
        })
    }

    /// Invariant: each migration runs once, at the same index on all members.
    fn upgrade(
        &mut self,
        entry: &Entry,
        needs: u16,
        schema: Schema,
        executor: &mut impl Executor<A>,
    ) -> Result<Effect, Halt> {
        match &self.types.recorded {
            Some(recorded) if *recorded == schema || needs < self.metadata.newest_type => {
                return Ok(Effect::None);
            }
            Some(_) => {}
            None => {
                check_conversion(&self.own, &schema).map_err(Halt::Unsupported)?;
                self.extension.requests.map_results(entry::with_names::<A>);
            }
        }
        self.previous = self.types.recorded.replace(schema).map(|types| (types, entry.time));
        self.types.replay_floor = entry.id.index;
        (self.extension.captured, self.extension.is_hashed) = (None, false);
        let (context, mut effect) = (self.context(entry), Effect::None);
        for version in context.version() + 1..=version_of(needs).unwrap_or(0) {
            executor.migrate(&mut self.app, &context.with_version(version))?;
            effect = Effect::Replaced;
        }
        Ok(effect)
    }

    fn execute_command(
        &mut self,
        entry: &Entry,
        request: &Request,
        command: A::Command,
        executor: &mut impl Executor<A>,
    ) -> Result<(Bytes, Effect), Halt> {
        let has_names = request.has_room.is_some() || self.types.recorded.is_some();
        if has_names && request.has_room.is_none() {
            self.types.replay_floor = entry.id.index;
        }
        let is_upgrading = self.is_upgrading();
        let (context, requests) = (self.context(entry), &mut self.extension.requests);
        let hash = if has_names { named_hash::<A::Command> } else { state_hash };
        let once = request.once.map(|(id, window)| (id, window, hash(&command)));
        let has_room = request.has_room.unwrap_or_else(|| !requests.is_full());
        // Only a request from before the end of an upgrade can have been recorded with other types.
        let earlier_types = |recorded_at: Micros| match &self.previous {
            _ if is_upgrading => self.types.recorded.as_ref(),
            Some((types, until)) if recorded_at <= *until => Some(types),
            _ => None,
        };
        let earlier = once.and_then(|(id, window, hash)| match requests.get(id) {
            Some(it)
                if [hash, state_hash(&command)].contains(&it.command_hash)
                    || earlier_types(it.expires.saturating_sub(window))
                        .is_some_and(|types| is_earlier_form(&command, types, it.command_hash)) =>
            {
                Some(it.result.clone())
            }
            Some(_) => Some(entry::ID_REUSED.into()),
            None => (!has_room).then(|| entry::TOO_MANY_REQUESTS.into()),
        });
        if let Some(result) = earlier {
            return Ok((result, Effect::None));
        }
        let reply = executor.apply(&mut self.app, command, &context)?;
        let result =
            if has_names { entry::named_reply(&reply, is_upgrading) } else { entry::reply(&reply) };
        if let Some((id, window, command_hash)) = once {
            let expires = entry.time.saturating_add(window);
            requests.insert(id, Record { expires, command_hash, result: result.clone() });
        }
        self.extension.is_hashed = false;
        Ok((result, Effect::Executed(context)))
    }
}
