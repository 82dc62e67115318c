//! Notices permanent workers that stop asking for work, and schedules that have a worker again.
//!
//! The state machine records each change and adds the notices.

use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_core::command::{Operation, UpdateRoster};
use campanile_core::machine::Machine;
use campanile_core::query;
use campanile_core::roster::WorkerProfile;
use campanile_core::schedule::Schedule;
use campanile_core::time::{Span, Timestamp};

use super::view::View;

/// A worker that is away for this long is forgotten.
const FORGET_AFTER: Span = Span::from_secs(7 * 86_400);
/// Maximum number of workers in one log entry. Each has up to 16 labels, and a notice for each of its schedules.
const MAX_WORKERS_PER_ENTRY: usize = 10;
/// Maximum number of schedules in one log entry.
const MAX_SCHEDULES_PER_ENTRY: usize = 2_000;

/// The workers of each queue that can take a firing.
type Ready<'a> = BTreeMap<&'a Arc<str>, Vec<WorkerProfile>>;

/// Returns the next changes of permanent workers.
pub(super) fn plan_workers(state: &Machine, view: &View, now: Timestamp) -> Option<Operation> {
    let known = state.roster().workers();
    let mut update = UpdateRoster::default();
    for (key, announced) in view.present() {
        let has_changed = || match known.get(key) {
            Some(known) => known.is_away || known.profile != announced.profile(),
            None => state.roster().admits(&key.0, state.room(state.capacities().permanent_workers)),
        };
        if !announced.is_permanent {
            update.forgotten.extend(known.contains_key(key).then(|| key.clone()));
        } else if has_changed() {
            update.present.push((key.clone(), announced.profile()));
        }
    }
    for (key, worker) in known.iter().filter(|(key, _)| view.is_silent(key)) {
        if !worker.is_away {
            update.away.push(key.clone());
        } else if now.since(worker.since) > FORGET_AFTER {
            update.forgotten.push(key.clone());
        }
    }
    update.present.truncate(MAX_WORKERS_PER_ENTRY);
    update.away.truncate(MAX_WORKERS_PER_ENTRY);
    update.forgotten.truncate(MAX_WORKERS_PER_ENTRY);
    roster_operation(update)
}

/// Returns the change for the schedules that no longer wait for a worker.
pub(super) fn plan_waits(state: &Machine, view: &View, now: Timestamp, grace_period: Span) -> Option<Operation> {
    let (roster, now) = (state.roster(), now.max(state.clock()));
    let mut ready = Ready::new();
    for ((queue, _), announced) in view.present().filter(|(_, announced)| !announced.is_busy) {
        ready.entry(queue).or_default().push(announced.profile());
    }
    let has_ended = |schedule: &&Arc<Schedule>| match query::waiting_since(state, schedule, now) {
        Some(_) if only_missed(state, schedule, &ready, now) => true,
        since => roster.is_reported(schedule.uid) && since.is_none_or(|since| now.since(since) < grace_period),
    };
    let ended = roster.waits().filter_map(|uid| state.schedule(uid)).filter(has_ended);
    let served = ended.map(|schedule| schedule.uid).take(MAX_SCHEDULES_PER_ENTRY).collect();
    roster_operation(UpdateRoster { served, ..UpdateRoster::default() })
}

fn roster_operation(update: UpdateRoster) -> Option<Operation> {
    (update != UpdateRoster::default()).then_some(Operation::UpdateRoster(update))
}

/// Returns true if a schedule counts as waiting only for firings that `catch_up` has cancelled, and the cause is gone.
fn only_missed(state: &Machine, schedule: &Schedule, ready: &Ready<'_>, now: Timestamp) -> bool {
    let can_run = |queue: &Arc<str>| ready.get(queue).into_iter().flatten().any(|it| it.serves(schedule));
    let queue = schedule.definition.target.queue().filter(|_| schedule.is_active());
    query::longest_waiting(state, schedule, now).is_none() && queue.is_none_or(can_run)
}
