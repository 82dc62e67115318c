//! Converts a `CronJob` to a schedule. A command or a webhook runs its containers.

use campanile_core::definition::ScheduleName;
use campanile_core::time::Span;

use super::webhook::CronJobParts;
use super::{command, failure_policy, webhook};
use crate::importers::go_cron::{self, Dialect};
use crate::importers::names::UniqueNames;
use crate::importers::spanned::ObjectReader;
use crate::importers::{CommandTarget, Import, ImportOptions, ImportedSchedule, Severity, labels};
use campanile_api::definition::ScheduleDefinition;
use campanile_api::policy::{CatchUpFields, RetryFields};
use campanile_api::spec::Spec;
use campanile_api::time::DurationText;
use campanile_client::draft::NewSchedule;

/// Default of `backoffLimit` in Kubernetes.
const BACKOFF_LIMIT: u64 = 6;
/// Minimum and maximum wait between two attempts in Kubernetes. The wait doubles each time.
const WAITS: (Span, Span) = (Span::from_secs(10), Span::from_secs(360));
/// Maximum number of attempts that `core` accepts.
const MOST_ATTEMPTS: u64 = 1000;

/// Converts an object whose `apiVersion` and `kind` were already read.
pub(super) fn convert(
    mut object: ObjectReader<'_>,
    settings: &ImportOptions,
    names: &mut UniqueNames,
    import: &mut Import,
) {
    object.ignore(&["status"]);
    let place = object.place();
    let mut metadata = object.inner("metadata", import);
    let mut spec = object.inner("spec", import);
    object.warn_unread("", import);
    let Some(cronjob) = identity(&mut metadata, settings, import) else { return };
    let Some(specs) = when(&mut spec, settings, import) else { return };
    let namespace = settings.namespace.as_deref().unwrap_or(cronjob.namespace());
    if !names.is_free(namespace, cronjob.name()) && has_command(import, &cronjob) {
        let detail =
            format!("the CronJob {cronjob} is already above, and a cluster has only one of that name");
        import.report(place, Severity::Error, detail, "keep one of the two");
        return;
    }
    let name = names.reserve(namespace, cronjob.name());
    if name.name() != cronjob.name() {
        let detail = format!(
            "the name {:?} is already used above or too long; this schedule is named {}",
            cronjob.name(),
            name.name()
        );
        import.report(place, Severity::Info, detail, "");
    }

    let mut definition = ScheduleDefinition { specs, ..ScheduleDefinition::default() };
    let entries = metadata.get("labels").map(|entry| entry.value.entries()).unwrap_or_default();
    definition.labels = labels::convert("the label", entries, &settings.labels, import);
    policies(&mut spec, &mut definition, import);
    definition.paused = spec.flag("suspend", import).is_some_and(|(suspended, _)| suspended);
    let mut template = spec.inner("jobTemplate", import);
    let mut job = template.inner("spec", import);
    definition.retry = Some(retries(&mut job, import));
    match &settings.target {
        CommandTarget::Queue(queue) => {
            definition.target = command::convert(&cronjob, queue, &mut job, import).into();
            definition.retry_on = failure_policy::retry_on(&mut job, import);
        }
        CommandTarget::Webhook(url) => {
            let parts = CronJobParts { metadata, spec, template, job };
            webhook::convert(url, parts, &mut definition, import);
        }
    }
    let source = format!("CronJob {name}");
    import.add_schedule(ImportedSchedule {
        line: place.line,
        source,
        draft: NewSchedule { name, definition },
    });
}

/// Returns the name of the `CronJob` in Kubernetes, or reports an error and returns `None`.
fn identity(
    metadata: &mut ObjectReader<'_>,
    settings: &ImportOptions,
    import: &mut Import,
) -> Option<ScheduleName> {
    let place = metadata.place();
    let namespace = metadata.text("namespace", import).map(|(namespace, _)| namespace);
    let Some((name, at)) = metadata.text("name", import) else {
        import.report(place, Severity::Error, "the CronJob has no name", "set metadata.name");
        return None;
    };
    let namespace = namespace.or(settings.namespace.as_deref()).unwrap_or_else(|| {
        let hint = "`helm template` often leaves it out; if the CronJob is in another one, name that with --namespace";
        import.report(place, Severity::Info, "the CronJob has no namespace: using default", hint);
        "default"
    });
    match ScheduleName::new(namespace, name) {
        Ok(name) => Some(name),
        Err(bad) => {
            let given = if bad.segment == "name" { name } else { namespace };
            import.report(at, Severity::Error, format!("the {} {given:?} {}", bad.segment, bad.why), "");
            None
        }
    }
}

/// Returns true if an imported schedule starts Jobs from this `CronJob`.
fn has_command(import: &Import, cronjob: &ScheduleName) -> bool {
    let wanted = Some((cronjob.namespace(), cronjob.name()));
    import.schedules.iter().any(|found| command::cronjob_of(&found.draft.definition) == wanted)
}

/// Returns when the job runs, or reports an error and returns `None`.
fn when(spec: &mut ObjectReader<'_>, settings: &ImportOptions, import: &mut Import) -> Option<Vec<Spec>> {
    let place = spec.place();
    let zone = spec.text("timeZone", import);
    let Some((text, at)) = spec.text("schedule", import) else {
        import.report(place, Severity::Error, "the CronJob has no schedule", "");
        return None;
    };
    let time_zone = zone.map(|(zone, _)| zone).or(settings.time_zone.as_deref());
    let dialect = Dialect {
        scheduler: "Kubernetes",
        seconds: false,
        time_zone: time_zone.unwrap_or("UTC"),
        now: settings.now,
    };
    match go_cron::read(text, &dialect) {
        Ok(when) => {
            let needs_zone = !matches!(when.spec, Spec::Every(_));
            if time_zone.is_none() && !when.names_zone && needs_zone {
                let detail = "no timeZone is set: using UTC, the default of most controllers";
                import.report(
                    at,
                    Severity::Info,
                    detail,
                    "use --tz if your controller has another time zone",
                );
            }
            for (detail, hint) in when.advice {
                import.report(at, Severity::Info, detail, hint);
            }
            Some(vec![when.spec])
        }
        Err((detail, _)) if detail.contains("never fires") => {
            import.report(
                at,
                Severity::Info,
                format!("{text:?} never comes: the schedule runs only when it is triggered"),
                "",
            );
            Some(Vec::new())
        }
        Err((detail, hint)) => {
            import.report(at, Severity::Error, format!("invalid schedule: {detail}"), hint);
            None
        }
    }
}

/// Converts the policies for overlapping and missed runs.
fn policies(spec: &mut ObjectReader<'_>, definition: &mut ScheduleDefinition, import: &mut Import) {
    let policy = spec.text("concurrencyPolicy", import);
    let overlap = match policy {
        None | Some(("Allow", _)) => "allow",
        // The controller starts the blocked Job when the previous one has ended.
        Some(("Forbid", at)) => {
            if spec.get("startingDeadlineSeconds").is_some() {
                let detail = "a run waits for the previous one however long it takes, also after startingDeadlineSeconds";
                import.report(at, Severity::Info, detail, "to drop it instead, set overlap: skip");
            }
            "queue_one"
        }
        Some(("Replace", _)) => "replace",
        Some((other, at)) => {
            let detail = format!("unknown concurrencyPolicy {other:?}; runs may overlap");
            import.report(at, Severity::Warning, detail, "use Allow, Forbid or Replace");
            "allow"
        }
    };
    definition.overlap = Some(overlap.to_owned());
    // Kubernetes starts only the newest of several missed runs.
    let window = match spec.number("startingDeadlineSeconds", import) {
        Some((seconds, _)) => Span::from_secs(seconds).to_string(),
        None => {
            let detail = "without startingDeadlineSeconds, a missed run starts no matter how late it is";
            let hint =
                "Kubernetes may stop after 100 missed runs; set a limit with \"catch_up\": {\"window\": …}";
            import.report(spec.place(), Severity::Info, detail, hint);
            "unlimited".to_owned()
        }
    };
    definition.catch_up = Some(CatchUpFields { mode: "latest".to_owned(), window, in_queue: false });
}

fn retries(job: &mut ObjectReader<'_>, import: &mut Import) -> RetryFields {
    let given = job.number("backoffLimit", import);
    let attempts = given.map_or(BACKOFF_LIMIT, |(limit, _)| limit).saturating_add(1);
    if let Some((limit, at)) = given.filter(|_| attempts > MOST_ATTEMPTS) {
        let detail = format!("backoffLimit is {limit}, but there can be at most {MOST_ATTEMPTS} attempts");
        import.report(at, Severity::Warning, detail, "");
    }
    RetryFields {
        max_attempts: u32::try_from(attempts.min(MOST_ATTEMPTS)).unwrap_or(u32::MAX),
        initial: Some(DurationText(WAITS.0)),
        max: Some(DurationText(WAITS.1)),
        ..RetryFields::default()
    }
}
