//! Firings as JSON: the decision, the attempts and the result.

use campanile_core::model::attempt::{AttemptEnd, AttemptReport, AttemptResult, Holder as CoreHolder, Lease};
use campanile_core::model::firing::FiringId;
use campanile_core::primitives::id::{RerunNumber, ScheduleUid};
use campanile_core::primitives::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::rules::after::Period;
use crate::wire::payload::Payload;
use crate::wire::time::Rfc3339;

/// A firing: one execution of a schedule for one scheduled time. A range of skipped times is one item.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Firing {
    /// The id: `frg_` and 32 characters. It is the same in every attempt and on every node.
    pub id: String,
    /// The schedule, `namespace/name`. `null` if the schedule was deleted and retention has deleted its definition.
    pub schedule: Option<String>,
    /// The uid of the schedule.
    pub uid: String,
    /// The revision of the definition with which it has run last, or is going to run.
    pub revision: u32,
    /// The scheduled time. For a range of skipped times, the last one.
    pub scheduled_at: Rfc3339,
    /// 0 for the first run of a scheduled time. Each requested rerun adds one, and so does each further worker with
    /// `deliver: every_worker`.
    pub run: u32,
    /// `scheduled`, `catch_up`, `manual`, `backfill`, `rerun`, `timer`, `follow_up` (started by the end of another firing) or
    /// `notification` (reports the end of another firing).
    pub kind: String,
    /// The backfill that created the firing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backfill: Option<String>,
    /// The firing whose end caused this one.
    #[serde(default)]
    pub cause: Option<String>,
    /// The only worker that can run the firing (`deliver: every_worker`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worker: Option<String>,
    /// True if the firing waits for this worker, which is away, or only records that it was. That is no failure of the job.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub worker_was_away: bool,
    /// The key of its timer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timer: Option<String>,
    /// The period that it runs for, if its schedule has `after` or follows one that has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub period: Option<Period>,
    /// The payload that the trigger, timer or re-run gave. Left out if the firing has the payload of its schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload: Option<Payload>,
    /// `queued`, `waiting`, `running`, `succeeded`, `failed`, `timed_out`, `cancelled`, `unknown` or `skipped`.
    pub state: String,
    /// The reason for a skip or a cancellation, what the firing waits for, or the error of its last attempt.
    pub reason: Option<String>,
    /// Why it or its last attempt has failed, in one line for people: the most telling line of the output with the exit code,
    /// or the HTTP status with the start of the response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Only for skipped times: the first one and their number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skipped: Option<SkippedRange>,
    /// When and by which leader the firing was decided.
    pub decided: DecisionInfo,
    /// The time between the scheduled time and the decision, in milliseconds.
    pub lateness_ms: u64,
    /// The time from the scheduled time to the start of the first attempt, or until now while it waits for that, in
    /// milliseconds. If a user chose the scheduled time, it counts from the decision. Left out if it ended without an
    /// attempt. A lease that was requeued is no start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_delay_ms: Option<u64>,
    /// The earliest start of a waiting firing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_until: Option<Rfc3339>,
    /// The queue of an unfinished firing. It stays there if its schedule moves to another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<String>,
    /// When the node or worker was asked to stop, so that a newer firing can start (`overlap: replace`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cancel_requested_at: Option<Rfc3339>,
    /// The follow-up that was not started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_followed: Option<FollowUpSkipped>,
    /// The removal of its dead letter. Left out if there was none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub discarded: Option<Discarded>,
    /// The attempts to deliver the firing.
    pub attempts: Vec<Attempt>,
}

/// What it takes to run a firing again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RerunPlan {
    /// The firings that a re-run repeats: this one, or those upstream that have failed.
    pub runs: Vec<RerunTarget>,
    /// The upstream schedules that have not succeeded for its period.
    pub missing: Vec<String>,
    /// The schedules that run after this one, directly or not.
    pub then: Vec<String>,
    /// The id of an unfinished re-run of it, or of an unfinished upstream firing that it waits for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running: Option<String>,
}

/// A firing that a re-run repeats.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RerunTarget {
    /// Its schedule, `namespace/name`.
    pub schedule: String,
    /// Its id.
    pub firing: String,
}

/// A follow-up that was not started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FollowUpSkipped {
    /// The schedule that was to be triggered. `null` for a notification.
    pub schedule: Option<String>,
    /// `no_schedule`, `paused`, `errored`, `overlap` or `no_worker`.
    pub reason: String,
}

/// The removal of a dead letter from the list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Discarded {
    /// When the dead letter was discarded.
    pub at: Rfc3339,
    /// The user who discarded it.
    pub by: String,
}

/// A range of skipped scheduled times.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SkippedRange {
    /// The first skipped time.
    pub from: Rfc3339,
    /// The number of skipped times.
    pub count: u64,
}

/// When and by which leader something was decided.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DecisionInfo {
    /// The time of the decision.
    pub at: Rfc3339,
    /// The log index of the decision.
    pub index: u64,
    /// The Raft term of the leader. `null` if retention has deleted the record of its election.
    pub term: Option<u64>,
    /// The node id of the leader.
    pub node: Option<u64>,
}

/// One attempt to deliver a firing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Attempt {
    /// The number of the attempt, starting at 1.
    pub number: u32,
    /// The node or worker that has the lease.
    pub holder: LeaseHolder,
    /// The fencing token. It only grows, so a receiver can reject older attempts.
    pub fencing_token: u64,
    /// The revision of the definition that it has used. Left out before data format 12, where it is that of the firing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u32>,
    /// When the attempt got its lease.
    pub started_at: Rfc3339,
    /// When the lease ends, unless its holder extends it. `null` if the attempt has ended.
    #[serde(default)]
    pub until: Option<Rfc3339>,
    /// When the request was sent or the command started, by the clock of the holder. It is known when the attempt has ended.
    pub sent_at: Option<Rfc3339>,
    /// When the end of the attempt was recorded. `null` while it is active.
    pub settled_at: Option<Rfc3339>,
    /// How long the command has run, without the time that its report has taken. Left out if the worker does not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duration_ms: Option<u64>,
    /// `succeeded`, `failed`, `timed_out`, `refused`, `gone`, `not_sent`, `cancelled`, `broken` or `lease_ended`.
    /// `null` while the attempt is active.
    pub outcome: Option<String>,
    /// The HTTP status of the response.
    pub status: Option<u16>,
    /// The error, if there was one.
    pub error: Option<String>,
    /// The end of the response body or of the worker's output.
    pub output: Option<String>,
    /// True if it was not sent only because its lease has reached the worker late or never, or during an earlier run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub requeued: bool,
}

impl Attempt {
    /// Returns when its work has ended, or else when that was recorded.
    #[must_use]
    pub fn ended_at(&self) -> Option<Rfc3339> {
        let own =
            self.sent_at.zip(self.duration_ms).map(|(sent_at, took)| sent_at.0 + Span::from_millis(took));
        self.settled_at.map(|settled_at| Rfc3339(own.unwrap_or(settled_at.0).min(settled_at.0)))
    }

    /// Returns true if its worker could not start it, and has left the firing to another one.
    pub fn is_refusal(&self) -> bool {
        self.outcome.as_deref() == Some("not_sent") && matches!(self.holder, LeaseHolder::Worker(_))
    }
}

impl Firing {
    /// Returns the worker of each attempt that had one.
    pub fn workers(&self) -> impl Iterator<Item = &str> {
        self.attempts.iter().filter_map(|attempt| match &attempt.holder {
            LeaseHolder::Worker(name) => Some(name.as_str()),
            LeaseHolder::Node(_) => None,
        })
    }

    /// Returns true if its last attempt has ended without a report. Its job may have run, may still run, or may be run again
    /// by the cluster when its worker returns, so a re-run could run it twice.
    #[must_use]
    pub fn is_unreported(&self) -> bool {
        let is_of_worker = |attempt: &&Attempt| matches!(attempt.holder, LeaseHolder::Worker(_));
        let outcome =
            self.attempts.last().filter(is_of_worker).and_then(|attempt| attempt.outcome.as_deref());
        outcome == Some(outcome_name(AttemptEnd::LeaseEnded))
    }

    /// Returns the number of its attempts, without [refusals](Attempt::is_refusal).
    pub fn counted_attempts(&self) -> usize {
        self.attempts.iter().filter(|attempt| !attempt.is_refusal()).count()
    }
}

/// The node or worker that has the lease of an attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LeaseHolder {
    /// The id of the node that sends the webhook.
    Node(u64),
    /// The name of the worker that leased the firing from a queue.
    Worker(String),
}

impl From<&CoreHolder> for LeaseHolder {
    fn from(holder: &CoreHolder) -> Self {
        match holder {
            CoreHolder::Node(node) => Self::Node(node.0),
            CoreHolder::Worker(name) => Self::Worker(name.to_string()),
        }
    }
}

impl Attempt {
    /// Returns an attempt that has started.
    #[must_use]
    pub fn started(lease: &Lease) -> Self {
        Self {
            number: lease.attempt.0,
            holder: (&lease.holder).into(),
            fencing_token: lease.fencing_token.0,
            revision: lease.revision.0.map(|revision| revision.0),
            started_at: Rfc3339(lease.started_at),
            until: Some(Rfc3339(lease.until)),
            sent_at: None,
            settled_at: None,
            duration_ms: None,
            outcome: None,
            status: None,
            error: None,
            output: None,
            requeued: false,
        }
    }

    /// Returns the attempt as ended at `at`. `report` is `None` if the lease ended without a report.
    #[must_use]
    pub fn ended(self, at: Timestamp, report: Option<&AttemptReport>) -> Self {
        let text = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        let end = report.map_or(AttemptEnd::LeaseEnded, |report| AttemptEnd::Reported(report.result));
        Self {
            until: None,
            sent_at: report
                .filter(|report| report.result != AttemptResult::NotSent)
                .map(|report| Rfc3339(report.sent_at)),
            settled_at: Some(Rfc3339(at)),
            duration_ms: report.and_then(|report| report.duration.0).map(Span::as_millis),
            outcome: Some(outcome_name(end).to_owned()),
            status: report.and_then(|report| report.status),
            error: report.and_then(|report| text(&report.error)),
            output: report.and_then(|report| text(&report.output)),
            requeued: report.is_some_and(|report| report.never_arrived.0),
            ..self
        }
    }

    /// Returns the attempt of a firing that was cancelled at `at`. The result of its request is unknown.
    #[must_use]
    pub fn cancelled(self, at: Timestamp) -> Self {
        let outcome = outcome_name(AttemptEnd::Reported(AttemptResult::Stopped)).to_owned();
        Self { until: None, settled_at: Some(Rfc3339(at)), outcome: Some(outcome), ..self }
    }

    /// Adds the report of a worker that came after the attempt had ended without one.
    pub fn add_late_report(&mut self, report: &AttemptReport) {
        let text = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        self.output = text(&report.output);
        self.requeued = report.never_arrived.0;
        if report.result == AttemptResult::NotSent {
            self.outcome = Some(outcome_name(AttemptEnd::Reported(report.result)).to_owned());
        }
        self.error = match report.result {
            AttemptResult::Succeeded => {
                Some("the worker reported success after its lease had ended, which does not count".to_owned())
            }
            _ => text(&report.error),
        };
    }
}

/// Returns the name of an attempt's end.
#[must_use]
pub const fn outcome_name(end: AttemptEnd) -> &'static str {
    match end {
        AttemptEnd::LeaseEnded => "lease_ended",
        AttemptEnd::Reported(verdict) => match verdict {
            AttemptResult::Succeeded => "succeeded",
            AttemptResult::Retry { .. } => "failed",
            AttemptResult::TimedOut => "timed_out",
            AttemptResult::Failed => "refused",
            AttemptResult::Gone => "gone",
            AttemptResult::NotSent => "not_sent",
            AttemptResult::Stopped => "cancelled",
            AttemptResult::Broken => "broken",
        },
    }
}

/// The names of the firing states.
pub const STATES: [&str; 9] =
    ["queued", "waiting", "running", "succeeded", "failed", "timed_out", "cancelled", "unknown", "skipped"];

/// Returns the id of a firing.
#[must_use]
pub const fn firing_id(uid: ScheduleUid, scheduled_at: Timestamp, run: RerunNumber) -> FiringId {
    FiringId { uid, scheduled_at, run }
}
