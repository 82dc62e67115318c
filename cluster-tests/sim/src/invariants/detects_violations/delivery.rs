//! Violations of leases, results and deliveries.

use campanile_core::machine::command::{Operation, PauseQueue};
use campanile_core::model::attempt::{AttemptResult, Holder};
use campanile_core::model::definition::{Action, Delivery, Policy};
use campanile_core::model::event::{AfterAttempt, Event, EventRow};
use campanile_core::model::firing::{FiringKind, FiringResult};
use campanile_core::primitives::id::{AttemptNumber, FencingToken, NodeId};
use campanile_core::primitives::time::Span;

use super::super::history_builder::{HistoryBuilder, every, instant, name, queued, request};

const fn is_started(event: &Event) -> bool {
    matches!(event, Event::AttemptStarted { .. })
}

const fn is_settled(event: &Event) -> bool {
    matches!(event, Event::AttemptEnded { .. })
}

/// A firing that failed once and then succeeded.
fn retried(policy: Policy) -> HistoryBuilder {
    let mut builder = HistoryBuilder::with(every(60, policy));
    builder.tick_at(60_000);
    let started = builder.begin();
    let (firing, lease) = started[0].clone();
    builder.send(firing, &lease, 503);
    builder.settle(firing, 1, AttemptResult::Retry { not_before: None }).unwrap();
    builder.tick_at(builder.moment + 2_000);
    builder.deliver();
    builder
}

#[test]
fn a_fencing_token_that_does_not_increase_is_found() {
    let mut builder = HistoryBuilder::plain();
    let (entry, position) = builder.find(is_started);
    let Event::AttemptStarted { lease, .. } = &mut entry.rows[position].event else { unreachable!() };
    lease.fencing_token = FencingToken(7);
    builder.assert_found("one lease per firing at a time", "got the token 7");
}

#[test]
fn overlapping_misnumbered_and_unknown_attempts_are_found() {
    let mut builder = HistoryBuilder::plain();
    let (entry, position) = builder.find(is_started);
    let again: EventRow = entry.rows[position].clone();
    entry.rows.push(again.clone());
    builder.assert_found("one lease per firing at a time", "inside attempt 1");
    let mut builder = HistoryBuilder::plain();
    let (entry, position) = builder.find(is_started);
    let Event::AttemptStarted { lease, .. } = &mut entry.rows[position].event else { unreachable!() };
    lease.attempt = AttemptNumber(2);
    builder.assert_found("one lease per firing at a time", "began attempt 2 after attempt 0");
    let mut builder = HistoryBuilder::plain();
    builder.entries.last_mut().unwrap().rows.push(again);
    builder.assert_found("one lease per firing at a time", "is not live");
}

#[test]
fn an_accepted_result_of_another_attempt_is_found() {
    let mut builder = HistoryBuilder::plain();
    let (entry, position) = builder.find(is_settled);
    let Event::AttemptEnded { attempt, .. } = &mut entry.rows[position].event else { unreachable!() };
    *attempt = AttemptNumber(2);
    builder.assert_found("only the current attempt can settle", "was settled by attempt 2");
}

#[test]
fn an_attempt_that_is_ended_by_the_result_of_an_earlier_one_is_found() {
    let mut builder = retried(Policy::default());
    let Operation::LeaseOps(work) = &mut builder.entries.last_mut().unwrap().command.body else {
        unreachable!()
    };
    work.settles[0].attempt = AttemptNumber(1);
    builder.assert_found("only the current attempt can settle", "was ended by a report of");
}

#[test]
fn an_accepted_result_without_effect_is_found() {
    let mut builder = HistoryBuilder::plain();
    let (entry, position) = builder.find(is_settled);
    entry.rows.remove(position);
    builder.assert_found("only the current attempt can settle", "and did nothing");
    builder.assert_found("every firing ends exactly once", "the machine has lost it");
}

#[test]
fn an_attempt_before_its_retry_time_is_found() {
    let mut builder = retried(Policy::default());
    let (entry, position) = builder.find(is_settled);
    let Event::AttemptEnded { outcome: AfterAttempt::Retry { at }, .. } = &mut entry.rows[position].event
    else {
        unreachable!()
    };
    *at = instant(100_000);
    builder.assert_found("only the current attempt can settle", "to wait until");
}

#[test]
fn a_lease_that_ends_before_its_expiry_is_found() {
    let mut builder = HistoryBuilder::plain();
    let (entry, position) = builder.find(is_settled);
    let Event::AttemptEnded { report, outcome, .. } = &mut entry.rows[position].event else { unreachable!() };
    *report = None;
    *outcome = AfterAttempt::End { state: FiringResult::Failed, lateness: Span::ZERO };
    builder.assert_found("only the current attempt can settle", "and had until");
}

#[test]
fn a_firing_that_ends_twice_is_found() {
    let mut builder = HistoryBuilder::plain();
    let (entry, position) = builder.find(is_settled);
    let row = entry.rows[position].clone();
    entry.rows.push(row);
    builder.assert_found("every firing ends exactly once", "which is not live");
}

#[test]
fn results_without_a_firing_and_leases_that_never_end_are_found() {
    let mut builder = HistoryBuilder::with(every(3_600, Policy::default()));
    builder.moment = 5_000;
    builder.trigger("n/a", None);
    builder.begin();
    builder.moment = 200_000;
    builder.assert_found("every firing ends exactly once", "had until");
    let (entry, position) = builder.find(|event| matches!(event, Event::Fired { .. }));
    entry.rows.remove(position);
    builder.assert_found("every firing ends exactly once", "never fired");
}

#[test]
fn a_lease_that_expires_in_an_outage_is_no_violation() {
    let mut builder = HistoryBuilder::with(every(3_600, Policy::default()));
    builder.moment = 5_000;
    builder.trigger("n/a", None);
    builder.begin();
    builder.moment = 200_000;
    builder.history.outages.push((6_000, 190_000));
    let mut invariant = super::super::firing_ends_once::FiringEndsOnce::new(super::super::Bounds::default());
    assert!(builder.check(&mut invariant).is_clean());
}

#[test]
fn a_request_without_a_committed_lease_is_found() {
    const PROPERTY: &str = "no request before its lease is committed";
    let mut builder = HistoryBuilder::plain();
    builder.history.sends[2].attempt = 2;
    builder.assert_found(PROPERTY, "has no lease");
    let mut builder = HistoryBuilder::plain();
    builder.history.sends[2].token += 1;
    builder.assert_found(PROPERTY, "has the lease of node 1");
    let mut builder = HistoryBuilder::plain();
    builder.history.sends[2].node = 2;
    builder.assert_found(PROPERTY, "has the lease of node 1");
    let mut builder = HistoryBuilder::plain();
    builder.history.sends[2].sent -= 1_000;
    builder.assert_found(PROPERTY, "was begun at");
}

#[test]
fn a_request_after_its_lease_is_found_unless_its_node_was_stalled() {
    let mut builder = HistoryBuilder::plain();
    builder.history.sends[2].sent += 31_000;
    builder.assert_found("no request before its lease is committed", "had a lease from 30000 to 60000");
    builder.history.stalls.push((2, 0, 100_000));
    builder.assert_found("no request before its lease is committed", "had a lease");
    builder.history.stalls.push((1, 30_001, 61_000));
    let mut invariant =
        super::super::begin_before_send::BeginBeforeSend::new(super::super::Bounds::default());
    assert!(builder.check(&mut invariant).is_clean());
}

#[test]
fn a_success_that_no_receiver_accepted_is_found() {
    for change in [
        |builder: &mut HistoryBuilder| drop(builder.history.sends.pop()),
        |builder: &mut HistoryBuilder| builder.history.sends[0].arrived = None,
        |builder: &mut HistoryBuilder| builder.history.sends[0].answered = Some(500),
    ] {
        let mut builder = HistoryBuilder::plain();
        change(&mut builder);
        builder.assert_found("at least once", "which no receiver has accepted");
    }
}

#[test]
fn a_second_request_of_an_at_most_once_firing_is_found() {
    let once = Policy { delivery: Delivery::AtMostOnce, ..Policy::default() };
    let mut builder = HistoryBuilder::with(every(60, once.clone()));
    builder.tick_at(60_000);
    builder.deliver();
    let send = builder.history.sends[0].clone();
    builder.history.sends.push(send);
    builder.assert_found("at most once", "was sent 2 times");

    let mut builder = HistoryBuilder::with(every(60, once));
    builder.tick_at(60_000);
    let (firing, lease) = builder.begin()[0].clone();
    builder.settle(firing, 1, AttemptResult::NotSent).unwrap();
    builder.send(firing, &lease, 200);
    builder.assert_found("at most once", "was reported as not sent");
    let (entry, position) = builder.find(is_settled);
    let Event::AttemptEnded { report: Some(report), .. } = &mut entry.rows[position].event else {
        unreachable!()
    };
    report.result = AttemptResult::TimedOut;
    builder.assert_found("at most once", "again after Some(TimedOut)");
}

/// Two firings in a queue with these limits, leased by one worker.
fn leased(max_in_flight: Option<u32>, key: Option<&str>) -> HistoryBuilder {
    let mut of_key = queued(10);
    of_key.concurrency_key = key.map(Into::into);
    let mut builder = HistoryBuilder::with(of_key);
    builder.put_queue(max_in_flight, 2);
    builder.tick_at(10_000);
    builder.tick_at(20_000);
    builder.take(2, None);
    builder
}

#[test]
fn more_leases_than_a_queue_allows_are_found() {
    // The state machine enforces the limits, so the history shows a lower limit than there was.
    for (before, after, key, words) in [
        ((Some(2), 2), (Some(1), 2), None, "is one of 2 leased of q, with Some(1)"),
        ((None, 2), (None, 1), Some("k"), "with the key k, at most 1"),
    ] {
        let mut builder = leased(before.0, key);
        builder.put_queue(after.0, after.1);
        let lowered = builder.entries.pop().unwrap().after;
        builder.entries.last_mut().unwrap().after = lowered;
        builder.assert_found("queue limits", words);
        let mut invariant = super::super::queue_limits::QueueLimits::default();
        assert!(leased(before.0, key).check(&mut invariant).is_clean());
    }
}

#[test]
fn leases_of_a_paused_queue_or_by_the_wrong_kind_of_holder_are_found() {
    let mut builder = leased(None, None);
    let pause = PauseQueue { name: "q".into(), note: "".into(), request: request(None) };
    builder.commit(Operation::PauseQueue(pause));
    let paused = builder.entries.pop().unwrap().after;
    builder.entries.last_mut().unwrap().before = paused;
    builder.assert_found("queue limits", "which is paused");
    let mut builder = leased(None, None);
    let (entry, position) = builder.find(is_started);
    let Event::AttemptStarted { lease, .. } = &mut entry.rows[position].event else { unreachable!() };
    lease.holder = Holder::Node(NodeId(1));
    assert!(builder.machine.named(&name("n/a")).is_some());
    builder.assert_found("queue limits", "was started by Node(1)");
}

/// A firing that succeeded and triggered another schedule.
fn followed() -> HistoryBuilder {
    let mut builder = HistoryBuilder::with(every(3_600, Policy::default()));
    let mut first = every(60, Policy::default());
    first.on_success = Some(Box::new(Action::Trigger(name("n/a"))));
    builder.put("n/first", first, None);
    builder.tick_at(60_000);
    builder.deliver();
    builder.tick_at(builder.moment + 50);
    builder
}

#[test]
fn repeated_missing_and_unexpected_chained_firings_are_found() {
    const PROPERTY: &str = "chained firings run once";
    let is_chained = |event: &Event| matches!(event, Event::Fired { kind: FiringKind::FollowUp(_), .. });
    assert!(followed().check(&mut super::super::chained_firings::ChainedFirings::default()).is_clean());
    let mut builder = followed();
    let (entry, position) = builder.find(is_chained);
    let again = entry.rows[position].clone();
    entry.rows.push(again);
    builder.assert_found(PROPERTY, "which has no further follow-up");
    let mut builder = followed();
    let (entry, position) = builder.find(is_chained);
    entry.rows.remove(position);
    builder.assert_found(PROPERTY, "has not been followed, and nothing waits");
    let mut builder = followed();
    let (entry, position) = builder.find(is_settled);
    entry.rows.remove(position);
    builder.assert_found(PROPERTY, "which has no further follow-up");
}

#[test]
fn a_chained_firing_that_is_still_waiting_is_no_violation() {
    let mut builder = followed();
    builder.tick_at(120_000);
    builder.deliver();
    assert_eq!(builder.machine.follow_ups().count(), 1);
    assert!(builder.check(&mut super::super::chained_firings::ChainedFirings::default()).is_clean());
}
