//! Gauges for the depth of queues, and for how long their firings wait. The first 100 queues by name have their own
//! label. All others are added up as `other`.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use campanile_core::machine::Machine;
use campanile_core::query;
use campanile_core::time::{Span, Timestamp};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::{Registry, Unit};

use super::seconds;

/// Maximum number of queues with their own label. They are the first ones by name.
const MAX_QUEUE_SERIES: usize = 100;
/// The label under which all other queues are added up.
const OTHER_QUEUES: &str = "other";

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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::collections::BTreeSet;

    use campanile_core::command::{Command, LeaderEpoch, Operation, Precondition, PutQueue, RequestMeta};
    use campanile_core::id::{Epoch, LogIndex, NodeId, Term};
    use campanile_core::queue::QueueSettings;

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
