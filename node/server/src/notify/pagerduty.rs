//! Messages as events of the PagerDuty Events API v2.
//!
//! Each failing schedule is one incident, which ends when the schedule recovers. A repeated event changes
//! nothing, because it has the same `dedup_key`.

use campanile_api::notify::{NotifyEvent, NotifyMessage};
use serde_json::{Value, json};

use super::message::{commands, headline, last_lines, scheduled_at};

/// The address of the Events API.
pub(super) const URL: &str = "https://events.pagerduty.com/v2/enqueue";
/// Maximum number of incidents that one message opens. Further schedules share one.
const MAX_INCIDENTS: usize = 10;

/// Returns the events of a message for the service with this routing key.
pub(super) fn events(key: &str, message: &NotifyMessage) -> Vec<Value> {
    let cluster = &message.cluster;
    if message.events.is_empty() {
        let dedup_key = format!("{cluster}/{}", message.id);
        let payload = payload(message, &message.subject, "info", &json!({}));
        return vec![trigger(key, message, &dedup_key, &payload), resolve(key, &dedup_key)];
    }
    let (ended, open): (Vec<&NotifyEvent>, Vec<&NotifyEvent>) =
        message.events.iter().partition(|event| matches!(event.kind.as_str(), "recovered" | "served"));
    let mut events: Vec<Value> =
        open.iter().take(MAX_INCIDENTS).map(|event| incident(key, message, event)).collect();
    let others = open.len().saturating_sub(MAX_INCIDENTS) as u64 + message.more;
    if others > 0 {
        let payload = payload(message, &message.subject, "error", &json!({ "text": message.text }));
        events.push(trigger(key, message, &format!("{cluster}/more"), &payload));
    }
    let fails_again = |ended: &NotifyEvent| {
        open.iter().any(|event| {
            dedup_key(cluster, event) == dedup_key(cluster, ended) && event.last_at > ended.last_at
        })
    };
    // The reason of a recovery names the workers on which the schedule still fails.
    let ended = ended.into_iter().filter(|event| !fails_again(event) && event.reason.is_none());
    events.extend(ended.map(|event| resolve(key, &dedup_key(cluster, event))));
    events
}

/// Returns true if a job did not do its work.
fn is_failure(event: &NotifyEvent) -> bool {
    matches!(event.kind.as_str(), "failed" | "missing" | "waiting")
}

/// Returns the same key for an event and for the one that ends it.
fn dedup_key(cluster: &str, event: &NotifyEvent) -> String {
    let schedule = &event.schedule;
    match event.kind.as_str() {
        "failed" | "missing" | "recovered" => format!("{cluster}/{schedule}"),
        "waiting" | "worker_away" | "served" => format!("{cluster}/{schedule}/workers"),
        kind => format!("{cluster}/{schedule}/{kind}"),
    }
}

fn incident(key: &str, message: &NotifyMessage, event: &NotifyEvent) -> Value {
    let severity = if is_failure(event) { "error" } else { "warning" };
    let details = json!({
        "scheduled_at": scheduled_at(event),
        "count": event.count,
        "output": last_lines(event),
        "commands": commands(event),
    });
    let payload = payload(message, &headline(event), severity, &details);
    trigger(key, message, &dedup_key(&message.cluster, event), &payload)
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
    use campanile_api::time::Rfc3339;
    use campanile_core::time::Timestamp;

    use super::*;

    fn event(schedule: &str, kind: &str, at: i64) -> NotifyEvent {
        let at = Rfc3339(Timestamp::from_millis(at));
        NotifyEvent {
            schedule: schedule.into(),
            kind: kind.into(),
            workers: Vec::new(),
            count: 1,
            reason: None,
            first_at: at,
            last_at: at,
            time_zone: "UTC".into(),
            firing: None,
        }
    }

    /// Returns the action and key of each event.
    fn actions(events: Vec<NotifyEvent>) -> Vec<String> {
        let message = NotifyMessage {
            id: "1".into(),
            cluster: "c".into(),
            url: None,
            subject: "s".into(),
            text: String::new(),
            events,
            more: 0,
        };
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let action =
            |event: &Value| format!("{} {}", text(&event["event_action"]), text(&event["dedup_key"]));
        super::events("key", &message).iter().map(action).collect()
    }

    #[test]
    fn an_incident_ends_when_its_schedule_recovers_and_has_not_failed_again() {
        let events = vec![
            event("a/x", "failed", 5),
            event("a/y", "failed", 1),
            event("a/z", "late", 9),
            event("a/x", "recovered", 3),
            event("a/y", "recovered", 3),
            event("a/z", "recovered", 3),
        ];
        assert_eq!(
            actions(events),
            ["trigger c/a/x", "trigger c/a/y", "trigger c/a/z/late", "resolve c/a/y", "resolve c/a/z"]
        );
    }

    #[test]
    fn many_failing_schedules_share_one_incident() {
        let events = (0..15).map(|n| event(&format!("a/{n}"), "failed", 1)).collect();
        let actions = actions(events);
        assert_eq!((actions.len(), actions[10].as_str()), (11, "trigger c/more"));
    }
}
