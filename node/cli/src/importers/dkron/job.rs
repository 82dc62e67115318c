//! Converts a Dkron job to a schedule.

use campanile_core::cron::{parse_timestamp, timestamp_text};
use campanile_core::time::Span;

use super::follow_up::ConvertedJob;
use super::{executor, hashed_field, nodes};
use crate::importers::go_cron::{self, Dialect};
use crate::importers::names::{UniqueNames, segment_from};
use crate::importers::spanned::ObjectReader;
use crate::importers::{
    Import, ImportOptions, ImportedSchedule, Severity, SourceLocation, labels, lasting_retry,
};
use campanile_api::definition::ScheduleDefinition;
use campanile_api::policy::RetryFields;
use campanile_api::spec::Spec;
use campanile_api::time::{DurationText, Rfc3339};
use campanile_client::draft::NewSchedule;

/// Fields that Dkron adds to a job.
const SERVER_FIELDS: [&str; 8] =
    ["id", "status", "next", "success_count", "error_count", "last_success", "last_error", "job_name"];
/// Maximum number of attempts that `core` accepts.
const MOST_ATTEMPTS: u64 = 1000;
/// Zero value of a Go time, which means "not set".
const NO_INSTANT: &str = "0001-01-01T00:00:00Z";

/// Converts one job. Returns `None` if it has no schedule.
pub(super) fn convert<'a>(
    mut job: ObjectReader<'a>,
    settings: &ImportOptions,
    names: &mut UniqueNames,
    import: &mut Import,
) -> Option<ConvertedJob<'a>> {
    job.ignore(&SERVER_FIELDS);
    let place = job.place();
    let Some((given, at)) = job.text("name", import) else {
        import.report(place, Severity::Error, "the job has no name", "");
        return None;
    };
    let Some(wanted) = segment_from(given) else {
        import.report(at, Severity::Error, format!("{given:?} is not a valid name"), "");
        return None;
    };
    let parent = job.text("parent_job", import);
    let specs = if parent.is_some() {
        // Dkron ignores them.
        job.ignore(&["schedule", "timezone"]);
        Vec::new()
    } else {
        when(&mut job, given, settings, import)?
    };
    let run = executor::read(&mut job, given, settings, import)?;

    let name = names.reserve(settings.namespace.as_deref().unwrap_or("default"), &wanted);
    if name.name() != given {
        let detail = format!(
            "the name {given:?} is already used above or not valid; this schedule is named {}",
            name.name()
        );
        import.report(at, Severity::Info, detail, "");
    }
    let mut definition = ScheduleDefinition {
        specs,
        target: run.target,
        payload: run.payload,
        ..ScheduleDefinition::default()
    };
    about(&mut job, settings, &mut definition, import);
    policies(&mut job, &mut definition, import);
    lifetime(&mut job, &mut definition, import);
    definition.paused = job.flag("disabled", import).is_some_and(|(disabled, _)| disabled);
    nodes::select(&mut job, &mut definition.target, import);
    job.warn_unsupported("processors", "the ledger stores the result of every firing", import);
    let dependents = job.list("dependent_jobs", import);
    job.warn_unread("", import);
    let (source, draft) = (format!("job {given}"), NewSchedule { name, definition });
    let is_added = import.add_schedule(ImportedSchedule { line: place.line, source, draft });
    is_added.then(|| ConvertedJob { name: given, parent, dependents, schedule: import.schedules.len() - 1 })
}

/// Returns when the job runs: an empty list if it has no times. Reports an error and returns `None` if they
/// cannot be converted.
fn when(
    job: &mut ObjectReader<'_>,
    name: &str,
    settings: &ImportOptions,
    import: &mut Import,
) -> Option<Vec<Spec>> {
    let zone = job.text("timezone", import);
    let Some((text, at)) = job.text("schedule", import) else {
        import.report(job.place(), Severity::Error, format!("{name:?} has no schedule"), "");
        return None;
    };
    if text == "@manually" {
        return Some(Vec::new());
    }
    let text = if text == "@minutely" { "0 * * * * *" } else { text };
    if let Some(instant) = text.strip_prefix("@at ").or_else(|| text.strip_prefix("@after ")) {
        let (instant, grace) = instant.split_once(" <").unwrap_or((instant, ""));
        if !grace.is_empty() {
            let detail = format!("the grace period {grace} is not carried over");
            import.report(at, Severity::Warning, detail, "catch_up.window says how late the job can start");
        }
        return once(instant, at, name, settings, import).map(|spec| vec![spec]);
    }
    let hashed = hashed_field::resolve_hashes(text, name);
    if let Some(hashed) = &hashed {
        let detail = format!("`~` is a value derived from the job name: {text:?} is written as {hashed:?}");
        import.report(at, Severity::Info, detail, "");
    }
    let text = hashed.as_deref().unwrap_or(text);
    spec(text, at, zone, name, settings, import).map(|spec| vec![spec])
}

/// Converts `@at` with a single time. A time in the past is reported, because the job will not run again.
fn once(
    text: &str,
    at: SourceLocation,
    name: &str,
    settings: &ImportOptions,
    import: &mut Import,
) -> Option<Spec> {
    match parse_timestamp(text.trim()) {
        Some(instant) if instant > settings.now => Some(Spec::at(instant)),
        Some(instant) => {
            let detail =
                format!("{name:?} runs only once, at {}, which is in the past", timestamp_text(instant));
            import.report(at, Severity::Warning, detail, "");
            None
        }
        None => {
            let hint = "use a time such as 2026-12-01T08:00:00Z";
            import.report(at, Severity::Error, format!("{:?} is not a valid time", text.trim()), hint);
            None
        }
    }
}

fn spec(
    text: &str,
    at: SourceLocation,
    zone: Option<(&str, SourceLocation)>,
    name: &str,
    settings: &ImportOptions,
    import: &mut Import,
) -> Option<Spec> {
    // Dkron applies the time zone of a job to time fields, but not to nicknames.
    let nickname = text.starts_with('@');
    if let Some((_, at)) = zone.filter(|_| nickname) {
        let detail = format!("Dkron does not apply the timezone to {text}");
        import.report(at, Severity::Warning, detail, "use the six fields, or set time_zone in the schedule");
    }
    let zone = zone.map(|(zone, _)| zone).filter(|_| !nickname).or(settings.time_zone.as_deref());
    let dialect =
        Dialect { scheduler: "Dkron", seconds: true, time_zone: zone.unwrap_or("UTC"), now: settings.now };
    match go_cron::read(text, &dialect) {
        Ok(when) => {
            if zone.is_none() && !when.names_zone && !matches!(when.spec, Spec::Every(_)) {
                let detail = format!("{name:?} has no timezone: using UTC; Dkron uses that of its machine");
                import.report(at, Severity::Info, detail, "use --tz if your machine has another time zone");
            }
            for (detail, hint) in when.advice {
                import.report(at, Severity::Info, detail, hint);
            }
            Some(when.spec)
        }
        Err((detail, hint)) => {
            import.report(at, Severity::Error, format!("invalid schedule: {detail}"), hint);
            None
        }
    }
}

fn about(
    job: &mut ObjectReader<'_>,
    settings: &ImportOptions,
    definition: &mut ScheduleDefinition,
    import: &mut Import,
) {
    definition.display_name =
        job.text("displayname", import).map(|(name, _)| name.to_owned()).unwrap_or_default();
    let metadata = job.get("metadata").map(|entry| entry.value.entries()).unwrap_or_default();
    let owners = ["owner", "owner_email"].map(|field| job.get(field));
    let owners: Vec<_> =
        owners.into_iter().flatten().filter(|entry| entry.value.text() != Some("")).collect();
    definition.labels =
        labels::convert("the metadata", metadata.iter().chain(owners), &settings.labels, import);
}

fn policies(job: &mut ObjectReader<'_>, definition: &mut ScheduleDefinition, import: &mut Import) {
    let overlap = match job.text("concurrency", import) {
        None | Some(("allow", _)) => "allow",
        Some(("forbid", _)) => "skip",
        Some((other, at)) => {
            let detail = format!("unknown concurrency {other:?}; runs may overlap");
            import.report(at, Severity::Warning, detail, "use allow or forbid");
            "allow"
        }
    };
    definition.overlap = Some(overlap.to_owned());
    let retries = job.number("retries", import);
    let attempts = retries.map_or(0, |(retries, _)| retries).saturating_add(1);
    if let Some((retries, at)) = retries.filter(|_| attempts > MOST_ATTEMPTS) {
        let detail = format!("retries is {retries}, but there can be at most {MOST_ATTEMPTS} attempts");
        import.report(at, Severity::Warning, detail, "");
    }
    let max_attempts = u32::try_from(attempts.min(MOST_ATTEMPTS)).unwrap_or(u32::MAX);
    let waits = match definition.target.webhook.is_some() && max_attempts > 1 {
        true => RetryFields {
            initial: Some(DurationText(Span::from_secs(60))),
            until_next: false,
            ..lasting_retry()
        },
        false => RetryFields::default(),
    };
    definition.retry = Some(RetryFields { max_attempts, ..waits });
}

/// Converts the settings that begin and end a job.
fn lifetime(job: &mut ObjectReader<'_>, definition: &mut ScheduleDefinition, import: &mut Import) {
    if let Some((true, at)) = job.flag("ephemeral", import) {
        let detail = "the job is ephemeral: Dkron deletes it after its first success";
        import.report(at, Severity::Warning, detail, "\"max_firings\": 1 ends a schedule after one firing");
    }
    for (name, field) in [("starts_at", &mut definition.start_at), ("expires_at", &mut definition.end_at)] {
        let Some((text, at)) = job.text(name, import).filter(|(text, _)| *text != NO_INSTANT) else {
            continue;
        };
        *field = parse_timestamp(text).map(Rfc3339);
        if field.is_none() {
            let detail = format!("{name} {text:?} is not a valid time, so it is not carried over");
            import.report(at, Severity::Warning, detail, "use a time such as 2026-12-01T08:00:00Z");
        }
    }
}
