//! The paths within the partition storage.

use crate::stamp::{CopyStamp, Stamp};
use std::fmt;

/// The partition storage directory, relative to the root of the disk.
pub const DATA_DIR: &str = "data";
pub(super) const VOLUME_FILE: &str = "data/volume";
pub(super) const INVENTORY_FILE: &str = "data/inventory";
pub(super) const HISTORY_DIR: &str = "data/history";
pub(super) const TOPICS_DIR: &str = "data/topics";
pub(super) const TRASH_DIR: &str = "data/trash";
pub(super) const TMP_DIR: &str = "data/tmp";
/// Its directories, parents first.
pub const DATA_DIRS: [&str; 4] = [DATA_DIR, TOPICS_DIR, TRASH_DIR, TMP_DIR];
const STAMP_FILE: &str = "stamp";
/// The file in which a broker stores a copy's record count once it has stopped writing to it.
#[doc(hidden)]
pub const CLOSED_FILE: &str = "closed";
const REASON: &str = ".reason";
const NOTE: &str = "note-";
/// Longest part of a topic's name in a path, in bytes.
const HINT_MAX: usize = 48;

/// The name of a copy's directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Place(String);

impl Place {
    /// Returns a copy's directory name. It consists of the topic's incarnation, epoch and group,
    /// the partition, and the placement's incarnation and epoch, which together are unique within a
    /// cluster. The topic name at the end is only for readability.
    #[must_use]
    pub fn of(copy: &CopyStamp) -> Self {
        let CopyStamp { topic, placed, partition, volume: _ } = copy;
        let hint: String = topic.name.to_ascii_lowercase().chars().take(HINT_MAX).collect();
        Self(format!(
            "{:016x}-{:x}.{:x}-p{partition:05}-m{:x}.{:x}-{hint}",
            topic.incarnation, topic.epoch, topic.group, placed.incarnation, placed.epoch,
        ))
    }

    pub(super) const fn named(name: String) -> Self {
        Self(name)
    }

    /// The directory of the copy while it is live, for the files of its owner.
    #[must_use]
    pub fn dir(&self) -> String {
        format!("{TOPICS_DIR}/{}", self.0)
    }

    /// The directory of the copy while it is in the trash.
    #[doc(hidden)]
    #[must_use]
    pub fn trash_dir(&self) -> String {
        format!("{TRASH_DIR}/{}", self.0)
    }

    pub(super) fn tmp_dir(&self) -> String {
        format!("{TMP_DIR}/{}", self.0)
    }

    pub(super) fn reason_name(&self) -> String {
        format!("{}{REASON}", self.0)
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

pub(super) fn stamp_file(dir: &str) -> String {
    format!("{dir}/{STAMP_FILE}")
}

/// Incarnation, epoch and group of the child whose cursor has this name.
pub(super) fn child_of_cursor(name: &str) -> Option<[u64; 3]> {
    let (incarnation, rest) = name.strip_prefix("cursor-")?.split_once('-')?;
    let (epoch, group) = rest.split_once('.')?;
    let number = |text| u64::from_str_radix(text, 16).ok();
    Some([number(incarnation)?, number(epoch)?, number(group)?])
}

/// The cursor of a child in the directory of a copy of its parent.
pub(super) fn cursor_file(dir: &str, child: &Stamp) -> String {
    format!("{dir}/cursor-{:016x}-{:x}.{:x}", child.incarnation, child.epoch, child.group)
}

pub(super) fn note_name(number: u64) -> String {
    format!("{NOTE}{number:016}{REASON}")
}

/// The number of a note.
pub(super) fn note_number(name: &str) -> Option<u64> {
    name.strip_prefix(NOTE)?.strip_suffix(REASON)?.parse().ok()
}

/// The copy that a reason file is about.
pub(super) fn reason_of(name: &str) -> Option<Place> {
    let place = name.strip_suffix(REASON)?;
    (!place.starts_with(NOTE)).then(|| Place(place.to_owned()))
}
