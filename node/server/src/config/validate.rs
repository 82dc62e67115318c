//! Checks whether the values of a configuration fit together. Each error says which number to change.

use std::collections::BTreeSet;

use campanile_core::primitives::time::Span;
use campanile_process::telemetry;

use super::source::Settings;
use super::{Config, notify, secret, security, value};

/// Maximum for requests in flight. More would exceed the size of one `Begin` entry, and the usual limit of open files.
const MAX_IN_FLIGHT: usize = 4_096;

/// Minimum retention of the ledger. It is eight checkpoints, and checkpoints are at least an hour apart.
const MIN_RETENTION: Span = Span::from_secs(8 * 60 * 60);
/// Maximum retention, 10 years. A larger value is probably a wrong unit.
const MAX_RETENTION: Span = Span::from_secs(3_653 * 24 * 60 * 60);
/// Minimum size of the ledger: four of its files.
const MIN_LEDGER_BYTES: u64 = 256 << 20;

/// Minimum size of the stored outputs. An output takes up to 132 KiB.
const MIN_OUTPUT_BYTES: u64 = 16 << 20;
/// Minimum age of the outputs that are deleted. It is checked once an hour.
const MIN_OUTPUT_AGE: Span = Span::from_secs(60 * 60);

/// Minimum for `max_clock_ahead`. With NTP, clocks differ by less than this even over a bad network.
const MIN_CLOCK_AHEAD: Span = Span::from_millis(100);
const MAX_CLOCK_AHEAD: Span = Span::from_secs(300);

/// Minimum for `max_clock_jump`. An idle leader advances the log's time once an hour, and a failover or a short stop
/// must not count as a jump.
const MIN_CLOCK_JUMP: Span = Span::from_secs(2 * 60 * 60);

/// Minimum for the disk watchdogs. A busy disk can need this long for one sync.
const MIN_DISK_TIMEOUT: Span = Span::from_secs(1);
/// Minimum for `quorum_leases`. A leader without a majority waits for two leases and probes for two; then an election
/// follows.
const MIN_QUORUM_LEASES: u32 = 6;

/// Adds an error for each invalid value, and returns warnings about unusual ones.
pub(super) fn validate(config: &Config, settings: &mut Settings) -> Vec<String> {
    let mut validator = Validator { config, settings };
    validator.texts();
    validator.urls();
    validator.peers();
    validator.elections();
    validator.watchdog();
    validator.snapshots();
    validator.ledger();
    validator.output();
    validator.timers();
    validator.dispatch();
    validator.egress();
    notify::validate(config, validator.settings);
    security::validate(config, validator.settings);
    warnings(config)
}

struct Validator<'a> {
    config: &'a Config,
    settings: &'a mut Settings,
}

impl Validator<'_> {
    fn urls(&mut self) {
        let Config { api, egress, pagerduty, .. } = self.config;
        for (key, url, example) in [
            ("api.public_url", api.public_url.as_deref().unwrap_or_default(), "https://jobs.example.com"),
            ("egress.proxy", &egress.proxy, "http://proxy:3128"),
            ("pagerduty.url", &pagerduty.url, "https://events.eu.pagerduty.com/v2/enqueue"),
        ] {
            if !url.is_empty()
                && !url::Url::parse(url).is_ok_and(|url| matches!(url.scheme(), "http" | "https"))
            {
                self.error(key, &format!("must be an http or https URL, such as \"{example}\""));
            }
        }
    }

    fn texts(&mut self) {
        let Config { api, peer, cluster, log, .. } = self.config;
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
        if cluster.name.len() > 64 || !cluster.name.bytes().all(is_plain) {
            self.error("cluster.name", "may contain up to 64 characters: letters, digits, '.', '_' and '-'");
        }
        let checked = [
            ("api.advertise", value::check_url(&api.advertise)),
            ("peer.advertise", value::check_address(&peer.advertise)),
            ("cluster.peers", cluster.peers.iter().try_for_each(|peer| value::check_address(peer))),
            ("log.level", telemetry::check_level(&log.level)),
        ];
        for (key, result) in checked {
            // Derived addresses are not checked: they may have port 0, or be `none`.
            if let Err(why) = result
                && self.settings.is_set(key)
            {
                self.error(key, &why);
            }
        }
    }

    fn peers(&mut self) {
        let Config { peer, cluster, .. } = self.config;
        if !cluster.peers.contains(&peer.advertise) {
            let all = cluster.peers.join(", ");
            self.error(
                "cluster.peers",
                &format!(
                    "does not contain this node's peer.advertise {} (it contains {all}); add it",
                    peer.advertise
                ),
            );
        }
        if cluster.peers.iter().collect::<BTreeSet<_>>().len() < cluster.peers.len() {
            self.error("cluster.peers", "contains a node twice; list each node once");
        }
        if let Some(node) = cluster.preferred_leader.as_ref().filter(|node| !cluster.peers.contains(node)) {
            let all = cluster.peers.join(", ");
            self.error(
                "cluster.preferred_leader",
                &format!("{node} is not in cluster.peers; write one of {all}"),
            );
        }
        if cluster.failover_grace < Span::from_secs(1) {
            self.error("cluster.failover_grace", "is shorter than a failover; write at least \"1s\"");
        }
        if !(MIN_CLOCK_AHEAD..=MAX_CLOCK_AHEAD).contains(&cluster.max_clock_ahead) {
            self.error(
                "cluster.max_clock_ahead",
                &format!("must be between {MIN_CLOCK_AHEAD} and {MAX_CLOCK_AHEAD}; schedules can run early by this much"),
            );
        }
        if cluster.max_clock_jump < MIN_CLOCK_JUMP {
            self.error(
                "cluster.max_clock_jump",
                &format!("would stop a cluster that was idle or off for an hour; write at least \"{MIN_CLOCK_JUMP}\""),
            );
        }
    }

    fn elections(&mut self) {
        let raft = &self.config.raft;
        if raft.heartbeat < Span::from_millis(10) {
            self.error("raft.heartbeat", "is too short for reliable timers; write at least \"10ms\"");
        }
        let twice = Span::from_millis(raft.heartbeat.as_millis().saturating_mul(2));
        if raft.election_min < twice {
            self.error("raft.election_min", &format!("{} lets one late heartbeat start an election; write at least twice raft.heartbeat ({twice})", raft.election_min));
        }
        if raft.election_max <= raft.election_min {
            self.error("raft.election_max", &format!("{} would let all nodes start elections at the same time; write more than raft.election_min ({})", raft.election_max, raft.election_min));
        }
    }

    /// Checks the watchdogs. Zero disables each of them.
    fn watchdog(&mut self) {
        let watchdog = &self.config.watchdog;
        let never = Span::from_millis(0);
        for (key, span) in
            [("watchdog.disk_step_down", watchdog.disk_step_down), ("watchdog.disk_stop", watchdog.disk_stop)]
        {
            if span != never && span < MIN_DISK_TIMEOUT {
                self.error(key, &format!("{span} is too short for a busy disk; write at least \"{MIN_DISK_TIMEOUT}\", or \"0s\" to disable it"));
            }
        }
        if watchdog.disk_stop != never && watchdog.disk_stop <= watchdog.disk_step_down {
            self.error("watchdog.disk_stop", &format!("{} leaves no time to transfer the leadership; write more than watchdog.disk_step_down ({}), or \"0s\" to disable it", watchdog.disk_stop, watchdog.disk_step_down));
        }
        if (1..MIN_QUORUM_LEASES).contains(&watchdog.quorum_leases) {
            self.error(
                "watchdog.quorum_leases",
                &format!(
                    "{} is shorter than an election; write at least {MIN_QUORUM_LEASES}, or 0 to disable it",
                    watchdog.quorum_leases
                ),
            );
        }
    }

    fn snapshots(&mut self) {
        let raft = &self.config.raft;
        if raft.snapshot_entries < 100 {
            self.error("raft.snapshot_entries", "would take snapshots all the time; write at least 100");
        }
        if raft.snapshot_bytes < 1 << 20 {
            self.error("raft.snapshot_bytes", "would take snapshots all the time; write at least \"1MiB\"");
        }
    }

    fn ledger(&mut self) {
        let ledger = &self.config.ledger;
        if !(MIN_RETENTION..=MAX_RETENTION).contains(&ledger.retention) {
            self.error("ledger.retention", &format!("must be between {MIN_RETENTION} and {MAX_RETENTION}"));
        }
        if ledger.max_bytes < MIN_LEDGER_BYTES {
            self.error(
                "ledger.max_bytes",
                "is too small, because whole files of the ledger are deleted; write at least \"256MiB\"",
            );
        }
    }

    fn timers(&mut self) {
        if self.config.timers.max_size > 3 << 30 {
            self.error("timers.max_size", "is too large for a snapshot; write at most \"3GiB\"");
        }
    }

    fn output(&mut self) {
        let output = &self.config.output;
        if output.max_size < MIN_OUTPUT_BYTES {
            self.error("output.max_size", "is too small for the running jobs; write at least \"16MiB\"");
        }
        if !(MIN_OUTPUT_AGE..=MAX_RETENTION).contains(&output.max_age) {
            self.error("output.max_age", &format!("must be between {MIN_OUTPUT_AGE} and {MAX_RETENTION}"));
        }
    }

    fn dispatch(&mut self) {
        let dispatch = &self.config.dispatch;
        if !(1..=MAX_IN_FLIGHT).contains(&dispatch.max_in_flight) {
            self.error("dispatch.max_in_flight", &format!("must be between 1 and {MAX_IN_FLIGHT}"));
        }
        if !(1..=MAX_IN_FLIGHT).contains(&dispatch.per_host) {
            self.error("dispatch.per_host", &format!("must be between 1 and {MAX_IN_FLIGHT}"));
        }
    }

    fn egress(&mut self) {
        let egress = &self.config.egress;
        let both: Vec<String> = egress
            .allow
            .iter()
            .filter(|entry| egress.deny.contains(entry))
            .map(ToString::to_string)
            .collect();
        for entry in both {
            self.error(
                "egress.allow",
                &format!(
                    "contains \"{entry}\", which is also in egress.deny; deny wins, so remove one of them"
                ),
            );
        }
    }

    fn error(&mut self, key: &str, why: &str) {
        self.settings.error(key, why);
    }
}

fn warnings(config: &Config) -> Vec<String> {
    let files = [
        config.api.token_file.as_deref(),
        config.peer.secret_file.as_deref(),
        config.smtp.password_file.as_deref(),
        config.tls.key_file.as_deref(),
        config.api.key_file.as_deref(),
        config.secrets.key_file.as_deref(),
        Some(&config.data_dir),
    ];
    let notify_files = config
        .notify
        .iter()
        .flat_map(|rule| [rule.slack_url_file.as_deref(), rule.pagerduty_key_file.as_deref()]);
    let mut warnings: Vec<String> =
        files.into_iter().chain(notify_files).flatten().filter_map(secret::permission_warning).collect();
    warnings.extend(notify::warning(config));
    warnings.extend(security::warnings(config));
    let nodes = config.cluster.peers.len();
    if nodes.is_multiple_of(2) {
        warnings.push(format!(
            "{nodes} nodes tolerate no more failures than {} do; use an odd number",
            nodes - 1
        ));
    }
    let everything = config.egress.allow.iter().filter(|entry| entry.is_everything());
    warnings.extend(everything.map(|entry| {
        format!("egress.allow \"{entry}\" lets schedules call every machine on your networks; list only the networks or hosts that they need")
    }));
    warnings
}
