//! Formats events, replies and state for scripts: one short line for each.

use campanile_core::machine::Machine;
use campanile_core::model::attempt::{AttemptReport, Lease};
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::event::{AfterAttempt, Event, EventRow};
use campanile_core::model::firing::{FiringId, FiringKind, FiringResult, Phase};
use campanile_core::model::reply::{
    LeaseError, LeaseExtension, LeaseOpsResult, LeasedFiring, Reply, SettleResult, WriteResult,
};
use campanile_core::primitives::id::LogIndex;
use campanile_core::primitives::time::Timestamp;
use campanile_core::query;
use campanile_core::recurrence::cron::tzdb_version;

use super::{shown, timers, tokens};

pub fn event(index: LogIndex, row: &EventRow) -> String {
    format!("{index} {} {}", shown(row.at), event_text(&row.event))
}

fn event_text(event: &Event) -> String {
    match event {
        Event::LeaderEpoch { epoch, node, term, .. } => {
            format!("leader node={node} term={term} epoch={epoch}")
        }
        Event::Fired { firing, revision, kind, payload, timer, follows_item } => {
            let item = if follows_item.0 { " item" } else { "" };
            let timer = timer.0.as_ref().map_or(String::new(), |key| format!(" key={key}"));
            let payload = payload.0.as_ref().map_or(String::new(), |payload| format!(" payload={payload}"));
            format!("fired {} r{revision} {}{timer}{payload}{item}", id(*firing), kind_text(*kind))
        }
        Event::Skipped { uid, revision, reason, from, to, count, freeze } => {
            let freeze = freeze.0.as_ref().map_or(String::new(), |name| format!(" freeze={name}"));
            format!(
                "skipped {uid} r{revision} {} {}..{} count={count}{freeze}",
                reason.as_str(),
                shown(*from),
                shown(*to)
            )
        }
        Event::AttemptStarted { firing, lease } => {
            let edited =
                lease.revision.0.filter(|it| it.0 > 1).map(|it| format!(" r{it}")).unwrap_or_default();
            format!("attempt started {} {}{edited}", id(*firing), lease_text(lease))
        }
        Event::AttemptEnded { firing, attempt, report, outcome } => {
            let result = report.as_ref().map_or("no report".into(), |report| format!("{:?}", report.result));
            format!("attempt ended {} attempt={attempt} {result}: {}", id(*firing), outcome_text(*outcome))
        }
        Event::Defined { uid, name, revision, by, .. } => format!("defined {uid} {name} r{revision} by={by}"),
        Event::Deleted { uid, by } => format!("deleted {uid} by={by}"),
        Event::Paused { uid, note, until, by } => {
            let until = until.map_or("for good".into(), |until| format!("until {}", shown(until)));
            format!("paused {uid} {until} note={note:?} by={by}")
        }
        Event::Resumed { uid, mark, by } => format!("resumed {uid} watermark={} by={by}", shown(*mark)),
        Event::Errored { uid, reason } => format!("errored {uid}: {reason}"),
        Event::Finished { uid } => format!("finished {uid}"),
        Event::NodeJoined { node, peer_address } => format!("joined {node} {peer_address}"),
        Event::WatermarkSet { uid, to, by } => format!("watermark set {uid} to={} by={by}", shown(*to)),
        Event::LastSuccessSet { uid, to, by, .. } => {
            format!("last success of {uid} set to={} by={by}", to.map_or_else(|| "none".to_owned(), shown))
        }
        Event::CancelRequested { firing } => format!("cancel requested {}", id(*firing)),
        Event::Cancelled { firing, by } => format!("cancelled {} by={by}", id(*firing)),
        Event::BackfillCreated { id, uid, plan, instants, by } => format!(
            "backfill {id} of {uid} {}..{} again={} {} instants={instants} by={by}",
            shown(plan.after),
            shown(plan.until),
            plan.refire,
            plan.overlap.as_str()
        ),
        Event::BackfillEnded { id, state, fired } => format!("backfill {id} ended {state:?} fired={fired}"),
        Event::CalendarPut { name, calendar, by } => {
            format!("calendar {name} dates={} spans={} by={by}", calendar.dates.len(), calendar.spans.len())
        }
        Event::CalendarDeleted { name, by } => format!("calendar {name} deleted by={by}"),
        Event::TzdbVersionSet { version } if tzdb_version().as_deref() == Some(&**version) => {
            "tz database of this build".into()
        }
        Event::TzdbVersionSet { version } => format!("tz database {version}"),
        Event::NextChanged { uid, from, to } => format!(
            "next moved {uid} {} -> {}",
            from.map_or("none".into(), shown),
            to.map_or("none".into(), shown)
        ),
        Event::QueuePut { name, settings, by } => format!(
            "queue {name} max={:?} per-key={} rate={} by={by}",
            settings.max_in_flight,
            settings.max_in_flight_per_key,
            settings.rate.map_or("none".into(), |rate| format!("{}/{}", rate.count, rate.per)),
        ),
        Event::QueueDeleted { name, by } => format!("queue {name} deleted by={by}"),
        Event::QueuePaused { name, note, by } => format!("queue {name} paused {note:?} by={by}"),
        Event::QueueResumed { name, by } => format!("queue {name} resumed by={by}"),
        Event::SecretPut { name, previous_until, by } => {
            format!("secret {name} previous until {} by={by}", previous_until.map_or("none".into(), shown))
        }
        Event::SecretDeleted { name, by } => format!("secret {name} deleted by={by}"),
        Event::FollowUpDropped { cause, to, reason } => format!(
            "no follow-up of {}: {} {}",
            id(*cause),
            to.as_ref().map_or("a notification".into(), ToString::to_string),
            reason.as_str()
        ),
        Event::DeadLetterDiscarded { firing, by } => format!("dead letter {} discarded by={by}", id(*firing)),
        Event::Outage { from, to } => format!("outage {}..{}", shown(*from), shown(*to)),
        Event::LedgerCompared { end } => format!("ledger compared at {}.{}", end.index, end.n),
        Event::CheckpointStarted { epoch, .. } => format!("checkpoint started, epoch {epoch}"),
        Event::ScheduleCheckpoint { uid, name, revision, watermark: mark, state, fired, .. } => {
            format!("checkpoint {uid} {name} r{revision} {state:?} watermark={} fired={fired}", shown(*mark))
        }
        Event::CalendarCheckpoint { name, before, .. } => {
            format!("calendar {name} checkpoint, versions before {}", before.len())
        }
        Event::CheckpointCompleted { from } => format!("checkpoint completed since {from}"),
        Event::MembersChanged { voters, learners } => format!("members {voters:?} learners {learners:?}"),
        Event::LedgerTruncated { before } => format!("ledger truncated before {before}"),
        Event::FormatVersionSet { from, level } => format!("format version {from} -> {level}"),
        Event::ReportedLate { firing, attempt, report, correction, .. } => {
            let AttemptReport { result: verdict, output, .. } = report;
            let change = correction.0.map(|it| format!(" {:?} -> {:?}", it.from, it.to)).unwrap_or_default();
            format!("reported late {} attempt={attempt} {verdict:?} output={output:?}{change}", id(*firing))
        }
        Event::WorkerAssigned { firing, worker } => format!("assigned {} worker={worker}", id(*firing)),
        Event::TokenCreated { name, access, expires_at, by } => {
            let expires_at = expires_at.map_or("never".into(), shown);
            format!("token {name} created {} expires={expires_at} by={by}", tokens::access_text(access))
        }
        Event::TokenRotated { name, by } => format!("token {name} rotated by={by}"),
        Event::TokenDeleted { name, by } => format!("token {name} deleted by={by}"),
        Event::ActionRecorded { action, target, by, .. } => format!("action {action} {target} by={by}"),
        Event::TimersChanged { uid, set, cancelled, by, .. } => {
            let set = set.iter().map(|(key, at)| format!(" {key}={}", shown(*at)));
            let changes: String =
                set.chain(cancelled.iter().map(|key| format!(" {key}=cancelled"))).collect();
            format!("timers of {uid}{changes} by={by}")
        }
        Event::Joined { uid, period, cause, missing, firing, .. } => {
            let missing: String = missing.iter().map(|name| format!(" missing={name}")).collect();
            let firing = firing.map_or(String::new(), |firing| format!(" firing={}", id(firing)));
            format!(
                "joined {uid} {}..{} after {}{missing}{firing}",
                shown(period.from),
                shown(period.until),
                id(*cause)
            )
        }
        Event::MaintenancePut { window: it, .. } => {
            format!(
                "{} {} {}..{} by={}",
                it.kind.as_str(),
                it.name,
                shown(it.from),
                shown(it.until),
                it.updated_by
            )
        }
        Event::MaintenanceDeleted { window, by, .. } => {
            format!("{} {} deleted by={by}", window.kind.as_str(), window.name)
        }
        Event::LimitsSet { namespace, limits, by, .. } => format!("limits of {namespace} {limits:?} by={by}"),
        Event::RecipientsSet { namespace, is_removed, by, .. } => {
            format!("recipients of {namespace:?} removed={is_removed} by={by}")
        }
        Event::Held { uid, until, .. } => format!("held {uid} until {}", shown(*until)),
        Event::PeriodAssigned { firing, period, .. } => {
            format!("period of {} {}..{}", id(*firing), shown(period.from), shown(period.until))
        }
        Event::Restored { from, is_held, .. } => format!("restored from {} held={is_held}", shown(*from)),
        Event::RestoreReleased { is_skipped, by, .. } => format!("released skip={is_skipped} by={by}"),
        Event::UserRequest { by, origin, operation } => {
            format!("request {operation} by={by} from {} through node {}", origin.address, origin.node)
        }
    }
}

pub fn reply(reply: &Reply) -> String {
    match reply {
        Reply::LeaderEpoch(epoch) => format!("leader, epoch {epoch}"),
        Reply::TickResult(ticked) => {
            let timers =
                if ticked.timers.0 > 0 { format!(" timers={}", ticked.timers.0) } else { String::new() };
            format!("ticked fired={} skipped={} stale={}{timers}", ticked.fired, ticked.skipped, ticked.stale)
        }
        Reply::LeaseOpsResult(worked) => worked_text(worked),
        Reply::Leased(leased) => leased_text(leased),
        Reply::Schedule(written) => {
            format!(
                "{:?} uid={} r{} tag={}",
                written.change, written.uid, written.revision, written.updated_index
            )
        }
        Reply::Deleted(there) => if *there { "deleted" } else { "was not there" }.into(),
        Reply::Fired(firing) => format!("fired {}", id(firing.id)),
        Reply::Overlapped => "skipped: another firing runs".into(),
        Reply::Admitted(node) => format!("joined {node}"),
        Reply::Applied(written) => {
            let part = |written: &WriteResult| format!("{:?} uid={}", written.change, written.uid);
            format!("applied {}", written.iter().map(part).collect::<Vec<_>>().join(", "))
        }
        Reply::Cancelled | Reply::FiringCancelled(_) => "cancelled".into(),
        Reply::Backfill(id) => format!("backfill {id}"),
        Reply::Stepped(current) => if *current { "stepped" } else { "stale step" }.into(),
        Reply::Calendar(change, index) => format!("calendar {change:?} tag={index}"),
        Reply::Changed(current) => if *current { "refreshed" } else { "stale refresh" }.into(),
        Reply::Queue(change, index) => format!("queue {change:?} tag={index}"),
        Reply::Secret(change, index) => format!("secret {change:?} tag={index}"),
        Reply::Discarded(count) => format!("discarded {count}"),
        Reply::Staged(set) => format!("staged in set {set}"),
        Reply::Token(change, index) => format!("token {change:?} tag={index}"),
        Reply::Recorded(entry) => format!("recorded in entry {entry}"),
        Reply::Timers(changed) => timers::result(changed),
        Reply::Setting(change, index, _) => format!("setting {change:?} tag={index}"),
        Reply::Rejected(rejection) => format!("rejected {rejection:?}"),
    }
}

fn worked_text(worked: &LeaseOpsResult) -> String {
    let settled = |now: &SettleResult| match now {
        SettleResult::Retry(at) => format!("again at {}", shown(*at)),
        SettleResult::End(state) => format!("{state:?}"),
    };
    let extended = |it: &LeaseExtension| {
        format!("until {}{}", shown(it.until), if it.stop { ", cancel requested" } else { "" })
    };
    let mut parts = Vec::new();
    if !worked.settled.is_empty() {
        parts.push(format!("settled {}", all(&worked.settled, settled)));
    }
    if !worked.extended.is_empty() {
        parts.push(format!("extended {}", all(&worked.extended, extended)));
    }
    for taken in &worked.taken {
        parts.push(match taken {
            Ok(leased) => leased_text(leased),
            Err(rejection) => format!("rejected {rejection:?}"),
        });
    }
    for started in &worked.started {
        parts.push(format!("begun {}", all(started, |lease| format!("attempt {}", lease.attempt))));
    }
    for changed in &worked.timers.0 {
        parts.push(
            changed.as_ref().map_or_else(|rejection| format!("rejected {rejection:?}"), timers::result),
        );
    }
    parts.join("; ")
}

fn leased_text(leased: &[LeasedFiring]) -> String {
    let one = |it: &LeasedFiring| format!("{} attempt {}", id(it.firing), it.lease.attempt);
    if leased.is_empty() {
        "leased nothing".into()
    } else {
        format!("leased {}", leased.iter().map(one).collect::<Vec<_>>().join(", "))
    }
}

fn all<T>(results: &[Result<T, LeaseError>], show: impl Fn(&T) -> String) -> String {
    let one = |result: &Result<T, LeaseError>| match result {
        Ok(value) => show(value),
        Err(LeaseError::NotYet(at)) => format!("refused: not before {}", shown(*at)),
        Err(refused) => format!("refused: {refused:?}"),
    };
    results.iter().map(one).collect::<Vec<_>>().join(", ")
}

fn outcome_text(outcome: AfterAttempt) -> String {
    match outcome {
        AfterAttempt::Retry { at } => format!("again at {}", shown(at)),
        AfterAttempt::End { state: FiringResult::Skipped(reason, _), .. } => {
            format!("Skipped, {}", reason.as_str())
        }
        AfterAttempt::End { state, .. } => format!("{state:?}"),
    }
}

fn lease_text(lease: &Lease) -> String {
    format!(
        "attempt={} holder={} until={} token={}",
        lease.attempt,
        lease.holder,
        shown(lease.until),
        lease.fencing_token
    )
}

pub fn id(firing: FiringId) -> String {
    let run = if firing.run.shown() > 0 { format!("#{}", firing.run.shown()) } else { String::new() };
    let timer = timers::ordinal(firing).map(|ordinal| format!("/{ordinal}")).unwrap_or_default();
    format!("{}@{}{timer}{run}", firing.uid, shown(firing.scheduled_at))
}

fn kind_text(kind: FiringKind) -> String {
    let suffix = kind.cause().map(|cause| format!(" of {}", id(cause))).unwrap_or_default();
    format!("{}{suffix}", kind.as_str())
}

pub fn work(machine: &Machine, now: Timestamp) -> Vec<String> {
    let mut output: Vec<String> =
        query::work_now(machine, now).into_iter().map(|firing| id(firing.id)).collect();
    if output.is_empty() {
        output.push(
            query::next_work(machine).map_or("no work".into(), |at| format!("no work before {}", shown(at))),
        );
    }
    output
}

pub fn schedule(machine: &Machine, name: &ScheduleName) -> Vec<String> {
    let Some(schedule) = machine.named(name) else { return vec![format!("{name} does not exist")] };
    vec![format!(
        "{name} uid={} r{} {:?} watermark={} next={} fired={} live={} failures={}",
        schedule.uid,
        schedule.revision,
        schedule.state,
        shown(schedule.watermark),
        schedule.next_at.map_or("none".into(), shown),
        schedule.fired,
        schedule.unfinished,
        schedule.consecutive_failures,
    )]
}

pub fn live(machine: &Machine) -> Vec<String> {
    let phase = |phase: &Phase| match phase {
        Phase::Ready => "queued".into(),
        Phase::Waiting { until } => format!("waiting until {}", shown(*until)),
        Phase::Running(lease) => format!("running {}", lease_text(lease)),
        Phase::Blocked => "blocked".into(),
    };
    let mut output: Vec<String> =
        machine.live_firings().map(|firing| format!("{} {}", id(firing.id), phase(&firing.phase))).collect();
    if output.is_empty() {
        output.push("no live firing".into());
    }
    output
}

pub fn next_due(machine: &Machine) -> Vec<String> {
    vec![query::next_due(machine).map_or("nothing is due".into(), |at| format!("due {}", shown(at)))]
}
