//! Tests `schedule apply`, `diff`, `put --dry-run` and `calendar` against a running node.

use std::path::Path;

use campanile_cli::ExitStatus;
use serde_json::{Value, json};

use super::Served;

const TARGET: &str = "target: {webhook: {url: 'http://h/x'}}\n";

fn write(dir: &Path, name: &str, text: &str) {
    let path = dir.join(name);
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(path, text).unwrap();
}

/// Returns a schedule of a set as YAML.
fn yaml(name: &str, every: &str) -> String {
    format!("namespace: a\nname: {name}\nlabels: {{app: x}}\nspecs: [{{every: {every}}}]\n{TARGET}")
}

#[tokio::test]
async fn a_directory_is_compared_applied_and_pruned() {
    let served = Served::start().await;
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "10-two.yml", &format!("{}---\n{}", yaml("one", "1m"), yaml("two", "2m")));
    write(
        dir.path(),
        "20/three.json",
        r#"{"namespace": "a", "name": "three", "labels": {"app": "x"}, "specs": [{"every": "3m"}], "target": {"webhook": {"url": "http://h/x"}}}"#,
    );
    write(dir.path(), "README.txt", "no schedule");
    write(dir.path(), ".hidden.yaml", "name: [");
    let files = dir.path().display().to_string();
    let set = ["-f", &files, "--prune", "-l", "app=x"];
    let run = |command: &[&str]| {
        let args = [&["schedule"], command, set.as_slice()]
            .concat()
            .into_iter()
            .map(str::to_owned)
            .collect::<Vec<_>>();
        let served = &served;
        async move { served.cli(&args.iter().map(String::as_str).collect::<Vec<_>>(), "").await }
    };

    let differs = run(&["diff"]).await;
    assert_eq!(differs.exit, ExitStatus::Failed, "{}", differs.err);
    let heads: Vec<&str> = differs.out.lines().filter(|line| !line.starts_with(' ')).collect();
    assert_eq!(
        heads,
        ["+ a/one created", "+ a/two created", "+ a/three created"],
        "in the order of the files"
    );
    let dry = run(&["apply", "--dry-run"]).await;
    assert_eq!((dry.exit, dry.out), (ExitStatus::Done, differs.out), "a dry run is no failure");
    let applied = run(&["apply"]).await;
    assert_eq!(
        (applied.exit, applied.out.as_str()),
        (ExitStatus::Done, "created a/one\ncreated a/two\ncreated a/three\n")
    );
    let same = run(&["diff"]).await;
    assert_eq!((same.exit, same.out.as_str(), same.err.as_str()), (ExitStatus::Done, "", "3 unchanged\n"));

    write(dir.path(), "10-two.yml", &yaml("one", "90s"));
    let differs = run(&["diff"]).await;
    assert_eq!(differs.exit, ExitStatus::Failed);
    let lines: Vec<&str> = differs.out.lines().collect();
    // The timeout changes too, but only because it has its default.
    assert_eq!(
        lines[..3],
        ["~ a/one changed", "    /specs/0/every: \"1m\" -> \"1m30s\"", "    Every 90 seconds"]
    );
    assert_eq!(lines[3], "    scheduled times until 2026-12-01T00:50:00Z: 34 removed, 17 added, 16 kept");
    assert!(
        lines[3..].contains(&"- a/two pruned") && lines[3..].contains(&"      … 43 more"),
        "{}",
        differs.out
    );
    let named = run(&["diff", "-o", "name"]).await;
    assert_eq!((named.exit, named.out.as_str()), (ExitStatus::Failed, "a/one\na/two\n"));
    let applied = run(&["apply"]).await;
    assert_eq!(applied.out, "changed a/one\npruned a/two\n");
}

#[tokio::test]
async fn a_large_set_is_applied_and_pruned_as_a_whole() {
    let served = Served::start().await;
    let set = |names: std::ops::Range<u32>| -> String {
        names.map(|n| yaml(&format!("s{n}"), "1m")).collect::<Vec<_>>().join("---\n")
    };
    let prune = ["schedule", "apply", "-f", "-", "--prune", "-l", "app=x"];
    let first = served.cli(&prune, &set(0..700)).await;
    assert_eq!((first.exit, first.out.lines().count()), (ExitStatus::Done, 700), "{}", first.err);

    let many = served.cli(&prune, &set(350..1050)).await;
    assert_eq!((many.exit, many.out.as_str()), (ExitStatus::Usage, ""), "{}", many.err);
    assert!(many.err.contains("--prune deletes 350 of the 700 schedules"), "{}", many.err);
    let second = served.cli(&[prune.as_slice(), &["--yes"]].concat(), &set(350..1050)).await;
    let count = |change: &str| second.out.lines().filter(|line| line.starts_with(change)).count();
    assert_eq!(
        (second.exit, count("created"), count("pruned")),
        (ExitStatus::Done, 350, 350),
        "{}",
        second.err
    );
    assert!(second.err.contains("350 unchanged\n"), "{}", second.err);
    let names = served.cli(&["schedule", "ls", "-o", "name"], "").await.out;
    assert_eq!((names.lines().count(), names.contains("a/s349\n")), (700, false));

    let other =
        served.cli(&[prune.as_slice(), &["--yes"]].concat(), &set(0..60).replace("app: x", "app: z")).await;
    let expected = "(a/s0) /labels: has the label app=z, but the set is app=x";
    assert!(other.exit == ExitStatus::Failed && other.err.contains(expected), "{}", other.err);
}

#[tokio::test]
async fn errors_and_warnings_in_a_set_name_their_file() {
    let served = Served::start().await;
    let input = format!("{}---\n{}", yaml("good", "1m"), yaml("bad", "500ms"));
    let ran = served.cli(&["schedule", "apply", "-f", "-"], &input).await;
    assert_eq!((ran.exit, ran.out.as_str()), (ExitStatus::Failed, ""));
    assert!(ran.err.contains("at standard input, schedule 2 (a/bad) /specs/0/every: "), "{}", ran.err);
    let warned = yaml("warned", "1m") + "jitter: 5m\n";
    let ran = served.cli(&["schedule", "apply", "-f", "-"], &warned).await;
    assert!(
        ran.err.contains("warning: standard input, schedule 1 (a/warned) /jitter: a jitter"),
        "{}",
        ran.err
    );
    for args in [
        ["schedule", "apply", "-f", "-", "--prune"].as_slice(),
        &["schedule", "apply", "-f", "-", "-l", "app=x"],
        &["schedule", "apply", "-f", "/nonexistent"],
        &["schedule", "diff", "-f", "-"],
    ] {
        assert_eq!(served.cli(args, "").await.exit, ExitStatus::Usage, "{args:?}");
    }
}

#[tokio::test]
async fn a_put_with_dry_run_prints_the_changes_and_stores_nothing() {
    let served = Served::start().await;
    let ran = served.cli(&["schedule", "put", "--dry-run", "-f", "-"], &yaml("one", "1m")).await;
    assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
    assert!(ran.out.starts_with("+ a/one created\n    /labels: {\"app\":\"x\"}\n"), "{}", ran.out);
    assert_eq!(served.api.get("/v1/schedules/a/one").await.status, 404);
}

#[tokio::test]
async fn a_calendar_can_be_imported_printed_edited_and_deleted() {
    let served = Served::start().await;
    let dir = tempfile::tempdir().unwrap();
    let ical = "BEGIN:VCALENDAR\nBEGIN:VEVENT\nDTSTART;VALUE=DATE:20261225\nEND:VEVENT\nBEGIN:VTODO\nEND:VTODO\nEND:VCALENDAR\n";
    write(dir.path(), "h.ics", ical);
    let file = dir.path().join("h.ics").display().to_string();
    let put = served.cli(&["calendar", "put", "holidays", "-f", &file], "").await;
    assert_eq!((put.exit, put.out.as_str()), (ExitStatus::Done, "created holidays\n"), "{}", put.err);
    assert!(put.err.contains("h.ics:"), "warnings name the line: {}", put.err);
    let input =
        format!("name: user\nexclude: [{{calendar: holidays}}]\nspecs: [{{cron: '30 2 * * *'}}]\n{TARGET}");
    assert_eq!(served.cli(&["schedule", "put", "-f", "-"], &input).await.exit, ExitStatus::Done);

    let printed = served.cli(&["calendar", "get", "holidays", "-o", "yaml"], "").await;
    let again = served.cli(&["calendar", "put", "holidays", "-f", "-"], &printed.out).await;
    assert_eq!(again.out, "put holidays\n", "{}", again.err);
    let edited = printed.out.replace("2026-12-25", "2026-12-24");
    let dry_run = served.cli(&["calendar", "put", "holidays", "--dry-run", "-f", "-"], &edited).await;
    for line in [
        "holidays: changed, 1 dates, 0 spans\n",
        "~ default/user\n",
        "      - 2026-12-24T02:30:00Z",
        "      + 2026-12-25T02:30:00Z",
    ] {
        assert!(dry_run.out.contains(line), "{line}: {}", dry_run.out);
    }
    let list: Value =
        serde_json::from_str(&served.cli(&["calendar", "ls", "-o", "jsonl"], "").await.out).unwrap();
    assert_eq!((&list["name"], &list["users"]), (&json!("holidays"), &json!(1)));
    let kept = served.cli(&["calendar", "rm", "holidays"], "").await;
    assert_eq!(kept.exit, ExitStatus::Conflict);
    assert!(kept.err.contains("default/user"), "{}", kept.err);
    assert_eq!(served.cli(&["schedule", "rm", "user", "usr"], "").await.exit, ExitStatus::NotFound);
    assert_eq!(served.cli(&["schedule", "rm", "user"], "").await.out, "deleted default/user\n");
    assert_eq!(served.cli(&["calendar", "rm", "holidays"], "").await.out, "deleted holidays\n");
    assert_eq!(served.cli(&["calendar", "get", "holidays"], "").await.exit, ExitStatus::NotFound);
    assert_eq!(served.cli(&["calendar", "get", "a/b"], "").await.exit, ExitStatus::Usage);
}

#[tokio::test]
async fn an_outdated_copy_undoes_no_edit_and_a_diff_names_a_pause() {
    let served = Served::start().await;
    served.cli(&["schedule", "apply", "-f", "-"], &yaml("one", "1m")).await;
    let copy = served.cli(&["schedule", "get", "a/one", "-o", "yaml"], "").await.out;
    let etag = served.api.get("/v1/schedules/a/one").await.header("etag").to_owned();
    let edited = copy.replace("every: 1m", "every: 2m");
    let put = ["schedule", "put", "-f", "-", "--if-match", &etag];
    let first = served.cli(&put, &edited).await;
    assert_eq!((first.exit, first.out.as_str()), (ExitStatus::Done, "changed a/one\n"), "{}", first.err);
    assert_eq!(served.cli(&put, &yaml("one", "3m")).await.exit, ExitStatus::Conflict);
    for command in ["put", "apply"] {
        let refused = served.cli(&["schedule", command, "-f", "-"], &copy).await;
        assert!(
            refused.exit == ExitStatus::Conflict && refused.err.contains("copy of revision 1"),
            "{}",
            refused.err
        );
        assert_eq!(served.cli(&["schedule", command, "-f", "-"], &edited).await.exit, ExitStatus::Done);
    }
    served.cli(&["schedule", "pause", "a/one"], "").await;
    let compared = served.cli(&["schedule", "diff", "-f", "-"], &edited).await;
    assert!(
        compared.exit == ExitStatus::Done && compared.err.contains("(a/one): the schedule stays paused"),
        "{}",
        compared.err
    );
}
