//! The most recent pages of changes. Watchers that are up to date all ask for the same ones.

use std::collections::VecDeque;
use std::sync::{Arc, PoisonError, RwLock};
use tokio::sync::Mutex;

const PAGES_KEPT: usize = 8;
/// A page holds whole revisions, so it can be far larger than this. Such a page is kept only while it is the newest.
const LARGE_BYTES: usize = 4 << 20;

pub(super) struct Pages<P> {
    /// Each page with its size.
    recent: RwLock<VecDeque<(Arc<P>, usize)>>,
    /// Held during a read, so that watchers at the same position share it.
    reading: Mutex<()>,
}

impl<P> Default for Pages<P> {
    fn default() -> Self {
        Self { recent: RwLock::default(), reading: Mutex::default() }
    }
}

impl<P> Pages<P> {
    /// Returns the newest page that is wanted, or else runs `read`, which also returns the size of its page.
    pub(super) async fn get<E>(
        &self,
        is_wanted: impl Fn(&P) -> bool,
        read: impl Future<Output = Result<(P, usize), E>>,
    ) -> Result<Arc<P>, E> {
        let cached = || {
            let recent = self.recent.read().unwrap_or_else(PoisonError::into_inner);
            recent.iter().map(|(page, _)| page).find(|page| is_wanted(page)).cloned()
        };
        if let Some(page) = cached() {
            return Ok(page);
        }
        let _reading = self.reading.lock().await;
        if let Some(page) = cached() {
            return Ok(page);
        }
        let (page, bytes) = read.await?;
        let page = Arc::new(page);
        let mut recent = self.recent.write().unwrap_or_else(PoisonError::into_inner);
        recent.retain(|(_, bytes)| *bytes < LARGE_BYTES);
        recent.push_front((Arc::clone(&page), bytes));
        recent.truncate(PAGES_KEPT);
        Ok(page)
    }
}
