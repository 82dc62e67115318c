//! Asks the other nodes whether they are fit, logs changes, and gives the leadership to a fitter node.

use std::sync::Arc;
use std::time::Duration;

use campanile_raft::runtime::poll_interval;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::Service;
use crate::fitness::{Cause, Difference, Fitness, NodeFitness};

/// Time between two checks of this node.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Time between two requests to the other nodes. While one has never answered, it is [`CHECK_INTERVAL`].
const ASK_INTERVAL: Duration = Duration::from_secs(1);
/// A change is logged when it has lasted this long. Each start, and each clock near its limit, would fill the log
/// otherwise.
const LOGGED_AFTER: Duration = Duration::from_secs(1);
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

impl Service {
    /// Watches the fitness of all nodes until `stop`.
    pub(crate) async fn watch_fitness(self: Arc<Self>, stop: CancellationToken) {
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            () = self.ask_other_nodes() => {}
            () = self.check_own_fitness() => {}
        }
    }

    async fn ask_other_nodes(&self) {
        let mut logged: Vec<Difference> = Vec::new();
        loop {
            self.collect_reports().await;
            let fitness = self.cluster.fitness();
            let differences = fitness.differences();
            for difference in differences.iter().filter(|difference| !logged.contains(difference)) {
                tracing::warn!("{difference}");
            }
            logged = differences;
            sleep(poll_interval(CHECK_INTERVAL)).await;
            if !self.cluster.fitness().has_unknown_voter() {
                sleep(poll_interval(ASK_INTERVAL - CHECK_INTERVAL)).await;
            }
        }
    }

    async fn check_own_fitness(&self) {
        let (mut log, mut backoff) = (FitnessLog::default(), StepDownBackoff::default());
        loop {
            sleep(poll_interval(CHECK_INTERVAL)).await;
            let fitness = self.cluster.fitness();
            log.update(&fitness.own);
            let successor = self.fitter_successor(&fitness);
            let is_due = backoff.is_due(successor.is_some(), Instant::now());
            let Some((to, unfit)) = successor.zip(fitness.own.unfit()).filter(|_| is_due) else { continue };
            let why = &unfit.detail;
            match self.cluster.transfer_leadership(Some(to.id)).await {
                Ok(()) => {
                    tracing::warn!(to = to.id.0, why, "leadership transferred because this node is not ready")
                }
                Err(error) => {
                    tracing::warn!(%error, why, "cannot transfer the leadership yet, although this node is not ready")
                }
            }
        }
    }

    /// Returns the node that should lead in place of this one.
    fn fitter_successor<'a>(&self, fitness: &'a Fitness) -> Option<&'a NodeFitness> {
        fitness.own.unfit().filter(|_| self.cluster.is_leader())?;
        let nodes = self.cluster.status().nodes;
        let lag =
            |fitter: &NodeFitness| nodes.iter().find(|node| node.id == fitter.id.0 && node.is_up())?.lag;
        let lacks_space = |node: &NodeFitness| {
            let free = node.statement.as_ref().and_then(|statement| statement.free_disk);
            free.zip(self.disk.limit()).is_some_and(|(free, limit)| free < limit)
        };
        // A full disk is worse than a missing key, and such a successor would only hand the leadership back.
        let able = fitness.fitter_voters().filter(|node| fitness.own.would_stop_jobs() || !lacks_space(node));
        let able = able.filter_map(|node| Some((node, lag(node)?)));
        let best =
            able.min_by_key(|(node, lag)| (fitness.order_of_succession(node.id), lacks_space(node), *lag));
        best.map(|(node, _)| node)
    }
}

/// Logs each change of the fitness of this node once.
#[derive(Default)]
struct FitnessLog {
    logged: Option<Cause>,
    /// Another state than the logged one, and since when it lasts.
    changed: Option<(Option<Cause>, Instant)>,
}

impl FitnessLog {
    fn update(&mut self, own: &NodeFitness) {
        let cause = own.unfit().map(|unfit| unfit.cause);
        self.changed.take_if(|(other, _)| *other != cause);
        if cause == self.logged
            || self.changed.get_or_insert((cause, Instant::now())).1.elapsed() < LOGGED_AFTER
        {
            return;
        }
        (self.logged, self.changed) = (cause, None);
        match own.unfit() {
            Some(unfit) if unfit.cause.lacks_data() => {
                tracing::warn!("this node is not ready: {}", unfit.detail)
            }
            Some(unfit) => tracing::error!("this node is not ready: {}", unfit.detail),
            None => tracing::info!("this node is ready again"),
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
        assert!(!step_down_backoff.is_due(false, later), "the node is fit");
        assert!(step_down_backoff.is_due(true, later), "unfit again: transfer at once");
        assert!(!step_down_backoff.is_due(true, later + Duration::from_millis(999)));
    }
}
