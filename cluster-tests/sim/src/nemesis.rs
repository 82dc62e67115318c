//! Injects faults and ends them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use axum::http::Request;
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::{LogIndex, NodeId};
use campanile_testkit::seed::Rng;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

use super::disk::DiskBehavior;
use super::fault::{Fault, FaultKind, Target};
use super::network::{LinkConditions, SimNetwork};
use super::node::{SimNode, can_lose_disk};
use super::port;
use super::trace::Trace;

/// In milliseconds.
const YEAR: i64 = 365 * 24 * 3_600 * 1_000;

/// The time in which an earlier cluster forms and gets its id.
const FORMS_WITHIN: Duration = Duration::from_secs(3);
/// The time in which the other nodes apply what the leader has.
const APPLIES_WITHIN: Duration = Duration::from_millis(200);

#[derive(Clone)]
pub struct Nemesis {
    /// All nodes. The founders come first; the others may join.
    pub sim_nodes: Arc<Vec<SimNode>>,
    pub founders: usize,
    pub net: SimNetwork,
    pub trace: Trace,
    /// Random numbers for details of a fault.
    pub rng: Arc<Mutex<Rng>>,
    /// How often each kind was injected.
    pub happened: Arc<Mutex<std::collections::BTreeMap<FaultKind, u64>>>,
}

impl Nemesis {
    /// Injects one fault and waits until it has ended.
    pub async fn inject(self, fault: Fault) {
        let Some(sim_node) = self.resolve(fault.target) else { return };
        if fault.kind == FaultKind::Replace && !can_lose_disk(&self.sim_nodes, &sim_node) {
            return;
        }
        self.trace.note("fault", &[sim_node.number() as u64, fault.lasts], || format!("{fault}"));
        *self.happened.lock().entry(fault.kind).or_default() += 1;
        let lasts = Duration::from_millis(fault.lasts);
        match fault.kind {
            FaultKind::Kill => {
                sim_node.kill();
                sleep(lasts).await;
                sim_node.start();
            }
            FaultKind::PowerCut => {
                sim_node.cut_power().await;
                sleep(lasts).await;
                sim_node.start();
            }
            FaultKind::KillAll => {
                self.sim_nodes.iter().for_each(SimNode::kill);
                sleep(lasts).await;
                self.start_all();
            }
            FaultKind::PowerCutAll => {
                // Stop all processes first, so that none continues while another is dead.
                self.sim_nodes.iter().for_each(SimNode::freeze);
                for sim_node in self.sim_nodes.iter() {
                    sim_node.cut_power().await;
                }
                sleep(lasts).await;
                self.start_all();
            }
            FaultKind::Replace => {
                sim_node.replace().await;
                sleep(lasts).await;
                sim_node.start();
            }
            FaultKind::OldCopy => self.old_copy(&sim_node, lasts).await,
            FaultKind::ForeignDisk => self.foreign_disk(&sim_node, lasts).await,
            FaultKind::Pause => {
                sim_node.freeze();
                sleep(lasts).await;
                sim_node.thaw();
            }
            FaultKind::Restart => self.restart(&sim_node, lasts).await,
            FaultKind::SilentConnections => self.open_silent_connections(&sim_node, lasts).await,
            FaultKind::Transfer => self.transfer(&sim_node).await,
            FaultKind::Snapshot => {
                if let Some(running) = sim_node.running() {
                    running.process.spawn(async move { running.consensus.trigger_snapshot().await });
                }
            }
            FaultKind::Join => self.join(),
            FaultKind::Leave => self.leave(&sim_node).await,
            FaultKind::KillDuringMembershipChange => {
                self.kill_during_membership_change(&sim_node, lasts).await
            }
            FaultKind::OlderVersion => self.older(&sim_node, lasts).await,
            FaultKind::Flapping => self.flap(&sim_node, lasts).await,
            FaultKind::ClockAhead | FaultKind::ClockBack | FaultKind::ClockDrift => {
                self.clock(fault.kind, &sim_node, lasts).await
            }
            FaultKind::ClockLeap | FaultKind::ClockLeapMost | FaultKind::ClockLeapAll => {
                self.leap(fault.kind, &sim_node, lasts).await;
            }
            FaultKind::DiskSlow | FaultKind::DiskHang | FaultKind::DiskFull => {
                disk(fault.kind, &sim_node, lasts).await
            }
            FaultKind::DisksSlow => self.slow_disks(&sim_node, lasts).await,
            FaultKind::DiskStalls => stall_disk(&sim_node, lasts).await,
            _ => self.conditions(fault.kind, &sim_node, lasts).await,
        }
        self.trace.note("over", &[sim_node.number() as u64], || fault.kind.name().to_owned());
    }

    /// Returns the first node that believes that it leads.
    pub fn leader(&self) -> Option<SimNode> {
        let is_leader = |sim_node: &&SimNode| {
            sim_node.running().is_some_and(|running| running.consensus.proposer().borrow().is_some())
        };
        self.sim_nodes.iter().find(is_leader).cloned()
    }

    fn resolve(&self, target: Target) -> Option<SimNode> {
        match target {
            Target::Leader => self.leader(),
            Target::Node(number) => self.sim_nodes.get(number).cloned(),
        }
    }

    fn start_all(&self) {
        // Nodes that were never started join later.
        let known = self.sim_nodes.iter().enumerate();
        known
            .filter(|(number, sim_node)| *number < self.founders || sim_node.starts() > 0)
            .for_each(|(_, sim_node)| sim_node.start());
    }

    fn roll(&self, bound: u64) -> u64 {
        self.rng.lock().below(bound)
    }

    async fn restart(&self, sim_node: &SimNode, lasts: Duration) {
        if let Some(running) = sim_node.running() {
            let stopping = running.clone();
            let stopped = running.process.spawn(async move { stopping.consensus.stop().await });
            // A hanging disk blocks the shutdown, so the supervisor gives up after 10 s.
            let _ = tokio::time::timeout(Duration::from_secs(10), stopped).await;
        }
        sim_node.kill();
        sleep(lasts).await;
        sim_node.start();
    }

    /// Opens the maximum number of connections and sends nothing. The node must still answer other clients.
    async fn open_silent_connections(&self, sim_node: &SimNode, lasts: Duration) {
        let Some(running) = sim_node.running() else { return };
        let ends = Instant::now() + lasts;
        let mut silent = VecDeque::new();
        while Instant::now() < ends {
            for _ in 0..2 * port::LIMIT {
                silent.extend(running.port.connect());
                // Give the node time to accept the connection.
                sleep(Duration::from_millis(1)).await;
            }
            silent.drain(..silent.len().saturating_sub(2 * port::LIMIT));
            let request = Request::get("/livez").body(String::new()).expect("a valid request");
            let response = tokio::time::timeout(Duration::from_secs(1), running.port.send(request)).await;
            if let Ok(Some(response)) = response {
                assert_eq!(response.status, 200, "/livez among silent connections");
                self.trace.reach("answered among silent connections");
            }
        }
    }

    /// Requests a transfer to a random voter. A transfer to the leader itself must be rejected; otherwise its process
    /// panics.
    async fn transfer(&self, sim_node: &SimNode) {
        let Some(running) = sim_node.running() else { return };
        let members = running.consensus.status().members;
        let voters: Vec<NodeId> =
            members.iter().filter(|member| member.voter).map(|member| member.node).collect();
        if voters.is_empty() {
            return;
        }
        let to = voters[self.roll(voters.len() as u64) as usize];
        let is_itself = to == running.consensus.node();
        if is_itself {
            self.trace.reach("asked to transfer to itself");
        }
        running.process.spawn(async move {
            // A node that does not lead rejects the request.
            let transferred = running.consensus.transfer(to).await;
            assert!(!(is_itself && transferred.is_ok()), "the leader transfers to itself");
        });
    }

    /// Starts the first node that was never started. It joins by itself.
    fn join(&self) {
        if let Some(sim_node) = self.sim_nodes.iter().find(|sim_node| sim_node.starts() == 0) {
            sim_node.start();
        }
    }

    /// Removes a node if at least three others remain.
    async fn leave(&self, sim_node: &SimNode) {
        let Some(leader) = self.leader() else { return };
        let (Some(running), Some(removed)) = (leader.running(), sim_node.running()) else { return };
        let members = running.consensus.status().members;
        if members.iter().filter(|member| member.voter).count() <= 3 {
            return;
        }
        let node = removed.consensus.node();
        // The removed node must exit by itself, even if the response is lost.
        running.process.spawn(async move { running.consensus.remove_node(node).await });
    }

    async fn clock(&self, kind: FaultKind, sim_node: &SimNode, lasts: Duration) {
        let amount = self.roll(12_000) as i64 + 50;
        match kind {
            FaultKind::ClockAhead => sim_node.clock().set(amount, 0),
            FaultKind::ClockBack => sim_node.clock().set(-amount, 0),
            _ => sim_node.clock().set(0, if amount % 2 == 0 { 40_000 } else { -40_000 }),
        }
        sleep(lasts).await;
        sim_node.clock().set(0, 0);
    }

    /// Sets clocks a year ahead: that of this node, or also those of the following ones. A process that starts
    /// meanwhile cannot detect it.
    async fn leap(&self, kind: FaultKind, sim_node: &SimNode, lasts: Duration) {
        let (own, size) = (sim_node.number(), self.sim_nodes.len());
        let environment = (0..size).map(|n| &self.sim_nodes[(own + n) % size]);
        let up: Vec<&SimNode> = environment.filter(|other| other.is_up() || other.number() == own).collect();
        let count = match kind {
            FaultKind::ClockLeap => 1,
            FaultKind::ClockLeapMost => up.len() / 2 + 1,
            _ => up.len(),
        };
        up[..count].iter().for_each(|sim_node| sim_node.clock().set(YEAR, 0));
        sleep(lasts).await;
        up[..count].iter().for_each(|sim_node| sim_node.clock().set(0, 0));
    }

    /// Starts a membership change and kills the leader when its log contains the change, committed or not.
    async fn kill_during_membership_change(&self, sim_node: &SimNode, lasts: Duration) {
        let Some(leader) = self.leader() else { return };
        match self.sim_nodes.iter().find(|sim_node| sim_node.starts() == 0) {
            Some(newcomer) => newcomer.start(),
            None if sim_node.number() == leader.number() || !can_lose_disk(&self.sim_nodes, sim_node) => {
                return;
            }
            None => {
                sim_node.replace().await;
                sim_node.start();
            }
        }
        // A change consists of up to three entries: add a learner, make it a voter, remove the old voters.
        let mut changes = 1 + self.roll(3);
        let mut before = None;
        for _ in 0..8_000 {
            sleep(Duration::from_millis(1)).await;
            let Some(running) = leader.running() else { return };
            let members = running.consensus.status().members;
            let now: Vec<_> = members.iter().map(|member| (member.node, member.voter)).collect();
            let is_new = before.as_ref().is_some_and(|before| *before != now);
            before = Some(now);
            changes -= u64::from(is_new);
            if changes == 0 {
                self.trace.reach("leader killed during membership change");
                leader.kill();
                sleep(lasts).await;
                return leader.start();
            }
        }
    }

    /// Runs the previous release on a node, then the current one again.
    async fn older(&self, sim_node: &SimNode, lasts: Duration) {
        sim_node.kill();
        sim_node.set_release(Some(FormatVersion::PREVIOUS));
        sim_node.start();
        sleep(lasts).await;
        sim_node.kill();
        sim_node.set_release(None);
        sim_node.start();
    }

    async fn slow_disks(&self, spared: &SimNode, lasts: Duration) {
        let sync = Duration::from_millis([500, 2_000, 2_000, 5_000, 8_000, 25_000][self.roll(6) as usize]);
        let spares_one = self.roll(2) == 0;
        let slow =
            self.sim_nodes.iter().filter(|sim_node| !spares_one || sim_node.number() != spared.number());
        let set_syncs = |min_sync, max_sync| {
            for disk in slow.clone().map(SimNode::disk) {
                disk.set_behavior(DiskBehavior { min_sync, max_sync, ..disk.behavior() });
            }
        };
        set_syncs(sync, sync);
        sleep(lasts).await;
        set_syncs(DiskBehavior::default().min_sync, DiskBehavior::default().max_sync);
    }

    async fn flap(&self, sim_node: &SimNode, lasts: Duration) {
        let ends = Instant::now() + lasts;
        while Instant::now() < ends {
            let moment = Duration::from_millis(50 + self.roll(1_200));
            self.conditions(FaultKind::Isolate, sim_node, moment).await;
            sleep(Duration::from_millis(50 + self.roll(900))).await;
        }
    }

    async fn conditions(&self, kind: FaultKind, sim_node: &SimNode, lasts: Duration) {
        let normal = LinkConditions::default();
        let cut = LinkConditions { cut: true, ..normal };
        let addresses: Vec<&str> = self.sim_nodes.iter().map(SimNode::address).collect();
        let count = addresses.len() as u64;
        let other = addresses[((sim_node.number() as u64 + 1 + self.roll(count - 1)) % count) as usize];
        let (own, size) = (sim_node.number(), addresses.len());
        let mut changed = Vec::new();
        for (from, sender) in addresses.iter().enumerate() {
            for (to, receiver) in addresses.iter().enumerate().filter(|(to, _)| *to != from) {
                let half = |number: usize| (number + own) % size < size / 2;
                let conditions = match kind {
                    FaultKind::Isolate if from == own || to == own => cut,
                    FaultKind::OutboundPartition if from == own => cut,
                    FaultKind::InboundPartition if to == own => cut,
                    FaultKind::Link if from == own && *receiver == other || *sender == other && to == own => {
                        cut
                    }
                    FaultKind::LinkOneWay if from == own && *receiver == other => cut,
                    FaultKind::Split if half(from) != half(to) => cut,
                    FaultKind::Bridge if from != own && to != own && half(from) != half(to) => cut,
                    FaultKind::Ring if (from + 1) % size != to && (to + 1) % size != from => cut,
                    FaultKind::Lossy => LinkConditions { loss: 150, ..normal },
                    FaultKind::Duplication => {
                        LinkConditions { duplicates: 300, max_delay: Duration::from_millis(30), ..normal }
                    }
                    FaultKind::SlowNetwork => LinkConditions {
                        min_delay: Duration::from_millis(20),
                        max_delay: Duration::from_millis(120),
                        ..normal
                    },
                    FaultKind::LongDelays => LinkConditions {
                        min_delay: Duration::from_millis(98),
                        max_delay: Duration::from_millis(102),
                        ..normal
                    },
                    _ => continue,
                };
                self.net.set(sender, receiver, conditions);
                changed.push((*sender, *receiver));
            }
        }
        sleep(lasts).await;
        changed.into_iter().for_each(|(from, to)| self.net.set(from, to, normal));
    }

    /// Copies the disk of a follower, and puts the copy back later. The copy is put back only if that loses neither a
    /// vote nor a committed entry, because no consensus protocol survives such a loss.
    async fn old_copy(&self, sim_node: &SimNode, lasts: Duration) {
        let Some(leader) = self.leader() else { return };
        let is_leader = sim_node.number() == leader.number();
        let sim_node = &self.sim_nodes[(sim_node.number() + usize::from(is_leader)) % self.sim_nodes.len()];
        let Some(before) = sim_node.running().map(|running| running.consensus.status()) else { return };
        // A follower that has acknowledged the leader has stored its vote.
        if before.leader_with_quorum.is_none() || lasts < 4 * APPLIES_WITHIN {
            return;
        }
        let copy = sim_node.disk().copy();
        sleep(lasts / 2).await;
        let [Some(own), Some(lead)] = [sim_node, &leader].map(|it| Some(it.running()?.consensus.status()))
        else {
            return;
        };
        if (own.node, own.term, lead.term) != (before.node, before.term, before.term) {
            return;
        }
        sim_node.kill();
        let (starts, others) =
            (sim_node.starts(), lead.members.iter().filter(|member| member.node != own.node));
        sleep(APPLIES_WITHIN).await;
        let is_safe = others.into_iter().all(|member| self.has_applied(member.node, lead.last_log));
        if is_safe && sim_node.starts() == starts && can_lose_disk(&self.sim_nodes, sim_node) {
            sim_node.put_back(&copy, own.node);
        }
        sim_node.start();
    }

    fn has_applied(&self, node: NodeId, index: LogIndex) -> bool {
        let mut running = self.sim_nodes.iter().filter_map(SimNode::running);
        running.any(|running| running.consensus.node() == node && running.consensus.applied() >= index)
    }

    /// Runs a founder with its disk from an earlier cluster.
    async fn foreign_disk(&self, sim_node: &SimNode, lasts: Duration) {
        let ends = Instant::now() + lasts;
        if sim_node.number() >= self.founders || lasts < 2 * FORMS_WITHIN {
            return;
        }
        let rng = self.rng.lock().fork();
        let (earlier, _folder) = SimNode::twins(&self.sim_nodes[..self.founders], rng);
        earlier.iter().for_each(SimNode::start);
        sleep(FORMS_WITHIN).await;
        let has_id =
            |node: &SimNode| node.running().is_some_and(|it| it.consensus.status().cluster.is_some());
        let mut running = self.sim_nodes.iter().filter(|node| node.running().is_some());
        let have_ids = earlier.iter().all(has_id) && running.all(has_id) && self.leader().is_some();
        earlier.iter().for_each(SimNode::kill);
        sleep(Duration::from_millis(1)).await;
        if !have_ids || sim_node.running().is_none() {
            return;
        }
        sim_node.restart_with(Some(earlier[sim_node.number()].disk().clone()));
        sleep_until(ends).await;
        sim_node.restart_with(None);
        // The tasks of the process end before its files are removed.
        sleep(Duration::from_millis(1)).await;
    }
}

async fn stall_disk(sim_node: &SimNode, lasts: Duration) {
    let (disk, ends) = (sim_node.disk(), Instant::now() + lasts);
    while Instant::now() < ends {
        for (hangs, millis) in [(true, 4_000), (false, 100)] {
            disk.set_behavior(DiskBehavior { hangs, ..disk.behavior() });
            sleep_until(ends.min(Instant::now() + Duration::from_millis(millis))).await;
        }
    }
}

async fn disk(kind: FaultKind, sim_node: &SimNode, lasts: Duration) {
    let mut behavior = DiskBehavior::default();
    match kind {
        FaultKind::DiskSlow => {
            (behavior.min_sync, behavior.max_sync) = (Duration::from_millis(20), Duration::from_millis(250));
        }
        FaultKind::DiskHang => behavior.hangs = true,
        _ => behavior.full = true,
    }
    sim_node.disk().set_behavior(behavior);
    sleep(lasts).await;
    sim_node.disk().set_behavior(DiskBehavior::default());
}
