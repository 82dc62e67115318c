//! Runs a whole cluster deterministically from a seed: the real consensus, state machine, ticker, dispatcher and API on
//! one thread, with a simulated network, disks and clocks. See `docs/development/simulation.md`.

pub mod api_network;
pub mod backup;
pub mod checker;
pub mod clock;
mod cluster;
pub mod coverage;
pub mod disk;
mod entry;
pub mod fault;
pub mod fault_schedule;
pub mod history;
pub mod invariants;
mod log_capture;
pub mod mutants;
pub mod nemesis;
pub mod network;
pub mod node;
pub mod node_settings;
pub mod permanent_fault;
pub mod port;
mod power_loss;
pub mod retrying_client;
pub mod run;
pub mod shrink;
pub mod soak;
mod stall_detector;
pub mod sweep;
pub mod trace;
pub mod webhook_receivers;
pub mod worker;
mod worker_host;
pub mod workload;
