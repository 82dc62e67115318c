//! Nodes fail while commands run.

use std::fs;

use campanile_cluster_tests::process::Process;
use campanile_cluster_tests::wait::wait_for;

use super::site::{Rule, Site, WITHIN, outlast_lease};

#[tokio::test(flavor = "multi_thread")]
async fn a_command_survives_the_leader_and_its_output_survives_the_node_that_stores_it() {
    let mut site = Site::start(3).await;
    let _worker = site.worker("a", &["--ttl", "20s"]);
    let job = site.run("job", Rule::Exclusive).await;
    let leader = site.cluster.leader().await;
    site.cluster.kill(leader);
    site.cluster.leader().await;
    site.assert_ran_once(&job, "a").await;
    site.cluster.spawn(leader);
    site.cluster.wait_ready().await;

    let whole = site.logs(&job);
    let has_outputs = |node: &usize| {
        fs::read_dir(site.cluster.data(*node).join("outputs")).is_ok_and(|files| files.count() > 0)
    };
    let storing = site.cluster.node_numbers().filter(|node| *node != leader).find(has_outputs).unwrap();
    site.cluster.kill(storing);
    site.cluster.leader().await;
    let end = site.logs(&job);
    assert!(end.contains(" bytes left out]") && end.ends_with("1000\nlast\n"), "{end}");
    site.cluster.spawn(storing);
    site.cluster.wait_ready().await;
    wait_for("the whole output", WITHIN, async || (site.logs(&job) == whole).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_its_supervisors_and_a_followed_ledger_leave_a_suspended_node() {
    let mut site = Site::start(3).await;
    site.cluster.make_leader(3).await;
    let endpoints = [3, 2, 1].map(|node| site.cluster.url(node)).join(",");
    let _worker = site.worker_at(&endpoints, "a", &["--ttl", "10m"]);
    let tail = site.cluster.command(&["ledger", "tail", "--follow", "--endpoint", &endpoints]);
    let tail = Process::start(tail, &site.folder.path().join("tail.log")).unwrap();
    let before = site.run("before", Rule::Exclusive).await;

    site.cluster.pause(3);
    let during = site.run("during", Rule::AtMostOnce).await;
    for job in [&before, &during] {
        job.release();
        assert_eq!(site.attempts(job, "succeeded").await, ["a succeeded"]);
        assert_eq!(job.journal(), ["start 1", "end 1"]);
    }
    wait_for("the new rows", WITHIN, async || tail.output().contains("t/during").then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_that_is_longer_than_a_lease_stops_only_exclusive_commands_and_repeats_no_success() {
    let mut site = Site::start(3).await;
    let _workers = [site.worker("a", &[]), site.worker("patient", &["--queue", "patient", "--ttl", "10m"])];
    let continuing = [site.run("allow", Rule::Overlapping).await, site.run("once", Rule::AtMostOnce).await];
    let with_long_lease = site.run_in("patient", "long-lease", Rule::Exclusive).await;
    let ending = [
        site.run("allow-ends", Rule::Overlapping).await,
        site.run("once-ends", Rule::AtMostOnce).await,
        site.run("skip-ends", Rule::Exclusive).await,
    ];
    let exclusive = site.run("skip", Rule::Exclusive).await;

    site.cluster.kill_all();
    ending.iter().for_each(|job| job.release());
    outlast_lease().await;
    assert_eq!(exclusive.journal(), ["start 1", "term 1"]);
    site.cluster.node_numbers().for_each(|node| site.cluster.spawn(node));
    site.cluster.wait_ready().await;

    exclusive.noted("start 2").await;
    exclusive.release();
    assert_eq!(site.attempts(&exclusive, "succeeded").await, ["a timed_out", "a succeeded"]);
    assert_eq!(exclusive.journal(), ["start 1", "term 1", "start 2", "end 2"]);
    for job in ending.iter().chain(&continuing) {
        site.assert_ran_once(job, "a").await;
    }
    site.assert_ran_once(&with_long_lease, "patient").await;
}
