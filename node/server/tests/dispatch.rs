//! Tests the leader's tasks and the dispatcher with an in-process state machine and a scripted receiver: the order
//! and the limits of what begins, is sent and settles, and the effects of a lost leadership.
//!
//! A test with `start_paused` sends in memory, so that a stall of the machine cannot change its result. A test with
//! `multi_thread` uses sockets and the real clock, and is only for what the HTTP client does.

mod cancellation;
mod custom_transport;
mod delivery;
mod egress;
mod hosts;
mod http_transport;
mod leader_change;
mod limits;
mod memory_transport;
mod nodes;
mod receiver;
mod request_content;
mod test_cluster;
mod ticks;
