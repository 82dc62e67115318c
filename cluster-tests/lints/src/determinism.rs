//! Code that runs in the simulation must get time, random numbers, tasks, blocking calls and watched values only from
//! `raft/src/runtime.rs`, `node/server/src/clock.rs` and `node/client/src/runtime.rs`. Otherwise a run could not
//! be repeated.

use crate::tree::Tree;

/// The checked code, by path prefix.
const FOLDERS: &[&str] = &[
    "core/src/",
    "raft/src/",
    "node/server/src/disk/backup.rs",
    "node/server/src/alerting",
    "node/server/src/clock",
    "node/server/src/leader",
    "node/server/src/dispatch",
    "node/server/src/lease_commands",
    "node/server/src/service",
    "node/server/src/history",
    "node/server/src/auth.rs",
    "node/server/src/cluster/peer",
    "node/server/src/reports",
    "node/server/src/auth/secret_cipher.rs",
    "node/server/src/cluster/handle.rs",
    "node/server/src/http",
    "node/server/src/run/",
    "node/client/src/worker",
    "node/client/src/health_check.rs",
    "node/client/src/transport.rs",
    "cluster-tests/sim/src",
];

/// Exceptions that never run in the simulation: sockets, files of tests, ports, signals, sweeps.
const OUTSIDE: [&str; 12] = [
    "raft/src/runtime",
    "raft/src/transport/pool.rs",
    "node/server/src/clock.rs",
    "node/server/src/clock/test_offset.rs",
    "node/server/src/dispatch/transport/http.rs",
    "node/server/src/run/ports.rs",
    "node/server/src/run/systemd.rs",
    "node/client/src/worker/contact.rs",
    "node/client/src/worker/suspension.rs",
    "cluster-tests/sim/src/bin",
    "cluster-tests/sim/src/sweep",
    "cluster-tests/sim/src/stall_detector",
];

/// Forbidden names, and what to use instead.
const FORBIDDEN: [(&str, &str); 12] = [
    ("std::time::Instant", "tokio::time::Instant"),
    ("SystemTime::now", "the clock that is given"),
    ("use std::time::{Duration, Instant}", "tokio::time::Instant"),
    ("tokio::sync::watch", "campanile_raft::runtime::watch"),
    ("task::spawn_blocking", "campanile_raft::runtime::blocking"),
    ("task::JoinSet", "campanile_raft::runtime::spawn_into"),
    ("getrandom::", "campanile_raft::runtime::fill"),
    ("rand::rng()", "campanile_raft::runtime::Random"),
    ("thread::spawn", "campanile_raft::runtime::blocking"),
    ("thread::Builder", "campanile_raft::runtime::blocking"),
    ("thread::sleep", "tokio::time::sleep"),
    ("tokio::spawn(", "campanile_raft::runtime::spawn"),
];

/// Returns every line, except in tests, with a forbidden name, and every `select!` without a fixed order.
pub(crate) fn findings(tree: &Tree) -> Vec<String> {
    let simulated = tree.rust.iter().filter(|file| {
        FOLDERS.iter().any(|folder| file.path.starts_with(folder))
            && !OUTSIDE.iter().any(|path| file.path.starts_with(path))
            && !file.path.contains("/tests")
            && !file.path.contains("/detects_violations")
    });
    simulated.flat_map(|file| check(&file.path, &file.text)).collect()
}

fn check(path: &str, text: &str) -> Vec<String> {
    let product = text.split("#[cfg(test)]").next().unwrap_or(text);
    let is_world = path.starts_with("cluster-tests/") || path.starts_with("node/client/");
    let mut findings = Vec::new();
    let lines: Vec<&str> = product.lines().collect();
    for (at, line) in lines.iter().enumerate().filter(|(_, line)| !line.trim_start().starts_with("//")) {
        let location = format!("{path}:{}", at + 1);
        for (name, instead) in FORBIDDEN.iter().filter(|(name, _)| line.contains(name)) {
            // The simulation itself spawns tasks that belong to no process, for packets, clients and workers.
            if !(is_world && (*name == "tokio::spawn(" || *name == "task::JoinSet")) {
                findings
                    .push(format!("{location}: {name} is not the same again from a seed: take {instead}"));
            }
        }
        if line.contains("select! {") && lines.get(at + 1).is_some_and(|next| next.trim() != "biased;") {
            findings.push(format!("{location}: select! chooses by chance: begin it with `biased;`"));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nondeterministic_calls_are_found_except_in_tests_and_comments() {
        let injected = "// SystemTime::now is bad\nlet now = SystemTime::now();\ntokio::select! {\n    a => {}\n}\n\
                       #[cfg(test)]\nmod tests { fn t() { tokio::spawn(async {}); } }\n";
        let found = check("node/server/src/leader/x.rs", injected);
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found[0].starts_with("node/server/src/leader/x.rs:2: SystemTime::now"));
        assert!(found[1].starts_with("node/server/src/leader/x.rs:3: select!"));
        assert!(check("cluster-tests/sim/src/network.rs", "tokio::spawn(x);\n").is_empty());
    }
}
