//! `campanile token`: manages the API tokens of a cluster.
//!
//! The text of a new token goes to standard output alone, so that `campanile token create … > FILE` stores it.

use campanile_api::token::Token;
use campanile_client::{ApiRequest, Client};
use campanile_core::model::token::Scope;
use campanile_core::primitives::time::Span;
use campanile_core::recurrence::cron::timestamp_text;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::connection::response::read_as;
use crate::connection::{check_exist, connect, print_list, remove_each};
use crate::input::args::{self, RemoteArgs};
use crate::input::time_args;
use crate::terminal::error::CliError;
use crate::terminal::format::{NOTHING, joined, optional, shown};
use crate::terminal::io::Io;
use crate::terminal::print::{Format, print_typed};
use crate::terminal::table::{Column, TableSpec};

/// Subcommands of `campanile token`.
#[derive(Debug, Subcommand)]
pub(super) enum TokenCommand {
    /// List tokens, without their values
    #[command(visible_alias = "list")]
    Ls {
        /// Maximum number of results [default: all]
        #[arg(long, value_name = "N")]
        limit: Option<u64>,
    },
    /// Create a token and print its value, which cannot be retrieved later
    Create(TokenCreateArgs),
    /// Replace the value of a token and print the new one; its scopes and expiry are kept
    Rotate {
        /// Name of the token
        #[arg(value_name = "NAME", value_parser = args::segment)]
        name: String,
        /// How long the previous value stays valid, so that its users can switch
        #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = args::span)]
        keep_previous: Span,
    },
    /// Revoke tokens immediately
    #[command(visible_alias = "delete")]
    Rm {
        /// Names of the tokens
        #[arg(required = true, value_name = "NAME", value_parser = args::segment)]
        names: Vec<String>,
    },
}

const HELP: &str = "\
Scopes:
  read          read everything except secrets
  operate       read; pause, resume, trigger, re-run and cancel
  write         operate; change schedules, calendars, queues and secrets
  worker:QUEUE  run the jobs of a queue; worker alone is for all queues
  metrics       read the metrics
  backup        download backups
  admin         everything, including tokens, nodes and backups";

/// Arguments of `campanile token create`.
#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(super) struct TokenCreateArgs {
    /// Name of the token, which the audit log shows as the user
    #[arg(value_name = "NAME", value_parser = args::segment)]
    name: String,
    /// Permission to grant; see the scopes below (repeatable, or comma-separated)
    #[arg(long = "scope", value_name = "SCOPE", required = true, value_delimiter = ',', value_parser = scope)]
    scopes: Vec<String>,
    /// Namespace that the token can see and change (repeatable, or comma-separated) [default: all]
    #[arg(long = "namespace", short, value_name = "NAMESPACE", value_delimiter = ',')]
    #[arg(value_parser = args::segment)]
    namespaces: Vec<String>,
    /// When the token expires: a duration such as 90d, or a time [default: never]
    #[arg(long, value_name = "DURATION|TIME", value_parser = expiry)]
    expires: Option<Expiry>,
}

/// The expiry of a token, as a field of the request.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Expiry {
    field: &'static str,
    value: String,
}

fn expiry(text: &str) -> Result<Expiry, String> {
    match text.parse::<Span>() {
        Ok(span) => Ok(Expiry { field: "expires_in", value: span.to_string() }),
        Err(_) => time_args::timestamp(text)
            .map(|at| Expiry { field: "expires_at", value: timestamp_text(at) })
            .map_err(|hint| format!("use a duration such as 90d, or a time: {hint}")),
    }
}

fn scope(text: &str) -> Result<String, String> {
    text.parse::<Scope>().map(|scope| scope.to_string())
}

static TOKENS: TableSpec<Token> = TableSpec {
    plural: "tokens",
    columns: &[
        Column::new("NAME", |token: &Token| shown(&token.name)),
        Column::new("SCOPES", |token: &Token| joined(&token.scopes, NOTHING)),
        Column::new("NAMESPACES", |token: &Token| joined(&token.namespaces, "all")),
        Column::new("CREATED {zone}", |token: &Token| shown(&token.created_at)).minor(3),
        Column::new("ROTATED {zone}", |token: &Token| shown(&token.rotated_at)).minor(2),
        Column::new("EXPIRES {zone}", |token: &Token| optional(token.expires_at.as_ref())),
        Column::new("LAST USED {zone}", last_use),
        Column::new("CREATED BY", |token: &Token| shown(&token.created_by)).minor(1),
    ],
    name: |token| shown(&token.name),
};

fn last_use(token: &Token) -> String {
    let previous = token.previous_used_at.map(|at| format!(" (old value: {at})")).unwrap_or_default();
    format!("{}{previous}", optional(token.last_used_at.as_ref()))
}

pub(super) async fn run(args: RemoteArgs<TokenCommand>, io: &mut Io<'_>) -> Result<(), CliError> {
    let client = connect(&args.connect)?;
    let format = args.output.format;
    match args.command {
        TokenCommand::Ls { limit } => {
            print_list(&client, ApiRequest::get("/v1/tokens"), limit, &TOKENS, format, io).await
        }
        TokenCommand::Create(args) => create(&client, args, format, io).await,
        TokenCommand::Rotate { name, keep_previous } => {
            let body = json!({ "keep_previous": keep_previous.to_string() });
            let request = ApiRequest::post(format!("{}/rotate", path_of(&name)), body);
            let token = client.send(&request).await?.body;
            let done = format!("rotated {name}; the previous value is accepted for {keep_previous}");
            print_text(&token, &name, &done, format, io)
        }
        TokenCommand::Rm { names } => {
            check_exist(&client, names.iter().map(|name| path_of(name))).await?;
            remove_each(&client, &names, path_of, format, io, |name| format!("deleted {name}")).await
        }
    }
}

/// Returns the URL path of a token. The name is validated, so it needs no escaping.
fn path_of(name: &str) -> String {
    format!("/v1/tokens/{name}")
}

async fn create(
    client: &Client,
    args: TokenCreateArgs,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let TokenCreateArgs { name, scopes, namespaces, expires } = args;
    let mut body = json!({ "name": name, "scopes": scopes, "namespaces": namespaces });
    if let Some(Expiry { field, value }) = expires {
        body[field] = value.into();
    }
    let token = client.send(&ApiRequest::post("/v1/tokens", body)).await?.body;
    let created: Token = read_as(&token)?;
    let until = created.expires_at.map_or("it does not expire".into(), |at| format!("it expires at {at}"));
    let (scopes, namespaces) = (joined(&created.scopes, NOTHING), joined(&created.namespaces, "all"));
    let done = format!("created {name}: scopes {scopes}, namespaces {namespaces}; {until}");
    print_text(&token, &name, &done, format, io)
}

/// Prints the text of a token to standard output, and `done` to standard error.
fn print_text(
    token: &Value,
    name: &str,
    done: &str,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    print_typed(io, format, token, name, |io, token: Token| {
        writeln!(io.out, "{}", optional(token.token.as_ref().map(|text| text.expose())))?;
        io.message(&format!("{done}. Its value is shown only now"));
        Ok(())
    })
}
