//! Measures the CPU time of this thread. Unlike the wall clock, it stands still while other processes run.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

pub struct Stopwatch(Duration);

impl Stopwatch {
    pub fn start() -> Self {
        Self(used())
    }

    pub fn elapsed(&self) -> Duration {
        used() - self.0
    }
}

fn used() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().expect("CPU time is not negative")
}
