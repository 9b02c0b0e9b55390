//! The file in which a restored node remembers its image and the members of the restore.

use holdfast_consensus::bootstrap::AwaitedRestore;
use holdfast_consensus::rng::SplitMix64;
use holdfast_fsm::backup::Contents;
use holdfast_log::layout::EXPECTED_MEMBERS;
use holdfast_log::{Disk, RealDisk, disk::atomic_file};
use serde::{Deserialize, Serialize};
use std::io;

const BYTES_MAX: u64 = 64 << 10;

/// The content of [`EXPECTED_MEMBERS`].
#[derive(Serialize, Deserialize)]
pub(crate) struct Expected {
    /// The nodes to add. Only the first member has any.
    pub(crate) members: Vec<String>,
    /// Release 0.1.5 neither writes nor reads it.
    #[serde(default)]
    pub(super) restore: Option<Restore>,
}

/// What `restore` was given.
#[derive(Serialize, Deserialize)]
pub(super) struct Restore {
    /// The name of this node.
    pub(super) name: String,
    /// All members. The first starts from the image.
    members: Vec<String>,
    /// The [`fingerprint`] of the image.
    image: u64,
    /// The image as messages name it.
    description: String,
}

impl Expected {
    /// The record of the node `name`, which is one of the `members`.
    pub(super) fn new(contents: &Contents, name: &str, members: &[String]) -> Self {
        let header = &contents.metadata;
        let restore = Restore {
            name: name.to_owned(),
            members: members.to_vec(),
            image: fingerprint(contents),
            description: format!("the image of cluster {} through {}", header.cluster, header.last),
        };
        let others = members.split_first().filter(|(first, _)| *first == name);
        let members = others.map(|(_, others)| others.to_vec()).unwrap_or_default();
        Self { members, restore: Some(restore) }
    }

    pub(crate) fn read(disk: &RealDisk) -> io::Result<Option<Self>> {
        let text = atomic_file::read(disk, EXPECTED_MEMBERS, BYTES_MAX)?;
        Ok(text.as_deref().map(serde_json::from_slice).transpose()?)
    }

    pub(super) fn write(&self, disk: &RealDisk) -> io::Result<()> {
        disk.replace_private(EXPECTED_MEMBERS, &serde_json::to_vec(self)?)
    }

    pub(crate) fn remove(disk: &RealDisk) -> io::Result<()> {
        disk.unlink(EXPECTED_MEMBERS).and_then(|()| disk.sync_dir(""))
    }

    /// The restore that an empty directory waits for, if any.
    pub(crate) fn awaited(disk: &RealDisk) -> io::Result<Option<AwaitedRestore>> {
        let Some(expected) = Self::read(disk)? else { return Ok(None) };
        let incomplete = || io::Error::new(io::ErrorKind::InvalidData, "it names no image");
        let Restore { members, image, description, .. } =
            expected.restore.ok_or_else(incomplete)?;
        let first = members.first().ok_or_else(incomplete)?.clone();
        let status = format!(
            "this node was restored from {description}, and waits for {first} to start from that image"
        );
        let waiting = format!(
            "{status}. Start {first}, once `holdfast restore` has succeeded there. If that machine is gone, stop the \
             nodes and restore them again with other --members. To return to the previous state instead, use \
             `holdfast restore --undo`"
        );
        let mismatch = format!(
            "this node was restored from {description}. Compare that with what `holdfast restore` printed on \
             {first}. Stop the nodes that have the wrong image, restore them from the right one, and start them again"
        );
        Ok(Some(AwaitedRestore { image, first, waiting, mismatch }))
    }
}

/// Identifies the states in an image. Builds that restore a cluster together must agree on it.
pub(super) fn fingerprint(contents: &Contents) -> u64 {
    let streams = contents.streams.iter().map(|streams| &streams.header);
    let words = streams.chain([&contents.metadata]).flat_map(|header| {
        let [epoch, term, index] = [header.epoch, header.last.term.0, header.last.index.0];
        [header.cluster.0, epoch.into(), term.into(), index.into(), header.digest]
    });
    let bytes = words.flat_map(u128::to_le_bytes);
    bytes.fold(0, |hash, byte| SplitMix64::new(hash ^ u64::from(byte)).next_u64())
}
