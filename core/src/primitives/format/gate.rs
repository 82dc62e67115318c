//! The gates of the open format version: what it changes in how the log is applied, or in what may be proposed.
//!
//! During a rolling upgrade, the cluster still writes the previous version, so new behaviour is behind
//! `if cx.has(Gate::Name)`. New fields and variants are marked in their types instead, with `Since` and `Needs`. At a
//! release, the gates that `apply` tests move to `replay_gate.rs`, and the others are deleted.

use super::FormatVersion;

/// Defines an enum of gates from a list of changes for each format version.
macro_rules! gates {
    (
        $(#[$about:meta])+ $visibility:vis enum $gates:ident;
        $($version:literal => { $($(#[$doc:meta])+ $name:ident,)* })*
    ) => {
        $(#[$about])+
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[cfg_attr(test, derive(strum::EnumIter))]
        $visibility enum $gates {
            $($($(#[$doc])+ $name,)*)*
        }

        /// Returns the first format version that has a change.
        impl From<$gates> for FormatVersion {
            fn from(gate: $gates) -> Self {
                #[cfg(test)]
                if super::replay_gate::tests::is_forced_open(&gate) {
                    return Self::OLDEST;
                }
                match gate {
                    $($($gates::$name => Self($version),)*)*
                }
            }
        }
    };
}
pub(super) use gates;

gates! {
    /// A change of behaviour that takes effect when all nodes run this release.
    pub enum Gate;

    11 => {
        /// With `at_most_once`, a request that its deadline stops ends as `timed_out` instead of `unknown`.
        DeadlineIsFinal,
        /// `until_next` spares the retries of the first seconds, and that of a lost attempt. It also applies to a run that
        /// catches up.
        RetriesBesideNextRun,
        /// `catch_up.in_queue` also applies to webhooks and backups, and waits for the failover grace of the cluster.
        OneGrace,
        /// An unlimited window keeps one-off times, and all times with the mode `all`, through a pause or a freeze.
        OneOffsOutlastHolds,
        /// Timers that are being retried leave room for further ones of their schedule.
        RetriesLeaveRoom,
        /// After an outage, nodes too get time to renew their leases, and the state says until when.
        RenewalsAfterOutage,
        /// Definitions get the safe defaults for the fields that they leave out.
        SafeDefaults,
        /// A command of a user with only some namespaces goes only to workers that admit its namespace by name.
        CommandAdmission,
        /// A prune spares timers that have fired. Dead letters keep their payload, and each schedule has its share of them.
        PendingWorkKept,
        /// Only a 410 for a scheduled time pauses the schedule.
        GoneNeedsScheduledRun,
        /// `Retry-After` applies to all spellings of a host.
        CanonicalThrottles,
        /// A rate without a burst has a sliding window, and a change of quotas can have a condition.
        StrictLimits,
        /// A fixed delay begins when the work has ended, also if its report is late or the cluster has restarted it.
        DelayFromActualEnd,
        /// The recent results of a schedule have their durations.
        RecentDurations,
        /// A cancelled backfill takes its waiting firings with it, and a cancelled re-run leaves the dead letter that it had.
        CancellationUndoes,
        /// An attempt is told the scheduled time of its schedule's last success.
        LastSuccess,
        /// A scheduled time whose ping came slightly early succeeds if that run has.
        EarlyPingSucceeds,
    }
}
