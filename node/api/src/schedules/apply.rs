//! A set of schedules that is created, updated and pruned in one atomic command.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use campanile_core::model::definition::{Definition as CoreDefinition, ScheduleName};
use campanile_core::model::schedule::Schedule;
use campanile_core::model::task::KEPT_FORMER_NAMES;
use campanile_core::state::deployment::DeploymentId;
use campanile_core::state::staged_sets::MAX_SET;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::definition::ScheduleDefinition;
use super::diff::{Credentials, FieldChange, OccurrenceDiff};
use super::parse_definition;
use super::preview::UpcomingRun;
use super::resource::{MAX_RESOURCES, Resource, ResourceChange};
use super::schedule::Warning;
use crate::rules::spec::is_anchored_by_start;
use crate::wire::object_reader::{Json, ObjectReader, ValidationErrors};
use crate::wire::payload::{JsonBody, compact, count_values, too_large};
use crate::wire::problem::{Code, Problem};
use campanile_core::primitives::time::Timestamp;

/// The namespace of a name that has none.
const DEFAULT_NAMESPACE: &str = "default";
/// The maximum bytes of a schedule in a set, without spaces. It is that of the body for a single schedule.
const MAX_ITEM: usize = 1 << 20;
/// A body with more fields is not split. It has four.
const MAX_FIELDS: usize = 100;

/// A set of schedules to create or update.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ApplyRequest {
    /// The schedules, at most 100,000. Each name must be unique. Read-only fields of responses are accepted. A
    /// schedule with a `revision` is a copy of that revision, and is refused if it would undo a later one.
    pub schedules: Vec<NamedDefinition>,
    /// The calendars, queues, quotas and notification channels that the schedules use, at most 10,000. Each has a `kind`
    /// (`calendar`, `queue`, `quota` or `notify`), its `name` or `namespace`, and the fields of its own `PUT`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<Object>)]
    pub resources: Vec<Value>,
    /// Names the set, as `{"key": "value"}` or `"key=value"`. Its schedules get this label. The schedules that have it are
    /// deleted if they are not in the set, and so are the resources that only this set has declared.
    #[serde(default)]
    pub prune_label: Option<Value>,
    /// Returns the changes without applying them.
    #[serde(default)]
    pub dry_run: bool,
}

/// A schedule definition with its name.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct NamedDefinition {
    /// The namespace of the schedule.
    #[serde(default = "default_namespace")]
    #[schema(
        default = "default",
        max_length = 200,
        pattern = "^[A-Za-z0-9._-]*[A-Za-z0-9_-][A-Za-z0-9._-]*$"
    )]
    pub namespace: String,
    /// The name of the schedule in its namespace.
    #[schema(max_length = 200, pattern = "^[A-Za-z0-9._-]*[A-Za-z0-9_-][A-Za-z0-9._-]*$")]
    pub name: String,
    /// Up to 8 names that it had in this namespace. A stored schedule with one of them is renamed, and keeps its history,
    /// pause, timers and unfinished firings.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub formerly: Vec<String>,
    /// The definition.
    #[serde(flatten)]
    pub definition: ScheduleDefinition,
}

fn default_namespace() -> String {
    DEFAULT_NAMESPACE.into()
}

/// The result of an apply. Schedules are listed as `namespace/name`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
pub struct ApplyResponse {
    /// Schedules that were created.
    pub created: Vec<String>,
    /// Schedules whose definition changed.
    pub changed: Vec<String>,
    /// Schedules whose definition is the same as before.
    pub unchanged: Vec<String>,
    /// Schedules that were deleted, since they have the prune label and are not in the set.
    pub pruned: Vec<String>,
    /// Schedules that the set would delete or pause, but that stay as they are: tasks that are in use, and what another
    /// deployment may still run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub retired: Vec<String>,
    /// The former name of each schedule that was renamed. These are also listed as changed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub renamed: BTreeMap<String, String>,
    /// The changed fields of the first 50 schedules in `changed`. A dry run has them in `diffs`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub fields: BTreeMap<String, Vec<FieldChange>>,
    /// The result for each of the `resources`, followed by those that were pruned.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub resources: Vec<ResourceChange>,
    /// In a dry run with `prune_label`: the first 100 stored resources that no set declares, apart from those of other
    /// namespaces. They are left alone.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unlisted: Vec<String>,
    /// Definitions that are valid, but often a mistake. Each `pointer` starts with the index in the set.
    pub warnings: Vec<Warning>,
    /// The changes of each schedule. Only in the response of a dry run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub diffs: Option<Vec<ScheduleDiff>>,
}

/// The changes that an apply would make to one schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ScheduleDiff {
    /// The schedule, `namespace/name`.
    pub schedule: String,
    /// `created`, `changed` or `pruned`.
    #[schema(pattern = "^(created|changed|pruned)$")]
    pub change: String,
    /// The fields that would change.
    pub fields: Vec<FieldChange>,
    /// The scheduled times that would be added or removed. `null` if the set is too large to compute them in time.
    pub times: Option<OccurrenceDiff>,
    /// The specs in plain English.
    pub text: String,
    /// The next scheduled times.
    pub next: Vec<UpcomingRun>,
}

/// A validated [`ApplyRequest`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ApplyParams {
    /// The schedules to create or update.
    pub schedules: Vec<(ScheduleName, Arc<CoreDefinition>)>,
    /// The resources to create or update first.
    pub resources: Vec<Resource>,
    /// Whether the user may see the credentials of what is stored.
    pub credentials: Credentials,
    /// The prune label, as key and value.
    pub prune: Option<(Box<str>, Box<str>)>,
    /// Returns the changes without applying them.
    pub dry_run: bool,
    /// The deployment of an application whose schedules these are.
    pub deployment: Option<DeploymentId>,
    /// The namespace that the application is configured with, if it has stated that.
    pub environment: Option<Box<str>>,
    /// The former names of schedules, with their names in the set.
    pub formerly: BTreeMap<ScheduleName, ScheduleName>,
    /// The stored versions that schedules of the set are copies of.
    pub copies: BTreeMap<ScheduleName, StoredVersion>,
    /// The schedules that are [anchored by their start](crate::spec::is_anchored_by_start).
    pub anchored_by_start: BTreeSet<ScheduleName>,
    /// Limits what the set changes.
    pub only: Option<PartialApply>,
}

impl ApplyParams {
    /// Returns true if a definition has the prune label of the set.
    #[must_use]
    pub fn has_prune_label(&self, definition: &CoreDefinition) -> bool {
        self.prune.as_ref().is_some_and(|(key, value)| definition.about.labels.get(key) == Some(value))
    }
}

/// The revision of a schedule that a definition was copied from. A file that people have trimmed can have only its number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredVersion {
    /// The number of the revision.
    pub revision: u32,
    uid: Option<String>,
    created_at: Option<Timestamp>,
}

impl StoredVersion {
    fn read(json: Json<'_>) -> Option<Self> {
        let mut fields = json.fields()?;
        Some(Self {
            revision: fields.read("revision")?,
            uid: fields.read("uid"),
            created_at: fields.read("created_at"),
        })
    }

    /// Returns true if `current` is another revision of the same schedule. One of another cluster is not.
    #[must_use]
    pub fn is_outdated_by(&self, current: &Schedule) -> bool {
        self.uid.as_ref().is_none_or(|uid| *uid == current.uid.to_string())
            && self.created_at.is_none_or(|at| at == current.created_at)
            && self.revision != current.revision.0
    }
}

/// What a deployment can apply although a newer one runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartialApply {
    /// Creates the tasks that do not exist.
    MissingTasks,
    /// Creates the schedules that do not exist, and replaces those that another definition has paused.
    Stopped,
}

/// Reads the body of an apply request.
///
/// # Errors
/// `unknown_field` or `invalid_schedule` with the errors of all schedules. `payload_too_large` if the set has too many.
pub fn read_apply(bytes: &[u8], now: Timestamp) -> Result<ApplyParams, Problem> {
    let (body, [schedules, resources]) = split(bytes)?;
    let errors = ValidationErrors::default();
    let params = Json::new(&body, "", &errors).object(|fields| {
        // Reports a value that is not a list.
        fields.list("resources");
        let resources = read_resources(&resources, &errors, now);
        Some(ApplyParams { resources, ..read_fields(fields, &schedules, &errors) })
    });
    errors.finish(params)
}

/// The lists of a set, each with its limit.
const LISTS: [(&str, usize); 2] = [("schedules", MAX_SET), ("resources", MAX_RESOURCES)];

/// Returns the body without the items of [`LISTS`], and the text of each item. A parsed item takes many times
/// as much memory as its text, so the items are parsed one by one.
fn split(bytes: &[u8]) -> Result<(JsonBody, [Vec<&RawValue>; 2]), Problem> {
    let has_few_fields = count_values(bytes, 1) <= MAX_FIELDS;
    let fields = has_few_fields.then(|| serde_json::from_slice::<BTreeMap<String, &RawValue>>(bytes));
    let Some(Ok(fields)) = fields else {
        // No valid request. `parse` reports the position of a syntax error.
        return Ok((JsonBody::parse(bytes)?, Default::default()));
    };
    let (mut items, mut rest) = (<[Vec<&RawValue>; 2]>::default(), serde_json::Map::new());
    for (name, raw) in fields {
        let list = LISTS.iter().position(|(list, _)| *list == name);
        // Counts the items without storing them.
        let count = list.and_then(|_| Some(serde_json::from_str::<Vec<IgnoredAny>>(raw.get()).ok()?.len()));
        let value = match list.zip(count) {
            Some((list, count)) if count > LISTS[list].1 => {
                let detail = format!("{count} {name} are too many for one apply: at most {}", LISTS[list].1);
                return Err(Problem::new(Code::PayloadTooLarge, detail));
            }
            Some((list, _)) => {
                items[list] = serde_json::from_str(raw.get()).unwrap_or_default();
                Value::Array(Vec::new())
            }
            None if list.is_some() || matches!(name.as_str(), "dry_run" | "prune_label") => {
                parse_part(raw)?.value
            }
            // Only the name of an unknown field is reported.
            None => Value::Null,
        };
        rest.insert(name, value);
    }
    Ok((JsonBody::from_value(Value::Object(rest)), items))
}

fn read_resources(items: &[&RawValue], errors: &ValidationErrors, now: Timestamp) -> Vec<Resource> {
    let (mut ids, mut resources) = (BTreeSet::new(), Vec::new());
    for (index, item) in items.iter().enumerate().take_while(|_| !errors.is_full()) {
        let pointer = format!("/resources/{index}");
        match parse_part(item).and_then(|body| Resource::read(body, now)) {
            Ok(resource) if ids.contains(&resource.id) => {
                errors.add(pointer, format!("{} is in the set twice", resource.id), "keep one of them");
            }
            Ok(resource) => {
                ids.insert(resource.id.clone());
                resources.push(resource);
            }
            Err(problem) => errors.merge_nested(&pointer, problem),
        }
    }
    resources
}

fn parse_part(part: &RawValue) -> Result<JsonBody, Problem> {
    let text = part.get();
    match text.len() > MAX_ITEM && compact(text).len() > MAX_ITEM {
        true => Err(too_large(format!("has {} bytes, more than 1 MiB", text.len()))),
        false => JsonBody::parse(text.as_bytes()),
    }
}

fn read_fields(fields: &mut ObjectReader<'_>, items: &[&RawValue], errors: &ValidationErrors) -> ApplyParams {
    let dry_run = fields.read("dry_run").unwrap_or(false);
    let prune = fields.read_with("prune_label", read_label);
    if fields.get("schedules").is_none() {
        fields.add_error("schedules", "is missing", "a list of schedules");
    }
    // Reports a value that is not a list.
    fields.list("schedules");
    let (mut names, mut formerly) = (BTreeMap::new(), BTreeMap::new());
    let (mut copies, mut anchored_by_start) = (BTreeMap::new(), BTreeSet::new());
    let mut schedules = Vec::with_capacity(items.len());
    for (index, item) in items.iter().enumerate() {
        if errors.is_full() {
            break;
        }
        let pointer = format!("/schedules/{index}");
        let mut body = match parse_part(item) {
            Ok(body) => body,
            Err(problem) => {
                errors.merge_nested(&pointer, problem);
                continue;
            }
        };
        if let Some(label) = &prune {
            add_label(&mut body.value, label);
        }
        let json = Json::new(&body, &pointer, errors);
        let Some(name) = read_name(json) else { continue };
        if names.insert(name.clone(), index).is_some() {
            json.add_error_inside("/name", format!("{name} is in the set twice"), "keep one of them");
        }
        if let Some(definition) = parse_definition::read_definition(json, &name, &["formerly"]) {
            require_prune_label(&definition, prune.as_ref(), json);
            for former in read_former_names(json, &name) {
                if formerly.insert(former.clone(), name.clone()).is_some() {
                    json.add_error_inside(
                        "/formerly",
                        format!("{former} is a former name twice"),
                        "keep one of them",
                    );
                }
            }
            copies.extend(StoredVersion::read(json).map(|version| (name.clone(), version)));
            if is_anchored_by_start(json.value()) {
                anchored_by_start.insert(name.clone());
            }
            schedules.push((name, Arc::new(definition)));
        }
    }
    for (former, name) in formerly.iter().filter(|(former, _)| names.contains_key(*former)) {
        let detail = format!("{former} is in the set, and is a former name of {name}");
        errors.add(
            format!("/schedules/{}/formerly", names[name]),
            detail,
            "to reuse the name, apply the rename alone first, and then remove the name from `formerly`",
        );
    }
    ApplyParams { schedules, prune, dry_run, formerly, copies, anchored_by_start, ..ApplyParams::default() }
}

fn read_former_names(json: Json<'_>, name: &ScheduleName) -> Vec<ScheduleName> {
    let Some(mut fields) = json.fields() else { return Vec::new() };
    let names: Vec<String> = fields.read("formerly").unwrap_or_default();
    if names.len() > KEPT_FORMER_NAMES {
        fields.add_error(
            "formerly",
            format!("has more than {KEPT_FORMER_NAMES} names"),
            "leave out the oldest",
        );
    }
    let read = |former: &String| {
        let hint = "a name without its namespace";
        if let Some((other, _)) = former.split_once('/').filter(|(other, _)| *other != name.namespace()) {
            let detail = format!(
                "{former:?} is in the namespace {other}, and a schedule cannot move to another namespace"
            );
            fields.add_error(
                "formerly",
                detail,
                "remove the name, apply the file, and delete the old schedule",
            );
            return None;
        }
        ScheduleName::new(name.namespace(), former)
            .map_err(|bad| fields.add_error("formerly", format!("{former:?} {}", bad.why), hint))
            .ok()
    };
    names.iter().take(KEPT_FORMER_NAMES).filter_map(read).collect()
}

fn read_name(json: Json<'_>) -> Option<ScheduleName> {
    let mut fields = json.fields()?;
    let name: Option<String> = fields.required("name", "is missing", "such as \"invoice-run\"");
    let namespace = fields.read("namespace").unwrap_or_else(default_namespace);
    let name = ScheduleName::new(&namespace, &name?).map_err(|bad| {
        let hint = "1-200 letters, digits, '.', '_' and '-'";
        fields.add_error(bad.segment, format!("the {} {}", bad.segment, bad.why), hint);
    });
    name.ok()
}

fn read_label(json: Json<'_>) -> Option<(Box<str>, Box<str>)> {
    let pair = match json.value() {
        Value::String(text) => text.split_once('='),
        Value::Object(map) if map.len() == 1 => {
            map.iter().next().and_then(|(key, value)| Some((key.as_str(), value.as_str()?)))
        }
        _ => None,
    };
    let pair = pair.filter(|(key, _)| !key.is_empty());
    if pair.is_none() {
        json.add_error("is not a label", "one label, {\"key\": \"value\"} or \"key=value\"");
    }
    pair.map(|(key, value)| (key.into(), value.into()))
}

/// Gives a schedule the label of its set, so that a later apply without the schedule deletes it.
fn add_label(schedule: &mut Value, (key, value): &(Box<str>, Box<str>)) {
    // The reader of the definition reports a value of another type.
    let Some(fields) = schedule.as_object_mut() else { return };
    let labels = fields.entry("labels").or_insert(Value::Null);
    if (labels.is_null() || labels.is_object()) && labels[&**key].is_null() {
        labels[&**key] = Value::from(&**value);
    }
}

/// Adds an error if a schedule of the set has the label of another set.
fn require_prune_label(definition: &CoreDefinition, prune: Option<&(Box<str>, Box<str>)>, json: Json<'_>) {
    let Some((key, value)) = prune else { return };
    if let Some(other) = definition.about.labels.get(key).filter(|other| *other != value) {
        json.add_error_inside(
            "/labels",
            format!("has the label {key}={other}, but the set is {key}={value}"),
            "remove that label, or apply the schedule with its own set",
        );
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn schedule_json(more: &str) -> String {
        format!(r#"{{"specs": [{{"every": "1m"}}], "target": {{"webhook": {{"url": "http://a"}}}}, {more}}}"#)
    }

    #[test]
    fn payloads_keep_their_digits_and_the_default_namespace_is_default() {
        let text = format!(
            r#"{{"schedules": [{}, {}], "prune_label": {{"app": "x=y"}}}}"#,
            schedule_json(
                r#""name": "a", "labels": {"app": "x=y"}, "payload": {"n": 12345678901234567890123}"#
            ),
            schedule_json(r#""namespace": "b", "name": "c", "labels": {"app": "x=y"}, "payload": null"#),
        );
        let params = read_apply(text.as_bytes(), Timestamp::EPOCH).unwrap();
        let names: Vec<String> = params.schedules.iter().map(|(name, _)| name.to_string()).collect();
        assert_eq!(names, ["default/a", "b/c"]);
        assert_eq!(&*params.schedules[0].1.payload, r#"{"n":12345678901234567890123}"#);
        assert_eq!(params.prune, Some(("app".into(), "x=y".into())));
    }

    #[test]
    fn a_set_has_at_most_100_000_schedules() {
        let list = |count: usize| format!(r#"{{"schedules": [{}0]}}"#, "0,".repeat(count - 1));
        let problem = read_apply(list(MAX_SET + 1).as_bytes(), Timestamp::EPOCH).unwrap_err();
        assert_eq!(
            (problem.code, problem.detail.as_str()),
            (Code::PayloadTooLarge, "100001 schedules are too many for one apply: at most 100000")
        );
        assert_eq!(
            read_apply(list(MAX_SET).as_bytes(), Timestamp::EPOCH).unwrap_err().code,
            Code::InvalidSchedule
        );
        let wrong = [("[]", Code::InvalidSchedule), ("{", Code::BadRequest), ("", Code::InvalidSchedule)];
        for (text, code) in wrong {
            assert_eq!(read_apply(text.as_bytes(), Timestamp::EPOCH).unwrap_err().code, code, "{text}");
        }
    }

    #[test]
    fn all_errors_of_all_schedules_are_reported_with_their_pointers() {
        let text = format!(
            r#"{{"schedules": [{}, {}, {}, 5, {}], "prune_label": "app=x", "dry": true}}"#,
            schedule_json(r#""name": "a", "overlap": "skp", "labels": {"app": "x"}"#),
            r#"{"name": "b", "specs": [{"cron": "61 * * * *"}]}"#,
            schedule_json(r#""name": "a b""#),
            schedule_json(r#""name": "a", "labels": {"app": "y"}"#),
        );
        let problem = read_apply(text.as_bytes(), Timestamp::EPOCH).unwrap_err();
        let pointers: Vec<&str> = problem.errors.iter().map(|error| error.pointer.as_str()).collect();
        assert_eq!(
            pointers,
            [
                "/schedules/0/overlap",
                "/schedules/1/specs/0/cron",
                "/schedules/1/target",
                "/schedules/2/name",
                "/schedules/3",
                "/schedules/4/name",
                "/schedules/4/labels",
                "/dry",
            ]
        );
        for label in ["5", "\"app\"", "\"=x\"", "{}", r#"{"a": 1}"#, r#"{"a": "1", "b": "2"}"#] {
            let text = format!(r#"{{"schedules": [], "prune_label": {label}}}"#);
            assert_eq!(
                read_apply(text.as_bytes(), Timestamp::EPOCH).unwrap_err().errors[0].pointer,
                "/prune_label",
                "{label}"
            );
        }
    }
}
