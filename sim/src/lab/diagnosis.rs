//! Finds out whether, and why, a machine is not deterministic.

use super::erased::AnyHarness;
use super::reference::{Instance, Observation};
use crate::check::Violation;
use holdfast_consensus::{Entry, Index};
use std::fmt::Debug;
use std::ops::Range;
use std::rc::Rc;

pub(super) const DETERMINISM: &str = "deterministic-apply";
/// Two equally likely outcomes occur in ascending order once in about 55,000 such series.
const REPLAYS: usize = 20;
/// The characters that a message shows before the first difference of two values, and after the last.
const CONTEXT: usize = 200;

const CLOCK: &str = "`apply` reads the clock, or a counter outside its state: its result changes with \
    real time. Put the time into the command, or use the `time` of the log entry";
const ORDER: &str = "`apply` depends on the iteration order of a `HashMap` or `HashSet`, or on another \
    source of randomness: its result varies between instances. Use a `BTreeMap`, or sort first";
const NAN: &str = "the state or the reply does not equal itself, so it probably holds a NaN. Reject such \
    a number in `apply`, or compare it by `to_bits` in `PartialEq`";

/// Applies a log to fresh instances, and returns the entry at which they differ, if any.
pub(super) fn nondeterminism(
    harness: &Rc<dyn AnyHarness>,
    log: &[Entry],
) -> Result<Option<(Index, Violation)>, Violation> {
    let instances = std::iter::repeat_with(|| Instance::new(harness)).take(REPLAYS);
    let mut instances = instances.collect::<Result<Vec<_>, _>>()?;
    for entry in log {
        let seen = instances.iter_mut().map(|instance| instance.apply(entry));
        let seen = seen.collect::<Result<Vec<_>, _>>()?;
        if let Some(other) = seen.iter().find(|other| !other.equals(&seen[0])) {
            let numbers: Vec<_> = seen.iter().map(numbers).collect();
            let grows = numbers.is_sorted() && numbers.first() != numbers.last();
            let cause = match seen[0].equals(&seen[0]) {
                false => NAN,
                true if grows => CLOCK,
                true => ORDER,
            };
            return Ok(Some((entry.id.index, differs(cause, entry, &seen[0], other))));
        }
    }
    Ok(None)
}

/// The violation for instances that agree now, but differ from one that applied the entry earlier.
pub(super) fn changed_with_time(entry: &Entry, then: &Observation, now: &Observation) -> Violation {
    differs(CLOCK, entry, then, now)
}

/// True if the cause is the clock. Fresh instances then differ wherever it happens to tick, so only a
/// comparison with the earlier run finds the first entry that reads it.
pub(super) fn blames_clock(violation: &Violation) -> bool {
    violation.evidence.starts_with(CLOCK)
}

fn differs(cause: &str, entry: &Entry, one: &Observation, other: &Observation) -> Violation {
    let values = contrast(("one", one), ("other", other));
    let what = format!("{cause}. Two instances differ after entry {}:{values}", entry.id);
    Violation::new(DETERMINISM, what)
}

/// The numbers in a value's text, largest first, so that the order of a map does not matter.
fn numbers(value: &impl Debug) -> Vec<u128> {
    let text = format!("{value:?}");
    // A `Duration` prints no trailing zeros, so fractions are padded to nanoseconds.
    let nanos = |word: &str| {
        let (whole, fraction) = word.split_once('.').unwrap_or((word, ""));
        whole.parse::<u128>().and_then(|whole| format!("{whole}{fraction:0<9}").parse())
    };
    let words = text.split(|c: char| !c.is_ascii_digit() && c != '.');
    let mut all: Vec<u128> = words.flat_map(nanos).collect();
    all.sort_unstable_by(|a, b| b.cmp(a));
    all
}

/// Shows two named values on lines of their own. Only a long start or end that they share is cut.
pub(super) fn contrast(one: (&str, &dyn Debug), other: (&str, &dyn Debug)) -> String {
    let (a, b) = (format!("{:?}", one.1), format!("{:?}", other.1));
    if a == b {
        return format!(
            "\n  both print as {a}\n  but their digests or hashes differ, or `==` is false"
        );
    }
    let is_same = |(a, b): &(char, char)| a == b;
    let start = a.chars().zip(b.chars()).take_while(is_same).count();
    let end = a.chars().rev().zip(b.chars().rev()).take_while(is_same).count();
    let show = |text: &str| {
        let until = (text.chars().count() - end).max(start) + CONTEXT;
        excerpt(text, start.saturating_sub(CONTEXT)..until)
    };
    let width = one.0.len().max(other.0.len());
    format!("\n  {:width$}  {}\n  {:width$}  {}", one.0, show(&a), other.0, show(&b))
}

/// Returns a range of characters, with dots in place of the others.
pub(super) fn excerpt(text: &str, range: Range<usize>) -> String {
    let mut rest = text.chars().skip(range.start);
    let shown: String = rest.by_ref().take(range.len()).collect();
    let dots = |is_cut| if is_cut { "..." } else { "" };
    format!("{}{shown}{}", dots(range.start > 0), dots(rest.next().is_some()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_durations_have_larger_numbers() {
        let at = |nanos| numbers(&std::time::Duration::new(1_700_000_000, nanos));
        assert!(at(230_268_997) < at(230_279_700));
    }

    #[test]
    fn long_values_are_shown_with_every_difference() {
        let (mut a, mut b) = (vec![0; 5_000], vec![0; 5_000]);
        (a[3_000], b[3_300]) = (1234, 5678);
        let shown = contrast(("a", &a), ("b", &b));
        assert!(shown.contains("1234") && shown.contains("5678") && shown.len() < 3_000, "{shown}");
    }
}
