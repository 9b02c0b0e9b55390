//! What brokers check before they destroy data.

/// What a broker checks before it destroys data.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Nothing. Anything that the local store lacks is treated as deleted.
    Off,
    /// That it knows a leader and has applied everything that it knows to be committed. A missing
    /// row still counts as evidence of deletion.
    Local,
    /// It asks the leader about a name, and the leader responds after a read barrier. The query
    /// does not identify the incarnation.
    Leader,
    /// The deletion guard. It needs a tombstone, or a leader's confirmation for the exact
    /// incarnation followed by another check of the local store.
    On,
}

impl Mode {
    /// The names of the modes, in the order of the variants.
    pub const NAMES: [&'static str; 4] = ["off", "local", "leader", "on"];
    /// Every mode.
    pub const ALL: [Self; 4] = [Self::Off, Self::Local, Self::Leader, Self::On];

    /// Returns the mode's name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }

    /// Looks up a mode by name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mode| mode.name() == name)
    }
}
