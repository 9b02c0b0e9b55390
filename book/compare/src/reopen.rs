//! Opens a log of a gibibyte after a process that ended without closing it. Each pass is such a process too.
//!
//! Holdfast reads every byte and verifies every record. raft-engine leaves the checksums of payloads to later reads.

use crate::Options;
use crate::child::{Step, spawn};
use crate::error::CompareError;
use crate::peers::Kind;
use crate::report::{Pair, Report, median};

const ENTRIES: u64 = 1 << 20;
const BYTES: usize = 1024;
const PASSES: usize = 5;

pub(crate) fn run(options: &Options, report: &mut Report) -> Result<(), CompareError> {
    let scratch = options.scratch()?;
    let step =
        |step, kind: Kind| spawn(step, kind, &scratch.path().join(kind.name()), ENTRIES, BYTES);
    let mut logs = [(Kind::Holdfast, Vec::new()), (Kind::RaftEngine, Vec::new())];
    logs.iter().try_for_each(|(kind, _)| step(Step::Fill, *kind).map(drop))?;
    for _ in 0..PASSES {
        for (kind, times) in &mut logs {
            times.push(seconds(*kind, &step(Step::Open, *kind)?, ENTRIES)?);
        }
    }
    let [ours, theirs] = logs.map(|(_, times)| median(times));
    let what = "opening a cached log of 1 GiB after a crash, s";
    report.compare("log-read", "raft-engine", what, Pair { ours, theirs, more_is_better: false });
    Ok(())
}

/// The time in what an opening process said, provided that it found every entry.
fn seconds(kind: Kind, said: &str, entries: u64) -> Result<f64, CompareError> {
    let mut words = said.split_whitespace().map(str::parse::<u64>);
    let (Some(Ok(nanos)), Some(Ok(last))) = (words.next(), words.next()) else {
        return Err(CompareError::peer(kind.name(), "open", format!("it said {said:?}")));
    };
    if last != entries {
        let why = format!("the last entry was {last}, not {entries}");
        return Err(CompareError::peer(kind.name(), "open", why));
    }
    Ok(nanos as f64 / 1e9)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_opening_that_lost_entries_is_no_measurement() {
        assert_eq!(seconds(Kind::Redb, "1500000000 7\n", 7).unwrap(), 1.5);
        let lost = seconds(Kind::Redb, "1500000000 6\n", 7).unwrap_err().to_string();
        assert_eq!(lost, "redb: open: the last entry was 6, not 7");
        assert!(seconds(Kind::Redb, "", 7).is_err());
    }
}
