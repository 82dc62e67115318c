//! A run that does not keep its fixed delay.

use campanile_core::model::definition::{Definition, Policy};
use campanile_core::model::event::Event;
use campanile_core::primitives::format::Needs;
use campanile_core::primitives::time::Span;
use campanile_core::recurrence::spec::Spec;

use super::super::history_builder::{HistoryBuilder, every};

#[test]
fn a_next_time_that_is_not_one_delay_after_the_end_is_found() {
    let specs = [Spec::FixedDelay(Span::from_secs(5), Needs)].into();
    let mut builder = HistoryBuilder::at_newest_version(Definition { specs, ..every(1, Policy::default()) });
    builder.tick_at(2_000);
    builder.deliver();
    builder.assert_accepted("no unscheduled firing");
    let (entry, position) = builder.find(|event| matches!(event, Event::AttemptEnded { .. }));
    entry.rows[position].at = entry.rows[position].at - Span::from_millis(1);
    builder.assert_found("no unscheduled firing", "the next time of n/a");
}
