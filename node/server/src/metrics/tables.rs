//! Metrics of the tables that all namespaces share.

use std::sync::atomic::AtomicU64;

use campanile_core::machine::Machine;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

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
    let help = "How close the largest namespace in a shared table is to its share; at 1, it loses entries or is refused";
    to.register("table_fill_ratio", help, fill);
    to.register("table_dropped", "Entries that a full shared table has dropped", dropped);
}
