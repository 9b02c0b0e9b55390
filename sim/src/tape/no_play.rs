//! Scenarios belong to the metadata store, so without it no tape has one.

/// A scenario with a guard mode.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Play {}

impl Play {
    pub(super) fn parse(_words: &str) -> Result<Self, String> {
        Err("this tape belongs to a scenario; run it with `holdfast-sim replay`".to_owned())
    }

    pub(super) const fn render(self) -> String {
        match self {}
    }
}
