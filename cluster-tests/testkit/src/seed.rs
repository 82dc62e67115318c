//! Random numbers for tests. The seed is printed at the start and can be set to repeat a test.
//!
//! The seed decides what a test does and when, not how processes and the network behave. A repeated test has the same
//! plan, but may not fail again. Bugs that are found this way get a transcript test in `core`.

use std::fmt;
use std::time::Duration;

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{RngCore, SeedableRng};

/// The seed of a test.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seed(pub u64);

impl Seed {
    /// Reads `SEED`, or takes [`base`], and prints the seed. Panics if `SEED` is not a number.
    #[allow(clippy::print_stderr, reason = "the output of a failed test must contain its seed")]
    pub fn from_environment() -> Self {
        let seed = Self(env_number("SEED", base()));
        eprintln!("{seed}");
        seed
    }

    /// Returns a generator for one purpose. Other purposes get independent numbers.
    pub fn rng(self, purpose: &str) -> Rng {
        Rng::new(purpose.bytes().fold(self.0, |state, byte| mix(&[state, byte.into()])))
    }
}

impl fmt::Display for Seed {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "seed {0} (SEED={0} repeats the plan)", self.0)
    }
}

/// Returns the seed of tests that are given none. It is fixed, so that a commit fails only for what it has changed.
/// `make test-nightly` sets a new one with `SEED_BASE`.
pub fn base() -> u64 {
    env_number("SEED_BASE", 1)
}

/// Reads a number from an environment variable. Panics if the value is not a number, since the test would otherwise
/// ignore it.
pub fn env_number(name: &str, default: u64) -> u64 {
    match std::env::var(name) {
        Ok(text) => text.parse().unwrap_or_else(|_| panic!("{name}={text}: a whole number is needed")),
        Err(_) => default,
    }
}

/// Returns a pseudo-random number that depends only on `parts`, for a choice that two processes must both know.
pub fn mix(parts: &[u64]) -> u64 {
    parts.iter().fold(0, |state, part| Rng::new(state ^ part).next_u64())
}

/// The random numbers of all tests. The algorithm is fixed, so a seed gives the same numbers on every machine.
#[derive(Debug, Clone)]
pub struct Rng(SplitMix64);

impl Rng {
    pub fn new(seed: u64) -> Self {
        Self(SplitMix64::seed_from_u64(seed))
    }

    pub fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Returns a number below `bound`, which must not be zero.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.next_u64() % bound
    }

    /// Returns `true` with a probability of `chances` percent.
    pub fn percent(&mut self, chances: u64) -> bool {
        self.below(100) < chances
    }

    /// Returns `true` with a probability of one in `chances`.
    pub fn one_in(&mut self, chances: u64) -> bool {
        self.below(chances) == 0
    }

    /// Returns a random element. Panics if the slice is empty.
    pub fn pick<T: Copy>(&mut self, among: &[T]) -> T {
        among[self.below(among.len() as u64) as usize]
    }

    /// Returns an independent generator for a parallel task.
    pub fn fork(&mut self) -> Self {
        Self::new(self.next_u64())
    }

    /// Returns a duration from `min` up to but not including `max`, in whole microseconds.
    pub fn between(&mut self, min: Duration, max: Duration) -> Duration {
        let range = max.saturating_sub(min).as_micros() as u64;
        min + Duration::from_micros(self.below(range.max(1)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_always_gives_the_same_random_numbers() {
        let mut rng = Seed(7).rng("kills");
        let rolled = [rng.below(1000), rng.below(1000), rng.below(1000)];
        let mut again = Seed(7).rng("kills");
        assert_eq!([again.below(1000), again.below(1000), again.below(1000)], rolled);
        assert_ne!(Seed(7).rng("other").next_u64(), Seed(7).rng("kills").next_u64());
        let span = rng.between(Duration::from_millis(5), Duration::from_millis(6));
        assert!((5_000..6_000).contains(&span.as_micros()), "{span:?}");
    }
}
