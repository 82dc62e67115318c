//! `campanile login`, `logout` and `whoami`.
//!
//! A sign-in uses the device flow, so the browser can be on another machine. The command line sends requests only to the
//! cluster. It stores nothing until the user has confirmed.

use std::time::{Duration, Instant};

use campanile_api::sign_in::{DeviceAuthorization, DeviceResult, SignInCredentials};
use campanile_api::token::Whoami;
use campanile_client::{ApiRequest, Client, Error};
use clap::Args;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::connection::context::{Context, Directory, Selected, SignIn, endpoint_mismatch};
use crate::connection::response::read_as;
use crate::connection::{connect, renewal};
use crate::input::args::{Connect, Output};
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::format::{NOTHING, escape_control, joined, shown};
use crate::terminal::io::Io;
use crate::terminal::print::print_one;
use crate::terminal::table::pairs;

/// How much longer to wait between requests when the issuer asks for it (RFC 8628, 3.5).
const SLOW_DOWN: Duration = Duration::from_secs(5);
/// The longest wait for the user, in seconds, whatever the issuer says.
const MAX_WAIT: u64 = 3_600;

const HELP: &str = "\
The session is stored in a context. If that context does not exist, it is created from the options and named after
the host.";

/// Arguments of `campanile login`.
#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(super) struct LoginArgs {
    #[command(flatten)]
    connect: Connect,
}

/// Arguments of `campanile logout`.
#[derive(Debug, Args)]
pub(super) struct LogoutArgs {
    #[command(flatten)]
    connect: Connect,
}

/// Arguments of `campanile whoami`.
#[derive(Debug, Args)]
pub(super) struct WhoamiArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    output: Output,
}

pub(super) async fn login(LoginArgs { connect: args }: LoginArgs, io: &mut Io<'_>) -> Result<(), CliError> {
    let directory = Directory::locate()?;
    let (name, context) = context_to_sign_in(&directory, &args)?;
    let client = Context::from_flags(&context.complete(&args)).client(None, args.timeout.into())?;
    let started: DeviceAuthorization = post(&client, "/v1/session/device", json!({})).await?;
    let page = started.verification_uri_complete.as_ref().unwrap_or(&started.verification_uri);
    io.message(&format!("open this page in a browser: {}", escape_control(page)));
    io.message(&format!("enter or compare this code: {}", escape_control(&started.user_code)));
    let sign_in = SignIn::new(context.endpoints.clone(), wait_for_user(&client, &started).await?);

    directory.lock_sign_in(&name).await?.store(&sign_in)?;
    let store = directory.change_contexts(|all| {
        all.contexts.entry(name.clone()).or_insert(context);
        Ok(*all.current.get_or_insert_with(|| name.clone()) == name)
    });
    let is_current = store.await?;
    writeln!(io.out, "signed in to {name} as {}", escape_control(&sign_in.user))?;
    if !is_current {
        io.message(&format!("another context is current; to switch, run: campanile context use {name}"));
    }
    if sign_in.refresh_token.is_none() {
        io.warn("the issuer has given no refresh token, so the sign-in cannot be renewed");
    }
    if args.token_file.is_some() {
        io.warn("commands with --token-file or CAMPANILE_TOKEN_FILE do not use the sign-in");
    }
    Ok(())
}

pub(super) async fn logout(
    LogoutArgs { connect: args }: LogoutArgs,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let Selected { directory, name, context } = Selected::from_flags(&args)?
        .ok_or_else(|| CliError::usage("no context is selected", "name one with --context"))?;
    let context = Context::from_flags(&context.complete(&args));
    Ok(match renewal::end(&directory, (&name, &context), args.timeout.into(), io).await? {
        true => writeln!(io.out, "signed out of {name}"),
        false => writeln!(io.out, "not signed in to {name}"),
    }?)
}

pub(super) async fn whoami(args: WhoamiArgs, io: &mut Io<'_>) -> Result<(), CliError> {
    let user = connect(&args.connect)?.send(&ApiRequest::get("/v1/whoami")).await?.body;
    let context =
        Selected::from_flags(&args.connect)?.map_or_else(|| NOTHING.to_owned(), |selected| selected.name);
    let Whoami { principal, scopes, namespaces, .. } = read_as(&user)?;
    print_one(io, args.output.format, &user, &principal, |io, _| {
        let rows = [
            ("User", shown(&principal)),
            ("Scopes", joined(&scopes, NOTHING)),
            ("Namespaces", joined(&namespaces, "all")),
            ("Context", context),
        ];
        Ok(pairs(io, rows)?)
    })
}

/// Returns the named or current context, one with the given nodes, or a new one.
fn context_to_sign_in(directory: &Directory, args: &Connect) -> Result<(String, Context), CliError> {
    let all = directory.contexts()?;
    let has_endpoints =
        |context: &Context| !args.given.endpoints || args.endpoints.iter().all(|node| context.has(node));
    let new = || Context { token_file: None, ..Context::from_flags(args) }.checked();
    let current = all.current.as_deref().filter(|name| all.contexts.get(*name).is_some_and(has_endpoints));
    let same_nodes = all.contexts.iter().find(|(_, context)| args.given.endpoints && has_endpoints(context));
    let name = match args.context_name().or(current).or(same_nodes.map(|(name, _)| name.as_str())) {
        Some(name) => name.to_owned(),
        None => name_after(&new()?.endpoints[0]),
    };
    let Some(context) = all.contexts.get(&name) else { return Ok((name, new()?)) };
    if let Some(other) = args.endpoints.iter().find(|node| !has_endpoints(context) && !context.has(node)) {
        return Err(endpoint_mismatch(other, &name));
    }
    if context.token_file.is_some() {
        let hint = "sign in under another name, with --context and --endpoint";
        return Err(CliError::usage(format!("the context {name} uses a token file"), hint));
    }
    Ok((name, context.clone()))
}

/// Returns the name of a context for a valid endpoint: its host and port.
fn name_after(endpoint: &str) -> String {
    let address = endpoint.split('/').nth(2).unwrap_or_default().chars().take(200);
    address.map(|char| if char.is_ascii_alphanumeric() || char == '.' { char } else { '-' }).collect()
}

/// Asks for the result until there is one. Continues while the cluster or the issuer does not respond.
async fn wait_for_user(
    client: &Client,
    started: &DeviceAuthorization,
) -> Result<SignInCredentials, CliError> {
    let deadline = Instant::now() + Duration::from_secs(started.expires_in.min(MAX_WAIT));
    let mut interval = Duration::from_secs(started.interval.clamp(1, MAX_WAIT));
    let mut failure = None;
    while Instant::now() + interval <= deadline {
        tokio::time::sleep(interval).await;
        let body = json!({ "device_code": started.device_code });
        failure = match post::<DeviceResult>(client, "/v1/session/device/token", body).await {
            Ok(DeviceResult { credentials: Some(credentials), .. }) => return Ok(credentials),
            Ok(DeviceResult { slow_down, .. }) => {
                interval += if slow_down { SLOW_DOWN } else { Duration::ZERO };
                None
            }
            Err(error) if error.is_retryable() => Some(error),
            Err(error) => return Err(error.into()),
        };
    }
    let expired = CliError::Input {
        exit: ExitStatus::TimedOut,
        detail: "the code has expired before it was confirmed".into(),
        hint: "run `campanile login` again".into(),
    };
    Err(failure.map_or(expired, CliError::from))
}

async fn post<T: DeserializeOwned>(client: &Client, path: &str, body: Value) -> Result<T, Error> {
    let response = client.try_once(&ApiRequest::post(path, body)).await?;
    let endpoint = client.endpoints()[0].to_string();
    serde_json::from_value(response.body)
        .map_err(|_| Error::UnexpectedResponse { endpoint, status: response.status })
}
