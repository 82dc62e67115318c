//! Determines whether this node is ready, and why not.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use campanile_core::query;
use campanile_core::time::{Span, Timestamp};
use campanile_raft::{ClusterStatus, Consensus, REMOVED};

use super::clock_skew::ClockSkewMonitor;
use crate::service::cluster_warnings;
use campanile_api::time::Rfc3339;

/// Number of committed entries that a node may lag behind. Beyond it, reads return old data.
const MAX_APPLY_LAG: u64 = 10_000;

/// How long something may be due without a committed tick, in addition to the clock difference. A failover takes a
/// second.
const OVERDUE: Span = Span::from_secs(5);

/// Set when the node begins to stop.
#[derive(Debug, Clone, Default)]
pub(super) struct ShutdownFlag(Arc<AtomicBool>);

impl ShutdownFlag {
    pub(super) fn begin(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    fn has_begun(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// Returns every reason why the node is not ready. Empty if it is ready.
pub(super) fn reasons(
    consensus: &Consensus,
    clocks: &ClockSkewMonitor,
    stopping: &ShutdownFlag,
) -> Vec<String> {
    if consensus.is_removed() {
        return vec![REMOVED.to_owned()];
    }
    let status = consensus.status();
    let mut reasons = Vec::new();
    if stopping.has_begun() {
        reasons.push("the node is stopping".to_owned());
    }
    if let Some(why) = consensus.fatal().borrow().as_ref() {
        reasons.push(format!("the node must stop: {why}"));
    }
    if status.leader_with_quorum.is_none() {
        reasons.push(no_quorum(&status));
    }
    if status.watchdogs.disk_hangs_now {
        reasons.push("the disk hangs: a write to the log has not completed".to_owned());
    }
    let behind = status.committed.0.saturating_sub(status.applied.0);
    if behind > MAX_APPLY_LAG {
        reasons.push(format!("{behind} committed entries are not applied yet"));
    }
    reasons.extend(time(consensus, clocks, &status));
    reasons
}

/// Returns why there is no leader with a majority.
fn no_quorum(status: &ClusterStatus) -> String {
    let leads = status.leader == Some(status.node);
    match (leads, if leads { status.quorum_age } else { status.leader_age }) {
        _ if status.leader.is_none() => "no leader is known".into(),
        (true, Some(age)) => format!("no majority has answered this leader for {} ms", age.as_millis()),
        (true, None) => "no majority has answered this leader yet".into(),
        (false, Some(age)) => {
            format!("this node has received nothing from a leader for {} ms", age.as_millis())
        }
        (false, None) => "this node has received nothing from a leader since it started".into(),
    }
}

/// Returns why schedules do not run because of a clock, or would not if this node were leader.
pub(super) fn time(
    consensus: &Consensus,
    clocks: &ClockSkewMonitor,
    status: &ClusterStatus,
) -> Option<String> {
    let (skew, max_ahead, now) = (clocks.skew(), clocks.guard().max_ahead, clocks.now());
    if let Some(ahead) = cluster_warnings::own_clock_ahead(skew, max_ahead) {
        return Some(ahead);
    }
    let is_current = status.is_current();
    if let Some(jump) = clocks.jump().filter(|_| is_current) {
        return Some(cluster_warnings::clock_jump(&jump));
    }
    let patience = Span::from_millis(max_ahead.as_millis() + OVERDUE.as_millis());
    let view = consensus.machine();
    // If this clock is behind a majority of clocks, the log may have their time.
    let latest = Timestamp::from_millis(now.as_millis().max(now.as_millis() - skew.offset_millis));
    cluster_warnings::log_ahead(view.clock(), latest, patience)
        .or_else(|| overdue(query::next_due(&view), view.clock(), now, patience).filter(|_| is_current))
}

/// Returns an error text if something has been `due` for longer than `patience` and the time of the `log` has not
/// reached it. A leader that works off a backlog advances the log's time with each tick.
fn overdue(due: Option<Timestamp>, log: Timestamp, now: Timestamp, patience: Span) -> Option<String> {
    let due = due.filter(|due| now.since(*due) > patience && log <= *due)?;
    Some(format!("ticks are not committed: runs have been due since {}", Rfc3339(due)))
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
            let found = overdue(due.map(at), at(log), at(now), OVERDUE);
            assert_eq!(found.is_some(), is_overdue, "{why}");
        }
    }
}
