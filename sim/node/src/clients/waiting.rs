//! The rules for pipelines, watches and other calls that stay open: only a fault explains a failure or a delay.

use super::request::{Request, internal_error};
use crate::check::availability;
use crate::check::ledger::Log;
use crate::check::quorum::{service_time, truth};
use crate::world::{MILLISECOND, sleep};
use holdfast_consensus::Micros;
use holdfast_consensus::fault::Refusal;
use holdfast_node::error::{Error, Kind};

/// Checks an error that may have occurred at any time since the request began.
pub(super) fn check_failure(request: &Request, error: &Error) {
    let Request { world, machine, begun, timeout_ms, .. } = request;
    let is_hasty = timeout_ms * MILLISECOND < service_time(world);
    if error.kind == Kind::Internal {
        internal_error(world, &world.machines[*machine], *begun, &error.message);
    } else if !(is_hasty && error.message.contains(&Refusal::Deadline.to_string())) {
        // Without a prefix, a timeout would count as one that has just occurred.
        let error = Error { message: format!("earlier: {}", error.message), ..error.clone() };
        world.check("availability", availability::on_error(request, *begun, &error));
    }
}

/// An index to which the node must have reacted by now, if it has worked since this time and that is long enough ago.
pub(super) fn due(request: &Request, since: Micros) -> Option<u64> {
    let (world, ledger) = (&request.world, request.world.ledger.borrow());
    let time = world.now().saturating_sub(2 * service_time(world));
    let works = !ledger.is_closed && since < time && truth(world).works(0, request.machine, since);
    works.then(|| ledger.metadata.end_at(time))
}

/// Waits for a response. Meanwhile `owes_nothing` must hold for the index that is [`due`].
pub(super) async fn patiently<T>(
    request: &Request,
    response: impl Future<Output = T>,
    mut owes_nothing: impl FnMut(&Log, u64) -> Result<(), String>,
) -> T {
    let (world, begun, mut response) = (&request.world, request.world.now(), Box::pin(response));
    loop {
        tokio::select! {
            biased;
            response = &mut response => return response,
            () = sleep(200 * MILLISECOND) => {}
        }
        if let Some(index) = due(request, begun) {
            world.check("availability", owes_nothing(&world.ledger.borrow().metadata, index));
        }
    }
}
