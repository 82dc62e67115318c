//! A worker is stopped, killed or frozen, or its machine is lost, while commands run.

use campanile_cluster_tests::wait::wait_for;

use super::site::{Rule, Site, WITHIN, outlast_lease};

#[tokio::test(flavor = "multi_thread")]
async fn killing_or_freezing_a_worker_does_not_touch_its_commands() {
    let site = Site::start(1).await;
    let mut killed = site.worker("killed", &["--queue", "one"]);
    let frozen = site.worker("frozen", &["--queue", "two"]);
    let mut jobs = Vec::new();
    for (queue, worker) in [("one", "killed"), ("two", "frozen")] {
        for rule in [Rule::AtMostOnce, Rule::Overlapping, Rule::Exclusive] {
            jobs.push((site.run_in(queue, &format!("{worker}-{rule:?}"), rule).await, worker));
        }
    }
    killed.kill();
    frozen.pause();
    // One on the same machine, and one on another.
    let _others =
        [site.worker("killed", &["--queue", "one"]), site.worker("other", &["-q", "one", "-q", "two"])];
    outlast_lease().await;
    for (job, worker) in &jobs {
        site.assert_ran_once(job, worker).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn after_sigterm_a_command_finishes_while_a_new_worker_takes_other_firings() {
    let site = Site::start(1).await;
    let mut old = site.worker("a", &[]);
    let long = site.run("long", Rule::Exclusive).await;
    old.terminate();
    wait_for("the end of its requests", WITHIN, async || {
        old.output().contains("no new leases").then_some(())
    })
    .await;
    let _new = site.worker("a", &[]);
    let other = site.run("other", Rule::Exclusive).await;
    site.assert_ran_once(&other, "a").await;
    assert!(old.is_running());
    site.assert_ran_once(&long, "a").await;
    assert_eq!(old.wait_for_exit(WITHIN).await.unwrap().code(), Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_within_stops_a_command_and_detach_lets_it_finish() {
    let site = Site::start(1).await;
    let mut impatient = site.worker("impatient", &["--queue", "one", "--drain-within", "500ms"]);
    let mut detaching = site.worker("detaching", &["--queue", "two", "--detach"]);
    let stopped = site.run_in("one", "stopped", Rule::Exclusive).await;
    let left = site.run_in("two", "left", Rule::Exclusive).await;
    impatient.terminate();
    detaching.terminate();
    assert_eq!(detaching.wait_for_exit(WITHIN).await.unwrap().code(), Some(0));
    assert_eq!(impatient.wait_for_exit(WITHIN).await.unwrap().code(), Some(1));
    let _other = site.worker("other", &["-q", "one", "-q", "two"]);
    stopped.release();
    assert_eq!(site.attempts(&stopped, "succeeded").await, ["impatient failed", "other succeeded"]);
    assert_eq!(stopped.journal(), ["start 1", "term 1", "start 2", "end 2"]);
    site.assert_ran_once(&left, "detaching").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_the_loss_of_a_machine_another_worker_takes_over_unless_the_firing_runs_at_most_once() {
    let site = Site::start(1).await;
    let lost = site.worker("lost", &[]);
    let once = site.run("once", Rule::AtMostOnce).await;
    let repeated = [site.run("allow", Rule::Overlapping).await, site.run("skip", Rule::Exclusive).await];
    drop(lost);
    let _other = site.worker("other", &[]);
    for job in &repeated {
        job.release();
        assert_eq!(site.attempts(job, "succeeded").await, ["lost lease_ended", "other succeeded"]);
        assert_eq!(job.journal(), ["start 1", "start 2", "end 2"]);
    }
    assert_eq!(site.attempts(&once, "unknown").await, ["lost lease_ended"]);
    assert_eq!(once.journal(), ["start 1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_that_returns_leaves_the_result_of_an_interrupted_command_unknown() {
    let site = Site::start(1).await;
    let (spool, ttl) = (site.folder.path().join("spool"), "10m");
    let flags = ["--spool", spool.to_str().unwrap(), "--ttl", ttl];
    let lost = site.worker("a", &flags);
    let (once, repeated) =
        (site.run("once", Rule::AtMostOnce).await, site.run("skip", Rule::Exclusive).await);
    drop(lost);
    let _back = site.worker("a", &flags);
    repeated.release();
    assert_eq!(site.attempts(&repeated, "succeeded").await, ["a broken", "a succeeded"]);
    assert_eq!(site.attempts(&once, "unknown").await, ["a broken"]);
    assert_eq!(once.journal(), ["start 1"]);
}
