//! Stops this node if its log and that of its leader contradict each other.
//!
//! Raft rules that out as long as no disk loses what it has acknowledged. A node that is started from an old copy of its
//! data breaks this, and openraft notices it only in debug builds.

use std::time::Duration;

use bytes::Bytes;
use hyper::{HeaderMap, StatusCode};
use openraft::async_runtime::WatchReceiver;

use super::{PeerService, RpcError, Services, ask_read_index};
use crate::fatal::Fatal;
use crate::transport::auth;
use crate::transport::client::Target;
use crate::transport::message::ReadIndexResponse;
use crate::types::{LogId, Vote};
use crate::{quarantine, runtime};

/// The time in which a second leader of one term must show that a majority follows it. Its next request asks again.
const RIVAL_TIMEOUT: Duration = Duration::from_secs(5);

impl PeerService {
    /// Handles the report of a leader that this node has lost the entry at `index`.
    pub(super) async fn reverted(&self, index: u64) -> Result<Bytes, RpcError> {
        let services = self.services()?;
        let _marking = self.marking.lock().await;
        let last = services.raft.data_metrics().borrow_watched().last_log.map(|id| id.index);
        if last < Some(index) && services.fatal.reason().is_none() {
            let why = format!(
                "the log of this node went back: it has acknowledged entry {index}, but ends at {}; it was probably \
                 started from an old copy of its data",
                last.unwrap_or_default()
            );
            let (data, text) = (services.data.clone(), why.clone());
            match runtime::blocking(move || quarantine::mark_damaged(&data, quarantine::REVERTED, &text))
                .await
            {
                Ok(Ok(())) => {
                    services.fatal.stop(format!("{why}; it joins under a new id at its next start"))
                }
                _ => {
                    services.fatal.stop_for_operator(format!("{why}; start it with an empty data directory"))
                }
            }
        }
        Ok(Bytes::new())
    }
}

/// Stops this node, because its leader lacks entries up to `index` that it has applied.
pub(crate) fn stop_ahead_of_leader(fatal: &Fatal, index: u64) {
    fatal.stop_for_operator(format!(
        "the leader lacks entries up to {index} that this node has applied: most nodes were started from old copies of \
         their data, and confirmed writes are missing there; keep a copy of this data directory, which has them, and \
         start this node with an empty one"
    ));
}

impl Services {
    /// Adds the end of the log to a response, and with `with_kept` also the last entry that is both committed and
    /// durable.
    pub(super) fn report_log(&self, headers: &mut HeaderMap, with_kept: bool) {
        let (last, committed) = {
            let metrics = self.raft.data_metrics();
            let metrics = metrics.borrow_watched();
            (metrics.last_log, metrics.local_committed)
        };
        headers.insert(auth::LOG_END, last.map_or(0, |id| id.index).into());
        let flushed = with_kept.then(|| self.raft.watch_log_progress().get()?.last_log_id).flatten();
        // Entries of an earlier term may be those that the leader replaces.
        if let Some((flushed, committed)) =
            flushed.zip(committed).filter(|(it, committed)| it.leader_id >= committed.leader_id)
        {
            headers.insert(auth::LOG_KEPT, flushed.index.min(committed.index).into());
        }
    }

    /// Stops this node if the leader with this vote lacks an entry that this node knows to be committed. `ids` are
    /// entries in the log of the leader. Raft rules this out as long as no disk loses what it has acknowledged, but a
    /// node that is started from an old copy of its data breaks that, and openraft notices it only in debug builds.
    pub(super) async fn check_history(
        &self,
        vote: &Vote,
        ids: impl IntoIterator<Item = LogId>,
    ) -> Result<(), RpcError> {
        let (own, committed) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.vote, metrics.local_committed)
        };
        if are_rivals(&own, vote) {
            // The followers of both leaders get here. Only those that are a minority stop.
            if self.has_majority(vote.leader_id.voted_for).await {
                stop_ahead_of_leader(&self.fatal, committed.map_or(0, |id| id.index));
            }
        } else {
            // A deposed leader may lack entries that were committed after its term.
            let is_current = vote.leader_id.term >= own.leader_id.term;
            let Some(committed) = committed.filter(|_| is_current) else { return Ok(()) };
            if ids.into_iter().all(|id| can_share_log(id, committed)) {
                return Ok(());
            }
            stop_ahead_of_leader(&self.fatal, committed.index);
        }
        Err(RpcError(StatusCode::SERVICE_UNAVAILABLE, "the logs contradict each other".into()))
    }

    async fn has_majority(&self, leader: u64) -> bool {
        let peer = self.raft.server_metrics().borrow_watched().membership_config.get_node(&leader).cloned();
        let Some(target) = peer.map(|peer| Target { address: peer.peer_address, node: leader }) else {
            return false;
        };
        let response = ask_read_index(&self.client, &target, RIVAL_TIMEOUT).await;
        matches!(response, ReadIndexResponse::At(_))
    }
}

/// Returns true if two nodes were elected in one term, because a voter has forgotten its vote. Their entries have equal ids.
fn are_rivals(one: &Vote, other: &Vote) -> bool {
    (one.committed && other.committed)
        && one.leader_id.term == other.leader_id.term
        && one.leader_id.voted_for != other.leader_id.voted_for
}

/// Returns true if both entries can be in the same log, in which terms never decrease.
fn can_share_log(one: LogId, other: LogId) -> bool {
    let terms = one.leader_id.term.cmp(&other.leader_id.term);
    terms.is_eq() || terms == one.index.cmp(&other.index)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    #[test]
    fn a_later_entry_of_one_log_never_has_an_earlier_term() {
        for (term, index, fits) in [
            (2, 5, true),
            (2, 15, true),
            (1, 9, true),
            (3, 11, true),
            (3, 10, false),
            (3, 9, false),
            (1, 10, false),
            (1, 11, false),
        ] {
            assert_eq!(can_share_log(log_id(term, index), log_id(2, 10)), fits, "{term}/{index}");
        }
    }
}
