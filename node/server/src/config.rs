//! The configuration of a node, from a TOML file, the environment and the command line.
//!
//! ```text
//!   defaults ─┐
//!   file     ─┤
//!   env      ─┼─> source (each value with its origin) ─> validate (do the values fit together?) ─> Config
//!   flags    ─┘
//! ```
//! Later sources override earlier ones. A key is a field below and a line in `defaults.toml`. All errors are found in
//! one pass; each is one line that says where it is and what to do. Secrets are read from files, held in a [`Secret`]
//! and never printed. This module opens no port and no data directory.

mod notify;
mod secret;
mod security;
mod source;
mod validate;
mod value;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use campanile_core::primitives::time::Span;
use campanile_process::telemetry::Log;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::source::Settings;
use self::value::{duration, optional, size};
use crate::egress::{EgressRule, EgressRules};
use crate::fitness::SharedSettings;

pub use self::notify::{NotifyRule, PagerDuty, Smtp, SmtpTls};
pub use self::secret::Secret;
pub use self::security::{EncryptionKey, Oidc, OidcRole, Secrets, Tls, create_key, create_token};
pub use self::value::ListenAddress;
pub use campanile_process::args::{ConfigCheckArgs, ServeArgs};

/// The peer address of a node that listens to no peers. It is stored in the membership, so it must never change.
const NO_ADDRESS: &str = "none";

/// A complete and valid configuration.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Config {
    /// The data directory.
    pub data_dir: PathBuf,
    /// Allows ports without TLS that other machines can reach.
    pub insecure: bool,
    /// The directory with time zone data that can be newer than that of the program.
    #[serde(deserialize_with = "optional")]
    pub tzdata_dir: Option<PathBuf>,
    /// The recipients of notifications, for the cluster and for namespaces.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notify: Vec<NotifyRule>,
    /// HTTP for users and the command line.
    pub api: Api,
    /// Communication between the nodes.
    pub peer: Peer,
    /// The certificate of this node.
    pub tls: Tls,
    /// Settings that are the same on all nodes.
    pub cluster: Cluster,
    /// Timing of heartbeats and elections, and when to take snapshots.
    pub raft: Raft,
    /// When a node stops because its disk hangs or a majority does not respond.
    pub watchdog: Watchdog,
    /// How much of the ledger is kept.
    pub ledger: Ledger,
    /// How much output of jobs is kept.
    pub output: Output,
    /// How many timers can wait.
    pub timers: Timers,
    /// Limits for webhook requests.
    pub dispatch: Dispatch,
    /// The addresses that webhooks may call in addition to the internet. By default, none. `--dev` and `campanile demo`
    /// allow loopback and private networks.
    pub egress: EgressRules,
    /// The mail server for notifications.
    pub smtp: Smtp,
    /// The service of PagerDuty.
    pub pagerduty: PagerDuty,
    /// The encryption of the secrets in the replicated state.
    pub secrets: Secrets,
    /// Sign-in with tokens of an OpenID Connect issuer.
    pub oidc: Oidc,
    /// Log level and format.
    pub log: Log,
}

/// The HTTP API.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Api {
    /// Address to listen on.
    pub listen: ListenAddress,
    /// URL under which clients and other nodes reach the API.
    pub advertise: String,
    /// URL under which people open the dashboard, if it differs.
    #[serde(deserialize_with = "optional")]
    pub public_url: Option<String>,
    /// File with the admin token, as configured.
    #[serde(deserialize_with = "optional")]
    pub token_file: Option<PathBuf>,
    /// The admin token. Without it the API listens on loopback only, and serves only the user of the node and root.
    #[serde(skip)]
    pub token: Option<Secret>,
    /// Whether a test node has created that token itself.
    #[serde(skip)]
    pub has_generated_token: bool,
    /// File with the certificate of the API, if it differs from that in [`Tls`].
    #[serde(deserialize_with = "optional")]
    pub cert_file: Option<PathBuf>,
    /// File with its key.
    #[serde(deserialize_with = "optional")]
    pub key_file: Option<PathBuf>,
    /// File with CA certificates. If it is set, clients must have a certificate of one of them.
    #[serde(deserialize_with = "optional")]
    pub client_ca_file: Option<PathBuf>,
    /// Maximum number of requests per second and token. 0 is no limit.
    pub rate_limit: u32,
}

/// Communication between the nodes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Peer {
    /// Address to listen on. `None` for a node without peers (`--dev`).
    #[serde(deserialize_with = "optional")]
    pub listen: Option<ListenAddress>,
    /// `host:port` under which the other nodes reach this one. Must be one of [`Cluster::peers`].
    pub advertise: String,
    /// File with the cluster secret, as configured.
    #[serde(deserialize_with = "optional")]
    pub secret_file: Option<PathBuf>,
    /// The secret that all nodes share. It is not needed with [`Tls`]. Without both, every peer is trusted, and the
    /// node may listen on loopback only.
    #[serde(skip)]
    pub secret: Option<Secret>,
}

/// Settings that are the same on all nodes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Cluster {
    /// Name of the cluster. A node rejects peers with another name.
    pub name: String,
    /// `host:port` of every node, including this one.
    pub peers: Vec<String>,
    /// `host:port` of the node that leads whenever it can.
    #[serde(deserialize_with = "optional")]
    pub preferred_leader: Option<String>,
    /// Runs that are late by less than this always run, whatever their catch-up policy. Covers a failover.
    #[serde(with = "duration")]
    pub failover_grace: Span,
    /// How far a clock may be ahead of a majority of clocks, or behind it. Beyond that, its node is not ready.
    #[serde(with = "duration")]
    pub max_clock_ahead: Span,
    /// How far one entry may advance the log's time. Beyond it, an operator must accept the clock.
    #[serde(with = "duration")]
    pub max_clock_jump: Span,
}

/// Timing of heartbeats and elections, and when to take snapshots. A failover takes about twice `election_max`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Raft {
    /// Time between two heartbeats of the leader.
    #[serde(with = "duration")]
    pub heartbeat: Span,
    /// Minimum time without a leader before a node starts an election.
    #[serde(with = "duration")]
    pub election_min: Span,
    /// Maximum of that time. Each node uses a random value between the two.
    #[serde(with = "duration")]
    pub election_max: Span,
    /// True if one of these three is set. They then do not follow the round trips.
    #[serde(skip)]
    pub has_fixed_timeouts: bool,
    /// A snapshot is taken after this number of log entries. The next one waits a second per 1,000 schedules, at most
    /// 30 s, and a second per 8 MiB of timers.
    pub snapshot_entries: u64,
    /// A snapshot is also taken after this number of bytes, without that wait. With timers, the log must also have
    /// grown by half their size.
    #[serde(with = "size")]
    pub snapshot_bytes: u64,
}

/// When a node stops because a part of it hangs. Zero disables a check.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Watchdog {
    /// If a write to the log takes this long, or writes stall for this long within twice that time, the leader hands over to a
    /// faster node. It waits only a quarter of this time for a write that a quorum has completed without it.
    #[serde(with = "duration")]
    pub disk_step_down: Span,
    /// If it takes this long, the node stops.
    #[serde(with = "duration")]
    pub disk_stop: Span,
    /// The node stops if no majority responds for this many times `raft.election_max`, although a majority is
    /// reachable.
    pub quorum_leases: u32,
    /// The node accepts no writes if less disk space than this is free.
    #[serde(with = "size")]
    pub min_free_disk: u64,
}

/// How much of the ledger is kept. The leader's settings apply, and all nodes delete the same rows.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Ledger {
    /// Rows are kept for at least this long, and up to an eighth longer,
    #[serde(with = "duration")]
    pub retention: Span,
    /// unless the ledger is larger than this many bytes. Then the oldest rows are deleted.
    #[serde(with = "size")]
    pub max_bytes: u64,
}

/// How much output of jobs this node keeps. Outputs up to 2 KiB are in the ledger.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Output {
    /// Maximum size of all outputs in bytes. Then the oldest are deleted.
    #[serde(with = "size")]
    pub max_size: u64,
    /// Outputs are deleted after this time.
    #[serde(with = "duration")]
    pub max_age: Span,
}

/// How many timers can wait. The leader's settings apply. At its peak, for example while it writes a snapshot, a node
/// needs about one and a half times this size as memory.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Timers {
    /// Maximum size of all timers in bytes, at most 3 GiB. A timer takes 28 bytes, its payload, and twice its key.
    #[serde(with = "size")]
    pub max_size: u64,
    /// Maximum size of the timers of one namespace in bytes.
    #[serde(with = "size")]
    pub max_namespace_size: u64,
}

/// Limits for webhook requests.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Dispatch {
    /// Maximum number of requests in flight.
    pub max_in_flight: usize,
    /// Maximum number of requests in flight to one host and port.
    pub per_host: usize,
    /// File with CA certificates for receivers, in addition to those of the system.
    #[serde(deserialize_with = "optional")]
    pub ca_file: Option<PathBuf>,
}

/// A valid configuration with its warnings.
#[derive(Debug, Clone)]
pub struct LoadedConfig {
    pub config: Config,
    /// Warnings about settings that are valid but unusual. One line each.
    pub warnings: Vec<String>,
}

/// All errors of a configuration. Each is one line that says where it is and what to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigErrors(pub Vec<String>);

impl std::fmt::Display for ConfigErrors {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(&self.0.join("\n"))
    }
}

impl std::error::Error for ConfigErrors {}

/// Reads the configuration that `serve` starts with.
pub fn load(args: &ServeArgs) -> Result<LoadedConfig, ConfigErrors> {
    load_from(source::environment(), args)
}

/// Reads the configuration from the file and the flags of `args`, and from the given environment variables.
pub fn load_from(environment: Vec<(String, String)>, args: &ServeArgs) -> Result<LoadedConfig, ConfigErrors> {
    let mut settings = Settings::merge(environment, args);
    if settings.lacks_file {
        // If the file cannot be read, errors about missing values would only distract.
        return Err(ConfigErrors(settings.errors));
    }
    let mut config = settings.config();
    if settings.errors.is_empty() {
        security::generate_token(&mut config, &mut settings, args.dev);
        if !settings.errors.is_empty() {
            // Without the token, the checks below would ask for settings that a `--dev` node does not need.
            return Err(ConfigErrors(settings.errors));
        }
    }
    config.complete(&mut settings);
    let warnings = validate::validate(&config, &mut settings);
    if settings.errors.is_empty() {
        Ok(LoadedConfig { config, warnings })
    } else {
        Err(ConfigErrors(settings.errors))
    }
}

impl Config {
    /// Returns an equivalent configuration file. It contains all defaults, but no secrets.
    pub fn to_toml(&self) -> String {
        toml::to_string(self).expect("a configuration can be written as TOML")
    }

    /// Reads the secrets, and derives the addresses that are not set.
    fn complete(&mut self, settings: &mut Settings) {
        let scheme = if self.api_certificate().is_some() { "https" } else { "http" };
        let Self { data_dir, api, peer, cluster, raft, .. } = self;
        raft.has_fixed_timeouts = ["raft.heartbeat", "raft.election_min", "raft.election_max"]
            .iter()
            .any(|key| settings.is_set(key));
        if data_dir.as_os_str().is_empty() && !settings.is_set("data_dir") {
            settings.errors.push("data_dir is missing; write data_dir = \"/var/lib/campanile\"".into());
        }
        if api.advertise.is_empty() {
            api.advertise = format!("{scheme}://{}", settings.address_for_others("api", &api.listen));
        }
        api.advertise.truncate(api.advertise.trim_end_matches('/').len());
        if peer.advertise.is_empty() {
            let listen = peer.listen.as_ref();
            peer.advertise = listen
                .map_or_else(|| NO_ADDRESS.into(), |listen| settings.address_for_others("peer", listen));
        }
        if cluster.peers.is_empty() {
            cluster.peers.push(peer.advertise.clone());
        }
        api.token = settings.secret("api.token_file", api.token_file.as_deref());
        peer.secret = settings.secret("peer.secret_file", peer.secret_file.as_deref());
        notify::read_secrets(self, settings);
        security::read_keys(self, settings);
    }

    /// Returns the hashes of the settings that must be the same on all nodes, because those of the current leader
    /// apply, or those of whichever node sends. A file is compared by its content, and the order of a list is ignored.
    pub fn shared_settings(&self) -> SharedSettings {
        let Self { api, cluster, egress, ledger, smtp, timers, .. } = self;
        let rules = |rules: &[EgressRule]| sorted(rules.iter().map(ToString::to_string));
        SharedSettings::new([
            ("api.token_file", json!(api.token.as_ref().map(Secret::expose))),
            ("cluster.failover_grace", json!(cluster.failover_grace.as_millis())),
            ("cluster.max_clock_ahead", json!(cluster.max_clock_ahead.as_millis())),
            ("cluster.max_clock_jump", json!(cluster.max_clock_jump.as_millis())),
            ("egress.allow", rules(&egress.allow)),
            ("egress.deny", rules(&egress.deny)),
            ("egress.no_proxy", rules(&egress.no_proxy)),
            ("egress.proxy", json!(egress.proxy)),
            ("ledger.max_bytes", json!(ledger.max_bytes)),
            ("ledger.retention", json!(ledger.retention.as_millis())),
            ("notify", sorted(self.notify.iter().map(recipients))),
            ("pagerduty.url", json!(self.pagerduty.url)),
            ("smtp.from", json!(smtp.from)),
            ("smtp.host", json!(smtp.host)),
            ("smtp.password_file", json!(smtp.password.as_ref().map(Secret::expose))),
            ("smtp.port", json!(smtp.port)),
            ("smtp.tls", json!(smtp.tls)),
            ("smtp.user", json!(smtp.user)),
            ("timers.max_namespace_size", json!(timers.max_namespace_size)),
            ("timers.max_size", json!(timers.max_size)),
        ])
    }
}

impl Settings {
    /// Returns the listen address, for use by other nodes. Reports an error if it is a wildcard address.
    fn address_for_others(&mut self, section: &str, listen: &ListenAddress) -> String {
        if listen.is_wildcard() {
            let why = format!(
                "{listen} means all addresses of this machine, which others cannot connect to; set {section}.advertise"
            );
            self.error(&format!("{section}.listen"), &why);
        }
        listen.to_string()
    }

    fn secret(&mut self, key: &str, file: Option<&Path>) -> Option<Secret> {
        secret::from_file(file?).map_err(|why| self.error(key, &why)).ok()
    }
}

/// `campanile config check FILE`: prints the configuration that results from the file, the environment and the
/// defaults. Returns exit code 2 if it has errors.
#[allow(clippy::print_stdout, clippy::print_stderr, reason = "printing is what this command does")]
pub fn check(args: &ConfigCheckArgs) -> ExitCode {
    match load(&ServeArgs { config: Some(args.file.clone()), ..ServeArgs::default() }) {
        Ok(LoadedConfig { config, warnings }) => {
            for warning in warnings {
                eprintln!("warning: {warning}");
            }
            print!("{}", config.to_toml());
            ExitCode::SUCCESS
        }
        Err(ConfigErrors(errors)) => {
            for error in errors {
                eprintln!("error: {error}");
            }
            ExitCode::from(2)
        }
    }
}

fn recipients(rule: &NotifyRule) -> String {
    let slack = rule.slack_secret.as_ref().map(Secret::expose).or(rule.slack.as_deref());
    let pagerduty = rule.pagerduty_secret.as_ref().map(Secret::expose).or(rule.pagerduty.as_deref());
    let (on, email) = (rule.on.clone().map(sorted), sorted(rule.email.clone()));
    json!([rule.namespace, on, rule.after_failures, email, slack, pagerduty, rule.webhook]).to_string()
}

fn sorted(texts: impl IntoIterator<Item = String>) -> Value {
    json!(texts.into_iter().collect::<std::collections::BTreeSet<_>>())
}
