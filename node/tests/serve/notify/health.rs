//! Tests each way in which a job stops against each view of its health, with a real node and real workers.
//!
//! All cases run at once, each in its own namespace and queue. The alert reads the gauge, and the dashboard the API; both have
//! their own tests.

use std::collections::BTreeMap;
use std::fs;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tempfile::TempDir;

use super::Fixture;
use super::workers::Worker;
use crate::cli_support::{Node as Receiver, json_response};
use crate::serve_support::{get, send};

/// The namespace, the reason that its `job` must get, the steps that cause it, and those that end it.
///
/// A step is `put NAME SCRIPT FIELDS`, `start WORKER FLAGS`, `kill WORKER`, `ping`, or a command. `@` is the namespace. A schedule
/// runs every two seconds unless its fields say otherwise. The scripts `fail` and `hang` work after the repair.
#[rustfmt::skip]
const CASES: &[(&str, &str, &str, &str)] = &[
    ("fails", "failed", "start a; put job fail {}", ""),
    ("no-ping", "failed", "put job ok {specs: [], target: {ping: {grace: 1s}}}; schedule trigger @/job", "ping"),
    ("no-worker", "waiting", "put job ok {overlap: skip}", "start a"),
    ("full", "waiting", "start a --concurrency 1; put other hang {specs: []}; schedule trigger @/other; put job ok {overlap: skip}", ""),
    ("away", "worker_away", "start a; put job ok {overlap: skip}; kill a", "start a"),
    ("one-away", "worker_away", "start a; start b; put job everywhere {overlap: skip}; kill b", "start b"),
    ("queue", "queue_paused", "start a; put job ok {overlap: skip}; queue pause @ --note test", "queue resume @"),
    ("breaker", "paused_by_rule", "start a; put job fail {pause_after_failures: 2}", "schedule resume @/job"),
    ("gone", "paused_by_rule", "start a; put job ok {target: {webhook: {url: 'GONE'}}}", "put job ok {}; schedule resume @/job"),
    ("paused", "paused", "start a; put job ok {}; schedule pause @/job", "schedule resume @/job"),
    ("frozen", "frozen", "start a; put job ok {}; freeze put @ --namespace @ --for 1h", "freeze rm @"),
    ("ended", "ended", "start a; put job ok {max_firings: 1}", "put job ok {}"),
    ("missing", "no_success", "start a; put job ok {specs: [], expect_success_within: 10s}", "put job ok {expect_success_within: 10s}"),
    ("slow", "slow", "start a; put job hang {overlap: skip, expect_duration: 8s}", ""),
    ("skips", "stuck", "start a; put job hang {overlap: skip}", ""),
    ("queues", "stuck", "start a; put job hang {overlap: queue_one}", ""),
    ("key", "key_held", "start a; put other hang {specs: [], overlap: skip, concurrency_key: k}; schedule trigger @/other; put job ok {overlap: skip, concurrency_key: k}", ""),
    ("retries", "retrying", "start a; put job fail {overlap: skip, retry_on: any, retry: {max_attempts: 100, initial: 3s, max: 3s}}", ""),
    ("replaced", "replaced", "start a; put job hang {overlap: replace}", ""),
    ("nobody", "no_worker", "put job everywhere {}", "start a"),
    ("limit", "namespace_limit", "start a; namespace limit @ --firings 1; put other hang {specs: []}; schedule trigger @/other; put job ok {}", ""),
    ("up-paused", "upstream", "start a; put up ok {}; put job ok {specs: [], after: ['@/up'], period: {every: 2s}}; schedule pause @/up", "schedule resume @/up"),
    ("up-gone", "upstream_missing", "start a; put up ok {specs: []}; put job ok {specs: [], after: ['@/up']}; schedule rm @/up --yes", "put up ok {}"),
    ("next-gone", "follow_up_missing", "start a; put next ok {specs: []}; put job ok {on_success: {schedule: '@/next'}}; schedule rm @/next --yes", "put next ok {specs: []}"),
];
/// The reasons that a person has asked for.
const HELD: [&str; 4] = ["paused", "frozen", "queue_paused", "ended"];

struct Scenario {
    /// Scripts fail or hang while this folder exists.
    broken: TempDir,
    workers: BTreeMap<String, Worker>,
    fixture: Fixture,
    recipient: Receiver,
}

#[test]
fn no_place_is_green_while_a_job_does_no_work_and_all_are_afterwards() {
    let (fixture, recipient) = (Fixture::new(), Receiver::start(|_| json_response(200, json!("ok"))));
    let _node = fixture.start(100);
    let mut scenario =
        Scenario { broken: TempDir::new().unwrap(), workers: BTreeMap::new(), fixture, recipient };
    scenario.fixture.text(&["notify", "put", "--webhook", &scenario.recipient.url()]);

    CASES.iter().for_each(|(namespace, _, cause, _)| scenario.run(namespace, cause));
    until_empty(|| scenario.wrong_cells(true));
    for (namespace, reason, ..) in CASES {
        let shown = scenario.fixture.text(&["schedule", "get", &format!("{namespace}/job")]);
        assert!(shown.contains(&format!(" {}: ", state_of(Some(reason)))), "{shown}");
    }

    fs::remove_dir(scenario.broken.path()).unwrap();
    CASES.iter().for_each(|(namespace, _, _, cure)| scenario.run(namespace, cure));
    until_empty(|| scenario.wrong_cells(false));
}

impl Scenario {
    fn run(&mut self, namespace: &str, steps: &str) {
        for step in steps
            .replace('@', namespace)
            .replace("GONE", &format!("{}/gone", self.fixture.receiver.url()))
            .split_terminator("; ")
        {
            let worker = |name| format!("{namespace}-{name}");
            match step.split(' ').collect::<Vec<_>>().as_slice() {
                ["start", name, flags @ ..] => {
                    let started = self.fixture.worker_with(
                        &worker(name),
                        &[&["--queue", namespace, "--ttl", "9s"], flags].concat(),
                    );
                    self.workers.insert(worker(name), started);
                }
                ["kill", name] => {
                    // After two runs, the leader has had time to expect the worker.
                    let runs = || {
                        get(self.fixture.api, &format!("/v1/firings?namespace={namespace}&state=succeeded"))
                    };
                    let holder = json!({ "worker": worker(name) }).to_string();
                    until_empty(|| {
                        Some(runs()).filter(|runs| runs.matches(&holder).count() < 2).into_iter().collect()
                    });
                    self.workers.remove(&worker(name));
                }
                ["ping"] => {
                    _ = send(self.fixture.api, "POST", &format!("/v1/schedules/{namespace}/job/ping"), "")
                }
                ["put", name, script, fields @ ..] => self.put(namespace, name, script, &fields.join(" ")),
                command => _ = self.fixture.text(command),
            }
        }
    }

    fn put(&self, namespace: &str, name: &str, script: &str, fields: &str) {
        let broken = self.broken.path().display();
        let mut command = match script {
            "fail" => json!({ "run": format!("[ ! -e {broken} ]") }),
            "hang" => json!({ "run": format!("while [ -e {broken} ]; do sleep 1; done") }),
            "everywhere" => json!({ "run": "true", "deliver": "every_worker" }),
            _ => json!({ "run": "true" }),
        };
        command["queue"] = namespace.into();
        let mut body = json!({ "specs": [{ "every": "2s" }], "target": { "command": command } });
        body.as_object_mut()
            .unwrap()
            .extend(serde_saphyr::from_str::<BTreeMap<String, Value>>(fields).unwrap());
        let answer =
            send(self.fixture.api, "PUT", &format!("/v1/schedules/{namespace}/{name}"), &body.to_string());
        assert!(answer.contains("\"uid\""), "{namespace}/{name}: {answer}");
    }

    fn get(&self, path: &str) -> Value {
        serde_json::from_str(&get(self.fixture.api, path)).unwrap()
    }

    /// Reads all views of the health, and describes each one that does not show what it must.
    fn wrong_cells(&self, is_broken: bool) -> Vec<String> {
        let (list, metrics) = (self.fixture.text(&["schedule", "ls"]), get(self.fixture.api, "/metrics"));
        let status = self.fixture.run(&["status", "-o", "name"]);
        let messages = self.recipient.requests();
        let events: Vec<&Value> =
            messages.iter().flat_map(|it| it.body["events"].as_array().unwrap()).collect();
        let mut cells = Vec::new();
        for (namespace, reason, ..) in CASES {
            let (name, is_reported) = (format!("{namespace}/job"), !HELD.contains(reason));
            // With the short grace period of this test, a worker that is busy can seem to be away.
            let events = events.iter().filter(|event| *reason == "worker_away" || !is_about_absence(event));
            let reason = is_broken.then_some(*reason);
            let state = state_of(reason);
            let health = &self.get(&format!("/v1/schedules/{name}"))["status"]["health"];
            let row = list.lines().find(|line| line.starts_with(&name)).unwrap();
            let listed = ["unhealthy", "held"].into_iter().find(|state| row.contains(&format!(" {state}: ")));
            let series = format!("campanile_schedule_health{{namespace=\"{namespace}\",schedule=\"job\",");
            let gauge = metrics.lines().find_map(|line| line.strip_prefix(&series));
            let last = events.filter(|it| it["schedule"] == name).max_by_key(|it| it["last_at"].as_str());
            // On a busy machine, any job can have waited for its worker for longer than that period.
            let last = last.filter(|it| is_reported || it["kind"] != "served");
            let is_open = last.map(|it| it["kind"] != "recovered" && it["kind"] != "served");
            let needs_attention = String::from_utf8_lossy(&status.stdout).lines().any(|line| line == name);
            let views = [
                ("the API", json!([health["state"], health["reason"]]), json!([state, reason])),
                ("the list", json!(listed.unwrap_or("healthy")), json!(state)),
                (
                    "the gauge",
                    json!(gauge),
                    json!(reason.map(|it| format!("state=\"{state}\",reason=\"{it}\"}} 1"))),
                ),
                ("the messages", json!(is_open), json!(is_reported.then_some(is_broken))),
                ("the status", json!(needs_attention), json!(state == "unhealthy")),
            ];
            let place = |view| format!("{name} in {view}, after the message {}", json!(last));
            cells.extend(views.map(|(view, found, expected)| (place(view), found, expected)));
        }
        let counts = &self.get("/v1/overview")["schedules"];
        // The paused upstream is held too.
        let expected = if is_broken { [CASES.len() - HELD.len(), HELD.len() + 1] } else { [0, 0] };
        cells.push(("the overview".into(), json!([counts["unhealthy"], counts["held"]]), json!(expected)));
        cells.push((
            "the exit code".into(),
            json!(status.status.code()),
            json!(if is_broken { 9 } else { 0 }),
        ));
        cells.retain(|(_, found, expected)| found != expected);
        cells.iter().map(|(cell, found, expected)| format!("{cell}: {found} instead of {expected}")).collect()
    }
}

fn is_about_absence(event: &Value) -> bool {
    let ends_wait = event["ends"].as_array().is_some_and(|kinds| kinds.contains(&json!("waiting")));
    event["kind"] == "worker_away" || event["kind"] == "served" && !ends_wait
}

fn state_of(reason: Option<&str>) -> &'static str {
    reason.map_or("healthy", |reason| if HELD.contains(&reason) { "held" } else { "unhealthy" })
}

#[track_caller]
fn until_empty(wrong: impl Fn() -> Vec<String>) {
    // A job that fails again on a busy machine is flapping, and its recovery is sent only after 40 runs.
    let deadline = Instant::now() + Duration::from_secs(240);
    while let found @ [_, ..] = wrong().as_slice() {
        assert!(Instant::now() < deadline, "{found:#?}");
        std::thread::sleep(Duration::from_secs(1));
    }
}
