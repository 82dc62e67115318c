//! Tests what real services expect: their endpoints, certificates, limits and final answers.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use campanile_testkit::tls::TestCa;
use campanile_testkit::wait::blocking::until;
use rustls::{ServerConnection, StreamOwned};
use serde_json::json;

use super::{Fixture, MailServer};
use crate::cli_support::{Node as Receiver, json_response};
use crate::serve_support::get;

impl Fixture {
    fn replace(&self, old: &str, new: &str) {
        let text = std::fs::read_to_string(&self.config).unwrap();
        assert!(text.contains(old), "{text}");
        std::fs::write(&self.config, text.replace(old, new)).unwrap();
    }
}

#[test]
fn a_mail_server_can_have_a_certificate_of_the_own_authority() {
    let (fixture, ca) = (Fixture::new(), TestCa::new("company"));
    let (tls, dir) = (ca.server_config(), fixture.config.parent().unwrap());
    let mail = MailServer::wrapping(move |socket| {
        StreamOwned::new(ServerConnection::new(tls.clone()).unwrap(), socket)
    });
    ca.write_files(dir);
    fixture.replace(
        &format!("port = {}\ntls = \"none\"", fixture.mail.port),
        &format!("port = {}\ntls = \"tls\"", mail.port),
    );
    fixture.replace("[smtp]", &format!("[dispatch]\nca_file = {:?}\n[smtp]", dir.join("ca.pem")));
    let _node = fixture.start(1);
    let tested = fixture.run(&["notify", "test"]);
    assert!(tested.status.success() && mail.received().len() == 1, "{tested:?}");
}

#[test]
fn dead_addresses_are_given_up_at_once_and_pagerduty_is_tried_again_when_it_says() {
    let (fixture, first, retried_after) = (Fixture::new(), OnceLock::new(), Arc::new(OnceLock::new()));
    let second = Arc::clone(&retried_after);
    let pagerduty = Receiver::start(move |_| {
        let is_first = first.set(Instant::now()).is_ok();
        if !is_first {
            second.get_or_init(|| first.get().unwrap().elapsed());
        }
        let mut response = json_response(if is_first { 429 } else { 202 }, json!({}));
        response.headers.push(("retry-after", "3".into()));
        response
    });
    fixture.replace("ops@", "gone@");
    fixture.replace("/slack\"", &format!("/removed\"\npagerduty = \"{}\"", "a".repeat(32)));
    fixture.replace("[smtp]", &format!("[pagerduty]\nurl = \"{}\"\n[smtp]", pagerduty.url()));
    fixture.replace("[api]", "[api]\npublic_url = \"https://jobs.example.com\"");
    // A retry would come after a second. A dead address is told of the open problem again only after 30 seconds.
    let _node = fixture.start(10);
    fixture.create_failing_job();
    fixture.run(&["schedule", "trigger", "job"]);
    until(|| pagerduty.requests().len() >= 2 && retried_after.get().is_some());
    assert!(retried_after.get().unwrap() >= &Duration::from_secs(3));
    let link = &pagerduty.requests()[1].body["links"][0]["href"];
    assert!(link.as_str().unwrap().starts_with("https://jobs.example.com/#/incidents/"), "{link}");
    assert_eq!(fixture.receiver.lines().iter().filter(|line| *line == "POST /removed").count(), 1);
    let metrics = get(fixture.api, "/metrics");
    assert!(metrics.contains("campanile_notifications_total{outcome=\"given_up\"} 2"), "{metrics}");
}
