//! A Campanile node.
//!
//! Start with [`run`], which starts a node from its [`config`] and connects all parts. [`leader`] runs the scheduler on the
//! leader, [`dispatch`] sends webhooks, and [`service`] and [`http`] implement the API.
//!
//! All changes go through proposals to `campanile_raft`. Only the outputs of jobs are stored by this crate itself, in
//! [`output_store`].

pub mod archive;
pub mod auth;
pub mod backup;
pub mod clock;
pub mod cluster_handle;
pub mod config;
pub mod disk_guard;
pub mod dispatch;
pub mod egress;
pub mod firing_request;
pub mod fitness;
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
pub mod reports;
pub mod run;
pub mod schedule_lookup;
pub mod secret_cipher;
pub mod service;
pub mod signals;
pub mod telemetry;
mod worker_registry;
