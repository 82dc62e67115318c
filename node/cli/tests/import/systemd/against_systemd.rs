//! Compares imports with what `systemd-analyze` reads from the same generated files. `SEED` selects other files.
//!
//! systemd describes each original service, and a service of one file that has the fields of its schedule. Both
//! descriptions must be equal. So must the next times.
#![allow(clippy::print_stderr)]

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use campanile_api::command::service::{Service, syntax};
use campanile_api::object_reader::read;
use campanile_api::payload::JsonBody;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::{Cron, parse_timestamp};
use campanile_core::recurrence::rrule::Rule;
use campanile_core::recurrence::spec::Spec;
use campanile_testkit::seed::{Rng, env_number};
use serde_json::Value;
use tempfile::TempDir;

use super::files::{schedules, write};
use super::generate::{DIRECTORIES, Generator};
use crate::cli_support::cli;

const MACHINES: usize = 20;
const SETS_PER_MACHINE: usize = 25;
const TIMES: usize = 12;
/// Most of them are shortly before the clocks change in Berlin or New York.
const STARTS: &str = "2027-03-28T00:10:00Z|2027-10-30T23:50:00Z|2027-03-14T06:00:00Z|2027-11-07T04:55:00Z|\
    2028-02-27T11:07:00Z|2026-12-31T22:00:00Z";
/// The starts of the lines of a description that are compared.
const COMPARED: &str = "Condition|Assert|Type:|User:|Group:|WorkingDirectory:|UMask:|KillMode:|Environment|\
    TimeoutStartSec:|-> Exec|Command Line:";

#[test]
#[ignore = "needs systemd"]
fn generated_units_have_the_commands_users_variables_and_times_of_systemd() {
    if Command::new("systemd-analyze").arg("--version").output().is_err() {
        assert!(std::env::var_os("CI").is_none(), "systemd-analyze is missing");
        return eprintln!("NOT TESTED: needs systemd-analyze");
    }
    let seed = env_number("SEED", 1);
    eprintln!("SEED={seed}");
    let mut generator = Generator(Rng::new(seed));
    let compared: usize = (0..MACHINES).map(|_| compare_machine(&mut generator)).sum();
    eprintln!("{compared} of {} timers were carried over, and are equal", MACHINES * SETS_PER_MACHINE);
    assert!(compared * 10 >= MACHINES * SETS_PER_MACHINE * 9);
}

/// Returns the number of timers that were carried over.
fn compare_machine(generator: &mut Generator) -> usize {
    let (machine, flat) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let mut files: BTreeMap<String, String> =
        (0..generator.below(3)).map(|_| generator.drop_in("")).collect();
    files.extend((0..SETS_PER_MACHINE).flat_map(|number| generator.set(&format!("s{number}"))));
    write(machine.path(), &files.iter().collect::<Vec<_>>());
    let ran =
        cli(&["import", "systemd", machine.path().join(DIRECTORIES[0]).to_str().unwrap(), "--tz", "UTC"]);
    let ours = schedules(&ran);
    let refusals: Vec<&str> = ran.err.lines().filter(|line| line.contains("not carried over:")).collect();
    assert_eq!(ours.len() + refusals.len(), SETS_PER_MACHINE, "{}", ran.err);
    for refusal in refusals {
        // A generated word can start a comment that swallows a line. Each event is valid, though.
        assert!(!refusal.contains("OnCalendar=") || refusal.contains("never"), "{refusal}");
    }

    let timers = describe(machine.path(), ours.keys());
    let service_of = |timer: &String| values(&timers[timer], "Unit: ").next().unwrap().to_owned();
    let services: BTreeMap<String, String> =
        ours.keys().map(|timer| (timer.clone(), service_of(timer))).collect();
    for (timer, service) in &services {
        write(
            flat.path(),
            &[(format!("{}/{service}", DIRECTORIES[0]), as_unit(&ours[timer]["target"]["command"]))],
        );
    }
    let [original, imported] = [&machine, &flat].map(|root| describe(root.path(), services.values()));
    let start = parse_timestamp(generator.pick(STARTS)).unwrap();
    let times = times_of(timers.values().flat_map(|lines| values(lines, "OnCalendar: ")).collect(), start);
    for (timer, service) in &services {
        let starts =
            [timer.split_inclusive('-').next().unwrap(), "service.d"].map(|start| format!("/{start}"));
        let own: Vec<_> =
            files.iter().filter(|(path, _)| starts.iter().any(|start| path.contains(start))).collect();
        assert_eq!(compared(&imported[service]), compared(&original[service]), "{timer}: {own:?}");
        let theirs: BTreeSet<_> =
            values(&timers[timer], "OnCalendar: ").flat_map(|event| &times[event]).collect();
        let theirs: Vec<Timestamp> = theirs.into_iter().copied().take(TIMES).collect();
        let intervals = ["OnUnitActiveSec: ", "OnUnitInactiveSec: "].map(|key| values(&timers[timer], key));
        let intervals = intervals.into_iter().flatten().map(|span| syntax::span(span).unwrap()).collect();
        let events: Vec<&str> = values(&timers[timer], "OnCalendar: ").collect();
        let specs = &ours[timer]["specs"];
        assert_eq!(our_times(specs, start), (theirs, intervals), "after {start:?}: {events:?} {specs}");
    }
    services.len()
}

/// Returns the lines with which systemd describes each of these units.
fn describe<'a>(root: &Path, units: impl Iterator<Item = &'a String>) -> BTreeMap<String, Vec<String>> {
    let path = std::env::join_paths(DIRECTORIES.map(|directory| root.join(directory))).unwrap();
    let mut verify = Command::new("systemd-analyze");
    verify.args(["verify", "--man=no", "--generators=no"]).args(units).current_dir(root);
    let output = verify.env("SYSTEMD_UNIT_PATH", path).env("SYSTEMD_LOG_LEVEL", "debug").output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let units = text.split("-> Unit ").filter_map(|unit| unit.split_once(":\n"));
    units
        .map(|(name, text)| (name.into(), text.lines().map(|line| line.trim_start().into()).collect()))
        .collect()
}

fn values<'a>(lines: &'a [String], key: &'a str) -> impl Iterator<Item = &'a str> {
    lines.iter().filter_map(move |line| line.strip_prefix(key))
}

fn compared(lines: &[String]) -> Vec<&String> {
    let kept = lines.iter().filter(|line| COMPARED.split('|').any(|start| line.starts_with(start)));
    let (mut variables, others): (Vec<_>, Vec<_>) = kept.partition(|line| line.starts_with("Environment:"));
    variables.sort();
    [others, variables].concat()
}

/// Returns a service with the fields of a command.
fn as_unit(command: &Value) -> String {
    let run = command["run"].as_str().unwrap();
    assert_eq!(Service::parse(run).unwrap().to_string(), run, "a worker reads what the import has written");
    let (conditions, others): (Vec<&str>, Vec<&str>) =
        run.lines().partition(|line| line.starts_with("Condition") || line.starts_with("Assert"));
    let mut unit = format!("[Unit]\n{}\n[Service]\n{}\n", conditions.join("\n"), others.join("\n"));
    let text = |value: &Value| Some(value.as_str()?.replace('%', "%%"));
    let fields = [("User", "user"), ("WorkingDirectory", "working_dir"), ("TimeoutStartSec", "timeout")];
    unit.extend(fields.iter().filter_map(|(key, field)| Some(format!("{key}={}\n", text(&command[field])?))));
    for path in command["env_file"].as_array().into_iter().flatten() {
        unit += &format!("EnvironmentFile={}\n", text(path).unwrap());
    }
    for (name, value) in command["env"].as_object().into_iter().flatten() {
        let escaped: String = text(value).unwrap().bytes().map(|byte| format!("\\x{byte:02x}")).collect();
        unit += &format!("Environment={name}={escaped}\n");
    }
    unit
}

/// Returns the next times of each event, as systemd computes them.
fn times_of(events: BTreeSet<&str>, start: Timestamp) -> BTreeMap<&str, Vec<Timestamp>> {
    let mut calendar = Command::new("systemd-analyze");
    calendar.args([
        "calendar",
        &format!("--iterations={TIMES}"),
        &format!("--base-time=@{}", start.as_millis() / 1000),
    ]);
    let output = calendar.args(&events).env("TZ", "UTC").output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let time = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["Next" | "Iter." | "Iteration", .., day, time, "UTC"] => parse_timestamp(&format!("{day}T{time}Z")),
        _ => None,
    };
    let text = String::from_utf8(output.stdout).unwrap();
    let answers =
        text.split("Normalized form:").skip(1).map(|answer| answer.lines().filter_map(time).collect());
    events.into_iter().zip(answers).collect()
}

/// Returns the next times of some specs, and their intervals.
fn our_times(specs: &Value, start: Timestamp) -> (Vec<Timestamp>, BTreeSet<Span>) {
    let (mut times, mut intervals) = (BTreeSet::new(), BTreeSet::new());
    for spec in specs.as_array().unwrap() {
        let mut add = |next: &dyn Fn(Timestamp) -> Option<Timestamp>| {
            times.extend(std::iter::successors(next(start), |last| next(*last)).take(TIMES));
        };
        match read::<Spec>(&JsonBody::from_value(spec.clone())).unwrap() {
            Spec::Cron(spec) => {
                let cron = Cron::parse(&spec).unwrap();
                add(&|after| Some(cron.next(after)?.at));
            }
            Spec::RRule(spec) => {
                let rule = Rule::parse(&spec).unwrap();
                add(&|after| Some(rule.next(after)?.at));
            }
            Spec::At(at) => add(&|after| (at > after).then_some(at)),
            Spec::Every { every, .. } | Spec::FixedDelay(every, _) => intervals.extend([every]),
        }
    }
    (times.into_iter().take(TIMES).collect(), intervals)
}
