//! Runs an application: waits for the cluster, keeps its deployment claimed, and runs a worker for each queue.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::App;
use super::deployment::Deployment;
use super::function::Function;
use super::health::State;
use super::link::{Applying, Link};
use crate::error::describe;
use crate::retry::Backoff;
use crate::worker::{Contact, Job, Options, Outcome, Shutdown, Worker};
use crate::{ApiRequest, Client, Error};

/// Time between two checks whether the cluster is back, and time limit of one.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for the last reports after `drain_within`.
const LAST_REPORTS: Duration = Duration::from_secs(5);
/// Minimum wait of a firing without a function. A replica of another deployment may have one.
const UNKNOWN_DELAY: Duration = Duration::from_secs(30);

/// Runs the application until `stop`. With `applying`, it also stores the schedules.
pub(super) async fn run(app: &App, applying: Option<Applying>, stop: CancellationToken) -> Result<(), Error> {
    let status = &app.link.status;
    let _started = status.start();
    let result = start_and_work(app, applying, stop).await;
    result.inspect_err(|error| {
        status.contact.record(Some(error));
        // Nobody may look at the result of a task that runs beside a web server.
        tracing::error!(
            application = app.name,
            error = describe(error),
            "the application has stopped, and runs no jobs"
        );
    })
}

async fn start_and_work(app: &App, applying: Option<Applying>, stop: CancellationToken) -> Result<(), Error> {
    let (client, status, workers) = (app.link.client()?, &app.link.status, workers(app)?);
    let Some(applying) = applying else { return work(app, workers, None, stop).await };
    let mut deployment = app.deployment()?;
    let result = match stop.run_until_cancelled(renew(&mut deployment, client, &status.contact)).await {
        Some(Ok(())) => {
            applying.finish();
            status.set(State::Ready);
            work(app, workers, Some(&mut deployment), stop).await
        }
        ended => ended.unwrap_or(Ok(())),
    };
    deployment.release(client).await;
    result
}

/// Runs the workers and renews the claim until `stop`, then waits for the running jobs.
async fn work(
    app: &App,
    workers: Vec<Worker>,
    deployment: Option<&mut Deployment>,
    stop: CancellationToken,
) -> Result<(), Error> {
    let (client, status) = (app.link.client()?, &app.link.status);
    let shutdown = Shutdown { ending: stop.child_token(), requested: stop };
    let (ending, dropping, mut refusal) = (shutdown.ending.clone(), CancellationToken::new(), None);
    let mut running = JoinSet::new();
    for worker in workers {
        let dispatcher = Arc::new(Dispatcher::new(app, dropping.clone()));
        running.spawn(worker.run_until(move |job| dispatcher.clone().run(job), shutdown.clone()));
    }
    let supervised = async {
        tokio::select! {
            biased;
            () = ending.cancelled() => {}
            error = keep_claiming(deployment, client, &status.contact) => refusal = Some(error),
            never = keep_checking(&app.link, client) => match never {},
        }
        ending.cancel();
        status.set(State::Stopping);
        let Some(limit) = app.drain_within else { return pending().await };
        sleep(limit).await;
        dropping.cancel();
        sleep(LAST_REPORTS).await;
    };
    let result = tokio::select! {
        ended = running.join_all() => ended.into_iter().try_for_each(|result| result.map(drop)),
        () = supervised => Ok(()),
    };
    refusal.map_or(result, Err)
}

/// Returns a worker for each queue that has a function. It names their handlers.
fn workers(app: &App) -> Result<Vec<Worker>, Error> {
    let mut queues: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for declared in app.declared.values().filter(|declared| declared.function.is_some()) {
        let queue = declared.schedule["target"]["queue"]["name"].as_str().unwrap_or_default();
        queues.entry(queue).or_default().extend(declared.selectors.iter().map(String::as_str));
    }
    if queues.is_empty() {
        return Err(Error::InvalidConfig(format!(
            "{} has no function to run: add a job or a task",
            app.name
        )));
    }
    let client = app.link.client()?;
    let worker = |(queue, handlers): (&str, Vec<&str>)| {
        let options = Options { queue: queue.to_owned(), ..app.worker.clone() };
        let worker = Worker::new(client.with_timeout(client.timeout()), options)?.with_handlers(handlers);
        let worker = if app.has_auto_ttl { worker.with_auto_ttl() } else { worker };
        let worker = match &app.served_namespaces {
            Some(listed) => worker.with_namespaces(listed),
            None => worker.with_own_namespaces(app.own_namespaces()),
        };
        Ok(worker.with_contact(app.link.status.contact.clone()))
    };
    queues.into_iter().map(worker).collect()
}

/// Claims and applies a deployment, and retries as long as waiting can help.
async fn renew(deployment: &mut Deployment, client: &Arc<Client>, contact: &Contact) -> Result<(), Error> {
    let mut backoff = Backoff::default();
    loop {
        let result = deployment.renew(client).await;
        contact.record(result.as_ref().err());
        match result {
            Err(error) if error.is_retryable() || error.has_code("upgrade_required") => {
                if !backoff.has_waited() {
                    tracing::warn!(error = describe(&error), "waiting for the cluster");
                }
                sleep(backoff.next()).await;
            }
            result => return result,
        }
    }
}

/// Renews the claim until the cluster refuses the deployment.
async fn keep_claiming(
    deployment: Option<&mut Deployment>,
    client: &Arc<Client>,
    contact: &Contact,
) -> Error {
    let Some(deployment) = deployment else { return pending().await };
    loop {
        sleep(deployment.interval()).await;
        match renew(deployment, client, contact).await {
            // A rejected token is left to the workers, which know whether its file can still get a new one.
            Err(error) if error.status() != Some(401) => return error,
            _ => {}
        }
    }
}

/// Finds out when the cluster responds. A request for leases would show that only after its long wait.
async fn keep_checking(link: &Link, client: &Client) -> Infallible {
    let (client, contact) = (client.with_timeout(CHECK_TIMEOUT), &link.status.contact);
    loop {
        if contact.is_up() {
            link.status.set(State::Ready);
            contact.down().await;
            sleep(CHECK_INTERVAL).await;
            continue;
        }
        match client.try_once(&ApiRequest::get("/readyz").query("for", "clients")).await {
            Err(error) if error.is_retryable() => sleep(CHECK_INTERVAL).await,
            // A proxy can reject the request, but it responds.
            _ => contact.record(None),
        }
    }
}

/// Selects the function of a firing.
struct Dispatcher {
    link: Arc<Link>,
    functions: BTreeMap<String, Function>,
    /// Cancelled when `drain_within` has passed, to drop the functions that still run.
    dropping: CancellationToken,
}

impl Dispatcher {
    fn new(app: &App, dropping: CancellationToken) -> Self {
        let functions = app.declared.values().flat_map(|one| {
            one.selectors.iter().filter_map(|selector| Some((selector.clone(), one.function.clone()?)))
        });
        Self { link: app.link.clone(), functions: functions.collect(), dropping }
    }

    async fn run(self: Arc<Self>, job: Job) -> Outcome {
        let selector = job.leased().handler.as_ref().unwrap_or(&job.leased().schedule);
        let Some(function) = self.functions.get(selector) else {
            return Outcome::retry(format!("this worker has no function for {selector}"))
                .retry_after(UNKNOWN_DELAY)
                .refused();
        };
        let _running = self.link.status.count_job();
        let outcome = self.dropping.run_until_cancelled(function.call(job)).await;
        outcome.unwrap_or_else(|| Outcome::retry("the application has shut down before the job ended"))
    }
}

/// Returns `host/pid`.
pub(super) fn worker_name() -> String {
    let host = hostname::get().unwrap_or_else(|_| "localhost".into());
    format!("{}/{}", host.display(), std::process::id())
}
