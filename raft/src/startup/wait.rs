//! Says why the start of a node waits: in its log, and to the callers of its API.

use std::time::Duration;

use tokio::time::Instant;

use crate::settings::Options;

pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// A wait is reported after this time, and then again at this interval. A join usually takes less.
const REPORT_INTERVAL: Duration = Duration::from_secs(3);
/// The interval between two log lines with the same reason.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// A retry loop during the start, which reports why it waits: in the log, and to the callers of the API.
pub(super) struct Wait<'a> {
    options: &'a Options,
    reported_at: Instant,
    logged: Option<(String, Instant)>,
}

impl<'a> Wait<'a> {
    pub(super) fn begin(options: &'a Options) -> Self {
        Self { options, reported_at: Instant::now(), logged: None }
    }

    /// Pauses until the next attempt, after one has failed for this reason.
    pub(super) async fn pause(&mut self, reason: String) {
        if self.reported_at.elapsed() >= REPORT_INTERVAL {
            self.reported_at = Instant::now();
            (self.options.on_wait)(&reason);
            if self
                .logged
                .as_ref()
                .is_none_or(|(logged, at)| *logged != reason || at.elapsed() >= LOG_INTERVAL)
            {
                tracing::warn!(reason, "this node cannot start yet");
                self.logged = Some((reason, Instant::now()));
            }
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
