//! The notification channels of a schedule, and the events that they get alerts about.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::target::host_of;
use crate::primitives::format::{Needs, Since};

/// The maximum number of e-mail addresses in one setting.
pub const MAX_ADDRESSES: usize = 20;

/// An event of a schedule that can be sent as an alert.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum NoticeKind {
    /// A firing ended as `failed`, `timed_out` or `unknown`.
    Failed,
    /// A firing succeeded after a failed one, or after [`NoticeKind::Missing`].
    Recovered,
    /// A firing started more than a minute after its scheduled time.
    Late,
    /// Scheduled times were skipped, but not because of a pause or a newer firing.
    Skipped,
    /// No firing has succeeded within `expect_success_within`.
    Missing,
    /// Scheduled times were skipped as `too_late`.
    TooLate(Needs<5>),
    /// A firing has waited for a worker for more than a minute.
    Waiting(Needs<5>),
    /// A permanent worker that can run the schedule no longer asks for work.
    WorkerAway(Needs<5>),
    /// The cause of [`NoticeKind::Waiting`] or [`NoticeKind::WorkerAway`] has ended.
    Served(Needs<5>),
    /// An attempt has run for longer than `expect_duration`.
    Slow(Needs<5>),
    /// The cause of [`NoticeKind::Late`], [`NoticeKind::Skipped`] or [`NoticeKind::WorkerAway`] is gone, and no other
    /// notice says so, or a problem of the cluster was dismissed. It only resolves incidents, and is not sent to people.
    CaughtUp(Needs<6>),
    /// The cluster itself has a problem.
    ClusterProblem(Needs<6>),
    /// A problem of the cluster has ended.
    ClusterRecovered(Needs<6>),
    /// A firing has printed something, whatever its result. Only the settings of a schedule can ask for it.
    Output(Needs<7>),
}

impl NoticeKind {
    /// The kinds that any setting can name, in the order of the documentation. They include the others, except
    /// [`NoticeKind::Output`].
    pub const ALL: [Self; 6] =
        [Self::Failed, Self::Recovered, Self::Late, Self::Skipped, Self::Missing, Self::Slow(Needs)];
    /// The kinds of a setting that names none.
    pub const DEFAULT: [Self; 3] = [Self::Failed, Self::Recovered, Self::Missing];

    /// Returns the name in the API, the configuration and the messages.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Recovered => "recovered",
            Self::Late => "late",
            Self::Skipped | Self::TooLate(_) => "skipped",
            Self::Missing => "missing",
            Self::Waiting(_) => "waiting",
            Self::WorkerAway(_) => "worker_away",
            Self::Served(_) => "served",
            Self::Slow(_) => "slow",
            Self::CaughtUp(_) => "caught_up",
            Self::ClusterProblem(_) => "cluster_problem",
            Self::ClusterRecovered(_) => "cluster_recovered",
            Self::Output(_) => "output",
        }
    }
}

/// A notification channel whose address is a credential: anyone who knows it can send to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Channel {
    /// A chat, such as an incoming webhook of Slack.
    Slack,
    /// A PagerDuty service.
    PagerDuty,
    /// A URL that receives JSON.
    Webhook,
}

impl Channel {
    pub const ALL: [Self; 3] = [Self::Slack, Self::PagerDuty, Self::Webhook];

    /// Returns the name in the API and the configuration.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Slack => "slack",
            Self::PagerDuty => "pagerduty",
            Self::Webhook => "webhook",
        }
    }
}

/// The notification channels of a schedule. Without a channel, no alerts are sent.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NotifySettings {
    /// The events that are reported.
    pub on: Box<[NoticeKind]>,
    pub email: Box<[Box<str>]>,
    /// The URL of a chat.
    pub slack: Option<Box<str>>,
    /// The routing key of a PagerDuty service.
    pub pagerduty: Option<Box<str>>,
    /// A URL that receives the message as JSON.
    pub webhook: Option<Box<str>>,
    /// The names of the secrets that contain the URL or key of a channel.
    pub secrets: Since<5, BTreeMap<Channel, Arc<str>>>,
    /// Failures are reported from this number in a row on. `None` reports the first.
    pub after_failures: Since<5, Option<u32>>,
    /// Whether the channels of the namespace or the cluster get their alerts too, instead of being replaced.
    pub inherit: Since<8, bool>,
    /// The name of the secret that signs the requests to `webhook`.
    pub webhook_secret: Since<11, Option<Arc<str>>>,
    /// The headers of those requests, each with the name of the secret that has its value.
    pub webhook_headers: Since<11, BTreeMap<Box<str>, Arc<str>>>,
    /// Whether the channels of a namespace or the cluster get a report each week.
    pub weekly_report: Since<12, bool>,
}

impl Default for NotifySettings {
    /// Returns settings with the default events and without recipients.
    fn default() -> Self {
        Self {
            on: NoticeKind::DEFAULT.into(),
            email: Box::default(),
            slack: None,
            pagerduty: None,
            webhook: None,
            secrets: Since::default(),
            after_failures: Since(None),
            inherit: Since(false),
            webhook_secret: Since(None),
            webhook_headers: Since::default(),
            weekly_report: Since(false),
        }
    }
}

impl NotifySettings {
    /// Returns true if there is no recipient.
    pub fn is_silent(&self) -> bool {
        self.email.is_empty() && self.texts().next().is_none()
    }

    /// Names each recipient without a credential, as in `email ops@example.com`, `webhook hooks.example.com` or
    /// `slack secret shop.chat`. The ledger has these texts, so they never change.
    pub fn destinations(&self) -> Vec<Box<str>> {
        let addresses = self.email.iter().map(|address| format!("email {address}"));
        let channels = Channel::ALL.into_iter().filter_map(|channel| {
            let name = channel.as_str();
            match (self.secrets.0.get(&channel), self.address(channel)) {
                (Some(secret), _) => Some(format!("{name} secret {secret}")),
                (None, Some(_)) if channel == Channel::PagerDuty => Some(name.to_owned()),
                (None, url) => Some(format!("{name} {}", host_of(url?))),
            }
        });
        addresses.chain(channels).map(Into::into).collect()
    }

    /// Returns the URL or key of a channel, unless it is in a secret.
    pub fn address(&self, channel: Channel) -> Option<&str> {
        match channel {
            Channel::Slack => self.slack.as_deref(),
            Channel::PagerDuty => self.pagerduty.as_deref(),
            Channel::Webhook => self.webhook.as_deref(),
        }
    }

    /// Returns the names of all secrets that it uses.
    pub fn secret_names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.secrets.0.values().chain(self.webhook_secrets())
    }

    /// Returns the names of the secrets that authenticate its requests to `webhook`.
    pub fn webhook_secrets(&self) -> impl Iterator<Item = &Arc<str>> {
        self.webhook_secret.0.iter().chain(self.webhook_headers.0.values())
    }

    /// Returns true if it sets nothing, like `notify: {}`, which turns alerts off.
    pub fn is_off(&self) -> bool {
        self.is_silent() && !self.names_events() && self.after_failures.0.is_none() && !self.inherit.0
    }

    /// Returns true if it lists other events than the default ones. If not, it inherits the events.
    pub fn names_events(&self) -> bool {
        *self.on != NoticeKind::DEFAULT
    }

    /// Returns true if a recipient gets messages about this kind of event.
    pub fn includes(&self, kind: NoticeKind) -> bool {
        self.selects(kind) && !self.is_silent()
    }

    /// Returns true if its events include this kind, whoever gets them.
    pub fn selects(&self, kind: NoticeKind) -> bool {
        use NoticeKind::{Failed, Late, Missing, Recovered, Skipped};
        let has = |kind| self.on.contains(&kind);
        match kind {
            Failed | Recovered | Late | Skipped | Missing | NoticeKind::Output(_) => has(kind),
            NoticeKind::TooLate(_) => has(Missing) || has(Skipped),
            NoticeKind::Waiting(_) | NoticeKind::WorkerAway(_) => has(Missing) || has(Late),
            NoticeKind::Served(_) => has(Recovered) && (has(Missing) || has(Late)),
            NoticeKind::Slow(_) => has(kind) || has(Missing),
            NoticeKind::CaughtUp(_) => has(Late) || has(Skipped),
            NoticeKind::ClusterProblem(_) => has(Failed) || has(Missing),
            NoticeKind::ClusterRecovered(_) => has(Recovered) && (has(Failed) || has(Missing)),
        }
    }

    /// Returns the approximate size in the log, in bytes.
    pub(super) fn encoded_size(&self) -> usize {
        let addresses = self.email.iter().map(|address| address.len() + 8).sum::<usize>();
        let of_webhook =
            self.webhook_secrets().map(|name| &**name).chain(self.webhook_headers.0.keys().map(|it| &**it));
        addresses + self.texts().chain(of_webhook).map(|text| text.len() + 8).sum::<usize>() + 16
    }

    fn texts(&self) -> impl Iterator<Item = &str> {
        let addresses = Channel::ALL.into_iter().filter_map(|channel| self.address(channel));
        addresses.chain(self.secrets.0.values().map(|name| &**name))
    }
}
