//! Compares the ledger of one node with the expected times of all schedules. It reads new rows regularly and keeps one
//! record for each schedule, but nothing for single firings.

use std::collections::BTreeMap;

use campanile_core::model::event::{AfterAttempt, Event, EventRow};
use campanile_core::model::firing::{FiringId, FiringKind, FiringResult};
use campanile_core::primitives::id::{LogIndex, ScheduleUid};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::verify::{Report, RowPosition, Scope, Verifier};
use campanile_server::history::read_row;
use campanile_storage::ledger::{LedgerReader, Position};

use super::schedule_model::ScheduleModel;
use crate::invariants::Findings;

// The names under which violations are reported.
pub(super) const MISSING: &str = "nothing missing";
pub(super) const DOUBLED: &str = "nothing doubled";
pub(super) const EARLY: &str = "nothing early";
pub(super) const LATE: &str = "nothing late";
pub(super) const UNEXPECTED: &str = "nothing unexpected";
pub(super) const DELIVERED: &str = "every firing ends well";
pub(super) const READS: &str = "a ledger reads";
pub(super) const VERIFY: &str = "verify agrees";

/// Maximum lateness of a decision without faults: an election during a restart, and a margin.
const LATEST: Span = Span::from_secs(60);
/// Rows that are read at once.
const PAGE: usize = 1_000;

/// Figures of one ledger.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counted {
    pub rows: u64,
    /// Number of scheduled firings.
    pub fired: u64,
    pub attempts: u64,
    /// Number of successful firings.
    pub ended: u64,
    /// Maximum lateness of a decision.
    pub latest: Span,
}

pub(super) struct LedgerChecker {
    node: usize,
    models: Vec<ScheduleModel>,
    names: BTreeMap<String, usize>,
    lines: BTreeMap<ScheduleUid, Line>,
    read_to: Option<Position>,
    /// The true time of the last read. No row can be newer.
    read_at: Timestamp,
    verifier: Verifier,
    counted: Counted,
}

/// The progress of one schedule.
struct Line {
    model: usize,
    next: Timestamp,
}

impl LedgerChecker {
    /// Creates a checker for a node without rows. `names` are the names of the schedules, in the order of the models.
    pub(super) fn new(node: usize, models: Vec<ScheduleModel>, names: impl Iterator<Item = String>) -> Self {
        Self {
            node,
            models,
            names: names.zip(0..).collect(),
            lines: BTreeMap::new(),
            read_to: None,
            read_at: Timestamp::EPOCH,
            verifier: Verifier::new(Scope::default()),
            counted: Counted::default(),
        }
    }

    pub(super) const fn counted(&self) -> Counted {
        self.counted
    }

    /// Returns the number of schedules in the ledger.
    pub(super) fn schedules(&self) -> usize {
        self.lines.len()
    }

    /// Reads and checks the new rows. `now` is the true time.
    pub(super) fn read(&mut self, ledger: &LedgerReader, now: Timestamp, found: &mut Findings) {
        loop {
            let page = match ledger.read(self.read_to, PAGE, 4 << 20) {
                Ok(page) => page,
                Err(error) => return found.add(READS, || format!("node {}: {error}", self.node)),
            };
            let Some(last) = page.last() else {
                self.read_at = now;
                return;
            };
            // Retention keeps rows for days, and they are read every hour, so none can be missed.
            self.read_to = Some(last.position);
            for row in &page {
                match read_row(row) {
                    Ok(event_row) => self.observe(row.position, &event_row, now, found),
                    Err(error) => found.add(READS, || format!("node {}: {error:?}", self.node)),
                }
            }
        }
    }

    /// Checks one row.
    pub(super) fn observe(&mut self, at: Position, row: &EventRow, now: Timestamp, found: &mut Findings) {
        self.counted.rows += 1;
        self.verifier.push(RowPosition { index: LogIndex(at.index), n: at.n }, row);
        if row.at > now {
            found.add(EARLY, || format!("node {}: {at:?} is of {:?}, and it is {now:?}", self.node, row.at));
        }
        if row.at + LATEST < self.read_at {
            let since = self.read_at;
            found.add(LATE, || {
                format!("node {}: {at:?} is of {:?}, and new since {since:?}", self.node, row.at)
            });
        }
        match &row.event {
            Event::Defined { uid, name, mark, .. } => {
                // A schedule is evaluated from its definition on, not from a later time.
                let from = (*mark).min(row.at);
                self.begin(*uid, name.as_str(), from, found);
            }
            Event::Fired { firing, kind: FiringKind::Scheduled, .. } => self.fired(*firing, row.at, found),
            Event::AttemptStarted { .. } => self.counted.attempts += 1,
            Event::AttemptEnded {
                outcome: AfterAttempt::End { state: FiringResult::Succeeded, .. }, ..
            } => {
                self.counted.ended += 1;
            }
            Event::Fired { .. } | Event::Deleted { .. } | Event::Errored { .. } | Event::Finished { .. } => {
                found.add(UNEXPECTED, || format!("node {}: {at:?}: {:?}", self.node, row.event));
            }
            Event::Skipped { .. } => {
                found.add(MISSING, || format!("node {}: {at:?}: {:?}", self.node, row.event));
            }
            Event::AttemptEnded { .. } => {
                found.add(DELIVERED, || format!("node {}: {at:?}: {:?}", self.node, row.event));
            }
            _ => {}
        }
    }

    fn begin(&mut self, uid: ScheduleUid, name: &str, from: Timestamp, found: &mut Findings) {
        let Some(model) = self.names.get(name).copied() else {
            return found.add(UNEXPECTED, || format!("node {}: a schedule {name}", self.node));
        };
        let next = self.models[model].after(from);
        if self.lines.insert(uid, Line { model, next }).is_some() {
            found.add(UNEXPECTED, || format!("node {}: {name} is defined again", self.node));
        }
    }

    fn fired(&mut self, firing: FiringId, at: Timestamp, found: &mut Findings) {
        let (node, scheduled_at) = (self.node, firing.scheduled_at);
        self.counted.fired += 1;
        let Some(line) = self.lines.get_mut(&firing.uid) else {
            return found.add(UNEXPECTED, || format!("node {node}: {firing:?}"));
        };
        let model = &self.models[line.model];
        if at < scheduled_at {
            found.add(EARLY, || format!("node {node}: {firing:?} was decided at {at:?}"));
        }
        let late = at.since(scheduled_at);
        self.counted.latest = self.counted.latest.max(late);
        if late > LATEST {
            found.add(LATE, || format!("node {node}: {firing:?} was decided at {at:?}"));
        }
        if !model.is_due(scheduled_at) {
            return found.add(UNEXPECTED, || format!("node {node}: {firing:?}: {}", describe(model)));
        }
        if scheduled_at < line.next {
            return found.add(DOUBLED, || format!("node {node}: {firing:?}: {}", describe(model)));
        }
        line.pass(model, node, scheduled_at, found);
        line.next = model.after(scheduled_at);
    }

    /// Checks that everything that was due more than [`LATEST`] before `now` is decided.
    pub(super) fn check_complete(&mut self, now: Timestamp, found: &mut Findings) {
        for line in self.lines.values_mut() {
            line.pass(&self.models[line.model], self.node, now - LATEST, found);
        }
    }

    /// Returns the result of the product's verifier for all rows.
    pub(super) fn finish(self, found: &mut Findings) -> Report {
        let (node, fired) = (self.node, self.counted.fired);
        let report = self.verifier.finish();
        for offender in &report.violations {
            found.add(VERIFY, || format!("node {node}: {offender:?}"));
        }
        let counts = &report.counts;
        if counts.fired != fired || counts.unverified > 0 || report.zones_differ.is_some() {
            found.add(VERIFY, || {
                format!(
                    "node {node}: of {fired} it counts {}, {} unverified",
                    counts.fired, counts.unverified
                )
            });
        }
        report
    }
}

impl Line {
    /// Checks that all times before this one are decided.
    fn pass(&mut self, model: &ScheduleModel, node: usize, before: Timestamp, found: &mut Findings) {
        while self.next < before {
            let missing = self.next;
            found.add(MISSING, || format!("node {node}: {missing:?}: {}", describe(model)));
            self.next = model.after(missing);
        }
    }
}

fn describe(model: &ScheduleModel) -> String {
    format!("{} in {}", model.recurrence.cron(), model.zone.name)
}

/// Ledgers with one error each.
#[allow(clippy::unwrap_used)]
#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use campanile_core::model::definition::{Definition, ScheduleName, Target, Webhook};
    use campanile_core::model::event::SkipReason;
    use campanile_core::primitives::format::Since;
    use campanile_core::primitives::id::{RerunNumber, Revision};

    use super::super::schedule_model::Recurrence;
    use super::super::wall_clocks::{FROM, MINUTE, ZONES};
    use super::*;

    const UID: ScheduleUid = ScheduleUid(7);

    /// Daily at 02:30 in Berlin, in the week in which 02:30 is skipped once.
    fn model() -> ScheduleModel {
        ScheduleModel { recurrence: Recurrence::Daily(150), zone: &ZONES[1] }
    }

    fn begin() -> Timestamp {
        Timestamp::from_millis(FROM + 27 * 24 * 60 * MINUTE)
    }

    fn due(nth: usize) -> Timestamp {
        std::iter::successors(Some(begin()), |at| Some(model().after(*at))).nth(nth).unwrap()
    }

    fn defined() -> EventRow {
        let target = Target::Webhook(Box::new(Webhook::new("http://receiver/")));
        let event = Event::Defined {
            uid: UID,
            name: ScheduleName::parse("quiet/job-0000").unwrap(),
            revision: Revision(1),
            definition: Arc::new(Definition::new(Vec::new(), target)),
            mark: begin(),
            by: "ann".into(),
        };
        EventRow { at: begin(), event }
    }

    fn fired(scheduled_at: Timestamp, at: Timestamp) -> EventRow {
        let firing = FiringId { uid: UID, scheduled_at, run: RerunNumber(0) };
        EventRow {
            at,
            event: Event::Fired {
                follows_item: Default::default(),
                firing,
                revision: Revision(1),
                kind: FiringKind::Scheduled,
                payload: Since(None),
                timer: Since::default(),
            },
        }
    }

    /// A firing that was decided on time.
    fn on_time(scheduled_at: Timestamp) -> EventRow {
        fired(scheduled_at, scheduled_at + Span::from_millis(3))
    }

    /// Returns the violations if these rows follow the definition of the schedule, and five days have passed.
    fn found(rows: impl IntoIterator<Item = EventRow>) -> Vec<&'static str> {
        let mut ledger_checker =
            LedgerChecker::new(0, vec![model()], std::iter::once("quiet/job-0000".to_owned()));
        let (mut found, now) = (Findings::default(), due(5) + Span::from_secs(3_600));
        for (index, row) in (1..).zip(std::iter::once(defined()).chain(rows)) {
            ledger_checker.observe(Position::new(index, 0), &row, now, &mut found);
        }
        ledger_checker.check_complete(now, &mut found);
        found.details.iter().map(|(name, _)| *name).collect()
    }

    #[test]
    fn a_correct_ledger_has_no_violation() {
        assert_eq!(found((1..=5).map(due).map(on_time)), [""; 0]);
    }

    #[test]
    fn a_scheduled_time_without_a_firing_is_missing() {
        assert_eq!(found([1, 2, 4, 5].map(due).map(on_time)), [MISSING]);
        assert_eq!(found((1..=4).map(due).map(on_time)), [MISSING]);
        let skipped = Event::Skipped {
            uid: UID,
            revision: Revision(1),
            reason: SkipReason::TooLate,
            from: due(5),
            to: due(5),
            count: 1,
            freeze: Since::default(),
        };
        let skips = EventRow { at: due(5), event: skipped };
        assert_eq!(found((1..=5).map(due).map(on_time).chain([skips])), [MISSING]);
    }

    #[test]
    fn a_scheduled_time_that_fires_twice_is_doubled() {
        assert_eq!(found([1, 2, 2, 3, 4, 5].map(due).map(on_time)), [DOUBLED]);
    }

    #[test]
    fn firings_before_or_long_after_their_time_are_early_or_late() {
        let found_with_third = |third: EventRow| {
            let [first, second, fourth, fifth] = [1, 2, 4, 5].map(due).map(on_time);
            found([first, second, third, fourth, fifth])
        };
        assert_eq!(found_with_third(fired(due(3), due(3) - Span::from_millis(1))), [EARLY]);
        assert_eq!(found_with_third(fired(due(3), due(3) + LATEST + Span::from_millis(1))), [LATE]);
    }

    #[test]
    fn a_firing_at_a_skipped_wall_time_is_unexpected() {
        // On the third day 02:30 does not exist. The schedule is due at 03:00, not at 02:30 of winter time.
        let winter = due(2) + Span::from_secs(24 * 3_600);
        assert_ne!(winter, due(3));
        let [first, second, fourth, fifth] = [1, 2, 4, 5].map(due).map(on_time);
        assert_eq!(found([first, second, on_time(winter), fourth, fifth]), [UNEXPECTED, MISSING]);
    }
}
