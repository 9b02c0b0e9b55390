//! What the clients saw, register by register, and the judge's word on it.
//!
//! A register is a key that is used for the time of one fault and then left alone, so its history is short:
//! what is judged at a time fits into memory, however long a run lasts. Every value is written once.

use crate::failure::Failure;
use holdfast_sim::history::search::{self, Outcome};
use holdfast_sim::history::{Action, End, History, NOTHING, Operation, Value, oracle};
use serde_json::json;
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Registers in use at a time.
pub(crate) const REGISTERS: u32 = 8;
/// Situations that the judge may look at for each register, many times what these histories need.
const EFFORT: u64 = 5_000_000;

/// An operation that is under way.
#[derive(Copy, Clone, Debug)]
pub(crate) struct Begun {
    process: u32,
    pub(crate) register: u32,
    action: Action,
    begun: usize,
}

/// What became of an operation.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Became {
    /// It took effect, as this.
    Done(Action),
    /// It was said that it had no effect.
    Refused,
    /// Nobody knows whether it took effect, or will.
    Unknown,
}

/// What a register that is left alone may hold for ever.
#[derive(Clone, Debug, Default)]
pub(crate) struct Settled {
    /// The newest value that was seen, and the position where it was.
    held: Value,
    at: usize,
    /// Writes of unknown outcome, which may still take effect.
    late: Vec<Value>,
}

#[derive(Default)]
struct Inner {
    /// Orders all beginnings and ends.
    position: usize,
    /// The last value that was handed out.
    value: u32,
    /// The registers in use are those from `round` times [`REGISTERS`] on.
    round: u32,
    /// By round: how many operations are under way, and those that have ended.
    rounds: BTreeMap<u32, (usize, Vec<Operation>)>,
    settled: BTreeMap<u32, Settled>,
    /// How many operations were judged.
    judged: usize,
}

/// All that was seen.
#[derive(Default)]
pub(crate) struct Registers(Mutex<Inner>);

/// The key of a register.
pub(crate) fn key(register: u32) -> String {
    format!("r{register}")
}

/// A value as the nodes hold it: long enough that logs grow and are compacted.
pub(crate) fn text(value: Value) -> String {
    format!("{:.<100}", value.0)
}

/// The value that a node told. What nobody can have written is a value of its own, which the judge refuses.
pub(crate) fn value(text: &[u8]) -> Value {
    let number = std::str::from_utf8(text).ok().and_then(|t| t.trim_end_matches('.').parse().ok());
    Value(number.filter(|number| *number != NOTHING.0).unwrap_or(u32::MAX))
}

impl Registers {
    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A value that nobody has written.
    pub(crate) fn fresh(&self) -> Value {
        let mut inner = self.inner();
        inner.value += 1;
        Value(inner.value)
    }

    /// One of the registers in use.
    pub(crate) fn pick(&self, number: u64) -> u32 {
        let picked = u32::try_from(number % u64::from(REGISTERS)).unwrap_or(0);
        self.inner().round * REGISTERS + picked
    }

    /// Begins an operation.
    pub(crate) fn begin(&self, process: u32, register: u32, action: Action) -> Begun {
        let mut inner = self.inner();
        inner.position += 1;
        let begun = inner.position;
        inner.rounds.entry(register / REGISTERS).or_default().0 += 1;
        Begun { process, register, action, begun }
    }

    /// Ends an operation.
    pub(crate) fn end(&self, by: Begun, became: Became) {
        let mut inner = self.inner();
        inner.position += 1;
        let at = inner.position;
        let round = inner.rounds.entry(by.register / REGISTERS).or_default();
        round.0 = round.0.saturating_sub(1);
        let (action, end) = match became {
            Became::Done(action) => (action, End::Ok(at)),
            // A read that returned nothing says nothing.
            _ if by.action.produces().is_none() => return,
            Became::Refused => (by.action, End::Fail(at)),
            Became::Unknown => (by.action, End::Open),
        };
        let Begun { process, register: key, begun, .. } = by;
        round.1.push(Operation { process, key, action, begun, end });
    }

    /// Leaves the registers in use alone from now on, and takes others.
    pub(crate) fn turn(&self) {
        self.inner().round += 1;
    }

    /// The rounds that were left alone, in which nothing is under way any more.
    pub(crate) fn quiet(&self) -> Vec<u32> {
        let inner = self.inner();
        let quiet = |(round, (open, _)): &(&u32, &(usize, Vec<Operation>))| {
            **round < inner.round && *open == 0
        };
        inner.rounds.iter().filter(quiet).map(|(round, _)| *round).collect()
    }

    /// Judges a quiet round and forgets it, all but what its registers hold. False if the judge gave up.
    ///
    /// # Errors
    /// What cannot have happened; the whole history of the round is in `file` then.
    pub(crate) fn judge(&self, round: u32, file: &Path) -> Result<bool, Failure> {
        let operations = self.inner().rounds.remove(&round).unwrap_or_default().1;
        let verdict = judge(&operations);
        if let Err(why) = verdict {
            let kept = std::fs::write(file, lines(&operations)).map_err(|e| e.to_string());
            let place = kept.map_or_else(|e| e, |()| file.display().to_string());
            return Err(Failure::Found(format!("{why} (history: {place})")));
        }
        let mut inner = self.inner();
        inner.judged += operations.len();
        for operation in operations {
            let settled = inner.settled.entry(operation.key).or_default();
            match (operation.end, operation.action) {
                (End::Ok(at), action) if at > settled.at => {
                    let seen = action.produces().or(action.observes());
                    (settled.at, settled.held) = (at, seen.unwrap_or(NOTHING));
                }
                (End::Open, action) => settled.late.extend(action.produces()),
                _ => {}
            }
        }
        Ok(verdict == Ok(true))
    }

    /// What each judged register may hold now.
    pub(crate) fn settled(&self) -> BTreeMap<u32, Settled> {
        self.inner().settled.clone()
    }

    /// How many operations were judged.
    pub(crate) fn judged(&self) -> usize {
        self.inner().judged
    }
}

impl Settled {
    /// True if the register may hold this.
    pub(crate) fn allows(&self, value: Value) -> bool {
        value == self.held || self.late.contains(&value)
    }
}

impl fmt::Display for Settled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.held.0)
    }
}

/// The word of both judges: an error says what cannot have happened, `false` that there was too much to search.
fn judge(operations: &[Operation]) -> Result<bool, String> {
    let mut history = History::new();
    for operation in operations {
        let mut name = |value: Value| match value {
            NOTHING => NOTHING,
            Value(u32::MAX) => Value(history.values.of("a value that was never written")),
            Value(number) => Value(history.values.of(&number.to_string())),
        };
        let action = match operation.action {
            Action::Read(value) => Action::Read(name(value)),
            Action::Write(value) => Action::Write(name(value)),
            Action::Cas { expected, value } => {
                Action::Cas { expected: name(expected), value: name(value) }
            }
        };
        let process = history.processes.of(&operation.process.to_string());
        let key = history.keys.of(&key(operation.key));
        history.operations.push(Operation { process, key, action, ..*operation });
    }
    history.operations.sort_by_key(|operation| operation.begun);
    if let Some(lie) = oracle::lie(&history) {
        return Err(format!("not linearizable: {lie}"));
    }
    match search::check(&history, EFFORT, &mut |_| {}) {
        Outcome::Linearizable => Ok(true),
        Outcome::Undecided => Ok(false),
        Outcome::Fails(failure) => {
            let what = history.describe(&failure.operation);
            Err(format!(
                "not linearizable: {what} (from {}) has no moment",
                failure.operation.begun
            ))
        }
    }
}

/// The history as `holdfast-sim check-history` reads it.
fn lines(operations: &[Operation]) -> String {
    let mut events = BTreeMap::new();
    for Operation { process, key: register, action, begun, end } in operations {
        let told = |value: &Value| (*value != NOTHING).then_some(value.0);
        let (f, value) = match action {
            Action::Read(value) => ("read", json!(told(value))),
            Action::Write(value) => ("write", json!(told(value))),
            Action::Cas { expected, value } => ("cas", json!([told(expected), told(value)])),
        };
        let line = |kind: &str| json!({ "process": process, "type": kind, "f": f, "key": key(*register), "value": value });
        // Whose outcome is unknown may take effect from its beginning on, however long its client waited.
        let (at, kind) = match end {
            End::Ok(at) => (*at, "ok"),
            End::Fail(at) => (*at, "fail"),
            End::Open => (*begun, "info"),
        };
        events.insert((*begun, 0), line("invoke"));
        events.insert((at, 1), line(kind));
    }
    events.into_values().map(|event| format!("{event}\n")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_sim::history::lines::parse;
    use std::assert_matches;

    fn did(registers: &Registers, process: u32, action: Action, became: Became) {
        let begun = registers.begin(process, registers.pick(0), action);
        registers.end(begun, became);
    }

    fn wrote(registers: &Registers) -> Value {
        let value = registers.fresh();
        did(registers, 1, Action::Write(value), Became::Done(Action::Write(value)));
        value
    }

    fn read(registers: &Registers, value: Value) {
        did(registers, 2, Action::Read(NOTHING), Became::Done(Action::Read(value)));
    }

    fn verdict(registers: &Registers, file: &Path) -> Result<bool, Failure> {
        registers.turn();
        assert_eq!(registers.quiet(), [0]);
        registers.judge(0, file)
    }

    #[test]
    fn an_honest_history_passes_and_what_its_registers_hold_is_remembered() {
        let registers = Registers::default();
        let first = wrote(&registers);
        read(&registers, first);
        let (doubtful, refused) = (registers.fresh(), registers.fresh());
        did(&registers, 3, Action::Write(doubtful), Became::Unknown);
        did(&registers, 3, Action::Write(refused), Became::Refused);
        let missed = Action::Cas { expected: refused, value: Value(99) };
        did(&registers, 1, missed, Became::Done(Action::Read(first)));
        assert_eq!(verdict(&registers, Path::new("unused")), Ok(true));
        let settled = &registers.settled()[&0];
        assert!(settled.allows(first) && settled.allows(doubtful));
        assert!(!settled.allows(refused) && !settled.allows(NOTHING));
    }

    #[test]
    fn a_lost_write_a_stale_read_and_a_refused_write_that_is_seen_are_found() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("history.jsonl");
        for lie in ["lost", "stale", "undone", "phantom"] {
            let registers = Registers::default();
            let (old, refused) = (wrote(&registers), registers.fresh());
            did(&registers, 3, Action::Write(refused), Became::Refused);
            wrote(&registers);
            let seen = match lie {
                "lost" => NOTHING,
                "stale" => old,
                "undone" => refused,
                _ => value(b"garbage"),
            };
            read(&registers, seen);
            let found = verdict(&registers, &file).expect_err(lie).to_string();
            assert!(found.contains(&format!("not linearizable: {lie}")), "{found}");
            // The simulator's own command reads the file, and says the same.
            let kept = parse(&std::fs::read_to_string(&file).expect("kept")).expect("a history");
            let again = search::check(&kept, EFFORT, &mut |_| {});
            assert_matches!(again, Outcome::Fails(_), "{lie}: {again:?}");
        }
    }

    #[test]
    fn a_round_is_quiet_once_its_last_operation_has_ended() {
        let registers = Registers::default();
        let slow = registers.begin(1, registers.pick(3), Action::Read(NOTHING));
        registers.turn();
        assert!(registers.quiet().is_empty());
        assert_eq!(registers.pick(3), REGISTERS + 3);
        registers.end(slow, Became::Refused);
        assert_eq!(registers.quiet(), [0]);
    }

    #[test]
    fn a_value_survives_its_way_to_the_nodes_and_back() {
        assert_eq!(value(text(Value(10)).as_bytes()), Value(10));
        assert_eq!(text(Value(7)).len(), 100);
        assert_eq!((value(b""), value(b"0...")), (Value(u32::MAX), Value(u32::MAX)));
    }
}
