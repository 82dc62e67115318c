//! What the ledger contains about one schedule at one scheduled time: its incarnation, its definition, its state, and
//! the decision.
//!
//! Each query is an index lookup or a binary search, so its cost does not grow with the ledger. This module only
//! collects facts; `reports::explain` interprets them.

mod decided;
mod named;

use std::sync::Arc;

use campanile_core::definition::{Definition, ScheduleName};
use campanile_core::event::SkipReason;
use campanile_core::firing::FiringId;
use campanile_core::id::ScheduleUid;
use campanile_core::machine::Machine;
use campanile_core::schedule::ScheduleState;
use campanile_core::time::Timestamp;
use campanile_storage::ledger::Position;

pub(crate) use decided::NOTABLE_DELAY;

use super::index_keys::changes_of;
use super::schedule_state::ScheduleAt;
use super::{HistoryReader, HistoryStore};
use campanile_api::firing::{DecisionInfo, Firing};
use campanile_api::problem::Problem;

/// What is known about one schedule at one scheduled time.
#[derive(Debug)]
pub(crate) struct OccurrenceRecord {
    /// The incarnation at that time, or else the next one.
    pub(crate) uid: ScheduleUid,
    /// When and by whom it was created, if that was after the scheduled time.
    pub(crate) created_later: Option<(Timestamp, String)>,
    /// Rows from before this time may be missing.
    pub(crate) known_since: Timestamp,
    /// The definition at that time.
    pub(crate) definition: Option<ActiveDefinition>,
    /// Its state just before the decision, or at the scheduled time if there is no decision.
    pub(crate) past: ScheduleAt,
    /// When it finished, if it is finished now.
    pub(crate) finished_at: Option<Timestamp>,
    /// All firings with this scheduled time.
    pub(crate) firings: Vec<Firing>,
    /// The firing that blocked the first run, and when that firing ended.
    pub(crate) held_by: Option<(FiringId, Timestamp)>,
    /// The range of skips that contains the scheduled time.
    pub(crate) skip: Option<SkipRecord>,
    /// Whether every range of skips that may contain it was checked.
    pub(crate) search_complete: bool,
    /// The watermark: everything up to this time had been decided before.
    pub(crate) mark: Option<Timestamp>,
    /// The outage (a time without a working leader) between the scheduled time and its decision.
    pub(crate) outage: Option<OutageRecord>,
    /// The leader that made the decision, if it became the leader after the scheduled time.
    pub(crate) new_leader: Option<(Timestamp, u64)>,
    /// A firing in the same minute that was started by hand, by a backfill or by another firing.
    pub(crate) nearby_firing: Option<FiringId>,
}

impl OccurrenceRecord {
    /// Returns the first firing. With `deliver: every_worker`, it is the first one that has not succeeded, if any.
    pub(crate) fn main_firing(&self) -> Option<&Firing> {
        let first = self.firings.first()?;
        let mut of_workers =
            self.firings.iter().filter(|firing| firing.worker.is_some() && firing.decided == first.decided);
        of_workers.find(|firing| firing.state != "succeeded").or(Some(first))
    }
}

/// The definition at a scheduled time.
#[derive(Debug, Clone)]
pub(crate) struct ActiveDefinition {
    pub(crate) revision: u32,
    pub(crate) definition: Arc<Definition>,
    pub(crate) by: String,
    /// When it was committed; `None` if retention has dropped that row and only a checkpoint remains.
    pub(crate) since: Option<Timestamp>,
    pub(crate) mark: Timestamp,
}

/// The range of skips that contains a scheduled time.
#[derive(Debug, Clone)]
pub(crate) struct SkipRecord {
    pub(crate) reason: SkipReason,
    pub(crate) revision: u32,
    pub(crate) from: Timestamp,
    pub(crate) to: Timestamp,
    pub(crate) count: u64,
    pub(crate) decided: DecisionInfo,
    /// The firing that was running then, or that runs instead.
    pub(crate) firing: Option<FiringId>,
    /// The user who moved the watermark, and its new value.
    pub(crate) skipped_ahead: Option<(String, Timestamp)>,
    /// The name of the freeze that is the reason.
    pub(crate) freeze: Option<Arc<str>>,
}

/// An outage: a time without a working leader.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OutageRecord {
    pub(crate) position: Position,
    pub(crate) from: Timestamp,
    pub(crate) to: Timestamp,
}

impl HistoryStore {
    /// Returns what is known about the schedule with this name at `at`. Returns `None` if no schedule had the name, as
    /// far as the ledger reaches back. Call this on a blocking thread.
    pub(crate) fn occurrence_record(
        &self,
        machine: &Machine,
        name: &ScheduleName,
        at: Timestamp,
    ) -> Result<Option<OccurrenceRecord>, Problem> {
        let mut reader = HistoryReader::new(self, machine);
        let Some((uid, created_later)) = reader.incarnation(name, at)? else { return Ok(None) };
        // Up to this entry, the schedule was as it was at that time.
        let then = self.last_index_before(changes_of(uid), at)?;
        let firings = reader.firings_at(uid, at)?;
        let is_planned = |firing: &Firing| matches!(&*firing.kind, "scheduled" | "catch_up");
        let (skip, searched) =
            if firings.iter().any(is_planned) { (None, true) } else { reader.find_skip(uid, at)? };
        let decided =
            firings.first().map(|firing| &firing.decided).or(skip.as_ref().map(|skip| &skip.decided));
        let (index, decided_at) =
            decided.map_or((then, None), |decided| (decided.index.saturating_sub(1), Some(decided.at.0)));
        let revision =
            firings.first().map(|firing| firing.revision).or(skip.as_ref().map(|skip| skip.revision));
        let definition = reader.definition_in_force(uid, revision, at, index)?;
        let since = definition.as_ref().map(|definition| definition.mark);
        Ok(Some(OccurrenceRecord {
            uid,
            created_later,
            known_since: self.reaches_back_to(machine)?,
            past: self.schedule_at(uid, index)?,
            finished_at: Some(self.schedule_at(uid, u64::MAX)?)
                .filter(|now| now.state == ScheduleState::Finished)
                .and_then(|now| now.since),
            held_by: firings.first().map(|first| reader.blocked_by(uid, first)).transpose()?.flatten(),
            mark: reader.watermark_before(uid, at, index)?.max(since),
            outage: self.outage_between(at, decided_at.unwrap_or(machine.clock()))?,
            new_leader: decided
                .map(|decided| self.leader_elected_after(decided.index, at))
                .transpose()?
                .flatten(),
            nearby_firing: reader.nearby_firing(uid, at)?,
            definition,
            firings,
            skip,
            search_complete: searched,
        }))
    }
}
