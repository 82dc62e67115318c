//! Sends the notices and the pages of the replicated state while this node leads. A message has the notices for one
//! recipient (a notification channel), one page, or one [digest](super::digest).
//!
//! ```text
//!   notices in the state ──> group by route ──> send when due ──> remove when all have accepted
//! ```
//! The start and the end of a problem are due after the group wait, whatever was sent before. Repetitions wait for the
//! repeat interval ([`Pace::gap`](super::Pace::gap)) after the last message, or go along with the next one.
//!
//! What a recipient has accepted is committed immediately. So a new leader repeats at most a message that was in flight,
//! and loses none.
//!
//! Messages are sent concurrently, with permits that the namespaces share fairly ([`FairSemaphore`]). So a slow recipient
//! delays no other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use campanile_api::cluster::ClusterProblem;
use campanile_core::collections::fair_semaphore::FairSemaphore;
use campanile_core::collections::fair_share::ADMIN;
use campanile_core::machine::Machine;
use campanile_core::machine::command::{IncidentChange, Operation, RemoveNotices};
use campanile_core::model::definition::NoticeKind;
use campanile_core::primitives::format::{Gate, Needs};
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::Timestamp;
use campanile_core::state::incident::{MemberStatus, Page, PageKey, PageStatus, Subject};
use campanile_core::state::notice::{Notice, ReportedNotice};
use campanile_raft::runtime::{self, run_blocking};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::audience::{self, Interest};
use super::digest::{self, Digest, DigestKind};
use super::message::{self, UnsentNotice, is_end};
use super::pace::CHECKS;
use super::{ImpactCache, Notifier, Observer, Recipient, SendError, Sender, commands, paging, refusals};
use crate::clock::Clock;
use crate::cluster::leadership::{LeaderHandle, LeaderTask};
use crate::dispatch::response_verdict::not_before;
use crate::metrics::{Metrics, NotificationResult};

/// Maximum number of messages that are sent at once.
const MAX_CONCURRENT: usize = 32;
/// Upper limit for the `Retry-After` of a recipient.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3600);
/// Minimum number of retries before a message is given up, however old its notices are.
const MIN_RETRIES: u32 = 5;
/// Maximum number of notices that one log entry removes.
const MAX_REMOVED_PER_ENTRY: usize = 1_000;
/// Maximum number of ends in a message to PagerDuty. Each is a request, and a retry repeats all of them.
const MAX_RESOLVES: usize = 20;

/// Sends messages while this node leads.
pub(crate) struct NotificationTask<O> {
    leader_handle: O,
    clock: Clock,
    notifier: Arc<Notifier>,
    sender: Sender,
    metrics: Arc<Metrics>,
    routes: BTreeMap<Route, RouteState>,
    permits: FairSemaphore,
    sending: FuturesUnordered<BoxFuture<'static, (Message, Result<(), SendError>)>>,
    /// Number of events that the state had to drop when it was last checked.
    dropped: u64,
    /// When to look for digests next.
    digests_at: Instant,
}

/// The notices that share messages: all alerts for a recipient, or the output of one schedule for it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Route {
    recipient: Recipient,
    output_of: Option<ScheduleUid>,
}

/// What a route has accepted, and when it can get the next message.
#[derive(Default)]
struct RouteState {
    /// Covers the time until the state knows it too, and format versions that cannot store it.
    accepted: BTreeMap<(ScheduleUid, NoticeKind), ReportedNotice>,
    /// For each notice that was sent, the end of its repeat interval. Until then, another one of its kind is a
    /// repetition.
    recent: BTreeMap<(ScheduleUid, NoticeKind), Instant>,
    /// The end of the repeat interval after the last message.
    repeat_at: Option<Instant>,
    /// The end of the backoff after a failed message.
    retry_at: Option<Instant>,
    /// The earliest time of the next digest.
    digest_at: Option<Instant>,
    /// Number of failed messages in a row.
    failures: u32,
    /// Whether a message is on its way.
    is_sending: bool,
}

/// The notices for one route, or else a page or a digest.
struct Message {
    /// The namespace that its permit is charged to: that of its first schedule.
    namespace: Arc<str>,
    route: Route,
    unsent: Vec<UnsentNotice>,
    page: Option<(PageKey, Page)>,
    digest: Option<Digest>,
}

/// Notices by what happens to them next.
#[derive(Default)]
struct Outbox {
    unsent: BTreeMap<Route, Vec<UnsentNotice>>,
    /// The schedules with the start of a problem that must wait.
    waiting: BTreeSet<ScheduleUid>,
    /// Accepted by all recipients.
    done: Vec<ReportedNotice>,
}

impl<O: LeaderHandle> NotificationTask<O> {
    /// Creates the task for one term as leader.
    pub(crate) fn new(leader_handle: O, clock: Clock, sender: Sender, metrics: Arc<Metrics>) -> Self {
        let (state, notifier) = (leader_handle.state(), Arc::clone(&sender.notifier));
        let dropped = state.notices().dropped();
        let (routes, permits, sending) =
            (BTreeMap::new(), FairSemaphore::new(MAX_CONCURRENT), FuturesUnordered::new());
        Self {
            leader_handle,
            clock,
            notifier,
            sender,
            metrics,
            routes,
            permits,
            sending,
            dropped,
            digests_at: Instant::now(),
        }
    }
}

impl<O: LeaderHandle> LeaderTask for NotificationTask<O> {
    async fn step(&mut self) {
        let view = self.leader_handle.state();
        self.report_dropped(&view);
        let now = self.clock.now().max(view.clock());
        let outbox = if view.notices().is_empty() {
            Outbox::default()
        } else {
            run_blocking(|| self.group(&view, now))
        };
        let digests = self.digests(&view, &outbox, now);
        self.remove(outbox.done).await;
        for message in self.due(outbox.unsent, now).into_iter().chain(digests) {
            self.send(&view, message);
        }
        let has_pages = self.send_pages(&view);
        let next_check = Instant::now() + runtime::poll_interval(self.notifier.pace.poll);
        while let Ok(Some((message, result))) = timeout_at(next_check, self.sending.next()).await {
            let is_sent = result.is_ok();
            let changes = self.record(&message, result, self.clock.now().max(view.clock()));
            let mut is_recorded = true;
            for body in commands(&changes) {
                is_recorded &=
                    self.leader_handle.propose(self.clock.now(), move |_, _| Some(body)).await.is_ok();
            }
            if !is_recorded {
                // Without its receipts, the recipient would get the same news again and again.
                self.routes.entry(message.route.clone()).or_default().digest_at =
                    Some(Instant::now() + self.notifier.pace.gap);
            }
            // The commit has shown that there is a leader, so a node that has paged for the lack of one is only cut off.
            if is_sent && is_recorded && pages_for_lost_node(&view, &message) {
                let (sender, service) = (self.sender.clone(), message.route.recipient.clone());
                runtime::spawn(async move { sender.resolve_no_leader(&service).await });
            }
            if is_recorded && message.page.is_some() && Instant::now() < next_check {
                self.send_pages(&self.leader_handle.state());
            }
        }
        sleep_until(next_check).await;
        if view.notices().is_empty() && !has_pages && self.sending.is_empty() {
            let _ = timeout_at(self.digests_at, self.leader_handle.wait_applied(view.applied())).await;
        }
    }
}

impl<O: LeaderHandle> NotificationTask<O> {
    fn report_dropped(&mut self, view: &Machine) {
        let dropped = view.notices().dropped();
        if dropped > self.dropped {
            let events = dropped - self.dropped;
            tracing::warn!(
                events,
                "too many schedules have unsent notifications; some events are not reported"
            );
            self.metrics.record_notification(NotificationResult::GivenUp);
            self.dropped = dropped;
        }
    }

    /// Groups the notices by route. Those that must wait stay in the state.
    fn group(&mut self, view: &Machine, now: Timestamp) -> Outbox {
        let (notices, instant) = (view.notices(), Instant::now());
        self.routes.retain(|_, state| {
            state.recent.retain(|_, until| instant < *until);
            state.accepted.retain(|(uid, kind), reported| {
                notices.get(*uid, *kind).is_some_and(|notice| notice.since == reported.since)
            });
            state.is_needed()
        });
        let mut outbox = Outbox::default();
        for notice in notices.iter() {
            if self.must_wait(view, notice, now) {
                outbox.waiting.extend((!is_end(notice.kind)).then_some(notice.uid));
                continue;
            }
            let mut is_done = true;
            for (recipient, interest) in self.recipients_of(view, notice) {
                let output_of = Some(notice.uid).filter(|_| notice.kind == NoticeKind::Output(Needs));
                let route = Route { recipient, output_of };
                let accepted = self.accepted_of(&route, notice);
                if notice.count <= accepted || interest == Interest::Once && accepted > 0 {
                    continue;
                }
                match self.absence_after_unsent_return(view, &route, notice) {
                    Some(false) => {}
                    Some(true) if notice.workers.0.iter().all(|name| is_flapping(view, name)) => {
                        is_done = false
                    }
                    Some(true) | None => {
                        is_done = false;
                        let unsent =
                            UnsentNotice { notice: Arc::clone(notice), count: notice.count - accepted };
                        outbox.unsent.entry(route).or_default().push(unsent);
                    }
                }
            }
            if is_done {
                outbox.done.push(notice.reported());
            }
        }
        outbox
    }

    /// Returns the digests to send now. Looks as often as the leader checks for problems.
    fn digests(&mut self, view: &Machine, outbox: &Outbox, now: Timestamp) -> Vec<Message> {
        if Instant::now() < self.digests_at {
            return Vec::new();
        }
        self.digests_at = Instant::now() + self.notifier.pace.check_interval();
        // With a clock that is ahead, every problem would look a day old.
        if !view.format_level().has(Gate::Receipts) || !self.leader_handle.clock_is_trusted(self.clock.now())
        {
            return Vec::new();
        }
        let route = |recipient: &Recipient| Route { recipient: recipient.clone(), output_of: None };
        let is_ready = |recipient: &Recipient| {
            self.routes
                .get(&route(recipient))
                .is_none_or(|state| state.is_ready() && has_passed(state.digest_at))
        };
        let unsent =
            outbox.unsent.iter().flat_map(|(route, all)| all.iter().map(move |it| (route, &it.notice)));
        let coming: BTreeSet<_> =
            unsent.filter(|(_, it)| !is_end(it.kind)).map(|(route, it)| (&route.recipient, it.uid)).collect();
        let is_coming = |to: &Recipient, uid| outbox.waiting.contains(&uid) || coming.contains(&(to, uid));
        let (records, impact) = (&self.sender.records, &ImpactCache::new());
        let observer = Observer { machine: view, records, notifier: Some(&self.notifier), now, impact };
        let digests = run_blocking(|| digest::plan(observer, &self.notifier, is_ready, is_coming));
        let message = |(recipient, digest): (Recipient, Digest)| {
            let namespace = match &digest.kind {
                DigestKind::Report(Some(namespace), _) => Arc::clone(namespace),
                _ => namespace_of(&digest.notices),
            };
            Message {
                namespace,
                route: route(&recipient),
                unsent: Vec::new(),
                page: None,
                digest: Some(digest),
            }
        };
        digests.into_iter().map(message).collect()
    }

    /// Returns true for a notice in a silence, and for the recovery of a problem that has returned or is likely to.
    /// Such a recovery is sent together with the final one.
    fn must_wait(&self, view: &Machine, notice: &Notice, now: Timestamp) -> bool {
        let is_overtaken = !notice.about.0.ended.is_empty() && view.problems().of(notice.uid).is_some();
        let is_unstable = notice.kind == NoticeKind::Served(Needs)
            && notice.workers.0.iter().any(|name| is_flapping(view, name) || is_away(view, notice, name));
        // The next check adds a new problem to its incident, unless a wrong clock has stopped the checks.
        let two_checks = 2 * self.notifier.pace.grace_period.as_millis() / CHECKS;
        let is_ungrouped = notice.about.0.reason.is_some()
            && view.problems().of(notice.uid).is_some()
            && message::member(view, notice).is_none_or(|member| member.status == MemberStatus::Resolved)
            && now.since(notice.first_at.min(self.clock.now())).as_millis() < two_checks;
        is_overtaken || is_unstable || is_ungrouped || audience::is_muted(view, notice, now)
    }

    /// Handles the absence of machines whose previous return has not been sent to this route, so that the recipient
    /// still believes them to be away. Returns whether they still are, or `None` for any other notice.
    fn absence_after_unsent_return(&self, view: &Machine, route: &Route, notice: &Notice) -> Option<bool> {
        let served = view.notices().get(notice.uid, NoticeKind::Served(Needs))?;
        let is_known = notice.kind == NoticeKind::WorkerAway(Needs)
            && served.since < notice.since
            && !served.is_silenced.0
            && self.accepted_of(route, served) == 0
            && notice.workers.0.iter().all(|name| served.workers.0.contains(name));
        is_known.then(|| notice.workers.0.iter().any(|name| is_away(view, notice, name)))
    }

    /// Returns how many events of a notice a route has accepted.
    fn accepted_of(&self, route: &Route, notice: &Notice) -> u64 {
        let accepted =
            self.routes.get(route).and_then(|state| state.accepted.get(&(notice.uid, notice.kind)));
        let stored = || notice.about.0.delivered.0.get(&route.recipient.id()).copied();
        accepted.map(|reported| reported.count).or_else(stored).unwrap_or(0)
    }

    fn recipients_of(&self, view: &Machine, notice: &Notice) -> BTreeMap<Recipient, Interest> {
        let namespace = Some(notice.schedule.namespace()).filter(|_| notice.uid != Notice::CLUSTER);
        let settings = self.notifier.settings(view, namespace, notice.notify.as_deref());
        let mut all = BTreeMap::new();
        for settings in settings
            .filter(|_| !audience::is_obsolete(view, notice) && !is_of_forgotten_workers(view, notice))
            .into_iter()
            .flat_map(|(_, all)| all)
        {
            for recipient in self.notifier.recipients(view, [&settings]) {
                if let Some(interest) = audience::interest(&settings, &recipient, notice) {
                    all.entry(recipient)
                        .and_modify(|highest| *highest = interest.max(*highest))
                        .or_insert(interest);
                }
            }
        }
        if super::has_pages(view, notice.uid) {
            all.retain(|recipient, _| !matches!(recipient, Recipient::PagerDuty(_)));
        }
        all
    }

    /// Returns the messages to send now: round robin across namespaces, and first attempts before retries.
    fn due(&self, unsent: BTreeMap<Route, Vec<UnsentNotice>>, now: Timestamp) -> Vec<Message> {
        let (pace, fresh) = (self.notifier.pace, RouteState::default());
        let state_of = |route: &Route| self.routes.get(route).unwrap_or(&fresh);
        // While the clock is behind the log's time, `now` stands still, and so do the jobs. The group wait would never
        // end.
        let stands_still = now.since(self.clock.now()) >= pace.group_wait;
        let has_waited = |it: &UnsentNotice| stands_still || now.since(it.notice.first_at) >= pace.group_wait;
        let is_due = |route: &Route, unsent: &[UnsentNotice]| {
            let state = state_of(route);
            let is_resolve = |it: &UnsentNotice| {
                matches!(route.recipient, Recipient::PagerDuty(_)) && is_end(it.notice.kind)
            };
            let can_send = |it: &UnsentNotice| has_passed(state.repeat_at) || state.is_new(&it.notice);
            state.is_ready() && unsent.iter().any(|it| is_resolve(it) || has_waited(it) && can_send(it))
        };
        let mut due: Vec<_> = unsent.into_iter().filter(|(route, unsent)| is_due(route, unsent)).collect();
        due.sort_by_key(|(route, unsent)| (state_of(route).failures, oldest(unsent)));
        let by_namespace = due.into_iter().map(|(route, unsent)| (namespace_of(&unsent), (route, unsent)));
        let round_robin = self.permits.round_robin(by_namespace).into_iter();
        round_robin
            .map(|(namespace, (route, unsent))| Message {
                namespace,
                route,
                unsent,
                page: None,
                digest: None,
            })
            .collect()
    }

    /// Starts to send the next page of each service that is ready. Returns false if none waits.
    fn send_pages(&mut self, view: &Arc<Machine>) -> bool {
        let mut next = BTreeMap::<_, (PageKey, &Page)>::new();
        for (key, page) in
            view.problems().incidents().pages.iter().filter(|(_, it)| it.status != PageStatus::Open)
        {
            let first = next.entry(key.1).or_insert((*key, page));
            // Resolves go first, because a new incident can have the `dedup_key` of one that has ended.
            if matches!(page.status, PageStatus::Resolving(_)) {
                *first = (*key, page);
            }
        }
        for (key, page) in next.values() {
            let Some(recipient) = paging::service(&self.notifier, view, *key, page) else { continue };
            let route = Route { recipient, output_of: None };
            if self.routes.get(&route).is_none_or(RouteState::is_ready) {
                let namespace = view.schedule(page.schedule).map_or(ADMIN, |it| it.name.namespace()).into();
                self.send(
                    view,
                    Message {
                        namespace,
                        route,
                        unsent: Vec::new(),
                        page: Some((*key, (*page).clone())),
                        digest: None,
                    },
                );
            }
        }
        !next.is_empty()
    }

    /// Starts to send a message, if its route is free and its namespace can get a permit.
    fn send(&mut self, view: &Arc<Machine>, mut message: Message) {
        let is_busy = self.routes.get(&message.route).is_some_and(|state| state.is_sending);
        if is_busy || self.permits.available(&message.namespace) == 0 {
            return;
        }
        self.permits.acquire(&message.namespace);
        self.routes.entry(message.route.clone()).or_default().is_sending = true;
        if matches!(message.route.recipient, Recipient::PagerDuty(_)) {
            let mut ends = 0..MAX_RESOLVES;
            message.unsent.retain(|it| !is_end(it.notice.kind) || ends.next().is_some());
        }
        let (sender, view, now) = (self.sender.clone(), Arc::clone(view), self.clock.now());
        let sent = async move {
            let recipient = &message.route.recipient;
            let result = match (&message.page, &message.digest) {
                (Some((_, page)), _) => sender.send_page(recipient, page).await,
                (None, Some(digest)) => sender.send_digest(view, recipient, digest.clone(), now).await,
                (None, None) => sender.send(view, recipient, &message.unsent).await,
            };
            (message, result)
        };
        self.sending.push(sent.boxed());
    }

    /// Records the result of a message. After a failure, the next attempt waits longer. Returns what the state must
    /// remember of it.
    fn record(
        &mut self,
        message: &Message,
        result: Result<(), SendError>,
        now: Timestamp,
    ) -> Vec<IncidentChange> {
        let (Message { namespace, route, unsent, page, digest }, pace) = (message, self.notifier.pace);
        let view = self.leader_handle.state();
        let mut changes = Vec::new();
        self.permits.release(namespace);
        let (state, recipient) = (self.routes.entry(route.clone()).or_default(), &route.recipient);
        state.is_sending = false;
        let outcome = match result {
            Ok(()) => {
                if view.format_level().has(Gate::Receipts) && !matches!(recipient, Recipient::PagerDuty(_)) {
                    let topics = unsent.iter().flat_map(|it| digest::topics_of(&view, &it.notice));
                    let topics = topics.chain(digest.iter().flat_map(|it| it.topics.clone()));
                    changes.extend(topics.map(|topic| digest::receipt(topic, recipient.id(), Some(now))));
                }
                changes.extend(refusals::ended(&view, recipient));
                state.digest_at = Some(Instant::now() + pace.check_interval());
                NotificationResult::Sent
            }
            Err(SendError { why: error, is_permanent, retry_after }) => {
                // Age alone is not enough to give up: after a long silence, a notice is already old at its first
                // attempt.
                let due_since = match page {
                    Some((_, Page { status: PageStatus::Resolving(since), .. })) => Some(*since),
                    _ => oldest(unsent),
                };
                let is_old = due_since.is_some_and(|first| now.since(first) >= pace.give_up);
                let is_over = is_permanent || (is_old && state.failures >= MIN_RETRIES);
                if is_over {
                    state.digest_at = Some(Instant::now() + pace.gap);
                    tracing::error!(%recipient, error, notices = unsent.len(), "giving up on a notification");
                } else if state.failures == 0 {
                    tracing::warn!(%recipient, error, "cannot send a notification; retrying");
                }
                // Do not report the first failure, which may only be a restart of the receiver.
                if is_over || state.failures > 0 {
                    // Some of the schedules may have been deleted, or have other channels by now.
                    let paged = page
                        .iter()
                        .map(|(_, page)| view.schedule(page.schedule).map(|it| (it.uid, &it.name)));
                    let notices = unsent.iter().chain(digest.iter().flat_map(|it| &it.notices));
                    let listed = notices.map(|it| Some((it.notice.uid, &it.notice.schedule)));
                    // A report names no schedule, so any one of its namespace stands for it.
                    let of_report = digest
                        .iter()
                        .map(|_| view.in_namespace(namespace).next().map(|it| (it.uid, &it.name)));
                    let mut about = paged.chain(listed).chain(of_report);
                    changes.extend(
                        about.find_map(|it| {
                            refusals::begun(&self.notifier, &view, recipient, it, &error, now)
                        }),
                    );
                }
                let wait = pace.retry.saturating_mul(2_u32.saturating_pow(state.failures)).min(pace.gap);
                let asked = retry_after
                    .and_then(|text| not_before(&text, now))
                    .map_or(0, |at| at.since(now).as_millis());
                state.retry_at =
                    Some(Instant::now() + wait.max(Duration::from_millis(asked).min(MAX_RETRY_AFTER)));
                if is_over { NotificationResult::GivenUp } else { NotificationResult::Failed }
            }
        };
        if outcome == NotificationResult::Failed {
            state.failures = state.failures.saturating_add(1);
        } else {
            let repeat_at = Instant::now() + pace.gap;
            (state.failures, state.repeat_at) = (0, Some(repeat_at));
            for reported in unsent.iter().map(|unsent| unsent.notice.reported()) {
                state.accepted.insert((reported.uid, reported.kind), reported);
                state.recent.insert((reported.uid, reported.kind), repeat_at);
                changes.push(IncidentChange::Delivered(recipient.id(), reported));
            }
            changes.extend(page.iter().map(|(key, page)| match page.status {
                PageStatus::Resolving(_) => IncidentChange::Resolved(*key),
                PageStatus::Triggering(_) | PageStatus::Open => IncidentChange::Triggered(*key),
            }));
        }
        self.metrics.record_notification(outcome);
        changes
    }

    /// Removes notices from the state. A notice with new events stays.
    async fn remove(&mut self, mut done: Vec<ReportedNotice>) {
        // The next step removes the others.
        done.truncate(MAX_REMOVED_PER_ENTRY);
        if done.is_empty() {
            return;
        }
        let body = Operation::RemoveNotices(RemoveNotices { reported: done });
        if let Err(why) = self.leader_handle.propose(self.clock.now(), move |_, _| Some(body)).await {
            tracing::debug!(%why, "cannot remove reported notices; retrying");
        }
    }
}

impl RouteState {
    /// Returns false if this state is equivalent to the default, so that it can be dropped.
    fn is_needed(&self) -> bool {
        !self.is_ready()
            || !has_passed(self.repeat_at.max(self.digest_at))
            || self.failures > 0
            || !self.accepted.is_empty()
    }

    /// Returns true if the route can get a message now.
    fn is_ready(&self) -> bool {
        !self.is_sending && has_passed(self.retry_at)
    }

    /// Returns true if a notice is not a repetition.
    fn is_new(&self, notice: &Notice) -> bool {
        let key = (notice.uid, notice.kind);
        match notice.kind {
            NoticeKind::ClusterProblem(_) | NoticeKind::WorkerAway(_) | NoticeKind::Output(_) => true,
            kind if is_end(kind) => true,
            _ => {
                !self.recent.contains_key(&key)
                    || notice.about.0.reason.is_some() && !self.accepted.contains_key(&key)
            }
        }
    }
}

fn pages_for_lost_node(view: &Machine, message: &Message) -> bool {
    let started = message.unsent.iter().filter(|it| it.notice.kind == NoticeKind::ClusterProblem(Needs));
    let is_about_lost_node = |text| {
        let mut open = view.problems().of_cluster().iter();
        open.any(|problem| problem.key.starts_with(ClusterProblem::NODE_LOST) && problem.text == text)
    };
    matches!(message.route.recipient, Recipient::PagerDuty(_))
        && started.flat_map(|it| it.notice.about.0.texts.clone()).any(is_about_lost_node)
}

/// Returns the namespace that the permit of a message is charged to.
fn namespace_of(unsent: &[UnsentNotice]) -> Arc<str> {
    let first = unsent.first().map(|it| &it.notice).filter(|it| it.uid != Notice::CLUSTER);
    first.map_or(ADMIN, |notice| notice.schedule.namespace()).into()
}

fn has_passed(at: Option<Instant>) -> bool {
    at.is_none_or(|at| at <= Instant::now())
}

fn is_away(view: &Machine, notice: &Notice, worker: &Arc<str>) -> bool {
    view.schedule(notice.uid).is_some_and(|schedule| view.roster().is_away_for(schedule, worker))
}

/// Returns true for the return of machines that left again, and were forgotten while it waited.
fn is_of_forgotten_workers(view: &Machine, notice: &Notice) -> bool {
    let is_only_return = notice.kind == NoticeKind::Served(Needs)
        && notice.about.0.ended.is_empty()
        && !notice.workers.0.is_empty();
    let queue = view.schedule(notice.uid).and_then(|schedule| schedule.definition.target.queue());
    is_only_return
        && queue.is_some_and(|queue| {
            let is_known =
                |name: &Arc<str>| view.roster().workers().contains_key(&(queue.clone(), name.clone()));
            !notice.workers.0.iter().any(is_known)
        })
}

fn is_flapping(view: &Machine, worker: &Arc<str>) -> bool {
    view.problems()
        .incidents()
        .members
        .get(&Subject::Worker(Arc::clone(worker)))
        .is_some_and(|it| it.is_flapping)
}

fn oldest(unsent: &[UnsentNotice]) -> Option<Timestamp> {
    unsent.iter().map(|unsent| unsent.notice.first_at).min()
}
