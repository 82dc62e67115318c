//! Decides whether the leader gets jobs started on time, late, or not at all. Pure calculation, no IO.
//!
//! The cluster status, the readiness check and the alerts all show this result.

use std::time::Duration;

use campanile_api::time::Rfc3339;
use campanile_core::primitives::id::NodeId;
use campanile_core::primitives::time::{Span, Timestamp};

/// Jobs have stopped if work has waited for this long without a commit. The slowest supported disk needs less for three
/// writes.
const STOPPED_AFTER: Duration = Duration::from_secs(15);
const UNKNOWN_CAUSE: &str = "; check the load of the nodes, and the network between them";

/// How the leader gets its work committed. The texts are the reason and the remedy.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Progress {
    /// Also the progress of a node that does not lead.
    #[default]
    OnTime,
    Late(String),
    Stopped(String),
}

/// What the leader knows about its work.
#[derive(Debug, Clone, Default)]
pub(crate) struct Backlog {
    /// False until its first entry is committed, and while it steps down.
    pub(crate) has_epoch: bool,
    /// How long the entries of its log wait.
    pub(crate) log: campanile_raft::Progress,
    /// The scheduled time that no tick has taken for too long.
    pub(crate) overdue: Option<Timestamp>,
    /// The voters whose disks are slow, each with its write latency.
    pub(crate) slow_disks: Vec<(NodeId, Duration)>,
}

impl Progress {
    /// Adds what a node has seen of the jobs themselves: the longest `delay`, if they were late repeatedly. The log does not
    /// show a leader that lacks CPU time, or a lossy link to it.
    pub(crate) fn with_delay(self, node: NodeId, delay: Option<Duration>) -> Self {
        match (self, delay) {
            (Self::OnTime, Some(delay)) => Self::Late(format!(
                "jobs start late: node {node} has taken up to {} to start them{UNKNOWN_CAUSE}",
                rounded(delay)
            )),
            (progress, _) => progress,
        }
    }
}

impl Backlog {
    pub(crate) fn progress(&self) -> Progress {
        let because = self.cause();
        match (self.log.stalled_for, self.log.commit_delay, self.overdue) {
            (Some(stalled), ..) if stalled >= STOPPED_AFTER => {
                Progress::Stopped(format!("nothing has been committed for {}{because}", rounded(stalled)))
            }
            (Some(_), ..) if !self.has_epoch => {
                Progress::Stopped(format!("its election is not complete{because}"))
            }
            (_, Some(delay), _) => Progress::Late(format!(
                "each needs two or three commits, and one takes up to {}{because}",
                rounded(delay)
            )),
            (None, None, Some(due)) => Progress::Stopped(format!(
                "ticks are not committed: runs have been due since {}",
                Rfc3339(due)
            )),
            _ => Progress::OnTime,
        }
    }

    fn cause(&self) -> String {
        let disks =
            self.slow_disks.iter().map(|(node, latency)| format!("{} on node {node}", rounded(*latency)));
        match disks.collect::<Vec<_>>().join(", ") {
            disks if disks.is_empty() => UNKNOWN_CAUSE.into(),
            disks => format!(", because a write to the disk takes {disks}; move the data to faster disks"),
        }
    }
}

/// Returns when a run was due that has been for longer than `tolerance`, unless the time of the `log` has passed it. A
/// leader that works off a backlog advances the log's time with each tick.
pub(crate) fn overdue(
    due: Option<Timestamp>,
    log: Timestamp,
    now: Timestamp,
    tolerance: Span,
) -> Option<Timestamp> {
    due.filter(|due| now.since(*due) > tolerance && log <= *due)
}

/// Rounds a duration to seconds, or to tenths of a second if it is shorter than one.
pub(crate) fn rounded(duration: Duration) -> Span {
    let millis = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX / 2);
    let unit = if millis < 1_000 { 100 } else { 1_000 };
    Span::from_millis((millis + unit / 2) / unit * unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_are_overdue_if_a_run_is_due_and_the_log_time_does_not_advance() {
        let at = |seconds: i64| Timestamp::from_millis(1_000_000 + seconds * 1_000);
        for (due, log, now, is_overdue, why) in [
            (None, 0, 9_000, false, "nothing is due: everything is paused, or the cluster is idle"),
            (Some(60), 0, 50, false, "the next run is in the future"),
            (Some(10), 9, 15, false, "a failover"),
            (Some(10), 9, 16, true, "nothing was committed since"),
            (Some(10), 10, 16, true, "the last entry has exactly that time"),
            (Some(10), 16, 16, false, "the leader works off a backlog"),
        ] {
            let found = overdue(due.map(at), at(log), at(now), Span::from_secs(5));
            assert_eq!(found.is_some(), is_overdue, "{why}");
        }
    }

    #[test]
    fn slow_commits_make_jobs_late_and_only_missing_ones_stop_them() {
        let progress = |stalled: Option<u64>, delay: Option<u64>| {
            let [stalled_for, commit_delay] = [stalled, delay].map(|it| it.map(Duration::from_secs));
            let log = campanile_raft::Progress { stalled_for, commit_delay, ..Default::default() };
            let slow_disks = vec![(NodeId(2), Duration::from_millis(8_020))];
            Backlog { has_epoch: true, log, overdue: Some(Timestamp::EPOCH), slow_disks }.progress()
        };
        let because = "because a write to the disk takes 8s on node 2; move the data to faster disks";
        assert_eq!(
            progress(Some(7), Some(16)),
            Progress::Late(format!("each needs two or three commits, and one takes up to 16s, {because}"))
        );
        assert_eq!(
            progress(Some(15), Some(16)),
            Progress::Stopped(format!("nothing has been committed for 15s, {because}"))
        );
        assert!(matches!(progress(None, None), Progress::Stopped(why) if why.starts_with("ticks are not")));
        assert_eq!(progress(Some(0), None), Progress::OnTime, "the tick is on its way");
    }
}
