//! Generates random definitions as bodies of `PUT` requests.
//!
//! A run lasts minutes, so schedules fire every few seconds, and all numbers are small.

use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::timestamp_text;
use campanile_testkit::seed::Rng;
use serde_json::{Map, Value, json};

use super::super::node_settings::NEW_ZONE;
use super::names;

/// Earlier releases lack the last one.
const ZONES: [&str; 6] =
    ["UTC", "Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "Asia/Kathmandu", NEW_ZONE];
/// Paths of the receivers. At most of them, requests succeed in time.
const RECEIVER_PATHS: [&str; 8] = ["ok", "ok", "ok", "slow", "slow", "flaky", "bad", "gone"];
const OVERLAPS: [&str; 7] = ["auto", "allow", "skip", "queue_one", "queue_all", "replace", "terminate"];

/// Generates a complete definition that is valid at `now`.
pub fn draw(rng: &mut Rng, now: Timestamp) -> Value {
    let mut body = Map::new();
    let mut say = |name: &str, value: Value| drop(body.insert(name.to_owned(), value));
    let count = if rng.percent(15) { 2 } else { 1 };
    say("specs", (0..count).map(|_| spec(rng, now)).collect());
    say("target", target(rng));
    say("retry", retry(rng));
    for (name, chance, draw) in FIELDS {
        if rng.percent(chance) {
            say(name, draw(rng, now));
        }
    }
    Value::Object(body)
}

/// Generates a definition for this job. Any job can expect pings or run on every worker, and some mostly do.
pub fn for_job(name: &str, rng: &mut Rng, now: Timestamp) -> Value {
    let mut body = draw(rng, now);
    if rng.percent(if names::WATCHED.contains(&name) { 80 } else { 2 }) {
        body["target"] = json!({ "ping": { "grace": seconds(1 + rng.below(15)) } });
        (body["overlap"], body["concurrency_key"]) = (Value::Null, Value::Null);
    } else if rng.percent(if names::ON_EVERY_WORKER.contains(&name) { 70 } else { 2 }) {
        run_on_every_worker(&mut body, rng);
    }
    body
}

/// Generates a definition without times and follow-ups.
pub fn manual(rng: &mut Rng) -> Value {
    let mut body =
        json!({ "specs": [], "target": target(rng), "retry": retry(rng), "overlap": overlap(rng) });
    if rng.percent(10) {
        run_on_every_worker(&mut body, rng);
    }
    body
}

fn run_on_every_worker(body: &mut Value, rng: &mut Rng) {
    body["target"] = queue(rng);
    body["target"]["queue"]["deliver"] = "every_worker".into();
    body["overlap"] = if rng.percent(50) { rng.pick(&["allow", "skip"]).into() } else { overlap(rng) };
}

/// Generates a merge patch for a schedule.
pub fn patch(rng: &mut Rng, now: Timestamp) -> Value {
    let (name, _, draw) = FIELDS[rng.below(FIELDS.len() as u64) as usize];
    match rng.below(4) {
        0 if rng.percent(40) => {
            let specs = [json!({ "fixed_delay": seconds(period(rng)) })];
            json!({ "specs": specs, "catch_up": null, "exclude": null, "if_excluded": null, "retry": { "until_next": false, "jitter": rng.percent(50) } })
        }
        0 => json!({ "specs": [spec(rng, now)] }),
        1 => json!({ name: null }),
        _ => json!({ name: draw(rng, now) }),
    }
}

pub fn overlap(rng: &mut Rng) -> Value {
    rng.pick(&OVERLAPS).into()
}

type Draw = fn(&mut Rng, Timestamp) -> Value;

/// Optional fields: the probability in percent, and the generator.
const FIELDS: [(&str, u64, Draw); 21] = [
    ("overlap", 70, |rng, _| overlap(rng)),
    ("queue_limit", 80, |rng, _| json!(1 + rng.below(12))),
    ("catch_up", 50, |rng, _| catch_up(rng)),
    ("delivery", 40, |rng, _| rng.pick(&["at_least_once", "at_most_once", "at_most_once"]).into()),
    ("deadline", 70, |rng, _| seconds(3 + rng.below(60))),
    ("jitter", 25, |rng, _| rng.pick(&["0s", "500ms", "3s", "auto"]).into()),
    ("exclude", 20, |rng, now| json!([exclusion(rng, now)])),
    ("start_at", 8, |rng, now| later(now, rng.below(20_000))),
    ("end_at", 10, |rng, now| later(now, 21_000 + rng.below(120_000))),
    ("max_firings", 10, |rng, _| json!(1 + rng.below(30))),
    ("after_completion", 20, |rng, _| rng.pick(&["keep", "delete"]).into()),
    ("pause_after_failures", 8, |rng, _| json!(2 + rng.below(6))),
    ("concurrency_key", 10, |rng, _| rng.pick(&["red", "green"]).into()),
    ("payload", 30, |rng, _| json!({ "part": rng.below(1_000), "text": "ü\u{1f514}" })),
    ("labels", 30, |rng, _| labels(rng)),
    ("description", 10, |rng, _| format!("edit {}", rng.below(1_000)).into()),
    ("on_failure", 12, |rng, _| follow_ups(rng)),
    ("on_success", 12, |rng, _| follow_ups(rng)),
    ("notify", 15, |rng, _| notify(rng)),
    ("expect_success_within", 12, |rng, _| seconds(5 + rng.below(40))),
    ("expect_duration", 5, |rng, _| seconds(1 + rng.below(3))),
];

/// Generates the labels of a schedule, or those that a window selects.
pub fn labels(rng: &mut Rng) -> Value {
    json!({ "team": rng.pick(&["red", "green"]) })
}

/// Generates recipients.
pub fn notify(rng: &mut Rng) -> Value {
    let mut notify = match rng.below(8) {
        0 => json!({}),
        1 => json!({ "pagerduty": "0123456789abcdef0123456789abcdef" }),
        2 => json!({ "slack": "https://slack.example/ok" }),
        _ => {
            json!({ "webhook": format!("http://team-{}.example/{}", rng.below(2), rng.pick(&RECEIVER_PATHS)) })
        }
    };
    if rng.percent(25) {
        notify["on"] = json!(["failed", "recovered", "missing", "late", "skipped"]);
    }
    if rng.percent(15) {
        notify["after_failures"] = json!(2 + rng.below(3));
    }
    notify
}

fn spec(rng: &mut Rng, now: Timestamp) -> Value {
    let zone = rng.pick(&ZONES);
    let cron = |text: String| json!({ "cron": text, "time_zone": zone });
    match rng.below(100) {
        0..45 => json!({ "every": seconds(period(rng)) }),
        45..53 => {
            json!({ "every": seconds(period(rng)), "anchor": later(Timestamp::EPOCH, rng.below(20_000)) })
        }
        53..68 => cron(format!("*/{} * * * * *", rng.pick(&[3, 5, 10, 15, 20, 30]))),
        68..76 => cron(format!("{},{} * * * * *", rng.below(60), rng.below(60))),
        76..82 => cron(format!("{}-59/7 */2 * * * ?", rng.below(30))),
        82..90 => cron(rng.pick(&["* * * * *", "*/2 * * * *", "* * * * 1-7"]).to_owned()),
        90..97 => json!({ "at": later(now, 2_000 + rng.below(60_000)) }),
        _ => json!({ "rrule": "FREQ=DAILY;COUNT=3", "start": wall(now, 3 + rng.below(60)) }),
    }
}

/// Few schedules have a short period.
fn period(rng: &mut Rng) -> u64 {
    let max = rng.pick(&[3, 10, 20, 20, 20]);
    1 + rng.below(max)
}

fn target(rng: &mut Rng) -> Value {
    if rng.percent(40) { queue(rng) } else { webhook(rng) }
}

fn queue(rng: &mut Rng) -> Value {
    let mut queue = json!({ "name": rng.pick(&names::QUEUES) });
    if rng.percent(30) {
        queue["priority"] = json!(rng.below(7) as i64 - 3);
    }
    if rng.percent(15) {
        queue["handler"] = rng.pick(&names::HANDLERS).into();
    }
    if rng.percent(8) {
        queue["worker_labels"] = json!({ "size": "large" });
    }
    json!({ "queue": queue })
}

fn webhook(rng: &mut Rng) -> Value {
    let (host, path) = (rng.below(4), rng.pick(&RECEIVER_PATHS));
    let mut webhook = json!({
        "url": format!("http://receiver-{host}.example/{path}"),
        "timeout": seconds(1 + rng.below(6)),
    });
    if rng.percent(20) {
        webhook["method"] = rng.pick(&["PUT", "GET", "DELETE"]).into();
    }
    if rng.percent(15) {
        webhook["secret_ref"] = rng.pick(&names::SECRETS).into();
    }
    if rng.percent(10) {
        webhook["headers"] = json!({ "x-env": "simulated" });
        webhook["cloud_events"] = json!(true);
    }
    if rng.percent(35) {
        webhook["queue"] = rng.pick(&names::QUEUES).into();
        webhook["priority"] = json!(rng.pick(&[0, 0, 0, -1, 2]));
    }
    json!({ "webhook": webhook })
}

/// Generates one follow-up, or a list.
fn follow_ups(rng: &mut Rng) -> Value {
    if rng.percent(30) { (0..2 + rng.below(2)).map(|_| action(rng)).collect() } else { action(rng) }
}

fn action(rng: &mut Rng) -> Value {
    match rng.below(4) {
        0 => webhook(rng),
        1 => queue(rng),
        _ => json!({ "schedule": names::job(rng) }),
    }
}

fn retry(rng: &mut Rng) -> Value {
    json!({
        "max_attempts": rng.pick(&[1, 2, 3, 3, 5]),
        "initial": rng.pick(&["200ms", "500ms", "1s", "2s"]),
        "max": rng.pick(&["2s", "5s", "8s"]),
        "factor": 1 + rng.below(3),
        "until_next": rng.percent(20),
    })
}

fn catch_up(rng: &mut Rng) -> Value {
    json!({
        "mode": rng.pick(&["all", "latest", "none"]),
        "window": rng.pick(&["5s", "20s", "35s", "1m", "unlimited"]),
        "in_queue": rng.percent(30),
    })
}

fn exclusion(rng: &mut Rng, now: Timestamp) -> Value {
    match rng.below(8) {
        0..3 => json!({ "calendar": rng.pick(&names::CALENDARS) }),
        3..5 => json!({ "cron": format!("{} * * * * *", rng.pick(&["0-19", "*/3", "30-59"])) }),
        5..7 => json!({ "cron": "*/2 * * * *", "time_zone": rng.pick(&ZONES) }),
        _ => json!({ "dates": [date(now, rng.below(2))] }),
    }
}

/// Generates a calendar with periods of today and tomorrow.
pub fn calendar(rng: &mut Rng, now: Timestamp) -> Value {
    let from = now.as_millis() / 1_000 * 1_000 + rng.below(60) as i64 * 1_000;
    let to = from + 1_000 + rng.below(40) as i64 * 1_000;
    let text = |millis: i64| timestamp_text(Timestamp::from_millis(millis));
    let dates = if rng.percent(10) { vec![date(now, rng.below(2))] } else { Vec::new() };
    let mut calendar = json!({ "spans": [{ "from": text(from), "to": text(to) }], "dates": dates });
    if rng.percent(30) {
        calendar["time_zone"] = rng.pick(&ZONES).into();
    }
    calendar
}

/// Generates the limits of a queue.
pub fn limits(rng: &mut Rng) -> Value {
    let mut limits = json!({});
    if rng.percent(60) {
        limits["max_in_flight"] = json!(2 + rng.below(8));
    }
    if rng.percent(40) {
        limits["max_in_flight_per_key"] = json!(1 + rng.below(3));
    }
    if rng.percent(40) {
        limits["rate"] = json!({ "count": 2 + rng.below(20), "per": seconds(1 + rng.below(4)) });
        if rng.percent(40) {
            limits["burst"] = json!(1 + rng.below(3));
        }
    }
    if rng.percent(60) {
        limits["order"] = rng.pick(&["fair", "fair", "fifo", "default"]).into();
    }
    limits
}

/// Formats a duration in seconds.
pub fn seconds(count: u64) -> Value {
    format!("{count}s").into()
}

/// Returns the time this many milliseconds after `now`.
pub fn later(now: Timestamp, millis: u64) -> Value {
    timestamp_text(now + Span::from_millis(millis)).into()
}

/// Returns the wall time in UTC after this many seconds, without fractions.
fn wall(now: Timestamp, seconds: u64) -> String {
    let mut text = timestamp_text(now + Span::from_secs(seconds));
    text.truncate("2031-01-01T00:00:00".len());
    text
}

fn date(now: Timestamp, days: u64) -> String {
    let mut text = timestamp_text(now + Span::from_secs(86_400 * days));
    text.truncate("2031-01-01".len());
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use campanile_testkit::seed::Seed;

    #[test]
    fn every_field_and_kind_of_spec_is_generated_within_500_draws() {
        let (mut rng, now) = (Seed(1).rng("definitions"), Timestamp::from_millis(1_924_992_000_000));
        let drawn: Vec<Value> = (0..500).map(|_| draw(&mut rng, now)).collect();
        for (name, ..) in FIELDS {
            assert!(drawn.iter().any(|body| !body[name].is_null()), "{name}");
        }
        for kind in ["every", "cron", "at", "rrule"] {
            assert!(drawn.iter().any(|body| !body["specs"][0][kind].is_null()), "{kind}");
        }
    }
}
