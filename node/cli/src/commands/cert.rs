//! `campanile cert`: makes the certificates of a cluster, with a certificate authority (CA) of its own.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::timestamp_text;
use clap::{Args, Subcommand};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, Error, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, date_time_ymd,
};
use serde::Deserialize;
use serde_json::{Value, json};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::pem::Pem;

use super::cluster_files::NewFiles;
use crate::input::args::{self, Output};
use crate::input::files::read_file;
use crate::terminal::error::CliError;
use crate::terminal::format::shown;
use crate::terminal::io::Io;
use crate::terminal::local_time::DAY;
use crate::terminal::print::Format;
use crate::terminal::table::{Column, TableSpec};

/// Days for which a CA is valid, by default.
pub(super) const CA_DAYS: u32 = 3_650;
/// Days for which other certificates are valid, by default.
pub(super) const DAYS: u32 = 730;
/// The names under which programs on the same machine reach a node.
const LOCAL_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Subcommands of `campanile cert`.
#[derive(Debug, Subcommand)]
pub(super) enum CertCommand {
    /// Create a CA: ca.pem, which nodes and clients trust, and ca-key.pem, which signs their certificates
    Init {
        /// Common name of the CA
        #[arg(long, value_name = "TEXT", default_value = "Campanile CA", value_parser = ca_name)]
        name: String,
        #[command(flatten)]
        files: CertFileArgs,
    },
    /// Create or renew the certificate of a node: HOST.pem and HOST-key.pem, or HOST/node.pem in a directory of `init`
    Node {
        /// All host names and IP addresses at which other nodes and clients reach the node
        #[arg(required = true, value_name = "HOST", value_parser = host)]
        hosts: Vec<String>,
        /// Name of the files, without .pem [default: the first HOST]
        #[arg(long, value_name = "NAME")]
        name: Option<String>,
        /// Leave out localhost, 127.0.0.1 and ::1
        #[arg(long)]
        no_localhost: bool,
        #[command(flatten)]
        files: CertFileArgs,
    },
    /// Create a client certificate for mutual TLS: NAME.pem and NAME-key.pem; only clusters with api.client_ca_file
    /// need one
    Client {
        /// Common name of the certificate, and name of its files
        #[arg(value_name = "NAME", value_parser = args::segment)]
        name: String,
        #[command(flatten)]
        files: CertFileArgs,
    },
    /// Show the names and the expiry of the certificates in a file
    Show {
        /// File with certificates in PEM format; `-` reads standard input
        #[arg(value_name = "FILE")]
        file: PathBuf,
        #[command(flatten)]
        output: Output,
    },
}

/// Arguments of the commands that write certificates.
#[derive(Debug, Args)]
pub(super) struct CertFileArgs {
    /// Directory that contains ca.pem and ca-key.pem, and receives the new files
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,
    /// Validity of the certificate in days [default: 730, or 3650 for a CA]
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
                let init_name = format!("{}/node", hosts[0]);
                let exists = files.dir.join(format!("{init_name}.pem")).exists();
                if exists { init_name } else { hosts[0].trim_start_matches("*.").to_owned() }
            });
            let hosts = if no_localhost { hosts } else { with_localhost(hosts) };
            files.issue(&name, hosts, Usage::Node, io)
        }
        CertCommand::Client { name, files } => files.issue(&name, Vec::new(), Usage::Client, io),
        CertCommand::Show { file, output } => {
            let text = read_file(io, &file)?;
            if print_certificates(&text, output.format, io)? {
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
        if authority.expires_at < validity.now + Span::from_secs(u64::from(validity.days) * DAY_SECONDS) {
            io.warn(&format!(
                "the CA expires at {}, and most clients refuse this certificate from then on; make a new CA before that",
                timestamp_text(authority.expires_at)
            ));
        }
        Ok(writeln!(io.out, "created {written}{shown}")?)
    }
}

/// Reads the CA from `ca.pem` and `ca-key.pem` in a directory.
pub(super) fn read_authority(dir: &Path) -> Result<Authority, CliError> {
    let read = |name: &str| {
        let path = dir.join(name);
        campanile_api::text_file::read_lossy(&path).map_err(|error| {
            let hint = "--dir names the directory of the CA; `campanile cert init` creates one";
            CliError::usage(format!("cannot read {}: {error}", path.display()), hint)
        })
    };
    let (certificates, key) = (read("ca.pem")?, read("ca-key.pem")?);
    Authority::read(&certificates, &key)
        .map_err(|why| CliError::failed(format!("{}: {why}", dir.display()), ""))
}

/// Adds [`LOCAL_NAMES`] to the names of a node.
pub(super) fn with_localhost(mut hosts: Vec<String>) -> Vec<String> {
    for local in LOCAL_NAMES {
        if !hosts.iter().any(|host| host == local) {
            hosts.push(local.to_owned());
        }
    }
    hosts
}

pub(super) fn failed(error: &Error) -> CliError {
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

/// Certificates are valid from an hour ago, for machines whose clock is behind.
const CLOCK_SKEW: u64 = 3_600;
const DAY_SECONDS: u64 = 86_400;
/// Maximum length of a common name. A longer name is only in the list of names, which TLS checks.
const MAX_COMMON_NAME: usize = 64;

/// A certificate and its private key, in PEM format.
pub(super) struct CertificateAndKey {
    pub(super) cert: String,
    pub(super) key: String,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Validity {
    pub(super) now: Timestamp,
    pub(super) days: u32,
}

/// What a certificate can be used for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Usage {
    /// A node, which accepts connections and connects to other nodes.
    Node,
    /// A user or a program.
    Client,
}

pub(super) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    expires_at: Timestamp,
}

pub(super) fn create_ca(name: &str, validity: Validity) -> Result<CertificateAndKey, Error> {
    let mut params = CertificateParams::new(Vec::<String>::new())?;
    params.distinguished_name = common_name(name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    validity.apply(&mut params);
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    Ok(CertificateAndKey { cert: params.self_signed(&key)?.pem(), key: key.serialize_pem() })
}

impl Authority {
    /// Reads a CA from PEM texts. During a rotation `certificates` has several, so the one that matches `key` is used.
    pub(super) fn read(certificates: &str, key: &str) -> Result<Self, String> {
        let key = KeyPair::from_pem(key).map_err(|error| format!("the key of the CA is invalid: {error}"))?;
        for pem in Pem::iter_from_buffer(certificates.as_bytes()).map_while(Result::ok) {
            let Ok(certificate) = pem.parse_x509() else { continue };
            if *certificate.public_key().subject_public_key.data == *key.public_key_raw() {
                let expires_at = Timestamp::from_millis(certificate.validity().not_after.timestamp() * 1_000);
                return Issuer::from_ca_cert_der(&pem.contents.as_slice().into(), key)
                    .map(|issuer| Self { issuer, expires_at })
                    .map_err(|error| format!("the certificate of the CA is invalid: {error}"));
            }
        }
        Err("the key of the CA does not belong to its certificate".to_owned())
    }

    /// Makes a certificate with a new key. Its serial number is derived from the key, so it is different each time.
    pub(super) fn issue(
        &self,
        name: &str,
        hosts: Vec<String>,
        usage: Usage,
        validity: Validity,
    ) -> Result<CertificateAndKey, Error> {
        let mut params = CertificateParams::new(hosts)?;
        params.distinguished_name = common_name(name);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = match usage {
            Usage::Node => vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth],
            Usage::Client => vec![ExtendedKeyUsagePurpose::ClientAuth],
        };
        params.use_authority_key_identifier_extension = true;
        validity.apply(&mut params);
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        Ok(CertificateAndKey { cert: params.signed_by(&key, &self.issuer)?.pem(), key: key.serialize_pem() })
    }
}

impl Validity {
    fn apply(self, params: &mut CertificateParams) {
        let now = u64::try_from(self.now.as_millis() / 1_000).unwrap_or_default();
        let at = |seconds| date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds);
        params.not_before = at(now.saturating_sub(CLOCK_SKEW));
        params.not_after = at(now + u64::from(self.days) * DAY_SECONDS);
    }
}

fn common_name(name: &str) -> DistinguishedName {
    let mut subject = DistinguishedName::new();
    if name.len() <= MAX_COMMON_NAME {
        subject.push(DnType::CommonName, name);
    }
    subject
}

/// What the table shows of a certificate.
#[derive(Deserialize)]
struct Listed {
    subject: String,
    names: Vec<String>,
    issuer: String,
    expires_at: String,
    days_left: i64,
}

static CERTIFICATES: TableSpec<Listed> = TableSpec {
    plural: "certificates",
    columns: &[
        Column::new("SUBJECT", |it: &Listed| shown(&it.subject)),
        Column::new("NAMES", |it: &Listed| shown(&it.names.join(", "))).minor(3),
        Column::new("ISSUER", |it: &Listed| shown(&it.issuer)).minor(1),
        Column::new("EXPIRES {zone}", |it: &Listed| shown(&it.expires_at)).minor(2),
        Column::new(
            "DAYS LEFT",
            |it: &Listed| if it.days_left < 0 { "expired".into() } else { shown(&it.days_left) },
        ),
    ],
    name: |it| shown(&it.subject),
};

/// Prints the certificates in a text. Returns false if there is none.
fn print_certificates(pem: &[u8], format: Format, io: &mut Io<'_>) -> Result<bool, CliError> {
    let mut certificates = Vec::new();
    for block in Pem::iter_from_buffer(pem).map_while(Result::ok) {
        if let Ok(certificate) = block.parse_x509() {
            certificates.push(to_json(&certificate, io.now));
        }
    }
    if certificates.is_empty() {
        return Ok(false);
    }
    CERTIFICATES.print(io, format, &certificates)?;
    Ok(true)
}

fn to_json(certificate: &X509Certificate<'_>, now: Timestamp) -> Value {
    let validity = certificate.validity();
    let [from, until] =
        [validity.not_before, validity.not_after].map(|at| Timestamp::from_millis(at.timestamp() * 1_000));
    let names = certificate.subject_alternative_name().ok().flatten();
    let names: Vec<String> =
        names.iter().flat_map(|names| &names.value.general_names).filter_map(name_text).collect();
    json!({
        "subject": certificate.subject().to_string(),
        "names": names,
        "issuer": certificate.issuer().to_string(),
        "is_ca": certificate.is_ca(),
        "valid_from": timestamp_text(from),
        "expires_at": timestamp_text(until),
        "days_left": (until.as_millis() - now.as_millis()).div_euclid(DAY),
    })
}

/// Returns a host name or an IP address. TLS does not use other kinds of names.
fn name_text(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from)).ok().map(|ip| ip.to_string())
        }
        _ => None,
    }
}
