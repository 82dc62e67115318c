//! Compares the settings that must be the same on all nodes. Nodes exchange short hashes, never the values.

use std::collections::BTreeMap;
use std::fmt;

use campanile_api::ledger::hex;
use campanile_core::id::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::node_names;

/// The setting whose value is the list of the ids of a node's keys. Every release reports these.
const KEY_FILE_SETTING: &str = "secrets.key_file";

/// The settings that must be the same on all nodes, as a hash for each key of the configuration. Nodes exchange only
/// these hashes, never the values. Different releases compare the keys that both know, so the hash function must never
/// change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedSettings(BTreeMap<String, String>);

/// Nodes whose settings differ from those of the others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    /// The nodes that do not have the most frequent value. All nodes, if there is no such value.
    pub nodes: Vec<NodeId>,
    /// The keys of the configuration.
    pub settings: Vec<String>,
}

impl SharedSettings {
    /// Hashes settings. Four bytes are enough to find a mistake, and too few to identify a value.
    pub fn of<'a>(values: impl IntoIterator<Item = (&'a str, Value)>) -> Self {
        let hash = |key: &str, value: &Value| hex(&Sha256::digest(format!("{key}={value}"))[..4]);
        Self(values.into_iter().map(|(key, value)| (key.to_owned(), hash(key, &value))).collect())
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "the configuration of {} differs in {}, so results depend on which node acts: use the same values on all \
             nodes, and restart those that you change",
            node_names(&self.nodes),
            self.settings.join(", ")
        )
    }
}

/// Returns the differences between nodes with these settings and ids of keys. Their order does not matter.
pub(super) fn find_differences<'a>(
    nodes: impl Iterator<Item = (NodeId, &'a SharedSettings, &'a [String])>,
) -> Vec<Difference> {
    let mut nodes_by_value: BTreeMap<&str, BTreeMap<String, Vec<NodeId>>> = BTreeMap::new();
    for (node, settings, keys) in nodes {
        let values = settings.0.iter().map(|(key, hash)| (key.as_str(), hash.clone()));
        for (key, value) in values.chain([(KEY_FILE_SETTING, keys.join(" "))]) {
            nodes_by_value.entry(key).or_default().entry(value).or_default().push(node);
        }
    }
    let mut settings_by_nodes: BTreeMap<Vec<NodeId>, Vec<String>> = BTreeMap::new();
    for (key, values) in nodes_by_value.into_iter().filter(|(_, values)| values.len() > 1) {
        let mut groups: Vec<Vec<NodeId>> = values.into_values().collect();
        groups.sort_by_key(|group| std::cmp::Reverse(group.len()));
        let has_most_frequent = groups[0].len() > groups[1].len();
        let mut outliers = groups[usize::from(has_most_frequent)..].concat();
        outliers.sort_unstable();
        settings_by_nodes.entry(outliers).or_default().push(key.to_owned());
    }
    settings_by_nodes.into_iter().map(|(nodes, settings)| Difference { nodes, settings }).collect()
}
