//! Converts a service to a command that a worker runs by the rules of systemd.

use std::collections::BTreeMap;

use campanile_api::command::service::syntax::{self, Escapes};
use campanile_api::command::service::{Condition, Service, Step};
use campanile_api::command::{Command, check_env_file};
use campanile_api::size::ByteSize;
use campanile_api::time::DurationText;
use campanile_core::model::definition::{MAX_DEADLINE, MIN_MEMORY};
use campanile_core::primitives::time::Span;

use super::Job;
use super::unit::{NOWHERE, Setting, Unit, list_has};
use crate::importers::{Import, Severity};

/// The settings that a worker understands. In `LISTS` every line counts, in `SINGLE` only the last one.
const LISTS: &str = "ExecCondition ExecStartPre ExecStart ExecStartPost ExecStop ExecStopPost SuccessExitStatus \
    TimeoutSec TimeoutStartSec TimeoutStopSec";
const SINGLE: [&str; 6] = ["Type", "Group", "WorkingDirectory", "UMask", "KillMode", "RuntimeMaxSec"];
/// The flags that must be off, with what to do about them.
const REFUSED_FLAGS: [(&str, &str); 3] = [
    ("DynamicUser", "workers have no temporary users; replace it with User="),
    ("RemainAfterExit", "its timer starts such a service only once; remove it"),
    ("PermissionsStartOnly", "remove it, and write `+` before each line except those of ExecStart"),
];

/// Returns the command of a service with the conditions of its timer, or why it is not carried over.
pub(super) fn convert(timer: &mut Unit, unit: &mut Unit, job: &mut Job<'_>) -> Result<Command, String> {
    for (key, why) in REFUSED_FLAGS {
        if let Some(setting) = unit.flag("Service", key)? {
            return Err(setting.error(why));
        }
    }
    if let Some(restart) = unit.last("Service", "Restart").filter(|restart| restart.value != "no") {
        return Err(restart.error("remove it, and give the schedule `retry` and `delivery: at_least_once`"));
    }
    let mut service = service(timer, unit, &mut job.notes)?;
    let mut command = Command { queue: job.queue.to_owned(), systemd: true, ..Command::new("") };
    command.env = variables(unit, &mut job.notes)?;
    for setting in unit.all("Service", "EnvironmentFile") {
        let path = unit.resolve(&setting)?;
        check_env_file(&path).map_err(|why| setting.error(&why))?;
        command.env_file.push(path);
    }
    command.user = user(unit, &mut service, &mut job.notes)?;
    let directory = service.directory.take().unwrap_or_else(|| match &unit.owner {
        None => "/".to_owned(),
        Some(owner) => format!("-{}", owner.home.as_deref().unwrap_or("~")),
    });
    match directory.starts_with('/') {
        true => command.working_dir = Some(directory),
        false => service.directory = Some(directory),
    }
    // systemd applies its timeout to each line. With a single line, that is the same as the timeout of the command.
    let limits = Span::from_secs(1)..=MAX_DEADLINE;
    if service.lines.len() == 1 && service.limit(Step::Start).is_none_or(|limit| limits.contains(&limit)) {
        command.timeout = service.limit(Step::Start).map(DurationText);
        (service.start_limit, service.run_limit) = (None, None);
    }
    command.run = service.to_string();
    Ok(Command { max_memory: max_memory(unit, &mut job.notes), ..command })
}

/// Returns the limit of `MemoryMax=`. A value that `max_memory` cannot express, such as `50%`, stays in the unit, and
/// is reported as left out.
fn max_memory(unit: &mut Unit, notes: &mut Import) -> Option<ByteSize> {
    let setting = unit.last("Service", "MemoryMax").filter(|setting| setting.value != "infinity")?;
    let size: Option<ByteSize> = match setting.value.ends_with(['K', 'M', 'G', 'T']) {
        true => format!("{}iB", setting.value).parse().ok(),
        false => setting.value.parse().ok().map(ByteSize),
    };
    let size = size.filter(|size| size.0 >= MIN_MEMORY);
    match size {
        Some(_) => {
            setting.note("becomes max_memory, which stops the job instead of making it swap", "", notes)
        }
        None => unit.settings.push(setting),
    }
    size
}

fn service(timer: &mut Unit, unit: &mut Unit, notes: &mut Import) -> Result<Service, String> {
    let decides = |key: &str| Condition::split_key(key).is_some() || key == "RequiresMountsFor";
    let add = |service: &mut Service, unit: &Unit, setting: &Setting| {
        // systemd tests the user of its own process. For a user's unit that is its owner, which the worker need not be.
        if unit.owner.is_some() && matches!(Condition::split_key(&setting.key), Some((_, "User" | "Group"))) {
            return Err(setting.error("a worker would test its own user; remove it, or use ExecCondition="));
        }
        service
            .set(&setting.key, &setting.value, &|letter| unit.specifier(letter))
            .map_err(|why| setting.error(&why))
    };
    let mut service = Service::default();
    for setting in timer.take("Unit", decides) {
        add(&mut service, timer, &setting)?;
        setting.note("is tested before each run, and not once when the timer starts", "", notes);
    }
    let of_timer = service.conditions.len();
    require_services(unit, &mut service, notes)?;
    let mut settings = unit.take("Unit", decides);
    settings.extend(redirections(unit));
    settings.extend(unit.take("Service", |key| list_has(LISTS, key)));
    settings.extend(SINGLE.into_iter().filter_map(|key| unit.last("Service", key)));
    for setting in settings {
        add(&mut service, unit, &setting)?;
        if setting.key == "RequiresMountsFor" {
            setting.note("mounts nothing: the job fails if a file system is not mounted", "", notes);
        }
    }
    let (first, second) = service.conditions.split_at(of_timer);
    if [first, second].iter().all(|conditions| conditions.iter().any(|one| one.is_alternative)) {
        return Err("both the timer and its service have conditions with `|`; keep those of one".to_owned());
    }
    service.check().map_err(|why| format!("{}: {why}", unit.name))?;
    Ok(service)
}

/// Replaces each `Requires=` of other services by a first line that starts them. It asks first, because only root can
/// start a service, even one that is running.
fn require_services(unit: &mut Unit, service: &mut Service, notes: &mut Import) -> Result<(), String> {
    let is_service = |name: &&str| {
        (name.ends_with(".service") || name.ends_with(".socket"))
            && name.starts_with(|first: char| first.is_ascii_alphanumeric())
            && name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.@".contains(letter))
    };
    // The services of a user need a session, which a command does not have.
    if unit.owner.is_some() {
        return Ok(());
    }
    for mut setting in unit.all("Unit", "Requires") {
        let names = unit.resolve(&setting)?;
        let (services, others): (Vec<&str>, Vec<&str>) = names.split_whitespace().partition(is_service);
        for name in services {
            let line = format!("/bin/sh -c 'systemctl is-active --quiet {name} || systemctl start {name}'");
            service.set("ExecStartPre", &line, &|letter| unit.specifier(letter))?;
            let detail =
                format!("becomes a line that fails unless {name} is running, or the job's user can start it");
            setting.note(&detail, "", notes);
        }
        setting.value = others.join(" ").replace('%', "%%");
        unit.settings.extend(Some(setting).filter(|rest| !rest.value.is_empty()));
    }
    Ok(())
}

/// Removes and returns the settings that a worker needs to append output to a file. Any other value stays in the unit.
fn redirections(unit: &mut Unit) -> Vec<Setting> {
    let [output, mut error] = ["StandardOutput", "StandardError"].map(|key| unit.last("Service", key));
    let is_file = |one: &Setting| one.value.starts_with("append:");
    let is_log = |one: &Setting| list_has("null journal syslog kmsg", one.value.trim_end_matches("+console"));
    // Errors follow the output, unless they have a setting of their own.
    let has_file = output.as_ref().is_some_and(is_file);
    error
        .iter_mut()
        .filter(|one| has_file && is_log(one))
        .for_each(|one| "journal".clone_into(&mut one.value));
    let (taken, left) =
        output.into_iter().chain(error).partition(|one| is_file(one) || has_file && is_log(one));
    unit.settings.extend::<Vec<_>>(left);
    taken
}

/// Returns the variables of `Environment=`. Like systemd, it continues after a mistake.
fn variables(unit: &mut Unit, notes: &mut Import) -> Result<BTreeMap<String, String>, String> {
    let mut variables = BTreeMap::new();
    for setting in unit.all("Service", "Environment") {
        let mut rest = setting.value.as_str();
        loop {
            let word = match syntax::take_word(&mut rest, Escapes::Strict) {
                Ok(Some(word)) => word,
                Ok(None) => break,
                Err(why) => {
                    setting.note(&format!("is ignored from a word on, as in systemd: {why}"), "", notes);
                    break;
                }
            };
            let word = syntax::resolve(&word, &|letter| unit.specifier(letter))
                .map_err(|why| setting.error(&why))?;
            let is_name = |name: &str| {
                name.starts_with(|first: char| !first.is_ascii_digit())
                    && name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_')
            };
            match word.split_once('=').filter(|(name, _)| is_name(name)) {
                Some((name, value)) => drop(variables.insert(name.to_owned(), value.to_owned())),
                None => {
                    setting.note("has a word that is not NAME=VALUE, which systemd ignores too", "", notes)
                }
            }
        }
    }
    Ok(variables)
}

/// Returns the user of the command. The units of a user never get the rights of another one.
fn user(unit: &mut Unit, service: &mut Service, notes: &mut Import) -> Result<Option<String>, String> {
    let setting = unit.last("Service", "User");
    let named = setting.as_ref().map(|setting| unit.resolve(setting)).transpose()?;
    let Some(owner) = &unit.owner else { return Ok(named) };
    if let Some(setting) = setting.filter(|_| named != owner.name) {
        return Err(setting.error("the units of a user cannot change the user; remove it"));
    }
    if service.group.is_some() {
        return Err(format!("{}: the units of a user cannot change the group; remove Group=", unit.name));
    }
    service.lines.iter_mut().for_each(|(_, line)| line.is_privileged = false);
    let detail = format!("{} does not get the variables of a session, such as DISPLAY", unit.name);
    notes.report(NOWHERE, Severity::Info, detail, "");
    Ok(owner.name.clone())
}
