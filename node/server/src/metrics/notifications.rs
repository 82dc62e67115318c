//! Counts the messages to people.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

use super::{ByOutcome, Metrics};

/// The result of sending an alert to one recipient.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NotificationResult {
    /// The recipient accepted it.
    Sent,
    /// It is sent again later.
    Failed,
    /// It is not sent again.
    GivenUp,
}

impl NotificationResult {
    const ALL: [Self; 3] = [Self::Sent, Self::Failed, Self::GivenUp];

    const fn label(self) -> ByOutcome {
        let outcome = match self {
            Self::Sent => "sent",
            Self::Failed => "failed",
            Self::GivenUp => "given_up",
        };
        ByOutcome { outcome }
    }
}

impl Metrics {
    /// Counts a message to one recipient.
    pub fn record_notification(&self, result: NotificationResult) {
        self.notifications.get_or_create(&result.label()).inc();
    }
}

/// Creates and registers the counters.
pub(super) fn register_notifications(to: &mut Registry) -> Family<ByOutcome, Counter> {
    let counters: Family<ByOutcome, Counter> = Family::default();
    for result in NotificationResult::ALL {
        drop(counters.get_or_create(&result.label()));
    }
    to.register(
        "notifications",
        "Messages to people that this node sent as leader, by outcome",
        counters.clone(),
    );
    counters
}
