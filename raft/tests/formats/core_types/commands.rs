//! A command of every kind.

use std::sync::Arc;

use campanile_core::machine::command::*;
use campanile_core::model::attempt::Holder;
use campanile_core::model::definition::{NoticeKind, Overlap};
use campanile_core::model::event::SkipReason;
use campanile_core::model::firing::{FiringId, FiringKind};
use campanile_core::model::follow_up::FollowUpId;
use campanile_core::model::secret::SecretText;
use campanile_core::primitives::format::{FormatVersion, Since};
use campanile_core::primitives::id::*;
use campanile_core::primitives::time::Span;
use campanile_core::state::notice::ReportedNotice;
use campanile_core::state::staged_sets::{StagedPart, StagedSchedule};

use super::values::{
    UID, access, at, calendar, decision, definition, end, firing, name, plain, plan, report, request, seen,
    selection, settings,
};

pub(super) fn put(seen: Option<ScheduleVersion>, before: Option<Decision>) -> PutSchedule {
    PutSchedule {
        name: name(),
        definition: definition(),
        condition: Precondition::Unchanged(LogIndex(UID)),
        seen,
        before,
        since: at(1),
        next_at: Some(at(60)),
        rules_at: LogIndex(3),
        request: request(),
    }
}

fn delete() -> DeleteSchedule {
    DeleteSchedule {
        name: name(),
        condition: Precondition::None,
        seen: seen(),
        before: Some(decision()),
        request: plain(),
    }
}

fn work() -> LeaseOps {
    let (firing, attempt, ttl) = (firing(), AttemptNumber(1), Span::from_secs(60));
    LeaseOps {
        settles: vec![SettleAttempt::new(firing, attempt, report())],
        extends: vec![ExtendLease {
            firing,
            attempt,
            ttl,
            checkpoint: Default::default(),
            sequence: Default::default(),
            is_starting: Default::default(),
        }],
        takes: vec![LeaseFromQueue {
            queue: "told".into(),
            worker: "host/1".into(),
            labels: selection().labels.clone(),
            most: 3,
            ttl,
            request: request(),
            handlers: Since::default(),
            namespaces: Since::default(),
            owners: Since::default(),
            is_alone: Since::default(),
            exempt: Since::default(),
            session: Default::default(),
            is_final: Default::default(),
        }],
        begins: vec![BeginAttempts {
            holder: Holder::Node(NodeId(2)),
            items: vec![BeginAttempt { firing, attempt, ttl, revision: Default::default() }],
        }],
        timers: Since::default(),
    }
}

pub(super) fn put_queue() -> PutQueue {
    PutQueue { name: "told".into(), settings: settings(), condition: Precondition::None, request: plain() }
}

pub(super) fn put_secret(text: &str) -> PutSecret {
    PutSecret {
        name: "hook".into(),
        text: SecretText::new(text),
        keep_previous: Span::from_secs(600),
        condition: Precondition::None,
        request: plain(),
    }
}

pub(super) fn create_token() -> CreateToken {
    CreateToken {
        name: "ci".into(),
        hash: [7; 32],
        access: access(),
        expires_at: Some(at(9_000)),
        request_id: 1 << 100,
        request: plain(),
    }
}

pub(super) fn rotate_token() -> RotateToken {
    RotateToken {
        name: "ci".into(),
        hash: [8; 32],
        keep_previous: Span::from_secs(600),
        request_id: 1 << 101,
        request: plain(),
    }
}

/// Returns a command of every kind.
pub(crate) fn commands() -> Vec<Command> {
    let errored = Decision { error: Some("cannot".into()), ..decision() };
    let bodies = vec![
        Operation::LeaderEpoch(LeaderEpoch {
            node: NodeId(2),
            incarnation: 3,
            term: Term(5),
            ledger: Some(end()),
            leaderless_since: Some(at(0)),
        }),
        Operation::Tick(Tick {
            failover_grace: Since(None),
            open_periods: Since::default(),
            rules_at: LogIndex(3),
            on_time: vec![OnTime {
                uid: ScheduleUid(UID),
                revision: Revision(1),
                scheduled_at: at(60),
                next_at: at(90),
            }],
            decisions: vec![decision(), errored],
            lease_ends: vec![(firing(), AttemptNumber(1))],
            pause_ends: vec![PauseEnd { uid: ScheduleUid(UID), until: at(40), decision: decision() }],
            overdue: vec![firing()],
            stalled_for: Since::default(),
            alternatives: Since::default(),
            chains: vec![FireFollowUp {
                id: FollowUpId { index: LogIndex(9), place: 1 },
                scheduled_at: Some(at(70)),
                period: Since::default(),
            }],
            timers: Since::default(),
        }),
        Operation::LeaseOps(work()),
        Operation::PutSchedule(put(seen(), Some(decision()))),
        Operation::DeleteSchedule(delete()),
        Operation::PauseSchedule(PauseSchedule {
            replace: Since(false),
            name: name(),
            seen: seen(),
            before: Some(decision()),
            note: "n".into(),
            until: Some(at(40)),
            request: plain(),
            waiting: Since::default(),
        }),
        Operation::ResumeSchedule(ResumeSchedule {
            name: name(),
            seen: seen(),
            decision: Some(decision()),
            request: plain(),
        }),
        Operation::Trigger(Trigger {
            name: name(),
            seen: seen(),
            scheduled_at: at(3),
            payload: Some("1".into()),
            overlap: Some(Overlap::Replace),
            period: Since::default(),
            trace: Default::default(),
            request: plain(),
        }),
        Operation::AdmitNode(AdmitNode {
            peer_address: "c:1".into(),
            api_address: "http://c".into(),
            request: plain(),
        }),
        Operation::BulkApply(BulkApply {
            pruned_resources: Default::default(),
            puts: vec![put(None, None)],
            prunes: vec![delete()],
            renames: Since::default(),
            request: plain(),
        }),
        Operation::SetWatermark(SetWatermark {
            name: name(),
            seen: seen(),
            before: None,
            to: at(80),
            skip: Some(Skip { reason: SkipReason::Superseded, from: at(60), to: at(80), count: 2 }),
            next_at: Some(at(90)),
            request: plain(),
        }),
        Operation::Rerun(Rerun {
            follows_item: Default::default(),
            firing: FiringId { run: RerunNumber(1), ..firing() },
            kind: FiringKind::Rerun,
            refired: 2,
            payload: None,
            overlap: None,
            worker: Some("host/1".into()),
            runs_for: Since::default(),
            trace: Default::default(),
            request: plain(),
            timer: Since::default(),
        }),
        Operation::CancelFiring(CancelFiring { firing: firing(), request: plain() }),
        Operation::CreateBackfill(CreateBackfill {
            name: name(),
            seen: seen(),
            plan: plan(),
            instants: 6,
            request: plain(),
        }),
        Operation::StepBackfill(StepBackfill {
            id: BackfillId(9),
            after: at(0),
            revision: Revision(1),
            rules_at: LogIndex(3),
            refired: 2,
            fire: vec![(at(10), RerunNumber(1))],
            passed: 3,
            to: at(20),
            done: false,
            failure: Some("cannot".into()),
        }),
        Operation::CancelBackfill(CancelBackfill { id: BackfillId(9), request: plain() }),
        Operation::PutCalendar(PutCalendar {
            name: "off".into(),
            calendar: calendar(),
            condition: Precondition::Absent,
            request: plain(),
        }),
        Operation::DeleteCalendar(DeleteCalendar {
            name: "off".into(),
            condition: Precondition::None,
            request: plain(),
        }),
        Operation::SetTzdbVersion(SetTzdbVersion { version: "2026b".into() }),
        Operation::RecomputeNext(RecomputeNext {
            after: Some(ScheduleUid(UID)),
            rules_at: LogIndex(3),
            moved: vec![NextChange {
                uid: ScheduleUid(UID),
                revision: Revision(1),
                after: at(1),
                next_at: None,
            }],
            to: Some(ScheduleUid(6)),
        }),
        Operation::PutQueue(put_queue()),
        Operation::DeleteQueue(DeleteQueue {
            name: "told".into(),
            condition: Precondition::Unchanged(LogIndex(7)),
            request: plain(),
        }),
        Operation::PauseQueue(PauseQueue { name: "told".into(), note: "n".into(), request: plain() }),
        Operation::ResumeQueue(ResumeQueue { name: "told".into(), request: plain() }),
        Operation::PutSecret(put_secret("s3cret")),
        Operation::DeleteSecret(DeleteSecret {
            name: "hook".into(),
            condition: Precondition::None,
            request: plain(),
        }),
        Operation::DiscardDeadLetters(DiscardDeadLetters { firings: vec![firing()], request: plain() }),
        Operation::CompareLedger(end()),
        Operation::WriteCheckpoint(WriteCheckpoint { after: Some(Some(ScheduleUid(UID))), most: 9 }),
        Operation::TruncateLedger(TruncateLedger { before: LogIndex(6) }),
        Operation::SetFormatVersion(FormatVersion(5)),
        Operation::RemoveNotices(RemoveNotices {
            reported: vec![ReportedNotice {
                uid: ScheduleUid(UID),
                kind: NoticeKind::Failed,
                since: LogIndex(8),
                count: 3,
            }],
        }),
        Operation::StageSchedules(StageSchedules {
            set: Some(LogIndex(8)),
            part: Arc::new(StagedPart {
                rules_at: LogIndex(3),
                puts: vec![StagedSchedule {
                    name: name(),
                    definition: definition(),
                    next_at: Some(at(60)),
                    paused_times: Since(None),
                    renamed_from: Since(None),
                }],
                prunes: vec![ScheduleUid(UID)],
                timers: Since::default(),
            }),
        }),
        Operation::ApplyStaged(ApplyStaged {
            pruned_resources: Default::default(),
            set: LogIndex(8),
            prune_label: Some(("app".into(), "x".into())),
            request: plain(),
        }),
        Operation::UpdateWorkers(UpdateWorkers {
            queue: "told".into(),
            selection: selection(),
            added: vec!["host/1".into()],
            removed: vec!["host/2".into()],
            namespaces: Since::default(),
        }),
        Operation::CreateToken(create_token()),
        Operation::RotateToken(rotate_token()),
        Operation::DeleteToken(DeleteToken { name: "ci".into(), request: plain() }),
        Operation::RecordAction(RecordAction {
            action: "remove_node".into(),
            target: "3".into(),
            request: request(),
        }),
        Operation::ReencryptSecrets(ReencryptSecrets {
            secrets: vec![ReencryptedSecret {
                name: "hook".into(),
                seen: LogIndex(7),
                current: SecretText::new("new"),
                previous: Some(SecretText::new("old")),
            }],
        }),
    ];
    bodies.into_iter().map(|body| Command { at: at(1), epoch: Epoch(2), body }).collect()
}
