//! A tape as text.
//!
//! ```text
//! holdfast-tape 1
//! # durability: n2 has lost 1.7, which was acknowledged
//! # seed 1234 of profile default
//! profile default
//! setup: nodes=5
//! nemesis 64: kind=power-loss node=1 after=1200
//! message n1>n2 append 57: lost
//! crash n2 0: sector=1 sector.3=1
//! op c1 0: kind=put at=1230000
//! ```
//!
//! The tape of a scenario has `scenario NAME GUARD [CAUSE]` instead of a profile, and lists the actions
//! of its script: `act n1 produce 0: records=3`, `act n1>n2 cut 0: do`.
//!
//! The first line names format and version; `#` begins a comment. A line is a place and its
//! decisions: stream, actor (`n` nodes, `c` clients, `n1>n2` a link, numbered from one), a
//! detail, a number (omitted if it is zero and there is no actor or detail), a colon, then
//! `name=value`, or the name alone for a plain yes. `.3` after a name is its fourth draw there. A
//! line that is indented and has no place continues the one before. Times are microseconds.

use super::{Decision, Place, Play, Tape, Value};
use crate::choices::{Actor, Stream};
use crate::profile::{PROFILES, Profile};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The first line of every tape.
pub const MAGIC: &str = "holdfast-tape 1";
/// Columns that a line fills before it is continued on the next.
const COLUMNS: usize = 100;

/// The reason why a text is not a valid tape.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {why}")]
pub struct BadTape {
    /// Its line, from one.
    pub line: usize,
    /// The problem and the expected form.
    pub why: String,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.stream.name())?;
        match self.actor {
            Actor::World => {}
            Actor::Node(node) => write!(f, " n{}", node + 1)?,
            Actor::Link(from, to) => write!(f, " n{}>n{}", from + 1, to + 1)?,
            Actor::Client(client) => write!(f, " c{}", client + 1)?,
        }
        if !self.detail.is_empty() {
            write!(f, " {}", self.detail)?;
        }
        let bare = self.actor == Actor::World && self.detail.is_empty();
        if bare && self.number == 0 { Ok(()) } else { write!(f, " {}", self.number) }
    }
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)?;
        if self.repeat > 0 {
            write!(f, ".{}", self.repeat)?;
        }
        match &self.value {
            Value::Number(1) => Ok(()),
            Value::Number(number) => write!(f, "={number}"),
            Value::Word(word) => write!(f, "={word}"),
        }
    }
}

impl Tape {
    /// Describes the decisions that are missing from `made`, the tape of a replay. A mistyped line
    /// shows up here.
    #[must_use]
    pub fn describe_unused(&self, made: &Self) -> Option<String> {
        let key = |d: &Decision| (d.place.clone(), d.name.clone(), d.repeat);
        let made: BTreeSet<_> = made.decisions.iter().map(key).collect();
        let unused: Vec<_> = self.decisions.iter().filter(|d| !made.contains(&key(d))).collect();
        let first = unused.first()?;
        Some(format!(
            "{} of the {} decisions on the tape had no effect, because the run never reached \
             them or they equal the default; the first is `{}: {first}`",
            unused.len(),
            self.decisions.len(),
            first.place,
        ))
    }

    /// Renders the tape as text.
    #[must_use]
    pub fn render(&self) -> String {
        let mut text = format!("{MAGIC}\n");
        for line in &self.header {
            text.push_str(&format!("# {line}\n"));
        }
        match self.play {
            None => text.push_str(&format!("profile {}\n", self.profile.name())),
            Some(play) => text.push_str(&format!("scenario {}\n", play.render())),
        }
        let mut at: BTreeMap<&Place, Vec<&Decision>> = BTreeMap::new();
        for decision in &self.decisions {
            at.entry(&decision.place).or_default().push(decision);
        }
        let (setup, rest): (Vec<_>, Vec<_>) =
            self.places().into_iter().partition(|place| place.stream == Stream::Setup);
        for place in setup.into_iter().chain(rest) {
            let mut line = format!("{place}:");
            for decision in at.get(&place).into_iter().flatten() {
                let word = format!(" {decision}");
                if line.len() + word.len() > COLUMNS {
                    text.push_str(&line);
                    text.push('\n');
                    line = " ".to_owned();
                }
                line.push_str(&word);
            }
            text.push_str(&line);
            text.push('\n');
        }
        text
    }

    /// Parses a tape.
    ///
    /// # Errors
    /// [`BadTape`] for the first invalid line.
    pub fn parse(text: &str) -> Result<Self, BadTape> {
        Self::parse_lines(text).map(|(tape, _)| tape)
    }

    /// Also returns the line of each decision.
    pub(crate) fn parse_lines(text: &str) -> Result<(Self, Vec<usize>), BadTape> {
        let mut lines = text.lines().enumerate();
        let first = lines.next().map(|(_, line)| normalize(line)).unwrap_or_default();
        if first != MAGIC {
            let why = format!(
                "expected {MAGIC:?}, found {first:?}: this is not a tape, or it has another \
                 format version"
            );
            return Err(BadTape { line: 1, why });
        }
        let mut tape = Self::calm(Profile::Default);
        let (mut place, mut numbers) = (None, Vec::new());
        for (at, line) in lines {
            parse_line(line, &mut tape, &mut place).map_err(|why| BadTape { line: at + 1, why })?;
            numbers.resize(tape.decisions.len(), at + 1);
        }
        Ok((tape, numbers))
    }
}

/// Removes a comment, and separates the words by single spaces.
fn normalize(line: &str) -> String {
    line.split_whitespace().take_while(|word| !word.starts_with('#')).collect::<Vec<_>>().join(" ")
}

fn parse_line(raw: &str, tape: &mut Tape, place: &mut Option<Place>) -> Result<(), String> {
    let line = normalize(raw);
    if line.is_empty() {
        tape.header.extend(raw.split_once('#').map(|(_, comment)| comment.trim().to_owned()));
        return Ok(());
    }
    if let Some(name) = line.strip_prefix("profile ") {
        tape.profile = Profile::named(name).ok_or_else(|| {
            format!("unknown profile {name:?}; expected one of {}", PROFILES.join(", "))
        })?;
        return Ok(());
    }
    if let Some(words) = line.strip_prefix("scenario ") {
        tape.play = Some(Play::parse(words)?);
        return Ok(());
    }
    let words = match line.split_once(':').filter(|(head, _)| !head.contains('=')) {
        Some((head, words)) => {
            *place = Some(parse_place(head)?);
            words
        }
        None if raw.starts_with(char::is_whitespace) => &line,
        None => return Err(format!("{line:?} needs a colon after its address")),
    };
    let place = place.as_ref().ok_or("a continuation line must follow a decision")?;
    for word in words.split_whitespace() {
        tape.decisions.push(parse_decision(place, word)?);
    }
    Ok(())
}

fn parse_place(head: &str) -> Result<Place, String> {
    let mut tokens = head.split_whitespace().peekable();
    let name = tokens.next().unwrap_or_default();
    let stream = Stream::named(name).ok_or_else(|| {
        let all: Vec<_> = Stream::ALL.iter().map(|s| s.name()).collect();
        format!("unknown stream {name:?}; expected one of {}", all.join(", "))
    })?;
    let actor = tokens.peek().and_then(|token| parse_actor(token));
    if actor.is_some() {
        tokens.next();
    }
    let mut place = Place::new(stream, actor.unwrap_or(Actor::World), "", 0);
    for token in tokens {
        match token.parse() {
            Ok(number) => place.number = number,
            Err(_) if place.detail.is_empty() => place.detail = Cow::Owned(token.to_owned()),
            Err(_) => return Err(format!("{token:?} is neither a detail nor a number")),
        }
    }
    Ok(place)
}

fn parse_actor(token: &str) -> Option<Actor> {
    let member = |text: &str, sort: char| {
        text.strip_prefix(sort)?.parse::<usize>().ok()?.checked_sub(1).filter(|n| *n < 1 << 16)
    };
    if let Some((from, to)) = token.split_once('>') {
        return Some(Actor::Link(member(from, 'n')?, member(to, 'n')?));
    }
    let node = member(token, 'n').map(Actor::Node);
    node.or_else(|| member(token, 'c').map(Actor::Client))
}

fn parse_decision(place: &Place, word: &str) -> Result<Decision, String> {
    let (name, value) = match word.split_once('=') {
        Some((name, value)) => (name, value),
        None => (word, "1"),
    };
    let (name, repeat) = match name.split_once('.') {
        Some((name, repeat)) => {
            let repeat = repeat.parse().map_err(|e| format!("{word:?}: {repeat:?}: {e}"))?;
            (name, repeat)
        }
        None => (name, 0),
    };
    if name.is_empty() || value.is_empty() {
        return Err(format!("expected NAME=VALUE, found {word:?}"));
    }
    let value = match value.as_bytes()[0].is_ascii_digit() {
        true => Value::Number(value.parse().map_err(|e| format!("{word:?}: {e}"))?),
        false => Value::Word(Cow::Owned(value.to_owned())),
    };
    let name = Cow::Owned(name.to_owned());
    Ok(Decision { place: place.clone(), name, repeat, calm: value.clone(), value })
}
