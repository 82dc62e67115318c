//! Lists the schedules that existed at an earlier time, ordered by uid, which is the order of their creation.
//!
//! The ledger has no index by name. A list by name would have to read all schedules for each page.

use campanile_core::id::{LogIndex, ScheduleUid};
use campanile_core::machine::Machine;
use campanile_storage::history::{Order, Window};

use super::{AsOf, PastState};
use crate::history::index_keys::SCHEDULES;
use crate::reports::Reports;
use crate::schedule_lookup::ScheduleFilter;
use campanile_api::as_of::ScheduleAsOf;
use campanile_api::page::{Page, decode_page_token, encode_page_token};
use campanile_api::problem::Problem;

/// Maximum number of schedules that are checked for one page, including those that did not exist at that time.
const MAX_SCANNED_SCHEDULES: usize = 2_000;

impl Reports<'_> {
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

impl PastState<'_> {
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

fn token_of(uid: ScheduleUid) -> String {
    encode_page_token(&[&uid.to_string()])
}

fn read_token(given: &str) -> Result<ScheduleUid, Problem> {
    let [uid] = decode_page_token::<1>(given)?;
    uid.parse()
        .map(ScheduleUid)
        .map_err(|_| Problem::bad_request("page_token does not belong to this list; start without it"))
}
