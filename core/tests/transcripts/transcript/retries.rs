//! The rules for the end of an attempt: which ones are retried, and what a deadline makes of them.
//!
//! The checks read rows and plain fields of the state. They call none of the code that decides.

use campanile_core::model::attempt::AttemptResult;
use campanile_core::model::definition::{Deadline, Delivery};
use campanile_core::model::event::{AfterAttempt, Event};
use campanile_core::model::firing::FiringResult;
use campanile_core::primitives::time::Span;

use super::audit::Entry;

pub fn check(entry: &Entry<'_>) {
    if !entry.has_format_11() {
        return;
    }
    for row in entry.rows {
        let Event::AttemptEnded { firing, attempt, report, outcome: AfterAttempt::End { state, .. } } =
            &row.event
        else {
            continue;
        };
        let Some(firing) = entry.before.firing(*firing) else { continue };
        let Some(lease) = firing.lease().filter(|lease| lease.attempt == *attempt) else { continue };
        let policy = &firing.definition.policy;
        let is_retried = policy.delivery == Delivery::AtLeastOnce
            && attempt.0 < policy.retry.max_attempts
            && firing.definition.target.ping().is_none();
        match (report.as_ref().map(|report| report.result), *state) {
            (None, FiringResult::Failed) => assert!(!is_retried, "a lost attempt was not retried"),
            (
                Some(AttemptResult::Retry { not_before: None } | AttemptResult::Broken),
                FiringResult::Failed,
            ) => {
                let is_soon = attempt.0 == 1 && policy.retry.initial <= Span::from_secs(15);
                assert!(!(is_retried && is_soon), "the next run has ended the retries within 15 s");
            }
            (Some(AttemptResult::TimedOut), FiringResult::Unknown) => {
                let is_stopped = matches!(policy.deadline, Deadline::After(limit) if firing.decided.at + limit <= lease.until);
                assert!(!is_stopped, "a run that its deadline has stopped is unknown");
            }
            _ => {}
        }
    }
}
