//! An image for a client that may be slow.
//!
//! While an image exists, the store cannot reuse the pages that writes replace. Once those add up, the rest of the image
//! is *spooled* to a temporary file, and the client continues from there. An export of an idle, fenced or full replica
//! therefore needs no disk space.

use crate::image::Image;
use crate::store::disk_fault;
use crate::view::View;
use bytes::Bytes;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::SnapshotSource;
use holdfast_log::disk::DiskFile;

/// The bytes that one step spools.
const STEP_BYTES: u64 = 1 << 20;
const CHUNK_BYTES: usize = 64 << 10;

/// The chunks of an image. Its owner must call [`Export::spool`] while [`Export::must_spool`] is true.
pub struct Export {
    view: View,
    /// `None` once all of it was read.
    image: Option<Image>,
    /// The store's churn when the export began.
    began_at: u64,
    file: Option<Box<dyn DiskFile>>,
    /// The part of the file that the client has not read.
    unread: std::ops::Range<u64>,
}

impl Export {
    /// `image` must be from this view.
    #[must_use]
    pub fn new(view: View, image: Image) -> Self {
        let began_at = image.store.pacer.churn();
        Self { view, image: Some(image), began_at, file: None, unread: 0..0 }
    }

    /// True if the log has grown to the end of the disk, because the file has the space of the next snapshot.
    fn is_in_the_way(&self) -> bool {
        self.file.is_some() && self.view.space_status().is_some_and(|it| it.is_exhausted)
    }

    /// It does not block.
    #[must_use]
    pub fn must_spool(&self) -> bool {
        self.is_in_the_way()
            || self.image.as_ref().is_some_and(|image| {
                let tolerated = (image.remaining() / 8).max(image.store.limits().unit as u64 / 16);
                let churn = image.store.pacer.churn() - self.began_at;
                self.file.is_some() || churn > tolerated.min(image.store.pacer.allowance() / 2)
            })
    }

    /// Spools a part of the image. Returns false if there is no space yet, and the store can bear the image for longer.
    ///
    /// # Errors
    /// The export has failed, and must be dropped.
    pub fn spool(&mut self) -> Result<bool, StoreFault> {
        if self.is_in_the_way() {
            return Err(StoreFault::Full {
                detail: "the log needs the space of a slow export".to_owned(),
            });
        }
        let Some(image) = &mut self.image else { return Ok(false) };
        let failed = |e| disk_fault("copy an export for a slow client", &e);
        let pacer = &image.store.pacer;
        // A backup of a full node matters most, so it may use up the reserve.
        let is_low = self.view.space_status().is_some_and(|it| it.is_low);
        let can_wait = pacer.churn() - self.began_at <= pacer.allowance()
            || is_low && !image.store.is_blocked();
        let file = match &mut self.file {
            Some(file) => file,
            none => match self.view.create_spool(image.remaining() + image.remaining() / 512) {
                Err(_) if can_wait => return Ok(false),
                created => {
                    image.pace_writes();
                    none.insert(created.map_err(failed)?)
                }
            },
        };
        let end = self.unread.end + STEP_BYTES;
        while self.unread.end < end {
            let Some(chunk) = image.next_chunk()? else {
                self.image = None;
                break;
            };
            file.write_at(self.unread.end, &chunk).map_err(failed)?;
            self.unread.end += chunk.len() as u64;
        }
        // The log shares the disk, and would otherwise wait for the writeback of the whole file.
        file.sync().map(|()| true).map_err(failed)
    }
}

impl SnapshotSource for Export {
    fn next_chunk(&mut self) -> Result<Option<Bytes>, StoreFault> {
        let Some(file) = self.file.as_ref().filter(|_| !self.unread.is_empty()) else {
            return self.image.as_mut().map_or(Ok(None), Image::next_chunk);
        };
        let unread = usize::try_from(self.unread.end - self.unread.start).unwrap_or(usize::MAX);
        let mut chunk = vec![0; unread.min(CHUNK_BYTES)];
        file.read_at(self.unread.start, &mut chunk)
            .map_err(|e| disk_fault("read an export", &e))?;
        self.unread.start += chunk.len() as u64;
        Ok(Some(chunk.into()))
    }
}
