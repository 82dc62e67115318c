//! Describes why a time is not scheduled, and which times are.

use campanile_core::cron::DstEffect;
use campanile_core::schedule::ScheduleState;

use super::{ExplainContext, did_not_run, dst, zone_clock};
use crate::reports::explain::format::{by_user, format_time, since};
use crate::reports::explain::occurrence::OutsideWindow;

pub(super) fn render(case: &ExplainContext<'_>, sentences: &mut Vec<String>) {
    sentences.push(format!("{}: {}.", did_not_run(case), why_not(case)));
    sentences.extend(dst(case));
    sentences.extend(case.in_force());
    sentences.push(nearest(case));
    sentences.extend(offer(case));
    sentences.extend(state(case));
}

fn why_not(case: &ExplainContext<'_>) -> String {
    if let Some((index, text)) = &case.scheduled_at.excluded {
        return format!(
            "its specs include that time, but the exclusion at /exclude/{index} removes it ({text})"
        );
    }
    match case.scheduled_at.outside {
        Some(OutsideWindow::Before(start)) => {
            format!(
                "its specs include that time, but its window starts only at {} (start_at)",
                format_time(start)
            )
        }
        Some(OutsideWindow::After(end)) => {
            format!("its specs include that time, but its window ended at {} (end_at)", format_time(end))
        }
        None => format!("that is not one of its scheduled times ({})", zone_clock(case)),
    }
}

/// Describes where an excluded time has moved, or which ones have moved to this time.
pub(super) fn moves(case: &ExplainContext<'_>) -> Option<String> {
    let from: Vec<String> = case.scheduled_at.moved_from.iter().map(|at| format_time(*at)).collect();
    match case.scheduled_at.moved_to {
        Some(to) => Some(format!("It moves to {} (if_excluded).", format_time(to))),
        None => (!from.is_empty())
            .then(|| format!("It also stands for the excluded {} (if_excluded).", from.join(" and "))),
    }
}

fn nearest(case: &ExplainContext<'_>) -> String {
    let before = case.scheduled_at.before.map(|found| format_time(found.at));
    let after = case.scheduled_at.after.map(|found| format_time(found.at));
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
fn offer(case: &ExplainContext<'_>) -> Option<String> {
    if let Some(neighbour) = case.account.nearby_firing {
        return Some(format!(
            "In the same minute, at {}, it ran for another reason: see firing {neighbour}.",
            format_time(neighbour.scheduled_at)
        ));
    }
    // Only suggest one of the two nearest times. If there are several per minute, the user does not mean another one.
    let nearest =
        [case.scheduled_at.before, case.scheduled_at.after].map(|found| found.map(|found| found.at));
    let meant = case.scheduled_at.same_minute.filter(|meant| nearest.contains(&Some(*meant)))?;
    Some(format!("There is a scheduled time in the same minute: ask about {}.", format_time(meant)))
}

/// Adds that the schedule was also paused or finished.
fn state(case: &ExplainContext<'_>) -> Option<String> {
    let standing = &case.account.standing;
    let who = by_user(standing.by.as_deref());
    let is_worth_a_word = !standing.is_deleted && standing.state != ScheduleState::Active;
    is_worth_a_word.then(|| format!("Also, it was {}{who}{}.", standing.word(), since(standing.since)))
}

/// Describes the effect of daylight saving on a scheduled time, if there is one.
pub(super) fn dst_of(case: &ExplainContext<'_>) -> Option<String> {
    let zone = &case.scheduled_at.zone;
    Some(match case.scheduled_at.note? {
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
