//! Tests which stored job each line of a crontab updates.

use std::path::Path;

use campanile_core::primitives::time::Timestamp;
use campanile_testkit::seed::Seed;

use super::*;
use crate::commands::import;
use crate::importers::CommandTarget;
use crate::importers::crontab::{self, CrontabOptions};

fn import(crontab: &str, stored: &[Value], source: &ImportSource) -> (Vec<Value>, Outcome) {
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
    let mut documents: Vec<_> = import.schedules.iter().map(|found| import::document("-", found)).collect();
    let outcome = rename(&mut documents, &import.derived, stored, Some(source));
    (documents.into_iter().map(|document| document.body).collect(), outcome)
}

fn file(path: &str) -> ImportSource {
    ImportSource::new(None, (Path::new(path), b""), None, false)
}

fn name_of(job: &Value) -> String {
    text(job, "/name").expect("a name").to_owned()
}

fn line_of(job: &Value) -> String {
    format!(
        "{} {}",
        text(job, "/specs/0/cron").expect("times"),
        text(job, "/target/command/run").expect("a command")
    )
}

fn names(crontab: &str, stored: &[(&str, &str, &str)]) -> Vec<String> {
    let old = |(name, cron, run): &(&str, &str, &str)| json!({ "name": name, "specs": [{ "cron": cron }], "target": { "command": { "run": run, "queue": "q" } } });
    import(crontab, &stored.iter().map(old).collect::<Vec<_>>(), &file("crontab"))
        .0
        .iter()
        .map(name_of)
        .collect()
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

#[test]
fn an_edited_line_updates_its_job_if_the_file_is_known() {
    let crontab = |line: &str| format!("{line}\n0 1 * * * /opt/rotate\n");
    let (labelled, _) = import(&crontab("0 2 * * * /opt/backup --keep 7"), &[], &file("a"));
    let mut of_earlier_release = labelled.clone();
    for job in &mut of_earlier_release {
        (job["labels"], job["created_at"]) = (json!({}), json!("2026-12-01T00:00:00Z"));
    }
    for stored in [&labelled, &of_earlier_release] {
        for line in ["0 3 * * * /opt/backup --keep 30", "0 2 * * * flock /l /opt/backup --keep 7 >/dev/null"]
        {
            let (jobs, outcome) = import(&crontab(line), stored, &file("a"));
            assert_eq!((name_of(&jobs[0]), outcome.ambiguous.len()), ("backup".into(), 0), "{line}");
        }
    }
    let (moved, _) = import(&crontab("0 3 * * * /opt/backup --keep 7"), &labelled, &file("b"));
    assert_eq!((&moved[0]["name"], &moved[0]["labels"]), (&labelled[0]["name"], &labelled[0]["labels"]));
    let (other, outcome) = import(&crontab("0 3 * * * /opt/backup --keep 30"), &labelled, &file("b"));
    assert_eq!((name_of(&other[0]), outcome.unmatched), ("backup-2".into(), vec!["backup".into()]));
}

/// Two crontabs with similar and equal lines are edited and imported in turn. Their user deletes no job.
#[test]
fn no_import_replaces_a_job_of_another_crontab_or_leaves_an_old_line_running_unreported() {
    let mut random = Seed::from_environment().rng("ownership");
    let mut pick = |count: usize| random.below(count as u64) as usize;
    let (mut updates, mut warnings) = (0, 0);
    for _ in 0..150 {
        let sources = ["db", "web"].map(|name| {
            ImportSource::new((pick(2) == 0).then_some(name), (Path::new(name), b""), None, false)
        });
        // Without a line of its own, a crontab could be a copy of the other one.
        let mut crontabs = ["db", "web"].map(|name| vec![format!("0 0 * * * /opt/only-{name}")]);
        let mut imported: [Vec<String>; 2] = Default::default();
        let mut stored = BTreeMap::<String, Value>::new();
        for _ in 0..16 {
            let (own, commands) =
                (pick(2), ["/opt/backup", "/opt/backup full", "docker exec db dump", "docker exec web tick"]);
            let line = format!(
                "0 {} * * * {}{}",
                1 + pick(3),
                commands[pick(4)],
                ["", " --keep 7", " --keep 30"][pick(3)]
            );
            let (lines, at) = (&mut crontabs[own], 1 + pick(3));
            match lines.get_mut(at) {
                Some(_) if pick(5) == 0 => drop(lines.remove(at)),
                Some(edited) => *edited = line,
                None => lines.push(line),
            }
            let before: Vec<Value> = stored.values().cloned().collect();
            let (jobs, outcome) = import(&(lines.join("\n") + "\n"), &before, &sources[own]);
            if !outcome.ambiguous.is_empty() {
                continue;
            }
            for job in jobs {
                let line = line_of(&job);
                updates +=
                    usize::from(stored.insert(name_of(&job), job).is_some_and(|old| line_of(&old) != line));
            }
            let dropped = std::mem::replace(&mut imported[own], lines.clone());
            let runs = |line: &String| {
                stored.values().filter(|job| line_of(job) == *line).map(name_of).collect::<Vec<_>>()
            };
            for line in imported.iter().flatten() {
                assert!(!runs(line).is_empty(), "{line} no longer runs: {imported:?} {stored:#?}");
            }
            for line in dropped.iter().filter(|line| !imported.iter().flatten().any(|other| other == *line)) {
                let had =
                    |name: &String| before.iter().any(|job| name_of(job) == *name && sources[own].is_in(job));
                let is_reported =
                    runs(line).iter().filter(|name| had(name)).all(|name| outcome.unmatched.contains(name));
                assert!(is_reported, "{line} still runs: {imported:?} {stored:#?}");
            }
            warnings += outcome.unmatched.len();
        }
    }
    assert!(updates > 10 && warnings > 10, "{updates} updates, {warnings} warnings");
}

#[test]
fn an_edit_leaves_a_common_line_and_a_similar_one_to_the_other_crontab() {
    let common = "0 4 * * * /opt/rotate\n0 5 * * * /opt/vacuum\n";
    let (mut stored, _) = import(&format!("0 1 * * * /opt/backup --db\n{common}"), &[], &file("a"));
    let (of_b, _) = import(&format!("0 2 * * * /opt/backup --web\n{common}"), &stored, &file("b"));
    stored.splice(1.., of_b);
    let edited = "0 1 * * * /opt/backup --db >/dev/null\n0 6 * * * /opt/rotate\n0 5 * * * /opt/vacuum\n";
    let (jobs, outcome) = import(edited, &stored, &file("a"));
    assert_eq!(jobs.iter().map(name_of).collect::<Vec<_>>(), ["backup", "rotate-2", "vacuum"]);
    assert_eq!((outcome.ambiguous.len(), outcome.unmatched), (0, vec!["rotate".to_owned()]));
}

#[test]
fn a_file_in_a_new_place_is_recognized_by_most_of_its_commands() {
    let (rotate, vacuum) = ("0 1 * * * /opt/rotate\n", "0 5 * * * /opt/vacuum\n");
    let (stored, _) = import(&format!("0 2 * * * /opt/backup\n{rotate}{vacuum}"), &[], &file("1"));
    for (others, is_certain) in [
        (rotate.to_owned(), true),
        (format!("{rotate}{vacuum}0 6 * * * /opt/new\n"), true),
        (format!("{rotate}0 6 * * * /opt/new\n"), false),
    ] {
        let (jobs, outcome) = import(&format!("0 3 * * * /opt/backup\n{others}"), &stored, &file("2"));
        assert_eq!(
            (name_of(&jobs[0]), outcome.ambiguous.is_empty()),
            ("backup".into(), is_certain),
            "{others}"
        );
    }
}

#[test]
fn standard_input_replaces_no_command() {
    let piped = |stored: &[Value], line: &str| {
        let text = format!("{line}\n0 1 * * * a\n");
        import(&text, stored, &ImportSource::new(None, (Path::new("-"), text.as_bytes()), None, false))
    };
    let (stored, _) = piped(&[], "0 2 * * * dump -h db1");
    assert_eq!(piped(&stored, "0 4 * * * dump -h db2").1.ambiguous.len(), 1);
    assert!(piped(&stored, "0 4 * * * dump -h db1").1.ambiguous.is_empty());
}

#[test]
fn a_new_name_comment_renames_the_job_of_its_own_crontab() {
    let (stored, _) = import("# name: old\n0 2 * * * /opt/backup\n0 1 * * * a\n", &[], &file("a"));
    let (jobs, outcome) = import("# name: new\n0 3 * * * /opt/backup\n0 1 * * * a\n", &stored, &file("a"));
    assert_eq!((&jobs[0]["formerly"], outcome.unmatched), (&json!(["old"]), Vec::new()));
    let (jobs, _) = import("# name: new\n0 2 * * * /opt/backup\n0 1 * * * b\n", &stored, &file("b"));
    assert_eq!(jobs[0].get("formerly"), None);
}

#[test]
fn one_common_command_does_not_make_two_crontabs_one_however_often_it_runs() {
    let (stored, _) = import("0 0 * * * /opt/only-db\n0 1 * * * dump\n0 2 * * * dump\n", &[], &file("db"));
    let (jobs, outcome) = import("0 0 * * * /opt/only-web\n0 2 * * * dump\n", &stored, &file("web"));
    assert_ne!(jobs[0]["labels"], stored[0]["labels"]);
    assert_eq!((outcome.ambiguous, outcome.unmatched), (Vec::new(), Vec::new()));
}
