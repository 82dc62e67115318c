//! Remembers whether this node has recently taken long to decide or to lease jobs, whatever the cause.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// A step of a job that takes this long makes it late.
const LATE: Duration = Duration::from_secs(2);
/// Delays that end this close together have one cause, such as an election, which is over by then.
const SAME_CAUSE: Duration = Duration::from_secs(2);
/// Jobs count as late if two delays have ended within this time.
const WINDOW: Duration = Duration::from_secs(20);

/// The last two delays, the older one first, each with its end.
#[derive(Debug, Default)]
pub struct Delays(Mutex<[Option<(Instant, Duration)>; 2]>);

impl Delays {
    /// Records how long a step that has just ended has kept a job waiting.
    pub fn record(&self, delay: Duration) {
        if delay < LATE {
            return;
        }
        let mut recent = self.0.lock();
        match &mut recent[1] {
            Some((ended, longest)) if ended.elapsed() < SAME_CAUSE => *longest = delay.max(*longest),
            last => *recent = [*last, Some((Instant::now(), delay))],
        }
    }

    /// Returns the longest delay if jobs have been late repeatedly.
    pub fn repeated(&self) -> Option<Duration> {
        let [Some((ended, first)), Some((_, second))] = *self.0.lock() else {
            return None;
        };
        (ended.elapsed() < WINDOW).then(|| first.max(second))
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn jobs_are_late_only_while_delays_repeat() {
        let (delays, seconds) = (Delays::default(), Duration::from_secs);
        [3, 9, 4].into_iter().for_each(|delay| delays.record(seconds(delay)));
        advance(seconds(5)).await;
        delays.record(seconds(1));
        assert_eq!(delays.repeated(), None, "one election");
        delays.record(seconds(3));
        assert_eq!(delays.repeated(), Some(seconds(9)));
        advance(WINDOW).await;
        assert_eq!(delays.repeated(), None);
    }
}
