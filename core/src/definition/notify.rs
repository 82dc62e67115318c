//! The recipients of messages about a schedule, and the events that they are about.

use serde::{Deserialize, Serialize};

/// The most e-mail addresses in one setting.
pub const MAX_ADDRESSES: usize = 20;

/// An event of a schedule that people can be notified about.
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
}

impl NoticeKind {
    /// All kinds, in the order of the documentation.
    pub const ALL: [Self; 5] = [Self::Failed, Self::Recovered, Self::Late, Self::Skipped, Self::Missing];
    /// The kinds of a setting that names none.
    pub const DEFAULT: [Self; 3] = [Self::Failed, Self::Recovered, Self::Missing];

    /// Returns the name in the API, the configuration and the messages.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Recovered => "recovered",
            Self::Late => "late",
            Self::Skipped => "skipped",
            Self::Missing => "missing",
        }
    }
}

/// The recipients of messages about a schedule. Without any recipient, no messages are sent.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NotifySettings {
    /// The events that are reported.
    pub on: Box<[NoticeKind]>,
    /// E-mail addresses.
    pub email: Box<[Box<str>]>,
    /// The URL of a Slack incoming webhook.
    pub slack: Option<Box<str>>,
    /// The routing key of a PagerDuty service.
    pub pagerduty: Option<Box<str>>,
    /// A URL that receives the message as JSON.
    pub webhook: Option<Box<str>>,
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
        }
    }
}

impl NotifySettings {
    /// Returns true if there is no recipient.
    #[must_use]
    pub fn is_silent(&self) -> bool {
        self.email.is_empty() && self.texts().next().is_none()
    }

    /// Returns true if a recipient gets messages about this kind of event.
    #[must_use]
    pub fn includes(&self, kind: NoticeKind) -> bool {
        self.on.contains(&kind) && !self.is_silent()
    }

    /// Returns the approximate size in the log, in bytes.
    pub(super) fn encoded_size(&self) -> usize {
        let addresses = self.email.iter().map(|address| address.len() + 8).sum::<usize>();
        addresses + self.texts().map(|text| text.len() + 8).sum::<usize>() + 16
    }

    fn texts(&self) -> impl Iterator<Item = &str> {
        [&self.slack, &self.pagerduty, &self.webhook].into_iter().filter_map(|text| text.as_deref())
    }
}
