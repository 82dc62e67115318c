//! What the ledger contains about the timers with one key: their firings and cancellations.

use campanile_core::machine::Machine;
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::event::Event;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::Timestamp;
use campanile_storage::history::{Order, Window};

use super::index_keys::{timer_hash, timers_of};
use super::{HistoryReader, HistoryStore};
use campanile_api::firing::Firing;
use campanile_api::problem::Problem;

/// Maximum number of firings that are returned for one key.
const MAX_FIRINGS: usize = 10;
/// Maximum number of rows that are read for one key.
const MAX_ROWS: usize = 100;

/// The past of one key.
#[derive(Debug)]
pub(crate) struct TimerRecord {
    /// The newest schedule with the name.
    pub(crate) uid: ScheduleUid,
    /// Its firings, newest first.
    pub(crate) firings: Vec<Firing>,
    /// When and by whom it was cancelled, if it has not fired since.
    pub(crate) cancelled: Option<(Timestamp, Box<str>)>,
}

impl HistoryStore {
    /// Returns false if no timer of a schedule with this key has fired or was cancelled. Reads only the index.
    pub(crate) fn may_know_timer(&self, uid: ScheduleUid, key: &str) -> Result<bool, Problem> {
        Ok(self
            .entries(timers_of(uid), None, window_of(key), Order::Descending)
            .next()
            .transpose()?
            .is_some())
    }

    /// Returns the past of a key. `None` if no schedule had the name, as far as the ledger reaches back.
    pub(crate) fn timer_record(
        &self,
        machine: &Machine,
        name: &ScheduleName,
        key: &str,
    ) -> Result<Option<TimerRecord>, Problem> {
        let mut reader = HistoryReader::new(self, machine);
        let Some((uid, _)) = reader.incarnation(name, machine.clock())? else { return Ok(None) };
        let mut record = TimerRecord { uid, firings: Vec::new(), cancelled: None };
        for row in self.rows(timers_of(uid), window_of(key), Order::Descending).take(MAX_ROWS) {
            let row = row?;
            match row.event {
                _ if record.firings.len() == MAX_FIRINGS => break,
                Event::Fired { firing, timer, .. } if timer.0.as_deref() == Some(key) => {
                    record.firings.extend(reader.firing(firing)?);
                }
                Event::TimersChanged { cancelled, by, .. }
                    if record.firings.is_empty() && cancelled.iter().any(|other| **other == *key) =>
                {
                    record.cancelled.get_or_insert((row.at, by));
                }
                _ => {}
            }
        }
        Ok(Some(record))
    }
}

fn window_of(key: &str) -> Window {
    Window { after: Some(timer_hash(key) - 1), before: Some(timer_hash(key) + 1) }
}
