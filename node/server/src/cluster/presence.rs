//! Decides whether a worker is present.
//!
//! A worker is **present** while it asks for work, or holds a lease and may therefore be too busy to ask. Placement and all
//! explanations use only that. The longer a worker is silent, the more follows:
//!
//! | silent for | |
//! |---|---|
//! | [`NEXT_REQUEST_WITHIN`] | it is no longer present, unless it holds a lease |
//! | the grace period | a permanent worker is reported as away |
//! | [`LIVE_FOR`] | it gets no firings of schedules with `deliver: every_worker` |
//! | [`LISTED_FOR`] | the nodes forget it |

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use campanile_core::machine::Machine;
use campanile_core::model::attempt::Holder;
use campanile_core::model::firing::Firing;
use campanile_core::model::queue::Namespaces;
use campanile_core::primitives::format::Since;
use campanile_core::primitives::time::Timestamp;
use campanile_core::query::owner::Owner;
use campanile_core::query::worker::{Job, Obstacle, can_run};
use campanile_core::state::roster::{WorkerKey, WorkerProfile, function_hash};
use tokio::time::Instant;

use super::worker_registry::{Announcement, SeenWorker};

/// A worker with a free slot sends its next request within this time after a response.
pub(super) const NEXT_REQUEST_WITHIN: Duration = Duration::from_secs(3);
pub(crate) const LIVE_FOR: Duration = Duration::from_secs(120);
pub(super) const LISTED_FOR: Duration = Duration::from_secs(600);

/// The maximum number of leases that are read to find the busy workers of a queue.
const MAX_LEASES_READ: usize = 10_000;

/// A worker of a queue, with all that the nodes and the replicated state know about it.
#[derive(Debug, Clone)]
pub(crate) struct KnownWorker {
    pub(crate) name: Arc<str>,
    pub(crate) profile: WorkerProfile,
    pub(crate) is_present: bool,
    /// True for a permanent worker whose absence was reported.
    pub(crate) is_away: bool,
    /// The firings that it has leased.
    pub(crate) running: Vec<Arc<Firing>>,
}

impl KnownWorker {
    /// Returns the workers of a queue by name: those that the nodes have `seen`, permanent and paused ones, and the holders of
    /// leases.
    pub(crate) fn all(machine: &Machine, queue: &Arc<str>, seen: &[SeenWorker]) -> Vec<Self> {
        let mut running = BTreeMap::<_, Vec<_>>::new();
        let of_queue = leases(machine).take(MAX_LEASES_READ).filter(|((other, _), _)| other == queue);
        for ((_, name), firing) in of_queue.take(machine.due().queued().counts(queue).leased as usize) {
            running.entry(name).or_default().push(Arc::clone(firing));
        }
        // Each source is more recent or more exact than those before it.
        let mut profiles: BTreeMap<_, _> =
            running.iter().map(|(name, firings)| (name.clone(), inferred(machine, &firings[0]))).collect();
        let roster = machine.roster();
        profiles.extend(roster.paused_in(queue).map(|(name, it)| (name.clone(), it.profile.clone())));
        profiles.extend(roster.workers_in(queue).map(|(name, it)| (name.clone(), it.profile.clone())));
        profiles.extend(
            seen.iter().filter(|it| !it.said.has_left).map(|it| (it.name.clone(), it.said.profile())),
        );
        let seen: BTreeMap<_, _> = seen.iter().map(|worker| (&worker.name, worker)).collect();
        let worker = |(name, profile): (Arc<str>, WorkerProfile)| {
            let running = running.remove(&name).unwrap_or_default();
            let is_away = roster.workers().get(&(queue.clone(), name.clone())).is_some_and(|it| it.is_away);
            let is_present = match seen.get(&name) {
                Some(seen) if seen.said.has_left => false,
                Some(seen) if seen.is_polling => true,
                Some(_) | None => !running.is_empty() && !is_away,
            };
            Self { name, profile, is_present, is_away, running }
        };
        profiles.into_iter().map(worker).collect()
    }

    pub(crate) fn can_run(&self, machine: &Machine, job: Job<'_>, now: Timestamp) -> Result<(), Obstacle> {
        can_run(machine, (&self.name, &self.profile), job, now)
    }

    /// Returns true if a job that avoids another worker for a reason can wait for this one.
    pub(crate) fn is_alternative(
        &self,
        machine: &Machine,
        job: Job<'_>,
        reason: Obstacle,
        now: Timestamp,
    ) -> bool {
        self.is_present
            && match self.can_run(machine, job, now) {
                // It may be the only one that can start the firing.
                Err(Obstacle::Paused) => reason == Obstacle::Refused,
                Err(Obstacle::Failed) => matches!(reason, Obstacle::Outlier(_)),
                result => result.is_ok(),
            }
    }
}

/// The workers of a queue. A fleet has few kinds of workers, so most questions need not look at each of them.
#[derive(Debug)]
pub(crate) struct Fleet {
    /// By name.
    pub(crate) workers: Vec<KnownWorker>,
    /// The position of the first worker of each kind, in order, with the number of workers of that kind.
    kinds: Vec<(usize, usize)>,
}

impl Fleet {
    pub(crate) fn new(machine: &Machine, queue: &Arc<str>, workers: Vec<KnownWorker>) -> Self {
        let (roster, mut kinds) = (machine.roster(), BTreeMap::new());
        for (position, KnownWorker { name, profile, is_present, is_away, running }) in
            workers.iter().enumerate()
        {
            let is_singled_out = roster.pause_for(queue, name, &profile.namespaces).is_some()
                || roster.outliers().of(queue, name, machine.clock()).next().is_some();
            let WorkerProfile { labels, namespaces, functions, owned_in } = profile;
            let abilities = (labels, &namespaces.0, &functions.0, owned_in.0.as_ref().map(|it| &it.0));
            let kind = (is_singled_out.then_some(name), abilities, is_present, is_away, running.is_empty());
            kinds.entry(kind).or_insert((position, 0)).1 += 1;
        }
        let mut kinds = Vec::from_iter(kinds.into_values());
        kinds.sort_unstable();
        Self { workers, kinds }
    }

    /// Returns the positions of workers that stand for all, each with the number of those to which a job is the same.
    pub(crate) fn samples(&self, job: Job<'_>) -> Cow<'_, [(usize, usize)]> {
        let names_workers = job.firing.is_some_and(|it| it.worker.is_some() || it.placement.0.is_some());
        match names_workers {
            true => (0..self.workers.len()).map(|position| (position, 1)).collect(),
            false => Cow::Borrowed(&self.kinds),
        }
    }
}

/// Returns the profile of a worker that no node remembers: it can run jobs like the one that it runs.
fn inferred(machine: &Machine, firing: &Firing) -> WorkerProfile {
    let owner = machine.schedule(firing.id.uid).map(|schedule| match Owner::of(machine, schedule) {
        Owner::Recorded(namespace) | Owner::Inferred(namespace) => namespace,
        Owner::Local | Owner::Unknown => schedule.name.namespace(),
    });
    let selection = firing.definition.target.queue_target().and_then(|target| target.workers.as_ref());
    WorkerProfile {
        labels: selection.map(|selection| selection.labels.clone()).unwrap_or_default(),
        namespaces: Namespaces(vec![owner.unwrap_or_default().into()]),
        functions: Since(
            selection.iter().filter_map(|it| it.handler.0.as_deref()).map(function_hash).collect(),
        ),
        owned_in: Since(Some(Namespaces::default())),
    }
}

/// Returns the firings that workers have leased, each with its worker.
pub(crate) fn leases(machine: &Machine) -> impl Iterator<Item = (WorkerKey, &Arc<Firing>)> {
    machine.due().leases().filter_map(|(_, id)| {
        let firing = machine.firing(id)?;
        let Holder::Worker(worker) = &firing.lease()?.holder else { return None };
        Some(((firing.definition.target.queue()?.clone(), worker.clone()), firing))
    })
}

/// The workers that the nodes have reported to the leader in its term. It remembers them, because the node that received
/// their requests can fail.
///
/// Ages are measured up to the start of the last update, so that a node that hangs makes no worker look silent.
#[derive(Debug)]
pub(crate) struct View {
    workers: BTreeMap<WorkerKey, Sighting>,
    /// A permanent worker is away if it has not asked for work within this time.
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
    pub(crate) fn new(grace_period: Duration) -> Self {
        let now = Instant::now();
        Self { workers: BTreeMap::new(), grace_period, started_at: now, updated_at: now }
    }

    pub(crate) fn grace_period(&self) -> Duration {
        self.grace_period
    }

    /// Starts an update, and forgets the workers that no longer matter.
    pub(crate) fn advance(&mut self) {
        let (now, longest) = (Instant::now(), self.grace_period.max(LIVE_FOR));
        self.workers.retain(|_, worker| now.duration_since(worker.seen_at) <= longest);
        self.updated_at = now;
    }

    /// Records a worker from the response to a poll that was sent `at` this time.
    pub(crate) fn record(&mut self, worker: SeenWorker, at: Instant) {
        let (key, before) = (worker.key(), |age| at.checked_sub(age).unwrap_or(at));
        let mut asked_at = before(worker.asked_ago());
        let mut seen_at = before(Duration::from_millis(worker.idle_ms));
        if let Some(known) = self.workers.get(&key) {
            (asked_at, seen_at) = (asked_at.max(known.asked_at), seen_at.max(known.seen_at));
        }
        self.workers.insert(key, Sighting { said: worker.said, asked_at, seen_at });
    }

    /// Returns the workers that have asked for work within the grace period.
    pub(crate) fn not_silent(&self) -> impl Iterator<Item = (&WorkerKey, &Announcement)> {
        let has_asked =
            |worker: &Sighting| !worker.said.has_left && self.age(worker.asked_at) < self.grace_period;
        self.workers.iter().filter(move |(_, worker)| has_asked(worker)).map(|(key, it)| (key, &it.said))
    }

    /// Returns true if a worker has certainly not asked for work for too long.
    pub(crate) fn is_silent(&self, key: &WorkerKey) -> bool {
        let asked_at = self.workers.get(key).map_or(self.started_at, |worker| worker.asked_at);
        self.age(asked_at.max(self.started_at)) >= self.grace_period
    }

    /// Returns the live workers of a queue by name, with their announcements. A new leader adds those of `listed` that
    /// may still be live.
    pub(crate) fn live<'a>(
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
            let (idle_ms, asked_ms) = (seen * 1000, asked * 1000);
            view.record(
                SeenWorker {
                    queue: "q".into(),
                    name: name.into(),
                    said,
                    idle_ms,
                    asked_ms,
                    is_polling: false,
                    processes: Vec::new(),
                },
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
        assert_eq!((is_silent(&view, "unseen"), view.not_silent().count()), (true, 0));
        update(&mut view, 61, &[]).await;
        assert_eq!(live(&view, &["unseen"]), "");
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_counts_after_its_node_has_failed() {
        let mut view = View::new(GRACE_PERIOD);
        update(&mut view, 300, &[("w", 0, 0)]).await;
        update(&mut view, 59, &[("w", 200, 200)]).await;
        assert_eq!((is_silent(&view, "w"), view.not_silent().count()), (false, 1));
        update(&mut view, 61, &[]).await;
        assert_eq!((is_silent(&view, "w"), live(&view, &[])), (true, "w".into()));
        update(&mut view, 1, &[]).await;
        assert_eq!((live(&view, &["w"]), view.workers.len()), (String::new(), 0));
    }

    #[tokio::test(start_paused = true)]
    async fn heartbeats_keep_a_silent_worker_live() {
        let mut view = View::new(GRACE_PERIOD);
        update(&mut view, 300, &[("w", 200, 1)]).await;
        assert_eq!(
            (live(&view, &[]), is_silent(&view, "w"), view.not_silent().count()),
            ("w".into(), true, 0)
        );
    }
}
