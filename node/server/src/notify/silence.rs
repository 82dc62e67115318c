//! Decides what a silence does to a notice: it waits until the end, and is then sent only if it still matters.
//!
//! Problems of health do not open in a silence, so this concerns single events, absent machines, and format version 5.

use campanile_core::definition::NoticeKind;
use campanile_core::format::Needs;
use campanile_core::machine::Machine;
use campanile_core::maintenance::MaintenanceKind;
use campanile_core::notice::Notice;
use campanile_core::time::Timestamp;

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
