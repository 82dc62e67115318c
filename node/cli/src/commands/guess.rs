//! Hints for commands that users know from other tools, such as `retry`.
//!
//! clap suggests the command with the most similar spelling, which for `retry` is `restore`.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue};

/// Words that are not commands, and the hint for them.
const GUESSES: &[(&[&str], &str)] = &[
    (&["ls", "list", "schedules"], "to list schedules, run `campanile schedule ls`"),
    (&["job", "jobs"], "a job is a `schedule`: `campanile schedule ls` lists them"),
    (&["show", "get", "describe"], "to show a schedule, run `campanile schedule get NAME`"),
    (&["create", "add", "new"], "to create a schedule, see `campanile schedule create -h`"),
    (&["edit", "update"], "to change a schedule, run `campanile schedule edit NAME`"),
    (&["apply"], "to apply schedule files, run `campanile schedule apply -f FILE`"),
    (&["rm", "delete", "remove"], "to delete a schedule, run `campanile schedule rm NAME`"),
    (
        &["pause", "suspend", "disable"],
        "to pause a schedule, run `campanile schedule pause NAME`; `campanile freeze` pauses all of them",
    ),
    (&["resume", "enable"], "to resume a schedule, run `campanile schedule resume NAME`"),
    (
        &["run", "runs"],
        "a run is a `firing`: `campanile firing ls` lists them, and `campanile schedule trigger NAME` starts one",
    ),
    (&["trigger"], "to run a schedule now, run `campanile schedule trigger NAME`"),
    (&["retry", "rerun"], "to retry the latest run of a schedule, run `campanile firing rerun NAME`"),
    (&["history", "ps"], "to list runs, run `campanile firing ls`"),
    (&["cancel", "kill"], "to cancel a run, run `campanile firing cancel ID`"),
    (&["nodes", "node", "members"], "to list the nodes, run `campanile cluster status`"),
    (&["workers"], "to list workers, run `campanile worker ls`"),
    (&["alert", "alerts"], "`campanile notify` sets where alerts go, and `campanile status` shows problems"),
    (&["maintenance"], "`campanile freeze` manages maintenance windows"),
    (&["quota", "quotas"], "`campanile namespace limit` sets quotas"),
];

/// Replaces the suggestions of an error about an unknown top-level command, if the word is a usual guess.
pub(super) fn add_hint(mut error: clap::Error, args: &[OsString]) -> clap::Error {
    let first = args.iter().skip(1).filter_map(|arg| arg.to_str()).find(|arg| !arg.starts_with('-'));
    if let Some((_, hint)) = GUESSES.iter().find(|(words, _)| first.is_some_and(|it| words.contains(&it))) {
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![(*hint).into()]));
    }
    error
}
