//! Measures how long a leader needs to catch up after an outage, without consensus and disks.
//!
//! Two cases: a schedule that missed every second of a year, and a million schedules that missed an hour while a
//! thousand others fire every second. Time advances by the time that planning and applying take.

use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use campanile_core::machine::command::{Operation, Tick};
use campanile_core::model::definition::{CatchUp, CatchUpMode, Definition, Policy, Target, Webhook};
use campanile_core::model::event::{Event, EventRow};
use campanile_core::model::firing::FiringId;
use campanile_core::plan::{Planner, PlannerOptions};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::parse_timestamp;
use campanile_core::recurrence::spec::{CronSpec, Exclusion, Spec};
use campanile_testkit::leader::Leader;
use campanile_testkit::values::{cron, every};

use crate::Plan;
use crate::report::Report;

const SCHEDULES: usize = 1_000_000;
const HEALTHY: usize = 1_000;

pub(crate) fn measure(plan: &Plan, report: &mut Report) -> Result<()> {
    year(report)?;
    million(plan, report)
}

/// Starts a leader with half of the ticker's own limit, because a log entry holds only this many decisions about missed times.
pub(crate) fn leader_at(start: Timestamp) -> Leader {
    let options = PlannerOptions { instants_per_tick: 1_500, ..PlannerOptions::default() };
    Leader { planner: Planner::new(options), ..Leader::at(start) }
}

/// Decides 31,536,000 missed times with one command.
fn year(report: &mut Report) -> Result<()> {
    let start = parse_timestamp("2025-01-01T00:00:00Z").context("a valid time")?;
    let end = parse_timestamp("2026-01-01T00:00:00Z").context("a valid time")?;
    let seconds = || cron("* * * * * *", "UTC");
    let lunch = Exclusion::Cron(Box::new(CronSpec::new("* 12 * * *", "Europe/Berlin")));
    for (name, specs, exclude) in [
        ("year_of_seconds_ms", vec![seconds()], vec![]),
        ("year_of_a_union_ms", vec![seconds(), cron("*/7 * * * *", "Europe/Berlin")], vec![lunch]),
    ] {
        let mut runs = Vec::new();
        let mut rows = 0;
        for _ in 0..7 {
            let mut leader = leader_at(start);
            leader.put(start, "job", definition(specs.clone(), exclude.clone(), None));
            let began = Instant::now();
            let tick = leader.planner.tick(&leader.machine, end).context("a year is due")?;
            leader.commit(end, Operation::Tick(tick));
            rows = skips(&leader.take_rows());
            runs.push(began.elapsed().as_secs_f64() * 1e3);
        }
        ensure!(rows < 10, "{rows} rows of skips");
        let how =
            format!("planned and applied: {rows} rows of skips, and the newest 1,000 and the last 30 s fire");
        report.add(name, "ms", runs, how);
    }
    Ok(())
}

fn million(plan: &Plan, report: &mut Report) -> Result<()> {
    let count = plan.scaled(SCHEDULES);
    let start = parse_timestamp("2026-01-01T00:00:30Z").context("a valid time")?;
    let outage_ends = start + Span::from_secs(3_600);
    let mut leader = leader_at(start);
    let missed = definition(vec![cron("* * * * *", "Europe/Berlin")], vec![], Some(Span::from_secs(60)));
    for n in 0..count {
        leader.put(start, &format!("missed-{n}"), missed.clone());
        leader.rows.clear();
    }
    let healthy = definition(vec![every(1)], vec![], Some(Span::from_secs(60)));
    for n in 0..HEALTHY {
        leader.put(outage_ends, &format!("healthy-{n}"), healthy.clone());
        leader.rows.clear();
    }
    let first_healthy = leader.machine.applied().0 - HEALTHY as u64;
    let (began, mut busy) = (Instant::now(), 0.0);
    let (mut lateness, mut ticks, mut largest) = (Vec::new(), 0_u64, 0);
    // Time advances by the time that was used; an idle leader sleeps until the next second.
    let (mut slept, mut first_idle) = (Span::ZERO, None);
    let caught_up = loop {
        let now = outage_ends + Span::from_millis(began.elapsed().as_millis() as u64) + slept;
        let Some(tick) = leader.planner.tick(&leader.machine, now) else {
            let next = leader.machine.due().next_tick().context("something is due next")?;
            if next > outage_ends
                && leader
                    .machine
                    .due()
                    .schedules_from(Timestamp::EPOCH)
                    .next()
                    .is_some_and(|(at, _)| at > now)
            {
                let caught_up = *first_idle.get_or_insert(busy);
                // A short catch-up ends before the healthy schedules are due for the first time.
                if now >= outage_ends + Span::from_secs(1) {
                    break caught_up;
                }
            }
            slept = Span::from_millis(slept.as_millis() + next.since(now).as_millis());
            continue;
        };
        let turn = Instant::now();
        largest = largest.max(size_of(&tick));
        leader.commit(now, Operation::Tick(tick));
        let rows = leader.take_rows();
        busy = began.elapsed().as_secs_f64();
        ticks += 1;
        let at = now + Span::from_millis(turn.elapsed().as_millis() as u64);
        let on_time = fired(&rows).filter(|firing| firing.uid.0 > first_healthy);
        lateness.extend(on_time.map(|firing| at.since(firing.scheduled_at).as_millis() as f64));
    };
    ensure!(!lateness.is_empty(), "the healthy ones fired");
    lateness.sort_by(f64::total_cmp);
    let at = |part: f64| lateness[((lateness.len() - 1) as f64 * part) as usize];
    let how = format!(
        "{count} minutely schedules after an hour, {ticks} ticks of at most {largest} scheduled times"
    );
    report.add("million_caught_up_s", "s", vec![caught_up], how);
    let how =
        format!("{HEALTHY} schedules of every second meanwhile; p50 {:.0}, max {:.0}", at(0.5), at(1.0));
    report.add("healthy_lateness_p99_ms", "ms", vec![at(0.99)], how);
    Ok(())
}

fn skips(rows: &[EventRow]) -> usize {
    rows.iter().filter(|row| matches!(row.event, Event::Skipped { .. })).count()
}

fn fired(rows: &[EventRow]) -> impl Iterator<Item = FiringId> + '_ {
    rows.iter().filter_map(|row| match &row.event {
        Event::Fired { firing, .. } => Some(*firing),
        _ => None,
    })
}

fn size_of(tick: &Tick) -> usize {
    let decisions = tick.decisions.iter().map(|decision| decision.fire.len() + decision.skips.len());
    tick.on_time.len() + decisions.sum::<usize>()
}

fn definition(specs: Vec<Spec>, exclude: Vec<Exclusion>, window: Option<Span>) -> Arc<Definition> {
    let target = Target::Webhook(Box::new(Webhook::new("http://127.0.0.1:9/")));
    let policy = Policy { catch_up: CatchUp::new(CatchUpMode::All, window), ..Policy::default() };
    Arc::new(Definition {
        exclude: exclude.into(),
        policy: Arc::new(policy),
        ..Definition::new(specs, target)
    })
}
