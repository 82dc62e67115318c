//! Times `campanile report` on a ledger of two weeks: `report-speed RUNS_PER_WEEK [SCHEDULES]`.
//!
//! The rows are written directly, because a cluster would need hours for them.
#![allow(clippy::print_stdout, reason = "the result is the output")]

use std::time::Instant;

use anyhow::{Context, anyhow, ensure};
use campanile_core::machine::Machine;
use campanile_core::model::attempt::{AttemptReport, AttemptResult, Holder, Lease};
use campanile_core::model::event::{AfterAttempt, Event, EventRow};
use campanile_core::model::firing::{FiringId, FiringKind, FiringResult};
use campanile_core::primitives::format::{FormatVersion, Since};
use campanile_core::primitives::id::{AttemptNumber, FencingToken, RerunNumber, Revision, ScheduleUid};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query::health::{GRACE_PERIOD, HealthContext};
use campanile_raft::versioned;
use campanile_server::history::{HISTORY_KEYS, HistoryStore};
use campanile_server::reports::period::{self, Selection};
use campanile_storage::ledger::{Ledger, Options};

/// Late in a day, so that the periods begin and end inside of one.
const START: Timestamp = Timestamp::from_millis(1_799_100_000_000);
const WEEK: Span = Span::from_secs(7 * 86_400);

fn main() -> anyhow::Result<()> {
    let mut numbers = std::env::args().skip(1).map(|text| text.parse::<u64>());
    let runs = numbers.next().context("name the number of runs in a week")??;
    let schedules = numbers.next().transpose()?.unwrap_or(1_000);
    let folder = tempfile::tempdir()?;
    let mut ledger =
        Ledger::open(&folder.path().join("ledger"), Options { keys: HISTORY_KEYS, ..Options::default() })?;
    for number in 0..2 * runs {
        let scheduled_at = START + Span::from_millis(number * WEEK.as_millis() / runs);
        let firing = FiringId { uid: ScheduleUid(1 + number % schedules), scheduled_at, run: RerunNumber(0) };
        for (step, event) in (1..).zip(events(firing, Span::from_millis(number * 7_919 % 60_000))) {
            let row = versioned::encode_row(FormatVersion::NEWEST, &EventRow { at: scheduled_at, event });
            ledger.append(3 * number + step, &[row.map_err(|error| anyhow!("{error:?}"))?])?;
        }
    }
    ledger.sync()?;

    let (history, machine) = (HistoryStore::new(ledger.reader()), Machine::at_version(FormatVersion::NEWEST));
    // A node has its index up to date.
    history
        .firing(&machine, FiringId { uid: ScheduleUid(1), scheduled_at: START, run: RerunNumber(0) })
        .map_err(|it| anyhow!(it.detail))?;
    let week = START + WEEK..START + WEEK + WEEK;
    let context = HealthContext { state: &machine, now: week.end, grace_period: GRACE_PERIOD };
    let started = Instant::now();
    let next = history.refresh_totals(&machine, week.end).map_err(|problem| anyhow!(problem.detail))?;
    ensure!(next.is_continue(), "the totals do not fit into the memory");
    println!("in the background, after the start of a node: {:.2?}", started.elapsed());
    for which in ["first", "second", "third"] {
        let started = Instant::now();
        let report = period::report(&history, &machine, context, &week, &Selection::default());
        let report = report.map_err(|problem| anyhow!(problem.detail))?;
        ensure!(
            [report.runs.succeeded, report.previous.succeeded] == [runs; 2],
            "runs are missing: {:?}",
            report.runs
        );
        println!("{which} report: {:.2?}", started.elapsed());
    }
    Ok(())
}

fn events(firing: FiringId, duration: Span) -> [Event; 3] {
    let (at, attempt) = (firing.scheduled_at, AttemptNumber(1));
    let lease = Lease {
        attempt,
        holder: Holder::Worker("web-1".into()),
        started_at: at,
        until: at + Span::from_secs(60),
        fencing_token: FencingToken(1),
        last_success: Since(Some(at)),
        revision: Since(Some(Revision(1))),
    };
    let report = AttemptReport {
        output: "exported 4,821 rows".into(),
        duration: Since(Some(duration)),
        ..AttemptReport::new(AttemptResult::Succeeded, at, "")
    };
    let outcome = AfterAttempt::End { state: FiringResult::Succeeded, lateness: Span::ZERO };
    let (payload, timer, follows_item) = Default::default();
    [
        Event::Fired {
            firing,
            revision: Revision(1),
            kind: FiringKind::Scheduled,
            payload,
            timer,
            follows_item,
        },
        Event::AttemptStarted { firing, lease },
        Event::AttemptEnded { firing, attempt, report: Some(report), outcome },
    ]
}
