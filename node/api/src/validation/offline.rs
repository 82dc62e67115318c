//! Checks a set without a cluster, by applying it to an empty state. What the set uses and does not contain is assumed to
//! exist, and is listed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{Operation, Precondition, PutCalendar, PutSecret, RequestMeta};
use campanile_core::model::definition::{Definition, NotifySettings, ScheduleName, Target};
use campanile_core::model::reply::Rejection;
use campanile_core::model::secret::SecretText;
use campanile_core::plan::{BulkWrite, Planner, PlannerOptions};
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::occurrences::SearchBudget;
use campanile_core::recurrence::spec::{Exclusion, Spec};
use serde::Serialize;

use super::lint::{self, DefinitionSet};
use super::queue_access::closed_queues;
use super::times::{MAX_SEARCH_UNITS, PastTimes, cannot_evaluate, validate_times};
use crate::apply::{ApplyParams, read_apply};
use crate::object_reader::ValidationErrors;
use crate::preview::UpcomingRun;
use crate::problem::{Code, Problem};
use crate::resource::Settings;
use crate::schedule::Warning;

/// The result for a set that has no error.
#[derive(Debug, Default)]
pub struct Checked {
    /// Each `pointer` starts with the position in the set.
    pub warnings: Vec<Warning>,
    /// What only a cluster can check.
    pub unchecked: Unchecked,
    /// The next scheduled times of each schedule, if they were asked for.
    pub next: Vec<(ScheduleName, Vec<UpcomingRun>)>,
}

/// What a set relies on, and only a cluster can check. So can only a cluster check permissions, quotas, the hosts that
/// webhooks may call, and renames.
#[derive(Debug, Default, Serialize)]
pub struct Unchecked {
    /// The calendars that must exist.
    pub calendars: BTreeSet<Arc<str>>,
    /// The secrets that must exist.
    pub secrets: BTreeSet<Arc<str>>,
    /// The queues that must be open to the namespaces that use them.
    pub queues: BTreeSet<Arc<str>>,
    /// The other schedules that those of the set trigger or run after.
    pub schedules: BTreeSet<String>,
    /// The schedules with a time in the past, which a cluster accepts only if it has them already or can catch up.
    pub past_times: BTreeSet<String>,
}

/// Checks the body of an apply request, and returns up to `next` scheduled times for each schedule. Slow.
///
/// # Errors
/// The problem with which a node would refuse it.
pub fn check(body: &[u8], now: Timestamp, next: usize) -> Result<Checked, Problem> {
    let params = read_apply(body, now)?;
    let mut checked = Checked::default();
    let machine = assumed_state(&params, now, &mut checked)?;
    let set: DefinitionSet<'_> = params.schedules.iter().map(|(name, it)| (name, &**it)).collect();
    let (mut planner, errors) = (Planner::new(PlannerOptions::default()), ValidationErrors::default());
    for (index, (name, definition)) in params.schedules.iter().enumerate().take_while(|_| !errors.is_full()) {
        let pointer = format!("/schedules/{index}");
        let mut found = closed_queues(&machine, name.namespace(), None, definition);
        found.extend(validate_times(&mut planner, &machine, now, None, definition, PastTimes::Accept));
        if !found.is_empty() {
            errors.merge_nested(&pointer, Problem::validation(Code::InvalidSchedule, found));
            continue;
        }
        let series = planner.series(&machine, definition);
        let series = series.map_err(|bad| cannot_evaluate(&bad, &definition.specs, &definition.exclude))?;
        let warnings =
            lint::check_definition((&machine, &set), None, (definition, &series), planner.parse_cache(), now);
        checked.warnings.extend(warnings.into_iter().map(|warning| warning.inside(&pointer)));
        checked.unchecked.add(&machine, &set, (name, definition), now);
        if next > 0 {
            let (runs, _) = UpcomingRun::list(
                &series,
                &definition.specs,
                now,
                next,
                &SearchBudget::up_to(MAX_SEARCH_UNITS),
            );
            checked.next.push((name.clone(), runs));
        }
    }
    errors.finish(Some(()))?;
    commit(&mut planner, &machine, &params, now)?;
    Ok(checked)
}

/// Returns a state with the resources of a set, and with stand-ins for the calendars and the secrets that it lacks.
fn assumed_state(params: &ApplyParams, now: Timestamp, checked: &mut Checked) -> Result<Machine, Problem> {
    let definitions = || params.schedules.iter().map(|(_, definition)| &**definition);
    let channels = params.resources.iter().filter_map(|resource| match &resource.settings {
        Settings::Notify(settings) => Some(&**settings),
        _ => None,
    });
    let channels = channels.chain(definitions().filter_map(|it| it.policy.notify.as_deref()));
    let of_channels = channels.flat_map(|it: &NotifySettings| it.secret_names()).map(|name| &**name);
    let of_targets =
        definitions().flat_map(Definition::targets).flat_map(Target::secrets).map(|name| &**name);
    checked.unchecked.secrets = of_targets.chain(of_channels).map(Arc::from).collect();

    let (mut machine, condition) = (Machine::at_version(FormatVersion::NEWEST), Precondition::None);
    for name in checked.unchecked.secrets.iter().cloned() {
        let (text, keep_previous) = (SecretText::new("unknown"), Span::ZERO);
        let put = PutSecret { name, text, keep_previous, condition, request: request() };
        machine = machine.with_operation(now, Operation::PutSecret(put))?;
    }
    let errors = ValidationErrors::default();
    for (index, resource) in params.resources.iter().enumerate() {
        let pointer = format!("/resources/{index}");
        checked.warnings.extend(resource.warnings.iter().map(|warning| warning.clone().inside(&pointer)));
        match resource.put_into(&machine, now) {
            Ok(changed) => machine = changed,
            Err(problem) => errors.merge_nested(&pointer, problem),
        }
    }
    errors.finish(Some(()))?;
    let calendars = definitions().flat_map(|it| it.exclude.iter()).filter_map(Exclusion::calendar);
    checked.unchecked.calendars =
        calendars.filter(|name| machine.calendar(name).is_none()).map(Arc::from).collect();
    for name in &checked.unchecked.calendars {
        let put =
            PutCalendar { name: (**name).into(), calendar: Arc::default(), condition, request: request() };
        machine = machine.with_operation(now, Operation::PutCalendar(put))?;
    }
    Ok(machine)
}

/// Applies the schedules, to get the checks that only the log makes, such as that for cycles.
fn commit(
    planner: &mut Planner,
    machine: &Machine,
    params: &ApplyParams,
    now: Timestamp,
) -> Result<(), Problem> {
    let (puts, prunes, renamed_from) = (params.schedules.clone(), Vec::new(), BTreeMap::new());
    let planned = planner.apply(
        machine,
        now,
        BulkWrite { puts, prunes, renamed_from, pruned_resources: Vec::new(), request: request() },
    );
    let Ok(Operation::BulkApply(set)) = planned else { return Ok(()) };
    let Err(rejection) = machine.check_set(now, &set) else { return Ok(()) };
    let index = match rejection {
        Rejection::Part(index, _) => Some(index),
        _ => None,
    };
    let pointer = index.map_or_else(|| "/schedules".to_owned(), |index| format!("/schedules/{index}"));
    Err(Problem::from(rejection).at(pointer, "correct this schedule"))
}

fn request() -> RequestMeta {
    RequestMeta { origin: None, by: "campanile".into(), key: None }
}

impl Unchecked {
    fn add(
        &mut self,
        machine: &Machine,
        set: &DefinitionSet<'_>,
        (name, definition): (&ScheduleName, &Definition),
        now: Timestamp,
    ) {
        self.queues
            .extend(definition.limiting_queues().filter(|queue| machine.queue(queue).is_none()).cloned());
        let others = definition.actions().filter_map(|action| action.schedule()).chain(definition.upstream());
        self.schedules.extend(others.filter(|other| !set.contains_key(other)).map(ToString::to_string));
        if definition.specs.iter().any(|spec| matches!(spec, Spec::At(at) if *at <= now)) {
            self.past_times.insert(name.to_string());
        }
    }
}
