//! Benchmarks of the release binary with three real processes on this machine.
//!
//! Each phase starts its own cluster. A result is the median of several runs, which are also reported. The nodes, the
//! webhook receiver and the benchmark share the CPU cores, and the results are not corrected for that.
//!
//! `cargo run --release -p campanile-cluster-tests --bin bench -- [--quick] [--only PHASE]…`; writes
//! `target/bench.json`.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "printing is what a bench does")]

mod absence;
mod catch_up;
mod cluster_fixture;
mod commands;
mod commit;
mod deliver;
mod drain;
mod failover;
mod lateness;
mod load;
mod metrics;
mod report;
mod size;
mod sizing;
mod steal;
mod week;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use campanile_testkit::seed::Seed;

use report::Report;
use steal::CpuTimes;

/// The phases in the order in which they run.
const PHASES: [&str; 11] = [
    "catch_up", "week", "size", "sizing", "commit", "deliver", "drain", "commands", "lateness", "absence",
    "failover",
];

/// The options of the benchmark.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    pub(crate) seed: Seed,
    /// Uses a tenth of all sizes. The results are not meaningful, but the run tests the benchmark, and
    /// `deploy/build-release.sh` uses it as the workload for profile-guided optimization.
    pub(crate) quick: bool,
    only: Vec<String>,
}

impl Plan {
    fn from_arguments() -> Result<Self> {
        let mut plan = Self { seed: Seed::from_environment(), quick: false, only: Vec::new() };
        let mut arguments = std::env::args().skip(1);
        while let Some(argument) = arguments.next() {
            match argument.as_str() {
                "--quick" => plan.quick = true,
                "--only" => plan.only.push(arguments.next().context("--only needs the name of a phase")?),
                other => bail!("unknown argument {other:?}: known are --quick and --only PHASE"),
            }
        }
        match plan.only.iter().find(|name| !PHASES.contains(&name.as_str())) {
            Some(name) => bail!("no phase {name:?}: known are {}", PHASES.join(", ")),
            None => Ok(plan),
        }
    }

    fn wants(&self, phase: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|name| name == phase)
    }

    /// Returns `whole`, or a tenth of it for a quick run.
    pub(crate) fn scaled(&self, whole: usize) -> usize {
        if self.quick { whole / 10 } else { whole }
    }

    /// Returns how often a measurement is repeated.
    pub(crate) fn runs(&self) -> usize {
        if self.quick { 1 } else { 3 }
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let plan = Plan::from_arguments()?;
    let mut report = Report::default();
    for phase in PHASES.into_iter().filter(|phase| plan.wants(phase)) {
        println!("== {phase}");
        let before = CpuTimes::now();
        match phase {
            "catch_up" => catch_up::measure(&plan, &mut report)?,
            "week" => week::measure(&plan, &mut report).await?,
            "size" => size::measure(&plan, &mut report).await?,
            "sizing" => sizing::measure(&plan, &mut report).await?,
            "commit" => commit::measure(&plan, &mut report).await?,
            "deliver" => deliver::measure(&plan, &mut report).await?,
            "drain" => drain::measure(&plan, &mut report).await?,
            "commands" => commands::measure(&plan, &mut report).await?,
            "lateness" => lateness::measure(&plan, &mut report).await?,
            "absence" => absence::measure(&plan, &mut report).await?,
            _ => failover::measure(&plan, &mut report).await?,
        }
        if let Some(percent) = before.and_then(|before| CpuTimes::now()?.stolen_percent_since(before)) {
            println!("   the host of this machine took {percent}% of the processor time");
        }
    }
    report.end();
    println!("\n{report}");
    if plan.quick {
        println!("A quick run: to see that it runs, not to be quoted.");
    }
    let file = target()?.join("bench.json");
    std::fs::write(&file, report.json()).with_context(|| file.display().to_string())?;
    println!("Written to {}", file.display());
    Ok(())
}

/// Returns `target/`, two levels above this binary.
fn target() -> Result<PathBuf> {
    let binary = std::env::current_exe()?;
    let target = binary.parent().and_then(Path::parent).context("the binary is in target/<profile>")?;
    Ok(target.to_owned())
}
