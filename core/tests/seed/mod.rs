//! Reads `SEED=`, `SEEDS=`, `CASES=` and `LONG=` for tests with random cases.
#![allow(clippy::print_stderr)]

use proptest::test_runner::Config;

fn is_long() -> bool {
    variable("LONG") == Some(1)
}

/// Returns the full number of cases with `LONG=1`, which `make test-nightly` sets, and a hundredth otherwise.
pub(crate) fn scaled(full: u64) -> u64 {
    if is_long() { full } else { full.div_ceil(100) }
}

/// Returns and prints the seed and the number of cases, which `SEED` and `CASES` override.
pub(crate) fn seed_and_cases(test: &str, full_cases: u64) -> (u64, u32) {
    let seed = variable("SEED").unwrap_or_else(campanile_testkit::seed::base);
    let cases = cases(full_cases);
    eprintln!("{test}: SEED={seed} CASES={cases}");
    (seed, cases)
}

/// Returns the settings of a property, and prints them. `PROPTEST_RNG_SEED` and `CASES` override them.
pub(crate) fn property(full_cases: u64) -> Config {
    let config = Config { cases: cases(full_cases), ..Config::default() };
    eprintln!(
        "property: PROPTEST_RNG_SEED={} CASES={}",
        variable("PROPTEST_RNG_SEED").unwrap_or(0),
        config.cases
    );
    config
}

fn cases(full_cases: u64) -> u32 {
    u32::try_from(variable("CASES").unwrap_or(scaled(full_cases))).expect("a number of cases")
}

/// Returns the seeds of this run: a range from the base seed on, more by `SEEDS`, or one by `SEED`.
#[allow(clippy::disallowed_methods, reason = "environment variables configure the test")]
pub(crate) fn seeds(full_count: u64) -> Vec<u64> {
    let number = |name| std::env::var(name).ok().and_then(|text: String| text.parse::<u64>().ok());
    match (number("SEED"), number("SEEDS")) {
        (Some(seed), _) => vec![seed],
        (None, count) => {
            (campanile_testkit::seed::base()..).take(count.unwrap_or(scaled(full_count)) as usize).collect()
        }
    }
}

#[allow(clippy::disallowed_methods, reason = "environment variables configure the test")]
fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect("a number"))
}
