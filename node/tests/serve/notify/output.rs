//! Tests the event `output`, which mails what a job prints, as cron does.

use serde_json::json;

use super::Setting;
use super::workers::until;
use crate::serve_support::send;

#[test]
fn a_successful_run_is_mailed_only_if_it_has_printed_something() {
    let setting = Setting::new();
    let _node = setting.start(100);
    let _worker = setting.worker_with("w", &[]);
    for (name, run) in
        [("quiet", "exit 3"), ("dump", "echo 'pg_dump: error: no db' >&2 | gzip -c >/dev/null")]
    {
        let schedule = json!({
            "specs": [],
            "target": {"command": {"run": run, "success_codes": [3]}},
            "notify": {"email": ["root@example.com"], "on": ["output", "failed"]},
        });
        let put =
            || send(setting.api, "PUT", &format!("/v1/schedules/default/{name}"), &schedule.to_string());
        // The cluster takes a moment to reach the newest format.
        until(|| put().contains("\"uid\""));
        setting.text(&["schedule", "trigger", name, "--wait"]);
    }
    until(|| !setting.mail.received().is_empty());
    let mails = setting.mail.received();
    assert_eq!((mails.len(), mails[0].to.as_str()), (1, "<root@example.com>"), "{mails:#?}");
    for expected in ["Subject: Output of default/dump", "pg_dump: error: no db"] {
        assert!(mails[0].text.contains(expected), "{expected} is not in\n{}", mails[0].text);
    }
}

#[test]
fn a_namespace_cannot_ask_for_the_output_of_all_its_jobs() {
    let setting = Setting::new();
    let _node = setting.start(100);
    let put = setting.run(&["notify", "put", "-n", "shop", "--email", "a@example.com", "--on", "output"]);
    assert!(!put.status.success() && String::from_utf8_lossy(&put.stderr).contains("output"), "{put:?}");
}
