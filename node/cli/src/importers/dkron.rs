//! Reads Dkron jobs in the format of its API. Each becomes a schedule or a diagnostic.
//!
//! ```text
//! JSON ──▶ one job, a list, or {"jobs": …} ──▶ job: times, overlap, retry ──▶ schedule ── follow_up
//!                                               └─ executor: http  ──▶ the same request as a webhook
//!                                                            shell ──▶ command for a worker
//!                                                            other ──▶ payload for `--url`
//! ```

mod executor;
mod follow_up;

use campanile_api::definition::ScheduleDefinition;
use campanile_api::policy::RetryFields;
use campanile_api::spec::Spec;
use campanile_api::target::Target;
use campanile_api::time::{DurationText, Rfc3339};
use campanile_client::draft::NewSchedule;
use campanile_core::model::definition::DeliverTo;
use campanile_core::primitives::time::Span;
use campanile_core::recurrence::cron::{parse_timestamp, timestamp_text};

use super::go_cron::{self, Dialect};
use super::names::{UniqueNames, segment_from};
use super::spanned::{Entry, Kind, ObjectReader, SpannedValue, Unreadable};
use super::{Import, ImportOptions, ImportedSchedule, Severity, SourceLocation, harmful_defaults, labels};
use follow_up::ConvertedJob;

const HINT_MACHINE: &str = "set it where the commands run";

/// Fields that Dkron adds to a job.
const SERVER_FIELDS: [&str; 8] =
    ["id", "status", "next", "success_count", "error_count", "last_success", "last_error", "job_name"];
/// Maximum number of attempts that `core` accepts.
const MAX_ATTEMPTS: u64 = 1000;
/// Zero value of a Go time, which means "not set".
const NO_INSTANT: &str = "0001-01-01T00:00:00Z";

/// Number of values and first value of the six fields. Days end at 28, so that every month has them.
const HASHED_FIELDS: [(u32, u32); 6] = [(60, 0), (60, 0), (24, 0), (28, 1), (12, 1), (7, 0)];

/// Converts the response of `GET /v1/jobs`, a single job, or `{"jobs": […]}`.
/// Fails if the text is not valid JSON. Problems of a single job become diagnostics.
pub fn read(text: &[u8], settings: &ImportOptions) -> Result<Import, Unreadable> {
    let text = &campanile_core::primitives::text::decode(text);
    let root = SpannedValue::from_json(text)?;
    let mut import = Import::default();
    let mut names = UniqueNames::default();
    let mut converted = Vec::new();
    for node in jobs(&root, &mut import) {
        if matches!(node.kind, Kind::Map(_)) {
            converted.extend(convert_job(ObjectReader::new(node, ""), settings, &mut names, &mut import));
        } else {
            import.report(node.location, Severity::Error, "is not a job: it has no fields", "");
        }
    }
    follow_up::link(&converted, &mut import);
    Ok(import.without_bad_text().sorted_by_line())
}

fn jobs<'a>(root: &'a SpannedValue, import: &mut Import) -> Vec<&'a SpannedValue> {
    match &root.kind {
        Kind::List(items) => items.iter().collect(),
        Kind::Map(entries) if entries.iter().any(|entry| entry.key == "jobs") => {
            let mut fields = ObjectReader::new(root, "");
            let jobs = fields.list("jobs", import).iter().collect();
            fields.warn_unread("", import);
            jobs
        }
        _ => vec![root],
    }
}

/// Returns a setting as text. Dkron stores all settings as text, but users also write numbers and booleans.
fn text_of(entry: &Entry) -> String {
    match &entry.value.kind {
        Kind::Text(text) => text.clone(),
        _ => entry.value.to_value().to_string(),
    }
}

/// Converts one job. Returns `None` if it has no schedule.
fn convert_job<'a>(
    mut job: ObjectReader<'a>,
    settings: &ImportOptions,
    names: &mut UniqueNames,
    import: &mut Import,
) -> Option<ConvertedJob<'a>> {
    job.ignore(&SERVER_FIELDS);
    let location = job.location();
    let Some((given, at)) = job.text("name", import) else {
        import.report(location, Severity::Error, "the job has no name", "");
        return None;
    };
    let Some(wanted) = segment_from(given) else {
        import.report(at, Severity::Error, format!("{given:?} is not a valid name"), "");
        return None;
    };
    let parent = job.text("parent_job", import);
    let specs = if parent.is_some() {
        // Dkron ignores the times of a job that has a parent.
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
    display_name_and_labels(&mut job, settings, &mut definition, import);
    policies(&mut job, &mut definition, import);
    if let Some(command) = &definition.target.command
        && let Some(note) = harmful_defaults::adapt_shutdown(&command.run.clone(), &mut definition)
    {
        import.report(at, Severity::Info, note, "");
    }
    lifetime(&mut job, &mut definition, import);
    definition.paused = job.flag("disabled", import).is_some_and(|(disabled, _)| disabled);
    select_workers(&mut job, &mut definition.target, import);
    job.warn_unsupported("processors", "the ledger stores the result of every firing", import);
    let dependents = job.list("dependent_jobs", import);
    job.warn_unread("", import);
    let (source, draft) = (format!("job {given}"), NewSchedule { name, definition });
    let is_added = import.add_schedule(ImportedSchedule { line: location.line, source, draft });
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
        import.report(job.location(), Severity::Error, format!("{name:?} has no schedule"), "");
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
    let hashed = resolve_hashes(text, name);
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

fn display_name_and_labels(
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
    if let Some((retries, at)) = retries.filter(|_| attempts > MAX_ATTEMPTS) {
        let detail = format!("retries is {retries}, but there can be at most {MAX_ATTEMPTS} attempts");
        import.report(at, Severity::Warning, detail, "");
    }
    let max_attempts = u32::try_from(attempts.min(MAX_ATTEMPTS)).unwrap_or(u32::MAX);
    let backoff = match definition.target.webhook.is_some() && max_attempts > 1 {
        true => RetryFields {
            initial: Some(DurationText(Span::from_secs(60))),
            max: Some(DurationText(Span::from_secs(120))),
            ..RetryFields::default()
        },
        false => RetryFields::default(),
    };
    definition.retry =
        Some(RetryFields { max_attempts, until_next: Some(false).filter(|_| max_attempts > 1), ..backoff });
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

/// Replaces each `~` with the value that Dkron derives from the sum of the code points of the job name, to spread the
/// start times of many jobs. Returns `None` if there is none.
fn resolve_hashes(text: &str, name: &str) -> Option<String> {
    if !text.contains('~') || text.starts_with('@') {
        return None;
    }
    let (mut fields, sum) = (HASHED_FIELDS.iter(), name.chars().map(u32::from).fold(0, u32::wrapping_add));
    let words = text.split_whitespace().map(|word| {
        if word.contains("TZ=") {
            return word.to_owned();
        }
        let (count, first) = fields.next().copied().unwrap_or(HASHED_FIELDS[0]);
        word.replace('~', &(sum % count + first).to_string())
    });
    Some(words.collect::<Vec<_>>().join(" "))
}

/// Converts the tags of a job to a selection of workers. For a webhook, reports the difference.
///
/// Dkron runs a job on every node that has its tags, unless a tag ends with a count: `"role": "web:1"`.
fn select_workers(job: &mut ObjectReader<'_>, target: &mut Target, import: &mut Import) {
    let tags = job.get("tags");
    let location = tags.map_or(job.location(), |tags| tags.location);
    let (mut labels, mut counts) = (Vec::new(), Vec::new());
    for tag in tags.map(|tags| tags.value.entries()).unwrap_or_default() {
        let text = text_of(tag);
        let counted =
            text.split_once(':').and_then(|(value, count)| Some((value, count.parse::<u32>().ok()?)));
        labels.push((tag.key.clone(), counted.map_or(text.as_str(), |(value, _)| value).to_owned()));
        counts.extend(counted.map(|(_, count)| count));
    }
    let count = counts.into_iter().min();
    let Some(command) = &mut target.command else {
        job.warn_unsupported(
            "tags",
            "tags select the agent; with a webhook, the receiver decides where the job runs",
            import,
        );
        if count != Some(1) {
            let detail = "Dkron runs this job on each node that has its tags; the schedule sends one request";
            import.report(location, Severity::Info, detail, "");
        }
        return;
    };
    let flags: String = labels.iter().map(|(key, value)| format!(" --label {key}={value}")).collect();
    let hint = format!("on each of these machines, start a worker: campanile worker{flags}");
    command.worker_labels = labels.into_iter().collect();
    match count {
        None => {
            command.deliver = DeliverTo::EveryWorker;
            let detail =
                "without a count in a tag, Dkron runs the job on every matching node; so does the schedule";
            import.report(location, Severity::Info, detail, hint);
        }
        Some(1) => import.report(location, Severity::Info, "the tags select one worker by its labels", hint),
        Some(count) => {
            let detail = format!("the count {count} of a tag is not carried over: one worker runs the job");
            import.report(
                location,
                Severity::Warning,
                detail,
                "for all workers with the labels, set deliver: every_worker",
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tilde_always_resolves_to_the_same_value_of_its_field() {
        for text in ["~ ~ ~ ~ ~ ~", "CRON_TZ=UTC 0 ~ ~ * * *", "0 ~/15 * * * *"] {
            for name in ["a", "backup", "größe", ""] {
                let written = resolve_hashes(text, name).expect(text);
                assert_eq!(resolve_hashes(text, name).as_ref(), Some(&written));
                let words: Vec<&str> = written.split(' ').filter(|word| !word.contains("TZ=")).collect();
                for (word, (count, first)) in words.iter().zip(HASHED_FIELDS) {
                    let value = word.split('/').next().and_then(|value| value.parse::<u32>().ok());
                    assert!(value.is_none_or(|value| (first..first + count).contains(&value)), "{written}");
                }
            }
        }
        assert_eq!(resolve_hashes("0 ~ ~ * * *", "report").as_deref(), Some("0 8 20 * * *"));
        assert_eq!(resolve_hashes("0 0 * * * *", "a"), None);
    }
}
