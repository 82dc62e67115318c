//! Explains why a schedule ran, or did not run, at a given time.
//!
//! ```text
//! occurrence record ── what the ledger has ─┐
//! occurrence check  ── what the specs say ──┼──▶ verdict ──▶ text and latency steps
//! state machine     ── what is planned ─────┘
//! ```
//! Specs are evaluated with this node's time zone data and the current calendars. If something is not known, the
//! explanation says so.

mod format;
mod latency;
mod occurrence;
mod text;
mod timer;
mod verdict;

use campanile_core::definition::ScheduleName;
use campanile_core::hold::{self, Hold, Times};
use campanile_core::machine::Machine;
use campanile_core::time::Timestamp;

use super::Reports;
use crate::forecast::Forecast;
use crate::history::occurrence::{ActiveDefinition, OccurrenceRecord, SkipRecord};
use crate::history::pending::{describe_hold, waiting_reason};
use crate::history::schedule_state::ScheduleAt;
use campanile_api::after::PeriodStatus;
use campanile_api::explain::{
    self as wire, ExcludedBy, Explanation, LeaderGap, NearestOccurrences, StateAtTime,
};
use campanile_api::problem::Problem;
use campanile_api::time::Rfc3339;
use campanile_api::webhook_host::WebhookHost;
use occurrence::OccurrenceCheck;
use verdict::Verdict;

/// The facts for an explanation.
struct ExplainContext<'a> {
    name: &'a ScheduleName,
    at: Timestamp,
    now: Timestamp,
    record: &'a OccurrenceRecord,
    check: &'a OccurrenceCheck,
    /// The specs in English.
    english: &'a str,
    /// The current watermark. `None` if the schedule was deleted.
    watermark_now: Option<Timestamp>,
    /// What the first run waits for, if it has not ended.
    pending: Option<String>,
    /// What holds the time, as far as that is still known, with its effect and its description.
    hold: Option<(Hold<'a>, Times, String)>,
    /// Whether the time will run at the end of a freeze that leaves it to the catch-up rule.
    runs_after_freeze: Option<bool>,
    /// With `after`: the period that contains the time, if another schedule has ended in it.
    period: Option<PeriodStatus>,
    has_leader: bool,
    verdict: Verdict,
}

impl Reports<'_> {
    /// Explains why a schedule ran, or did not run, at a time. `hosts` are the webhook hosts as this node sees them.
    /// `lacks_worker` means that no worker with the required labels has asked for work. Slow.
    ///
    /// Fails with `not_found` if the ledger has no schedule of that name.
    pub fn explain(
        &self,
        machine: &Machine,
        name: &ScheduleName,
        at: Option<Timestamp>,
        hosts: &[WebhookHost],
        lacks_worker: bool,
        has_leader: bool,
    ) -> Result<Explanation, Problem> {
        let now = self.now().max(machine.clock());
        let at = at.unwrap_or(now);
        let mut record =
            self.history.occurrence_record(machine, name, at)?.ok_or_else(|| unknown_schedule(name))?;
        let check = match &record.definition {
            Some(in_force) => {
                self.planners.with(|planner| OccurrenceCheck::new(&in_force.definition, machine, at, planner))
            }
            None => OccurrenceCheck::default(),
        };
        // A range of skips is stored by its ends. Times in between that are not scheduled were not skipped.
        let is_inside =
            |skip: &SkipRecord| check.is_scheduled != Some(false) || at == skip.from || at == skip.to;
        record.skip = record.skip.take().filter(is_inside);
        let english = record
            .definition
            .as_ref()
            .map_or_else(String::new, |in_force| self.planners.english(&in_force.definition));
        let schedule = machine.schedule(record.uid);
        let watermark_now = schedule.map(|live| live.watermark);
        let first = record.main_firing().and_then(|first| first.id.parse().ok());
        let live = first.and_then(|id| machine.firing(id));
        let runs_after_freeze =
            schedule.filter(|live| live.definition.upstream().is_empty()).and_then(|live| {
                let hold =
                    hold::of_schedule(machine, live, at).filter(|hold| matches!(hold, Hold::Freeze(_)))?;
                let series = self.planners.with(|planner| planner.series(machine, &live.definition)).ok()?;
                Some(Forecast::new(machine, live, &series, self.planners).outcome(hold, at) != Times::Skipped)
            });
        let mut context = ExplainContext {
            runs_after_freeze,
            name,
            at,
            now,
            record: &record,
            check: &check,
            english: &english,
            watermark_now,
            pending: live.map(|live| waiting_reason(machine, live, now, hosts, lacks_worker)),
            hold: schedule.and_then(|live| {
                let hold = hold::of_schedule(machine, live, at)
                    .or_else(|| hold::of_next(machine, live, now).filter(|_| at <= now))?;
                Some((hold, hold.kind().times_of(&live.definition), describe_hold(machine, &live.definition, hold)))
            }),
            period: schedule
                .and_then(|live| Some(PeriodStatus::of(machine.joins().at(live.uid, at)?, &live.definition))),
            has_leader,
            verdict: Verdict::Unknown,
        };
        context.verdict = classify(&context);
        Ok(context.explanation())
    }
}

impl ExplainContext<'_> {
    /// Returns why the time was decided late, if that is known.
    fn why_late(&self) -> Option<String> {
        if let Some((Hold::Freeze(freeze), Times::CatchUp, _)) = &self.hold
            && freeze.covers(self.at)
        {
            return Some(format!("the freeze {} held it", freeze.name));
        }
        if let Some(outage) = self.record.outage {
            let (from, to) = (format::format_time(outage.from), format::format_time(outage.to));
            return Some(format!("there was no working leader from {from} to {to}"));
        }
        let (at, node) = self.record.new_leader?;
        Some(format!("node {node} became leader only at {}", format::format_time(at)))
    }

    fn explanation(&self) -> Explanation {
        let Self { record, check, .. } = self;
        let steps = latency_steps(record, self.why_late());
        let existed = record.created_later.is_none();
        Explanation {
            schedule: self.name.to_string(),
            uid: existed.then(|| record.uid.to_string()),
            at: Rfc3339(self.at),
            local: check.local.clone(),
            verdict: self.verdict.as_str().into(),
            text: text::render(self, &steps),
            scheduled_at: check.is_scheduled.filter(|_| existed),
            note: check.note.map(|note| note.as_str().into()),
            definition: record.definition.as_ref().map(|in_force| shown(in_force, self.english)),
            state: existed.then(|| state_then(&record.past)),
            watermark: record.mark.map(Rfc3339).filter(|_| existed),
            nearest: NearestOccurrences {
                before: check.before.map(|found| Rfc3339(found.at)),
                after: check.after.map(|found| Rfc3339(found.at)),
                same_minute: check.same_minute.map(Rfc3339),
            },
            excluded_by: check
                .excluded
                .as_ref()
                .map(|(index, text)| ExcludedBy { pointer: format!("/exclude/{index}"), text: text.clone() }),
            skipped: record.skip.as_ref().map(|skip| shown_skip(skip, self.at)),
            firings: record.firings.clone(),
            latency: steps,
            outage: record.outage.map(|outage| LeaderGap {
                id: outage.position.to_string(),
                from: Rfc3339(outage.from),
                to: Rfc3339(outage.to),
            }),
        }
    }
}

fn shown(in_force: &ActiveDefinition, text: &str) -> wire::ActiveDefinition {
    wire::ActiveDefinition {
        revision: in_force.revision,
        since: in_force.since.map(Rfc3339),
        by: in_force.by.clone(),
        text: text.to_owned(),
        watermark: Rfc3339(in_force.mark),
    }
}

fn shown_skip(skip: &SkipRecord, at: Timestamp) -> wire::SkipDetail {
    wire::SkipDetail {
        reason: skip.reason.as_str().into(),
        from: Rfc3339(skip.from),
        to: Rfc3339(skip.to),
        count: skip.count,
        decided: skip.decided.clone(),
        lateness_ms: skip.decided.at.0.since(at).as_millis(),
        firing: skip.firing.map(|firing| firing.to_string()),
        freeze: skip.freeze.as_deref().map(str::to_owned),
    }
}

fn state_then(past: &ScheduleAt) -> StateAtTime {
    StateAtTime {
        state: past.state_name().into(),
        since: past.since.map(Rfc3339),
        by: past.by.as_ref().map(ToString::to_string),
        note: past.note().map(str::to_owned),
        until: past.until().map(Rfc3339),
    }
}

fn unknown_schedule(name: &ScheduleName) -> Problem {
    Problem::not_found(format!(
        "there is no schedule {name}, and the ledger has no deleted schedule of that name"
    ))
}
