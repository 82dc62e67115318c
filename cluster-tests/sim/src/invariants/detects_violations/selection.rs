//! Firings that go to the wrong workers.

use std::sync::Arc;

use campanile_core::machine::command::{LeaseFromQueue, Operation, UpdateWorkers};
use campanile_core::model::definition::{
    Action, Definition, DeliverTo, QueueTarget, Target, WorkerLabels, WorkerSelection,
};
use campanile_core::model::event::Event;

use super::super::history_builder::{HistoryBuilder, queued};

const PROPERTY: &str = "firings go to the selected workers";

/// A time that has fired for the workers `v` and `w`, and that `w` has leased.
fn on_every_worker() -> HistoryBuilder {
    let selection =
        WorkerSelection::of(WorkerLabels::new(), DeliverTo::EveryWorker, Some("render".into())).unwrap();
    let target = QueueTarget { workers: Some(Arc::clone(&selection)), ..QueueTarget::new("q", 0) };
    let target = Target::Queue(Arc::new(target));
    // The follow-up must not be expected when a worker leaves.
    let on_failure = Some(Box::new(Action::Notify(queued(10).target)));
    let mut builder = HistoryBuilder::at_newest_version(Definition { target, on_failure, ..queued(10) });
    let (added, removed) = (vec!["v".into(), "w".into()], Vec::new());
    builder.commit(Operation::UpdateWorkers(UpdateWorkers {
        queue: "q".into(),
        selection,
        added,
        removed,
        namespaces: Default::default(),
    }));
    builder.tick_at(10_000);
    assert_eq!(builder.take(5, None).len(), 1);
    builder
}

#[test]
fn a_worker_with_no_firing_of_a_time_or_with_two_is_found() {
    on_every_worker().assert_clean();
    let mut builder = on_every_worker();
    let (entry, position) = builder.find(|event| matches!(event, Event::WorkerAssigned { .. }));
    let Event::WorkerAssigned { worker, .. } = &mut entry.rows[position].event else { unreachable!() };
    *worker = "w".into();
    builder.assert_found(PROPERTY, "is the second firing of its time for w");
    builder.assert_found(PROPERTY, "leaves out v");
}

#[test]
fn a_lease_that_its_worker_has_not_asked_for_is_found() {
    let asked = |change: fn(&mut LeaseFromQueue)| {
        let mut builder = on_every_worker();
        let Operation::LeaseOps(work) = &mut builder.entries.last_mut().unwrap().command.body else {
            unreachable!()
        };
        change(&mut work.takes[0]);
        builder
    };
    asked(|take| take.queue = "other".into()).assert_found(PROPERTY, "lacks its queue");
    asked(|take| take.handlers.0 = vec!["deliver".into()]).assert_found(PROPERTY, "lacks its handler");
    asked(|take| take.namespaces.0.0 = vec!["other".into()]).assert_found(PROPERTY, "lacks its namespace");
}

#[test]
fn a_firing_that_ends_early_because_another_worker_has_left_is_found() {
    let mut builder = on_every_worker();
    let mut update = builder.entries.iter().find_map(|entry| match &entry.command.body {
        Operation::UpdateWorkers(update) => Some(update.clone()),
        _ => None,
    });
    let update = update.as_mut().unwrap();
    (update.added, update.removed) = (Vec::new(), vec!["v".into()]);
    builder.commit(Operation::UpdateWorkers(update.clone()));
    builder.assert_clean();
    update.removed = vec!["u".into()];
    builder.entries.last_mut().unwrap().command.body = Operation::UpdateWorkers(update.clone());
    builder.assert_found("only the current attempt can settle", "and had until");
}
