//! Takes backups while the cluster runs, and compares them with the model.

use super::calls::Call;
use super::catalog::{encoded, index_of};
use super::oracle::is_steady;
use super::request::{Request, is_verdict};
use crate::check::ensure;
use crate::check::rights::Right;
use crate::slots::Slot;
use crate::world::World;
use futures_util::StreamExt;
use holdfast_fsm::backup::{BackupError, Contents, Row, Rows, Verifier};
use holdfast_fsm::header::Header;
use holdfast_fsm::records::{KvValue, Record};
use holdfast_node::error::Error;
use holdfast_service::{Consistency, Context, ExportScope, Need, Read, Service};
use serde_json::Value;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

/// An image, with the last index of each group in it.
pub(crate) struct Backup {
    pub(crate) image: Vec<u8>,
    pub(crate) metadata: u64,
    pub(crate) streams: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct Export {
    level: Consistency,
    with_streams: bool,
    stall_timeout: Duration,
    /// The time that the client needs for each chunk.
    pause: Duration,
    /// The last committed index of the streams before the request.
    floor: u64,
    image: Rc<RefCell<Vec<u8>>>,
}

impl Call for Export {
    const METHODS: &[(&str, u64)] = &[("export", 1)];

    fn draw(request: &Request, slot: &Slot) -> Self {
        Self {
            level: request.level,
            with_streams: !slot.one_in("without streams", 4),
            stall_timeout: Duration::from_millis(slot.pick("stall", &[5_000, 5_000, 10, 0])),
            pause: Duration::from_millis(slot.pick("pause", &[0, 0, 30])),
            floor: request.world.ledger.borrow().streams.end(),
            image: Rc::default(),
        }
    }

    fn success(&self, response: &Value) -> Option<&'static str> {
        response.is_object().then_some(Self::METHODS[0].0)
    }

    fn need(&self) -> Need {
        Need::Read
    }

    fn right(&self, _: &Request) -> Right {
        Right::Export
    }

    async fn send(self, service: &Service, cx: Context) -> Result<Value, Error> {
        let scope = ExportScope { streams: self.with_streams, ..ExportScope::WHOLE };
        let Read { value, applied, age } =
            service.export(&cx, self.level, scope, self.stall_timeout).await?;
        let mut chunks = std::pin::pin!(value);
        while let Some(chunk) = chunks.next().await {
            // A stalled client or a replaced store ends an export. The client learns of that, and has no backup.
            let Ok(chunk) = chunk else { return Ok(Value::Null) };
            self.image.borrow_mut().extend_from_slice(&chunk);
            holdfast_env::sleep(self.pause).await;
        }
        Ok(encoded(Read { value: (), applied, age }))
    }

    fn check(&self, request: &Request, result: &Result<Value, Error>) -> Result<(), String> {
        ensure!(!result.as_ref().is_err_and(is_verdict), "an export was rejected: {result:?}");
        let must_end = self.stall_timeout.as_secs() > 0 && is_steady(request);
        ensure!(!(must_end && matches!(result, Ok(Value::Null))), "an export was cut short");
        let Ok(read @ Value::Object(_)) = result else { return Ok(()) };
        let (world, log) = (&request.world, &request.world.ledger.borrow().metadata);
        let (index, image) = (index_of(request, read)?, self.image.take());
        request.claim(self.right(request)).since(world, log, index)?;
        let (contents, mut rows) =
            open(&image).map_err(|why| format!("an export is corrupt: {why}"))?;
        if let Some(row) = rows.iter_mut().find(|it| it.1 == "_holdfast/access/state") {
            restore_secret(request, index, row)?;
        }
        log.model(index)
            .compare_image(contents.metadata.clone(), rows)
            .map_err(|why| why.to_string())?;
        let expected = (log.scan("", index).len() as u64, log.model(index).stream_group());
        ensure!(
            (contents.keys, contents.stream_group) == expected,
            "{contents:?} lacks {expected:?}"
        );
        let streams = self.check_streams(request, &contents)?;
        world.mark("exported");
        // The operator restores the first backup or the last.
        if self.with_streams
            && (world.backup.borrow().is_none() || world.setup.seed.is_multiple_of(4))
        {
            world.backup.replace(Some(Backup { image, metadata: index, streams }));
        }
        Ok(())
    }
}

/// Verifies an image, and returns the rows of its metadata.
fn open(image: &[u8]) -> Result<(Contents, Vec<Row>), BackupError> {
    let mut verifier = Verifier::default();
    image.chunks(1_000).try_for_each(|chunk| verifier.take(chunk))?;
    Ok((verifier.finish()?, rows_of(image)?.1))
}

/// The metadata in an image or a snapshot file.
pub(crate) fn rows_of(file: &[u8]) -> Result<(Header, Vec<Row>), BackupError> {
    let mut rows = Rows::open(file)?;
    let all = std::iter::from_fn(|| rows.next_row().transpose()).collect::<Result<_, _>>()?;
    Ok((rows.header().clone(), all))
}

/// Requires that exactly the administrators get the members' secret, and puts it back into the row of the others.
fn restore_secret(request: &Request, index: u64, (_, key, row): &mut Row) -> Result<(), String> {
    let (world, log) = (&request.world, &request.world.ledger.borrow().metadata);
    let KvValue { modified, value } = KvValue::decode(row).map_err(|e| e.to_string())?;
    let mut found: Value = serde_json::from_slice(&value).map_err(|e| e.to_string())?;
    let (stored, claim) = (log.record("access/state", index), request.claim(Right::Operate));
    if found["members"].is_string() && found["members"] == stored["members"] {
        claim.since(world, log, index)?;
    } else if found["members"].is_string() && !claim.is_certain(world, log, request.applied) {
        found["members"] = stored["members"].clone();
    }
    let value = log.value(key, index).filter(|_| found == *stored);
    let value =
        value.ok_or_else(|| format!("an export has {found} instead of {stored}"))?.1.clone();
    *row = KvValue { modified, value }.encode().into();
    Ok(())
}

impl Export {
    pub(crate) fn with_pause(world: &World, pause_ms: u64) -> Self {
        Self {
            level: Consistency::Linearizable,
            with_streams: true,
            stall_timeout: Duration::from_secs(5),
            pause: Duration::from_millis(pause_ms),
            floor: world.ledger.borrow().streams.end(),
            image: Rc::default(),
        }
    }

    /// Returns the last index of the streams in an image, or zero.
    fn check_streams(&self, request: &Request, contents: &Contents) -> Result<u64, String> {
        let (ledger, group) = (request.world.ledger.borrow(), contents.stream_group.unwrap_or(0));
        let Some(found) = &contents.streams else {
            let record =
                ledger.metadata.record(&format!("groups/{group}"), contents.metadata.last.index.0);
            ensure!(
                !self.with_streams || record["founded"].is_null(),
                "an export lacks the streams"
            );
            return Ok(0);
        };
        let index = found.header.last.index.0;
        let model = ledger.streams.model(index);
        let counts = model.streams().values().fold((0, 0, 0), |sum, it| {
            (sum.0 + 1, sum.1 + it.events.len() as u64, sum.2 + it.cursors.len() as u64)
        });
        let is_fresh = index >= self.floor || self.level == Consistency::Local;
        let is_true = (found.streams, found.events, found.consumers) == counts
            && found.header.time == model.time();
        ensure!(
            self.with_streams && is_fresh && is_true,
            "{found:?} is wrong; the model counts {counts:?}"
        );
        Ok(index)
    }
}
