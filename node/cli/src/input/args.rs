//! Flags that several commands share, and the parsers of their values.
//!
//! Names, times and durations are parsed here. A typing error exits with code 2 and sends no request.

use std::fmt::Display;
use std::path::PathBuf;
use std::str::FromStr;

use campanile_client::ApiRequest;
use campanile_core::model::definition::{ScheduleName, check_segment};
use campanile_core::primitives::time::Span;
use campanile_core::recurrence::cron::timestamp_text;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches, Subcommand, ValueEnum};
use serde::Serialize;
use serde_json::{Value, json};

use super::time_args::past_time;
use crate::terminal::print::Format;

/// Arguments of a command that calls the API and has subcommands.
#[derive(Debug, Args)]
pub(crate) struct RemoteArgs<C: Subcommand> {
    #[command(flatten)]
    pub(crate) connect: Connect,
    #[command(flatten)]
    pub(crate) output: Output,
    /// The selected subcommand.
    #[command(subcommand)]
    pub(crate) command: C,
}

/// Flags that select the nodes to call.
#[derive(Debug, Clone, Args)]
pub(crate) struct Connect {
    /// Where the values come from. It must be first, because each field removes its value from the matches.
    #[command(flatten)]
    pub(crate) given: Given,
    /// Context that supplies the endpoints and credentials [default: the current context]
    #[arg(long, value_name = "NAME", env = "CAMPANILE_CONTEXT", global = true)]
    #[arg(value_parser = |text: &str| if text.is_empty() { Ok(String::new()) } else { segment(text) })]
    context: Option<String>,
    /// API address of a node (repeatable, or comma-separated); the client fails over between them
    #[arg(
        long = "endpoint",
        value_name = "URL",
        env = "CAMPANILE_ENDPOINT",
        value_delimiter = ',',
        global = true
    )]
    #[arg(default_value = "http://127.0.0.1:7700")]
    pub(crate) endpoints: Vec<String>,
    /// File with the bearer token
    #[arg(long, value_name = "FILE", env = "CAMPANILE_TOKEN_FILE", global = true)]
    pub(crate) token_file: Option<PathBuf>,
    /// File with CA certificates to trust for HTTPS, in addition to the system's
    #[arg(long, value_name = "FILE", env = "CAMPANILE_CA_FILE", global = true)]
    pub(crate) ca_file: Option<PathBuf>,
    /// File with the client certificate, if the cluster requires one
    #[arg(long, value_name = "FILE", env = "CAMPANILE_CERT_FILE", global = true)]
    pub(crate) cert_file: Option<PathBuf>,
    /// File with the private key of the client certificate
    #[arg(long, value_name = "FILE", env = "CAMPANILE_KEY_FILE", global = true)]
    pub(crate) key_file: Option<PathBuf>,
    /// Timeout of a request, including its retries; with --wait, of the whole wait
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = span, global = true)]
    pub(crate) timeout: Span,
}

impl Connect {
    /// Returns the context that the flag or the variable names.
    pub(crate) fn context_name(&self) -> Option<&str> {
        self.context.as_deref().filter(|name| !name.is_empty())
    }
}

/// Records which connection flags the user has set, as opposed to defaults. It adds no flags of its own.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Given {
    /// True if a flag or the variable has set the endpoints.
    pub(crate) endpoints: bool,
    /// True if the flag has named the context, and not the variable.
    pub(crate) context_flag: bool,
    /// True if the flag has set the time limit.
    pub(crate) timeout: bool,
}

impl FromArgMatches for Given {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self {
            endpoints: matches.value_source("endpoints") != Some(ValueSource::DefaultValue),
            context_flag: matches.value_source("context") == Some(ValueSource::CommandLine),
            timeout: matches.value_source("timeout") == Some(ValueSource::CommandLine),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|given| *self = given)
    }
}

impl Args for Given {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

/// Flags that select the output format.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct Output {
    /// Output format. `table` fits the terminal, and `wide` adds all columns and details
    #[arg(short = 'o', long = "output", value_name = "FORMAT", default_value = "table", global = true)]
    #[arg(value_parser = PossibleValuesParser::new(FORMATS).map(|name| Format::from_str(&name, false).unwrap_or_default()))]
    pub(crate) format: Format,
}

/// A [`Format::Table`] that ignores the width of the terminal.
const WIDE: &str = "wide";
const FORMATS: [&str; 6] = ["table", WIDE, "json", "yaml", "jsonl", "name"];

/// Returns true if a command has `-o wide`.
pub(crate) fn is_wide(matches: &ArgMatches) -> bool {
    matches.try_get_raw("format").ok().flatten().is_some_and(|mut names| names.any(|name| name == WIDE))
}

/// The flag of reads that also work without a quorum.
#[derive(Debug, Clone, Copy, Default, Args)]
pub(crate) struct Stale {
    /// Read from a single node, which works without a quorum but can be out of date
    #[arg(long)]
    stale: bool,
}

impl Stale {
    /// Returns the request with the consistency that the flag selects.
    pub(crate) fn apply_to(self, request: ApiRequest) -> ApiRequest {
        request.query_if("consistency", self.stale.then_some("stale"))
    }
}

/// Arguments of `campanile demo`.
#[derive(Debug, Clone, Default, Args)]
pub struct DemoArgs {
    /// First of six consecutive ports for the nodes [default: free ports]
    #[arg(long, value_name = "PORT")]
    pub port: Option<u16>,
    /// Import this crontab instead of the sample schedules
    #[arg(long, value_name = "FILE")]
    pub crontab: Option<PathBuf>,
    /// Keep the data directories and print their paths at the end
    #[arg(long)]
    pub keep: bool,
    /// Kill the leader's process (kill -9) after this time
    #[arg(long, value_name = "DURATION", value_parser = span)]
    pub kill_leader_after: Option<Span>,
    /// Stop after this time; exit code 1 if a firing is missing or duplicated
    #[arg(long = "for", value_name = "DURATION", value_parser = span)]
    pub ends_after: Option<Span>,
}

/// The value of a flag that removes its setting.
pub(crate) const NONE: &str = "none";

/// The value of a flag that sets a limit, or removes it with `none`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(crate) struct OrNone<T>(pub(crate) Option<T>);

impl<T: FromStr<Err: Display>> FromStr for OrNone<T> {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let value = (text != NONE).then(|| text.parse()).transpose();
        value.map(Self).map_err(|why| format!("{why}; `none` removes the limit"))
    }
}

/// Sets a field if its flag was given.
pub(crate) fn set_field(object: &mut Value, field: &str, flag: Option<impl Serialize>) {
    if let Some(value) = flag {
        object[field] = json!(value);
    }
}

/// Parses a duration such as `90s`.
pub(crate) fn span(text: &str) -> Result<Span, String> {
    text.parse().map_err(|_| "use a duration such as 90s, 15m or 1h30m".to_owned())
}

/// Parses a log index or a time, and returns it in the form that the API accepts.
pub(crate) fn as_of(text: &str) -> Result<String, String> {
    match text.parse::<u64>() {
        Ok(index) => Ok(index.to_string()),
        Err(_) => past_time(text).map(timestamp_text).map_err(|hint| format!("{hint}, or a log index")),
    }
}

/// Parses the name of a queue, secret or namespace. The name becomes part of a URL path, so it must be valid.
pub(crate) fn segment(text: &str) -> Result<String, String> {
    match check_segment(text) {
        Ok(()) => Ok(text.to_owned()),
        Err(why) => Err(format!("the name {why}")),
    }
}

/// Parses `key=value`.
pub(crate) fn pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("use key=value".to_owned()),
    }
}

/// Parses `namespace/name`, or `name` in the namespace `default`.
pub(crate) fn name(text: &str) -> Result<ScheduleName, String> {
    ScheduleName::parse(text).map_err(|bad| format!("the {} {}", bad.segment, bad.why))
}
