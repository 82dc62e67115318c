//! `campanile schedule export`: prints all that a set can contain, with each schedule in its shortest form.

use std::collections::BTreeSet;

use campanile_api::resource::{Kind, name_field, settings_in};
use campanile_api::shortest::shorten;
use campanile_client::{ApiRequest, Client};
use campanile_core::model::definition::ScheduleName;
use serde_json::{Map, Value};

use crate::commands::export::require_complete;
use crate::input::manifest::RESPONSE_ONLY_FIELDS;
use crate::terminal::error::CliError;
use crate::terminal::format::plural;
use crate::terminal::io::Io;
use crate::terminal::ordered;
use crate::terminal::print::Format;

pub(super) async fn run(
    client: &Client,
    namespace: Option<String>,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let mut schedules =
        all(client, ApiRequest::get("/v1/schedules").query_if("namespace", namespace.as_ref())).await?;
    // Another cluster would refuse them, or run them again.
    let finished = schedules.extract_if(.., |schedule| schedule["status"]["state"] == "finished").count();
    for fields in schedules.iter_mut().filter_map(Value::as_object_mut) {
        fields.retain(|name, value| !RESPONSE_ONLY_FIELDS.contains(&name.as_str()) && !value.is_null());
    }
    let mut documents = resources(client, namespace.as_deref(), &schedules).await?;
    require_complete(&documents, "schedule ls -o json")?;
    require_complete(&schedules, "schedule ls -o json")?;
    for mut schedule in schedules {
        let [namespace, name] =
            ["namespace", "name"].map(|field| schedule[field].as_str().unwrap_or_default());
        if let Ok(name) = ScheduleName::new(namespace, name) {
            shorten(&mut schedule, &name);
        }
        documents.push(schedule);
    }
    match format {
        Format::Json => writeln!(io.out, "{}", ordered::json(&documents.into())?)?,
        Format::Jsonl => documents.iter().try_for_each(|document| writeln!(io.out, "{document}"))?,
        Format::Name => {
            return Err(CliError::usage("an export is not a list of names", "use `schedule ls -o name`"));
        }
        Format::Table | Format::Yaml => {
            documents.iter().try_for_each(|document| write!(io.out, "---\n{}", ordered::yaml(document)?))?;
        }
    }
    if finished > 0 {
        io.message(&format!("left out {} without further runs", plural(finished as u64, "schedule")));
    }
    Ok(())
}

/// Returns the documents of the resources that have settings.
async fn resources(
    client: &Client,
    namespace: Option<&str>,
    schedules: &[Value],
) -> Result<Vec<Value>, CliError> {
    let mut used = BTreeSet::new();
    for schedule in schedules {
        add_references(&schedule["exclude"], &mut used);
        ["target", "on_success", "on_failure"]
            .iter()
            .for_each(|field| add_references(&schedule[field], &mut used));
    }
    let is_wanted = |kind: Kind, name: &Value| match (namespace, name.as_str()) {
        (None, _) => true,
        (Some(namespace), name) if name_field(kind) == "namespace" => name == Some(namespace),
        (Some(namespace), name) => name.is_some_and(|name| {
            used.contains(&(kind, name))
                || name.rsplit_once('.').is_some_and(|(prefix, _)| prefix == namespace)
        }),
    };
    let mut documents = Vec::new();
    for (kind, list) in [
        (Kind::Calendar, "calendars"),
        (Kind::Queue, "queues"),
        (Kind::Quota, "namespaces"),
        (Kind::Notify, "recipients"),
    ] {
        for item in all(client, ApiRequest::get(format!("/v1/{list}"))).await? {
            let name = &item[if kind == Kind::Notify { "namespace" } else { "name" }];
            let settings = match kind {
                _ if !is_wanted(kind, name) => continue,
                Kind::Calendar => {
                    let path = format!("/v1/calendars/{}", name.as_str().unwrap_or_default());
                    settings_in(kind, &client.send(&ApiRequest::get(path)).await?.body)
                }
                Kind::Queue if !item["updated_at"].is_null() => settings_in(kind, &item),
                Kind::Quota if !settings_in(kind, &item["limits"]).is_empty() => {
                    settings_in(kind, &item["limits"])
                }
                Kind::Notify if item["source"] == "api" => settings_in(kind, &item),
                Kind::Queue | Kind::Quota | Kind::Notify => continue,
            };
            let head =
                [("kind".to_owned(), kind.as_str().into()), (name_field(kind).to_owned(), name.clone())];
            let head = head.into_iter().filter(|(_, value): &(_, Value)| !value.is_null());
            documents.push(head.chain(settings).collect::<Map<_, _>>().into());
        }
    }
    Ok(documents)
}

/// Adds the calendars and the queues that exclusions, targets or follow-ups name.
fn add_references<'a>(value: &'a Value, used: &mut BTreeSet<(Kind, &'a str)>) {
    let queue = value["queue"].as_str().or(value["queue"]["name"].as_str());
    used.extend(queue.map(|name| (Kind::Queue, name)));
    used.extend(value["calendar"].as_str().map(|name| (Kind::Calendar, name)));
    let parts = ["command", "webhook", "all"].into_iter().filter_map(|field| value.get(field));
    for inner in parts.chain(value.as_array().into_iter().flatten()) {
        add_references(inner, used);
    }
}

async fn all(client: &Client, request: ApiRequest) -> Result<Vec<Value>, CliError> {
    let (mut pages, mut items) = (client.pages(request, None), Vec::new());
    while let Some(page) = pages.next().await? {
        items.extend(page);
    }
    Ok(items)
}
