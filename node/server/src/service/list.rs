//! Lists schedules in pages. The work per page is bounded, so a filter with few matches returns short pages.

mod overview;

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use campanile_core::definition::ScheduleName;
use campanile_core::id::ScheduleUid;
use campanile_core::machine::Machine;
use campanile_core::schedule::Schedule;
use campanile_core::time::Timestamp;

use super::Service;
use super::schedule_view::Detail;
use crate::schedule_lookup::{ScheduleFilter, ScheduleOrder};
use campanile_api::page::{Page, decode_page_token, encode_page_token};
use campanile_api::problem::Problem;
use campanile_api::schedule::Schedule as Shown;
use overview::has_condition;

/// Maximum number of schedules that are checked for one page.
const LOOKED_AT: usize = 20_000;

impl Service {
    /// Returns a page of schedules. Slow.
    pub fn list(&self, machine: &Machine, filter: &ScheduleFilter) -> Result<Page<Shown>, Problem> {
        let judge = self.judge(machine);
        let matches = |schedule: &Schedule| {
            filter.status.is_none_or(|wanted| has_condition(machine, schedule, wanted, judge))
                && filter.matches_in_namespace(&schedule.name, &schedule.definition, &schedule.state)
        };
        let (found, next_page_token) = match filter.sort {
            ScheduleOrder::Name => by_name(machine, filter, matches)?,
            ScheduleOrder::Next => by_next(machine, filter, matches)?,
        };
        let items = found.iter().map(|schedule| self.view(machine, schedule, Detail::Summary)).collect();
        Ok(Page { items, next_page_token })
    }
}

type FoundSchedules = (Vec<Arc<Schedule>>, Option<String>);

fn by_name(
    machine: &Machine,
    filter: &ScheduleFilter,
    matches: impl Fn(&Schedule) -> bool,
) -> Result<FoundSchedules, Problem> {
    let after = filter.page_token.as_deref().map(name_of).transpose()?;
    let token_of = |schedule: &Schedule| encode_page_token(&[schedule.name.as_str()]);
    if filter.namespaces.is_all() {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        return Ok(take(machine.by_name(start), filter.limit, matches, token_of));
    }
    // Read one namespace after the other, so that the schedules of others do not count towards the limit. A text that is
    // not a valid namespace has no schedules.
    let names = filter.namespaces.names().iter();
    let starts: BTreeSet<ScheduleName> =
        names.filter_map(|name| ScheduleName::namespace_start(name)).collect();
    let schedules = starts.iter().flat_map(|first| {
        let start = match &after {
            Some(after) if after > first => Bound::Excluded(after.clone()),
            _ => Bound::Included(first.clone()),
        };
        machine.by_name(start).take_while(move |schedule| schedule.name.namespace() == first.namespace())
    });
    Ok(take(schedules, filter.limit, matches, token_of))
}

fn by_next(
    machine: &Machine,
    filter: &ScheduleFilter,
    matches: impl Fn(&Schedule) -> bool,
) -> Result<FoundSchedules, Problem> {
    let after = match &filter.page_token {
        Some(given) => Some(parse_position(given)?),
        None => None,
    };
    let first = (Timestamp::from_millis(i64::MIN), ScheduleUid(0));
    let (at, uid) = after.unwrap_or(first);
    let due = machine.due().schedules_after(at, uid).filter_map(|(_, uid)| machine.schedule(uid));
    // Paused schedules with an end are in the index too, at that end. They have no next scheduled time yet.
    let inside = |schedule: &Schedule| {
        schedule.is_active() && filter.namespaces.includes(&schedule.name) && matches(schedule)
    };
    let next_at = |schedule: &Schedule| schedule.next_at.unwrap_or(Timestamp::NEVER).as_millis().to_string();
    Ok(take(due, filter.limit, inside, |schedule| {
        encode_page_token(&[&next_at(schedule), &schedule.uid.to_string()])
    }))
}

/// Fills a page. Ends when the page is full or the maximum number of schedules was checked. The page token names the
/// last checked schedule.
fn take<'a>(
    schedules: impl Iterator<Item = &'a Arc<Schedule>>,
    limit: usize,
    matches: impl Fn(&Schedule) -> bool,
    token_of: impl Fn(&Schedule) -> String,
) -> FoundSchedules {
    let mut schedules = schedules.peekable();
    let mut found = Vec::new();
    for scanned in 1.. {
        let Some(schedule) = schedules.next() else { break };
        if matches(schedule) {
            found.push(schedule.clone());
        }
        if (found.len() == limit || scanned == LOOKED_AT) && schedules.peek().is_some() {
            return (found, Some(token_of(schedule)));
        }
        if found.len() == limit {
            break;
        }
    }
    (found, None)
}

fn name_of(given: &str) -> Result<ScheduleName, Problem> {
    let [name] = decode_page_token::<1>(given)?;
    ScheduleName::parse(&name)
        .map_err(|_| Problem::bad_request("page_token does not belong to this list; start without it"))
}

fn parse_position(given: &str) -> Result<(Timestamp, ScheduleUid), Problem> {
    let [at, uid] = decode_page_token::<2>(given)?;
    match (at.parse(), uid.parse()) {
        (Ok(at), Ok(uid)) => Ok((Timestamp::from_millis(at), ScheduleUid(uid))),
        _ => Err(Problem::bad_request("page_token does not belong to this list; start without it")),
    }
}
