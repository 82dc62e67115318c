//! A worker that uses the Rust client. Its argument is its name. Prints a line for each attempt that succeeds.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use campanile_api::lease::{HeartbeatRequest, LeaseRequest};
use campanile_api::output::OutputPart;
use campanile_api::time::DurationText;
use campanile_client::worker::{Job, MAX_CONCURRENCY, Options, Outcome, StopReason, Worker, WorkerStats};
use campanile_client::{
    ApiRequest, Client, ClientTls, Endpoint, Error, LedgerFilter, OutputRange, Precondition, StreamEvent,
    Token,
};
use campanile_core::time::Span;
use serde_json::json;
use tokio_util::sync::CancellationToken;

#[tokio::main]
async fn main() -> Result<(), Error> {
    let name = std::env::args().nth(1).expect("a name");
    let endpoints = std::env::var("CAMPANILE_ENDPOINT").expect("the nodes");
    let token_file = std::env::var("CAMPANILE_TOKEN_FILE").expect("a token");
    run(&name, &endpoints, Path::new(&token_file)).await
}

pub(crate) async fn run(name: &str, endpoints: &str, token_file: &Path) -> Result<(), Error> {
    let endpoints = endpoints.split(',').map(Endpoint::parse).collect::<Result<Vec<_>, _>>()?;
    let client = Client::new(campanile_client::Options {
        endpoints,
        token: Some(Token::from_file(token_file)?),
        timeout: Duration::from_secs(30),
        tls: ClientTls::default(),
    })?;
    let path = format!("/v1/schedules/{name}/tick");
    let definition = json!({
        "specs": [{ "every": "1s" }],
        "target": { "queue": { "name": name } },
        "payload": { "n": 7 },
        "retry": { "initial": "100ms" },
        "max_firings": 2,
    });
    let put = ApiRequest::put(&path, definition).precondition(Precondition::Absent);
    let created = client.send(&put.key(Some(format!("{name}-tick")))).await?;
    assert!(created.status == 201 && created.applied_index.is_some() && created.body["name"] == "tick");

    work(&client, name).await?;
    lease_by_hand(&client, name, &path).await?;
    reject(&client, name).await;

    let list = ApiRequest::get("/v1/schedules").query("namespace", name).query_if("state", None::<&str>);
    assert_eq!(client.pages(list, Some(10)).next().await?.map(|page| page.len()), Some(1));
    let mut stream = client.ledger_stream(Some("0.0".to_owned()));
    while stream.position().is_none() {
        stream.next().await?;
    }
    let one = client.with_endpoint(0).at(client.endpoints()[0].clone()).with_timeout(client.timeout());
    one.try_once(&ApiRequest::get("/v1/whoami").attempt_timeout(Duration::from_secs(20))).await?;
    assert!(one.download_into("/v1/openapi.json", |_| Ok(())).await? > 0);
    let etag = client.send(&ApiRequest::get(&path)).await?.etag.expect("a schedule has an entity tag");
    client.send(&ApiRequest::delete(&path).precondition(Precondition::Unchanged(etag))).await?;
    Ok(())
}

/// Runs a worker until the ledger shows that both firings have succeeded.
async fn work(client: &Client, name: &str) -> Result<(), Error> {
    let short = Options { concurrency: 4, ..Options::new(name, "indexer-1") };
    let options = Options {
        queue: short.queue,
        name: short.name,
        concurrency: short.concurrency.min(MAX_CONCURRENCY),
        ttl: Duration::from_secs(30),
        wait: Duration::from_secs(1),
        labels: BTreeMap::from([("zone".to_owned(), "a".to_owned())]),
    };
    let stop = CancellationToken::new();
    let working = Worker::new(client.with_timeout(client.timeout()), options)?.run(
        async |job: Job| {
            tokio::select! {
                outcome = async { tick(&job) } => outcome,
                reason = job.cancelled() => match reason {
                    StopReason::Deadline => Outcome::timed_out(reason.as_str()),
                    _ if reason.is_lost() => Outcome::failed(reason.as_str()),
                    _ => Outcome::cancelled(),
                },
            }
        },
        stop.clone(),
    );
    let watching = async {
        let _stops_the_worker = stop.drop_guard();
        let (types, schedule) = (vec!["attempt_ended".to_owned()], Some(format!("{name}/tick")));
        let mut stream = client.follow(LedgerFilter { after: Some("0.0".to_owned()), types, schedule });
        let mut succeeded = 0;
        while succeeded < 2 {
            if let StreamEvent::Row { position, row } = stream.next().await? {
                assert_eq!(row["position"], position);
                succeeded += u32::from(row["state"] == "succeeded");
            }
        }
        Ok(())
    };
    let (totals, ()): (WorkerStats, ()) = tokio::try_join!(working, watching)?;
    assert_eq!((totals.settled, totals.lost), (4, 0));
    Ok(())
}

fn tick(job: &Job) -> Outcome {
    let leased = job.leased();
    if leased.attempt == 1 {
        return Outcome::retry("once more").retry_after(Duration::from_millis(100));
    }
    assert!(&*leased.payload.0 == r#"{"n":7}"# && leased.schedule.ends_with("/tick") && job.stop().is_none());
    job.output().write(b"logged\n");
    println!("succeeded {} {} {}", leased.firing, leased.attempt, leased.fencing_token);
    Outcome::succeeded().output("returned")
}

async fn lease_by_hand(client: &Client, name: &str, path: &str) -> Result<(), Error> {
    client.send(&ApiRequest::post(format!("{path}/trigger"), json!({ "payload": "by hand" }))).await?;
    let until = Instant::now() + Duration::from_secs(60);
    let ttl = DurationText(Span::from_secs(30));
    let request = LeaseRequest { worker: "hand".into(), max: 1, ttl, wait: ttl, labels: BTreeMap::new() };
    let leased = client.lease(name, &request, until).await?.remove(0);
    assert_eq!((&*leased.payload.0, leased.kind.as_str()), ("\"by hand\"", "manual"));
    assert!(!client.heartbeat(&leased.lease, &HeartbeatRequest { ttl: Some(ttl) }, until).await?.stop);
    let part = OutputPart { offset: 0, bytes: b"uploaded\n".to_vec() };
    client.write_output(&leased.lease, part, false, until).await?;
    let range = OutputRange { attempt: Some(1), from: Some(0), wait: Duration::from_secs(5) };
    assert_eq!(client.read_output(&leased.firing, range).await?.bytes, b"uploaded\n");
    assert_eq!(client.settle(&leased.lease, Outcome::succeeded().request(), until).await?.state, "succeeded");
    println!("succeeded {} {} {}", leased.firing, leased.attempt, leased.fencing_token);
    let late = client.heartbeat(&leased.lease, &HeartbeatRequest::default(), until).await;
    assert!(late.is_err_and(|error| error.is_lease_lost()));
    Ok(())
}

async fn reject(client: &Client, name: &str) {
    let invalid = json!({ "specs": [{ "cron": "61 * * * *" }] });
    let put = ApiRequest::put(format!("/v1/schedules/{name}/invalid"), invalid);
    let error = client.send(&put).await.expect_err("the schedule is invalid");
    assert!(!error.is_retryable());
    match error {
        Error::Problem(problem) => {
            assert_eq!((problem.status, problem.code.as_str()), (422, "invalid_schedule"));
            assert!(!problem.detail.is_empty() && !problem.errors[0].pointer.is_empty());
        }
        Error::Unreachable { tried } | Error::TimedOut { tried, .. } => panic!("{tried:?}"),
        Error::UnexpectedResponse { endpoint, status } => panic!("{endpoint}: {status}"),
        Error::Interrupted { why, .. } | Error::InvalidConfig(why) => panic!("{why}"),
    }
}
