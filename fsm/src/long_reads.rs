//! The pages that a long read has kept, freed a part at each checkpoint.
//!
//! While a snapshot is written redb frees no page, and lists the old ones of each transaction on a page of its own. The
//! first checkpoint after that would read all those lists, and hold up applying for a second. But redb frees only as
//! far as the oldest reader: so checkpoints leave readers behind as *brakes*, which are let go one after the other.
//! They read nothing, and change only when a page is used again.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

/// Rows between two brakes at least.
const APART: usize = 64;
/// A read that never ends gets no more brakes than this.
const BRAKES_MAX: usize = 4096;
/// Rows whose pages are freed for each one that is written: more than one, or the brakes would never end.
const PACE: usize = 2;

/// Whoever reads for long holds this until the end.
#[derive(Debug)]
pub(crate) struct Lasting(#[expect(dead_code, reason = "it is only counted")] Arc<()>);

/// The long reads of one store, and the readers of type `R` that are left behind for them.
pub(crate) struct LongReads<R>(Mutex<State<R>>);

struct State<R> {
    reads: Vec<Weak<()>>,
    /// The oldest first.
    brakes: VecDeque<Brake<R>>,
    /// Rows that were written since the newest brake.
    rows: usize,
}

struct Brake<R> {
    _reader: R,
    /// Rows that were written between the brake before and this one.
    rows: usize,
    /// The long reads of its time. Letting go frees nothing while one of them lasts.
    behind: Vec<Weak<()>>,
}

fn lasts(read: &Weak<()>) -> bool {
    read.strong_count() > 0
}

impl<R> LongReads<R> {
    /// Counts one more long read.
    pub(crate) fn begin(&self) -> Lasting {
        let (read, mut state) = (Arc::new(()), self.state());
        state.reads.retain(lasts);
        state.reads.push(Arc::downgrade(&read));
        Lasting(read)
    }

    /// Right before a checkpoint of so many rows: lets old brakes go, and leaves a new one if any are needed. A reader
    /// that begins behind the checkpoint would also keep the pages that the next transactions take from each other.
    pub(crate) fn brake<E>(
        &self,
        rows: usize,
        read: impl FnOnce() -> Result<R, E>,
    ) -> Result<(), E> {
        let mut state = self.state();
        let mut due = PACE.saturating_mul(rows);
        while due > 0
            && let Some(brake) = state.brakes.pop_front_if(|brake| !brake.behind.iter().any(lasts))
        {
            due = due.saturating_sub(brake.rows);
        }
        state.reads.retain(lasts);
        let is_needed = !state.reads.is_empty() || !state.brakes.is_empty();
        state.rows = if is_needed { state.rows.saturating_add(rows) } else { 0 };
        if state.rows >= APART && state.brakes.len() < BRAKES_MAX {
            let (rows, behind) = (std::mem::take(&mut state.rows), state.reads.clone());
            state.brakes.push_back(Brake { _reader: read()?, rows, behind });
        }
        Ok(())
    }

    /// Lets every brake go; false if there was none.
    pub(crate) fn release(&self) -> bool {
        !std::mem::take(&mut self.state().brakes).is_empty()
    }

    fn state(&self) -> MutexGuard<'_, State<R>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<R> Default for LongReads<R> {
    fn default() -> Self {
        Self(Mutex::new(State { reads: Vec::new(), brakes: VecDeque::new(), rows: 0 }))
    }
}

impl<R> fmt::Debug for LongReads<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LongReads").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many brakes are left after each of so many checkpoints.
    fn left(reads: &LongReads<()>, checkpoints: usize, rows: usize) -> Vec<usize> {
        let checkpoint = |_| {
            reads.brake(rows, || Ok::<_, ()>(())).unwrap();
            reads.state().brakes.len()
        };
        (0..checkpoints).map(checkpoint).collect()
    }

    #[test]
    fn brakes_come_with_a_long_read_and_end_after_it() {
        let reads = LongReads::default();
        assert_eq!(left(&reads, 2, APART), [0, 0]);
        let read = reads.begin();
        assert_eq!(left(&reads, 4, APART), [1, 2, 3, 4]);
        assert_eq!(left(&reads, 2, APART / 2), [4, 5]);
        drop(read);
        assert_eq!(left(&reads, 5, APART), [4, 3, 2, 0, 0]);
    }

    #[test]
    fn reads_without_a_pause_between_them_pile_up_no_brakes() {
        let reads = LongReads::default();
        for _ in 0..20 {
            let _read = reads.begin();
            assert!(left(&reads, 10, APART).iter().all(|brakes| *brakes <= 10));
        }
    }

    #[test]
    fn a_heavier_load_lets_more_go_and_an_endless_read_has_a_limit() {
        let reads = LongReads::default();
        let read = reads.begin();
        assert_eq!(left(&reads, BRAKES_MAX + 1, APART).last(), Some(&BRAKES_MAX));
        drop(read);
        assert_eq!(left(&reads, 1, BRAKES_MAX * APART), [0]);
    }
}
