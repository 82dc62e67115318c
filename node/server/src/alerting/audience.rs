//! Decides who gets a notice: which settings apply to a schedule, whether they ask for it, and what a silence does to
//! it.
//!
//! In a silence, a notice waits until the end, and is then sent only if it still matters. Health problems do not open
//! in a silence, so this concerns single events, absent machines, and format version 5.

use campanile_core::machine::Machine;
use campanile_core::model::definition::{Channel, NoticeKind, NotifySettings};
use campanile_core::model::maintenance::MaintenanceKind;
use campanile_core::primitives::format::{Needs, Since};
use campanile_core::primitives::time::Timestamp;
use campanile_core::state::notice::Notice;

use super::Recipient;

/// Returns the settings that apply if `own` are more specific than `outer`. Recipients and events are inherited
/// separately, and settings that name neither turn alerts off.
pub(super) fn inherit(own: &[&NotifySettings], outer: Vec<NotifySettings>) -> Vec<NotifySettings> {
    if own.is_empty() {
        return outer;
    }
    let with_events = |who: &NotifySettings, own: &NotifySettings, outer: &NotifySettings| NotifySettings {
        on: if own.names_events() { own.on.clone() } else { outer.on.clone() },
        after_failures: Since(own.after_failures.0.or(outer.after_failures.0)),
        ..who.clone()
    };
    let inherit_one = |own: &&NotifySettings| match outer.first() {
        None => vec![(*own).clone()],
        Some(_) if own.is_silent() => outer.iter().map(|outer| with_events(outer, own, outer)).collect(),
        Some(first) if own.inherit.0 => {
            let threshold =
                NotifySettings { after_failures: own.after_failures, ..NotifySettings::default() };
            let inherited = outer.iter().map(|outer| with_events(outer, &threshold, outer));
            inherited.chain([with_events(own, own, first)]).collect()
        }
        Some(first) => vec![with_events(own, own, first)],
    };
    own.iter().filter(|own| !own.is_off()).flat_map(inherit_one).collect()
}

/// Returns true if these settings report an event of a schedule that has this number of failures in a row.
pub(super) fn reports(settings: &NotifySettings, kind: NoticeKind, in_a_row: u32) -> bool {
    settings.selects(kind)
        && (kind != NoticeKind::Failed || in_a_row >= settings.after_failures.0.unwrap_or(1))
}

/// Returns settings with only the PagerDuty service of these.
pub(super) fn pager(settings: &NotifySettings) -> Option<NotifySettings> {
    let mut secrets = settings.secrets.clone();
    secrets.0.retain(|channel, _| *channel == Channel::PagerDuty);
    let pager =
        NotifySettings { pagerduty: settings.pagerduty.clone(), secrets, ..NotifySettings::default() };
    (!pager.is_silent()).then_some(pager)
}

/// Returns true if these settings have a channel besides PagerDuty.
pub(super) fn has_messages(settings: &NotifySettings) -> bool {
    let has = |channel| settings.address(channel).is_some() || settings.secrets.0.contains_key(&channel);
    !settings.email.is_empty() || has(Channel::Slack) || has(Channel::Webhook)
}

/// How much of a notice a recipient gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Interest {
    /// One message, however many events follow.
    Once,
    /// All its events.
    Each,
}

/// Returns what a recipient with these settings gets of a notice.
pub(crate) fn interest(
    settings: &NotifySettings,
    recipient: &Recipient,
    notice: &Notice,
) -> Option<Interest> {
    let (about, threshold) = (&notice.about.0, settings.after_failures.0.unwrap_or(1));
    let has_enough_failures = !(1..threshold).contains(&notice.in_a_row.0);
    // A PagerDuty incident must be resolved, even if the settings do not select recoveries.
    let has_incidents = matches!(recipient, Recipient::PagerDuty(_));
    let ends = |starts: &[NoticeKind]| {
        let was_sent = |kind: &NoticeKind| {
            settings.selects(*kind) && (*kind != NoticeKind::Failed || has_enough_failures)
        };
        (has_incidents || settings.selects(NoticeKind::Recovered)) && starts.iter().any(was_sent)
    };
    let is_wanted = match notice.kind {
        // Only recipients that get recoveries can do without repeated failures. The others need each one, to know that
        // a job still fails.
        NoticeKind::Failed if about.news_from > 0 && settings.selects(NoticeKind::Recovered) => {
            let reaches_threshold = (about.news_from..=notice.in_a_row.0).contains(&threshold);
            return (reaches_threshold && settings.selects(NoticeKind::Failed)).then_some(Interest::Once);
        }
        NoticeKind::Recovered | NoticeKind::Served(_) if !about.ended.is_empty() => ends(&about.ended),
        NoticeKind::Recovered => has_enough_failures && (has_incidents || settings.selects(notice.kind)),
        NoticeKind::Served(_) => ends(&[NoticeKind::WorkerAway(Needs)]),
        NoticeKind::ClusterRecovered(_) => ends(&[NoticeKind::ClusterProblem(Needs)]),
        NoticeKind::CaughtUp(_) if notice.uid == Notice::CLUSTER => has_incidents,
        NoticeKind::CaughtUp(_) => {
            let is_about_absence = !notice.workers.0.is_empty() && ends(&[NoticeKind::WorkerAway(Needs)]);
            has_incidents && (settings.selects(notice.kind) || is_about_absence)
        }
        NoticeKind::Output(_) => !has_incidents && settings.selects(notice.kind),
        NoticeKind::Failed => has_enough_failures && settings.selects(notice.kind),
        NoticeKind::Late
        | NoticeKind::Skipped
        | NoticeKind::Missing
        | NoticeKind::TooLate(_)
        | NoticeKind::Waiting(_)
        | NoticeKind::WorkerAway(_)
        | NoticeKind::Slow(_)
        | NoticeKind::ClusterProblem(_) => settings.selects(notice.kind),
    };
    is_wanted.then_some(Interest::Each)
}

/// Returns true if a silence mutes the schedule of a notice at `now`.
pub(crate) fn is_muted(machine: &Machine, notice: &Notice, now: Timestamp) -> bool {
    let schedule = machine.schedule(notice.uid);
    schedule.is_some_and(|schedule| machine.windows().of(MaintenanceKind::Silence, schedule, now).is_some())
}

/// Returns true if a notice is about something that began and ended in a silence.
pub(crate) fn is_obsolete(machine: &Machine, notice: &Notice) -> bool {
    let Some(schedule) = machine.schedule(notice.uid).filter(|_| notice.is_silenced.0) else {
        return notice.is_silenced.0 && notice.kind != NoticeKind::CaughtUp(Needs);
    };
    let other = |kind| machine.notices().get(notice.uid, kind);
    // If the problem was reported before the silence, its end must be too.
    let began_inside = |kinds: [NoticeKind; 2]| {
        let mut problems = kinds.into_iter().filter_map(other).peekable();
        problems.peek().is_some()
            && problems.all(|problem| problem.is_silenced.0 && problem.since < notice.since)
    };
    match notice.kind {
        NoticeKind::Failed => schedule.consecutive_failures == 0,
        NoticeKind::Missing => schedule.last_success_at().is_some_and(|at| at >= notice.last_at),
        NoticeKind::WorkerAway(_) => machine.roster().away_for(schedule).next().is_none(),
        NoticeKind::CaughtUp(_) | NoticeKind::ClusterProblem(_) | NoticeKind::ClusterRecovered(_) => false,
        NoticeKind::Waiting(_) => {
            other(NoticeKind::Served(Needs)).is_some_and(|served| served.last_at >= notice.last_at)
        }
        NoticeKind::Recovered => {
            let failed_inside = other(NoticeKind::Failed).map_or(0, |failed| failed.count);
            began_inside([NoticeKind::Failed, NoticeKind::Missing])
                && (notice.in_a_row.0 == u32::MAX || u64::from(notice.in_a_row.0) <= failed_inside)
        }
        NoticeKind::Served(_) => began_inside([NoticeKind::Waiting(Needs), NoticeKind::WorkerAway(Needs)]),
        NoticeKind::Late
        | NoticeKind::Skipped
        | NoticeKind::TooLate(_)
        | NoticeKind::Slow(_)
        | NoticeKind::Output(_) => true,
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    fn settings(email: &[&str], on: &[NoticeKind], after_failures: Option<u32>) -> NotifySettings {
        NotifySettings {
            email: email.iter().map(|address| Box::from(*address)).collect(),
            on: if on.is_empty() { NoticeKind::DEFAULT.into() } else { on.into() },
            after_failures: Since(after_failures),
            ..NotifySettings::default()
        }
    }

    #[test]
    fn recipients_and_events_are_inherited_separately() {
        let (late, failed) = ([NoticeKind::Late], [NoticeKind::Failed]);
        let outer = || vec![settings(&["ops"], &late, Some(3))];
        let cases = [
            (settings(&[], &[], Some(2)), vec![settings(&["ops"], &late, Some(2))]),
            (settings(&[], &failed, None), vec![settings(&["ops"], &failed, Some(3))]),
            (settings(&["dba"], &[], None), vec![settings(&["dba"], &late, Some(3))]),
            (settings(&["dba"], &failed, Some(1)), vec![settings(&["dba"], &failed, Some(1))]),
            (settings(&[], &[], None), vec![]),
        ];
        for (own, expected) in cases {
            assert_eq!(inherit(&[&own], outer()), expected, "{own:?}");
        }
        assert_eq!(inherit(&[], outer()), outer());
    }

    #[test]
    fn added_channels_leave_the_events_of_the_inherited_ones_alone() {
        let own = NotifySettings {
            inherit: Since(true),
            ..settings(&["dba"], &[NoticeKind::Output(Needs)], Some(2))
        };
        assert_eq!(
            inherit(&[&own], vec![settings(&["ops"], &[], None)]),
            [settings(&["ops"], &[], Some(2)), own]
        );
    }
}
