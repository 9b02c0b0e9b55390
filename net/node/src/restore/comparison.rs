//! Compares an image with the state that it replaces.
//!
//! Invariant: a restore continues without the operator's consent only if the replaced states show that no access returns.
//!
//! One node's state shows that only if no quorum can commit a revocation without it. The other nodes of a restore do
//! not count, because the first one serves whether or not they have made the comparison.

use super::import::{Occupant, take_rest};
use super::inventory::{Inventory, Item};
use super::{RestoreError, of_image, offline, open_owned, unusable};
use holdfast_consensus::fault::{Problem, Remedy};
use holdfast_consensus::{MemberId, Membership};
use holdfast_env as env;
use holdfast_fsm::backup::Contents;
use holdfast_host::restore::files::last_member_set_aside;
use holdfast_log::RealDisk;
use serde::Serialize;
use std::collections::BTreeSet;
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
    /// The directory has none, not even one that was set aside. Any access in the image may have been revoked since.
    Missing,
    /// The image has all its entries, so it knows of no later change.
    NotNewer,
    /// Any access in the image may have been revoked since.
    Unreadable {
        why: String,
    },
    Compared,
}

/// Why a readable state may have missed a revocation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "reason", rename_all = "snake_case")]
pub enum Doubt {
    /// The member may have lost entries that it had acknowledged.
    Fenced,
    /// These other voters are a quorum by themselves.
    OtherQuorum { voters: Vec<String> },
}

/// What a restore changes.
#[derive(Clone, Debug, Serialize)]
pub struct Comparison {
    pub replaced: Replaced,
    pub doubt: Option<Doubt>,
    /// What only the image has, and then any access that may have been revoked without this node's knowledge.
    pub returns: Vec<Item>,
    /// The part of `returns` that the replaced state is known to lack.
    #[serde(skip)]
    certain: BTreeSet<Item>,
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
            Comparison::empty(Replaced::Missing).with_revocable(&image)
        }
        _ => Comparison::of(&image, &open_owned(dir)?)?,
    };
    Ok((image.contents, comparison))
}

impl Comparison {
    const fn empty(replaced: Replaced) -> Self {
        Self {
            replaced,
            doubt: None,
            returns: Vec::new(),
            certain: BTreeSet::new(),
            vanishes: Vec::new(),
        }
    }

    /// Compares with the member in a directory, or else with the one that was last set aside there.
    pub(super) fn of(image: &Inventory, disk: &RealDisk) -> Result<Self, RestoreError> {
        let failed = |error: io::Error| unusable(disk.root(), &error);
        let old = if Occupant::of_own_directory(disk)? == Occupant::Member {
            disk.clone()
        } else if let Some(folder) = last_member_set_aside(disk).map_err(failed)? {
            env::open_disk(&disk.root().join(folder)).map_err(failed)?
        } else {
            return Ok(Self::empty(Replaced::Missing).with_revocable(image));
        };
        Ok(Self::with_member(image, &old).unwrap_or_else(|why| {
            Self::empty(Replaced::Unreadable { why: why.to_string() }).with_revocable(image)
        }))
    }

    /// Compares with the last state of a member, even of a fenced one.
    fn with_member(image: &Inventory, disk: &RealDisk) -> Result<Self, RestoreError> {
        // This takes no lock. The verifier detects a state that a running node has changed meanwhile.
        let mut state = offline::read(disk, 0, true, true)??;
        if state.lost.is_some() || state.last.index < state.committed {
            return Err(RestoreError::Rejected(
                "some of its entries are corrupt or missing".into(),
            ));
        }
        let old = Inventory::read(&mut state.image)?;
        let (comparison, membership) = if includes(&image.contents, &old.contents) {
            (Self::empty(Replaced::NotNewer), &image.contents.metadata.membership)
        } else {
            (Self::of_difference(image, &old), &state.membership)
        };
        let doubt = match state.fenced {
            Some(_) => Some(Doubt::Fenced),
            None => other_quorum(membership, &state.identity.name),
        };
        Ok(match doubt {
            Some(_) => Self { doubt, ..comparison.with_revocable(image) },
            None => comparison,
        })
    }

    fn of_difference(image: &Inventory, old: &Inventory) -> Self {
        let certain = BTreeSet::from_iter(image.items.difference(&old.items).cloned());
        // A topic that vanishes stands for its settings too.
        let is_listed = |item: &&Item| item.parent().is_none_or(|it| image.items.contains(&it));
        Self {
            returns: certain.iter().cloned().collect(),
            certain,
            vanishes: old.items.difference(&image.items).filter(is_listed).cloned().collect(),
            ..Self::empty(Replaced::Compared)
        }
    }

    /// Adds all other access of the image, because nothing shows that it was not revoked.
    fn with_revocable(mut self, image: &Inventory) -> Self {
        let uncertain = image.revocable().filter(|item| !self.certain.contains(item));
        self.returns.extend(uncertain.cloned());
        self
    }

    pub fn returns_access(&self) -> bool {
        self.returns.iter().any(Item::is_access)
    }

    /// Fails if access may return without consent.
    pub(super) fn permit(self, access: ReturningAccess) -> Result<Self, RestoreError> {
        if access == ReturningAccess::Accept || !self.returns_access() {
            return Ok(self);
        }
        let why = format!(
            "the image brings back access that may have been revoked since the backup.\n{self}\nAfter the restore, \
             repeat every revocation before clients can connect. To continue, give your consent"
        );
        Err(RestoreError::Rejected(Problem::new(why, Remedy::AcceptReturningAccess)))
    }
}

/// During a membership change, either set of voters may have continued alone.
fn other_quorum(membership: &Membership, own_name: &str) -> Option<Doubt> {
    let other_majority = |set: &Vec<MemberId>| {
        let names = set.iter().map(|member| membership.name_of(*member));
        let mut voters = Vec::from_iter(names.filter(|name| name != own_name));
        voters.sort();
        (2 * voters.len() > set.len()).then_some(Doubt::OtherQuorum { voters })
    };
    [&membership.voters, &membership.outgoing].into_iter().find_map(other_majority)
}

/// True if the image is a later state of the same history, as it is for a member that lagged during the backup.
fn includes(image: &Contents, old: &Contents) -> bool {
    let image = &image.metadata;
    let old = &old.metadata;
    image.cluster == old.cluster && image.epoch == old.epoch && image.last.index >= old.last.index
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fenced => write!(f, "This member is fenced, so it may have lost a revocation."),
            Self::OtherQuorum { voters } => write!(
                f,
                "The other voters ({}) may have committed a revocation that this node has missed.",
                voters.join(", ").escape_debug()
            ),
        }
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(doubt) = self.doubt.as_ref().filter(|_| self.returns_access()) {
            writeln!(f, "{doubt}")?;
        }
        match &self.replaced {
            Replaced::Missing => {
                write!(f, "The directory has no earlier state to compare with the image.")
            }
            Replaced::NotNewer => write!(f, "The state of this node is not newer than the image."),
            Replaced::Unreadable { why } => {
                write!(f, "The state of this node cannot be compared with the image: {why}.")
            }
            Replaced::Compared if self.returns.is_empty() && self.vanishes.is_empty() => {
                write!(f, "The image has the same users, tokens and topics as this node.")
            }
            Replaced::Compared => write!(f, "Compared with the state of this node:"),
        }?;
        for item in &self.returns {
            let verb = if self.certain.contains(item) { "returns" } else { "may return" };
            write!(f, "\n  {verb}: {item}")?;
        }
        for item in &self.vanishes {
            write!(f, "\n  vanishes: {item}")?;
        }
        Ok(())
    }
}
