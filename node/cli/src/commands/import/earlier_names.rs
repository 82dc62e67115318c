//! Gives the lines of a crontab the names that an earlier import has stored for them. Under a new name, a job would run twice.

use std::collections::{BTreeMap, BTreeSet};

use campanile_client::{ApiRequest, Client};
use campanile_core::definition::ScheduleName;
use serde_json::Value;

use crate::importers::DerivedName;
use crate::importers::names::UniqueNames;
use crate::input::manifest::ScheduleManifest;
use crate::terminal::error::CliError;

/// Says whether a stored schedule is that of a line.
type Rule = fn(&ScheduleManifest, &DerivedName, &Value) -> bool;

/// In the order in which they are tried: the most reliable first.
const RULES: [Rule; 3] = [is_same_line, has_same_name, is_edited_line];

/// Renames the documents whose names were derived from their commands.
pub(super) async fn keep(
    client: &Client,
    documents: &mut [ScheduleManifest],
    derived: &BTreeMap<ScheduleName, DerivedName>,
) -> Result<(), CliError> {
    let Some(namespace) = derived.keys().next().map(ScheduleName::namespace) else { return Ok(()) };
    let (mut pages, mut stored) =
        (client.pages(ApiRequest::get("/v1/schedules").query("namespace", namespace), None), Vec::new());
    while let Some(page) = pages.next().await? {
        stored.extend(page);
    }
    rename(documents, derived, &stored);
    Ok(())
}

fn rename(
    documents: &mut [ScheduleManifest],
    derived: &BTreeMap<ScheduleName, DerivedName>,
    stored: &[Value],
) {
    let given = |it: &ScheduleManifest| (!derived.contains_key(&it.name)).then(|| it.name.name().to_owned());
    let mut chosen: Vec<Option<String>> = documents.iter().map(given).collect();
    let mut taken: BTreeSet<String> = chosen.iter().flatten().cloned().collect();
    for rule in RULES {
        for (document, name) in documents.iter().zip(&mut chosen).filter(|(_, name)| name.is_none()) {
            let is_match =
                |old: &&Value| !taken.contains(name_of(old)) && rule(document, &derived[&document.name], old);
            // If two lines are identical, each keeps the name that it already has.
            let old = stored.iter().filter(is_match).max_by_key(|old| name_of(old) == document.name.name());
            *name = old.map(|old| name_of(old).to_owned());
            taken.extend(name.clone());
        }
    }
    let (mut names, mut all) = (UniqueNames::default(), documents.iter_mut().zip(chosen).collect::<Vec<_>>());
    all.sort_by_key(|(_, name)| name.is_none());
    for (document, name) in all {
        document.name =
            names.reserve(document.name.namespace(), name.as_deref().unwrap_or(document.name.name()));
        document.body["name"] = document.name.name().into();
    }
}

fn is_same_line(new: &ScheduleManifest, line: &DerivedName, old: &Value) -> bool {
    match &line.fingerprint {
        Some(fingerprint) => {
            name_of(old).contains(&format!("-{fingerprint}")) && old["description"] == new.body["description"]
        }
        None => has_same_command(new, line, old) && has_same_times(new, old),
    }
}

fn has_same_name(new: &ScheduleManifest, _: &DerivedName, old: &Value) -> bool {
    name_of(old) == new.name.name()
}

/// Matches a line whose times were edited, or whose arguments were edited if the schedule is named only after its
/// program.
fn is_edited_line(new: &ScheduleManifest, line: &DerivedName, old: &Value) -> bool {
    let Some(rest) = name_of(old).strip_prefix(&line.program).filter(|_| line.fingerprint.is_none()) else {
        return false;
    };
    let is_bare = rest.bytes().all(|byte| byte == b'-' || byte.is_ascii_digit());
    has_same_command(new, line, old) || is_bare && has_same_times(new, old) && has_same_runner(new, old)
}

fn has_same_command(new: &ScheduleManifest, line: &DerivedName, old: &Value) -> bool {
    let run = Some(&old["target"]["command"]["run"])
        .filter(|run| run.is_string())
        .unwrap_or(&old["payload"]["command"]);
    (*run == *line.command || run.is_string() && *run == new.body["target"]["command"]["run"])
        && has_same_runner(new, old)
}

fn has_same_runner(new: &ScheduleManifest, old: &Value) -> bool {
    let fields = ["/target/command/queue", "/target/command/user", "/target/webhook/url"];
    fields.iter().all(|field| text(old, field) == text(&new.body, field))
}

fn has_same_times(new: &ScheduleManifest, old: &Value) -> bool {
    ["/specs/0/cron", "/specs/0/every"].iter().all(|field| text(old, field) == text(&new.body, field))
}

fn text<'a>(schedule: &'a Value, pointer: &str) -> Option<&'a str> {
    schedule.pointer(pointer)?.as_str()
}

fn name_of(schedule: &Value) -> &str {
    text(schedule, "/name").unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use campanile_core::time::Timestamp;
    use serde_json::json;

    use super::*;
    use crate::commands::import;
    use crate::importers::CommandTarget;
    use crate::importers::crontab::{self, CrontabOptions};

    fn names(crontab: &str, stored: &[(&str, &str, &str)]) -> Vec<String> {
        let options = CrontabOptions {
            namespace: "a".into(),
            target: CommandTarget::Queue("q".into()),
            time_zone: Some("UTC".into()),
            machine_zone: None,
            system: false,
            user: None,
            labels: BTreeMap::new(),
            now: Timestamp::EPOCH,
        };
        let import = crontab::read(crontab.as_bytes(), &options);
        let mut documents: Vec<_> =
            import.schedules.iter().map(|found| import::document("-", found)).collect();
        let old = |(name, cron, run): &(&str, &str, &str)| json!({ "name": name, "specs": [{ "cron": cron }], "target": { "command": { "run": run, "queue": "q" } } });
        rename(&mut documents, &import.derived, &stored.iter().map(old).collect::<Vec<_>>());
        documents.iter().map(|document| name_of(&document.body).to_owned()).collect()
    }

    #[test]
    fn lines_keep_the_names_of_an_earlier_import_also_after_an_edit() {
        let crontab = "0 1 * * * artisan new\n0 2 * * * artisan prune\n0 9 * * * artisan mail\n0 4 * * * artisan sync all\n\
            0 5 * * * test -x a && renew\n";
        let stored = [
            ("artisan", "0 2 * * *", "artisan prune"),
            ("artisan-2", "0 3 * * *", "artisan mail"),
            ("artisan-3", "0 4 * * *", "artisan sync"),
            ("by-hand", "0 5 * * *", "test -x a && renew"),
        ];
        assert_eq!(names(crontab, &stored), ["artisan-new", "artisan", "artisan-2", "artisan-3", "by-hand"]);
    }

    #[test]
    fn a_new_line_takes_neither_the_name_of_an_old_one_nor_one_that_the_crontab_gives() {
        let stored = [("backup", "0 2 * * *", "backup --b"), ("own", "0 3 * * *", "x")];
        let crontab = "0 1 * * * backup --a\n0 2 * * * backup --b\n0 3 * * * x\n# name: own\n0 4 * * * y\n";
        assert_eq!(names(crontab, &stored), ["backup-2", "backup", "x", "own"]);
    }
}
