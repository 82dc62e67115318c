//! The last lines of the start of `serve --dev`: where the dashboard is, and what to type next.

use std::io::Write;
use std::net::SocketAddr;
use std::time::Duration;

use crate::config::{Config, ServeArgs};
use crate::telemetry::LogFormat;

/// The address that the command line uses without `--endpoint`.
const DEFAULT_ENDPOINT: &str = "http://127.0.0.1:7700";
/// Delay of the greeting, so that the log lines of the start appear above it.
const GREETING_DELAY: Duration = Duration::from_millis(500);

/// Returns the last lines of the start of `serve --dev`: where the dashboard is, and what to type next. There are none
/// if the log is JSON, because a program reads that.
pub(super) fn greeting(args: &ServeArgs, config: &Config, listening: SocketAddr) -> Option<String> {
    if !args.dev || config.log.format == LogFormat::Json {
        return None;
    }
    let scheme = if config.api.advertise.starts_with("https:") { "https" } else { "http" };
    let api = &config.api;
    let url =
        if api.listen.is_wildcard() { api.advertise.clone() } else { format!("{scheme}://{listening}") };
    let generated = api.token.as_ref().zip(api.token_file.as_ref()).filter(|_| api.has_generated_token);
    // A browser does not send the fragment, so the token reaches no log of a proxy.
    let sign_in = generated.map(|(token, _)| format!("/#token={}", token.expose())).unwrap_or_default();
    let hint = if generated.is_some() { " (for a container: docker exec -it NAME sh)" } else { "" };
    let mut text = format!("\nDashboard: {url}{sign_in}\n\nNext, in another terminal{hint}:\n");
    if url != DEFAULT_ENDPOINT {
        text += &format!("  export CAMPANILE_ENDPOINT={url}\n");
    }
    if let Some((_, file)) = generated {
        text += &format!("  export CAMPANILE_TOKEN_FILE={}\n", file.display());
    }
    text += "  campanile schedule create hello --every 10s --command 'echo hello'\n";
    text += if args.worker { "  campanile logs hello --follow\n" } else { "  campanile worker\n" };
    Some(text + "\n")
}

/// Prints the greeting to standard error.
pub(super) async fn print_greeting(greeting: String) {
    tokio::time::sleep(GREETING_DELAY).await;
    // Ignore the error: a closed stderr is no reason to stop the node.
    let _ = std::io::stderr().write_all(greeting.as_bytes());
}
