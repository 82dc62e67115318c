//! Creates the client for a cluster, and sends the requests that several commands share.

pub(crate) mod context;
pub(crate) mod date_zone;
pub(crate) mod renewal;
pub(crate) mod response;
pub(crate) mod suggest;

use std::path::PathBuf;

use campanile_client::{ApiRequest, Client, Endpoint, Token};
use campanile_core::model::definition::ScheduleName;
use campanile_process::local_token;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::input::args::Connect;
use crate::terminal::error::CliError;
use crate::terminal::io::Io;
use crate::terminal::print::{Format, print_one};
use crate::terminal::progress::{slow_read, with_status_line};
use crate::terminal::table::{TablePrinter, TableSpec};
use context::{Context, Selected};

/// Creates a client from the connection flags and their context, with its sign-in.
pub(crate) fn connect(args: &Connect) -> Result<Client, CliError> {
    let Some(selected) = Selected::from_flags(args)? else { return with_token_file(args) };
    let args = selected.context.complete(args);
    let sign_in = if args.token_file.is_none() { selected.sign_in()? } else { None };
    let Some(sign_in) = sign_in else { return with_token_file(&args) };
    let token = renewal::token(selected, &sign_in, with_token_file(&args)?)?;
    Context::from_flags(&args).client(Some(token), args.timeout.into())
}

/// Creates the client of a worker. It ignores the current context, because a switch of contexts could make it run the
/// jobs of another cluster. It uses no sign-in, because a worker runs for longer than a sign-in lasts.
pub(crate) fn connect_worker(args: &Connect) -> Result<Client, CliError> {
    with_token_file(&if args.context_name().is_some() { with_context(args)? } else { args.clone() })
}

/// Returns the connection flags with the values of their context.
pub(crate) fn with_context(args: &Connect) -> Result<Connect, CliError> {
    Ok(Selected::from_flags(args)?.map_or_else(|| args.clone(), |selected| selected.context.complete(args)))
}

fn with_token_file(args: &Connect) -> Result<Client, CliError> {
    let file = args.token_file.clone().or_else(|| token_of_local_node(&args.endpoints));
    let token = file.as_deref().map(Token::from_file).transpose()?;
    Context::from_flags(args).client(token, args.timeout.into())
}

/// Returns the file with the generated token of a node of this user, if that node is the only endpoint.
fn token_of_local_node(endpoints: &[String]) -> Option<PathBuf> {
    let [endpoint] = endpoints else { return None };
    local_token::find(Endpoint::parse(endpoint).ok()?.loopback_port()?)
}

/// Returns the URL path of a schedule. The name is validated, so it needs no escaping.
pub(crate) fn path_of(name: &ScheduleName) -> String {
    format!("/v1/schedules/{}/{}", name.namespace(), name.name())
}

/// Removes the null fields of a request, so that the node applies its defaults.
pub(crate) fn without_nulls(mut body: Value) -> Value {
    body.as_object_mut().into_iter().for_each(|fields| fields.retain(|_, value| !value.is_null()));
    body
}

/// Requests and prints a list, page by page.
pub(crate) async fn print_list<T: DeserializeOwned>(
    client: &Client,
    request: ApiRequest,
    limit: Option<u64>,
    kind: &'static TableSpec<T>,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let mut list = TablePrinter::new(kind, format);
    let mut pages = client.pages(request, limit);
    while let Some(items) = with_status_line(pages.next(), io, slow_read).await? {
        list.page(io, &items)?;
    }
    Ok(list.end(io)?)
}

/// Fails if a resource does not exist. The API accepts the deletion of an unknown name, so without this check
/// a wrong name would be reported as deleted.
pub(crate) async fn check_exist(
    client: &Client,
    paths: impl Iterator<Item = String>,
) -> Result<(), CliError> {
    for path in paths {
        client.send(&ApiRequest::get(path)).await?;
    }
    Ok(())
}

/// Deletes resources one by one and prints a line for each.
pub(crate) async fn remove_each(
    client: &Client,
    names: &[String],
    path_of: impl Fn(&str) -> String,
    format: Format,
    io: &mut Io<'_>,
    done: impl Fn(&str) -> String,
) -> Result<(), CliError> {
    for name in names {
        client.send(&ApiRequest::delete(path_of(name))).await?;
        let value = json!({ "name": name, "deleted": true });
        print_one(io, format, &value, name, |io, _| Ok(writeln!(io.out, "{}", done(name))?))?;
    }
    Ok(())
}
