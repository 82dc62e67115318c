//! A queue treats commands and webhooks alike: the same script starts the same firings at the same times with both.
//!
//! The script avoids the differences that the reference lists under "Webhooks and workers in a queue".

#![allow(clippy::print_stderr)]

use std::collections::BTreeMap;

use campanile_core::machine::Machine;
use campanile_core::model::definition::Overlap;
use campanile_core::model::event::Event;
use campanile_core::model::firing::{Firing, FiringId};
use campanile_core::model::queue::QueueOrder;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_testkit::seed::Rng;
use campanile_testkit::step::missed_run;

use crate::seed;
use crate::transcripts::transcript::Runner;
use crate::transcripts::transcript::verbs::firing_words;

const NAMES: [&str; 6] = ["a/x", "a/y", "a/z", "b/x", "b/y", "c/x"];
const STEPS: usize = 250;

#[test]
fn commands_and_webhooks_start_in_the_same_order_and_at_the_same_times() {
    let mut starts = 0;
    let seeds = seed::seeds(1_000);
    for seed in &seeds {
        eprintln!("SEED={seed}");
        starts += run(&mut Rng::new(*seed));
    }
    assert!(starts > 20 * seeds.len(), "only {starts} starts");
}

/// Runs a random script with both kinds of target, and returns the number of starts.
fn run(rng: &mut Rng) -> usize {
    let mut workers = Runner::default();
    let mut nodes = Runner::default();
    let mut fairness = Fairness::default();
    let mut script =
        vec![format!("tables {}", rng.pick(&[8, 1_000])), "clock 12:00:00".into(), "leader".into()];
    script.push(settings(rng));
    script.extend(NAMES.map(|name| put(rng, name)));
    let mut starts = 0;
    for step in 0..STEPS {
        if step == script.len() {
            script.push(next_line(rng, &workers.machine));
        }
        let line = &script[step];
        // The leader has ended the overdue firings by then. Otherwise a node would find them only with its request.
        if line.starts_with("LEASE") {
            assert_eq!(execute(&mut workers, "tick"), execute(&mut nodes, "tick"));
        }
        let before = workers.machine.clone();
        let by_workers = execute(
            &mut workers,
            &line.replace("TARGET", "queue=q command").replace("LEASE", "take q ttl=1h"),
        );
        let by_nodes =
            execute(&mut nodes, &line.replace("TARGET", "via=q").replace("LEASE", "send q lease=1h"));
        assert_eq!(
            by_workers,
            by_nodes,
            "commands and webhooks differ after:\n{}",
            script[..=step].join("\n")
        );
        if line.starts_with("put-queue") {
            fairness = Fairness::default();
        }
        let started: Vec<_> = by_workers.iter().filter(|it| it.0 == "started").map(|it| it.1).collect();
        if let Err(why) = fairness.check(&before, &started, workers.now()) {
            panic!("{why} after:\n{}", script[..=step].join("\n"));
        }
        starts += started.len();
        workers.clock =
            workers.now() + Span::from_millis(1 + rng.below(400) + 9_000 * u64::from(rng.percent(3)));
        nodes.clock = workers.clock;
    }
    workers.run("restart");
    nodes.run("restart");
    starts
}

/// Returns the firings that a line has created, started and skipped.
fn execute(runner: &mut Runner, line: &str) -> Vec<(&'static str, FiringId, Timestamp)> {
    let first = runner.rows.len();
    runner.execute(line);
    let rows = runner.rows[first..].iter().filter_map(|(_, row)| match &row.event {
        Event::Fired { firing, .. } => Some(("fired", *firing, row.at)),
        Event::AttemptStarted { firing, .. } => Some(("started", *firing, row.at)),
        event => missed_run(event).map(|firing| ("skipped", firing, row.at)),
    });
    rows.collect()
}

fn next_line(rng: &mut Rng, machine: &Machine) -> String {
    let name = rng.pick(&NAMES);
    let running: Vec<_> = machine.live_firings().filter(|firing| firing.lease().is_some()).collect();
    match rng.below(100) {
        0..25 => format!("LEASE max={}", rng.pick(&[1, 1, 2, 9])),
        25..55 if !running.is_empty() => {
            let firing = rng.pick(&running);
            let result = rng.pick(&["ok", "ok", "ok", "retry", "refused"]);
            format!("settle {} attempt={} {result}", firing_words(machine, firing.id), firing.attempt)
        }
        25..70 => "tick".into(),
        70..82 => format!("trigger {name}"),
        82..90 => format!("timer {name} set=k1,k2,k3,k4 delay=0s"),
        90..93 => settings(rng),
        93..95 => put(rng, name),
        95..98 => rng.pick(&["pause-queue q", "resume-queue q", "resume-queue q", "resume-queue q"]).into(),
        _ => rng.pick(&["restart", "leader node=2"]).into(),
    }
}

fn settings(rng: &mut Rng) -> String {
    let order = rng.pick(&["fair", "fair", "fifo"]);
    let rate = rng.pick(&["", "", " rate=3/1s", " rate=2/1s burst=1", " rate=5/2s burst=9"]);
    let limits = rng.pick(&["", "", " max=1", " max=4", " per-key=2", " max=4 per-key=2", " namespace=a"]);
    format!("put-queue q order={order}{rate}{limits}")
}

fn put(rng: &mut Rng, name: &str) -> String {
    let times = rng.pick(&[
        "",
        " every=2s",
        " every=5s",
        " every=3s catch-up=latest in-queue",
        " every=7s window=8s in-queue",
    ]);
    let priority = rng.pick(&["", "", "", "", " priority=1", " priority=-1"]);
    // An edit to a strict rule leaves several firings ready. A node learns only from a second request which one can start.
    let is_strict = ["a/z", "b/y"].contains(&name);
    let overlap =
        rng.pick(if is_strict { &[" overlap=queue_all", " overlap=skip"] } else { &["", " lane=k"] });
    format!("put {name} TARGET queue-limit=10000{times}{priority}{overlap}")
}

/// The promise of the order: higher priorities come first. With `fifo`, the oldest firing does. With `fair`, no namespace gets two
/// leases while another waits, and no schedule does within its namespace.
#[derive(Default)]
struct Fairness {
    leases: usize,
    /// The number and the time of the last lease.
    of_namespace: BTreeMap<String, (usize, Timestamp)>,
    of_schedule: BTreeMap<ScheduleUid, (usize, Timestamp)>,
}

impl Fairness {
    fn check(&mut self, before: &Machine, started: &[FiringId], now: Timestamp) -> Result<(), String> {
        let settings = before.queue_settings("q");
        let namespace =
            |firing: &Firing| before.schedule(firing.id.uid).expect("none is deleted").name.namespace();
        let priority = |firing: &Firing| firing.definition.target.queue_target().expect("a command").priority;
        for (index, id) in started.iter().enumerate() {
            let chosen = before.firing(*id).expect("it has waited");
            // Nothing but the order holds these, and a lease does not cancel them.
            let free = before.live_firings().filter(|it| {
                !started[..=index].contains(&it.id)
                    && it.definition.concurrency_key.is_none()
                    && it.definition.policy.overlap == Overlap::Allow
                    && it.begin_by > now
                    && settings.namespaces.0.includes(namespace(it))
            });
            for (other, since) in free.filter_map(|it| Some((it, it.ready_at().filter(|at| *at <= now)?))) {
                let is_second = |own: Option<&(usize, Timestamp)>, rival: Option<&(usize, Timestamp)>| {
                    own.is_some_and(|own| own.1 > since && rival.is_none_or(|rival| rival.0 < own.0))
                };
                // Other firings get every second lease in a flood of timers, and a run keeps the position of one that it replaces.
                let may_pass =
                    other.timer.0.is_some() && chosen.timer.0.is_none() || chosen.queued_since.0.is_some();
                let is_passed_over = match settings.order.0 {
                    _ if priority(other) != priority(chosen) => priority(other) > priority(chosen),
                    Some(QueueOrder::Fair) if namespace(other) != namespace(chosen) => is_second(
                        self.of_namespace.get(namespace(chosen)),
                        self.of_namespace.get(namespace(other)),
                    ),
                    _ if may_pass => false,
                    Some(QueueOrder::Fair) if other.id.uid != id.uid => {
                        is_second(self.of_schedule.get(&id.uid), self.of_schedule.get(&other.id.uid))
                    }
                    _ => Some(since) < chosen.ready_at(),
                };
                if is_passed_over {
                    return Err(format!("{id:?} has started before {:?}", other.id));
                }
            }
            self.leases += 1;
            self.of_namespace.insert(namespace(chosen).to_owned(), (self.leases, now));
            self.of_schedule.insert(id.uid, (self.leases, now));
        }
        Ok(())
    }
}
