//! Metrics of the idempotency keys that the cluster remembers.

use campanile_core::machine::Machine;
use campanile_core::time::{Span, Timestamp};
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::{Registry, Unit};

/// Registers the numbers of keys, and the ages of the oldest ones. A client's key expires `kept` after its request.
pub fn register_requests(machine: &Machine, now: Timestamp, kept: Span, to: &mut Registry) {
    let keys = machine.requests();
    let age = |until: Option<Timestamp>| {
        ConstGauge::new(until.map_or(0, |until| now.since(until - kept).as_millis()) as f64 / 1000.0)
    };
    let help = "Idempotency keys of clients; at 100000, the user with the most loses the oldest";
    to.register("client_keys", help, ConstGauge::new(keys.long_len() as u64));
    let help = "Idempotency keys of nodes and workers; at 2000000, requests are refused";
    to.register("own_keys", help, ConstGauge::new(keys.short_len() as u64));
    let help = "Age of the oldest idempotency key of a client";
    to.register_with_unit("client_key_age", help, Unit::Seconds, age(keys.oldest_long_until()));
    let help = "Age of the oldest idempotency key of the user with the most; with a full table, how long that user can repeat a request";
    to.register_with_unit("busiest_client_key_age", help, Unit::Seconds, age(keys.next_evicted_until()));
}
