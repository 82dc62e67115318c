//! Runs one node: opens its ports, starts consensus and services, waits for the end, and stops in order.

use std::io::Write;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use campanile_core::model::timer::TimerLimits;
use campanile_core::plan;
use campanile_core::recurrence::cron;
use campanile_process::local_token::TokenLink;
use campanile_process::signals::Signals;
use campanile_process::telemetry::LogFormat;
use campanile_raft::tls::{CertificateStore, PeerTls};
use campanile_raft::{ClusterSecret, Consensus, Options, WatchdogLimits, runtime};
use campanile_storage::ledger::Options as LedgerOptions;
use tokio::time::timeout;

use super::open_files::OpenFiles;
use super::ports::PeerPort;
use super::services::{NodeDependencies, NodeServices};
use super::{ServeError, oidc, ports, services, systemd, test_segment_size};
use crate::alerting::{Notifier, PostJson};
use crate::auth::secret_cipher::SecretCipher;
use crate::auth::{self, AuthOptions};
use crate::clock::Clock;
use crate::clock::skew::ClockSkewPolicy;
use crate::config::{Config, ServeArgs, Watchdog};
use crate::disk::backup::BackupService;
use crate::disk::guard::DiskGuard;
use crate::disk::output_store::{OutputLimits, OutputStore};
use crate::dispatch::transport::{HttpTransport, post_json, read_certificates};
use crate::dispatch::{DispatchLimits, webhook};
use crate::egress::{EgressPolicy, MemberAddresses};
use crate::history::{HISTORY_KEYS, HistoryStore};
use crate::http::{self, ApiServer, ApiTls, BackupServices};
use crate::leader::Retention;
use crate::service::restore::RestoreService;
use crate::{local_user, platform};

/// How long open connections may take to finish during a stop.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The address that the command line uses without `--endpoint`.
const DEFAULT_ENDPOINT: &str = "http://127.0.0.1:7700";
/// Delay of the greeting, so that the log lines of the start appear above it.
const GREETING_DELAY: Duration = Duration::from_millis(500);

/// Runs a node until it receives a signal or must stop.
pub(super) async fn run(mut config: Config, args: &ServeArgs) -> Result<(), ServeError> {
    let mut signals = Signals::listen().map_err(|error| {
        ServeError::Usage(format!("cannot listen for signals ({error}): check the limits of this user"))
    })?;
    let files = OpenFiles::raise_limit();
    platform::disable_huge_pages();
    config.dispatch.max_in_flight = files.webhooks(config.dispatch.max_in_flight);
    let certificates = Certificates::load(&config)?;
    let api = ports::bind(&config.api.listen, "api.listen", "--listen").await?;
    let greeting = api.local_addr().ok().and_then(|address| greeting(args, &config, address));
    let peers = match &config.peer.listen {
        Some(listen) => {
            let listener = ports::bind(listen, "peer.listen", "--peer-listen").await?;
            if config.authenticates_peers() { PeerPort::Open(listener) } else { PeerPort::OwnUser(listener) }
        }
        None => PeerPort::None,
    };
    let clock = Clock::for_node();
    let guard = ClockSkewPolicy {
        max_ahead: config.cluster.max_clock_ahead,
        max_jump: config.cluster.max_clock_jump,
    };
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"), cluster = config.cluster.name, api = %config.api.listen,
        peer = config.peer.advertise, data = %config.data_dir.display(), open_files = files.limit(), "starting"
    );
    let mut _token_link = None;
    if let Some(file) = config.api.token_file.as_ref().filter(|_| config.api.has_generated_token) {
        tracing::info!(file = %file.display(), "the node has generated its admin token");
        if is_local_only(&config) && !local_user::can_identify() {
            _token_link = api
                .local_addr()
                .and_then(|address| TokenLink::create(address.port(), file))
                .inspect_err(|error| tracing::warn!(%error, "the command line cannot find the token: set CAMPANILE_TOKEN_FILE"))
                .ok();
        }
    }
    let api = ApiServer::start(api, certificates.api_tls(&config)?, files.connections(), &starting(&config));
    runtime::spawn(systemd::report_long_start());
    let options =
        Options { tls: certificates.peer, on_wait: api.wait_listener(), ..options(&config, clock, guard) };
    let consensus = tokio::select! {
        biased;
        signal = signals.received() => {
            tracing::info!(signal, "stopped during the start");
            return Ok(());
        }
        started = Consensus::start(options, peers) => started?,
    };
    let mut dependencies = dependencies(&config, clock, guard, &consensus, certificates.api)?;
    dependencies.secrets.needs_key = !args.dev;
    dependencies.is_development = args.dev;
    let mut node = Node::start(&config, dependencies, consensus, api);
    systemd::ready();
    if let Some(greeting) = greeting {
        runtime::spawn(print_greeting(greeting));
    }
    let end = node.wait_for_exit(&mut signals).await;
    systemd::stopping();
    node.stop(end, &mut signals).await
}

/// A running node and its API server.
struct Node {
    services: NodeServices,
    api: ApiServer,
}

/// The reason why a node ends.
enum ExitReason {
    Signal(&'static str),
    Fatal(String),
}

impl Node {
    /// Starts the services, and serves the API.
    fn start(config: &Config, dependencies: NodeDependencies, consensus: Consensus, api: ApiServer) -> Self {
        let services = NodeServices::start(consensus, dependencies);
        api.open(http::router(services.app().clone()));
        tracing::info!(
            node = services.consensus().node().0,
            incarnation = services.consensus().incarnation(),
            api = config.api.advertise,
            "serving"
        );
        Self { services, api }
    }

    async fn wait_for_exit(&mut self, signals: &mut Signals) -> ExitReason {
        let mut fatal = self.services.consensus().fatal();
        tokio::select! {
            biased;
            signal = signals.received() => ExitReason::Signal(signal),
            reason = fatal.wait_for(Option::is_some) => {
                ExitReason::Fatal(reason.ok().and_then(|reason| reason.clone()).unwrap_or_else(|| "consensus has ended".into()))
            }
            reason = self.api.failed() => ExitReason::Fatal(reason),
        }
    }

    /// Stops the node in order. After a fatal error, skips everything that needs a working disk or a majority.
    async fn stop(self, end: ExitReason, signals: &mut Signals) -> Result<(), ServeError> {
        self.services.begin_stopping();
        self.api.close();
        match end {
            ExitReason::Fatal(reason) => {
                let needs_operator = self.services.consensus().needs_operator();
                self.services.forget();
                Err(if needs_operator { ServeError::Usage(reason) } else { ServeError::Fatal(reason) })
            }
            ExitReason::Signal(signal) => {
                tracing::info!(signal, "stopping");
                self.services.transfer_leadership().await;
                tokio::select! {
                    biased;
                    () = self.services.finish_webhooks() => {}
                    _ = signals.received() => {}
                }
                let consensus = self.services.stop_tasks().await;
                if timeout(CLOSE_TIMEOUT, self.api.closed()).await.is_err() {
                    tracing::info!("closing connections that are still open");
                }
                consensus.stop().await;
                tracing::info!("stopped");
                Ok(())
            }
        }
    }
}

/// Returns the text with which the API responds until the node has started.
fn starting(config: &Config) -> String {
    let others = config.cluster.peers.iter().filter(|peer| **peer != config.peer.advertise);
    match others.cloned().collect::<Vec<_>>().join(", ") {
        none if none.is_empty() => "this node is starting".into(),
        others => format!(
            "this node is starting; a new cluster starts when all nodes are up ({others}); the log of this node says \
             which ones it waits for"
        ),
    }
}

fn options(config: &Config, clock: Clock, guard: ClockSkewPolicy) -> Options {
    let millis = |span: campanile_core::primitives::time::Span| Duration::from_millis(span.as_millis());
    let clock = Arc::new(move || clock.now());
    let defaults = Options::new(&config.cluster.name, &config.data_dir, &config.peer.advertise, clock);
    Options {
        ledger: test_segment_size::from_environment(LedgerOptions { keys: HISTORY_KEYS, ..defaults.ledger }),
        secret: config.peer.secret.as_ref().map(|secret| ClusterSecret::new(secret.expose())),
        api_address: config.api.advertise.clone(),
        peers: config.cluster.peers.clone(),
        timestamp_limit: services::stamp_bound(guard),
        tzdb_version: cron::tzdb_version(),
        heartbeat: millis(config.raft.heartbeat),
        election_min: millis(config.raft.election_min),
        election_max: millis(config.raft.election_max),
        adapts_timeouts: !config.raft.has_fixed_timeouts,
        watchdog: watchdogs(&config.watchdog),
        snapshot_every_entries: config.raft.snapshot_entries,
        snapshot_every_bytes: config.raft.snapshot_bytes,
        ..defaults
    }
}

fn dependencies(
    config: &Config,
    clock: Clock,
    guard: ClockSkewPolicy,
    consensus: &Consensus,
    api_certificate: Option<Arc<CertificateStore>>,
) -> Result<NodeDependencies, ServeError> {
    let egress = Arc::new(EgressPolicy::new(config.egress.clone(), members(config, consensus)));
    let sender = sender(config, &egress)?;
    let oidc = oidc::oidc(config)?;
    Ok(NodeDependencies {
        notifier: Some(notifier(config, &sender, clock)?),
        cluster: config.cluster.name.clone(),
        clock,
        guard,
        plan: plan::PlannerOptions {
            failover_grace: config.cluster.failover_grace,
            ..plan::PlannerOptions::default()
        },
        retention: Retention {
            age: config.ledger.retention,
            max_bytes: config.ledger.max_bytes,
            ..Retention::default()
        },
        limits: DispatchLimits {
            in_flight: config.dispatch.max_in_flight,
            per_host: config.dispatch.per_host,
        },
        sender,
        egress,
        records: HistoryStore::new(consensus.ledger()),
        is_preferred_leader: config
            .cluster
            .preferred_leader
            .as_ref()
            .map(|node| *node == config.peer.advertise),
        sign_in: oidc::sign_in(config, oidc.as_ref())?,
        authenticator: config.api.token.clone().map(|admin| {
            let consensus = consensus.clone();
            auth::authenticator(AuthOptions {
                admin,
                state: Arc::new(move || consensus.machine()),
                clock,
                rate_limit: config.api.rate_limit,
                oidc,
            })
        }),
        trusts_owner: is_local_only(config) && local_user::can_identify(),
        api_certificate,
        backup: Some(BackupServices {
            backups: BackupService::new(
                consensus.clone(),
                config.cluster.name.clone(),
                clock,
                config.data_dir.clone(),
            ),
            restores: RestoreService::new(config.data_dir.clone()),
        }),
        outputs: Some(OutputStore::new(
            config.data_dir.join("outputs"),
            OutputLimits { max_size: config.output.max_size, max_age: config.output.max_age },
            Arc::new(move || clock.now()),
        )),
        is_development: false,
        timer_limits: TimerLimits {
            cluster: config.timers.max_size,
            namespace: config.timers.max_namespace_size,
        },
        disk: DiskGuard::for_directory(&config.data_dir, config.watchdog.min_free_disk),
        secrets: SecretCipher::new(&config.secrets.keys),
        shared_settings: config.shared_settings(),
    })
}

/// Converts the watchdog settings. 0 disables a watchdog.
fn watchdogs(config: &Watchdog) -> WatchdogLimits {
    let limit = |span: campanile_core::primitives::time::Span| {
        Some(Duration::from_millis(span.as_millis())).filter(|span| !span.is_zero())
    };
    WatchdogLimits {
        disk_step_down: limit(config.disk_step_down),
        disk_stop: limit(config.disk_stop),
        quorum_leases: Some(config.quorum_leases).filter(|leases| *leases > 0),
    }
}

/// Returns the addresses of all nodes, from the membership and the configuration. Includes the addresses that this node
/// listens on, since it may be reached through another one.
fn members(config: &Config, consensus: &Consensus) -> MemberAddresses {
    let own = [config.api.listen.to_string(), config.api.advertise.clone()].into_iter();
    let peer = config.peer.listen.iter().map(ToString::to_string);
    let own: Vec<String> = own.chain(peer).chain(config.cluster.peers.iter().cloned()).collect();
    let consensus = consensus.clone();
    Arc::new(move || {
        let members = consensus.status().members.into_iter();
        let addresses = members.flat_map(|member| [member.peer.peer_address, member.peer.api_address]);
        own.iter().cloned().chain(addresses).collect()
    })
}

/// Creates the channels for notifications. They share the connections and the egress policy of webhooks.
fn notifier(
    config: &Config,
    sender: &webhook::WebhookSender,
    clock: Clock,
) -> Result<Arc<Notifier>, ServeError> {
    let transport = sender.transport();
    let post: PostJson = Arc::new(move |url, body, auth| {
        let (transport, headers) = (Arc::clone(&transport), auth.headers(&body, clock.now()));
        Box::pin(async move { post_json(&*transport, url, headers?, body).await })
    });
    let authorities = config.dispatch.ca_file.as_deref().map(read_certificates).transpose();
    let authorities = authorities.map_err(|error| ServeError::Usage(error.to_string()))?.unwrap_or_default();
    Notifier::new(config, &authorities, post).map(Arc::new).map_err(ServeError::Usage)
}

fn sender(config: &Config, egress: &Arc<EgressPolicy>) -> Result<webhook::WebhookSender, ServeError> {
    let ca_file = config.dispatch.ca_file.as_deref();
    let (transport, warning) = HttpTransport::with_ca_file(Arc::clone(egress), ca_file)
        .map_err(|error| ServeError::Usage(error.to_string()))?;
    if let Some(warning) = warning {
        tracing::warn!(warning);
    }
    Ok(webhook::WebhookSender::with_transport(Arc::new(transport)))
}

/// The certificates of a node: one for its peers, and one for the API. They can be in the same files. Without TLS there
/// are none.
struct Certificates {
    peer: Option<PeerTls>,
    api: Option<Arc<CertificateStore>>,
}

impl Certificates {
    /// Reads the certificates.
    ///
    /// The error is one line with the file and what to do.
    fn load(config: &Config) -> Result<Self, ServeError> {
        let load =
            |files: Option<_>| files.map(CertificateStore::load).transpose().map_err(ServeError::Usage);
        let allow_plain = config.tls.allow_plain;
        let peer = load(config.peer_certificate())?;
        let peer = peer.map(|certificates| PeerTls { certificates, allow_plain });
        Ok(Self { peer, api: load(config.api_certificate())? })
    }

    /// Returns the TLS settings of the API.
    fn api_tls(&self, config: &Config) -> Result<Option<ApiTls>, ServeError> {
        let tls = self.api.clone().map(|certificates| ApiTls::new(certificates, config.tls.allow_plain));
        tls.transpose().map_err(ServeError::Usage)
    }
}

/// Returns true if a node has generated its token, and only this machine can reach it. Its own user then needs no setup.
fn is_local_only(config: &Config) -> bool {
    config.api.has_generated_token && config.api.listen.is_loopback()
}

/// Returns the last lines of the start of `serve --dev`: where the dashboard is, and what to type next. There are none
/// if the log is JSON, because a program reads that.
fn greeting(args: &ServeArgs, config: &Config, listening: SocketAddr) -> Option<String> {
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
    let hint = if generated.is_some() && !api.listen.is_loopback() {
        " (for a container: docker exec -it NAME sh)"
    } else {
        ""
    };
    let mut text = format!("\nDashboard: {url}{sign_in}\nProcess id: {}\n", std::process::id());
    text += &format!("\nNext, in another terminal{hint}:\n");
    if url != DEFAULT_ENDPOINT {
        text += &format!("  export CAMPANILE_ENDPOINT={url}\n");
    }
    if let Some((_, file)) = generated.filter(|_| !is_local_only(config)) {
        text += &format!("  export CAMPANILE_TOKEN_FILE={}\n", file.display());
    }
    text += "  campanile schedule create hello --every 10s --command 'echo hello'\n";
    text += if args.worker { "  campanile logs hello --follow\n" } else { "  campanile worker\n" };
    Some(text + "\n")
}

/// Prints the greeting to standard error.
async fn print_greeting(greeting: String) {
    tokio::time::sleep(GREETING_DELAY).await;
    // Ignore the error: a closed stderr is no reason to stop the node.
    let _ = std::io::stderr().write_all(greeting.as_bytes());
}
