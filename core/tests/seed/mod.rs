//! Reads `SEED=`, `SEEDS=`, `CASES=` and `LONG=` for tests with random cases.
#![allow(clippy::print_stderr)]

use proptest::test_runner::{Config, RngSeed};

fn is_long() -> bool {
    variable("LONG") == Some(1)
}

/// Returns the full number of cases with `LONG=1`, which `make test-all` sets, and a hundredth otherwise.
pub(crate) fn scaled(full: u64) -> u64 {
    if is_long() { full } else { full.div_ceil(100) }
}

/// Returns and prints the seed and the number of cases, which `SEED` and `CASES` override. Only a long run takes a
/// random seed.
pub(crate) fn seed_and_cases(test: &str, full_cases: u64) -> (u64, u32) {
    let seed = variable("SEED").unwrap_or_else(|| if is_long() { random_seed() } else { 1 });
    let cases = u32::try_from(variable("CASES").unwrap_or(scaled(full_cases))).expect("a number of cases");
    eprintln!("{test}: SEED={seed} CASES={cases}");
    (seed, cases)
}

/// Returns the settings of a property with [`seed_and_cases`].
pub(crate) fn property(full_cases: u64) -> Config {
    let (seed, cases) = seed_and_cases("property", full_cases);
    Config { cases, rng_seed: RngSeed::Fixed(seed), ..Config::default() }
}

/// Returns the seeds of this run: a fixed range, more by `SEEDS`, or one by `SEED`.
#[allow(clippy::disallowed_methods, reason = "environment variables configure the test")]
pub(crate) fn seeds(full_count: u64) -> Vec<u64> {
    let number = |name| std::env::var(name).ok().and_then(|text: String| text.parse::<u64>().ok());
    match (number("SEED"), number("SEEDS")) {
        (Some(seed), _) => vec![seed],
        (None, count) => (1..=count.unwrap_or(scaled(full_count))).collect(),
    }
}

#[allow(clippy::disallowed_methods, reason = "environment variables configure the test")]
fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect("a number"))
}

#[allow(clippy::disallowed_types, reason = "any source of randomness will do; the seed is printed")]
fn random_seed() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(1, |since| since.as_nanos() as u64 % 1_000_000_007)
}
