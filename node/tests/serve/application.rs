//! Tests applications of the Rust client against a real node.

mod scripted;
mod without_node;

use std::future::Future;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use campanile_client::app::{App, Definition, Overlap, ScheduleFilter, State};
use campanile_client::{ApiRequest, Client, ClientTls, Endpoint, Error, Options, OutputRange};
use campanile_testkit::ports::free_port;
use campanile_testkit::wait::until;
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use crate::serve_support::{Running, config};

const HOUR: Duration = Duration::from_secs(3600);
const TIMEOUT: Duration = Duration::from_secs(60);

fn client(url: &str) -> Client {
    let endpoints = vec![Endpoint::parse(url).unwrap()];
    Client::new(Options { endpoints, token: None, timeout: TIMEOUT, tls: ClientTls::default() }).unwrap()
}

fn local(port: u16) -> Client {
    client(&format!("127.0.0.1:{port}"))
}

async fn start_node(port: u16) -> (Running, TempDir) {
    let start = move || {
        let dir = tempfile::tempdir().unwrap();
        (Running::start(&config(dir.path(), &dir.path().join("data"), port, free_port()), port), dir)
    };
    tokio::task::spawn_blocking(start).await.unwrap()
}

async fn in_time<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, work).await.expect("it ends in time")
}

/// Returns an application with a job for each name.
fn with_jobs(application: &str, client: Client, names: &[&str]) -> App {
    let mut app = App::new(application, client);
    for name in names {
        app.job(name, Definition::cron("0 3 29 2 *"), async |_job| Ok(())).unwrap();
    }
    app
}

#[tokio::test]
async fn an_application_waits_for_its_cluster_runs_each_timer_once_and_reports_its_health() {
    let (port, stop, seen) = (free_port(), CancellationToken::new(), Arc::new(Mutex::new(Vec::new())));
    let (mut app, fired) = (App::new("shop", local(port)).with_namespace("shop"), seen.clone());
    let remind = app.task("remind", Definition::new(), move |job, number: u128| {
        job.log("logged");
        fired.lock().unwrap().push((number, job.timer().unwrap().to_owned(), job.leased().firing.clone()));
        async move { Ok(json!({ "sent": true })) }
    });
    let (remind, running) = (remind.unwrap(), tokio::spawn(app.run(stop.clone())));
    let early = tokio::spawn(remind.later(HOUR, &u128::MAX).with_key("early").into_future());
    until(|| app.health().last_error.is_some()).await;
    assert_eq!((app.health().state, app.health().ok), (State::Starting, false));
    let node = start_node(port).await;
    assert_eq!(early.await.unwrap().unwrap(), "early");
    assert_eq!(remind.get("early").await.unwrap().unwrap().payload, Some(u128::MAX));

    let at = UNIX_EPOCH + Duration::from_millis(4_102_444_800_123);
    for key in ["..", "a b+c/%2F?ä#", "earl"] {
        assert_eq!(remind.get(key).await.unwrap(), None);
        remind.at(at, &1).with_key(key).await.unwrap();
        remind.later(HOUR, &2).with_key(key).if_absent().await.unwrap();
        let timer = remind.get(key).await.unwrap().unwrap();
        assert_eq!((timer.key.as_str(), timer.at, timer.payload), (key, at, Some(1)));
        assert_eq!((remind.cancel(key).await, remind.cancel(key).await), (Ok(true), Ok(false)));
    }
    let many = (0..1100).map(|number| remind.later(HOUR, &number).with_key(format!("many-{number:04}")));
    let keys = remind.later_many(many).await.unwrap();
    let listed = remind.timers("many-").all().await.unwrap();
    assert_eq!(listed.into_iter().map(|timer| timer.key).collect::<Vec<_>>(), keys);
    assert_eq!(remind.timers("").next().await.unwrap().unwrap().key, "early");

    let due = (0..100).map(|number| remind.later(Duration::ZERO, &number).into_future());
    let keys = try_join_all(due).await.unwrap();
    until(|| seen.lock().unwrap().len() >= 100).await;
    let firing = seen.lock().unwrap()[0].2.clone();
    let (reader, path) = (local(port), ApiRequest::get("/v1/schedules/shop/remind"));
    in_time(async { while reader.send(&path).await.unwrap().body["status"]["running"] != 0 {} }).await;
    let output =
        reader.read_output(&firing, OutputRange { attempt: None, from: None, wait: Duration::ZERO }).await;
    assert_eq!(String::from_utf8(output.unwrap().bytes).unwrap(), "logged\n{\"sent\":true}\n");
    until(|| app.health().ok).await;

    drop(node);
    until(|| app.health().state == State::Unreachable).await;
    let _node = start_node(port).await;
    until(|| app.health().ok).await;
    stop.cancel();
    in_time(running).await.unwrap().unwrap();
    assert_eq!(app.health().state, State::Stopped);
    let mut seen: Vec<_> = seen.lock().unwrap().drain(..).map(|(number, key, _)| (number, key)).collect();
    seen.sort();
    assert_eq!(seen, (0..100).zip(keys).collect::<Vec<_>>());
}

#[tokio::test]
async fn schedules_of_a_task_inherit_its_options_run_its_function_and_survive_an_apply() {
    let (port, stop) = (free_port(), CancellationToken::new());
    let _node = start_node(port).await;
    let (mut app, (ran, mut runs)) = (App::new("shop", local(port)), tokio::sync::mpsc::channel(8));
    let options =
        Definition::new().with_max_attempts(2).with_overlap(Overlap::QueueAll).with_label("team", "a");
    let report = app.task("report", options, move |job, customer: u32| {
        let ran = ran.clone();
        async move { Ok(ran.send((job.leased().schedule.clone(), customer)).await?) }
    });
    let (report, schedules, running) =
        (report.unwrap(), app.schedules(), tokio::spawn(app.run(stop.clone())));
    let rarely = || Definition::cron("0 7 29 2 *").with_time_zone("Europe/Berlin").with_priority(3);

    let created = schedules.create("report-7", &report, rarely(), &7).await.unwrap();
    assert_eq!((created.state.as_str(), created.payload::<u32>().unwrap()), ("active", 7));
    assert_eq!(json!(created.labels), json!({ "team": "a" }));
    let field = |pointer| created.raw.pointer(pointer).unwrap().clone();
    let fields =
        ["/retry/max_attempts", "/overlap", "/target/queue/priority", "/specs/0/time_zone"].map(field);
    assert_eq!(json!(fields), json!([2, "queue_all", 3, "Europe/Berlin"]));
    assert!(created.next[0] > SystemTime::now());
    let twice = schedules.create("report-7", &report, rarely(), &7).await;
    assert!(twice.unwrap_err().has_code("already_exists"));
    schedules.put("report-7", &report, rarely(), &8).await.unwrap();
    assert!(app.apply().await.unwrap().pruned.is_empty());

    schedules.trigger("report-7", None).await.unwrap();
    assert_eq!(in_time(runs.recv()).await.unwrap(), ("default/report-7".to_owned(), 8));
    schedules.update("report-7", json!({ "payload": 9 })).await.unwrap();
    let leap_day = UNIX_EPOCH + Duration::from_secs(1_709_164_800);
    schedules.backfill("report-7", leap_day, leap_day + 24 * HOUR).await.unwrap();
    assert_eq!(in_time(runs.recv()).await.unwrap().1, 9);

    assert_eq!(schedules.pause("report-7", "unpaid").await.unwrap().state, "paused");
    let filter = ScheduleFilter::default().with_namespace("default").with_label("team", "a");
    assert_eq!(schedules.list(filter.clone()).all().await.unwrap().len(), 2);
    let paused = schedules.list(filter.with_state("paused")).all().await.unwrap();
    assert_eq!(paused.iter().map(|schedule| &schedule.name).collect::<Vec<_>>(), ["report-7"]);
    assert_eq!(schedules.resume("report-7").await.unwrap().state, "active");
    schedules.delete("report-7").await.unwrap();
    assert_eq!(schedules.get("report-7").await.unwrap(), None);
    report.later(HOUR, &1).await.unwrap();
    assert_eq!(schedules.get("report").await.unwrap().unwrap().timers, 1);
    stop.cancel();
    in_time(running).await.unwrap().unwrap();
}

#[tokio::test]
async fn an_application_undoes_neither_a_newer_deployment_nor_another_application() {
    let port = free_port();
    let _node = start_node(port).await;
    let (old, new) = (with_jobs("shop", local(port), &["old"]), with_jobs("shop", local(port), &["new"]));
    let names = async |app: &App| {
        let all = app.schedules().list(ScheduleFilter::default()).all().await.unwrap();
        all.into_iter().map(|schedule| schedule.name).collect::<Vec<_>>()
    };
    let names_after = async |app: &App| {
        let stop = CancellationToken::new();
        let running = tokio::spawn(app.run(stop.clone()));
        until(|| app.health().ok).await;
        stop.cancel();
        in_time(running).await.unwrap().unwrap();
        names(app).await
    };
    assert_eq!(names_after(&old).await, ["old"]);
    assert_eq!(names_after(&new).await, ["new"]);
    // The new process has given up its claim, so this is a rollback.
    assert_eq!(names_after(&old).await, ["old"]);
    let stop = CancellationToken::new();
    let running = tokio::spawn(with_jobs("shop", local(port), &["newer"]).run(stop.clone()));
    in_time(async { while names(&old).await != ["newer"] {} }).await;
    assert_eq!(names_after(&old).await, ["newer"]);
    assert_eq!(old.apply().await.unwrap().pruned, ["default/newer"]);
    stop.cancel();
    in_time(running).await.unwrap().unwrap();

    let other = with_jobs("other", local(port), &["old"]);
    assert!(in_time(other.run(CancellationToken::new())).await.unwrap_err().has_code("conflict"));
    assert!(other.health().last_error.unwrap().contains("default/old"));
    let mut invalid = with_jobs("invalid", local(port), &["a"]);
    invalid.job("b", Definition::cron("61 * * * *"), async |_job| Ok(())).unwrap();
    let error = in_time(invalid.run(CancellationToken::new())).await.unwrap_err();
    assert!(
        matches!(&error, Error::Problem(problem) if problem.errors[0].pointer == "default/b/specs/0/cron")
    );
    assert!(error.to_string().starts_with("default/b/specs/0/cron"), "{error}");

    // After its time limit, a shutdown gives the firing back.
    let (mut slow, stop) =
        (App::new("slow", local(port)).with_drain_within(Duration::ZERO), CancellationToken::new());
    let hang =
        slow.task("hang", Definition::new(), async |_job, (): ()| Ok(std::future::pending::<Value>().await));
    hang.unwrap();
    slow.apply().await.unwrap();
    let running = tokio::spawn(slow.work(stop.clone()));
    let firing = slow.schedules().trigger("hang", None).await.unwrap();
    until(|| slow.health().running == 1 && slow.health().ok).await;
    stop.cancel();
    in_time(running).await.unwrap().unwrap();
    let firing = local(port).send(&ApiRequest::get(format!("/v1/firings/{}", firing.id))).await.unwrap().body;
    assert!(firing.to_string().contains("has shut down before the job ended"), "{firing}");
    assert_eq!(slow.health().running, 0);
}
