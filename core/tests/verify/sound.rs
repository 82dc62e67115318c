//! Random worlds: the verifier finds no violation in their ledgers, and finds a decision that is removed, doubled or
//! moved.

use std::collections::BTreeMap;

use campanile_core::model::event::{Event, EventRow, SkipReason};
use campanile_core::model::firing::FiringKind;
use campanile_core::plan::PlannerOptions;
use campanile_core::primitives::id::LogIndex;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::verify::{Report, Scope, Verifier};
use campanile_testkit::seed::Rng;

use crate::seed::seeds;
use crate::verify::ledger::{Ledger, ledger_of, push_all, verify, verify_in};
use crate::verify::wide::wide;
use crate::world::{World, history};

fn random_ledger(seed: u64) -> Ledger {
    // Every other cluster has a very short failover grace, and a low catch-up limit.
    let hasty = PlannerOptions {
        failover_grace: Span::from_secs(1),
        max_catch_up: 2,
        instants_per_tick: 40,
        ..PlannerOptions::default()
    };
    let options = if seed.is_multiple_of(2) { PlannerOptions::default() } else { hasty };
    let mut world = World::rough(seed);
    world.options = options;
    let mut rng = Rng::new(seed);
    world.run(&if seed.is_multiple_of(4) { history(&mut rng) } else { wide(&mut rng) });
    ledger_of(&world)
}

fn assert_clean(seed: u64, report: &Report) {
    assert!(report.is_clean(), "SEED={seed}: {:#?}", report.violations);
    assert_eq!(report.counts.unverified, 0, "SEED={seed}: all of it can be verified");
}

#[test]
fn the_verifier_accepts_valid_ledgers_and_detects_changed_rows() {
    let mut reasons = BTreeMap::new();
    let (mut tried, mut undetected) = (0, 0);
    for seed in seeds(60) {
        println!("SEED={seed}");
        let ledger = random_ledger(seed);
        let report = verify(&ledger);
        assert_clean(seed, &report);
        assert_clean(seed, &verify_in(Scope::default(), &ledger));
        assert_eq!(report.counts.pending, 0, "SEED={seed}: the world ticked to its end");
        report
            .counts
            .skipped
            .iter()
            .for_each(|(reason, count)| *reasons.entry(*reason).or_insert(0) += count);
        let mut rng = Rng::new(seed ^ 0xbad);
        for _ in 0..8 {
            tried += 1;
            undetected += u64::from(!is_found(seed, &ledger, &mut rng));
        }
    }
    println!("{reasons:?}; {undetected} of {tried} cannot be detected from the ledger");
    if seeds(60).len() >= 20 {
        // New seeds can miss a rare reason by chance, so fixed ones follow until each has been verified.
        for seed in 1..=60 {
            if reasons.len() < 7 {
                let report = verify(&random_ledger(seed));
                assert_clean(seed, &report);
                reasons.extend(report.counts.skipped);
            }
        }
        assert_eq!(reasons.len(), 7, "only {reasons:?} were skipped");
    }
    // The quick suite tries only eight changes.
    assert!(undetected <= (tried / 20).max(2), "{undetected} of {tried} changes cannot be detected");
}

/// Changes one decision at random. Returns whether the ledger can show the change.
fn is_found(seed: u64, ledger: &Ledger, rng: &mut Rng) -> bool {
    let decisions: Vec<usize> =
        (0..ledger.len()).filter(|row_index| is_decision(&ledger[*row_index].1)).collect();
    let Some(row_index) =
        (!decisions.is_empty()).then(|| decisions[rng.below(decisions.len() as u64) as usize])
    else {
        return true;
    };
    let mut other = ledger.clone();
    let how = match rng.below(3) {
        0 => {
            other.remove(row_index);
            "taken out"
        }
        1 => {
            let later = row_index + rng.below((other.len() - row_index) as u64) as usize;
            let (index, at) = (other[later].0, other[later].1.at);
            let copy = EventRow { at, ..other[row_index].1.clone() };
            other.insert(later + 1, (index, copy));
            "doubled"
        }
        _ => {
            move_by(&mut other[row_index].1, Span::from_millis(1_000 * rng.below(3) + 1));
            "moved"
        }
    };
    if !verify(&other).is_clean() {
        return true;
    }
    let is_alone = how == "taken out" && is_undetectable_skip(ledger, row_index);
    assert!(is_alone, "SEED={seed}: {how}, and not found: {row_index} {:?}", ledger[row_index]);
    false
}

fn is_decision(row: &EventRow) -> bool {
    matches!(
        row.event,
        Event::Fired { kind: FiringKind::Scheduled | FiringKind::CatchUp, .. } | Event::Skipped { .. }
    )
}

fn move_by(row: &mut EventRow, span: Span) {
    match &mut row.event {
        Event::Fired { firing, .. } => firing.scheduled_at = firing.scheduled_at - span,
        Event::Skipped { from, to, .. } => (*from, *to) = (*from - span, *to - span),
        _ => {}
    }
}

/// Returns whether the ledger can be valid without this skip. One such skip is the last before a rule pauses or fails
/// its schedule: until the next edit, its times then appear to belong to the pause. Another is the skip of a pause
/// after the schedule has reached its maximum of firings. The last is that of a single time which a backfill runs before
/// the next decision, because the backfill could have decided it.
fn is_undetectable_skip(ledger: &[(LogIndex, EventRow)], row_index: usize) -> bool {
    let row = &ledger[row_index].1;
    let Event::Skipped { uid, reason, from, to, .. } = row.event else { return false };
    let is_of_it = |row: &&EventRow| row.event.uid() == Some(uid);
    let before = ledger[..row_index].iter().map(|(_, row)| row).filter(is_of_it);
    let mut most = before.filter_map(|row| match &row.event {
        Event::Defined { definition, .. } => Some(definition.max_firings),
        _ => None,
    });
    if reason == SkipReason::PausedGap && most.next_back().flatten().is_some() {
        return true;
    }
    let mut after = ledger[row_index + 1..].iter().map(|(_, row)| row).filter(is_of_it);
    let hides_it = |row: &EventRow| match row.event {
        Event::Fired { firing, kind: FiringKind::Backfill(_), .. } => from == to && firing.scheduled_at == to,
        _ => matches!(row.event, Event::Paused { .. } | Event::Errored { .. }),
    };
    let next = after.find(|row| is_decision(row) || hides_it(row));
    next.is_some_and(|row| !is_decision(row))
}

#[test]
fn a_ledger_that_starts_at_a_checkpoint_can_be_verified() {
    let mut began = 0;
    for seed in seeds(60) {
        println!("SEED={seed}");
        let ledger = random_ledger(seed);
        let begins = |(_, row): &(LogIndex, EventRow)| matches!(row.event, Event::CheckpointStarted { .. });
        for row_index in (1..ledger.len()).filter(|row_index| begins(&ledger[*row_index])) {
            began += 1;
            let mut verifier = Verifier::new(Scope { grace_period: Span::ZERO, ..Scope::default() });
            verifier.begins_midway();
            push_all(&mut verifier, &ledger[row_index..]);
            let report = verifier.finish();
            assert!(report.is_clean(), "SEED={seed} from {row_index}: {:#?}", report.violations);
        }
    }
    assert!(began > 0 || seeds(60).len() < 20, "no run had a checkpoint");
}

#[test]
fn firings_outside_the_scope_are_not_counted() {
    let ledger = random_ledger(5);
    let all = verify(&ledger).counts;
    let middle = ledger[ledger.len() / 2].1.at;
    let with = |after, until| {
        let scope = Scope { after, until, grace_period: Span::ZERO, ..Scope::default() };
        verify_in(scope, &ledger)
    };
    let (first, second) = (with(None, Some(middle)), with(Some(middle), None));
    assert_clean(5, &first);
    assert_clean(5, &second);
    assert_eq!(first.counts.decided + second.counts.decided, all.decided);
    assert_eq!(first.counts.fired + second.counts.fired, all.fired);
    assert!(first.until <= middle && first.counts.decided > 0 && second.counts.decided > 0);
    let empty = verify_in(Scope { namespaces: vec!["nobody".into()], ..Scope::default() }, &ledger);
    assert_clean(5, &empty);
    assert_eq!((empty.counts.schedules, empty.counts.decided, empty.counts.undelivered), (0, 0, 0));
    assert!(empty.until > Timestamp::EPOCH);
}
