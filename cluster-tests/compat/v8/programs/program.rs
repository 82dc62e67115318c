//! Runs a schedule in another namespace. Its argument is its name. Prints a line for each attempt that succeeds.

use std::path::Path;
use std::time::Duration;

use campanile_client::app::{App, Definition, Failure};
use campanile_client::worker::Job;
use campanile_client::{ApiRequest, Client, ClientTls, Endpoint, Error, Options, ProblemResponse, Token};
use tokio_util::sync::CancellationToken;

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
    prefer_the_last_endpoint(&client);
    let mut app = App::new(name, client.with_timeout(client.timeout())).with_namespace(name);
    let report = app.task("report", Definition::new(), send_report)?;
    let export = app.task("export", Definition::new(), export_pages)?;
    assert_eq!(app.apply().await?.created.len(), 2);

    let stop = CancellationToken::new();
    let running = tokio::spawn(app.run(stop.clone()));
    let customer = format!("{name}-customer/report");
    let schedules = app.schedules();
    let stored = schedules.put(&customer, &report, Definition::cron("0 3 29 2 *"), &7).await?;
    assert_eq!(stored.labels["campanile.owner"], name);
    schedules.trigger(&customer, None).await?;
    export.later(Duration::from_millis(100), &3).with_key("ada").await?;
    wait_for_success(&client, &customer).await?;
    wait_for_success(&client, export.name()).await?;
    schedules.delete(&customer).await?;
    assert_is_missing(&client, &customer).await;
    stop.cancel();
    running.await.expect("the application does not panic")?;
    Ok(())
}

fn prefer_the_last_endpoint(client: &Client) {
    let count = client.endpoints().len();
    client.set_preferred(count);
    assert_eq!(client.preferred(), 0);
    client.set_preferred(count - 1);
    assert_eq!(client.preferred(), count - 1);
}

async fn send_report(job: Job, customer: u32) -> Result<(), Failure> {
    assert_eq!(customer, 7);
    succeeded(&job);
    Ok(())
}

async fn export_pages(job: Job, pages: u32) -> Result<(), Failure> {
    let saved = job.checkpoint::<u32>()?;
    if saved.is_none() {
        for page in 1..=pages {
            job.save_checkpoint(&page).await?;
        }
        return Err(Failure::retry_after("interrupted", Duration::from_secs(1)));
    }
    assert!(saved == Some(pages) && job.leased().attempt > 1);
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

async fn assert_is_missing(client: &Client, schedule: &str) {
    let request = ApiRequest::get(format!("/v1/schedules/{schedule}"));
    let Err(Error::Problem(problem)) = client.send(&request).await else {
        panic!("{schedule} is not reported as missing");
    };
    let problem: ProblemResponse = *problem;
    assert_eq!(problem.code, "not_found");
}
