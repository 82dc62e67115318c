//! Removing nodes, and a cluster without a majority, through the command line.

use std::time::Duration;

use campanile_cluster_tests::binary::run_to_end;
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::receiver::Receiver;
use campanile_cluster_tests::{schedule_fixtures, wait::wait_for};
use campanile_raft::REMOVED;
use campanile_testkit::seed::Seed;

/// Waits for a new firing.
async fn fires(receiver: &Receiver) {
    let calls = receiver.count();
    let what = "firings while members change";
    wait_for(what, Duration::from_secs(30), async || (receiver.count() > calls + 2).then_some(())).await;
}

/// Checks that a removed node exits with code 2 and a reason, also when it is started again.
async fn assert_exits_permanently(cluster: &mut Cluster, node: usize) {
    for times in 1..=2 {
        assert_eq!(cluster.exit_code(node).await, Some(2), "{}", cluster.output(node));
        let message = format!("error: {REMOVED}");
        assert_eq!(cluster.output(node).lines().filter(|line| *line == message).count(), times);
        cluster.spawn(node);
    }
    assert_eq!(cluster.exit_code(node).await, Some(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_nodes_exit_permanently_and_the_last_node_keeps_running() {
    let (seed, receiver) = (Seed::from_environment(), Receiver::start().await);
    let mut cluster = Cluster::start(Options { nodes: 4, ..Options::new(seed) }).await;
    let ticking = [schedule_fixtures::every("ticking/one", "1s", &receiver.url("/"))];
    schedule_fixtures::create_all(&cluster.api(1), &ticking).await.unwrap();
    let leader = cluster.leader().await;
    let followers: Vec<usize> = cluster.node_numbers().filter(|node| *node != leader).collect();
    let mut ids = vec![0];
    for node in cluster.node_numbers() {
        ids.push(cluster.id_of(node).await);
    }

    // Remove a node that is down, one that runs, and the leader.
    cluster.kill(followers[0]);
    for removed in [followers[0], followers[1], leader] {
        // The leader refuses while one of the remaining nodes has been silent for a second.
        let arguments = ["cluster", "remove", &ids[removed].to_string()];
        let output =
            cluster.wait_for_command(&arguments, |output| !output.stderr.contains("remaining voters")).await;
        assert_eq!(output.code, Some(0), "{output}");
        if removed == followers[0] {
            cluster.spawn(removed);
        }
        fires(&receiver).await;
        assert_exits_permanently(&mut cluster, removed).await;
    }
    fires(&receiver).await;

    // The last node cannot transfer its leadership and keeps running.
    let last = ids[followers[2]];
    for arguments in [&["cluster", "transfer"][..], &["cluster", "transfer", "--to", &last.to_string()]] {
        let output = run_to_end(cluster.command(arguments));
        assert_eq!(output.code, Some(4), "{output}");
        eprintln!("{output}");
    }
    fires(&receiver).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_status_without_a_majority_shows_no_leader_and_the_missing_nodes() {
    let mut cluster = Cluster::start(Options::new(Seed::from_environment())).await;
    let leader = cluster.leader().await;
    assert_eq!(run_to_end(cluster.command(&["cluster", "status"])).code, Some(0));
    let missing: Vec<usize> = cluster.node_numbers().filter(|node| *node != leader).collect();
    missing.iter().for_each(|node| cluster.kill(*node));
    let status = || run_to_end(cluster.command(&["cluster", "status"]));
    let notices = async || Some(status()).filter(|output| output.code == Some(6));
    let message = wait_for("the leader to notice", Duration::from_secs(30), notices).await.stderr;
    assert!(message.contains("no leader: there is no quorum (missing: "), "{message}");
    assert!(missing.iter().all(|node| message.contains(&cluster.peer_address(*node))), "{message}");
    wait_for("the metrics to say so", Duration::from_secs(30), async || {
        let metrics = cluster.api(leader).get("/metrics").await.unwrap().body.to_string();
        (metrics.contains("campanile_is_leader 0") && metrics.contains("campanile_has_quorum 0"))
            .then_some(())
    })
    .await;
    cluster.spawn(missing[0]);
    cluster.wait_ready_of(missing[0]).await;
    assert_eq!(run_to_end(cluster.command(&["cluster", "status"])).code, Some(0));
}
