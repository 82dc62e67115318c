//! The attempts that a worker has, from their lease to the end of their report.
//!
//! They decide how many firings the worker asks for, whether it asks at all, whether it runs a firing again, and
//! whether it starts a job that it is still running.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use tokio::time::timeout;

use super::Outcome;
use super::report::Attempt;
use crate::watched::Watched;

/// Maximum number of rejected final outcomes that are remembered. The oldest is forgotten first.
const MAX_FINAL_OUTCOMES: usize = 1000;

/// The attempts of one worker. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Attempts(Watched<State>);

#[derive(Debug, Default)]
struct State {
    last_key: u64,
    open: BTreeMap<u64, Open>,
    /// The keys of the overdue attempts. Each pending request checks this after every change, so it must not need a scan.
    overdue: BTreeSet<u64>,
    /// Outcomes that the cluster has not accepted, with their firings. See [`Outcome::is_final`].
    final_outcomes: VecDeque<(String, Outcome)>,
}

#[derive(Debug)]
struct Open {
    firing: String,
    attempt: u32,
    takes_slot: bool,
    /// The schedule of an exclusive lease, until its work has ended.
    occupies: Option<String>,
    /// Whether its work goes on long after it was asked to stop.
    is_hung: bool,
}

/// One attempt in the list. It leaves the list when this is dropped.
#[derive(Debug)]
pub struct Entry {
    attempts: Attempts,
    key: u64,
    firing: String,
    attempt: u32,
    /// The key of another run of its job that the worker was still running when this exclusive lease arrived.
    rival: Option<u64>,
}

impl Attempts {
    /// Adds an attempt. With `takes_slot`, it counts for the concurrency of the worker.
    #[must_use]
    pub fn enter(&self, attempt: &Attempt, takes_slot: bool) -> Entry {
        let occupies = attempt.exclusive.then(|| attempt.schedule.clone());
        let (key, rival) = self.0.update(|state| {
            let has_same_job = |open: &Open| open.occupies == occupies && open.firing != attempt.firing;
            let find_rival = || state.open.iter().find(|(_, open)| has_same_job(open)).map(|(key, _)| *key);
            let rival = if attempt.exclusive { find_rival() } else { None };
            let (firing, number) = (attempt.firing.clone(), attempt.attempt);
            state.last_key += 1;
            state.open.insert(
                state.last_key,
                Open { firing, attempt: number, takes_slot, occupies, is_hung: false },
            );
            (state.last_key, rival)
        });
        Entry { attempts: self.clone(), key, firing: attempt.firing.clone(), attempt: attempt.attempt, rival }
    }

    /// Waits until at least `minimum` of `slots` are free, and returns how many are.
    pub(super) async fn free(&self, slots: usize, minimum: usize) -> usize {
        self.0
            .wait_for(|state| {
                let taken = state.open.values().filter(|open| open.takes_slot).count();
                slots.checked_sub(taken).filter(|free| *free >= minimum)
            })
            .await
    }

    /// Waits until there is an overdue attempt, or with `false` until there is none.
    pub(super) async fn overdue(&self, any: bool) {
        self.0.wait_for(|state| (state.overdue.is_empty() != any).then_some(())).await;
    }

    pub(super) fn has_overdue(&self) -> bool {
        self.0.read(|state| !state.overdue.is_empty())
    }

    /// Stops waiting for the attempts that are overdue now.
    pub(super) fn ignore_overdue(&self) {
        self.0.update(|state| state.overdue.clear());
    }
}

impl Entry {
    /// Records whether the attempt is overdue: its lease may have ended, and it has not reached the cluster since.
    /// A request for leases could then start the next attempt, and make the work of this one worthless.
    pub fn set_overdue(&self, is_overdue: bool) {
        self.attempts.0.update(|state| {
            if is_overdue { state.overdue.insert(self.key) } else { state.overdue.remove(&self.key) }
        });
    }

    /// Records the outcome, before it is reported.
    pub fn set_outcome(&self, outcome: &Outcome) {
        self.release_job();
        if outcome.is_final() {
            self.attempts.0.update(|state| {
                state.final_outcomes.retain(|(firing, _)| *firing != self.firing);
                if state.final_outcomes.len() == MAX_FINAL_OUTCOMES {
                    state.final_outcomes.pop_front();
                }
                state.final_outcomes.push_back((self.firing.clone(), outcome.clone()));
            });
        }
    }

    /// Records that the work has ended, or will never start.
    pub(super) fn release_job(&self) {
        self.change(|open| open.occupies = None);
    }

    /// Records that the work does not obey the request to stop.
    pub(super) fn set_hung(&self) {
        self.change(|open| open.is_hung = true);
    }

    fn change(&self, change: impl FnOnce(&mut Open)) {
        self.attempts.0.update(|state| state.open.get_mut(&self.key).map(change));
    }

    /// Returns true if the worker was still running another run of the job when this exclusive lease arrived.
    #[must_use]
    pub const fn has_rival(&self) -> bool {
        self.rival.is_some()
    }

    /// Forgets that run if its work turns out to have ended within this time. The news from another process can come later
    /// than the lease that its report has caused.
    pub async fn recheck_rival(&mut self, within: Duration) {
        let Some(key) = self.rival else { return };
        let has_ended =
            |state: &State| state.open.get(&key).is_none_or(|it| it.occupies.is_none()).then_some(());
        if timeout(within, self.attempts.0.wait_for(has_ended)).await.is_ok() {
            self.rival = None;
        }
    }

    /// Waits until that run has been reported. Fails with its firing if it hangs.
    pub(super) async fn rival_ended(&self) -> Result<(), String> {
        let find = |state: &State| match self.rival.and_then(|key| state.open.get(&key)) {
            Some(rival) if rival.is_hung && rival.occupies.is_some() => Some(Err(rival.firing.clone())),
            Some(_) => None,
            None => Some(Ok(())),
        };
        self.attempts.0.wait_for(find).await
    }

    /// Records that the cluster has accepted the outcome.
    pub fn set_accepted(&self) {
        self.attempts.0.update(|state| state.final_outcomes.retain(|(firing, _)| *firing != self.firing));
    }

    /// Returns true if an earlier attempt of the firing is still in the list, or has a final outcome.
    pub(super) fn has_earlier(&self) -> bool {
        self.attempts.0.read(|state| self.end_of_earlier(state) != Earlier::Ended)
    }

    /// Waits until the earlier attempts of the firing have ended. Returns the final outcome of one.
    pub(super) async fn earlier_final_outcome(&self) -> Option<Outcome> {
        let find = |state: &State| match self.end_of_earlier(state) {
            Earlier::Open => None,
            Earlier::Final(outcome) => Some(Some(outcome.clone())),
            Earlier::Ended => Some(None),
        };
        self.attempts.0.wait_for(find).await
    }

    fn end_of_earlier<'a>(&self, state: &'a State) -> Earlier<'a> {
        if let Some((_, outcome)) = state.final_outcomes.iter().find(|(firing, _)| *firing == self.firing) {
            return Earlier::Final(outcome);
        }
        let is_open =
            state.open.values().any(|open| open.firing == self.firing && open.attempt < self.attempt);
        if is_open { Earlier::Open } else { Earlier::Ended }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.attempts.0.update(|state| {
            state.open.remove(&self.key);
            state.overdue.remove(&self.key);
        });
    }
}

/// The state of the earlier attempts of a firing.
#[derive(Debug, PartialEq, Eq)]
enum Earlier<'a> {
    Open,
    Final(&'a Outcome),
    /// None of them runs or has a final outcome.
    Ended,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::worker::StopReason;

    #[tokio::test]
    async fn a_retry_after_a_lost_lease_does_not_run_beside_unstopped_processes() {
        let stopped = Outcome::timed_out("too late");
        let unstopped = stopped.clone().with_unstopped_processes("one is left");
        for (outcome, expected) in [(stopped, None), (unstopped.clone(), Some(unstopped))] {
            // The worker gets the outcome as JSON, from the supervisor or from the spool.
            let text = serde_json::to_string(&outcome.after(StopReason::Expired)).expect("JSON");
            let received: Outcome = serde_json::from_str(&text).expect("an outcome");
            let attempts = Attempts::default();
            attempts.enter(&Attempt::numbered("frg_1", 1), true).set_outcome(&received);
            let retry = attempts.enter(&Attempt::numbered("frg_1", 2), true);
            assert_eq!(retry.earlier_final_outcome().await, expected);
        }
    }

    fn exclusive(firing: &str) -> Attempt {
        Attempt { exclusive: true, ..Attempt::numbered(firing, 1) }
    }

    #[test]
    fn only_an_exclusive_lease_has_a_rival_and_only_while_the_work_of_the_same_job_goes_on() {
        let attempts = Attempts::default();
        let first = attempts.enter(&exclusive("frg_1"), true);
        assert!(attempts.enter(&exclusive("frg_2"), true).has_rival());
        assert!(!attempts.enter(&Attempt::numbered("frg_3", 1), true).has_rival());
        assert!(
            !attempts
                .enter(&Attempt { schedule: "default/other".into(), ..exclusive("frg_4") }, true)
                .has_rival()
        );
        first.set_outcome(&Outcome::succeeded());
        assert!(!attempts.enter(&exclusive("frg_5"), true).has_rival());
    }

    #[tokio::test(start_paused = true)]
    async fn a_run_whose_end_is_known_a_moment_later_is_no_rival() {
        let (attempts, second) = (Attempts::default(), Duration::from_secs(1));
        let first = attempts.enter(&exclusive("frg_1"), true);
        let mut next = attempts.enter(&exclusive("frg_2"), true);
        next.recheck_rival(second).await;
        assert!(next.has_rival());
        first.set_outcome(&Outcome::succeeded());
        next.recheck_rival(second).await;
        assert!(!next.has_rival());
    }

    #[tokio::test]
    async fn the_wait_for_a_rival_ends_with_its_report_or_when_it_hangs() {
        let attempts = Attempts::default();
        let first = attempts.enter(&exclusive("frg_1"), true);
        let second = attempts.enter(&exclusive("frg_2"), true);
        assert_eq!(futures_util::FutureExt::now_or_never(second.rival_ended()), None);
        first.set_hung();
        assert_eq!(second.rival_ended().await, Err("frg_1".into()));
        drop(first);
        assert_eq!(second.rival_ended().await, Ok(()));
    }
}
