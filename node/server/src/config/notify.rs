//! The sections `[smtp]`, `[pagerduty]` and `[[notify]]`: the services, and the recipients of notifications.

use std::path::PathBuf;

use campanile_api::notify::{Notify, RecipientsRequest, is_address};
use campanile_api::object_reader::read;
use campanile_api::payload::JsonBody;
use campanile_core::model::definition::{NotifySettings, check_segment};
use serde::{Deserialize, Serialize};

use super::source::Settings;
use super::value::optional;
use super::{Config, Secret, secret};

/// The mail server for notifications.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Smtp {
    /// The host name. Without it, no e-mail is sent.
    #[serde(deserialize_with = "optional")]
    pub host: Option<String>,
    /// The port. 0 uses that of `tls`: 587, 465 or 25.
    pub port: u16,
    /// How the connection is encrypted.
    pub tls: SmtpTls,
    /// The user name, if the server needs one.
    #[serde(deserialize_with = "optional")]
    pub user: Option<String>,
    /// File with the password of the user, as configured.
    #[serde(deserialize_with = "optional")]
    pub password_file: Option<PathBuf>,
    /// The password.
    #[serde(skip)]
    pub password: Option<Secret>,
    /// The sender of all messages.
    #[serde(deserialize_with = "optional")]
    pub from: Option<String>,
}

/// The service of PagerDuty.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PagerDuty {
    /// The URL of the Events API.
    pub url: String,
}

/// The encryption of the connection to the mail server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SmtpTls {
    /// TLS after the command `STARTTLS`, which the server must support.
    Starttls,
    /// TLS from the start.
    Tls,
    /// No encryption.
    None,
}

/// The recipients of notifications for one namespace, or for the cluster.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct NotifyRule {
    /// The namespace. `None` is the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The events that are reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on: Option<Vec<String>>,
    /// Failures are reported from this number in a row on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after_failures: Option<u32>,
    /// Whether the channels get a report each Monday.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub weekly_report: bool,
    /// E-mail addresses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub email: Vec<String>,
    /// The URL of a chat, such as an incoming webhook of Slack.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slack: Option<String>,
    /// File with the Slack URL. It overrides `slack`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slack_url_file: Option<PathBuf>,
    /// The routing key of a PagerDuty service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pagerduty: Option<String>,
    /// File with the PagerDuty key. It overrides `pagerduty`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pagerduty_key_file: Option<PathBuf>,
    /// A URL that receives each message as JSON.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub webhook: Option<String>,
    /// The content of the file with the Slack URL.
    #[serde(skip)]
    pub slack_secret: Option<Secret>,
    /// The content of the file with the PagerDuty key.
    #[serde(skip)]
    pub pagerduty_secret: Option<Secret>,
}

impl NotifyRule {
    /// Returns the notification channels of this rule. Secrets from files take precedence over inline values.
    ///
    /// The error has a line for each invalid key.
    pub fn settings(&self) -> Result<NotifySettings, Vec<String>> {
        let text = |secret: &Option<Secret>, text: &Option<String>| {
            secret.as_ref().map(|secret| secret.expose().to_owned()).or_else(|| text.clone())
        };
        let notify = Notify {
            on: self.on.clone(),
            email: self.email.clone(),
            slack: text(&self.slack_secret, &self.slack),
            pagerduty: text(&self.pagerduty_secret, &self.pagerduty),
            webhook: self.webhook.clone(),
            after_failures: self.after_failures,
            weekly_report: self.weekly_report,
            ..Notify::default()
        };
        // A struct of strings and lists always serializes.
        let body = JsonBody::from_value(serde_json::to_value(&notify).unwrap_or_default());
        read(&body).map(|RecipientsRequest(settings)| settings).map_err(|problem| {
            let line = |error: campanile_api::problem::FieldError| {
                format!("{} {}; {}", error.pointer.trim_start_matches('/'), error.detail, error.hint)
            };
            problem.errors.into_iter().map(line).collect()
        })
    }
}

/// Reads the password, URLs and keys from their files.
pub(super) fn read_secrets(config: &mut Config, settings: &mut Settings) {
    if let Some(file) = &config.smtp.password_file {
        let password = secret::password_from_file(file);
        config.smtp.password = password.map_err(|why| settings.error("smtp.password_file", &why)).ok();
    }
    for rule in &mut config.notify {
        for (file, secret) in [
            (&rule.slack_url_file, &mut rule.slack_secret),
            (&rule.pagerduty_key_file, &mut rule.pagerduty_secret),
        ] {
            *secret = settings.secret("notify", file.as_deref());
        }
    }
}

/// Adds an error for each invalid value of these sections.
pub(super) fn validate(config: &Config, settings: &mut Settings) {
    let smtp = &config.smtp;
    if smtp.host.is_some() && !smtp.from.as_deref().is_some_and(is_address) {
        settings.error("smtp.from", "must be the address of the sender, such as \"campanile@example.com\"");
    }
    if smtp.user.is_some() != smtp.password_file.is_some() {
        settings.error("smtp.user", "and smtp.password_file belong together; set both, or none");
    }
    let is_local = smtp.host.as_deref().is_none_or(|host| matches!(host, "localhost" | "127.0.0.1" | "::1"));
    if smtp.user.is_some() && smtp.tls == SmtpTls::None && !is_local {
        settings.error("smtp.tls", "would send the password unencrypted; write \"starttls\" or \"tls\"");
    }
    for (index, rule) in config.notify.iter().enumerate() {
        let subject =
            rule.namespace.as_ref().map_or("the cluster".to_owned(), |name| format!("namespace {name}"));
        if config.notify[..index].iter().any(|other| other.namespace == rule.namespace) {
            settings.error("notify", &format!("has two tables for {subject}; keep one of them"));
        }
        if let Some(Err(why)) = rule.namespace.as_deref().map(check_segment) {
            settings.error("notify", &format!("namespace {why}"));
        }
        for why in rule.settings().err().into_iter().flatten() {
            settings.error("notify", &format!("for {subject}: {why}"));
        }
    }
}

/// Warns if there are e-mail addresses, but no mail server.
pub(super) fn warning(config: &Config) -> Option<String> {
    let has_addresses = config.notify.iter().any(|rule| !rule.email.is_empty());
    (has_addresses && config.smtp.host.is_none())
        .then(|| "[[notify]] has e-mail addresses, but no e-mail is sent: set host and from in [smtp]".into())
}
