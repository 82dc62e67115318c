//! The capacity of each table of the state, and how full it is.
//!
//! Capacities decide what `apply` does, so all replicas must have the same ones. That is why no setting changes them.
//! Tests choose tiny ones, so that a short run fills every table.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{
    MachineState, dead_letter, deleted, deployment, join, late_reports, notice, roster, staged_sets,
};
use crate::collections::fair_share::{Shares, tenant_of};
use crate::model::maintenance::MaintenanceKind;
use crate::model::{backfill, definition, idempotency, maintenance, namespace, queue, secret, timer, token};
use crate::primitives::id;
use crate::recurrence::calendar;

/// The maximum number of different selections in one queue. It limits the cost of a lease. From format version 6 on,
/// selections that differ only in the handler count as one.
pub const MAX_WORKER_SELECTIONS: usize = 100;
/// The maximum number of selections with a handler in one queue.
pub const MAX_HANDLERS: usize = 5_000;
/// The maximum number of workers that get a firing of one scheduled time.
pub const MAX_LIVE_WORKERS: usize = 1_000;
/// The number of checkpoints that are kept. Above it, the oldest is removed, and the ledger can no longer be
/// truncated there.
pub const KEPT_CHECKPOINTS: usize = 64;
/// The maximum number of namespaces with their own numbers of ended firings. Further ones are counted together.
const MAX_NAMESPACES: usize = 200;
/// The number of waiting firings of timers up to which a queue keeps the order of their times.
const QUEUED_TIMERS: usize = 100;
/// The default limit of waiting firings of one namespace in one queue. It applies unless the namespace has its own
/// limit.
const QUEUED: usize = 100_000;

/// The tables that reject a tenant at its quota. The others evict an entry.
const REFUSING: [&str; 7] =
    ["calendars", "notices", "permanent_workers", "queues", "running_backfills", "secrets", "windows"];

/// The maximum number of entries of each table. The constant of its default says what happens when it is full.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Capacities {
    /// Cached replies to the idempotency keys of clients.
    pub replies: usize,
    /// Cached replies to the keys of nodes and workers.
    pub short_replies: usize,
    pub notices: usize,
    pub dead_letters: usize,
    /// Attempts whose workers can still report.
    pub unreported: usize,
    /// Firings whose result a late report replaces.
    pub lost: usize,
    /// Deleted schedules whose last success is kept.
    pub deleted_schedules: usize,
    pub permanent_workers: usize,
    /// Workers that get a firing of one scheduled time.
    pub live_workers: usize,
    /// Selections of workers in one queue.
    pub worker_selections: usize,
    /// Selections with a handler in one queue.
    pub handlers: usize,
    pub running_backfills: usize,
    pub ended_backfills: usize,
    pub calendars: usize,
    /// Queues with settings.
    pub queues: usize,
    pub secrets: usize,
    pub tokens: usize,
    /// Namespaces with limits, and those with recipients.
    pub namespaces: usize,
    /// Namespaces with their own numbers of ended firings.
    pub counted_namespaces: usize,
    /// Freezes that have not ended, and as many silences.
    pub windows: usize,
    /// Those of one namespace, without the silences of single schedules.
    pub windows_per_namespace: usize,
    /// Freezes and silences that have ended.
    pub ended_windows: usize,
    /// Periods of one schedule that runs after others.
    pub periods: usize,
    /// Schedules that run after one schedule.
    pub dependents: usize,
    /// Unfinished firings of one schedule, at which its timers wait.
    pub unfinished: u32,
    pub applications: usize,
    /// Deployments of one application.
    pub deployments: usize,
    pub staged_sets: usize,
    /// Checkpoints of the ledger.
    pub checkpoints: usize,
    /// Leases that one log entry grants.
    pub leases_per_entry: usize,
    /// Firings of timers that wait in a queue, above which other firings get every second lease.
    pub queued_timers: usize,
    /// Other firings of one namespace that wait in a queue, at which its schedules that are behind get no more.
    pub queued: usize,
}

impl Default for Capacities {
    fn default() -> Self {
        Self {
            replies: idempotency::MAX_CACHED_REPLIES,
            short_replies: idempotency::MAX_SHORT_REPLIES,
            notices: notice::MAX_NOTICES,
            dead_letters: dead_letter::MAX_DEAD_LETTERS,
            unreported: late_reports::MAX_UNREPORTED,
            lost: late_reports::MAX_LOST,
            deleted_schedules: deleted::MAX_DELETED,
            permanent_workers: roster::MAX_PERMANENT_WORKERS,
            live_workers: MAX_LIVE_WORKERS,
            worker_selections: MAX_WORKER_SELECTIONS,
            handlers: MAX_HANDLERS,
            running_backfills: backfill::MAX_RUNNING,
            ended_backfills: backfill::KEPT_ENDED,
            calendars: calendar::MAX_CALENDARS,
            queues: queue::MAX_QUEUES,
            secrets: secret::MAX_SECRETS,
            tokens: token::MAX_TOKENS,
            namespaces: namespace::MAX_NAMESPACES,
            counted_namespaces: MAX_NAMESPACES,
            windows: maintenance::MAX_WINDOWS,
            windows_per_namespace: maintenance::MAX_WINDOWS_PER_NAMESPACE,
            ended_windows: maintenance::KEPT_ENDED,
            periods: join::KEPT_PERIODS,
            dependents: definition::MAX_DEPENDENTS,
            unfinished: timer::MAX_UNFINISHED,
            applications: deployment::KEPT_APPLICATIONS,
            deployments: deployment::KEPT_DEPLOYMENTS,
            staged_sets: staged_sets::MAX_SETS,
            checkpoints: KEPT_CHECKPOINTS,
            leases_per_entry: id::MAX_LEASES_PER_ENTRY,
            queued_timers: QUEUED_TIMERS,
            queued: QUEUED,
        }
    }
}

/// How full a table is. Of a table that exists for each schedule, queue or namespace, it describes the fullest one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fill {
    /// The name of its field in [`Capacities`].
    pub table: &'static str,
    pub len: usize,
    pub capacity: usize,
    /// The maximum number of entries that it can have. A table with [shares](crate::collections::fair_share::TableQuota) can
    /// exceed its capacity.
    pub most: usize,
}

/// The usage of a table that all namespaces share.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharedFill {
    /// The name of its field in [`Capacities`].
    pub table: &'static str,
    pub len: usize,
    /// The tenant with the most entries, and their number.
    pub largest: Option<(Arc<str>, usize)>,
    /// How close that tenant is to having an entry evicted or rejected, in percent.
    pub percent: usize,
    /// The entries that it has dropped. A table that refuses a request drops none.
    pub dropped: u64,
}

impl Capacities {
    /// Returns capacities for tests, in which every table has `size` entries.
    pub const fn all(size: u16) -> Self {
        let max = size as usize;
        Self {
            replies: max,
            short_replies: max,
            notices: max,
            dead_letters: max,
            unreported: max,
            lost: max,
            deleted_schedules: max,
            permanent_workers: max,
            live_workers: max,
            worker_selections: max,
            handlers: max,
            running_backfills: max,
            ended_backfills: max,
            calendars: max,
            queues: max,
            secrets: max,
            tokens: max,
            namespaces: max,
            counted_namespaces: max,
            windows: max,
            windows_per_namespace: max,
            ended_windows: max,
            periods: max,
            dependents: max,
            unfinished: size as u32,
            applications: max,
            deployments: max,
            staged_sets: max,
            checkpoints: max,
            leases_per_entry: max,
            queued_timers: max,
            queued: max,
        }
    }
}

impl MachineState {
    /// Returns the fill of every table. Reads all of them.
    pub fn fills(&self) -> Vec<Fill> {
        /// Destructures [`Capacities`], so that a new capacity does not compile until it is listed below.
        macro_rules! fills {
            ($($table:ident: $len:expr,)*) => {{
                // The last four limit what `apply` does, and are not the sizes of tables.
                let Capacities { $($table,)* unfinished: _, leases_per_entry: _, queued_timers: _, queued: _ } = *self.capacities;
                vec![$(self.fill(stringify!($table), $len, $table),)*]
            }};
        }
        let running = self.backfills().filter(|backfill| backfill.is_running()).count();
        let open_windows = || self.windows.iter().filter(|window| window.until > self.clock);
        let open_of = |kind| open_windows().filter(|window| window.kind == kind).count();
        let freezes = open_of(MaintenanceKind::Freeze);
        // A restore is held even if the table is full.
        let of_restore = usize::from(self.held_gap().is_some() && freezes > self.capacities.windows);
        let by_tenant = open_windows()
            .filter(|it| it.selector.schedule.0.is_none())
            .filter_map(|it| Some((it.kind, tenant_of(&it.name), it.selector.namespace.as_ref()?)));
        let queues: BTreeSet<_> = self.worker_groups.keys().map(|(queue, _)| queue).collect();
        let sizes = || queues.iter().map(|queue| self.count_selections(&self.worker_groups, queue));
        fills! {
            replies: self.requests.long_len(),
            short_replies: self.requests.short_len(),
            notices: self.notices.shares.len(),
            dead_letters: self.dead_letters.len(),
            unreported: self.unreported.len(),
            lost: self.lost.len(),
            deleted_schedules: self.deleted.len(),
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
            windows: (freezes - of_restore).max(open_of(MaintenanceKind::Silence)),
            windows_per_namespace: highest_frequency(by_tenant),
            // Windows that have ended since the last change of one are still in the table, and are only removed by the
            // next change.
            ended_windows: (self.windows.iter().count() - open_windows().count()).min(self.capacities.ended_windows),
            periods: highest_frequency(self.joins.iter().map(|(uid, _)| uid)),
            dependents: highest_frequency(self.schedules.values().flat_map(|schedule| schedule.definition.upstream())),
            applications: self.deployments.sizes().count(),
            deployments: self.deployments.sizes().max().unwrap_or(0),
            staged_sets: self.staged.len(),
            checkpoints: self.retention.restated.len(),
        }
    }

    fn fill(&self, table: &'static str, len: usize, capacity: usize) -> Fill {
        let max = if REFUSING.contains(&table) { self.table_quota(capacity).most() } else { capacity };
        Fill { table, len, capacity, most: max }
    }

    /// Returns the usage of the tables that all namespaces share. Reads only the backfills and the windows.
    pub fn shared_fills(&self) -> Vec<SharedFill> {
        let (mut backfills, mut windows, sizes) = (Shares::default(), Shares::default(), &self.capacities);
        for backfill in self.backfills().filter(|backfill| backfill.is_running()) {
            self.schedule(backfill.uid)
                .iter()
                .for_each(|it| backfills.insert(it.name.namespace(), backfill.id));
        }
        for window in self.windows.iter().filter(|window| window.until > self.clock) {
            windows.insert(tenant_of(&window.name), (window.kind, &window.name));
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
        let held =
            largest.as_ref().filter(|_| self.table_quota(size).has_shares && REFUSING.contains(&table));
        let percent = 100 * (len + held.map_or(len, |(_, held)| *held)) / (2 * size);
        SharedFill { table, len, largest, percent: percent.min(100), dropped }
    }
}

/// Returns how often the most frequent key occurs.
fn highest_frequency<K: Ord>(keys: impl Iterator<Item = K>) -> usize {
    let mut counts = BTreeMap::new();
    keys.for_each(|key| *counts.entry(key).or_default() += 1);
    counts.into_values().max().unwrap_or(0)
}
