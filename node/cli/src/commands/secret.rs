//! `campanile secret`: manages the passwords, keys and URLs that jobs and recipients use.
//!
//! The value of a secret is read from a file and sent to a node. It never appears in arguments, messages or output.

use std::path::{Path, PathBuf};

use campanile_api::secret::{MAX_SECRET_TEXT, Secret};
use campanile_client::{ApiRequest, Client};
use campanile_core::primitives::time::Span;
use clap::{Args, Subcommand};
use serde_json::json;

use crate::connection::response::read_as;
use crate::connection::{check_exist, connect, print_list, remove_each};
use crate::input::args::{self, RemoteArgs};
use crate::input::files::{self, read_at_most};
use crate::terminal::error::CliError;
use crate::terminal::format::{escape_control, optional, shown};
use crate::terminal::io::Io;
use crate::terminal::print::{Format, print_one};
use crate::terminal::table::{Column, TableSpec};

/// Subcommands of `campanile secret`.
#[derive(Debug, Subcommand)]
pub(super) enum SecretCommand {
    /// List secrets, without their values
    #[command(visible_alias = "list")]
    Ls {
        /// Maximum number of results [default: all]
        #[arg(long, value_name = "N")]
        limit: Option<u64>,
    },
    /// Create a secret or rotate its value; for a while, webhooks are signed with both the old and the new value
    Put(SecretPutArgs),
    /// Delete secrets that no schedule uses
    #[command(visible_alias = "delete")]
    Rm {
        /// Names of the secrets
        #[arg(required = true, value_name = "NAME", value_parser = args::segment)]
        names: Vec<String>,
    },
}

/// Arguments of `campanile secret put`.
#[derive(Debug, Args)]
#[command(
    after_help = "A schedule uses it as `{secret: NAME}` in env, headers and notify. Begin the name with your \
    namespace, such as shop.db.\n\nTo sign webhooks, the value must be whsec_ followed by 32 random bytes in base64:\n  \
    echo \"whsec_$(openssl rand -base64 32)\" | campanile secret put NAME --from-file -"
)]
pub(super) struct SecretPutArgs {
    /// Name of the secret
    #[arg(value_name = "NAME", value_parser = args::segment)]
    name: String,
    /// File with the value, at most 8 KiB; `-` reads standard input. The trailing newline of a single line is removed,
    /// and multi-line values are stored exactly
    #[arg(short, long, value_name = "FILE")]
    from_file: PathBuf,
    /// How long webhooks are also signed with the previous value, so that receivers can switch; 0s disables this
    /// [default: 24h]
    #[arg(long, value_name = "DURATION", value_parser = args::span)]
    keep_previous: Option<Span>,
}

/// Maximum size of the file. It is larger than any secret, also in UTF-16, and rejects a wrong file before sending it.
const MAX_FILE: u64 = 20 * 1024;

static SECRETS: TableSpec<Secret> = TableSpec {
    plural: "secrets",
    columns: &[
        Column::new("NAME", |secret: &Secret| shown(&secret.name)),
        Column::new("USERS", |secret: &Secret| shown(&secret.users)),
        Column::new("CREATED {zone}", |secret: &Secret| shown(&secret.created_at)).minor(1),
        Column::new("ROTATED {zone}", |secret: &Secret| shown(&secret.rotated_at)),
        Column::new("PREVIOUS UNTIL {zone}", |secret: &Secret| optional(secret.previous_until.as_ref()))
            .minor(2),
    ],
    name: |secret| shown(&secret.name),
};

pub(super) async fn run(args: RemoteArgs<SecretCommand>, io: &mut Io<'_>) -> Result<(), CliError> {
    let client = connect(&args.connect)?;
    let format = args.output.format;
    match args.command {
        SecretCommand::Ls { limit } => {
            print_list(&client, ApiRequest::get("/v1/secrets"), limit, &SECRETS, format, io).await
        }
        SecretCommand::Put(args) => put(&client, &args, format, io).await,
        SecretCommand::Rm { names } => {
            check_exist(&client, names.iter().map(|name| path_of(name))).await?;
            remove_each(&client, &names, path_of, format, io, |name| format!("deleted {name}")).await
        }
    }
}

/// Returns the URL path of a secret. The name is validated, so it needs no escaping.
fn path_of(name: &str) -> String {
    format!("/v1/secrets/{name}")
}

async fn put(client: &Client, args: &SecretPutArgs, format: Format, io: &mut Io<'_>) -> Result<(), CliError> {
    let text = read(io, &args.from_file)?;
    let (signs, mut body) = (text.starts_with("whsec_"), json!({ "secret": text }));
    if let Some(keep) = args.keep_previous {
        body["keep_previous"] = keep.to_string().into();
    }
    let response = client.send(&ApiRequest::put(path_of(&args.name), body)).await?;
    let secret = read_as(&response.body)?;
    print_warnings(io, &secret);
    print_one(io, format, &response.body, &args.name, |io, _| {
        let done = if response.status == 201 { "created" } else { "put" };
        let until = secret.previous_until.filter(|_| signs);
        let beside =
            until.map(|until| io.local_times(&format!("; the previous value also signs until {until}")));
        Ok(writeln!(io.out, "{done} {}{}", args.name, beside.unwrap_or_default())?)
    })
}

/// Prints the warnings in the response to a change of a secret.
pub(super) fn print_warnings(io: &mut Io<'_>, secret: &Secret) {
    secret.warnings.iter().for_each(|warning| io.warn(&escape_control(warning)));
}

/// Reads the value from a file. Error messages never contain any part of it.
fn read(io: &mut Io<'_>, path: &Path) -> Result<String, CliError> {
    let shown = if path == Path::new("-") { "standard input".to_owned() } else { path.display().to_string() };
    if path.as_os_str().as_encoded_bytes().starts_with(b"whsec_") && !path.exists() {
        // The user passed the secret itself. An error about a missing file would print it.
        let detail = "--from-file needs a file name, but this looks like the value of a secret";
        return Err(CliError::usage(
            detail,
            "create a new secret: this one may be in the shell history and process list",
        ));
    }
    if path != Path::new("-") {
        warn_of_readers(io, path);
    }
    let bytes = read_at_most(io, path, MAX_FILE + 1)
        .map_err(|error| CliError::usage(format!("cannot read {shown}: {error}"), ""))?;
    let hint = "a secret is a text of at most 8 KiB";
    let wrong = |why: &str| CliError::usage(format!("{shown} {why}"), hint);
    if bytes.len() as u64 > MAX_FILE {
        return Err(wrong("is too large for a secret"));
    }
    let text = campanile_core::primitives::text::decode(&bytes)
        .into_value()
        .map_err(|error| files::not_text(path, error))?;
    let line = text.strip_suffix('\n').unwrap_or(&text);
    let value = match line.contains('\n') {
        // A secret is UTF-8, so only a file in another encoding is converted.
        true => str::from_utf8(&bytes).ok().filter(|exact| !exact.contains('\0')).unwrap_or(&text),
        false => line,
    };
    match line {
        "" => return Err(wrong("is empty")),
        _ if value.len() > MAX_SECRET_TEXT => return Err(wrong("is too large for a secret")),
        _ if line.starts_with("whsec_") && line.contains(['\n', '\r']) => {
            return Err(wrong("has more than one line"));
        }
        _ => {}
    }
    if line.ends_with(char::is_whitespace) {
        io.warn(&format!("{shown} ends with a space or an empty line, which is part of the secret"));
    }
    if value.contains("\r\n") || value.starts_with('\u{feff}') {
        io.warn(&format!(
            "{shown} has Windows line ends or a byte order mark, which are part of the secret; dos2unix removes them"
        ));
    }
    Ok(value.to_owned())
}

/// Warns if every user of the machine can read the file. Pipes are skipped, because only this process reads them.
#[cfg(unix)]
fn warn_of_readers(io: &mut Io<'_>, path: &Path) {
    use std::os::unix::fs::PermissionsExt;
    let Ok(metadata) = std::fs::metadata(path) else { return };
    if metadata.is_file() && metadata.permissions().mode() & 0o004 != 0 {
        let shown = path.display();
        io.warn(&format!("{shown} can be read by every user of this machine; run: chmod 600 {shown}"));
    }
}

/// Other systems have no comparable permissions.
#[cfg(not(unix))]
fn warn_of_readers(_io: &mut Io<'_>, _path: &Path) {}
