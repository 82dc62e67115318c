//! Everything has a maximum size or number: ticks, leases, payloads, outputs, waiting firings, and each table
//! of the state.

use campanile_core::machine::Machine;
use campanile_core::machine::command::{LeaseOps, Operation, Tick};
use campanile_core::model::attempt::MAX_OUTPUT;
use campanile_core::model::definition::{MAX_DEFINITION, MAX_PAYLOAD, MAX_QUEUE};
use campanile_core::model::event::Event;
use campanile_core::model::queue::MAX_LEASES;
use campanile_core::model::reply::Reply;
use campanile_core::model::schedule::KEPT_OUTCOMES;
use campanile_core::primitives::id::MAX_LEASES_PER_ENTRY;
use campanile_core::state::capacity::Fill;

use super::{Bounds, Findings, Invariant, SAMPLE};
use crate::history::{CommittedEntry, FinalState};

#[derive(Debug)]
pub(super) struct SizeLimits {
    bounds: Bounds,
}

impl SizeLimits {
    pub(super) const fn new(bounds: Bounds) -> Self {
        Self { bounds }
    }

    /// Returns the maximum size of a tick. The plan of a schedule is added completely if its first time still fits, and
    /// it can contain both missed and current times.
    fn max_tick_size(&self) -> usize {
        let Bounds { max_catch_up, instants_per_tick, .. } = self.bounds;
        instants_per_tick + max_catch_up + max_catch_up.max(instants_per_tick) + 16
    }

    fn check(&self, what: &'static str, is: usize, most: usize, index: u64, found: &mut Findings) {
        if is > most {
            found.add(self.name(), || format!("at entry {index}: {is} {what}, at most {most}"));
        }
    }

    fn check_machine(&self, machine: &Machine, found: &mut Findings) {
        let index = machine.applied().0;
        for Fill { table, len, most, .. } in machine.fills() {
            // A command deletes the replies above the limit before it adds its own.
            let added = if table == "replies" { 64 } else { 0 };
            self.check(table, len, most + added, index, found);
        }
        for schedule in machine.schedules_after(None) {
            let outcomes = schedule.newest_outcomes().count();
            self.check("kept outcomes", outcomes, KEPT_OUTCOMES, index, found);
            self.check("held of one schedule", schedule.held as usize, MAX_QUEUE as usize, index, found);
        }
    }
}

impl Invariant for SizeLimits {
    fn name(&self) -> &'static str {
        "size limits hold"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        let index = step.index;
        match &step.command.body {
            Operation::Tick(tick) => {
                self.check("scheduled times in a tick", instants(tick), self.max_tick_size(), index, found)
            }
            Operation::LeaseOps(work) => {
                self.check("begins", begins(work), MAX_LEASES_PER_ENTRY, index, found);
                self.check("leases of one take", max_taken(step.reply), MAX_LEASES as usize, index, found);
            }
            _ => {}
        }
        for row in step.rows {
            match &row.event {
                Event::AttemptEnded { report: Some(report), .. } => {
                    self.check("bytes of output", report.output.len(), MAX_OUTPUT, index, found);
                    self.check("bytes of an error", report.error.len(), MAX_OUTPUT, index, found);
                }
                Event::Defined { definition, .. } => {
                    self.check("bytes of payload", definition.payload.len(), MAX_PAYLOAD, index, found);
                    self.check(
                        "bytes of a definition",
                        definition.encoded_size(),
                        MAX_DEFINITION,
                        index,
                        found,
                    );
                }
                _ => {}
            }
        }
        if index.is_multiple_of(SAMPLE) {
            self.check_machine(step.after, found);
        }
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        self.check_machine(end.machine, found);
    }
}

fn instants(tick: &Tick) -> usize {
    let decisions = tick.decisions.iter().chain(tick.pause_ends.iter().map(|end| &end.decision));
    tick.on_time.len() + decisions.map(|decision| decision.fire.len()).sum::<usize>()
}

fn begins(work: &LeaseOps) -> usize {
    work.begins.iter().map(|begin| begin.items.len()).sum()
}

fn max_taken(reply: &Reply) -> usize {
    let Reply::LeaseOpsResult(worked) = reply else { return 0 };
    worked.taken.iter().flatten().map(Vec::len).max().unwrap_or(0)
}
