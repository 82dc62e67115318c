//! Compares this node's clock with its peers and with the log's time. Logs changes, and transfers the leadership if the
//! leader's clock is too far ahead.
//!
//! This does not block decisions: consensus limits each timestamp, and the leader's tasks check the clock before they
//! plan. A leader that may not decide is useless, so it steps down. If it is elected again, it steps down again.

use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

use campanile_api::time::Rfc3339;
use campanile_core::query;
use campanile_core::time::{Span, Timestamp};
use campanile_raft::{ClusterStatus, Consensus, TimestampLimit, runtime};
use tokio_util::sync::CancellationToken;

use super::raft_cluster::RaftCluster;
use crate::clock::Clock;
use crate::clock::skew::{ClockJump, ClockSkew, ClockSkewPolicy};
use crate::cluster_handle::ClusterHandle;
use crate::service::cluster_warnings;

/// Time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Pauses between attempts to transfer the leadership. A successor takes over within one election. More frequent
/// attempts would only disturb the other nodes.
const STEP_DOWN_BACKOFF: [Duration; 6] = [
    Duration::from_secs(1),
    Duration::from_secs(2),
    Duration::from_secs(4),
    Duration::from_secs(8),
    Duration::from_secs(16),
    Duration::from_secs(30),
];

/// How long something may be due without a committed tick, in addition to the clock difference. A failover takes a
/// second.
const OVERDUE: Span = Span::from_secs(5);

/// Compares the clock of this node with the cluster.
#[derive(Clone)]
pub(super) struct ClockSkewMonitor {
    clock: Clock,
    guard: ClockSkewPolicy,
    consensus: Consensus,
}

/// Returns the function with which consensus limits the timestamp of each entry.
#[must_use]
pub fn stamp_bound(guard: ClockSkewPolicy) -> TimestampLimit {
    Arc::new(move |now, log, others| guard.clamp(now, log, Instant::now(), others))
}

impl ClockSkewMonitor {
    pub(super) const fn new(clock: Clock, guard: ClockSkewPolicy, consensus: Consensus) -> Self {
        Self { clock, guard, consensus }
    }

    pub(super) const fn guard(&self) -> ClockSkewPolicy {
        self.guard
    }

    /// Returns the time of this node's clock.
    pub(super) fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// Returns the difference between this clock and those of the other voters.
    pub(super) fn skew(&self) -> ClockSkew {
        let others = self.consensus.voter_clocks();
        self.guard.measure(self.clock.now(), Instant::now(), &others)
    }

    /// Returns the jump that this clock would cause in the log's time, if it is too large.
    pub(super) fn jump(&self) -> Option<ClockJump> {
        self.guard.jump(self.clock.now(), self.consensus.machine().clock())
    }

    /// Returns why schedules do not run because of a clock, or would not if this node were leader.
    pub(super) fn obstacle(&self, status: &ClusterStatus) -> Option<String> {
        let (skew, max_ahead, now) = (self.skew(), self.guard.max_ahead, self.now());
        if let Some(ahead) = cluster_warnings::own_clock_ahead(skew, max_ahead) {
            return Some(ahead);
        }
        let is_current = status.is_current();
        if let Some(jump) = self.jump().filter(|_| is_current) {
            return Some(cluster_warnings::clock_jump(&jump));
        }
        let patience = Span::from_millis(max_ahead.as_millis() + OVERDUE.as_millis());
        let view = self.consensus.machine();
        // If this clock is behind a majority of clocks, the log may have their time.
        let latest = Timestamp::from_millis(now.as_millis().max(now.as_millis() - skew.offset_millis));
        cluster_warnings::log_ahead(view.clock(), latest, patience)
            .or_else(|| overdue(query::next_due(&view), view.clock(), now, patience).filter(|_| is_current))
    }

    /// Checks the clock until `stop`.
    pub(super) async fn watch(self, cluster: Arc<RaftCluster>, stop: CancellationToken) {
        let mut watch = SkewWatcher {
            clocks: self,
            cluster,
            last_logged: LastLogged::default(),
            step_down_backoff: StepDownBackoff::default(),
        };
        let checks = async {
            loop {
                tokio::time::sleep(runtime::poll_interval(CHECK_INTERVAL)).await;
                watch.check().await;
            }
        };
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            () = checks => {}
        }
    }
}

/// Returns an error text if something has been `due` for longer than `patience` and the time of the `log` has not
/// reached it. A leader that works off a backlog advances the log's time with each tick.
fn overdue(due: Option<Timestamp>, log: Timestamp, now: Timestamp, patience: Span) -> Option<String> {
    let due = due.filter(|due| now.since(*due) > patience && log <= *due)?;
    Some(format!("ticks are not committed: runs have been due since {}", Rfc3339(due)))
}

struct SkewWatcher {
    clocks: ClockSkewMonitor,
    cluster: Arc<RaftCluster>,
    last_logged: LastLogged,
    step_down_backoff: StepDownBackoff,
}

/// The states that were logged last. Each state is logged once and not at every check.
#[derive(Default)]
struct LastLogged {
    ahead: bool,
    leap: bool,
    jump: bool,
    tz_versions: usize,
}

impl SkewWatcher {
    async fn check(&mut self) {
        let leads = self.cluster.is_leader();
        self.clocks.clock.learn(self.clocks.consensus.machine().clock());
        self.log_leap();
        let skew = self.clocks.skew();
        self.log_change(skew);
        let jump = self.clocks.jump();
        if !skew.is_too_far_ahead {
            self.log_jump(jump);
        }
        if leads {
            self.log_tz();
        }
        // After a long downtime all clocks agree, and no other node could decide either.
        let must_step_down = skew.is_too_far_ahead
            || jump.is_some() && self.cluster.successor(self.clocks.guard.max_ahead).is_some();
        if self.step_down_backoff.is_due(must_step_down && leads, Instant::now()) {
            self.step_down().await;
        }
    }

    fn log_leap(&mut self) {
        let leap = self.clocks.clock.leap();
        if std::mem::replace(&mut self.last_logged.leap, leap.is_some()) == leap.is_some() {
            return;
        }
        match leap {
            Some(ahead) => tracing::warn!(
                %ahead,
                "the system clock jumped ahead; the jump is ignored for a minute; check NTP on this machine"
            ),
            None => tracing::info!("the system clock is used again"),
        }
    }

    fn log_jump(&mut self, jump: Option<ClockJump>) {
        match jump {
            // A node that lags behind has an old log time.
            Some(jump) if !self.last_logged.jump && self.clocks.consensus.status().is_current() => {
                tracing::error!("{}", cluster_warnings::clock_jump(&jump));
                self.last_logged.jump = true;
            }
            None if self.last_logged.jump => {
                tracing::info!("the clock of this node agrees with the log's time again");
                self.last_logged.jump = false;
            }
            _ => {}
        }
    }

    fn log_change(&mut self, skew: ClockSkew) {
        let max = i64::try_from(self.clocks.guard.max_ahead.as_millis()).unwrap_or(i64::MAX);
        // Avoids many log lines if the offset stays close to the limit.
        if self.last_logged.ahead && !skew.is_too_far_ahead && skew.offset_millis > max / 4 * 3 {
            return;
        }
        if std::mem::replace(&mut self.last_logged.ahead, skew.is_too_far_ahead) == skew.is_too_far_ahead {
            return;
        }
        let (offset_ms, max_ms) = (skew.offset_millis, max);
        match skew.is_too_far_ahead {
            true => tracing::error!(
                offset_ms,
                max_ms,
                "the clock of this node is ahead of a majority of clocks: no schedules run while it leads; check NTP on it"
            ),
            false => tracing::info!(
                offset_ms,
                max_ms,
                "the clock of this node agrees with a majority of clocks again"
            ),
        }
    }

    fn log_tz(&mut self) {
        let versions = self.cluster.status().tz_versions();
        if std::mem::replace(&mut self.last_logged.tz_versions, versions.len()) != versions.len()
            && versions.len() > 1
        {
            let versions: Vec<String> = versions.into_iter().collect();
            tracing::warn!(
                ?versions,
                "the nodes have different versions of the tz database: install the same release on all of them"
            );
        }
    }

    async fn step_down(&self) {
        match self.cluster.step_down_to_synced(self.clocks.guard.max_ahead).await {
            Ok(to) => {
                tracing::warn!(to = to.0, "leadership transferred because the clock of this node is ahead")
            }
            Err(error) => {
                tracing::warn!(%error, "cannot transfer the leadership yet, although the clock of this node is ahead")
            }
        }
    }
}

/// Determines when to transfer the leadership, and when to try again.
#[derive(Debug, Default)]
struct StepDownBackoff {
    tries: usize,
    not_before: Option<Instant>,
}

impl StepDownBackoff {
    /// Returns true if a transfer should be attempted now. The pauses continue to grow if this node soon leads again.
    /// They are reset if no transfer is needed when the last pause has ended.
    fn is_due(&mut self, wanted: bool, now: Instant) -> bool {
        let waiting = self.not_before.is_some_and(|at| now < at);
        if waiting {
            return false;
        }
        if !wanted {
            *self = Self::default();
            return false;
        }
        self.not_before = Some(now + STEP_DOWN_BACKOFF[self.tries.min(STEP_DOWN_BACKOFF.len() - 1)]);
        self.tries += 1;
        true
    }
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

    #[test]
    fn leadership_is_transferred_at_once_and_retried_after_growing_pauses() {
        let (mut step_down_backoff, start) = (StepDownBackoff::default(), Instant::now());
        let mut tried = Vec::new();
        for second in 0..130 {
            if step_down_backoff.is_due(true, start + Duration::from_secs(second)) {
                tried.push(second);
            }
        }
        assert_eq!(tried, [0, 1, 3, 7, 15, 31, 61, 91, 121]);
        let later = start + Duration::from_secs(151);
        assert!(!step_down_backoff.is_due(false, later), "the clock is right");
        assert!(step_down_backoff.is_due(true, later), "wrong again: transfer at once");
        assert!(!step_down_backoff.is_due(true, later + Duration::from_millis(999)));
    }
}
