//! Random numbers: from the thread's generator, or from the simulated process of the current task.

use std::convert::Infallible;

use rand::rngs::ThreadRng;
use rand::{Rng, TryRng};

use super::SimProcess;

#[derive(Debug)]
pub enum Random {
    /// Seeded by the operating system.
    Thread(ThreadRng),
    /// Seeded by a simulation.
    Process(SimProcess),
}

impl Random {
    pub fn current() -> Self {
        SimProcess::current().map_or_else(|| Self::Thread(rand::rng()), Self::Process)
    }
}

/// Fills `bytes` with random bytes. Suitable for keys, except in a simulation.
pub fn fill(bytes: &mut [u8]) {
    Random::current().fill_bytes(bytes);
}

impl TryRng for Random {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(match self {
            Self::Thread(random) => random.next_u32(),
            Self::Process(process) => process.with_random(|random| random.next_u32()),
        })
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(match self {
            Self::Thread(random) => random.next_u64(),
            Self::Process(process) => process.with_random(|random| random.next_u64()),
        })
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        match self {
            Self::Thread(random) => random.fill_bytes(bytes),
            Self::Process(process) => process.with_random(|random| random.fill_bytes(bytes)),
        }
        Ok(())
    }
}
