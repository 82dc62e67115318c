//! Commands, an event and a state with everything that format version 8 adds.

use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{
    Command, DismissIncident, IncidentChange, Operation, Precondition, PutMaintenance, UpdateIncidents,
};
use campanile_core::model::definition::{NoticeKind, NotifySettings};
use campanile_core::model::event::{Event, EventRow};
use campanile_core::model::maintenance::{MaintenanceKind, Selector};
use campanile_core::model::queue::Namespaces;
use campanile_core::model::reply::Reply;
use campanile_core::primitives::format::{FormatVersion, Needs, Since};
use campanile_core::primitives::id::{Epoch, LogIndex, ScheduleUid};
use campanile_core::primitives::time::Span;
use campanile_core::state::incident::{
    Cause, ChannelId, IncidentId, Member, MemberStatus, Page, PageStatus, RefusingChannel, Subject,
};
use campanile_core::state::notice::ReportedNotice;
use campanile_core::state::problem::Reason;

use super::values::{UID, at, plain};

const INCIDENT: IncidentId = IncidentId(11);

pub(super) fn commands() -> Vec<Command> {
    let heartbeats = super::version_7::commands().into_iter().filter_map(with_sequence);
    let notice =
        ReportedNotice { uid: ScheduleUid(UID), kind: NoticeKind::Failed, since: LogIndex(2), count: 3 };
    let new = operations(notice).map(|body| Command { at: at(4), epoch: Epoch(1), body });
    super::version_5::commands()
        .into_iter()
        .filter_map(with_new_fields)
        .chain(heartbeats)
        .chain(new)
        .collect()
}

pub(super) fn rows() -> Vec<EventRow> {
    let with_schedule = |mut row: EventRow| {
        let Event::MaintenancePut { window, .. } = &mut row.event else { return None };
        let window = Arc::make_mut(window);
        window.kind = MaintenanceKind::Silence;
        window.selector = one_schedule();
        Some(row)
    };
    super::version_5::rows().into_iter().filter_map(with_schedule).collect()
}

/// Fills the state of this version. It starts with a machine of version 7, because only an upgrade leaves unrecorded
/// pages.
pub(super) fn upgrade(mut machine: Machine) -> Machine {
    let notice = machine.notices().iter().next().unwrap().reported();
    for body in std::iter::once(Operation::SetFormatVersion(FormatVersion(8))).chain(operations(notice)) {
        let index = LogIndex(machine.applied().0 + 1);
        let (reply, _) = machine.apply(index, &Command { at: at(60), epoch: Epoch(1), body });
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
    }
    assert!(!machine.problems().incidents().unrecorded.is_empty());
    machine
}

fn operations(delivered: ReportedNotice) -> [Operation; 3] {
    let refusal = RefusingChannel { schedule: Some(ScheduleUid(UID)), since: at(2), text: "404".into() };
    let mut changes = [members(), pages()].concat();
    changes.push(IncidentChange::Delivered(ChannelId(1), delivered));
    changes.push(IncidentChange::Refusal((Some("a".into()), ChannelId(2)), Some(refusal)));
    let members = vec![
        (Subject::Worker("v".into()), Some(Reason::WorkerAway)),
        (Subject::Cluster("lost/2".into()), None),
        (Subject::Channel((None, ChannelId(3))), None),
    ];
    [
        Operation::UpdateIncidents(UpdateIncidents { changes, needs: Needs }),
        Operation::DismissIncident(DismissIncident {
            incident: INCIDENT,
            members,
            request: plain(),
            needs: Needs,
        }),
        Operation::PutMaintenance(PutMaintenance {
            kind: MaintenanceKind::Silence,
            name: "one".into(),
            selector: one_schedule(),
            note: "n".into(),
            from: None,
            until: at(90),
            catch_up: Since(false),
            run_once: Since(false),
            condition: Precondition::None,
            request: plain(),
            needs: Needs,
        }),
    ]
}

fn one_schedule() -> Selector {
    Selector { namespace: Some("b".into()), schedule: Since(Some("job".into())), ..Selector::default() }
}

fn members() -> Vec<IncidentChange> {
    let worker = Subject::Worker("w".into());
    let members = [
        (Subject::Schedule(ScheduleUid(UID)), MemberStatus::Alerting, Some(Cause::Text("refused".into()))),
        (Subject::LateRuns(ScheduleUid(UID)), MemberStatus::Pending, Some(Cause::Subject(worker.clone()))),
        (worker, MemberStatus::Relapsed, None),
        (Subject::Worker("u".into()), MemberStatus::Recovering, None),
    ];
    let changes = members.into_iter().map(|(subject, status, cause)| {
        let member = Member {
            incident: INCIDENT,
            cause,
            status,
            since: at(2),
            reasons: vec![Reason::Failed],
            is_flapping: true,
            stable_at: at(3),
            longest: Span::from_secs(4),
            confirmed: LogIndex(5),
            errors: Since::default(),
        };
        IncidentChange::Member { subject, from: MemberStatus::Resolved, to: Some(member) }
    });
    changes.collect()
}

/// Returns changes that leave a page in each status.
fn pages() -> Vec<IncidentChange> {
    let settings =
        NotifySettings { pagerduty: Some("key".into()), inherit: Since(true), ..NotifySettings::default() };
    let page = Page {
        dedup_key: "c/a/b".into(),
        settings: Arc::new(settings),
        schedule: ScheduleUid(UID),
        status: PageStatus::Triggering("{}".into()),
        triggered_at: Since::default(),
    };
    let key = |channel| (INCIDENT, ChannelId(channel));
    let triggers = (1..=3).map(|channel| IncidentChange::Trigger(key(channel), page.clone()));
    let later = [
        IncidentChange::Triggered(key(2)),
        IncidentChange::Resolve(key(3)),
        IncidentChange::Resolved(key(4)),
    ];
    triggers.chain(later).collect()
}

fn with_sequence(mut command: Command) -> Option<Command> {
    let Operation::LeaseOps(batch) = &mut command.body else { return None };
    batch.extends.first_mut()?.sequence.0 = 3;
    Some(command)
}

fn with_new_fields(mut command: Command) -> Option<Command> {
    match &mut command.body {
        Operation::ClaimDeployment(claim) => claim.ttl.0 = Some(Span::from_secs(20)),
        Operation::LeaseOps(batch) => batch.takes.first_mut()?.owners.0 = Namespaces(vec!["a".into()]),
        _ => return None,
    }
    Some(command)
}
