//! What the state remembers for [`crate::query::health`] and for alerts: the work that a schedule has missed, and its
//! open alert, which is called a *problem*.
//!
//! A schedule whose work succeeds has no entry. Format versions 4 and 5 have none at all.

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantArray};

use super::incident::Incidents;
use crate::model::definition::{NoticeKind, ScheduleName};
use crate::primitives::format::{Needs, Since};
use crate::primitives::id::{LogIndex, ScheduleUid};
use crate::primitives::time::{Span, Timestamp};

/// Why the work of a schedule does not get done. It is stored, so new variants go at the end.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, IntoStaticStr, VariantArray,
)]
#[strum(serialize_all = "snake_case")]
pub enum Reason {
    /// A user or the definition has paused it.
    Paused,
    /// A freeze selects it.
    Frozen,
    /// Its queue is paused.
    QueuePaused,
    /// It has passed its `end_at` or its `max_firings`.
    Ended,
    /// A firing has failed.
    Failed,
    /// `pause_after_failures`, or the status 410 of its receiver, has paused it.
    PausedByRule,
    /// Its definition cannot be evaluated.
    Errored,
    /// A run has taken longer than `expect_duration`.
    Slow,
    /// Nothing has succeeded within `expect_success_within`.
    NoSuccess,
    /// A run takes far longer than usual, or later times are lost or pile up behind it.
    Stuck,
    /// Attempts fail again and again.
    Retrying,
    /// Another job holds its concurrency key.
    KeyHeld,
    /// Each run is cancelled by the next one.
    Replaced,
    /// No worker takes its firings.
    Waiting,
    /// A machine that it needs has stopped asking for work.
    WorkerAway,
    /// It runs on every worker, and there is none.
    NoWorker,
    /// No node sends its webhooks.
    Unsent,
    /// A limit of its queue keeps its firings waiting.
    QueueLimit,
    /// Its namespace has reached its limit of firings.
    NamespaceLimit,
    /// Scheduled times were too old to run.
    TooLate,
    /// A freeze has skipped a run that will not be made up for.
    Dropped,
    /// A scheduled time has come, and the cluster does not decide it.
    Undecided,
    /// Timers are due, and do not fire.
    TimersOverdue,
    /// A schedule that it runs after does not succeed.
    Upstream,
    /// A schedule that it runs after does not exist.
    UpstreamMissing,
    /// A schedule in its `on_success` or `on_failure` does not exist.
    FollowUpMissing,
}

impl Reason {
    pub const ALL: &[Self] = Self::VARIANTS;

    /// Returns the name in the API and the metrics.
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// Returns true if a person asked for it.
    pub const fn is_intended(self) -> bool {
        matches!(self, Self::Paused | Self::Frozen | Self::QueuePaused | Self::Ended)
    }

    /// Returns the event that reports it. Reasons without an event of their own are reported as `missing`.
    pub const fn event(self) -> NoticeKind {
        match self {
            Self::Failed => NoticeKind::Failed,
            Self::Slow => NoticeKind::Slow(Needs),
            Self::Waiting | Self::WorkerAway => NoticeKind::Waiting(Needs),
            Self::TooLate => NoticeKind::TooLate(Needs),
            _ => NoticeKind::Missing,
        }
    }
}

/// The work that a schedule has missed since its last success. Its unfinished firings and its failures are not repeated
/// here.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Arrears")]
pub struct MissedWork {
    /// Work that was skipped or cancelled, although nobody asked for that.
    pub loss: Option<Loss>,
    /// The duration of the last successful attempt, if it ran so long that later times were skipped.
    pub usual: Span,
    /// The first scheduled time that a pause or a freeze keeps from running. It can be in the future.
    pub held_from: Option<Timestamp>,
    /// When a pause ended, or a freeze last skipped a time.
    pub resumed_at: Option<Timestamp>,
    /// Whether an alert about a late start or a skipped time is open. The next success resolves it.
    pub has_lapse: bool,
    /// Whether that alert includes a late start.
    pub was_late: Since<8, bool>,
}

/// Work that was lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// When the first of it was decided.
    pub since: Timestamp,
    /// The number of times and firings.
    pub count: u64,
    /// The reason for the last one.
    pub reason: Reason,
}

/// An open alert of a schedule: its start has been reported, and its end will be.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Problem")]
pub struct ScheduleProblem {
    pub since: Timestamp,
    /// The events that have reported it. Each does so once.
    pub events: Vec<NoticeKind>,
    /// The highest number of consecutive failures that has been reported.
    pub in_a_row: u32,
    /// Whether a silence has begun since. It is reported again after that.
    pub is_muted: bool,
    /// The log entry that last confirmed it.
    pub confirmed: LogIndex,
}

/// A problem of the cluster itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterProblem {
    /// The same text for as long as the problem lasts, such as `node_lost/3`.
    pub key: Box<str>,
    pub since: Timestamp,
    /// A human-readable description of what is wrong.
    pub text: Box<str>,
    /// The start of the text, without the reason and the remedy. Empty if an older release has found the problem.
    pub summary: Since<10, Box<str>>,
}

impl ClusterProblem {
    /// The key of an outage, which is reported only when it has ended.
    pub const OUTAGE: &str = "outage";
}

/// The missed work and the open problems of all schedules, and the problems of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problems {
    #[serde(rename = "arrears")]
    missed: OrdMap<ScheduleUid, MissedWork>,
    pub(crate) reported: OrdMap<ScheduleUid, ScheduleProblem>,
    pub(crate) of_cluster: Vec<ClusterProblem>,
    /// See [`Problems::incident_name`].
    pub(crate) incident_names: Since<7, OrdMap<ScheduleUid, ScheduleName>>,
    pub(crate) incidents: Since<8, Incidents>,
}

impl Problems {
    /// Returns the work that a schedule has missed since its last success.
    pub fn missed_work_of(&self, uid: ScheduleUid) -> Option<&MissedWork> {
        self.missed.get(&uid)
    }

    /// Returns the reported problem of a schedule.
    pub fn of(&self, uid: ScheduleUid) -> Option<&ScheduleProblem> {
        self.reported.get(&uid)
    }

    /// Returns the name that a renamed task had when its open alerts were sent. A pager identifies an incident by that
    /// name, so it stays until the end of the last of them has been sent too.
    pub fn incident_name(&self, uid: ScheduleUid) -> Option<&ScheduleName> {
        self.incident_names.0.get(&uid)
    }

    /// Returns the schedules with a reported problem.
    pub fn schedules(&self) -> impl Iterator<Item = ScheduleUid> {
        self.reported.keys().copied()
    }

    /// Returns the reported problems of the cluster.
    pub fn of_cluster(&self) -> &[ClusterProblem] {
        &self.of_cluster
    }

    /// Returns how the problems are grouped, and what was sent about them.
    pub const fn incidents(&self) -> &Incidents {
        &self.incidents.0
    }

    /// Returns every schedule that has an entry.
    pub(crate) fn uids(&self) -> impl Iterator<Item = ScheduleUid> {
        self.missed.keys().copied().chain(self.schedules())
    }

    pub(crate) fn change_missed_work(&mut self, uid: ScheduleUid, change: impl FnOnce(&mut MissedWork)) {
        let before = self.missed.get(&uid).copied().unwrap_or_default();
        let mut after = before;
        change(&mut after);
        match (after == before, after == MissedWork::default()) {
            (true, _) => {}
            (false, true) => _ = self.missed.remove(&uid),
            (false, false) => _ = self.missed.insert(uid, after),
        }
    }
}
