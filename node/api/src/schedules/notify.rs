//! Notifications as JSON: their channels, the alerts that webhooks receive, and test alerts.

use std::collections::BTreeMap;

use campanile_core::model::definition::{Channel, MAX_ADDRESSES, NoticeKind, NotifySettings, ScheduleName};
use campanile_core::primitives::format::{Needs, Since};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::firings::firing::Firing;
use crate::targets::secret::{TextOrSecret, read_secret_name};
use crate::targets::webhook::{check_header, check_url};
use crate::wire::object_reader::{FromJson, Json, ObjectReader, from_json};
use crate::wire::time::Rfc3339;

/// The maximum length of an e-mail address (RFC 5321).
const MAX_ADDRESS: usize = 254;
/// The maximum number of headers of a webhook.
const MAX_HEADERS: usize = 8;

/// The notification channels for alerts about a schedule, and the events that they receive. Whatever is left out is
/// inherited from the namespace or the cluster. An empty object disables alerts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Notify {
    /// The events that are reported: `failed`, `recovered`, `late`, `skipped`, `slow` and `missing`, which includes
    /// `slow`. A schedule can also name `output`, which sends whatever a run prints. The default is `failed`, `recovered`
    /// and `missing`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on: Option<Vec<String>>,
    /// E-mail addresses. The configuration of the nodes needs a mail server in `[smtp]`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(max_items = 20)]
    pub email: Vec<String>,
    /// The URL of a chat: an incoming webhook of Slack, Mattermost, Microsoft Teams, Discord or Google Chat, the method
    /// `sendMessage` of a Telegram bot, or a topic of ntfy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(format = "uri")]
    pub slack: Option<String>,
    /// The routing key (integration key) of a PagerDuty service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pagerduty: Option<String>,
    /// A URL that receives each alert as JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(format = "uri")]
    pub webhook: Option<String>,
    /// The name of a secret with which the requests to `webhook` are signed, as those of a job with `secret_ref` are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub webhook_secret_ref: Option<String>,
    /// Headers for the requests to `webhook`, at most 8, each with the name of the secret that contains its value.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub webhook_secret_headers: BTreeMap<String, String>,
    /// The names of the secrets that contain the value of `slack`, `pagerduty` or `webhook`. In a request, those fields can
    /// also be `{"secret": "NAME"}`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<String, String>,
    /// Sends an alert only after this number of consecutive failures, and reports a recovery only after such an alert.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 1000)]
    pub after_failures: Option<u32>,
    /// Adds the channels of a schedule to those of its namespace or the cluster, instead of replacing them. The inherited
    /// channels keep their own events, and `after_failures` applies to all. Only a schedule can set it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub inherit: bool,
    /// Sends the report of the last week to the channels, apart from PagerDuty, each Monday at 00:00 UTC. Only a namespace
    /// or the cluster can set it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub weekly_report: bool,
}

/// The notification channels of a namespace or the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Recipients {
    /// The namespace. `null` is the cluster.
    pub namespace: Option<String>,
    /// `api`, or `configuration` for a `[[notify]]` table of this node. The URLs and keys of that are shortened.
    pub source: String,
    /// Who gets which alerts.
    #[serde(flatten)]
    pub notify: Notify,
    /// The user who made the last change.
    pub updated_by: Option<String>,
    /// The value for `If-Match`. Left out for the configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etag: Option<String>,
}

/// An alert about one or more schedules, as a webhook receives it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotifyMessage {
    /// The same alert has the same id, also if it is sent again.
    pub id: String,
    /// The name of the cluster.
    pub cluster: String,
    /// The address of the dashboard. `null` if only the machine of the node can open it.
    pub url: Option<String>,
    /// A summary in one line.
    pub subject: String,
    /// The alert as plain text.
    pub text: String,
    /// The events, the most important ones first. At most 100.
    pub events: Vec<NotifyEvent>,
    /// The number of further events that are left out.
    pub more: u64,
    /// Lines of text that follow the events, such as those of a weekly report.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// Events of one kind for one schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotifyEvent {
    /// The schedule, `namespace/name`. Events of the cluster have `campanile/cluster`.
    pub schedule: String,
    /// The name that earlier events have had, if the schedule was renamed while they were open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reported_as: Option<String>,
    /// `failed`, `recovered`, `late`, `skipped`, `missing`, `slow`, `waiting`, `worker_away`, or `served` at the end of the last two.
    /// `cluster_problem` and `cluster_recovered` are about the cluster. `output` is one run that has printed something.
    pub kind: String,
    /// The `reason` of the schedule's health, if the event begins a problem.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<String>,
    /// The kinds of the earlier events whose cause is gone.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ends: Vec<String>,
    /// The workers that the event is about, at most 10.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub workers: Vec<String>,
    /// The number of runs, or of skipped times.
    pub count: u64,
    /// The number of failures in a row, if it is higher than `count`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_a_row: Option<u32>,
    /// The error of the last run, or why the times were skipped. Only for the first 10 events, like `firing`.
    pub reason: Option<String>,
    /// The `error` of the last run, if it has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The command line of the run, or else of the schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// The URL of its webhook, without credentials and query.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The revision to which `command` and `url` belong, if the run had another target than the schedule has now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earlier_revision: Option<u32>,
    /// The worker of the last attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<String>,
    /// The command lines that help with it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub next: Vec<String>,
    /// Whether the problem has come back soon after its end. It then stays open until it has been gone for a while.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub flapping: bool,
    /// The id of the incident. Events with the same cause have the same one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incident: Option<String>,
    /// The description of the schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// Identifies a problem of the cluster. The event of its end has the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// The `kind` of that problem, or `outage` for a time without a leader that has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem_kind: Option<String>,
    /// The `reason` of a problem of the cluster, without its remedy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<String>,
    /// The id of the firing that `next` advises to run again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rerun: Option<String>,
    /// The worker that `next` advises to pause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failing_worker: Option<String>,
    /// The queue of that worker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worker_queue: Option<String>,
    /// What the run has printed, for the kind `output`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output: Option<String>,
    /// When the first one was recorded.
    pub first_at: Rfc3339,
    /// When the last one was recorded.
    pub last_at: Rfc3339,
    /// The time zone of the schedule.
    pub time_zone: String,
    /// The last run with its attempts.
    pub firing: Option<Firing>,
}

/// Sends a test alert. Without a schedule and a namespace, it goes to the notification channels of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, ToSchema)]
pub struct NotifyTestRequest {
    /// Tests the notification channels of this schedule, `namespace/name`.
    #[schema(value_type = Option<String>)]
    pub schedule: Option<ScheduleName>,
    /// Tests the notification channels of this namespace.
    pub namespace: Option<String>,
    /// Tests these notification channels, as a schedule in `namespace` would have them. Needs the scope `write`.
    #[schema(value_type = Option<Notify>)]
    pub notify: Option<NotifySettings>,
}

from_json!(NotifyTestRequest { schedule, namespace, notify } => |request, fields| {
    if let Some(notify) = &request.notify {
        if request.namespace.is_none() {
            fields.add_error("namespace", "is missing", "the namespace of the schedule that these recipients are for");
        } else if notify.email.len() > MAX_ADDRESSES {
            fields.add_error("notify", format!("more than {MAX_ADDRESSES} addresses"), "use a mailing list");
        }
    }
    if request.schedule.is_some() && request.namespace.is_some() {
        fields.add_error("namespace", "a schedule is given too", "keep one of them");
    }
});

/// The results of a test alert.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NotifyTestResponse {
    /// Where the notification channels are set: `schedule`, `namespace` or `cluster`. `null` if there are none.
    pub source: Option<String>,
    /// One result for each notification channel.
    pub items: Vec<NotifyTestResult>,
}

/// The result of a test alert to one notification channel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NotifyTestResult {
    /// `email`, `slack`, `pagerduty` or `webhook`.
    pub channel: String,
    /// The notification channel, without secrets.
    pub recipient: String,
    /// Why it did not accept the message. `null` if it did.
    pub error: Option<String>,
}

impl From<&NotifySettings> for Notify {
    fn from(settings: &NotifySettings) -> Self {
        let text = |text: &Option<Box<str>>| text.as_deref().map(str::to_owned);
        let secrets = settings.secrets.0.iter();
        Self {
            on: Some(settings.on.iter().map(|kind| kind.as_str().to_owned()).collect()),
            email: settings.email.iter().map(|address| address.to_string()).collect(),
            slack: text(&settings.slack),
            pagerduty: text(&settings.pagerduty),
            webhook: text(&settings.webhook),
            webhook_secret_ref: settings.webhook_secret.0.as_deref().map(str::to_owned),
            webhook_secret_headers: settings
                .webhook_headers
                .0
                .iter()
                .map(|(name, secret)| (name.to_string(), secret.to_string()))
                .collect(),
            secrets: secrets.map(|(channel, name)| (channel.as_str().to_owned(), name.to_string())).collect(),
            after_failures: settings.after_failures.0,
            inherit: settings.inherit.0,
            weekly_report: settings.weekly_report.0,
        }
    }
}

impl FromJson for NoticeKind {
    fn from_json(json: Json<'_>) -> Option<Self> {
        let kinds = Self::ALL.into_iter().chain([Self::Output(Needs)]);
        json.enum_value(&kinds.map(|kind| (kind.as_str(), kind)).collect::<Vec<_>>())
    }
}

impl FromJson for NotifySettings {
    fn from_json(json: Json<'_>) -> Option<Self> {
        let settings = json.object(|fields| Some(read_settings(fields)))?;
        if settings.weekly_report.0 {
            json.add_error_inside(
                "/weekly_report",
                "cannot be set here",
                "use `campanile notify put --weekly-report`",
            );
        }
        Some(settings)
    }
}

fn read_settings(fields: &mut ObjectReader<'_>) -> NotifySettings {
    let on: Option<Vec<NoticeKind>> = fields.read("on");
    let email: Option<Vec<Box<str>>> = fields.read("email");
    let mut secrets = BTreeMap::new();
    fields.read_with("secrets", |json| {
        json.object(|inner| {
            let name =
                |channel: Channel| Some((channel, inner.read_with(channel.as_str(), read_secret_name)?));
            secrets.extend(Channel::ALL.into_iter().filter_map(name));
            Some(())
        })
    });
    let [slack, pagerduty, webhook] = Channel::ALL.map(|channel| match fields.read(channel.as_str())? {
        TextOrSecret::Text(_) if secrets.contains_key(&channel) => {
            fields.add_error(
                channel.as_str(),
                "is also a secret",
                "keep one; in a patch, set it to null in secrets",
            );
            None
        }
        TextOrSecret::Text(text) => Some(text),
        TextOrSecret::Secret(name) => secrets.insert(channel, name).and(None),
    });
    let mut headers = BTreeMap::new();
    fields.for_each_in("webhook_secret_headers", |name, json| {
        match check_header(&name.to_ascii_lowercase(), "") {
            Ok(()) if headers.len() == MAX_HEADERS => {
                json.add_error(format!("more than {MAX_HEADERS} headers"), "remove some")
            }
            Ok(()) => headers
                .extend(read_secret_name(json).map(|secret| (name.to_ascii_lowercase().into(), secret))),
            Err((why, hint)) => json.add_error(why, hint),
        }
    });
    let settings = NotifySettings {
        webhook_secret: Since(fields.read_with("webhook_secret_ref", read_secret_name)),
        webhook_headers: Since(headers),
        on: on.unwrap_or_else(|| NoticeKind::DEFAULT.to_vec()).into(),
        email: email.unwrap_or_default().into(),
        slack,
        pagerduty,
        webhook,
        secrets: Since(secrets),
        after_failures: Since(fields.read_in_range("after_failures", 1..=1000)),
        inherit: Since(fields.read("inherit").unwrap_or(false)),
        weekly_report: Since(fields.read("weekly_report").unwrap_or(false)),
    };
    let has_webhook = settings.webhook.is_some() || settings.secrets.0.contains_key(&Channel::Webhook);
    if !has_webhook && settings.webhook_secrets().next().is_some() {
        fields.add_error("webhook", "is missing", "the URL for which the signature and the headers are");
    }
    for (field, detail, hint) in check_recipients(&settings) {
        fields.add_error(field, detail, hint);
    }
    settings
}

/// The body that sets the notification channels of a namespace or the cluster. It can be a response.
#[derive(Debug)]
pub struct RecipientsRequest(pub NotifySettings);

impl FromJson for RecipientsRequest {
    fn from_json(json: Json<'_>) -> Option<Self> {
        let settings = json.object(|fields| {
            fields.ignore(&["namespace", "source", "updated_by", "etag"]);
            Some(read_settings(fields))
        })?;
        if settings.email.len() > MAX_ADDRESSES {
            json.add_error_inside(
                "/email",
                format!("more than {MAX_ADDRESSES} addresses"),
                "use a mailing list",
            );
        }
        if settings.selects(NoticeKind::Output(Needs)) {
            json.add_error_inside("/on", "cannot have \"output\" here", "name it in `notify` of a schedule");
        }
        if settings.inherit.0 {
            json.add_error_inside("/inherit", "cannot be set here", "set it in `notify` of a schedule");
        }
        Some(Self(settings))
    }
}

/// Checks the syntax of all notification channels. Returns the field, the detail and the hint of each error.
#[must_use]
pub fn check_recipients(settings: &NotifySettings) -> Vec<(&'static str, String, &'static str)> {
    let mut errors = Vec::new();
    for address in settings.email.iter().filter(|address| !is_address(address)) {
        let detail = format!("{address:?} is not an e-mail address");
        errors.push(("email", detail, "such as \"ops@example.com\""));
    }
    for (field, url, hint) in [
        ("slack", &settings.slack, "the URL of an incoming webhook: https://hooks.slack.com/services/…"),
        ("webhook", &settings.webhook, "such as \"https://alerts.example.com/campanile\""),
    ] {
        if let Some(Err(why)) = url.as_deref().map(check_url) {
            errors.push((field, why, hint));
        }
    }
    let is_key =
        |key: &str| (1..=100).contains(&key.len()) && key.bytes().all(|byte| byte.is_ascii_graphic());
    if !settings.pagerduty.as_deref().is_none_or(is_key) {
        errors.push((
            "pagerduty",
            "is not a routing key".into(),
            "the integration key of an Events API v2 integration",
        ));
    }
    errors
}

/// Returns true for `user@domain`. The mail server decides whether the address exists.
#[must_use]
pub fn is_address(text: &str) -> bool {
    let is_plain = |part: &str| {
        !part.is_empty()
            && !part.contains(|letter: char| {
                letter.is_whitespace() || letter.is_control() || "<>(),;:@\"\\[]".contains(letter)
            })
    };
    let parts = text.split_once('@');
    text.len() <= MAX_ADDRESS && parts.is_some_and(|(user, domain)| is_plain(user) && is_plain(domain))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::wire::object_reader::read;
    use crate::wire::payload::JsonBody;

    fn settings(text: &str) -> Result<NotifySettings, Vec<String>> {
        read(&JsonBody::parse(text.as_bytes()).unwrap())
            .map_err(|problem| problem.errors.into_iter().map(|error| error.pointer).collect())
    }

    #[test]
    fn an_empty_object_has_the_default_events_and_no_recipient() {
        let silent = settings("{}").unwrap();
        assert!(silent.is_silent() && !silent.includes(NoticeKind::Failed));
        let one = settings(r#"{"email": ["ops@example.com"]}"#).unwrap();
        assert!(one.includes(NoticeKind::Missing) && !one.includes(NoticeKind::Late));
        let written = serde_json::to_string(&Notify::from(&one)).unwrap();
        assert_eq!(written, r#"{"on":["failed","recovered","missing"],"email":["ops@example.com"]}"#);
        assert_eq!(settings(&written), Ok(one));
    }

    #[test]
    fn inherit_is_written_back_and_does_not_turn_alerts_off() {
        let added = settings(r#"{"inherit": true}"#).unwrap();
        assert!(added.inherit.0 && !added.is_off());
        assert_eq!(settings(&serde_json::to_string(&Notify::from(&added)).unwrap()), Ok(added));
    }

    #[test]
    fn invalid_recipients_are_rejected_with_their_field() {
        let text =
            r#"{"on": ["faild"], "email": ["root", "a@b", "a b@c"], "slack": "a.com", "pagerduty": ""}"#;
        assert_eq!(settings(text).unwrap_err(), ["/on/0", "/email", "/email", "/slack", "/pagerduty"]);
    }
}
