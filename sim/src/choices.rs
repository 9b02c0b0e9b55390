//! Random decisions. Each decision has an address (a *place*), and its value depends only on the
//! seed and that address.
//!
//! A place consists of a named stream, an actor and a sequence number. Examples are the 57th append
//! from n1 to n2, slot 64 of the nemesis, and operation 3 of client 1. Within a place, each
//! decision has a name. Code that draws more or fewer values in one place therefore changes nothing
//! elsewhere, and a tape stays valid when unrelated code changes.
//!
//! Every decision has a default (*calm*) value: no fault, the shortest delay or the least work. A
//! tape ([`crate::tape`]) stores only the decisions that differ from it. A replay uses the default
//! for missing decisions, and clamps values that are out of bounds.

use crate::tape::audit::{self, Valid};
use crate::tape::{Decision, Index, Place, Value};
use holdfast_consensus::Micros;
use holdfast_consensus::rng::SplitMix64;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// Declares the streams with their names in one place.
macro_rules! streams {
    ($($(#[$doc:meta])* $variant:ident = $name:literal,)*) => {
        /// An independent stream of random decisions.
        #[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Stream { $($(#[$doc])* $variant,)* }

        impl Stream {
            /// Every stream.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// Returns the stream's name on a tape.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }
        }
    };
}

streams! {
    /// Decisions outside any other place.
    Run = "run",
    /// The settings of the run.
    Setup = "setup",
    /// Network decisions without a more specific place.
    Network = "network",
    /// Disk decisions without a more specific place.
    Disk = "disk",
    /// A machine's clock, which is drawn again after each power loss.
    Clock = "clock",
    /// Process decisions without a more specific place.
    Process = "process",
    /// Client decisions without a more specific place.
    Workload = "workload",
    /// A startup, numbered by process generation.
    Boot = "boot",
    /// An attempt to connect two nodes.
    Dial = "dial",
    /// The fate of one message on a link, counted for each kind of message.
    Message = "message",
    /// The latency of one job of a node, counted for each kind of job.
    Job = "job",
    /// The effects of a crash, numbered by the process generation that it ends.
    Crash = "crash",
    /// A slot of virtual time in which a fault may be injected.
    Nemesis = "nemesis",
    /// A client's operation with its first attempt. For the world, a slot for commands of every
    /// type.
    Op = "op",
    /// A client's retry.
    Try = "try",
    /// A client's reaction to a response.
    Reply = "reply",
    /// The end of faults, numbered by the progress check at which it happens.
    Heal = "heal",
    /// The majority that is healed first, and the faults of the other nodes.
    Majority = "majority",
    /// An action of a scenario's script, counted for each kind of action.
    Act = "act",
    /// A slot of virtual time for a membership request. Slot zero decides whether the run has any.
    Change = "change",
    /// A protocol event at a node that may trigger a fault, counted for each kind of event.
    Aim = "aim",
    /// The phase of lasting partial partitions, with its stages and its progress checks.
    Partition = "partition",
}

impl Stream {
    /// Looks up a stream by name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|stream| stream.name() == name)
    }
}

/// The subject of a decision. Nodes and clients are numbered from zero here, and from one on a
/// tape.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Actor {
    /// No particular node or client.
    World,
    /// A node.
    Node(usize),
    /// The link from one node to another.
    Link(usize, usize),
    /// A client.
    Client(usize),
}

impl Actor {
    fn code(self) -> u64 {
        match self {
            Self::World => 0,
            Self::Node(node) => 1 << 32 | node as u64,
            Self::Link(from, to) => 2 << 32 | (from as u64) << 16 | to as u64,
            Self::Client(client) => 3 << 32 | client as u64,
        }
    }
}

/// The name of a decision within its place. A [`Stream`] can serve as a default name.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Name(&'static str);

impl From<Stream> for Name {
    fn from(stream: Stream) -> Self {
        Self(stream.name())
    }
}

impl From<&'static str> for Name {
    fn from(name: &'static str) -> Self {
        Self(name)
    }
}

/// Mixes a number into a key.
pub(crate) const fn mix(key: u64, with: u64) -> u64 {
    let z = (key ^ with).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    (z ^ (z >> 29)).wrapping_mul(0x94d0_49bb_1331_11eb).rotate_left(17)
}

/// The hash of a word (FNV-1a), the same in every build.
pub(crate) const fn word(text: &str) -> u64 {
    let bytes = text.as_bytes();
    let (mut hash, mut at) = (0xcbf2_9ce4_8422_2325_u64, 0);
    while at < bytes.len() {
        hash = (hash ^ bytes[at] as u64).wrapping_mul(0x100_0000_01b3);
        at += 1;
    }
    hash
}

/// The key of a place before its number.
pub(crate) fn place_key(stream: Stream, actor: Actor, detail: &str) -> u64 {
    mix(mix(word(stream.name()), actor.code()), word(detail))
}

/// The key of a decision.
pub(crate) fn decision_key(place: u64, name: &str, repeat: u32) -> u64 {
    mix(mix(place, word(name)), u64::from(repeat))
}

/// Where values come from.
#[derive(Clone, Debug)]
enum Source {
    /// The keys for the settings of the run and for everything else.
    Seed {
        settings: u64,
        schedule: u64,
    },
    Tape(Index),
}

/// A place that has been entered.
#[derive(Clone, Debug)]
struct Scope {
    place: Place,
    key: u64,
    /// How often each name was drawn here.
    counts: Vec<(&'static str, u32)>,
}

/// Seed flag that forces membership changes. The other bits select the run as usual.
pub const CHANGES: u64 = 1 << 63;

/// Seed flag that enables lease reads. The other bits select the run as usual.
pub const LEASES: u64 = 1 << 62;

/// Seed flag that issues commands of every type. The other bits select the run as usual.
pub const COMMANDS: u64 = 1 << 61;

/// Seed flag that lets the seed choose among all features, limits and targeted faults. Such a seed
/// may also name another seed whose settings it uses; see [`with_settings_of`].
pub const EVERYTHING: u64 = 1 << 60;

/// Seeds with the flag [`EVERYTHING`] are numbered below this limit.
pub const EVERYTHING_SEEDS: u64 = (1 << 28) - 1;

/// Where such a seed stores the number of the seed with its settings, plus one.
const SETTINGS_SHIFT: u32 = 32;

/// Returns the number of an [`EVERYTHING`] seed, without its flags and settings.
#[must_use]
pub const fn number_of(seed: u64) -> u64 {
    seed & ((1 << SETTINGS_SHIFT) - 1)
}

/// Returns the number of the seed whose settings an [`EVERYTHING`] seed uses.
#[must_use]
pub const fn settings_of(seed: u64) -> u64 {
    match (seed >> SETTINGS_SHIFT) & EVERYTHING_SEEDS {
        0 => number_of(seed),
        stored => stored - 1,
    }
}

/// Returns an [`EVERYTHING`] seed that uses the settings of the seed with this number: its cluster,
/// workload, limits and mix of faults.
#[must_use]
pub const fn with_settings_of(seed: u64, number: u64) -> u64 {
    seed & !(EVERYTHING_SEEDS << SETTINGS_SHIFT)
        | ((number + 1) & EVERYTHING_SEEDS) << SETTINGS_SHIFT
}

/// True if the decisions at this place are settings of the run.
fn is_setting(place: &Place) -> bool {
    match place.stream {
        Stream::Setup => true,
        Stream::Change | Stream::Op | Stream::Aim => {
            place.actor == Actor::World && place.number == 0 && place.detail.is_empty()
        }
        _ => false,
    }
}

/// The source of every random decision of a run.
#[derive(Clone, Debug)]
pub struct Choices {
    plays_changes: bool,
    plays_leases: bool,
    plays_commands: bool,
    plays_everything: bool,
    source: Source,
    /// The stack of entered places, with its top at `depth`. Later elements are kept to reuse their
    /// allocations.
    scopes: Vec<Scope>,
    depth: usize,
    /// The next number of each kind of sequentially numbered place.
    numbers: BTreeMap<u64, u32>,
    tape: Option<Vec<Decision>>,
    draws: u64,
    disturbed: Option<Stream>,
}

impl Choices {
    fn from(source: Source) -> Self {
        let place = Place::new(Stream::Run, Actor::World, "", 0);
        let key = place.key();
        let base = Scope { place, key, counts: Vec::new() };
        let (numbers, tape) = (BTreeMap::new(), None);
        Self {
            plays_changes: false,
            plays_leases: false,
            plays_commands: false,
            plays_everything: false,
            source,
            scopes: vec![base],
            depth: 0,
            numbers,
            tape,
            draws: 0,
            disturbed: None,
        }
    }

    /// Creates choices from a seed.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        let key = |seed: u64| SplitMix64::new(seed ^ 0x486f_6c64_6661_7374).next_u64();
        let everything = seed & EVERYTHING != 0;
        let schedule = key(seed & !CHANGES & !LEASES & !COMMANDS);
        let settings = if everything { key(EVERYTHING | settings_of(seed)) } else { schedule };
        let plays = |flag: u64, per_mille| {
            seed & flag != 0 || everything && SplitMix64::new(mix(settings, flag)).chance(per_mille)
        };
        let mut choices = Self::from(Source::Seed { settings, schedule });
        choices.plays_changes = plays(CHANGES, 400);
        choices.plays_leases = plays(LEASES, 400);
        choices.plays_commands = plays(COMMANDS, 300);
        choices.plays_everything = everything;
        choices
    }

    /// Returns true if the seed chooses among all features, limits and targeted faults.
    #[must_use]
    pub const fn plays_everything(&self) -> bool {
        self.plays_everything
    }

    /// Returns true if membership changes are forced.
    #[must_use]
    pub const fn plays_changes(&self) -> bool {
        self.plays_changes
    }

    /// Returns true if lease reads are enabled.
    #[must_use]
    pub const fn plays_leases(&self) -> bool {
        self.plays_leases
    }

    /// Returns true if commands of every type are issued.
    #[must_use]
    pub const fn plays_commands(&self) -> bool {
        self.plays_commands
    }

    /// Creates choices from a tape. Missing decisions take their default values.
    #[must_use]
    pub fn replay(tape: Index) -> Self {
        Self::from(Source::Tape(tape))
    }

    /// Perturbs one stream as an unrelated code change would, to test the robustness of tapes. Each
    /// place draws two extra values, and sequentially numbered places shift by one.
    pub const fn disturb(&mut self, stream: Stream) {
        self.disturbed = Some(stream);
    }

    /// Starts recording every decision that differs from its default.
    pub fn record(&mut self) {
        self.tape = Some(Vec::new());
    }

    /// Returns the decisions made since [`Choices::record`], in order.
    #[must_use]
    pub fn take_tape(&mut self) -> Vec<Decision> {
        self.tape.take().unwrap_or_default()
    }

    /// True if the choices come from a tape.
    #[must_use]
    pub const fn is_tape(&self) -> bool {
        matches!(self.source, Source::Tape(_))
    }

    /// Returns the number of draws so far.
    #[must_use]
    pub const fn draws(&self) -> u64 {
        self.draws
    }

    /// Enters the next place of this kind. Draws belong to it until [`Choices::leave`].
    pub fn enter(&mut self, stream: Stream, actor: Actor, detail: &'static str) {
        let key = place_key(stream, actor, detail);
        let first = u32::from(self.disturbed == Some(stream));
        let next = self.numbers.entry(key).or_insert(first);
        let number = *next;
        *next += 1;
        self.push(stream, actor, detail, number, key);
    }

    /// Enters the place with this number. The caller must not enter it twice, unless it draws other
    /// names.
    pub fn enter_at(&mut self, stream: Stream, actor: Actor, number: u64) {
        let number = u32::try_from(number).unwrap_or(u32::MAX);
        self.push(stream, actor, "", number, place_key(stream, actor, ""));
    }

    fn push(&mut self, stream: Stream, actor: Actor, detail: &'static str, number: u32, key: u64) {
        let key = mix(key, u64::from(number));
        let place = Place::new(stream, actor, detail, number);
        self.depth += 1;
        match self.scopes.get_mut(self.depth) {
            Some(scope) => {
                (scope.place, scope.key) = (place, key);
                scope.counts.clear();
            }
            None => self.scopes.push(Scope { place, key, counts: Vec::new() }),
        }
        if self.disturbed == Some(stream) {
            self.bits("inserted");
            self.bits("inserted");
        }
    }

    /// Returns to the previous place.
    pub const fn leave(&mut self) {
        self.depth = self.depth.saturating_sub(1);
    }

    /// Returns the first number at or after `from` that has a decision for this stream and actor.
    /// This is `from` itself for a seed, and `None` after the end of a tape.
    #[must_use]
    pub fn next_number(&self, stream: Stream, actor: Actor, from: u64) -> Option<u64> {
        match &self.source {
            Source::Seed { .. } => Some(from),
            Source::Tape(tape) => tape.next_number(stream, actor, from),
        }
    }

    /// Returns true if a replayed tape has a decision for this stream at or after `from`.
    #[must_use]
    pub fn foresees(&self, stream: Stream, actor: Actor, from: u64) -> bool {
        self.is_tape() && self.next_number(stream, actor, from).is_some()
    }

    /// Makes one decision. `from` draws it from a seed, and `read` takes it from a tape. `write`
    /// returns the value and the default to record, or `None` if they are equal.
    fn draw<T: Copy>(
        &mut self,
        name: Name,
        valid: &Valid,
        from: impl FnOnce(&mut SplitMix64) -> T,
        read: impl FnOnce(Stored, u64) -> T,
        write: impl FnOnce(T, u64) -> Option<(Value, Value)>,
    ) -> T {
        self.draws += 1;
        let scope = &mut self.scopes[self.depth];
        let repeat = match scope.counts.iter_mut().find(|(known, _)| *known == name.0) {
            Some((_, count)) => {
                *count += 1;
                *count
            }
            None => {
                scope.counts.push((name.0, 0));
                0
            }
        };
        let key = decision_key(scope.key, name.0, repeat);
        let value = match &self.source {
            Source::Seed { settings, schedule } => {
                let seed = if is_setting(&scope.place) { settings } else { schedule };
                from(&mut SplitMix64::new(mix(*seed, key)))
            }
            Source::Tape(tape) => {
                let stored = tape.get(key);
                audit::record(scope.key, name.0, key, stored, valid);
                read(stored, key)
            }
        };
        if let Some(tape) = &mut self.tape
            && let Some((value, calm)) = write(value, key)
        {
            let (place, name) = (scope.place.clone(), Cow::Borrowed(name.0));
            tape.push(Decision { place, name, repeat, value, calm });
        }
        value
    }

    fn number(
        &mut self,
        name: Name,
        calm: u64,
        bounds: (u64, u64),
        from: impl FnOnce(&mut SplitMix64) -> u64,
    ) -> u64 {
        let read = |stored: Stored, _| match stored {
            Some(Value::Number(value)) => (*value).clamp(bounds.0, bounds.1),
            Some(Value::Word(_)) | None => calm,
        };
        let write =
            |value, _| (value != calm).then_some((Value::Number(value), Value::Number(calm)));
        self.draw(name, &Valid::Numbers(bounds.0, bounds.1), from, read, write)
    }

    /// Draws 64 bits, for ids and derived seeds. The default is derived from the place.
    pub fn bits(&mut self, name: impl Into<Name>) -> u64 {
        let read = |stored: Stored, key| match stored {
            Some(Value::Number(value)) => *value,
            Some(Value::Word(_)) | None => key,
        };
        let write =
            |value, key| (value != key).then_some((Value::Number(value), Value::Number(key)));
        self.draw(name.into(), &Valid::Numbers(0, u64::MAX), SplitMix64::next_u64, read, write)
    }

    /// Draws a value in `low..high`, or `low` if the range is empty. The default is `low`.
    pub fn between(&mut self, name: impl Into<Name>, low: u64, high: u64) -> u64 {
        let bounds = (low, high.saturating_sub(1).max(low));
        self.number(name.into(), low, bounds, |rng| rng.between(low, high))
    }

    /// Draws an index into a non-empty list of `len` items. The default is 0.
    pub fn pick(&mut self, name: impl Into<Name>, len: usize) -> usize {
        usize::try_from(self.between(name, 0, len as u64)).unwrap_or(0)
    }

    /// Returns true with a probability of `per_mille` in 1,000. A tape can override any
    /// probability. The default is false.
    pub fn chance(&mut self, name: impl Into<Name>, per_mille: u64) -> bool {
        self.number(name.into(), 0, (0, 1), |rng| {
            u64::from(per_mille > 0 && rng.between(0, 1000) < per_mille)
        }) > 0
    }

    /// Returns a value that the run observed, unless the tape overrides it. The default is false.
    pub fn observe(&mut self, name: impl Into<Name>, found: bool) -> bool {
        self.number(name.into(), 0, (0, 1), |_| u64::from(found)) > 0
    }

    /// Returns the amount that a scenario requests, unless the tape has a smaller one. The default
    /// is zero.
    pub fn asked(&mut self, name: impl Into<Name>, amount: u64) -> u64 {
        self.number(name.into(), 0, (0, amount), |_| amount)
    }

    /// Draws one of these values, weighted by how often it occurs. The default is the first. A tape
    /// may contain any value within the inclusive `bounds`.
    pub fn choose(&mut self, name: impl Into<Name>, bounds: (u64, u64), of: &[u64]) -> u64 {
        let calm = of.first().copied().unwrap_or(bounds.0);
        self.number(name.into(), calm, bounds, |rng| {
            let at = usize::try_from(rng.between(0, of.len() as u64)).unwrap_or(0);
            of.get(at).copied().unwrap_or(calm)
        })
    }

    /// Draws the index of one of these named, weighted options. The default is the first. A tape
    /// can name any option, regardless of its weight.
    pub fn among(&mut self, name: impl Into<Name>, options: &[(&'static str, u64)]) -> usize {
        let from = |rng: &mut SplitMix64| {
            let all = options.iter().map(|(_, weight)| weight).sum();
            let mut left = rng.between(0, all);
            let holds = |weight: u64| {
                let here = left < weight;
                left = left.saturating_sub(weight);
                here
            };
            options.iter().map(|(_, weight)| *weight).position(holds).unwrap_or(0)
        };
        let read = |stored: Stored, _| match stored {
            Some(Value::Word(named)) => {
                options.iter().position(|(label, _)| *label == named.as_ref()).unwrap_or(0)
            }
            Some(Value::Number(_)) | None => 0,
        };
        let label = |at: usize| Value::Word(Cow::Borrowed(options.get(at).map_or("", |o| o.0)));
        let write = |at, _| (at > 0).then(|| (label(at), label(0)));
        self.draw(name.into(), &Valid::Words(options), from, read, write)
    }

    /// Draws a delay with this mean. Short delays are common, and none exceeds eight times the
    /// mean. The default is the shortest.
    pub fn wait(&mut self, name: impl Into<Name>, mean: u64) -> u64 {
        let calm = shortest(mean);
        self.number(name.into(), calm, (0, mean.saturating_mul(8) + 8), |rng| wait(rng, mean))
    }

    /// Draws a virtual time after a delay with this mean. A tape stores the absolute time, so that
    /// earlier events can shrink. The default is the earliest time.
    pub fn when(&mut self, name: impl Into<Name>, now: Micros, mean: u64) -> Micros {
        let calm = now + shortest(mean);
        self.number(name.into(), calm, (now, Micros::MAX), |rng| now + wait(rng, mean))
    }
}

/// What a tape holds for a decision.
type Stored<'a> = Option<&'a Value>;

const fn shortest(mean: u64) -> u64 {
    (mean / 2).div_ceil(2)
}

/// Draws a delay of about `mean`: a geometrically distributed power of two, then a uniform value
/// around it.
fn wait(rng: &mut SplitMix64, mean: u64) -> u64 {
    let mut scale = mean / 2 + 1;
    while scale < mean * 4 && rng.chance(400) {
        scale *= 2;
    }
    rng.between(scale / 2, scale * 2)
}

#[cfg(test)]
mod tests;
