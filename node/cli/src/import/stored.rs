//! Reads the schedules that an import would replace, so that it leaves the jobs of other machines alone.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::connection::name_of;
use crate::error::{CliError, ExitStatus};
use crate::manifest::ScheduleManifest;
use campanile_client::{ApiRequest, Client};

/// Maximum number of names listed in one message.
const NAMED: usize = 3;

/// Returns the schedules that match a query parameter, by `namespace/name`.
pub(super) async fn list(
    client: &Client,
    key: &str,
    value: &str,
) -> Result<BTreeMap<String, Value>, CliError> {
    let mut found = BTreeMap::new();
    let mut pages = client.pages(ApiRequest::get("/v1/schedules").query(key, &value), None);
    while let Some(schedules) = pages.next().await? {
        found.extend(schedules.into_iter().map(|schedule| (name_of(&schedule), schedule)));
    }
    Ok(found)
}

/// Fails if a document has the name of a schedule with another queue.
pub(super) async fn check_queues(client: &Client, documents: &[ScheduleManifest]) -> Result<(), CliError> {
    let namespaces: BTreeSet<&str> = documents.iter().map(|document| document.name.namespace()).collect();
    let mut stored = BTreeMap::new();
    for namespace in namespaces {
        stored.append(&mut list(client, "namespace", namespace).await?);
    }
    let moved = documents.iter().filter_map(|document| {
        let old = queue_of(stored.get(document.name.as_str())?);
        (old != queue_of(&document.body)).then(|| format!("{} ({})", document.name, target_text(old)))
    });
    let hint = "import into another namespace with --namespace, or add --replace to move these jobs";
    refuse("the import would replace schedules of another queue", &moved.collect::<Vec<_>>(), hint)
}

/// Returns the queue of a schedule. A webhook has none.
pub(super) fn queue_of(schedule: &Value) -> Option<&str> {
    let target = &schedule["target"];
    target["command"]["queue"].as_str().or(target["queue"]["name"].as_str())
}

/// Fails with a conflict that lists the first names, unless there are none.
pub(super) fn refuse(problem: &str, names: &[String], hint: &str) -> Result<(), CliError> {
    if names.is_empty() {
        return Ok(());
    }
    let (named, others) = names.split_at(names.len().min(NAMED));
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    let detail = format!("{problem}: {}{more}; nothing was changed", named.join(", "));
    Err(CliError::Input { exit: ExitStatus::Conflict, detail, hint: hint.to_owned() })
}

fn target_text(queue: Option<&str>) -> String {
    queue.map_or_else(|| "a webhook".to_owned(), |queue| format!("queue {queue}"))
}
