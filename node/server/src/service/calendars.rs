//! Reads and writes calendars. A dry run lists the scheduled times that a change would move.

use std::sync::Arc;

use campanile_api::calendar::{
    Calendar as Shown, CalendarDryRun, CalendarNotes, CalendarSummary, ScheduleTimeChange,
};
use campanile_api::page::{Page, decode_name_token};
use campanile_api::problem::Problem;
use campanile_api::schedule::Warning;
use campanile_core::machine::Machine;
use campanile_core::machine::command::{DeleteCalendar, Operation, Precondition, PutCalendar};
use campanile_core::model::definition::Definition;
use campanile_core::model::reply::Change;
use campanile_core::primitives::id::LogIndex;
use campanile_core::recurrence::calendar::Calendar;
use campanile_core::recurrence::occurrences::{CalendarLookup, Occurrences, ParseCache, SearchBudget};
use campanile_core::recurrence::spec::Exclusion;
use campanile_core::state::MachineState;

use super::diff::{self, DiffLimits, DiffSide};
use super::dry_run::change_name;
use super::named_resource::{WrittenResource, referencing_schedules, refused_named};
use super::write::{Caller, WriteError};
use super::{Consistency, Service};
use crate::history::NamespaceFilter;
use campanile_api::lint::all_excluded;
use campanile_api::times::MAX_SEARCH_UNITS;

/// Maximum number of schedules that a dry run checks.
const MAX_CHECKED_SCHEDULES: usize = 100;

impl Service {
    pub fn calendars(
        &self,
        machine: &Machine,
        namespaces: &NamespaceFilter,
        limit: usize,
        page_token: Option<&str>,
    ) -> Result<Page<CalendarSummary>, Problem> {
        let after = decode_name_token(page_token)?;
        let remaining = machine
            .calendars_after(after.as_deref())
            .filter(|(name, _)| namespaces.sees_calendar(machine, name));
        let rows =
            remaining.map(|(name, named)| CalendarSummary::of(name, named, machine.calendar_users(name)));
        Ok(Page::by_name(limit, rows, |row| &row.name))
    }

    /// Creates or replaces a calendar.
    pub async fn put_calendar(
        self: &Arc<Self>,
        caller: &Caller,
        name: &str,
        condition: Precondition,
        (calendar, notes): (Calendar, CalendarNotes),
    ) -> Result<WrittenResource<Shown>, WriteError> {
        let command = PutCalendar {
            name: name.into(),
            calendar: Arc::new(calendar),
            condition,
            request: caller.request(),
        };
        let show = |machine: &Machine| {
            let named = machine.calendar(name)?;
            Some((Shown::of(name, named, machine.calendar_users(name), notes), named.updated_index))
        };
        self.write_named(caller, ("calendar", name), Operation::PutCalendar(command), show).await
    }

    /// Deletes a calendar that no schedule uses.
    ///
    /// Otherwise it fails with `in_use`, which names the first schedules that use it.
    pub async fn delete_calendar(
        self: &Arc<Self>,
        caller: &Caller,
        name: &str,
        condition: Precondition,
        visible: NamespaceFilter,
    ) -> Result<(), WriteError> {
        let command = DeleteCalendar { name: name.into(), condition, request: caller.request() };
        let names = names_calendar(name.to_owned());
        self.delete_named(caller, ("calendar", name), Operation::DeleteCalendar(command), visible, names)
            .await
    }

    /// Returns what [`Service::put_calendar`] would do to the schedules that use the calendar.
    ///
    /// Fails like [`Service::put_calendar`], except for conflicts with later writes.
    pub async fn dry_run_put_calendar(
        self: &Arc<Self>,
        name: String,
        condition: Precondition,
        calendar: Calendar,
        notes: CalendarNotes,
        visible: NamespaceFilter,
    ) -> Result<CalendarDryRun, WriteError> {
        let machine = self.replica.read(Consistency::Linearizable).await?;
        condition
            .check(machine.calendar(&name).map(|named| named.updated_index))
            .map_err(|why| refused_named("calendar", &name, why))?;
        let response = self.run_blocking(move |service| {
            Ok(service.dry_run_effects(&machine, &name, calendar, notes, &visible))
        });
        Ok(response.await?)
    }

    pub(super) fn dry_run_effects(
        &self,
        machine: &Machine,
        name: &str,
        calendar: Calendar,
        notes: CalendarNotes,
        visible: &NamespaceFilter,
    ) -> CalendarDryRun {
        let now = self.now().max(machine.clock());
        let budget = SearchBudget::up_to(MAX_SEARCH_UNITS);
        let bounds = DiffLimits { now, limit: diff::MAX_OCCURRENCES, budget: &budget };
        let (date_count, span_count) = (calendar.dates.len(), calendar.spans.len());
        let change = match machine.calendar(name) {
            None => Change::Created,
            Some(named) if *named.calendar == calendar => Change::Unchanged,
            Some(_) => Change::Changed,
        };
        let changed = CalendarOverride { state: machine, name, calendar: Arc::new(calendar) };
        let (mut moved, mut warnings, mut scanned) = (Vec::new(), notes.warnings, 0);
        // No schedule uses a new calendar yet, and an unchanged one moves nothing.
        let users = (change == Change::Changed).then(|| {
            referencing_schedules(machine, names_calendar(name.to_owned()))
                .filter(|user| visible.includes(&user.name))
                .take(MAX_CHECKED_SCHEDULES)
        });
        for schedule in users.into_iter().flatten() {
            if budget.is_exhausted() {
                break;
            }
            scanned += 1;
            let mut cache = ParseCache::default();
            let definition: &Definition = &schedule.definition;
            let state: &MachineState = machine;
            let (Ok(before), Ok(after)) = (
                Occurrences::from_definition(definition, state, &mut cache),
                Occurrences::from_definition(definition, &changed, &mut cache),
            ) else {
                continue;
            };
            let [old, new] =
                [&before, &after].map(|series| DiffSide { series, definition, fired: schedule.fired });
            let times = diff::diff_occurrences(Some(&old), Some(&new), bounds);
            warnings.extend(all_excluded(&before, &after, now).map(|warning| Warning {
                message: format!("{}: {}", schedule.name, warning.message),
                ..warning
            }));
            if !times.added.is_empty() || !times.removed.is_empty() {
                moved.push(ScheduleTimeChange { schedule: schedule.name.to_string(), times });
            }
        }
        CalendarDryRun {
            change: change_name(change).into(),
            date_count,
            span_count,
            users: machine.calendar_users(name),
            checked: scanned,
            changed_schedules: moved,
            warnings,
            import_warnings: notes.import_warnings,
            upcoming: notes.upcoming,
        }
    }
}

/// Returns a filter for definitions that use the calendar.
fn names_calendar(name: String) -> impl Fn(&Definition) -> bool {
    move |definition| definition.exclude.iter().filter_map(Exclusion::calendar).any(|named| named == name)
}

/// The calendars of a state, with one of them replaced.
struct CalendarOverride<'a> {
    state: &'a MachineState,
    name: &'a str,
    calendar: Arc<Calendar>,
}

impl CalendarLookup for CalendarOverride<'_> {
    fn calendar(&self, name: &str) -> Option<Arc<Calendar>> {
        if name == self.name {
            Some(self.calendar.clone())
        } else {
            CalendarLookup::calendar(self.state, name)
        }
    }

    fn version(&self) -> LogIndex {
        self.state.version()
    }
}

pub fn no_such_calendar(name: &str) -> Problem {
    Problem::not_found(format!("there is no calendar {name}"))
}
