//! Sends messages to people: about failed, missing, late and skipped runs, and about recovered schedules.
//!
//! ```text
//!   notices in the state ─> leader task: to whom and when ─> message: the text ─> one file for each channel
//! ```
//! The nearest settings apply: those of the schedule, of its namespace, or of the cluster. HTTP requests pass
//! the egress policy, because users choose the URLs. The mail server comes from the configuration.

mod email;
mod error;
pub(crate) mod message;
mod pace;
mod pagerduty;
mod slack;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use campanile_api::notify::{NotifyMessage, NotifyTestResponse, NotifyTestResult};
use campanile_core::definition::NotifySettings;
use campanile_core::time::Timestamp;
use futures_util::future::{BoxFuture, join_all};
use rustls::pki_types::CertificateDer;
use serde::Serialize;
use tokio::time::timeout;
use url::{Host, Url};

use crate::config::Config;
use email::Mailer;
pub(crate) use error::SendError;
pub use pace::Pace;
use pagerduty::PagerDuty;

/// Maximum time for a test message. A write of the API takes at most 10 seconds.
const TEST_TIMEOUT: Duration = Duration::from_secs(7);

/// Sends a POST request with a JSON body. Returns the status, `Retry-After` and the start of the response.
pub type PostJson = Arc<
    dyn Fn(Url, Vec<u8>) -> BoxFuture<'static, Result<(u16, Option<String>, String), String>> + Send + Sync,
>;

/// What messages say about the cluster.
#[derive(Debug, Clone)]
pub(crate) struct ClusterInfo {
    pub(crate) name: String,
    /// The address of the dashboard. `None` if only this machine can open it.
    pub(crate) url: Option<String>,
}

/// The recipients and channels of a node.
pub struct Notifier {
    pub(crate) cluster: ClusterInfo,
    pub(crate) pace: Pace,
    of_cluster: Option<NotifySettings>,
    of_namespaces: BTreeMap<String, NotifySettings>,
    mailer: Option<Mailer>,
    pagerduty: PagerDuty,
    pagerduty_url: String,
    post_json: PostJson,
}

/// One recipient of messages.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Recipient {
    Email(Box<str>),
    Slack(Box<str>),
    PagerDuty(Box<str>),
    Webhook(Box<str>),
}

impl Notifier {
    /// Creates the channels of the configuration. `post_json` must check the targets. The mail server can have a
    /// certificate of one of the `authorities`.
    ///
    /// # Errors
    /// Fails if the mail server cannot be used. The error says what to change.
    pub fn new(
        config: &Config,
        authorities: &[CertificateDer<'_>],
        post_json: PostJson,
    ) -> Result<Self, String> {
        let (mut of_cluster, mut of_namespaces) = (None, BTreeMap::new());
        for rule in &config.notify {
            let settings = rule.settings().map_err(|errors| errors.join("; "))?;
            match &rule.namespace {
                Some(namespace) => drop(of_namespaces.insert(namespace.clone(), settings)),
                None => of_cluster = Some(settings),
            }
        }
        let advertised = Some(config.api.advertise.clone()).filter(|url| is_reachable(url));
        let url = config.api.public_url.clone().or(advertised);
        Ok(Self {
            cluster: ClusterInfo { name: config.cluster.name.clone(), url },
            pace: Pace::from_environment(),
            of_cluster,
            of_namespaces,
            mailer: Mailer::new(&config.smtp, authorities)?,
            pagerduty: PagerDuty::default(),
            pagerduty_url: config.pagerduty.url.clone(),
            post_json,
        })
    }

    /// Returns true if e-mail can be sent.
    #[must_use]
    pub fn has_mail_server(&self) -> bool {
        self.mailer.is_some()
    }

    /// Returns the settings that apply, and where they are set. `own` are those of the schedule.
    #[must_use]
    pub fn settings<'a>(
        &'a self,
        namespace: Option<&str>,
        own: Option<&'a NotifySettings>,
    ) -> Option<(&'static str, &'a NotifySettings)> {
        let of_namespace = namespace.and_then(|namespace| self.of_namespaces.get(namespace));
        own.map(|own| ("schedule", own))
            .or_else(|| of_namespace.map(|settings| ("namespace", settings)))
            .or_else(|| self.of_cluster.as_ref().map(|settings| ("cluster", settings)))
    }

    /// Returns the recipients that this node can reach. E-mail needs a mail server.
    pub(crate) fn recipients(&self, settings: &NotifySettings) -> Vec<Recipient> {
        let mut recipients = recipients(settings);
        recipients.retain(|recipient| self.mailer.is_some() || !matches!(recipient, Recipient::Email(_)));
        recipients
    }

    /// Sends a message. The error says why the recipient has not accepted it.
    pub(crate) async fn send(&self, recipient: &Recipient, message: &NotifyMessage) -> Result<(), SendError> {
        match recipient {
            Recipient::Email(address) => match &self.mailer {
                Some(mailer) => mailer.send(address, message).await,
                None => Err("no mail server is configured: set host and from in [smtp]".to_owned().into()),
            },
            Recipient::Slack(url) => self.post(url, &slack::body(url, message), &[400, 403, 404, 410]).await,
            // A receiver can answer 404 while it is deployed.
            Recipient::Webhook(url) => self.post(url, message, &[410]).await,
            Recipient::PagerDuty(key) => {
                let post = |event| async move { self.post(&self.pagerduty_url, &event, &[400]).await };
                self.pagerduty.send(key, message, post).await
            }
        }
    }

    /// Sends a test message to all recipients of these settings. `subject` says whose they are.
    pub async fn test(
        &self,
        settings: Option<(&'static str, &NotifySettings)>,
        subject: &str,
        now: Timestamp,
    ) -> NotifyTestResponse {
        let message = &message::test_message(&self.cluster, subject, now);
        let recipients = settings.map(|(_, settings)| recipients(settings)).unwrap_or_default();
        let sends = recipients.iter().map(|recipient| async move {
            let sent = timeout(TEST_TIMEOUT, self.send(recipient, message)).await;
            let sent = sent
                .unwrap_or_else(|_| Err(format!("no response within {} s", TEST_TIMEOUT.as_secs()).into()));
            NotifyTestResult {
                channel: recipient.channel().into(),
                recipient: recipient.to_string(),
                error: sent.err().map(|error| error.why),
            }
        });
        let source = settings.map(|(source, _)| source.to_owned());
        NotifyTestResponse { source, items: join_all(sends).await }
    }

    /// Sends JSON. A response with one of the `permanent` statuses is not worth another try.
    async fn post(&self, url: &str, body: &impl Serialize, permanent: &[u16]) -> Result<(), SendError> {
        let url = Url::parse(url).map_err(|error| error.to_string())?;
        let body = serde_json::to_vec(body).map_err(|error| error.to_string())?;
        match (self.post_json)(url, body).await? {
            (200..300, ..) => Ok(()),
            (status, retry_after, text) => Err(SendError {
                why: format!("HTTP status {status} {}", text.trim()).trim_end().to_owned(),
                is_permanent: permanent.contains(&status),
                retry_after,
            }),
        }
    }
}

impl fmt::Debug for Notifier {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Notifier").field("pace", &self.pace).finish_non_exhaustive()
    }
}

impl Recipient {
    /// Returns the maximum number of events in a message. PagerDuty needs each recovery to end its incident.
    pub(crate) const fn max_events(&self) -> usize {
        match self {
            Self::PagerDuty(_) => usize::MAX,
            Self::Email(_) | Self::Slack(_) | Self::Webhook(_) => 100,
        }
    }

    const fn channel(&self) -> &'static str {
        match self {
            Self::Email(_) => "email",
            Self::Slack(_) => "slack",
            Self::PagerDuty(_) => "pagerduty",
            Self::Webhook(_) => "webhook",
        }
    }
}

impl fmt::Display for Recipient {
    /// Writes the recipient without secrets. The path of a Slack URL is one.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Email(address) => out.write_str(address),
            Self::Slack(url) | Self::Webhook(url) => {
                let url = Url::parse(url).ok();
                out.write_str(url.as_ref().and_then(Url::host_str).unwrap_or("an invalid URL"))
            }
            Self::PagerDuty(key) => {
                let hidden = key.len().saturating_sub(4);
                write!(out, "…{}", key.get(hidden..).unwrap_or_default())
            }
        }
    }
}

fn recipients(settings: &NotifySettings) -> Vec<Recipient> {
    let NotifySettings { on: _, email, slack, pagerduty, webhook } = settings;
    let mut recipients: Vec<Recipient> = email.iter().cloned().map(Recipient::Email).collect();
    recipients.extend(slack.clone().map(Recipient::Slack));
    recipients.extend(pagerduty.clone().map(Recipient::PagerDuty));
    recipients.extend(webhook.clone().map(Recipient::Webhook));
    recipients
}

/// Returns true if other machines can open the URL of this node.
fn is_reachable(url: &str) -> bool {
    match Url::parse(url).ok().as_ref().and_then(Url::host) {
        Some(Host::Domain(name)) => name != "localhost",
        Some(Host::Ipv4(ip)) => !ip.is_loopback(),
        Some(Host::Ipv6(ip)) => !ip.is_loopback(),
        None => false,
    }
}
