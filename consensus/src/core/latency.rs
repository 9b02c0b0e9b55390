//! Measures the sustained latency of a disk or a link.

use crate::types::Micros;

/// The number of consecutive slow operations that show a lasting condition.
const SAMPLES: usize = 4;

/// The durations of the last few operations. Only the fastest counts, so a single outage or a burst
/// of work does not look like slowness.
#[derive(Copy, Clone, Debug, Default)]
pub(crate) struct Latency([Option<Micros>; SAMPLES]);

impl Latency {
    pub(crate) fn record(&mut self, took: Micros) {
        self.0.rotate_left(1);
        self.0[SAMPLES - 1] = Some(took);
    }

    /// The fastest recent operation, or zero before the first.
    pub(crate) fn fastest(&self) -> Micros {
        self.0.iter().flatten().copied().min().unwrap_or(0)
    }

    /// The fastest recent operation, if there were enough of them and all took longer than `limit`.
    pub(crate) fn lasting_above(&self, limit: Micros) -> Option<Micros> {
        self.0.iter().all(|took| *took > Some(limit)).then(|| self.fastest())
    }
}

/// Times one of many overlapping operations at a time. They complete in the order of their numbers.
#[derive(Copy, Clone, Debug, Default)]
pub(crate) struct Stopwatch {
    /// The number of the timed operation, and when it started.
    running: Option<(u64, Micros)>,
    measured_at: Micros,
    pub(crate) latency: Latency,
}

impl Stopwatch {
    pub(crate) fn on_start(&mut self, number: u64, now: Micros) {
        self.running.get_or_insert((number, now));
    }

    /// Records that all operations up to this number have completed.
    pub(crate) fn on_complete(&mut self, through: u64, now: Micros) {
        if let Some((_, started_at)) = self.running.take_if(|(number, _)| *number <= through) {
            self.latency.record(now - started_at);
            self.measured_at = now;
        }
    }

    /// Stops timing the current operation, without a result.
    pub(crate) const fn cancel(&mut self) {
        self.running = None;
    }

    /// When the last timed operation completed.
    pub(crate) const fn measured_at(&self) -> Micros {
        self.measured_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_outage_is_not_slowness() {
        let mut watch = Stopwatch::default();
        (1..=9).for_each(|number| watch.on_start(number, number));
        (1..=9).for_each(|number| watch.on_complete(number, 501));
        assert_eq!(watch.latency.lasting_above(100), None);
        for number in 10..13 {
            watch.on_start(number, 1_000 * number);
            watch.on_complete(number - 1, 1_000 * number + 1);
            watch.on_complete(number, 1_000 * number + 200);
        }
        assert_eq!(watch.latency.lasting_above(100), Some(200));
        watch.latency.record(5);
        assert_eq!(watch.latency.lasting_above(100), None);
        assert_eq!(watch.latency.fastest(), 5);
    }
}
