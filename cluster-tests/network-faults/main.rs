//! `make network-faults`: breaks the network between real nodes, and checks their history.
//!
//! Each scenario is a process in a network namespace of its own, which has no link to the machine. The arguments select
//! scenarios by the start of their names. `JOBS` run at once, 3 by default. Those that begin with `jobs-`
//! need the SDKs, so only `make failover` runs them.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    clippy::unwrap_used,
    reason = "a test that reports to its terminal"
)]

mod disks;
mod distance;
mod failover;
mod jobs;
mod lab;
mod machine;
mod network;
mod partitions;
mod proxy;
mod receivers;
mod ticker;
mod two_clusters;
mod workers;

use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicUsize, Ordering};

use campanile_testkit::seed::{Seed, env_number};

use crate::disks::Fault::{Slow, Stalls};
use crate::disks::Victims;
use crate::failover::{Fault, Strain, Victim};
use crate::machine::Failure;
use crate::proxy::Route;

/// Names the scenario that a child process runs.
const INSIDE: &str = "NETWORK_FAULTS_SCENARIO";

/// Declares `SCENARIOS` with their names, and `run`, which runs one and returns its measurements.
macro_rules! scenarios {
    ($($name:literal => $run:expr,)*) => {
        const SCENARIOS: &[&str] = &[$($name),*];

        async fn run(name: &str) -> String {
            match name {
                $($name => Box::pin($run).await,)*
                _ => panic!("there is no scenario {name}"),
            }
        }
    };
}

scenarios! {
    "delay-45-idle" => distance::idle(45),
    "delay-60-idle" => distance::idle(60),
    "delay-160-idle" => distance::idle(160),
    "delay-200-idle" => distance::idle(200),
    "delay-160-failover" => distance::failover([80, 80, 80], Some(4.0)),
    "delay-200-failover" => distance::failover([100, 100, 100], None),
    "delay-regions-failover" => distance::failover([2, 58, 102], Some(4.0)),
    "delay-160-first-start" => distance::first_start(160),
    "isolate" => partitions::cut(partitions::Cut::Leader),
    "oneway-out" => partitions::cut(partitions::Cut::FromLeader),
    "oneway-in" => partitions::cut(partitions::Cut::ToLeader),
    "one-follower" => partitions::cut(partitions::Cut::OneFollower),
    "follower-deaf" => partitions::cut(partitions::Cut::ToFollower),
    "flap" => partitions::flap(),
    "loss-5" => partitions::loss(5),
    "loss-20" => partitions::loss(20),
    "forget-peers" => partitions::forget_connections(),
    "stop-2" => partitions::stop_leader(),
    "frozen-disk" => disks::freeze_leader(),
    "one-name" => failover::one_name(),
    "no-receiver-rare-jobs" => receivers::rare_jobs(),
    "second-moved-wipe" => two_clusters::moved_and_wiped(),
    "second-grown" => two_clusters::grown(),
    "jobs-kill-leader" => failover::measure(Fault::Kill, Victim::Leader, Route::Direct),
    "jobs-kill-own" => failover::measure(Fault::Kill, Victim::Own, Route::Direct),
    "jobs-kill-both" => failover::measure(Fault::Kill, Victim::Both, Route::Direct),
    "jobs-kill-haproxy" => failover::measure(Fault::Kill, Victim::Both, Route::HaProxy),
    "jobs-kill-nginx" => failover::measure(Fault::Kill, Victim::Both, Route::Nginx),
    "jobs-suspend-leader" => failover::measure(Fault::Suspend, Victim::Leader, Route::Direct),
    "jobs-suspend-own" => failover::measure(Fault::Suspend, Victim::Own, Route::Direct),
    "jobs-suspend-both" => failover::measure(Fault::Suspend, Victim::Both, Route::Direct),
    "jobs-suspend-haproxy" => failover::measure(Fault::Suspend, Victim::Both, Route::HaProxy),
    "jobs-suspend-nginx" => failover::measure(Fault::Suspend, Victim::Both, Route::Nginx),
    "jobs-drop-leader" => failover::measure(Fault::BlackHole, Victim::Leader, Route::Direct),
    "jobs-drop-own" => failover::measure(Fault::BlackHole, Victim::Own, Route::Direct),
    "jobs-drop-both" => failover::measure(Fault::BlackHole, Victim::Both, Route::Direct),
    "jobs-drop-haproxy" => failover::measure(Fault::BlackHole, Victim::Both, Route::HaProxy),
    "jobs-drop-nginx" => failover::measure(Fault::BlackHole, Victim::Both, Route::Nginx),
    "jobs-partition-leader" => failover::measure(Fault::Partition, Victim::Leader, Route::Direct),
    "jobs-partition-own" => failover::measure(Fault::Partition, Victim::Own, Route::Direct),
    "jobs-partition-both" => failover::measure(Fault::Partition, Victim::Both, Route::Direct),
    "jobs-partition-haproxy" => failover::measure(Fault::Partition, Victim::Both, Route::HaProxy),
    "jobs-partition-nginx" => failover::measure(Fault::Partition, Victim::Both, Route::Nginx),
    "jobs-machine-kill-leader" => machine::fail(Failure::PowerLoss, true),
    "jobs-machine-kill-follower" => machine::fail(Failure::PowerLoss, false),
    "jobs-machine-suspend-leader" => machine::fail(Failure::Suspend, true),
    "jobs-machine-suspend-follower" => machine::fail(Failure::Suspend, false),
    "jobs-machine-shutdown-leader" => machine::fail(Failure::Shutdown, true),
    "jobs-machine-shutdown-follower" => machine::fail(Failure::Shutdown, false),
    "jobs-disk-2s-leader" => disks::measure(Slow(2), Victims::Leader),
    "jobs-disk-2s-own" => disks::measure(Slow(2), Victims::Own),
    "jobs-disk-2s-followers" => disks::measure(Slow(2), Victims::Followers),
    "jobs-disk-2s-all" => disks::measure(Slow(2), Victims::All),
    "jobs-disk-stalls-leader" => disks::measure(Stalls, Victims::Leader),
    "jobs-disk-stalls-own" => disks::measure(Stalls, Victims::Own),
    "jobs-disk-stalls-followers" => disks::measure(Stalls, Victims::Followers),
    "jobs-disk-stalls-all" => disks::measure(Stalls, Victims::All),
    "jobs-disk-5s-followers" => disks::measure(Slow(5), Victims::Followers),
    "jobs-disk-5s-all" => disks::measure(Slow(5), Victims::All),
    "jobs-disk-8s-followers" => disks::measure(Slow(8), Victims::Followers),
    "jobs-disk-8s-all" => disks::measure(Slow(8), Victims::All),
    "jobs-disk-25s-followers" => disks::measure(Slow(25), Victims::Followers),
    "jobs-disk-25s-all" => disks::measure(Slow(25), Victims::All),
    "jobs-distant" => failover::stay(Strain::Distance),
    "jobs-busy" => failover::stay(Strain::BusyLoops),
}

fn main() -> ExitCode {
    if let Ok(name) = std::env::var(INSIDE) {
        println!("{}", tokio::runtime::Runtime::new().unwrap().block_on(run(&name)));
        return ExitCode::SUCCESS;
    }
    if let Err(why) = network::check_machine() {
        eprintln!("The network faults are NOT tested: {why}");
        return ExitCode::from(2);
    }
    let wanted: Vec<String> = std::env::args().skip(1).collect();
    let is_wanted = |name: &&str| {
        (wanted.is_empty() && !name.starts_with("jobs-"))
            || wanted.iter().any(|start| name.starts_with(start))
    };
    let names: Vec<&str> = SCENARIOS.iter().copied().filter(is_wanted).collect();
    if names.is_empty() {
        eprintln!("No scenario begins with that. There are: {}", SCENARIOS.join(", "));
        return ExitCode::from(2);
    }
    let (seed, next, failed) = (Seed::from_environment(), AtomicUsize::new(0), AtomicUsize::new(0));
    std::thread::scope(|scope| {
        for _ in 0..env_number("JOBS", 3) {
            scope.spawn(|| {
                while let Some(name) = names.get(next.fetch_add(1, Ordering::Relaxed)) {
                    failed.fetch_add(usize::from(!run_in_namespace(name, seed)), Ordering::Relaxed);
                }
            });
        }
    });
    let failed = failed.into_inner();
    println!("{} of {} scenarios have passed", names.len() - failed, names.len());
    ExitCode::from(u8::from(failed > 0))
}

/// Runs one scenario, prints its result, and returns whether it has passed.
fn run_in_namespace(name: &str, seed: Seed) -> bool {
    let mut command = Command::new("unshare");
    command
        .args(["--net", "--mount"])
        .arg(std::env::current_exe().unwrap())
        .env(INSIDE, name)
        .env("SEED", seed.0.to_string());
    let output = command.output().unwrap();
    match output.status.success() {
        true => println!("{name:24} ok    {}", String::from_utf8_lossy(&output.stdout).trim()),
        false => println!("{name:24} FAILED\n{}", String::from_utf8_lossy(&output.stderr)),
    }
    output.status.success()
}
