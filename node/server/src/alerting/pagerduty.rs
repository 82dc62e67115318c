//! The requests of the PagerDuty Events API v2, without their routing key.
//!
//! Most come from [pages](super::paging). The others come from messages: tests, the problems of the cluster, which are
//! never grouped, and alerts from before format version 8.

use std::collections::BTreeSet;

use campanile_api::notify::{NotifyEvent, NotifyMessage};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::layout::{headline, last_lines, scheduled_at, section};
use super::{ClusterInfo, NO_LEADER, incident_url};
use crate::history::text::shortened;

/// Maximum number of incidents that one message opens for schedules. Further ones share the key [`OVERFLOW`].
const MAX_INCIDENTS: usize = 10;
pub(super) const OVERFLOW: &str = "more";
/// Maximum length of a `dedup_key`.
const MAX_KEY: usize = 255;
/// Maximum number of schedules that a payload names.
const MAX_NAMED: usize = 50;
/// Maximum number of characters of a text in the details. A payload must fit into a log entry.
const MAX_DETAIL: usize = 2_000;

/// Returns the requests for a message. A problem whose end is in the same message is only resolved.
pub(super) fn requests(cluster: &ClusterInfo, message: &NotifyMessage) -> Vec<Value> {
    if message.events.is_empty() {
        let key = key(cluster, &message.id);
        return vec![
            trigger(cluster, &key, &summary(cluster, &message.subject, "info", &json!({}))),
            resolve(&key),
        ];
    }
    let (ends, mut starts): (Vec<_>, Vec<_>) = message.events.iter().cloned().partition(|event| {
        matches!(event.kind.as_str(), "recovered" | "served" | "caught_up" | "cluster_recovered")
    });
    let key_of = |event: &NotifyEvent| dedup_key(cluster, event, &event.kind);
    let mut resolved = BTreeSet::new();
    for end in &ends {
        let keys = ended_keys(cluster, end);
        // The problems of the cluster share a notice, and with it their times. One that is back has no end here.
        let is_back = |start: &NotifyEvent| start.problem.is_none() && start.last_at.0 > end.last_at.0;
        starts.retain(|start| is_back(start) || !keys.contains(&key_of(start)));
        resolved.extend(keys);
    }
    for start in &starts {
        resolved.remove(&key_of(start));
    }
    starts.sort_by_key(|event| event.problem.is_none());
    let of_cluster = starts.iter().filter(|event| event.problem.is_some()).count();
    let (own, others) = starts.split_at(starts.len().min(of_cluster + MAX_INCIDENTS));
    let own = own.chunks(1).map(|events| (key_of(&events[0]), events));
    let opened = own.chain((!others.is_empty()).then(|| (key(cluster, OVERFLOW), others)));
    let triggers = opened.map(|(key, events)| trigger(cluster, &key, &payload(cluster, events, false)));
    triggers.chain(resolved.iter().map(|key| resolve(key))).collect()
}

fn ended_keys(cluster: &ClusterInfo, end: &NotifyEvent) -> Vec<String> {
    if end.problem.is_none() {
        return end.ends.iter().map(|kind| dedup_key(cluster, end, kind)).collect();
    }
    let all = format!("{}/cluster_problem", end.schedule);
    let mut keys =
        vec![dedup_key(cluster, end, "cluster_problem"), key(cluster, &format!("{all}/{NO_LEADER}"))];
    // Releases before format version 7 have one incident for all problems of the cluster.
    keys.extend(end.ends.iter().any(|kind| kind == "cluster_problem").then(|| key(cluster, &all)));
    keys
}

pub(super) fn no_leader_key(cluster: &ClusterInfo) -> String {
    key(cluster, &format!("campanile/cluster/cluster_problem/{NO_LEADER}"))
}

/// Returns the key of the incident for a kind of event. A renamed task keeps the key of its open incident.
pub(super) fn dedup_key(cluster: &ClusterInfo, event: &NotifyEvent, kind: &str) -> String {
    let schedule = event.reported_as.as_ref().unwrap_or(&event.schedule);
    let parts = [Some(schedule.as_str()), key_suffix(kind), event.problem.as_deref()];
    key(cluster, &parts.into_iter().flatten().collect::<Vec<_>>().join("/"))
}

/// Returns the end of the key for a kind of event. Kinds with the same one continue each other's incident.
pub(super) fn key_suffix(kind: &str) -> Option<&str> {
    match kind {
        "failed" | "missing" => None,
        "waiting" | "worker_away" => Some("workers"),
        kind => Some(kind),
    }
}

pub(super) fn key(cluster: &ClusterInfo, name: &str) -> String {
    let key = format!("{}/{name}", cluster.name);
    // Names are ASCII, and the hash has 64 digits.
    if key.len() > MAX_KEY { format!("{}{:x}", &key[..MAX_KEY - 64], Sha256::digest(&key)) } else { key }
}

/// Returns the payload for the events of an incident: at least one, the most severe first. An absent worker is an error
/// only if it `stops_jobs`.
pub(super) fn payload(cluster: &ClusterInfo, events: &[NotifyEvent], stops_jobs: bool) -> Value {
    let event = &events[0];
    let is_failure = matches!(event.kind.as_str(), "failed" | "missing" | "waiting" | "cluster_problem");
    let same: Vec<_> = events.iter().filter(|other| other.kind == event.kind).collect();
    let section = section(&same);
    let brief = |text: Option<&String>| text.map(|text| shortened(text, MAX_DETAIL));
    let machines: BTreeSet<&String> = same.iter().filter_map(|event| event.machine.as_ref()).collect();
    let details = json!({
        "scheduled_at": scheduled_at(event),
        "count": event.count,
        "error": event.error,
        "command": brief(event.command.as_ref()),
        "url": brief(event.url.as_ref()),
        "machine": event.machine,
        "machines": Some(Vec::from_iter(machines.into_iter().take(MAX_NAMED))).filter(|all| all.len() > 1),
        "output": last_lines(event),
        "commands": Some(&section.next).filter(|next| !next.is_empty()),
        "description": brief(events.iter().find_map(|event| event.description.as_ref())),
        "incident": event.incident,
        "schedules": events.iter().take(MAX_NAMED).map(|event| &event.schedule).collect::<Vec<_>>(),
    });
    let severity = if is_failure || stops_jobs { "error" } else { "warning" };
    summary(cluster, &headline(&section, |cause| cause), severity, &details)
}

fn summary(cluster: &ClusterInfo, text: &str, severity: &str, details: &Value) -> Value {
    json!({
        "summary": text.chars().take(1_000).collect::<String>(),
        "source": format!("Campanile cluster {}", cluster.name),
        "severity": severity,
        "custom_details": details,
    })
}

pub(super) fn trigger(cluster: &ClusterInfo, dedup_key: &str, payload: &Value) -> Value {
    let link = |url: &String| match payload["custom_details"]["incident"].as_str() {
        Some(id) => json!({ "href": incident_url(url, id), "text": "Incident in Campanile" }),
        None => json!({ "href": url, "text": "Campanile" }),
    };
    let links: Vec<Value> = cluster.url.iter().map(link).collect();
    json!({ "event_action": "trigger", "dedup_key": dedup_key, "payload": payload, "links": links })
}

pub(super) fn resolve(dedup_key: &str) -> Value {
    json!({ "event_action": "resolve", "dedup_key": dedup_key })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alerting::message::tests::sample;

    /// Returns the action and the key of each request.
    fn actions(message: &NotifyMessage) -> Vec<String> {
        let requests = requests(&ClusterInfo { name: "c".into(), url: None }, message);
        requests
            .iter()
            .map(|it| format!("{} {}", it["event_action"], it["dedup_key"]).replace('"', ""))
            .collect()
    }

    #[test]
    fn an_incident_ends_when_its_schedule_recovers_and_has_not_failed_again() {
        let message = sample([
            ("a/x", "failed", 5),
            ("a/y", "failed", 1),
            ("a/z", "late", 9),
            ("a/x", "recovered", 3),
            ("a/y", "recovered", 3),
            ("a/z", "recovered", 3),
        ]);
        assert_eq!(
            actions(&message),
            ["trigger c/a/x", "trigger c/a/z/late", "resolve c/a/y", "resolve c/a/z"]
        );
    }

    #[test]
    fn a_renamed_task_resolves_the_incident_of_its_former_name() {
        let mut message = sample([("a/notify", "recovered", 1)]);
        message.events[0].reported_as = Some("a/remind".into());
        assert_eq!(actions(&message), ["resolve c/a/remind"]);
    }

    #[test]
    fn one_message_opens_at_most_eleven_incidents() {
        let failed = actions(&sample((0..130).map(|n| (format!("a/{n}"), "failed", 1))));
        assert_eq!((failed.len(), failed[10].as_str()), (11, "trigger c/more"));
    }

    #[test]
    fn each_problem_of_the_cluster_is_an_incident_of_its_own() {
        let message = |events: &[(&'static str, &str)]| {
            let mut message = sample(events.iter().map(|(kind, _)| ("x/y", *kind, 1)));
            for (event, (_, id)) in message.events.iter_mut().zip(events) {
                event.problem = Some((*id).into());
            }
            message
        };
        let actions = |message: &_| actions(message).join(", ").replace("c/x/y/cluster_problem", "*");
        let (start, end) = ("cluster_problem", "cluster_recovered");
        assert_eq!(actions(&message(&[(start, "disk"), (start, "node")])), "trigger */disk, trigger */node");
        assert_eq!(
            actions(&message(&[(start, "node"), (end, "node")])),
            "resolve */no_leader, resolve */node"
        );
        let mut last = message(&[(end, "disk")]);
        last.events[0].ends = vec![start.into()];
        assert_eq!(actions(&last), "resolve *, resolve */disk, resolve */no_leader");
    }

    #[test]
    fn long_names_have_different_keys_within_the_limit() {
        let name = |end: &str| (format!("{0}/{0}{end}", "n".repeat(199)), "failed", 1);
        let keys = actions(&sample([name("a"), name("b")]));
        assert!(keys[0] != keys[1] && keys[0].len() == "trigger ".len() + MAX_KEY, "{keys:?}");
    }
}
