//! Checks whether a time is a scheduled time of a definition, and if not, why.

use campanile_core::cron::{DstEffect, DstGap, DstOverlap, Occurrence, local_text};
use campanile_core::definition::Definition;
use campanile_core::describe;
use campanile_core::occurrences::{Occurrences, ParseCache};
use campanile_core::plan::Planner;
use campanile_core::spec::{Exclusion, Spec, Window};
use campanile_core::state::MachineState;
use campanile_core::time::{Span, Timestamp};

/// Daylight saving gaps and overlaps are not longer than this: 3 hours.
const DST: Span = Span::from_secs(3 * 3600);
const MINUTE: i64 = 60_000;

/// Whether a time is a scheduled time of a definition, and if not, why.
#[derive(Debug, Default)]
pub(super) struct OccurrenceCheck {
    /// Whether it is a scheduled time. `None` if this node cannot evaluate the definition.
    pub(super) is_scheduled: Option<bool>,
    /// The effect of daylight saving, if it is a scheduled time.
    pub(super) note: Option<DstEffect>,
    /// The last scheduled time before it.
    pub(super) before: Option<Occurrence>,
    /// The first scheduled time after it.
    pub(super) after: Option<Occurrence>,
    /// A scheduled time in the same minute, if the time itself is not scheduled.
    pub(super) same_minute: Option<Timestamp>,
    /// The exclusion that removes it: its index, and its description in English.
    pub(super) excluded: Option<(usize, String)>,
    /// Where it has moved, if it is excluded.
    pub(super) moved_to: Option<Timestamp>,
    /// The excluded times that have moved to it.
    pub(super) moved_from: Vec<Timestamp>,
    /// The limit of the window, if the time is outside.
    pub(super) outside: Option<OutsideWindow>,
    /// The effect of daylight saving, if it is not a scheduled time.
    pub(super) dst: Option<Dst>,
    /// The reason why the definition cannot be evaluated.
    pub(super) error: Option<String>,
    /// The time in the time zone of the first spec.
    pub(super) local: Option<String>,
    /// That time zone.
    pub(super) zone: String,
}

/// A time outside the window of a definition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OutsideWindow {
    /// Before `start_at`.
    Before(Timestamp),
    /// After `end_at`.
    After(Timestamp),
}

/// How daylight saving removed a time from the schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Dst {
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
    pub(super) fn new(
        definition: &Definition,
        state: &MachineState,
        at: Timestamp,
        planner: &mut Planner,
    ) -> Self {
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
            Occurrences::of_specs(specs, exclude, Window::default(), state, texts)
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
        Spec::Every { .. } | Spec::At(_) => {}
    }
    spec
}
