//! Script commands for sets, calendars and cancellation, and for commands that no planner proposes.

use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_core::machine::command::{
    ApplyStaged, BulkApply, CancelFiring, Decision, DeclareResources, DeleteCalendar, DeleteSchedule,
    Operation, PutCalendar, PutSchedule, SetLastSuccess, SetTzdbVersion, Tick,
};
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::resource::{ResourceId, ResourceKind};
use campanile_core::primitives::format::{Needs, Since};
use campanile_core::primitives::id::LogIndex;
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::calendar::Calendar;

use super::verbs::{self, condition, definition, firing, request};
use super::{Runner, Words, instant};

/// Plans the operation of a line. Returns nothing if there is nothing to propose.
pub fn plan(runner: &mut Runner, words: &Words) -> Option<Operation> {
    Some(match words.verb() {
        "set" => set(runner, words)?,
        "stage" => stage(runner, words)?,
        "apply-staged" => Operation::ApplyStaged(ApplyStaged {
            set: LogIndex(words.number("set").expect("set=")),
            prune_label: words.value("label").map(verbs::label),
            pruned_resources: Since(resources(words, "prune")),
            request: request(words),
        }),
        // `declare SET [add=queue:q,calendar:c] [remove=…]`
        "declare" => Operation::DeclareResources(DeclareResources {
            set: verbs::label(words.word(1)),
            added: resources(words, "add"),
            removed: resources(words, "remove"),
            needs: Needs,
        }),
        // `last-success NAME [to=…]`
        "last-success" => Operation::SetLastSuccess(SetLastSuccess {
            name: words.name(1),
            to: words.value("to").map(instant),
            request: request(words),
            needs: Needs,
        }),
        "calendar" => Operation::PutCalendar(PutCalendar {
            name: words.word(1).into(),
            calendar: Arc::new(calendar(words)),
            condition: condition(words),
            request: request(words),
        }),
        "delete-calendar" => Operation::DeleteCalendar(DeleteCalendar {
            name: words.word(1).into(),
            condition: condition(words),
            request: request(words),
        }),
        "cancel" => {
            Operation::CancelFiring(CancelFiring { firing: firing(runner, words), request: request(words) })
        }
        "zones" => Operation::SetTzdbVersion(SetTzdbVersion { version: words.word(1).into() }),
        "refresh" => runner.planner.recompute_next(&runner.machine)?,
        "park" => park(runner, words),
        "smuggle" => put_unchecked(runner, words),
        verb => panic!("no verb {verb}"),
    })
}

/// `set put a every=10s ; put b every=20s ; delete c`: one log entry with these puts and deletes, in this order. With
/// `formerly=OLD`, a put renames that schedule. `prune=queue:q` also deletes that resource.
fn set(runner: &mut Runner, words: &Words) -> Option<Operation> {
    let (mut puts, mut prunes, mut renames) = (Vec::new(), Vec::new(), Since::<10, Vec<_>>::default());
    for part in words.0[1..].split(|word| word == ";") {
        let (mut part, from) = without_former_name(part);
        let name = part.name(1);
        if let Some(from) = from {
            part.0[1] = from.to_string();
            renames.0.push((from, name.clone()));
        }
        match verbs::plan(runner, &part)? {
            Operation::PutSchedule(put) => puts.push(PutSchedule { name, ..put }),
            Operation::DeleteSchedule(prune) => prunes.push(prune),
            _ => panic!("a set has puts and deletes: {:?}", part.0),
        }
    }
    forget_requests(&mut puts, &mut prunes);
    let pruned_resources = Since(resources(words, "prune"));
    Some(Operation::BulkApply(BulkApply { puts, prunes, renames, pruned_resources, request: request(words) }))
}

/// Reads a list such as `queue:q,calendar:c`.
fn resources(words: &Words, key: &str) -> Vec<ResourceId> {
    let read = |text: &str| {
        let (kind, name) = text.split_once(':').expect("a resource is KIND:NAME");
        let (_, kind) = ResourceKind::ALL.into_iter().find(|(word, _)| *word == kind).expect("a kind");
        ResourceId { kind, name: Some(name.into()) }
    };
    words.value(key).into_iter().flat_map(|list| list.split(',')).map(read).collect()
}

/// `stage [set=5] put a every=10s ; delete b`: stores one part of a set. `set` is the index of its first part.
fn stage(runner: &mut Runner, words: &Words) -> Option<Operation> {
    let (at, set) = (runner.now(), words.number("set").map(LogIndex));
    let (mut puts, mut prunes, mut renamed_from) = (Vec::new(), Vec::new(), BTreeMap::new());
    for part in words.0[1 + usize::from(set.is_some())..].split(|word| word == ";") {
        let (part, from) = without_former_name(part);
        renamed_from.extend(from.map(|from| (part.name(1), from)));
        match part.verb() {
            "put" => puts.push((part.name(1), Arc::new(definition(&part)))),
            "delete" => {
                prunes.push(runner.machine.named(&part.name(1)).expect("a schedule of that name").uid);
            }
            verb => panic!("a set has puts and deletes, not {verb}"),
        }
    }
    let planned = runner.planner.stage(&runner.machine, at, set, puts, &renamed_from, prunes);
    planned.map_err(|(_, error)| runner.refusal = Some(format!("refused: {error}"))).ok()
}

fn without_former_name(part: &[String]) -> (Words, Option<ScheduleName>) {
    let from = part.iter().find_map(|word| word.strip_prefix("formerly="));
    let rest = part.iter().filter(|word| !word.starts_with("formerly=")).cloned().collect();
    (Words(rest), from.map(|from| ScheduleName::parse(from).expect("a full name")))
}

/// Removes the request keys of the parts: only the set as a whole has one.
fn forget_requests(puts: &mut [PutSchedule], prunes: &mut [DeleteSchedule]) {
    let requests = puts.iter_mut().map(|put| &mut put.request);
    requests.chain(prunes.iter_mut().map(|prune| &mut prune.request)).for_each(|request| request.key = None);
}

/// `calendar NAME dates=2026-01-01,2026-12-25 [spans=12:00:00..12:00:30] [zone=Europe/Berlin]`.
fn calendar(words: &Words) -> Calendar {
    let days = |text: &str| {
        let midnight = instant(&format!("{text}T00:00:00Z"));
        i32::try_from(midnight.as_millis().div_euclid(86_400_000)).expect("a date of these centuries")
    };
    let list = |key: &str| words.value(key).into_iter().flat_map(|text| text.split(',')).map(str::to_owned);
    let span = |text: String| {
        let (from, to) = text.split_once("..").expect("a span is FROM..TO");
        (instant(from), instant(to))
    };
    Calendar {
        time_zone: words.value("zone").map(Into::into),
        dates: list("dates").map(|text| days(&text)).collect(),
        spans: list("spans").map(span).collect(),
        ..Calendar::default()
    }
}

/// The command that a planner proposes when it panics on a schedule: the schedule becomes errored.
fn park(runner: &Runner, words: &Words) -> Operation {
    let schedule = runner.machine.named(&words.name(1)).expect("a schedule of that name");
    let decision = Decision {
        uid: schedule.uid,
        revision: schedule.revision,
        after: schedule.watermark,
        rules_at: runner.machine.rules_at(),
        skips: Vec::new(),
        fire: Vec::new(),
        mark: schedule.watermark,
        next_at: None,
        error: Some(words.value("reason").unwrap_or("planning it panicked").into()),
    };
    let rules_at = runner.machine.rules_at();
    Operation::Tick(Tick { rules_at, decisions: vec![decision], ..Tick::default() })
}

/// `smuggle NAME cron="…" next=12:00:10`: applies a definition that the API would reject.
fn put_unchecked(runner: &Runner, words: &Words) -> Operation {
    let next_at: Option<Timestamp> = words.value("next").map(instant);
    Operation::PutSchedule(PutSchedule {
        name: words.name(1),
        definition: Arc::new(definition(words)),
        condition: condition(words),
        seen: runner.machine.named(&words.name(1)).map(|schedule| schedule.seen()),
        before: None,
        since: runner.now(),
        next_at,
        rules_at: runner.machine.rules_at(),
        request: request(words),
    })
}
