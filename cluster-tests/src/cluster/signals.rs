//! Kills, pauses and shuts down the nodes of a cluster.

use super::{Cluster, ENDED_WITHIN};
use crate::process::Process;

impl Cluster {
    /// Kills a node with `SIGKILL`.
    pub fn kill(&mut self, node: usize) {
        if let Some(mut process) = self.nodes[node - 1].process.take() {
            process.kill();
        }
    }

    /// Kills all nodes at once with `SIGKILL`.
    pub fn kill_all(&mut self) {
        // Stop all nodes first, so that none can react to the death of another.
        self.nodes.iter().filter_map(|node| node.process.as_ref()).for_each(Process::pause);
        self.node_numbers().for_each(|node| self.kill(node));
    }

    /// Shuts all nodes down with `SIGTERM`, and waits until they have exited.
    ///
    /// # Panics
    /// If a node keeps running.
    pub async fn shut_down(&mut self) {
        let running = self.running();
        running.iter().flat_map(|node| &self.nodes[node - 1].process).for_each(Process::terminate);
        for node in running {
            self.exit_code(node).await;
            self.nodes[node - 1].process = None;
        }
    }

    /// Shuts one node down with `SIGTERM`, and returns its exit code.
    ///
    /// # Panics
    /// If it keeps running.
    pub async fn shut_down_node(&mut self, node: usize) -> Option<i32> {
        self.nodes[node - 1].process.iter().for_each(Process::terminate);
        let code = self.exit_code(node).await;
        self.nodes[node - 1].process = None;
        code
    }

    /// Stops a node with `SIGSTOP`.
    pub fn pause(&self, node: usize) {
        self.nodes[node - 1].process.iter().for_each(Process::pause);
    }

    /// Continues a stopped node with `SIGCONT`.
    pub fn resume(&self, node: usize) {
        self.nodes[node - 1].process.iter().for_each(Process::resume);
    }

    /// Waits until a node exits by itself and returns its exit code.
    ///
    /// # Panics
    /// If it keeps running.
    pub async fn exit_code(&mut self, node: usize) -> Option<i32> {
        let process = self.nodes[node - 1].process.as_mut().expect("a node that was started");
        process.wait_for_exit(ENDED_WITHIN).await.expect("the node ends by itself").code()
    }
}
