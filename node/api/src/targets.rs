//! Where a firing goes: webhooks, commands, queues, pings and backups, with the secrets and workers that they use.

pub mod action;
pub mod backup;
pub mod command;
pub mod credential;
pub mod ping;
pub mod queue;
pub mod secret;
pub mod sign;
pub mod target;
pub mod webhook;
pub mod worker;
