//! Returns past firings, so that the leader can plan which ones to run again. Decisions depend on them, so the result
//! is complete or an error.
//!
//! This reads files. Never call it on a thread of the runtime or inside a proposal, where others would wait for the
//! disk.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_api::problem::Problem;
use campanile_core::machine::Machine;
use campanile_core::model::event::Event;
use campanile_core::model::firing::FiringId;
use campanile_core::plan::FiringHistory;
use campanile_core::primitives::format::Since;
use campanile_core::primitives::id::{RerunNumber, ScheduleUid};
use campanile_core::primitives::time::Timestamp;
use campanile_storage::history::{Order, Window};

use super::{HistoryStore, index_keys, read_row, unreadable_ledger};

impl HistoryStore {
    /// Calls `plan` with all firings up to the last entry that `machine` has applied.
    ///
    /// If the ledger cannot be read, the plan is discarded, because it may be based on incomplete data.
    pub fn with_past_firings<T>(
        &self,
        machine: &Machine,
        plan: impl FnOnce(&dyn FiringHistory) -> T,
    ) -> Result<T, Problem> {
        // Rows are appended before their machine is published, so no row up to it is missing.
        let known_since = self.known_since(machine)?;
        let past = LedgerPast { store: self, machine, known_since, failed: RefCell::new(None) };
        let planned = plan(&past);
        match past.failed.into_inner() {
            Some(problem) => Err(problem),
            None => Ok(planned),
        }
    }

    /// Returns the time before which retention may have dropped rows.
    pub(super) fn known_since(&self, machine: &Machine) -> Result<Timestamp, Problem> {
        let reaches = self.ledger.has_rows_since(None).map_err(|error| unreadable_ledger(&error))?;
        if reaches {
            return Ok(Timestamp::from_millis(i64::MIN));
        }
        let oldest = match self.rows_after(None, 1)?.first() {
            Some(oldest) => read_row(oldest)?.at,
            None => machine.clock(),
        };
        // Other rows of the same moment may be dropped.
        Ok(oldest.next_millis())
    }
}

/// Reads past firings for one plan.
struct LedgerPast<'a> {
    store: &'a HistoryStore,
    machine: &'a Machine,
    known_since: Timestamp,
    /// Why a result was incomplete.
    failed: RefCell<Option<Problem>>,
}

impl FiringHistory for LedgerPast<'_> {
    fn runs(&self, uid: ScheduleUid, after: Timestamp, until: Timestamp) -> BTreeMap<Timestamp, RerunNumber> {
        let mut runs = BTreeMap::new();
        if let Err(problem) = self.read(uid, after, until, &mut runs) {
            self.failed.borrow_mut().get_or_insert(problem);
        }
        let live = self.machine.live_firings_of(uid).map(|firing| (firing.id.scheduled_at, firing.id.run));
        for (scheduled_at, run) in
            live.filter(|(scheduled_at, _)| *scheduled_at > after && *scheduled_at <= until)
        {
            record_run(&mut runs, scheduled_at, run);
        }
        runs
    }

    fn worker(&self, firing: FiringId) -> Option<Arc<str>> {
        self.find_worker(firing).unwrap_or_else(|problem| {
            self.failed.borrow_mut().get_or_insert(problem);
            None
        })
    }

    fn runs_with_ordinal(&self, firing: FiringId) -> Option<TimerRuns> {
        self.find_timer_runs(firing).unwrap_or_else(|problem| {
            self.failed.borrow_mut().get_or_insert(problem);
            None
        })
    }

    fn cause(&self, firing: FiringId) -> Option<FiringId> {
        self.find_cause(firing).unwrap_or_else(|problem| {
            self.failed.borrow_mut().get_or_insert(problem);
            None
        })
    }

    fn follows_item(&self, firing: FiringId) -> bool {
        let found = self.find_decision(firing, firing.run.0).unwrap_or_else(|problem| {
            self.failed.borrow_mut().get_or_insert(problem);
            None
        });
        matches!(found, Some(Event::Fired { follows_item: Since(true), .. }))
    }

    fn known_since(&self) -> Timestamp {
        self.known_since
    }
}

/// The key of a timer, and the highest run number among the firing and its reruns.
type TimerRuns = (Option<Box<str>>, RerunNumber);

impl LedgerPast<'_> {
    fn find_worker(&self, firing: FiringId) -> Result<Option<Arc<str>>, Problem> {
        for entry in self.store.firing_entries(firing, firing.run.0)? {
            if let Some(Event::WorkerAssigned { worker, .. }) =
                self.store.row_of(&entry)?.map(|row| row.event)
            {
                return Ok(Some(worker));
            }
        }
        Ok(None)
    }

    fn find_cause(&self, firing: FiringId) -> Result<Option<FiringId>, Problem> {
        match self.find_decision(firing, *firing.run.all_runs().start())? {
            Some(Event::Fired { kind, .. }) => Ok(kind.cause()),
            _ => Ok(None),
        }
    }

    /// Returns the event with which a run of a firing's scheduled time has fired.
    fn find_decision(&self, firing: FiringId, run: u32) -> Result<Option<Event>, Problem> {
        for entry in self.store.firing_entries(firing, run)? {
            if let Some(event @ Event::Fired { .. }) = self.store.row_of(&entry)?.map(|row| row.event) {
                return Ok(Some(event));
            }
        }
        Ok(None)
    }

    fn find_timer_runs(&self, firing: FiringId) -> Result<Option<TimerRuns>, Problem> {
        let mut highest = firing.run;
        for run in firing.run.all_runs().filter(|run| *run > firing.run.0) {
            if self.store.firing_entries(firing, run)?.is_empty() {
                break;
            }
            highest = RerunNumber(run);
        }
        // A dead letter can outlast the rows of its own run, and returns if a re-run is cancelled.
        let found = self.store.firing(self.machine, FiringId { run: highest, ..firing })?;
        Ok(found.map(|found| (found.timer.map(Into::into), highest)))
    }

    fn read(
        &self,
        uid: ScheduleUid,
        after: Timestamp,
        until: Timestamp,
        runs: &mut BTreeMap<Timestamp, RerunNumber>,
    ) -> Result<(), Problem> {
        let window = Window { after: Some(after.as_millis()), before: Some(until.next_millis().as_millis()) };
        for entry in self.store.entries(uid, None, window, Order::Ascending) {
            let key = entry?.key;
            if key.run != index_keys::SKIPS {
                record_run(runs, Timestamp::from_millis(key.scheduled_at), RerunNumber(key.run));
            }
        }
        Ok(())
    }
}

fn record_run(runs: &mut BTreeMap<Timestamp, RerunNumber>, scheduled_at: Timestamp, run: RerunNumber) {
    if !run.has_place() {
        let highest = runs.entry(scheduled_at).or_insert(run);
        *highest = run.max(*highest);
    }
}
