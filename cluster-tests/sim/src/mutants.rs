//! Tests the simulation with known bugs (mutants), which are enabled one at a time.
//!
//! A mutant is also active in the checker's state machine, as a real bug would be. So a bug that all replicas share
//! must violate an invariant of the domain. If no seed shows the violation that [`expected`] names, the simulation
//! lacks a fault, a branch or an invariant. [`Mutant`] documents where each bug is.

use campanile_core::primitives::mutant::Mutant;

use super::invariants::Findings;
use super::run::{COMMITTED_IS_STORED, NO_LOG_GOES_BACK, STOPS_ONLY_FOR_FAULTS};

/// The environment variable with the names of the mutants, separated by spaces, or `all`.
pub const VARIABLE: &str = "MUTANT";

/// Returns the name of the invariant that must detect a mutant. `None` for a bug that needs no cluster to show, which
/// the random transcripts of `core` must find instead.
///
/// Only bugs that make replicas differ may expect a comparison of nodes with the checker.
pub const fn expected(mutant: Mutant) -> Option<&'static str> {
    Some(match mutant {
        Mutant::NoDuplicateRefusal => "one firing per identity",
        Mutant::NoEpochCheck => "leader epochs increase",
        Mutant::MarkBeforeCommit => "verify agrees",
        Mutant::SettleWithoutFencing => "only the current attempt can settle",
        Mutant::KeysForgottenAtFailover => "an idempotency key acts once",
        Mutant::OwnKeysEvicted => "an accepted request has its effect once",
        Mutant::ExclusiveOutlivesLease => "no two attempts at once where overlap is forbidden",
        Mutant::LateSuccessDropped => "a success is not run again",
        Mutant::BlockedCountKept => "state machine is consistent",
        Mutant::RetryIgnoresWorker => "a bad worker fails no job",
        Mutant::AskAgainDropsKey | Mutant::LateBatchLeases => "a job of a live worker starts once",
        Mutant::LostCommandRetried => "no command starts twice",
        Mutant::AutoTakesNoLock | Mutant::LongRunReleasesJob | Mutant::TriggerRunsBeside => {
            "a job does not run beside itself"
        }
        Mutant::LatestRunExpires => "the last time of a job runs",
        Mutant::WaitingRunKeepsDefinition => "a run uses the present definition",
        Mutant::RetryStartsInPause => "a pause stops waiting work",
        Mutant::LateRunIgnoresExclusion => "no run begins inside an exclusion",
        Mutant::LeaderRestore => "one entry per term and index",
        Mutant::LocalClockInApply | Mutant::RetryWaitInMemory => "replicas agree at every index",
        Mutant::AcknowledgedBeforeSync => NO_LOG_GOES_BACK,
        Mutant::CommitBeforeEntries => COMMITTED_IS_STORED,
        Mutant::ShortLogRead => STOPS_ONLY_FOR_FAULTS,
        Mutant::HashOrderInApply | Mutant::ImageWithoutRows => "ledgers match",
        Mutant::DroppedFollowUpUnnoticed
        | Mutant::TimerFiresInHold
        | Mutant::DelayNeedsAttempt
        | Mutant::PeriodForgetsFailure
        | Mutant::FollowUpNeverInDoubt
        | Mutant::LaterRetryInDoubt
        | Mutant::PayloadsNotCounted
        | Mutant::StallCancelsQueued
        | Mutant::PausedTimesUnrecorded
        | Mutant::WaitingRunHoldsJob
        | Mutant::MergeBeforeAdmission
        | Mutant::OvertakenSuccessDropped
        | Mutant::EditLosesAuthor
        | Mutant::PauseSkipsOneOff
        | Mutant::WindowRestarts
        | Mutant::FollowUpByName => return None,
    })
}

/// Returns whether the violations of a run include the one that is expected of this mutant.
pub fn is_detected(mutant: Mutant, found: &Findings) -> bool {
    found.details.iter().any(|(name, _)| Some(*name) == expected(mutant))
}

/// Returns the mutants that the environment requests. Fails if a name is unknown, or this build has no mutants.
pub fn requested() -> Result<Vec<Mutant>, String> {
    match std::env::var(VARIABLE) {
        Ok(_) if !cfg!(feature = "mutants") => Err("this build has no mutants: run `make mutants`".into()),
        Ok(names) => named(&names),
        Err(_) => Ok(Vec::new()),
    }
}

fn named(names: &str) -> Result<Vec<Mutant>, String> {
    let all: Vec<Mutant> = Mutant::ALL.into_iter().filter(|mutant| expected(*mutant).is_some()).collect();
    if names == "all" {
        return Ok(all);
    }
    let known = all.iter().map(|mutant| mutant.name()).collect::<Vec<_>>().join(", ");
    let unknown = |name| format!("there is no mutant {name}: use `all`, or some of {known}");
    names
        .split_whitespace()
        .map(|name| Mutant::from_name(name).filter(|it| all.contains(it)).ok_or_else(|| unknown(name)))
        .collect()
}

/// Enables a mutant, or none, for the run on this thread. Call it before the first node starts.
#[cfg(feature = "mutants")]
pub fn enable(mutant: Option<Mutant>) {
    use campanile_storage::mutant::Mutant as InStorage;

    campanile_core::primitives::mutant::set(mutant);
    campanile_storage::mutant::set(match mutant {
        Some(Mutant::AcknowledgedBeforeSync) => Some(InStorage::AcknowledgedBeforeSync),
        Some(Mutant::CommitBeforeEntries) => Some(InStorage::CommitBeforeEntries),
        Some(Mutant::ShortLogRead) => Some(InStorage::ShortLogRead),
        _ => None,
    });
}

/// Without the feature there is nothing to enable.
#[cfg(not(feature = "mutants"))]
pub const fn enable(_: Option<Mutant>) {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_violation_of_another_invariant_does_not_detect_a_mutant() {
        let mut found = Findings::default();
        found.add("replicas agree at every index", String::new);
        assert!(!is_detected(Mutant::NoDuplicateRefusal, &found));
        found.add("one firing per identity", String::new);
        assert!(is_detected(Mutant::NoDuplicateRefusal, &found));
    }

    #[test]
    fn mutants_are_selected_by_name() {
        let all = named("all").unwrap_or_default();
        assert!(all.contains(&Mutant::RetryStartsInPause) && !all.contains(&Mutant::FollowUpByName));
        let two = vec![Mutant::LeaderRestore, Mutant::NoEpochCheck];
        assert_eq!(named("leader-restore no-epoch-check"), Ok(two));
        assert!(named("leader-restore typo").is_err_and(|why| why.contains("no mutant typo")));
    }
}
