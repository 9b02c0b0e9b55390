//! The scenario that a tape belongs to.

use crate::broker::Mode;
use crate::scenario::{self, Scenario};

/// A scenario with a guard mode. A scenario's tape has this instead of a profile.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Play {
    scenario: &'static str,
    /// What the brokers check before they destroy data.
    pub guard: Mode,
}

impl Play {
    /// The scenario of this name; `None` if there is none.
    #[must_use]
    pub fn of(scenario: &str, guard: Mode) -> Option<Self> {
        find(scenario).map(|found| Self { scenario: found.name, guard })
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

    /// Parses the rest of a `scenario` line.
    pub(super) fn parse(words: &str) -> Result<Play, String> {
        let (name, guard) = words
            .split_once(' ')
            .ok_or_else(|| format!("expected a scenario and a guard mode, found {words:?}"))?;
        let guard = Mode::named(guard).ok_or_else(|| {
            format!("unknown guard mode {guard:?}; expected one of {}", Mode::NAMES.join(", "))
        })?;
        Play::of(name, guard).ok_or_else(|| {
            format!("unknown scenario {name:?}; run `holdfast-sim scenario list` to see the names")
        })
    }

    pub(super) fn render(self) -> String {
        format!("{} {}", self.scenario, self.guard.name())
    }
}

fn find(name: &str) -> Option<&'static Scenario> {
    scenario::named(name).or((name == scenario::PLAYGROUND.name).then_some(scenario::PLAYGROUND))
}
