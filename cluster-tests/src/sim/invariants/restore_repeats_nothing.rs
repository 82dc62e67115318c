//! Across the ledgers of a lost cluster and of the one that is restored from its backup, no `at_most_once` work starts twice.
//! While the restored cluster is held, no work starts at all.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::attempt::{AttemptResult, Holder};
use campanile_core::definition::Delivery;
use campanile_core::event::{Event, EventRow};
use campanile_core::firing::{FiringId, FiringKind};
use campanile_core::id::{Revision, ScheduleUid};

use super::Findings;

/// The name of this invariant.
pub const RESTORE_REPEATS_NOTHING: &str = "a restore repeats nothing";

/// The work of one ledger.
#[derive(Default, Clone)]
struct Work {
    /// Whether each revision of a schedule is `at_most_once`. Those that wait for a ping are left out, because they start nothing.
    revisions: BTreeMap<(ScheduleUid, Revision), bool>,
    /// A text that is the same for the same work in both clusters, and whether it is `at_most_once`.
    firings: BTreeMap<FiringId, (String, bool)>,
    is_held: bool,
    started: Vec<Start>,
}

#[derive(Clone)]
struct Start {
    firing: FiringId,
    is_in_hold: bool,
}

impl Work {
    fn read<'a>(mut self, rows: impl Iterator<Item = &'a (u64, EventRow)>) -> Self {
        self.started.clear();
        for (index, EventRow { event, .. }) in rows {
            match event {
                Event::Defined { uid, revision, definition, .. } if definition.target.ping().is_none() => {
                    self.revisions
                        .insert((*uid, *revision), definition.policy.delivery == Delivery::AtMostOnce);
                }
                Event::Fired { firing, revision, kind, timer, .. } => {
                    let at = firing.scheduled_at;
                    let origin = match kind {
                        FiringKind::Scheduled | FiringKind::CatchUp => format!("time {at:?}"),
                        FiringKind::Timer(_) => format!("timer {:?} at {at:?}", timer.0),
                        FiringKind::Backfill(id) => format!("backfill {id} of {at:?}"),
                        FiringKind::Manual | FiringKind::Rerun => format!("request {index}"),
                        FiringKind::FollowUp(cause) => {
                            format!("follow-up of ({})", self.firings.get(cause).map_or("", |(work, _)| work))
                        }
                        FiringKind::Notification(_) => continue,
                    };
                    let work = |is_once: &bool| (format!("{} {origin}", firing.uid), *is_once);
                    self.firings
                        .extend(self.revisions.get(&(firing.uid, *revision)).map(|it| (*firing, work(it))));
                }
                // The worker of an attempt that the lost cluster has started only tells of it.
                Event::AttemptStarted { lease, .. } if matches!(&lease.holder, Holder::Worker(name) if name.contains("restore")) =>
                    {}
                Event::AttemptStarted { firing, .. } if self.firings.contains_key(firing) => {
                    self.started.push(Start { firing: *firing, is_in_hold: self.is_held });
                }
                // Such an attempt has done nothing. It also records the failure of a period whose upstream is missing.
                Event::AttemptEnded { firing, report: Some(report), .. }
                    if report.result == AttemptResult::NotSent =>
                {
                    let last = self.started.iter().rposition(|start| start.firing == *firing);
                    last.into_iter().for_each(|last| _ = self.started.remove(last));
                }
                Event::Restored { is_held, .. } => self.is_held = *is_held,
                Event::RestoreReleased { .. } => self.is_held = false,
                _ => {}
            }
        }
        self
    }
}

/// Adds the violations of a restore. `lost` is the whole ledger of the lost cluster, whose backup ends at the entry `backup`.
pub fn check_repeats(
    lost: &[(u64, EventRow)],
    backup: u64,
    restored: &[(u64, EventRow)],
    found: &mut Findings,
) {
    let common = Work::default().read(lost.iter().filter(|(index, _)| *index <= backup));
    let [lost, restored] =
        [lost, restored].map(|rows| common.clone().read(rows.iter().filter(|(index, _)| *index > backup)));
    let done: BTreeSet<&String> = lost.started.iter().map(|start| &lost.firings[&start.firing].0).collect();
    for Start { firing, is_in_hold } in &restored.started {
        let (work, is_once) = &restored.firings[firing];
        if *is_in_hold {
            found.add(RESTORE_REPEATS_NOTHING, || format!("{work} has started while the cluster was held"));
        } else if *is_once && done.contains(work) {
            found.add(RESTORE_REPEATS_NOTHING, || {
                format!("{work} is at_most_once, and has started in both clusters")
            });
        }
    }
}
