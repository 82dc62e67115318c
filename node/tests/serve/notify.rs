//! Tests notifications with a real node, a mail server and a receiver for Slack messages.

#![allow(clippy::unwrap_used)]

mod configuration;
mod health;
mod mail_server;
mod output;
mod refusals;
mod services;
mod workers;

use std::path::PathBuf;
use std::process::Output;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli_support::{Node as Receiver, json_response};
use crate::ports::free_port;
use crate::serve_support::{Running, campanile, config, serve};
use mail_server::MailServer;

/// The port of the node, its configuration, and everything that it calls.
struct Setting {
    api: u16,
    config: PathBuf,
    mail: MailServer,
    /// Runs jobs, which fail, and receives the messages for Slack.
    receiver: Receiver,
    _dir: TempDir,
}

impl Setting {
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

    fn create_failing_job(&self) {
        let url = format!("{}/job", self.receiver.url());
        let created =
            self.run(&["schedule", "create", "job", "--cron", "* * 1 1 *", "--tz", "UTC", "--url", &url]);
        assert!(created.status.success(), "{created:?}");
    }

    /// Returns the messages that Slack received.
    fn slack(&self) -> Vec<Value> {
        let requests = self.receiver.requests().into_iter();
        requests.filter(|request| request.path == "/slack").map(|request| request.body).collect()
    }

    /// Waits until both channels have received a message.
    fn wait_for_messages(&self) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while self.slack().is_empty() || self.mail.received().is_empty() {
            assert!(Instant::now() < deadline, "no messages arrived in time");
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

/// Returns the first line of a message for Slack.
fn subject(message: &Value) -> &str {
    message["text"].as_str().unwrap().lines().next().unwrap().trim_matches('*')
}

#[test]
fn five_hundred_failures_are_one_message_with_the_last_lines() {
    let setting = Setting::new();
    let _node = setting.start(3);
    setting.create_failing_job();
    // 500 scheduled times on the first of January.
    let range = ["--after", "2024-12-31T23:59:00Z", "--until", "2025-01-01T08:19:00Z"];
    let backfill = setting.run(&[&["schedule", "backfill", "job"], range.as_slice()].concat());
    assert!(backfill.status.success(), "{backfill:?}");
    setting.wait_for_messages();

    let (slack, mail) = (setting.slack(), setting.mail.received());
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
        "campanile logs frg_",
    ] {
        assert!(mail[0].text.contains(expected), "{expected} is not in\n{}", mail[0].text);
    }
}

#[test]
fn a_message_is_sent_after_the_node_was_killed_and_started_again() {
    let setting = Setting::new();
    let node = setting.start(1);
    setting.create_failing_job();
    let triggered = setting.run(&["schedule", "trigger", "job", "--wait"]);
    assert_eq!(triggered.status.code(), Some(8), "{triggered:?}");
    drop(node);
    assert!(setting.slack().is_empty(), "the node still waits for more failures");

    let _node = setting.start(1);
    setting.wait_for_messages();
    assert_eq!(subject(&setting.slack()[0]), "default/job failed: `HTTP status 400: \"no such table\"`");
}

#[test]
fn a_test_message_shows_the_result_of_each_channel() {
    let setting = Setting::new();
    let _node = setting.start(1);
    let tested = setting.run(&["notify", "test", "-o", "json"]);
    assert!(tested.status.success(), "{tested:?}");
    let results: Value = serde_json::from_slice(&tested.stdout).unwrap();
    let result =
        |channel: &str, recipient: &str| json!({ "channel": channel, "recipient": recipient, "error": null });
    let items = [result("email", "ops@example.com"), result("slack", "127.0.0.1")];
    assert_eq!(results, json!({ "source": "cluster", "items": items }));
    assert_eq!((setting.slack().len(), setting.mail.received().len()), (1, 1));
}

#[test]
fn a_dismissal_is_audited_and_the_next_failure_alerts_again() {
    let setting = Setting::new();
    let _node = setting.start(100);
    setting.create_failing_job();
    let alerts = || setting.slack().iter().filter(|message| subject(message).contains("job failed")).count();
    for count in [1, 2] {
        setting.run(&["schedule", "trigger", "job", "--wait"]);
        workers::until(|| alerts() == count);
        // The cluster takes a moment to reach the newest format.
        workers::until(|| setting.run(&["schedule", "dismiss", "job"]).status.success());
    }
    let entries = setting.json_lines(&["audit", "ls"]);
    assert_eq!(entries.iter().filter(|it| it["operation"] == "dismiss_failure").count(), 2, "{entries:#?}");
}
