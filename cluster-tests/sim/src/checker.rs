//! Checks the committed log during a run. It collects what was written to the disks and what the nodes have applied,
//! merges it into one committed log, applies that to its own state machine, and passes each entry to every invariant.
//!
//! ```text
//!   disks ── entries ───────> log of each node ─┐
//!   nodes ── applied index ────────────────────┴─> committed log ─> state machine ─> CommittedEntry ─> invariants
//! ```

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use campanile_core::machine::Machine;
use campanile_core::model::event::{Event, EventRow};
use campanile_core::model::reply::{Rejection, Reply};
use campanile_core::primitives::id::LogIndex;
use campanile_core::state::capacity::Capacities;

use super::clock::SimTime;
use super::disk::LogChange;
use super::entry::{self, Content, Entry};
use super::history::CommittedEntry;
use super::invariants::{self, Findings, Invariant};
use super::node::SimNode;
use super::trace::{Trace, digest};

// The names under which violations are reported.
const ONE_PAYLOAD: &str = "one entry per term and index";
const EQUAL_MACHINES: &str = "replicas agree at every index";
const NO_DEFECT: &str = "no unreadable entry";

pub struct LogChecker {
    time: SimTime,
    trace: Trace,
    machine: Machine,
    /// The state after each of the last entries, to compare nodes that lag a little.
    recent: VecDeque<Machine>,
    committed: BTreeMap<u64, u64>,
    logs: Vec<BTreeMap<u64, Bytes>>,
    /// The index up to which each node was compared.
    compared: Vec<u64>,
    /// For each node, the moment since which its log has differed from the committed log.
    differs: Vec<Option<u64>>,
    /// The digest of the entry for each term and index.
    payloads: BTreeMap<(u64, u64), u64>,
    invariants: Vec<Box<dyn Invariant>>,
    /// All rows of the committed log.
    pub rows: Vec<(u64, EventRow)>,
    pub found: Findings,
    steps: u64,
    branches: super::coverage::Reached,
}

/// Number of states that are kept for the comparison.
const RECENT: usize = 64;
/// Number of applied entries that are kept in the copy of a node's log.
const TAIL: u64 = 2_000;
/// A snapshot may replace entries that were never committed. They stay in the log until it is purged, which a hanging
/// disk delays. In milliseconds.
const PURGED_WITHIN: u64 = 50_000;

impl LogChecker {
    /// Creates a checker for this number of nodes with tables of these sizes.
    pub fn new(machines: usize, capacities: Capacities, time: SimTime, trace: Trace) -> Self {
        Self {
            time,
            trace,
            machine: Machine::default().with_capacities(capacities),
            recent: VecDeque::new(),
            committed: BTreeMap::new(),
            logs: vec![BTreeMap::new(); machines],
            compared: vec![0; machines],
            differs: vec![None; machines],
            payloads: BTreeMap::new(),
            invariants: invariants::all(),
            rows: Vec::new(),
            found: Findings::default(),
            steps: 0,
            branches: super::coverage::Reached::new(),
        }
    }

    /// Returns the state after the last committed entry.
    pub fn machine(&self) -> &Machine {
        &self.machine
    }

    /// Returns the number of checked commands.
    pub fn steps(&self) -> u64 {
        self.steps
    }

    /// Returns what the log adds to the coverage: its operations, the tables that were full, and branches of the
    /// product.
    pub fn branches(&self) -> &super::coverage::Reached {
        &self.branches
    }

    /// Returns the number of terms in which a leader wrote an entry.
    pub fn terms(&self) -> u64 {
        let mut terms: Vec<u64> = self.payloads.keys().map(|(term, _)| *term).collect();
        terms.dedup();
        terms.len() as u64
    }

    /// Reads the new entries and applied indexes of all nodes.
    pub fn observe_nodes(&mut self, sim_nodes: &[SimNode]) {
        sim_nodes.iter().for_each(|sim_node| self.observe(sim_node));
        for sim_node in sim_nodes {
            if let Some(why) = sim_node.panicked() {
                self.found.add(NO_DEFECT, || format!("machine {}: {why}", sim_node.number()));
            }
            // Entries that a process had applied when it was killed are committed, and clients may know their results.
            let last = sim_node.take_applied();
            let running = sim_node.running().map(|running| running.consensus.applied().0);
            for applied in last.into_iter().chain(running) {
                self.advance(sim_node.number(), applied);
                self.compare(sim_node.number(), applied);
            }
        }
    }

    /// Compares the state of each node with the checker's state at the same index.
    pub fn compare_machines(&mut self, sim_nodes: &[SimNode]) {
        for sim_node in sim_nodes {
            let Some(running) = sim_node.running() else { continue };
            let view = running.consensus.machine();
            let own = self.recent.iter().find(|own| own.applied() == view.applied());
            if let Some(own) = own.filter(|own| **own != *view) {
                self.found.add(EQUAL_MACHINES, || {
                    let (node, index) = (sim_node.number(), view.applied());
                    format!("machine {node} differs at entry {index}: {}", invariants::difference(&view, own))
                });
            }
        }
    }

    /// Runs the final checks.
    pub fn end(&mut self, end: &super::history::FinalState<'_>) {
        self.invariants.iter_mut().for_each(|invariant| invariant.end(end, &mut self.found));
    }

    /// Reads what was written to a disk.
    fn observe(&mut self, sim_node: &SimNode) {
        let node = sim_node.number();
        for change in sim_node.disk().take_changes() {
            match change {
                LogChange::Written(index, bytes) => self.written(node, index, bytes),
                LogChange::CutFrom(index) => drop(self.logs[node].split_off(&index)),
                // Keep applied entries for lagging nodes. Entries that a snapshot replaced may never have been
                // committed.
                LogChange::Purged(upto) => {
                    let compared = self.compared[node];
                    self.logs[node].retain(|index, _| *index <= compared || *index > upto);
                }
            }
        }
    }

    fn written(&mut self, node: usize, index: u64, bytes: Bytes) {
        let log = &mut self.logs[node];
        if log.last_key_value().is_some_and(|(last, _)| *last >= index) {
            log.split_off(&index);
        }
        let Ok(id) = entry::log_id(&bytes) else { return };
        let content = digest(&bytes);
        let known = *self.payloads.entry(id).or_insert(content);
        log.insert(index, bytes);
        if known != content {
            self.found.add(ONE_PAYLOAD, || {
                format!("term {} index {}: machine {node} writes another content", id.0, id.1)
            });
        }
    }

    /// Adds the entries that a node has applied to the committed log.
    fn advance(&mut self, node: usize, applied: u64) {
        while self.machine.applied().0 < applied {
            let next = self.machine.applied().0 + 1;
            let Some(bytes) = self.entry(node, next) else { return };
            self.committed.insert(next, digest(&bytes));
            self.apply(next, &bytes);
        }
    }

    /// Returns the entry at `next` that this node has applied.
    ///
    /// A node that installed a snapshot does not have the entry. Another log has the same one if it matches this node's
    /// log at a later entry, because logs that agree at one entry agree at all earlier ones (Raft, §5.3).
    ///
    /// A leader with a hanging disk has not written the entry yet. It is then the entry of the latest term that at
    /// least two nodes have; a single copy may be from a leader that lost it.
    fn entry(&self, node: usize, next: u64) -> Option<Bytes> {
        let own = &self.logs[node];
        if let Some(bytes) = own.get(&next) {
            return Some(bytes.clone());
        }
        let Some((first, first_bytes)) = own.range(next..).next() else {
            let others = self.logs.iter().filter_map(|log| log.get(&next));
            let latest = others.clone().max_by_key(|bytes| entry::log_id(bytes).ok())?;
            return (others.filter(|bytes| *bytes == latest).count() > 1).then(|| latest.clone());
        };
        let meets =
            |log: &&BTreeMap<u64, Bytes>| log.get(first) == Some(first_bytes) && log.contains_key(&next);
        self.logs.iter().find(meets).and_then(|log| log.get(&next)).cloned()
    }

    fn apply(&mut self, index: u64, bytes: &Bytes) {
        let Entry { term, content } = match entry::decode(bytes) {
            Ok(entry) => entry,
            Err(error) => {
                self.machine.pass(LogIndex(index));
                return self.found.add(NO_DEFECT, || format!("entry {index} does not read: {error}"));
            }
        };
        let (seen, before) = (self.time.moment(), self.machine.clone());
        match content {
            Content::Blank => self.machine.pass(LogIndex(index)),
            Content::Members { voters, learners } => {
                self.machine.pass(LogIndex(index));
                let event = Event::MembersChanged { voters, learners };
                self.rows.push((index, EventRow { at: self.machine.clock(), event }));
            }
            Content::Command(command) => {
                if command.at == before.clock() && command.at > self.time.at(seen) {
                    *self.branches.entry("log time held back").or_default() += 1;
                }
                let (reply, rows) = self.machine.apply(LogIndex(index), &command);
                self.steps += 1;
                if let Reply::Rejected(rejection) = &reply {
                    let name = match rejection {
                        Rejection::StaleEpoch(_) => "stale epoch refused",
                        Rejection::ClockBehind(_) => "time refused",
                        Rejection::StalePlan => "stale plan rejected",
                        Rejection::KeyReused => "key reused",
                        _ => "refused",
                    };
                    *self.branches.entry(name).or_default() += 1;
                } else {
                    *self.branches.entry(command.body.name()).or_default() += 1;
                }
                for fill in self.machine.fills().into_iter().filter(|fill| fill.len >= fill.capacity) {
                    *self.branches.entry(fill.table).or_default() += 1;
                }
                if self
                    .machine
                    .roster()
                    .outliers()
                    .iter()
                    .any(|it| &*it.key.host == super::workload::fleet::BROKEN)
                {
                    *self.branches.entry("broken worker found").or_default() += 1;
                }
                let step = CommittedEntry {
                    index,
                    term,
                    seen,
                    now: self.time.at(seen),
                    command: &command,
                    before: &before,
                    after: &self.machine,
                    reply: &reply,
                    rows: &rows,
                };
                for invariant in &mut self.invariants {
                    invariant.step(&step, &mut self.found);
                }
                self.rows.extend(rows.into_iter().map(|row| (index, row)));
            }
        }
        self.trace.note("commit", &[index, term, digest(bytes)], || format!("entry {index}"));
        if self.recent.len() == RECENT {
            self.recent.pop_front();
        }
        self.recent.push_back(self.machine.clone());
    }

    /// Checks that the node's log contains the committed entries up to its applied index.
    fn compare(&mut self, node: usize, applied: u64) {
        let upto = applied.min(self.machine.applied().0);
        let (own, committed) = (&self.logs[node], &self.committed);
        let is_other = |index: &u64| own.get(index).map(|own| digest(own)) != committed.get(index).copied();
        let both = |index: &u64| own.contains_key(index) && committed.contains_key(index);
        let other = (self.compared[node] + 1..=upto).find(|index| both(index) && is_other(index));
        if let Some(index) = other {
            let since = *self.differs[node].get_or_insert(self.trace.moment());
            if self.trace.moment() - since < PURGED_WITHIN {
                self.compared[node] = index - 1;
                return;
            }
            self.found.add(ONE_PAYLOAD, || {
                format!("machine {node} has applied another entry at {index} than was committed")
            });
        }
        self.differs[node] = None;
        self.compared[node] = self.compared[node].max(upto);
        let old = upto.saturating_sub(TAIL);
        if self.logs[node].first_key_value().is_some_and(|(first, _)| *first + TAIL < old) {
            self.logs[node] = self.logs[node].split_off(&old);
        }
    }
}
