//! The catch-up rule for the undecided scheduled times in `(watermark, now]`. See "Missed runs and catch-up"
//! in `docs/reference/schedules.md`.
//!
//! ```text
//!   watermark         now - window            now - grace            now
//!    |--- too_late --------|------ by the mode -----|------- fire -------|
//! ```
//! With `latest`, a time that is older than the grace shows an outage, after which only the newest of all times fires.
//!
//! Skipped times are counted by arithmetic. Only times that fire are visited one by one, and their number is
//! bounded.
//!
//! A freeze that has deferred a time ends like such an outage. With [`Deferral::run_once`], the newest time is never too
//! late, and it stands for the older ones.

use super::{Freezes, PlannerOptions, jitter};
use crate::machine::command::{Decision, Fire, Skip};
use crate::model::definition::{CatchUp, CatchUpMode};
use crate::model::event::SkipReason;
use crate::model::firing::FiringKind;
use crate::model::maintenance::Deferral;
use crate::model::schedule::Schedule;
use crate::primitives::format::Needs;
use crate::primitives::time::{Span, Timestamp};
use crate::recurrence::occurrences::Occurrences;

/// What becomes of the times in a range, each list in order.
#[derive(Default)]
struct Outcome {
    skips: Vec<Skip>,
    /// Missed times that fire.
    late: Vec<Timestamp>,
    /// Times within the failover grace that fire.
    fresh: Vec<Timestamp>,
}

/// Decides the times in `(from, now]`. `from` is the watermark, or later if nothing before it can be
/// undecided. `freezes` are those that may have held the schedule.
pub(super) fn decide(
    freezes: &Freezes,
    options: &PlannerOptions,
    schedule: &Schedule,
    series: &Occurrences,
    from: Timestamp,
    now: Timestamp,
) -> Decision {
    let outcome = apply_rule(freezes, options, schedule.definition.catch_up(), series, from, now);
    let grace = options.failover_grace;
    // All missed runs get the same jitter, and the others wait for it, so that they keep their order.
    let release = outcome
        .late
        .last()
        .map(|last| now + jitter::after_wait(schedule, series, *last, now, grace))
        .filter(|at| *at > now);
    let wait = |scheduled_at| release.map_or(Span::ZERO, |at| at.since(scheduled_at));
    let late = |scheduled_at| Fire { scheduled_at, kind: FiringKind::CatchUp, delay: wait(scheduled_at) };
    let on_time = |scheduled_at| Fire {
        scheduled_at,
        kind: FiringKind::Scheduled,
        delay: jitter::delay(schedule, series, scheduled_at, scheduled_at, grace).max(wait(scheduled_at)),
    };
    let fire = outcome.late.into_iter().map(late).chain(outcome.fresh.into_iter().map(on_time)).collect();
    Decision { skips: outcome.skips, fire, ..empty(schedule, series, now.max(from)) }
}

impl Freezes {
    /// Returns the first time that runs at the end of the freezes that defer the time `at`. Earlier ones are skipped.
    /// `watermark` is the time up to which the schedule is decided.
    pub(super) fn first_run(
        &self,
        options: &PlannerOptions,
        rule: CatchUp,
        series: &Occurrences,
        watermark: Timestamp,
        at: Timestamp,
    ) -> Timestamp {
        let until = self.end_of_hold(at);
        let chain =
            self.deferring.iter().map(|freeze| freeze.from).filter(|from| self.end_of_hold(*from) == until);
        let from = before(chain.min().unwrap_or(at), Span::ZERO).max(watermark);
        let outcome = apply_rule(self, options, rule, series, from, until);
        outcome.late.first().or(outcome.fresh.first()).copied().unwrap_or(until)
    }
}

fn apply_rule(
    freezes: &Freezes,
    options: &PlannerOptions,
    rule: CatchUp,
    series: &Occurrences,
    mut from: Timestamp,
    now: Timestamp,
) -> Outcome {
    let mut outcome = Outcome::default();
    if now <= from {
        return outcome;
    }
    let mut skip = Skips { series, skips: &mut outcome.skips };
    if let Some(early) = freezes.early_run.filter(|at| ends_with_one_run(rule, &freezes.holding(*at))) {
        let covered = freezes.end_of_hold(early).clamp(from, now);
        skip.all(SkipReason::Coalesced, from, covered);
        from = covered;
    }

    let holding = freezes.with_times(series, from, now);
    // After a freeze, ages count from its end, so that the result does not depend on how punctual the tick is.
    let end = holding.iter().map(|freeze| freezes.end_of_hold(freeze.until)).max();
    let as_of = end
        .filter(|end| (now - options.failover_grace..=now).contains(end))
        .map_or(now, Timestamp::next_millis);
    // Both are the last millisecond that is too old. A time that is exactly as old as the limit is still
    // included.
    let missed = before(as_of, options.failover_grace).max(from);
    let mut lost = rule.window.map_or(from, |window| before(as_of, window)).clamp(from, missed);
    let mut too_old = SkipReason::TooLate;
    let newest = || freezes.last_unskipped(series, from, now).or_else(|| last_of(series, from, now));
    if rule.mode == CatchUpMode::None {
        lost = missed;
    } else if runs_once(&holding)
        && let Some(newest) = newest()
    {
        lost = lost.min(before(newest, Span::ZERO));
        too_old = SkipReason::Coalesced;
    }
    skip.all(too_old, from, lost);

    let keeps_newest = ends_with_one_run(rule, &holding)
        || rule.mode == CatchUpMode::Latest && last_of(series, from, missed).is_some();
    if keeps_newest {
        let Some(run) = newest().filter(|at| *at > lost).or_else(|| last_of(series, lost, now)) else {
            return outcome;
        };
        skip.all(SkipReason::Coalesced, lost, before(run, Span::ZERO));
        // Apply skips the later times, and records the name of their freeze.
        let frozen = newest_of(series, run, now, options.max_catch_up);
        skip.all(SkipReason::Limit, run, frozen.first().map_or(now, |first| before(*first, Span::ZERO)));
        (outcome.late, outcome.fresh) = [run].into_iter().chain(frozen).partition(|at| *at <= missed);
        return outcome;
    }
    outcome.late = newest_of(series, lost, missed, options.max_catch_up);
    if let Some(oldest) = outcome.late.first() {
        skip.all(SkipReason::Limit, lost, *oldest - Span::from_millis(1));
    }
    outcome.fresh = newest_of(series, missed, now, options.max_catch_up.max(options.instants_per_tick));
    if let Some(oldest) = outcome.fresh.first() {
        // A grace of several hours can contain more times than fit into one entry. The surplus is recorded as
        // skipped.
        skip.all(SkipReason::Limit, missed, *oldest - Span::from_millis(1));
    }
    outcome
}

fn runs_once(freezes: &[Deferral]) -> bool {
    freezes.iter().any(|freeze| freeze.run_once)
}

/// Returns true if one run stands for all times that these freezes have held.
fn ends_with_one_run(rule: CatchUp, freezes: &[Deferral]) -> bool {
    // A window of more than a minute asks for every run in it.
    let wants_each = rule.window.is_none() || rule.window > CatchUp::default().window;
    match rule.mode {
        CatchUpMode::Latest => !freezes.is_empty(),
        CatchUpMode::All if wants_each => false,
        CatchUpMode::All | CatchUpMode::None => runs_once(freezes),
    }
}

/// Skips all times in a pause as one row, and continues from `now`.
pub(super) fn skip_pause(schedule: &Schedule, series: &Occurrences, now: Timestamp) -> Decision {
    let mut decision = empty(schedule, series, now);
    Skips { series, skips: &mut decision.skips }.all(SkipReason::PausedGap, schedule.watermark, now);
    decision
}

/// Ends a pause at `until`. Times in the pause are skipped; later ones, including `until` itself, follow the
/// catch-up rule.
pub(super) fn end_pause(
    freezes: &Freezes,
    options: &PlannerOptions,
    schedule: &Schedule,
    series: &Occurrences,
    until: Timestamp,
    now: Timestamp,
) -> Decision {
    let last_paused = (until - Span::from_millis(1)).max(schedule.watermark);
    let gap = skip_pause(schedule, series, last_paused);
    let mut decision = decide(freezes, options, schedule, series, last_paused, now);
    decision.skips.splice(0..0, gap.skips);
    decision
}

/// Skips the times of a recovery window, because an operator has chosen to. Later ones follow the catch-up rule.
pub(super) fn skip_gap(
    freezes: &Freezes,
    options: &PlannerOptions,
    schedule: &Schedule,
    series: &Occurrences,
    (after, until): (Timestamp, Timestamp),
    now: Timestamp,
) -> Decision {
    let (mut decision, mut skips) = (decide(freezes, options, schedule, series, until, now), Vec::new());
    Skips { series, skips: &mut skips }.all(SkipReason::Frozen(Needs), after, until);
    decision.skips.splice(0..0, skips);
    decision
}

/// Returns a decision that only moves the watermark to `now`.
pub(super) fn empty(schedule: &Schedule, series: &Occurrences, now: Timestamp) -> Decision {
    let mark = now.max(schedule.watermark);
    Decision {
        uid: schedule.uid,
        revision: schedule.revision,
        after: schedule.watermark,
        rules_at: series.rules_at(),
        skips: Vec::new(),
        fire: Vec::new(),
        mark,
        next_at: series.next(mark).map(|occurrence| occurrence.at),
        error: None,
    }
}

/// Returns the last millisecond that is more than `span` before `now`.
fn before(now: Timestamp, span: Span) -> Timestamp {
    now - span - Span::from_millis(1)
}

struct Skips<'a> {
    series: &'a Occurrences,
    skips: &'a mut Vec<Skip>,
}

impl Skips<'_> {
    /// Adds one row for all scheduled times in `(after, until]`, if there are any.
    fn all(&mut self, reason: SkipReason, after: Timestamp, until: Timestamp) {
        if let Some((from, to)) = self.series.first_and_last_in(after, until) {
            self.skips.push(Skip { reason, from, to, count: self.series.count(after, until) });
        }
    }
}

fn last_of(series: &Occurrences, after: Timestamp, until: Timestamp) -> Option<Timestamp> {
    series.last_in(after, until).map(|occurrence| occurrence.at)
}

/// Returns the newest scheduled times in `(after, until]`, at most `max`, in order.
fn newest_of(series: &Occurrences, after: Timestamp, until: Timestamp, max: usize) -> Vec<Timestamp> {
    let mut instants: Vec<Timestamp> = std::iter::successors(last_of(series, after, until), |at| {
        last_of(series, after, *at - Span::from_millis(1))
    })
    .take(max)
    .collect();
    instants.reverse();
    instants
}
