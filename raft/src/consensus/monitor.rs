//! Probes the other members every second. Adapts the timeouts to their round trips, and logs when a member is lost or
//! returns. Stops this node beside a member whose release is too old.

use std::collections::BTreeMap;
use std::sync::Weak;
use std::time::Duration;

use bytes::Bytes;
use campanile_core::primitives::id::NodeId;
use futures_util::future::join_all;
use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, sleep};

use super::Inner;
use super::status::{self, ClusterStatus};
use crate::runtime::poll_interval;
use crate::transport::client::{CallError, Target};
use crate::transport::peer_info::Absence;
use crate::transport::{Purpose, path};

/// The pause between two rounds of probes.
const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(1);
/// A round trip above this either crosses sites or includes the opening of a connection.
const FAR: Duration = Duration::from_millis(20);
/// The connections that a new leader needs. Each takes four round trips to open, so distant nodes keep them open by
/// probing over all of them, round robin.
const PURPOSES: [Purpose; 4] = [Purpose::Forward, Purpose::Vote, Purpose::Heartbeat, Purpose::Append];
/// A shorter absence is not logged, because it can be a restart, an election, or one late response.
const LOGGED_AFTER: Duration = Duration::from_secs(2);

pub(crate) async fn run(inner: Weak<Inner>) {
    let (mut log, mut is_far) = (AbsenceLog::default(), false);
    for purpose in PURPOSES.into_iter().cycle() {
        let Some(inner) = inner.upgrade() else { return };
        probe_all(&inner, if is_far { purpose } else { Purpose::Forward }, TIMEOUT).await;
        if inner.context.stop_beside_outdated_peer().is_err() {
            return;
        }
        let status = status::collect(&inner);
        is_far = adapt(&inner, &status) > FAR;
        log.update(&status);
        drop(inner);
        sleep(poll_interval(INTERVAL)).await;
    }
}

/// Sends heartbeats at the configured interval while the clock of openraft is slowed ([`crate::runtime::Pace`]).
/// Otherwise a follower that has not slowed its own clock yet would start an election.
pub(crate) async fn keep_heartbeats(inner: Weak<Inner>) {
    loop {
        let Some(inner) = inner.upgrade() else { return };
        if inner.pace.factor() > 1 && inner.raft.trigger().heartbeat().await.is_err() {
            return;
        }
        let interval = inner.options.heartbeat;
        drop(inner);
        sleep(poll_interval(interval)).await;
    }
}

/// Probes all other members, and records the results.
pub(super) async fn probe_all(inner: &Inner, purpose: Purpose, within: Duration) {
    let members = inner.raft.server_metrics().borrow_watched().membership_config.clone();
    let others = members.nodes().filter(|(node, _)| **node != inner.node.0);
    join_all(others.map(|(node, peer)| async move {
        let target = Target { address: peer.peer_address.clone(), node: *node };
        let sent = Instant::now();
        let is_first = inner.peers.get(NodeId(*node)).contact.round_trip().is_none();
        if probe(inner, &target, purpose, within).await && is_first && sent.elapsed() > FAR {
            probe(inner, &target, purpose, within).await;
        }
    }))
    .await;
}

/// Probes one member, and returns true if it answers.
async fn probe(inner: &Inner, target: &Target, purpose: Purpose, within: Duration) -> bool {
    let sent = Instant::now();
    let result = inner.client.request(target, purpose, path::HELLO, Bytes::new(), within).await;
    let answers = result.is_ok();
    let result = result.map(drop).map_err(absence_of);
    inner.peers.update(NodeId(target.node), |peer| peer.contact.probed(sent, result));
    answers
}

fn absence_of(error: CallError) -> Absence {
    match error {
        CallError::Foreign { why, .. } => Absence::Foreign(why),
        CallError::Refused { status, .. } if status.as_u16() == 421 => Absence::Empty,
        CallError::Refused { status, .. } if status.as_u16() == 503 => Absence::Starting,
        other => Absence::Down(other.to_string()),
    }
}

/// Sets the timeouts for the farthest voter, and returns its round trip.
fn adapt(inner: &Inner, status: &ClusterStatus) -> Duration {
    let (mut distance, mut heartbeat) = (Duration::ZERO, Duration::ZERO);
    for member in status.members.iter().filter(|member| member.voter) {
        distance = distance.max(member.round_trip.unwrap_or_default());
        let slowest =
            inner.peers.update(member.node, |peer| std::mem::take(&mut peer.contact.slowest_heartbeat));
        heartbeat = heartbeat.max(slowest);
    }
    // A leader without a majority pauses its heartbeats, so that the others hold an election. They can be twice as far
    // from each other as from it, and then need twice the pause.
    let is_cut_off = status.leader == Some(status.node) && status.leader_with_quorum.is_none();
    inner.pace.set(heartbeat.max(if is_cut_off { 2 * distance } else { distance }));
    distance
}

/// Logs each loss and each return once.
#[derive(Default)]
struct AbsenceLog {
    /// The members that were logged as lost, with the kind of their absence.
    lost: BTreeMap<NodeId, std::mem::Discriminant<Absence>>,
    /// Since when there is no leader with a majority, and whether that was logged.
    leaderless: Option<(Instant, bool)>,
}

impl AbsenceLog {
    fn update(&mut self, status: &ClusterStatus) {
        self.lost.retain(|node, _| status.members.iter().any(|member| member.node == *node));
        for member in &status.members {
            let (node, address) = (member.node.0, &member.peer.peer_address);
            match &member.absence {
                Some((why, lasts)) if *lasts >= LOGGED_AFTER => {
                    let kind = std::mem::discriminant(why);
                    if self.lost.insert(member.node, kind) != Some(kind) {
                        tracing::warn!(node, address, %why, "a node is lost");
                    }
                }
                None if self.lost.remove(&member.node).is_some() => {
                    tracing::info!(node, address, "a node is back")
                }
                _ => {}
            }
        }
        // A node that joins has no members yet.
        if status.leader_with_quorum.is_some() || status.members.is_empty() {
            if let Some((since, true)) = self.leaderless.take() {
                tracing::info!(after_s = since.elapsed().as_secs(), "the majority is back");
            }
            return;
        }
        let (since, is_logged) = self.leaderless.get_or_insert_with(|| (Instant::now(), false));
        if since.elapsed() >= LOGGED_AFTER
            && status.address_change.is_none()
            && !std::mem::replace(is_logged, true)
        {
            tracing::error!("the majority is lost: this node reaches no leader that most nodes answer");
        }
    }
}
