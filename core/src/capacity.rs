//! The sizes of the tables of the state machine.
//!
//! They decide what `apply` does, so all replicas must have the same ones. The product has only the defaults, and no setting
//! changes them. Tests choose tiny ones, so that a short run fills every table.

use std::sync::Arc;

use crate::{backfill, calendar, dead_letter, definition, deployment, id, idempotency, join, maintenance};
use crate::{namespace, notice, queue, roster, secret, staged, timer, token, unreported};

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
/// The number of firings of one namespace in one queue from which it is at its limit, unless it has one of its own.
const QUEUED: usize = 100_000;

/// The most entries of each table. The constant of its default says what happens when it is full.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Capacities {
    /// Cached replies to the idempotency keys of clients.
    pub replies: usize,
    /// Cached replies to the keys of nodes and workers.
    pub short_replies: usize,
    /// Notices.
    pub notices: usize,
    /// Dead letters.
    pub dead_letters: usize,
    /// Attempts whose workers can still report.
    pub unreported: usize,
    /// Firings whose result a late report replaces.
    pub lost: usize,
    /// Permanent workers.
    pub permanent_workers: usize,
    /// Workers that get a firing of one scheduled time.
    pub live_workers: usize,
    /// Selections of workers in one queue.
    pub worker_selections: usize,
    /// Selections with a handler in one queue.
    pub handlers: usize,
    /// Backfills that run.
    pub running_backfills: usize,
    /// Backfills that have ended.
    pub ended_backfills: usize,
    /// Calendars.
    pub calendars: usize,
    /// Queues with settings.
    pub queues: usize,
    /// Secrets.
    pub secrets: usize,
    /// Tokens.
    pub tokens: usize,
    /// Namespaces with limits, and those with recipients.
    pub namespaces: usize,
    /// Namespaces with their own numbers of ended firings.
    pub counted_namespaces: usize,
    /// Freezes and silences that have not ended.
    pub windows: usize,
    /// Those of one namespace.
    pub windows_per_namespace: usize,
    /// Freezes and silences that have ended.
    pub ended_windows: usize,
    /// Periods of one schedule that runs after others.
    pub periods: usize,
    /// Schedules that run after one schedule.
    pub dependents: usize,
    /// Unfinished firings of one schedule, at which its timers wait.
    pub unfinished: u32,
    /// Applications.
    pub applications: usize,
    /// Deployments of one application.
    pub deployments: usize,
    /// Staged sets.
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
            unreported: unreported::MAX_UNREPORTED,
            lost: unreported::MAX_LOST,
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
            staged_sets: staged::MAX_SETS,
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
    /// Its entries.
    pub len: usize,
    /// Its capacity.
    pub capacity: usize,
    /// The most entries that it can have. A table with [shares](crate::shares::Room) can exceed its capacity.
    pub most: usize,
}

/// Who fills a table that all namespaces share.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharedFill {
    /// The name of its field in [`Capacities`].
    pub table: &'static str,
    /// Its entries.
    pub len: usize,
    /// The holder with the most entries, and their number.
    pub largest: Option<(Arc<str>, usize)>,
    /// How close that holder is to losing or being refused an entry, in percent.
    pub percent: usize,
    /// The entries that it has dropped. A table that refuses a request drops none.
    pub dropped: u64,
}

impl Capacities {
    /// Returns capacities for tests, in which every table has `size` entries.
    pub const fn all(size: u16) -> Self {
        let most = size as usize;
        Self {
            replies: most,
            short_replies: most,
            notices: most,
            dead_letters: most,
            unreported: most,
            lost: most,
            permanent_workers: most,
            live_workers: most,
            worker_selections: most,
            handlers: most,
            running_backfills: most,
            ended_backfills: most,
            calendars: most,
            queues: most,
            secrets: most,
            tokens: most,
            namespaces: most,
            counted_namespaces: most,
            windows: most,
            windows_per_namespace: most,
            ended_windows: most,
            periods: most,
            dependents: most,
            unfinished: size as u32,
            applications: most,
            deployments: most,
            staged_sets: most,
            checkpoints: most,
            leases_per_entry: most,
            queued_timers: most,
            queued: most,
        }
    }
}
