//! The gates of the released format versions: what each has changed in how the log is applied.
//!
//! A cluster [switches](FormatVersion::PREVIOUS) past all of them before it proposes anything. But a data directory ends
//! in a tail of commands, and only the rules that first applied them give the same ledger and the same state. So these
//! gates are permanent, and a released version never gains or loses one. Search for the name of a gate to find both paths.

#[cfg(test)]
pub(super) mod tests;

use super::FormatVersion;
use super::gate::gates;

gates! {
    /// A change of behaviour that every running cluster has. Only the replay of an older log lacks it.
    pub(crate) enum ReplayGate;

    5 => {
        /// A finished schedule with `after_completion: delete` is kept while it has dead letters.
        DeadLettersKeepSchedule,
        /// A notice has the number of consecutive failures.
        FailureCountsInNotices,
        /// With `deliver: every_worker`, each worker has its own consecutive failures, and notices name it.
        FailuresPerWorker,
        /// The result of a firing carries the scheduled time at which its chain of follow-ups began.
        FollowUpChainTime,
        /// The limit on follow-ups counts the length of one chain, and not all schedules that it reaches.
        FollowUpDepthPerChain,
        /// A secret can be any text, and larger than a signing key.
        GeneralSecrets,
        /// A worker can continue and report after its lease has ended.
        LateReports,
        /// The time without a working leader is added to the leases of workers.
        LeasesOutlastOutages,
        /// A timed pause does not replace a longer one.
        LongerPauseKept,
        /// The ledger has the payload of a trigger, so that a re-run gets it.
        PayloadsInLedger,
        /// A time that is skipped as too late has its own alert.
        TooLateAlerts,
        /// With `at_most_once`, a timeout that a worker reports ends as `timed_out` instead of `unknown`.
        WorkerTimeoutIsFinal,
    }
    6 => {
        /// A cancelled firing does not change the consecutive failures.
        CancellationKeepsFailures,
        /// A freeze or a pause defers due times and timers until its end.
        DeferredWork,
        /// A blocked firing that a ping starts stops counting as blocked.
        ExactBlockedCount,
        /// Namespaces have quotas in the shared tables and in the memory for timers.
        FairShares,
        /// The handlers of a queue have their own limit, apart from that of `worker_labels`.
        HandlerLimit,
        /// A period of `after` keeps the result of each upstream run, and waits instead of being skipped.
        JoinResults,
        /// The result of a firing names its worker, so that `after` can wait for every machine.
        JoinsPerWorker,
        /// Firings and dead letters keep the chain time and the period that they run for.
        LogicalTimes,
        /// A firing records whether it waits for its own reason, which the end of a freeze does not shorten.
        OwnWaits,
        /// A ping is attributed to its own run.
        PingRuns,
        /// Missed work and open alerts are stored, and the leader opens and closes the alerts.
        Problems,
        /// Each process of an application has its own claim on a deployment.
        ProcessClaims,
        /// A queue limits the waiting firings of each namespace.
        QueueLimitPerNamespace,
        /// Generated idempotency keys have their own table, which evicts none.
        ShortKeyTable,
        /// The reply to a tick counts the skipped times by reason.
        SkipsByReason,
        /// A worker runs only one firing at a time whose last attempt may have crashed a worker.
        SuspectsRunAlone,
        /// A deployment does not prune a task with unfinished work of any kind.
        TasksKeptWhileBusy,
        /// In a flood of timers, other firings get every second lease.
        TimerFloodFairness,
    }
    7 => {
        /// A firing ends when the ephemeral worker that it waits for has left.
        DepartedWorkers,
        /// Discarding the last dead letter of a schedule dismisses its failure.
        DiscardDismissesFailure,
        /// A ping shortly before its scheduled time counts for it, and an error names a wrong time zone.
        EarlyPings,
        /// A follow-up refers to its schedule by uid, so it survives a rename.
        FollowUpsByUid,
        /// An open alert keeps the name that its task had before a rename.
        IncidentNamesKept,
        /// A dropped follow-up counts as missed work, also if its schedule does not exist.
        LostFollowUpAlerts,
        /// A long time without a leader is reported when it has ended.
        OutageAlerts,
        /// The payloads of unfinished firings count against the memory for timers.
        PayloadQuotas,
        /// A freeze that is removed still skips the undecided times that it has covered.
        RemovedFreezesKept,
        /// A firing that could not start while the leader was stalled gets more time.
        StallExtendsStartLimits,
    }
    8 => {
        /// An application has a generation, which changes with its current deployment.
        DeploymentGenerations,
        /// An edit that leaves `overlap` alone releases no blocked firing.
        EditKeepsOverlap,
        /// With `catch_up.in_queue`, a newer run replaces a waiting one only after a long wait.
        FailoverKeepsQueuedRun,
        /// An edit that keeps the scheduled times leaves those undecided that a pause or a freeze holds.
        HeldTimesOutlastEdits,
        /// Incidents and their pages are stored, also those about late runs.
        Incidents,
        /// No edit repeats a period of `after` that has started, or opens one that it has dropped.
        PeriodsOutlastEdits,
    }
    9 => {
        /// An edit records the times of a pause before it moves the watermark past them.
        EditRecordsPausedTimes,
        /// An edit resolves a missing success only if it allows more time, or changes the scheduled times.
        MissingSuccessOutlastsEdits,
        /// After a short outage, a short lease is extended in proportion, and not to ten seconds.
        ProportionalOutageGrace,
        /// Any schedule can be renamed, and the silences that name it follow.
        ScheduleRenames,
        /// Freezes and silences have separate limits, and silences of one schedule have none per namespace.
        SeparateWindowLimits,
        /// The workers that one command reports as away, back or forgotten add one event to the notice of a schedule.
        WorkerChangesBatched,
    }
    10 => {
        /// A run that replaces a waiting one under `catch_up.in_queue` keeps its position in the queue.
        ReplacementKeepsPosition,
        /// A lease records the session of its worker, and one whose job has not started can be requeued.
        WorkerSessions,
        /// A team's pause applies only to its own workers.
        WorkerProfiles,
        /// A webhook in a queue is subject to its list of namespaces, its limit for each key and its limit of waiting firings,
        /// and to `catch_up.in_queue`. The turns of the round robin are stored.
        SharedQueues,
        /// An edit of a rate keeps the remaining tokens.
        RateOutlastsEdits,
        /// `Retry-After` holds all webhooks of a queue and a namespace to that host.
        QueuesObeyRetryAfter,
        /// A set renames its schedules in its own entry, and the progress of `after` follows every rename.
        RenamesInSets,
        /// A new schedule of a staged set fires a recent `at` also if it has other specs.
        RecentTimesBesideSpecs,
        /// A problem of the cluster has a summary, and its notices have the problem beside its text.
        ProblemsInNotices,
    }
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
        /// A command of a user with only some namespaces goes only to workers that admit its namespace by name.
        CommandAdmission,
        /// A prune spares timers that have fired. Dead letters keep their payload, and each schedule has its share of them.
        PendingWorkKept,
        /// Only a 410 for a scheduled time pauses the schedule.
        GoneNeedsScheduledRun,
        /// `Retry-After` applies to all spellings of a host.
        CanonicalThrottles,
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
