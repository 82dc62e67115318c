//! Measures the cost of verifying a firing. The test prints the figure and asserts only that it does not grow with the
//! length of the ledger.
//!
//! `FIRINGS=10000000 cargo test -p campanile-core --release --test core_tests verify::speed -- --include-ignored --nocapture`
//! measures a long ledger.

use campanile_core::model::attempt::{AttemptReport, AttemptResult, Holder, Lease};
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::event::{AfterAttempt, Event, EventRow};
use campanile_core::model::firing::{FiringId, FiringKind, FiringResult};
use campanile_core::primitives::format::Since;
use campanile_core::primitives::id::{
    AttemptNumber, FencingToken, LogIndex, NodeId, RerunNumber, Revision, ScheduleUid,
};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::verify::{RowPosition, Scope, Verifier};
use campanile_testkit::stopwatch::Stopwatch;

use crate::verify::sample_ledger::{every, s};

/// Number of schedules. Each fires every second.
const SCHEDULES: usize = 2_000;

/// Verifies a ledger of `seconds` seconds. Returns how many milliseconds that took.
fn verify_millis(seconds: u64) -> u128 {
    let mut verifier = Verifier::new(Scope::default());
    let uids: Vec<ScheduleUid> =
        (0..SCHEDULES).map(|position| ScheduleUid::of(LogIndex(1), position)).collect();
    let mut index = LogIndex(1);
    let mut push = |at: Timestamp, event: &dyn Fn(ScheduleUid, LogIndex, u32) -> Event| {
        for (uid, n) in uids.iter().zip(0..) {
            let row = EventRow { at, event: event(*uid, index, n) };
            verifier.push(RowPosition { index, n }, &row);
        }
        index = LogIndex(index.0 + 1);
    };
    let definition = every(1);
    push(s(0), &|uid, _, _| Event::Defined {
        uid,
        name: ScheduleName::parse(&uid.to_string()).unwrap(),
        revision: Revision(1),
        definition: definition.clone(),
        mark: s(0),
        by: "ann".into(),
    });
    let started_at = Stopwatch::start();
    for second in 1..=seconds {
        let scheduled_at = s(second);
        let id = |uid| FiringId { uid, scheduled_at, run: RerunNumber(0) };
        push(scheduled_at, &|uid, _, _| Event::Fired {
            follows_item: Default::default(),
            payload: Since(None),
            firing: id(uid),
            revision: Revision(1),
            kind: FiringKind::Scheduled,
            timer: Since::default(),
        });
        push(scheduled_at, &|uid, index, n| {
            let lease = Lease {
                attempt: AttemptNumber(1),
                holder: Holder::Node(NodeId(1)),
                started_at: scheduled_at,
                until: scheduled_at + Span::from_secs(30),
                fencing_token: FencingToken::of(index, n as usize),
                last_success: Default::default(),
                revision: Default::default(),
            };
            Event::AttemptStarted { firing: id(uid), lease }
        });
        push(scheduled_at, &|uid, _, _| Event::AttemptEnded {
            firing: id(uid),
            attempt: AttemptNumber(1),
            report: Some(AttemptReport {
                result: AttemptResult::Succeeded,
                sent_at: scheduled_at,
                status: Some(200),
                error: "".into(),
                output: "".into(),
                duration: Since::default(),
                never_arrived: Default::default(),
                ended_at: Default::default(),
            }),
            outcome: AfterAttempt::End { state: FiringResult::Succeeded, lateness: Span::ZERO },
        });
    }
    let took = started_at.elapsed().as_millis();
    let report = verifier.finish();
    assert!(report.is_clean(), "{:#?}", report.violations);
    assert_eq!(report.counts.fired, seconds * SCHEDULES as u64);
    took
}

#[test]
#[ignore = "measures speed"]
fn a_firing_costs_as_much_in_a_long_ledger_as_in_a_short_one() {
    let firings = std::env::var("FIRINGS").ok().map_or(60_000, |text| text.parse::<u64>().unwrap());
    let seconds = firings / SCHEDULES as u64;
    let (short, long) = (verify_millis(seconds / 5), verify_millis(seconds));
    println!(
        "{firings} firings of three rows each were verified in {long} ms; a fifth of them in {short} ms"
    );
    assert!(long <= 5 * short * 3 + 1_000, "{long} ms is far more than five times {short} ms");
}
