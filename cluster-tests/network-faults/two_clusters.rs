//! The founders of a cluster that has grown start with empty disks while they are cut off, and create a second cluster.

use campanile_cluster_tests::wait::wait_for;
use serde_json::json;

use crate::lab::{Lab, WITHIN, wait};

const FOUNDERS: [usize; 3] = [1, 2, 3];

/// Returns a cluster under load to which these nodes were added, and whose leader is the first of them.
async fn grown_by(added: &[usize]) -> Lab {
    let mut lab = Lab::prepare(FOUNDERS.len() + added.len()).await;
    for node in lab.cluster.node_numbers() {
        lab.cluster.set_peers(node, &Vec::from_iter(1..=node.max(3)));
    }
    lab.start(&FOUNDERS).await;
    lab.load().await;
    for node in added {
        lab.start(&[*node]).await;
        wait_for("its vote", WITHIN, async || {
            let status = lab.cluster.status(*node).await?;
            let voters = status["nodes"].as_array()?.iter().filter(|member| member["role"] != "learner");
            (voters.count() == *node).then_some(())
        })
        .await;
    }
    let first = lab.cluster.id_of(added[0]).await.to_string();
    wait_for("the transfer", WITHIN, async || {
        lab.run_on(added[0], &["cluster", "transfer", "--to", &first]);
        (lab.cluster.leader().await == added[0]).then_some(())
    })
    .await;
    lab
}

/// Creates the second cluster, and heals the network. Returns the ids of both.
async fn found_again(lab: &mut Lab, added: &[usize]) -> [String; 2] {
    lab.network.cut(&FOUNDERS, added);
    FOUNDERS.iter().for_each(|node| lab.cluster.wipe(*node));
    lab.start(&FOUNDERS).await;
    let ids = [lab.cluster.cluster_id_at(added[1]).await, lab.cluster.cluster_id_at(1).await];
    lab.network.heal();
    ids
}

/// The founders were removed. Then the first added node loses its disk, and its list of peers names them.
pub(crate) async fn moved_and_wiped() -> String {
    let mut lab = grown_by(&[4, 5, 6]).await;
    for id in ["1", "2", "3"] {
        assert_eq!(lab.run_on(4, &["cluster", "remove", id]).code, Some(0));
    }
    let ids = found_again(&mut lab, &[4, 5, 6]).await;
    lab.cluster.wipe(4);
    lab.cluster.spawn(4);
    let names_both =
        async || ids.iter().all(|id| lab.cluster.output(4).contains(&format!("{id} at "))).then_some(());
    wait_for("both clusters in its log", WITHIN, names_both).await;
    let body = json!({"specs": [], "target": {"queue": {"name": "q"}}});
    assert_eq!(lab.cluster.api(4).put("/v1/schedules/w/a", &body).await.unwrap().status, 503);

    lab.cluster.kill(4);
    lab.cluster.set_peers(4, &[4, 5, 6]);
    lab.start(&[4]).await;
    lab.cluster.keep_only(&[4, 5, 6]);
    lab.check().await
}

/// The founders are still members, so the first cluster has lost its majority.
pub(crate) async fn grown() -> String {
    let mut lab = grown_by(&[4, 5]).await;
    found_again(&mut lab, &[4, 5]).await;
    wait(8.0).await;
    for node in [4, 5] {
        let status = lab.run_on(node, &["cluster", "status"]);
        assert!(
            status.stdout.starts_with("2 of 5 nodes are up: no jobs run") && status.code == Some(6),
            "{status}"
        );
    }
    let status = lab.run_on(1, &["cluster", "status"]);
    assert!(status.stdout.starts_with("Firings are being committed. 3 of 3 nodes are up"), "{status}");
    assert!(
        lab.cluster
            .node_numbers()
            .all(|node| lab.cluster.is_running(node) && !lab.cluster.has_set_aside(node))
    );
    "the second cluster runs, and the first says that it needs a restore".into()
}
