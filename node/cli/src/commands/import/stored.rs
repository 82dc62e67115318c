//! Reads the schedules that an import would replace, so that it leaves their pauses and the jobs of other machines alone.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use campanile_api::apply::ApplyResponse;
use campanile_api::diff::FieldChange;
use campanile_api::spec::Spec;
use campanile_client::{ApiRequest, Client, Error};
use serde_json::{Value, json};

use super::earlier_names::is_same_job;
use super::source;
use crate::commands::changes::describe;
use crate::commands::schedule::apply::apply_all;
use crate::connection::response::{Summary, Target, read_as};
use crate::importers::{Import, SOURCE_LABEL};
use crate::input::manifest::ScheduleManifest;
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::format::escape_control;
use crate::terminal::io::Io;

/// Maximum number of names listed in one message.
const MAX_NAMED: usize = 3;
/// Each schedule extends the time limit of a dry run by this.
const TIME_PER_SCHEDULE: Duration = Duration::from_millis(5);

/// Returns the schedules that match a query parameter, by `namespace/name`.
pub(super) async fn list(
    client: &Client,
    key: &str,
    value: &str,
) -> Result<BTreeMap<String, Summary>, CliError> {
    let mut found = BTreeMap::new();
    let mut pages = client.pages(ApiRequest::get("/v1/schedules").query(key, &value), None);
    while let Some(schedules) = pages.next().await? {
        let schedules: Vec<Summary> = read_as(&schedules.into())?;
        found.extend(schedules.into_iter().map(|schedule| (schedule.full_name(), schedule)));
    }
    Ok(found)
}

/// Returns all schedules in the namespaces of the documents.
pub(super) async fn list_beside(
    client: &Client,
    documents: &[ScheduleManifest],
) -> Result<Vec<Value>, CliError> {
    let mut all = Vec::new();
    for namespace in documents.iter().map(|document| document.name.namespace()).collect::<BTreeSet<_>>() {
        let mut pages = client.pages(ApiRequest::get("/v1/schedules").query("namespace", namespace), None);
        while let Some(page) = pages.next().await? {
            all.extend(page);
        }
    }
    Ok(all)
}

/// Returns the names of the schedules of a stated source that the documents lack.
pub(super) async fn others_of_source(
    client: &Client,
    stated: &str,
    namespace: Option<&str>,
    documents: &[ScheduleManifest],
) -> Result<Vec<String>, CliError> {
    let mut others = list(client, "label", &format!("{SOURCE_LABEL}={stated}")).await?;
    for document in documents {
        others.remove(document.name.as_str());
    }
    let is_in_namespace = |name: &String| namespace.is_none_or(|own| name.split('/').next() == Some(own));
    Ok(others.into_keys().filter(is_in_namespace).collect())
}

/// Lets the unchanged jobs of an import without a source keep the one that they have.
pub(super) fn keep_sources(documents: &mut [ScheduleManifest], stored: &[Value]) {
    let by_name: BTreeMap<_, _> =
        stored.iter().map(|it| ((it["namespace"].as_str(), it["name"].as_str()), it)).collect();
    for ScheduleManifest { name, body, .. } in documents {
        let old =
            by_name.get(&(Some(name.namespace()), Some(name.name()))).filter(|old| is_same_job(old, body));
        if let Some(label) = old.and_then(|old| old["labels"].get(SOURCE_LABEL)) {
            body["labels"][SOURCE_LABEL] = label.clone();
        }
    }
}

/// Lets the lines that name no time zone keep the one that they have, also if another machine imports them.
pub(super) fn keep_zones(
    import: &mut Import,
    documents: &[ScheduleManifest],
    stored: &[Value],
    io: &mut Io<'_>,
) {
    let full_name = |it: &Value| Some(format!("{}/{}", it["namespace"].as_str()?, it["name"].as_str()?));
    let zones: BTreeMap<_, _> = stored
        .iter()
        .filter_map(|it| Some((full_name(it)?, it["specs"][0]["time_zone"].as_str()?)))
        .collect();
    for (found, document) in import.schedules.iter_mut().zip(documents) {
        let zone =
            zones.get(&present_name(document)).filter(|_| import.in_machine_zone.contains(&found.line));
        if let (Some(zone), [Spec::Cron(cron)]) = (zone, &mut found.draft.definition.specs[..])
            && cron.time_zone.as_deref() != Some(zone)
        {
            cron.time_zone = Some((*zone).to_owned());
            io.message(&escape_control(&format!(
                "{}: keeps its time zone {zone}; --tz changes it",
                document.name
            )));
        }
    }
}

/// Returns the full name of the schedule that a document replaces. It is another one if the import renames it.
pub(super) fn present_name(ScheduleManifest { name, body, .. }: &ScheduleManifest) -> String {
    format!("{}/{}", name.namespace(), body["formerly"][0].as_str().unwrap_or(name.name()))
}

/// The schedules that imported ones replace, by the names of those.
pub(super) struct Stored(BTreeMap<String, Summary>);

impl Stored {
    pub(super) fn among(schedules: Vec<Value>, documents: &[ScheduleManifest]) -> Result<Self, CliError> {
        let schedules: Vec<Summary> = read_as(&schedules.into())?;
        let mut all: BTreeMap<_, _> =
            schedules.into_iter().map(|schedule| (schedule.full_name(), schedule)).collect();
        let stored =
            documents.iter().filter_map(|it| Some((it.name.to_string(), all.remove(&present_name(it))?)));
        Ok(Self(stored.collect()))
    }

    /// Fails if a document would take a schedule from another stated source.
    pub(super) fn check_sources(
        &self,
        stated: Option<&str>,
        documents: &[ScheduleManifest],
    ) -> Result<(), CliError> {
        let foreign = documents.iter().filter_map(|ScheduleManifest { name, body, .. }| {
            let label = self.0.get(name.as_str())?.labels.get(SOURCE_LABEL)?;
            let is_shared = stated.is_none() && source::sources_of(body).next().is_some();
            let is_foreign =
                !is_shared && source::is_stated_otherwise(stated.unwrap_or_default(), Some(label));
            is_foreign.then(|| format!("{name} (from {label})"))
        });
        let hint = "if this is that source, name it with --source; otherwise rename these jobs, import into another namespace \
                    with --namespace, or add --replace to take them over";
        refuse("the import would replace schedules of another source", &foreign.collect::<Vec<_>>(), hint)
    }

    pub(super) fn has(&self, document: &ScheduleManifest) -> bool {
        self.0.contains_key(document.name.as_str())
    }

    /// Fails if a document has the name of a schedule with another queue.
    pub(super) fn check_queues(&self, documents: &[ScheduleManifest]) -> Result<(), CliError> {
        let moved = documents.iter().filter_map(|document| {
            let old = self.0.get(document.name.as_str())?.target.queue();
            let new: Target = read_as(&document.body["target"]).unwrap_or_default();
            (old != new.queue()).then(|| format!("{} ({})", document.name, target_text(old)))
        });
        let hint = "import into another namespace with --namespace, or add --replace to move these jobs";
        refuse("the import would replace schedules of another queue", &moved.collect::<Vec<_>>(), hint)
    }

    /// Stores the documents, and says what that has changed. No schedule that exists is paused or resumed.
    pub(super) async fn replace(
        &self,
        client: &Client,
        mut documents: Vec<ScheduleManifest>,
        prune: Option<(String, String)>,
        io: &mut Io<'_>,
    ) -> Result<(), CliError> {
        let mut lines = Vec::new();
        for ScheduleManifest { name, body, .. } in &mut documents {
            let Some(old) = self.0.get(name.as_str()) else { continue };
            match (old.is_paused(), body["paused"] == true) {
                (false, true) => {
                    lines.push(format!("{name}: not paused, although its job is disabled in the input"))
                }
                (true, false) => lines.push(format!("{name}: stays paused")),
                _ => {}
            }
            // A second import must not start to page people who have had no alerts about this job.
            if old.notify.as_ref().is_some_and(|notify| !notify.inherit) && remove_inherit(body) {
                lines.push(format!(
                    "{name}: still alerts only MAILTO; `notify.inherit` adds the other channels"
                ));
            }
            // Keep `paused` only if the definition has it: a pause by `schedule pause` continues without the field.
            match old.is_paused() && old.paused {
                true => body["paused"] = true.into(),
                false => drop(body.as_object_mut().map(|fields| fields.shift_remove("paused"))),
            }
        }
        if !self.0.is_empty() {
            lines.extend(changes(client, &documents).await?);
        }
        apply_all(client, documents, prune, io).await?;
        lines.iter().for_each(|line| io.message(&escape_control(line)));
        Ok(())
    }
}

/// Removes `notify.inherit` from a schedule. Returns true if it had the field.
fn remove_inherit(body: &mut Value) -> bool {
    let notify = body.get_mut("notify").and_then(Value::as_object_mut);
    notify.and_then(|fields| fields.shift_remove("inherit")).is_some()
}

/// Returns a line for each field that the documents change in a schedule that exists.
async fn changes(client: &Client, documents: &[ScheduleManifest]) -> Result<Vec<String>, CliError> {
    let bodies: Vec<&Value> = documents.iter().map(|document| &document.body).collect();
    let request = ApiRequest::post("/v1/apply", json!({ "schedules": bodies, "dry_run": true }));
    let more_time = TIME_PER_SCHEDULE * u32::try_from(documents.len()).unwrap_or(u32::MAX);
    let dry_run: ApplyResponse = match client.with_timeout(client.timeout() + more_time).send(&request).await
    {
        // The real request fails in the same way, and reports the errors with their positions in the input.
        Err(Error::Problem(problem)) if !problem.errors.is_empty() => return Ok(Vec::new()),
        response => read_as(&response?.body)?,
    };
    let mut lines = Vec::new();
    for diff in dry_run.diffs.iter().flatten().filter(|diff| diff.change == "changed") {
        for FieldChange { pointer, from, to } in &diff.fields {
            let changed = describe(pointer, &json!(from), &json!(to));
            lines.extend(changed.iter().map(|line| format!("{}: {line}", diff.schedule)));
        }
    }
    Ok(lines)
}

/// Fails with a conflict that lists the first names, unless there are none.
pub(super) fn refuse(problem: &str, names: &[String], hint: &str) -> Result<(), CliError> {
    if names.is_empty() {
        return Ok(());
    }
    let (named, others) = names.split_at(names.len().min(MAX_NAMED));
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    let detail = format!("{problem}: {}{more}; nothing was changed", named.join(", "));
    Err(CliError::Input { exit: ExitStatus::Conflict, detail, hint: hint.to_owned() })
}

fn target_text(queue: Option<&str>) -> String {
    queue.map_or_else(|| "a webhook".to_owned(), |queue| format!("queue {queue}"))
}
