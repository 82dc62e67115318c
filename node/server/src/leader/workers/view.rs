//! What the leader knows of workers. It remembers them, because the node that has received a request can fail.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use campanile_core::roster::WorkerKey;
use tokio::time::Instant;

use crate::worker_registry::{Announcement, SeenWorker};

/// A worker is live if it has sent any request within this time.
pub(in crate::leader) const LIVE_FOR: Duration = Duration::from_secs(120);

/// The workers that the nodes have reported in this term. The leader remembers them, because the node that received
/// their requests can fail.
///
/// Ages are measured up to the start of the last update, so that a node that hangs makes no worker look silent.
#[derive(Debug)]
pub(super) struct View {
    workers: BTreeMap<WorkerKey, Sighting>,
    /// A worker is present if it has asked for work within this time.
    grace_period: Duration,
    /// A new leader does not know when the workers in the state were last seen, and assumes this time.
    started_at: Instant,
    updated_at: Instant,
}

#[derive(Debug)]
struct Sighting {
    said: Announcement,
    /// When it last asked for work or signed off.
    asked_at: Instant,
    /// When it last sent any request, including a heartbeat.
    seen_at: Instant,
}

impl View {
    pub(super) fn new(grace_period: Duration) -> Self {
        let now = Instant::now();
        Self { workers: BTreeMap::new(), grace_period, started_at: now, updated_at: now }
    }

    pub(super) fn grace_period(&self) -> Duration {
        self.grace_period
    }

    /// Starts an update, and forgets the workers that no longer matter.
    pub(super) fn advance(&mut self) {
        let (now, longest) = (Instant::now(), self.grace_period.max(LIVE_FOR));
        self.workers.retain(|_, worker| now.duration_since(worker.seen_at) <= longest);
        self.updated_at = now;
    }

    /// Records a worker from the response to a poll that was sent `at` this time.
    pub(super) fn record(&mut self, worker: SeenWorker, at: Instant) {
        let (key, before) = (worker.key(), |age| at.checked_sub(age).unwrap_or(at));
        let mut asked_at = before(worker.asked_ago());
        let mut seen_at = before(Duration::from_millis(worker.idle_ms));
        if let Some(known) = self.workers.get(&key) {
            (asked_at, seen_at) = (asked_at.max(known.asked_at), seen_at.max(known.seen_at));
        }
        self.workers.insert(key, Sighting { said: worker.said, asked_at, seen_at });
    }

    /// Returns the workers that ask for work.
    pub(super) fn present(&self) -> impl Iterator<Item = (&WorkerKey, &Announcement)> {
        let is_present =
            |worker: &Sighting| !worker.said.has_left && self.age(worker.asked_at) < self.grace_period;
        self.workers.iter().filter(move |(_, worker)| is_present(worker)).map(|(key, it)| (key, &it.said))
    }

    /// Returns true if a worker has certainly not asked for work for too long.
    pub(super) fn is_silent(&self, key: &WorkerKey) -> bool {
        let asked_at = self.workers.get(key).map_or(self.started_at, |worker| worker.asked_at);
        self.age(asked_at.max(self.started_at)) >= self.grace_period
    }

    /// Returns the live workers of a queue by name, with their announcements. A new leader adds those of `listed` that
    /// may still be live.
    pub(super) fn live<'a>(
        &'a self,
        queue: &Arc<str>,
        listed: &'a [Arc<str>],
    ) -> BTreeMap<&'a Arc<str>, Option<&'a Announcement>> {
        let assumed = if self.age(self.started_at) <= LIVE_FOR { listed } else { &[] };
        let mut live: BTreeMap<_, _> = assumed.iter().map(|name| (name, None)).collect();
        let of_queue =
            self.workers.range((queue.clone(), Arc::from(""))..).take_while(|(key, _)| key.0 == *queue);
        for ((_, name), worker) in of_queue {
            if worker.said.has_left {
                live.remove(name);
            } else if self.age(worker.seen_at) <= LIVE_FOR {
                live.insert(name, Some(&worker.said));
            }
        }
        live
    }

    fn age(&self, at: Instant) -> Duration {
        self.updated_at.saturating_duration_since(at)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const GRACE_PERIOD: Duration = Duration::from_secs(60);

    /// Updates the view after some seconds. A worker is a name, and the seconds since it has asked and was seen.
    async fn update(view: &mut View, seconds: u64, workers: &[(&str, u64, u64)]) {
        advance(Duration::from_secs(seconds)).await;
        view.advance();
        for &(name, asked, seen) in workers {
            let said = Announcement { has_left: name == "left", ..Announcement::default() };
            let (idle_ms, asked_ms) = (seen * 1000, Some(asked * 1000));
            view.record(
                SeenWorker { queue: "q".into(), name: name.into(), said, idle_ms, asked_ms },
                Instant::now(),
            );
        }
    }

    fn live(view: &View, listed: &[&str]) -> String {
        let listed: Vec<Arc<str>> = listed.iter().map(|name| Arc::from(*name)).collect();
        view.live(&"q".into(), &listed).keys().map(|name| name.to_string()).collect::<Vec<_>>().join(" ")
    }

    fn is_silent(view: &View, name: &str) -> bool {
        view.is_silent(&("q".into(), name.into()))
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_leader_gives_known_workers_time_unless_they_have_signed_off() {
        let mut view = View::new(GRACE_PERIOD);
        update(&mut view, 59, &[("left", 0, 0)]).await;
        assert_eq!((live(&view, &["left", "unseen"]), is_silent(&view, "unseen")), ("unseen".into(), false));
        update(&mut view, 1, &[]).await;
        assert_eq!((is_silent(&view, "unseen"), view.present().count()), (true, 0));
        update(&mut view, 61, &[]).await;
        assert_eq!(live(&view, &["unseen"]), "");
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_counts_after_its_node_has_failed() {
        let mut view = View::new(GRACE_PERIOD);
        update(&mut view, 300, &[("w", 0, 0)]).await;
        update(&mut view, 59, &[("w", 200, 200)]).await;
        assert_eq!((is_silent(&view, "w"), view.present().count()), (false, 1));
        update(&mut view, 61, &[]).await;
        assert_eq!((is_silent(&view, "w"), live(&view, &[])), (true, "w".into()));
        update(&mut view, 1, &[]).await;
        assert_eq!((live(&view, &["w"]), view.workers.len()), (String::new(), 0));
    }

    #[tokio::test(start_paused = true)]
    async fn heartbeats_keep_a_worker_live_but_not_present() {
        let mut view = View::new(GRACE_PERIOD);
        update(&mut view, 300, &[("w", 200, 1)]).await;
        assert_eq!((live(&view, &[]), is_silent(&view, "w"), view.present().count()), ("w".into(), true, 0));
    }
}
