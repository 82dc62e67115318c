//! Describes why a scheduled time was skipped.

use campanile_core::definition::{CatchUpMode, Target};
use campanile_core::event::SkipReason;
use campanile_core::hold::Hold;
use campanile_core::time::Span;

use super::{ExplainContext, did_not_run, note, state_at};
use crate::history::occurrence::SkipRecord;
use crate::history::pending;
use crate::reports::explain::format::{by_user, format_duration, format_time, plural};

/// Minimum delay between a scheduled time and its decision that the text mentions.
const LATE: Span = Span::from_secs(1);

pub(super) fn render_skipped(context: &ExplainContext<'_>, sentences: &mut Vec<String>) {
    let Some(skip) = &context.record.skip else { return };
    sentences.push(format!("{}: it was skipped ({}).", did_not_run(context), skip.reason.as_str()));
    sentences.push(skip_reason(context, skip));
    sentences.push(skip_decision(context, skip));
    sentences.extend(context.in_force());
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
                format!("It was inside {}, which {} set.", pending::describe_window(freeze), freeze.updated_by)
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
            format!("its firing for {} ({firing}) was still running", format_time(firing.scheduled_at))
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
    format!("It runs on every worker of {queue}, and no matching worker had asked for work for 2 minutes.")
}

fn too_late(context: &ExplainContext<'_>, late: &str) -> String {
    let rule = context.definition().map(|definition| definition.policy.catch_up);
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

fn skip_decision(context: &ExplainContext<'_>, skip: &SkipRecord) -> String {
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
    let again = if context.record.firings.is_empty() { "" } else { " It ran later." };
    format!(
        "{who} decided that at {}, in entry {} of the log{whole}.{again}",
        format_time(skip.decided.at.0),
        skip.decided.index
    )
}
