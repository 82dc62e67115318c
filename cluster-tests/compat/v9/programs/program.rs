//! Runs two timers with automatic leases. Its argument is its name. Prints a line for each attempt that succeeds.

use std::path::Path;
use std::time::Duration;

use campanile_client::app::{App, Definition, Failure};
use campanile_client::worker::{self, Job, Worker};
use campanile_client::{ApiRequest, Client, ClientTls, Endpoint, Error, Options, Token};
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
    let _has_moved: bool = client.prefer_ready_node().await;
    let options = worker::Options::new(name, "never-started");
    let _worker: Worker = Worker::new(client.with_timeout(client.timeout()), options)?.with_auto_ttl();

    let mut app = App::new(name, client.with_timeout(client.timeout())).with_namespace(name).with_auto_ttl();
    let bill = app.task("bill", Definition::new(), send_bill)?;
    assert_eq!(app.apply().await?.created.len(), 1);
    let path = format!("/v1/schedules/{name}/bill");
    let stored = client.send(&ApiRequest::get(path.clone())).await?.body;
    assert_eq!(stored["labels"]["campanile.environment"], name);

    let stop = CancellationToken::new();
    let running = tokio::spawn(app.run(stop.clone()));
    for key in ["ada", "bob"] {
        bill.later(Duration::from_millis(100), &7).with_key(key).await?;
    }
    wait_for_two_successes(&client, &path).await?;
    stop.cancel();
    running.await.expect("the application does not panic")?;
    Ok(())
}

async fn send_bill(job: Job, customer: u32) -> Result<(), Failure> {
    assert_eq!(customer, 7);
    let leased = job.leased();
    println!("succeeded {} {} {}", leased.firing, leased.attempt, leased.fencing_token);
    Ok(())
}

async fn wait_for_two_successes(client: &Client, path: &str) -> Result<(), Error> {
    let list = ApiRequest::get(format!("{path}/firings")).query("state", "succeeded");
    for _ in 0..600 {
        if client.send(&list).await?.body["items"][1].is_object() {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("the timers have not succeeded");
}
