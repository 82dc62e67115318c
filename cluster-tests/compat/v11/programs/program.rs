//! Two deployments of an application. Its argument is its name. Prints a line for each attempt that succeeds.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use campanile_client::app::{App, Definition, Failure};
use campanile_client::worker::Job;
use campanile_client::{Client, ClientTls, Endpoint, Error, Options, Token};
use tokio_util::sync::CancellationToken;

static SUCCESSES: AtomicUsize = AtomicUsize::new(0);

#[tokio::main]
async fn main() -> Result<(), Error> {
    run_with(&std::env::args().nth(1).expect("a name"), Client::from_env()?, Client::from_env()?).await
}

pub(crate) async fn run(name: &str, endpoints: &str, token_file: &Path) -> Result<(), Error> {
    run_with(name, connect(endpoints, token_file)?, connect(endpoints, token_file)?).await
}

fn connect(endpoints: &str, token_file: &Path) -> Result<Client, Error> {
    let endpoints = endpoints.split(',').map(Endpoint::parse).collect::<Result<Vec<_>, _>>()?;
    let token = Some(Token::from_file(token_file)?);
    Client::new(Options { endpoints, token, timeout: Duration::from_secs(30), tls: ClientTls::default() })
}

async fn run_with(name: &str, first: Client, second: Client) -> Result<(), Error> {
    let mut old = App::new(name, first).with_namespace(name);
    old.job("tidy", Definition::cron("0 3 29 2 *"), clean_up)?;
    assert_eq!(old.apply().await?.created.len(), 1);

    let mut app = App::new(name, second).with_namespace(name).with_auto_ttl();
    app.job("clean-up", Definition::cron("0 3 29 2 *").with_former_names(["tidy"]), clean_up)?;
    let remind = app.task("remind", Definition::new().with_retry_for_hours(), send_reminder)?;
    // The job is renamed, so only the task is new.
    assert_eq!(app.apply().await?.created.len(), 1);

    let stop = CancellationToken::new();
    let running = tokio::spawn(app.run(stop.clone()));
    remind.later(Duration::from_secs(20 * 60), &42).with_key("cancelled").await?;
    assert!(remind.cancel("cancelled").await?);
    let rarely = Definition::cron("0 7 29 2 *").with_time_zone("Europe/Berlin").follow_task();
    app.schedules().put("remind-42", &remind, rarely, &42).await?;
    for key in ["ada", "bob"] {
        remind.later(Duration::from_millis(100), &42).with_key(key).await?;
    }
    wait_for_two_successes().await;
    stop.cancel();
    running.await.expect("the application does not panic")
}

async fn clean_up(job: Job) -> Result<(), Failure> {
    job.log("nothing to do");
    Ok(())
}

async fn send_reminder(job: Job, customer: u32) -> Result<(), Failure> {
    assert_eq!(customer, 42);
    let leased = job.leased();
    // The success of a timer does not count.
    assert!(leased.last_success.is_none());
    println!("succeeded {} {} {}", leased.firing, leased.attempt, leased.fencing_token);
    SUCCESSES.fetch_add(1, Ordering::Relaxed);
    Ok(())
}

async fn wait_for_two_successes() {
    for _ in 0..600 {
        if SUCCESSES.load(Ordering::Relaxed) >= 2 {
            return;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("the timers have not succeeded");
}
