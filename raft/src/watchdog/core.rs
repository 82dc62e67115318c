//! Watches openraft's core, and stops the node when it has ended.
//!
//! The core ends by itself when storage fails, and reports this in its metrics. When it panics, the metrics
//! end without a report. This watchdog also records when a quorum last answered this node as a leader.

use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

use campanile_core::id::Term;
use campanile_storage::log::Log;
use openraft::metrics::RaftMetrics;
use tokio_util::sync::CancellationToken;

use crate::fatal::{Fatal, with_cause};
use crate::leader_contact::LeaderContact;
use crate::runtime::watch;
use crate::types::TypeConfig;

/// How long a panicking task may take to record its message.
const UNWINDING: Duration = Duration::from_secs(5);

/// Watches until consensus has ended. `stop` is cancelled when the node stops it on purpose.
pub(crate) async fn serve(
    mut metrics: watch::Receiver<RaftMetrics<TypeConfig>>,
    log: Log,
    leader_contact: Arc<LeaderContact>,
    fatal: Fatal,
    stop: CancellationToken,
) {
    let reason = loop {
        let (stopped, led) = {
            let metrics = metrics.borrow_and_update();
            let stopped = metrics.running_state.as_ref().err().map(ToString::to_string);
            (stopped, metrics.last_quorum_acked.map(|at| (Term(metrics.current_term), at.age())))
        };
        if let Some((term, at)) = led.and_then(|(term, age)| Some((term, Instant::now().checked_sub(age)?))) {
            leader_contact.record(term, at);
        }
        if let Some(why) = stopped {
            break why;
        }
        if metrics.changed().await.is_err() {
            break "consensus has ended".into();
        }
    };
    if stop.is_cancelled() {
        return;
    }
    // The log has a more readable error.
    if let Some(error) = log.error() {
        return fatal.stop(with_cause(&error));
    }
    // A panic closes the channels of its task, and so ends the core, before the task records its message.
    let _ = timeout(UNWINDING, fatal.watch().wait_for(Option::is_some)).await;
    fatal.stop(reason);
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use campanile_core::machine::Machine;
    use campanile_storage::log::{Limits, MemoryDisk, MemoryLog};

    use super::*;
    use crate::view::AppliedState;

    /// Ends consensus without an error. Returns why the node stops if a panic is recorded a second later.
    async fn reason_with(panic: Option<&str>) -> Option<String> {
        let store = Box::new(MemoryLog::open(&MemoryDisk::default()));
        let (log, _writer) = Log::without_thread(store, Limits::default()).unwrap();
        let (sender, metrics) = watch::channel(RaftMetrics::new_initial(1));
        let fatal = Fatal::default();
        let leader_contact = Arc::new(LeaderContact::new(Arc::new(AppliedState::new(Machine::default()))));
        let watching =
            tokio::spawn(serve(metrics, log, leader_contact, fatal.clone(), CancellationToken::new()));
        drop(sender);
        tokio::time::sleep(Duration::from_secs(1)).await;
        panic.into_iter().for_each(|message| fatal.stop(message));
        watching.await.unwrap();
        fatal.reason()
    }

    #[tokio::test(start_paused = true)]
    async fn the_node_stops_if_consensus_ends_without_an_error() {
        assert_eq!(reason_with(None).await.as_deref(), Some("consensus has ended"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_panic_is_the_reason_even_if_consensus_ends_before_it_is_recorded() {
        assert_eq!(reason_with(Some("consensus panicked")).await.as_deref(), Some("consensus panicked"));
    }
}
