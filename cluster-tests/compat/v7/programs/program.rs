//! A task that resumes from a checkpoint. Its argument is its name. Prints a line for each attempt that succeeds.

use std::path::Path;
use std::time::{Duration, SystemTime};

use campanile_client::app::testing::TestApp;
use campanile_client::app::{App, Definition, Failure};
use campanile_client::worker::Job;
use campanile_client::{ApiRequest, Client, ClientTls, Endpoint, Error, Options, Token};
use tokio_util::sync::CancellationToken;

const TRACEPARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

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
    let mut app = App::new(name, client.with_timeout(client.timeout())).with_namespace(name);
    let export = app.task("export", Definition::new(), export_pages)?;
    let traced = app.task("traced", Definition::new(), continue_trace)?;
    assert_eq!(app.apply().await?.created.len(), 2);

    let stop = CancellationToken::new();
    let running = tokio::spawn(app.run(stop.clone()));
    export.later(Duration::from_millis(100), &2).with_key("ada").await?;
    traced.later(Duration::from_millis(100), &1).with_key("ada").with_traceparent(TRACEPARENT).await?;
    wait_for_success(&client, export.name()).await?;
    wait_for_success(&client, traced.name()).await?;
    let schedules = app.schedules();
    schedules.put("stepped", &export, Definition::cron("10/20 3 29 2 *"), &2).await?;
    schedules.delete("stepped").await?;
    stop.cancel();
    running.await.expect("the application does not panic")?;
    without_a_node().await
}

async fn export_pages(job: Job, page: u32) -> Result<(), Failure> {
    let saved = job.checkpoint::<u32>()?;
    if saved.is_none() {
        job.save_checkpoint(&page).await?;
        return Err(Failure::retry_after("interrupted", Duration::from_secs(1)));
    }
    assert!(saved == Some(page) && job.leased().attempt > 1 && !job.leased().inherits_trace);
    succeeded(&job);
    Ok(())
}

async fn continue_trace(job: Job, _n: u32) -> Result<(), Failure> {
    assert!(job.leased().inherits_trace && job.leased().traceparent == TRACEPARENT);
    succeeded(&job);
    Ok(())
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

async fn without_a_node() -> Result<(), Error> {
    let mut test = TestApp::new("offline", SystemTime::UNIX_EPOCH + Duration::from_secs(86_400));
    let task = test.app().task("count", Definition::new(), count)?;
    assert!(test.run(&task, &41).await?.output.contains("42"));
    Ok(())
}

async fn count(job: Job, n: u32) -> Result<Option<u32>, Failure> {
    job.save_checkpoint(&(n + 1)).await?;
    Ok(job.checkpoint::<u32>()?)
}
