//! Judges a schedule that runs after others. It has no times of its own, so its work is due when theirs is.

use std::collections::{BTreeSet, VecDeque};

use super::{Judge, Reason, Trouble};
use crate::definition::ScheduleName;
use crate::join::JoinState;
use crate::schedule::Schedule;

/// The most schedules that the search for the first cause visits.
const VISITED: usize = 100;

impl Judge<'_> {
    /// Returns the trouble of a schedule with `after`. An upstream explains its own failure, which only reports the wait.
    pub(super) fn with_upstream(self, schedule: &Schedule, own: Option<Trouble>) -> Option<Trouble> {
        if own.as_ref().is_some_and(|own| own.reason != Reason::Failed) {
            return own;
        }
        match self.first_cause(schedule) {
            Some(upstream) => {
                Some(Trouble { firing: upstream.firing.or(own.and_then(|own| own.firing)), ..upstream })
            }
            None => own,
        }
    }

    /// Returns the trouble of the most distant upstream that holds up the schedule.
    fn first_cause(self, schedule: &Schedule) -> Option<Trouble> {
        let (mut queue, mut seen) = (VecDeque::from([schedule]), BTreeSet::<&ScheduleName>::new());
        let mut first = None;
        while let Some(dependent) = queue.pop_front().filter(|_| seen.len() < VISITED) {
            for name in dependent.definition.upstream().iter().filter(|name| seen.insert(name)) {
                let cause = Some(name.clone());
                let Some(upstream) = self.state.named(name) else {
                    return Some(Trouble {
                        cause,
                        ..Trouble::new(Reason::UpstreamMissing, dependent.updated_at)
                    });
                };
                if self.waits_for(dependent, name) {
                    let trouble = self.without_success(upstream);
                    first = trouble
                        .map(|trouble| Trouble { reason: Reason::Upstream, cause, ..trouble })
                        .or(first);
                    queue.push_back(upstream);
                }
            }
        }
        first
    }

    /// Returns false if the upstream has done its part for the present period, and no earlier one has failed for it.
    fn waits_for(self, dependent: &Schedule, upstream: &ScheduleName) -> bool {
        self.state.joins().of(dependent.uid).next_back().is_none_or(|last| {
            let has_succeeded = last.state == JoinState::Started || last.succeeded.contains(upstream);
            !(has_succeeded && (last.period.covers(self.now) || dependent.consecutive_failures > 0))
        })
    }

    /// Returns the trouble of an upstream that has work due. A hold counts once it has cost a time.
    fn without_success(self, upstream: &Schedule) -> Option<Trouble> {
        let trouble = self.own(upstream)?;
        match trouble.reason {
            // Its work succeeds, or is on its way.
            Reason::FollowUpMissing | Reason::Slow | Reason::Ended => None,
            Reason::QueuePaused => {
                let since = self.state.live_firings_of(upstream.uid).next()?.decided.at.max(trouble.since);
                self.is_old(since).then_some(Trouble { since, ..trouble })
            }
            reason if reason.is_intended() => {
                let since = self.state.problems().arrears_of(upstream.uid)?.held_from?.max(trouble.since);
                self.is_old(since).then_some(Trouble { since, ..trouble })
            }
            _ => Some(trouble),
        }
    }
}
