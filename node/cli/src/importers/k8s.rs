//! Reads Kubernetes manifests. Each `CronJob` becomes a schedule, other objects are reported.
//!
//! ```text
//! YAML stream ──▶ objects, also from lists ──▶ job: times, overlap, catch-up, retry ──▶ schedule
//!                                               ├─ command: starts a Job from the CronJob
//!                                               └─ webhook: containers ──▶ payload
//! ```
//!
//! The payload of a webhook has no values of environment variables, because everybody who can read a schedule
//! can see its payload.

mod webhook;

use campanile_api::command::Command;
use campanile_api::definition::ScheduleDefinition;
use campanile_api::policy::{CatchUpFields, RetryFields, RetryOnCodes};
use campanile_api::spec::Spec;
use campanile_api::time::DurationText;
use campanile_client::draft::NewSchedule;
use campanile_core::model::definition::{MAX_DEADLINE, ScheduleName};
use campanile_core::primitives::time::Span;

use super::go_cron::{self, Dialect};
use super::names::UniqueNames;
use super::spanned::{Kind, ObjectReader, SpannedValue, Unreadable};
use super::{CommandTarget, Import, ImportOptions, ImportedSchedule, Severity, labels};
use webhook::CronJobParts;

/// Supported API versions.
const VERSIONS: [&str; 3] = ["batch/v1", "batch/v1beta1", "batch/v2alpha1"];
const EACH_ATTEMPT: &str =
    "activeDeadlineSeconds limits each attempt; in Kubernetes it limits all attempts together";
const HINT_RUNNER: &str = "set it where the containers run";

/// Default of `backoffLimit` in Kubernetes.
const BACKOFF_LIMIT: u64 = 6;
/// Minimum and maximum wait between two attempts in Kubernetes. The wait doubles each time.
const BACKOFF: (Span, Span) = (Span::from_secs(10), Span::from_secs(360));
/// Maximum number of attempts that `core` accepts.
const MAX_ATTEMPTS: u64 = 1000;

/// The program that starts the Job and waits for it. The image of the worker has it.
const RUNNER: &str = "campanile-run-cronjob";

/// The exit code of the runner if it cannot start the Job.
const NOT_STARTED: u8 = 75;

/// Converts a stream of manifests.
/// Fails if the text is not valid YAML. Problems of a single object become diagnostics.
pub fn read(text: &[u8], settings: &ImportOptions) -> Result<Import, Unreadable> {
    let text = &campanile_core::primitives::text::decode(text);
    let mut reader = Reader { settings, names: UniqueNames::default(), import: Import::default() };
    for document in SpannedValue::all_from_yaml(text)? {
        reader.object(&document, None);
    }
    Ok(reader.import.without_bad_text().sorted_by_line())
}

struct Reader<'a> {
    settings: &'a ImportOptions,
    names: UniqueNames,
    import: Import,
}

impl Reader<'_> {
    /// Converts an object or a list of objects. `kind` is the default for objects without a `kind`.
    fn object(&mut self, node: &SpannedValue, kind: Option<&str>) {
        if !matches!(node.kind, Kind::Map(_)) {
            self.import.report(
                node.location,
                Severity::Error,
                "is not a Kubernetes object: it has no fields",
                "",
            );
            return;
        }
        let mut fields = ObjectReader::new(node, "");
        let version = fields.text("apiVersion", &mut self.import).map(|(version, _)| version);
        let kind = fields.text("kind", &mut self.import).map(|(kind, _)| kind).or(kind);
        match kind {
            Some("CronJob") if version.is_none_or(|version| VERSIONS.contains(&version)) => {
                convert_cronjob(fields, self.settings, &mut self.names, &mut self.import);
            }
            Some("CronJob") => {
                let detail = format!("CronJob version {} is not supported", version.unwrap_or_default());
                self.import.report(
                    node.location,
                    Severity::Error,
                    detail,
                    format!("supported versions: {}", VERSIONS.join(", ")),
                );
            }
            Some("List") => self.items(&mut fields, None),
            Some("CronJobList") => self.items(&mut fields, Some("CronJob")),
            Some(kind) => {
                let name = fields.inner("metadata", &mut self.import).text("name", &mut self.import);
                let name = name.map(|(name, _)| format!(" {name:?}")).unwrap_or_default();
                let detail = format!("the {kind}{name} is not a CronJob, so it is skipped");
                self.import.report(node.location, Severity::Warning, detail, "");
            }
            None => self.import.report(
                node.location,
                Severity::Error,
                "is not a Kubernetes object: it has no kind",
                "",
            ),
        }
    }

    fn items(&mut self, fields: &mut ObjectReader<'_>, kind: Option<&str>) {
        for item in fields.list("items", &mut self.import) {
            // Lists can be nested. The parser limits their depth.
            self.object(item, kind);
        }
    }
}

/// Converts an object whose `apiVersion` and `kind` were already read.
fn convert_cronjob(
    mut object: ObjectReader<'_>,
    settings: &ImportOptions,
    names: &mut UniqueNames,
    import: &mut Import,
) {
    object.ignore(&["status"]);
    let location = object.location();
    let mut metadata = object.inner("metadata", import);
    let mut spec = object.inner("spec", import);
    object.warn_unread("", import);
    let Some(cronjob) = identity(&mut metadata, settings, import) else { return };
    let Some(specs) = when(&mut spec, settings, import) else { return };
    let namespace = settings.namespace.as_deref().unwrap_or(cronjob.namespace());
    if !names.is_free(namespace, cronjob.name()) && has_command(import, &cronjob) {
        let detail =
            format!("the CronJob {cronjob} is already above, and a cluster has only one of that name");
        import.report(location, Severity::Error, detail, "keep one of the two");
        return;
    }
    let name = names.reserve(namespace, cronjob.name());
    if name.name() != cronjob.name() {
        let detail = format!(
            "the name {:?} is already used above or too long; this schedule is named {}",
            cronjob.name(),
            name.name()
        );
        import.report(location, Severity::Info, detail, "");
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
            definition.target = job_command(&cronjob, queue, &mut job, import).into();
            definition.retry_on = retry_on(&mut job, import);
        }
        CommandTarget::Webhook(url) => {
            let parts = CronJobParts { metadata, spec, template, job };
            webhook::convert(url, parts, &mut definition, import);
        }
    }
    let source = format!("CronJob {name}");
    import.add_schedule(ImportedSchedule {
        line: location.line,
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
    let location = metadata.location();
    let namespace = metadata.text("namespace", import).map(|(namespace, _)| namespace);
    let Some((name, at)) = metadata.text("name", import) else {
        import.report(location, Severity::Error, "the CronJob has no name", "set metadata.name");
        return None;
    };
    let namespace = namespace.or(settings.namespace.as_deref()).unwrap_or_else(|| {
        let hint = "`helm template` often leaves it out; if the CronJob is in another one, name that with --namespace";
        import.report(location, Severity::Info, "the CronJob has no namespace: using default", hint);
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
    import.schedules.iter().any(|found| cronjob_of(&found.draft.definition) == wanted)
}

/// Returns when the job runs, or reports an error and returns `None`.
fn when(spec: &mut ObjectReader<'_>, settings: &ImportOptions, import: &mut Import) -> Option<Vec<Spec>> {
    let location = spec.location();
    let zone = spec.text("timeZone", import);
    let Some((text, at)) = spec.text("schedule", import) else {
        import.report(location, Severity::Error, "the CronJob has no schedule", "");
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
    // Kubernetes starts only the newest of several missed runs. Here, a run is also missed while the worker is away.
    let window = match spec.number("startingDeadlineSeconds", import) {
        Some((seconds, _)) => Span::from_secs(seconds).to_string(),
        None => {
            let detail = "without startingDeadlineSeconds, a missed run starts no matter how late it is";
            let hint =
                "Kubernetes may stop after 100 missed runs; set a limit with \"catch_up\": {\"window\": …}";
            import.report(spec.location(), Severity::Info, detail, hint);
            "unlimited".to_owned()
        }
    };
    definition.catch_up = Some(CatchUpFields { mode: "latest".to_owned(), window, in_queue: true });
}

fn retries(job: &mut ObjectReader<'_>, import: &mut Import) -> RetryFields {
    let given = job.number("backoffLimit", import);
    let attempts = given.map_or(BACKOFF_LIMIT, |(limit, _)| limit).saturating_add(1);
    if let Some((limit, at)) = given.filter(|_| attempts > MAX_ATTEMPTS) {
        let detail = format!("backoffLimit is {limit}, but there can be at most {MAX_ATTEMPTS} attempts");
        import.report(at, Severity::Warning, detail, "");
    }
    RetryFields {
        max_attempts: u32::try_from(attempts.min(MAX_ATTEMPTS)).unwrap_or(u32::MAX),
        initial: Some(DurationText(BACKOFF.0)),
        max: Some(DurationText(BACKOFF.1)),
        until_next: Some(false),
        ..RetryFields::default()
    }
}

/// Returns the command for the workers of `queue`, which starts a Job from the `CronJob`. That stays in Kubernetes as
/// the template, so its containers, volumes and secrets need no conversion. `job` is the specification of the Job.
fn job_command(
    cronjob: &ScheduleName,
    queue: &str,
    job: &mut ObjectReader<'_>,
    import: &mut Import,
) -> Command {
    let limit = job.number("activeDeadlineSeconds", import).map(|(seconds, at)| {
        import.report(at, Severity::Info, EACH_ATTEMPT, "");
        Span::from_secs(seconds.max(1))
    });
    // The runner sets `backoffLimit` to 0, because the schedule has the retries.
    let pods = ["parallelism", "completions"].map(|field| job.number(field, import));
    if let Some((_, at)) = pods.into_iter().flatten().find(|(count, _)| *count > 1) {
        let detail = "the Job has several pods: a retry starts all of them again, not only those that failed";
        import.report(at, Severity::Info, detail, "");
    }
    Command {
        shell: false,
        // Kubernetes itself ends a Job with a longer limit.
        timeout: limit.filter(|limit| *limit <= MAX_DEADLINE).map(DurationText),
        queue: queue.to_owned(),
        ..Command::new(&format!("{RUNNER} {} {}", cronjob.namespace(), cronjob.name()))
    }
}

/// Returns the namespace and the name of the `CronJob` that a schedule runs. `None` for other schedules.
pub fn cronjob_of(definition: &ScheduleDefinition) -> Option<(&str, &str)> {
    let command = definition.target.command.as_ref()?;
    command.run.strip_prefix(RUNNER)?.trim_start().split_once(' ')
}

/// Converts the `podFailurePolicy` to the exit codes after which Kubernetes tries again. `None` if it does after all.
fn retry_on(job: &mut ObjectReader<'_>, import: &mut Import) -> Option<RetryOnCodes> {
    // The first rule that matches a code decides whether it ends the Job.
    let mut ends_job = [None; 256];
    for rule in job.inner("podFailurePolicy", import).list("rules", import) {
        let (fields, location) = (rule.to_value(), rule.location);
        let (action, codes) = (&fields["action"], &fields["onExitCodes"]);
        let Some(values) = codes["values"].as_array() else {
            import.report(
                location,
                Severity::Warning,
                "a rule of podFailurePolicy without exit codes is not carried over",
                "",
            );
            continue;
        };
        if action == "Ignore" || !codes["containerName"].is_null() {
            let detail =
                "a rule of podFailurePolicy applies to all containers, and each failure counts as an attempt";
            import.report(location, Severity::Warning, detail, "");
        }
        for (code, ends_job) in ends_job.iter_mut().enumerate() {
            if values.iter().any(|value| *value == code) != (codes["operator"] == "NotIn") {
                ends_job.get_or_insert(action == "FailJob");
            }
        }
    }
    let is_retried = |code: &u8| *code == NOT_STARTED || ends_job[usize::from(*code)] != Some(true);
    let codes: Vec<u8> = (1..=u8::MAX).filter(is_retried).collect();
    (codes.len() < usize::from(u8::MAX)).then_some(RetryOnCodes::Codes(codes))
}
