//! Commands and events with everything that format version 12 adds.

use campanile_core::machine::Machine;
use campanile_core::machine::command::{BeginAttempt, Command, LeaseOps, Operation, Rerun};
use campanile_core::model::attempt::Holder;
use campanile_core::model::definition::{Overlap, ScheduleName};
use campanile_core::model::event::{Event, EventRow};
use campanile_core::model::firing::FiringKind;
use campanile_core::plan::{FiringOverrides, Planner, PlannerOptions, WriteTarget};
use campanile_core::primitives::format::{FormatVersion, Since};
use campanile_core::primitives::id::{AttemptNumber, Epoch, NodeId, Revision};
use campanile_core::primitives::time::Span;

use super::values::{at, firing, plain};
use super::version_10::apply;

pub(super) fn commands() -> Vec<Command> {
    let rerun = super::commands::commands().into_iter().find_map(|command| match command.body {
        Operation::Rerun(rerun) => Some(Operation::Rerun(Rerun { follows_item: Since(true), ..rerun })),
        _ => None,
    });
    vec![Command { at: at(70), epoch: Epoch(1), body: rerun.unwrap() }]
}

pub(super) fn rows() -> Vec<EventRow> {
    let event = Event::Fired {
        firing: firing(),
        revision: Revision(1),
        kind: FiringKind::FollowUp(firing()),
        payload: Since(None),
        timer: Since(None),
        follows_item: Since(true),
    };
    vec![EventRow { at: at(70), event }]
}

/// Adds a run that holds its job, and one that waits for it, starting with a machine of version 11.
pub(super) fn upgrade(mut machine: Machine) -> Machine {
    apply(&mut machine, 110, Operation::SetFormatVersion(FormatVersion(12)));
    let name = ScheduleName::parse("once/hook").unwrap();
    for second in [110, 111] {
        let target = WriteTarget { name: name.clone(), condition: Default::default(), request: plain() };
        let overrides = FiringOverrides { overlap: Some(Overlap::AUTO), ..FiringOverrides::default() };
        let trigger =
            Planner::new(PlannerOptions::default()).trigger(&machine, at(second), target, overrides);
        apply(&mut machine, second, trigger.unwrap());
    }
    let first =
        machine.live_firings().find(|it| it.claim.0.is_some() && it.id.scheduled_at == at(110)).unwrap().id;
    let begin = BeginAttempt { firing: first, attempt: AttemptNumber(1), ttl: Span::from_secs(40) };
    apply(&mut machine, 111, Operation::LeaseOps(LeaseOps::begin(Holder::Node(NodeId(1)), vec![begin])));
    assert!(
        machine.firing(first).is_some_and(|it| it.lease().is_some()) && machine.due().blocked_count() > 0
    );
    machine
}
