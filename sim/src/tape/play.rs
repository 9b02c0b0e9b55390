//! The scenario that a tape belongs to.

use crate::broker::Mode;
use crate::scenario::{self, Cause, Scenario};

/// A scenario with a guard mode. A scenario's tape has this instead of a profile.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Play {
    scenario: &'static str,
    cause: Option<Cause>,
    /// What the brokers check before they destroy data.
    pub guard: Mode,
}

impl Play {
    /// The scenario of this name; `None` if there is none.
    #[must_use]
    pub fn of(scenario: &str, guard: Mode) -> Option<Self> {
        find(scenario).map(|found| Self { scenario: found.name, cause: None, guard })
    }

    /// Returns the same scenario with another guard mode.
    #[must_use]
    pub const fn guarded(self, guard: Mode) -> Self {
        Self { guard, ..self }
    }

    /// Returns the scenario.
    ///
    /// # Panics
    /// Never, because a `Play` can only name an existing scenario.
    #[must_use]
    pub fn scenario(self) -> &'static Scenario {
        find(self.scenario).expect("a play is made of a scenario that exists")
    }

    pub(crate) fn caused_by(self, cause: Option<Cause>) -> Result<Self, String> {
        if cause.is_some_and(|cause| self.scenario().caused_by(cause).is_none()) {
            let four = "orphan-sweep, stale-cursor, discarded-records and fresh-leader";
            return Err(format!("a cause applies only to {four}; remove it"));
        }
        Ok(Self { cause, ..self })
    }

    /// Returns the scenario with its cause.
    pub(crate) fn variant(self) -> Scenario {
        let base = self.scenario();
        self.cause.and_then(|cause| base.caused_by(cause)).unwrap_or_else(|| base.clone())
    }

    /// Returns the arguments that select the scenario.
    pub(crate) fn label(self) -> String {
        let cause = self.cause.map(|cause| format!(" --cause {}", cause.name()));
        format!("{}{}", self.scenario, cause.unwrap_or_default())
    }

    /// Parses the rest of a `scenario` line.
    pub(super) fn parse(words: &str) -> Result<Play, String> {
        let (name, guard) = words
            .split_once(' ')
            .ok_or_else(|| format!("expected a scenario and a guard mode, found {words:?}"))?;
        let (guard, cause) = guard.split_once(' ').map_or((guard, None), |it| (it.0, Some(it.1)));
        let guard = Mode::named(guard).ok_or_else(|| {
            format!("unknown guard mode {guard:?}; expected one of {}", Mode::NAMES.join(", "))
        })?;
        let play = Play::of(name, guard).ok_or_else(|| {
            format!(
                "unknown scenario {name:?}; see `scenario list`, or use the program that has it"
            )
        })?;
        play.caused_by(cause.map(parse_cause).transpose()?)
    }

    pub(super) fn render(self) -> String {
        let cause = self.cause.map(|cause| format!(" {}", cause.name()));
        format!("{} {}{}", self.scenario, self.guard.name(), cause.unwrap_or_default())
    }
}

pub(crate) fn parse_cause(name: &str) -> Result<Cause, String> {
    Cause::ALL.into_iter().find(|cause| cause.name() == name).ok_or_else(|| {
        format!("unknown cause; expected one of {}", Cause::ALL.map(Cause::name).join(", "))
    })
}

fn find(name: &str) -> Option<&'static Scenario> {
    scenario::named(name).or((name == scenario::PLAYGROUND.name).then_some(scenario::PLAYGROUND))
}
