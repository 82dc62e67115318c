//! Lists schedules in pages, and counts them by status. The work per page is bounded, so a filter with few matches
//! returns short pages.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use campanile_api::overview::{Condition, NextFiring, Overview, ScheduleCounts};
use campanile_api::page::{Page, decode_page_token, encode_page_token};
use campanile_api::problem::Problem;
use campanile_api::schedule::Schedule as Shown;
use campanile_api::time::Rfc3339;
use campanile_core::machine::Machine;
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::firing::Phase;
use campanile_core::model::schedule::{Schedule, ScheduleState};
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::Timestamp;
use campanile_core::query::health::{self, HealthContext, Reason, State};

use super::Service;
use super::schedule_view::{Detail, next_time};
use crate::history::{NamespaceFilter, pending};
use crate::reports::advisories;
use crate::reports::schedule_lookup::{ScheduleFilter, ScheduleOrder};

/// Maximum number of schedules that are checked for one page.
const MAX_SCANNED: usize = 20_000;

/// A schedule is late if its last firing was decided later than this after its scheduled time, in milliseconds.
const LATE_AFTER_MS: u32 = 5_000;

type FoundSchedules = (Vec<Arc<Schedule>>, Option<String>);

impl Service {
    /// Returns a page of schedules. Slow.
    pub fn list(&self, machine: &Machine, filter: &ScheduleFilter) -> Result<Page<Shown>, Problem> {
        let context = self.health_context(machine);
        let matches = |schedule: &Schedule| {
            filter.status.is_none_or(|wanted| has_condition(machine, schedule, wanted, context))
                && filter.matches_in_namespace(&schedule.name, &schedule.definition, &schedule.state)
        };
        let (found, next_page_token) = match filter.sort {
            ScheduleOrder::Name => by_name(machine, filter, matches)?,
            ScheduleOrder::Next => by_next(machine, filter, matches)?,
        };
        let items = found.iter().map(|schedule| self.view(machine, schedule, Detail::Summary)).collect();
        Ok(Page { items, next_page_token })
    }

    /// Returns the number of schedules by status, and the next scheduled time. Reads each schedule once.
    pub fn overview(&self, machine: &Machine, namespaces: &NamespaceFilter) -> Overview {
        let (context, mut counts) = (self.health_context(machine), ScheduleCounts::default());
        let mut next: Option<(Timestamp, &ScheduleName)> = None;
        let schedules = machine.schedules_after(None).filter(|schedule| namespaces.includes(&schedule.name));
        for schedule in schedules {
            counts.total += 1;
            *match schedule.state {
                ScheduleState::Active => &mut counts.active,
                ScheduleState::Paused { .. } => &mut counts.paused,
                ScheduleState::Errored { .. } => &mut counts.errored,
                ScheduleState::Finished => &mut counts.finished,
            } += 1;
            let has = |condition| u64::from(has_condition(machine, schedule, condition, context));
            counts.failing += has(Condition::Failing);
            counts.late += has(Condition::Late);
            counts.running += has(Condition::Running);
            counts.waiting += has(Condition::Waiting);
            counts.missing += has(Condition::Missing);
            if let Some(health::Condition { reason, .. }) = health::evaluate(context, schedule) {
                *if reason.is_intended() { &mut counts.held } else { &mut counts.unhealthy } += 1;
                counts.frozen += u64::from(reason == Reason::Frozen);
            }
            // Ignore a scheduled time that a freeze defers, because it is not about to fire.
            let own = next_time(machine, schedule).filter(|at| schedule.next_at == Some(*at));
            if let Some(at) = own.filter(|at| next.is_none_or(|(first, _)| *at < first)) {
                next = Some((at, &schedule.name));
            }
        }
        let next = next.map(|(at, name)| NextFiring { schedule: name.to_string(), at: Rfc3339(at) });
        let advisories = match self.options().is_development {
            true => Vec::new(),
            false => advisories::all(machine, self.notifier.as_deref(), namespaces, context.now),
        };
        Overview { at: Rfc3339(context.now), schedules: counts, next, advisories }
    }
}

fn by_name(
    machine: &Machine,
    filter: &ScheduleFilter,
    matches: impl Fn(&Schedule) -> bool,
) -> Result<FoundSchedules, Problem> {
    let after = filter.page_token.as_deref().map(parse_name_token).transpose()?;
    let token_of = |schedule: &Schedule| encode_page_token(&[schedule.name.as_str()]);
    if filter.namespaces.is_all() {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        return Ok(fill_page(machine.by_name(start), filter.limit, matches, token_of));
    }
    // Read one namespace after the other, so that the schedules of others do not count towards the limit. A text that
    // is not a valid namespace has no schedules.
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
    Ok(fill_page(schedules, filter.limit, matches, token_of))
}

fn by_next(
    machine: &Machine,
    filter: &ScheduleFilter,
    matches: impl Fn(&Schedule) -> bool,
) -> Result<FoundSchedules, Problem> {
    let after = match &filter.page_token {
        Some(given) => Some(parse_next_token(given)?),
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
    Ok(fill_page(due, filter.limit, inside, |schedule| {
        encode_page_token(&[&next_at(schedule), &schedule.uid.to_string()])
    }))
}

/// Fills a page. Ends when the page is full or the maximum number of schedules was checked. The page token names the
/// last checked schedule.
fn fill_page<'a>(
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
        if (found.len() == limit || scanned == MAX_SCANNED) && schedules.peek().is_some() {
            return (found, Some(token_of(schedule)));
        }
        if found.len() == limit {
            break;
        }
    }
    (found, None)
}

fn parse_name_token(given: &str) -> Result<ScheduleName, Problem> {
    let [name] = decode_page_token::<1>(given)?;
    ScheduleName::parse(&name)
        .map_err(|_| Problem::bad_request("page_token does not belong to this list; start without it"))
}

fn parse_next_token(given: &str) -> Result<(Timestamp, ScheduleUid), Problem> {
    let [at, uid] = decode_page_token::<2>(given)?;
    match (at.parse(), uid.parse()) {
        (Ok(at), Ok(uid)) => Ok((Timestamp::from_millis(at), ScheduleUid(uid))),
        _ => Err(Problem::bad_request("page_token does not belong to this list; start without it")),
    }
}

/// Returns true if a schedule has this condition now.
fn has_condition(
    machine: &Machine,
    schedule: &Schedule,
    condition: Condition,
    context: HealthContext<'_>,
) -> bool {
    match condition {
        Condition::Failing => schedule.consecutive_failures > 0,
        Condition::Late => is_late(schedule),
        Condition::Running => {
            // Most schedules have no unfinished firing, so this rarely searches.
            schedule.unfinished > schedule.held
                && machine
                    .live_firings_of(schedule.uid)
                    .any(|firing| matches!(firing.phase, Phase::Running(_)))
        }
        Condition::Missing => machine.missing_since(schedule).is_some(),
        Condition::Health(state) => State::of(health::evaluate(context, schedule).as_ref()) == state,
        Condition::Paused => schedule.is_paused(),
        Condition::Waiting => {
            pending::waiting_since(machine, schedule, context.now).is_some()
                || (schedule.needs_workers() && machine.roster().away_for(schedule).next().is_some())
        }
    }
}

/// Returns true if the last firing was late. Ignores runs of times that a user chose, such as backfills: their
/// scheduled time is older than that of the last regular firing, or than the schedule.
fn is_late(schedule: &Schedule) -> bool {
    let outcomes = schedule.newest_outcomes();
    let first_runs = outcomes.filter(|past| past.run.0 == 0 && past.scheduled_at > schedule.created_at);
    first_runs.max_by_key(|past| past.scheduled_at).is_some_and(|past| past.lateness_ms > LATE_AFTER_MS)
}
