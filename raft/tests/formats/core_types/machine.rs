//! A machine after a sequence of commands that fills every part of its state.

use campanile_core::machine::Machine;
use campanile_core::machine::command::*;
use campanile_core::model::attempt::{AttemptReport, AttemptResult, Holder};
use campanile_core::model::firing::FiringId;
use campanile_core::model::reply::Reply;
use campanile_core::primitives::format::{FormatVersion, Since};
use campanile_core::primitives::id::*;
use campanile_core::primitives::time::{Span, Timestamp};

use super::commands::{create_token, put, put_queue, put_secret, rotate_token};
use super::values::{UID, at, calendar, end, name, plain, report};

/// Returns a machine with a schedule, a waiting firing, and a failed firing with a pending follow-up and a dead letter.
/// It also has a calendar, a paused queue, a replaced secret, a replaced token, a tzdb version and a cached reply.
pub(crate) fn machine(version: FormatVersion) -> Machine {
    if version.0 >= 12 {
        return super::version_12::upgrade(machine(FormatVersion(11)));
    }
    if version.0 == 11 {
        return super::version_11::upgrade(machine(FormatVersion(10)));
    }
    if version.0 == 10 {
        return super::version_10::upgrade(machine(FormatVersion(9)));
    }
    if version.0 == 9 {
        return super::version_9::upgrade(machine(FormatVersion(8)));
    }
    if version.0 == 8 {
        return super::version_8::upgrade(machine(FormatVersion(7)));
    }
    let mut machine = Machine::at_version(version);
    let take = Operation::LeaderEpoch(LeaderEpoch {
        node: NodeId(2),
        incarnation: 3,
        term: Term(5),
        ledger: None,
        leaderless_since: None,
    });
    machine.apply(LogIndex(1), &Command { at: at(0), epoch: Epoch(0), body: take });
    let put_calendar = Operation::PutCalendar(PutCalendar {
        name: "off".into(),
        calendar: calendar(),
        condition: Precondition::Absent,
        request: plain(),
    });
    let create = PutSchedule { condition: Precondition::None, rules_at: LogIndex(0), ..put(None, None) };
    let failed = FiringId { uid: ScheduleUid(UID), scheduled_at: at(10), run: RerunNumber(0) };
    let item = BeginAttempt {
        firing: failed,
        attempt: AttemptNumber(1),
        ttl: Span::from_secs(60),
        revision: Default::default(),
    };
    let refused = AttemptReport { result: AttemptResult::Failed, ..report() };
    let bodies = [
        put_calendar,
        Operation::SetTzdbVersion(SetTzdbVersion { version: "2026b".into() }),
        Operation::PutSecret(put_secret("one")),
        Operation::PutSchedule(create),
        Operation::PutSecret(put_secret("two")),
        Operation::PutQueue(put_queue()),
        Operation::PauseQueue(PauseQueue { name: "told".into(), note: "n".into(), request: plain() }),
        trigger(failed.scheduled_at),
        Operation::LeaseOps(LeaseOps::begin(Holder::Node(NodeId(2)), vec![item])),
        Operation::LeaseOps(LeaseOps::settle(vec![SettleAttempt::new(failed, AttemptNumber(1), refused)])),
        trigger(at(13)),
        Operation::CompareLedger(end()),
        Operation::WriteCheckpoint(WriteCheckpoint { after: None, most: 9 }),
        Operation::CreateToken(create_token()),
        Operation::RotateToken(rotate_token()),
    ];
    let mut added = if version.0 >= 5 { super::version_5::state() } else { Vec::new() };
    added.extend(super::version_6::state().into_iter().filter(|_| version.0 >= 6));
    for (offset, body) in bodies.into_iter().chain(added).enumerate() {
        let (index, at) = (2 + offset as u64, at(3 + offset as i64));
        let (reply, _) = machine.apply(LogIndex(index), &Command { at, epoch: Epoch(1), body });
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
    }
    assert_eq!(
        (
            machine.dead_letters().len(),
            machine.follow_ups().count(),
            machine.live_firings_of(ScheduleUid(UID)).count()
        ),
        // The restore ends the waiting firing, which is `at_most_once`.
        if version.0 >= 6 { (2, 2, 0) } else { (1, 1, 1) }
    );
    if version.0 >= 7 {
        for (body, second) in super::version_7::state(LogIndex(machine.applied().0 + 1)).into_iter().zip(50..)
        {
            let index = LogIndex(machine.applied().0 + 1);
            let (reply, _) = machine.apply(index, &Command { at: at(second), epoch: Epoch(1), body });
            assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
        }
    }
    machine
}

fn trigger(scheduled_at: Timestamp) -> Operation {
    let seen = Some(ScheduleVersion { uid: ScheduleUid(UID), updated_index: LogIndex(UID) });
    Operation::Trigger(Trigger {
        name: name(),
        seen,
        scheduled_at,
        payload: Some("1".into()),
        overlap: None,
        period: Since::default(),
        trace: Default::default(),
        request: plain(),
    })
}
