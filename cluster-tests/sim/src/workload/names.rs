//! The names of all resources. There are few, so that clients interfere with each other.

use campanile_testkit::seed::Rng;

/// Number of schedules that clients create one by one.
pub const JOBS: u64 = 28;
/// Number of schedules that are applied as a set.
pub const SETS: u64 = 6;
pub const QUEUES: [&str; 4] = ["batch", "mail", "reports", "slow"];
pub const CALENDARS: [&str; 3] = ["holidays", "nights", "freezes"];
pub const SECRETS: [&str; 2] = ["hook", "other-hook"];
/// A secret that no schedule uses, so that it can be deleted.
pub const UNUSED_SECRET: &str = "unused";

/// The namespaces of the jobs and of the set.
pub const NAMESPACES: [&str; 3] = ["sim", "other", "sets"];
/// The jobs that mostly expect pings. Some also have timers and dependents.
pub const WATCHED: [&str; 3] = ["sim/job-5", "sim/job-9", "other/job-23"];
/// The jobs that mostly run on every worker.
pub const ON_EVERY_WORKER: [&str; 3] = ["sim/job-2", "sim/job-10", "other/job-22"];
/// The handlers of queue targets.
pub const HANDLERS: [&str; 2] = ["render", "deliver"];
/// The freezes, and the silences.
pub const WINDOWS: [&str; 3] = ["upgrade", "move", "audit"];
pub const TOKENS: [&str; 3] = ["ci", "shop", "monitor"];
/// The deployments of the application that declares the set.
pub const DEPLOYMENTS: [&str; 3] = ["a1", "b2", "c3"];
/// The namespace of the sentinels: schedules that no client changes, so that their alerts can be checked.
pub const SENTINELS: &str = "sentinels";
/// The sentinel that always works.
pub const STEADY: &str = "sentinels/steady";
/// Receives the alerts of the sentinels, and accepts all of them.
pub const SENTINEL_RECIPIENT: &str = "http://sentinels.example/ok";
/// The prefix of each [`mark`].
pub const MARK: &str = "mark-";

/// Returns a text that only one request has, as a payload, the key of a timer or an output.
pub fn mark(rng: &mut Rng) -> String {
    format!("{MARK}{:016x}", rng.next_u64())
}

/// Returns the name of the worker with this number.
pub fn worker(number: usize) -> String {
    format!("worker-{number}")
}

/// Returns a random schedule, `namespace/name`.
pub fn job(rng: &mut Rng) -> String {
    let number = rng.below(JOBS);
    let namespace = if number < JOBS * 3 / 4 { "sim" } else { "other" };
    format!("{namespace}/job-{number}")
}
