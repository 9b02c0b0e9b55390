//! One read transaction for all reads between two commits: beginning one costs more than a lookup in it.

use std::fmt;
use std::sync::{Arc, PoisonError, RwLock, RwLockWriteGuard};

/// Invariant: the reader that is kept was begun behind the last commit, and no commit is under way. So it shows
/// what a new one would, and keeps no page from being freed.
pub(crate) struct SharedReader<R>(RwLock<Kept<R>>);

struct Kept<R> {
    reader: Option<Arc<R>>,
    /// Rises when a commit begins and when it ends: odd while one is under way.
    turn: u64,
}

impl<R> SharedReader<R> {
    /// The reader that is kept, or else a new one. Never waits for a commit.
    pub(crate) fn get<E>(&self, begin: impl FnOnce() -> Result<R, E>) -> Result<Arc<R>, E> {
        let turn = match &*self.0.read().unwrap_or_else(PoisonError::into_inner) {
            Kept { reader: Some(reader), .. } => return Ok(Arc::clone(reader)),
            Kept { turn, .. } => *turn,
        };
        let reader = Arc::new(begin()?);
        let mut kept = self.kept();
        if kept.turn == turn && turn.is_multiple_of(2) {
            kept.reader.get_or_insert_with(|| Arc::clone(&reader));
        }
        Ok(reader)
    }

    /// Runs a commit; there is one at a time.
    pub(crate) fn outdated_by<T>(&self, commit: impl FnOnce() -> T) -> T {
        let outdated = {
            let mut kept = self.kept();
            kept.turn += 1;
            kept.reader.take()
        };
        drop(outdated);
        let done = commit();
        self.kept().turn += 1;
        done
    }

    fn kept(&self) -> RwLockWriteGuard<'_, Kept<R>> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<R> Default for SharedReader<R> {
    fn default() -> Self {
        Self(RwLock::new(Kept { reader: None, turn: 0 }))
    }
}

impl<R> fmt::Debug for SharedReader<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedReader").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What a read sees while the store is in this state.
    fn read(shared: &SharedReader<u8>, state: u8) -> u8 {
        *shared.get(|| Ok::<_, ()>(state)).unwrap()
    }

    #[test]
    fn a_reader_is_shared_until_the_next_commit() {
        let shared = SharedReader::default();
        assert_eq!(read(&shared, 1), 1);
        assert_eq!(shared.get(|| Err("none is begun")), Ok(Arc::new(1)));
        shared.outdated_by(|| ());
        assert_eq!(read(&shared, 2), 2);
    }

    #[test]
    fn a_reader_that_met_a_commit_is_not_kept() {
        let shared = SharedReader::default();
        shared.outdated_by(|| assert_eq!((read(&shared, 1), read(&shared, 2)), (1, 2)));
        let overtaken = shared.get(|| shared.outdated_by(|| Ok::<_, ()>(2)));
        assert_eq!(overtaken, Ok(Arc::new(2)));
        assert_eq!(read(&shared, 3), 3);
    }
}
