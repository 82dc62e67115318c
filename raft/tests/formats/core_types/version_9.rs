//! Commands and a state with everything that format version 9 adds.

use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{
    Command, IncidentChange, Operation, PauseWorker, Precondition, PutSchedule, RenameSchedule, ResumeWorker,
    UpdateIncidents,
};
use campanile_core::model::definition::{Definition, ScheduleName, Target, Webhook};
use campanile_core::model::event::EventRow;
use campanile_core::model::placement::Alternative;
use campanile_core::model::queue::Namespaces;
use campanile_core::model::reply::Reply;
use campanile_core::primitives::format::{FormatVersion, Needs, Since};
use campanile_core::primitives::id::{Epoch, LogIndex, ScheduleUid};
use campanile_core::state::incident::{ChannelId, IncidentId, Page, PageStatus};
use campanile_core::state::roster::WorkerProfile;

use super::values::{at, decision, definition, name, plain, seen};

pub(super) fn commands() -> Vec<Command> {
    let resume = ResumeWorker { worker: ("q".into(), "w".into()), request: plain(), needs: Needs };
    let new = [pause_worker(), Operation::ResumeWorker(resume), repeat_page(), rename(), limited_webhook()]
        .map(|body| Command { at: at(1), epoch: Epoch(1), body });
    super::commands::commands().into_iter().filter_map(with_new_fields).chain(new).collect()
}

pub(super) fn rows() -> Vec<EventRow> {
    Vec::new()
}

/// Fills the state of this version, starting with a machine of version 8.
pub(super) fn upgrade(mut machine: Machine) -> Machine {
    apply(&mut machine, Operation::SetFormatVersion(FormatVersion(9)));
    apply(&mut machine, pause_worker());
    apply(&mut machine, repeat_page());
    machine
}

fn apply(machine: &mut Machine, body: Operation) -> Reply {
    let index = LogIndex(machine.applied().0 + 1);
    let (reply, _) = machine.apply(index, &Command { at: at(60), epoch: Epoch(1), body });
    assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
    reply
}

fn pause_worker() -> Operation {
    let profile = WorkerProfile {
        labels: [("gpu".into(), "yes".into())].into(),
        namespaces: Namespaces(vec!["a".into()]),
        ..WorkerProfile::default()
    };
    Operation::PauseWorker(PauseWorker {
        scope: Since::default(),
        worker: ("q".into(), "w".into()),
        profile,
        request: plain(),
        needs: Needs,
    })
}

fn rename() -> Operation {
    Operation::RenameSchedule(RenameSchedule {
        from: name(),
        to: ScheduleName::parse("a/renamed").unwrap(),
        seen: seen(),
        before: Some(decision()),
        next_at: Some(at(3)),
        rules_at: LogIndex(4),
        request: plain(),
        needs: Needs,
    })
}

fn limited_webhook() -> Operation {
    let webhook = Webhook { queue: Since(Some("partner".into())), ..Webhook::new("https://jobs.example/") };
    let target = Target::Webhook(Box::new(webhook));
    let definition = Definition { target, exclude: [].into(), ..Definition::clone(&definition()) };
    Operation::PutSchedule(PutSchedule {
        name: ScheduleName::parse("a/limited").unwrap(),
        definition: Arc::new(definition),
        condition: Precondition::None,
        seen: None,
        before: None,
        since: at(1),
        next_at: None,
        rules_at: LogIndex(0),
        request: plain(),
    })
}

fn repeat_page() -> Operation {
    let key = (IncidentId(9), ChannelId(1));
    let page = Page {
        dedup_key: "c/a/b".into(),
        settings: Arc::default(),
        schedule: ScheduleUid(2),
        status: PageStatus::Open,
        triggered_at: Since(at(1)),
    };
    let repeat = IncidentChange::Repeat { key, payload: "{}".into(), at: at(2), needs: Needs };
    Operation::UpdateIncidents(UpdateIncidents {
        changes: vec![IncidentChange::Trigger(key, page), repeat],
        needs: Needs,
    })
}

fn with_new_fields(mut command: Command) -> Option<Command> {
    match &mut command.body {
        Operation::LeaseOps(batch) => {
            batch.settles.first_mut()?.alternative = Since(Alternative::Untried);
            batch.takes.first_mut()?.is_alone = Since(true);
        }
        Operation::Tick(tick) => tick.alternatives = Since(vec![Alternative::Tried, Alternative::None]),
        _ => return None,
    }
    Some(command)
}
