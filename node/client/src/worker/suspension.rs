//! Measures how long the machine was suspended. The monotonic clock stands still meanwhile, but leases expire.

use std::time::{Duration, Instant};

/// A smaller difference between the two clocks is noise.
const THRESHOLD: Duration = Duration::from_millis(100);

/// Compares the monotonic clock with one that continues while the machine is suspended.
#[derive(Debug, Clone, Copy)]
pub(super) struct SuspensionWatch {
    monotonic: Instant,
    continuous: Duration,
}

// The order of the readings ensures that a delay between them never looks like a suspension.
impl SuspensionWatch {
    pub(super) fn start() -> Self {
        let monotonic = Instant::now();
        Self { monotonic, continuous: continuous_clock() }
    }

    /// Returns a watch that behaves as if the machine had just been suspended for this long.
    #[cfg(test)]
    pub(super) fn after(suspension: Duration) -> Self {
        let watch = Self::start();
        Self { continuous: watch.continuous - suspension, ..watch }
    }

    /// Returns how long the machine was suspended since the start.
    pub(super) fn suspended(&self) -> Duration {
        let elapsed = continuous_clock().saturating_sub(self.continuous);
        let suspended = elapsed.saturating_sub(self.monotonic.elapsed());
        if suspended < THRESHOLD { Duration::ZERO } else { suspended }
    }

    /// Returns a time of the monotonic clock as it would be if that clock had counted the suspension.
    pub(super) fn correct(&self, at: tokio::time::Instant) -> tokio::time::Instant {
        earlier(at, self.suspended())
    }
}

/// Moves a time back, at most to the earliest one that the platform can represent.
pub(super) fn earlier(at: tokio::time::Instant, mut by: Duration) -> tokio::time::Instant {
    loop {
        match at.checked_sub(by) {
            Some(earlier) => return earlier,
            None => by /= 2,
        }
    }
}

#[cfg(target_os = "linux")]
fn continuous_clock() -> Duration {
    Duration::try_from(rustix::time::clock_gettime(rustix::time::ClockId::Boottime)).unwrap_or_default()
}

/// A wall clock that is set forward also counts as a suspension, which errs on the safe side.
#[cfg(not(target_os = "linux"))]
fn continuous_clock() -> Duration {
    std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}
