//! An image of the cluster's state, taken while writes continue.

use super::read::{Age, view};
use super::{Consistency, Read, streams};
use super::{Context, Need, Service};
use bytes::Bytes;
use futures_util::stream::{Stream, unfold};
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::SnapshotSource;
use holdfast_env as env;
use holdfast_env::timeout;
use holdfast_fsm::{Export, Image};
use holdfast_host::clock;
use holdfast_node::auth::grants::{Access, Subject};
use holdfast_node::auth::records::{STATE_KEY, State};
use holdfast_node::auth::token::random_hex;
use holdfast_node::error::{Error, Kind};
use holdfast_node::group::registered::{CustomGroups, running_custom_groups};
use holdfast_node::store::despite_dispute;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, mpsc};

/// While a client takes no chunk, its images are checked this often for whether they must be spooled.
const CHECK_EVERY: Duration = Duration::from_millis(20);

/// What an export must have besides the metadata. It fails if it cannot include one of them.
#[derive(Copy, Clone, Debug)]
pub struct ExportScope {
    pub streams: bool,
    /// The Raft groups of an embedding program.
    pub groups: bool,
}

impl ExportScope {
    /// Every group of the cluster.
    pub const WHOLE: Self = Self { streams: true, groups: true };
}

impl Service {
    /// Returns the chunks of an image. The export ends if the client takes no chunk for `stall_timeout`.
    pub async fn export(
        &self,
        cx: &Context,
        consistency: Consistency,
        scope: ExportScope,
        stall_timeout: Duration,
    ) -> Result<Read<impl Stream<Item = io::Result<Bytes>> + use<>>, Error> {
        let caller = cx.client(Need::LocalRead)?;
        caller.must(Access::Read, Subject::Export)?;
        cx.must_be_audited()?;
        let is_administrator = caller.may(Access::Admin, Subject::Cluster);
        let permit =
            Arc::clone(self.node.exports()).try_acquire_owned().map_err(|_| Error::busy())?;
        let (node, deadline) = (&*self.node, cx.deadline(&self.node));
        let (view, age) = match consistency {
            Consistency::Local => (despite_dispute::open_view(node, false)?, Age::local(node)),
            _ => view(node, consistency, cx.timeout_ms()).await?,
        };
        let running = running_custom_groups(node);
        let pinned = env::blocking(move || {
            let mut image = view.image()?;
            if scope.groups {
                reject_custom_groups(&image, &running)?;
            }
            if !is_administrator {
                replace_secret(&mut image).map_err(|e| Error::internal(e.to_string()))?;
            }
            let group = image.stream_group().map_err(|e| Error::internal(e.to_string()))?;
            Ok::<_, Error>((image.applied().index, Export::new((*view).clone(), image), group))
        });
        let (applied, image, group) =
            pinned.await.map_err(|e| Error::internal(e.to_string()))??;
        let mut images = Vec::new();
        if let Some(group) = group.filter(|_| scope.streams) {
            let pinned = streams::image(node, group, consistency, deadline.left_ms()).await;
            images.extend(pinned.map_err(|why| why.with("group", group))?);
        }
        // The metadata group ends an image.
        images.push(image);
        cx.recheck(node).await?;
        let (parts, taken) = mpsc::channel(1);
        env::spawn(feed(images, permit, parts, stall_timeout));
        // An image that may be stale or lacks the streams does not count as a backup. A program backs up its own groups.
        let is_whole = scope.streams || group.is_none();
        let is_backup = is_whole && matches!(consistency, Consistency::Linearizable);
        let records = is_backup.then(|| Arc::clone(&self.node));
        let parts = unfold(Some((taken, records)), |state| async {
            let (mut taken, records) = state?;
            match taken.recv().await {
                Some(Some(part)) => Some((Ok(part), Some((taken, records)))),
                Some(None) => {
                    records?.record_export().await;
                    None
                }
                // The response ends without its terminator, so the client detects the truncation.
                None => Some((Err(io::Error::other("the export was cut short")), None)),
            }
        });
        Ok(Read { value: parts, applied: applied.0, age })
    }
}

fn reject_custom_groups(image: &Image, running: &[u64]) -> Result<(), Error> {
    match CustomGroups::of(image, running).map_err(|e| Error::internal(e.to_string()))? {
        Some(groups) => Err(Error::new(Kind::Conflict, "refused", groups.to_string())),
        None => Ok(()),
    }
}

/// Puts a new secret for members into an image. The real one would let its reader change the cluster's membership.
fn replace_secret(image: &mut Image) -> Result<(), StoreFault> {
    let replaced = |stored: &[u8]| -> Result<Bytes, Box<dyn std::error::Error>> {
        let mut state: State = serde_json::from_slice(stored)?;
        state.members = state.members.map(|_| random_hex::<32>()).transpose()?;
        Ok(serde_json::to_vec(&state)?.into())
    };
    let failed = |e| StoreFault::Snapshot(format!("cannot rewrite {STATE_KEY}: {e}"));
    image.edit_key(STATE_KEY.as_bytes(), |stored| replaced(stored).map(Some).map_err(failed))?;
    Ok(())
}

/// Sends the images to a client, then `None`. If the client stops reading, the images and the
/// export permit are released.
async fn feed(
    mut images: Vec<Export>,
    _place: OwnedSemaphorePermit,
    parts: mpsc::Sender<Option<Bytes>>,
    stall_timeout: Duration,
) {
    let (mut taken_at, mut pause) = (clock::instant(), CHECK_EVERY);
    while clock::since(taken_at) < stall_timeout {
        let slot = match timeout(pause, parts.reserve()).await {
            Ok(Ok(slot)) => Some(slot),
            Ok(Err(_)) => return tracing::debug!("a client left before the end of its export"),
            Err(_) if images.iter().any(Export::must_spool) => None,
            Err(_) => {
                pause = CHECK_EVERY;
                continue;
            }
        };
        let wants_chunk = slot.is_some();
        let step = env::blocking(move || advance(&mut images, wants_chunk).map(|it| (images, it)));
        let (chunk, is_spooling);
        (images, (chunk, is_spooling)) = match step.await {
            Ok(Ok(done)) => done,
            Ok(Err(e)) => return tracing::warn!("an export failed: {e}"),
            Err(e) => return tracing::warn!("an export was interrupted: {e}"),
        };
        pause = if is_spooling { Duration::ZERO } else { CHECK_EVERY };
        if let Some(slot) = slot {
            slot.send(chunk);
            taken_at = clock::instant();
        }
        if images.is_empty() {
            return;
        }
    }
}

/// Spools a part of each image that needs it. Returns the next chunk if one is wanted, and whether anything was spooled.
fn advance(
    images: &mut Vec<Export>,
    wants_chunk: bool,
) -> Result<(Option<Bytes>, bool), StoreFault> {
    let mut is_spooling = false;
    for image in images.iter_mut().filter(|image| image.must_spool()) {
        is_spooling |= image.spool()?;
    }
    while let Some(image) = images.first_mut().filter(|_| wants_chunk) {
        match image.next_chunk()? {
            None => drop(images.remove(0)),
            chunk => return Ok((chunk, is_spooling)),
        }
    }
    Ok((None, is_spooling))
}
