//! Notes about defaults that can lose, repeat or hide a run.
//!
//! They are printed when a schedule is created or changed, and only about fields that the user has left out. A
//! node cannot give them as warnings, because a stored definition does not say which of its values were chosen.

use std::collections::BTreeMap;

use campanile_api::preset::{catch_up_window, shortest_interval};
use campanile_api::spec::Spec;
use campanile_core::model::definition::CatchUp;
use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::connection::response::{list_in, read_as};
use crate::input::manifest::ScheduleManifest;
use crate::terminal::io::Io;

/// The interval from which the next run is too far away to make up for a lost one, or to reveal a hung one.
const RARE: Span = Span::from_secs(6 * 3600);
/// The interval up to which an outage of the workers leaves a large backlog.
const FREQUENT: Span = Span::from_secs(15 * 60);
/// Maximum number of schedules of a set that are checked, because each check evaluates cron expressions.
const MAX_CHECKED: usize = 200;

/// What a default does, and how to choose something else with a flag or in a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Note {
    effect: &'static str,
    flag: &'static str,
    field: &'static str,
}

const NO_PRESET: Note = Note {
    effect: "by default, an outage can skip, repeat or pile up runs; to run it as cron would, and catch up once",
    flag: "--preset cron",
    field: "preset: cron",
};
const OVERRIDDEN_PRESET: Note = Note {
    effect: "the file overrides its preset with the defaults, as in an export; to use the preset",
    field: "delivery: null, catch_up: null, retry: null",
    ..NO_PRESET
};
const SKIPPED_RUN: Note = Note {
    effect: "a run that an outage delays by over a minute is skipped; to run it late",
    flag: "--catch-up latest",
    field: "catch_up: {mode: latest, window: 12h}",
};
const SHORT_WINDOW: Note = Note {
    effect: "catch_up without a window covers only one minute; for longer outages",
    field: "window: 12h",
    ..SKIPPED_RUN
};
const BACKLOG: Note = Note {
    effect: "runs pile up while no worker is running, and all start later; to keep only one",
    flag: "--preset cron",
    field: "catch_up: {mode: latest, window: 1h, in_queue: true}",
};
/// The preset alone would also end the retries of a function.
const BACKLOG_OF_FUNCTION: Note = Note { flag: "--preset cron --delivery at_least_once", ..BACKLOG };
const STOPPED_RUN: Note = Note {
    effect: "a command that must not overlap is stopped if the cluster is unreachable for a minute; to let it finish",
    flag: "--delivery at_most_once",
    field: "delivery: at_most_once",
};
const RETRIED_TIMEOUT: Note =
    Note { effect: "a command that times out is started up to 5 times; for a single attempt", ..STOPPED_RUN };
const UNNOTICED_HANG: Note = Note {
    effect: "a run that hangs raises no alert unless it blocks a later one; to get an alert",
    flag: "--expect-duration 1h",
    field: "expect_duration: 1h",
};

/// Prints the notes for a definition that was built from flags.
pub(super) fn print_for_flags(io: &mut Io<'_>, definition: &Value) {
    notes(definition).into_iter().for_each(|note| print_with_flag(io, note));
}

/// Prints the notes that an edit has made true. Both definitions are as the node returns them.
pub(super) fn print_for_edit(io: &mut Io<'_>, before: &Value, after: &Value) {
    let known = notes(&without_defaults(before));
    let new = notes(&without_defaults(after)).into_iter().filter(|note| !known.contains(note));
    new.for_each(|note| print_with_flag(io, note));
    let has_delay = |definition: &Value| definition["specs"][0]["fixed_delay"].is_string();
    if has_delay(before) && !has_delay(after) && without_defaults(after)["catch_up"].is_null() {
        print_with_flag(io, NO_PRESET);
    }
    let (stored, fits) =
        (after["catch_up"]["window"].as_str().and_then(|it| it.parse().ok()), window_of_preset(after));
    if after["catch_up"]["mode"] == "latest"
        && stored == Some(window_of_preset(before))
        && stored != Some(fits)
    {
        let stored = stored.unwrap_or(fits);
        io.message(&format!(
            "note: the catch-up window of {stored} was chosen for the old times, and a run that is later than that is lost; for \
             a window of {fits}, use --preset cron"
        ));
    }
}

fn specs_of(definition: &Value) -> Vec<Spec> {
    list_in(definition, "specs").iter().filter_map(|spec| read_as(spec).ok()).collect()
}

fn window_of_preset(definition: &Value) -> Span {
    catch_up_window(&specs_of(definition)).or(CatchUp::default().window).unwrap_or_default()
}

/// Prints each note once for the schedules that were written from files.
pub(super) fn print_for_files(io: &mut Io<'_>, written: &[&ScheduleManifest]) {
    for (Note { effect, field, .. }, names) in affected(written) {
        io.message(&format!("note: {names}: {effect}, set `{field}`"));
    }
}

/// Prints the note about hangs for imported schedules. The importers choose the other fields to match the old scheduler.
pub(super) fn print_for_import(io: &mut Io<'_>, written: &[&ScheduleManifest]) {
    if let Some(names) = affected(written).get(&UNNOTICED_HANG) {
        io.message(&format!("note: {names}: {}, import with --attempt-timeout 1h", UNNOTICED_HANG.effect));
    }
}

/// Returns the notes for a set, each with a phrase that names its schedules.
fn affected(documents: &[&ScheduleManifest]) -> BTreeMap<Note, String> {
    let mut names: BTreeMap<Note, Vec<&str>> = BTreeMap::new();
    for document in documents.iter().take(MAX_CHECKED) {
        for note in notes(&document.body) {
            names.entry(note).or_default().push(document.name.as_str());
        }
    }
    let phrase = |names: &[&str]| format!("{}{}", names[0], if names.len() > 1 { " and others" } else { "" });
    names.iter().map(|(note, names)| (*note, phrase(names))).collect()
}

/// Returns a stored definition as if the user had left out the fields that have a risky default.
fn without_defaults(stored: &Value) -> Value {
    let mut written = stored.clone();
    for (field, is_default) in [
        ("catch_up", stored["catch_up"] == json!({ "mode": "all", "window": "1m" })),
        ("delivery", stored["delivery"] == "at_least_once"),
        ("overlap", stored["overlap"] == "allow"),
        ("retry", stored["retry"]["max_attempts"] == 5),
    ] {
        if is_default {
            written[field] = Value::Null;
        }
    }
    written
}

fn print_with_flag(io: &mut Io<'_>, Note { effect, flag, .. }: Note) {
    io.message(&format!("note: {effect}, use {flag}"));
}

fn has_timeout(definition: &Value) -> bool {
    definition["target"]["command"]["timeout"].is_string()
}

/// Returns the notes for a definition as the user has written it.
fn notes(definition: &Value) -> Vec<Note> {
    let omits = |fields: &[&str]| fields.iter().all(|field| definition[*field].is_null());
    let interval = specs_of(definition).iter().filter_map(shortest_interval).min();
    let is_rare = interval.is_some_and(|interval| interval >= RARE);
    let is_frequent = interval.is_some_and(|interval| interval <= FREQUENT);

    let (target, catch_up) = (&definition["target"], &definition["catch_up"]);
    let omits_catch_up = omits(&["preset", "catch_up", "automatic_backfill"]);
    let omits_window = catch_up["mode"].is_string()
        && catch_up["mode"] != "none"
        && catch_up["window"].is_null()
        && omits(&["preset"]);
    // The firings for every worker expire by themselves.
    let waits_in_queue = [&target["command"], &target["queue"]]
        .iter()
        .any(|it| it.is_object() && it["deliver"] != "every_worker");
    let wants_all_runs = catch_up["mode"] == "all" || definition["automatic_backfill"] == true;
    let can_pile_up =
        waits_in_queue && catch_up["in_queue"].is_null() && omits(&["preset", "overlap", "deadline"]);
    let has_backlog = is_frequent && can_pile_up && !wants_all_runs;
    let is_command = target["command"].is_object();
    let (omits_delivery, omits_retry) = (omits(&["preset", "delivery"]), omits(&["retry"]));
    // The preset replaces the notes about the fields that it sets.
    let lacks_preset = is_command && interval.is_some() && omits_delivery && omits_retry && omits_catch_up;
    let is_exclusive =
        definition["overlap"].as_str().is_some_and(|mode| mode != "allow") || !omits(&["concurrency_key"]);
    let is_single_attempt = definition["retry"]["max_attempts"] == 1;
    let is_stopped = is_command && is_exclusive && omits_delivery && (omits_retry || is_single_attempt);
    let is_retried = has_timeout(definition) && omits_delivery && omits_retry && omits(&["deadline"]);
    let is_unlimited =
        !has_timeout(definition) && omits(&["deadline", "expect_duration", "expect_success_within"]);
    [
        (NO_PRESET, lacks_preset),
        (OVERRIDDEN_PRESET, !omits(&["preset"]) && *catch_up == json!({ "mode": "all", "window": "1m" })),
        (SKIPPED_RUN, !lacks_preset && is_rare && omits_catch_up && target["ping"].is_null()),
        (SHORT_WINDOW, omits_window),
        (
            if is_command || !omits_delivery { BACKLOG } else { BACKLOG_OF_FUNCTION },
            !lacks_preset && has_backlog,
        ),
        (STOPPED_RUN, is_stopped),
        (RETRIED_TIMEOUT, !lacks_preset && !is_stopped && is_retried),
        (UNNOTICED_HANG, is_rare && is_unlimited && is_command),
    ]
    .into_iter()
    .filter_map(|(note, applies)| applies.then_some(note))
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::input::manifest::read_text;

    fn notes_of(fields: &str) -> Vec<Note> {
        notes(&read_text("file", &format!("name: a\n{fields}")).expect("a schedule")[0].body)
    }

    #[test]
    fn each_note_ends_when_its_field_is_set() {
        for (fields, note) in [
            ("specs: [{cron: '0 3 * * *'}]\ntarget: {queue: {name: q}}\n", SKIPPED_RUN),
            ("catch_up:\n  mode: latest\n  ", SHORT_WINDOW),
            ("specs: [{every: 1m}]\ntarget: {command: {run: x, timeout: 1h}}\n", NO_PRESET),
            ("specs: [{every: 1m}]\ntarget: {command: {run: x}}\ndelivery: at_most_once\n", BACKLOG),
            ("specs: [{every: 1m}]\ntarget: {queue: {name: q}}\n", BACKLOG_OF_FUNCTION),
            ("target: {command: {run: x, timeout: 1h}}\noverlap: skip\n", STOPPED_RUN),
            ("target: {command: {run: x, timeout: 1h}}\n", RETRIED_TIMEOUT),
            ("specs: [{every: 1d}]\ntarget: {command: {run: x}}\ncatch_up: {mode: none}\n", UNNOTICED_HANG),
        ] {
            assert_eq!(notes_of(fields), [note], "{fields}");
            assert!(notes_of(&format!("{fields}{}", note.field)).is_empty(), "{fields}");
        }
    }
}
