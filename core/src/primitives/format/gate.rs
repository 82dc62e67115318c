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

    12 => {
        /// Every run of a job's whole work holds that job from its lease to its end, and a run that cannot start blocks no
        /// other. A new firing is admitted before anything is cancelled for it.
        ExclusiveRuns,
        /// The late success of an attempt counts also after a later attempt has started.
        AnySuccessCounts,
        /// An item does not time out while it waits for a node to send it.
        ItemsOutlastLimits,
        /// Items do not move the last success, and each attempt without a checkpoint gets its present value.
        ExactSpans,
        /// After the timeout of a gateway, an attempt lasts until its own timeout.
        GatewayTimeouts,
        /// A scheduled time whose ping came slightly early counts for the schedules that run after it.
        EarlyPingForDependents,
        /// The last run of `max_firings` does not give up its retries for a next one.
        LastRunKeepsRetries,
        /// A firing that waits gets the present definition of its schedule.
        PresentDefinition,
        /// A pause stops the work that waits, and the retries of running attempts.
        PauseStopsWaiting,
        /// The exclusions and the window of a schedule limit when its runs start, whatever has made them wait.
        LateStartLimits,
        /// The firings of `deliver: every_worker` wait for their permanent worker, and each worker has its own line.
        MachinesWait,
        /// A waiting run that `catch_up` ends is skipped, with the cause of its wait.
        MissedRunsAreSkipped,
        /// The failure of an item, or of a period of a job that needs each one, lasts until its dead letter is handled.
        FailuresNeedRepair,
        /// The state records which channels have accepted an alert about each open problem.
        Receipts,
        /// A timer or a one-off run that a restore does not start becomes a dead letter, or is held while those are full.
        RestoreKeepsWork,
        /// Each job that a restricted token has put into a queue needs admission, and not only a command.
        QueueAdmission,
        /// The last success of a deleted schedule is kept for its name.
        LastSuccessByName,
        /// A set declares its resources, and prunes them.
        DeclaredResources,
        /// The ledger says where the alerts of new notification channels go.
        ChannelsInLedger,
        /// The retry of a run that is late avoids the worker on which it has failed, as any other retry does.
        LateRetriesAvoidWorker,
    }
}
