//! Compares an image with the state that it replaces.
//!
//! Invariant: access that the replaced state no longer grants returns only with the operator's consent.

use super::import::{Occupant, take_rest};
use super::inventory::{Inventory, Item};
use super::{RestoreError, of_image, offline, open_owned, unusable};
use holdfast_consensus::traits::SnapshotSource;
use holdfast_env as env;
use holdfast_fsm::backup::{BackupError, Contents};
use holdfast_host::restore::files::last_member_set_aside;
use holdfast_log::RealDisk;
use serde::Serialize;
use std::fmt;
use std::io::{self, Read};
use std::path::Path;

/// What to do if an image would bring back access.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum ReturningAccess {
    Reject,
    Accept,
}

/// The state that an image replaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum Replaced {
    /// The directory has none, not even one that was set aside.
    Missing,
    /// The image has all its entries, so it knows of no later change.
    NotNewer,
    /// Any access in the image may have been revoked since.
    Unreadable {
        why: String,
    },
    Compared,
}

/// What a restore changes.
#[derive(Clone, Debug, Serialize)]
pub struct Comparison {
    pub replaced: Replaced,
    /// Only the image has these.
    pub returns: Vec<Item>,
    /// Only the replaced state has these.
    pub vanishes: Vec<Item>,
}

/// Verifies an image, and compares it with the state in `dir`. This changes nothing, and the node may be running.
pub fn compare(
    image: &mut dyn Read,
    image_name: &str,
    dir: &Path,
) -> Result<(Contents, Comparison), RestoreError> {
    let mut verifier = Inventory::verifier();
    let image = take_rest(&mut verifier, image).and_then(|()| Inventory::of(verifier));
    let image = image.map_err(|error| of_image(image_name, error))?;
    let comparison = match env::open_disk(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Comparison::empty(Replaced::Missing)
        }
        _ => Comparison::of(&image, &open_owned(dir)?)?,
    };
    Ok((image.contents, comparison))
}

impl Comparison {
    const fn empty(replaced: Replaced) -> Self {
        Self { replaced, returns: Vec::new(), vanishes: Vec::new() }
    }

    /// Compares with the member in a directory, or else with the one that was last set aside there.
    pub(super) fn of(image: &Inventory, disk: &RealDisk) -> Result<Self, RestoreError> {
        let failed = |error: io::Error| unusable(disk.root(), &error);
        let old = if Occupant::of_own_directory(disk)? == Occupant::Member {
            disk.clone()
        } else if let Some(folder) = last_member_set_aside(disk).map_err(failed)? {
            env::open_disk(&disk.root().join(folder)).map_err(failed)?
        } else {
            return Ok(Self::empty(Replaced::Missing));
        };
        Ok(match read(&old) {
            Ok(old) if includes(&image.contents, &old.contents) => Self::empty(Replaced::NotNewer),
            Ok(old) => Self {
                replaced: Replaced::Compared,
                returns: only_in(image, &old),
                vanishes: only_in(&old, image),
            },
            Err(why) => {
                // Every cluster starts with local access, so that alone does not stop the restore of a corrupt state.
                let is_granted = |item: &&Item| item.is_access() && **item != Item::LocalAnonymous;
                let returns = image.items.iter().filter(is_granted).cloned().collect();
                Self { returns, ..Self::empty(Replaced::Unreadable { why: why.to_string() }) }
            }
        })
    }

    pub fn returns_access(&self) -> bool {
        self.returns.iter().any(Item::is_access)
    }

    /// Fails if access would return without consent.
    pub(super) fn permit(self, access: ReturningAccess) -> Result<Self, RestoreError> {
        if access == ReturningAccess::Accept || !self.returns_access() {
            return Ok(self);
        }
        Err(RestoreError::Rejected(
            format!(
                "the image brings back access that may have been revoked since the backup.\n{self}\nTo continue, pass \
                 --accept-returning-access, and revoke that access again before clients can connect"
            )
            .into(),
        ))
    }
}

/// Reads the last state of a member, even of a fenced one.
fn read(disk: &RealDisk) -> Result<Inventory, RestoreError> {
    // This takes no lock. The verifier detects a state that a running node has changed meanwhile.
    let mut state = offline::read(disk, 0, true, true)??;
    if state.lost.is_some() || state.last.index < state.committed {
        return Err(RestoreError::Rejected("some of its entries are corrupt or missing".into()));
    }
    let mut verifier = Inventory::verifier();
    while let Some(chunk) = state.image.next_chunk().map_err(BackupError::from)? {
        verifier.take(&chunk)?;
    }
    Ok(Inventory::of(verifier)?)
}

/// True if the image is a later state of the same history, as it is for a member that lagged during the backup.
fn includes(image: &Contents, old: &Contents) -> bool {
    let image = &image.metadata;
    let old = &old.metadata;
    image.cluster == old.cluster && image.epoch == old.epoch && image.last.index >= old.last.index
}

/// The items that only `one` has. A topic stands for its settings too.
fn only_in(one: &Inventory, other: &Inventory) -> Vec<Item> {
    let is_listed = |item: &&Item| item.parent().is_none_or(|topic| other.items.contains(&topic));
    one.items.difference(&other.items).filter(is_listed).cloned().collect()
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.replaced {
            Replaced::Missing => write!(
                f,
                "The directory has no earlier state. Access that was revoked since the backup returns."
            ),
            Replaced::NotNewer => write!(f, "The state of this node is not newer than the image."),
            Replaced::Unreadable { why } => {
                write!(f, "The state of this node cannot be compared with the image: {why}.")
            }
            Replaced::Compared if self.returns.is_empty() && self.vanishes.is_empty() => {
                write!(f, "The image has the same users, tokens and topics as this node.")
            }
            Replaced::Compared => write!(f, "Compared with the state of this node:"),
        }?;
        let verb = if self.replaced == Replaced::Compared { "returns" } else { "may return" };
        for item in &self.returns {
            write!(f, "\n  {verb}: {item}")?;
        }
        for item in &self.vanishes {
            write!(f, "\n  vanishes: {item}")?;
        }
        Ok(())
    }
}
