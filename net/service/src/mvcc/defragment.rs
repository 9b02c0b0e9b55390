//! Compacts this node's store file at an operator's request. Reads and writes continue meanwhile.

use super::Failure;
use crate::{Context, Need, Service};
use holdfast_consensus::fault::StoreFault;
use holdfast_env as env;
use holdfast_fsm::{Compaction, View};
use holdfast_node::error::{Error, Kind};
use holdfast_node::node::Node;
use holdfast_node::store::{open_view, require_serving};
use std::sync::Arc;
use std::time::Duration;

const POLL_EVERY: Duration = Duration::from_millis(50);
/// The leader trims the history ten times per second. If nothing was trimmed for this long, nothing more is due.
const TRIM_PAUSE_MAX: Duration = Duration::from_millis(400);

impl Service {
    /// Returns the revision once the compact file is in use. The work continues if the caller disconnects.
    pub async fn defragment(&self, mut cx: Context) -> Result<u64, Failure> {
        let record = self.audit_request(&mut cx, "defragment".to_owned());
        let allowed = cx.client(Need::LocalRead).and_then(|_| cx.operator(Need::Current));
        let allowed = allowed.map_err(Failure::from).and_then(|()| self.history(&cx));
        let floor = match allowed {
            Ok(head) => head.floor,
            Err(why) => {
                let Error { code, message, .. } = why.clone().into();
                record.finish(message, code.to_owned());
                return Err(why);
            }
        };
        let node = Arc::clone(&self.node);
        let work = env::spawn(async move {
            let result = compact_file(&node, floor).await;
            match &result {
                Ok(detail) => record.finish(detail.clone(), "done".to_owned()),
                Err(why) => record.finish(why.message.clone(), why.code.to_owned()),
            }
            result
        });
        work.await.map_err(|_| Error::not_ready("this node is stopping"))??;
        Ok(self.history(&cx)?.revision)
    }
}

/// Returns a description of the result.
async fn compact_file(node: &Node, floor: u64) -> Result<String, Error> {
    let view = open_view(node, true)?;
    wait_for_trim(&view, floor).await?;
    require_serving(node)?;
    let outcome = view.request_compaction();
    loop {
        match outcome.get() {
            Some(Compaction::Done { before, after }) => {
                return Ok(format!("from {before} to {after} bytes"));
            }
            Some(Compaction::Failed(fault @ StoreFault::Full { .. })) => {
                let why = format!("the disk has no space for a copy of the store: {fault}");
                return Err(Error::new(Kind::DiskFull, "disk_full", why));
            }
            Some(other) => {
                return Err(Error::internal(format!("the store was not compacted: {other:?}")));
            }
            // This fails once the store is closed.
            None => drop(view.applied()?),
        }
        env::sleep(POLL_EVERY).await;
    }
}

/// Operators compact the history first, and its rows are removed in the background. Waits while that makes progress.
async fn wait_for_trim(view: &View, floor: u64) -> Result<(), Error> {
    let mut before = None;
    loop {
        let trimmed = view.history()?.value.map_or(floor, |head| head.trimmed);
        if trimmed + 1 >= floor || before.replace(trimmed) == Some(trimmed) {
            return Ok(());
        }
        env::sleep(TRIM_PAUSE_MAX).await;
    }
}
