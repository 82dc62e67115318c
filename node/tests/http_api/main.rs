//! Tests the HTTP API by direct calls of its router, with an in-memory cluster and a real ledger.
#![allow(clippy::unwrap_used)]

mod access;
mod acknowledged;
mod apply;
mod as_of;
mod audit;
mod backfills;
mod bad_input;
mod browser;
mod calendars;
mod cli_sets;
#[path = "../cli_support/mod.rs"]
mod cli_support;
mod connections;
mod dashboard;
mod dead_letters;
mod dry_run;
mod egress;
mod explain;
mod export;
mod fake;
mod firings;
mod forwarding;
mod lanes;
mod leases;
mod metrics;
mod namespaces;
mod openapi;
mod outages;
mod output;
mod overview;
mod queues;
mod reruns;
mod revisions;
mod schedules;
mod scopes;
mod secrets;
mod stream;
mod stream_client;
mod tables;
mod targets;
mod timeline;
mod tokens;
mod verify;
mod watermark;
mod workers;
