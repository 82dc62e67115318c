//! An event of every kind.

use campanile_core::model::attempt::{Holder, Lease};
use campanile_core::model::backfill::BackfillState;
use campanile_core::model::event::{AfterAttempt, DropReason, Event, EventRow, SkipReason};
use campanile_core::model::firing::{FiringKind, FiringResult};
use campanile_core::model::idempotency::RequestOrigin;
use campanile_core::model::schedule::ScheduleState;
use campanile_core::primitives::format::{FormatVersion, Since};
use campanile_core::primitives::id::*;
use campanile_core::primitives::time::Span;

use super::values::{
    UID, access, at, calendar, definition, end, firing, lease, name, plan, report, settings,
};

/// Returns an event of every kind.
pub(crate) fn rows() -> Vec<EventRow> {
    let (uid, id) = (ScheduleUid(UID), BackfillId(9));
    let events = vec![
        Event::LeaderEpoch {
            epoch: Epoch(2),
            node: NodeId(2),
            incarnation: 3,
            term: Term(5),
            ledger: Some(end()),
        },
        Event::Fired {
            follows_item: Default::default(),
            firing: firing(),
            revision: Revision(1),
            kind: FiringKind::Backfill(id),
            payload: Since(None),
            timer: Since::default(),
        },
        Event::Fired {
            follows_item: Default::default(),
            firing: firing(),
            revision: Revision(1),
            kind: FiringKind::FollowUp(firing()),
            payload: Since(None),
            timer: Since::default(),
        },
        Event::Fired {
            follows_item: Default::default(),
            firing: firing(),
            revision: Revision(1),
            kind: FiringKind::Notification(firing()),
            payload: Since(None),
            timer: Since::default(),
        },
        Event::Skipped {
            uid,
            revision: Revision(1),
            reason: SkipReason::Limit,
            from: at(1),
            to: at(9),
            count: 3,
            freeze: Since::default(),
        },
        Event::AttemptStarted { firing: firing(), lease: lease() },
        Event::AttemptStarted {
            firing: firing(),
            lease: Lease { holder: Holder::Worker("host/1".into()), ..lease() },
        },
        Event::AttemptEnded {
            firing: firing(),
            attempt: AttemptNumber(1),
            report: Some(report()),
            outcome: AfterAttempt::Retry { at: at(70) },
        },
        Event::AttemptEnded {
            firing: firing(),
            attempt: AttemptNumber(2),
            report: None,
            outcome: AfterAttempt::End { state: FiringResult::Unknown, lateness: Span::from_millis(5) },
        },
        Event::Defined {
            uid,
            name: name(),
            revision: Revision(1),
            definition: definition(),
            mark: at(2),
            by: "ann".into(),
        },
        Event::Deleted { uid, by: "ann".into() },
        Event::Paused { uid, note: "n".into(), until: Some(at(40)), by: "ann".into() },
        Event::Resumed { uid, mark: at(40), by: "ann".into() },
        Event::Errored { uid, reason: "cannot".into() },
        Event::Finished { uid },
        Event::NodeJoined { node: NodeId(1000), peer_address: "c:1".into() },
        Event::WatermarkSet { uid, to: at(80), by: "ann".into() },
        Event::CancelRequested { firing: firing() },
        Event::Cancelled { firing: firing(), by: "ann".into() },
        Event::BackfillCreated { id, uid, plan: plan(), instants: 6, by: "ann".into() },
        Event::BackfillEnded { id, state: BackfillState::Failed("cannot".into()), fired: 2 },
        Event::CalendarPut { name: "off".into(), calendar: calendar(), by: "ann".into() },
        Event::CalendarDeleted { name: "off".into(), by: "ann".into() },
        Event::TzdbVersionSet { version: "2026b".into() },
        Event::NextChanged { uid, from: Some(at(60)), to: None },
        Event::QueuePut { name: "told".into(), settings: settings(), by: "ann".into() },
        Event::QueueDeleted { name: "told".into(), by: "ann".into() },
        Event::QueuePaused { name: "told".into(), note: "n".into(), by: "ann".into() },
        Event::QueueResumed { name: "told".into(), by: "ann".into() },
        Event::SecretPut { name: "hook".into(), previous_until: Some(at(600)), by: "ann".into() },
        Event::SecretDeleted { name: "hook".into(), by: "ann".into() },
        Event::FollowUpDropped { cause: firing(), to: Some(name()), reason: DropReason::Errored },
        Event::DeadLetterDiscarded { firing: firing(), by: "ann".into() },
        Event::Outage { from: at(1), to: at(4) },
        Event::LedgerCompared { end: end() },
        Event::CheckpointStarted { epoch: Epoch(2), zones: "2026b".into(), level: Since(None) },
        Event::ScheduleCheckpoint {
            uid,
            name: name(),
            revision: Revision(1),
            definition: definition(),
            watermark: at(2),
            state: ScheduleState::Paused { note: "n".into(), until: None },
            fired: 7,
            by: "ann".into(),
        },
        Event::CalendarCheckpoint {
            name: "off".into(),
            calendar: calendar(),
            before: vec![(calendar(), at(3))],
        },
        Event::CheckpointCompleted { from: LogIndex(6) },
        Event::MembersChanged { voters: vec![NodeId(1), NodeId(2)], learners: vec![NodeId(1000)] },
        Event::LedgerTruncated { before: LogIndex(6) },
        Event::FormatVersionSet { from: FormatVersion(4), level: FormatVersion(5) },
        Event::ReportedLate {
            firing: firing(),
            attempt: AttemptNumber(3),
            report: report(),
            correction: Since::default(),
            is_decisive: Since::default(),
        },
        Event::WorkerAssigned { firing: firing(), worker: "host/1".into() },
        Event::TokenCreated {
            name: "ci".into(),
            access: access(),
            expires_at: Some(at(9_000)),
            by: "ann".into(),
        },
        Event::TokenRotated { name: "ci".into(), by: "ann".into() },
        Event::TokenDeleted { name: "ci".into(), by: "ann".into() },
        Event::ActionRecorded {
            action: "remove_node".into(),
            target: "3".into(),
            by: "ann".into(),
            namespaces: Since::default(),
        },
        Event::UserRequest {
            by: "ann".into(),
            origin: RequestOrigin { address: "192.0.2.7".into(), node: NodeId(2) },
            operation: "put_schedule".into(),
        },
    ];
    events.into_iter().map(|event| EventRow { at: at(1), event }).collect()
}
