//! `campanile cert`: makes the certificates of a cluster, with a certificate authority (CA) of its own.

mod authority;
mod show;

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};

use super::Io;
use super::args::{self, Output};
use super::cluster_files::NewFiles;
use super::connection::read_file;
use super::error::CliError;
pub(super) use authority::{Authority, CertificateAndKey, Usage, Validity, create_ca};

/// Days for which a CA is valid, by default.
pub(super) const CA_DAYS: u32 = 3_650;
/// Days for which other certificates are valid, by default.
pub(super) const DAYS: u32 = 730;
/// Under these names, programs on the machine of a node reach it.
const LOCAL_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Subcommands of `campanile cert`.
#[derive(Debug, Subcommand)]
pub(super) enum CertCommand {
    /// Create a CA: ca.pem, which nodes and clients trust, and ca-key.pem, which signs their certificates
    Init {
        /// Name in the certificate
        #[arg(long, value_name = "TEXT", default_value = "Campanile CA", value_parser = ca_name)]
        name: String,
        /// Where the files are written.
        #[command(flatten)]
        files: CertFileArgs,
    },
    /// Create or renew the certificate of a node: HOST.pem and HOST-key.pem, or HOST/node.pem in a directory of `init`
    Node {
        /// All names and IP addresses under which other nodes and clients reach the node
        #[arg(required = true, value_name = "HOST", value_parser = host)]
        hosts: Vec<String>,
        /// Name of the files, without .pem [default: the first HOST]
        #[arg(long, value_name = "NAME")]
        name: Option<String>,
        /// Leave out localhost, 127.0.0.1 and ::1
        #[arg(long)]
        no_localhost: bool,
        /// Where the files are written.
        #[command(flatten)]
        files: CertFileArgs,
    },
    /// Create the certificate of a user or program: NAME.pem and NAME-key.pem. Only clusters with
    /// api.client_ca_file need it
    Client {
        /// Name in the certificate, and of the files
        #[arg(value_name = "NAME", value_parser = args::segment)]
        name: String,
        /// Where the files are written.
        #[command(flatten)]
        files: CertFileArgs,
    },
    /// Show the names and the expiry of the certificates in a file
    Show {
        /// File with certificates in PEM format; `-` reads standard input
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Output flags.
        #[command(flatten)]
        output: Output,
    },
}

/// Arguments of the commands that write certificates.
#[derive(Debug, Args)]
pub(super) struct CertFileArgs {
    /// Directory for the new files, and of ca.pem and ca-key.pem
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,
    /// Days for which the certificate is valid [default: 730, or 3650 for a CA]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=36_500))]
    days: Option<u32>,
    /// Replace existing files, for example to renew a certificate
    #[arg(long)]
    force: bool,
}

pub(super) fn run(command: CertCommand, io: &mut Io<'_>) -> Result<(), CliError> {
    match command {
        CertCommand::Init { name, files } => {
            let ca = create_ca(&name, files.validity(io, CA_DAYS)).map_err(|error| failed(&error))?;
            let written = NewFiles::create(files.dir, files.force)?.write_pair("ca", &ca)?;
            writeln!(io.out, "created {written}")?;
            io.message("keep ca-key.pem secret: with it, anyone can join the cluster as a node");
            Ok(())
        }
        CertCommand::Node { hosts, name, no_localhost, files } => {
            let name = name.unwrap_or_else(|| {
                // A node that `init` has configured reads these files.
                let of_init = format!("{}/node", hosts[0]);
                let exists = files.dir.join(format!("{of_init}.pem")).exists();
                if exists { of_init } else { hosts[0].trim_start_matches("*.").to_owned() }
            });
            let hosts = if no_localhost { hosts } else { with_localhost(hosts) };
            files.issue(&name, hosts, Usage::Node, io)
        }
        CertCommand::Client { name, files } => files.issue(&name, Vec::new(), Usage::Client, io),
        CertCommand::Show { file, output } => {
            let text = read_file(io, &file)?;
            if show::print(&text, output.format, io)? {
                return Ok(());
            }
            Err(CliError::failed(format!("{} contains no certificate in PEM format", file.display()), ""))
        }
    }
}

impl CertFileArgs {
    fn validity(&self, io: &Io<'_>, default: u32) -> Validity {
        Validity { now: io.now, days: self.days.unwrap_or(default) }
    }

    fn issue(self, name: &str, hosts: Vec<String>, usage: Usage, io: &mut Io<'_>) -> Result<(), CliError> {
        let (subject, shown) = match hosts.as_slice() {
            [] => (name.to_owned(), String::new()),
            hosts => (hosts[0].clone(), format!(" for {}", hosts.join(", "))),
        };
        let authority = read_authority(&self.dir)?;
        let validity = self.validity(io, DAYS);
        let pair = authority.issue(&subject, hosts, usage, validity).map_err(|error| failed(&error))?;
        let written = NewFiles::create(self.dir, self.force)?.write_pair(name, &pair)?;
        Ok(writeln!(io.out, "created {written}{shown}")?)
    }
}

/// Reads the CA from `ca.pem` and `ca-key.pem` in a directory.
pub(super) fn read_authority(dir: &Path) -> Result<Authority, CliError> {
    let read = |name: &str| {
        let path = dir.join(name);
        campanile_api::text_file::read(&path).map_err(|error| {
            let hint = "--dir names the directory of the CA; `campanile cert init` creates one";
            CliError::usage(format!("cannot read {}: {error}", path.display()), hint)
        })
    };
    let (certificates, key) = (read("ca.pem")?, read("ca-key.pem")?);
    Authority::read(&certificates, &key)
        .map_err(|why| CliError::failed(format!("{}: {why}", dir.display()), ""))
}

/// Returns the names of a node with those for programs on its own machine.
pub(super) fn with_localhost(mut hosts: Vec<String>) -> Vec<String> {
    for local in LOCAL_NAMES {
        if !hosts.iter().any(|host| host == local) {
            hosts.push(local.to_owned());
        }
    }
    hosts
}

/// Returns the error for a certificate that cannot be made.
pub(super) fn failed(error: &rcgen::Error) -> CliError {
    CliError::failed(format!("cannot make the certificate: {error}"), "")
}

fn ca_name(text: &str) -> Result<String, String> {
    match text.len() {
        1..=64 => Ok(text.to_owned()),
        _ => Err("must have 1 to 64 characters".to_owned()),
    }
}

/// Parses a host name or an IP address. A name can start with `*.`.
pub(super) fn host(text: &str) -> Result<String, String> {
    let is_label = |label: &str| {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
        (1..=63).contains(&label.len()) && label.bytes().all(is_plain)
    };
    let name = text.strip_prefix("*.").unwrap_or(text);
    if text.parse::<IpAddr>().is_ok() || (text.len() <= 253 && name.split('.').all(is_label)) {
        return Ok(text.to_owned());
    }
    Err("use a host name such as node1.example, or an IP address, without a port".to_owned())
}
