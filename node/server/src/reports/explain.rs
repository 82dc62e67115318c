//! Explains why a schedule ran, or did not run, at a given time.
//!
//! ```text
//! occurrence record ── what the ledger has ─┐
//! occurrence check  ── what the specs say ──┼──▶ verdict ──▶ text and latency steps
//! state machine     ── what is planned ─────┘
//! ```
//! Specs are evaluated with this node's time zone data and the current calendars. If something is not known, the
//! explanation says so.

mod text;
mod timer;

use std::ops::Range;

use campanile_api::after::PeriodStatus;
use campanile_api::explain::{
    self as wire, ExcludedBy, Explanation, LatencyStep, LeaderGap, NearestOccurrences, StateAtTime,
};
use campanile_api::firing::{Attempt, Firing, LeaseHolder};
use campanile_api::problem::Problem;
use campanile_api::time::Rfc3339;
use campanile_api::webhook_host::WebhookHost;
use campanile_core::machine::Machine;
use campanile_core::model::definition::{Definition, Jitter, Overlap, ScheduleName};
use campanile_core::model::describe;
use campanile_core::model::event::SkipReason;
use campanile_core::model::schedule::{Schedule, ScheduleState};
use campanile_core::plan::Forecast;
use campanile_core::plan::Planner;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query::hold::{self, Hold, Times};
use campanile_core::recurrence::cron::{DstEffect, DstGap, DstOverlap, Occurrence, local_text};
use campanile_core::recurrence::occurrences::{Occurrences, ParseCache};
use campanile_core::recurrence::spec::{Exclusion, Spec, Window};
use campanile_core::state::MachineState;

use super::Reports;
use crate::history::changes::ScheduleAt;
use crate::history::occurrence::{ActiveDefinition, NOTABLE_DELAY, OccurrenceRecord, SkipRecord};
use crate::history::pending::{Detail, describe_hold};
use text::format_time;

/// Daylight saving gaps and overlaps are not longer than this: 3 hours.
const DST: Span = Span::from_secs(3 * 3600);
const DAY: Span = Span::from_secs(86_400);
const MINUTE: i64 = 60_000;

/// The facts for an explanation.
struct ExplainContext<'a> {
    name: &'a ScheduleName,
    at: Timestamp,
    now: Timestamp,
    record: &'a OccurrenceRecord,
    check: &'a OccurrenceCheck,
    /// The specs in English.
    english: &'a str,
    /// The current watermark. `None` if the schedule was deleted.
    watermark_now: Option<Timestamp>,
    /// What the first run waits for, if it has not ended.
    pending: Option<String>,
    /// What the firing waits for that has caused the skip of this time, if it has never started.
    blocker: Option<String>,
    /// The reason in the list of missed runs, if the first run has ended without having started.
    missed_because: Option<String>,
    /// The exclusion that has begun while the first run was waiting.
    exclusion: Option<Range<Timestamp>>,
    /// The paused worker that a schedule for every worker has left out.
    left_out: Option<String>,
    paused_worker: Option<String>,
    queue: Option<String>,
    /// The hold that applies to this time, if it is still known, with its effect on scheduled times and its description.
    hold: Option<(Hold<'a>, Times, String)>,
    /// Whether the time will run at the end of a freeze that leaves it to the catch-up rule.
    runs_after_freeze: Option<bool>,
    /// With `after`: the period that contains the time, if another schedule has ended in it.
    period: Option<PeriodStatus>,
    has_leader: bool,
    verdict: Verdict,
}

impl Reports<'_> {
    /// Explains why a schedule ran, or did not run, at a time. `hosts` are the webhook hosts as this node sees them.
    /// Slow.
    ///
    /// Fails with `not_found` if the ledger has no schedule of that name.
    pub fn explain(
        &self,
        machine: &Machine,
        name: &ScheduleName,
        at: Option<Timestamp>,
        hosts: &[WebhookHost],
        has_leader: bool,
    ) -> Result<Explanation, Problem> {
        let now = self.now().max(machine.clock());
        let at = at.unwrap_or(now);
        let mut record =
            self.history.occurrence_record(machine, name, at)?.ok_or_else(|| unknown_schedule(name))?;
        let check = match &record.definition {
            Some(in_force) if in_force.definition.fixed_delay().is_some() => {
                let is_scheduled = |firing: &&Firing| matches!(&*firing.kind, "scheduled" | "catch_up");
                let is_decided =
                    record.skip.is_some() || record.firings.first().filter(is_scheduled).is_some();
                let due = machine.schedule(record.uid).and_then(|live| machine.fixed_delay_due(live));
                let known = in_force.definition.only_at(is_decided.then_some(at).or(due));
                self.planners.with(|planner| OccurrenceCheck::new(&known, machine, at, planner))
            }
            Some(in_force) => {
                self.planners.with(|planner| OccurrenceCheck::new(&in_force.definition, machine, at, planner))
            }
            None => OccurrenceCheck::default(),
        };
        // A range of skips is stored by its ends. Times in between that are not scheduled were not skipped.
        let is_inside =
            |skip: &SkipRecord| check.is_scheduled != Some(false) || at == skip.from || at == skip.to;
        record.skip = record.skip.take().filter(is_inside);
        let english = record
            .definition
            .as_ref()
            .map_or_else(String::new, |in_force| self.planners.english(&in_force.definition));
        let schedule = machine.schedule(record.uid);
        let watermark_now = schedule.map(|live| live.watermark);
        let first = record.main_firing().and_then(|first| first.id.parse().ok());
        let live = first.and_then(|id| machine.firing(id));
        let blocker = record.skip.as_ref().and_then(|skip| machine.firing(skip.firing?));
        let blocker = blocker.filter(|blocker| blocker.counted_attempts() == 0);
        let runs_after_freeze =
            schedule.filter(|live| live.definition.upstream().is_empty()).and_then(|live| {
                let hold =
                    hold::for_schedule(machine, live, at).filter(|hold| matches!(hold, Hold::Freeze(_)))?;
                let series = self.planners.with(|planner| planner.series_of(machine, live)).ok()?;
                let mut forecast = Forecast::of(machine, live, &series, self.planners.options);
                Some(forecast.outcome(hold.kind(), at) != Times::Skipped)
            });
        let waits = self.history.waits(machine, now);
        let [pending, blocker] =
            [live, blocker].map(|firing| Some(waits.of_firing(firing?, hosts, Detail::Full)));
        let left_out = schedule.and_then(|live| left_out(machine, live, at));
        let has_no_worker = record.skip.as_ref().is_some_and(|skip| skip.reason == SkipReason::NoWorker);
        let paused_worker = pending.iter().chain(&blocker).find_map(|wait| wait.paused_worker.clone());
        let missed_because = match record.main_firing().filter(|it| it.attempts.is_empty() && live.is_none())
        {
            Some(firing) => self.why_missed(machine, record.uid, firing)?,
            None => None,
        };
        let mut context = ExplainContext {
            missed_because,
            exclusion: self.exclusion_in_wait(machine, &record),
            paused_worker: paused_worker.or_else(|| left_out.clone().filter(|_| has_no_worker)),
            queue: schedule.and_then(|live| live.definition.target.queue()).map(ToString::to_string),
            runs_after_freeze,
            name,
            at,
            now,
            record: &record,
            check: &check,
            english: &english,
            watermark_now,
            pending: pending.map(|wait| wait.text),
            blocker: blocker.map(|wait| wait.text),
            left_out,
            hold: schedule.and_then(|live| {
                let hold = hold::for_schedule(machine, live, at)
                    .or_else(|| hold::for_next(machine, live, now).filter(|_| at <= now))?;
                Some((
                    hold,
                    hold.kind().times_of(&live.definition),
                    describe_hold(machine, &live.definition, hold),
                ))
            }),
            period: schedule
                .and_then(|live| Some(PeriodStatus::of(machine.joins().at(live.uid, at)?, &live.definition))),
            has_leader,
            verdict: Verdict::Unknown,
        };
        context.verdict = classify(&context);
        Ok(context.explanation())
    }

    /// Returns the exclusion, if there is one, that has begun while a scheduled run was waiting for its first attempt.
    fn exclusion_in_wait(&self, machine: &Machine, record: &OccurrenceRecord) -> Option<Range<Timestamp>> {
        let firing = record.main_firing().filter(|it| matches!(&*it.kind, "scheduled" | "catch_up"))?;
        let (at, until) = (firing.scheduled_at.0, record.waited_until?);
        let definition = Some(&record.definition.as_ref()?.definition).filter(|it| !it.exclude.is_empty())?;
        let series = self.planners.with(|planner| planner.series(machine, definition)).ok()?;
        // The last one counts, so the search begins a day before the end of the wait.
        let from = at.max(until - DAY);
        let start = series.first_excluded(from, until.since(from)).filter(|start| *start < until)?;
        Some(start..series.open_period(start).from)
            .filter(|time| time.end <= until || firing.attempts.is_empty())
    }
}

/// Returns a worker that has been paused since before `at`, if the schedule would otherwise run there too.
fn left_out(machine: &Machine, schedule: &Schedule, at: Timestamp) -> Option<String> {
    let target = Some(&schedule.definition.target).filter(|target| target.is_for_every_worker())?;
    let mut paused = machine.roster().paused_in(target.queue()?);
    paused
        .find(|(_, pause)| pause.since <= at && pause.profile.serves(schedule))
        .map(|(name, _)| name.to_string())
}

impl ExplainContext<'_> {
    /// Returns why the time was decided late, if that is known.
    fn why_late(&self) -> Option<String> {
        if let Some((Hold::Freeze(freeze), Times::CatchUp, _)) = &self.hold
            && freeze.covers(self.at)
        {
            return Some(format!("the freeze {} held it", freeze.name));
        }
        if matches!(self.record.past.state, ScheduleState::Paused { .. }) {
            return Some("it was paused".into());
        }
        let is_frozen = self.record.hold_before_decision == Some("frozen");
        if let Some(outage) = self.record.outage {
            let (from, to) = (format_time(outage.from), format_time(outage.to));
            let and = if is_frozen { ", and a freeze held it" } else { "" };
            return Some(format!("there was no working leader from {from} to {to}{and}"));
        }
        if is_frozen {
            return Some("a freeze held it".into());
        }
        let (at, node) = self.record.new_leader?;
        Some(format!("node {node} became leader only at {}", format_time(at)))
    }

    fn explanation(&self) -> Explanation {
        let Self { record, check, .. } = self;
        let steps = latency_steps(record, self.why_late(), self.exclusion.as_ref());
        let sentences = text::render(self, &steps);
        let existed = record.created_later.is_none();
        Explanation {
            schedule: self.name.to_string(),
            uid: existed.then(|| record.uid.to_string()),
            at: Rfc3339(self.at),
            local: check.local.clone(),
            verdict: self.verdict.as_str().into(),
            text: sentences.full.join(" "),
            summary: Some(sentences.summary.join(" ")),
            after: self.upstream().iter().map(ToString::to_string).collect(),
            scheduled_at: check.is_scheduled.filter(|_| existed),
            note: check.note.map(|note| note.as_str().into()),
            definition: record.definition.as_ref().map(|in_force| shown(in_force, self.english)),
            state: existed.then(|| state_then(&record.past)),
            watermark: record.mark.map(Rfc3339).filter(|_| existed),
            nearest: NearestOccurrences {
                before: check.before.map(|found| Rfc3339(found.at)),
                after: check.after.map(|found| Rfc3339(found.at)),
                same_minute: check.same_minute.map(Rfc3339),
            },
            excluded_by: check
                .excluded
                .as_ref()
                .map(|(index, text)| ExcludedBy { pointer: format!("/exclude/{index}"), text: text.clone() }),
            skipped: record.skip.as_ref().map(|skip| shown_skip(skip, self.at)),
            firings: record.firings.clone(),
            latency: steps,
            paused_worker: self.paused_worker.clone(),
            worker_queue: self.queue.clone().filter(|_| self.paused_worker.is_some()),
            outage: record.outage.map(|outage| LeaderGap {
                id: outage.position.to_string(),
                from: Rfc3339(outage.from),
                to: Rfc3339(outage.to),
            }),
        }
    }
}

fn shown(in_force: &ActiveDefinition, text: &str) -> wire::ActiveDefinition {
    wire::ActiveDefinition {
        revision: in_force.revision,
        since: in_force.since.map(Rfc3339),
        by: in_force.by.clone(),
        text: text.to_owned(),
        watermark: Rfc3339(in_force.mark),
    }
}

fn shown_skip(skip: &SkipRecord, at: Timestamp) -> wire::SkipDetail {
    wire::SkipDetail {
        reason: skip.reason.as_str().into(),
        from: Rfc3339(skip.from),
        to: Rfc3339(skip.to),
        count: skip.count,
        decided: skip.decided.clone(),
        lateness_ms: skip.decided.at.0.since(at).as_millis(),
        firing: skip.firing.map(|firing| firing.to_string()),
        freeze: skip.freeze.as_deref().map(str::to_owned),
    }
}

fn state_then(past: &ScheduleAt) -> StateAtTime {
    StateAtTime {
        state: past.state_name().into(),
        since: past.since.map(Rfc3339),
        by: past.by.as_ref().map(ToString::to_string),
        note: past.note().map(str::to_owned),
        until: past.until().map(Rfc3339),
    }
}

fn unknown_schedule(name: &ScheduleName) -> Problem {
    Problem::not_found(format!(
        "there is no schedule {name}, and the ledger has no deleted schedule of that name"
    ))
}

/// What happened at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    /// The schedule ran.
    Fired,
    /// The scheduled time was skipped.
    Skipped,
    /// The schedule was paused.
    Paused,
    /// The schedule could not be evaluated.
    Errored,
    /// The specs do not include the time.
    NotScheduled,
    /// An exclusion removes the time.
    Excluded,
    /// The time is outside `start_at` and `end_at`.
    OutsideWindow,
    /// The schedule had no more scheduled times.
    Finished,
    /// The schedule did not exist yet.
    NotCreated,
    /// The schedule was already deleted.
    Deleted,
    /// The time is in the future.
    Planned,
    /// The time has passed, but is not decided yet.
    Undecided,
    /// Retention has deleted the record.
    Expired,
    /// The ledger has no record, although it should.
    MissingRecord,
    /// This node cannot evaluate the definition, or there are too many runs around the time to search.
    Unknown,
}

impl Verdict {
    /// The name in the API.
    const fn as_str(self) -> &'static str {
        match self {
            Self::Fired => "fired",
            Self::Skipped => "skipped",
            Self::Paused => "paused",
            Self::Errored => "errored",
            Self::NotScheduled => "not_scheduled",
            Self::Excluded => "excluded",
            Self::OutsideWindow => "outside_window",
            Self::Finished => "finished",
            Self::NotCreated => "not_created",
            Self::Deleted => "deleted",
            Self::Planned => "planned",
            Self::Undecided => "undecided",
            Self::Expired => "forgotten",
            Self::MissingRecord => "unaccounted",
            Self::Unknown => "unknown",
        }
    }
}

/// Classifies a time. Checks the ledger rows first, then the retention, the specs, and the state of the schedule.
fn classify(context: &ExplainContext<'_>) -> Verdict {
    let (record, at) = (context.record, context.at);
    if !record.firings.is_empty() {
        return Verdict::Fired;
    }
    if record.skip.is_some() {
        return Verdict::Skipped;
    }
    if record.created_later.is_some() {
        return Verdict::NotCreated;
    }
    if record.past.is_deleted {
        return Verdict::Deleted;
    }
    if at < record.known_since && at <= context.now {
        return Verdict::Expired;
    }
    match context.check.is_scheduled {
        Some(true) => classify_scheduled_time(context),
        Some(false) if context.check.excluded.is_some() => Verdict::Excluded,
        Some(false) if context.check.outside.is_some() => Verdict::OutsideWindow,
        Some(false) => Verdict::NotScheduled,
        None if matches!(record.past.state, ScheduleState::Errored { .. }) => Verdict::Errored,
        None => Verdict::Unknown,
    }
}

fn classify_scheduled_time(context: &ExplainContext<'_>) -> Verdict {
    let (record, at) = (context.record, context.at);
    let ends = record.past.until().is_some_and(|until| until <= at);
    match &record.past.state {
        ScheduleState::Paused { .. } if !ends => return Verdict::Paused,
        ScheduleState::Errored { .. } => return Verdict::Errored,
        ScheduleState::Finished => return Verdict::Finished,
        _ if reached_max_firings(context) => return Verdict::Finished,
        _ => {}
    }
    let begins_later = |definition: &ActiveDefinition| definition.mark >= at && definition.revision == 1;
    if record.definition.as_ref().is_some_and(begins_later) {
        return Verdict::NotCreated;
    }
    match context.watermark_now {
        _ if at > context.now => Verdict::Planned,
        Some(mark) if mark < at => Verdict::Undecided,
        _ if !record.search_complete => Verdict::Unknown,
        _ => Verdict::MissingRecord,
    }
}

/// Returns true if the schedule reached `max_firings` at or before this time. Later times were then not decided.
fn reached_max_firings(context: &ExplainContext<'_>) -> bool {
    let record = context.record;
    let is_bounded = record.definition.as_ref().is_some_and(|it| it.definition.max_firings.is_some());
    let finished = record.finished_at.unwrap_or(Timestamp::NEVER);
    is_bounded && finished <= context.now && finished >= context.at
}

/// Whether a time is a scheduled time of a definition, and if not, why.
#[derive(Debug, Default)]
struct OccurrenceCheck {
    /// Whether it is a scheduled time. `None` if this node cannot evaluate the definition.
    is_scheduled: Option<bool>,
    /// The effect of daylight saving, if it is a scheduled time.
    note: Option<DstEffect>,
    /// The last scheduled time before it.
    before: Option<Occurrence>,
    /// The first scheduled time after it.
    after: Option<Occurrence>,
    /// A scheduled time in the same minute, if the time itself is not scheduled.
    same_minute: Option<Timestamp>,
    /// The exclusion that removes it: its index, and its description in English.
    excluded: Option<(usize, String)>,
    /// Where it has moved, if it is excluded.
    moved_to: Option<Timestamp>,
    /// The excluded times that have moved to it.
    moved_from: Vec<Timestamp>,
    /// The limit of the window, if the time is outside.
    outside: Option<OutsideWindow>,
    /// The effect of daylight saving, if it is not a scheduled time.
    dst: Option<Dst>,
    /// The reason why the definition cannot be evaluated.
    error: Option<String>,
    /// The time in the time zone of the first spec.
    local: Option<String>,
    /// That time zone.
    zone: String,
}

/// A time outside the window of a definition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OutsideWindow {
    /// Before `start_at`.
    Before(Timestamp),
    /// After `end_at`.
    After(Timestamp),
}

/// How daylight saving removed a time from the schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Dst {
    /// The wall time does not exist. The run moves to the first time after the gap.
    MovedTo(Timestamp),
    /// The wall time does not exist, and the spec skips it.
    LeftOut,
    /// The wall time exists twice, and the spec uses the other one.
    OtherOccurrence {
        /// True if the time is the second of them.
        is_second: bool,
    },
}

impl OccurrenceCheck {
    /// Checks a time against a definition, with the current calendars.
    fn new(definition: &Definition, state: &MachineState, at: Timestamp, planner: &mut Planner) -> Self {
        let zone = definition.specs.first().map_or("UTC", Spec::time_zone).to_owned();
        let local = local_text(at, &zone);
        let series = match planner.series(state, definition) {
            Ok(series) => series,
            Err(bad) => return Self { error: Some(bad.to_string()), local, zone, ..Self::default() },
        };
        let own = series.next(at - Span::from_millis(1)).filter(|found| found.at == at);
        let mut check = Self {
            is_scheduled: Some(own.is_some()),
            note: own.map(|found| found.note),
            before: series.prev(at),
            after: series.next(at),
            moved_to: series.moved_to(at),
            moved_from: series.moved_from(at).into_iter().collect(),
            local,
            zone,
            ..Self::default()
        };
        if own.is_none() {
            check.same_minute = same_minute(&series, at);
            check.why_not(definition, state, at, planner.parse_cache());
        }
        check
    }

    fn why_not(
        &mut self,
        definition: &Definition,
        state: &MachineState,
        at: Timestamp,
        texts: &mut ParseCache,
    ) {
        let Definition { specs, exclude, window, .. } = definition;
        let has = |specs: &[Spec], exclude: &[Exclusion], texts: &mut ParseCache| {
            Occurrences::from_specs(specs, exclude, Window::default(), state, texts)
                .ok()
                .and_then(|series| series.next(at - Span::from_millis(1)).filter(|found| found.at == at))
        };
        if has(specs, &[], texts).is_some() {
            let outside = match (window.start_at, window.end_at) {
                (Some(start), _) if at < start => Some(OutsideWindow::Before(start)),
                (_, Some(end)) if at > end => Some(OutsideWindow::After(end)),
                _ => None,
            };
            let index = exclude.iter().position(|it| has(specs, std::slice::from_ref(it), texts).is_none());
            self.outside = outside;
            self.excluded = index.map(|index| (index, describe::describe_exclusion(&exclude[index], texts)));
            return;
        }
        let lenient: Vec<Spec> = specs.iter().map(ignoring_dst_rules).collect();
        self.dst = match has(&lenient, &[], texts).map(|found| found.note) {
            Some(DstEffect::MovedFromGap) => Some(Dst::LeftOut),
            Some(DstEffect::FirstPass) => Some(Dst::OtherOccurrence { is_second: false }),
            Some(DstEffect::SecondPass) => Some(Dst::OtherOccurrence { is_second: true }),
            _ => self.moved_near(at),
        };
    }

    /// Finds a nearby scheduled time that was moved out of a gap. It is probably the one that the user means.
    fn moved_near(&self, at: Timestamp) -> Option<Dst> {
        let is_near = |found: &&Occurrence| {
            found.note == DstEffect::MovedFromGap && at.since(found.at).max(found.at.since(at)) <= DST
        };
        [self.before, self.after].iter().flatten().find(is_near).map(|found| Dst::MovedTo(found.at))
    }
}

/// Returns the first scheduled time in the same minute.
fn same_minute(series: &Occurrences, at: Timestamp) -> Option<Timestamp> {
    let start = at.as_millis().div_euclid(MINUTE) * MINUTE;
    let next = series.next(Timestamp::from_millis(start - 1))?;
    (next.at.as_millis() < start + MINUTE).then_some(next.at)
}

/// Returns the spec without its daylight saving rules, so that it skips nothing.
fn ignoring_dst_rules(spec: &Spec) -> Spec {
    let mut spec = spec.clone();
    match &mut spec {
        Spec::Cron(cron) => (cron.dst_gap, cron.dst_overlap) = (DstGap::RunAfter, DstOverlap::Both),
        Spec::RRule(rule) => (rule.dst_gap, rule.dst_overlap) = (DstGap::RunAfter, DstOverlap::Both),
        Spec::Every { .. } | Spec::At(_) | Spec::FixedDelay(..) => {}
    }
    spec
}

/// Splits the time from the scheduled time to the end of the first run into steps, and explains the long ones. Returns
/// nothing if there was no run. `cause` is the known reason for a late decision.
fn latency_steps(
    record: &OccurrenceRecord,
    cause: Option<String>,
    exclusion: Option<&Range<Timestamp>>,
) -> Vec<LatencyStep> {
    let Some(firing) = record.firings.first() else { return Vec::new() };
    let mut builder = StepBuilder { last: firing.scheduled_at.0, steps: Vec::new() };
    builder.add_step("decided", None, firing.decided.at.0, |_| why_decided_late(record, firing, cause));
    for (index, attempt) in firing.attempts.iter().enumerate() {
        let before = index.checked_sub(1).and_then(|before| firing.attempts.get(before));
        let number = Some(attempt.number);
        builder.add_step("attempt_started", number, attempt.started_at.0, |_| match before {
            None => late_start_reason(record, attempt, exclusion),
            Some(before) => {
                Some(format!("the wait before attempt {} after {}", attempt.number, ended(before)))
            }
        });
        if let Some(sent_at) = attempt.sent_at {
            builder.add_step("sent", number, sent_at.0, |_| match &attempt.holder {
                LeaseHolder::Node(_) => Some("the node was slow to send it".into()),
                LeaseHolder::Worker(worker) => Some(format!("{worker} was slow to start the command")),
            });
        }
        if let Some(settled_at) = attempt.settled_at {
            builder.add_step("attempt_ended", number, settled_at.0, |_| Some(why_settled_late(attempt)));
        }
    }
    builder.steps
}

struct StepBuilder {
    last: Timestamp,
    steps: Vec<LatencyStep>,
}

impl StepBuilder {
    /// Adds a step. If the clock of the lease holder is behind the log's time, the step takes 0 ms.
    fn add_step(
        &mut self,
        to: &str,
        attempt: Option<u32>,
        at: Timestamp,
        because: impl FnOnce(Span) -> Option<String>,
    ) {
        let took = at.since(self.last);
        self.steps.push(LatencyStep {
            to: to.into(),
            attempt,
            at: Rfc3339(at),
            ms: took.as_millis(),
            cause: if took >= NOTABLE_DELAY { because(took) } else { None },
        });
        self.last = self.last.max(at);
    }
}

fn why_decided_late(record: &OccurrenceRecord, firing: &Firing, cause: Option<String>) -> Option<String> {
    match &*firing.kind {
        "scheduled" | "catch_up" => {}
        "backfill" => return Some("a backfill started it then".into()),
        "rerun" => return Some("a user requested it again then".into()),
        _ => return None,
    }
    if cause.is_some() {
        return cause;
    }
    if matches!(record.past.state, ScheduleState::Paused { .. }) {
        return Some("the schedule was paused, and was resumed with catch-up".into());
    }
    let or_frozen =
        if &*firing.kind == "catch_up" { ", or a freeze held it that no longer exists" } else { "" };
    Some(format!("the leader was late{or_frozen}"))
}

fn late_start_reason(
    record: &OccurrenceRecord,
    attempt: &Attempt,
    exclusion: Option<&Range<Timestamp>>,
) -> Option<String> {
    let definition = &record.definition.as_ref()?.definition;
    if definition.target.ping().is_some() {
        return Some("it waited for a ping of the job".into());
    }
    match record.hold_in_wait {
        Some("frozen") => return Some("a freeze held it".into()),
        Some("queue_paused") => return Some("its queue was paused".into()),
        Some(_) => return Some("the schedule was paused".into()),
        None => {}
    }
    if let Some(Range { end, .. }) = exclusion {
        return Some(format!(
            "it was late, and could not start inside an exclusion, which ended at {}",
            format_time(*end)
        ));
    }
    if let Some((other, at)) = record.held_by
        && matches!(
            definition.policy.overlap,
            Overlap::Auto(_) | Overlap::QueueOne | Overlap::QueueAll | Overlap::Replace
        )
    {
        let rule = definition.policy.overlap.as_str();
        return Some(format!("it waited for {other}, which settled at {} (overlap {rule})", format_time(at)));
    }
    let decided = record.firings.first()?.decided.at.0;
    let waited = attempt.started_at.0.since(decided);
    if let Some(outage) = record
        .outage_in_wait
        .filter(|it| 2 * it.to.since(it.from.max(decided)).as_millis() > waited.as_millis())
    {
        let (from, to) = (format_time(outage.from), format_time(outage.to));
        return Some(format!("there was no working leader from {from} to {to}"));
    }
    let is_jitter = match definition.policy.jitter {
        Jitter::Fixed(max) => {
            max > Span::ZERO && waited.as_millis() <= max.as_millis() + NOTABLE_DELAY.as_millis()
        }
        Jitter::Auto => waited <= Span::from_secs(11),
    };
    if is_jitter {
        let max = match definition.policy.jitter {
            Jitter::Auto => "auto".to_owned(),
            Jitter::Fixed(max) => max.to_string(),
        };
        return Some(format!("its dispatch is spread (jitter {max})"));
    }
    Some(match (definition.target.queue(), &attempt.holder) {
        (Some(queue), LeaseHolder::Worker(worker)) => {
            format!("it waited in queue {queue:?} until worker {worker} took it")
        }
        (Some(queue), LeaseHolder::Node(_)) => format!("it waited in queue {queue:?}"),
        (None, _) => "it waited until a node had capacity to send it".into(),
    })
}

fn why_settled_late(attempt: &Attempt) -> String {
    match (attempt.outcome.as_deref(), &attempt.holder) {
        (Some("timed_out"), _) => "there was no response in time".into(),
        (Some("lease_ended"), LeaseHolder::Node(node)) => {
            format!("node {node} had not reported when its lease ended")
        }
        (Some("lease_ended"), LeaseHolder::Worker(worker)) => {
            format!("worker {worker} had not reported when its lease ended")
        }
        (Some("cancelled"), _) => "it was cancelled then".into(),
        (_, LeaseHolder::Worker(worker)) => format!("{worker} worked on it"),
        (_, LeaseHolder::Node(_)) => "the receiver was slow to respond".into(),
    }
}

/// Describes how an attempt ended, as the reason for a retry.
fn ended(attempt: &Attempt) -> String {
    match (attempt.outcome.as_deref(), attempt.status) {
        (Some("failed"), Some(status)) => format!("status {status}"),
        (Some("failed"), None) => "a failure".into(),
        (Some("timed_out"), _) => "a timeout".into(),
        (Some("lease_ended"), _) => "the end of its lease".into(),
        (Some("broken"), _) => "a broken connection".into(),
        _ if attempt.requeued => "a lease that did not arrive".into(),
        _ if attempt.is_refusal() => "a refusal".into(),
        (Some("not_sent"), _) => "no connection".into(),
        _ => format!("attempt {}", attempt.number),
    }
}
