//! Reads `SEED=`, `SEEDS=` and `CASES=` for tests with random cases.
#![allow(clippy::print_stderr)]

/// Returns the seed from `SEED`, or a random one, and the number of cases from `CASES`, or the default.
/// Prints both.
pub(crate) fn seed_and_cases(test: &str, default_cases: u32) -> (u64, u32) {
    let seed = variable("SEED").unwrap_or_else(random_seed);
    let cases =
        variable("CASES").map_or(default_cases, |cases| u32::try_from(cases).expect("a number of cases"));
    eprintln!("{test}: SEED={seed} CASES={cases}");
    (seed, cases)
}

/// Returns the seeds of this run: a fixed range, more by `SEEDS`, or one by `SEED`.
#[allow(clippy::disallowed_methods, reason = "environment variables configure the test")]
pub(crate) fn seeds(default_count: u64) -> Vec<u64> {
    let number = |name| std::env::var(name).ok().and_then(|text: String| text.parse::<u64>().ok());
    match (number("SEED"), number("SEEDS")) {
        (Some(seed), _) => vec![seed],
        (None, count) => (1..=count.unwrap_or(default_count)).collect(),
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
