//! Alerts when this node has had no leader for the grace period, or leads and cannot get an entry committed within it. The
//! usual alerts need a commit, so each node sends this one by itself, under the same key.
//!
//! The node resolves its alert when entries are committed again. In case it has been restarted by then, the leader resolves
//! the page too, with the end of the outage. It also does so when it reports a lost node, which is then the only problem.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use campanile_api::cluster::ClusterProblem;
use campanile_core::machine::Machine;
use campanile_core::model::definition::NoticeKind;
use campanile_core::primitives::format::Needs;
use campanile_core::primitives::id::{LogIndex, NodeId};
use campanile_core::primitives::time::Span;
use campanile_core::state::notice::Notice;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::message::{self, UnsentNotice};
use super::pace::CHECKS;
use super::sender::in_time;
use super::{NO_LEADER, Notifier, Recipient, audience};
use crate::clock::Clock;
use crate::history::pending::Waits;

/// Runs forever. `read` returns the state of this node, and how long its entries wait for their commit. The latter is
/// `None` without a leader that has a quorum.
pub(crate) async fn watch_leader(
    notifier: Arc<Notifier>,
    clock: Clock,
    node: NodeId,
    read: impl Fn() -> (Arc<Machine>, Option<Duration>) + Send,
) {
    let grace_period = notifier.pace.grace_period;
    let grace = Duration::from_millis(grace_period.as_millis());
    let interval = Duration::from_millis(grace_period.as_millis() / CHECKS);
    let mut outage = Duration::ZERO;
    let mut had_leader = false;
    // The channels that have the alert, each with the time when it was last sent.
    let mut alerted = BTreeMap::new();
    let page_repeat = Duration::from_millis(notifier.pace.page_repeat.as_millis());
    loop {
        sleep(interval).await;
        let (machine, commit_delay) = read();
        let is_over = match commit_delay {
            // A node that has never had a leader is still being set up.
            _ if machine.epoch().0 == 0 => continue,
            // The next check would be too late.
            Some(delay) if delay + interval > grace => {
                outage = outage.max(delay);
                false
            }
            Some(delay) => {
                outage = delay;
                true
            }
            None => {
                outage += interval;
                if outage <= grace {
                    continue;
                }
                false
            }
        };
        if is_over && alerted.is_empty() {
            continue;
        }
        if alerted.is_empty() {
            had_leader = commit_delay.is_some();
        }
        let kind =
            if is_over { NoticeKind::ClusterRecovered(Needs) } else { NoticeKind::ClusterProblem(Needs) };
        let (summary, remedy) = describe(node, grace_period, had_leader);
        let text = format!("{summary}: {remedy}");
        let notice = Notice::about_cluster(kind, &text, LogIndex(machine.epoch().0), clock.now());
        let mut recipients = BTreeSet::new();
        for settings in notifier.settings(&machine, None, None).into_iter().flat_map(|(_, all)| all) {
            let all = notifier.recipients(&machine, [&settings]).into_iter();
            recipients
                .extend(all.filter(|recipient| audience::interest(&settings, recipient, &notice).is_some()));
        }
        alerted.retain(|recipient, _| recipients.contains(recipient));
        recipients.retain(|recipient| match alerted.get(recipient) {
            None => !is_over,
            Some(sent_at) => {
                is_over
                    || matches!(recipient, Recipient::PagerDuty(_))
                        && Instant::now() - *sent_at >= page_repeat
            }
        });

        let unsent = [UnsentNotice { notice: Arc::new(notice), count: 1 }];
        let mut event = message::event(&unsent[0], Waits::new(&machine));
        event.reason = Some(text);
        event.summary = Some(summary);
        event.problem_kind = Some(ClusterProblem::JOBS_STOPPED.into());
        event.problem = Some(NO_LEADER.into());
        let message = message::compose(&notifier.cluster, &unsent, vec![event], 1);
        let results = join_all(recipients.iter().map(|it| in_time(notifier.send(it, &message)))).await;
        for (recipient, result) in recipients.into_iter().zip(results) {
            match result {
                Err(error) if !error.is_permanent => {
                    tracing::debug!(%recipient, error.why, "cannot send a notification; retrying")
                }
                _ if is_over => _ = alerted.remove(&recipient),
                _ => _ = alerted.insert(recipient, Instant::now()),
            }
        }
    }
}

/// Returns the problem and its remedy.
fn describe(node: NodeId, grace_period: Span, has_leader: bool) -> (String, &'static str) {
    if has_leader {
        let problem = format!(
            "no jobs start on time, because the leader, node {node}, cannot commit within {grace_period}"
        );
        return (problem, "check the disks of the nodes");
    }
    let problem = format!(
        "node {node} has had no leader for {grace_period}, so no jobs run unless other nodes have a quorum"
    );
    (problem, "check the nodes and their network")
}
