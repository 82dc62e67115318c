//! Metrics of schedules and namespaces. They come from the replicated state, so every node has the same values, and a
//! new leader continues them.

use std::ops::Bound;
use std::sync::atomic::AtomicU64;

use campanile_api::schedule::end_state_name;
use campanile_core::machine::Machine;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::{Registry, Unit};

use super::epoch_seconds;

/// Maximum number of schedules with their own series. Each has two, and every node has all of them.
const MAX_SCHEDULE_SERIES: usize = 2_000;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct BySchedule {
    namespace: String,
    schedule: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByState {
    namespace: String,
    state: &'static str,
}

/// Registers the last success and the failures of each schedule.
pub fn register_schedules(machine: &Machine, to: &mut Registry) {
    let successes = Family::<BySchedule, Gauge<f64, AtomicU64>>::default();
    let failures = Family::<BySchedule, Gauge>::default();
    for schedule in machine.by_name(Bound::Unbounded).take(MAX_SCHEDULE_SERIES) {
        let (namespace, name) = (schedule.name.namespace(), schedule.name.name());
        let label = BySchedule { namespace: namespace.to_owned(), schedule: name.to_owned() };
        failures.get_or_create(&label).set(schedule.consecutive_failures.into());
        if let Some(at) = schedule.last_success_at() {
            successes.get_or_create(&label).set(epoch_seconds(at));
        }
    }
    to.register_with_unit(
        "schedule_last_success_timestamp",
        "When a firing of the schedule last succeeded, since the Unix epoch; missing before the first success",
        Unit::Seconds,
        successes,
    );
    to.register(
        "schedule_consecutive_failures",
        "Failed firings of the schedule since its last success",
        failures,
    );
    let unlisted = machine.schedule_count().saturating_sub(MAX_SCHEDULE_SERIES) as u64;
    to.register(
        "schedules_unlisted",
        "Schedules without their own series; the first 2000 by name have one",
        ConstGauge::new(unlisted),
    );
}

/// Registers the number of ended firings of each namespace. After a restart, call this only when the node has applied
/// again what it had applied before. A counter that goes back would be taken for one that started again at 0.
pub fn register_ended_firings(machine: &Machine, to: &mut Registry) {
    let ended = Family::<ByState, Counter>::default();
    for (namespace, result, count) in machine.ended_firings().iter() {
        let label = ByState { namespace: namespace.to_owned(), state: end_state_name(result) };
        ended.get_or_create(&label).inc_by(count);
    }
    to.register("firings_ended", "Firings that ended, by namespace and final state", ended);
}
