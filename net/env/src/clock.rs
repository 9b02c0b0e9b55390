//! The clocks and the source of randomness.

use crate::simulation;
use holdfast_consensus::Micros;
#[cfg(any(target_os = "linux", target_os = "macos"))]
use rustix::time::{ClockId, clock_gettime};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The clock that counts suspend. Leases depend on that, so there is no default for other systems.
#[cfg(target_os = "linux")]
const CLOCK: ClockId = ClockId::Boottime;
/// Unlike on Linux, this clock runs while the system is asleep. See `clock_gettime(3)`.
#[cfg(target_os = "macos")]
const CLOCK: ClockId = ClockId::Monotonic;

/// Returns the time since boot in microseconds. It is monotonic and includes suspend, so a machine
/// that slept cannot rely on an expired lease or an old contact. It does not include the pause of a
/// virtual machine.
#[cfg(any(target_os = "linux", target_os = "macos"))]
#[must_use]
pub fn now() -> Micros {
    if let Some(simulation) = simulation() {
        return simulation.now();
    }
    let t = clock_gettime(CLOCK);
    let seconds = u64::try_from(t.tv_sec).unwrap_or(0);
    let nanos = u64::try_from(t.tv_nsec).unwrap_or(0);
    seconds * 1_000_000 + nanos / 1_000
}

/// The current time, for deadlines. Use [`until`] and [`since`] with it, because the methods of `Instant` that read
/// the clock ignore a simulation.
#[doc(hidden)]
#[must_use]
pub fn instant() -> Instant {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    match simulation() {
        Some(simulation) => *ORIGIN + Duration::from_micros(simulation.now()),
        None => Instant::now(),
    }
}

/// The time that is left until a deadline.
#[doc(hidden)]
#[must_use]
pub fn until(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(instant())
}

/// The time that has passed since `earlier`.
#[doc(hidden)]
#[must_use]
pub fn since(earlier: Instant) -> Duration {
    instant().saturating_duration_since(earlier)
}

/// Microseconds since 1970.
#[doc(hidden)]
#[must_use]
pub fn wall() -> Micros {
    if let Some(simulation) = simulation() {
        return simulation.wall();
    }
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_micros()).unwrap_or(u64::MAX)
}

/// A point in time on both the monotonic and the wall clock. Only the wall clock is corrected after
/// the pause of a virtual machine.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct Moment {
    boot: Micros,
    /// Since 1970.
    wall: Micros,
}

impl Moment {
    #[doc(hidden)]
    #[cfg(any(target_os = "linux", target_os = "macos"))]
    pub fn now() -> Self {
        Self { boot: now(), wall: wall() }
    }

    /// Returns the longer of the two clocks' times since an earlier moment. A wall clock that was
    /// set back is ignored.
    #[doc(hidden)]
    pub fn since(self, earlier: Self) -> Duration {
        let boot = self.boot.saturating_sub(earlier.boot);
        Duration::from_micros(boot.max(self.wall.saturating_sub(earlier.wall)))
    }
}

/// The latest recorded moment, without a lock. A read may combine the halves of two moments. The
/// elapsed time is then between those of the two.
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct Latest {
    /// Zero until the first one.
    boot: AtomicU64,
    wall: AtomicU64,
}

impl Latest {
    #[doc(hidden)]
    pub fn note(&self, moment: Moment) {
        // The wall clock may have been set back, so the monotonic clock decides which is later.
        if moment.boot > self.boot.load(Ordering::Acquire) {
            self.wall.store(moment.wall, Ordering::Release);
            self.boot.fetch_max(moment.boot, Ordering::AcqRel);
        }
    }

    #[doc(hidden)]
    pub fn get(&self) -> Option<Moment> {
        let boot = self.boot.load(Ordering::Acquire);
        (boot != 0).then(|| Moment { boot, wall: self.wall.load(Ordering::Acquire) })
    }
}

/// Returns the wall clock in milliseconds since 1970. It can jump, so use [`now`] to measure
/// durations.
#[must_use]
pub fn wall_millis() -> u64 {
    wall() / 1000
}

/// Fills `into` with random bytes from the system.
///
/// # Errors
/// The system's random number generator failed.
pub fn fill_random(into: &mut [u8]) -> std::io::Result<()> {
    if let Some(simulation) = simulation() {
        simulation.fill_random(into);
        return Ok(());
    }
    getrandom::fill(into).map_err(std::io::Error::other)
}

/// Returns 64 random bits from the system.
///
/// # Errors
/// The system's random number generator failed.
pub fn random_u64() -> std::io::Result<u64> {
    let mut bytes = [0; 8];
    fill_random(&mut bytes)?;
    Ok(u64::from_le_bytes(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(boot: u64, wall: u64) -> Moment {
        Moment { boot: boot * 1_000_000, wall: wall * 1_000_000 }
    }

    #[test]
    fn monotonic_clock_decides_the_latest_moment() {
        let latest = Latest::default();
        assert_eq!(latest.get(), None);
        latest.note(at(10, 100));
        latest.note(at(9, 99));
        assert_eq!(latest.get(), Some(at(10, 100)), "one that began earlier has ended later");
        latest.note(at(11, 40));
        assert_eq!(latest.get(), Some(at(11, 40)), "set back");
    }

    #[test]
    fn elapsed_time_includes_a_wall_clock_jump() {
        let seconds = Duration::from_secs;
        assert_eq!(at(11, 700).since(at(10, 100)), seconds(600));
        assert_eq!(at(15, 40).since(at(10, 100)), seconds(5), "set back");
    }
}
