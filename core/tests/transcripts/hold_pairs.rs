//! Every kind of hold, and every kind of restore, with every kind of work.

use std::collections::BTreeSet;

use campanile_core::model::event::{AfterAttempt, Event, Subject};
use campanile_core::model::firing::{FiringId, FiringKind, FiringResult};
use campanile_core::query::hold::{Kind, Timers, Times};

use crate::transcripts::transcript::Runner;

/// What becomes of each kind of work. `-` is a pair that cannot occur.
///
/// `runs`: it starts in the hold. `waits`: it starts at the end. `stays`: it waits, and is still a timer. The others never start,
/// and a row of the ledger says so.
const FATES: &str = "
                    time      one-off   timer     retry     backfill  follow-up after     ping      every
Pause               skipped   skipped   stays     waits     runs      skipped   skipped   skipped   skipped
QueuePause          waits     waits     stays     waits     waits     waits     waits     runs      waits
Freeze              skipped   skipped   stays     waits     waits     waits     waits     skipped   skipped
FreezeWithCatchUp   waits     waits     stays     waits     waits     waits     waits     skipped   waits
Overlap             waits     waits     waits     waits     waits     waits     waits     -         waits
Key                 waits     waits     waits     waits     waits     waits     waits     -         runs
QueueLimit          waits     waits     waits     waits     waits     waits     waits     runs      waits
NamespaceLimit      skipped   skipped   runs      runs      runs      skipped   skipped   skipped   skipped
Upstream            -         -         runs      runs      -         runs      waits     -         -
Restore             runs      runs      runs      runs      runs      runs      runs      cancelled runs
RestoreAtMostOnce   unknown   unknown   unknown   -         runs      unknown   unknown   cancelled unknown
RestoreHeldThenRun  waits     waits     stays     waits     waits     waits     waits     skipped   waits
RestoreHeldThenSkip cancelled cancelled cancelled cancelled waits     waits     waits     skipped   cancelled
";

/// A kind of work of `a/x`, which is due at 12:00:10: its name, its definition, the lines before the hold, and those at its time.
type Work = (&'static str, &'static str, &'static str, &'static str);

const UPSTREAM_SUCCEEDS: &str = "take p\nsettle b/up scheduled_at=12:00:10 ok\ntick";
const WORK: [Work; 9] = [
    ("time", "queue=q every=1h anchor=12:00:10", "", ""),
    ("one-off", "queue=q at=12:00:10", "", ""),
    ("timer", "queue=q", "timer a/x set=k at=12:00:10", ""),
    (
        "retry",
        "queue=q",
        "trigger a/x\ntake q\nsettle a/x scheduled_at=12:00:00 retry not-before=12:00:10",
        "",
    ),
    (
        "backfill",
        "queue=q every=1h anchor=11:30:00",
        "",
        "backfill a/x after=11:00:00 until=11:45:00 overlap=queue_all\nsteps",
    ),
    ("follow-up", "queue=q", "put b/up queue=p at=12:00:10 on-success=a/x", UPSTREAM_SUCCEEDS),
    ("after", "queue=q after=b/up", "put b/up queue=p at=12:00:10", UPSTREAM_SUCCEEDS),
    ("ping", "ping=1m every=1h anchor=12:00:10", "", "ping a/x start"),
    ("every", "queue=q every=1h anchor=12:00:10 every-worker", "workers q added=w", ""),
];

/// A hold: what it adds to the definition, and the lines that begin and end it.
type Hold = (&'static str, &'static str, &'static str);

fn hold(kind: Kind) -> Hold {
    const OTHER_ENDS: &str = "settle a/other scheduled_at=12:00:01 ok";
    match kind {
        Kind::Pause => ("", "pause a/x", "resume a/x"),
        Kind::QueuePause => ("", "pause-queue q", "resume-queue q"),
        Kind::Freeze => ("", "freeze f namespace=a until=12:10:00", "delete-freeze f"),
        Kind::FreezeWithCatchUp => ("", "freeze f namespace=a until=12:10:00 catch-up", "delete-freeze f"),
        Kind::Overlap => (
            "overlap=queue_all",
            "trigger a/x overlap=allow\ntake q ttl=5m",
            "cancel a/x scheduled_at=12:00:01",
        ),
        Kind::Key => {
            ("overlap=queue_all lane=k", "put-queue q per-key=2\ntrigger a/other\ntake q ttl=5m", OTHER_ENDS)
        }
        Kind::QueueLimit => ("", "put-queue q max=1\ntrigger a/other\ntake q ttl=5m", OTHER_ENDS),
        Kind::NamespaceLimit => ("", "trigger a/other\ntake q ttl=5m\nlimit a firings=1", "limit a"),
        Kind::Upstream => {
            ("after=b/up,b/late", "", "trigger b/late\ntake p\nsettle b/late scheduled_at=12:00:20 ok")
        }
    }
}

/// The lost cluster is back at the time of the work.
const RESTORES: [(&str, Hold); 4] = [
    ("Restore", ("", "back-up\nclock 12:00:10\nrestore", "")),
    ("RestoreAtMostOnce", ("at-most-once", "back-up\nclock 12:00:10\nrestore", "")),
    ("RestoreHeldThenRun", ("", "back-up\nclock 12:00:10\nrestore hold", "release")),
    ("RestoreHeldThenSkip", ("", "back-up\nclock 12:00:10\nrestore hold", "release skip")),
];

fn firing_of(event: &Event) -> Option<FiringId> {
    if let Subject::Firing(id) = event.subject() { Some(id) } else { None }
}

fn fate((more, begin, end): Hold, (name, definition, before, at_its_time): Work) -> &'static str {
    if (name, more) == ("retry", "at-most-once") {
        return "-";
    }
    // With a strict rule, no other run starts while one waits for its retry.
    let (more, begin) = match (name, more) {
        ("retry", "overlap=queue_all") => ("overlap=auto", "trigger a/x\ntake q ttl=5m"),
        _ => (more, begin),
    };
    let mut runner = Runner::default();
    let mut run = |lines: &str| -> Vec<Event> {
        let first = runner.rows.len();
        lines.lines().filter(|line| !line.is_empty()).for_each(|line| drop(runner.run(line)));
        runner.verify();
        runner.rows[first..].iter().map(|(_, row)| row.event.clone()).collect()
    };
    run("clock 11:59:59\nleader\nput b/up queue=p\nput b/late queue=p\nput a/other queue=q lane=k");
    let Some(Event::Defined { uid, .. }) = run(&format!("put a/x {more} {definition}")).first().cloned()
    else {
        return "-";
    };
    run(&format!("clock 12:00:00\n{before}\nclock 12:00:01"));
    let begun = run(begin);
    let is_blocker = |event: &Event| matches!(event, Event::AttemptStarted { .. });
    let blockers: BTreeSet<_> = begun.iter().filter(|it| is_blocker(it)).filter_map(firing_of).collect();
    let held = [
        begun.into_iter().filter(|it| !is_blocker(it)).collect(),
        run(&format!("clock 12:00:10\ntick\n{at_its_time}\ntake q max=9")),
    ]
    .concat();
    let after = run(&format!("clock 12:00:20\n{end}\ndrain\ndrain"));

    let is_work = |event: &&Event| firing_of(event).is_none_or(|id| id.uid == uid && !blockers.contains(&id));
    let has = |events: &[Event], test: &dyn Fn(&Event) -> bool| {
        events.iter().filter(is_work).filter(|it| test(it)).count()
    };
    let all = [&held[..], &after[..]].concat();
    let starts = |events| has(events, &|it| matches!(it, Event::AttemptStarted { .. }));
    let ends_as = |result| {
        has(
            &all,
            &|it| matches!(it, Event::AttemptEnded { outcome: AfterAttempt::End { state, .. }, .. } if *state == result),
        ) > 0
    };
    let has_fired = has(&held, &|it| matches!(it, Event::Fired { kind: FiringKind::Timer(_), .. })) > 0;
    match (starts(&held), starts(&after)) {
        (1, 0) => "runs",
        (0, 1) if name == "timer" && !has_fired => "stays",
        (0, 1) => "waits",
        (0, 0) if ends_as(FiringResult::Unknown) => "unknown",
        (0, 0) if all.iter().any(|it| matches!(it, Event::Cancelled { .. })) => "cancelled",
        (0, 0)
            if all.iter().any(|it| matches!(it, Event::Skipped { .. } | Event::FollowUpDropped { .. })) =>
        {
            "skipped"
        }
        // It runs as a follow-up, and again for its period.
        (1, 1) if more.contains("after") => "runs",
        _ => "WRONG",
    }
}

#[test]
#[ignore = "slow"]
fn every_pair_of_a_hold_and_a_kind_of_work_has_its_fate() {
    let holds = Kind::ALL.iter().map(|kind| (format!("{kind:?}"), hold(*kind)));
    let line = |name: &str, cells: [&str; 9]| {
        let cells: String = cells.iter().map(|cell| format!("{cell:10}")).collect();
        format!("{name:20}{}\n", cells.trim_end())
    };
    let all = holds.chain(RESTORES.map(|(name, hold)| (name.to_owned(), hold)));
    let lines: String = all.map(|(name, hold)| line(&name, WORK.map(|work| fate(hold, work)))).collect();
    let table = format!("\n{}{lines}", line("", WORK.map(|work| work.0)));
    assert!(table == FATES, "{table}");
}

#[test]
fn the_machine_does_what_the_table_of_holds_says() {
    let [time, one_off, timer, retry, _, _, after, ..] = WORK;
    for kind in Kind::ALL {
        let (effects, hold) = (kind.effects(), hold(*kind));
        let of_time = if effects.times == Times::Skipped { "skipped" } else { "waits" };
        let of_timer = match effects.timers {
            Timers::Stay => "stays",
            Timers::Wait => "waits",
            Timers::Run => "runs",
        };
        let of_retry = if effects.delays_retries { "waits" } else { "runs" };
        // A schedule with `after` has periods in place of times.
        let times = if *kind == Kind::Upstream { [after, after] } else { [time, one_off] };
        for (work, expected) in
            times.map(|work| (work, of_time)).into_iter().chain([(timer, of_timer), (retry, of_retry)])
        {
            assert_eq!(fate(hold, work), expected, "{kind:?} and {}", work.0);
        }
    }
}

#[test]
fn the_manual_shows_the_table_of_holds() {
    let row = |kind: &Kind| {
        let effects = kind.effects();
        let times = match effects.times {
            Times::Skipped => "skipped",
            Times::CatchUp => "`catch_up` decides at the end",
            Times::Wait => "wait",
            Times::Overlap => "`overlap` decides",
        };
        let timers = match effects.timers {
            Timers::Stay => "stay timers",
            Timers::Wait => "fire, and wait",
            Timers::Run => "run",
        };
        let retries = if effects.delays_retries { "wait" } else { "run" };
        let deadlines = if effects.deadlines_run { "run" } else { "begin afterwards" };
        let health = if effects.excuses { "`held`" } else { "by its results" };
        format!("| {times} | {timers} | {retries} | {deadlines} | {health} |")
    };
    let page = include_str!("../../../docs/reference/schedules.md");
    let shown = page
        .lines()
        .skip_while(|line| !line.starts_with("| Hold |"))
        .skip(2)
        .take_while(|line| !line.is_empty());
    let shown: Vec<&str> = shown.map(|line| &line[1 + line[1..].find('|').unwrap()..]).collect();
    assert_eq!(shown, Kind::ALL.iter().map(row).collect::<Vec<_>>());
}
