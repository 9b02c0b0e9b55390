//! Tapes: the decisions of a run that differ from their default (calm) values.
//!
//! A tape is a text file (see [`text`]) that can be reviewed and committed as a regression test. It
//! addresses decisions by place and name instead of by order. Missing decisions take their defaults
//! and unused ones are ignored, so a tape survives unrelated code changes. With the same code, a
//! recorded tape replays its run exactly.

#[cfg_attr(not(feature = "metastore"), expect(dead_code, reason = "for the command line"))]
pub(crate) mod audit;
#[cfg_attr(not(feature = "metastore"), path = "no_play.rs")]
mod play;
pub mod text;

use crate::choices::{Actor, Stream, decision_key, mix, place_key};
use crate::profile::Profile;
pub use play::Play;
#[cfg(feature = "metastore")]
pub(crate) use play::parse_cause;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// The address of a decision.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The stream.
    pub stream: Stream,
    /// The node, link or client concerned.
    pub actor: Actor,
    /// An optional subdivision of the stream, such as a message kind.
    pub detail: Cow<'static, str>,
    /// Its number among the places of this stream, actor and detail, from zero.
    pub number: u32,
}

impl Place {
    pub(crate) const fn new(
        stream: Stream,
        actor: Actor,
        detail: &'static str,
        number: u32,
    ) -> Self {
        Self { stream, actor, detail: Cow::Borrowed(detail), number }
    }

    /// The hash that identifies the place in a run.
    pub(crate) fn key(&self) -> u64 {
        mix(place_key(self.stream, self.actor, &self.detail), u64::from(self.number))
    }
}

/// A value on a tape.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// A number; 1 for "yes".
    Number(u64),
    /// One of several named options.
    Word(Cow<'static, str>),
}

/// A decision that differs from its default.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// Where it was made.
    pub place: Place,
    /// The decision's name.
    pub name: Cow<'static, str>,
    /// How often this name was drawn at this place before.
    pub repeat: u32,
    /// The chosen value.
    pub value: Value,
    /// The default value. On a parsed tape it is unknown, and equals `value`.
    pub calm: Value,
}

impl Decision {
    fn key(&self) -> u64 {
        decision_key(self.place.key(), &self.name, self.repeat)
    }
}

/// The decisions of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tape {
    /// Comments, such as the violation and the seed that found it.
    pub header: Vec<String>,
    /// The profile that supplies the settings which the tape omits.
    pub profile: Profile,
    /// The scenario, or `None` for a campaign's tape.
    pub play: Option<Play>,
    /// The decisions, in the order of the run.
    pub decisions: Vec<Decision>,
}

impl Tape {
    /// Creates an empty tape, which gives a profile's default run.
    #[must_use]
    pub const fn calm(profile: Profile) -> Self {
        Self { header: Vec::new(), profile, play: None, decisions: Vec::new() }
    }

    /// The places with at least one decision, each once, in the order of the tape.
    #[must_use]
    pub fn places(&self) -> Vec<Place> {
        let mut seen = BTreeSet::new();
        let all = self.decisions.iter().map(|d| &d.place);
        all.filter(|place| seen.insert((*place).clone())).cloned().collect()
    }

    /// How many places of this stream there are.
    #[must_use]
    pub fn count(&self, stream: Stream) -> usize {
        self.places().iter().filter(|place| place.stream == stream).count()
    }

    /// Builds the index in which a run looks up its decisions.
    #[must_use]
    pub fn index(&self) -> Index {
        let mut index = Index::default();
        for decision in &self.decisions {
            let place = &decision.place;
            index.values.insert(decision.key(), decision.value.clone());
            let numbers = index.numbers.entry((place.stream, place.actor)).or_default();
            numbers.insert(u64::from(place.number));
        }
        index
    }
}

/// A tape by the keys of its decisions.
#[derive(Clone, Debug, Default)]
pub struct Index {
    values: BTreeMap<u64, Value>,
    numbers: BTreeMap<(Stream, Actor), BTreeSet<u64>>,
}

impl Index {
    pub(crate) fn get(&self, key: u64) -> Option<&Value> {
        self.values.get(&key)
    }

    pub(crate) fn next_number(&self, stream: Stream, actor: Actor, from: u64) -> Option<u64> {
        self.numbers.get(&(stream, actor))?.range(from..).next().copied()
    }
}
