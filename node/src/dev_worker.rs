//! `campanile serve --dev --worker`: runs a test node and a worker in one process.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use campanile_cli::DevWorker;
use campanile_client::{Client, ClientTls, Endpoint, Options, Token};
use campanile_server::config::{self, Config, ServeArgs};
use campanile_server::run;

/// Timeout of the worker's requests.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Runs the node until it ends, and stops the commands of the worker.
#[allow(clippy::print_stderr, reason = "the reason for the exit belongs on the terminal")]
pub(crate) fn serve(args: &ServeArgs) -> ExitCode {
    // The node reports an invalid configuration.
    let Ok(loaded) = config::load(args) else { return run::serve(args) };
    match start_worker(&loaded.config) {
        Ok(worker) => {
            let exit = run::serve(args);
            worker.stop();
            exit
        }
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::from(2)
        }
    }
}

fn start_worker(config: &Config) -> Result<DevWorker> {
    let Config { api, tls, .. } = config;
    ensure!(api.listen.port() != 0, "--worker needs a fixed port: use --listen 127.0.0.1:7700");
    let is_encrypted = api.cert_file.is_some() || tls.cert_file.is_some();
    let scheme = if is_encrypted { "https" } else { "http" };
    let address = match api.listen.is_wildcard() {
        true => format!("localhost:{}", api.listen.port()),
        false => api.listen.to_string(),
    };
    let endpoints = vec![Endpoint::parse(&format!("{scheme}://{address}"))?];
    let token = api.token.as_ref().map(|token| Token::new(token.expose())).transpose()?;
    // The worker can identify itself with the certificate of its node.
    let (ca_file, cert_file, key_file) = (tls.ca_file.clone(), tls.cert_file.clone(), tls.key_file.clone());
    let tls = ClientTls { ca_file, cert_file, key_file };
    let client = Client::new(Options { endpoints, token, timeout: TIMEOUT, tls })?;
    DevWorker::start(client, config.log.clone()).context("cannot start the thread of the worker")
}
