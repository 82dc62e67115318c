//! How full each table is.

use std::collections::{BTreeMap, BTreeSet};

use super::MachineState;
use crate::capacity::{Capacities, Fill, SharedFill};
use crate::shares::{Shares, holder_of};

/// The tables that refuse a holder at its share.
const REFUSING: [&str; 7] =
    ["calendars", "notices", "permanent_workers", "queues", "running_backfills", "secrets", "windows"];

impl MachineState {
    /// Returns the fill of every table. Reads all of them.
    pub fn fills(&self) -> Vec<Fill> {
        /// A capacity without a line does not compile.
        macro_rules! fills {
            ($($table:ident: $len:expr,)*) => {{
                // The last four limit what `apply` does, and are not the sizes of tables.
                let Capacities { $($table,)* unfinished: _, leases_per_entry: _, queued_timers: _, queued: _ } = *self.capacities;
                vec![$(self.fill(stringify!($table), $len, $table),)*]
            }};
        }
        let running = self.backfills().filter(|backfill| backfill.is_running()).count();
        let open_windows = || self.windows.iter().filter(|window| window.until > self.clock);
        // A restore is held even if the table is full.
        let of_restore =
            usize::from(self.held_gap().is_some() && open_windows().count() > self.capacities.windows);
        let by_holder =
            open_windows().filter_map(|it| Some((holder_of(&it.name), it.selector.namespace.as_ref()?)));
        let queues: BTreeSet<_> = self.worker_groups.keys().map(|(queue, _)| queue).collect();
        let sizes = || queues.iter().map(|queue| self.count_selections(&self.worker_groups, queue));
        fills! {
            replies: self.requests.long_len(),
            short_replies: self.requests.short_len(),
            notices: self.notices.shares.len(),
            dead_letters: self.dead_letters.len(),
            unreported: self.unreported.len(),
            lost: self.lost.len(),
            permanent_workers: self.roster.workers().len(),
            live_workers: self.live_workers.values().map(|names| names.len()).max().unwrap_or(0),
            worker_selections: sizes().map(|(selections, _)| selections).max().unwrap_or(0),
            handlers: sizes().map(|(_, handlers)| handlers).max().unwrap_or(0),
            running_backfills: running,
            ended_backfills: self.backfills.len() - running,
            calendars: self.calendars.len(),
            queues: self.queues.len(),
            secrets: self.secrets.len(),
            tokens: self.tokens.len(),
            namespaces: self.quotas.len().max(self.recipients.len()),
            counted_namespaces: self.ended.own_namespaces(),
            windows: open_windows().count() - of_restore,
            windows_per_namespace: most_of_one(by_holder),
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

    fn fill(&self, table: &'static str, len: usize, capacity: usize) -> Fill {
        let most = if REFUSING.contains(&table) { self.room(capacity).most() } else { capacity };
        Fill { table, len, capacity, most }
    }

    /// Returns who fills the tables that all namespaces share. Reads only the backfills and the windows.
    pub fn shared_fills(&self) -> Vec<SharedFill> {
        let (mut backfills, mut windows, sizes) = (Shares::default(), Shares::default(), &self.capacities);
        for backfill in self.backfills().filter(|backfill| backfill.is_running()) {
            self.schedule(backfill.uid)
                .iter()
                .for_each(|it| backfills.insert(it.name.namespace(), backfill.id));
        }
        for window in self.windows.iter().filter(|window| window.until > self.clock) {
            windows.insert(holder_of(&window.name), (window.kind, &window.name));
        }
        let letters = &self.dead_letters;
        let applications = &self.deployments;
        vec![
            self.shared_fill("applications", &applications.shares, sizes.applications, applications.dropped),
            self.shared_fill("calendars", self.calendars.shares(), sizes.calendars, 0),
            self.shared_fill("dead_letters", &letters.shares, sizes.dead_letters, letters.dropped),
            self.shared_fill("lost", &self.lost.shares, sizes.lost, self.lost.dropped),
            self.shared_fill("notices", &self.notices.shares, sizes.notices, self.notices.dropped()),
            self.shared_fill("permanent_workers", &self.roster.shares, sizes.permanent_workers, 0),
            self.shared_fill("queues", self.queues.shares(), sizes.queues, 0),
            self.shared_fill("running_backfills", &backfills, sizes.running_backfills, 0),
            self.shared_fill("secrets", self.secrets.shares(), sizes.secrets, 0),
            self.shared_fill(
                "unreported",
                &self.unreported.shares,
                sizes.unreported,
                self.unreported.dropped,
            ),
            self.shared_fill("windows", &windows, sizes.windows, 0),
        ]
    }

    fn shared_fill<K: Ord + Clone>(
        &self,
        table: &'static str,
        shares: &Shares<K>,
        size: usize,
        dropped: u64,
    ) -> SharedFill {
        let (len, largest) = (shares.len(), shares.largest());
        let held = largest.as_ref().filter(|_| self.room(size).has_shares && REFUSING.contains(&table));
        let percent = 100 * (len + held.map_or(len, |(_, held)| *held)) / (2 * size);
        SharedFill { table, len, largest, percent: percent.min(100), dropped }
    }
}

/// Returns how often the most frequent key occurs.
fn most_of_one<K: Ord>(keys: impl Iterator<Item = K>) -> usize {
    let mut counts = BTreeMap::new();
    keys.for_each(|key| *counts.entry(key).or_default() += 1);
    counts.into_values().max().unwrap_or(0)
}
