//! Incidents: which open problems have the same cause, whether they flap, and what the pagers have been told.
//!
//! An incident is the set of [`Member`]s with the same id. The leader decides about them, because that takes the ledger
//! and the configuration, and the state only stores its decisions. Format versions before 8 have no incidents.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use super::problem::Reason;
use crate::model::definition::{NoticeKind, NotifySettings};
use crate::primitives::format::Since;
use crate::primitives::id::{LogIndex, ScheduleUid};
use crate::primitives::time::{Span, Timestamp};

/// The id of an incident: a hash of its first member and its start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IncidentId(pub u64);

/// The id of a notification channel: a hash of its address, which can be secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ChannelId(pub u64);

/// A notification channel, and the namespace that has set it. `None` is the cluster.
pub type OwnedChannel = (Option<Arc<str>>, ChannelId);

/// What has a problem.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Subject {
    /// The cluster, with the [key](super::problem::ClusterProblem::key) of the problem.
    Cluster(Box<str>),
    /// A permanent worker, in all its queues.
    Worker(Arc<str>),
    Schedule(ScheduleUid),
    /// The late or skipped runs of a schedule, which do not make it unhealthy.
    LateRuns(ScheduleUid),
    /// A notification channel that refuses alerts.
    Channel(OwnedChannel),
}

impl Subject {
    /// Returns the name if it is a worker.
    pub const fn worker(&self) -> Option<&Arc<str>> {
        if let Self::Worker(name) = self { Some(name) } else { None }
    }
}

/// What several problems can have in common.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Cause {
    /// The problem of a worker, or of another schedule.
    Subject(Subject),
    /// An error line, or a shared resource such as a queue.
    Text(Arc<str>),
}

/// The part of one subject in an incident.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub incident: IncidentId,
    /// The cause with which it has joined. It stays in the incident if its error changes.
    pub cause: Option<Cause>,
    pub status: MemberStatus,
    /// When it entered this status.
    pub since: Timestamp,
    /// The reasons that it has had, each once, the newest last.
    pub reasons: Vec<Reason>,
    pub is_flapping: bool,
    /// Until this time, a new alert counts as flapping. Only the end of an alert that was sent sets it.
    pub stable_at: Timestamp,
    /// The longest time that the problem has lasted while it was flapping.
    pub longest: Span,
    /// [`ScheduleProblem::confirmed`](super::problem::ScheduleProblem::confirmed) at `since`. It reveals a failure that a success has
    /// followed before the leader looked.
    pub confirmed: LogIndex,
    /// Hashes of the errors of its failed items that have been alerted.
    pub errors: Since<12, Vec<u64>>,
}

/// ```text
///   Pending ──> Alerting ──────────────────────> Resolved
///                 │  ▲ it lasts                     ▲
///        flapping │  └─────────── Relapsed          │ it is stable
///                 │                 ▲  │            │
///                 └──────────────> Recovering ──────┘
/// ```
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberStatus {
    /// The problem has ended. The member is kept until [`Member::stable_at`].
    #[default]
    Resolved,
    /// No channel is alerted, for example because of `after_failures` or a silence.
    Pending,
    Alerting,
    /// It is flapping, and the problem is gone at the moment.
    Recovering,
    /// It is flapping, and the problem is back.
    Relapsed,
    /// A user has closed its incident, although the problem may last.
    Dismissed,
}

impl MemberStatus {
    /// Returns true if its alert is open.
    pub const fn is_alerted(self) -> bool {
        matches!(self, Self::Alerting | Self::Recovering | Self::Relapsed)
    }

    /// Returns true if other problems can join its incident.
    pub const fn is_open(self) -> bool {
        !matches!(self, Self::Resolved | Self::Dismissed)
    }
}

/// An incident at one PagerDuty service. It is committed before it is sent, so that any later leader can resolve it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    pub dedup_key: Box<str>,
    /// Has the routing key or its secret, because the schedule can be deleted meanwhile. A key from the configuration is
    /// not stored.
    pub settings: Arc<NotifySettings>,
    /// The schedule whose settings have named the service.
    pub schedule: ScheduleUid,
    pub status: PageStatus,
    /// When its latest trigger was planned. Members that have joined since are not in it.
    pub triggered_at: Since<9, Timestamp>,
}

/// What the service knows of a [`Page`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PageStatus {
    /// The trigger with this JSON payload has to be sent.
    Triggering(Arc<str>),
    Open,
    /// The resolve has to be sent. It has been due since this time.
    Resolving(Timestamp),
}

/// The key of a [`Page`].
pub type PageKey = (IncidentId, ChannelId);

/// A notification channel that has not accepted its last alert.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusingChannel {
    /// The schedule that has set the channel, if one has.
    pub schedule: Option<ScheduleUid>,
    pub since: Timestamp,
    /// The error and the remedy.
    pub text: Box<str>,
}

/// What a channel can be told.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Topic {
    /// An event that begins a problem of a schedule, or the absence of one of its workers.
    Event(ScheduleUid, NoticeKind),
    /// The problem of the cluster with this [key](super::problem::ClusterProblem::key).
    Cluster(Box<str>),
    /// The daily reminder of open problems.
    Reminder,
    /// The weekly report of a namespace. `None` is the cluster.
    Report(Option<Arc<str>>),
}

/// See the module documentation.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incidents {
    pub members: OrdMap<Subject, Member>,
    pub pages: OrdMap<PageKey, Page>,
    pub refusals: OrdMap<OwnedChannel, RefusingChannel>,
    /// The schedules with an alert from before format version 8, whose pages were not recorded. Each is paged on its own
    /// until that alert has been resolved.
    pub unrecorded: OrdSet<ScheduleUid>,
    /// When each channel last accepted a message about something that still matters.
    pub receipts: Since<12, OrdMap<(Topic, ChannelId), Timestamp>>,
}

impl Incidents {
    /// Returns the pages of an incident.
    pub fn pages_of(&self, incident: IncidentId) -> impl Iterator<Item = &Page> {
        self.pages.range((incident, ChannelId(0))..=(incident, ChannelId(u64::MAX))).map(|(_, page)| page)
    }

    /// Returns the status of a subject.
    pub fn status_of(&self, subject: &Subject) -> MemberStatus {
        self.members.get(subject).map(|member| member.status).unwrap_or_default()
    }
}
