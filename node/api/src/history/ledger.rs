//! The rows of the ledger as JSON. Each row has one event.

mod references;

use campanile_core::model::attempt::{AttemptEnd, AttemptResult};
use campanile_core::model::backfill::BackfillState;
use campanile_core::model::event::{AfterAttempt, Event, EventRow as CoreRow};
use campanile_core::primitives::time::Timestamp;
use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantNames};
use utoipa::ToSchema;

use super::verify::ChainHead;
use crate::admin::namespace::NamespaceLimits;
use crate::firings::backfill::{backfill_id, backfill_state_name};
use crate::firings::firing::{LeaseHolder, outcome_name};
use crate::rules::after::Period;
use crate::schedules::definition::ScheduleDefinition;
use crate::schedules::maintenance::MaintenanceRequest;
use crate::schedules::schedule::{end_state_name, state_name};
use crate::targets::queue;
use crate::wire::time::Rfc3339;

pub use references::{FiringRef, QueueRate, TimerRef, hex};

/// One row of the ledger.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct LedgerRow {
    /// The position of the row, `index.n`: the log index and the number within that log entry.
    pub position: String,
    /// When the event happened.
    pub at: Rfc3339,
    /// The event.
    #[serde(flatten)]
    pub event: LedgerEvent,
    /// The running hash of all rows up to this one, 32 hexadecimal digits. It is the same on every node.
    pub hash: String,
}

impl LedgerRow {
    /// Returns a row as JSON.
    #[must_use]
    pub fn of(position: String, row: &CoreRow, hash: &[u8]) -> Self {
        Self { position, at: Rfc3339(row.at), event: (&row.event).into(), hash: hex(hash) }
    }
}

impl LedgerEvent {
    /// All values of `type`. Readers of the stream can filter by them.
    pub const EVENT_TYPES: &[&str] = Self::VARIANTS;

    /// Returns the `type` of the event.
    #[must_use]
    pub fn event_type(&self) -> &'static str {
        self.into()
    }
}

/// Defines [`LedgerEvent`] and its conversion from [`Event`]: `Name { fields of the event } => { field: type = value,
/// }`. Fields of the event that are not named are not shown.
macro_rules! facts {
    ($($(#[$doc:meta])* $name:ident { $($bound:ident),* } => { $($(#[$meta:meta])* $field:ident: $type:ty = $value:expr,)* })*) => {
        /// An event of the ledger.
        #[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema, IntoStaticStr, VariantNames)]
        #[serde(tag = "type", rename_all = "snake_case")]
        #[strum(serialize_all = "snake_case")]
        pub enum LedgerEvent {
            $($(#[$doc])* $name { $($(#[$meta])* $field: $type,)* },)*
        }

        impl From<&Event> for LedgerEvent {
            fn from(event: &Event) -> Self {
                match event {
                    $(Event::$name { $($bound,)* .. } => Self::$name { $($field: $value,)* },)*
                }
            }
        }
    };
}

facts! {
    /// A new leader was elected. It decided the following rows, up to the next `leader_epoch`.
    LeaderEpoch { epoch, node, incarnation, term, ledger } => {
        /// The epoch of the leader: the log index of this entry.
        epoch: u64 = epoch.0,
        /// The node id of the leader.
        node: u64 = node.0,
        /// The number of times that the node's process has started.
        incarnation: u64 = *incarnation,
        /// The Raft term of the leader.
        term: u64 = term.0,
        /// The end of the leader's ledger at its election. Every node compares its own ledger with it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ledger: Option<ChainHead> = ledger.as_ref().map(Into::into),
    }
    /// A firing was created.
    Fired { firing, revision, kind, timer } => {
        /// The firing.
        #[serde(flatten)]
        firing: FiringRef = firing.into(),
        /// The revision of the definition that decided the firing.
        revision: u32 = revision.0,
        /// `scheduled`, `catch_up`, `manual`, `backfill`, `rerun`, `timer`, `follow_up` or `notification`.
        kind: String = kind.as_str().into(),
        /// The firing whose end caused this one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        cause: Option<String> = kind.cause().map(|cause| cause.to_string()),
        /// The key of its timer.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        timer: Option<String> = timer.0.as_deref().map(str::to_owned),
    }
    /// A range of scheduled times was skipped.
    Skipped { uid, revision, reason, from, to, count, freeze } => {
        /// The uid of the schedule.
        uid: String = uid.to_string(),
        /// The revision of the definition that decided this.
        revision: u32 = revision.0,
        /// The reason for the skip.
        reason: String = reason.as_str().into(),
        /// The first skipped time.
        from: Rfc3339 = Rfc3339(*from),
        /// The last skipped time.
        to: Rfc3339 = Rfc3339(*to),
        /// The number of skipped times.
        count: u64 = *count,
        /// The name of the freeze that is the reason.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        freeze: Option<String> = freeze.0.as_deref().map(str::to_owned),
    }
    /// An attempt started: a node or worker got its lease.
    AttemptStarted { firing, lease } => {
        /// The firing.
        #[serde(flatten)]
        firing: FiringRef = firing.into(),
        /// The number of the attempt.
        attempt: u32 = lease.attempt.0,
        /// The node or worker that has the lease.
        holder: LeaseHolder = (&lease.holder).into(),
        /// When the lease ends, unless its holder extends it.
        until: Rfc3339 = Rfc3339(lease.until),
        /// The fencing token of the attempt.
        fencing_token: u64 = lease.fencing_token.0,
        /// The revision of the definition that the attempt uses. Left out before data format 12.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        revision: Option<u32> = lease.revision.0.map(|revision| revision.0),
    }
    /// An attempt ended.
    AttemptEnded { firing, attempt, report, outcome } => {
        /// The firing.
        #[serde(flatten)]
        firing: FiringRef = firing.into(),
        /// The number of the attempt.
        attempt: u32 = attempt.0,
        /// The result of the attempt.
        outcome: String =
            outcome_name(report.as_ref().map_or(AttemptEnd::LeaseEnded, |it| AttemptEnd::Reported(it.result))).into(),
        /// When the request was sent, by the clock of the holder.
        sent_at: Option<Rfc3339> =
            report.as_ref().filter(|it| it.result != AttemptResult::NotSent).map(|it| Rfc3339(it.sent_at)),
        /// The HTTP status of the response.
        status: Option<u16> = report.as_ref().and_then(|report| report.status),
        /// The error, if there was one.
        error: Option<String> = report.as_ref().and_then(|report| text(&report.error)),
        /// The end of the response body or of the worker's output.
        output: Option<String> = report.as_ref().and_then(|report| text(&report.output)),
        /// The earliest start of the next attempt. `null` if the firing has ended.
        retry_at: Option<Rfc3339> =
            match outcome { AfterAttempt::Retry { at } => Some(Rfc3339(*at)), AfterAttempt::End { .. } => None },
        /// The final state of the firing. `null` if another attempt follows.
        state: Option<String> =
            match outcome { AfterAttempt::End { state, .. } => Some(end_state_name(*state).into()), AfterAttempt::Retry { .. } => None },
        /// The reason, if the final state is `skipped`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason: Option<String> = outcome.skip_reason().map(|reason| reason.as_str().into()),
        /// The time between the scheduled time and the decision, in milliseconds. Only if the firing has ended.
        lateness_ms: Option<u64> =
            match outcome { AfterAttempt::End { lateness, .. } => Some(lateness.as_millis()), AfterAttempt::Retry { .. } => None },
    }
    /// A definition was stored.
    Defined { uid, name, revision, definition, mark, by } => {
        /// The uid of the schedule.
        uid: String = uid.to_string(),
        /// The schedule, `namespace/name`.
        schedule: String = name.to_string(),
        /// The revision of the definition.
        revision: u32 = revision.0,
        /// The complete definition.
        definition: Box<ScheduleDefinition> = Box::new((&**definition).into()),
        /// Scheduled times after this time follow the definition.
        watermark: Rfc3339 = Rfc3339(*mark),
        /// The user who stored the definition.
        by: String = by.to_string(),
    }
    /// A schedule was deleted.
    Deleted { uid, by } => {
        /// The uid of the schedule.
        uid: String = uid.to_string(),
        /// The user who deleted the schedule.
        by: String = by.to_string(),
    }
    /// A schedule was paused.
    Paused { uid, note, until, by } => {
        /// The uid of the schedule.
        uid: String = uid.to_string(),
        /// The reason.
        note: String = note.to_string(),
        /// When the schedule resumes automatically.
        until: Option<Rfc3339> = until.map(Rfc3339),
        /// The user who paused the schedule. `campanile` if it was a rule.
        by: String = by.to_string(),
    }
    /// A schedule was resumed.
    Resumed { uid, mark, by } => {
        /// The uid of the schedule.
        uid: String = uid.to_string(),
        /// The schedule continues with the first scheduled time after this time.
        watermark: Rfc3339 = Rfc3339(*mark),
        /// The user who resumed the schedule. `campanile` if the pause ended automatically.
        by: String = by.to_string(),
    }
    /// A schedule could not be evaluated.
    Errored { uid, reason } => {
        /// The uid of the schedule.
        uid: String = uid.to_string(),
        /// The reason.
        reason: String = reason.to_string(),
    }
    /// A schedule has no more scheduled times.
    Finished { uid } => {
        /// The uid of the schedule.
        uid: String = uid.to_string(),
    }
    /// A node joined the cluster.
    NodeJoined { node, peer_address } => {
        /// The id of the node.
        node: u64 = node.0,
        /// The address for other nodes.
        peer_address: String = peer_address.to_string(),
    }
    /// A user skipped scheduled times.
    WatermarkSet { uid, to, by } => {
        /// The uid of the schedule.
        uid: String = uid.to_string(),
        /// The new watermark. Undecided times up to it do not run.
        to: Rfc3339 = Rfc3339(*to),
        /// The user who skipped them.
        by: String = by.to_string(),
    }
    /// The holder of a firing was asked to stop, so that a newer firing can start.
    CancelRequested { firing } => {
        /// The firing.
        #[serde(flatten)]
        firing: FiringRef = firing.into(),
    }
    /// A firing was cancelled.
    Cancelled { firing, by } => {
        /// The firing.
        #[serde(flatten)]
        firing: FiringRef = firing.into(),
        /// The user who cancelled the firing. `campanile` if a newer firing replaced it.
        by: String = by.to_string(),
    }
    /// A backfill was created.
    BackfillCreated { id, uid, plan, instants, by } => {
        /// The id of the backfill.
        backfill: String = backfill_id(*id),
        /// The uid of the schedule.
        uid: String = uid.to_string(),
        /// The start of the range, exclusive.
        after: Rfc3339 = Rfc3339(plan.after),
        /// The end of the range, inclusive.
        until: Rfc3339 = Rfc3339(plan.until),
        /// Whether scheduled times that already fired run again.
        refire: bool = plan.refire,
        /// The number of scheduled times in the range.
        instants: u64 = *instants,
        /// The user who created the backfill.
        by: String = by.to_string(),
    }
    /// A backfill ended.
    BackfillEnded { id, state, fired } => {
        /// The id of the backfill.
        backfill: String = backfill_id(*id),
        /// `completed`, `cancelled` or `failed`.
        state: String = backfill_state_name(state).into(),
        /// Why the backfill failed.
        reason: Option<String> =
            match state { BackfillState::Failed(reason) => Some(reason.to_string()), _ => None, },
        /// The number of firings that the backfill created.
        fired: u64 = *fired,
    }
    /// A calendar was created or replaced.
    CalendarPut { name, calendar, by } => {
        /// The name of the calendar.
        name: String = name.to_string(),
        /// The number of dates.
        dates: usize = calendar.dates.len(),
        /// The number of time spans.
        spans: usize = calendar.spans.len(),
        /// The user who changed the calendar.
        by: String = by.to_string(),
    }
    /// A calendar was deleted.
    CalendarDeleted { name, by } => {
        /// The name of the calendar.
        name: String = name.to_string(),
        /// The user who deleted the calendar.
        by: String = by.to_string(),
    }
    /// The leader uses a new version of the time zone data.
    TzdbVersionSet { version } => {
        /// The version.
        version: String = version.to_string(),
    }
    /// The next scheduled time of a schedule changed because of a new calendar or new time zone data.
    NextChanged { uid, from, to } => {
        /// The uid of the schedule.
        uid: String = uid.to_string(),
        /// The previous next scheduled time.
        from: Option<Rfc3339> = from.map(Rfc3339),
        /// The new next scheduled time.
        to: Option<Rfc3339> = to.map(Rfc3339),
    }
    /// The limits of a queue were set.
    QueuePut { name, settings, by } => {
        /// The name of the queue.
        name: String = name.to_string(),
        /// The maximum number of leased firings. `null` for no limit.
        max_in_flight: Option<u32> = settings.max_in_flight,
        /// The maximum number of leased firings with the same concurrency key.
        max_in_flight_per_key: u32 = settings.max_in_flight_per_key,
        /// The maximum rate of leases. `null` for no limit.
        rate: Option<QueueRate> = settings.rate.map(Into::into),
        /// How many leases can come at once, on top of the rate. Left out if the change named none.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        burst: Option<u32> = settings.burst.0,
        /// `fifo` or `fair`. Left out if the queue has the default order.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        order: Option<String> = settings.order.0.map(|order| order.as_str().to_owned()),
        /// The namespaces whose schedules can use the queue. Left out if all can.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        namespaces: Vec<String> = queue::names_of(&settings.namespaces.0),
        /// The user who changed the limits.
        by: String = by.to_string(),
    }
    /// The limits of a queue were reset to the defaults.
    QueueDeleted { name, by } => {
        /// The name of the queue.
        name: String = name.to_string(),
        /// The user who reset the limits.
        by: String = by.to_string(),
    }
    /// A queue was paused. Workers get no leases from it.
    QueuePaused { name, note, by } => {
        /// The name of the queue.
        name: String = name.to_string(),
        /// The reason.
        note: String = note.to_string(),
        /// The user who paused the queue.
        by: String = by.to_string(),
    }
    /// A queue was resumed.
    QueueResumed { name, by } => {
        /// The name of the queue.
        name: String = name.to_string(),
        /// The user who resumed the queue.
        by: String = by.to_string(),
    }
    /// A secret was created or replaced. The ledger does not contain its text.
    SecretPut { name, previous_until, by } => {
        /// The name of the secret.
        name: String = name.to_string(),
        /// Until this time, requests are also signed with the previous text.
        previous_until: Option<Rfc3339> = previous_until.map(Rfc3339),
        /// The user who changed the secret.
        by: String = by.to_string(),
    }
    /// A secret was deleted.
    SecretDeleted { name, by } => {
        /// The name of the secret.
        name: String = name.to_string(),
        /// The user who deleted the secret.
        by: String = by.to_string(),
    }
    /// A follow-up was not started.
    FollowUpDropped { cause, to, reason } => {
        /// The firing that ended.
        #[serde(flatten)]
        firing: FiringRef = cause.into(),
        /// The schedule that was to be triggered. `null` for a notification.
        to: Option<String> = to.as_ref().map(|name| name.to_string()),
        /// `no_schedule`, `paused`, `errored`, `overlap`, `no_worker`, `namespace_limit` or `too_old`.
        reason: String = reason.as_str().into(),
    }
    /// A dead letter was discarded.
    DeadLetterDiscarded { firing, by } => {
        /// The firing.
        #[serde(flatten)]
        firing: FiringRef = firing.into(),
        /// The user who discarded the dead letter.
        by: String = by.to_string(),
    }
    /// The cluster had no leader for more than a second, or its leader could not start any job.
    Outage { from, to } => {
        /// When the cluster lost its leader, as far as the next leader knows.
        from: Rfc3339 = Rfc3339(*from),
        /// When the next leader was elected.
        to: Rfc3339 = Rfc3339(*to),
    }
    /// The nodes compared their ledgers with the ledger of the leader.
    LedgerCompared { end } => {
        /// The end of the leader's ledger.
        end: ChainHead = end.into(),
    }
    /// A checkpoint started: all definitions are written again, so that older rows can be deleted.
    CheckpointStarted { epoch, zones } => {
        /// The epoch of the leader.
        epoch: u64 = epoch.0,
        /// The version of the leader's time zone data.
        zones: String = zones.to_string(),
    }
    /// A schedule, as part of a checkpoint.
    ScheduleCheckpoint { uid, name, revision, definition, watermark, state, fired, by } => {
        /// The uid of the schedule.
        uid: String = uid.to_string(),
        /// The schedule, `namespace/name`.
        schedule: String = name.to_string(),
        /// The revision of the definition.
        revision: u32 = revision.0,
        /// The complete definition.
        definition: Box<ScheduleDefinition> = Box::new((&**definition).into()),
        /// The time up to which the schedule is decided.
        watermark: Rfc3339 = Rfc3339(*watermark),
        /// `active`, `paused`, `errored` or `finished`.
        state: String = state_name(state).into(),
        /// The number of scheduled times that have fired.
        fired: u64 = *fired,
        /// The user who last changed the schedule.
        by: String = by.to_string(),
    }
    /// A calendar, as part of a checkpoint.
    CalendarCheckpoint { name, before } => {
        /// The name of the calendar.
        calendar: String = name.to_string(),
        /// The number of older versions that still apply to undecided scheduled times.
        versions_before: usize = before.len(),
    }
    /// A checkpoint was completed.
    CheckpointCompleted { from } => {
        /// The log index of its `checkpoint_started`.
        from: u64 = from.0,
    }
    /// The members of the cluster changed.
    MembersChanged { voters, learners } => {
        /// The ids of the voters. A majority of them commits each log entry.
        voters: Vec<u64> = voters.iter().map(|node| node.0).collect(),
        /// The ids of the learners. They receive the log, but do not vote.
        learners: Vec<u64> = learners.iter().map(|node| node.0).collect(),
    }
    /// Retention deleted old rows.
    LedgerTruncated { before } => {
        /// The first log index that is kept.
        before: u64 = before.0,
    }
    /// The cluster uses a newer data format. Every node can read it.
    FormatVersionSet { from, level } => {
        /// The previous format version.
        from: u16 = from.0,
        /// The new format version.
        level: u16 = level.0,
    }
    /// A worker sent a report after its attempt had ended without one.
    ReportedLate { firing, attempt, report, correction, is_decisive } => {
        /// The firing.
        #[serde(flatten)]
        firing: FiringRef = firing.into(),
        /// The number of the attempt.
        attempt: u32 = attempt.0,
        /// The reported result.
        outcome: String = outcome_name(AttemptEnd::Reported(report.result)).into(),
        /// The error, if there was one.
        error: Option<String> = text(&report.error),
        /// The end of the worker's output.
        output: Option<String> = text(&report.output),
        /// The state that the report gives the firing, also if that had ended. Left out if the report does not count.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        state: Option<String> = correction.0.map(|it| end_state_name(it.to)).or(is_decisive.0.then_some("succeeded")).map(Into::into),
    }
    /// A firing is only for one worker (`deliver: every_worker`).
    WorkerAssigned { firing, worker } => {
        /// The firing.
        #[serde(flatten)]
        firing: FiringRef = firing.into(),
        /// The name of the worker.
        worker: String = worker.to_string(),
    }
    /// A token was created. The ledger does not contain its text.
    TokenCreated { name, access, expires_at, by } => {
        /// The name of the token, which is the user name of its requests.
        name: String = name.to_string(),
        /// The scopes of the token.
        scopes: Vec<String> = access.scopes.iter().map(ToString::to_string).collect(),
        /// The namespaces that the token can see and change. Empty for all namespaces.
        namespaces: Vec<String> = access.namespaces.iter().map(ToString::to_string).collect(),
        /// When the token expires. `null` if it does not.
        expires_at: Option<Rfc3339> = expires_at.map(Rfc3339),
        /// The user who created the token.
        by: String = by.to_string(),
    }
    /// The text of a token was replaced.
    TokenRotated { name, by } => {
        /// The name of the token.
        name: String = name.to_string(),
        /// The user who replaced the text.
        by: String = by.to_string(),
    }
    /// A token was deleted.
    TokenDeleted { name, by } => {
        /// The name of the token.
        name: String = name.to_string(),
        /// The user who deleted the token.
        by: String = by.to_string(),
    }
    /// A user did something that changes no schedule, queue or other object.
    ActionRecorded { action, target, by } => {
        /// `remove_node`, `transfer_leadership`, `accept_clock`, `take_backup`, `restore`, `dismiss_failure` or
        /// `dismiss_incident`.
        action: String = action.to_string(),
        /// The object of the action, such as the id of a node. Can be empty.
        target: String = target.to_string(),
        /// The user.
        by: String = by.to_string(),
    }
    /// A user's request caused the other rows with the same log index. It is the last of them.
    UserRequest { by, origin, operation } => {
        /// The user.
        by: String = by.to_string(),
        /// The IP address of the client.
        address: String = origin.address.to_string(),
        /// The id of the node that received the request.
        node: u64 = origin.node.0,
        /// The operation, such as `put_schedule`.
        operation: String = operation.to_string(),
    }
    /// Timers were set, moved or cancelled.
    TimersChanged { uid, set, cancelled, by } => {
        /// The uid of the schedule.
        uid: String = uid.to_string(),
        /// The timers that were set or moved.
        set: Vec<TimerRef> = set.iter().map(|(key, at)| TimerRef { key: key.to_string(), at: Rfc3339(*at) }).collect(),
        /// The keys of the timers that were cancelled.
        cancelled: Vec<String> = cancelled.iter().map(ToString::to_string).collect(),
        /// The user who made the changes.
        by: String = by.to_string(),
    }
    /// A schedule with `after` has counted the result of another one, or the time for a period was over.
    Joined { uid, period, cause, missing, firing } => {
        /// The uid of the schedule with `after`.
        uid: String = uid.to_string(),
        /// The start of the period.
        from: Rfc3339 = Rfc3339(period.from),
        /// Its end, exclusive.
        until: Rfc3339 = Rfc3339(period.until),
        /// The firing of another schedule that ended last.
        cause: String = cause.to_string(),
        /// The schedules that have not succeeded. If there is none, the schedule starts.
        missing: Vec<String> = missing.iter().map(ToString::to_string).collect(),
        /// The firing that runs the schedule, or that fails to report the missing ones.
        firing: Option<String> = firing.map(|firing| firing.to_string()),
    }
    /// A freeze or a silence was created or changed.
    MaintenancePut { window } => {
        /// `freeze` or `silence`.
        kind: String = window.kind.as_str().into(),
        /// Its name.
        name: String = window.name.to_string(),
        /// Its schedules and its time.
        window: Box<MaintenanceRequest> = Box::new((&**window).into()),
        /// The user who made the change.
        by: String = window.updated_by.to_string(),
    }
    /// A freeze or a silence was deleted.
    MaintenanceDeleted { window, by } => {
        /// `freeze` or `silence`.
        kind: String = window.kind.as_str().into(),
        /// Its name.
        name: String = window.name.to_string(),
        /// The user who deleted it.
        by: String = by.to_string(),
    }
    /// The limits of a namespace were changed.
    LimitsSet { namespace, limits, by } => {
        /// The namespace.
        namespace: String = namespace.to_string(),
        /// The new limits.
        limits: NamespaceLimits = limits.into(),
        /// The user who made the change.
        by: String = by.to_string(),
    }
    /// The notification channels of a namespace or the cluster were changed. The ledger does not contain their credentials.
    RecipientsSet { namespace, is_removed, destinations, by } => {
        /// The namespace. `null` is the cluster.
        namespace: Option<String> = namespace.as_deref().map(str::to_owned),
        /// True if they were removed.
        removed: bool = *is_removed,
        /// Where alerts go now, such as `email ops@example.com` or `webhook hooks.example.com`. Left out before data format 12.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        channels: Vec<String> = destinations.0.iter().map(ToString::to_string).collect(),
        /// The user who made the change.
        by: String = by.to_string(),
    }
    /// Times or timers of a schedule are due, and wait for the end of a freeze or of the pause of its queue.
    Held { uid, until } => {
        /// The uid of the schedule.
        uid: String = uid.to_string(),
        /// The planned end. `null` if there is none.
        until: Option<Rfc3339> = Some(*until).filter(|until| *until != Timestamp::NEVER).map(Rfc3339),
    }
    /// A firing belongs to a period (`after`).
    PeriodAssigned { firing, period } => {
        /// The firing.
        #[serde(flatten)]
        firing: FiringRef = firing.into(),
        /// The period.
        period: Period = (*period).into(),
    }
    /// The cluster was restored from a backup.
    Restored { from, is_held } => {
        /// The time of the backup.
        from: Rfc3339 = Rfc3339(*from),
        /// True if nothing starts until a user releases it.
        held: bool = *is_held,
    }
    /// A user ended the hold of a restored cluster.
    RestoreReleased { is_skipped, by } => {
        /// True if the work between the backup and the restore does not run.
        skipped: bool = *is_skipped,
        /// The user.
        by: String = by.to_string(),
    }
    /// A user set or cleared the last success of a schedule.
    LastSuccessSet { uid, to, by } => {
        /// The uid of the schedule.
        uid: String = uid.to_string(),
        /// The scheduled time up to which its work counts as done. `null` if it was cleared.
        to: Option<Rfc3339> = to.map(Rfc3339),
        /// The user.
        by: String = by.to_string(),
    }
}

/// Returns `None` for an empty text.
fn text(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

#[cfg(test)]
mod tests;
