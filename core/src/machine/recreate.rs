//! Creates the definitions of one state machine in a new one, with the same commands that a user would send.
//!
//! A backup from the future cannot be continued. Its watermarks, leases and rows are ahead of the clock, and
//! the log's time never goes back. The definitions are still valid. So the new state machine starts with
//! new schedule uids and an empty ledger: at the time of the backup, or at the present if that is earlier. The restore then
//! finds the work since the backup in doubt, as any other restore does.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::command::{
    ChangeTimers, Command, Decision, LeaseOps, Operation, PauseQueue, PauseSchedule, Precondition,
    PutCalendar, PutMaintenance, PutQueue, PutSchedule, PutSecret, RequestMeta, SetLastSuccess, SetLimits,
    SetRecipients, SetTimer, TimerChange, When,
};
use super::{Machine, finish};
use crate::model::definition::{Definition, ScheduleName};
use crate::model::event::{BY_RESTORE, EventRow};
use crate::model::firing::dead_letter::DeadLetterRecord;
use crate::model::firing::{Firing, FiringId, FiringKind};
use crate::model::maintenance::Maintenance;
use crate::model::namespace::Recipients;
use crate::model::reply::{Rejection, Reply};
use crate::model::schedule::{Schedule, ScheduleState, ScheduleVersion};
use crate::model::timer::{Change, MAX_CHANGES, TimerLimits, TimerSet};
use crate::model::token::Token;
use crate::primitives::format::{FormatVersion, Gate, Needs, Since};
use crate::primitives::id::{LogIndex, RerunNumber};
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
    /// When it begins, which is the start of the recovery window. Overdue timers are set for the next millisecond, so the window
    /// must include that.
    pub from: Timestamp,
    /// The names of the objects that could not be created, with the reasons.
    pub refused: Vec<(String, Rejection)>,
}

/// Returns a new state machine with the calendars, secrets, queues, schedules, timers and settings of `old`. Each
/// object is created by its own log entry, starting after `after`. Paused schedules stay paused. Tokens are copied without a log
/// entry, and stay valid. Of the firings and dead letters, only those of timers and one-off times are kept.
pub fn recreate(old: &MachineState, after: LogIndex, now: Timestamp, format: FormatVersion) -> Recreated {
    let at = old.clock.min(now);
    // Continues the node ids. A node of the old cluster that still runs is then not mistaken for a new one.
    let next_node = old.next_node;
    let tokens = old.tokens.iter().map(|(name, token)| (name.clone(), move_token(token, old.clock, at)));
    let machine = Machine::from_state(MachineState {
        applied: after,
        next_node,
        format_level: format,
        due: DueIndex::new(format, Default::default()),
        tokens: tokens.collect(),
        declarations: old.declarations.clone(),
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
    let mut new = Recreated { machine, rows: Vec::new(), from: at, refused: Vec::new() };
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
        let work = OpenWork::of(old, schedule, at);
        new.create(&with_present_triggers(old, schedule), &work, at);
        new.add_dead_letters(&schedule.name, work.letters, at);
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

    fn add_dead_letters(&mut self, name: &ScheduleName, letters: Vec<DeadLetterRecord>, at: Timestamp) {
        let Some(uid) = self.machine.named(name).map(|schedule| schedule.uid) else { return };
        let state = &mut self.machine.state;
        for letter in letters {
            state.dead_letters.insert(Arc::new(DeadLetterRecord {
                firing: FiringId { uid, ..letter.firing },
                ended_at: letter.ended_at.min(at),
                // The new ledger has no rows of it.
                payload: Since(Some(letter.payload.0.clone().flatten())),
                needs_repair: Since(state.has(Gate::FailuresNeedRepair)),
                ..letter
            }));
            state.dead_letters.evict(state.table_quota(state.capacities.dead_letters), true);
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

    fn put(
        &mut self,
        schedule: &Schedule,
        definition: Arc<Definition>,
        since: Timestamp,
        at: Timestamp,
    ) -> bool {
        let (seen, before) = self.current(schedule);
        let put = PutSchedule {
            name: schedule.name.clone(),
            // The first tick processes the schedule and computes its next time with the leader's time zones.
            next_at: (!definition.specs.is_empty()).then(|| at.next_millis()),
            definition,
            condition: Precondition::None,
            seen,
            before,
            since,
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

    fn create(&mut self, schedule: &Schedule, work: &OpenWork, at: Timestamp) {
        let timers = work.timers.as_ref();
        // A schedule for every worker takes no timers, but keeps those from before an edit.
        let mut first = schedule.definition.clone();
        if timers.is_some() && first.target.is_for_every_worker() {
            Arc::make_mut(&mut first)
                .target
                .queue_target_mut()
                .into_iter()
                .for_each(|queue| queue.workers = None);
        }
        if !self.put(schedule, first.clone(), work.since, at) {
            return;
        }
        if self.machine.has(Gate::LastSuccessByName) {
            let to = schedule.succeeded_for().map(|time| time.min(at));
            let set =
                SetLastSuccess { name: schedule.name.clone(), to, request: by("campanile"), needs: Needs };
            // A schedule without further times can have deleted itself already.
            if to.is_some() && self.machine.named(&schedule.name).is_some() {
                self.apply(schedule.name.as_str(), at, Operation::SetLastSuccess(set));
            }
        }
        timers.into_iter().for_each(|timers| self.set_timers(schedule, timers, at));
        if first != schedule.definition {
            self.put(schedule, schedule.definition.clone(), at, at);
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

/// The timers and one-off times of a schedule that have not succeeded. Each is due again if that is possible, and is a dead
/// letter otherwise.
struct OpenWork {
    timers: Option<TimerSet>,
    /// The first watermark of the new schedule.
    since: Timestamp,
    letters: Vec<DeadLetterRecord>,
}

impl OpenWork {
    fn of(old: &MachineState, schedule: &Schedule, at: Timestamp) -> Self {
        let definition = &schedule.definition;
        let is_one_off = definition.is_one_off() && definition.target.ping().is_none();
        let is_kept = |letter: &&Arc<DeadLetterRecord>| {
            letter.timer.0.is_some() || is_one_off && letter.firing.scheduled_at <= at
        };
        let letters = old.dead_letters.of(schedule.uid).filter(is_kept).map(|it| DeadLetterRecord::clone(it));
        let mut work =
            Self { timers: old.timers_of(schedule.uid).cloned(), since: at, letters: letters.collect() };
        // One-off times after `at` stay in the definition.
        let is_undecided = |time: &Timestamp| is_one_off && schedule.watermark < *time && *time <= at;
        let mut overdue: BTreeSet<_> = definition.single_times().filter(is_undecided).collect();
        for firing in old.live_firings_of(schedule.uid).filter(|firing| firing.happens_once()) {
            match &firing.timer.0 {
                Some(key) if work.timers.as_ref().is_none_or(|timers| timers.get(key).is_none()) => {
                    work.set_again(key, firing, at);
                }
                Some(_) => work.letters.push(finish::dead_letter(old, at, firing, schedule.name.clone())),
                None => overdue.extend(Some(firing.id.scheduled_at).filter(|time| *time <= at)),
            }
        }
        let Some(first) = overdue.first() else { return work };
        // A schedule that begins paused fires no past time, and a time that has ended must not fire again.
        let stays_active = !schedule.is_paused() && !definition.paused && definition.max_firings.is_none();
        let again: BTreeSet<_> =
            definition.single_times().filter(|time| (*first..=at).contains(time)).collect();
        if is_one_off && stays_active && again == overdue {
            work.since = *first - Span::from_millis(1);
            return work;
        }
        for scheduled_at in overdue {
            let firing = FiringId { uid: schedule.uid, scheduled_at, run: RerunNumber(0) };
            work.letters.push(DeadLetterRecord::in_doubt(
                firing,
                schedule.name.clone(),
                FiringKind::Scheduled,
                at,
            ));
        }
        work
    }

    fn set_again(&mut self, key: &str, firing: &Firing, at: Timestamp) {
        let set = SetTimer {
            when: When::At(at),
            payload: firing.payload.as_deref().unwrap_or_default().into(),
            if_absent: false,
            trace: Since(firing.trace.0.as_deref().copied()),
        };
        self.timers.get_or_insert_default().change(&[key], |_, _| Change::Set(set.timer(key, at)));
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

/// Returns a token that was created by `to`, and whose replaced text is accepted for the remaining time from then on.
fn move_token(token: &Token, from: Timestamp, to: Timestamp) -> Arc<Token> {
    let previous = token.previous.map(|(hash, until)| (hash, to + until.since(from)));
    Arc::new(Token { previous, created_at: token.created_at.min(to), ..token.clone() })
}

fn by(principal: &str) -> RequestMeta {
    RequestMeta { origin: None, by: principal.into(), key: None }
}
