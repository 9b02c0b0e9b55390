//! Tracks which entry types each member supports. During an upgrade the members run different
//! builds. A type may be used only once all of them support it, because a member stops at an
//! unknown entry.
//!
//! The last handshake of each member counts, and is remembered across restarts. Otherwise a
//! restarted majority could use no new type while another member is down.

use super::Node;
use holdfast_consensus::capabilities::OlderMember;
use holdfast_consensus::{MemberId, Micros};
use holdfast_fsm::command::kind;
use holdfast_fsm::levels::{may_use, to_be_known};
use holdfast_host::clock;
use holdfast_host::internal::MemberBuild;
use holdfast_host::peer::release;
use schemars::JsonSchema;
use serde::Serialize;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};

/// The minimum interval between warnings about a member that blocks newer types.
const WARN_EVERY: Micros = 60_000_000;

/// This node's newest entry type, and the state of its log messages about types.
#[derive(Debug)]
pub(crate) struct Levels {
    /// The newest one that this node uses and applies: that of its build, unless it acts as an older one.
    pub(crate) newest: u16,
    /// The newest one of a member whose build is unknown.
    assumed: u16,
    /// The newest type whose first use was logged.
    logged: AtomicU16,
    /// When the last warning about an older member was logged, or zero.
    warned_at: AtomicU64,
}

impl Levels {
    pub(crate) fn new(newest: u16, assumed: u16) -> Self {
        let newest = newest.min(kind::NEWEST);
        Self { newest, assumed, logged: AtomicU16::new(assumed), warned_at: AtomicU64::new(0) }
    }

    /// A member that was last seen with a release before the oldest peer can return only after an upgrade. What it has
    /// announced then no longer counts.
    fn of(&self, MemberBuild { member, name, runs }: MemberBuild) -> Level {
        let announced = runs.as_ref().filter(|(build, _)| release::is_accepted(build));
        let newest = announced.map_or(self.assumed, |(_, newest)| *newest);
        Level { member, name, runs, newest }
    }

    /// True if this node has not proposed this type or a newer one before.
    fn is_first(&self, kind: u16) -> bool {
        self.logged.fetch_max(kind, Ordering::Relaxed) < kind
    }

    /// True once a minute at most.
    fn may_warn(&self, now: Micros) -> bool {
        let due = |at| (at == 0 || now >= at + WARN_EVERY).then_some(now.max(1));
        self.warned_at.try_update(Ordering::Relaxed, Ordering::Relaxed, due).is_ok()
    }
}

/// A member's build and supported entry types.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Level {
    member: MemberId,
    pub name: String,
    /// Its build and the newest entry type that it knows; `None` if this node has never connected to it.
    pub runs: Option<(String, u16)>,
    /// The newest entry type that may be sent to it.
    newest: u16,
}

impl Level {
    fn describe(&self) -> String {
        match &self.runs {
            Some((build, newest)) => {
                format!("{} (build {build}, which knows entry types up to {newest})", self.name)
            }
            None => format!("{} (version unknown: it has not connected to this node)", self.name),
        }
    }
}

/// Which entry types the cluster uses, and which it could use.
#[derive(Serialize, JsonSchema)]
pub struct EntryTypes {
    /// The members whose builds are older than the newest one.
    pub held_back_by: Vec<String>,
    /// The newest type that every member supports.
    known_to_all: Option<u16>,
    /// The newest type that any member supports.
    newest: u16,
    /// The newest type that this node has applied.
    used: u16,
}

/// Member details. `build` and `newest_type` are null if this node has never connected to it.
#[derive(Serialize, JsonSchema)]
pub struct Build {
    build: Option<String>,
    /// The newest entry type that it supports.
    newest_type: Option<u16>,
}

impl Build {
    /// `member` is an id, because two members have the same name during a replacement.
    pub fn of(levels: &[Level], member: &str) -> Self {
        let level = levels.iter().find(|level| level.member.to_string() == member);
        let (build, newest_type) = level.and_then(|level| level.runs.clone()).unzip();
        Self { build, newest_type }
    }
}

impl Node {
    /// Returns each member's build, sorted by name. This includes this node and members whose
    /// removal is not committed.
    #[doc(hidden)]
    pub fn levels(&self) -> Vec<Level> {
        self.host.member_builds().into_iter().map(|it| self.levels.of(it)).collect()
    }

    /// True if a member has announced that it lacks this entry type.
    pub fn has_member_without(&self, kind: u16) -> bool {
        self.levels().iter().any(|level| level.runs.as_ref().is_some_and(|it| it.1 < kind))
    }

    /// The newest entry type that the store has applied.
    fn used_type(&self) -> u16 {
        self.view().and_then(|view| view.newest_type().ok()).unwrap_or(0)
    }

    /// Whether every member can apply this command: one that cannot would stop at its entry.
    ///
    /// # Errors
    /// A member that runs an older build.
    pub fn may_propose(&self, command: &[u8]) -> Result<(), OlderMember> {
        let Some(kind) = to_be_known(command, || self.used_type()) else { return Ok(()) };
        let levels = self.levels();
        let members: Vec<_> = levels.iter().map(|it| (it.name.as_str(), Some(it.newest))).collect();
        let allowed = may_use(kind, &self.config.name, &members, self.levels.assumed);
        self.metrics().unsupported.fetch_add(u64::from(allowed.is_err()), Ordering::Relaxed);
        match &allowed {
            Ok(()) if self.levels.is_first(kind) => tracing::info!(
                "entries of type {kind} are used from now on, because every member supports them; older builds can \
                 no longer join or restart"
            ),
            Err(older) if self.levels.may_warn(clock::now()) => {
                let level = levels.iter().find(|level| level.name == older.member);
                let who = level.map_or_else(|| older.member.clone(), Level::describe);
                tracing::warn!("entries of type {kind} are not used yet, because of {who}");
            }
            _ => {}
        }
        allowed
    }

    /// Returns the used and usable entry types, and the members that block newer ones.
    #[doc(hidden)]
    pub fn entry_types(&self) -> EntryTypes {
        let levels = self.levels();
        let newest = levels.iter().map(|level| level.newest).max().unwrap_or(self.levels.newest);
        let older = levels.iter().filter(|level| level.newest < newest);
        EntryTypes {
            used: self.used_type(),
            known_to_all: levels.iter().map(|level| level.newest).min(),
            newest,
            held_back_by: older.map(|level| level.name.clone()).collect::<Vec<_>>(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_fsm::levels::TYPE_OF_OLDEST_PEER;

    #[test]
    fn first_use_is_logged_once_and_warnings_are_limited() {
        let levels = Levels::new(kind::NEWEST, TYPE_OF_OLDEST_PEER);
        let next = kind::NEWEST + 1;
        assert!(!levels.is_first(TYPE_OF_OLDEST_PEER));
        assert!(levels.is_first(next) && !levels.is_first(next));
        assert!(levels.may_warn(5));
        assert!(!levels.may_warn(WARN_EVERY));
        assert!(levels.may_warn(WARN_EVERY + 5) && !levels.may_warn(WARN_EVERY + 6));
    }

    #[test]
    fn an_announcement_counts_only_if_that_build_can_still_connect() {
        let level = |runs: Option<(&str, u16)>| {
            let runs = runs.map(|(build, newest)| (build.to_owned(), newest));
            let member = MemberBuild { member: MemberId(2), name: "n2".to_owned(), runs };
            Levels::new(kind::NEWEST, TYPE_OF_OLDEST_PEER).of(member)
        };
        assert_eq!(level(None).newest, TYPE_OF_OLDEST_PEER);
        assert!(level(None).describe().starts_with("n2 (version unknown"));
        assert_eq!(level(Some(("0.1.6", 1025))).newest, TYPE_OF_OLDEST_PEER);
        assert_eq!(level(Some(("0.2.0", 1025))).newest, 1025);
    }
}
