//! Tests the leader's tasks and the dispatcher with an in-process state machine and a receiver on loopback: the order
//! and the limits of what begins, is sent and settles, and the effects of a lost leadership.

#![allow(clippy::unwrap_used)]

mod bounds;
mod delivery;
mod egress;
mod exit;
mod hosts;
mod local;
mod node;
mod nodes;
mod office;
#[path = "../ports/mod.rs"]
mod ports;
mod receiver;
mod stage;
mod stops;
mod ticks;
mod words;
