//! Commands with everything that format version 11 adds.

use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{
    BeginAttempt, Command, LeaseOps, Operation, Precondition, PutQueue, Rerun, SetLimits, SettleAttempt,
    Tick, UpdateContact,
};
use campanile_core::model::attempt::{AttemptReport, AttemptResult, Holder};
use campanile_core::model::definition::{NotifySettings, Overlap, ScheduleName, Target, Webhook};
use campanile_core::model::firing::FiringKind;
use campanile_core::model::namespace::Limits;
use campanile_core::model::queue::{QueueSettings, Rate};
use campanile_core::primitives::format::{FormatVersion, Needs, Since};
use campanile_core::primitives::id::{AttemptNumber, Epoch, NodeId};
use campanile_core::primitives::time::Span;

use super::values::{at, firing, plain, report};
use super::version_10::{apply, trigger};

pub(super) fn commands() -> Vec<Command> {
    let put = super::commands::commands().into_iter().find_map(|command| match command.body {
        Operation::PutSchedule(mut put) => {
            let definition = Arc::make_mut(&mut put.definition);
            let webhook = Webhook { secret_url: Since(Some("hook".into())), ..Webhook::new("") };
            definition.target = Target::Webhook(Box::new(webhook));
            let policy = Arc::make_mut(&mut definition.policy);
            (policy.overlap, policy.retry.is_auto) = (Overlap::AUTO, Since(true));
            policy.notify = Some(Arc::new(NotifySettings {
                webhook_secret: Since(Some("signing".into())),
                webhook_headers: Since([("Authorization".into(), "token".into())].into()),
                ..NotifySettings::default()
            }));
            Some(Operation::PutSchedule(put))
        }
        _ => None,
    });
    let [lost, regained] = [1, 2].map(|attempt| vec![(firing(), AttemptNumber(attempt))]);
    let (limits, seen) = (Limits::default(), Since(Some(Limits { timers: Some(3), ..Limits::default() })));
    let restart = super::commands::commands().into_iter().find_map(|command| match command.body {
        Operation::Rerun(rerun) => {
            Some(Operation::Rerun(Rerun { kind: FiringKind::Restart(Needs), ..rerun }))
        }
        _ => None,
    });
    let late = AttemptReport { ended_at: Since(Some(at(60))), ..report() };
    let bodies = [
        put.unwrap(),
        restart.unwrap(),
        Operation::LeaseOps(LeaseOps::settle(vec![SettleAttempt::new(firing(), AttemptNumber(1), late)])),
        Operation::Tick(Tick { failover_grace: Since(Some(Span::from_secs(45))), ..Tick::default() }),
        Operation::UpdateContact(UpdateContact { lost, regained, needs: Needs }),
        strict_queue(),
        Operation::SetLimits(SetLimits {
            namespace: "a".into(),
            limits,
            seen,
            request: plain(),
            needs: Needs,
        }),
    ];
    bodies.map(|body| Command { at: at(70), epoch: Epoch(1), body }).into()
}

fn strict_queue() -> Operation {
    let settings = QueueSettings {
        rate: Some(Rate { count: 5, per: Span::from_secs(1) }),
        has_sliding_window: Since(true),
        ..QueueSettings::default()
    };
    Operation::PutQueue(PutQueue {
        name: "fair".into(),
        settings,
        condition: Precondition::None,
        request: plain(),
    })
}

/// Adds a lease to a sliding window and a dead letter with its payload, starting with a machine of version 10.
pub(super) fn upgrade(mut machine: Machine) -> Machine {
    apply(&mut machine, 100, Operation::SetFormatVersion(FormatVersion(11)));
    apply(&mut machine, 100, strict_queue());
    let (firing, attempt) =
        (trigger(&mut machine, ScheduleName::parse("once/hook").unwrap(), 100), AttemptNumber(1));
    let begin = BeginAttempt { firing, attempt, ttl: Span::from_secs(40), revision: Default::default() };
    apply(&mut machine, 100, Operation::LeaseOps(LeaseOps::begin(Holder::Node(NodeId(1)), vec![begin])));
    let refused = AttemptReport { result: AttemptResult::Failed, ..report() };
    apply(
        &mut machine,
        100,
        Operation::LeaseOps(LeaseOps::settle(vec![SettleAttempt::new(firing, attempt, refused)])),
    );
    assert!(machine.dead_letters().get(firing).is_some_and(|letter| letter.payload.0.is_some()));
    machine
}
