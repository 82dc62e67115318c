//! Finds the running attempts that are out of contact, so that a dead machine does not hold up the next run of a job with
//! `overlap: auto` until its lease ends.
//!
//! A wrong verdict lets two runs overlap. So an attempt is silent only if no node can have heard from it: the time does not
//! count in which a node may have had signs that it cannot report, or in which workers may be looking for the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{Operation, UpdateContact};
use campanile_core::model::attempt::Holder;
use campanile_core::model::firing::{Firing, Lock};
use campanile_core::primitives::id::NodeId;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query::lock::contended;
use campanile_raft::runtime::poll_interval;
use tokio::time::{Instant, sleep};

use crate::clock::Clock;
use crate::cluster::contact::{LivenessSignal, SILENT_AFTER};
use crate::cluster::leadership::{LeaderHandle, LeaderTask};
use crate::cluster::worker_directory::WorkerDirectory;

/// Time between two checks.
const POLL: Duration = Duration::from_millis(250);
/// If a check comes this much too late, the process has stood still, and so may the others have.
const STALL: Duration = Duration::from_secs(2);
/// How long a worker that has found the cluster again needs to list its session.
const NEXT_LIST: Span = Span::from_secs(2);
/// The maximum number of attempts in one request to the nodes, and so in one log entry.
const MAX_ATTEMPTS: usize = 1_000;

/// Watches the attempts that hold up other firings while this node leads.
pub(super) struct ContactTask<O> {
    leader_handle: O,
    clock: Clock,
    directory: Arc<WorkerDirectory>,
    /// Since when attempts have been watched without a break. `None` if there are none.
    watching_since: Option<Instant>,
    /// When each node has last responded in that time.
    responded_at: BTreeMap<NodeId, Instant>,
    /// No attempt counts as silent before this time.
    patient_until: Instant,
}

impl<O: LeaderHandle> LeaderTask for ContactTask<O> {
    async fn step(&mut self) {
        let (began, pause) = (Instant::now(), poll_interval(POLL));
        sleep(pause).await;
        self.note_stall(began + pause);
        let machine = self.leader_handle.state();
        if self.watching_since.is_none() && machine.due().blocked_count() == 0 {
            return;
        }
        let watched: Vec<_> =
            contended(&machine).filter_map(|firing| Some((firing, signs_of(&machine, firing)?))).collect();
        if watched.is_empty() {
            self.watching_since = None;
            return self.responded_at.clear();
        }
        for attempts in watched.chunks(MAX_ATTEMPTS) {
            let update = self.check(&machine, attempts).await;
            if update == UpdateContact::default() {
                continue;
            }
            let (lost, regained) = (update.lost.len(), update.regained.len());
            match self
                .leader_handle
                .propose(self.clock.now(), |_, _| Some(Operation::UpdateContact(update)))
                .await
            {
                Ok(_) => tracing::info!(lost, regained, "runs without contact do not hold up the next ones"),
                Err(why) => {
                    tracing::debug!(%why, "cannot record the contact with running attempts; retrying")
                }
            }
        }
    }
}

impl<O: LeaderHandle> ContactTask<O> {
    /// Creates the task for one term as leader. Its first check looks for attempts that an earlier leader has found silent.
    pub(super) fn new(leader_handle: O, clock: Clock, directory: Arc<WorkerDirectory>) -> Self {
        let (now, responded_at) = (Instant::now(), BTreeMap::new());
        Self { leader_handle, clock, directory, watching_since: Some(now), responded_at, patient_until: now }
    }

    fn note_stall(&mut self, expected_at: Instant) {
        if expected_at.elapsed() > STALL {
            self.patient_until = Instant::now() + 2 * SILENT_AFTER;
        }
    }

    async fn check(
        &mut self,
        machine: &Machine,
        attempts: &[(&Arc<Firing>, [LivenessSignal; 2])],
    ) -> UpdateContact {
        let (asked_at, now) = (Instant::now(), self.clock.now());
        let since = *self.watching_since.get_or_insert(asked_at);
        let signs: Vec<LivenessSignal> = attempts.iter().flat_map(|(_, signs)| *signs).collect();
        let reports = self.directory.contact_reports(&signs).await;
        self.note_stall(asked_at);
        let mut is_certain =
            asked_at >= self.patient_until && now >= machine.current_leader().workers_back_by.0 + NEXT_LIST;
        let mut heard = BTreeSet::<&LivenessSignal>::new();
        for (node, report) in reports {
            let Some(report) = report else {
                is_certain &= asked_at - *self.responded_at.get(&node).unwrap_or(&since) >= SILENT_AFTER;
                continue;
            };
            self.responded_at.insert(node, asked_at);
            is_certain &= report.is_complete;
            heard.extend(
                signs.iter().zip(report.heard).filter_map(|(sign, is_heard)| is_heard.then_some(sign)),
            );
        }
        let mut update = UpdateContact::default();
        for (firing, signs) in attempts {
            match (firing.lock.0, signs.iter().any(|sign| heard.contains(sign))) {
                (Lock::Yielded, true) => update.regained.push((firing.id, firing.attempt)),
                (Lock::Claimed, false) if is_certain && has_run_long(firing, now) => {
                    update.lost.push((firing.id, firing.attempt));
                }
                _ => {}
            }
        }
        update
    }
}

/// Returns the signs that show an attempt to be alive. `None` for a worker without a session, which need not give any.
fn signs_of(machine: &Machine, firing: &Firing) -> Option<[LivenessSignal; 2]> {
    let own = LivenessSignal::Attempt(firing.id, firing.attempt);
    match firing.lease()?.holder {
        Holder::Node(_) => Some([own, own]),
        Holder::Worker(_) => {
            Some([own, LivenessSignal::Session(machine.session_of(firing.id, firing.attempt)?)])
        }
    }
}

/// Returns true if the request for its lease is no longer a recent sign.
fn has_run_long(firing: &Firing, now: Timestamp) -> bool {
    firing.lease().is_some_and(|lease| Duration::from(now.since(lease.started_at)) >= SILENT_AFTER)
}
