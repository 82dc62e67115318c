//! Maps flags to fields. `schedule edit` applies them to a stored definition, and `schedule create` to an empty one.
//! Whatever no flag names keeps its value.

use campanile_api::command::DEFAULT_QUEUE;
use campanile_api::command::service::Service;
use campanile_api::definition::ScheduleDefinition;
use campanile_api::merge_patch::merge;
use campanile_api::payload::JsonBody;
use campanile_api::policy::CatchUpFields;
use campanile_api::time::DurationText;
use campanile_api::time::Rfc3339;
use campanile_api::{edit, parse_definition};
use campanile_core::model::definition::{CatchUp, ScheduleName};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{DefinitionFlags, TargetArgs, command_line, exclusions, follow_ups, period, specs};
use crate::connection::date_zone::zone_of;
use crate::connection::response::list_in;
use crate::connection::without_nulls;
use crate::terminal::error::CliError;
use crate::terminal::local_time::UTC;

const COMMAND: &str = "command";
const QUEUE: &str = "queue";
const WEBHOOK: &str = "webhook";
const PING: &str = "ping";
const BACKUP: &str = "backup";
/// The kinds of target whose attempts have a timeout.
const TIMED: &[&str] = &[COMMAND, WEBHOOK, BACKUP];

/// Returns a new definition with the values of all flags except `--payload`.
pub(super) fn new_definition(flags: &DefinitionFlags) -> Result<ScheduleDefinition, CliError> {
    let mut definition = json!({ "specs": [], "target": { QUEUE: { "name": DEFAULT_QUEUE } } });
    set_fields(flags, kind_of(&flags.target).unwrap_or(QUEUE), &mut definition);
    check_times(flags, &definition)?;
    // The type requires a window. An empty one is not sent.
    if definition["catch_up"].is_object() {
        definition["catch_up"]["window"] = "".into();
    }
    Ok(ScheduleDefinition::deserialize(&without_nulls(definition)).map_err(std::io::Error::from)?)
}

/// Fails if a flag does not apply to the kind of target that the others ask for.
pub(super) fn check_new_target(flags: &TargetArgs) -> Result<(), CliError> {
    changed_kind(flags, &json!({ QUEUE: {} })).map(drop)
}

/// Returns the definition with the changes of all flags except `--payload`.
pub(crate) fn apply(
    flags: &DefinitionFlags,
    name: &ScheduleName,
    mut definition: Value,
) -> Result<Value, CliError> {
    let kind = changed_kind(&flags.target, &definition["target"])?.to_owned();
    // --tz is also the zone of the exclusions. They keep it if a flag leaves only specs without a zone, such as --every.
    let exclusions = definition["exclude"].clone();
    edit::prepare(&mut definition, name, flags.policy.preset.is_some());
    definition["exclude"] = exclusions;
    // A response has the key inside a queue target. Beside the target, a flag can replace it, and it outlives the target.
    if let Some(key) = definition.pointer_mut("/target/queue/concurrency_key").map(Value::take) {
        replace_fields(&mut definition, json!({ "concurrency_key": key }));
    }
    if kind == PING {
        definition["preset"] = Value::Null;
    }
    state_time_zones(&mut definition);
    set_fields(flags, &kind, &mut definition);
    check_times(flags, &definition)?;
    // The defaults that were left out are those of this release, which the node may not run yet. It reports any error.
    let resolved = parse_definition::read(&JsonBody::from_value(definition.clone()), name);
    Ok(resolved.map_or(definition, |resolved| json!(ScheduleDefinition::from(&resolved))))
}

/// Spells out the time zone of each spec that has one, so that --tz finds it.
fn state_time_zones(definition: &mut Value) {
    for (_, spec) in times_mut(definition) {
        let has_zone = spec["cron"].is_string() || spec["rrule"].is_string();
        if has_zone && spec["time_zone"].is_null() {
            spec["time_zone"] = UTC.into();
        }
    }
}

/// Returns the specs, the exclusions and the period of a definition, each with its field.
fn times_mut(definition: &mut Value) -> impl Iterator<Item = (&str, &mut Value)> {
    definition.as_object_mut().into_iter().flatten().flat_map(|(field, value)| {
        let items = match (field.as_str(), value) {
            ("specs" | "exclude", Value::Array(items)) => items.as_mut_slice(),
            ("period", period) => std::slice::from_mut(period),
            _ => &mut [],
        };
        items.iter_mut().map(move |item| (field.as_str(), item))
    })
}

/// Fails if --tz or --anchor has had no effect on a definition.
fn check_times(flags: &DefinitionFlags, definition: &Value) -> Result<(), CliError> {
    if flags.tz.is_some() && zone_of(definition).is_none() && !flags.exclude_weekends {
        let hint = "add --cron; other intervals and single times have no time zone. For every second day at 09:00, write \
            --every 2d --anchor 09:00 with --tz";
        return Err(CliError::usage(
            "--tz needs a schedule with a cron expression, or with an anchored interval of days",
            hint,
        ));
    }
    let has_interval = list_in(definition, "specs").iter().any(|spec| spec["every"].is_string());
    if flags.anchor.is_some() && !has_interval && flags.local_anchor().is_none() {
        return Err(CliError::usage(
            "--anchor needs a schedule with an interval",
            "add --every, or use --start-at",
        ));
    }
    Ok(())
}

/// Returns true if the flags ask for a kind of target to which `--attempt-timeout` applies.
pub(super) fn has_attempt_timeout(flags: &TargetArgs, old: &Value) -> bool {
    changed_kind(flags, old).ok().or(kind_of(flags)).is_some_and(|kind| TIMED.contains(&kind))
}

/// Sets the fields of all flags. `kind` is the kind of target that the definition gets.
fn set_fields(flags: &DefinitionFlags, kind: &str, definition: &mut Value) {
    set_times(flags, definition);
    definition["target"] = target(&flags.target, kind, &definition["target"]);
    set_policies(flags, definition);
}

fn set_times(flags: &DefinitionFlags, definition: &mut Value) {
    let old_zone = zone_of(definition).unwrap_or(UTC).to_owned();
    let zone = flags.tz.as_deref().unwrap_or(&old_zone);
    if flags.tz.is_some() {
        move_to_zone(definition, &old_zone, zone);
    }
    let specs = specs(flags, zone);
    if !specs.is_empty() || flags.manual || !flags.after.is_empty() {
        let old = list_in(definition, "specs");
        let specs: Value = specs.iter().map(|spec| with_old_options(json!(spec), old)).collect();
        definition["specs"] = specs;
        if flags.after.is_empty() {
            ["after", "period", "wait_for"].into_iter().for_each(|field| definition[field] = Value::Null);
        }
    }
    if flags.fixed_delay.is_some() {
        // Neither applies to it. A flag that sets one is refused.
        definition["catch_up"] = Value::Null;
        definition.pointer_mut("/retry/until_next").into_iter().for_each(|it| *it = false.into());
    }
    for spec in
        definition["specs"].as_array_mut().into_iter().flatten().filter(|spec| spec["every"].is_string())
    {
        replace_fields(
            spec,
            json!({ "anchor": flags.anchor.as_ref().map(|anchor| Rfc3339(anchor.next_in(None))) }),
        );
    }
    let old_period = std::slice::from_ref(&definition["period"]);
    let period = period(flags, zone).map(|spec| with_old_options(json!(spec), old_period));
    let fields = json!({
        "after": flags.after, "period": period, "wait_for": flags.wait_for, "if_excluded": flags.if_excluded,
        "start_at": flags.start_at.map(Rfc3339), "end_at": flags.end_at.map(Rfc3339),
    });
    replace_fields(definition, fields);
    for exclusion in exclusions(flags, zone) {
        let (exclusion, old) = (given_fields(json!(exclusion)), list_in(definition, "exclude"));
        // A stored exclusion leaves out the zone of its specs.
        let is_same = |old: &Value| {
            let in_zone = merge(json!({ "time_zone": zone, "day_match": "any" }), old);
            merge(in_zone.clone(), &exclusion) == in_zone
        };
        if !old.iter().any(is_same) {
            definition["exclude"] = old.iter().cloned().chain([exclusion]).collect();
        }
    }
}

/// Gives a spec the options that no flag sets, such as the anchor of an interval or the rules for daylight saving. They
/// come from the old spec with the same expression or interval, or else from the first of the same kind.
fn with_old_options(spec: Value, old: &[Value]) -> Value {
    let kept = ["cron", "every"].into_iter().find_map(|kind| {
        let value = spec.get(kind)?;
        let same = old.iter().find(|old| old[kind] == *value);
        let mut kept = same.or_else(|| old.iter().find(|old| old[kind].is_string()))?.clone();
        kept[kind] = value.clone();
        Some(kept)
    });
    kept.unwrap_or_else(|| given_fields(spec))
}

/// Sets the time zone of all specs, and of the exclusions that had the zone of the schedule.
fn move_to_zone(definition: &mut Value, old_zone: &str, zone: &str) {
    for (field, item) in times_mut(definition) {
        if item["time_zone"].as_str().is_some_and(|own| field != "exclude" || own == old_zone) {
            item["time_zone"] = zone.into();
        }
    }
}

fn set_policies(flags: &DefinitionFlags, definition: &mut Value) {
    let policy = &flags.policy;
    let fields = json!({
        "description": flags.description, "paused": flags.paused.then_some(true),
        "preset": policy.preset,
        "after_completion": flags.after_completion, "delivery": policy.delivery, "retry_on": policy.retry_on,
        "deadline": policy.deadline, "jitter": policy.jitter, "overlap": policy.overlap,
        "concurrency_key": policy.concurrency_key, "on_failure": follow_ups(&policy.on_failure),
        "on_success": follow_ups(&policy.on_success), "expect_duration": policy.expect_duration.map(DurationText),
    });
    replace_fields(definition, fields);
    flags.label.iter().for_each(|(key, value)| definition["labels"][key] = value.as_str().into());
    if let Some(mode) = &policy.catch_up {
        let rule = &mut definition["catch_up"];
        rule["mode"] = mode.as_str().into();
        // Nobody has chosen the minute that earlier releases have stored.
        if rule["window"] == CatchUpFields::from(&CatchUp::default()).window {
            *rule = json!({ "mode": mode });
        }
    }
    if let Some(attempts) = policy.retry {
        definition["retry"]["max_attempts"] = attempts.into();
    }
}

/// Returns the kind of the changed target, which a flag such as `--url` can replace. Fails if a flag does not
/// apply to that kind.
fn changed_kind<'a>(flags: &TargetArgs, old: &'a Value) -> Result<&'a str, CliError> {
    let (old_kind, _) = old
        .as_object()
        .and_then(|kinds| kinds.iter().find(|(_, fields)| fields.is_object()))
        .ok_or_else(|| CliError::failed("the schedule has no target", ""))?;
    let kind = kind_of(flags).unwrap_or(match old_kind.as_str() {
        PING | BACKUP if flags.queue.is_some() => QUEUE,
        old_kind => old_kind,
    });
    for (flag, kinds, _, value) in target_fields(flags, kind) {
        if is_given(&value) && !kinds.contains(&kind) {
            let detail = format!("--{flag} does not apply to a schedule whose target is a {kind}");
            return Err(CliError::usage(detail, ""));
        }
    }
    let has_queue = flags.queue.is_some() || old[WEBHOOK]["queue"].is_string();
    if kind == WEBHOOK && flags.priority.is_some_and(|priority| priority != 0) && !has_queue {
        return Err(CliError::usage("--priority needs a queue for the webhook", "add --queue QUEUE"));
    }
    Ok(kind)
}

/// Returns the changed target, which has the given kind.
fn target(flags: &TargetArgs, kind: &str, old: &Value) -> Value {
    let mut fields = if old[kind].is_object() { old[kind].clone() } else { carried_over(old, kind) };
    // A variable or header replaces both the text and the secret of its name. Header names are case-insensitive.
    let named = [&flags.env, &flags.secret_env, &flags.header, &flags.secret_header];
    let is_same = |a: &str, b: &str| if kind == WEBHOOK { a.eq_ignore_ascii_case(b) } else { a == b };
    for field in ["env", "secret_env", "headers", "secret_headers"] {
        if let Some(values) = fields.get_mut(field).and_then(Value::as_object_mut) {
            values.retain(|old, _| named.into_iter().flatten().all(|(new, _)| !is_same(old, new)));
        }
    }
    if flags.url.is_some() || flags.secret_url.is_some() {
        fields = merge(fields, &json!({ "url": null, "secret_url": null }));
    }
    // A later file overrides an earlier one, so the given files come last.
    let mut env_files = list_in(&fields, "env_file").to_vec();
    env_files.retain(|old| flags.env_file.iter().all(|new| old != new));
    env_files.extend(flags.env_file.iter().map(|new| json!(new)));
    for (_, kinds, field, value) in target_fields(flags, kind) {
        if is_given(&value) && kinds.contains(&kind) {
            let value = if field == "env_file" { json!(env_files) } else { value };
            fields = merge(fields, &json!({ field: value }));
        }
    }
    if flags.command.is_some() || !flags.words.is_empty() {
        fields = merge(fields, &json!({ "shell": flags.command.is_some(), "systemd": null }));
    }
    // The lines of a service can name a directory too, which would override the field.
    if flags.working_dir.is_some()
        && fields["systemd"] == true
        && let Ok(service) = Service::parse(fields["run"].as_str().unwrap_or_default())
        && service.directory.is_some()
    {
        fields["run"] = Service { directory: None, ..service }.to_string().into();
    }
    if flags.no_webhook_queue {
        fields = merge(fields, &json!({ "queue": null, "priority": null }));
    }
    json!({ kind: fields })
}

/// Returns the kind of target that the flags ask for, if any.
fn kind_of(flags: &TargetArgs) -> Option<&'static str> {
    let kinds = [
        (PING, flags.ping.is_some()),
        (BACKUP, flags.backup_to.is_some()),
        (WEBHOOK, flags.url.is_some() || flags.secret_url.is_some()),
        (COMMAND, flags.command.is_some() || !flags.words.is_empty()),
        (QUEUE, flags.handler.is_some()),
    ];
    kinds.into_iter().find_map(|(kind, is_asked)| is_asked.then_some(kind))
}

/// Returns the fields that a new kind of target takes from the old one: commands and handlers stay on their workers.
fn carried_over(old: &Value, kind: &str) -> Value {
    let (old, queue) = match kind {
        COMMAND => (&old[QUEUE], &old[QUEUE]["name"]),
        QUEUE => (&old[COMMAND], &old[COMMAND]["queue"]),
        _ => return json!({}),
    };
    given_fields(json!({
        queue_field(kind): queue.as_str().unwrap_or(DEFAULT_QUEUE), "priority": old["priority"],
        "worker_labels": old["worker_labels"], "deliver": old["deliver"],
    }))
}

fn queue_field(kind: &str) -> &'static str {
    if kind == QUEUE { "name" } else { "queue" }
}

/// A flag, the kinds of target that have it, its field, and its value.
type TargetField = (&'static str, &'static [&'static str], &'static str, Value);

fn target_fields(flags: &TargetArgs, kind: &str) -> Vec<TargetField> {
    const ON_WORKERS: &[&str] = &[COMMAND, QUEUE];
    let map = |pairs: &[(String, String)]| pairs.iter().cloned().collect::<Value>();
    let words = (!flags.words.is_empty()).then(|| command_line(&flags.words));
    vec![
        ("command", &[COMMAND], "run", json!(flags.command.clone().or(words))),
        ("url", &[WEBHOOK], "url", json!(flags.url)),
        ("secret-url", &[WEBHOOK], "secret_url", json!(flags.secret_url)),
        ("queue", &[COMMAND, QUEUE, WEBHOOK], queue_field(kind), json!(flags.queue)),
        // `target` removes the field.
        ("no-webhook-queue", &[WEBHOOK], "queue", json!(flags.no_webhook_queue.then_some(""))),
        ("ping", &[PING], "grace", json!(flags.ping.map(DurationText))),
        ("backup-to", &[BACKUP], "to", json!(flags.backup_to)),
        ("keep", &[BACKUP], "keep", json!(flags.keep)),
        ("handler", &[QUEUE], "handler", json!(flags.handler)),
        ("priority", &[COMMAND, QUEUE, WEBHOOK], "priority", json!(flags.priority)),
        ("worker-label", ON_WORKERS, "worker_labels", map(&flags.worker_label)),
        ("every-worker", ON_WORKERS, "deliver", json!(flags.every_worker.then_some("every_worker"))),
        ("user", &[COMMAND], "user", json!(flags.user)),
        ("working-dir", &[COMMAND], "working_dir", json!(flags.working_dir)),
        ("env", &[COMMAND], "env", map(&flags.env)),
        ("secret-env", &[COMMAND], "secret_env", map(&flags.secret_env)),
        ("env-file", &[COMMAND], "env_file", json!(flags.env_file)),
        ("stdin", &[COMMAND], "stdin", json!(flags.stdin)),
        ("attempt-timeout", TIMED, "timeout", json!(flags.attempt_timeout.map(DurationText))),
        ("max-memory", &[COMMAND], "max_memory", json!(flags.max_memory)),
        ("max-cpu-time", &[COMMAND], "max_cpu_time", json!(flags.max_cpu_time.map(DurationText))),
        ("success-codes", &[COMMAND], "success_codes", json!(flags.success_codes)),
        ("method", &[WEBHOOK], "method", json!(flags.method)),
        ("header", &[WEBHOOK], "headers", map(&flags.header)),
        ("secret-header", &[WEBHOOK], "secret_headers", map(&flags.secret_header)),
        ("content-type", &[WEBHOOK], "content_type", json!(flags.content_type)),
    ]
}

/// Returns false for the value of a flag that was left out.
fn is_given(value: &Value) -> bool {
    !(value.is_null()
        || value.as_array().is_some_and(Vec::is_empty)
        || value.as_object().is_some_and(Map::is_empty))
}

fn given_fields(mut object: Value) -> Value {
    object.as_object_mut().into_iter().for_each(|fields| fields.retain(|_, value| is_given(value)));
    object
}

fn replace_fields(definition: &mut Value, fields: Value) {
    for (field, value) in given_fields(fields).as_object().into_iter().flatten() {
        definition[field] = value.clone();
    }
}

#[cfg(test)]
mod tests;
