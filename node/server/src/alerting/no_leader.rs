//! Alerts when this node has had no leader for the grace period. Nothing can be committed then, so each node sends this
//! alert by itself, under the same key.
//!
//! The node resolves its alert when it has a leader again. In case it has been restarted by then, the leader resolves the
//! page too, with the end of the outage or of the node's absence.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use campanile_core::definition::NoticeKind;
use campanile_core::format::Needs;
use campanile_core::id::{LogIndex, NodeId};
use campanile_core::machine::Machine;
use campanile_core::notice::Notice;
use futures_util::future::join_all;
use tokio::time::sleep;

use super::message::{self, UnsentNotice};
use super::problems::CHECKS;
use super::sender::in_time;
use super::{NO_LEADER, Notifier, audience};
use crate::clock::Clock;

/// Runs forever. `read` returns the state of this node, and whether it has a leader with a quorum.
pub(crate) async fn watch_leader(
    notifier: Arc<Notifier>,
    clock: Clock,
    node: NodeId,
    read: impl Fn() -> (Arc<Machine>, bool) + Send,
) {
    let grace_period = notifier.pace.grace_period;
    let text = format!(
        "node {node} has had no leader for {grace_period}, so no jobs run unless other nodes have a quorum: check the nodes and their network"
    );
    let mut misses = 0;
    let mut alerted = BTreeSet::new();
    loop {
        sleep(Duration::from_millis(grace_period.as_millis() / CHECKS)).await;
        let (machine, has_leader) = read();
        // A node that has never had a leader is still being set up.
        misses = if has_leader || machine.epoch().0 == 0 { 0 } else { misses + 1 };
        let kind = match misses {
            0 if !alerted.is_empty() => NoticeKind::ClusterRecovered(Needs),
            ..=CHECKS => continue,
            _ => NoticeKind::ClusterProblem(Needs),
        };
        let notice = Notice::about_cluster(kind, &text, LogIndex(machine.epoch().0), clock.now());
        let mut recipients = BTreeSet::new();
        for settings in notifier.settings(&machine, None, None).into_iter().flat_map(|(_, all)| all) {
            let all = notifier.recipients(&machine, [&settings]).into_iter();
            recipients
                .extend(all.filter(|recipient| audience::interest(&settings, recipient, &notice).is_some()));
        }
        alerted.retain(|recipient| recipients.contains(recipient));
        recipients.retain(|recipient| alerted.contains(recipient) == has_leader);

        let unsent = [UnsentNotice { notice: Arc::new(notice), count: 1 }];
        let mut event = message::event(&unsent[0], &machine);
        event.reason = Some(text.clone());
        event.problem = Some(NO_LEADER.into());
        let message = message::compose(&notifier.cluster, &unsent, vec![event], 1);
        let results = join_all(recipients.iter().map(|it| in_time(notifier.send(it, &message)))).await;
        for (recipient, result) in recipients.into_iter().zip(results) {
            match result {
                Err(error) if !error.is_permanent => {
                    tracing::debug!(%recipient, error.why, "cannot send a notification; retrying")
                }
                _ if has_leader => _ = alerted.remove(&recipient),
                _ => _ = alerted.insert(recipient),
            }
        }
    }
}
