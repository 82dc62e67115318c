//! Measures the ledger size of a firing: `cargo test --test raft_tests formats::firing_bytes -- --nocapture`.
#![allow(clippy::print_stderr)]

use campanile_core::model::attempt::{AttemptReport, AttemptResult, Holder, Lease};
use campanile_core::model::event::{AfterAttempt, Event, EventRow};
use campanile_core::model::firing::{FiringId, FiringKind, FiringResult};
use campanile_core::primitives::format::{FormatVersion, Since};
use campanile_core::primitives::id::{
    AttemptNumber, FencingToken, NodeId, RerunNumber, Revision, ScheduleUid,
};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_raft::versioned;
use campanile_storage::ledger::{Ledger, Options};

/// First log index, as in a cluster that has run for a while.
const INDEX: u64 = 30_000_000;
const FIRINGS: u64 = 1_000;

/// The three events of a firing that succeeds at its first attempt, as `apply` encodes them.
fn events(nth: u64) -> [Vec<u8>; 3] {
    let scheduled_at = Timestamp::from_millis(1_796_169_600_000 + (nth / 100 * 60_000) as i64);
    let later = |millis| Timestamp::from_millis(scheduled_at.as_millis() + millis);
    let firing = FiringId { uid: ScheduleUid(20_000 + nth % 10_000), scheduled_at, run: RerunNumber(0) };
    let lease = Lease {
        attempt: AttemptNumber(1),
        holder: Holder::Node(NodeId(2)),
        started_at: later(9),
        until: later(60_009),
        fencing_token: FencingToken(INDEX + nth),
        last_success: Default::default(),
        revision: Default::default(),
    };
    let report = AttemptReport {
        result: AttemptResult::Succeeded,
        sent_at: later(12),
        status: Some(200),
        error: "".into(),
        output: "".into(),
        duration: Since::default(),
        never_arrived: Default::default(),
        ended_at: Default::default(),
    };
    let outcome = AfterAttempt::End { state: FiringResult::Succeeded, lateness: Span::from_millis(5) };
    let fired = Event::Fired {
        follows_item: Default::default(),
        firing,
        revision: Revision(3),
        kind: FiringKind::Scheduled,
        payload: Since(None),
        timer: Since::default(),
    };
    let settled = Event::AttemptEnded { firing, attempt: AttemptNumber(1), report: Some(report), outcome };
    [(5, fired), (9, Event::AttemptStarted { firing, lease }), (40, settled)].map(|(millis, event)| {
        versioned::encode_row(FormatVersion::NEWEST, &EventRow { at: later(millis), event }).unwrap()
    })
}

/// Returns the bytes per firing if one entry each decides, starts and settles `batch` firings.
fn bytes_per_firing(batch: u64) -> u64 {
    let dir = tempfile::tempdir().unwrap();
    let mut ledger = Ledger::open(&dir.path().join("ledger"), Options::default()).unwrap();
    let mut index = INDEX;
    for first in (0..FIRINGS).step_by(batch as usize) {
        let firings: Vec<_> = (first..first + batch).map(events).collect();
        for step in 0..3 {
            let rows: Vec<_> = firings.iter().map(|events| &events[step]).collect();
            index += 1;
            ledger.append(index, &rows).unwrap();
        }
    }
    ledger.head().bytes / FIRINGS
}

#[test]
fn a_firing_takes_well_below_200_bytes() {
    for (batch, bound) in [(1, 190), (10, 125), (100, 110)] {
        let bytes = bytes_per_firing(batch);
        eprintln!("{bytes} bytes a firing (fired, started, settled), {batch} in an entry");
        assert!(bytes <= bound, "{bytes} bytes a firing, {batch} in an entry: more than {bound}");
    }
}
