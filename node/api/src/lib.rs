//! JSON types of the HTTP API: request bodies and responses.
//!
//! [`object_reader::read`] reads requests and collects every error with its JSON pointer. serde writes the responses.
//! The client uses the same types, and they are the schemas of the OpenAPI document. Conversion to and from
//! `campanile_core` happens only here. This module does not depend on axum, the cluster or the clock: the current time
//! is a parameter.

#![warn(missing_docs)]

pub mod action;
pub mod after;
pub mod apply;
pub mod as_of;
pub mod audit;
pub mod backfill;
pub mod backup;
pub mod calendar;
pub mod cluster;
pub mod command;
pub mod dead_letter;
pub mod definition;
pub mod deployment;
pub mod diff;
pub mod exclusion;
pub mod explain;
pub mod firing;
pub mod health;
pub mod hold;
mod label;
pub mod lane;
pub mod lease;
pub mod lease_batch;
pub mod lease_id;
pub mod ledger;
pub mod maintenance;
pub mod mask;
pub mod merge_patch;
pub mod namespace;
pub mod notify;
pub mod object_reader;
pub mod outage;
pub mod output;
pub mod overview;
pub mod page;
pub mod parse_definition;
pub mod payload;
pub mod ping;
pub mod policy;
pub mod preview;
pub mod problem;
pub mod queue;
pub mod restore;
pub mod revision;
pub mod schedule;
pub mod schedule_commands;
pub mod secret;
pub mod sign;
pub mod sign_in;
pub mod size;
pub mod spec;
pub mod stats;
pub mod suggest;
pub mod target;
pub mod text_file;
pub mod time;
pub mod timeline;
pub mod timer;
pub mod token;
pub mod upcoming;
pub mod verify;
pub mod watermark;
pub mod webhook;
pub mod webhook_host;
pub mod worker;
