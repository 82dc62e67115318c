//! A Campanile node.
//!
//! Start with [`run`], which starts a node from its [`config`] and connects all parts. [`leader`] runs the scheduler on the
//! leader, [`dispatch`] sends webhooks, and [`service`] and [`http`] implement the API.
//!
//! All changes go through proposals to `campanile_raft`. Only the outputs of jobs are stored by this crate itself, in
//! [`output_store`].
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
//! | `node/tests/http_api/RESOURCE.rs` | its tests |
//!
//! A write runs on the leader, unless `http/forward_to_leader.rs` exempts it. CONTRIBUTING.md says how to generate the
//! OpenAPI document, the reference and the types of the dashboard again.

pub mod auth;
pub mod backup;
mod cancellation;
pub mod clock;
pub mod cluster_handle;
pub mod config;
pub mod disk_guard;
pub mod dispatch;
pub mod egress;
pub mod firing_request;
pub mod fitness;
mod forecast;
mod health;
pub mod history;
pub mod http;
pub mod leader;
pub mod lease_commands;
pub mod metrics;
pub mod notify;
pub mod output_store;
pub mod peer;
mod planners;
mod platform;
pub mod reports;
pub mod run;
pub mod schedule_lookup;
pub mod secret_cipher;
pub mod service;
mod text;
mod worker_registry;
