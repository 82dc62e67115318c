//! Raft ids of nodes. A node whose disk was wiped joins again with a new id.

use std::fs;

use serde_json::Value;

use super::{Cluster, READY_WITHIN, config_files};
use crate::wait::wait_for;

/// The cluster assigns ids from here on, and never reuses one.
pub const FIRST_GIVEN: u64 = 1000;

impl Cluster {
    /// Returns the Raft id of a node.
    ///
    /// # Panics
    /// If the node does not answer.
    pub async fn id_of(&self, node: usize) -> u64 {
        let view = self.status(node).await.expect("a ready node responds");
        view["node"].as_u64().expect("a node has an id")
    }

    /// Waits until a node knows the id of its cluster, and returns it.
    pub async fn cluster_id_at(&self, node: usize) -> String {
        let known = async || Some(self.status(node).await?["id"].as_str()?.to_owned());
        wait_for("the id of the cluster", READY_WITHIN, known).await
    }

    /// Waits until all nodes know the id of their cluster, and returns it.
    ///
    /// # Panics
    /// If they name different ones.
    pub async fn id(&self) -> String {
        let id = self.cluster_id_at(1).await;
        for node in self.node_numbers() {
            assert_eq!(self.cluster_id_at(node).await, id, "node {node}");
        }
        id
    }

    /// Returns the new id of a node whose id was `old`, once every node reports that the old id is removed and the new
    /// one votes.
    pub async fn replaced(&self, node: usize, old: u64) -> Option<u64> {
        let new = self.status(node).await?["node"].as_u64().filter(|id| *id != old)?;
        for node in self.node_numbers() {
            let view = self.status(node).await?;
            let members = view["nodes"].as_array()?.clone();
            let is = |member: &Value, id: u64| member["id"] == id;
            let votes = |member: &Value| is(member, new) && member["role"] != "learner";
            let is_removed = !members.iter().any(|member| is(member, old));
            if members.len() != self.node_numbers().count() || !is_removed || !members.iter().any(votes) {
                return None;
            }
        }
        Some(new)
    }

    /// Removes the other nodes from the configuration of a node.
    ///
    /// # Panics
    /// If the file cannot be changed.
    pub fn forget_peers(&self, node: usize) {
        self.set_peers(node, &[node]);
    }

    /// Writes these nodes into `cluster.peers` of a node.
    ///
    /// # Panics
    /// If the file cannot be changed.
    pub fn set_peers(&self, node: usize, peers: &[usize]) {
        self.set_key(
            node,
            "peers",
            peers.iter().map(|peer| self.peer_address(*peer)).collect::<Vec<_>>().into(),
        );
    }

    /// Kills all other nodes, and numbers these from 1.
    pub fn keep_only(&mut self, kept: &[usize]) {
        let mut numbers = 1..;
        self.nodes.retain(|_| numbers.next().is_some_and(|node| kept.contains(&node)));
    }

    /// Sets a key in the section `cluster` of the configuration of a node.
    ///
    /// # Panics
    /// If the file cannot be changed.
    pub fn set_key(&self, node: usize, key: &str, value: toml::Value) {
        let section = toml::Table::from_iter([(key.to_owned(), value)]);
        self.configure(node, &toml::Table::from_iter([("cluster".to_owned(), section.into())]));
    }

    /// Merges values over the configuration of a node. They apply from its next start.
    ///
    /// # Panics
    /// If the file cannot be changed.
    pub fn configure(&self, node: usize, values: &toml::Table) {
        let place = &self.nodes[node - 1].place;
        let text = fs::read_to_string(&place.configuration).expect("a readable configuration");
        let mut table: toml::Table = text.parse().expect("a valid configuration");
        config_files::lay_over(&mut table, values);
        fs::write(&place.configuration, table.to_string()).expect("a writable configuration");
    }
}
