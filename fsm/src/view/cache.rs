//! What was read, kept for as long as it holds.

use super::{ReadError, View};
use crate::versions::{Counter, Family};
use std::collections::BTreeMap;

impl View {
    /// Rises with every change of a record of this family, before anybody is answered for it, and when the store is
    /// replaced. The numbers are this process's own: another replica has others.
    #[must_use]
    pub fn version(&self, family: Family) -> u64 {
        self.slot.versions.of_family(family)
    }

    /// The same for one name, whether there is such a record or not. Now and then it rises for another name of the
    /// family too.
    #[must_use]
    pub fn version_of(&self, family: Family, name: &[u8]) -> u64 {
        self.slot.versions.of_name(Counter::of(family, name))
    }
}

/// What a broker has made of the records of one family, by name. It holds every write that this replica has answered
/// and all that a barrier has waited for, and answers nothing of a store that is closed. One for each thread.
#[derive(Debug)]
pub struct Cache<T> {
    view: View,
    family: Family,
    capacity: usize,
    /// With the generation of the store and the version of the name from before it was read.
    kept: BTreeMap<Vec<u8>, ((u64, u64), T)>,
}

impl<T: Clone> Cache<T> {
    /// One that keeps at most `capacity` names, and forgets them all when there is one more.
    #[must_use]
    pub const fn new(view: View, family: Family, capacity: usize) -> Self {
        Self { view, family, capacity, kept: BTreeMap::new() }
    }

    /// What is kept under this name, or else what `read` makes: of the records of this family and name alone.
    ///
    /// # Errors
    /// What `read` says.
    pub fn get(
        &mut self,
        name: &[u8],
        read: impl FnOnce(&View) -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        let now = (self.view.generation(), self.view.version_of(self.family, name));
        if let Some((_, value)) = self.kept.get(name).filter(|(then, _)| *then == now) {
            return Ok(value.clone());
        }
        let value = read(&self.view)?;
        self.kept.insert(name.to_owned(), (now, value.clone()));
        if self.kept.len() > self.capacity {
            self.kept.clear();
        }
        Ok(value)
    }
}
