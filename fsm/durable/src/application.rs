//! The application's side of a replica. The `holdfast` crate exports these items.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::time::Duration;

/// The replicated state of a service.
///
/// A new cluster records [`Default::default`] in its log, and every member starts from that record.
///
/// The state, commands and replies are stored as CBOR with their field and variant names. Any type that survives a round
/// trip through `serde_json` works, up to 512 levels of nesting. A later version may add a field with `#[serde(default)]`, add or reorder variants,
/// and rename with `#[serde(alias)]`. [`App::migrate`] covers other changes. A build that would drop a stored
/// field does not start.
///
/// Members compare a hash of what the state serializes. It depends on the order of a `Vec`, a `VecDeque` or a slice, and
/// of no other collection. So do not serialize a `HashMap` through a `Vec`.
pub trait App: Default + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// A request to change the state.
    type Command: Serialize + DeserializeOwned;
    /// The response to a command.
    type Reply: Serialize + DeserializeOwned;

    /// Identifies the application, so that no other one opens its data or joins its cluster. Never change it. By
    /// default, an application is recognized by the name of its state's type or by its commands.
    const NAME: &'static str = "";

    /// The version that this member announces, at most 254. Raise it when you change a type or the behavior. Once every
    /// member runs it, the cluster moves to this version, and older ones can neither join nor restart.
    const VERSION: u16 = 0;

    /// How long the cluster remembers a [`RequestId`] and its reply, in log time.
    const RETRY_WINDOW: Duration = Duration::from_secs(600);

    /// Whether a checkpoint is verified by decoding all of it, which needs memory for a second copy of the state.
    ///
    /// Otherwise a large state is checked in parts, each with only some elements of its collections. Set this if your own
    /// deserialization code, such as a `#[serde(from)]` that builds an index, would panic at that.
    const VERIFY_IN_FULL: bool = cfg!(not(panic = "unwind"));

    /// False for the older trait, whose host makes no comparisons by default.
    #[doc(hidden)]
    const IS_COMPARED: bool = true;

    /// The oldest version that can apply this command. The command is rejected while a member is older.
    fn needs(command: &Self::Command) -> u16 {
        let _ = command;
        0
    }

    /// Applies a committed command.
    ///
    /// It must be deterministic: no clock, randomness or I/O, and no change that depends on the iteration order of a
    /// `HashMap`. Later versions must apply it in the same way until [`Context::version`] reaches them. Reject an invalid
    /// command with a reply. A panic stops every member, and recurs after a restart until you deploy a fix.
    fn apply(&mut self, command: Self::Command, context: &Context) -> Self::Reply;

    /// The next [log time](Context::time) at which the state needs [`Self::deadline_command`], such as the end of the
    /// earliest lease. `version` is the [cluster's version](Context::version).
    ///
    /// The leader commits that command once the deadline has passed. Every member calls this method again at that entry,
    /// and applies the command only if a deadline is still due. So the command never runs early, twice, or for a deadline
    /// that another command has removed. A restart of all members delays it by at most five seconds plus the outage.
    /// That outage includes any time in which the cluster rejects commands, as it does while its state is in dispute.
    ///
    /// The rules of [`Self::apply`] hold here too. It runs after every batch of commands, so keep it cheap.
    fn deadline(&self, version: u16) -> Option<Duration> {
        let _ = version;
        None
    }

    /// The command for a [deadline](Self::deadline). It must handle what is due at [`Context::time`], so that the
    /// deadline moves or disappears. Otherwise the leader keeps committing it.
    ///
    /// In the upgrade that adds this method, deadlines start once the cluster has moved to the new version. Later
    /// versions must return the same command.
    fn deadline_command() -> Option<Self::Command> {
        None
    }

    /// Converts the state when the cluster moves to [`Context::version`]. It runs at the same log index on all members,
    /// once for each version in ascending order, and before any command that needs that version. It does not run for the
    /// version that has created the cluster. The rules of [`App::apply`] hold here too.
    ///
    /// This version must still write the fields that it reads. Every member first tries it on a copy, at its start and
    /// before the cluster moves. A panic there keeps the cluster at its version.
    fn migrate(&mut self, context: &Context) {
        let _ = context;
    }

    /// Returns a copy of the state if that is cheap, as it is with persistent collections. Checkpoints, snapshots,
    /// backups and comparisons then work on the copy, and commands do not wait for them. Later commands must not
    /// change the copy.
    fn cheap_clone(&self) -> Option<Self> {
        None
    }
}

#[doc(hidden)]
#[diagnostic::do_not_recommend]
impl<A: crate::App> App for A {
    type Command = A::Command;
    type Reply = A::Reply;

    const VERIFY_IN_FULL: bool = true;
    const IS_COMPARED: bool = false;

    fn apply(&mut self, command: Self::Command, _: &Context) -> Self::Reply {
        crate::App::apply(self, command)
    }
}

/// The position of a command in the log. It is the same on every member.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Context {
    index: u64,
    time: Duration,
    version: u16,
}

impl Context {
    /// A context for a unit test of `apply`.
    #[must_use]
    pub const fn new(index: u64, time: Duration) -> Self {
        Self { index, time, version: 0 }
    }

    /// The same context with another [version](Self::version), for a unit test.
    #[must_use]
    pub const fn with_version(self, version: u16) -> Self {
        Self { version, ..self }
    }

    /// The cluster's [`VERSION`](App::VERSION). It stays the old one until every member runs the new one.
    #[must_use]
    pub const fn version(&self) -> u16 {
        self.version
    }

    /// The index of the entry. It grows with every command, with gaps, so it can serve as an id or a fencing token.
    #[must_use]
    pub const fn index(&self) -> u64 {
        self.index
    }

    /// The log time of the entry. It never goes backwards, and advances only while the cluster can commit, so a lease
    /// does not expire during an outage. It is not a date.
    #[must_use]
    pub const fn time(&self) -> Duration {
        self.time
    }
}

/// Identifies a request across its retries. It must be unique among all clients of the cluster.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId(pub(crate) [u8; 16]);

impl RequestId {
    /// The id with this number, such as a UUID.
    #[must_use]
    pub const fn new(id: u128) -> Self {
        Self(id.to_le_bytes())
    }
}

impl From<u128> for RequestId {
    fn from(id: u128) -> Self {
        Self::new(id)
    }
}

impl From<&str> for RequestId {
    /// The id for a client's idempotency key: the first half of its SHA-256.
    fn from(key: &str) -> Self {
        let digest = Sha256::digest(key);
        Self(std::array::from_fn(|at| digest[at]))
    }
}
