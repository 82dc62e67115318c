//! Shows schedules as they were at an earlier log entry. Uses the ledger and its index.
//!
//! ```text
//! index or time ──▶ last log entry ──▶ definition, state, watermark ──▶ next scheduled times
//! ```
//! The cost does not depend on how many runs came later: each schedule needs a few index reads. Time zones come from
//! the data of this binary, calendars from the ledger. If retention has deleted the needed rows, the request fails.

use std::cell::RefCell;
use std::sync::Arc;

use campanile_api::as_of::{LogPosition as Shown, ScheduleAsOf, ScheduleStatusAsOf};
use campanile_api::page::{Page, decode_page_token, encode_page_token};
use campanile_api::problem::{Code, Problem};
use campanile_api::schedule::{definition_of, state_name};
use campanile_api::time::{self, Rfc3339};
use campanile_core::machine::Machine;
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::describe;
use campanile_core::model::event::{Event, EventRow};
use campanile_core::model::firing::FiringKind;
use campanile_core::model::schedule::ScheduleState;
use campanile_core::primitives::id::{LogIndex, ScheduleUid};
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::calendar::Calendar;
use campanile_core::recurrence::occurrences::{CalendarLookup, Occurrences, ParseCache};
use campanile_core::state::KEPT_VERSIONS;
use campanile_storage::history::{Entry, Order, Window};
use campanile_storage::ledger::Position;

use super::Reports;
use crate::history::changes::{Defined, ScheduleAt, until_index};
use crate::history::index_keys::{CHECKPOINTS, SCHEDULES, calendar_named};
use crate::history::{HistoryStore, SKIPS, read_row};
use crate::reports::schedule_lookup::{ScheduleFilter, schedule_not_found};

/// Number of next scheduled times of one schedule. In lists, only the first is shown.
const NEXT_SHOWN: usize = 5;
/// Maximum number of schedules that are checked for one page, including those that did not exist at that time.
const MAX_SCANNED_SCHEDULES: usize = 2_000;
/// Maximum number of index keys that are checked. Keys after the watermark can be manual runs, or times that were
/// decided later.
const MAX_SCANNED_KEYS: usize = 100_000;

/// The point in time of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AsOf {
    /// After the log entry with this index.
    Index(u64),
    /// After everything that was decided at or before this time of the log.
    Time(Timestamp),
}

impl AsOf {
    /// Parses a log index or a time.
    ///
    /// Fails with `bad_request` if the text is neither.
    pub fn read(text: &str) -> Result<Self, Problem> {
        if let Ok(index) = text.parse() {
            return Ok(Self::Index(index));
        }
        // An unescaped `+` in the offset arrives as a space.
        let instant = time::parse(text).or_else(|| time::parse(&text.replace(' ', "+")));
        instant.map(Self::Time).ok_or_else(|| {
            Problem::bad_request(format!(
                "the query parameter \"as_of\" must be a log index or an RFC 3339 time, not {text:?}"
            ))
        })
    }
}

impl Reports<'_> {
    /// Returns a schedule as it was at an earlier time, by its name at that time. Slow.
    ///
    /// Fails with `not_found` if it did not exist, with `watch_expired` if retention has deleted the needed rows,
    /// and with `bad_request` if the time is in the future.
    pub fn schedule_as_of(
        &self,
        machine: &Machine,
        name: &ScheduleName,
        as_of: AsOf,
    ) -> Result<ScheduleAsOf, Problem> {
        let mut then = PastState::at(self, machine, as_of)?;
        match then.uid_of(name)? {
            Some(uid) => match then.state_of(uid)? {
                Some((defined, past)) => then.show(uid, &defined, &past, NEXT_SHOWN),
                None => Err(no_such_then(name, then.position)),
            },
            None => {
                then.require_complete()?;
                Err(no_such_then(name, then.position))
            }
        }
    }

    /// Returns a page of the schedules that existed at an earlier time. Slow.
    ///
    /// They are ordered by uid, which is the order of their creation. The ledger has no index by name, so a list by
    /// name would have to read all schedules for each page.
    ///
    /// Fails like [`Reports::schedule_as_of`], and with `bad_request` if the page token does not belong to this list.
    pub fn list_as_of(
        &self,
        machine: &Machine,
        filter: &ScheduleFilter,
        as_of: AsOf,
    ) -> Result<Page<ScheduleAsOf>, Problem> {
        let after = filter.page_token.as_deref().map(read_token).transpose()?;
        let mut then = PastState::at(self, machine, as_of)?;
        then.require_complete()?;
        then.page(filter, after)
    }
}

/// The state of the cluster at an earlier time.
struct PastState<'a> {
    history: &'a HistoryStore,
    machine: &'a Machine,
    position: LogPosition,
    /// The ledger has the complete state from this entry on.
    known_from: u64,
    texts: ParseCache,
}

impl<'a> PastState<'a> {
    fn at(reports: &Reports<'a>, machine: &'a Machine, as_of: AsOf) -> Result<Self, Problem> {
        let history = reports.history;
        let position = find_position(history, machine, reports.now(), as_of)?;
        let known_from = complete_since(history)?;
        Ok(Self { history, machine, position, known_from, texts: ParseCache::default() })
    }

    /// Fails if the ledger may lack schedules that existed at that time.
    fn require_complete(&self) -> Result<(), Problem> {
        if self.position.index < self.known_from { Err(expired(self.known_from)) } else { Ok(()) }
    }

    /// Returns the newest schedule that had this name by then. It may already have been deleted.
    fn uid_of(&self, name: &ScheduleName) -> Result<Option<ScheduleUid>, Problem> {
        let newest = self.history.first_named(name, until_index(self.position.index), Order::Descending)?;
        Ok(newest.map(|(uid, ..)| uid))
    }

    /// Returns a schedule if it existed at that time.
    fn state_of(&self, uid: ScheduleUid) -> Result<Option<(Defined, ScheduleAt)>, Problem> {
        let mut past = self.history.schedule_at(uid, self.position.index)?;
        let defined = past.defined.take().filter(|_| !past.is_deleted);
        Ok(defined.map(|defined| (defined, past)))
    }

    fn show(
        &mut self,
        uid: ScheduleUid,
        Defined { name, revision, definition }: &Defined,
        past: &ScheduleAt,
        next_count: usize,
    ) -> Result<ScheduleAsOf, Problem> {
        let calendars = PastCalendars::new(self.history, self.position);
        let series = Occurrences::from_definition(definition, &calendars, &mut self.texts).ok();
        calendars.close()?;
        let watermark = find_watermark(self.history, uid, past, series.as_ref(), self.position)?;
        let next = match (&series, &past.state) {
            (Some(series), ScheduleState::Active) => {
                let all = std::iter::successors(series.next(watermark), |before| series.next(before.at));
                all.take(next_count).map(|instant| Rfc3339(instant.at)).collect()
            }
            _ => Vec::new(),
        };
        let status = ScheduleStatusAsOf {
            state: state_name(&past.state).into(),
            note: past.note().map(str::to_owned),
            until: past.until().map(Rfc3339),
            next,
            watermark: Rfc3339(watermark),
            text: describe::describe_definition(definition, &mut self.texts),
        };
        Ok(ScheduleAsOf {
            namespace: name.namespace().to_owned(),
            name: name.name().to_owned(),
            definition: definition_of(definition, &past.state),
            uid: uid.to_string(),
            revision: revision.0,
            updated_at: past.changed_at.map(Rfc3339),
            updated_by: past.changed_by.as_ref().map(ToString::to_string),
            as_of: self.position.into(),
            exists_now: self.machine.schedule(uid).is_some(),
            status,
        })
    }

    fn page(
        &mut self,
        filter: &ScheduleFilter,
        after: Option<ScheduleUid>,
    ) -> Result<Page<ScheduleAsOf>, Problem> {
        let (mut items, mut last) = (Vec::new(), after);
        for _ in 0..MAX_SCANNED_SCHEDULES {
            let Some(uid) = self.next_uid(last)? else { return Ok(Page { items, next_page_token: None }) };
            if items.len() == filter.limit {
                return Ok(Page { items, next_page_token: last.map(token_of) });
            }
            last = Some(uid);
            if uid.index() > LogIndex(self.position.index) {
                continue;
            }
            let Some((defined, past)) = self.state_of(uid)? else { continue };
            if filter.selects(&defined.name, &defined.definition, &past.state) {
                items.push(self.show(uid, &defined, &past, 1)?);
            }
        }
        Ok(Page { items, next_page_token: last.map(token_of) })
    }

    /// Returns the next schedule in the ledger, whether it existed at that time or not.
    fn next_uid(&self, after: Option<ScheduleUid>) -> Result<Option<ScheduleUid>, Problem> {
        let behind = Window { after: after.map(|uid| uid.0.cast_signed()), before: None };
        let found = self.history.first_entry(SCHEDULES, behind, Order::Ascending)?;
        Ok(found.map(|entry| ScheduleUid(entry.key.scheduled_at.cast_unsigned())))
    }
}

fn no_such_then(name: &ScheduleName, position: LogPosition) -> Problem {
    let Problem { detail, .. } = schedule_not_found(name);
    Problem::not_found(format!("{detail} as of entry {} ({})", position.index, Rfc3339(position.at)))
}

fn token_of(uid: ScheduleUid) -> String {
    encode_page_token(&[&uid.to_string()])
}

fn read_token(given: &str) -> Result<ScheduleUid, Problem> {
    let [uid] = decode_page_token::<1>(given)?;
    uid.parse()
        .map(ScheduleUid)
        .map_err(|_| Problem::bad_request("page_token does not belong to this list; start without it"))
}

/// A position in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct LogPosition {
    /// The last entry to include.
    index: u64,
    /// The time of the last row up to this entry.
    at: Timestamp,
}

impl From<LogPosition> for Shown {
    fn from(position: LogPosition) -> Self {
        Self { index: position.index, at: Rfc3339(position.at) }
    }
}

/// Finds the log position for a request.
fn find_position(
    history: &HistoryStore,
    machine: &Machine,
    now: Timestamp,
    as_of: AsOf,
) -> Result<LogPosition, Problem> {
    let is_within = |index: u64, row: &EventRow| match as_of {
        AsOf::Index(last) => index <= last,
        AsOf::Time(last) => row.at <= last,
    };
    match as_of {
        AsOf::Index(index) if index > machine.applied().0 => {
            return Err(Problem::bad_request(format!(
                "entry {index} does not exist yet: the last one is {}",
                machine.applied()
            )));
        }
        AsOf::Time(at) if at > now.max(machine.clock()) => {
            return Err(Problem::bad_request(format!("{} is in the future", Rfc3339(at))));
        }
        AsOf::Index(_) | AsOf::Time(_) => {}
    }
    let last = last_within(history, machine.applied().0, is_within)?;
    Ok(match (last, as_of) {
        (Some((_, at)), AsOf::Index(index)) => LogPosition { index, at },
        (Some((index, at)), AsOf::Time(_)) => LogPosition { index, at },
        (None, AsOf::Index(index)) => LogPosition { index, at: Timestamp::EPOCH },
        (None, AsOf::Time(at)) => LogPosition { index: 0, at },
    })
}

/// Returns the last entry with a row for which `is_within` is true. Uses binary search, because rows are ordered by
/// index and by time.
fn last_within(
    history: &HistoryStore,
    end: u64,
    is_within: impl Fn(u64, &EventRow) -> bool,
) -> Result<Option<(u64, Timestamp)>, Problem> {
    let (mut low, mut high, mut last) = (0, end, None);
    while low <= high {
        let middle = low + (high - low) / 2;
        match first_from(history, middle)?.filter(|(index, row)| is_within(*index, row)) {
            Some((index, row)) => {
                last = Some((index, row.at));
                low = index + 1;
            }
            None if middle == 0 => break,
            None => high = middle - 1,
        }
    }
    Ok(last)
}

/// Returns the first row at or after this entry.
fn first_from(history: &HistoryStore, index: u64) -> Result<Option<(u64, EventRow)>, Problem> {
    let after = index.checked_sub(1).map(Position::end_of);
    let found = history.rows_after(after, 1)?;
    found.first().map(|row| Ok((row.position.index, read_row(row)?))).transpose()
}

/// Returns the first entry from which the ledger has the complete state. This is 0 if retention has deleted nothing.
/// Otherwise it is the first checkpoint after the deleted rows, or [`u64::MAX`] if there is none yet.
fn complete_since(history: &HistoryStore) -> Result<u64, Problem> {
    if history.is_complete()? {
        return Ok(0);
    }
    let Some((first, _)) = first_from(history, 0)? else { return Ok(u64::MAX) };
    let behind = Window { after: i64::try_from(first).ok().map(|first| first - 1), before: None };
    let found = history.first_entry(CHECKPOINTS, behind, Order::Ascending)?;
    Ok(found.map_or(u64::MAX, |entry| entry.key.position.index))
}

/// Returns the problem that retention has deleted the needed rows.
fn expired(known_from: u64) -> Problem {
    let known = match known_from {
        u64::MAX => "no earlier state is complete yet".to_owned(),
        index => format!("the state is complete from entry {index} on"),
    };
    Problem::new(
        Code::WatchExpired,
        format!("the ledger's retention has deleted the state at that time: {known}"),
    )
}

/// Returns the time up to which everything was decided: the newest decided time, or a later watermark that was set.
fn find_watermark(
    history: &HistoryStore,
    uid: ScheduleUid,
    past: &ScheduleAt,
    series: Option<&Occurrences>,
    position: LogPosition,
) -> Result<Timestamp, Problem> {
    // Nothing is decided before its time, except when a user moves the watermark forward. `past` includes that case.
    let before = Some(position.at.next_millis().as_millis());
    let window = Window { after: Some(past.watermark_at_least.as_millis()), before };
    for (scanned, entry) in history.entries(uid, None, window, Order::Descending).enumerate() {
        if scanned == MAX_SCANNED_KEYS {
            let why = "the watermark was not found, because there are too many manual runs after it; use another \"as_of\"";
            return Err(Problem::new(Code::NotReady, why));
        }
        let entry = entry?;
        if is_decided(history, entry, series, position)? {
            return Ok(Timestamp::from_millis(entry.key.scheduled_at));
        }
    }
    Ok(past.watermark_at_least)
}

/// Returns true if the row is the decision of a scheduled time and existed at that moment.
fn is_decided(
    history: &HistoryStore,
    entry: Entry,
    series: Option<&Occurrences>,
    position: LogPosition,
) -> Result<bool, Problem> {
    if entry.key.position.index > position.index {
        return Ok(false);
    }
    match entry.key.run {
        SKIPS => Ok(true),
        // The first row is the decision. Rows of attempts have the same key.
        0 => Ok(match history.row_of(&entry)?.map(|row| row.event) {
            Some(Event::Fired { kind: FiringKind::Scheduled | FiringKind::CatchUp, .. }) => true,
            // A manual run for a scheduled time decides that time.
            Some(Event::Fired { .. }) => {
                let scheduled_at = Timestamp::from_millis(entry.key.scheduled_at);
                series.is_some_and(|series| series.contains(scheduled_at))
            }
            _ => false,
        }),
        _ => Ok(false),
    }
}

/// The calendars at an earlier time, with the previous versions that were kept then.
struct PastCalendars<'a> {
    history: &'a HistoryStore,
    position: LogPosition,
    /// The first error of a lookup.
    failed: RefCell<Option<Problem>>,
}

/// A calendar and its previous versions, oldest first. Each previous version has the last time for which it applies.
type Versions = (Arc<Calendar>, Vec<(Arc<Calendar>, Timestamp)>);

impl<'a> PastCalendars<'a> {
    fn new(history: &'a HistoryStore, position: LogPosition) -> Self {
        Self { history, position, failed: RefCell::default() }
    }

    /// Returns the first error, if a lookup has failed.
    fn close(self) -> Result<(), Problem> {
        self.failed.into_inner().map_or(Ok(()), Err)
    }

    fn versions(&self, name: &str) -> Option<Versions> {
        self.read(name).unwrap_or_else(|problem| {
            self.failed.borrow_mut().get_or_insert(problem);
            None
        })
    }

    fn read(&self, name: &str) -> Result<Option<Versions>, Problem> {
        let mut known = CalendarHistory::default();
        let window = until_index(self.position.index);
        for row in self.history.rows(calendar_named(name), window, Order::Descending) {
            let row = row?;
            if known.apply_event(name, row.at, row.event) {
                break;
            }
        }
        Ok(known.versions())
    }
}

impl CalendarLookup for PastCalendars<'_> {
    fn calendar(&self, name: &str) -> Option<Arc<Calendar>> {
        self.versions(name).map(|(calendar, _)| calendar)
    }

    fn before(&self, name: &str) -> Vec<(Arc<Calendar>, Timestamp)> {
        self.versions(name).map(|(_, before)| before).unwrap_or_default()
    }

    fn version(&self) -> LogIndex {
        LogIndex(self.position.index)
    }
}

/// Collects the versions of a calendar from ledger rows, newest first.
#[derive(Debug, Default)]
struct CalendarHistory {
    current: Option<Arc<Calendar>>,
    /// When the next (older) version was replaced.
    replaced_at: Option<Timestamp>,
    /// Previous versions, newest first.
    before: Vec<(Arc<Calendar>, Timestamp)>,
}

impl CalendarHistory {
    /// Applies a row. Returns true if older rows are not needed.
    fn apply_event(&mut self, wanted: &str, at: Timestamp, event: Event) -> bool {
        match event {
            Event::CalendarPut { name, calendar, .. } if *name == *wanted => {
                self.add(calendar);
                self.replaced_at = Some(at);
                self.before.len() >= KEPT_VERSIONS
            }
            Event::CalendarCheckpoint { name, calendar, before } if *name == *wanted => {
                self.add(calendar);
                self.before.extend(before.into_iter().rev());
                self.before.truncate(KEPT_VERSIONS);
                true
            }
            // A calendar that was deleted and created again has no versions from before.
            Event::CalendarDeleted { name, .. } => *name == *wanted,
            _ => false,
        }
    }

    fn add(&mut self, calendar: Arc<Calendar>) {
        match (self.current.is_some(), self.replaced_at) {
            (true, Some(replaced_at)) => self.before.push((calendar, replaced_at)),
            _ => self.current = Some(calendar),
        }
    }

    fn versions(mut self) -> Option<Versions> {
        self.before.reverse();
        self.current.map(|current| (current, self.before))
    }
}
