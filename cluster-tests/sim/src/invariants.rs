//! The invariants that every run must satisfy, one in each file.
//!
//! Invariants see the committed log as the checker applies it, and the calls and requests of the run. They never read
//! from a node. An invariant learns of faults, and so tolerates their effects, only through the
//! [`History`](super::history::History) or the [`Bounds`].

mod after_starts_once;
mod at_least_once;
mod at_most_once;
mod backups_open;
mod bad_worker;
mod begin_before_send;
mod blame;
mod catch_up_policy;
mod chained_firings;
mod clock_gain;
mod defaults;
mod dropped_keys;
mod durable_settles;
mod durable_writes;
mod effect_once;
mod exclusive_attempts;
mod exclusive_runs;
mod firing_ends_once;
mod firing_order;
mod freezes_hold;
mod idempotency_keys;
mod late_starts;
mod leader_epochs;
mod lease_exclusivity;
mod leased_jobs_start;
mod ledgers_match;
mod linearizability;
mod monotonic_log_time;
mod namespace_limits;
mod never_early;
mod no_false_alarm;
mod no_missed_time;
mod no_unscheduled_firing;
mod overlap_policy;
mod paused_schedules;
mod problems_are_reported;
mod queue_limits;
mod rejections_change_nothing;
mod replies_by_key;
mod restore_continues;
mod restore_repeats_nothing;
mod settle_fencing;
mod size_limits;
mod slow_disks;
mod state_machine;
mod success_is_final;
mod timers_fire_once;
mod true_explanations;
mod undone_work;
mod unique_firing;
mod verify_agrees;
mod worker_selection;

#[cfg(test)]
mod detects_violations;
#[cfg(test)]
mod history_builder;

use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::Operation;
use campanile_core::model::definition::Definition;
use campanile_core::model::event::{Event, EventRow};
use campanile_core::model::firing::{FiringId, FiringKind};
use campanile_core::model::reply::{Rejection, Reply};
use campanile_core::primitives::id::{Revision, ScheduleUid};
use campanile_core::primitives::time::{Span, Timestamp};

use super::history::{CommittedEntry, FinalState, SimMillis};
use super::node_settings::NodeSettings;
pub use backups_open::BACKUPS_OPEN;
pub use restore_continues::{RESTORE_CONTINUES, Restore, check_restore};
pub use restore_repeats_nothing::{RESTORE_REPEATS_NOTHING, check_repeats};
pub use true_explanations::{Cause, long_waits};

/// An invariant. It sees every committed entry in order, then the final state.
pub trait Invariant {
    /// Its name in the report, in lower case.
    fn name(&self) -> &'static str;

    /// Checks a committed entry.
    fn step(&mut self, _step: &CommittedEntry<'_>, _found: &mut Findings) {}

    /// Checks the final state.
    fn end(&mut self, _end: &FinalState<'_>, _found: &mut Findings) {}
}

/// The violations of a run. Only the first few of each invariant have a description.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Findings {
    /// The name of the invariant and the description.
    pub details: Vec<(&'static str, String)>,
    /// The number of all violations.
    pub count: usize,
}

/// Maximum number of descriptions for each invariant.
const MAX_DETAILS: usize = 5;

impl Findings {
    pub fn add(&mut self, name: &'static str, what: impl FnOnce() -> String) {
        self.count += 1;
        if self.details.iter().filter(|(known, _)| *known == name).count() < MAX_DETAILS {
            self.details.push((name, what()));
        }
    }

    /// Returns whether there is no violation.
    pub const fn is_clean(&self) -> bool {
        self.count == 0
    }
}

/// The limits and settings of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    /// Maximum lateness of a decision in a healthy cluster.
    pub lateness: Span,
    /// Maximum time without a leader after each failure while a majority works.
    pub failover: Span,
    /// Maximum offset of a majority of the clocks to true time, including `max_clock_ahead`.
    pub clocks: Span,
    /// Maximum time that a process may be stopped between a plan and its proposal.
    pub stall: Span,
    /// Maximum delay until the checker sees an applied entry.
    pub watch: Span,
    /// Setting of the cluster: a scheduled time that is less late than this always fires, whatever the catch-up policy.
    pub failover_grace: Span,
    /// Setting of the cluster: how many missed times of one schedule can fire in one decision.
    pub max_catch_up: usize,
    /// Setting of the cluster: about how many times fit into a tick.
    pub instants_per_tick: usize,
    /// Setting of the cluster: how long due work can wait before its schedule is unhealthy.
    pub grace_period: Span,
}

impl Default for Bounds {
    fn default() -> Self {
        Self {
            lateness: Span::from_secs(10),
            failover: Span::from_secs(15),
            clocks: Span::from_secs(60),
            stall: Span::from_secs(60),
            watch: Span::from_millis(10),
            failover_grace: Span::from_secs(30),
            max_catch_up: 1_000,
            instants_per_tick: 3_000,
            grace_period: NodeSettings::default().pace.grace_period,
        }
    }
}

/// Returns all invariants with the default bounds.
pub fn all() -> Vec<Box<dyn Invariant>> {
    with(Bounds::default())
}

/// Returns all invariants with these bounds.
pub fn with(bounds: Bounds) -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(unique_firing::UniqueFiring::default()),
        Box::new(no_unscheduled_firing::NoUnscheduledFiring::default()),
        Box::new(firing_order::FiringOrder::default()),
        Box::new(never_early::NeverEarly::new(bounds)),
        Box::new(no_missed_time::NoMissedTime::new(bounds)),
        Box::new(catch_up_policy::CatchUpPolicy::new(bounds)),
        Box::new(paused_schedules::PausedSchedules),
        Box::new(overlap_policy::OverlapPolicy),
        Box::new(monotonic_log_time::MonotonicLogTime::default()),
        Box::new(leader_epochs::LeaderEpochs::default()),
        Box::new(rejections_change_nothing::RejectionsChangeNothing),
        Box::new(state_machine::StateMachine::default()),
        Box::new(size_limits::SizeLimits::new(bounds)),
        Box::new(lease_exclusivity::LeaseExclusivity::default()),
        Box::new(settle_fencing::SettleFencing::default()),
        Box::new(exclusive_attempts::ExclusiveAttempts::new(bounds)),
        Box::new(success_is_final::SuccessIsFinal::new(bounds)),
        Box::new(firing_ends_once::FiringEndsOnce::new(bounds)),
        Box::new(begin_before_send::BeginBeforeSend::new(bounds)),
        Box::new(at_least_once::AtLeastOnce::default()),
        Box::new(at_most_once::AtMostOnce::default()),
        Box::new(defaults::CommandsStartOnce),
        Box::new(exclusive_runs::ExclusiveRuns::default()),
        Box::new(late_starts::LateStarts::default()),
        Box::new(true_explanations::TrueExplanations::default()),
        Box::new(defaults::LastTimeRuns),
        Box::new(defaults::FailuresSkipNothing::default()),
        Box::new(leased_jobs_start::LeasedJobsStart::new(bounds)),
        Box::new(queue_limits::QueueLimits::default()),
        Box::new(chained_firings::ChainedFirings::default()),
        Box::new(after_starts_once::AfterStartsOnce::default()),
        Box::new(timers_fire_once::TimersFireOnce::new(bounds)),
        Box::new(freezes_hold::FreezesHold::default()),
        Box::new(namespace_limits::NamespaceLimits::default()),
        Box::new(worker_selection::WorkerSelection),
        Box::new(bad_worker::BadWorker::default()),
        Box::new(blame::Blame::default()),
        Box::new(problems_are_reported::ProblemsAreReported::new(bounds)),
        Box::new(no_false_alarm::NoFalseAlarm::new(bounds)),
        Box::new(slow_disks::SlowDisks::new(bounds)),
        Box::new(effect_once::EffectOnce::default()),
        Box::new(idempotency_keys::IdempotencyKeys::default()),
        Box::new(durable_writes::DurableWrites::new(bounds)),
        Box::new(durable_settles::DurableSettles::new(bounds)),
        Box::new(linearizability::Linearizability::new(bounds)),
        Box::new(ledgers_match::LedgersMatch),
        Box::new(verify_agrees::VerifyAgrees),
        Box::new(backups_open::BackupsOpen::default()),
    ]
}

/// Describes where two states begin to differ.
pub fn difference(found: &Machine, expected: &Machine) -> String {
    let [found, expected] = [found, expected].map(|machine| format!("{machine:?}"));
    let equal = found.chars().zip(expected.chars()).take_while(|(one, other)| one == other).count();
    let [found, expected] = [found, expected]
        .map(|text| text.chars().skip(equal.saturating_sub(100)).take(150).collect::<String>());
    format!("…{found}… instead of …{expected}…")
}

/// Invariants that read the whole state run only if the log index is a multiple of this.
const SAMPLE: u64 = 256;

/// Returns whether the state machine accepted the command: it is from the current leader and does not move the log's
/// time back. Other commands have no effect.
fn is_admitted(step: &CommittedEntry<'_>) -> bool {
    !matches!(step.reply, Reply::Rejected(Rejection::StaleEpoch(_) | Rejection::ClockBehind(_)))
}

/// Returns the firing of a row if it was scheduled, and the revision of its schedule. If a scheduled time has a
/// firing for each worker, returns only the first one.
fn scheduled_firing(row: &EventRow) -> Option<(FiringId, Revision, FiringKind)> {
    match row.event {
        Event::Fired {
            firing, revision, kind: kind @ (FiringKind::Scheduled | FiringKind::CatchUp), ..
        } if firing.run.0 == 0 => Some((firing, revision, kind)),
        _ => None,
    }
}

/// Returns the definition that a firing of this entry runs with. A firing that begins and ends within the entry is in
/// neither state, so the definition of its schedule is used. That would be wrong only for a notification, which never
/// ends so early.
fn definition_of<'a>(step: &CommittedEntry<'a>, id: FiringId) -> Option<&'a Definition> {
    let firing = step.before.firing(id).or_else(|| step.after.firing(id));
    firing.map(|firing| &*firing.definition).or_else(|| Some(&*step.before.schedule(id.uid)?.definition))
}

/// Returns whether a firing waits for a ping.
fn expects_ping(step: &CommittedEntry<'_>, id: FiringId) -> bool {
    definition_of(step, id).is_some_and(|definition| definition.target.ping().is_some())
}

/// With `deliver: every_worker`, one scheduled time creates a firing for each worker. Returns whether this is one of
/// them other than the first, so that the caller can count the time once.
fn is_for_further_worker(step: &CommittedEntry<'_>, id: FiringId) -> bool {
    let mut assigned = step.rows.iter().filter_map(|row| match row.event {
        Event::WorkerAssigned { firing, .. } => Some(firing),
        _ => None,
    });
    let first = assigned.find(|other| (other.uid, other.scheduled_at) == (id.uid, id.scheduled_at));
    first.is_some_and(|first| first != id) && assigned.any(|other| other == id)
}

/// Returns true if a firing still waits for one ephemeral worker, and this entry says that the worker has left.
fn lost_its_only_worker(step: &CommittedEntry<'_>, id: FiringId) -> bool {
    let (Operation::UpdateWorkers(update), Some(firing)) = (&step.command.body, step.before.firing(id))
    else {
        return false;
    };
    let has_left = |worker: &Arc<str>| {
        update.removed.contains(worker)
            && !step.before.roster().workers().contains_key(&(update.queue.clone(), worker.clone()))
    };
    firing.lease().is_none() && firing.worker.as_deref().is_some_and(has_left)
}

/// Returns whether the entry ended a pause of a schedule.
fn resumes(step: &CommittedEntry<'_>, uid: ScheduleUid) -> bool {
    step.rows.iter().any(|row| matches!(row.event, Event::Resumed { uid: of, .. } if of == uid))
}

/// Converts a true time to a moment of the run. `now` and `moment` are the same point in time. Times before the run are
/// 0.
fn moment_of(at: Timestamp, now: Timestamp, moment: SimMillis) -> SimMillis {
    if at >= now {
        moment.saturating_add(at.since(now).as_millis())
    } else {
        moment.saturating_sub(now.since(at).as_millis())
    }
}
