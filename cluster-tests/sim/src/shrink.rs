//! Reduces the faults of a failed run as far as the same violation still occurs.
//!
//! First the run is shortened, which makes all further runs faster. Then parts of the schedule are removed: halves,
//! quarters, down to single faults. Finally the run is shortened again.

use super::fault_schedule::FaultSchedule;
use super::run::{RunConfig, RunReport};

/// A failing run with as few faults as the search could find.
#[derive(Debug)]
pub struct Shrunk {
    /// The smallest configuration that still fails. It records events.
    pub config: RunConfig,
    pub report: RunReport,
    /// The number of runs that were needed.
    pub runs: usize,
}

/// Reduces the faults of a run with a violation of this name, in at most `max_runs` + 1 runs. It stops earlier when
/// `has_time` returns false.
pub fn shrink(
    config: &RunConfig,
    name: &str,
    max_runs: usize,
    has_time: &dyn Fn() -> bool,
    run: impl Fn(&RunConfig) -> RunReport,
) -> Shrunk {
    let mut search = Search { config: config.clone(), name, left: max_runs, has_time, run };
    let whole = Some(config.faults());
    search.config = RunConfig { plan: whole, verbose: false, ..config.clone() };
    search.shorten();
    search.leave_out();
    search.shorten();
    let last = RunConfig { verbose: true, ..search.config };
    let report = (search.run)(&last);
    Shrunk { config: last, report, runs: max_runs - search.left + 1 }
}

struct Search<'a, F> {
    /// The smallest configuration that fails.
    config: RunConfig,
    name: &'a str,
    /// The number of remaining runs.
    left: usize,
    has_time: &'a dyn Fn() -> bool,
    run: F,
}

impl<F: Fn(&RunConfig) -> RunReport> Search<'_, F> {
    fn shorten(&mut self) {
        while self.config.minutes > 1 {
            let minutes = self.config.minutes / 2;
            let plan = self.plan().within(minutes);
            if !self.shows(RunConfig { minutes, plan: Some(plan), ..self.config.clone() }) {
                return;
            }
        }
    }

    fn leave_out(&mut self) {
        if self.plan().permanent.is_some() {
            let plan = FaultSchedule { permanent: None, ..self.plan() };
            self.shows(RunConfig { plan: Some(plan), ..self.config.clone() });
        }
        let mut size = self.plan().faults.len().div_ceil(2);
        while size > 0 && self.may_run() {
            let was = self.plan().faults.len();
            self.leave_out_parts(size);
            // Repeat while it helps: a fault may have been needed only by one that is removed now.
            if size > 1 || self.plan().faults.len() == was {
                size /= 2;
            }
        }
    }

    /// Tries to remove each part of this size. It begins at the end, where faults are most likely irrelevant.
    fn leave_out_parts(&mut self, size: usize) {
        let mut end = self.plan().faults.len();
        while end > 0 && self.may_run() {
            let start = end.saturating_sub(size);
            let mut plan = self.plan();
            plan.faults.drain(start..end.min(plan.faults.len()));
            self.shows(RunConfig { plan: Some(plan), ..self.config.clone() });
            end = start;
        }
    }

    /// Returns whether this configuration fails, and keeps it if so.
    fn shows(&mut self, config: RunConfig) -> bool {
        if !self.may_run() {
            return false;
        }
        self.left -= 1;
        let shows = (self.run)(&config).found.details.iter().any(|(name, _)| *name == self.name);
        if shows {
            self.config = config;
        }
        shows
    }

    fn may_run(&self) -> bool {
        self.left > 0 && (self.has_time)()
    }

    fn plan(&self) -> FaultSchedule {
        self.config.faults()
    }
}

#[cfg(test)]
mod tests {
    use super::super::fault::FaultKind;
    use super::*;

    /// A fake run that fails if its schedule has a kill before a transfer.
    fn fake_run(config: &RunConfig) -> RunReport {
        let mut report = RunReport { plan: config.faults(), ..RunReport::default() };
        let at = |kind| report.plan.faults.iter().find(|fault| fault.kind == kind).map(|fault| fault.at);
        let (kill, transfer) = (at(FaultKind::Kill), at(FaultKind::Transfer));
        if kill.is_some() && transfer.is_some_and(|at| Some(at) > kill) {
            report.found.add("planted", String::new);
        }
        report
    }

    #[test]
    fn shrinking_keeps_only_the_two_faults_that_cause_the_violation() {
        let orders = (1..).map(|seed| RunConfig {
            seed,
            minutes: 10,
            verbose: false,
            kinds: FaultKind::ALL.to_vec(),
            plan: None,
            mutant: None,
        });
        let config = orders.into_iter().find(|config| !fake_run(config).found.is_clean());
        let config = config.expect("some seed draws a kill before a transfer");
        assert!(config.faults().faults.len() > 20);
        let cut = shrink(&config, "planted", 200, &|| true, fake_run);
        let kinds: Vec<FaultKind> = cut.config.faults().faults.iter().map(|fault| fault.kind).collect();
        assert_eq!(kinds, [FaultKind::Kill, FaultKind::Transfer]);
        assert_eq!(cut.config.faults().permanent, None);
        assert!(cut.runs <= 201 && !cut.report.found.is_clean());
    }

    #[test]
    fn shrinking_stops_at_the_run_limit_with_a_schedule_that_still_fails() {
        let config = RunConfig {
            seed: 3,
            minutes: 10,
            verbose: false,
            kinds: FaultKind::ALL.to_vec(),
            plan: None,
            mutant: None,
        };
        let cut = shrink(&config, "planted", 4, &|| true, fake_run);
        assert_eq!(cut.runs, 5);
        assert_eq!(shrink(&config, "planted", 4, &|| false, fake_run).runs, 1, "no time is left");
        assert!(!cut.report.found.is_clean());
    }
}
