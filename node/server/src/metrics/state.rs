//! Metrics of schedules, namespaces, queues, idempotency keys and shared tables. They come from the replicated state,
//! so every node has the same values, and a new leader continues them.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use campanile_api::schedule::end_state_name;
use campanile_core::machine::Machine;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query;
use campanile_core::query::health::{self, HealthContext, Reason, State};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::{Registry, Unit};

use super::{epoch_seconds, seconds};

/// Maximum number of schedules with their own series. Each has two, and every node has all of them.
const MAX_SCHEDULE_SERIES: usize = 2_000;
/// Maximum number of unhealthy schedules with their own series. The same limit applies to held ones.
const MAX_HEALTH_SERIES: usize = 2_000;
/// Maximum number of queues with their own label. They are the first ones by name.
const MAX_QUEUE_SERIES: usize = 100;
/// The label under which all other queues are added up.
const OTHER_QUEUES: &str = "other";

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

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByHealth {
    namespace: String,
    schedule: String,
    state: &'static str,
    reason: &'static str,
}

/// Registers the number of schedules by health. Reads each schedule once.
pub fn register_health(context: HealthContext<'_>, to: &mut Registry) {
    let gauges = Family::<ByHealth, Gauge>::default();
    let label = |namespace: &str, schedule: &str, state: State, reason: Option<Reason>| ByHealth {
        namespace: namespace.to_owned(),
        schedule: schedule.to_owned(),
        state: state.as_str(),
        reason: reason.map_or("", Reason::as_str),
    };
    let mut listed = BTreeMap::<State, usize>::new();
    let mut unlisted = BTreeMap::from([((State::Healthy, None), 0)]);
    for schedule in context.state.schedules_after(None) {
        let condition = health::evaluate(context, schedule);
        let (state, reason) = (State::of(condition.as_ref()), condition.map(|condition| condition.reason));
        match listed.entry(state).or_default() {
            count if state != State::Healthy && *count < MAX_HEALTH_SERIES => {
                *count += 1;
                gauges
                    .get_or_create(&label(schedule.name.namespace(), schedule.name.name(), state, reason))
                    .set(1);
            }
            _ => *unlisted.entry((state, reason)).or_default() += 1,
        }
    }
    for ((state, reason), count) in unlisted {
        gauges.get_or_create(&label("", "", state, reason)).set(count);
    }
    let help = "Schedules by health; the first 2000 that are unhealthy, and those that are held, have their own series";
    to.register("schedule_health", help, gauges);
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByQueue {
    queue: String,
}

/// Registers the depth and the oldest firing of each queue that has settings, contains firings or is used by a
/// schedule.
pub fn register_queues(machine: &Machine, now: Timestamp, to: &mut Registry) {
    let (waiting, leased) = <(Family<ByQueue, Gauge>, Family<ByQueue, Gauge>)>::default();
    let oldest = Family::<ByQueue, Gauge<f64, AtomicU64>>::default();
    let queued = machine.due().queued();
    let add = |label: &str, queue: &Arc<str>| {
        let (label, counts) = (ByQueue { queue: label.to_owned() }, queued.counts(queue));
        waiting.get_or_create(&label).inc_by(counts.waiting.into());
        leased.get_or_create(&label).inc_by(counts.leased.into());
        let age = query::queue_ready_at(machine, queue).map_or(Span::ZERO, |at| now.since(at));
        let oldest = oldest.get_or_create(&label);
        oldest.set(oldest.get().max(seconds(age)));
    };
    let named = machine.queue_names_after(None, MAX_QUEUE_SERIES);
    for name in &named {
        add(name, name);
    }
    for (name, _) in queued.queues().filter(|(name, _)| named.binary_search(name).is_err()) {
        // If a queue has this name, it is included in the sum.
        add(OTHER_QUEUES, name);
    }
    register_waits(machine, &named, now, to);
    to.register("queue_depth", "Firings that wait in a queue, including retries", waiting);
    to.register("queue_leased", "Firings of a queue that workers have leased", leased);
    to.register_with_unit(
        "queue_oldest",
        "How long the oldest firing that a worker could lease has waited; 0 if there is none",
        Unit::Seconds,
        oldest,
    );
}

/// Registers the workers that are away, and the schedules that wait for a worker. `named` are the queues with a label.
fn register_waits(machine: &Machine, named: &[Arc<str>], now: Timestamp, to: &mut Registry) {
    let away = Family::<ByQueue, Gauge>::default();
    named.iter().for_each(|name| drop(away.get_or_create(&ByQueue { queue: name.to_string() })));
    for (queue, _) in machine.roster().away() {
        let label = if named.binary_search(queue).is_ok() { queue } else { OTHER_QUEUES };
        away.get_or_create(&ByQueue { queue: label.to_owned() }).inc();
    }
    to.register("workers_away", "Permanent workers that have stopped asking for work", away);
    let since =
        machine.schedules_after(None).filter_map(|schedule| query::waiting_since(machine, schedule, now));
    let waiting = since.filter(|since| now.since(*since) > Span::from_secs(60)).count() as u64;
    to.register(
        "schedules_waiting",
        "Schedules whose firings no worker has taken for more than a minute",
        ConstGauge::new(waiting),
    );
}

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

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByTable {
    table: &'static str,
}

/// Registers how full each table is, and what it has dropped.
pub fn register_tables(machine: &Machine, to: &mut Registry) {
    let fill = Family::<ByTable, Gauge<f64, AtomicU64>>::default();
    let dropped = Family::<ByTable, Counter>::default();
    for shared in machine.shared_fills() {
        let table = ByTable { table: shared.table };
        fill.get_or_create(&table).set(shared.percent as f64 / 100.0);
        dropped.get_or_create(&table).inc_by(shared.dropped);
    }
    let help = "How close the largest namespace in a shared table is to its quota; at 1, it loses entries or is refused";
    to.register("table_fill_ratio", help, fill);
    to.register("table_dropped", "Entries that a full shared table has dropped", dropped);
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::collections::BTreeSet;

    use campanile_core::machine::command::{
        Command, LeaderEpoch, Operation, Precondition, PutQueue, RequestMeta,
    };
    use campanile_core::model::queue::QueueSettings;
    use campanile_core::primitives::id::{Epoch, LogIndex, NodeId, Term};

    use super::*;
    use crate::metrics::{Format, Metrics, registry};

    /// Returns a state machine with `count` queues that have settings.
    fn put(count: u64) -> Machine {
        let mut machine = Machine::default();
        let epoch = LeaderEpoch {
            node: NodeId(1),
            incarnation: 1,
            term: Term(1),
            ledger: None,
            leaderless_since: None,
        };
        let command = |epoch, body| Command { at: Timestamp::EPOCH, epoch, body };
        machine.apply(LogIndex(1), &command(Epoch(0), Operation::LeaderEpoch(epoch)));
        for n in 0..count {
            let put = PutQueue {
                name: format!("q{n:03}").into(),
                settings: QueueSettings::default(),
                condition: Precondition::None,
                request: RequestMeta { origin: None, by: "test".into(), key: None },
            };
            machine.apply(LogIndex(n + 2), &command(Epoch(1), Operation::PutQueue(put)));
        }
        machine
    }

    #[test]
    fn at_most_100_queues_have_their_own_metrics() {
        let lines = |count| {
            let mut now = registry();
            register_queues(&put(count), Timestamp::EPOCH, &mut now);
            let page = Metrics::new().text(&now, Format::Classic);
            let lines = page.lines().filter(|line| line.starts_with("campanile_queue_depth{"));
            lines.map(str::to_owned).collect::<BTreeSet<_>>()
        };
        assert_eq!(lines(2).len(), 2);
        let many = lines(150);
        assert_eq!(
            (many.len(), many.last().unwrap().as_str()),
            (100, "campanile_queue_depth{queue=\"q099\"} 0")
        );
    }
}
