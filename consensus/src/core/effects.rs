//! The effects of the current step.
//!
//! An effect is as large as the label of a snapshot, and most of them use a few words of that. Moving one
//! copies all of it, so each is written once, in the place where the caller finds it.

use crate::io::Effect;
use std::iter::once_with;
use std::mem::ManuallyDrop;

/// Effects in the order in which they arose.
#[derive(Clone, Debug, Default)]
pub(crate) struct Effects(Vec<Effect>);

impl Effects {
    /// `Vec::push` builds its argument on the stack, to drop it should growing fail, and copies it from there.
    #[inline(always)]
    pub(crate) fn push(&mut self, effect: Effect) {
        let effect = ManuallyDrop::new(effect);
        self.0.extend(once_with(|| ManuallyDrop::into_inner(effect)));
    }

    pub(crate) fn extend(&mut self, effects: impl IntoIterator<Item = Effect>) {
        self.0.extend(effects);
    }

    /// Goes on in the caller's list, behind what that holds, until [`Effects::hand_out`].
    #[inline]
    pub(crate) fn continue_in(&mut self, out: &mut Vec<Effect>) {
        // What arose between two steps comes first.
        if !self.0.is_empty() {
            out.append(&mut self.0);
        }
        std::mem::swap(&mut self.0, out);
    }

    #[inline]
    pub(crate) const fn hand_out(&mut self, out: &mut Vec<Effect>) {
        std::mem::swap(&mut self.0, out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Index;

    #[test]
    fn effects_come_behind_what_the_caller_has_and_in_their_order() {
        let lost = |from| Effect::Lost { from: Index(from) };
        let (mut effects, mut out) = (Effects::default(), vec![lost(1)]);
        effects.push(lost(2));
        for step in [3, 4] {
            effects.continue_in(&mut out);
            effects.push(lost(step));
            effects.hand_out(&mut out);
        }
        assert_eq!(out, [1, 2, 3, 4].map(lost));
    }
}
