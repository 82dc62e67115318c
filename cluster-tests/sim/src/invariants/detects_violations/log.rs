//! Violations of the log: its time, epochs, rejections, the resulting state, and the ledgers.

use campanile_core::machine::Machine;
use campanile_core::machine::command::{Operation, Tick};
use campanile_core::model::definition::Policy;
use campanile_core::model::event::{Event, EventRow};
use campanile_core::model::reply::{Rejection, Reply};
use campanile_core::primitives::id::{Epoch, LogIndex, NodeId, Term};
use campanile_core::primitives::time::Span;

use super::super::Findings;
use super::super::history_builder::{HistoryBuilder, every, instant};
use super::super::state_machine::StateMachine;
use super::super::{Invariant, SAMPLE};

#[test]
fn log_time_that_decreases_is_found() {
    let mut builder = HistoryBuilder::plain();
    let last = builder.entries.last_mut().unwrap();
    last.command.at = last.command.at - Span::from_secs(5);
    builder.assert_found("log time never decreases", "the one before of");
    builder.assert_found("log time never decreases", "the machine shows");
    builder.assert_found("log time never decreases", "has a row of");
}

#[test]
fn log_entries_out_of_order_are_found() {
    let mut builder = HistoryBuilder::plain();
    builder.entries.swap(3, 4);
    builder.assert_found("log time never decreases", "follows entry");
}

#[test]
fn an_epoch_that_is_not_the_index_of_its_entry_is_found() {
    let mut builder = HistoryBuilder::new();
    let Event::LeaderEpoch { epoch, .. } = &mut builder.entries[0].rows[0].event else { unreachable!() };
    *epoch = Epoch(9);
    builder.assert_found("leader epochs increase", "wrote Some(9)");
}

#[test]
fn a_term_that_decreases_or_has_two_leaders_is_found() {
    let mut builder = HistoryBuilder::new();
    builder.start_leader(2);
    builder.start_leader(3);
    let mut two = HistoryBuilder::new();
    two.start_leader(2);
    for (builder, term, words) in
        [(&mut builder, 1, "began an epoch in term 1"), (&mut two, 1, "led in term 1")]
    {
        let last = builder.entries.last_mut().unwrap();
        let Operation::LeaderEpoch(leader_epoch) = &mut last.command.body else { unreachable!() };
        leader_epoch.term = Term(term);
        assert_ne!(leader_epoch.node, NodeId(1));
        builder.assert_found("leader epochs increase", words);
    }
}

/// A cluster whose second leader accepted a command of the first.
fn taken_from_a_deposed_leader() -> HistoryBuilder {
    let mut builder = HistoryBuilder::plain();
    builder.start_leader(2);
    builder.moment = 70_000;
    let tick = builder.leader.planner.tick(&builder.leader.machine, instant(builder.moment)).unwrap();
    builder.commit(Operation::Tick(tick));
    builder.entries.last_mut().unwrap().command.epoch = Epoch(1);
    builder
}

#[test]
fn an_accepted_command_of_a_stale_epoch_is_found() {
    taken_from_a_deposed_leader().assert_found("leader epochs increase", "of epoch 1 was taken in epoch");
}

#[test]
fn a_rejected_command_that_changes_the_state_is_found() {
    let mut builder = taken_from_a_deposed_leader();
    let last = builder.entries.last_mut().unwrap();
    last.reply = Reply::Rejected(Rejection::StaleEpoch(Epoch(1)));
    builder.assert_found("rejected commands change nothing", "and wrote Fired");
    builder.assert_found("rejected commands change nothing", "and changed the machine");
}

#[test]
fn a_rejected_command_without_effect_is_no_violation() {
    let mut builder = HistoryBuilder::plain();
    builder.start_leader(2);
    let reply = builder.commit_as(1, Operation::Tick(Tick::default()));
    assert!(matches!(reply, Reply::Rejected(Rejection::StaleEpoch(_))));
    let mut invariant = super::super::rejections_change_nothing::RejectionsChangeNothing;
    assert!(builder.check(&mut invariant).is_clean());
}

/// A state machine that accepted a plan whose next time is the one that just fired.
fn inconsistent_machine() -> Machine {
    let mut builder = HistoryBuilder::with(every(10, Policy::default()));
    builder.moment = 10_000;
    let mut tick = builder.leader.planner.tick(&builder.leader.machine, instant(builder.moment)).unwrap();
    tick.on_time[0].next_at = tick.on_time[0].scheduled_at;
    builder.commit(Operation::Tick(tick));
    builder.leader.machine
}

#[test]
fn an_inconsistent_state_machine_is_reported_once_at_a_sampled_entry() {
    let mut builder = HistoryBuilder::plain();
    let machine = inconsistent_machine();
    let last = builder.entries.last_mut().unwrap();
    (last.index, last.after) = (SAMPLE * 2, machine.clone());
    builder.leader.machine = machine;
    let found: Findings = builder.check(&mut StateMachine::default());
    assert_eq!(found.count, 1, "{found:#?}");
    builder.assert_found("state machine is consistent", "at entry 512");
}

#[test]
fn exceeded_size_limits_are_found() {
    let mut builder = HistoryBuilder::plain();
    let (entry, _) = builder.find(|event| matches!(event, Event::Fired { .. }));
    let Operation::Tick(tick) = &mut entry.command.body else { unreachable!() };
    tick.on_time = vec![tick.on_time[0]; 10_000];
    builder.assert_found("size limits hold", "10000 scheduled times in a tick");
    let mut builder = HistoryBuilder::plain();
    let (entry, position) = builder.find(|event| matches!(event, Event::AttemptEnded { .. }));
    let Event::AttemptEnded { report: Some(report), .. } = &mut entry.rows[position].event else {
        unreachable!()
    };
    report.output = "x".repeat(20_000).into();
    builder.assert_found("size limits hold", "bytes of output");
}

/// Changes a ledger.
type Change = fn(&mut Vec<(u64, EventRow)>);

#[test]
fn ledgers_with_changed_missing_or_extra_rows_are_found() {
    let builder = HistoryBuilder::plain();
    let rows = builder.rows();
    let cases: [(&str, Change); 5] = [
        ("where the log has", |rows| rows[3].1.at = instant(1)),
        ("where the log has", |rows| drop(rows.remove(3))),
        ("rows of entries", |rows| rows.push(rows.last().unwrap().clone())),
        ("lacks entry 1", |rows| drop(rows.drain(..3))),
        ("where the log has", |rows| rows[4].0 += 1),
    ];
    for (words, change) in cases {
        let mut builder = HistoryBuilder::plain();
        let mut other = rows.clone();
        change(&mut other);
        builder.ledgers = Some([(1, rows.clone()), (2, other)].into());
        builder.assert_found("ledgers match", words);
    }
}

#[test]
fn a_ledger_that_is_behind_or_truncated_is_no_violation() {
    let mut builder = HistoryBuilder::plain();
    let dropped = Event::LedgerTruncated { before: LogIndex(3) };
    let last = builder.entries.last_mut().unwrap();
    last.rows.push(EventRow { at: last.command.at, event: dropped });
    let rows = builder.rows();
    let front = rows.iter().filter(|(index, _)| *index >= 3).cloned().collect();
    let behind = rows.iter().filter(|(index, _)| *index <= 5).cloned().collect();
    builder.ledgers = Some([(1, front), (2, behind), (3, Vec::new())].into());
    let mut invariant = super::super::ledgers_match::LedgersMatch;
    let found = builder.check(&mut invariant);
    assert!(found.is_clean(), "{}: {found:#?}", invariant.name());
}
