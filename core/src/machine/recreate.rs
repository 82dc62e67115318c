//! Creates the definitions of one state machine in a new one, with the same commands that a user would send.
//!
//! A backup from the future cannot be continued. Its watermarks, leases and rows are ahead of the clock, and
//! the log's time never goes back. The definitions are still valid. So the new state machine starts at the
//! present time, with new schedule uids and an empty ledger.

use std::sync::Arc;

use super::Machine;
use super::command::{
    ChangeTimers, Command, Decision, LeaseOps, Operation, PauseQueue, PauseSchedule, Precondition,
    PutCalendar, PutMaintenance, PutQueue, PutSchedule, PutSecret, RequestMeta, SetLimits, SetRecipients,
    SetTimer, TimerChange, When,
};
use crate::model::definition::{Definition, ScheduleName};
use crate::model::event::{BY_RESTORE, EventRow};
use crate::model::maintenance::Maintenance;
use crate::model::namespace::Recipients;
use crate::model::reply::{Rejection, Reply};
use crate::model::schedule::{Schedule, ScheduleState, ScheduleVersion};
use crate::model::timer::{MAX_CHANGES, TimerLimits, TimerSet};
use crate::model::token::Token;
use crate::primitives::format::{Needs, Since};
use crate::primitives::id::LogIndex;
use crate::primitives::time::{Span, Timestamp};
use crate::state::MachineState;
use crate::state::capacity::Capacities;
use crate::state::due::DueIndex;

/// The note on a schedule that has reached `max_firings`.
const USED_UP: &str = "has fired as often as max_firings allows, before a restore";

/// A new state machine with the definitions of another.
#[derive(Debug)]
pub struct Recreated {
    pub machine: Machine,
    /// The ledger rows of each log entry.
    pub rows: Vec<(LogIndex, Vec<EventRow>)>,
    /// The names of the objects that could not be created, with the reasons.
    pub refused: Vec<(String, Rejection)>,
}

/// Returns a new state machine with the calendars, secrets, queues, schedules, timers and settings of `old`. Each
/// object is created at `at` by its own log entry, starting after `after`. Paused schedules stay paused. Tokens are
/// copied without a log entry, and stay valid. Firings, backfills and dead letters are not copied.
pub fn recreate(old: &MachineState, after: LogIndex, at: Timestamp) -> Recreated {
    // Continues the node ids. A node of the old cluster that still runs is then not mistaken for a new one.
    let next_node = old.next_node;
    let tokens = old.tokens.iter().map(|(name, token)| (name.clone(), move_token(token, old.clock, at)));
    let machine = Machine::from_state(MachineState {
        applied: after,
        next_node,
        // An older version may not have all fields of the definitions.
        format_level: old.format_level,
        due: DueIndex::new(old.format_level, Default::default()),
        tokens: tokens.collect(),
        // Fair shares depend on the order in which a table is filled. The capacities are doubled so that nothing that
        // the old state had is rejected.
        capacities: Arc::new(Capacities {
            calendars: 2 * old.calendars.len(),
            queues: 2 * old.queues.len(),
            secrets: 2 * old.secrets.len(),
            windows: 2 * old.windows.iter().count(),
            ..*old.capacities
        }),
        ..MachineState::default()
    });
    let mut new = Recreated { machine, rows: Vec::new(), refused: Vec::new() };
    for (name, calendar) in old.calendars.iter() {
        let (calendar, request) = (calendar.calendar.clone(), by("campanile"));
        let put = PutCalendar { name: Box::from(&**name), calendar, condition: Precondition::None, request };
        new.apply(name, at, Operation::PutCalendar(put));
    }
    for (name, secret) in old.secrets.iter() {
        let mut put = |text, keep_previous| {
            let (condition, request) = (Precondition::None, by(&secret.updated_by));
            let put = PutSecret { name: name.clone(), text, keep_previous, condition, request };
            new.apply(name, at, Operation::PutSecret(put));
        };
        // Computes the remaining time from the old log's time.
        let previous = secret.previous.as_ref().map(|(text, until)| (text, until.since(old.clock)));
        if let Some((text, left)) = previous.filter(|(_, left)| *left > Span::ZERO) {
            put(text.clone(), Span::ZERO);
            put(secret.current.clone(), left);
        } else {
            put(secret.current.clone(), Span::ZERO);
        }
    }
    for (name, queue) in old.queues.iter() {
        let (settings, request) = (queue.settings.clone(), by(&queue.updated_by));
        let put = PutQueue { name: name.clone(), settings, condition: Precondition::None, request };
        new.apply(name, at, Operation::PutQueue(put));
        if let Some(paused) = &queue.paused {
            let (note, request) = (paused.note.clone(), by(&paused.by));
            new.apply(name, at, Operation::PauseQueue(PauseQueue { name: name.clone(), note, request }));
        }
    }
    for schedule in old.by_name(std::ops::Bound::Unbounded) {
        new.create(&with_present_triggers(old, schedule), old.timers_of(schedule.uid), at);
    }
    new.copy_settings(old, at);
    Recreated { machine: new.machine.with_capacities(*old.capacities), ..new }
}

impl Recreated {
    /// Copies recipients, limits, and the freezes and silences that have not ended.
    fn copy_settings(&mut self, old: &MachineState, at: Timestamp) {
        let (condition, needs) = (Precondition::None, Needs);
        for (namespace, Recipients { settings, updated_by, .. }) in &old.recipients {
            let (settings, request) = (Some(settings.clone()), by(updated_by));
            let set = SetRecipients { namespace: namespace.clone(), settings, condition, request, needs };
            self.apply(namespace.as_deref().unwrap_or("recipients"), at, Operation::SetRecipients(set));
        }
        for (namespace, quota) in &old.quotas {
            let set = SetLimits {
                namespace: namespace.clone(),
                limits: quota.limits,
                request: by("campanile"),
                seen: Since(None),
                needs,
            };
            self.apply(namespace, at, Operation::SetLimits(set));
        }
        // The hold of an earlier restore has no work left to hold.
        let windows = old.windows.iter().filter(|window| &*window.updated_by != BY_RESTORE);
        for window in windows.filter(|window| window.until > old.clock.max(at)) {
            let Maintenance {
                kind, name, selector, note, from, until, catch_up, run_once, updated_by, ..
            } = Maintenance::clone(window);
            let (from, request) = (Some(from), by(&updated_by));
            let put = PutMaintenance {
                kind,
                name,
                selector,
                note,
                from,
                until,
                catch_up,
                run_once,
                condition,
                request,
                needs,
            };
            self.apply(&window.name, at, Operation::PutMaintenance(put));
        }
    }

    fn set_timers(&mut self, schedule: &Schedule, timers: &TimerSet, at: Timestamp) {
        let mut all = timers.by_time(Timestamp::from_millis(i64::MIN), "").peekable();
        while all.peek().is_some() {
            let changes = all.by_ref().take(MAX_CHANGES).map(|timer| {
                let set = SetTimer {
                    when: When::At(timer.at),
                    payload: timer.payload.into(),
                    if_absent: false,
                    trace: Since(timer.trace),
                };
                TimerChange { key: timer.key.into(), set: Some(set) }
            });
            let change = ChangeTimers {
                name: schedule.name.clone(),
                staged: None,
                changes: changes.collect(),
                limits: TimerLimits { cluster: u64::MAX, namespace: u64::MAX },
                request: by("campanile"),
            };
            let batch = LeaseOps { timers: Since(vec![change]), ..LeaseOps::default() };
            self.apply(schedule.name.as_str(), at, Operation::LeaseOps(batch));
        }
    }

    fn apply(&mut self, name: &str, at: Timestamp, body: Operation) -> bool {
        let index = LogIndex(self.machine.applied().0 + 1);
        let command = Command { at, epoch: self.machine.epoch(), body };
        let (reply, rows) = self.machine.apply(index, &command);
        if !rows.is_empty() {
            self.rows.push((index, rows));
        }
        match reply {
            Reply::Rejected(why) => {
                self.refused.push((name.to_owned(), why));
                false
            }
            _ => true,
        }
    }

    fn put(&mut self, schedule: &Schedule, definition: Arc<Definition>, at: Timestamp) -> bool {
        let (seen, before) = self.current(schedule);
        let put = PutSchedule {
            name: schedule.name.clone(),
            // The first tick processes the schedule and computes its next time with the leader's time zones.
            next_at: (!definition.specs.is_empty()).then(|| at.next_millis()),
            definition,
            condition: Precondition::None,
            seen,
            before,
            since: at,
            rules_at: self.machine.rules_at(),
            request: by(&schedule.updated_by),
        };
        self.apply(schedule.name.as_str(), at, Operation::PutSchedule(put))
    }

    /// Returns the version of the new schedule, and the decision before a change. No time has passed, so nothing is
    /// due.
    fn current(&self, schedule: &Schedule) -> (Option<ScheduleVersion>, Option<Decision>) {
        let created = self.machine.named(&schedule.name);
        let active = created.filter(|created| created.is_active());
        (created.map(|it| it.seen()), active.map(|it| Decision::nothing_due(it, self.machine.rules_at())))
    }

    fn create(&mut self, schedule: &Schedule, timers: Option<&TimerSet>, at: Timestamp) {
        // A schedule for every worker takes no timers, but keeps those from before an edit.
        let mut first = schedule.definition.clone();
        if timers.is_some() && first.target.is_for_every_worker() {
            Arc::make_mut(&mut first)
                .target
                .queue_target_mut()
                .into_iter()
                .for_each(|queue| queue.workers = None);
        }
        if !self.put(schedule, first.clone(), at) {
            return;
        }
        timers.into_iter().for_each(|timers| self.set_timers(schedule, timers, at));
        if first != schedule.definition {
            self.put(schedule, schedule.definition.clone(), at);
        }
        let has_times = !schedule.definition.specs.is_empty();
        let is_used_up =
            has_times && schedule.definition.max_firings.is_some_and(|max| schedule.fired >= max);
        let pause = match &schedule.state {
            ScheduleState::Paused { note, until } => Some((note.clone(), *until)),
            _ => is_used_up.then(|| (USED_UP.into(), None)),
        };
        if let Some((note, until)) = pause {
            let (seen, before) = self.current(schedule);
            let pause = PauseSchedule {
                name: schedule.name.clone(),
                seen,
                before,
                note,
                until,
                replace: Since(false),
                waiting: Since::default(),
                request: by(&schedule.updated_by),
            };
            self.apply(schedule.name.as_str(), at, Operation::PauseSchedule(pause));
        }
    }
}

/// Returns a schedule that triggers others by their present names, because former names are not copied.
fn with_present_triggers(old: &MachineState, schedule: &Schedule) -> Schedule {
    let present =
        |name: &ScheduleName| Some(&old.follower_named(name)?.name).filter(|present| *present != name);
    let Some(renamed) = schedule.definition.with_references(present) else { return schedule.clone() };
    // In `after`, a former name stands for no schedule.
    let definition = Arc::new(Definition { policy: schedule.definition.policy.clone(), ..renamed });
    Schedule { definition, ..schedule.clone() }
}

/// Returns a token whose replaced text is accepted for the remaining time from `to` on.
fn move_token(token: &Token, from: Timestamp, to: Timestamp) -> Arc<Token> {
    let previous = token.previous.map(|(hash, until)| (hash, to + until.since(from)));
    Arc::new(Token { previous, ..token.clone() })
}

fn by(principal: &str) -> RequestMeta {
    RequestMeta { origin: None, by: principal.into(), key: None }
}
