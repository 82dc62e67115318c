//! A Campanile node.
//!
//! Each module uses only those before it. Start reading at the last one.
//!
//! | module | job |
//! |---|---|
//! | `platform` | what differs between Linux and macOS |
//! | [`local_user`] | tells whether a connection comes from the user of this process |
//! | [`clock`] | reads the wall clock, and checks it |
//! | [`metrics`] | the Prometheus metrics |
//! | [`fitness`] | decides whether the node is ready to lead and to run jobs |
//! | [`progress`] | decides whether jobs start on time, late, or not at all |
//! | [`egress`] | decides which addresses a webhook may call |
//! | [`config`] | reads and validates the configuration |
//! | [`auth`] | identifies callers, and encrypts secrets |
//! | [`disk`] | free space, the output of jobs, and backups |
//! | [`cluster`] | reads the state, proposes commands, and reaches the other nodes |
//! | [`lease_commands`] | combines concurrent lease commands and timer changes into log entries |
//! | [`history`] | reads the ledger |
//! | [`reports`] | explains the past, the health and the planned future of schedules |
//! | [`dispatch`] | sends webhooks, and writes scheduled backups |
//! | [`alerting`] | groups problems into incidents, and sends alerts |
//! | [`leader`] | the tasks that run only on the leader, such as the ticker |
//! | [`service`] | turns requests into commands and reads |
//! | [`http`] | serves the API, the dashboard and the manual |
//! | [`run`] | starts a node, and connects all parts |
//!
//! All changes go through proposals to `campanile_raft`. Only the outputs of jobs are stored by this crate itself, in
//! [`disk::output_store`].
//!
//! # Adding a route
//!
//! | file | what it gets |
//! |---|---|
//! | `node/api/src/FOLDER/RESOURCE.rs` | the types of the request and the response |
//! | `service/RESOURCE.rs` | the operation; a new kind of write also needs a command in `campanile_core` |
//! | `http/RESOURCE.rs` | the handler, with its `#[utoipa::path]` |
//! | `http.rs` | a line in `operations` |
//! | `http/access.rs` | a line in `RULES`, with the scope and the namespaces that a user needs |
//! | `node/server/tests/http_api/RESOURCE.rs` | its tests |
//!
//! A write runs on the leader, unless `http/forward_to_leader.rs` exempts it. docs/development/testing.md says how to
//! generate the OpenAPI document, the reference and the types of the dashboard again.

pub mod alerting;
pub mod auth;
pub mod clock;
pub mod cluster;
pub mod config;
pub mod disk;
pub mod dispatch;
pub mod egress;
pub mod fitness;
mod head_start;
pub mod history;
pub mod http;
pub mod leader;
pub mod lease_commands;
pub mod local_user;
pub mod metrics;
mod platform;
pub mod progress;
pub mod reports;
pub mod run;
pub mod service;
