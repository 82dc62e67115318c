//! Two deployments of an application. Its argument is its name. Prints a line for each attempt that succeeds.

use std::path::Path;
use std::time::{Duration, SystemTime};

use campanile_client::app::testing::TestApp;
use campanile_client::app::{App, Definition, Schedules, Task};
use campanile_client::worker::Job;
use campanile_client::{ApiRequest, Client, ClientTls, Endpoint, Error, Options, Token};
use serde_json::json;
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
    let far = SystemTime::UNIX_EPOCH + DAY * 40_000;

    // The first deployment leaves a timer on each task.
    let mut old = App::new(name, client.with_timeout(client.timeout())).with_namespace(name);
    let remind: Task<u32> = old.declare("remind", Definition::new())?;
    let unused: Task<u32> = old.declare("unused", Definition::new())?;
    assert_eq!(old.apply().await?.created.len(), 2);
    remind.at(far, &7).with_key("ada").with_timeout(Duration::from_secs(30)).await?;
    unused.at(far, &1).with_key("kept").await?;

    // The second renames one task, and retires the other.
    let mut app = App::new(name, client.with_timeout(client.timeout())).with_namespace(name);
    let renamed = Definition::new().with_former_names(["remind"]).with_retry_for_hours();
    let trial_end = app.task("trial-end", renamed, async |job: Job, n: u32| {
        assert_eq!((job.timer(), n, job.period().is_none()), (Some("ada"), 7, true));
        succeeded(&job);
        Ok(())
    })?;
    let report = app.task("report", Definition::new().with_max_attempts(3), async |job: Job, _n: u32| {
        if job.leased().schedule.ends_with("/summary") {
            assert!(job.period().is_some_and(|period| period.from < period.until));
        }
        succeeded(&job);
        Ok(())
    })?;
    let changes = app.apply().await?;
    assert_eq!(changes.retired, [format!("{name}/unused")]);
    for task in [&trial_end, &remind] {
        let kept = task.get("ada").await?.expect("the timer waits");
        assert_eq!((kept.at, kept.payload), (far, Some(7)));
    }

    client.send(&ApiRequest::put(format!("/v1/namespaces/{name}/limits"), json!({ "timers": 2 }))).await?;
    let third = trial_end.at(far, &3).with_key("third").await;
    assert!(matches!(third, Err(Error::Problem(problem)) if problem.is_lasting()));
    assert!(unused.cancel("kept").await?);

    let stop = CancellationToken::new();
    let running = tokio::spawn(app.run(stop.clone()));
    trial_end.later(Duration::from_millis(100), &7).with_key("ada").await?;
    wait_for_success(&client, trial_end.name()).await?;
    use_schedules(&client, name, &app.schedules(), &report).await?;
    stop.cancel();
    running.await.expect("the application does not panic")?;
    without_a_node().await
}

fn succeeded(job: &Job) {
    let leased = job.leased();
    println!("succeeded {} {} {}", leased.firing, leased.attempt, leased.fencing_token);
}

async fn wait_for_success(client: &Client, schedule: &str) -> Result<(), Error> {
    let list = ApiRequest::get(format!("/v1/schedules/{schedule}/firings")).query("state", "succeeded");
    for _ in 0..600 {
        if client.send(&list).await?.body["items"][0].is_object() {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("no firing of {schedule} has succeeded");
}

async fn use_schedules(
    client: &Client,
    name: &str,
    schedules: &Schedules,
    report: &Task<u32>,
) -> Result<(), Error> {
    let follower =
        schedules.put("report-ada", report, Definition::cron("0 7 1 1 *").follow_task(), &1).await?;
    assert_eq!(follower.labels["campanile.settings"], "task");
    let after = Definition::new().with_fields(json!({ "after": [format!("{name}/report-ada")] }));
    schedules.create("summary", report, after, &2).await?;
    schedules.trigger("report-ada", None).await?;
    wait_for_success(client, &format!("{name}/summary")).await?;
    schedules.delete("summary").await?;
    schedules.delete("report-ada").await?;
    Ok(())
}

async fn without_a_node() -> Result<(), Error> {
    let mut test = TestApp::new("offline", SystemTime::UNIX_EPOCH + DAY);
    let double = test.app().task("double", Definition::new(), async |_, n: u32| Ok(2 * n))?;
    let schedules = test.app().schedules();
    schedules.put("daily", &double, Definition::cron("0 7 * * *"), &21).await?;
    assert!(schedules.get("daily").await?.is_some());
    assert!(test.run_job("daily").await?.output.contains("42"));
    schedules.delete("daily").await?;
    assert!(schedules.get("daily").await?.is_none());
    Ok(())
}
