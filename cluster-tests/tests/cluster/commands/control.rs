//! Cancellations and tokens while commands run.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use campanile_client::worker::{Job, Options, Outcome, Worker};
use campanile_client::{Client, ClientTls, Endpoint, Token};
use campanile_cluster_tests::api::Api;
use campanile_cluster_tests::wait::wait_for;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::site::{Rule, Site, WITHIN, outlast_lease};

/// The promised time for a cancellation. A loaded machine can exceed it, so the best of some tries counts.
const CANCELLATION: Duration = Duration::from_secs(1);
const TRIES: usize = 3;

#[tokio::test(flavor = "multi_thread")]
async fn a_cancellation_reaches_a_command_within_a_second() {
    let site = Site::start(1).await;
    let _worker = site.worker("a", &["--ttl", "1h"]);
    let mut times = Vec::new();
    for number in 0..TRIES {
        let job = site.run(&format!("job{number}"), Rule::Overlapping).await;
        wait_for("its output", WITHIN, async || site.logs(&job).contains("line 3").then_some(())).await;
        site.post(&format!("/v1/firings/{}/cancel", job.firing), &json!({})).await;
        let cancelled = Instant::now();
        job.noted("term 1").await;
        times.push(cancelled.elapsed());
        assert_eq!(site.attempts(&job, "cancelled").await.len(), 1);
    }
    assert!(times.iter().any(|time| *time < CANCELLATION), "{times:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancellation_reaches_a_handler_within_a_second() {
    let site = Site::start(1).await;
    let endpoints = vec![Endpoint::parse(&site.cluster.url(1)).unwrap()];
    let token = Some(Token::from_file(&site.cluster.token_file()).unwrap());
    let options = campanile_client::Options { endpoints, token, timeout: WITHIN, tls: ClientTls::default() };
    let of_worker = Options { ttl: Duration::from_secs(3600), ..Options::new("default", "library") };
    let worker = Worker::new(Client::new(options).unwrap(), of_worker).unwrap();
    let (events, mut received) = mpsc::channel(1);
    let handler = move |job: Job| {
        let events = events.clone();
        async move {
            events.send(()).await.unwrap();
            job.cancelled().await;
            events.send(()).await.unwrap();
            Outcome::cancelled()
        }
    };
    tokio::spawn(worker.run(handler, tokio_util::sync::CancellationToken::new()));
    let mut times = Vec::new();
    for number in 0..TRIES {
        let job = site.trigger("default", &format!("job{number}"), Rule::Overlapping).await;
        tokio::time::timeout(WITHIN, received.recv()).await.unwrap();
        site.post(&format!("/v1/firings/{}/cancel", job.firing), &json!({})).await;
        let cancelled = Instant::now();
        tokio::time::timeout(WITHIN, received.recv()).await.unwrap();
        times.push(cancelled.elapsed());
    }
    assert!(times.iter().any(|time| *time < CANCELLATION), "{times:?}");
}

/// Replaces a file by one with the text of a new token.
fn install(token: &Value, file: &Path) {
    let new = file.with_extension("new");
    fs::write(&new, token["token"].as_str().unwrap()).unwrap();
    fs::rename(new, file).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rotated_token_stops_neither_a_command_nor_its_worker() {
    let site = Site::start(1).await;
    let file = site.folder.path().join("worker.token");
    install(&site.post("/v1/tokens", &json!({"name": "w", "scopes": ["worker"]})).await, &file);
    let _worker = site.worker("a", &["--token-file", file.to_str().unwrap()]);
    let before = site.run("before", Rule::Exclusive).await;
    install(&site.post("/v1/tokens/w/rotate", &json!({"keep_previous": "0s"})).await, &file);
    outlast_lease().await;
    let after = site.run("after", Rule::Exclusive).await;
    site.assert_ran_once(&before, "a").await;
    site.assert_ran_once(&after, "a").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_root_worker_runs_the_command_of_a_limited_token_only_if_it_names_the_namespace() {
    if !rustix::process::geteuid().is_root() {
        return eprintln!("NOT TESTED: needs root");
    }
    let site = Site::start(1).await;
    let token =
        site.post("/v1/tokens", &json!({"name": "team", "scopes": ["write"], "namespaces": ["team"]})).await;
    let team = Api::new(
        campanile_cluster_tests::api::client(),
        &site.cluster.url(1),
        token["token"].as_str().unwrap(),
    );
    let _workers =
        [site.worker("all", &["-q", "all"]), site.worker("own", &["-q", "own", "--namespace", "team"])];
    // That is enough for a worker of an ordinary user.
    let listed = site.cluster.api(1).put("/v1/queues/all", &json!({"namespaces": ["team"]})).await.unwrap();
    assert!(listed.is_success(), "{}", listed.body);
    let of_others = site.trigger("own", "of-others", Rule::Overlapping).await;
    for (queue, state, text) in
        [("all", "failed", "start the worker with --namespace team"), ("own", "succeeded", "uid=0")]
    {
        let body = json!({"specs": [], "target": {"command": {"run": "id", "queue": queue}}});
        let created = team.put(&format!("/v1/schedules/team/{queue}"), &body).await.unwrap();
        assert_eq!(created.status, 201, "{}", created.body);
        let id = site.post(&format!("/v1/schedules/team/{queue}/trigger"), &json!({})).await["id"].take();
        let firing = site.firing(id.as_str().unwrap(), state, |firing| firing["state"] == state).await;
        assert!(firing["attempts"].to_string().contains(text), "{firing}");
    }
    assert!(site.attempts(&of_others, "queued").await.is_empty());
}
