//! Reports notices to people while this node leads, in few messages.
//!
//! ```text
//!   notices in the state ──> group by recipient ──> send when due ──> remove when all have accepted
//! ```
//! A notice is removed only after all its recipients have accepted it. What each of them has accepted is kept
//! in memory. So a new leader can repeat a message, but none is lost.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use campanile_core::command::{Operation, RemoveNotices};
use campanile_core::definition::NoticeKind;
use campanile_core::id::ScheduleUid;
use campanile_core::machine::Machine;
use campanile_core::notice::{Notice, ReportedNotice};
use campanile_core::time::Timestamp;
use campanile_raft::runtime;
use futures_util::future::join_all;
use tokio::time::{Instant, timeout};

use super::handle::LeaderHandle;
use super::run_blocking_if;
use super::task::LeaderTask;
use crate::clock::Clock;
use crate::dispatch::response_verdict::not_before;
use crate::history::HistoryStore;
use crate::metrics::{Metrics, NotificationResult};
use crate::notify::audience::{self, Interest};
use crate::notify::message::{UnsentNotice, compose};
use crate::notify::{Notifier, Recipient, SendError, silence};

/// Maximum number of messages that are sent at once.
const MAX_CONCURRENT: usize = 16;
/// Maximum time for one message. Other recipients wait for it.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum wait that a recipient can ask for.
const LONGEST_WAIT: Duration = Duration::from_secs(3600);
/// How often a message is repeated at least.
const MIN_RETRIES: u32 = 5;
/// Maximum number of notices that one log entry removes.
const REMOVED_AT_ONCE: usize = 1_000;
/// Number of notices that are grouped directly on an async worker. More take milliseconds.
const INLINE: usize = 200;

/// Sends messages while this node leads.
pub(super) struct NotificationTask<O> {
    leader_handle: O,
    clock: Clock,
    notifier: Arc<Notifier>,
    records: HistoryStore,
    metrics: Arc<Metrics>,
    recipients: BTreeMap<Recipient, RecipientState>,
    /// Number of events that the state had to drop when it was last checked.
    dropped: u64,
}

/// What a recipient has accepted, and when it can get the next message.
#[derive(Default)]
struct RecipientState {
    accepted: BTreeMap<(ScheduleUid, NoticeKind), ReportedNotice>,
    next_at: Option<Instant>,
    /// Number of failed messages in a row.
    failures: u32,
}

/// Notices by what happens to them next.
#[derive(Default)]
struct Outbox {
    unsent: BTreeMap<Recipient, Vec<UnsentNotice>>,
    /// Accepted by all recipients.
    done: Vec<ReportedNotice>,
}

impl<O: LeaderHandle> NotificationTask<O> {
    /// Creates the task for one term as leader.
    pub(super) fn new(
        leader_handle: O,
        clock: Clock,
        notifier: Arc<Notifier>,
        records: HistoryStore,
        metrics: Arc<Metrics>,
    ) -> Self {
        let dropped = leader_handle.state().notices().dropped();
        Self { leader_handle, clock, notifier, records, metrics, recipients: BTreeMap::new(), dropped }
    }
}

impl<O: LeaderHandle> LeaderTask for NotificationTask<O> {
    async fn step(&mut self) {
        let view = self.leader_handle.state();
        self.report_dropped(&view);
        if !view.notices().is_empty() {
            let now = self.clock.now().max(view.clock());
            let outbox = run_blocking_if(view.notices().len() > INLINE, || self.group(&view, now));
            self.remove(outbox.done).await;
            let due = self.due(outbox.unsent, now);
            self.send(&view, due, now).await;
        }
        tokio::time::sleep(runtime::poll_interval(self.notifier.pace.poll)).await;
        if view.notices().is_empty() {
            self.leader_handle.wait_applied(view.applied()).await;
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

    /// Groups the notices by recipient. Those that a silence mutes stay in the state.
    fn group(&mut self, view: &Machine, now: Timestamp) -> Outbox {
        let notices = view.notices();
        self.recipients.retain(|_, state| state.is_needed());
        for recipient in self.recipients.values_mut() {
            recipient.accepted.retain(|(uid, kind), reported| {
                notices.get(*uid, *kind).is_some_and(|notice| notice.since == reported.since)
            });
        }
        let mut outbox = Outbox::default();
        for notice in notices
            .iter()
            .filter(|notice| !silence::is_muted(view, notice, now) && !is_overtaken(view, notice))
        {
            let mut is_done = true;
            for (recipient, interest) in self.recipients_of(view, notice) {
                let accepted = self.recipients.get(&recipient).map_or(0, |state| state.accepted_of(notice));
                if notice.count > accepted && (interest == Interest::Each || accepted == 0) {
                    is_done = false;
                    let unsent = UnsentNotice { notice: Arc::clone(notice), count: notice.count - accepted };
                    outbox.unsent.entry(recipient).or_default().push(unsent);
                }
            }
            if is_done {
                outbox.done.push(notice.reported());
            }
        }
        outbox
    }

    fn recipients_of(&self, view: &Machine, notice: &Notice) -> BTreeMap<Recipient, Interest> {
        let namespace = Some(notice.schedule.namespace()).filter(|_| notice.uid != Notice::CLUSTER);
        let settings = self.notifier.settings(view, namespace, notice.notify.as_deref());
        let mut all = BTreeMap::new();
        for settings in
            settings.filter(|_| !silence::is_obsolete(view, notice)).into_iter().flat_map(|(_, all)| all)
        {
            for recipient in self.notifier.recipients(view, [&settings]) {
                if let Some(interest) = audience::interest(&settings, &recipient, notice) {
                    all.entry(recipient).and_modify(|most| *most = interest.max(*most)).or_insert(interest);
                }
            }
        }
        all
    }

    /// Returns true if no schedule of a recipient has an open problem.
    fn is_all_clear(&self, view: &Machine, recipient: &Recipient) -> bool {
        view.problems().schedules().filter_map(|uid| view.schedule(uid)).all(|schedule| {
            let own = schedule.definition.policy.notify.as_deref();
            let settings = self.notifier.settings(view, Some(schedule.name.namespace()), own);
            settings.is_none_or(|(_, all)| !self.notifier.recipients(view, &all).contains(recipient))
        })
    }

    /// Returns the messages to send now. The others wait for more events, or until the recipient's gap ends.
    fn due(
        &self,
        unsent: BTreeMap<Recipient, Vec<UnsentNotice>>,
        now: Timestamp,
    ) -> Vec<(Recipient, Vec<UnsentNotice>)> {
        let pace = self.notifier.pace;
        // While the clock is behind the log, `now` stands still, and so do the jobs.
        let stands_still = now.since(self.clock.now()) >= pace.longest;
        let is_due = |recipient: &Recipient, unsent: &[UnsentNotice]| {
            let last = unsent.iter().map(|unsent| unsent.notice.last_at).max();
            let is_quiet = last.is_some_and(|last| now.since(last) >= pace.quiet);
            let is_old = oldest(unsent).is_some_and(|first| now.since(first) >= pace.longest);
            let next_at = self.recipients.get(recipient).and_then(|state| state.next_at);
            (is_quiet || is_old || stands_still) && next_at.is_none_or(|at| at <= Instant::now())
        };
        unsent
            .into_iter()
            .filter(|(recipient, unsent)| is_due(recipient, unsent))
            .take(MAX_CONCURRENT)
            .collect()
    }

    async fn send(&mut self, view: &Arc<Machine>, due: Vec<(Recipient, Vec<UnsentNotice>)>, now: Timestamp) {
        let sends = due.iter().map(|(recipient, unsent)| self.send_one(view, recipient, unsent));
        let results = join_all(sends).await;
        for ((recipient, unsent), result) in due.into_iter().zip(results) {
            self.record(&recipient, &unsent, result, now);
        }
    }

    async fn send_one(
        &self,
        view: &Arc<Machine>,
        recipient: &Recipient,
        unsent: &[UnsentNotice],
    ) -> Result<(), SendError> {
        let is_all_clear = matches!(recipient, Recipient::PagerDuty(_)) && self.is_all_clear(view, recipient);
        let (notifier, records) = (Arc::clone(&self.notifier), self.records.clone());
        let (view, unsent, max_events) = (Arc::clone(view), unsent.to_vec(), recipient.max_events());
        let composed =
            runtime::blocking(move || compose(&notifier.cluster, unsent, max_events, &records, &view));
        let message = composed.await.map_err(|error| error.to_string())?;
        let sent = timeout(SEND_TIMEOUT, self.notifier.send(recipient, &message, is_all_clear)).await;
        sent.unwrap_or_else(|_| Err(format!("no response within {} s", SEND_TIMEOUT.as_secs()).into()))
    }

    /// Records the result of a message. After a failure, the next attempt waits longer.
    fn record(
        &mut self,
        recipient: &Recipient,
        unsent: &[UnsentNotice],
        result: Result<(), SendError>,
        now: Timestamp,
    ) {
        let pace = self.notifier.pace;
        let state = self.recipients.entry(recipient.clone()).or_default();
        let (wait, outcome) = match result {
            Ok(()) => {
                state.failures = 0;
                (pace.gap, NotificationResult::Sent)
            }
            Err(SendError { why: error, is_permanent, retry_after }) => {
                // After a long silence, a notice is old at its first try.
                let is_old = oldest(unsent).is_some_and(|first| now.since(first) >= pace.give_up);
                let is_over = is_permanent || (is_old && state.failures >= MIN_RETRIES);
                if is_over {
                    tracing::error!(%recipient, error, notices = unsent.len(), "giving up on a notification");
                } else if state.failures == 0 {
                    tracing::warn!(%recipient, error, "cannot send a notification; retrying");
                }
                let wait = pace.retry.saturating_mul(2_u32.saturating_pow(state.failures)).min(pace.gap);
                let asked = retry_after
                    .and_then(|text| not_before(&text, now))
                    .map_or(0, |at| at.since(now).as_millis());
                let wait = if is_permanent {
                    pace.gap
                } else {
                    wait.max(Duration::from_millis(asked).min(LONGEST_WAIT))
                };
                state.failures = if is_over { 0 } else { state.failures.saturating_add(1) };
                (wait, if is_over { NotificationResult::GivenUp } else { NotificationResult::Failed })
            }
        };
        state.next_at = Some(Instant::now() + wait);
        if outcome != NotificationResult::Failed {
            let reported = unsent.iter().map(|unsent| unsent.notice.reported());
            state.accepted.extend(reported.map(|reported| ((reported.uid, reported.kind), reported)));
        }
        self.metrics.record_notification(outcome);
    }

    /// Removes notices from the state. A notice with new events stays.
    async fn remove(&self, mut done: Vec<ReportedNotice>) {
        // The next step removes the others.
        done.truncate(REMOVED_AT_ONCE);
        if done.is_empty() {
            return;
        }
        let body = Operation::RemoveNotices(RemoveNotices { reported: done });
        if let Err(why) = self.leader_handle.propose(self.clock.now(), move |_, _| Some(body)).await {
            tracing::debug!(%why, "cannot remove reported notices; retrying");
        }
    }
}

impl RecipientState {
    /// Returns false if a new state would have the same effect.
    fn is_needed(&self) -> bool {
        let waits = self.next_at.is_some_and(|at| at > Instant::now());
        waits || self.failures > 0 || !self.accepted.is_empty()
    }

    /// Returns how many events of a notice the recipient has accepted.
    fn accepted_of(&self, notice: &Notice) -> u64 {
        self.accepted.get(&(notice.uid, notice.kind)).map_or(0, |reported| reported.count)
    }
}

/// Returns true for the end of a problem if the schedule has a new one. It waits, and is sent with the end of that.
fn is_overtaken(view: &Machine, notice: &Notice) -> bool {
    !notice.about.0.ended.is_empty() && view.problems().of(notice.uid).is_some()
}

fn oldest(unsent: &[UnsentNotice]) -> Option<Timestamp> {
    unsent.iter().map(|unsent| unsent.notice.first_at).min()
}
