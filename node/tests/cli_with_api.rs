//! Tests the command line against the real HTTP API of a fake cluster, in one process.

mod check;
mod commits;
mod export;
mod ledger_stream;
mod logs;
mod outages;
mod random_sets;
mod sets;
mod timers;

use serde_json::Value;

use crate::cli_support::{CommandOutput, cli_reading};
use crate::fake_api::Api;

/// A running node, for tests of the command line.
struct Served {
    api: Api,
    url: String,
}

impl Served {
    async fn start() -> Self {
        Self::serve(Api::leader()).await
    }

    async fn serve(api: Api) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        // The server ends with the runtime of the test.
        tokio::spawn(axum::serve(listener, api.router.clone()).into_future());
        Self { api, url }
    }

    /// Runs the command line on its own thread, because it starts its own runtime.
    async fn cli(&self, args: &[&str], input: &str) -> CommandOutput {
        let args: Vec<String> =
            args.iter().chain(&["--endpoint", &self.url]).map(ToString::to_string).collect();
        let input = input.to_owned();
        let run = move || cli_reading(&args.iter().map(String::as_str).collect::<Vec<_>>(), &input);
        tokio::task::spawn_blocking(run).await.unwrap()
    }

    /// Returns every schedule with its definition, revision and uid.
    async fn all(&self) -> Vec<Value> {
        self.api.get("/v1/schedules?limit=1000").await.body["items"].as_array().unwrap().clone()
    }
}
