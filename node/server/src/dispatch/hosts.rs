//! Lists webhook hosts for the API, with their running requests and their circuit breakers.

use std::collections::BTreeMap;
use tokio::time::Instant;

use campanile_core::machine::Machine;
use campanile_core::primitives::time::{Span, Timestamp};

use super::breaker::{BreakerState, CircuitState};
use super::limiter::DispatchLimiter;
use campanile_api::time;
use campanile_api::webhook_host::WebhookHost;

/// Returns every host with running requests or recent failures, by name. `now` is the wall clock, used to convert
/// monotonic times.
pub fn hosts(limiter: &DispatchLimiter, machine: &Machine, now: Timestamp) -> Vec<WebhookHost> {
    let failing = |breaker: BreakerState| {
        let host = WebhookHost {
            in_flight: 0,
            waiting: 0,
            state: breaker.state.as_str().to_owned(),
            failures: breaker.failures,
            failing_since: breaker.failing_since.map(|since| time::Rfc3339(to_wall_clock(since, now))),
            open_until: breaker.open_until.map(|until| time::Rfc3339(to_wall_clock(until, now))),
            host: breaker.host.clone(),
        };
        (breaker.host, host)
    };
    let mut hosts: BTreeMap<String, WebhookHost> = limiter.breakers().into_iter().map(failing).collect();
    for (name, in_flight) in limiter.hosts() {
        let healthy = || WebhookHost {
            host: name.to_string(),
            in_flight: 0,
            waiting: 0,
            state: CircuitState::Closed.as_str().to_owned(),
            failures: 0,
            failing_since: None,
            open_until: None,
        };
        hosts.entry(name.to_string()).or_insert_with(healthy).in_flight = in_flight as u64;
    }
    for host in hosts.values_mut() {
        host.waiting = machine.due().unsent(Some(&host.host));
    }
    hosts.into_values().collect()
}

/// Converts a time of the monotonic clock to the wall clock.
fn to_wall_clock(at: Instant, now: Timestamp) -> Timestamp {
    let span = |length: std::time::Duration| Span::from(length);
    let here = Instant::now();
    now + span(at.saturating_duration_since(here)) - span(here.saturating_duration_since(at))
}
