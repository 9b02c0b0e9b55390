//! A watcher's position in the log.

use crate::Error;
use std::fmt;
use std::str::FromStr;

/// A position in the log of a cluster, written as `INDEX-HISTORY` or as a bare `INDEX`.
///
/// `recover` and `import` start a new history. A position that names an earlier history is rejected there. A bare
/// index from an earlier history counts as compacted.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
pub struct Position {
    /// The index of the last entry that was seen.
    pub index: u64,
    /// Identifies the history. `None` for a bare index.
    pub history: Option<u64>,
}

impl Position {
    /// False if both positions name a history and the histories differ.
    ///
    /// Invariant: a watch never continues from a position of another history.
    #[must_use]
    pub fn shares_history(self, other: Self) -> bool {
        self.history.zip(other.history).is_none_or(|(ours, theirs)| ours == theirs)
    }
}

impl From<u64> for Position {
    fn from(index: u64) -> Self {
        Self { index, history: None }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.history {
            Some(history) => write!(f, "{}-{history:016x}", self.index),
            None => write!(f, "{}", self.index),
        }
    }
}

impl FromStr for Position {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let parse = |text: &str| match text.split_once('-') {
            None => text.parse::<u64>().ok().map(Self::from),
            Some((index, history)) => {
                let is_hex = history.len() == 16 && history.bytes().all(|b| b.is_ascii_hexdigit());
                let history = u64::from_str_radix(history, 16).ok().filter(|_| is_hex)?;
                Some(Self { index: index.parse().ok()?, history: Some(history) })
            }
        };
        // The caller may have read the position from a file with a byte order mark.
        let text = holdfast_env::text::decode(text.as_bytes()).ok();
        text.and_then(|text| parse(text.trim().trim_matches('"'))).ok_or_else(|| {
            let why =
                "expected the `position` of an event, such as 42-9f86d081884c7d65, or an index";
            Error::Invalid(why.to_owned())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn position_round_trips_and_rejects_truncation() {
        let full = Position { index: 42, history: Some(255) };
        assert_eq!(full.to_string(), "42-00000000000000ff");
        for text in ["42-00000000000000ff", "\u{feff}\"42-00000000000000FF\"\r\n"] {
            assert_eq!(text.parse(), Ok(full));
        }
        assert_eq!("42".parse(), Ok(Position::from(42)));
        for bad in ["", "-1", "42-", "42-ff", "42-+0000000000000ff", "x-00000000000000ff"] {
            assert!(bad.parse::<Position>().is_err(), "{bad}");
        }
        assert!(full.shares_history(Position::from(7)) && full.shares_history(full));
        assert!(!full.shares_history(Position { index: 42, history: Some(1) }));
    }
}
