//! `campanile context`: names for clusters, so that commands need no connection flags.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::connection::context::{Context, Directory, SignIn};
use crate::connection::renewal;
use crate::input::args::{self, Output};
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::format::{NOTHING, joined, optional, shown};
use crate::terminal::io::Io;
use crate::terminal::print::Format;
use crate::terminal::table::{Column, TableSpec};

/// How long the removal of a sign-in waits for its cluster, which may no longer exist.
const REVOKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Subcommands of `campanile context`.
#[derive(Debug, Subcommand)]
pub(super) enum ContextCommand {
    /// List the contexts
    #[command(visible_alias = "list")]
    Ls(Output),
    /// Print the name of the current context; exit code 3 if there is none
    Current,
    /// Select the context for all further commands
    Use {
        /// Name of the context
        #[arg(value_name = "NAME", value_parser = args::segment)]
        name: String,
    },
    /// Clear the current context, so that commands use the node on this machine
    Unset,
    /// Create or replace a context; changing its endpoints signs you out
    Put(ContextPutArgs),
    /// Delete a context and sign out of it
    #[command(visible_alias = "delete")]
    Rm {
        /// Name of the context
        #[arg(value_name = "NAME", value_parser = args::segment)]
        name: String,
    },
}

/// Arguments of `campanile context put`. Variables do not apply, because they can belong to another cluster.
#[derive(Debug, Args)]
pub(super) struct ContextPutArgs {
    /// Name of the context
    #[arg(value_name = "NAME", value_parser = args::segment)]
    name: String,
    /// Address of a node (repeatable, or comma-separated); the client fails over between them
    #[arg(long = "endpoint", value_name = "URL", required = true, value_delimiter = ',')]
    nodes: Vec<String>,
    /// File with the bearer token [default: sign in with `campanile login`]
    #[arg(long = "token-file", value_name = "FILE")]
    token: Option<PathBuf>,
    /// File with CA certificates to trust for HTTPS, in addition to the system's
    #[arg(long = "ca-file", value_name = "FILE")]
    ca: Option<PathBuf>,
    /// File with the client certificate, if the cluster requires one
    #[arg(long = "cert-file", value_name = "FILE")]
    cert: Option<PathBuf>,
    /// File with the private key of the client certificate
    #[arg(long = "key-file", value_name = "FILE")]
    key: Option<PathBuf>,
}

/// What the table shows of a context.
#[derive(Deserialize)]
struct Listed {
    name: String,
    current: bool,
    endpoints: Vec<String>,
    user: Option<String>,
    token_file: Option<String>,
}

static CONTEXTS: TableSpec<Listed> = TableSpec {
    plural: "contexts",
    columns: &[
        Column::new("NAME", |context: &Listed| shown(&context.name)),
        Column::new("CURRENT", |context: &Listed| if context.current { "yes" } else { NOTHING }.into()),
        Column::new("ENDPOINTS", |context: &Listed| joined(&context.endpoints, NOTHING)),
        Column::new("USER", |context: &Listed| optional(context.user.as_ref())).minor(2),
        Column::new("TOKEN FILE", |context: &Listed| optional(context.token_file.as_ref())).minor(1),
    ],
    name: |context| shown(&context.name),
};

pub(super) async fn run(command: ContextCommand, io: &mut Io<'_>) -> Result<(), CliError> {
    let directory = Directory::locate()?;
    match command {
        ContextCommand::Ls(output) => list(&directory, output.format, io),
        ContextCommand::Current => {
            let name = directory.contexts()?.current.ok_or_else(|| CliError::Input {
                exit: ExitStatus::NotFound,
                detail: "no context is current".into(),
                hint: "select one with `campanile context use NAME`".into(),
            })?;
            Ok(writeln!(io.out, "{name}")?)
        }
        ContextCommand::Use { name } => {
            let select = directory.change_contexts(|all| {
                all.get(&name)?;
                all.current = Some(name.clone());
                Ok(())
            });
            select.await?;
            Ok(writeln!(io.out, "commands now use the context {name}")?)
        }
        ContextCommand::Unset => {
            directory.change_contexts(|all| Ok(all.current.take())).await?;
            Ok(writeln!(io.out, "commands now use no context")?)
        }
        ContextCommand::Put(args) => put(&directory, args, io).await,
        ContextCommand::Rm { name } => {
            let remove = directory.change_contexts(|all| {
                let context = all.get(&name)?.clone();
                all.contexts.remove(&name);
                all.current.take_if(|current| *current == name);
                Ok(context)
            });
            renewal::end(&directory, (&name, &remove.await?), REVOKE_TIMEOUT, io).await?;
            Ok(writeln!(io.out, "deleted the context {name}")?)
        }
    }
}

fn list(directory: &Directory, format: Format, io: &mut Io<'_>) -> Result<(), CliError> {
    let all = directory.contexts()?;
    let mut items: Vec<Value> = Vec::new();
    for (name, context) in &all.contexts {
        let user =
            directory.sign_in(name)?.filter(|sign_in| sign_in.covers(context)).map(|sign_in| sign_in.user);
        let Context { endpoints, token_file, ca_file, cert_file, key_file } = context;
        items.push(json!({
            "name": name, "current": all.current.as_ref() == Some(name), "endpoints": endpoints, "user": user,
            "token_file": token_file, "ca_file": ca_file, "cert_file": cert_file, "key_file": key_file,
        }));
    }
    CONTEXTS.print(io, format, &items)
}

async fn put(directory: &Directory, args: ContextPutArgs, io: &mut Io<'_>) -> Result<(), CliError> {
    let ContextPutArgs { name, nodes, token, ca, cert, key } = args;
    let context =
        Context { endpoints: nodes, token_file: token, ca_file: ca, cert_file: cert, key_file: key };
    let context = context.checked()?;
    let previous =
        directory.change_contexts(|all| Ok(all.contexts.insert(name.clone(), context.clone()))).await?;
    let is_useless = |sign_in: SignIn| !sign_in.covers(&context) || context.token_file.is_some();
    if directory.sign_in(&name)?.is_some_and(is_useless) {
        renewal::end(directory, (&name, previous.as_ref().unwrap_or(&context)), REVOKE_TIMEOUT, io).await?;
        io.message(&format!("signed out of {name}, because it has a new endpoint or a token file"));
    }
    Ok(writeln!(io.out, "{} the context {name}", if previous.is_some() { "replaced" } else { "created" })?)
}
