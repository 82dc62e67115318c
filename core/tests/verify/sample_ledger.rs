//! A valid ledger, made by the machine and the planner: delivered firings, a pause, two leaders, an outage, a skip
//! ahead, an edit, a trigger and a deletion.

use std::sync::Arc;

use campanile_core::machine::command::Operation;
use campanile_core::model::definition::{Definition, Target, Webhook};
use campanile_core::model::event::LedgerDigest;
use campanile_core::plan::{PauseOptions, ResumeFrom};
use campanile_core::primitives::id::NodeId;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::parse_timestamp;
use campanile_core::recurrence::spec::Spec;
use campanile_testkit::leader::Leader;

use crate::verify::ledger::Ledger;
use crate::world::values::{self, write_target};

/// Returns the time `seconds` after noon.
pub fn s(seconds: u64) -> Timestamp {
    parse_timestamp("2026-01-01T12:00:00Z").unwrap() + Span::from_secs(seconds)
}

pub fn every(seconds: u64) -> Arc<Definition> {
    from_specs(vec![values::every(seconds)])
}

pub fn from_specs(specs: Vec<Spec>) -> Arc<Definition> {
    Arc::new(Definition::new(specs, Target::Webhook(Box::new(Webhook::new("http://receiver")))))
}

/// Starts with a leader, and with the schedule `a`.
pub fn begin(definition: Arc<Definition>) -> Leader {
    let mut story = Leader::at(s(0));
    story.put(s(1), "a", definition);
    story
}

/// Returns the complete ledger.
pub fn complete() -> Ledger {
    let mut story = begin(every(10));
    [10, 20, 30].into_iter().for_each(|at| story.tick_and_work(s(at)));
    let pause = story.planner.pause(&story.machine, s(35), write_target("a"), PauseOptions::default());
    story.commit(s(35), pause);
    let resume = story.planner.resume(&story.machine, s(65), write_target("a"), ResumeFrom::Now);
    story.commit(s(65), resume);
    story.tick_and_work(s(70));
    story.lead(s(75), NodeId(2));
    story.tick_and_work(s(80));
    story.tick_and_work(s(130));
    let nothing = crate::verify::ledger::NoPast;
    let ahead =
        story.planner.set_watermark(&story.machine, s(135), write_target("a"), s(165), &nothing).unwrap();
    story.commit(s(135), ahead);
    story.tick_and_work(s(170));
    let trigger =
        story.planner.trigger(&story.machine, s(172), write_target("a"), Default::default()).unwrap();
    story.commit(s(172), trigger);
    story.put(s(175), "a", every(20));
    story.tick_and_work(s(180));
    let delete = story.planner.delete(&story.machine, s(205), write_target("a"));
    story.commit(s(205), delete);
    story.rows
}

/// Writes a row that decides nothing.
pub fn compare_ledger(story: &mut Leader, at: Timestamp) {
    let end = LedgerDigest { index: story.machine.applied(), n: 0, hash: [0; 16] };
    story.commit(at, Operation::CompareLedger(end));
}
