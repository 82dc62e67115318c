//! Describes why a time is not scheduled, and which times are.

use campanile_core::cron::DstEffect;
use campanile_core::schedule::ScheduleState;

use super::{ExplainContext, did_not_run, dst, zone_clock};
use crate::reports::explain::format::{by_user, format_time, since};
use crate::reports::explain::occurrence::OutsideWindow;

pub(super) fn render_not_scheduled(context: &ExplainContext<'_>, sentences: &mut Vec<String>) {
    sentences.push(format!("{}: {}.", did_not_run(context), why_not(context)));
    sentences.extend(dst_removal(context));
    sentences.extend(context.in_force());
    sentences.push(nearest(context));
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
pub(super) fn moves(context: &ExplainContext<'_>) -> Option<String> {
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
    let nearest =
        [context.check.before, context.check.after].map(|found| found.map(|found| found.at));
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
pub(super) fn dst_effect(context: &ExplainContext<'_>) -> Option<String> {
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
