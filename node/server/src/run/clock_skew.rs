//! Compares this node's clock with its peers and with the log's time. Logs its jumps, and different time zone data.
//!
//! This does not block decisions: consensus limits each timestamp, and the leader's tasks check the clock before they
//! plan. [`crate::fitness`] decides what follows from a wrong clock.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

use campanile_core::primitives::time::Timestamp;
use campanile_raft::{Consensus, TimestampLimit, runtime};
use tokio_util::sync::CancellationToken;

use crate::clock::Clock;
use crate::clock::skew::{ClockJump, ClockSkew, ClockSkewPolicy};

/// Time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Compares the clock of this node with the cluster.
#[derive(Clone)]
pub(super) struct ClockSkewMonitor {
    clock: Clock,
    policy: ClockSkewPolicy,
    consensus: Consensus,
}

/// Returns the function with which consensus limits the timestamp of each entry.
pub fn stamp_bound(policy: ClockSkewPolicy) -> TimestampLimit {
    Arc::new(move |now, log, others| policy.clamp(now, log, Instant::now(), others))
}

impl ClockSkewMonitor {
    pub(super) const fn new(clock: Clock, policy: ClockSkewPolicy, consensus: Consensus) -> Self {
        Self { clock, policy, consensus }
    }

    pub(super) const fn policy(&self) -> ClockSkewPolicy {
        self.policy
    }

    /// Returns the time of this node's clock.
    pub(super) fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// Returns the difference between this clock and those of the other voters.
    pub(super) fn skew(&self) -> ClockSkew {
        let others = self.consensus.voter_clocks();
        self.policy.measure(self.clock.now(), Instant::now(), &others)
    }

    /// Returns the jump that this clock would cause in the log's time, if it is too large.
    pub(super) fn jump(&self) -> Option<ClockJump> {
        self.policy.jump(self.clock.now(), self.consensus.machine().clock())
    }

    /// Checks the clock until `stop`.
    pub(super) async fn watch(self, stop: CancellationToken) {
        let mut watch = SkewWatcher { clocks: self, last_logged: LastLogged::default() };
        let checks = async {
            loop {
                tokio::time::sleep(runtime::poll_interval(CHECK_INTERVAL)).await;
                watch.check();
            }
        };
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            () = checks => {}
        }
    }
}

struct SkewWatcher {
    clocks: ClockSkewMonitor,
    last_logged: LastLogged,
}

/// The states that were logged last. Each state is logged once and not at every check.
#[derive(Default)]
struct LastLogged {
    leap: bool,
    tz_versions: usize,
}

impl SkewWatcher {
    fn check(&mut self) {
        self.clocks.clock.learn(self.clocks.consensus.machine().clock());
        self.log_leap();
        if self.clocks.consensus.proposer().borrow().is_some() {
            self.log_tz();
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

    fn log_tz(&mut self) {
        let members = self.clocks.consensus.status().members;
        let versions: BTreeSet<Arc<str>> =
            members.into_iter().filter_map(|member| member.tzdb_version).collect();
        if std::mem::replace(&mut self.last_logged.tz_versions, versions.len()) != versions.len()
            && versions.len() > 1
        {
            tracing::warn!(
                ?versions,
                "the nodes have different versions of the tz database: install the same release on all of them"
            );
        }
    }
}
