//! Cursors of child topics, stored in the copies of their parent.
//!
//! Only its own attachment can advance a cursor, and replacing or dropping it needs a permit. A
//! stale replica could otherwise overwrite the current attachment's cursor, restart at the tail and
//! permanently skip records.

use super::files::{self, Checksummed};
use super::layout::{child_of_cursor, cursor_file};
use super::trash::Reason;
use super::{PartitionStorage, Place, PlaneError, consume, disk};
use crate::guard::{Claim, Keep, Permit};
use crate::metadata::Metadata;
use crate::stamp::{CopyStamp, ResourceKind, Stamp};
use holdfast_disk::Disk;
use serde::{Deserialize, Serialize};

/// A child topic's read position in one partition of its parent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// The attachment; its incarnation is the cursor's epoch.
    pub attachment: Stamp,
    /// The parent: offsets of another incarnation mean nothing in this one.
    pub parent: Stamp,
    /// Next record to hand to the child.
    pub next: u64,
}

impl Checksummed for Cursor {
    const MAGIC: [u8; 8] = *b"HFCURSOR";
    const WHAT: &'static str = "cursor";
}

/// A cursor as it was read, to be compared before it is replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeenCursor {
    /// The cursor.
    pub cursor: Cursor,
    bytes: Vec<u8>,
}

impl<D: Disk> PartitionStorage<D> {
    /// Reads a child's cursor in a copy of its parent. Returns `None` only if there is no file.
    ///
    /// # Errors
    /// [`Keep`] if the file is unreadable or invalid. Neither means that there is no cursor.
    pub fn cursor(&self, copy: &CopyStamp, child: &Stamp) -> Result<Option<SeenCursor>, Keep> {
        let path = cursor_file(&Place::of(copy).dir(), child);
        let Some(bytes) = files::read(&self.disk, &path).map_err(disk)? else { return Ok(None) };
        let cursor = Cursor::decode(&bytes).map_err(Keep::BadStamp)?;
        Ok(Some(SeenCursor { cursor, bytes }))
    }

    /// Every cursor in a copy, with its child.
    ///
    /// # Errors
    /// As [`PartitionStorage::cursor`].
    pub fn cursors(&self, copy: &CopyStamp) -> Result<Vec<(Stamp, Cursor)>, Keep> {
        let mut all = Vec::new();
        for child in self.children(copy)? {
            if let Some(SeenCursor { cursor, .. }) = self.cursor(copy, &child)? {
                // An attachment has the same name as its child.
                all.push((Stamp { name: cursor.attachment.name.clone(), ..child }, cursor));
            }
        }
        Ok(all)
    }

    /// The children that have a cursor in a copy, without their names.
    fn children(&self, copy: &CopyStamp) -> Result<Vec<Stamp>, Keep> {
        let names = self.disk.list(&Place::of(copy).dir()).map_err(disk)?;
        let (cluster, kind) = (copy.cluster(), ResourceKind::Topic);
        let child = |[incarnation, epoch, group]: [u64; 3]| Stamp {
            cluster,
            epoch,
            group,
            kind,
            name: String::new(),
            incarnation,
        };
        Ok(names.iter().filter_map(|name| child_of_cursor(name)).map(child).collect())
    }

    /// Gives the cursors of an adopted copy to its cluster.
    pub(super) fn restamp_cursors(&self, copy: &CopyStamp) -> Result<(), Keep> {
        for child in self.children(copy)? {
            match self.cursor(copy, &child) {
                Ok(Some(SeenCursor { mut cursor, .. })) => {
                    (cursor.attachment.cluster, cursor.parent.cluster) =
                        (copy.cluster(), copy.cluster());
                    self.put_cursor(copy, &child, &cursor)?;
                }
                // A corrupt cursor is reported when it is used, and must not strand the records.
                Ok(None) | Err(Keep::BadStamp(_)) => {}
                Err(why) => return Err(why),
            }
        }
        Ok(())
    }

    /// Stores the owner's cursor in the target of a move, unless the target has a later one.
    #[doc(hidden)]
    pub fn receive_cursor(&self, copy: &CopyStamp, child: &Stamp, to: &Cursor) -> Result<(), Keep> {
        self.locked(&copy.topic.name, || {
            of_this_parent(copy, to)?;
            let is_later = |it: &Cursor| (&it.attachment, it.next) >= (&to.attachment, to.next);
            match self.cursor(copy, child)? {
                Some(seen) if is_later(&seen.cursor) => Ok(()),
                _ => self.put_cursor(copy, child, to),
            }
        })
    }

    /// Drops every cursor whose attachment `permit` proves deleted. This covers links that ended
    /// while the broker was down. The remaining cursors are checked again next time.
    ///
    /// # Errors
    /// [`PlaneError::Disk`] if the copies cannot be listed.
    pub fn drop_ended_cursors(
        &self,
        view: &dyn Metadata,
        permit: impl Fn(Claim) -> Result<Permit, Keep>,
    ) -> Result<usize, PlaneError> {
        self.drop_ended_cursors_with(view, permit, |_, _| {})
    }

    /// Like [`Self::drop_ended_cursors`], but reports each kept cursor to `on_kept`.
    pub(crate) fn drop_ended_cursors_with(
        &self,
        view: &dyn Metadata,
        permit: impl Fn(Claim) -> Result<Permit, Keep>,
        mut on_kept: impl FnMut(&str, &Keep),
    ) -> Result<usize, PlaneError> {
        let mut dropped = 0;
        for copy in self.list()?.into_iter().filter_map(|found| found.stamp.ok()) {
            let mut on_kept =
                |why: &Keep| on_kept(&format!("a cursor in {}", Place::of(&copy)), why);
            for (child, cursor) in self.cursors(&copy).inspect_err(&mut on_kept).unwrap_or_default()
            {
                let gone = permit(Claim::Gone(cursor.attachment));
                let done = gone.and_then(|gone| self.drop_cursor(gone, view, &copy, &child));
                dropped += usize::from(done.inspect_err(&mut on_kept).is_ok());
            }
        }
        Ok(dropped)
    }

    /// Advances a cursor. Only the attachment named in the file may do so, and only forwards.
    ///
    /// # Errors
    /// [`Keep`]: the file is as it was.
    pub fn advance_cursor(&self, copy: &CopyStamp, child: &Stamp, to: &Cursor) -> Result<(), Keep> {
        self.locked(&copy.topic.name, || {
            of_this_parent(copy, to)?;
            let seen = self.cursor(copy, child)?.ok_or(Keep::Changed)?.cursor;
            if seen.attachment != to.attachment || seen.parent != to.parent || seen.next > to.next {
                return Err(Keep::Changed);
            }
            self.put_cursor(copy, child, to)
        })
    }

    /// Creates a cursor, or replaces that of an older attachment and moves the old content to the
    /// trash.
    ///
    /// # Errors
    /// [`Keep`]: the file is as it was.
    pub fn replace_cursor(
        &self,
        permit: Permit,
        view: &dyn Metadata,
        copy: &CopyStamp,
        child: &Stamp,
        seen: Option<&SeenCursor>,
        to: &Cursor,
    ) -> Result<(), Keep> {
        let Claim::Current { attachment, file } = permit.claim() else {
            return Err(Keep::WrongPermit);
        };
        let permitted = *attachment == to.attachment
            && file.as_ref() == seen.map(|seen| &seen.cursor.attachment);
        if !permitted {
            return Err(Keep::WrongPermit);
        }
        self.locked(&copy.topic.name, || {
            of_this_parent(copy, to)?;
            self.same_stamp(&Place::of(copy).dir(), copy)?;
            self.unchanged(copy, child, seen)?;
            permit.still_stands(view)?;
            if let Some(seen) = seen {
                self.note(&Reason::of(&permit, 1, seen.bytes.clone()))?;
            }
            self.put_cursor(copy, child, to)
        })?;
        consume(permit);
        Ok(())
    }

    /// Drops the cursor of a deleted attachment, if the file names that attachment.
    ///
    /// # Errors
    /// [`Keep`]: the file is as it was.
    pub fn drop_cursor(
        &self,
        permit: Permit,
        view: &dyn Metadata,
        copy: &CopyStamp,
        child: &Stamp,
    ) -> Result<(), Keep> {
        let Claim::Gone(attachment) = permit.claim().clone() else {
            return Err(Keep::WrongPermit);
        };
        self.locked(&copy.topic.name, || {
            self.same_stamp(&Place::of(copy).dir(), copy)?;
            let seen = self.cursor(copy, child)?.ok_or(Keep::Changed)?;
            if seen.cursor.attachment != attachment {
                return Err(Keep::WrongPermit);
            }
            permit.still_stands(view)?;
            self.note(&Reason::of(&permit, 1, seen.bytes))?;
            let dir = Place::of(copy).dir();
            self.disk.unlink(&cursor_file(&dir, child)).map_err(disk)?;
            self.disk.sync_dir(&dir).map_err(disk)
        })?;
        consume(permit);
        Ok(())
    }

    /// Checks that the file has not changed since it was read for the permit.
    fn unchanged(
        &self,
        copy: &CopyStamp,
        child: &Stamp,
        seen: Option<&SeenCursor>,
    ) -> Result<(), Keep> {
        let now = self.cursor(copy, child)?;
        if now.as_ref() == seen { Ok(()) } else { Err(Keep::Changed) }
    }

    fn put_cursor(&self, copy: &CopyStamp, child: &Stamp, to: &Cursor) -> Result<(), Keep> {
        let bytes = to.encode().map_err(disk)?;
        let dir = Place::of(copy).dir();
        self.replace(&dir, &cursor_file(&dir, child), &bytes).map_err(disk)
    }
}

fn of_this_parent(copy: &CopyStamp, to: &Cursor) -> Result<(), Keep> {
    if to.parent == copy.topic {
        return Ok(());
    }
    Err(Keep::BadStamp("the cursor belongs to another incarnation of its parent".to_owned()))
}
