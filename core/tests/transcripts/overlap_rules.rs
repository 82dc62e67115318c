//! Overlap rules under random edits, removals, triggers, cancellations and lost workers. No firing waits without a
//! reason, and no two firings run together against the rules. Once the load stops, every firing runs.
//!
//! `SEEDS=5000 cargo test --test core_tests transcripts::overlap_rules` runs more seeds, `SEED=n` runs one.
//! Each failure prints its seed.

#![allow(clippy::print_stdout)]

use std::collections::{BTreeMap, BTreeSet};

use crate::seed::seeds;
use crate::transcripts::transcript::Runner;
use campanile_core::machine::Machine;
use campanile_core::model::firing::{ConcurrencyGroup, Firing, FiringId, Phase};
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::timestamp_text;
use campanile_testkit::seed::Rng;

const NAMES: [&str; 4] = ["a", "b", "c", "d"];
/// Modes that keep firings from running together.
const EXCLUSIVE_MODES: [&str; 5] = ["skip", "queue_one", "queue_all", "replace", "terminate"];

#[test]
fn firings_never_wait_without_a_reason_or_overlap_against_the_rules() {
    for seed in seeds(100) {
        println!("seed {seed}");
        let mut rng = Rng::new(seed);
        // Half of the runs never use `allow`. In these, two firings that run together are an error.
        let may_overlap = rng.below(2) == 0;
        let mut runner = Runner::default();
        let mut now = Timestamp::from_millis(1_767_268_800_000);
        let mut commands = vec![format!("clock {}", timestamp_text(now)), "leader node=1".to_owned()];
        commands.iter().for_each(|line| drop(runner.run(line)));
        for _ in 0..150 {
            for line in next_commands(&mut rng, &runner.machine, &mut now, may_overlap) {
                commands.push(line);
                runner.run(&commands[commands.len() - 1]);
                let violation = violation(&runner.machine, may_overlap);
                assert!(violation.is_none(), "seed {seed}: {}\n{}", violation.unwrap(), commands.join("\n"));
            }
        }
        finish_all(&mut runner, now);
        let left: Vec<FiringId> = runner.machine.live_firings().map(|firing| firing.id).collect();
        assert!(left.is_empty(), "seed {seed}: {left:?} never ran\n{}", commands.join("\n"));
    }
}

/// Returns random commands for the next step.
fn next_commands(rng: &mut Rng, machine: &Machine, now: &mut Timestamp, may_overlap: bool) -> Vec<String> {
    let mode = if may_overlap && rng.below(4) == 0 { "allow" } else { rng.pick(&EXCLUSIVE_MODES) };
    let name = rng.pick(&NAMES);
    let known =
        machine.named(&campanile_core::model::definition::ScheduleName::parse(name).unwrap()).is_some();
    match rng.below(12) {
        0 | 1 => {
            let lane = rng.pick(&["", "", " lane=x", " lane=y"]);
            let done = rng.pick(&["", "", " max-firings=3 delete-when-done"]);
            let every = rng.pick(&["3s", "5s", "8s"]);
            vec![format!("put {name} every={every} overlap={mode} queue-limit=3 attempts=2{lane}{done}")]
        }
        2 if rng.below(3) == 0 => vec![format!("delete {name}")],
        3 if known => vec![format!("trigger {name} overlap={mode}")],
        4 if known => vec![format!("trigger {name}")],
        5 | 6 => vec![format!("begin lease={}s", 1 + rng.below(9))],
        7 | 8 => settle_one(rng, machine),
        9 => cancel_one(rng, machine),
        10 if known => vec![rng.pick(&["pause ", "resume ", "park "]).to_owned() + name],
        _ => {
            *now = *now + Span::from_millis(1 + rng.below(6_000));
            vec![format!("clock {}", timestamp_text(*now)), "tick".to_owned()]
        }
    }
}

fn settle_one(rng: &mut Rng, machine: &Machine) -> Vec<String> {
    let running: Vec<_> =
        machine.live_firings().filter(|firing| matches!(firing.phase, Phase::Running(_))).cloned().collect();
    let result = rng.pick(&["ok", "retry", "refused", "stopped", "gone"]);
    let settle = |firing: &Firing| format!("settle {} attempt={} {result}", which(firing), firing.attempt);
    pick(rng, &running).map(|firing| settle(firing)).into_iter().collect()
}

fn cancel_one(rng: &mut Rng, machine: &Machine) -> Vec<String> {
    let firings: Vec<_> = machine.live_firings().cloned().collect();
    pick(rng, &firings).map(|firing| format!("cancel {}", which(firing))).into_iter().collect()
}

fn pick<'a, T>(rng: &mut Rng, from: &'a [T]) -> Option<&'a T> {
    if from.is_empty() { None } else { from.get(rng.below(from.len() as u64) as usize) }
}

fn which(firing: &Firing) -> String {
    format!("it uid={} scheduled_at={}", firing.id.uid, timestamp_text(firing.id.scheduled_at))
}

/// Returns an error if a firing waits although it could begin, or if two run that should not.
fn violation(machine: &Machine, may_overlap: bool) -> Option<String> {
    let mut waiting: BTreeMap<ConcurrencyGroup, Vec<&Firing>> = BTreeMap::new();
    let mut running: BTreeMap<ConcurrencyGroup, u32> = BTreeMap::new();
    let mut busy: BTreeMap<ScheduleUid, u32> = BTreeMap::new();
    for firing in machine.live_firings().filter(|it| !it.is_on_hold.0 || it.lease().is_some()) {
        if firing.phase == Phase::Blocked {
            waiting.entry(firing.concurrency_group()).or_default().push(firing);
        } else {
            *running.entry(firing.concurrency_group()).or_default() += 1;
            *busy.entry(firing.id.uid).or_default() += 1;
        }
    }
    // An edit or a resume can bring together firings that are ready. They still get no lease at the same time.
    let is_unchanged =
        |it: &Firing| machine.schedule(it.id.uid).is_some_and(|own| own.updated_index < it.decided.index);
    // A repeated pause changes no schedule, but holds the triggers since the first one.
    let is_active = |it: &Firing| it.phase != Phase::Blocked && !it.is_on_hold.0 && is_unchanged(it);
    let has_lease = |it: &Firing| it.lease().is_some();
    for (index, one) in machine.live_firings().enumerate().filter(|_| !may_overlap) {
        let is_rival =
            |it: &Firing| it.id.uid == one.id.uid || it.concurrency_group() == one.concurrency_group();
        let runs_beside = |it: &Firing| has_lease(one) && has_lease(it) || is_active(one) && is_active(it);
        if let Some(other) = machine.live_firings().take(index).find(|it| is_rival(it) && runs_beside(it)) {
            return Some(format!("two run at once: {:?} and {:?}", one.id, other.id));
        }
    }
    let schedules = |firings: &Vec<&Firing>| firings.iter().map(|it| it.id.uid).collect();
    let groups = waiting.iter().map(|(group, firings)| (group.clone(), schedules(firings))).collect();
    let group = waiting_without_cause(groups, &running.into_keys().collect(), busy.into_keys().collect())?;
    Some(format!("{:?} wait in {group:?}, but nothing blocks them", waiting[&group]))
}

/// Returns a group whose wait does not lead back to a running firing. `waiting` has the schedules that wait in each group.
///
/// After an edit of its key, a schedule has firings in several groups, and they keep their order. So one can wait for
/// another group, and the rest of its own group waits too.
fn waiting_without_cause(
    mut waiting: BTreeMap<ConcurrencyGroup, Vec<ScheduleUid>>,
    running: &BTreeSet<ConcurrencyGroup>,
    mut held: BTreeSet<ScheduleUid>,
) -> Option<ConcurrencyGroup> {
    while let Some((group, schedules)) = waiting
        .iter()
        .find(|(group, uids)| running.contains(group) || uids.iter().any(|uid| held.contains(uid)))
    {
        held.extend(schedules);
        waiting.remove(&group.clone());
    }
    waiting.into_keys().next()
}

#[test]
fn a_chain_of_waits_must_end_at_a_running_firing() {
    let [a, b, c] = [1, 2, 3].map(ScheduleUid);
    let waiting = BTreeMap::from([
        (ConcurrencyGroup::Own(a), vec![a]),
        (ConcurrencyGroup::Key("k".into()), vec![b, a]),
    ]);
    let while_running =
        |uid| waiting_without_cause(waiting.clone(), &[ConcurrencyGroup::Own(uid)].into(), [uid].into());
    assert_eq!(while_running(b), None);
    assert!(while_running(c).is_some());
}

/// Stops creating firings, and lets all that begin succeed.
fn finish_all(runner: &mut Runner, now: Timestamp) {
    for name in NAMES {
        runner.run(&format!("put {name} every=24h overlap=skip"));
        runner.run(&format!("pause {name} waiting=run"));
    }
    let mut now = now;
    for _ in 0..200 {
        now = now + Span::from_secs(15);
        runner.run(&format!("clock {}", timestamp_text(now)));
        runner.run("tick");
        runner.run("begin");
        let running: Vec<_> = runner
            .machine
            .live_firings()
            .filter(|it| matches!(it.phase, Phase::Running(_)))
            .cloned()
            .collect();
        for firing in running {
            runner.run(&format!("settle {} attempt={} ok", which(&firing), firing.attempt));
        }
    }
}
