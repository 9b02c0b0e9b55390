//! The paths within the partition storage.
//!
//! | path under `data/` | content |
//! |---|---|
//! | `volume` | the cluster, node and volume id that the directory belongs to |
//! | `inventory` | for each state epoch, the newest placement that has had a directory; earlier owners |
//! | `history/TOPIC-N-PLACEMENT` | whether a copy was opened for clients, the placement that it came from or may have moved to, its last forced move, and the state epoch; absent for a first placement that never moved |
//! | `topics/PLACE/stamp` | the volume, topic, partition and placement; written before the first record, in the same directory as the records |
//! | `topics/PLACE/holdfast-ignore` | text; written by the broker, to exempt files from a comparison |
//! | `topics/PLACE/closed`, `topics/PLACE/holdfast-handover` | record counts for release 0.2.0 and earlier; never read |
//! | `topics/PLACE/in-use` | empty; written by an embedded broker's node before it accepts the first record |
//! | `topics/PLACE/cursor-CHILD` | the attachment, the parent and the next record |
//! | `trash/PLACE`, `trash/PLACE.reason` | a deleted directory, and the claim, proof, count and content recorded for it |
//! | `trash/note-N.reason` | a note about a replaced cursor or discarded records |
//! | `tmp/` | directories that are being created or deleted; emptied at every open |
//!
//! The node's other small files have the checksummed layout of `files.rs`.
//!
//! PLACE is `INCARNATION-EPOCH.GROUP-pPARTITION-mMOVE.EPOCH-name`:
//!
//! | part | meaning |
//! |---|---|
//! | `INCARNATION-EPOCH.GROUP` | the index, state epoch and Raft group of the entry that created the topic, in hexadecimal |
//! | `PARTITION` | the partition's number, in decimal |
//! | `MOVE.EPOCH` | the index and state epoch of the *placement*, the entry that assigned the partition to this node, in hexadecimal |
//! | `name` | the topic's name, lowercased and truncated; only a hint for operators |
//!
//! The numbers alone identify a copy, even on a case-insensitive file system.

use crate::stamp::{CopyStamp, Stamp};
use std::fmt;

/// The partition storage directory, relative to the root of the disk.
pub const DATA_DIR: &str = "data";
pub(super) const VOLUME_FILE: &str = "data/volume";
pub(super) const INVENTORY_FILE: &str = "data/inventory";
pub(super) const HISTORY_DIR: &str = "data/history";
/// The folder with the copies of partitions.
#[doc(hidden)]
pub const TOPICS_DIR: &str = "data/topics";
pub(super) const TRASH_DIR: &str = "data/trash";
pub(super) const TMP_DIR: &str = "data/tmp";
/// Its directories, parents first.
pub const DATA_DIRS: [&str; 4] = [DATA_DIR, TOPICS_DIR, TRASH_DIR, TMP_DIR];
/// The file that identifies a copy.
#[doc(hidden)]
pub const STAMP_FILE: &str = "stamp";
/// The file in which a broker declares its indexes and its retention.
pub const DECLARATION_FILE: &str = "holdfast-ignore";
/// The files in which brokers and nodes of earlier releases store record counts.
pub(super) const LENGTH_FILES: [&str; 2] = ["closed", "holdfast-handover"];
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

    pub(crate) const fn named(name: String) -> Self {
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

/// Adds to the name of a copy's directory what the commands call that copy, such as `orders/0@57`.
#[doc(hidden)]
#[must_use]
pub fn describe(directory: &str) -> String {
    let label = || {
        let (partition, rest) = directory.split_once("-p")?.1.split_once("-m")?;
        let (placement, topic) = rest.split_once('-')?;
        let placement = u64::from_str_radix(placement.split_once('.')?.0, 16).ok()?;
        Some(format!("{topic}/{}@{placement}", partition.parse::<u32>().ok()?))
    };
    let name = directory.escape_debug();
    label().map_or_else(|| name.to_string(), |label| format!("{name} ({})", label.escape_debug()))
}

pub(super) fn stamp_file(dir: &str) -> String {
    format!("{dir}/{STAMP_FILE}")
}

/// True for a path within a copy that holds no records, because its name is reserved.
pub(super) fn is_reserved(path: &str) -> bool {
    [STAMP_FILE, DECLARATION_FILE].contains(&path)
        || LENGTH_FILES.contains(&path)
        || child_of_cursor(path).is_some()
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
    name.strip_circumfix(NOTE, REASON)?.parse().ok()
}

/// The copy that a reason file is about.
pub(super) fn reason_of(name: &str) -> Option<Place> {
    let place = name.strip_suffix(REASON)?;
    (!place.starts_with(NOTE)).then(|| Place(place.to_owned()))
}
