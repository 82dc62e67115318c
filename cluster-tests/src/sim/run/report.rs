//! The final checks of a run, and its report.

use std::collections::BTreeMap;
use std::sync::PoisonError;

use campanile_core::event::EventRow;
use campanile_server::history::read_row;

use super::super::history::{FinalState, History};
use super::super::node::SimNode;
use super::{RunReport, SimRun};

/// Name of the violations that this file finds.
const DEFECT: &str = "no internal server error";

impl SimRun {
    pub(super) async fn report(mut self) -> RunReport {
        self.checker.observe_nodes(&self.sim_nodes);
        self.checker.compare_machines(&self.sim_nodes);
        self.is_alive();
        self.is_erased();
        let ledgers = self.ledgers();
        let rows = std::mem::take(&mut self.checker.rows);
        let machine = self.checker.machine().clone();
        let history = std::mem::take(&mut *self.history());
        self.note_defects(&history);
        let end = FinalState {
            history: &history,
            machine: &machine,
            rows: &rows,
            ledgers: &ledgers,
            now: self.time.now(),
            moment: self.time.moment(),
        };
        self.checker.end(&end);
        self.sim_nodes.iter().for_each(SimNode::kill);
        // After a violation, the trace must end with the events of this cluster.
        if self.checker.found.is_clean() {
            self.restore(&history, &rows).await;
        }
        if !self.checker.found.is_clean() {
            self.trace.mark();
        }
        let faults = self.nemesis.happened.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let mut reached = super::super::coverage::reached(&rows, &history, self.checker.met());
        reached.extend(self.trace.reached());
        // Each term has at most one leader, and a leader always writes an entry.
        let lost = self.term.saturating_sub(self.checker.terms());
        *reached.entry("election lost").or_default() += lost;
        let counts = [self.checker.steps(), history.calls.len() as u64, history.sends.len() as u64];
        RunReport {
            found: self.checker.found,
            plan: self.plan,
            hash: self.trace.hash(),
            lines: self.trace.lines(),
            before: self.trace.marked(),
            faults,
            reached,
            counts,
        }
    }

    pub(super) fn note_defects(&mut self, history: &History) {
        for (place, defect) in &history.defects {
            let call = &history.calls[*place];
            self.checker.found.add(DEFECT, || format!("{} {}: {defect}", call.method, call.path));
        }
    }

    fn ledgers(&mut self) -> BTreeMap<u64, Vec<(u64, EventRow)>> {
        let mut ledgers = BTreeMap::new();
        for sim_node in self.sim_nodes.iter() {
            let Some(running) = sim_node.running() else { continue };
            let (ledger, mut rows, mut after) = (running.consensus.ledger(), Vec::new(), None);
            loop {
                let page = match ledger.read(after, 1_000, 4 << 20) {
                    Ok(page) => page,
                    Err(error) => {
                        self.checker
                            .found
                            .add("a ledger reads", || format!("machine {}: {error}", sim_node.place()));
                        break;
                    }
                };
                let Some(last) = page.last() else { break };
                after = Some(last.position);
                for row in &page {
                    match read_row(row) {
                        Ok(event_row) => rows.push((row.position.index, event_row)),
                        Err(error) => self.checker.found.add("a ledger reads", || {
                            format!("machine {}: row {:?}: {error:?}", sim_node.place(), row.position)
                        }),
                    }
                }
            }
            ledgers.insert(running.consensus.node().0, rows);
        }
        ledgers
    }
}
