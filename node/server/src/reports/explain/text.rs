//! Writes the explanation in plain sentences: first the verdict, then the causes, then the latency.

use campanile_api::explain::LatencyStep;
use campanile_api::firing::{Attempt, Firing, LeaseHolder};
use campanile_core::model::definition::{CatchUpMode, Definition, ScheduleName, Target};
use campanile_core::model::event::SkipReason;
use campanile_core::model::schedule::ScheduleState;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query::hold::{Hold, Times};
use campanile_core::recurrence::cron::{DstEffect, timestamp_text};

use super::{Dst, ExplainContext, OutsideWindow, Verdict};
use crate::history::occurrence::SkipRecord;
use crate::history::pending;

/// Minimum delay between a scheduled time and its decision that the text mentions.
const LATE: Span = Span::from_secs(1);
/// The principal of changes that Campanile makes itself.
const SYSTEM_USER: &str = "campanile";

/// An explanation in two lengths. The summary leaves out the leader, the revision and the steps.
#[derive(Default)]
pub(super) struct Sentences {
    pub(super) full: Vec<String>,
    pub(super) summary: Vec<String>,
}

impl Sentences {
    fn push(&mut self, sentence: String) {
        self.summary.push(sentence.clone());
        self.full.push(sentence);
    }

    fn extend(&mut self, all: impl IntoIterator<Item = String>) {
        all.into_iter().for_each(|sentence| self.push(sentence));
    }
}

pub(super) fn render(context: &ExplainContext<'_>, steps: &[LatencyStep]) -> Sentences {
    let mut sentences = Sentences::default();
    match context.verdict {
        Verdict::Fired => render_fired(context, steps, &mut sentences),
        Verdict::Skipped => render_skipped(context, &mut sentences),
        Verdict::NotScheduled | Verdict::Excluded | Verdict::OutsideWindow => {
            render_not_scheduled(context, &mut sentences)
        }
        Verdict::NotCreated => sentences.push(not_created(context)),
        Verdict::Deleted => {
            sentences.push(format!("{}: it was deleted{}.", did_not_run(context), state_at(context)));
        }
        Verdict::Paused => paused(context, &mut sentences),
        Verdict::Errored => errored(context, &mut sentences),
        Verdict::Finished => finished(context, &mut sentences),
        Verdict::Planned => planned(context, &mut sentences),
        Verdict::Undecided => undecided(context, &mut sentences),
        Verdict::Expired => sentences.push(format!(
            "It is no longer known whether {} ran at {}: the ledger only reaches back to {}.",
            context.name,
            format_time(context.at),
            format_time(context.record.known_since)
        )),
        Verdict::MissingRecord => unaccounted(context, &mut sentences),
        Verdict::Unknown => sentences.push(unknown(context)),
    }
    sentences.extend(moves(context));
    sentences.extend(period(context));
    if let Some((Hold::NamespaceLimit, ..)) = context.hold {
        sentences.push("Its namespace has reached its limit of firings now.".into());
    }
    sentences
}

/// Describes the period of a schedule that runs after others.
fn period(context: &ExplainContext<'_>) -> Option<String> {
    context.upstream().first()?;
    let Some(period) = &context.period else {
        return Some(
            "No schedule that it runs after has a recorded result for the period of that time.".into(),
        );
    };
    let (from, until, missing) =
        (format_time(period.from.0), format_time(period.until.0), period.missing.join(" and "));
    Some(match period.state.as_str() {
        "started" => format!(
            "For the period from {from} to {until}, all schedules that it runs after have succeeded, so it has a firing."
        ),
        "skipped" => format!(
            "For the period from {from} to {until}, it was skipped ({}); a further success upstream tries again.",
            period.reason.as_deref().unwrap_or_default().replace('_', " ")
        ),
        "waiting" => format!("For the period from {from} to {until}, it waits for {missing}."),
        _ => format!(
            "For the period from {from} to {until}, {missing} did not succeed; a successful re-run still starts it."
        ),
    })
}

impl ExplainContext<'_> {
    /// The definition at that time.
    fn definition(&self) -> Option<&Definition> {
        self.record.definition.as_ref().map(|in_force| &*in_force.definition)
    }

    pub(super) fn upstream(&self) -> &[ScheduleName] {
        self.definition().map_or(&[], Definition::upstream)
    }

    /// Describes the definition at that time, as a sentence.
    fn in_force(&self) -> Option<String> {
        let in_force = self.record.definition.as_ref()?;
        let since = in_force.since.map_or_else(
            || "as far back as the ledger reaches".to_owned(),
            |at| format!("since {}", format_time(at)),
        );
        let is = match self.record.firings.first() {
            Some(firing) if in_force.since > Some(firing.decided.at.0) => {
                "applies to it, because an edit came before its start. It is"
            }
            _ if self.at > self.now => "is",
            _ => "was",
        };
        Some(format!(
            "Revision {} {is} in force, {since}{}: {}.",
            in_force.revision,
            by_user(Some(&in_force.by)),
            self.english.trim_end_matches('.')
        ))
    }
}

/// Returns `a/b did not run at 2026-…`.
fn did_not_run(context: &ExplainContext<'_>) -> String {
    let did = if context.at > context.now { "will not run" } else { "did not run" };
    format!("{} {did} at {}", context.name, format_time(context.at))
}

/// Returns ` by ann at 2026-…` for the last change of the state.
fn state_at(context: &ExplainContext<'_>) -> String {
    let past = &context.record.past;
    format!("{}{}", by_user(past.by.as_deref()), since(past.since))
}

fn not_created(context: &ExplainContext<'_>) -> String {
    let created = context.record.created_later.clone().or_else(|| {
        let in_force = context.record.definition.as_ref()?;
        Some((in_force.since.unwrap_or(in_force.mark), in_force.by.clone()))
    });
    let Some((at, who)) = created else {
        return format!("{}: it did not exist yet.", did_not_run(context));
    };
    format!(
        "{}: it did not exist yet. It was created{} at {}, and only runs after that.",
        did_not_run(context),
        by_user(Some(&who)),
        format_time(at)
    )
}

fn paused(context: &ExplainContext<'_>, sentences: &mut Sentences) {
    let past = &context.record.past;
    let is = if context.at > context.now { "has been" } else { "was" };
    sentences.push(format!(
        "{}: it {is} paused{}{}.",
        did_not_run(context),
        state_at(context),
        note(context)
    ));
    if let Some(until) = past.until() {
        sentences.push(format!("The pause is set to end at {}.", format_time(until)));
    }
    sentences.push(match context.definition().and_then(|definition| definition.fixed_delay()) {
        Some(_) => "That run starts when the schedule is resumed.".into(),
        None => "Its specs include that time, but a paused schedule does not run.".into(),
    });
    sentences.full.extend(context.in_force());
}

/// Returns `, with the note "…"`, or an empty text if there is no note.
fn note(context: &ExplainContext<'_>) -> String {
    context.record.past.note().map_or_else(String::new, |note| format!(", with the note \"{note}\""))
}

fn errored(context: &ExplainContext<'_>, sentences: &mut Sentences) {
    let why = context.record.past.note().or(context.check.error.as_deref());
    sentences.push(format!(
        "{}: it changed to the state errored{}, because it could not be evaluated: {}.",
        did_not_run(context),
        since(context.record.past.since),
        why.unwrap_or("the reason is no longer known")
    ));
    sentences.push("Edit or resume the schedule to run it again.".into());
}

fn finished(context: &ExplainContext<'_>, sentences: &mut Sentences) {
    let at = context.record.finished_at.or(context.record.past.since);
    let max = context.definition().and_then(|definition| definition.max_firings);
    let why = match max {
        Some(1) => "it had run once (max_firings 1)".to_owned(),
        Some(max) => format!("it had run {max} times (max_firings)"),
        None => "it had no more scheduled times".to_owned(),
    };
    sentences.push(format!("{}: it was finished{}, because {why}.", did_not_run(context), since(at)));
    sentences.full.extend(context.in_force());
}

fn planned(context: &ExplainContext<'_>, sentences: &mut Sentences) {
    sentences.push(match &context.hold {
        Some((Hold::Freeze(freeze), Times::Skipped, _)) => {
            format!("{}: it is inside {}.", did_not_run(context), pending::describe_window(freeze))
        }
        Some((_, Times::CatchUp, why)) => format!("{}: {why}. {}", did_not_run(context), after_hold(context)),
        Some((.., why)) => format!("{}: {why}.", did_not_run(context)),
        None => format!("{} will run at {}, if nothing changes.", context.name, format_time(context.at)),
    });
    if let Some(until) = context.record.past.until() {
        sentences.push(format!("It is paused now, and the pause ends at {}.", format_time(until)));
    }
    sentences.extend(dst_effect(context));
    sentences.full.extend(context.in_force());
}

const fn after_hold(context: &ExplainContext<'_>) -> &'static str {
    match context.runs_after_freeze {
        Some(true) => "Then it runs late.",
        Some(false) => "Then it is skipped, by its catch_up rule.",
        None => "Then catch_up decides.",
    }
}

fn undecided(context: &ExplainContext<'_>, sentences: &mut Sentences) {
    sentences.push(format!(
        "{} was due at {}, but is not decided yet.",
        context.name,
        format_time(context.at)
    ));
    sentences.push(match context.watermark_now {
        _ if !context.has_leader => {
            "There is no leader now. The next leader will decide it late, with the same scheduled time."
                .to_owned()
        }
        _ if let Some((Hold::Freeze(freeze), Times::CatchUp, _)) = &context.hold => {
            format!("It waits for the end of {}. {}", pending::describe_window(freeze), after_hold(context))
        }
        Some(mark) => {
            format!(
                "Everything up to {} is decided. The leader has not reached this time yet.",
                format_time(mark)
            )
        }
        None => "The leader has not reached it yet.".to_owned(),
    });
    sentences.full.extend(context.in_force());
}

fn unknown(context: &ExplainContext<'_>) -> String {
    let (name, at) = (context.name, format_time(context.at));
    if !context.record.search_complete {
        return format!(
            "It is not known whether {name} ran at {at}: it has too many newer runs to search all of them. List \
             its firings around that time instead."
        );
    }
    let why = context.check.error.as_deref().unwrap_or("its definition is no longer known");
    format!("It is not known whether {name} was due at {at}: {why}. Nothing was decided for that time.")
}

fn unaccounted(context: &ExplainContext<'_>, sentences: &mut Sentences) {
    sentences.push(format!(
        "The ledger has no record for {} at {}, although its specs include that time.",
        context.name,
        format_time(context.at)
    ));
    sentences.push(
        "That is correct if a calendar or the time zone data have changed since. Otherwise a record is missing: run \
         `campanile verify`."
            .into(),
    );
    sentences.full.extend(context.in_force());
}

/// Returns the local time and the time zone, for sentences about daylight saving.
fn zone_clock(context: &ExplainContext<'_>) -> String {
    let zone = &context.check.zone;
    context.check.local.as_ref().map_or_else(|| zone.clone(), |local| format!("{local} in {zone}"))
}

/// Describes how daylight saving removed a time from the schedule.
fn dst_removal(context: &ExplainContext<'_>) -> Option<String> {
    let zone = &context.check.zone;
    Some(match context.check.dst? {
        Dst::MovedTo(at) => format!(
            "The clocks of {zone} went forward around then, and the scheduled wall time did not exist: it was \
             due at {}, the first time after the gap.",
            format_time(at)
        ),
        Dst::LeftOut => format!(
            "The clocks of {zone} went forward around then, and the scheduled wall time did not exist: with \
             dst_gap \"skip\" it is left out."
        ),
        Dst::OtherOccurrence { is_second } => format!(
            "The clocks of {zone} went back around then, and that wall time came twice: this is the {} one, and the specs \
             use the {}.",
            if is_second { "second" } else { "first" },
            if is_second { "first" } else { "second" },
        ),
    })
}

fn render_fired(context: &ExplainContext<'_>, steps: &[LatencyStep], sentences: &mut Sentences) {
    let Some(first) = context.record.main_firing() else { return };
    sentences.push(result(context, first));
    origin(first, sentences);
    sentences.extend(refusals(first));
    sentences.extend(requeues(first));
    sentences.extend(on_workers(&context.record.firings));
    sentences
        .extend(context.left_out.iter().map(|name| format!("Worker {name} is paused, and was left out.")));
    sentences.extend(after_skip(context));
    sentences.extend(dst_effect(context));
    sentences.full.extend(steps.iter().filter_map(slow));
    sentences.extend(reruns(&context.record.firings));
    sentences.full.extend(context.in_force());
}

/// Describes the result or the progress. A run counts as started when its first attempt has started.
fn result(context: &ExplainContext<'_>, firing: &Firing) -> String {
    let name = context.name;
    let is_own_instant = matches!(&*firing.kind, "scheduled" | "catch_up" | "backfill" | "rerun");
    let at = format!("{} {}", if is_own_instant { "for" } else { "at" }, format_time(context.at));
    let attempts = firing.counted_attempts() as u64;
    let Some(last) = firing.attempts.last().filter(|last| attempts > 0 || !last.is_refusal()) else {
        let due = format!("{name} was due at {}", format_time(context.at));
        return match &*firing.state {
            "queued" | "waiting" | "running" => format!("{due} and has not started: {}.", waits_for(context)),
            "skipped" => format!("{due} and was skipped: {}.", why_never_started(context, firing)),
            _ => {
                let held = match context.missed_because.as_deref() {
                    Some("frozen") => "a freeze held it, and ",
                    Some("queue_paused") => "its queue was paused, and ",
                    _ => "",
                };
                format!("{due} and never started: {held}{}.", end_reason(firing))
            }
        };
    };
    match &*firing.state {
        "succeeded" if attempts == 1 => format!("{name} ran {at} and succeeded{}.", status(last)),
        "succeeded" => format!("{name} ran {at} and succeeded at attempt {attempts}{}.", status(last)),
        "failed" => {
            format!(
                "{name} ran {at} and failed after {}: {}.",
                plural(attempts, "attempt"),
                end_reason(firing)
            )
        }
        "timed_out" => {
            format!(
                "{name} ran {at} and timed out after {}: {}.",
                plural(attempts, "attempt"),
                end_reason(firing)
            )
        }
        "cancelled" => format!("{name} ran {at} and was cancelled: {}.", end_reason(firing)),
        "unknown" if matches!(last.holder, LeaseHolder::Worker(_)) => {
            format!(
                "{name} ran {at}, and its result is unknown: {}. With at_most_once it is not started again. If its worker \
                 returns and reports that it never began, the cluster re-runs it, so discard its dead letter before you run \
                 it by hand.",
                end_reason(firing)
            )
        }
        "unknown" => format!(
            "{name} ran {at}, and its result is unknown: there was no response, and with at_most_once it is not sent again."
        ),
        "running" => {
            let (number, started) = (last.number, format_time(last.started_at.0));
            format!("{name} is running {at}: {} started attempt {number} at {started}.", holder(last))
        }
        _ => format!(
            "{name} has not succeeded {at} yet: attempt {} ended with {}, and {}.",
            last.number,
            end_reason(firing),
            waits_for(context)
        ),
    }
}

/// Returns what a run had waited for until it was skipped.
fn why_never_started(context: &ExplainContext<'_>, firing: &Firing) -> String {
    let target = context.definition().map(|definition| &definition.target);
    let has_key = context.definition().is_some_and(|definition| definition.concurrency_key.is_some());
    let cause = match context.missed_because.as_deref().or(firing.reason.as_deref()).unwrap_or_default() {
        "paused_gap" => return "the schedule was paused before it could start".into(),
        "frozen" => "a freeze held it".into(),
        "queue_paused" => "its queue was paused".into(),
        "overlap" if has_key => {
            "the previous run, or another job of its concurrency key, had not ended".into()
        }
        "overlap" => "the previous run had not ended".into(),
        "no_worker" => match (&firing.worker, target.and_then(Target::queue)) {
            (Some(worker), _) => format!("worker {worker} did not take it"),
            (None, Some(queue)) => format!("no worker took it from queue {queue:?}"),
            (None, None) => "no worker took it".into(),
        },
        "backlog" => match target.and_then(Target::limiting_queue) {
            Some(queue) => format!("the limits of queue {queue:?} held it"),
            None => "no node was able to send it".into(),
        },
        _ => match context
            .record
            .outage_in_wait
            .or(context.record.outage)
            .map(|outage| (format_time(outage.from), format_time(outage.to)))
        {
            Some((from, to)) if context.exclusion.is_none() => {
                format!("there was no working leader from {from} to {to}")
            }
            _ if context.exclusion.is_some() => "it was late, and could not start inside an exclusion".into(),
            _ => "the cluster was not able to start it".into(),
        },
    };
    let end = match context.definition().map(Definition::catch_up).map(|rule| (rule.mode, rule.window)) {
        Some((CatchUpMode::Latest, None)) => "a newer run replaced it",
        Some((CatchUpMode::Latest, Some(_))) => "a newer run replaced it, or its catch-up window ended",
        _ => "it became too late for its catch_up rule",
    };
    format!("{cause}, and {end}")
}

/// Returns what the run waits for.
fn waits_for<'a>(context: &'a ExplainContext<'_>) -> &'a str {
    context.pending.as_deref().unwrap_or("the reason is not known on this node yet")
}

/// Returns why the run ended, or why its last attempt did.
fn end_reason(firing: &Firing) -> String {
    let of_attempt =
        |attempt: &Attempt| match (attempt.outcome.as_deref().unwrap_or_default(), attempt.status) {
            (_, Some(status)) => format!("status {status}"),
            ("lease_ended", _) => "the end of its lease, without a report".to_owned(),
            (outcome, _) => format!("outcome {outcome}"),
        };
    let reason = firing.error.as_deref().or(firing.reason.as_deref());
    let reason = reason.map(|reason| reason.trim_end().trim_end_matches('.').to_owned());
    reason.or_else(|| firing.attempts.last().map(of_attempt)).unwrap_or_else(|| firing.state.clone())
}

/// Describes the cause of the run, and its decision.
fn origin(firing: &Firing, sentences: &mut Sentences) {
    let who = match (firing.decided.node, firing.decided.term) {
        (Some(node), Some(term)) => format!("node {node} (term {term})"),
        _ => "the leader".to_owned(),
    };
    let late = format!(" {} after it was due", format_duration(Span::from_millis(firing.lateness_ms)));
    let at = format!(" at {}", format_time(firing.decided.at.0));
    let cause = firing.cause.as_deref().unwrap_or("of another schedule");
    let backfill = firing.backfill.as_deref().unwrap_or("of a range");
    let (origin, when) = match &*firing.kind {
        "scheduled" => ("It was scheduled".into(), &*late),
        "catch_up" => ("It was missed and caught up".into(), &*late),
        "timer" => ("A timer started it".into(), &*late),
        "manual" => ("A user triggered it".into(), ""),
        "backfill" => (format!("It belongs to backfill {backfill}"), &*at),
        "rerun" => ("A user requested it again".into(), &*at),
        "follow_up" => (format!("The end of firing {cause} triggered it"), ""),
        _ => (format!("It is the notification about the end of firing {cause}"), ""),
    };
    sentences.full.push(format!("{origin}: {who} decided it{when}."));
    sentences.summary.extend((firing.kind != "scheduled").then(|| format!("{origin}.")));
}

/// Adds that the time was skipped at first.
fn after_skip(context: &ExplainContext<'_>) -> Option<String> {
    let skip = context.record.skip.as_ref()?;
    Some(format!(
        "Before that it had been skipped at {}. {}",
        format_time(skip.decided.at.0),
        skip_reason(context, skip)
    ))
}

/// Returns ` (status 200)`, or an empty text if there was no HTTP response.
fn status(attempt: &Attempt) -> String {
    attempt.status.map_or_else(String::new, |status| format!(" (status {status})"))
}

fn holder(attempt: &Attempt) -> String {
    match &attempt.holder {
        LeaseHolder::Node(node) => format!("node {node}"),
        LeaseHolder::Worker(worker) => format!("worker {worker}"),
    }
}

/// Describes a step that took long.
fn slow(step: &LatencyStep) -> Option<String> {
    let because = step.cause.as_ref()?;
    let took = format_duration(Span::from_millis(step.ms));
    let until = match (&*step.to, step.attempt) {
        ("decided", _) => "until it was decided".to_owned(),
        ("attempt_started", Some(1)) => "until its first attempt started".to_owned(),
        ("attempt_started", Some(number)) => format!("until attempt {number} started"),
        ("sent", Some(number)) => format!("until attempt {number} was sent"),
        (_, Some(number)) => format!("until attempt {number} was settled"),
        (_, None) => return None,
    };
    Some(format!("{took} passed {until}: {because}."))
}

/// Names the workers that could not start a firing.
fn refusals(firing: &Firing) -> Option<String> {
    let workers = holders(firing, |it| it.is_refusal() && !it.requeued)?;
    Some(format!("It was refused by {workers}, which is no attempt."))
}

/// Names the workers that have given back a lease.
fn requeues(firing: &Firing) -> Option<String> {
    let workers = holders(firing, |attempt| attempt.requeued)?;
    Some(format!(
        "A lease did not reach {workers} in time, or found an earlier run there. It was given back, which is no attempt."
    ))
}

fn holders(firing: &Firing, is_wanted: impl Fn(&Attempt) -> bool) -> Option<String> {
    let mut holders: Vec<String> = firing.attempts.iter().filter(|it| is_wanted(it)).map(holder).collect();
    holders.sort();
    holders.dedup();
    (!holders.is_empty()).then(|| holders.join(" and "))
}

/// Lists the firings of the first workers, if each worker has its own.
fn on_workers(firings: &[Firing]) -> Option<String> {
    let first = firings.first()?;
    let of_decision = firings.iter().filter(|firing| firing.decided.index == first.decided.index);
    let state = |firing: &Firing| Some(format!("{} ({})", firing.worker.as_ref()?, firing.state));
    let states: Vec<String> = of_decision.filter_map(state).collect();
    (!states.is_empty()).then(|| format!("Each worker has a firing of its own: {}.", states.join(", ")))
}

/// Describes further runs for the same scheduled time. The firings of other workers do not count.
fn reruns(firings: &[Firing]) -> Option<String> {
    let first = firings.first()?;
    let is_later = |firing: &&Firing| firing.decided.index != first.decided.index;
    let last = firings.iter().rfind(is_later)?;
    Some(format!(
        "It was run again {}; the last of them ({}) {} {}.",
        plural(firings.iter().filter(is_later).count() as u64, "time"),
        last.id,
        if matches!(&*last.state, "succeeded" | "failed" | "timed_out") { "has" } else { "is" },
        last.state.replace('_', " ")
    ))
}

fn render_skipped(context: &ExplainContext<'_>, sentences: &mut Sentences) {
    let Some(skip) = &context.record.skip else { return };
    sentences.push(format!("{}: it was skipped.", did_not_run(context)));
    sentences.push(skip_reason(context, skip));
    sentences.full.push(skip_decision(skip));
    sentences.full.extend(context.in_force());
}

fn skip_reason(context: &ExplainContext<'_>, skip: &SkipRecord) -> String {
    let late = format_duration(skip.decided.at.0.since(context.at));
    match skip.reason {
        SkipReason::PausedGap => format!(
            "It had been paused{}{}; the pause ended at {} without catch-up.",
            state_at(context),
            note(context),
            format_time(skip.decided.at.0)
        ),
        SkipReason::Overlap => overlap(context, skip, &late),
        SkipReason::TooLate => too_late(context, &late),
        SkipReason::Coalesced => format!(
            "It was decided {late} late{}, and with catch_up mode latest only the newest missed time runs{}.",
            because(context),
            skip.firing.map_or_else(String::new, |firing| format!(
                ": {} did, as {firing}",
                format_time(firing.scheduled_at)
            ))
        ),
        SkipReason::Limit => format!(
            "It was decided {late} late{}, with more missed times than the limit for catch-up: the newest run, the older \
             ones are skipped.",
            because(context)
        ),
        SkipReason::Backlog => backlog(context, skip),
        SkipReason::NoWorker => no_worker(context),
        SkipReason::Frozen(_) => match (&context.hold, skip.freeze.as_deref()) {
            (Some((Hold::Freeze(freeze), ..)), Some(name)) if *freeze.name == *name => {
                format!(
                    "It was inside {}, which {} set.",
                    pending::describe_window(freeze),
                    freeze.updated_by
                )
            }
            (_, Some(name)) => format!("It was inside the freeze {name}."),
            (_, None) => "It was in the gap of a restore, which an operator has skipped.".into(),
        },
        SkipReason::NamespaceLimit(_) => {
            format!(
                "The namespace {} had as many unfinished firings as its limit allows.",
                context.name.namespace()
            )
        }
        SkipReason::Superseded => match &skip.skipped_ahead {
            Some((who, to)) => {
                format!("The watermark was moved forward to {}{}.", format_time(*to), by_user(Some(who)))
            }
            None => "The schedule was changed before that time was decided.".into(),
        },
    }
}

fn overlap(context: &ExplainContext<'_>, skip: &SkipRecord, late: &str) -> String {
    let rule = context.definition().map_or("skip", |definition| definition.policy.overlap.as_str());
    let key = context.definition().and_then(|definition| definition.concurrency_key.as_deref());
    let other = match (skip.firing, key) {
        (Some(firing), _) => {
            let state =
                context.blocker.as_ref().map_or_else(|| "running".into(), |why| format!("waiting ({why})"));
            format!("its firing for {} ({firing}) was still {state}", format_time(firing.scheduled_at))
        }
        (None, Some(key)) => format!("another firing with the concurrency key {key:?} was still running"),
        (None, None) => "another of its firings was still running".to_owned(),
    };
    let full = if rule == "skip" { "" } else { ", and no more may wait" };
    // Overlap is checked at the time of the decision, which can be long after the scheduled time.
    if skip.decided.at.0.since(context.at) < LATE {
        return format!("When it was due, {other}{full}: overlap is {rule}.");
    }
    format!("It was decided {late} late{}, and by then {other}{full}: overlap is {rule}.", because(context))
}

fn backlog(context: &ExplainContext<'_>, skip: &SkipRecord) -> String {
    let definition = context.definition();
    let limit =
        definition.map_or_else(|| "too many".into(), |definition| definition.policy.max_unsent().to_string());
    let host = match definition.map(|definition| &definition.target) {
        Some(Target::Webhook(webhook)) => webhook.host(),
        _ => "its host",
    };
    let last = skip.firing.map_or_else(String::new, |firing| {
        format!(", the last of them for {} ({firing})", format_time(firing.scheduled_at))
    });
    format!(
        "When it was due, {limit} firings of this schedule already waited to be sent to {host}{last}; queue_limit allows no more."
    )
}

fn no_worker(context: &ExplainContext<'_>) -> String {
    let target = context.definition().and_then(|definition| definition.target.queue_target());
    let queue = target.map_or_else(|| "its queue".to_owned(), |target| format!("queue {:?}", target.queue));
    format!(
        "It runs on every worker of {queue}, and every matching worker was paused or had not asked for work for 2 minutes."
    )
}

fn too_late(context: &ExplainContext<'_>, late: &str) -> String {
    let rule = context.definition().map(|definition| definition.catch_up());
    let rule = match rule {
        Some(rule) if rule.mode == CatchUpMode::None => "catch_up mode none skips every missed time".into(),
        Some(rule) => match rule.window {
            Some(window) => format!("the catch-up window is {window}"),
            None => "the catch-up window was shorter".into(),
        },
        None => "that is beyond the catch-up window".to_owned(),
    };
    format!("It was decided {late} late{}, and {rule}.", because(context))
}

/// Returns `, because there was no working leader from … to …`, or an empty text if the reason is not known.
fn because(context: &ExplainContext<'_>) -> String {
    context.why_late().map_or_else(String::new, |why| format!(", because {why}"))
}

fn skip_decision(skip: &SkipRecord) -> String {
    let who = match (skip.decided.node, skip.decided.term) {
        (Some(node), Some(term)) => format!("Node {node} (term {term})"),
        _ => "The leader".to_owned(),
    };
    let whole = match skip.count {
        1 => String::new(),
        count => format!(
            ", with {} from {} to {}",
            plural(count, "scheduled time"),
            format_time(skip.from),
            format_time(skip.to)
        ),
    };
    format!(
        "{who} decided that at {}, in entry {} of the log{whole}.",
        format_time(skip.decided.at.0),
        skip.decided.index
    )
}

fn render_not_scheduled(context: &ExplainContext<'_>, sentences: &mut Sentences) {
    sentences.push(format!("{}: {}.", did_not_run(context), why_not(context)));
    sentences.extend(dst_removal(context));
    sentences.full.extend(context.in_force());
    sentences.push(nearest(context));
    if context.check.before.or(context.check.after).is_none() && !context.upstream().is_empty() {
        // Such a schedule never has scheduled times, so the reason is the state of its upstream schedules.
        sentences.summary = vec![format!("{}.", did_not_run(context))];
    }
    sentences.extend(suggestion(context));
    sentences.extend(inactive_state(context));
}

fn why_not(context: &ExplainContext<'_>) -> String {
    if let Some((index, text)) = &context.check.excluded {
        return format!(
            "its specs include that time, but the exclusion at /exclude/{index} removes it ({text})"
        );
    }
    match context.check.outside {
        Some(OutsideWindow::Before(start)) => {
            format!(
                "its specs include that time, but its window starts only at {} (start_at)",
                format_time(start)
            )
        }
        Some(OutsideWindow::After(end)) => {
            format!("its specs include that time, but its window ended at {} (end_at)", format_time(end))
        }
        None => format!("that is not one of its scheduled times ({})", zone_clock(context)),
    }
}

/// Describes where an excluded time has moved, or which ones have moved to this time.
fn moves(context: &ExplainContext<'_>) -> Option<String> {
    let from: Vec<String> = context.check.moved_from.iter().map(|at| format_time(*at)).collect();
    match context.check.moved_to {
        Some(to) => Some(format!("It moves to {} (if_excluded).", format_time(to))),
        None => (!from.is_empty())
            .then(|| format!("It also stands for the excluded {} (if_excluded).", from.join(" and "))),
    }
}

fn nearest(context: &ExplainContext<'_>) -> String {
    let before = context.check.before.map(|found| format_time(found.at));
    let after = context.check.after.map(|found| format_time(found.at));
    if let Some(delay) = context.definition().and_then(|definition| definition.fixed_delay()) {
        return before.or(after).map_or_else(
            || format!("Its next run is due {delay} after the present one has ended."),
            |due| format!("Its next run is due at {due}, and the later ones depend on when it ends."),
        );
    }
    match (before, after) {
        (Some(before), Some(after)) => {
            format!("The nearest scheduled times are {before} before it and {after} after it.")
        }
        (Some(before), None) => format!("Its last scheduled time is {before}."),
        (None, Some(after)) => format!("Its first scheduled time is {after}."),
        (None, None) => "It has no scheduled times.".into(),
    }
}

/// Suggests the time that the user probably means.
fn suggestion(context: &ExplainContext<'_>) -> Option<String> {
    if let Some(neighbour) = context.record.nearby_firing {
        return Some(format!(
            "In the same minute, at {}, it ran for another reason: see firing {neighbour}.",
            format_time(neighbour.scheduled_at)
        ));
    }
    // Only suggest one of the two nearest times. If there are several per minute, the user does not mean another one.
    let nearest = [context.check.before, context.check.after].map(|found| found.map(|found| found.at));
    let meant = context.check.same_minute.filter(|meant| nearest.contains(&Some(*meant)))?;
    Some(format!("There is a scheduled time in the same minute: ask about {}.", format_time(meant)))
}

/// Adds that the schedule was also paused or finished.
fn inactive_state(context: &ExplainContext<'_>) -> Option<String> {
    let past = &context.record.past;
    let who = by_user(past.by.as_deref());
    let is_inactive = !past.is_deleted && past.state != ScheduleState::Active;
    is_inactive.then(|| format!("Also, it was {}{who}{}.", past.state_name(), since(past.since)))
}

/// Describes the effect of daylight saving on a scheduled time, if there is one.
fn dst_effect(context: &ExplainContext<'_>) -> Option<String> {
    let zone = &context.check.zone;
    Some(match context.check.note? {
        DstEffect::Normal => return None,
        DstEffect::MovedFromGap => format!(
            "The clocks of {zone} went forward then, and the scheduled wall time did not exist: this is the first time after the \
             gap."
        ),
        DstEffect::FirstPass => {
            format!(
                "The clocks of {zone} went back afterwards: that wall time came twice, and this is the first one."
            )
        }
        DstEffect::SecondPass => {
            format!(
                "The clocks of {zone} had gone back: that wall time came twice, and this is the second one."
            )
        }
    })
}

/// Formats a time so that it can be used in another request.
pub(super) fn format_time(at: Timestamp) -> String {
    timestamp_text(at)
}

/// Formats a duration. Milliseconds matter only in a short one.
fn format_duration(span: Span) -> String {
    match span.as_millis() {
        0 => "0ms".to_owned(),
        1..10_000 => span.to_string(),
        millis => Span::from_secs((millis + 500) / 1_000).to_string(),
    }
}

/// Returns ` by ann`, or an empty text if the principal is not known.
fn by_user(who: Option<&str>) -> String {
    match who {
        Some(SYSTEM_USER) => " automatically".to_owned(),
        Some(who) if !who.is_empty() => format!(" by {who}"),
        _ => String::new(),
    }
}

/// Returns ` at 2026-…`, or an empty text if the time is not known.
fn since(at: Option<Timestamp>) -> String {
    at.map_or_else(String::new, |at| format!(" at {}", format_time(at)))
}

/// Returns `1 run`, `2 runs`.
fn plural(count: u64, noun: &str) -> String {
    if count == 1 { format!("1 {noun}") } else { format!("{count} {noun}s") }
}
