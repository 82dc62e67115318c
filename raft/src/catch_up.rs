//! Tracks how old the state of this node is, compared with that of its leader, and the snapshot that it waits for.
//!
//! The lag in entries does not show that: an empty node of a small cluster is only a few entries behind. So this module
//! records when the leader reported each commit index. The state is as new as the last report whose index is applied.

use std::time::Duration;

use campanile_core::primitives::id::LogIndex;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

/// How far this node has caught up with its leader.
#[derive(Debug, Default)]
pub(crate) struct CatchUp(Mutex<Progress>);

/// A snapshot from the leader that is not installed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AwaitedSnapshot {
    Arriving,
    /// The last one was refused for this reason. The leader sends it again.
    Refused(String),
}

#[derive(Debug, Default)]
struct Progress {
    /// The time of the newest report whose index is applied.
    reached: Option<Instant>,
    /// The oldest and the newest report whose index is not applied. A busy node may never reach the newest.
    oldest: Option<(LogIndex, Instant)>,
    newest: Option<(LogIndex, Instant)>,
    snapshot: Option<AwaitedSnapshot>,
}

impl CatchUp {
    /// Records that a leader had committed up to `index` at the time `at`.
    pub(crate) fn record_commit(&self, index: LogIndex, at: Instant, applied: LogIndex) {
        let mut progress = self.at(applied);
        progress.oldest.get_or_insert((index, at));
        progress.newest = Some((index, at));
    }

    /// Returns how stale the state is: the age of the newest commit index that this node has applied. `None` if it has
    /// reached none since its start.
    pub(crate) fn age(&self, applied: LogIndex) -> Option<Duration> {
        self.at(applied).reached.map(|at| at.elapsed())
    }

    /// Returns the snapshot that this node waits for.
    pub(crate) fn snapshot(&self) -> Option<AwaitedSnapshot> {
        self.0.lock().snapshot.clone()
    }

    /// Records that a snapshot begins to arrive. A repetition after a refusal is not logged.
    pub(crate) fn begin_snapshot(&self) {
        self.0.lock().snapshot.get_or_insert_with(|| {
            tracing::info!("receiving a snapshot from the leader");
            AwaitedSnapshot::Arriving
        });
    }

    /// Records that the connection broke during a snapshot. That is not a refusal: the leader resumes the transfer.
    pub(crate) fn interrupt_snapshot(&self, why: &str) {
        self.0.lock().snapshot = None;
        tracing::warn!(why, "the transfer of a snapshot was interrupted");
    }

    /// Records the result of a snapshot. Logs a reason for a refusal only if it differs from the last one.
    pub(crate) fn end_snapshot(&self, refusal: Option<&str>) {
        let now = refusal.map(|why| AwaitedSnapshot::Refused(why.to_owned()));
        let before = std::mem::replace(&mut self.0.lock().snapshot, now.clone());
        match refusal {
            None => tracing::info!("received a snapshot from the leader"),
            Some(why) if before != now => tracing::error!(why, "refused a snapshot from the leader"),
            Some(_) => {}
        }
    }

    fn at(&self, applied: LogIndex) -> MutexGuard<'_, Progress> {
        let mut progress = self.0.lock();
        let Progress { reached, oldest, newest, .. } = &mut *progress;
        for report in [oldest, newest] {
            *reached = (*reached).max(report.take_if(|(index, _)| *index <= applied).map(|(_, at)| at));
        }
        progress
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn the_state_is_as_old_as_the_last_commit_index_that_it_has_reached() {
        let catch_up = CatchUp::default();
        let report = async |index, applied| {
            catch_up.record_commit(LogIndex(index), Instant::now(), LogIndex(applied));
            tokio::time::advance(SECOND).await;
            catch_up.age(LogIndex(applied))
        };
        assert_eq!(catch_up.age(LogIndex(7)), None, "its own log says nothing about the leader");
        assert_eq!(report(10, 0).await, None, "it is empty");
        assert_eq!(report(20, 9).await, None);
        assert_eq!(report(30, 10).await, Some(3 * SECOND), "it has what was committed at first");
        assert_eq!(report(40, 30).await, Some(2 * SECOND), "it stays one step behind");
        assert_eq!(report(40, 40).await, Some(SECOND));
        tokio::time::advance(60 * SECOND).await;
        assert_eq!(report(90, 40).await, Some(62 * SECOND), "it was cut off");
        assert_eq!(catch_up.age(LogIndex(90)), Some(SECOND));
    }
}
