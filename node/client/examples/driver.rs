//! The driver of the conformance suite. It maps lines of JSON to calls of the SDK, and checks nothing itself.
//!
//! `deploy/sdk/conformance/README.md` has the protocol.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Write};
use std::process::exit;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use campanile_client::app::testing::{Run, TestApp};
use campanile_client::app::{App, Definition, Failure, SetTimer, Task};
use campanile_client::worker::Job;
use campanile_client::{Client, Error};
use serde::{Serialize, Serializer};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader, stdin};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// Time between two checks of a function that holds.
const HOLD_CHECK: Duration = Duration::from_millis(20);

static RELEASED: AtomicBool = AtomicBool::new(false);

#[tokio::main]
async fn main() -> io::Result<()> {
    tracing_subscriber::fmt().with_ansi(false).with_writer(io::stderr).init();
    let (mut terminate, stop) = (signal(SignalKind::terminate())?, CancellationToken::new());
    let stopping = stop.clone().drop_guard();
    tokio::spawn(async move {
        terminate.recv().await;
        drop(stopping);
    });
    let (mut lines, mut opened) = (BufReader::new(stdin()).lines(), None);
    while let Some(line) = lines.next_line().await? {
        let request: Value = serde_json::from_str(&line)?;
        if request["op"] == "open" {
            let result = Driver::open(&request).map(|driver| opened = Some(Arc::new(driver)));
            answer(&request, result.map(Value::from));
            continue;
        }
        let (driver, stop) = (opened.clone().expect("`open` comes first"), stop.clone());
        tokio::spawn(async move {
            answer(&request, driver.call(&request, stop).await);
            if request["op"] == "run" {
                exit(0);
            }
        });
    }
    // The runtime would wait for a function that blocks.
    exit(0)
}

fn write(line: &Value) {
    writeln!(io::stdout().lock(), "{line}").expect("the suite reads");
}

fn answer(request: &Value, result: Result<Value, Error>) {
    let (id, message) = (&request["id"], result.as_ref().err().map(Error::to_string));
    let error = match result {
        Ok(value) => return write(&json!({ "id": id, "ok": value })),
        Err(error) if error.is_retryable() => json!({ "kind": "unavailable", "message": message }),
        Err(Error::Problem(problem)) => json!({ "kind": "api", "code": problem.code, "message": message }),
        Err(_) => json!({ "kind": "argument", "message": message }),
    };
    write(&json!({ "id": id, "error": error }));
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a text")
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn duration(value: &Value) -> Option<Duration> {
    value.as_u64().map(Duration::from_millis)
}

struct Driver {
    app: App,
    tasks: BTreeMap<String, Task<Value>>,
    memory: Option<TestApp>,
}

impl Driver {
    fn open(request: &Value) -> Result<Self, Error> {
        let name = text(&request["app"]);
        let mut memory = (request["memory"] == true).then(|| TestApp::new(name, SystemTime::now()));
        let mut app = match &mut memory {
            Some(test) => test.app().clone(),
            None => App::new(name, Client::from_env()?),
        };
        app = app.with_namespace(text(&request["namespace"]));
        if let Some(concurrency) = request["concurrency"].as_u64() {
            app = app.with_concurrency(concurrency as usize);
        }
        if request["ttl"] == "auto" {
            app = app.with_auto_ttl();
        } else if let Some(ttl) = duration(&request["ttl"]) {
            app = app.with_ttl(ttl);
        }
        if let Some(limit) = duration(&request["drain_within"]) {
            app = app.with_drain_within(limit);
        }
        for fields in list(&request["jobs"]) {
            let (name, own) = (text(&fields["name"]), fields["name"].clone());
            app.job(name, definition(fields), move |job| function(own.clone(), job, Value::Null))?;
        }
        let mut tasks = BTreeMap::new();
        for fields in list(&request["tasks"]) {
            let (name, own) = (text(&fields["name"]), fields["name"].clone());
            let task =
                app.task(name, definition(fields), move |job, steps| function(own.clone(), job, steps))?;
            tasks.insert(name.to_owned(), task);
        }
        if let Some(test) = &mut memory {
            *test.app() = app.clone();
        }
        Ok(Self { app, tasks, memory })
    }

    async fn call(&self, request: &Value, stop: CancellationToken) -> Result<Value, Error> {
        let field = |name: &str| text(&request[name]);
        let (task, schedules, payload) =
            (|| &self.tasks[field("task")], self.app.schedules(), &request["payload"]);
        Ok(match field("op") {
            "apply" => self.app.apply().await.map(drop)?.into(),
            "run" => self.app.run(stop).await?.into(),
            "health" => self.app.health().state.as_str().into(),
            "later" => timer(task(), request).await?.into(),
            "later_many" => {
                let timers: Vec<_> = list(&request["timers"]).iter().map(|one| timer(task(), one)).collect();
                task().later_many(timers).await?.into()
            }
            "cancel" => task().cancel(field("key")).await?.into(),
            "get" => task().get(field("key")).await?.map_or(Value::Null, |found| {
                let at = found.at.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
                json!({ "key": found.key, "at": at, "payload": found.payload })
            }),
            "timers" => task().timers(field("prefix")).all().await?.into_iter().map(|one| one.key).collect(),
            "put" => schedules.put(field("name"), task(), definition(request), payload).await?.raw,
            "create" => schedules.create(field("name"), task(), definition(request), payload).await?.raw,
            "get_schedule" => schedules.get(field("name")).await?.map_or(Value::Null, |found| found.raw),
            "delete_schedule" => schedules.delete(field("name")).await?.into(),
            "advance" => {
                let test = self.memory.as_ref().expect("the test mode");
                let runs = test.advance(duration(&request["by"]).expect("a duration")).await?;
                let line = |Run { timer, outcome, error, output, .. }| json!({ "timer": timer, "outcome": outcome, "error": error, "output": output });
                runs.into_iter().map(line).collect()
            }
            "release" => {
                RELEASED.store(true, Ordering::Relaxed);
                Value::Null
            }
            other => panic!("the request {other} is unknown"),
        })
    }
}

/// Returns the definition of a job, a task or a schedule.
fn definition(fields: &Value) -> Definition {
    let mut definition = match (fields["cron"].as_str(), duration(&fields["every"])) {
        (Some(pattern), _) => Definition::cron(pattern),
        (None, Some(interval)) => Definition::every(interval),
        (None, None) => {
            duration(&fields["fixed_delay"]).map_or_else(Definition::new, Definition::fixed_delay)
        }
    };
    for (name, value) in fields.as_object().expect("an object") {
        definition = match name.as_str() {
            "time_zone" => definition.with_time_zone(text(value)),
            "formerly" => definition.with_former_names(list(value).iter().map(text)),
            "max_attempts" => definition.with_max_attempts(value.as_u64().expect("a number") as u32),
            "retry_for_hours" if *value == true => definition.with_retry_for_hours(),
            "paused" => definition.with_fields(json!({ "paused": value })),
            "preset" => definition.with_fields(json!({ "preset": value })),
            "catch_up" => definition.with_fields(json!({ "catch_up": { "mode": value } })),
            "follow" if *value == true => definition.follow_task(),
            _ => definition,
        };
    }
    definition
}

fn timer(task: &Task<Value>, fields: &Value) -> SetTimer {
    let mut timer = match duration(&fields["at"]) {
        Some(since) => task.at(UNIX_EPOCH + since, &fields["payload"]),
        None => task.later(duration(&fields["delay"]).expect("a duration"), &fields["payload"]),
    };
    if let Some(key) = fields["key"].as_str() {
        timer = timer.with_key(key);
    }
    if let Some(timeout) = duration(&fields["timeout"]) {
        timer = timer.with_timeout(timeout);
    }
    if fields["if_absent"] == true { timer.if_absent() } else { timer }
}

/// The function of all jobs and tasks.
async fn function(task: Value, job: Job, steps: Value) -> Result<Returned, Failure> {
    let leased = job.leased();
    write(&json!({
        "event": "job", "task": task, "schedule": leased.schedule, "timer": job.timer(), "firing": leased.firing,
        "attempt": leased.attempt, "payload": steps, "checkpoint": job.checkpoint::<Value>()?,
    }));
    if let Some(line) = steps["log"].as_str() {
        (0..steps["repeat"].as_u64().unwrap_or(1)).for_each(|_| job.log(line));
    }
    if let Some(checkpoint) = steps["checkpoints"].get(leased.attempt as usize - 1).filter(|it| !it.is_null())
    {
        job.save_checkpoint(checkpoint).await?;
        job.log(json!({ "saved": job.checkpoint::<Value>()? }));
    }
    if let Some(time) = duration(&steps["sleep"]) {
        tokio::time::sleep(time).await;
    }
    if steps["hold"] == "deaf" {
        // The SDK can drop a function only at an `await`.
        tokio::task::block_in_place(|| {
            while !RELEASED.load(Ordering::Relaxed) {
                std::thread::sleep(HOLD_CHECK);
            }
        });
    }
    while steps["hold"] == "polite" && !RELEASED.load(Ordering::Relaxed) {
        tokio::time::sleep(HOLD_CHECK).await;
    }
    match steps["attempts"].as_u64() {
        Some(attempts) if u64::from(leased.attempt) > attempts => Ok(Returned::Value(Value::Null)),
        _ => end(&job, &steps),
    }
}

fn end(job: &Job, steps: &Value) -> Result<Returned, Failure> {
    let Some(end) = steps["end"].as_str() else { return Ok(Returned::Value(Value::Null)) };
    let text = || text(&steps["text"]);
    match end {
        "return" => Ok(Returned::Value(text().into())),
        "error" => Err(text().into()),
        "permanent" => Err(Failure::permanent(text())),
        "retry" => Err(Failure::retry_after(text(), duration(&steps["after"]).expect("a duration"))),
        "not_an_error" => std::panic::panic_any(7),
        "broken_error" => Err(BrokenError.into()),
        "empty_permanent" => Err(Failure::permanent("")),
        "empty_retry" => Err(Failure::retry_after("", Duration::from_secs(600))),
        "broken_result" => Ok(Returned::Broken),
        "not_utf8" => {
            job.output().write(b"a\xffz");
            Err(Failure::permanent("az"))
        }
        "exit" => exit(9),
        _ => panic!("boom"),
    }
}

enum Returned {
    Value(Value),
    Broken,
}

impl Serialize for Returned {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Value(value) => value.serialize(out),
            Self::Broken => Err(serde::ser::Error::custom("broken")),
        }
    }
}

#[derive(Debug)]
struct BrokenError;

impl fmt::Display for BrokenError {
    fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
        panic!("no text")
    }
}

impl std::error::Error for BrokenError {}
