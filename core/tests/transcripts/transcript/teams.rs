//! Script commands for freezes, silences, the settings of namespaces, pings, `after` and dismissals.

use campanile_core::machine::Machine;
use campanile_core::machine::command::{
    DeleteMaintenance, DismissFailure, Operation, PutMaintenance, RecordPing, SetLimits, SetRecipients,
};
use campanile_core::model::attempt::{AttemptReport, AttemptResult};
use campanile_core::model::definition::{After, ScheduleName};
use campanile_core::model::maintenance::{MaintenanceKind, Selector};
use campanile_core::model::namespace::Limits;
use campanile_core::primitives::format::{Needs, Since};
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::spec::Spec;
use campanile_core::state::join::JoinState;

use super::verbs::{condition, label, request, span};
use super::{Runner, Words, instant, notices, shown};

/// Plans the operation of a line. Returns nothing if the verb is not one of this file.
pub fn plan(runner: &Runner, words: &Words) -> Option<Operation> {
    let (condition, request, needs) = (condition(words), request(words), Needs);
    let kind =
        if words.verb().ends_with("freeze") { MaintenanceKind::Freeze } else { MaintenanceKind::Silence };
    Some(match words.verb() {
        // `freeze NAME [namespace=N] [schedule=S] [label=L] [from=…] until=… [catch-up|run-once]`
        "freeze" | "silence" => Operation::PutMaintenance(PutMaintenance {
            kind,
            name: words.word(1).into(),
            selector: Selector {
                namespace: words.value("namespace").map(Into::into),
                labels: words.value("label").map(label).into_iter().collect(),
                schedule: Since(words.value("schedule").map(Into::into)),
            },
            note: "".into(),
            from: words.value("from").map(instant),
            until: instant(words.value("until").expect("until=")),
            catch_up: Since(words.flag("catch-up") || words.flag("run-once")),
            run_once: Since(words.flag("run-once")),
            condition,
            request,
            needs,
        }),
        "delete-freeze" | "delete-silence" => Operation::DeleteMaintenance(DeleteMaintenance {
            kind,
            name: words.word(1).into(),
            condition,
            request,
            needs,
        }),
        "dismiss" => Operation::DismissFailure(DismissFailure { name: words.name(1), request, needs: Needs }),
        "limit" => {
            let [schedules, timers, firings] =
                ["schedules", "timers", "firings"].map(|key| words.number(key));
            let limits = Limits { schedules, timers, firings };
            // `seen=N`: only if its limit is N timers, and it has no other.
            let seen =
                words.number("seen").map(|timers| Limits { timers: Some(timers), ..Limits::default() });
            let (namespace, seen) = (words.word(1).into(), Since(seen));
            Operation::SetLimits(SetLimits { namespace, limits, seen, request, needs })
        }
        "recipients" => {
            let (namespace, settings) = (Some(words.word(1).into()), notices::settings(words));
            Operation::SetRecipients(SetRecipients { namespace, settings, condition, request, needs })
        }
        // `ping NAME start|ok|fail [rid=N]`
        "ping" => {
            let result = if words.flag("ok") { AttemptResult::Succeeded } else { AttemptResult::Failed };
            let report = AttemptReport {
                result,
                sent_at: runner.now(),
                status: None,
                error: "".into(),
                output: "".into(),
                duration: Since::default(),
                never_arrived: Default::default(),
                ended_at: Default::default(),
            };
            let uid = runner.machine.named(&words.name(1)).expect("a schedule of that name").uid;
            Operation::RecordPing(RecordPing {
                uid,
                report: (!words.flag("start")).then_some(report),
                run: Since(words.number("rid")),
                request,
                needs,
            })
        }
        _ => return None,
    })
}

/// `after=A,B [period=1h] [wait-for-last]`.
pub fn after(words: &Words) -> Option<After> {
    let schedules =
        words.value("after")?.split(',').map(|name| ScheduleName::parse(name).expect("a name")).collect();
    let period =
        words.value("period").map(|every| Spec::Every { every: span(every), anchor: Timestamp::EPOCH });
    Some(After { schedules, period, waits_for_last: Since(words.flag("wait-for-last")) })
}

/// `periods NAME`: how far each period of a schedule is.
pub fn periods(machine: &Machine, words: &Words) -> Vec<String> {
    let uid = machine.named(&words.name(1)).expect("a schedule of that name").uid;
    let lines = machine.joins().of(uid).map(|join| {
        let state = match &join.state {
            JoinState::Waiting { check_at, .. } => format!("waiting, checked at {}", shown(*check_at)),
            other => format!("{other:?}"),
        };
        format!("period {}..{} {state}", shown(join.period.from), shown(join.period.until))
    });
    lines.collect()
}
