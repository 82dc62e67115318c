//! Gives the lines of a crontab the names that an earlier import has stored for them. Under a new name, a job would run
//! twice. A derived name does not identify a job, because many commands give the same one, so a new line gets a name that
//! no schedule has.

use std::collections::{BTreeMap, BTreeSet};

use campanile_client::{ApiRequest, Client};
use campanile_core::definition::ScheduleName;
use serde_json::Value;

use crate::importers::DerivedName;
use crate::importers::crontab::exit_code::without_adaptations;
use crate::importers::names::UniqueNames;
use crate::input::manifest::ScheduleManifest;
use crate::terminal::error::CliError;

/// How a line relates to a stored schedule.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Relation {
    SameLine,
    OtherTimes,
    /// The same command with another user, queue or webhook.
    OtherRunner,
    /// Another command with the same name and times.
    OtherCommand,
}

impl Relation {
    /// The most reliable first.
    const ALL: [Self; 4] = [Self::SameLine, Self::OtherTimes, Self::OtherRunner, Self::OtherCommand];

    /// Returns the difference, if it can mean either an edited line or another job.
    fn ambiguity(self) -> Option<&'static str> {
        match self {
            Self::SameLine | Self::OtherTimes => None,
            Self::OtherRunner => Some("another user or target"),
            Self::OtherCommand => Some("another command"),
        }
    }
}

/// Renames the documents whose names were derived from their commands. Returns the schedules that they would then
/// replace although those may be other jobs. The lines of a machine have fingerprints, and are never ambiguous.
pub(super) async fn keep(
    client: &Client,
    documents: &mut [ScheduleManifest],
    derived: &BTreeMap<ScheduleName, DerivedName>,
) -> Result<Vec<String>, CliError> {
    let Some(namespace) = derived.keys().next().map(ScheduleName::namespace) else { return Ok(Vec::new()) };
    let (mut pages, mut stored) =
        (client.pages(ApiRequest::get("/v1/schedules").query("namespace", namespace), None), Vec::new());
    while let Some(page) = pages.next().await? {
        stored.extend(page);
    }
    Ok(rename(documents, derived, &stored))
}

fn rename(
    documents: &mut [ScheduleManifest],
    derived: &BTreeMap<ScheduleName, DerivedName>,
    stored: &[Value],
) -> Vec<String> {
    let given = |it: &ScheduleManifest| (!derived.contains_key(&it.name)).then(|| it.name.name().to_owned());
    let mut chosen: Vec<Option<String>> = documents.iter().map(given).collect();
    let mut taken: BTreeSet<String> = chosen.iter().flatten().cloned().collect();
    let mut ambiguous = Vec::new();
    for wanted in Relation::ALL {
        for (document, name) in documents.iter().zip(&mut chosen).filter(|(_, name)| name.is_none()) {
            let line = &derived[&document.name];
            let is_match =
                |old: &&Value| !taken.contains(name_of(old)) && relation(document, line, old) == Some(wanted);
            // If two lines are identical, each keeps the name that it already has.
            let old = stored.iter().filter(is_match).max_by_key(|old| name_of(old) == document.name.name());
            let Some(old) = old.map(name_of) else { continue };
            *name = Some(old.to_owned());
            taken.insert(old.to_owned());
            if let Some(difference) = wanted.ambiguity() {
                ambiguous.push(format!(
                    "{}/{old} ({} has {difference})",
                    document.name.namespace(),
                    document.source
                ));
            }
        }
    }
    taken.extend(stored.iter().map(|old| name_of(old).to_owned()));
    // New lines keep their names where they can, before the others get numbers.
    for (document, name) in documents.iter().zip(&mut chosen) {
        if name.is_none() && taken.insert(document.name.name().to_owned()) {
            *name = Some(document.name.name().to_owned());
        }
    }
    let mut names = UniqueNames::default();
    for (document, name) in documents.iter_mut().zip(chosen) {
        let namespace = document.name.namespace();
        document.name = match name {
            Some(name) => ScheduleName::new(namespace, &name).expect("the name of a schedule is valid"),
            None => loop {
                let numbered = names.reserve(namespace, document.name.name());
                if !taken.contains(numbered.name()) {
                    break numbered;
                }
            },
        };
        document.body["name"] = document.name.name().into();
    }
    ambiguous
}

/// Returns `None` if the stored schedule is another job.
fn relation(new: &ScheduleManifest, line: &DerivedName, old: &Value) -> Option<Relation> {
    let name = name_of(old);
    if let Some(fingerprint) = &line.fingerprint {
        let is_renamed =
            name.contains(&format!("-{fingerprint}")) && old["description"] == new.body["description"];
        return (is_renamed || name == new.name.name()).then_some(Relation::SameLine);
    }
    // Earlier releases named a schedule only after its program.
    let has_same_name =
        [new.name.name(), line.program.as_str()].map(without_number).contains(&without_number(name));
    match (has_same_command(new, line, old), has_same_runner(new, old), has_same_times(new, old)) {
        (true, true, true) => Some(Relation::SameLine),
        (true, true, false) if name.starts_with(&line.program) => Some(Relation::OtherTimes),
        (true, false, _) if has_same_name => Some(Relation::OtherRunner),
        (false, true, true) if has_same_name => Some(Relation::OtherCommand),
        _ => None,
    }
}

fn without_number(name: &str) -> &str {
    match name.rsplit_once('-') {
        Some((stem, number)) if number.parse::<u32>().is_ok() => without_number(stem),
        _ => name,
    }
}

fn has_same_command(new: &ScheduleManifest, line: &DerivedName, old: &Value) -> bool {
    let run = text(old, "/target/command/run").or_else(|| text(old, "/payload/command"));
    run.is_some_and(|run| without_adaptations(run) == without_adaptations(&line.command))
        && stdin_of(old) == stdin_of(&new.body)
}

fn stdin_of(schedule: &Value) -> &str {
    text(schedule, "/target/command/stdin").or_else(|| text(schedule, "/payload/stdin")).unwrap_or_default()
}

fn has_same_runner(new: &ScheduleManifest, old: &Value) -> bool {
    let fields = ["/target/command/queue", "/target/command/user", "/target/webhook/url", "/payload/user"];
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
    fn a_line_is_identified_by_its_command_and_not_by_its_name() {
        let stored = [
            ("docker-exec", "0 1 * * *", "docker exec -t db dump"),
            ("docker-exec-2", "0 2 * * *", "docker exec -t web tick"),
            ("by-hand", "0 3 * * *", "{ test -f a || exit 0; } && grep B a"),
        ];
        for (line, expected) in [
            ("0 5 * * * docker exec -t mail purge", "docker-exec-3"),
            ("0 5 * * * docker exec -t db dump%other input", "docker-exec-3"),
            ("0 1 * * * docker exec -t web tick", "docker-exec-2"),
            ("0 3 * * * test -f a && grep B a", "by-hand"),
        ] {
            assert_eq!(names(&format!("{line}\n"), &stored), [expected], "{line}");
        }
    }

    #[test]
    fn a_new_line_takes_neither_the_name_of_an_old_one_nor_one_that_the_crontab_gives() {
        let stored = [("backup", "0 2 * * *", "backup --b"), ("own", "0 3 * * *", "x")];
        let crontab = "0 1 * * * backup --a\n0 2 * * * backup --b\n0 3 * * * x\n# name: own\n0 4 * * * y\n";
        assert_eq!(names(crontab, &stored), ["backup-2", "backup", "x", "own"]);
    }
}
