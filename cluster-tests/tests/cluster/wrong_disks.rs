//! Nodes start with disks that are not theirs, or not current: of an earlier cluster, old copies, clones, and empty
//! ones.

use std::time::Duration;

use campanile_cluster_tests::binary::{CommandOutput, campanile, run_to_end};
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::wait::wait_for;
use campanile_testkit::ports::Reserved;
use campanile_testkit::seed::Seed;
use serde_json::json;

const WITHIN: Duration = Duration::from_secs(60);

async fn start(seed: Seed) -> Cluster {
    let cluster = Cluster::start(Options::new(seed)).await;
    cluster.id().await;
    cluster
}

/// Returns the leader and the two followers.
async fn roles(cluster: &mut Cluster) -> [usize; 3] {
    let leader = cluster.leader().await;
    [leader, leader % 3 + 1, (leader + 1) % 3 + 1]
}

async fn write(cluster: &Cluster, node: usize, name: &str) {
    let (path, body) =
        (format!("/v1/schedules/w/{name}"), json!({"specs": [], "target": {"queue": {"name": "q"}}}));
    let written = async || cluster.api(node).put(&path, &body).await.ok()?.is_success().then_some(());
    wait_for("a write", WITHIN, written).await;
}

/// Returns the status of a linearizable read, or 0 without a response.
async fn read(cluster: &Cluster, node: usize, name: &str) -> u16 {
    cluster.api(node).get(&format!("/v1/schedules/w/{name}")).await.map_or(0, |response| response.status)
}

/// Waits until `cluster status` on this node prints a text.
async fn status_with(cluster: &Cluster, node: usize, text: &str) -> CommandOutput {
    wait_for(text, WITHIN, async || {
        let mut command =
            campanile(["cluster", "status", "--timeout", "2s", "--endpoint", &cluster.url(node)]);
        command.env("CAMPANILE_TOKEN_FILE", cluster.token_file());
        Some(run_to_end(command))
            .filter(|output| output.stdout.contains(text) || output.stderr.contains(text))
    })
    .await
}

/// Lets the followers among these nodes probe the others, so that they know how far each log is.
async fn probed_by(cluster: &Cluster, nodes: &[usize]) {
    for node in nodes {
        status_with(cluster, *node, "3 of 3 nodes are up").await;
    }
}

async fn term(cluster: &Cluster, node: usize) -> u64 {
    wait_for("the term", WITHIN, async || cluster.status(node).await?["term"].as_u64()).await
}

/// Makes the node with this id the leader.
async fn lead(cluster: &mut Cluster, node: usize, id: u64) {
    wait_for("its leadership", WITHIN, async || {
        drop(run_to_end(cluster.command(&["cluster", "transfer", "--to", &id.to_string()])));
        (cluster.leader().await == node).then_some(())
    })
    .await;
}

async fn logged(cluster: &Cluster, node: usize, text: &str) {
    wait_for(text, WITHIN, async || cluster.output(node).contains(text).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_of_an_earlier_cluster_is_rejected_and_both_sides_say_so() {
    let mut cluster = start(Seed::from_environment()).await;
    let earlier = cluster.id().await;
    for number in 0..3 {
        // A higher term, if the transfer succeeds.
        drop(run_to_end(cluster.command(&["cluster", "transfer"])));
        write(&cluster, 1, &format!("earlier{number}")).await;
    }
    let disk = cluster.kill_and_copy(3);
    cluster.node_numbers().for_each(|node| cluster.wipe(node));
    cluster.node_numbers().for_each(|node| cluster.spawn(node));
    cluster.wait_ready().await;
    let later = cluster.id().await;
    write(&cluster, 1, "before").await;

    cluster.replace_data(3, disk.path());
    cluster.spawn(3);
    for node in [1, 2] {
        let status = status_with(&cluster, node, "foreign").await;
        status_with(&cluster, node, "Firings are being committed. 2 of 3 nodes are up: no other").await;
        assert!(status.stdout.contains(&earlier) && status.stdout.contains(&later), "{status}");
    }
    assert_eq!(status_with(&cluster, 3, "most nodes belong to another cluster").await.code, Some(6));
    for node in cluster.node_numbers() {
        logged(&cluster, node, "the nodes belong to different clusters").await;
    }
    write(&cluster, 2, "after").await;
    assert_eq!([read(&cluster, 1, "before").await, read(&cluster, 3, "after").await], [200, 503]);
    assert!(cluster.node_numbers().all(|node| cluster.is_running(node) && !cluster.has_set_aside(node)));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_node_that_hears_of_two_clusters_joins_neither() {
    let seed = Seed::from_environment();
    let mut cluster = Cluster::prepare(Options::new(seed)).await;
    for node in [1, 2] {
        cluster.forget_peers(node);
        cluster.spawn(node);
    }
    let ids = [cluster.cluster_id_at(1).await, cluster.cluster_id_at(2).await];
    cluster.spawn(3);
    let status = status_with(&cluster, 3, "has heard of several clusters").await;
    for id in &ids {
        assert!(status.stderr.contains(id), "{status}");
        logged(&cluster, 3, id).await;
    }
    for node in [1, 2] {
        assert_eq!(cluster.wait_status(node).await["nodes"].as_array().unwrap().len(), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_with_an_old_copy_stops_and_joins_again_once_a_majority_runs_without_it() {
    let mut cluster = start(Seed::from_environment()).await;
    let [leader, reverted, other] = roles(&mut cluster).await;
    let (id, copy) = (cluster.id_of(reverted).await, cluster.kill_and_copy(reverted));
    cluster.spawn(reverted);
    write(&cluster, leader, "new").await;
    wait_for("the write", WITHIN, async || (read(&cluster, reverted, "new").await == 200).then_some(()))
        .await;
    write(&cluster, reverted, "newer").await;
    probed_by(&cluster, &[leader, other]).await;

    cluster.replace_data(reverted, copy.path());
    cluster.spawn(reverted);
    assert_eq!(cluster.exit_code(reverted).await, Some(1));
    assert!(cluster.output(reverted).contains("the log of this node went back"));
    status_with(&cluster, leader, "was started from an old copy").await;
    cluster.kill(other);
    cluster.spawn(reverted);
    status_with(&cluster, reverted, "joins under a new id when a majority of the others runs").await;
    assert!(!cluster.has_set_aside(reverted));

    cluster.spawn(other);
    wait_for("a new id", WITHIN, async || cluster.replaced(reverted, id).await).await;
    assert!(cluster.has_set_aside(reverted));
    assert_eq!(read(&cluster, reverted, "newer").await, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_returns_with_an_old_copy_is_found_out_by_the_next_one() {
    let mut cluster = start(Seed::from_environment()).await;
    let [reverted, one, other] = roles(&mut cluster).await;
    let (id, copy) = (cluster.id_of(reverted).await, cluster.kill_and_copy(reverted));
    cluster.spawn(reverted);
    lead(&mut cluster, reverted, id).await;
    for number in 0..20 {
        write(&cluster, reverted, &format!("new{number}")).await;
    }
    probed_by(&cluster, &[one, other]).await;
    cluster.replace_data(reverted, copy.path());
    cluster.spawn(reverted);
    assert_eq!(cluster.exit_code(reverted).await, Some(1));
    assert!(cluster.output(reverted).contains("the log of this node went back"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_entries_the_majority_has_lost_stops_before_it_answers_a_read() {
    lose_entries_of_the_first_leader(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_stops_if_the_majority_follows_a_second_leader_of_its_term() {
    lose_entries_of_the_first_leader(true).await;
}

/// A follower confirms writes, and returns with an old copy. If it `leads` meanwhile, it also forgets that election.
async fn lose_entries_of_the_first_leader(leads: bool) {
    let mut cluster = start(Seed::from_environment()).await;
    let [leader, reverted, behind] = roles(&mut cluster).await;
    let (id, copy) = (cluster.id_of(reverted).await, cluster.kill_and_copy(reverted));
    // With this entry, `behind` wins the election among the two.
    write(&cluster, leader, "kept").await;
    cluster.kill(behind);
    cluster.spawn(reverted);
    if leads {
        lead(&mut cluster, reverted, id).await;
    }
    for number in 0..20 {
        write(&cluster, leader, &format!("lost{number}")).await;
    }
    let lost_term = term(&cluster, leader).await;
    cluster.kill(leader);
    cluster.replace_data(reverted, copy.path());
    cluster.spawn(reverted);
    cluster.spawn(behind);
    write(&cluster, behind, "new").await;
    // With a higher term, the returning node would win the next election, and the other two would stop.
    wait_for("the term of the lost entries", WITHIN, async || {
        let is_reached = term(&cluster, behind).await >= lost_term;
        if !is_reached {
            drop(run_to_end(cluster.command(&["cluster", "transfer"])));
        }
        is_reached.then_some(())
    })
    .await;

    cluster.spawn(leader);
    wait_for("the stop of the node", WITHIN, async || {
        let status = read(&cluster, leader, "new").await;
        assert!(matches!(status, 0 | 503), "{status}");
        (!cluster.is_running(leader)).then_some(())
    })
    .await;
    assert_eq!(cluster.exit_code(leader).await, Some(2));
    assert!(cluster.output(leader).contains("keep a copy of this data directory"));
    assert!(cluster.node_numbers().all(|node| !cluster.has_set_aside(node)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_of_a_running_node_stops_and_its_original_says_so() {
    let mut cluster = start(Seed::from_environment()).await;
    let [_, original, clone] = roles(&mut cluster).await;
    let copy = cluster.kill_and_copy(original);
    cluster.spawn(original);
    cluster.wait_ready_of(original).await;
    cluster.replace_data(clone, copy.path());
    cluster.spawn(clone);
    assert_eq!(cluster.exit_code(clone).await, Some(2));
    assert!(cluster.output(clone).contains("the data directory is a copy of that of node"));
    logged(&cluster, original, "it has a copy of the data of this node").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_at_a_new_address_names_both_addresses_and_the_remedy_works() {
    let mut cluster = start(Seed::from_environment()).await;
    let [leader, moved, _] = roles(&mut cluster).await;
    let (id, old, port) = (cluster.id_of(moved).await, cluster.peer_address(moved), Reserved::take());
    let new = port.address.to_string();
    let peers: Vec<_> =
        cluster.node_numbers().map(|node| cluster.peer_address(node).replace(&old, &new)).collect();
    let values = json!({"peer": {"listen": new, "advertise": new}, "cluster": {"peers": peers}});
    cluster.kill(moved);
    cluster.configure(moved, &toml::Table::try_from(values).unwrap());
    cluster.spawn(moved);
    let change = format!("node {id} is at {new}, but the cluster knows it at {old}");
    logged(&cluster, moved, &change).await;
    status_with(&cluster, moved, &change).await;

    cluster.kill(moved);
    let remove = ["cluster", "remove", &id.to_string(), "--endpoint", &cluster.url(leader)];
    let removed = run_to_end(cluster.command(&remove));
    assert_eq!(removed.code, Some(0), "{}", removed.stderr);
    cluster.wipe(moved);
    cluster.spawn(moved);
    status_with(&cluster, moved, "3 of 3 nodes are up").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_the_loss_of_two_disks_every_node_names_the_recovery() {
    let mut cluster = start(Seed::from_environment()).await;
    cluster.wipe(1);
    cluster.wipe(2);
    cluster.spawn(1);
    cluster.spawn(2);
    let text =
        "1 of 3 nodes is up: no jobs run, because most nodes have lost their data; restore the cluster";
    assert_eq!(status_with(&cluster, 3, text).await.code, Some(6));
    status_with(&cluster, 1, "restore the cluster from a backup of one that has not").await;
}
