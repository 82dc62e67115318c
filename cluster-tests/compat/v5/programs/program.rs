//! An application with tasks and timers. Its argument is its name. Prints a line for each attempt that succeeds.

use std::path::Path;
use std::time::{Duration, SystemTime};

use campanile_api::lease::SettleOutcome;
use campanile_client::app::testing::{Run, TestApp};
use campanile_client::app::{
    App, Definition, Failure, Health, Listing, Overlap, Schedule, ScheduleFilter, Schedules, SetTimer, State,
    Task, Timer,
};
use campanile_client::worker::Job;
use campanile_client::{ApiRequest, Client, ClientTls, Endpoint, Error, Options, Token};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

const DAY: Duration = Duration::from_secs(86_400);

#[tokio::main]
async fn main() -> Result<(), Error> {
    run_with(&std::env::args().nth(1).expect("a name"), Client::from_env()?).await
}

pub(crate) async fn run(name: &str, endpoints: &str, token_file: &Path) -> Result<(), Error> {
    let endpoints = endpoints.split(',').map(Endpoint::parse).collect::<Result<Vec<_>, _>>()?;
    let (token, timeout) = (Some(Token::from_file(token_file)?), Duration::from_secs(30));
    run_with(name, Client::new(Options { endpoints, token, timeout, tls: ClientTls::default() })?).await
}

async fn run_with(name: &str, client: Client) -> Result<(), Error> {
    let mut app = App::new(name, client.with_timeout(client.timeout()))
        .with_namespace(name)
        .with_served_namespaces([name])
        .with_concurrency(2)
        .with_ttl(Duration::from_secs(30))
        .with_worker_name("shop-1")
        .with_worker_label("zone", "a")
        .with_drain_within(Duration::from_secs(20));
    let remind = app.task("remind", Definition::new(), async |job: Job, n: u32| {
        assert_eq!((job.timer(), n, job.payload::<u32>()?), (Some("order 1"), 7, 7));
        Job::current().expect("a job runs").log("logged");
        succeeded(&job);
        Ok(())
    })?;
    let options = Definition::new()
        .with_description("For each customer")
        .with_label("team", "shop")
        .with_overlap(Overlap::Allow)
        .with_max_attempts(3)
        .with_deadline(Duration::from_secs(600))
        .with_queue(name)
        .with_priority(5)
        .with_fields(json!({ "pause_after_failures": 9 }));
    let report: Task<u32> = app.declare("report", options)?;
    app.handle(&report, async |job: Job, n: u32| {
        assert_eq!(n, if job.leased().kind == "manual" { 8 } else { 9 });
        succeeded(&job);
        Ok(())
    })?;
    let rare = Definition::cron("0 3 29 2 *").with_payload(&1);
    app.job("rare", rare, async |_| Err::<(), _>(Failure::retry_after("not yet", DAY)))?;

    let stop = CancellationToken::new();
    let running = tokio::spawn(app.run(stop.clone()));
    use_timers(&client, &remind).await?;
    use_schedules(&client, name, &app.schedules(), &report).await?;
    assert_eq!(app.apply().await?.unchanged.len(), 3);
    stop.cancel();
    running.await.expect("the application does not panic")?;
    let health: Health = app.health();
    assert!(
        matches!(health.state, State::Stopped) && !health.ok && health.running == 0,
        "{:?}",
        health.last_error
    );
    without_a_node().await
}

fn succeeded(job: &Job) {
    let leased = job.leased();
    println!("succeeded {} {} {}", leased.firing, leased.attempt, leased.fencing_token);
}

/// Returns the start of a day, counted from 1970.
fn day(number: u32) -> SystemTime {
    SystemTime::UNIX_EPOCH + DAY * number
}

/// Waits until this many firings of a schedule have succeeded, and returns them.
async fn firings(client: &Client, schedule: &str, count: usize) -> Result<Vec<Value>, Error> {
    let list = ApiRequest::get(format!("/v1/schedules/{schedule}/firings")).query("state", "succeeded");
    for _ in 0..600 {
        let page = client.send(&list).await?.body;
        if let Some(items) = page["items"].as_array().filter(|items| items.len() == count) {
            return Ok(items.clone());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("{schedule} has not {count} firings that succeeded");
}

async fn use_timers(client: &Client, remind: &Task<u32>) -> Result<(), Error> {
    let far = day(40_000);
    assert_eq!(remind.at(far, &1).with_key("a").await?, "a");
    remind.later(DAY, &2).with_key("a").if_absent().await?;
    let kept: Timer<u32> = remind.get("a").await?.expect("the timer waits");
    assert_eq!((kept.key.as_str(), kept.at, kept.payload), ("a", far, Some(1)));
    let many: [SetTimer; 2] = [remind.later(DAY, &3).with_key("b-1"), remind.at(far, &4).with_key("b-2")];
    assert_eq!(remind.later_many(many).await?, ["b-1", "b-2"]);
    assert_eq!(remind.timers("b-").all().await?.len(), 2);
    for key in ["a", "b-1", "b-2", "c"] {
        assert_eq!(remind.cancel(key).await?, key != "c");
    }

    remind.later(Duration::from_millis(100), &7).with_key("order 1").await?;
    let id = firings(client, remind.name(), 1).await?[0]["id"].take();
    let firing =
        client.send(&ApiRequest::get(format!("/v1/firings/{}", id.as_str().expect("an id")))).await?;
    let attempts = firing.body["attempts"].to_string();
    assert!(attempts.contains("logged"), "{attempts}");
    Ok(())
}

async fn use_schedules(
    client: &Client,
    name: &str,
    schedules: &Schedules,
    report: &Task<u32>,
) -> Result<(), Error> {
    let yearly = || Definition::cron("0 7 1 1 *").with_label("customer", "ada");
    let created: Schedule = schedules.create("report-ada", report, yearly(), &1).await?;
    assert_eq!([&created.namespace, &created.name, &created.state], [name, "report-ada", "active"]);
    assert!(created.timers == 0 && !created.next.is_empty() && created.labels["team"] == "shop");
    assert_eq!(created.raw["name"], "report-ada");
    let again = schedules.create("report-ada", report, Definition::every(DAY), &1).await;
    assert!(matches!(again, Err(Error::Problem(problem)) if problem.code == "already_exists"));
    schedules.put("report-ada", report, yearly().with_time_zone("Asia/Tokyo"), &2).await?;
    assert_eq!(schedules.update("report-ada", json!({ "payload": 9 })).await?.payload::<u32>().ok(), Some(9));
    schedules.pause("report-ada", "away").await?;
    let filter =
        ScheduleFilter::default().with_namespace(name).with_label("customer", "ada").with_state("paused");
    let mut paused: Listing<Schedule> = schedules.list(filter);
    assert!(paused.next().await?.is_some() && paused.next().await?.is_none());
    assert_eq!(schedules.resume("report-ada").await?.state, "active");

    let triggered = schedules.trigger("report-ada", Some(json!(8))).await?;
    assert_eq!(schedules.backfill("report-ada", day(19_500), day(19_865)).await?.instants, 1);
    let succeeded = firings(client, &format!("{name}/report-ada"), 2).await?;
    assert!(succeeded.iter().any(|firing| firing["id"] == triggered.id));
    schedules.delete("report-ada").await?;
    assert!(schedules.get("report-ada").await?.is_none());
    Ok(())
}

async fn without_a_node() -> Result<(), Error> {
    let mut test = TestApp::new("offline", day(1)).with_namespace("offline");
    let double = test.app().task("double", Definition::new(), async |_, n: u32| Ok(2 * n))?;
    test.app()
        .job("fails", Definition::at(day(9)), async |_| Err::<(), _>(Failure::permanent("for good")))?;
    double.later(DAY, &21).with_key("k").await?;
    let run: Run = test.advance(DAY).await?.remove(0);
    assert!(matches!(run.outcome, SettleOutcome::Succeeded) && run.output.contains("42"));
    assert_eq!((run.schedule.as_str(), run.timer.as_deref()), ("offline/double", Some("k")));
    assert_eq!((test.now(), test.declared()?.len()), (day(2), 2));
    assert!(test.run(&double, &4).await?.output.contains('8'));
    assert!(test.run_job("fails").await?.error.contains("for good"));
    Ok(())
}
