//! The machines of a cluster with their network, their clients' network and their receivers. No process runs yet.

use std::sync::Arc;

use campanile_testkit::seed::Seed;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::api_network::ApiNetwork;
use super::clock::{NodeClock, SimTime};
use super::disk::{Disk, folder};
use super::fault_schedule::FOUNDERS;
use super::history::History;
use super::network::SimNetwork;
use super::node::{Environment, SimNode};
use super::node_settings::NodeSettings;
use super::trace::Trace;
use super::webhook_receivers::Receivers;

pub(super) struct SimCluster {
    /// The founders come first.
    pub(super) sim_nodes: Arc<Vec<SimNode>>,
    pub(super) net: SimNetwork,
    pub(super) api_network: ApiNetwork,
    pub(super) history: Arc<Mutex<History>>,
    /// Notified whenever a node has applied an entry.
    pub(super) on_applied: Arc<Notify>,
    /// The files of all machines. They must exist until everything else is dropped.
    pub(super) folder: tempfile::TempDir,
}

impl SimCluster {
    /// Creates this number of machines with empty disks.
    pub(super) fn new(
        seed: Seed,
        machines: usize,
        settings: NodeSettings,
        time: SimTime,
        trace: &Trace,
    ) -> Self {
        let folder = folder();
        let history = Arc::new(Mutex::new(History::default()));
        let net = SimNetwork::new(seed.rng("net"), trace.clone());
        let receivers = Receivers::new(seed.rng("receivers"), Arc::clone(&history), trace.clone());
        let addresses: Vec<String> = (1..=machines).map(|n| format!("machine-{n}:7400")).collect();
        let on_applied = Arc::new(Notify::new());
        let sim_nodes = addresses.iter().enumerate().map(|(number, address)| {
            // Founders know the founders. Other nodes know the founders and themselves.
            let mut peers = addresses[..FOUNDERS].to_vec();
            if number >= FOUNDERS {
                peers.push(address.clone());
            }
            let environment = Environment {
                net: net.clone(),
                webhook_transport: receivers.webhook_transport(),
                messages: Some(receivers.messages()),
                trace: trace.clone(),
                peers: Arc::new(peers),
                settings,
                on_applied: Arc::clone(&on_applied),
            };
            let data = folder.path().join(format!("machine-{number}"));
            let disk = Disk::new(number as u64, &data, seed.rng(&format!("disk {number}")), trace.clone());
            let clock = NodeClock::accurate(time);
            SimNode::new(number, address, disk, clock, environment, seed.rng(&format!("machine {number}")))
        });
        let sim_nodes: Arc<Vec<SimNode>> = Arc::new(sim_nodes.collect());
        let api_network =
            ApiNetwork::new(Arc::clone(&sim_nodes), Arc::clone(&history), trace.clone(), seed.rng("doors"));
        Self { sim_nodes, net, api_network, history, on_applied, folder }
    }
}
