//! Records the messages and the coverage points of a search.
//!
//! A move that exceeds a bound leads to no state, so its result is not checked. It delivers nothing
//! and reaches no coverage point, and the messages that it sends count as discarded.

use crate::traffic::{Kind, Traffic};
use std::collections::BTreeSet;

/// Something that happens during a move.
#[derive(Copy, Clone, Debug)]
pub(super) enum Covered {
    Sent(Kind),
    Delivered(Kind),
    Discarded(Kind),
    Mark(&'static str),
}

/// What the search has covered so far.
#[derive(Debug, Default)]
pub(super) struct Coverage {
    pub(super) messages: Traffic,
    pub(super) marks: BTreeSet<&'static str>,
    /// The current move, which a bound may still cut.
    pending: Vec<Covered>,
}

impl Coverage {
    pub(super) fn record(&mut self, covered: Covered) {
        self.pending.push(covered);
    }

    pub(super) fn record_marks(&mut self, marks: &[&'static str]) {
        self.pending.extend(marks.iter().copied().map(Covered::Mark));
    }

    /// Records that the current move has led to a term beyond the bound.
    pub(super) fn exceed_terms(&mut self) {
        for covered in &self.pending {
            if let Covered::Delivered(kind) = covered {
                self.messages.exceed_terms(*kind);
            }
        }
    }

    /// Ends a move that stays within the bounds.
    pub(super) fn keep_move(&mut self) {
        for covered in self.pending.drain(..) {
            match covered {
                Covered::Sent(kind) => self.messages.of(kind).sent += 1,
                Covered::Delivered(kind) => self.messages.of(kind).delivered += 1,
                Covered::Discarded(kind) => self.messages.of(kind).discarded += 1,
                Covered::Mark(mark) => {
                    self.marks.insert(mark);
                }
            }
        }
    }

    /// Ends a move that exceeds a bound.
    pub(super) fn cut_move(&mut self) {
        for covered in self.pending.drain(..) {
            if let Covered::Sent(kind) = covered {
                let counts = self.messages.of(kind);
                counts.sent += 1;
                counts.discarded += 1;
            }
        }
    }
}
