//! Groups what is wrong into incidents, and sends alerts about them.
//!
//! ```text
//!                                                   ┌─> view ─> `status` and the dashboard
//!   health ─> problems ─> observation ─> incidents ─┴─> paging ─> pages ─┬─> outbox ─> a channel
//!                │                            └─────────────> digests ───┤
//!                └────────────────────────────────────────────> notices ─┘
//! ```
//! A notice is an unsent event of one schedule, for mail, chat and webhooks. A page is an incident at PagerDuty. Both
//! are in the replicated state, as are the incidents, so a new leader continues where the last one stopped.
//!
//! A recipient is a notification channel. The most specific settings apply, separately for recipients and for events:
//! those of the schedule, else of its namespace, else of the cluster. HTTP requests pass the egress policy, because users
//! choose the URLs. The mail server comes from the configuration.

mod advice;
mod audience;
mod cause;
mod chat;
mod cluster_problems;
mod digest;
mod email;
mod faulty_worker;
mod fingerprint;
mod flapping;
mod impact;
mod incidents;
mod layout;
mod message;
mod no_leader;
mod observation;
mod outbox;
mod pace;
mod pagerduty;
mod paging;
mod problems;
mod refusals;
mod sender;
mod stalls;
#[cfg(test)]
mod tests;
pub(crate) mod view;
mod weekly_report;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use campanile_api::mask::Mask;
use campanile_api::notify::{Notify, NotifyMessage, NotifyTestResponse, NotifyTestResult, Recipients};
use campanile_core::machine::Machine;
use campanile_core::machine::command::{IncidentChange, Operation, UpdateIncidents};
use campanile_core::model::definition::{Channel, NotifySettings};
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::format::Needs;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::Timestamp;
use campanile_core::state::incident::{ChannelId, IncidentId};
use campanile_core::state::notice::Notice;
use futures_util::future::{BoxFuture, join_all};
use rustls::pki_types::CertificateDer;
use serde::Serialize;
use serde_json::Value;
use sha2::{Digest, Sha256};
use tokio::time::timeout;
use url::{Host, Position, Url};

use crate::auth::secret_cipher::SecretCipher;
use crate::config::Config;
pub use crate::dispatch::webhook_auth::WebhookAuth;
use email::Mailer;

pub(crate) use chat::check as check_chat_url;
pub(crate) use cluster_problems::ClusterProblemTask;
pub use cluster_problems::ProblemFinder;
pub(crate) use no_leader::watch_leader;
pub(crate) use observation::{ImpactCache, Observer};
pub(crate) use outbox::NotificationTask;
pub use pace::Pace;
pub(crate) use problems::ProblemTask;
pub(crate) use refusals::cluster_refusals;
pub use sender::OutputReader;
pub(crate) use sender::Sender;

/// The `problem` of the events about the loss of the quorum.
const NO_LEADER: &str = "no_leader";
/// Maximum time for a test message. A write of the API takes at most 10 seconds.
const TEST_TIMEOUT: Duration = Duration::from_secs(7);
/// A URL path of at least this length may contain a key, and is masked in errors.
const SECRET_PATH: usize = 12;
/// Maximum number of changes of incidents in one log entry. A page with its payload has an entry of its own.
const MAX_CHANGES_PER_ENTRY: usize = 200;

/// Sends a POST request with a JSON body. Returns the status, `Retry-After` and the start of the response.
pub type PostJson = Arc<
    dyn Fn(Url, Vec<u8>, WebhookAuth) -> BoxFuture<'static, Result<(u16, Option<String>, String), String>>
        + Send
        + Sync,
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
    /// The recipients of the configuration, by namespace. `None` is the cluster.
    configured: BTreeMap<Option<Arc<str>>, NotifySettings>,
    secrets: SecretCipher,
    mailer: Option<Mailer>,
    pagerduty_url: String,
    post_json: PostJson,
}

/// A notification channel with its address.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Recipient {
    Email(Box<str>),
    Slack(Box<str>),
    PagerDuty(Box<str>),
    Webhook(Box<str>, WebhookAuth),
    /// The address is in a secret that this node cannot read. The text says why.
    Unreadable(Channel, Box<str>),
}

/// Why a recipient has not accepted a message, and whether to send it again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SendError {
    pub(crate) why: String,
    /// True if the recipient will never accept this message.
    pub(crate) is_permanent: bool,
    /// The header `Retry-After` of the response.
    pub(crate) retry_after: Option<String>,
}

impl Notifier {
    /// Creates the channels of the configuration. `post_json` must check the targets. The mail server can have a
    /// certificate of one of the `authorities`.
    ///
    /// Fails if the mail server cannot be used. The error says what to change.
    pub fn new(
        config: &Config,
        authorities: &[CertificateDer<'_>],
        post_json: PostJson,
    ) -> Result<Self, String> {
        let mut configured = BTreeMap::new();
        for rule in &config.notify {
            let settings = rule.settings().map_err(|errors| errors.join("; "))?;
            configured.insert(rule.namespace.as_deref().map(Arc::from), settings);
        }
        let advertised = Some(config.api.advertise.clone()).filter(|url| is_reachable(url));
        let url = config.api.public_url.clone().or(advertised);
        Ok(Self {
            cluster: ClusterInfo { name: config.cluster.name.clone(), url },
            pace: Pace::from_environment(),
            configured,
            secrets: SecretCipher::new(&config.secrets.keys),
            mailer: Mailer::new(&config.smtp, authorities)?,
            pagerduty_url: config.pagerduty.url.clone(),
            post_json,
        })
    }

    /// Replaces the intervals between events and their messages.
    #[must_use]
    pub fn with_pace(self, pace: Pace) -> Self {
        Self { pace, ..self }
    }

    /// Returns true if e-mail can be sent.
    pub fn has_mail_server(&self) -> bool {
        self.mailer.is_some()
    }

    /// Returns the settings that apply, and the level at which their recipients are set. `own` are those of the
    /// schedule. A namespace or the cluster can have two sets: one from the API, and one from the configuration.
    pub(crate) fn settings(
        &self,
        machine: &Machine,
        namespace: Option<&str>,
        own: Option<&NotifySettings>,
    ) -> Option<(&'static str, Vec<NotifySettings>)> {
        let level = |namespace: Option<&str>| -> Vec<&NotifySettings> {
            let key = namespace.map(Arc::from);
            let stored = machine.recipients().get(&key).map(|stored| &*stored.settings);
            stored.into_iter().chain(self.configured.get(&key)).collect()
        };
        let of_namespace = namespace.map(|namespace| level(Some(namespace))).unwrap_or_default();
        let levels =
            [("cluster", level(None)), ("namespace", of_namespace), ("schedule", own.into_iter().collect())];
        let names_recipients = |all: &[&NotifySettings]| all.iter().any(|it| !it.is_silent() || it.is_off());
        let (source, _) = levels.iter().rfind(|(_, all)| names_recipients(all))?;
        Some((source, levels.iter().fold(Vec::new(), |outer, (_, own)| audience::inherit(own, outer))))
    }

    /// Returns the settings that apply to a schedule.
    fn settings_of(&self, machine: &Machine, schedule: &Schedule) -> Vec<NotifySettings> {
        let own = schedule.definition.policy.notify.as_deref();
        self.settings(machine, Some(schedule.name.namespace()), own).map(|(_, all)| all).unwrap_or_default()
    }

    /// Returns the recipients of the configuration, without their secret parts.
    pub(crate) fn configured(&self) -> impl Iterator<Item = Recipients> {
        self.configured.iter().map(|(namespace, settings)| {
            let [slack, pagerduty, webhook] = Channel::ALL
                .map(|channel| Some(Recipient::new(channel, settings.address(channel)?).to_string()));
            let notify = Notify { slack, pagerduty, webhook, ..settings.into() };
            let namespace = namespace.as_deref().map(str::to_owned);
            Recipients { namespace, source: "configuration".into(), notify, updated_by: None, etag: None }
        })
    }

    /// Returns the recipients of all these settings, each once.
    pub(crate) fn recipients<'a>(
        &self,
        machine: &Machine,
        all: impl IntoIterator<Item = &'a NotifySettings>,
    ) -> BTreeSet<Recipient> {
        let mut recipients = BTreeSet::new();
        for settings in all {
            recipients.extend(settings.email.iter().cloned().map(Recipient::Email));
            let of_channel = |channel| {
                let address = match settings.secrets.0.get(&channel) {
                    Some(name) => self.secrets.value(machine, name).map(|text| text.expose().trim().into()),
                    None => Ok(Box::<str>::from(settings.address(channel)?)),
                };
                let recipient = address.and_then(|address| match channel {
                    Channel::Webhook => {
                        Ok(Recipient::Webhook(address, WebhookAuth::read(&self.secrets, machine, settings)?))
                    }
                    Channel::Slack | Channel::PagerDuty => Ok(Recipient::new(channel, &address)),
                });
                Some(recipient.unwrap_or_else(|why| Recipient::Unreadable(channel, why.into())))
            };
            recipients.extend(Channel::ALL.into_iter().filter_map(of_channel));
        }
        recipients
    }

    /// Returns true if a recipient is not among those of the cluster, whose readers are its operators.
    fn is_of_team(&self, machine: &Machine, recipient: &Recipient) -> bool {
        let of_cluster = self.settings(machine, None, None);
        !self.recipients(machine, of_cluster.iter().flat_map(|(_, all)| all)).contains(recipient)
    }

    /// Returns true if a channel of a namespace or a schedule can be sent to, and has not refused its last alert.
    pub(crate) fn has_working_channel(
        &self,
        machine: &Machine,
        namespace: Option<&str>,
        own: Option<&NotifySettings>,
    ) -> bool {
        let settings = self.settings(machine, namespace, own);
        self.recipients(machine, settings.iter().flat_map(|(_, all)| all)).iter().any(|recipient| {
            match recipient {
                Recipient::Unreadable(..) => false,
                Recipient::Email(_) if self.mailer.is_none() => false,
                _ => refusals::ended(machine, recipient).next().is_none(),
            }
        })
    }

    /// Sends a message. The error says why the recipient has not accepted it, without its URL or key.
    async fn send(&self, recipient: &Recipient, message: &NotifyMessage) -> Result<(), SendError> {
        let sent = match recipient {
            Recipient::Email(address) => match &self.mailer {
                Some(mailer) => mailer.send(address, message).await,
                None => Err("no mail server is configured: set host and from in [smtp]".to_owned().into()),
            },
            Recipient::Slack(url) => {
                let chat::Request { url, body, permanent } = chat::request(url, message)?;
                self.post(&url, &body, WebhookAuth::default(), permanent).await
            }
            Recipient::Unreadable(_, why) => Err(why.to_string().into()),
            // 404 is not permanent, because a receiver can return it during a deployment.
            Recipient::Webhook(url, auth) => {
                let mut auth = auth.clone();
                auth.message.clone_from(&message.id);
                self.post(url, message, auth, &[410]).await
            }
            Recipient::PagerDuty(_) => {
                self.page(recipient, pagerduty::requests(&self.cluster, message)).await
            }
        };
        sent.map_err(|error| recipient.mask(error))
    }

    /// Sends requests to a PagerDuty service, in order.
    async fn page(&self, service: &Recipient, requests: Vec<Value>) -> Result<(), SendError> {
        let mut result = Ok(());
        for mut request in requests {
            request["routing_key"] = service.address().into();
            match self
                .post(&self.pagerduty_url, &request, WebhookAuth::default(), &[400])
                .await
                .map_err(|error| service.mask(error))
            {
                Err(error) if !error.is_permanent => return Err(error),
                // Continue after a permanent error, so that one rejected request does not block the others.
                sent => result = result.and(sent),
            }
        }
        result
    }

    /// Sends a test message to all recipients of these settings. `subject` says whose they are. Also returns
    /// the commands that end the refusals of those that have accepted it.
    pub(crate) async fn test(
        &self,
        machine: &Machine,
        settings: Option<(&'static str, Vec<NotifySettings>)>,
        subject: &str,
        now: Timestamp,
    ) -> (NotifyTestResponse, Vec<Operation>) {
        let message = &message::test_message(&self.cluster, subject, now);
        let (source, settings) = settings.unzip();
        let recipients = self.recipients(machine, settings.iter().flatten());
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
        let items = join_all(sends).await;
        let accepted = recipients.iter().zip(&items).filter(|(_, result)| result.error.is_none());
        let changes: Vec<_> =
            accepted.flat_map(|(recipient, _)| refusals::ended(machine, recipient)).collect();
        (NotifyTestResponse { source: source.map(str::to_owned), items }, commands(&changes))
    }

    /// Sends JSON. A response with one of the `permanent` statuses is not worth another try.
    async fn post(
        &self,
        url: &str,
        body: &impl Serialize,
        auth: WebhookAuth,
        permanent: &[u16],
    ) -> Result<(), SendError> {
        let url = Url::parse(url).map_err(|error| error.to_string())?;
        let body = serde_json::to_vec(body).map_err(|error| error.to_string())?;
        let mask = Mask::new(secret_path(&url).into_iter().chain(auth.secrets()));
        match (self.post_json)(url, body, auth).await? {
            (200..300, ..) => Ok(()),
            (status, retry_after, text) => Err(SendError {
                why: format!("HTTP status {status} {}", mask.text(text.trim())).trim_end().to_owned(),
                is_permanent: permanent.contains(&status),
                retry_after: retry_after.or_else(|| chat::retry_after(&text)),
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
    fn new(channel: Channel, address: &str) -> Self {
        match channel {
            Channel::Slack => Self::Slack(address.into()),
            Channel::PagerDuty => Self::PagerDuty(address.into()),
            Channel::Webhook => Self::Webhook(address.into(), WebhookAuth::default()),
        }
    }

    /// Returns the maximum number of events in a message. PagerDuty needs each recovery to end its incident.
    pub(crate) const fn max_events(&self) -> usize {
        match self {
            Self::PagerDuty(_) => usize::MAX,
            Self::Email(_) | Self::Slack(_) | Self::Webhook(..) | Self::Unreadable(..) => 100,
        }
    }

    fn address(&self) -> &str {
        let (Self::Email(address)
        | Self::Slack(address)
        | Self::PagerDuty(address)
        | Self::Webhook(address, _)
        | Self::Unreadable(_, address)) = self;
        address
    }

    /// Returns a hash that is too short to reveal a secret address.
    fn id(&self) -> ChannelId {
        ChannelId(short_hash(&format!("{} {}", self.channel(), self.address())))
    }

    /// Removes the URL or the key from an error.
    fn mask(&self, error: SendError) -> SendError {
        let (Self::Slack(address) | Self::PagerDuty(address) | Self::Webhook(address, _)) = self else {
            return error;
        };
        let url = Url::parse(address).ok();
        // Replace the texts directly, because a `Mask` would also hide the host in our own errors.
        let secrets = [&**address].into_iter().chain(url.as_ref().and_then(secret_path));
        let why = secrets.fold(error.why, |why, text| why.replace(text, &"*".repeat(text.len())));
        SendError { why, ..error }
    }

    const fn channel(&self) -> &'static str {
        match self {
            Self::Email(_) => "email",
            Self::Slack(_) => "slack",
            Self::PagerDuty(_) => "pagerduty",
            Self::Webhook(..) => "webhook",
            Self::Unreadable(channel, _) => channel.as_str(),
        }
    }
}

impl fmt::Display for Recipient {
    /// Writes the recipient without secrets. The path of a Slack URL is one.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Email(address) => out.write_str(address),
            Self::Unreadable(..) => out.write_str("a secret"),
            Self::Slack(url) | Self::Webhook(url, _) => {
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

impl From<String> for SendError {
    /// Returns a temporary error.
    fn from(why: String) -> Self {
        Self { why, is_permanent: false, retry_after: None }
    }
}

/// Returns true if PagerDuty hears of a schedule through pages, and not through its notices.
fn has_pages(view: &Machine, uid: ScheduleUid) -> bool {
    uid != Notice::CLUSTER && !view.problems().incidents().unrecorded.contains(&uid)
}

/// Splits changes into log entries.
fn commands(changes: &[IncidentChange]) -> Vec<Operation> {
    let is_small = |change: &IncidentChange| {
        !matches!(change, IncidentChange::Trigger(..) | IncidentChange::Repeat { .. })
    };
    let parts = changes
        .chunk_by(|one, next| is_small(one) && is_small(next))
        .flat_map(|it| it.chunks(MAX_CHANGES_PER_ENTRY));
    parts
        .map(|part| Operation::UpdateIncidents(UpdateIncidents { changes: part.to_vec(), needs: Needs }))
        .collect()
}

/// Returns an id as the API writes it.
fn id_text(id: IncidentId) -> String {
    format!("{:012x}", id.0)
}

/// Returns the id of the incident that a problem of the cluster is.
fn cluster_incident(key: &str) -> IncidentId {
    IncidentId(short_hash(key))
}

/// Returns the address of an incident in the dashboard at `url`.
fn incident_url(url: &str, id: &str) -> String {
    format!("{}/#/incidents/{id}", url.trim_end_matches('/'))
}

/// Returns the first 48 bits of the SHA-256 of a text.
fn short_hash(text: &str) -> u64 {
    Sha256::digest(text)[..6].iter().fold(0, |hash, byte| hash << 8 | u64::from(*byte))
}

/// Returns the path and the query of a URL, if they can be a key.
fn secret_path(url: &Url) -> Option<&str> {
    Some(&url[Position::BeforePath..]).filter(|path| path.len() >= SECRET_PATH)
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
