//! The faults of a run, drawn from its seed before the start. The schedule can be printed, shortened and run again.

use std::fmt;
use std::str::FromStr;

use campanile_testkit::seed::{Rng, Seed};

use super::fault::{Fault, FaultKind, Target};
use super::permanent_fault::PermanentFault;

/// Number of nodes that form the cluster.
pub const FOUNDERS: usize = 3;
/// Number of all nodes; the others may join later.
pub const MACHINES: usize = 5;
/// No fault starts earlier, so that the cluster can form. In milliseconds.
const FIRST_FAULT_AFTER: u64 = 8_000;

/// The faults of a run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FaultSchedule {
    /// In the order of their start.
    pub faults: Vec<Fault>,
    /// A fault that remains after all others have ended.
    pub permanent: Option<PermanentFault>,
}

/// Returns when the faults of a run end, in milliseconds.
pub const fn healed_at(minutes: u64) -> u64 {
    minutes * 60_000 * 7 / 10
}

impl FaultSchedule {
    /// Draws the schedule of a seed.
    pub fn drawn(seed: u64, minutes: u64, kinds: &[FaultKind]) -> Self {
        let (seed, until) = (Seed(seed), healed_at(minutes));
        let mut faults = drawn(&mut seed.rng("faults"), until, kinds);
        if kinds.contains(&FaultKind::OlderVersion) {
            let old = older(&mut seed.rng("older"), until);
            faults.splice(0..0, old);
        }
        Self { faults, permanent: PermanentFault::drawn(&mut seed.rng("lasting"), FOUNDERS, kinds) }
    }

    /// Removes the faults that do not fit into a run of this length.
    #[must_use]
    pub fn within(mut self, minutes: u64) -> Self {
        let until = healed_at(minutes);
        self.faults.retain(|fault| fault.at < until);
        self.faults.iter_mut().for_each(|fault| fault.lasts = fault.lasts.min(until - fault.at));
        self
    }
}

/// Formats one line for each fault.
impl fmt::Display for FaultSchedule {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.faults.iter().try_for_each(|fault| writeln!(out, "{fault}"))?;
        self.permanent.iter().try_for_each(|permanent| writeln!(out, "{permanent}"))
    }
}

impl FromStr for FaultSchedule {
    type Err = String;

    /// Parses the printed lines. A semicolon also separates faults.
    fn from_str(text: &str) -> Result<Self, String> {
        let lines = text.split(['\n', ';']).map(str::trim).filter(|line| !line.is_empty());
        let mut plan = Self::default();
        for line in lines {
            match line.strip_prefix(PermanentFault::BEGINS) {
                Some(rest) => plan.permanent = Some(rest.parse()?),
                None => plan.faults.push(line.parse()?),
            }
        }
        plan.faults.sort_by_key(|fault| fault.at);
        Ok(plan)
    }
}

/// In half of the runs, one or two nodes start with an earlier release and are upgraded later.
fn older(rng: &mut Rng, until: u64) -> Vec<Fault> {
    let count = [0, 0, 1, 2][rng.below(4) as usize];
    let first = rng.below(FOUNDERS as u64) as usize;
    let old = (0..count).map(|n| {
        let target = Target::Node((first + n) % FOUNDERS);
        Fault { at: 0, lasts: (5_000 + rng.below(until)).min(until), kind: FaultKind::OlderVersion, target }
    });
    old.collect()
}

fn drawn(rng: &mut Rng, until: u64, kinds: &[FaultKind]) -> Vec<Fault> {
    let total: u64 = kinds.iter().map(|kind| kind.weight()).sum();
    let (mut plan, mut at) = (Vec::new(), FIRST_FAULT_AFTER);
    if total == 0 {
        return plan;
    }
    // Vary the interval between the runs, so that faults occur both together and alone.
    let pace = 1_500 + rng.below(12_000);
    loop {
        at += 200 + rng.below(pace);
        if at >= until {
            return plan;
        }
        let mut drawn = rng.below(total);
        let kind = kinds.iter().copied().find(|kind| match drawn.checked_sub(kind.weight()) {
            Some(left) => {
                drawn = left;
                false
            }
            None => true,
        });
        let kind = kind.unwrap_or(kinds[0]);
        let target = match rng.below(10) {
            0..6 => Target::Leader,
            _ => Target::Node(rng.below(MACHINES as u64) as usize),
        };
        let lasts = (100 + rng.below(kind.longest())).min(until.saturating_sub(at));
        plan.push(Fault { at, lasts, kind, target });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_fault_schedule_parses_to_itself() {
        for seed in 0..60 {
            let plan = FaultSchedule::drawn(seed, 10, FaultKind::ALL);
            assert_eq!(plan.to_string().parse(), Ok(plan));
        }
        let short =
            "9, kill, leader, 0.2; 8.5, isolate node, 1, 3; for good, permanent node failure, 2".parse();
        let kinds = |plan: FaultSchedule| plan.faults.iter().map(|fault| fault.kind).collect::<Vec<_>>();
        assert_eq!(short.map(kinds), Ok(vec![FaultKind::Isolate, FaultKind::Kill]));
    }

    #[test]
    fn invalid_fault_schedules_are_rejected_with_an_example() {
        for text in
            ["kill", "x, kill, leader, 1", "1, murder, leader, 1", "1, kill, nobody, 1", "for good, 1"]
        {
            let refused = text.parse::<FaultSchedule>().expect_err(text);
            assert!(refused.contains("write \""), "{refused}");
        }
    }
}
