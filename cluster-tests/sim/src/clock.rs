//! Simulated clocks of the nodes: true time with an offset and a drift.

use std::sync::atomic::{AtomicI64, Ordering};

use campanile_core::primitives::time::Timestamp;
use campanile_server::clock::WallClock;
use tokio::time::Instant;

/// The true time of the run. No node can read it.
#[derive(Debug, Clone, Copy)]
pub struct SimTime {
    /// The time at which the run started.
    pub base: Timestamp,
    began: Instant,
}

impl SimTime {
    /// Starts at `base`.
    pub fn begin(base: Timestamp) -> Self {
        Self { base, began: Instant::now() }
    }

    /// Returns the current time.
    pub fn now(&self) -> Timestamp {
        self.at(self.moment())
    }

    /// Returns the time at a moment of the run.
    pub fn at(&self, moment: u64) -> Timestamp {
        Timestamp::from_millis(self.base.as_millis() + moment as i64)
    }

    /// Returns the virtual milliseconds since the start of the run.
    pub fn moment(&self) -> u64 {
        self.began.elapsed().as_millis() as u64
    }

    fn micros(&self) -> i64 {
        self.base.as_millis() * 1_000 + self.began.elapsed().as_micros() as i64
    }
}

/// The wall clock of one node. It keeps its offset when the node restarts.
#[derive(Debug)]
pub struct NodeClock {
    time: SimTime,
    /// Offset to true time in microseconds, at the time of the last change.
    ahead: AtomicI64,
    /// Microseconds that the clock gains per second.
    drift: AtomicI64,
    /// Time of the last change, in microseconds of true time.
    since: AtomicI64,
}

impl NodeClock {
    /// Creates a correct clock. It is never freed, because nodes copy the reference.
    pub fn accurate(time: SimTime) -> &'static Self {
        let clock = Self { time, ahead: 0.into(), drift: 0.into(), since: time.micros().into() };
        Box::leak(Box::new(clock))
    }

    /// Returns the offset to true time in milliseconds; negative if the clock is behind.
    pub fn ahead_millis(&self) -> i64 {
        self.ahead_at(self.time.micros()).div_euclid(1_000)
    }

    /// Sets the offset in milliseconds and the drift in microseconds per second.
    pub fn set(&self, ahead_millis: i64, drift: i64) {
        self.ahead.store(ahead_millis * 1_000, Ordering::Relaxed);
        self.drift.store(drift, Ordering::Relaxed);
        self.since.store(self.time.micros(), Ordering::Relaxed);
    }

    fn ahead_at(&self, micros: i64) -> i64 {
        let passed = micros - self.since.load(Ordering::Relaxed);
        let gained = i128::from(passed) * i128::from(self.drift.load(Ordering::Relaxed)) / 1_000_000;
        self.ahead.load(Ordering::Relaxed) + gained as i64
    }
}

impl WallClock for NodeClock {
    fn micros(&self) -> i128 {
        let micros = self.time.micros();
        i128::from(micros + self.ahead_at(micros))
    }
}
