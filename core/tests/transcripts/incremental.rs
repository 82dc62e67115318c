//! An incremental job processes each moment exactly once, whatever starts its runs and whatever fails.
//!
//! The job reads from the last success that its lease names to its scheduled time. Only an attempt that loses its lease or
//! fails may read a moment that another one reads too.

#![allow(clippy::print_stdout)]

use std::collections::BTreeMap;

use campanile_core::model::attempt::AttemptResult;
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::event::{AfterAttempt, Event};
use campanile_core::model::firing::{FiringId, FiringResult};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_testkit::seed::Rng;

use crate::seed::seeds;
use crate::transcripts::transcript::verbs::firing_words;
use crate::transcripts::transcript::{Runner, shown};

const SETUP: [&str; 4] = [
    "clock 12:00:00",
    "leader",
    "put a/export every=10s queue=q overlap=auto catch-up=latest window=unlimited in-queue attempts=20 until-next auto-retry",
    "put a/import every=25s queue=p overlap=auto on-success=a/export",
];

#[test]
fn an_incremental_job_processes_each_moment_exactly_once() {
    let mut moments = 0;
    for seed in seeds(100) {
        println!("seed {seed}");
        let (mut rng, mut runner) = (Rng::new(seed), Runner::default());
        runner.has_output = false;
        SETUP.iter().for_each(|line| drop(runner.execute(line)));
        for _ in 0..250 {
            next_lines(&mut rng, &runner).iter().for_each(|line| drop(runner.execute(line)));
        }
        runner.execute("drain");
        runner.verify();
        moments += check_spans(&runner);
    }
    assert!(moments > 0, "no run has processed anything");
}

fn next_lines(rng: &mut Rng, runner: &Runner) -> Vec<String> {
    let now = runner.now();
    let recent = || runner.rows.iter().rev().take(40).map(|(_, row)| &row.event);
    let attempts: Vec<String> = recent()
        .filter_map(|event| match event {
            Event::AttemptStarted { firing, lease } => {
                Some(format!("{} attempt={}", firing_words(&runner.machine, *firing), lease.attempt))
            }
            _ => None,
        })
        .take(4)
        .collect();
    let attempt = attempts.get(rng.below(4) as usize);
    let earlier = shown(now - Span::from_secs(1 + rng.below(40)));
    let line = match rng.below(20) {
        0..5 => {
            return vec![
                format!("clock {}", shown(now + Span::from_millis(1 + rng.below(8_000)))),
                "tick".into(),
            ];
        }
        5..9 => {
            Some(format!("take {} worker={} max=3 ttl=5s", rng.pick(&["q", "q", "p"]), rng.pick(&["v", "w"])))
        }
        9..14 => {
            attempt.map(|it| format!("settle {it} {}", rng.pick(&["ok", "ok", "ok", "retry", "refused"])))
        }
        14 => {
            Some(format!("trigger {}{}", rng.pick(&["a/export", "a/import"]), rng.pick(&["", " payload=1"])))
        }
        15 => Some(format!("timer {} set=k delay=1s", rng.pick(&["a/export", "a/import"]))),
        16 => attempt.map(|it| format!("rerun {it}")),
        17 => Some(format!("backfill a/export after={earlier} until={} again overlap=auto", shown(now))),
        18 => Some("steps".into()),
        _ => Some(rng.pick(&["leader node=2", "restart"]).to_owned()),
    };
    line.into_iter().collect()
}

/// Asserts that the spans of the successes leave no gap, and that those of attempts with their lease do not overlap. Returns
/// the number of seconds that were processed.
fn check_spans(runner: &Runner) -> u64 {
    let uid = runner.machine.named(&ScheduleName::parse("a/export").unwrap()).unwrap().uid;
    let is_run = |id: &FiringId| id.uid == uid && !runner.audit.exclusion.is_item(*id);
    // The span of each attempt, and whether it still has its lease.
    let mut attempts = BTreeMap::new();
    let (mut certain, mut all) = (Vec::new(), Vec::new());
    for (_, row) in &runner.rows {
        match &row.event {
            Event::AttemptStarted { firing, lease } if is_run(firing) => {
                let from = lease.last_success.0.unwrap_or(Timestamp::EPOCH);
                assert!(from <= firing.scheduled_at, "the span of {firing:?} ends before it begins");
                attempts.insert((*firing, lease.attempt), ((from, firing.scheduled_at), true));
            }
            Event::AttemptEnded { firing, attempt, report, outcome } if is_run(firing) => {
                let Some((span, has_lease)) = attempts.get_mut(&(*firing, *attempt)) else { continue };
                let is_success = matches!(outcome, AfterAttempt::End { state: FiringResult::Succeeded, .. })
                    && report.as_ref().is_some_and(|it| it.result == AttemptResult::Succeeded);
                all.extend(is_success.then_some(*span));
                certain.extend((is_success && *has_lease).then_some(*span));
                *has_lease = false;
            }
            Event::ReportedLate { firing, attempt, report, .. }
                if is_run(firing) && report.result == AttemptResult::Succeeded =>
            {
                all.push(attempts[&(*firing, *attempt)].0);
            }
            _ => {}
        }
    }
    certain.retain(|(from, to)| from < to);
    certain.sort_unstable();
    for pair in certain.windows(2) {
        assert!(pair[0].1 <= pair[1].0, "{pair:?} overlap");
    }
    all.sort_unstable();
    let mut processed = Timestamp::EPOCH;
    for (from, to) in all {
        assert!(from <= processed, "nothing has processed the time from {processed:?} to {from:?}");
        processed = processed.max(to);
    }
    processed.since(runner.rows[0].1.at).as_millis() / 1_000
}
