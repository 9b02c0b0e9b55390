//! Gives each child the log lines of its own tasks.

use super::{current_child, is_active};
use holdfast_env::process::Pipe;
use std::fmt;
use std::sync::Once;
use tracing_subscriber::fmt::format::Writer;

/// Installs one subscriber for all threads. `tracing` caches for the whole program whether a line is enabled, so
/// subscribers of single tests would affect each other.
pub(super) fn collect() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        let timer: fn(&mut Writer<'_>) -> fmt::Result = virtual_time;
        let subscriber = tracing_subscriber::fmt().with_ansi(false).with_target(false);
        subscriber.with_timer(timer).with_writer(current_log).init();
    });
}

fn virtual_time(to: &mut Writer<'_>) -> fmt::Result {
    let now = crate::world::try_world().map_or(0, |world| world.now());
    write!(to, "{:.6}", std::time::Duration::from_micros(now).as_secs_f64())
}

/// Lines from outside a child are discarded.
fn current_log() -> Pipe {
    is_active().then(current_child).flatten().map(|child| child.log.clone()).unwrap_or_default()
}
