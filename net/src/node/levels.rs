//! Which entry types each member knows. While a cluster is upgraded its members run different builds, and a type may
//! be used once all of them know it: whoever does not would stop at its entry.
//!
//! The last handshake of each member counts, and is remembered across restarts. Otherwise a
//! restarted majority could use no new type while another member is down.

use super::Node;
use crate::clock;
use holdfast_consensus::Micros;
use holdfast_consensus::capabilities::OlderMember;
use holdfast_fsm::command::kind;
pub(crate) use holdfast_fsm::levels::TYPE_OF_FIRST_RELEASE;
use holdfast_fsm::levels::{may_use, to_be_known};
use serde_json::{Value, json};
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};

/// Pause between two lines about a member that holds others up.
const SAID_EVERY: Micros = 60_000_000;

/// The entry types of this node, and what was said of them.
#[derive(Debug)]
pub(super) struct Levels {
    /// The newest one that this node uses and applies: that of its build, unless it acts as an older one.
    pub(super) newest: u16,
    /// The newest one whose first use was told.
    told: AtomicU16,
    /// When it was last said that a member holds others up; zero for never.
    said_at: AtomicU64,
}

impl Levels {
    pub(super) fn new(newest: u16) -> Self {
        let newest = newest.min(kind::NEWEST);
        Self { newest, told: AtomicU16::new(TYPE_OF_FIRST_RELEASE), said_at: AtomicU64::new(0) }
    }

    /// True if this is the first entry of its type that leaves this node.
    fn is_first(&self, kind: u16) -> bool {
        self.told.fetch_max(kind, Ordering::Relaxed) < kind
    }

    /// True once a minute at most.
    fn may_say(&self, now: Micros) -> bool {
        let due = |at| (at == 0 || now >= at + SAID_EVERY).then_some(now.max(1));
        self.said_at.fetch_update(Ordering::Relaxed, Ordering::Relaxed, due).is_ok()
    }
}

/// What a member runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Level {
    pub(crate) name: String,
    /// Its build and the newest entry type that it knows; `None` if this node has never connected to it.
    pub(crate) runs: Option<(String, u16)>,
}

impl Level {
    /// One that was not heard of may run the first release.
    fn newest(&self) -> u16 {
        self.runs.as_ref().map_or(TYPE_OF_FIRST_RELEASE, |(_, newest)| *newest)
    }

    fn told(&self) -> String {
        match &self.runs {
            Some((build, newest)) => {
                format!("{} (build {build}, which knows entry types up to {newest})", self.name)
            }
            None => format!("{} (version unknown: it has not connected to this node)", self.name),
        }
    }
}

impl Node {
    /// What each member runs, in the order of their names: this one too, and those whose removal is not committed.
    pub(crate) fn levels(&self) -> Vec<Level> {
        let builds = self.host.member_builds().into_iter();
        builds.map(|it| Level { name: it.name, runs: it.runs }).collect()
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
        let members: Vec<_> =
            levels.iter().map(|it| (it.name.as_str(), Some(it.newest()))).collect();
        let may = may_use(kind, &self.config.name, &members);
        self.metrics().unsupported.fetch_add(u64::from(may.is_err()), Ordering::Relaxed);
        match &may {
            Ok(()) if self.levels.is_first(kind) => tracing::info!(
                "entries of type {kind} are used from now on, because every member supports them; older builds can \
                 no longer join or restart"
            ),
            Err(older) if self.levels.may_say(clock::now()) => {
                let level = levels.iter().find(|level| level.name == older.member);
                let who = level.map_or_else(|| older.member.clone(), Level::told);
                tracing::warn!("entries of type {kind} are not used yet, because of {who}");
            }
            _ => {}
        }
        may
    }

    /// Which entry types are used, which could be, and who holds the others up.
    pub(crate) fn types_json(&self) -> Value {
        let levels = self.levels();
        let newest = levels.iter().map(Level::newest).max().unwrap_or(self.levels.newest);
        let older = levels.iter().filter(|level| level.newest() < newest);
        json!({
            "used": self.used_type(),
            "known_to_all": levels.iter().map(Level::newest).min(),
            "newest": newest,
            "held_back_by": older.map(|level| level.name.clone()).collect::<Vec<_>>(),
        })
    }

    /// Adds to each of these members what it runs, as far as this node knows.
    pub(crate) fn add_builds(&self, members: &mut Value) {
        let levels = self.levels();
        for member in members.as_array_mut().into_iter().flatten() {
            let level = levels.iter().find(|level| member["name"] == level.name.as_str());
            let runs = level.and_then(|level| level.runs.as_ref());
            member["build"] = json!(runs.map(|(build, _)| build));
            member["newest_type"] = json!(runs.map(|(_, newest)| newest));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_first_use_is_told_once_and_who_holds_it_up_once_a_minute() {
        let levels = Levels::new(kind::NEWEST);
        assert!(levels.is_first(kind::ONCE) && !levels.is_first(kind::ONCE));
        assert!(levels.may_say(5));
        assert!(!levels.may_say(SAID_EVERY));
        assert!(levels.may_say(SAID_EVERY + 5) && !levels.may_say(SAID_EVERY + 6));
    }

    #[test]
    fn who_was_not_heard_of_may_run_the_first_release() {
        let away = Level { name: "n2".to_owned(), runs: None };
        assert_eq!(away.newest(), TYPE_OF_FIRST_RELEASE);
        assert!(away.told().starts_with("n2 (version unknown"));
    }
}
