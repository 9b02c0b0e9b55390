//! What determines a session, and its form on a tape.
//!
//! ```text
//! scenario playground on
//! act session 0: seed=1 until=4000000
//! act n2 isolate 0: at=1500000
//! act n1 put 1: at=2750000 name=color value=dark%20blue
//! ```

use super::clients::Level;
use crate::broker::Mode;
use crate::choices::{Actor, Stream};
use crate::profile::Profile;
use crate::scenario::PLAYGROUND;
use crate::tape::{Decision, Place, Play, Tape, Value, audit::Problem};
use holdfast_consensus::Micros;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The machines. The last [`SPARES`] wait to be added to the cluster.
pub(super) const NODES: [&str; 5] = ["n1", "n2", "n3", "n4", "n5"];
pub(super) const SPARES: usize = 2;
pub(super) const LONGEST: Micros = 300_000_000;
const MOST_MOVES: usize = 500;
/// In characters, as the fields of the page count them.
const LONGEST_TEXT: usize = 64;

/// Something that a person does to a node.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    Put,
    CreateTopic,
    Produce,
    DeleteTopic,
    Lead,
    PowerLoss,
    Kill,
    Start,
    Pause,
    Resume,
    /// Cuts the node's links to all others.
    Isolate,
    /// Cuts its link to the node in `name`, in both directions.
    Cut,
    /// Cuts its outgoing links.
    Mute,
    /// Restores all of its links.
    Heal,
    FillDisk,
    FreeDisk,
    Corrupt,
    BackUp,
    Restore,
    Wipe,
    Add,
    Remove,
    /// Ends the node's election timer.
    Timeout,
    Snapshot,
    /// Reads the key in `name` at the consistency level in `value`.
    Read,
    /// These two act on the message of the node whose number is in `name`.
    Drop,
    Delay,
}

impl Action {
    /// Describes an action that leaves no note of its own in the trace.
    pub(super) const fn narration(self) -> Option<&'static str> {
        match self {
            Self::Isolate => Some("is cut off from all other nodes"),
            Self::Mute => Some("can receive messages, but not send any"),
            Self::Heal => Some("has all of its links again"),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    pub at: Micros,
    pub action: Action,
    pub node: usize,
    /// A key, a topic or another node.
    #[serde(default)]
    pub name: String,
    #[serde(default)]
    pub value: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    pub seed: u32,
    /// The name of a [`Mode`].
    pub guard: String,
    pub moves: Vec<Move>,
    /// The end of the session.
    pub until: Micros,
}

/// Returns true if a tape is that of a session.
pub(crate) fn is_session(tape: &Tape) -> bool {
    tape.play.is_some_and(|play| play.scenario().name == PLAYGROUND.name)
}

impl Plan {
    pub(super) fn mode(&self) -> Mode {
        Mode::named(&self.guard).unwrap_or(Mode::On)
    }

    pub(super) fn validate(&self) -> Result<(), String> {
        let moves = || self.moves.iter();
        let why = if Mode::named(&self.guard).is_none() {
            format!("the guard must be one of {}", Mode::NAMES.join(", "))
        } else if self.until > LONGEST {
            format!(
                "a session ends after {} virtual seconds; rewind, or start over",
                LONGEST / 1_000_000
            )
        } else if self.moves.len() > MOST_MOVES {
            format!("a session has at most {MOST_MOVES} moves; rewind, or start over")
        } else if !moves().map(|it| it.at).chain([self.until]).is_sorted() {
            "the moves must be in the order of their times, and none after `until`".to_owned()
        } else if moves().any(|it| it.node >= NODES.len()) {
            format!("the nodes are {}", NODES.join(", "))
        } else if moves()
            .any(|it| it.name.chars().count().max(it.value.chars().count()) > LONGEST_TEXT)
        {
            format!("a name or value has at most {LONGEST_TEXT} characters here; shorten it")
        } else {
            return Ok(());
        };
        Err(why)
    }

    pub fn to_tape(&self) -> Tape {
        let decision = |place: &Place, name: &'static str, value: Value| Decision {
            place: place.clone(),
            name: name.into(),
            repeat: 0,
            calm: Value::Number(0),
            value,
        };
        let session = Place::new(Stream::Act, Actor::World, "session", 0);
        let mut decisions = vec![
            decision(&session, "seed", Value::Number(self.seed.into())),
            decision(&session, "until", Value::Number(self.until)),
        ];
        for (number, Move { at, action, node, name, value }) in (0..).zip(&self.moves) {
            let detail = serde_json::json!(action).as_str().unwrap_or_default().to_owned().into();
            let place = Place { stream: Stream::Act, actor: Actor::Node(*node), detail, number };
            decisions.push(decision(&place, "at", Value::Number(*at)));
            let texts =
                [("name", name), ("value", value)].into_iter().filter(|(_, text)| !text.is_empty());
            decisions.extend(texts.map(|(field, text)| decision(&place, field, word(text))));
        }
        Tape {
            play: Play::of(PLAYGROUND.name, self.mode()),
            decisions,
            ..Tape::calm(Profile::Default)
        }
    }

    /// Checks each place of a tape by itself, so that an error can name its line.
    pub(crate) fn problems(tape: &Tape) -> Vec<Problem> {
        let until = Self::read(tape, |it| it.name == "until").map_or(LONGEST, |plan| plan.until);
        let check = |decision: &Decision| {
            let Place { stream, actor, detail, .. } = &decision.place;
            let is_named = matches!(actor, Actor::Node(_)) || detail == "session";
            let same = |it: &&Decision| it.place == decision.place && it.name == decision.name;
            if *stream != Stream::Act || !is_named || tape.decisions.iter().filter(same).count() > 1
            {
                return Err(
                    "expected a unique `act session` or `act NODE ACTION NUMBER`".to_owned()
                );
            }
            let plan = Self::read(tape, |it| it.place == decision.place)?;
            match plan.moves.first().map(|it| (it.action, it.name.as_str(), &it.value)) {
                Some((Action::Cut, name, _)) if !NODES.contains(&name) => {
                    Err("`name` must be a node from n1 to n5".to_owned())
                }
                Some((Action::Read, _, level)) if Level::named(level).is_none() => {
                    Err("`value` must be local, bounded or linearizable".to_owned())
                }
                Some(_) => Self { until: until.min(LONGEST), ..plan }.validate(),
                None => plan.validate(),
            }
        };
        let problem = |(at, it)| Some(Problem { at, why: check(it).err()?, is_certain: true });
        tape.decisions.iter().enumerate().filter_map(problem).collect()
    }

    pub fn from_tape(tape: &Tape) -> Result<Self, String> {
        Self::read(tape, |_| true).and_then(|plan| plan.validate().map(|()| plan))
    }

    fn read(tape: &Tape, is_wanted: impl Fn(&&Decision) -> bool) -> Result<Self, String> {
        let guard = tape.play.map_or(Mode::On, |play| play.guard).name().to_owned();
        let mut plan = Self { seed: 0, guard, moves: Vec::new(), until: 0 };
        let mut moves = BTreeMap::new();
        for decision in tape.decisions.iter().filter(is_wanted) {
            let Decision { place, name, value, .. } = decision;
            let fields = "a session has the numbers seed and until, and a move at, name and value";
            let unknown = || format!("`{decision}` is invalid; {fields}");
            let Actor::Node(node) = place.actor else {
                match (name.as_ref(), value) {
                    ("seed", Value::Number(seed)) => {
                        plan.seed = u32::try_from(*seed).map_err(|_| unknown())?
                    }
                    ("until", Value::Number(until)) => plan.until = *until,
                    _ => return Err(unknown()),
                }
                continue;
            };
            let action = serde_json::from_value(place.detail.as_ref().into())
                .map_err(|e| e.to_string().replace("variant", "action"))?;
            let empty = Move { at: 0, action, node, name: String::new(), value: String::new() };
            let step = moves.entry((place.number, place)).or_insert(empty);
            match (name.as_ref(), value) {
                ("at", Value::Number(at)) => step.at = *at,
                ("name", _) => step.name = text(value),
                ("value", _) => step.value = text(value),
                _ => return Err(unknown()),
            }
        }
        plan.moves = moves.into_values().collect();
        plan.moves.sort_by_key(|step| step.at);
        Ok(plan)
    }
}

/// Text as a word of a tape, which has no spaces and does not start with a digit.
fn word(text: &str) -> Value {
    let mut word = utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
    if word.starts_with(|c: char| c.is_ascii_digit()) {
        word.insert_str(0, "%3");
    }
    Value::Word(word.into())
}

fn text(value: &Value) -> String {
    match value {
        Value::Number(number) => number.to_string(),
        Value::Word(word) => percent_decode_str(word).decode_utf8_lossy().into_owned(),
    }
}
