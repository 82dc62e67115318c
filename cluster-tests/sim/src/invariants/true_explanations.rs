//! `explain` names what a run of a [plain job](crate::workload::plain) has really waited for.
//!
//! A run can wait for several things. One that is named must have held it at the end, for a good part of the time, or be a
//! freeze that has held it at all. A worker or a node is to blame only if nothing else has held the run nearly always.

use std::collections::BTreeMap;

use campanile_api::explain::Explanation;
use campanile_core::machine::Machine;
use campanile_core::machine::command::Operation;
use campanile_core::model::event::{Event, EventRow};
use campanile_core::model::firing::{Firing, FiringId};
use campanile_core::model::maintenance::MaintenanceKind;
use campanile_core::primitives::time::{Span, Timestamp};

use super::defaults::plain_job;
use super::{Findings, Invariant};
use crate::history::{CommittedEntry, FinalState};

/// Shorter waits are not compared.
const LONG_WAIT: Span = Span::from_secs(3);
/// Longer than a freeze of the workload lasts, with its replacements.
const LONGEST_FREEZE: Span = Span::from_secs(60);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    Outage,
    Freeze,
    PreviousRun,
    /// No worker or node has taken it.
    NoTaker,
}

impl Cause {
    /// Returns the cause for which an explanation says that the run was skipped, or has started late.
    pub fn named_in(explanation: &Explanation) -> Option<Self> {
        let text = match explanation.latency.iter().find(|step| step.to == "attempt_started") {
            Some(start) => start.cause.as_deref()?,
            None => explanation.text.split_once("was skipped: ")?.1.split(", and").next()?,
        };
        let phrases = [
            ("no working leader", Self::Outage),
            ("the cluster was not able", Self::Outage),
            ("a freeze held it", Self::Freeze),
            ("the previous run", Self::PreviousRun),
            ("it waited for ", Self::PreviousRun),
        ];
        Some(
            phrases
                .into_iter()
                .find(|(phrase, _)| text.contains(phrase))
                .map_or(Self::NoTaker, |(_, cause)| cause),
        )
    }
}

/// Returns the scheduled runs of plain jobs that have waited long for their first attempt or their skip, with the name of each job.
pub fn long_waits(machine: &Machine, rows: &[(u64, EventRow)]) -> Vec<(FiringId, String)> {
    let (mut decided, mut found) = (BTreeMap::new(), Vec::new());
    for (_, row) in rows {
        match &row.event {
            Event::Fired { firing, kind, .. } if kind.is_scheduled() => _ = decided.insert(*firing, row.at),
            Event::AttemptStarted { firing, .. } | Event::AttemptEnded { firing, .. } => {
                let is_long = decided.remove(firing).is_some_and(|at| row.at.since(at) >= LONG_WAIT);
                let job = plain_job(machine, firing.uid)
                    .filter(|job| is_long && job.definition.target.ping().is_none());
                found.extend(job.map(|job| (*firing, job.name.to_string())));
            }
            _ => {}
        }
    }
    found
}

#[derive(Debug, Default)]
pub(super) struct TrueExplanations {
    waiting: BTreeMap<FiringId, Wait>,
    ended: BTreeMap<FiringId, Wait>,
    /// When an active freeze was replaced. It keeps its start, so it counts from then also for the jobs that it selects only now.
    replaced_at: Vec<Timestamp>,
}

#[derive(Debug, Default)]
struct Wait {
    /// Its length in milliseconds.
    total: u64,
    /// For how many of them each cause has held the run. Of several outages, the longest counts.
    parts: BTreeMap<Cause, u64>,
    /// By how many milliseconds its decision was late. A skip counts that time too.
    before: u64,
    /// The longest stall or change of the leader, in milliseconds. The ledger records only some of those as an outage.
    stall: u64,
    /// For how many milliseconds an earlier run was ahead of it, running or not, and whether one still was at the end.
    in_line: (u64, bool),
    /// What has held it last.
    last: Vec<Cause>,
}

impl Wait {
    fn is_explained_by(&self, cause: Cause) -> bool {
        match cause {
            Cause::Outage | Cause::Freeze if 3 * self.before >= self.total => true,
            Cause::Outage if 4 * self.stall >= self.total => true,
            Cause::Freeze if self.parts.contains_key(&cause) => true,
            // Runs "go one at a time, in the order of their scheduled times", so a run also waits for one that has no worker yet.
            Cause::PreviousRun if self.in_line.1 || 4 * self.in_line.0 >= self.total => true,
            Cause::NoTaker => self.parts.values().all(|part| 10 * part < 9 * self.total),
            _ => {
                self.last.contains(&cause)
                    || self.parts.get(&cause).is_some_and(|part| 4 * part >= self.total)
            }
        }
    }
}

/// Returns what holds a run at a time, apart from an outage.
fn causes(state: &Machine, id: FiringId, at: Timestamp) -> Vec<Cause> {
    let is_frozen = state
        .schedule(id.uid)
        .is_some_and(|job| state.windows().of(MaintenanceKind::Freeze, job, at).is_some());
    let is_rival = |other: &Firing| {
        other.id != id && other.lease().is_some() && other.payload.is_none() && other.timer.0.is_none()
    };
    let is_blocked = state.live_firings_of(id.uid).any(|other| is_rival(other));
    [is_frozen.then_some(Cause::Freeze), is_blocked.then_some(Cause::PreviousRun)]
        .into_iter()
        .flatten()
        .collect()
}

impl Invariant for TrueExplanations {
    fn name(&self) -> &'static str {
        "explain names the true cause"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, _: &mut Findings) {
        let (since, now) = (step.before.clock(), step.after.clock());
        let stall = match &step.command.body {
            Operation::Tick(tick) => tick.stalled_for.0,
            Operation::LeaderEpoch(new) => now.since(new.leaderless_since.unwrap_or(since).min(since)),
            _ => Span::ZERO,
        };
        for (id, wait) in &mut self.waiting {
            wait.stall = wait.stall.max(stall.as_millis());
            wait.total += now.since(since).as_millis();
            let is_ahead =
                |other: &Firing| other.id < *id && other.payload.is_none() && other.timer.0.is_none();
            let is_in_line = step.before.live_firings_of(id.uid).any(|other| is_ahead(other));
            wait.in_line =
                (wait.in_line.0 + u64::from(is_in_line) * now.since(since).as_millis(), is_in_line);
            wait.last = causes(step.before, *id, since);
            wait.last
                .iter()
                .for_each(|cause| *wait.parts.entry(*cause).or_default() += now.since(since).as_millis());
            wait.last.extend(causes(step.before, *id, now));
        }
        for row in step.rows {
            match &row.event {
                Event::MaintenancePut { window, .. }
                    if window.kind == MaintenanceKind::Freeze && window.from < now =>
                {
                    self.replaced_at.push(now);
                }
                Event::Outage { from, to } => {
                    for (id, wait) in &mut self.waiting {
                        let longest = wait.parts.entry(Cause::Outage).or_default();
                        *longest = to
                            .since((id.scheduled_at + Span::from_millis(wait.before)).max(*from))
                            .as_millis()
                            .max(*longest);
                    }
                }
                Event::Fired { firing, kind, .. }
                    if kind.is_scheduled() && step.as_step().has_format_12() =>
                {
                    self.waiting.extend(plain_job(step.after, firing.uid).map(|_| {
                        (
                            *firing,
                            Wait { before: now.since(firing.scheduled_at).as_millis(), ..Wait::default() },
                        )
                    }));
                }
                Event::AttemptStarted { firing, .. } => {
                    self.ended.extend(
                        self.waiting.remove(firing).map(|wait| (*firing, Wait { before: 0, ..wait })),
                    );
                }
                Event::AttemptEnded { firing, .. } => self.ended.extend(self.waiting.remove_entry(firing)),
                _ => {}
            }
        }
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        for (id, explanation) in &end.history.explanations {
            let Some((wait, cause)) = self.ended.get(id).zip(Cause::named_in(explanation)) else { continue };
            let is_near = |at: &Timestamp| {
                (id.scheduled_at
                    ..=id.scheduled_at + Span::from_millis(wait.before + wait.total) + LONGEST_FREEZE)
                    .contains(at)
            };
            let is_in_replaced_freeze = cause == Cause::Freeze && self.replaced_at.iter().any(is_near);
            if !wait.is_explained_by(cause) && !is_in_replaced_freeze {
                found.add(self.name(), || {
                    format!("{id:?} had {wait:?}, and not {cause:?}: {}", explanation.text)
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_worker_is_not_to_blame_for_the_previous_run() {
        let wait = Wait {
            total: 10_000,
            parts: [(Cause::PreviousRun, 9_500), (Cause::Outage, 1_000)].into(),
            ..Wait::default()
        };
        let accepted = [Cause::Outage, Cause::Freeze, Cause::PreviousRun, Cause::NoTaker]
            .map(|it| wait.is_explained_by(it));
        assert_eq!(accepted, [false, false, true, false]);
    }

    #[test]
    fn the_previous_run_is_not_to_blame_if_it_has_ended_early_in_the_wait() {
        let wait = |in_line| Wait {
            total: 10_000,
            parts: [(Cause::PreviousRun, 100)].into(),
            in_line,
            ..Wait::default()
        };
        assert!(!wait((2_000, false)).is_explained_by(Cause::PreviousRun));
        assert!(wait((6_000, false)).is_explained_by(Cause::PreviousRun));
    }
}
