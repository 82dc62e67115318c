//! Tests the leader's tasks and the dispatcher with an in-process state machine and a receiver on loopback: the order
//! and the limits of what begins, is sent and settles, and the effects of a lost leadership.

mod cancellation;
mod custom_transport;
mod delivery;
mod egress;
mod hosts;
mod http_transport;
mod leader_change;
mod limits;
mod nodes;
mod receiver;
mod request_content;
mod test_cluster;
mod ticks;
