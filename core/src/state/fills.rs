//! How full each table is.

use std::collections::BTreeMap;

use super::MachineState;
use crate::capacity::{Capacities, Fill};
use crate::notice::Notice;

impl MachineState {
    /// Returns the fill of every table. Reads all of them.
    #[must_use]
    pub fn fills(&self) -> Vec<Fill> {
        /// A capacity without a line does not compile.
        macro_rules! fills {
            ($($table:ident: $len:expr,)*) => {{
                // The last two limit what `apply` does, and are not the sizes of tables.
                let Capacities { $($table,)* unfinished: _, leases_per_entry: _ } = *self.capacities;
                vec![$(Fill { table: stringify!($table), len: $len, capacity: $table },)*]
            }};
        }
        let running = self.backfills().filter(|backfill| backfill.is_running()).count();
        let open_windows = || self.windows.iter().filter(|window| window.until > self.clock);
        // A restore is held even if the table is full.
        let of_restore =
            usize::from(self.held_gap().is_some() && open_windows().count() > self.capacities.windows);
        fills! {
            replies: self.requests.long_len(),
            short_replies: self.requests.short_len(),
            notices: self.notices.iter().filter(|notice| notice.uid != Notice::CLUSTER).count(),
            dead_letters: self.dead_letters.len(),
            unreported: self.unreported.len(),
            lost: self.lost.0.len(),
            permanent_workers: self.roster.workers().len(),
            live_workers: self.live_workers.values().map(|names| names.len()).max().unwrap_or(0),
            worker_selections: most_of_one(self.worker_groups.keys().map(|(queue, _)| queue)),
            running_backfills: running,
            ended_backfills: self.backfills.len() - running,
            calendars: self.calendars.len(),
            queues: self.queues.len(),
            secrets: self.secrets.len(),
            tokens: self.tokens.len(),
            namespaces: self.quotas.len().max(self.recipients.len()),
            counted_namespaces: self.ended.own_namespaces(),
            windows: open_windows().count() - of_restore,
            windows_per_namespace: most_of_one(open_windows().filter_map(|window| window.selector.namespace.as_ref())),
            // Windows that have ended since the last change of one still have their places among the open ones.
            ended_windows: (self.windows.iter().count() - open_windows().count()).min(self.capacities.ended_windows),
            periods: most_of_one(self.joins.iter().map(|(uid, _)| uid)),
            dependents: most_of_one(self.schedules.values().flat_map(|schedule| schedule.definition.upstream())),
            applications: self.deployments.sizes().count(),
            deployments: self.deployments.sizes().max().unwrap_or(0),
            staged_sets: self.staged.len(),
            checkpoints: self.keeping.restated.len(),
        }
    }
}

/// Returns how often the most frequent key occurs.
fn most_of_one<K: Ord>(keys: impl Iterator<Item = K>) -> usize {
    let mut counts = BTreeMap::new();
    keys.for_each(|key| *counts.entry(key).or_default() += 1);
    counts.into_values().max().unwrap_or(0)
}
