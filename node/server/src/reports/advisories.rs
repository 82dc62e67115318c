//! Finds what raises no alert and is easily forgotten, for `campanile status`, the dashboard and reminders.

use std::collections::{BTreeMap, BTreeSet};

use campanile_api::output::grouped;
use campanile_api::overview::Advisory;
use campanile_api::time::Rfc3339;
use campanile_core::machine::Machine;
use campanile_core::model::definition::NotifySettings;
use campanile_core::model::maintenance::MaintenanceKind;
use campanile_core::model::schedule::{Schedule, ScheduleState};
use campanile_core::primitives::time::{Span, Timestamp};

use crate::alerting::Notifier;
use crate::history::NamespaceFilter;

/// Maximum number of names in one advisory.
const MAX_NAMED: usize = 3;

/// Returns the advisories for some namespaces. Reads all schedules.
pub(crate) fn all(
    machine: &Machine,
    notifier: Option<&Notifier>,
    namespaces: &NamespaceFilter,
    now: Timestamp,
) -> Vec<Advisory> {
    let schedules: Vec<&Schedule> =
        machine.schedules_after(None).map(|it| &**it).filter(|it| namespaces.includes(&it.name)).collect();
    let mut all = Vec::new();
    all.extend(notifier.and_then(|notifier| no_channel(machine, notifier, &schedules, namespaces.is_all())));
    if namespaces.is_all() && machine.backup_schedules().all(|schedule| schedule.is_paused()) {
        let next = "schedule create ops/backup --cron '0 4 * * *' --backup-to s3://BUCKET/PATH";
        all.push(advisory("no_backup", "No schedule makes backups of the cluster.".into(), next));
    }
    all.extend(dead_letters(machine, namespaces));
    all.extend(holds(machine, &schedules, now, Span::ZERO));
    all
}

/// Returns the silences and the pauses without an end that have affected these schedules for at least `min_age`.
pub(crate) fn holds(
    machine: &Machine,
    schedules: &[&Schedule],
    now: Timestamp,
    min_age: Span,
) -> Vec<Advisory> {
    let is_old = |since: Timestamp| now.since(since) >= min_age;
    let silences = machine.windows().iter().filter(|window| {
        window.kind == MaintenanceKind::Silence
            && window.covers(now)
            && is_old(window.from)
            && schedules.iter().any(|schedule| window.selector.selects(schedule))
    });
    let silences = silences.map(|silence| format!("{} (until {})", silence.name, Rfc3339(silence.until)));
    // A pause by a rule makes its schedule unhealthy.
    let paused = schedules.iter().filter(|it| {
        matches!(it.state, ScheduleState::Paused { until: None, .. })
            && !it.is_paused_by_rule()
            && is_old(it.updated_at)
    });
    let queues: BTreeSet<&str> =
        schedules.iter().filter_map(|it| Some(&**it.definition.target.limiting_queue()?)).collect();
    let is_paused =
        |name: &&str| machine.queue(name).and_then(|it| it.paused.as_ref()).is_some_and(|it| is_old(it.at));
    let found = [
        ("silence", "Silences mute alerts", names(silences), "silence ls"),
        ("paused", "Paused without an end", names(paused.map(|it| &it.name)), "schedule ls --status paused"),
        ("queue_paused", "Paused queues", names(queues.into_iter().filter(is_paused)), "queue ls"),
    ];
    let describe = |(kind, what, names, next): (_, &str, Option<String>, _)| {
        Some(advisory(kind, format!("{what}: {}.", names?), next))
    };
    found.into_iter().filter_map(describe).collect()
}

fn no_channel(
    machine: &Machine,
    notifier: &Notifier,
    schedules: &[&Schedule],
    is_operator: bool,
) -> Option<Advisory> {
    let mut known = BTreeMap::new();
    let mut unwatched = Vec::new();
    for schedule in schedules {
        let (namespace, own) = (schedule.name.namespace(), schedule.definition.policy.notify.as_deref());
        let works = || notifier.has_working_channel(machine, Some(namespace), own);
        if !own.is_some_and(NotifySettings::is_off) && !*known.entry((namespace, own)).or_insert_with(works) {
            unwatched.push(&schedule.name);
        }
    }
    let lacks_for_cluster = is_operator && !notifier.has_working_channel(machine, None, None);
    let is_total = unwatched.len() == schedules.len();
    let detail = match names(unwatched.into_iter()) {
        _ if lacks_for_cluster && is_total => {
            "Nobody gets alerts, because no notification channel works.".into()
        }
        Some(names) => format!("No notification channel that works gets the alerts of {names}."),
        None if lacks_for_cluster => {
            "No notification channel that works gets alerts about the cluster itself.".into()
        }
        None => return None,
    };
    let scope = if is_operator { "" } else { " --namespace NAMESPACE" };
    Some(advisory("no_channel", detail, &format!("notify put --webhook URL{scope}")))
}

fn dead_letters(machine: &Machine, namespaces: &NamespaceFilter) -> Option<Advisory> {
    let mut by_schedule = BTreeMap::<_, u64>::new();
    for letter in machine.dead_letters().iter().filter(|letter| namespaces.includes(&letter.schedule)) {
        *by_schedule.entry(&letter.schedule).or_default() += 1;
    }
    let (count, names) = (grouped(by_schedule.values().sum()), names(by_schedule.keys())?);
    let detail =
        format!("Failed runs that were neither re-run nor discarded (dead letters): {count}, of {names}.");
    Some(advisory("dead_letters", detail, "dead-letter ls"))
}

fn advisory(kind: &str, detail: String, next: &str) -> Advisory {
    Advisory { kind: kind.into(), detail, next: format!("campanile {next}") }
}

/// Returns `a, b, c and 4 more`, or `None` if there is nothing to name.
fn names(mut all: impl Iterator<Item = impl ToString>) -> Option<String> {
    let first: Vec<String> = all.by_ref().take(MAX_NAMED).map(|name| name.to_string()).collect();
    match (first.join(", "), all.count()) {
        _ if first.is_empty() => None,
        (first, 0) => Some(first),
        (first, more) => Some(format!("{first} and {more} more")),
    }
}
