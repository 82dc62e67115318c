//! Commands and events with everything that format version 12 adds.

use campanile_core::machine::Machine;
use campanile_core::machine::command::{
    ApplyStaged, BeginAttempt, BulkApply, Command, DeclareResources, IncidentChange, LeaseOps, OpenPeriod,
    Operation, PauseSchedule, Rerun, SetLastSuccess, SetRecipients, Tick, UpdateIncidents, WaitingFirings,
};
use campanile_core::model::attempt::{Holder, Lease};
use campanile_core::model::definition::{NoticeKind, NotifySettings, Overlap, ScheduleName};
use campanile_core::model::event::{AfterAttempt, Event, EventRow, SkipReason};
use campanile_core::model::firing::{FiringKind, FiringResult};
use campanile_core::model::resource::{ResourceId, ResourceKind};
use campanile_core::plan::{FiringOverrides, Planner, PlannerOptions, WriteTarget};
use campanile_core::primitives::format::{FormatVersion, Needs, Since};
use campanile_core::primitives::id::{AttemptNumber, Epoch, NodeId, Revision};
use campanile_core::primitives::time::Span;
use campanile_core::recurrence::calendar::Calendar;
use campanile_core::recurrence::period::Period;
use campanile_core::state::incident::{ChannelId, Member, MemberStatus, Subject, Topic};

use super::values::{at, firing, lease, plain, report};
use super::version_10::apply;

pub(super) fn commands() -> Vec<Command> {
    let extended = super::commands::commands().into_iter().filter_map(|command| match command.body {
        Operation::Rerun(rerun) => Some(Operation::Rerun(Rerun { follows_item: Since(true), ..rerun })),
        Operation::PauseSchedule(pause) => {
            Some(Operation::PauseSchedule(PauseSchedule { waiting: Since(WaitingFirings::AUTO), ..pause }))
        }
        Operation::BulkApply(set) => {
            Some(Operation::BulkApply(BulkApply { pruned_resources: Since(resources()), ..set }))
        }
        Operation::ApplyStaged(set) => {
            Some(Operation::ApplyStaged(ApplyStaged { pruned_resources: Since(resources()), ..set }))
        }
        _ => None,
    });
    let (revision, period) = (Revision(2), Period { from: at(80), until: at(90) });
    let tick = Tick {
        open_periods: Since(vec![OpenPeriod { uid: firing().uid, revision, period }]),
        ..Tick::default()
    };
    let begin = BeginAttempt {
        firing: firing(),
        attempt: AttemptNumber(1),
        ttl: Span::from_secs(40),
        revision: Since(Some(revision)),
    };
    let new = [
        Operation::Tick(tick),
        Operation::LeaseOps(LeaseOps::begin(Holder::Node(NodeId(1)), vec![begin])),
        receipts(),
        declaration(),
        last_success("a/b", 60),
        Operation::SetRecipients(SetRecipients {
            namespace: None,
            settings: Some(NotifySettings { weekly_report: Since(true), ..NotifySettings::default() }.into()),
            condition: Default::default(),
            request: plain(),
            needs: Needs,
        }),
    ];
    extended.chain(new).map(|body| Command { at: at(70), epoch: Epoch(1), body }).collect()
}

fn resources() -> Vec<ResourceId> {
    ResourceKind::ALL
        .map(|(name, kind)| ResourceId { kind, name: (kind != ResourceKind::Notify).then(|| name.into()) })
        .into()
}

fn declaration() -> Operation {
    let removed = vec![ResourceId { kind: ResourceKind::Queue, name: Some("old".into()) }];
    Operation::DeclareResources(DeclareResources {
        set: ("team".into(), "a".into()),
        added: resources(),
        removed,
        needs: Needs,
    })
}

fn last_success(name: &str, second: i64) -> Operation {
    let name = ScheduleName::parse(name).unwrap();
    Operation::SetLastSuccess(SetLastSuccess { name, to: Some(at(second)), request: plain(), needs: Needs })
}

fn receipts() -> Operation {
    let topics = [
        Topic::Event(firing().uid, NoticeKind::Failed),
        Topic::Cluster("disk".into()),
        Topic::Reminder,
        Topic::Report(Some("a".into())),
    ];
    let receipt =
        |topic| IncidentChange::Receipt { topic, channel: ChannelId(7), at: Some(at(60)), needs: Needs };
    let member = IncidentChange::Member {
        subject: Subject::Schedule(firing().uid),
        from: MemberStatus::Resolved,
        to: Some(Member { errors: Since(vec![9]), ..Member::default() }),
    };
    let changes = topics.into_iter().map(receipt).chain([member]).collect();
    Operation::UpdateIncidents(UpdateIncidents { changes, needs: Needs })
}

pub(super) fn rows() -> Vec<EventRow> {
    let fired = Event::Fired {
        firing: firing(),
        revision: Revision(1),
        kind: FiringKind::FollowUp(firing()),
        payload: Since(None),
        timer: Since(None),
        follows_item: Since(true),
    };
    let skipped =
        AfterAttempt::End { state: FiringResult::Skipped(SkipReason::NoWorker, Needs), lateness: Span::ZERO };
    let calendar = Calendar { fallback_zone: Since(Some("Europe/Berlin".into())), ..Calendar::default() };
    let events = [
        fired,
        Event::AttemptStarted {
            firing: firing(),
            lease: Lease { revision: Since(Some(Revision(2))), ..lease() },
        },
        Event::AttemptEnded { firing: firing(), attempt: AttemptNumber(0), report: None, outcome: skipped },
        Event::ReportedLate {
            firing: firing(),
            attempt: AttemptNumber(1),
            report: report(),
            correction: Since(None),
            is_decisive: Since(true),
        },
        Event::CalendarPut { name: "off".into(), calendar: calendar.into(), by: "ann".into() },
        Event::LastSuccessSet { uid: firing().uid, to: Some(at(60)), by: "ann".into(), needs: Needs },
        Event::RecipientsSet {
            namespace: None,
            is_removed: false,
            destinations: Since(vec!["email ops@example.com".into()]),
            by: "ann".into(),
            needs: Needs,
        },
    ];
    events.map(|event| EventRow { at: at(70), event }).into()
}

/// Adds a run that holds its job, one that waits for it, a set and a deleted schedule, starting with a machine of version 11.
pub(super) fn upgrade(mut machine: Machine) -> Machine {
    apply(&mut machine, 110, Operation::SetFormatVersion(FormatVersion(12)));
    apply(&mut machine, 110, receipts());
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
    let begin = BeginAttempt {
        firing: first,
        attempt: AttemptNumber(1),
        ttl: Span::from_secs(40),
        revision: Default::default(),
    };
    apply(&mut machine, 111, Operation::LeaseOps(LeaseOps::begin(Holder::Node(NodeId(1)), vec![begin])));
    assert!(
        machine.firing(first).is_some_and(|it| it.lease().is_some()) && machine.due().blocked_count() > 0
    );
    apply(&mut machine, 111, declaration());
    let target = WriteTarget {
        name: ScheduleName::parse("other/gone").unwrap(),
        condition: Default::default(),
        request: plain(),
    };
    let (mut planner, definition) =
        (Planner::new(PlannerOptions::default()), machine.named(&name).unwrap().definition.clone());
    let put =
        planner.put(&machine, at(111), target.clone(), definition.only_at(Some(at(900))).into()).unwrap();
    apply(&mut machine, 111, put);
    apply(&mut machine, 111, last_success("other/gone", 60));
    let delete = planner.delete(&machine, at(111), target);
    apply(&mut machine, 111, delete);
    machine
}
