//! Messages as events of the PagerDuty Events API v2.
//!
//! Each problem is one incident, which the event that `ends` it resolves. Each event is one request, and a service
//! accepts about 120 a minute. So a message that failed continues with the first event that was not accepted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

use campanile_api::notify::{NotifyEvent, NotifyMessage};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::SendError;
use super::layout::{headline, last_lines, scheduled_at, section};

/// Maximum number of incidents that one message opens. Further schedules share one incident, but problems of the
/// cluster always get their own.
const MAX_INCIDENTS: usize = 10;
/// Maximum length of a `dedup_key`.
const MAX_KEY: usize = 255;
/// Maximum number of characters in the details of the shared incident.
const MAX_DETAILS: usize = 20_000;

/// What this node has sent to each routing key.
#[derive(Default)]
pub(super) struct PagerDuty(Mutex<BTreeMap<String, Progress>>);

#[derive(Default)]
struct Progress {
    /// The ids of the accepted events, until their whole message is accepted.
    accepted: BTreeSet<String>,
    incidents: Incidents,
}

/// The incidents that this node knows to be open.
#[derive(Clone, Default, PartialEq)]
struct Incidents {
    own: BTreeSet<String>,
    /// The keys of the problems in the shared incident.
    shared: BTreeSet<String>,
    /// Whether a problem has ended that an earlier leader reported. The shared incident may then contain problems that
    /// this node does not know.
    has_foreign: bool,
}

/// A request to the Events API, with an id that identifies it across retries.
type Request = (String, Value);

impl PagerDuty {
    /// Sends the events of a message to the service with this routing key.
    pub(super) async fn send<F>(
        &self,
        key: &str,
        message: &NotifyMessage,
        is_all_clear: bool,
        post: impl Fn(Value) -> F,
    ) -> Result<(), SendError>
    where
        F: Future<Output = Result<(), SendError>>,
    {
        let mut incidents = self.with(key, |progress| progress.incidents.clone());
        let mut result = Ok(());
        for (id, event) in requests(key, message, is_all_clear, &mut incidents) {
            if self.with(key, |progress| progress.accepted.contains(&id)) {
                continue;
            }
            match post(event).await {
                Err(error) if !error.is_permanent => return Err(error),
                // Continue after a permanent error, so that one rejected event does not block the others.
                sent => result = result.and(sent),
            }
            self.with(key, |progress| progress.accepted.insert(id));
        }
        if !message.events.is_empty() {
            self.with(key, |progress| *progress = Progress { accepted: BTreeSet::new(), incidents });
        }
        result
    }

    fn with<T>(&self, key: &str, act: impl FnOnce(&mut Progress) -> T) -> T {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let progress = all.entry(key.to_owned()).or_default();
        let result = act(progress);
        if progress.accepted.is_empty() && progress.incidents == Incidents::default() {
            all.remove(key);
        }
        result
    }
}

/// Returns the requests for a message, and updates the open incidents.
fn requests(
    key: &str,
    message: &NotifyMessage,
    is_all_clear: bool,
    incidents: &mut Incidents,
) -> Vec<Request> {
    let cluster = &message.cluster;
    let with_message_id = |event: Value| (format!("{} {}", message.id, event["event_action"]), event);
    let event_id =
        |event: &NotifyEvent| format!("{} {}", dedup_key(cluster, event, &event.kind), event.last_at);
    if message.events.is_empty() {
        let dedup_key = format!("{cluster}/{}", message.id);
        let payload = payload(message, &message.subject, "info", &json!({}));
        return [trigger(key, message, &dedup_key, &payload), resolve(key, &dedup_key)]
            .map(with_message_id)
            .into();
    }
    let (ended, open): (Vec<&NotifyEvent>, Vec<&NotifyEvent>) = message.events.iter().partition(|event| {
        matches!(event.kind.as_str(), "recovered" | "served" | "caught_up" | "cluster_recovered")
    });
    let key_of = |event: &&NotifyEvent| dedup_key(cluster, event, &event.kind);
    let of_cluster = open.iter().filter(|event| event.problem.is_some()).count();
    let (own, others) = open.split_at(open.len().min(of_cluster + MAX_INCIDENTS));
    let mut requests: Vec<Request> = own
        .iter()
        .map(|event| (format!("{} {}", event.kind, event_id(event)), incident(key, message, event)))
        .collect();
    incidents.own.extend(own.iter().map(key_of));
    let shared_key = format!("{cluster}/more");
    if !others.is_empty() {
        let text: String = message.text.chars().take(MAX_DETAILS).collect();
        let payload = payload(message, &message.subject, "error", &json!({ "text": text }));
        requests.push(with_message_id(trigger(key, message, &shared_key, &payload)));
        incidents.shared.extend(others.iter().map(key_of));
    }
    let mut last_problems = BTreeMap::new();
    for event in &open {
        let last = last_problems.entry(key_of(event)).or_insert(event.last_at.0);
        *last = event.last_at.0.max(*last);
    }
    let was_shared = !incidents.shared.is_empty();
    for event in ended {
        let mut keys: BTreeSet<String> =
            event.ends.iter().map(|kind| dedup_key(cluster, event, kind)).collect();
        if event.problem.is_some() {
            // Releases before format version 7 have one incident for all problems of the cluster.
            let former = format!("{cluster}/{}/cluster_problem", event.schedule);
            requests.extend(
                (!keys.is_empty()).then(|| (format!("{former} {}", event.last_at), resolve(key, &former))),
            );
            keys.insert(dedup_key(cluster, event, "cluster_problem"));
        }
        for dedup_key in
            keys.iter().filter(|key| last_problems.get(*key).is_none_or(|last| *last <= event.last_at.0))
        {
            // Also for a shared problem: an earlier message or leader can have opened its own incident.
            requests.push((format!("{} {dedup_key}", event_id(event)), resolve(key, dedup_key)));
            let was_known = incidents.own.remove(dedup_key) | incidents.shared.remove(dedup_key);
            incidents.has_foreign |= !was_known && event.kind != "caught_up";
        }
    }
    let knows_all = incidents.shared.is_empty() && !incidents.has_foreign;
    if was_shared && knows_all || is_all_clear && others.is_empty() && incidents.has_foreign {
        requests.push(with_message_id(resolve(key, &shared_key)));
        (incidents.shared, incidents.has_foreign) = Default::default();
    }
    requests
}

/// Returns true if a job did not do its work.
fn is_failure(event: &NotifyEvent) -> bool {
    matches!(event.kind.as_str(), "failed" | "missing" | "waiting" | "cluster_problem")
}

/// Returns the key of the incident for a kind of event. A renamed task keeps the key of its open incident.
fn dedup_key(cluster: &str, event: &NotifyEvent, kind: &str) -> String {
    let schedule = event.reported_as.as_ref().unwrap_or(&event.schedule);
    let key = match (kind, &event.problem) {
        ("failed" | "missing", _) => format!("{cluster}/{schedule}"),
        ("waiting" | "worker_away", _) => format!("{cluster}/{schedule}/workers"),
        (kind, Some(problem)) => format!("{cluster}/{schedule}/{kind}/{problem}"),
        (kind, None) => format!("{cluster}/{schedule}/{kind}"),
    };
    // Names are ASCII, and the hash has 64 digits.
    if key.len() > MAX_KEY { format!("{}{:x}", &key[..MAX_KEY - 64], Sha256::digest(&key)) } else { key }
}

fn incident(key: &str, message: &NotifyMessage, event: &NotifyEvent) -> Value {
    let severity = if is_failure(event) { "error" } else { "warning" };
    let section = section(&[event]);
    let details = json!({
        "scheduled_at": scheduled_at(event),
        "count": event.count,
        "error": event.error,
        "command": event.command,
        "url": event.url,
        "machine": event.machine,
        "output": last_lines(event),
        "commands": Some(&event.next).filter(|next| !next.is_empty()),
    });
    let payload = payload(message, &headline(&section, |cause| cause), severity, &details);
    trigger(key, message, &dedup_key(&message.cluster, event, &event.kind), &payload)
}

fn payload(message: &NotifyMessage, summary: &str, severity: &str, details: &Value) -> Value {
    json!({
        "summary": summary.chars().take(1_000).collect::<String>(),
        "source": format!("Campanile cluster {}", message.cluster),
        "severity": severity,
        "custom_details": details,
    })
}

fn trigger(key: &str, message: &NotifyMessage, dedup_key: &str, payload: &Value) -> Value {
    let links: Vec<Value> =
        message.url.iter().map(|url| json!({ "href": url, "text": "Campanile" })).collect();
    json!({
        "routing_key": key,
        "event_action": "trigger",
        "dedup_key": dedup_key,
        "payload": payload,
        "links": links,
    })
}

fn resolve(key: &str, dedup_key: &str) -> Value {
    json!({ "routing_key": key, "event_action": "resolve", "dedup_key": dedup_key })
}

#[cfg(test)]
mod tests {

    use std::cell::RefCell;
    use std::future::ready;

    use futures_util::FutureExt;

    use super::*;
    use crate::notify::message::tests::sample;

    /// Sends a message to a service that accepts `max` events. Returns the action and key of each.
    fn actions(to: &PagerDuty, message: &NotifyMessage, max: usize) -> Vec<String> {
        let (accepted, text) =
            (RefCell::new(Vec::new()), |value: &Value| value.as_str().unwrap_or_default().to_owned());
        let post = |event: Value| {
            if accepted.borrow().len() == max {
                return ready(Err("HTTP status 429".to_owned().into()));
            }
            accepted.borrow_mut().push(format!(
                "{} {}",
                text(&event["event_action"]),
                text(&event["dedup_key"])
            ));
            ready(Ok(()))
        };
        let is_all_clear = message.events.iter().all(|event| event.kind == "recovered");
        let _ = to.send("key", message, is_all_clear, post).now_or_never();
        accepted.into_inner()
    }

    fn many(kind: &'static str) -> NotifyMessage {
        sample((0..130).map(|n| (format!("a/{n}"), kind, 1)))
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
            actions(&PagerDuty::default(), &message, 99),
            ["trigger c/a/x", "trigger c/a/y", "trigger c/a/z/late", "resolve c/a/y", "resolve c/a/z"]
        );
    }

    #[test]
    fn a_renamed_task_resolves_the_incident_of_its_former_name() {
        let mut message = sample([("a/notify", "recovered", 1)]);
        message.events[0].reported_as = Some("a/remind".into());
        assert_eq!(actions(&PagerDuty::default(), &message, 9)[0], "resolve c/a/remind");
    }

    #[test]
    fn many_schedules_share_one_incident_and_a_rate_limit_repeats_no_event() {
        let service = PagerDuty::default();
        let failed = actions(&service, &many("failed"), 120);
        assert_eq!((failed.len(), failed[10].as_str()), (11, "trigger c/more"));
        let recovered = [120, 120].map(|max| actions(&service, &many("recovered"), max)).concat();
        let expected = (0..130).map(|n| format!("resolve c/a/{n}")).chain(["resolve c/more".to_owned()]);
        assert_eq!(recovered, expected.collect::<Vec<_>>());
    }

    #[test]
    fn a_new_leader_resolves_the_shared_incident_when_nothing_is_open() {
        let recovered = actions(&PagerDuty::default(), &sample([("a/x", "recovered", 1)]), 9);
        assert_eq!(recovered, ["resolve c/a/x", "resolve c/more"]);
    }

    #[test]
    fn each_problem_of_the_cluster_is_an_incident_of_its_own() {
        let message = |events: &[(&'static str, &str)]| {
            let mut message = sample(events.iter().map(|(kind, _)| ("x/y", *kind, 1)));
            message
                .events
                .iter_mut()
                .zip(events)
                .for_each(|(event, (_, id))| event.problem = Some((*id).into()));
            message
        };
        let (service, start, end) = (PagerDuty::default(), "cluster_problem", "cluster_recovered");
        let begun = actions(&service, &message(&[(start, "disk"), (start, "node")]), 9);
        assert_eq!(begun, ["trigger c/x/y/cluster_problem/disk", "trigger c/x/y/cluster_problem/node"]);
        assert_eq!(actions(&service, &message(&[(end, "node")]), 9), ["resolve c/x/y/cluster_problem/node"]);
        let mut last = message(&[(end, "disk")]);
        last.events[0].ends = vec![start.into()];
        assert_eq!(
            actions(&service, &last, 9),
            ["resolve c/x/y/cluster_problem", "resolve c/x/y/cluster_problem/disk"]
        );
    }

    #[test]
    fn long_names_have_different_keys_within_the_limit() {
        let name = |end: &str| (format!("{0}/{0}{end}", "n".repeat(199)), "failed", 1);
        let keys = actions(&PagerDuty::default(), &sample([name("a"), name("b")]), 9);
        assert!(keys[0] != keys[1] && keys[0].len() == "trigger ".len() + MAX_KEY, "{keys:?}");
    }
}
