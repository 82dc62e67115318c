//! Creates many schedules through the HTTP API over parallel connections.
//!
//! The benchmark shares the processors with the nodes. So it prepares all requests before it starts the clock, and does
//! not parse the responses.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use campanile_cluster_tests::api::Api;
use campanile_cluster_tests::schedule_fixtures::Schedule;
use reqwest::{Method, RequestBuilder};

const CONNECTIONS: usize = 64;

/// Creates all schedules and returns how long that took.
pub(crate) async fn create(api: &Api, schedules: impl Iterator<Item = Schedule>) -> Result<Duration> {
    let request = |schedule: Schedule| api.request(Method::PUT, &schedule.path()).json(&schedule.body);
    let requests: Vec<_> = schedules.map(request).collect();
    let requests = Arc::new(Mutex::new(requests.into_iter()));
    let started = Instant::now();
    let connections: Vec<_> = (0..CONNECTIONS).map(|_| tokio::spawn(send(Arc::clone(&requests)))).collect();
    for connection in connections {
        connection.await??;
    }
    Ok(started.elapsed())
}

/// Sends requests one after the other until none is left.
async fn send(requests: Arc<Mutex<std::vec::IntoIter<RequestBuilder>>>) -> Result<()> {
    loop {
        let next = requests.lock().expect("no code panics while it holds the lock").next();
        let Some(request) = next else { return Ok(()) };
        let response = request.send().await?;
        let (status, path) = (response.status(), response.url().path().to_owned());
        let body = response.bytes().await?;
        ensure!(status == 201, "{path}: {status} {}", String::from_utf8_lossy(&body));
    }
}
