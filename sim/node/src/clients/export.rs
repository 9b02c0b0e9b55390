//! Takes backups while the cluster runs.

use super::request::Request;
use crate::check::ensure;
use crate::check::rights::Right;
use crate::slots::Slots;
use crate::world::{MILLISECOND, World};
use futures_util::TryStreamExt;
use holdfast_fsm::backup::Verifier;
use holdfast_node::error::Error;
use holdfast_service::{Consistency, Context, Need, Service};
use holdfast_sim::choices::{Actor, Stream};
use std::rc::Rc;
use std::time::Duration;

/// An image, with the last index of each group in it.
pub(crate) struct Backup {
    pub(crate) image: Vec<u8>,
    pub(crate) metadata: u64,
    pub(crate) streams: u64,
}

/// Returns the last backup.
pub(crate) async fn run(world: Rc<World>, client: usize) -> Option<Backup> {
    let mut slots = Slots::new(
        &world,
        (Stream::Op, Actor::Client(client)),
        400 * MILLISECOND,
        &[("export", 1)],
    );
    let mut last = None;
    while let Some(slot) = slots.next().await {
        match export(&Request::draw(&world, &slot, Need::Read).with_key(&slot)).await {
            Ok(backup) => last = backup.or(last),
            Err(evidence) => world.fail("backup", evidence),
        }
    }
    last
}

/// Returns `None` if the node rejects the request.
async fn export(request: &Request) -> Result<Option<Backup>, String> {
    let world = &request.world;
    let has_events = |index| {
        super::streams::NAMES
            .iter()
            .any(|name| !world.ledger.borrow().streams.model(index).events(name).is_empty())
    };
    let streams_floor =
        Some(world.ledger.borrow().streams.end()).filter(|end| has_events(*end)).unwrap_or(0);
    let operation = async |service: &Service, cx: Context| {
        let parts = service
            .export(&cx, Consistency::Linearizable, true, Duration::from_secs(5))
            .await?
            .value;
        parts.map_ok(Vec::from).try_concat().await.map_err(|e| Error::unavailable(e.to_string()))
    };
    let Ok(image) = request.send(operation).await else { return Ok(None) };
    let mut verifier = Verifier::default();
    let contents = verifier
        .take(&image)
        .and_then(|()| verifier.finish())
        .map_err(|why| format!("an export is corrupt: {why}"))?;
    let (metadata, streams) =
        (contents.metadata.last.index.0, contents.streams.map_or(0, |it| it.header.last.index.0));
    ensure!(
        metadata >= request.floor,
        "an export ends at index {metadata}, but {} was committed before",
        request.floor
    );
    ensure!(
        streams >= streams_floor,
        "the streams of an export end at index {streams}, but {streams_floor} was committed before"
    );
    world.check(
        "authorization",
        request.claim(Right::Operate).since(world, &world.ledger.borrow().metadata, metadata),
    );
    world.mark("exported");
    Ok(Some(Backup { image, metadata, streams }))
}
