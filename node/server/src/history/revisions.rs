//! The definitions that a schedule has had, newest first.

use campanile_core::event::Event;
use campanile_core::id::{RerunNumber, ScheduleUid};
use campanile_core::schedule::Schedule;
use campanile_storage::history::{Key, Order, Window};

use super::{HistoryStore, parse_position, rows};
use campanile_api::page::{Page, decode_page_token, encode_page_token};
use campanile_api::problem::Problem;
use campanile_api::revision::Revision;
use campanile_api::time::Rfc3339;

impl HistoryStore {
    /// Returns a page of the definitions of one incarnation. Definitions that retention has dropped are missing, except
    /// the current one, which is in the state.
    ///
    /// Fails with `bad_request` for a token of another list.
    pub fn revisions(
        &self,
        schedule: &Schedule,
        limit: usize,
        page_token: Option<&str>,
    ) -> Result<Page<Revision>, Problem> {
        let under = rows::definitions_of(schedule.uid);
        let after = page_token.map(|given| read_revision_token(under, given)).transpose()?;
        // Read one more than requested, to know whether there is another page.
        let entries = self.entries(under, after, Window::default(), Order::Descending).take(limit + 1);
        let mut entries = entries.collect::<Result<Vec<_>, _>>()?;
        let more = entries.len() > limit;
        entries.truncate(limit);
        let mut items = Vec::with_capacity(entries.len());
        for entry in &entries {
            let Some(read) = self.row_of(entry)? else { continue };
            if let Event::Defined { revision, definition, by, .. } = &read.event {
                items.push(Revision {
                    revision: revision.0,
                    at: Some(Rfc3339(read.at)),
                    by: Some(by.to_string()),
                    position: Some(entry.key.position.to_string()),
                    definition: (&**definition).into(),
                });
            }
        }
        if items.is_empty() && page_token.is_none() {
            items.push(current_revision(schedule));
        }
        let next = entries.last().filter(|_| more).map(|last| revision_token(last.key));
        Ok(Page { items, next_page_token: next })
    }
}

/// Returns the current definition. If it is not the first one, only its row has the time of the change.
fn current_revision(schedule: &Schedule) -> Revision {
    Revision {
        revision: schedule.revision.0,
        at: (schedule.revision.0 == 1).then_some(Rfc3339(schedule.created_at)),
        by: None,
        position: None,
        definition: (&*schedule.definition).into(),
    }
}

fn revision_token(key: Key) -> String {
    encode_page_token(&[&key.scheduled_at.to_string(), &key.position.to_string()])
}

fn read_revision_token(under: ScheduleUid, given: &str) -> Result<Key, Problem> {
    let [revision, position] = decode_page_token::<2>(given)?;
    match (revision.parse(), parse_position(&position)) {
        (Ok(scheduled_at), Some(position)) => {
            Ok(Key { uid: under.0, scheduled_at, run: RerunNumber(0).0, position })
        }
        _ => Err(Problem::bad_request("page_token does not belong to this list; start without it")),
    }
}
