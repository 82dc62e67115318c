//! Measures how long the writes to the log take, from when the disk could start with one until it is durable.

use std::sync::Arc;
use std::time::Duration;

use campanile_storage::log::OnDurable;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Clones share the measurements.
#[derive(Debug, Clone, Default)]
pub(crate) struct WriteTimer(Arc<Mutex<Writes>>);

#[derive(Debug, Default)]
struct Writes {
    pending: usize,
    /// The start of the oldest pending write, or the end of the write before it.
    since: Option<Instant>,
    longest: Duration,
}

impl WriteTimer {
    /// Starts to measure a write, which ends when the returned callback is called.
    pub(crate) fn measure(&self, done: OnDurable) -> OnDurable {
        let mut writes = self.0.lock();
        writes.pending += 1;
        writes.since.get_or_insert_with(Instant::now);
        let timer = self.clone();
        Box::new(move |result| {
            timer.finish();
            done(result);
        })
    }

    /// Returns the longest write since the last call, including the one in progress. Does not count the time for which this
    /// process was `paused` meanwhile.
    pub(crate) fn take_longest(&self, paused: Duration) -> Duration {
        let now = Instant::now();
        let mut writes = self.0.lock();
        writes.since = writes.since.map(|since| now.min(since + paused));
        let finished = std::mem::take(&mut writes.longest).saturating_sub(paused);
        writes.since.map_or(finished, |since| finished.max(now - since))
    }

    pub(crate) fn is_pending(&self) -> bool {
        self.0.lock().pending > 0
    }

    fn finish(&self) {
        let now = Instant::now();
        let mut writes = self.0.lock();
        let took = writes.since.map_or(Duration::ZERO, |since| now - since);
        writes.longest = writes.longest.max(took);
        writes.pending -= 1;
        writes.since = (writes.pending > 0).then_some(now);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn neither_the_wait_behind_another_write_nor_a_pause_counts() {
        let timer = WriteTimer::default();
        let [first, second] = [(); 2].map(|()| timer.measure(Box::new(drop)));
        advance(2 * SECOND).await;
        first(Ok(()));
        advance(SECOND).await;
        assert_eq!(timer.take_longest(Duration::ZERO), 2 * SECOND);
        assert_eq!(timer.take_longest(Duration::ZERO), SECOND);
        advance(60 * SECOND).await;
        assert_eq!(timer.take_longest(60 * SECOND), SECOND);
        second(Ok(()));
        assert_eq!(timer.take_longest(Duration::ZERO), SECOND);
        assert_eq!(timer.take_longest(Duration::ZERO), Duration::ZERO);
    }
}
