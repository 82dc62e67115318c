//! The restore of the manual: nothing runs twice without the operator's word.

use std::collections::BTreeSet;
use std::path::Path;

use campanile_cluster_tests::binary::{self, CommandOutput, run_to_end};
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::receiver::{Receiver, now};
use campanile_cluster_tests::schedule_fixtures;
use campanile_cluster_tests::seed::Seed;
use campanile_cluster_tests::wait::wait_for;
use serde_json::json;

use super::{FOUNDER, WITHIN, members, take};

#[tokio::test(flavor = "multi_thread")]
async fn a_held_cluster_repeats_only_what_the_operator_asks_for() {
    let receiver = Receiver::start().await;
    let mut cluster = Cluster::start(Options::new(Seed::from_environment())).await;
    let jobs = ["at_most_once", "at_least_once"].map(|delivery| {
        schedule_fixtures::every(&format!("gap/{delivery}"), "1s", &receiver.url("/"))
            .with(&json!({ "delivery": delivery, "catch_up": { "mode": "all", "window": "1h" } }))
    });
    schedule_fixtures::create_all(&cluster.api(1), &jobs).await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    take(&cluster, &file);
    both_run(&receiver).await;

    for (choice, repeated) in [("--skip", vec![]), ("--run", vec!["gap/at_least_once"])] {
        cluster.kill_all();
        let printed = restore(&mut cluster, &file).await;
        assert!(
            printed.stdout.contains("may run twice") && printed.stdout.contains("not started"),
            "{printed}"
        );
        let before = receiver.calls();

        // The hold outlives a leader.
        let leader = cluster.leader().await;
        cluster.kill(leader);
        cluster.spawn(leader);
        cluster.wait_ready().await;
        let listed = run(&cluster, &["cluster", "release"]);
        assert!(listed.stdout.contains("gap/at_most_once") && listed.stderr.contains("is held"), "{listed}");
        wait_for("the status to name the hold", WITHIN, async || {
            let status = run_to_end(cluster.command(&["status"])).stdout;
            (status.starts_with("No jobs start.") && status.contains("$ campanile cluster release"))
                .then_some(())
        })
        .await;
        let edit = run_to_end(cluster.command(&["freeze", "put", "restore", "--for", "1s"]));
        assert!(edit.code != Some(0) && edit.stderr.contains("campanile cluster release"), "{edit}");
        assert_eq!(receiver.calls().len(), before.len(), "a held cluster starts nothing");

        run(&cluster, &["cluster", "release", choice]);
        both_run(&receiver).await;
        let known: BTreeSet<&str> = before.iter().map(|call| &*call.firing).collect();
        let later = receiver.calls().split_off(before.len());
        let twice: BTreeSet<&str> =
            later.iter().filter(|call| known.contains(&*call.firing)).map(|call| &*call.schedule).collect();
        assert_eq!(Vec::from_iter(twice), repeated, "{choice}");
        run(&cluster, &["verify"]);
    }
}

/// Waits until each job has had two calls for times from now on.
async fn both_run(receiver: &Receiver) {
    let from = Some(now());
    wait_for("both jobs to run", WITHIN, async || {
        let calls = receiver.calls();
        let runs = |job: &str| {
            calls.iter().filter(|call| call.schedule.ends_with(job) && call.scheduled_at > from).count() >= 2
        };
        (runs("at_most_once") && runs("at_least_once")).then_some(())
    })
    .await;
}

async fn restore(cluster: &mut Cluster, file: &Path) -> CommandOutput {
    cluster.node_numbers().for_each(|node| cluster.wipe(node));
    let data = cluster.data(FOUNDER).to_str().unwrap();
    let output = run_to_end(binary::campanile(["restore", file.to_str().unwrap(), "--data", data, "--hold"]));
    assert_eq!(output.code, Some(0), "{output}");
    cluster.node_numbers().for_each(|node| cluster.spawn(node));
    cluster.wait_ready().await;
    members(cluster, 3).await;
    output
}

fn run(cluster: &Cluster, words: &[&str]) -> CommandOutput {
    let output = run_to_end(cluster.command(words));
    assert_eq!(output.code, Some(0), "{output}");
    output
}
