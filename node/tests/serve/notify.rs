//! Tests notifications with a real node, a mail server and a receiver for Slack messages.

mod health;
mod mail_server;
mod services;
mod workers;

use std::path::PathBuf;
use std::process::Output;

use campanile_core::primitives::time::Span;
use campanile_core::recurrence::cron::timestamp_text;
use campanile_server::clock::Clock;
use campanile_testkit::wait::blocking::until;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli_support::{Node as Receiver, json_response};
use crate::serve_support::{Running, campanile, config, send, serve};
use campanile_testkit::ports::free_port;
use mail_server::MailServer;

/// The port of the node, its configuration, and everything that it calls.
struct Fixture {
    api: u16,
    config: PathBuf,
    mail: MailServer,
    /// Runs jobs, which fail, and receives the messages for Slack.
    receiver: Receiver,
    _dir: TempDir,
}

impl Fixture {
    fn new() -> Self {
        let (dir, mail, api) = (TempDir::new().unwrap(), MailServer::start(), free_port());
        let receiver = Receiver::start(|request| match request.path.as_str() {
            "/slack" => json_response(200, json!("ok")),
            "/gone" => json_response(410, json!("gone")),
            _ => json_response(400, json!("no such table")),
        });
        let config = config(dir.path(), &dir.path().join("data"), api, free_port());
        let mut text = std::fs::read_to_string(&config).unwrap();
        text += &format!(
            "[egress]\nallow = [\"127.0.0.0/8\"]\n\
             [smtp]\nhost = \"127.0.0.1\"\nport = {}\ntls = \"none\"\nfrom = \"campanile@example.com\"\n\
             [[notify]]\nemail = [\"ops@example.com\"]\nslack = \"{}/slack\"\n",
            mail.port,
            receiver.url()
        );
        std::fs::write(&config, text).unwrap();
        Self { api, config, mail, receiver, _dir: dir }
    }

    /// Starts the node. It waits for more events only 10 s divided by `speedup`.
    fn start(&self, speedup: u32) -> Running {
        let mut command = serve(&self.config);
        command.env("CAMPANILE_TEST_NOTIFY_SPEEDUP", speedup.to_string());
        Running::spawn(command, self.api)
    }

    fn run(&self, arguments: &[&str]) -> Output {
        let endpoint = format!("http://127.0.0.1:{}", self.api);
        campanile().args(arguments).args(["--endpoint", &endpoint]).output().unwrap()
    }

    /// Creates a job for every minute of one day of the year, and returns the last such date. It was half a year ago,
    /// so that the job is never due during a test.
    fn create_failing_job(&self) -> String {
        let date = timestamp_text(Clock::system().now() - Span::from_secs(180 * 86_400))[..10].to_owned();
        let [day, month] = [&date[8..], &date[5..7]].map(|number| number.trim_start_matches('0'));
        let (cron, url) = (format!("* * {day} {month} *"), format!("{}/job", self.receiver.url()));
        self.text(&["schedule", "create", "job", "--cron", &cron, "--tz", "UTC", "--url", &url]);
        date
    }

    /// Returns the messages that Slack received.
    fn slack(&self) -> Vec<Value> {
        let requests = self.receiver.requests().into_iter();
        requests.filter(|request| request.path == "/slack").map(|request| request.body).collect()
    }

    /// Waits until both channels have received a message.
    fn wait_for_messages(&self) {
        until(|| !self.slack().is_empty() && !self.mail.received().is_empty());
    }
}

/// Returns the first line of a message for Slack.
fn subject(message: &Value) -> &str {
    message["text"].as_str().unwrap().lines().next().unwrap().trim_matches('*')
}

#[test]
fn five_hundred_failures_are_one_message_with_the_last_lines() {
    let fixture = Fixture::new();
    let _node = fixture.start(3);
    let date = fixture.create_failing_job();
    // 500 scheduled times. They start together, because all must fail within the group wait even if commits are slow.
    let (from, until) = (format!("{date}T00:00:00Z"), format!("{date}T08:19:00Z"));
    fixture.text(&[
        "schedule",
        "backfill",
        "job",
        "--from",
        &from,
        "--until",
        &until,
        "--max-in-flight",
        "500",
        "--overlap",
        "allow",
    ]);
    fixture.wait_for_messages();

    let (slack, mail) = (fixture.slack(), fixture.mail.received());
    assert_eq!((slack.len(), mail.len()), (1, 1), "{slack:#?} {mail:#?}");
    assert_eq!(subject(&slack[0]), "default/job failed 500 times: `HTTP status 400: \"no such table\"`");
    assert_eq!(mail[0].to, "<ops@example.com>");
    for expected in [
        "Subject: default/job failed 500 times: HTTP status 400",
        "campanile@example.com",
        "Message-ID: <",
        "MIME-Version: 1.0",
        "Auto-Submitted: auto-generated",
        "\nHTTP status 400: \"no such table\"",
        "campanile firing rerun frg_",
        "campanile dead-letter ls --schedule default/job",
        "campanile logs frg_",
    ] {
        assert!(mail[0].text.contains(expected), "{expected} is not in\n{}", mail[0].text);
    }
}

#[test]
fn a_message_is_sent_after_the_node_was_killed_and_started_again() {
    let fixture = Fixture::new();
    let node = fixture.start(1);
    fixture.create_failing_job();
    let triggered = fixture.run(&["schedule", "trigger", "job", "--wait"]);
    assert_eq!(triggered.status.code(), Some(8), "{triggered:?}");
    drop(node);
    assert!(fixture.slack().is_empty(), "the node still waits for more failures");

    let _node = fixture.start(1);
    fixture.wait_for_messages();
    assert_eq!(subject(&fixture.slack()[0]), "default/job failed: `HTTP status 400: \"no such table\"`");
}

#[test]
fn a_test_message_shows_the_result_of_each_channel() {
    let fixture = Fixture::new();
    let _node = fixture.start(1);
    let tested = fixture.run(&["notify", "test", "-o", "json"]);
    assert!(tested.status.success(), "{tested:?}");
    let results: Value = serde_json::from_slice(&tested.stdout).unwrap();
    let result =
        |channel: &str, recipient: &str| json!({ "channel": channel, "recipient": recipient, "error": null });
    let items = [result("email", "ops@example.com"), result("slack", "127.0.0.1")];
    assert_eq!(results, json!({ "source": "cluster", "items": items }));
    assert_eq!((fixture.slack().len(), fixture.mail.received().len()), (1, 1));
}

#[test]
fn a_dismissal_is_audited_and_the_next_failure_alerts_again() {
    let fixture = Fixture::new();
    let _node = fixture.start(100);
    fixture.create_failing_job();
    let alerts = || fixture.slack().iter().filter(|message| subject(message).contains("job failed")).count();
    for count in [1, 2] {
        fixture.run(&["schedule", "trigger", "job", "--wait"]);
        until(|| alerts() == count);
        fixture.text(&["schedule", "dismiss", "job"]);
    }
    let entries = fixture.json_lines(&["audit", "ls"]);
    assert_eq!(entries.iter().filter(|it| it["operation"] == "dismiss_failure").count(), 2, "{entries:#?}");
}

// A notification channel that refuses its alerts is a problem of the cluster.

#[test]
fn the_status_names_a_refusing_recipient_until_it_is_replaced() {
    let fixture = Fixture::new();
    let _node = fixture.start(100);
    let status = || String::from_utf8(fixture.run(&["status"]).stdout).unwrap();
    let notify = |path: &str| {
        let url = format!("{}{path}", fixture.receiver.url());
        fixture.text(&["notify", "put", "-n", "default", "--webhook", &url]);
    };
    notify("/gone");
    fixture.create_failing_job();
    fixture.run(&["schedule", "trigger", "job", "--wait"]);
    until(|| status().contains("notifications by webhook"));

    notify("/slack");
    until(|| !status().contains("notifications by webhook"));
}

// The event `output` mails what a job prints, as cron does.

#[test]
fn a_successful_run_is_mailed_only_if_it_has_printed_something() {
    let fixture = Fixture::new();
    let _node = fixture.start(100);
    let _worker = fixture.worker_with("w", &[]);
    for (name, run) in
        [("quiet", "exit 3"), ("dump", "echo 'pg_dump: error: no db' >&2 | gzip -c >/dev/null")]
    {
        let schedule = json!({
            "specs": [],
            "target": {"command": {"run": run, "success_codes": [3]}},
            "notify": {"email": ["root@example.com"], "on": ["output", "failed"]},
        });
        let put = send(fixture.api, "PUT", &format!("/v1/schedules/default/{name}"), &schedule.to_string());
        assert!(put.contains("\"uid\""), "{put}");
        fixture.text(&["schedule", "trigger", name, "--wait"]);
    }
    until(|| !fixture.mail.received().is_empty());
    let mails = fixture.mail.received();
    assert_eq!((mails.len(), mails[0].to.as_str()), (1, "<root@example.com>"), "{mails:#?}");
    for expected in ["Subject: Output of default/dump", "pg_dump: error: no db"] {
        assert!(mails[0].text.contains(expected), "{expected} is not in\n{}", mails[0].text);
    }
}

#[test]
fn a_namespace_cannot_ask_for_the_output_of_all_its_jobs() {
    let fixture = Fixture::new();
    let _node = fixture.start(100);
    let put = fixture.run(&["notify", "put", "-n", "shop", "--email", "a@example.com", "--on", "output"]);
    assert!(!put.status.success() && String::from_utf8_lossy(&put.stderr).contains("output"), "{put:?}");
}
