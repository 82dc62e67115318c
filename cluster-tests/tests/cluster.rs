//! Tests with clusters of real processes. They mostly wait, so `make test-all` runs several at a time.

#![allow(clippy::print_stdout, clippy::print_stderr)]

mod at_most_once;
mod backfill_failover;
mod backup_restore;
mod clock_faults;
mod cluster_members;
mod commands;
mod connections;
mod delivery_faults;
mod demo;
mod deploy;
mod disk_damage;
mod divergence;
mod failover;
mod fitness;
mod follow_output;
mod full_restart;
mod input_validation;
mod kills;
mod large_apply;
mod ledger_stream;
mod node_replacement;
mod paused_leader;
mod preferred_leader;
mod retry_durability;
mod self_reports;
mod stalled_worker;
mod teams;
mod timers;
mod webhook_rate;
mod write_forwarding;
mod wrong_disks;

use std::collections::BTreeSet;

use campanile_cluster_tests::api::Api;
use serde_json::Value;

/// Sends a PUT that must succeed, and returns the body of the response.
async fn put(api: &Api, path: &str, body: &Value) -> Value {
    let response = api.put(path, body).await.unwrap();
    assert!(response.is_success(), "{path}: {}", response.body);
    response.body
}

/// Returns the names of the schedules that one node has in the namespace `written`.
async fn written_schedules(api: &Api) -> BTreeSet<String> {
    let mut there = BTreeSet::new();
    let mut token = String::new();
    loop {
        let path = format!("/v1/schedules?namespace=written&limit=1000{token}");
        let reply = api.get(&path).await.unwrap();
        assert_eq!(reply.status, 200, "{}", reply.body);
        let items = reply.body["items"].as_array().unwrap();
        there.extend(items.iter().map(|item| format!("written/{}", item["name"].as_str().unwrap())));
        match reply.body["next_page_token"].as_str() {
            Some(next) => token = format!("&page_token={next}"),
            None => return there,
        }
    }
}
