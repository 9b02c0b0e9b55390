//! Finds out whether, and why, a machine is not deterministic.

use super::erased::AnyHarness;
use super::reference::{Instance, Observation};
use crate::check::Violation;
use holdfast_consensus::Entry;
use std::fmt::Debug;
use std::rc::Rc;

pub(super) const DETERMINISM: &str = "deterministic-apply";
/// Two equally likely outcomes occur in ascending order once in about 55,000 such series.
const REPLAYS: usize = 20;
/// Characters of a value that a message shows.
const SHOWN: usize = 400;
/// Of those, the characters before the first difference.
const CONTEXT: usize = 120;

const CLOCK: &str = "`apply` reads the clock, or a counter outside its state: its result changes with \
    real time. Put the time into the command, or use the `time` of the log entry";
const ORDER: &str = "`apply` depends on the iteration order of a `HashMap` or `HashSet`, or on another \
    source of randomness: its result varies between instances. Use a `BTreeMap`, or sort first";

/// Applies a log to fresh instances, and returns the violation if they differ.
pub(super) fn nondeterminism(
    harness: &Rc<dyn AnyHarness>,
    log: &[Entry],
) -> Result<Option<Violation>, Violation> {
    let instances = std::iter::repeat_with(|| Instance::new(harness)).take(REPLAYS);
    let mut instances = instances.collect::<Result<Vec<_>, _>>()?;
    for entry in log {
        let seen = instances.iter_mut().map(|instance| instance.apply(entry));
        let seen = seen.collect::<Result<Vec<_>, _>>()?;
        if let Some(other) = seen.iter().find(|other| !other.equals(&seen[0])) {
            let numbers: Vec<_> = seen.iter().map(numbers).collect();
            let grows = numbers.is_sorted() && numbers.first() != numbers.last();
            return Ok(Some(differs(if grows { CLOCK } else { ORDER }, entry, &seen[0], other)));
        }
    }
    Ok(None)
}

/// The violation for instances that agree now, but differ from one that applied the entry earlier.
pub(super) fn changed_with_time(entry: &Entry, then: &Observation, now: &Observation) -> Violation {
    differs(CLOCK, entry, then, now)
}

fn differs(cause: &str, entry: &Entry, one: &Observation, other: &Observation) -> Violation {
    let values = contrast(("one", one), ("other", other));
    let what = format!("{cause}. Two instances differ after entry {}:{values}", entry.id);
    Violation::new(DETERMINISM, what)
}

/// The numbers in a value's text, largest first, so that the order of a map does not matter.
fn numbers(value: &impl Debug) -> Vec<u128> {
    let text = format!("{value:?}");
    let mut all: Vec<u128> =
        text.split(|c: char| !c.is_ascii_digit()).flat_map(str::parse).collect();
    all.sort_unstable_by(|a, b| b.cmp(a));
    all
}

/// Shows two named values on lines of their own. Long ones are cut around their first difference.
pub(super) fn contrast(one: (&str, &dyn Debug), other: (&str, &dyn Debug)) -> String {
    let (a, b) = (format!("{:?}", one.1), format!("{:?}", other.1));
    if a == b {
        return format!(
            "\n  both print as {}\n  but their digests differ, or `==` is false",
            excerpt(&a, 0)
        );
    }
    let same = a.chars().zip(b.chars()).take_while(|(a, b)| a == b).count();
    let skip = if same > SHOWN / 2 { same - CONTEXT } else { 0 };
    let width = one.0.len().max(other.0.len());
    format!(
        "\n  {:width$}  {}\n  {:width$}  {}",
        one.0,
        excerpt(&a, skip),
        other.0,
        excerpt(&b, skip)
    )
}

pub(super) fn excerpt(text: &str, skip: usize) -> String {
    let mut rest = text.chars().skip(skip);
    let shown: String = rest.by_ref().take(SHOWN).collect();
    let dots = |is_cut| if is_cut { "..." } else { "" };
    format!("{}{shown}{}", dots(skip > 0), dots(rest.next().is_some()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_values_are_shown_around_their_first_difference() {
        let (mut a, mut b) = (vec![0; 5_000], vec![0; 5_000]);
        (a[3_000], b[3_000]) = (1234, 5678);
        let shown = contrast(("a", &a), ("b", &b));
        assert!(shown.contains("1234") && shown.contains("5678") && shown.len() < 1_000, "{shown}");
    }
}
