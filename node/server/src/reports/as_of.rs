//! Shows schedules as they were at an earlier log entry. Uses the ledger and its index.
//!
//! ```text
//! index or time ──▶ last log entry ──▶ definition, state, watermark ──▶ next scheduled times
//! ```
//! The cost does not depend on how many runs came later: each schedule needs a few index reads. Time zones come from
//! the data of this binary, calendars from the ledger. If retention has deleted the needed rows, the request fails.

mod calendars;
mod list;
mod position;
mod watermark;

use campanile_core::definition::ScheduleName;
use campanile_core::describe;
use campanile_core::id::ScheduleUid;
use campanile_core::machine::Machine;
use campanile_core::occurrences::{Occurrences, ParseCache};
use campanile_core::schedule::ScheduleState;
use campanile_storage::history::Order;

use super::Reports;
use crate::history::HistoryStore;
use crate::history::changes::until_index;
use crate::history::schedule_state::{Defined, ScheduleAt};
use crate::schedule_lookup::schedule_not_found;
use campanile_api::as_of::{ScheduleAsOf, ScheduleStatusAsOf};
use campanile_api::problem::Problem;
use campanile_api::schedule::{definition_of, state_name};
use campanile_api::time::Rfc3339;

use calendars::PastCalendars;
pub use position::AsOf;
use position::LogPosition;

/// Number of next scheduled times of one schedule. In lists, only the first is shown.
const NEXT_SHOWN: usize = 5;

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
        let series = Occurrences::of(definition, &calendars, &mut self.texts).ok();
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
}

fn no_such_then(name: &ScheduleName, position: LogPosition) -> Problem {
    let Problem { detail, .. } = schedule_not_found(name);
    Problem::not_found(format!("{detail} as of entry {} ({})", position.index, Rfc3339(position.at)))
}
