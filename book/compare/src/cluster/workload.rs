//! The operations, keys and values of a load. They match those of `holdfast bench`.

use clap::ValueEnum;

pub(crate) const DEFAULT_KEYS: u32 = 10_000;
pub(crate) const VALUE_BYTES: usize = 256;

/// What a load does.
#[derive(Copy, Clone, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Op {
    /// Write random keys.
    Put,
    /// Read random keys from the member that is asked.
    Read,
    /// Read random keys with leadership confirmed.
    Linearizable,
}

impl Op {
    /// As the command lines of both load clients spell it.
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Read => "read",
            Self::Linearizable => "linearizable",
        }
    }
}

/// Contains every [`key`].
pub(super) const KEY_RANGE: std::ops::Range<&str> = "bench-".."bench.";

pub(super) fn key(number: u64) -> String {
    format!("bench-{number:05}")
}

/// Pseudo-random numbers (splitmix64).
pub(super) struct Random(pub(super) u64);

impl Random {
    pub(super) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    pub(super) fn text(&mut self, bytes: usize) -> String {
        let mut text = String::with_capacity(bytes + 16);
        while text.len() < bytes {
            let number = self.next();
            let digit = |n: u32| b"0123456789abcdef"[(number >> (4 * n)) as usize % 16];
            text.extend((0..16).rev().map(digit).map(char::from));
        }
        text.truncate(bytes);
        text
    }
}
