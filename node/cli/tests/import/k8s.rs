//! Tests the import of each field of a Kubernetes CronJob.

use campanile_cli::importers::k8s;
use campanile_cli::importers::{Import, ImportOptions};
use serde_json::{Value, json};

use super::{check_table, for_workers, settings, value_and_notes};

/// Imports a CronJob with `fields` in its spec. `fields` must be indented to fit.
fn with(fields: &str) -> Import {
    let text = format!(
        "apiVersion: batch/v1\nkind: CronJob\nmetadata: {{name: a}}\nspec:\n  schedule: '0 5 * * *'\n  timeZone: UTC\n{fields}\n"
    );
    k8s::read(text.as_bytes(), &settings()).unwrap()
}

/// Imports a CronJob with `fields` in the spec of its job.
fn with_job(fields: &str) -> Import {
    with(&format!("  jobTemplate:\n    spec:\n{fields}"))
}

/// Imports a CronJob with this schedule and time zone.
fn at(fields: &str) -> Import {
    let text = format!("kind: CronJob\nmetadata: {{name: a, namespace: n}}\nspec: {{{fields}}}\n");
    k8s::read(text.as_bytes(), &settings()).unwrap()
}

#[test]
fn each_field_of_the_spec_is_imported_or_reported() {
    check_table(
        &[
            ("  concurrencyPolicy: Allow", "/overlap", json!("allow"), ""),
            ("  concurrencyPolicy: Forbid", "/overlap", json!("queue_one"), ""),
            ("  concurrencyPolicy: Replace", "/overlap", json!("replace"), ""),
            (
                "  concurrencyPolicy: Maybe",
                "/overlap",
                json!("allow"),
                "7 Warning unknown concurrencyPolicy \"Maybe\"",
            ),
            ("  concurrencyPolicy: null", "/overlap", json!("allow"), ""),
            (
                "  startingDeadlineSeconds: 90",
                "/catch_up",
                json!({"mode": "latest", "window": "1m30s", "in_queue": true}),
                "",
            ),
            (
                "",
                "/catch_up",
                json!({"mode": "latest", "window": "unlimited", "in_queue": true}),
                "4 Info without startingDeadlineSeconds",
            ),
            ("  startingDeadlineSeconds: soon", "/catch_up/window", json!("unlimited"), "7 Warning"),
            ("  startingDeadlineSeconds: -1", "/catch_up/window", json!("unlimited"), "7 Warning"),
            ("  suspend: true", "/paused", json!(true), ""),
            ("  suspend: false", "/name", json!("a"), ""),
            ("  failedJobsHistoryLimit: 1", "/name", json!("a"), "7 Warning spec.failedJobsHistoryLimit"),
            ("  novelty: {a: 1}", "/name", json!("a"), "7 Warning spec.novelty is not carried over"),
        ],
        with,
    );
}

#[test]
fn each_field_of_the_job_is_imported_or_reported() {
    let retry =
        |attempts: u32| json!({"max_attempts": attempts, "initial": "10s", "max": "6m", "until_next": false});
    check_table(
        &[
            ("", "/retry", retry(7), ""),
            ("      backoffLimit: 0", "/retry", retry(1), ""),
            ("      backoffLimit: 4294967295", "/retry", retry(1000), "9 Warning backoffLimit is 4294967295"),
            ("      activeDeadlineSeconds: 600", "/target/webhook/timeout", json!("10m"), "9 Info"),
            ("      activeDeadlineSeconds: 7200", "/target/webhook/timeout", json!("1h"), "9 Warning"),
            ("      activeDeadlineSeconds: 600", "/payload/active_deadline_seconds", json!(600), ""),
            ("      parallelism: 2", "/name", json!("a"), "9 Warning spec.jobTemplate.spec.parallelism"),
            ("      template: {metadata: {labels: {x: y}}}", "/name", json!("a"), "template.metadata.labels"),
            ("      template: {spec: {nodeName: x}}", "/payload", json!({}), "template.spec.nodeName"),
            (
                "      template: {spec: {containers: [{image: i, command: [a, 5], env: [{name: A, value: s}], tty: true}]}}",
                "/payload",
                json!({"containers": [{"image": "i", "command": ["a", "5"], "env": ["A"]}]}),
                "9 Warning spec.jobTemplate.spec.template.spec.containers[0].tty",
            ),
            (
                "      template: {spec: {containers: [{image: i, env: [{name: A, value: secret}]}]}}",
                "/payload/containers/0/env",
                json!(["A"]),
                "env are not carried over, only their names: A",
            ),
        ],
        with_job,
    );
}

#[test]
fn the_schedule_of_a_job_is_imported_with_its_time_zone() {
    let cron = |text: &str, zone: &str| json!([{"cron": text, "time_zone": zone}]);
    check_table(
        &[
            ("schedule: '0 5 * * *', timeZone: Asia/Tokyo", "/specs", cron("0 5 * * *", "Asia/Tokyo"), ""),
            ("schedule: '0 5 * * *'", "/specs", cron("0 5 * * *", "UTC"), "Info no timeZone is set"),
            ("schedule: 'TZ=Asia/Tokyo 0 5 * * ?'", "/specs", cron("0 5 * * *", "Asia/Tokyo"), "written as"),
            ("schedule: '@hourly', timeZone: UTC", "/specs", cron("@hourly", "UTC"), ""),
            ("schedule: '@every 5m'", "/specs", json!([{"every": "5m"}]), "counted from the Unix epoch"),
            (
                "schedule: '30 2 * * *', timeZone: Europe/Berlin",
                "/specs",
                cron("30 2 * * *", "Europe/Berlin"),
                "does not exist",
            ),
            ("schedule: '0 5 * * *', timeZone: Mars", "/specs", Value::Null, "3 Error invalid schedule"),
            ("schedule: '0 25 * * *'", "/specs", Value::Null, "3 Error"),
            ("schedule: 5", "/specs", Value::Null, "3 Error the CronJob has no schedule"),
            ("timeZone: UTC", "/specs", Value::Null, "3 Error the CronJob has no schedule"),
        ],
        at,
    );
    let (_, notes) = value_and_notes(&at("schedule: '@every 5m'"), "");
    assert!(!notes.iter().any(|note| note.contains("timeZone")), "an interval needs no zone: {notes:?}");
}

#[test]
fn a_worker_starts_the_cron_job_so_nothing_of_its_template_is_lost() {
    let import = k8s::read(include_bytes!("../data/k8s.yaml"), &for_workers()).unwrap();
    let (target, notes) = value_and_notes(&import, "/target");
    assert_eq!(
        target["command"],
        json!({
            "run": "campanile-run-cronjob shop nightly-backup", "shell": false, "timeout": "30m", "queue": "q",
        })
    );
    let payloads = import.schedules.iter().map(|found| found.draft.to_json()["payload"].clone());
    assert_eq!(payloads.collect::<Vec<_>>(), [const { Value::Null }; 4]);
    let (advice, lost): (Vec<String>, Vec<String>) =
        notes.into_iter().partition(|note| note.contains(" Info "));
    assert!(advice.iter().any(|note| note.starts_with("85 Info the Job has several pods")), "{advice:#?}");
    assert_eq!(
        lost,
        [
            "2 Warning the ConfigMap \"settings\" is not a CronJob, so it is skipped",
            "104 Warning the Deployment \"web\" is not a CronJob, so it is skipped",
            "111 Error the CronJob shop/sync is already above, and a cluster has only one of that name",
        ]
    );
}

#[test]
fn a_worker_gets_the_namespace_of_the_cron_job() {
    let flags = ImportOptions { namespace: Some("ops".into()), ..for_workers() };
    for (namespace, own) in [("namespace: shop,", "shop"), ("", "ops")] {
        let text =
            format!("kind: CronJob\nmetadata: {{{namespace} name: a}}\nspec: {{schedule: '@daily'}}\n");
        let (draft, _) = value_and_notes(&k8s::read(text.as_bytes(), &flags).unwrap(), "");
        let run = format!("campanile-run-cronjob {own} a");
        assert_eq!((&draft["namespace"], &draft["target"]["command"]["run"]), (&json!("ops"), &json!(run)));
    }
}

#[test]
fn flags_override_the_file() {
    let flags = ImportOptions {
        namespace: Some("ops".into()),
        time_zone: Some("Europe/Berlin".into()),
        labels: [("team".to_owned(), "mine".to_owned())].into(),
        ..settings()
    };
    let text = "kind: CronJob\nmetadata: {name: a, namespace: n, labels: {team: theirs, tier: '1', 'a b': c}}\nspec: {schedule: '0 5 * * *'}\n";
    let import = k8s::read(text.as_bytes(), &flags).unwrap();
    let (draft, notes) = value_and_notes(&import, "");
    assert_eq!(
        (&draft["namespace"], &draft["specs"][0]["time_zone"], &draft["labels"]),
        (&json!("ops"), &json!("Europe/Berlin"), &json!({"team": "mine", "tier": "1"}))
    );
    assert!(notes.iter().any(|note| note.contains("2 Warning the label \"a b\"")), "{notes:#?}");
}

#[test]
fn objects_that_are_not_valid_cron_jobs_are_reported() {
    for (text, expected) in [
        ("kind: Pod\nmetadata: {name: p}\n", "1 Warning the Pod \"p\" is not a CronJob, so it is skipped"),
        ("a: 1\n", "1 Error is not a Kubernetes object: it has no kind"),
        ("- a\n", "1 Error is not a Kubernetes object: it has no fields"),
        ("just text\n", "1 Error is not a Kubernetes object: it has no fields"),
        ("kind: CronJob\napiVersion: batch/v9\n", "1 Error CronJob version batch/v9 is not supported"),
        ("kind: CronJob\nspec: {schedule: '@daily'}\n", "1 Error the CronJob has no name"),
        ("kind: List\nitems: [5]\n", "2 Error is not a Kubernetes object: it has no fields"),
    ] {
        let import = k8s::read(text.as_bytes(), &settings()).unwrap();
        assert_eq!(
            (import.schedules.len(), value_and_notes(&import, "").1),
            (0, vec![expected.to_owned()]),
            "{text}"
        );
    }
}

#[test]
fn a_duplicate_name_is_changed_and_reported() {
    let text = "kind: List\nitems:\n- &job\n  kind: CronJob\n  metadata: {name: a}\n  spec: {schedule: '@daily', timeZone: UTC, startingDeadlineSeconds: 5}\n- *job\n";
    let import = k8s::read(text.as_bytes(), &settings()).unwrap();
    let names: Vec<&str> = import.schedules.iter().map(|found| found.draft.name.name()).collect();
    assert_eq!(names, ["a", "a-2"]);
    assert!(value_and_notes(&import, "").1.iter().any(|note| note.contains("this schedule is named a-2")));
}

#[test]
fn a_missing_namespace_is_reported_unless_the_user_names_one() {
    let text = "kind: CronJob\nmetadata: {name: a}\nspec: {schedule: '@daily', timeZone: UTC}\n";
    for (namespace, name, notes) in [(None, "default/a", 1), (Some("shop".to_owned()), "shop/a", 0)] {
        let import = k8s::read(text.as_bytes(), &ImportOptions { namespace, ..settings() }).unwrap();
        assert_eq!(import.schedules[0].draft.name.as_str(), name);
        assert_eq!(import.diagnostics.iter().filter(|it| it.detail.contains("no namespace")).count(), notes);
    }
}
