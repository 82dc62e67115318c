//! Checks which files may use a third-party crate, and which may read the wall clock.
//!
//! This keeps each library in few files, so that it can be replaced. A path is a prefix: `node/server/src/http` means
//! `http.rs` and everything in `http/`.

use crate::tree::Tree;

/// A crate and the only files that may use it.
struct CrateUsage {
    /// The name of the crate in code.
    krate: &'static str,
    inside: &'static [&'static str],
}

const RESTRICTED_CRATES: &[CrateUsage] = &[
    CrateUsage { krate: "croner", inside: &["core/src/recurrence/cron", "core/tests/scheduled_times/cron_"] },
    CrateUsage {
        krate: "jiff",
        inside: &[
            "core/src/recurrence/cron",
            "core/tests/scheduled_times/cron_",
            "core/tests/scheduled_times/rrule_",
        ],
    },
    CrateUsage { krate: "rrule", inside: &["core/src/recurrence/rrule/engine.rs"] },
    CrateUsage { krate: "encoding_rs", inside: &["core/src/primitives/text.rs"] },
    CrateUsage { krate: "lru", inside: &["core/src/recurrence/occurrences.rs"] },
    CrateUsage { krate: "bincode", inside: &["storage/src/codec.rs"] },
    CrateUsage { krate: "postcard", inside: &["storage/src/codec.rs"] },
    CrateUsage { krate: "sled", inside: &["storage/src/log/sled", "storage/tests/log"] },
    CrateUsage {
        krate: "ring",
        inside: &[
            "storage/src/ledger/position.rs",
            "storage/src/log/sled/keys.rs",
            "node/server/src/auth/secret_cipher.rs",
            "node/server/src/auth/oidc/tests.rs",
        ],
    },
    CrateUsage {
        krate: "tokio_rustls",
        inside: &[
            "raft/src/transport/tls.rs",
            "node/server/src/http/serve/tls.rs",
            "raft/tests/",
            "node/tests/",
        ],
    },
    CrateUsage {
        krate: "rcgen",
        inside: &["node/cli/src/commands/cert.rs", "node/tests/", "cluster-tests/testkit/", "raft/"],
    },
    CrateUsage { krate: "jsonwebtoken", inside: &["node/server/src/auth/oidc"] },
    CrateUsage { krate: "oauth2", inside: &["node/server/src/auth/oidc/provider.rs"] },
    CrateUsage { krate: "openraft", inside: &["raft/"] },
    CrateUsage {
        krate: "axum",
        inside: &[
            "node/server/src/http",
            "node/server/src/auth.rs",
            "node/src/demo",
            "node/cli/tests/",
            "node/server/tests/",
            "node/tests/",
            "raft/src/transport",
            "raft/tests/",
            "cluster-tests/",
        ],
    },
    CrateUsage {
        krate: "hyper",
        inside: &[
            "raft/src/transport",
            "raft/src/peer_service",
            "raft/tests/",
            "node/server/src/http",
            "node/server/src/dispatch",
        ],
    },
    CrateUsage {
        krate: "hyper_util",
        inside: &[
            "raft/src/transport",
            "raft/tests/",
            "node/server/src/http",
            "node/server/src/dispatch/transport/http.rs",
            "node/server/src/egress/resolver.rs",
            "node/server/src/platform/",
        ],
    },
    CrateUsage { krate: "h2", inside: &["node/server/src/dispatch/transport.rs"] },
    CrateUsage { krate: "hyper_rustls", inside: &["node/server/src/dispatch/transport/http.rs"] },
    CrateUsage {
        krate: "reqwest",
        inside: &[
            "node/client/src/",
            "node/server/src/run/oidc.rs",
            "node/server/src/dispatch/transport/proxy.rs",
            "node/api/src/targets/sign/tests.rs",
            "node/server/tests/",
            "node/tests/",
            "cluster-tests/",
        ],
    },
    CrateUsage { krate: "rusty_s3", inside: &["node/client/src/s3"] },
    CrateUsage { krate: "json_patch", inside: &["node/api/src/wire/merge_patch.rs"] },
    CrateUsage {
        krate: "procfs_core",
        inside: &["node/cli/src/worker/procfs.rs", "node/server/src/metrics/process.rs"],
    },
    CrateUsage { krate: "quick_xml", inside: &["node/client/src/s3"] },
    CrateUsage { krate: "reqsign_aws_core", inside: &["node/client/src/s3"] },
    CrateUsage { krate: "reqsign_core", inside: &["node/client/src/s3"] },
    CrateUsage { krate: "ipnet", inside: &["node/server/src/egress"] },
    CrateUsage { krate: "lettre", inside: &["node/server/src/alerting/email.rs"] },
    CrateUsage { krate: "mimalloc", inside: &["node/src/allocator.rs"] },
    CrateUsage { krate: "libmimalloc_sys", inside: &["node/src/allocator.rs"] },
    CrateUsage {
        krate: "clap",
        inside: &["node/cli/src/", "node/process/src/args.rs", "node/src/main.rs", "node/tests/reference/"],
    },
    CrateUsage {
        krate: "prometheus_client",
        inside: &["node/server/src/metrics", "node/server/src/run/metrics_snapshot.rs"],
    },
    CrateUsage {
        krate: "regex",
        inside: &[
            "node/server/src/alerting/chat/tests.rs",
            "node/server/src/alerting/fingerprint.rs",
            "node/server/src/reports/schedule_lookup.rs",
            "node/server/src/history/error_line.rs",
            "node/server/src/history/text.rs",
        ],
    },
    CrateUsage { krate: "sd_notify", inside: &["node/server/src/run"] },
    CrateUsage { krate: "tun_tap", inside: &["cluster-tests/network-faults/network.rs"] },
    CrateUsage { krate: "campanile_cluster_tests", inside: &["cluster-tests/"] },
];

/// Files that may read the wall clock: the clock of the node, and code outside of a node (commands, the receiver of the
/// demo, tests).
const CLOCK_READERS: [&str; 5] =
    ["node/server/src/clock.rs", "node/cli/src/", "node/client/examples/", "node/src/demo", "cluster-tests/"];
const READS_THE_CLOCK: [&str; 4] = ["SystemTime", ":", ":", "now"];

/// Returns every use of a crate and every read of the clock in a file that is not allowed.
pub(crate) fn findings(tree: &Tree) -> Vec<String> {
    let mut findings = Vec::new();
    for file in &tree.rust {
        let source = file.source();
        for (line, name) in source.crates() {
            let usage = RESTRICTED_CRATES.iter().find(|usage| usage.krate == name);
            if let Some(usage) = usage.filter(|usage| !has_any_prefix(&file.path, usage.inside)) {
                let allowed = usage.inside.join(", ");
                findings.push(format!("{}:{line}: names {name}, which stops at {allowed}", file.path));
            }
        }
        if !has_any_prefix(&file.path, &CLOCK_READERS) && !file.path.contains("/tests") {
            findings.extend(source.lines_with(&READS_THE_CLOCK).into_iter().map(|line| {
                format!(
                    "{}:{line}: reads the wall clock, which only {} may",
                    file.path,
                    CLOCK_READERS.join(", ")
                )
            }));
        }
    }
    findings
}

fn has_any_prefix(path: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| path.starts_with(prefix))
}
