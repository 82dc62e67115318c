//! Asks the other nodes for what only they know: their free disk space, their keys for secrets, their leader, and
//! whether they are fit.
//!
//! ```text
//! request:  [0x4e] [frame with a JSON head: null]
//! response: [frame with a JSON head: the report]
//! ```
//! See `peer::request` for the frames. A release ignores the fields that it does not know.

use std::collections::BTreeMap;

use bytes::Bytes;
use campanile_api::cluster::ClusterProblem;
use campanile_core::primitives::id::NodeId;
use serde::{Deserialize, Serialize};

use super::{FrameType, forward_frame, request};
use crate::auth::token_uses::LastUse;
use crate::cluster::handle::ClusterHandle;
use crate::fitness::{SharedSettings, Statement, Unfit, Verdict};

/// What a node reports about itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct NodeReport {
    /// The free bytes on its disk. `None` if the node does not watch them.
    pub(crate) free_disk: Option<u64>,
    /// The ids of its keys for secrets.
    pub(crate) secret_keys: Vec<String>,
    /// The leader that it has contact with.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) leader: Option<u64>,
    /// What it knows as the leader. `None` from other nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) lead: Option<LeaderReport>,
    /// True if it is the preferred leader, and able to lead.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) wants_to_lead: bool,
    /// Whether it is fit.
    pub(crate) fitness: FitnessReport,
    /// What is wrong with its disk, its ledger, its snapshots, its certificates and the notifications that it sends.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) problems: Vec<ClusterProblem>,
    /// The release that it runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) version: Option<String>,
    /// When tokens were last used, as far as it knows.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) token_uses: BTreeMap<String, LastUse>,
}

/// The verdict of a node about itself, and its settings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct FitnessReport {
    /// Why it is not ready.
    pub(crate) unfit: Option<Unfit>,
    /// The hashes of the settings that must be the same on all nodes.
    pub(crate) settings: SharedSettings,
}

impl NodeReport {
    fn statement(&self) -> Statement {
        Statement {
            verdict: self.fitness.unfit.clone().map_or(Verdict::Fit, Verdict::Unfit),
            secret_keys: self.secret_keys.clone(),
            settings: self.fitness.settings.clone(),
            free_disk: self.free_disk,
        }
    }
}

/// What only the leader knows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LeaderReport {
    /// The nodes that respond to it.
    pub(crate) followers: Vec<u64>,
    /// Why it commits no firings.
    pub(crate) obstacle: Option<String>,
}

/// Returns the reports of all other nodes. `None` for those that do not respond within a second. Afterwards
/// [`ClusterHandle::fitness`] includes them.
pub(crate) async fn collect(cluster: &dyn ClusterHandle) -> Vec<(NodeId, Option<NodeReport>)> {
    let responses =
        request::ask_others(cluster, &request::encode(FrameType::NodeReport, &())).await.into_iter();
    let reports: Vec<_> =
        responses.map(|(node, response)| (node, response.as_ref().and_then(decode_response))).collect();
    for (node, report) in &reports {
        cluster.record_statement(*node, report.as_ref().map(NodeReport::statement));
    }
    reports
}

/// Responds to a request with the report of this node. Returns `None` for other frames.
pub(crate) fn handle_frame(report: &NodeReport, frame: &Bytes) -> Option<Bytes> {
    request::decode::<()>(FrameType::NodeReport, frame)?;
    Some(forward_frame::encode(report, &Bytes::new()))
}

fn decode_response(frame: &Bytes) -> Option<NodeReport> {
    forward_frame::decode(frame).ok().map(|(report, _)| report)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fitness::Cause;

    #[test]
    fn the_encoding_of_requests_and_responses_is_stable() {
        let request = request::encode(FrameType::NodeReport, &());
        assert_eq!(request, [&[0x4e_u8, 1, 0, 0, 0, 4][..], &b"null"[..]].concat());
        assert_eq!(request::decode::<()>(FrameType::NodeReport, &request), Some(()));

        let report =
            NodeReport { free_disk: Some(7), secret_keys: vec!["0a0b0c0d".into()], ..NodeReport::default() };
        let response = forward_frame::encode(&report, &Bytes::new());
        let head = br#"{"free_disk":7,"secret_keys":["0a0b0c0d"],"fitness":{"unfit":null,"settings":{}}}"#;
        assert_eq!(response, [&[1, 0, 0, 0, head.len() as u8][..], &head[..]].concat());
        assert_eq!(decode_response(&response), Some(report));
        let later = forward_frame::encode(&serde_json::json!({"other": 1}), &Bytes::new());
        assert_eq!(decode_response(&later), Some(NodeReport::default()));
    }

    #[test]
    fn the_encoding_of_the_fitness_is_stable_and_open_to_new_causes() {
        let unfit = Unfit { cause: Cause::SecretsKey, unreadable_secrets: 2, detail: "why".into() };
        let settings = SharedSettings::new([("smtp.port", serde_json::json!(25))]);
        let fitness = FitnessReport { unfit: Some(unfit), settings };
        let head =
            serde_json::to_string(&NodeReport { fitness, ..NodeReport::default() }).expect("it is JSON");
        assert_eq!(
            head,
            r#"{"free_disk":null,"secret_keys":[],"fitness":{"unfit":{"cause":"secrets_key","unreadable_secrets":2,"detail":"why"},"settings":{"smtp.port":"7305513a"}}}"#
        );
        let verdict =
            |head: &str| serde_json::from_str::<NodeReport>(head).expect("a report").statement().verdict;
        let later = verdict(&head.replace("secrets_key", "gremlins"));
        assert!(matches!(later, Verdict::Unfit(Unfit { cause: Cause::Other, .. })), "{later:?}");
        assert_eq!(verdict(r#"{"fitness":{}}"#), Verdict::Fit);
    }
}
