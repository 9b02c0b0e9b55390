//! The node's estimate of log time.

use super::Node;
use holdfast_consensus::Micros;
use holdfast_consensus::duty::log_clock;
use holdfast_host::clock;
use std::sync::{Mutex, PoisonError};

/// The node's estimate of log time, shared between the duty and its readers.
pub(crate) type LogClock = Mutex<log_clock::LogClock>;

impl Node {
    /// Returns the estimated log time, and at least `read`, the log time of a state that was read.
    #[doc(hidden)]
    pub fn log_time(&self, read: Micros) -> Micros {
        read.max(self.log_clock.lock().unwrap_or_else(PoisonError::into_inner).at(clock::now()))
    }
}
