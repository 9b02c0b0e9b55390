//! Records which parts of a multi-part entry changed a key.
//!
//! The command alone does not show which branch ran, or whether a deleted key existed. With these
//! notes, a watch can reconstruct every change from the log long after it was applied.

/// Which parts of an entry changed a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Effects {
    /// True if the transaction ran its `then` branch.
    succeeded: bool,
    parts: Vec<bool>,
}

impl Effects {
    /// Starts the record of an entry. `succeeded` is false only for the `otherwise` branch of a transaction.
    #[must_use]
    pub const fn new(succeeded: bool) -> Self {
        Self { succeeded, parts: Vec::new() }
    }

    /// Records the next part.
    pub fn push(&mut self, changed: bool) {
        self.parts.push(changed);
    }

    /// How many parts changed something.
    #[must_use]
    pub fn count(&self) -> u32 {
        self.parts.iter().map(|changed| u32::from(*changed)).sum()
    }

    /// True if all of a transaction's comparisons succeeded, which determines the branch that ran.
    #[must_use]
    pub const fn held(&self) -> bool {
        self.succeeded
    }

    /// Whether the part at this position changed its key.
    #[must_use]
    pub fn changed(&self, position: usize) -> bool {
        self.parts.get(position) == Some(&true)
    }

    /// The stored form, which is never empty.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![u8::from(self.succeeded)];
        bytes.extend(self.parts.chunks(8).map(|parts| {
            let bits = parts.iter().enumerate().map(|(bit, changed)| u8::from(*changed) << bit);
            bits.sum::<u8>()
        }));
        bytes
    }

    /// Reverses [`Effects::encode`].
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Self {
        let (succeeded, parts) = bytes.split_first().unwrap_or((&0, &[]));
        let bits = |byte: &u8| {
            let byte = *byte;
            (0..8).map(move |bit| byte >> bit & 1 == 1)
        };
        Self { succeeded: *succeeded == 1, parts: parts.iter().flat_map(bits).collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn effects_round_trip() {
        for parts in [0, 1, 8, 9, 128] {
            let mut effects = Effects::new(parts % 2 == 0);
            (0..parts).for_each(|part| effects.push(part % 3 == 0));
            let read = Effects::decode(&effects.encode());
            assert_eq!(read.held(), effects.held());
            assert!((0..parts + 8).all(|part| read.changed(part) == effects.changed(part)));
        }
    }
}
