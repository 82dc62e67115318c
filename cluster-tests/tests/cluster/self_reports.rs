//! The cluster reports its own problems and their ends, and `campanile status` shows them.

use std::time::Duration;

use campanile_cluster_tests::binary::{campanile, run_to_end};
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::receiver::Receiver;
use campanile_cluster_tests::wait::poll_until;
use campanile_testkit::receiver::Receiver as Inbox;
use campanile_testkit::seed::Seed;
use serde_json::{Value, json};

const WITHIN: Duration = Duration::from_secs(60);

/// A cluster with one job that works, and with a recipient.
pub(super) struct Site {
    pub(super) cluster: Cluster,
    inbox: Inbox,
    _receiver: Receiver,
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_leader_is_reported_and_a_job_that_works_is_not() {
    let mut site = Site::start(3).await;
    let leader = site.cluster.leader().await;
    let lost = format!("({}) is not up", site.cluster.peer_address(leader));
    site.cluster.kill(leader);
    site.wait_for_event("cluster_problem", &lost).await;
    site.status(9, &lost).await;
    site.cluster.spawn(leader);
    site.wait_for_event("cluster_recovered", &lost).await;
    site.status(0, "3 of 3 nodes are up").await;
    let events = site.events();
    assert!(events.iter().all(|event| event.starts_with("campanile/cluster")), "{events:#?}");

    site.cluster.kill(2);
    site.cluster.kill(3);
    site.status(6, "No jobs run. 1 of 3 nodes is up").await;
    site.cluster.spawn(2);
    site.cluster.spawn(3);
    site.status(0, "Jobs run.").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn low_disks_are_reported_while_they_stop_all_jobs_and_are_an_outage_afterwards() {
    let mut site = Site::start(1).await;
    site.restart_with_limit("1048576GiB");
    site.wait_for_event("cluster_problem", "no jobs run").await;
    site.wait_for_event("cluster_problem", "the disk of node 1").await;
    site.wait_for_event("t/often missing", "the cluster has not started it").await;
    site.status(6, "the disk of node 1").await;
    let during = site.cluster.wait_status(1).await["clock"].as_str().unwrap().to_owned();

    site.restart_with_limit("1MiB");
    site.wait_for_event("cluster_recovered", "no jobs run").await;
    site.wait_for_event("t/often recovered", "").await;
    site.status(0, "1 healthy, 0 unhealthy").await;
    let outages = site.cluster.api(1).get("/v1/outages").await.unwrap().body;
    let stop = &outages["items"][0];
    assert!(stop["from"].as_str() < Some(&during) && stop["length_ms"].as_u64() > Some(5_000), "{outages:#}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_fails_is_reported_and_is_not_in_the_status_of_a_team() {
    let site = Site::start(1).await;
    let below_a_file = site.cluster.token_file().join("backups");
    let backup = json!({ "specs": [{ "every": "2s" }], "target": { "backup": { "to": below_a_file } }, "retry": { "max_attempts": 1 } });
    assert!(site.cluster.api(1).put("/v1/schedules/ops/backup", &backup).await.unwrap().is_success());
    site.wait_for_event("ops/backup failed", "").await;
    site.status(9, "ops/backup").await;

    let token =
        run_to_end(site.cluster.command(&["token", "create", "team", "--scope", "read", "--namespace", "t"]));
    let file = site.cluster.token_file().with_file_name("team.token");
    std::fs::write(&file, token.stdout).unwrap();
    let of_team = run_to_end(campanile([
        "status",
        "--endpoint",
        &site.cluster.url(1),
        "--token-file",
        file.to_str().unwrap(),
    ]));
    assert!(of_team.code == Some(0) && of_team.stdout.contains("1 healthy, 0 unhealthy"), "{of_team}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clock_that_stops_all_jobs_is_one_problem_of_the_cluster() {
    for days in [365, -1] {
        let site = Site::start(1).await;
        site.cluster.set_both_clocks(1, days * 86_400_000);
        site.wait_for_event("cluster_problem", "no jobs run").await;
        site.wait_for_event("cluster_problem", "node 1 is not ready").await;
        let events = site.events();
        assert!(events.iter().all(|event| event.starts_with("campanile/cluster")), "{events:#?}");
    }
}

impl Site {
    pub(super) async fn start(nodes: usize) -> Self {
        let options = Options {
            nodes,
            reports_early: true,
            movable_clocks: true,
            ..Options::new(Seed::from_environment())
        };
        let (receiver, cluster) = (Receiver::start().await, Cluster::start(options).await);
        let inbox = Inbox::start(|_| ());
        let recipient = json!({ "webhook": format!("{}/", inbox.url()) });
        cluster.id().await;
        assert!(cluster.api(1).put("/v1/recipients", &recipient).await.unwrap().is_success());
        let job =
            json!({ "specs": [{ "every": "1s" }], "target": { "webhook": { "url": receiver.url("/") } } });
        assert!(cluster.api(1).put("/v1/schedules/t/often", &job).await.unwrap().is_success());
        Self { cluster, inbox, _receiver: receiver }
    }

    /// Returns each event as `schedule kind: reason`.
    fn events(&self) -> Vec<String> {
        let line =
            |it: &Value| format!("{} {}: {}", it["schedule"], it["kind"], it["reason"]).replace('"', "");
        let messages = self.inbox.requests();
        messages.iter().flat_map(|message| message.body["events"].as_array().unwrap()).map(line).collect()
    }

    fn restart_with_limit(&mut self, limit: &str) {
        self.cluster.kill(1);
        self.cluster.configure(1, &toml::toml! { watchdog.min_free_disk = limit });
        self.cluster.spawn(1);
    }

    pub(super) async fn wait_for_event(&self, kind: &str, text: &str) {
        let has = || self.events().iter().any(|event| event.contains(kind) && event.contains(text));
        assert!(
            poll_until(WITHIN, async || has().then_some(())).await.is_some(),
            "{kind} {text}: {:#?}",
            self.events()
        );
    }

    pub(super) async fn status(&self, code: i32, text: &str) {
        let status = || run_to_end(self.cluster.command(&["status"]));
        let right = async || Some(status()).filter(|it| it.code == Some(code) && it.stdout.contains(text));
        assert!(poll_until(WITHIN, right).await.is_some(), "{code} {text}: {}", status());
    }
}
