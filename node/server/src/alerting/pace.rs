//! How long events are collected, and how often a recipient gets a message.

use std::time::Duration;

use campanile_core::primitives::time::Span;
use campanile_core::query::health;

/// Divides all durations, so that tests of whole nodes take seconds. This is an environment variable and not
/// a configuration key, so that it cannot reach production in a copied file.
const VARIABLE: &str = "CAMPANILE_TEST_NOTIFY_SPEEDUP";
/// The number of checks for problems per grace period.
pub(super) const CHECKS: u64 = 12;

/// The durations between an event and its message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pace {
    /// A message collects events for this long after its first one.
    pub group_wait: Span,
    /// The repeat interval: the minimum time between two messages to the same recipient, unless the second begins
    /// or ends a problem.
    pub gap: Duration,
    /// An open page is triggered again after this time. It is less than an hour, so that a page that someone has resolved in
    /// PagerDuty is back within one.
    pub page_repeat: Span,
    /// Mail and chat channels are reminded of an open problem after this time.
    pub reminder: Span,
    /// The initial backoff after a failed message. It doubles with each failure in a row, up to `gap`.
    pub retry: Duration,
    /// The time between two checks.
    pub poll: Duration,
    /// Events are dropped if a recipient has not accepted them for this long.
    pub give_up: Span,
    /// The grace period before a schedule counts as unhealthy, and before a permanent worker without a request counts
    /// as away.
    pub grace_period: Span,
    /// A problem that returns within this time after its end is flapping, and then ends only when it has been gone for
    /// as long. Schedules with an interval of minutes or hours get up to twelve times as much.
    pub stable_after: Span,
}

impl Default for Pace {
    fn default() -> Self {
        Self {
            group_wait: Span::from_secs(15),
            gap: Duration::from_secs(300),
            page_repeat: Span::from_secs(59 * 60),
            reminder: Span::from_secs(24 * 60 * 60),
            retry: Duration::from_secs(10),
            poll: Duration::from_secs(1),
            give_up: Span::from_secs(24 * 60 * 60),
            grace_period: health::GRACE_PERIOD,
            stable_after: Span::from_secs(3_600),
        }
    }
}

impl Pace {
    /// Returns the time between two checks for problems.
    pub(super) const fn check_interval(self) -> Duration {
        Duration::from_millis(self.grace_period.as_millis() / CHECKS)
    }

    /// Returns the default, or shorter durations if the environment requests them for a test.
    pub(super) fn from_environment() -> Self {
        let factor = std::env::var(VARIABLE)
            .ok()
            .and_then(|text| text.parse::<u32>().ok())
            .filter(|factor| *factor > 0);
        let Some(factor) = factor else { return Self::default() };
        tracing::warn!(
            factor,
            "notifications are sent early because {VARIABLE} is set, which is for tests only"
        );
        Self::default().divided_by(factor)
    }

    fn divided_by(self, factor: u32) -> Self {
        let span = |span: Span| Span::from_millis(span.as_millis() / u64::from(factor));
        Self {
            group_wait: span(self.group_wait),
            gap: self.gap / factor,
            page_repeat: span(self.page_repeat),
            reminder: span(self.reminder),
            retry: self.retry / factor,
            poll: self.poll / factor,
            give_up: self.give_up,
            // Keep a minimum, because an idle worker asks at most once a second.
            grace_period: span(self.grace_period).max(Span::from_secs(6)),
            stable_after: span(self.stable_after),
        }
    }
}
