//! Converts a `CronJob` to a webhook that runs its containers. Reports the fields that the webhook does not
//! receive.

use campanile_api::definition::ScheduleDefinition;
use campanile_api::time::DurationText;
use campanile_api::webhook::Webhook;
use campanile_core::primitives::time::Span;
use serde_json::{Map, Value, json};

use super::{EACH_ATTEMPT, HINT_RUNNER};
use crate::importers::spanned::{Kind, ObjectReader, SpannedValue};
use crate::importers::{Import, MAX_ATTEMPT_TIME, Severity};

/// Fields that the API server adds to an object.
const SERVER_FIELDS: [&str; 8] = [
    "uid",
    "resourceVersion",
    "generation",
    "creationTimestamp",
    "selfLink",
    "managedFields",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
];
const HINT_HISTORY: &str = "the ledger keeps every firing until its retention ends";

/// The parts of a `CronJob`. The fields that the schedule has were already read.
pub(super) struct CronJobParts<'a> {
    pub(super) metadata: ObjectReader<'a>,
    pub(super) spec: ObjectReader<'a>,
    /// `spec.jobTemplate`
    pub(super) template: ObjectReader<'a>,
    /// `spec.jobTemplate.spec`
    pub(super) job: ObjectReader<'a>,
}

/// Sets the webhook and the payload.
pub(super) fn convert(
    url: &str,
    parts: CronJobParts<'_>,
    definition: &mut ScheduleDefinition,
    import: &mut Import,
) {
    let CronJobParts { mut metadata, mut spec, mut template, mut job } = parts;
    metadata.ignore(&SERVER_FIELDS);
    if let Some(annotations) = metadata.get("annotations") {
        let keys: Vec<&str> = annotations.value.entries().iter().map(|entry| entry.key.as_str()).collect();
        let detail = format!("the annotations are not carried over: {}", keys.join(", "));
        import.report(
            annotations.location,
            Severity::Warning,
            detail,
            "use labels or the description instead",
        );
    }
    metadata.warn_unread("", import);
    spec.warn_unsupported("successfulJobsHistoryLimit", HINT_HISTORY, import);
    spec.warn_unsupported("failedJobsHistoryLimit", HINT_HISTORY, import);
    spec.warn_unread("", import);
    template.inner("metadata", import).warn_unread(HINT_RUNNER, import);
    template.warn_unread("", import);

    let mut webhook = Webhook::new(url);
    let deadline = active_deadline(&mut job, &mut webhook, import);
    definition.target = webhook.into();
    definition.payload = pod_payload(&mut job, deadline, import).into();
    job.warn_unread(HINT_RUNNER, import);
}

/// Sets the time limit of each attempt, because the webhook responds when the job has ended.
fn active_deadline(job: &mut ObjectReader<'_>, webhook: &mut Webhook, import: &mut Import) -> Option<u64> {
    let (seconds, at) = job.number("activeDeadlineSeconds", import)?;
    let limit = Span::from_secs(seconds.max(1));
    webhook.timeout = Some(DurationText(limit.min(MAX_ATTEMPT_TIME)));
    if limit > MAX_ATTEMPT_TIME {
        let detail =
            format!("activeDeadlineSeconds is {limit}, but an attempt can take at most {MAX_ATTEMPT_TIME}");
        import.report(at, Severity::Warning, detail, "the webhook must respond before that");
    } else {
        import.report(at, Severity::Info, EACH_ATTEMPT, "");
    }
    Some(seconds)
}

/// Returns `{"containers": [{"name", "image", "command", "args", "env"}], …}` for the pod template of a job.
fn pod_payload(job: &mut ObjectReader<'_>, deadline: Option<u64>, import: &mut Import) -> Value {
    let mut template = job.inner("template", import);
    template.inner("metadata", import).warn_unread(HINT_RUNNER, import);
    let mut pod = template.inner("spec", import);
    template.warn_unread("", import);
    let mut payload = Map::new();
    for (field, name) in [("initContainers", "init_containers"), ("containers", "containers")] {
        let path = pod.at(field);
        let containers = pod.list(field, import);
        if !containers.is_empty() {
            let each = containers.iter().enumerate();
            let shown = each.map(|(n, node)| container(node, &format!("{path}[{n}]"), import));
            payload.insert(name.to_owned(), shown.collect());
        }
    }
    if !payload.contains_key("containers") {
        let detail = "the CronJob has no containers: its payload has nothing to run";
        import.report(pod.location(), Severity::Info, detail, "");
    }
    if let Some(seconds) = deadline {
        payload.insert("active_deadline_seconds".to_owned(), seconds.into());
    }
    pod.warn_unread(HINT_RUNNER, import);
    Value::Object(payload)
}

fn container(node: &SpannedValue, path: &str, import: &mut Import) -> Value {
    let mut fields = ObjectReader::new(node, path);
    let mut shown = Map::new();
    for field in ["name", "image", "workingDir"] {
        if let Some((text, _)) = fields.text(field, import) {
            shown.insert(if field == "workingDir" { "working_dir" } else { field }.to_owned(), text.into());
        }
    }
    for field in ["command", "args"] {
        let words = fields.list(field, import);
        if !words.is_empty() {
            shown.insert(field.to_owned(), words.iter().map(word).collect());
        }
    }
    if let Some(names) = env(&mut fields, import) {
        shown.insert("env".to_owned(), names);
    }
    fields.warn_unread(HINT_RUNNER, import);
    Value::Object(shown)
}

/// Converts a word of a command line to a string. YAML parses `args: [5, true]` as a number and a boolean,
/// which Kubernetes rejects.
fn word(node: &SpannedValue) -> Value {
    match &node.kind {
        Kind::Text(text) => text.clone().into(),
        _ => node.to_value().to_string().into(),
    }
}

/// Returns the names of the variables, and reports that their values are missing.
fn env(fields: &mut ObjectReader<'_>, import: &mut Import) -> Option<Value> {
    let path = fields.at("env");
    let location = fields.get("env")?.location;
    let variables = fields.list("env", import);
    let names: Vec<&str> = variables
        .iter()
        .filter_map(|variable| variable.entries().iter().find(|entry| entry.key == "name")?.value.text())
        .collect();
    if names.is_empty() {
        return None;
    }
    let detail = format!("the values of {path} are not carried over, only their names: {}", names.join(", "));
    import.report(location, Severity::Warning, detail, HINT_RUNNER);
    Some(json!(names))
}
