//! Tests that a recipient that refuses its messages is a problem of the cluster.

use super::Setting;
use super::workers::until;

#[test]
fn the_status_names_a_refusing_recipient_until_it_is_replaced() {
    let setting = Setting::new();
    let _node = setting.start(100);
    let status = || String::from_utf8(setting.run(&["status"]).stdout).unwrap();
    let notify = |path: &str| {
        let url = format!("{}{path}", setting.receiver.url());
        until(|| setting.run(&["notify", "put", "-n", "default", "--webhook", &url]).status.success());
    };
    notify("/gone");
    setting.create_failing_job();
    setting.run(&["schedule", "trigger", "job", "--wait"]);
    until(|| status().contains("notifications by webhook"));

    notify("/slack");
    until(|| !status().contains("notifications by webhook"));
}
