//! A cluster that is restored from a backup continues: it keeps the rows of the backup, accounts for its firings,
//! decides its schedules in time and passes `verify`. Its fencing tokens are above all those of the earlier cluster.

use std::collections::BTreeSet;

use campanile_core::model::event::{AfterAttempt, Event};
use campanile_core::model::firing::FiringId;
use campanile_core::primitives::id::FencingToken;
use campanile_core::primitives::time::Timestamp;

use super::{Bounds, Findings, ledgers_match};
use crate::backup::OpenedBackup;

pub const RESTORE_CONTINUES: &str = "a restored cluster continues";

/// A restore and its result.
#[derive(Debug, Clone)]
pub struct Restore {
    /// The backup that was restored.
    pub backup: OpenedBackup,
    /// The last fencing token of the earlier cluster, which continued after the backup.
    pub highest_token: Option<FencingToken>,
    /// A backup of the new cluster, or why there is none that opens.
    pub later: Result<OpenedBackup, String>,
    /// The true time of that backup.
    pub now: Timestamp,
}

/// Adds the violations of a restore.
pub fn check_restore(restore: &Restore, bounds: Bounds, found: &mut Findings) {
    let Restore { backup, highest_token, later, now } = restore;
    let last = backup.index();
    let mut add = |violation: String| {
        found.add(RESTORE_CONTINUES, || format!("restored from entry {last}, it {violation}"))
    };
    let later = match later {
        Ok(later) => later,
        Err(why) => return add(format!("has no backup that opens: {why}")),
    };
    let (old, new) = later.rows.split_at(later.rows.partition_point(|(index, _)| *index <= last));
    ledgers_match::compare_up_to_end(old, &backup.rows, ledgers_match::kept_from(new))
        .into_iter()
        .for_each(&mut add);

    let mut ended: BTreeSet<FiringId> = BTreeSet::new();
    for (_, row) in new {
        match &row.event {
            Event::AttemptStarted { lease, .. } if Some(lease.fencing_token) <= *highest_token => {
                add(format!(
                    "grants the token {}, which is not above {highest_token:?}",
                    lease.fencing_token
                ));
            }
            Event::AttemptEnded { firing, outcome: AfterAttempt::End { .. }, .. } => {
                _ = ended.insert(*firing)
            }
            _ => {}
        }
    }
    let is_lost = |id: &FiringId| !ended.contains(id) && later.machine.firing(*id).is_none();
    for id in backup.machine.live_firings().map(|firing| firing.id).filter(is_lost) {
        add(format!("has lost {id:?}"));
    }
    for schedule in later.machine.schedules_after(None) {
        if let Some(at) = schedule.next_at.filter(|at| *at.max(&schedule.updated_at) + bounds.lateness < *now)
        {
            add(format!("has not decided {at:?} of {} at {now:?}", schedule.name));
        }
    }
}
