//! Across the ledgers of a lost cluster and of the one that is restored from its backup, no `at_most_once` work starts
//! twice. While the restored cluster is held, no work starts at all.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::model::attempt::{AttemptResult, Holder};
use campanile_core::model::definition::Delivery;
use campanile_core::model::event::{Event, EventRow};
use campanile_core::model::firing::{FiringId, FiringKind};
use campanile_core::primitives::id::{BackfillId, Revision, ScheduleUid};

use super::Findings;

pub const RESTORE_REPEATS_NOTHING: &str = "a restore repeats nothing";

/// The work of one ledger.
#[derive(Default, Clone)]
struct Work {
    revisions: BTreeMap<(ScheduleUid, Revision), Promise>,
    /// For each firing, a text that identifies its work across both clusters, and what its definition promises.
    firings: BTreeMap<FiringId, (String, Promise)>,
    /// The part of the history in which each backfill was created.
    backfills: BTreeMap<BackfillId, &'static str>,
    is_held: bool,
    started: Vec<Start>,
}

/// What a definition promises about the starts of its work.
#[derive(Clone, Copy, PartialEq)]
enum Promise {
    AtMostOnce,
    AtLeastOnce,
    /// It waits for a ping, and starts nothing itself.
    None,
}

#[derive(Clone)]
struct Start {
    firing: FiringId,
    is_in_hold: bool,
}

impl Work {
    /// Reads one `part` of the history. After the backup, the two clusters use the same indexes for different requests.
    fn read<'a>(mut self, part: &'static str, rows: impl Iterator<Item = &'a (u64, EventRow)>) -> Self {
        self.started.clear();
        for (index, EventRow { event, .. }) in rows {
            match event {
                Event::Defined { uid, revision, definition, .. } => {
                    let promise = match definition.policy.delivery {
                        _ if definition.target.ping().is_some() => Promise::None,
                        Delivery::AtMostOnce => Promise::AtMostOnce,
                        Delivery::AtLeastOnce => Promise::AtLeastOnce,
                    };
                    self.revisions.insert((*uid, *revision), promise);
                }
                Event::BackfillCreated { id, .. } => _ = self.backfills.insert(*id, part),
                Event::Fired { firing, revision, kind, timer, .. } => {
                    let at = firing.scheduled_at;
                    let origin = match kind {
                        FiringKind::Scheduled | FiringKind::CatchUp => format!("time {at:?}"),
                        FiringKind::Timer(_) => format!("timer {:?} at {at:?}", timer.0),
                        FiringKind::Backfill(id) => {
                            format!("backfill {id} {:?} of {at:?}", self.backfills.get(id))
                        }
                        FiringKind::Manual | FiringKind::Rerun | FiringKind::Restart(_) => {
                            format!("request {index} {part}")
                        }
                        FiringKind::FollowUp(cause) => match self.firings.get(cause) {
                            Some((work, _)) => format!("follow-up of ({work})"),
                            None => format!("follow-up of {cause:?}"),
                        },
                        FiringKind::Notification(_) => continue,
                    };
                    let promise =
                        self.revisions.get(&(firing.uid, *revision)).copied().unwrap_or(Promise::None);
                    self.firings.insert(*firing, (format!("{} {origin}", firing.uid), promise));
                }
                Event::AttemptStarted { firing, lease } => {
                    // An orphaned attempt was started by the lost cluster. Its worker only reports it, and starts
                    // nothing.
                    let has_survived =
                        matches!(&lease.holder, Holder::Worker(name) if name.contains("restore"));
                    let is_work =
                        self.firings.get(firing).is_some_and(|(_, promise)| *promise != Promise::None);
                    let start = Start { firing: *firing, is_in_hold: self.is_held };
                    self.started.extend((is_work && !has_survived).then_some(start));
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

/// Adds the violations of a restore. `lost` is the whole ledger of the lost cluster, whose backup ends at the entry
/// `backup`.
pub fn check_repeats(
    lost: &[(u64, EventRow)],
    backup: u64,
    restored: &[(u64, EventRow)],
    found: &mut Findings,
) {
    let common = Work::default().read("before the backup", lost.iter().filter(|(index, _)| *index <= backup));
    let [lost, restored] = [("in the lost cluster", lost), ("after the restore", restored)]
        .map(|(part, rows)| common.clone().read(part, rows.iter().filter(|(index, _)| *index > backup)));
    let done: BTreeSet<&String> = lost.started.iter().map(|start| &lost.firings[&start.firing].0).collect();
    for Start { firing, is_in_hold } in &restored.started {
        let (work, promise) = &restored.firings[firing];
        if *is_in_hold {
            found.add(RESTORE_REPEATS_NOTHING, || format!("{work} has started while the cluster was held"));
        } else if *promise == Promise::AtMostOnce && done.contains(work) {
            found.add(RESTORE_REPEATS_NOTHING, || {
                format!("{work} is at_most_once, and has started in both clusters")
            });
        }
    }
}
