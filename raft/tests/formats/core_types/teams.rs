//! What format version 5 adds for secrets in jobs, maintenance, namespaces, pings, `after` and backups.

use std::sync::Arc;

use campanile_core::machine::command::{
    DeleteMaintenance, FireFollowUp, Operation, Precondition, PutMaintenance, PutSchedule, RecordPing,
    SetLimits, SetRecipients, Tick,
};
use campanile_core::model::definition::{
    Action, After, Backup, Channel, Command, Definition, NoticeKind, NotifySettings, Ping, Policy,
    SecretRefs, Target, Webhook,
};
use campanile_core::model::event::{DropReason, Event, SkipReason};
use campanile_core::model::follow_up::FollowUpId;
use campanile_core::model::maintenance::{Maintenance, MaintenanceKind, Selector};
use campanile_core::model::namespace::Limits;
use campanile_core::primitives::format::{Needs, Since};
use campanile_core::primitives::id::{LogIndex, Revision, ScheduleUid};
use campanile_core::primitives::time::Span;
use campanile_core::recurrence::period::Period;
use campanile_core::recurrence::spec::{IfExcluded, Spec, Window};

use super::commands::put;
use super::values::{at, firing, name, plain, report};

const LIMITS: Limits = Limits { schedules: Some(1), timers: Some(2), firings: Some(3) };

pub(super) fn operations() -> Vec<Operation> {
    let (condition, needs) = (Precondition::None, Needs);
    let Maintenance { kind, name, selector, note, from, until, .. } = window(MaintenanceKind::Freeze);
    let schedule = |definition| {
        Operation::PutSchedule(PutSchedule { definition: Arc::new(definition), ..put(None, None) })
    };
    let backup = Backup { to: "/b".into(), keep: 2, timeout: Span::from_secs(3) };
    let follow_up = FireFollowUp {
        id: FollowUpId { index: LogIndex(1), place: 2 },
        scheduled_at: Some(at(3)),
        period: Since(Some(Period { from: at(2), until: at(4) })),
    };
    vec![
        Operation::DeleteMaintenance(DeleteMaintenance {
            kind,
            name: name.clone(),
            condition,
            request: plain(),
            needs,
        }),
        Operation::PutMaintenance(PutMaintenance {
            kind,
            name,
            selector,
            note,
            from: Some(from),
            until,
            catch_up: Since(false),
            run_once: Since(false),
            condition,
            request: plain(),
            needs,
        }),
        Operation::SetLimits(SetLimits {
            namespace: "a".into(),
            limits: LIMITS,
            seen: Since(None),
            request: plain(),
            needs,
        }),
        Operation::SetRecipients(SetRecipients {
            namespace: Some("a".into()),
            settings: Some(recipients()),
            condition,
            request: plain(),
            needs,
        }),
        Operation::RecordPing(RecordPing {
            uid: ScheduleUid(1),
            report: Some(report()),
            run: Since(None),
            request: plain(),
            needs,
        }),
        Operation::Tick(Tick { chains: vec![follow_up], ..Tick::default() }),
        schedule(definition()),
        schedule(Definition {
            window: Arc::new(Window { if_excluded: Since(IfExcluded::PreviousDay), ..Window::default() }),
            ..Definition::new(Vec::new(), Target::Backup(Box::new(backup), Needs))
        }),
    ]
}

fn definition() -> Definition {
    let secrets = || Since(SecretRefs::from([("k".into(), "a.s".into())]));
    let actions = [
        Action::Notify(Target::Command(Box::new(Command {
            secret_env: secrets(),
            ..Command::new("true", "q")
        }))),
        Action::Notify(Target::Webhook(Box::new(Webhook {
            secret_headers: secrets(),
            ..Webhook::new("http://a")
        }))),
    ];
    let after = After {
        schedules: [name()].into(),
        period: Some(Spec::Every { every: Span::from_secs(4), anchor: at(1) }),
        waits_for_last: Since(false),
    };
    Definition {
        policy: Arc::new(Policy {
            expect_duration: Since(Some(Span::from_secs(5))),
            after: Since(Some(after)),
            ..Policy::default()
        }),
        window: Arc::new(Window { if_excluded: Since(IfExcluded::NextDay), ..Window::default() }),
        on_success: Some(Box::new(Action::All(actions.into(), Needs))),
        ..Definition::new(Vec::new(), Target::Ping(Ping { grace: Span::from_secs(6) }, Needs))
    }
}

fn recipients() -> Arc<NotifySettings> {
    Arc::new(NotifySettings {
        on: [NoticeKind::Slow(Needs)].into(),
        secrets: Since(Channel::ALL.map(|channel| (channel, "a.s".into())).into()),
        after_failures: Since(Some(3)),
        ..NotifySettings::default()
    })
}

fn window(kind: MaintenanceKind) -> Maintenance {
    Maintenance {
        kind,
        name: "w".into(),
        selector: Selector {
            namespace: Some("a".into()),
            labels: [("k".into(), "v".into())].into(),
            schedule: Since(None),
        },
        note: "n".into(),
        from: at(2),
        until: at(3),
        catch_up: Since(false),
        run_once: Since(false),
        updated_index: LogIndex(4),
        updated_by: "ann".into(),
    }
}

pub(super) fn events() -> Vec<Event> {
    let (uid, needs, period) = (ScheduleUid(1), Needs, Period { from: at(2), until: at(4) });
    let skipped = |reason, freeze| Event::Skipped {
        uid,
        revision: Revision(1),
        reason,
        from: at(1),
        to: at(2),
        count: 2,
        freeze: Since(freeze),
    };
    let dropped = |reason| Event::FollowUpDropped { cause: firing(), to: None, reason };
    vec![
        skipped(SkipReason::Frozen(Needs), Some("w".into())),
        skipped(SkipReason::NamespaceLimit(Needs), None),
        dropped(DropReason::NamespaceLimit(Needs)),
        dropped(DropReason::TooOld(Needs)),
        Event::Joined { uid, period, cause: firing(), missing: vec![name()], firing: Some(firing()), needs },
        Event::MaintenancePut { window: Arc::new(window(MaintenanceKind::Freeze)), needs },
        Event::MaintenanceDeleted {
            window: Arc::new(window(MaintenanceKind::Silence)),
            by: "ann".into(),
            needs,
        },
        Event::LimitsSet { namespace: "a".into(), limits: LIMITS, by: "ann".into(), needs },
        Event::RecipientsSet {
            namespace: Some("a".into()),
            is_removed: true,
            destinations: Default::default(),
            by: "ann".into(),
            needs,
        },
    ]
}
