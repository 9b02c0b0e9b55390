//! The background task of an application: upgrades, deadlines, and comparisons of the members' states.

use crate::handle::state::Published;
use crate::host_core::HostCore;
use crate::{comparison, deadlines, silence, upgrade};
use holdfast_durable::View;
use holdfast_durable::protocol::Protocol;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Completes rolling upgrades, commits deadlines, and compares the members' states at this interval, until the host stops.
pub(crate) fn maintain<A: Protocol>(host: Arc<HostCore>, view: View<A>, interval: Duration) {
    let interval = (interval != Duration::MAX).then_some(interval);
    host.is_checking_state.store(interval.is_some(), Ordering::Relaxed);
    if interval.is_none() {
        view.examiner().forget_dispute();
    }
    let has_deadlines = A::deadline_command().is_some();
    holdfast_env::spawn(async move {
        tokio::select! {
            biased;
            _ = host.primary.state.wait_for(Published::is_ending) => {}
            () = silence::watch(&host) => {}
            () = upgrade::run(&host, &view, interval.is_some()) => {}
            () = deadlines::run(&host, &view), if has_deadlines => {}
            () = comparison::run(&host, &view, interval.unwrap_or_default()), if interval.is_some() => {}
            () = comparison::watch_dispute(&host, &view), if interval.is_some() => {}
        }
    });
}
