//! Measures the delay of a webhook that runs every second, while 2,000 workers go away that 30,000 schedules depend on.
//!
//! The cluster has a notification channel and a PagerDuty service, and a user keeps listing the incidents. The measurement
//! lasts from the last request of the workers until half a minute after all of them are reported.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use campanile_cluster_tests::receiver::{Receiver, now};
use campanile_cluster_tests::schedule_fixtures::{Schedule, every};
use serde_json::json;

use crate::cluster_fixture::ClusterFixture;
use crate::report::Report;
use crate::{Plan, load};

const WORKERS: usize = 2_000;
/// A queue can have at most 100 selections of workers.
const RACKS: usize = 90;
const SCHEDULES: usize = 30_000;
/// Workers are away after a minute.
const REPORTED_WITHIN: Duration = Duration::from_secs(180);
const AFTERWARDS: Duration = Duration::from_secs(30);

pub(crate) async fn measure(plan: &Plan, report: &mut Report) -> Result<()> {
    if plan.quick {
        println!("   left out, because a worker is away only after a minute");
        return Ok(());
    }
    let (receiver, channels) = (Receiver::start().await, Receiver::start().await);
    let (pager, chat) = (channels.url("/pager"), channels.url("/chat"));
    let extra =
        format!("pagerduty.url = '{pager}'\nnotify = [{{pagerduty = '{:032}', webhook = '{chat}'}}]", 0);
    let mut fixture = ClusterFixture::set(plan, extra.parse()?).await?;
    let api = fixture.leader_api().await;
    load::create(&api, (0..SCHEDULES).map(command)).await?;
    every("absence/webhook", "1s", &receiver.url("/")).create(&api).await?;
    for number in 0..WORKERS {
        let request = json!({"worker": format!("host-{number}"), "max": 0, "labels": {"rack": (number % RACKS).to_string()}});
        let response = api.post("/v1/queues/default/lease?permanent=true", &request).await?;
        ensure!(response.is_success(), "{}", response.body);
    }

    let (began, mut end) = (now(), Instant::now() + REPORTED_WITHIN);
    let mut slowest_list = Duration::ZERO;
    let mut is_reported = false;
    while Instant::now() < end {
        let asked = Instant::now();
        let incidents = api.get("/v1/incidents").await?.body;
        slowest_list = slowest_list.max(asked.elapsed());
        if !is_reported && incidents["items"][0]["subject"] == format!("{WORKERS} workers") {
            is_reported = true;
            end = Instant::now() + AFTERWARDS;
        }
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    ensure!(is_reported, "the workers are not reported as one incident");
    let pages = channels.calls().iter().filter(|call| call.path == "/pager").count();
    ensure!(pages == 1, "{pages} pages");

    let delays = receiver.calls().into_iter().filter_map(|call| Some((call.scheduled_at?, call.received_at)));
    let latest =
        delays.filter(|(due, _)| *due >= began).map(|(due, arrived)| arrived.since(due).as_millis()).max();
    let how = format!("{WORKERS} workers go away from {SCHEDULES} schedules");
    report.add("absence_latest_webhook_ms", "ms", vec![latest.unwrap_or(u64::MAX) as f64], how.clone());
    report.add("absence_slowest_list_ms", "ms", vec![slowest_list.as_secs_f64() * 1e3], how);
    fixture.end_undisturbed(report).await
}

/// Returns a yearly command. Some need a worker of one rack, and any worker can run the others.
fn command(number: usize) -> Schedule {
    let mut schedule = every(&format!("absence/n{number}"), "8760h", "");
    schedule.body["target"] = json!({"command": {"run": "true"}});
    if number < WORKERS {
        schedule.body["target"]["command"]["worker_labels"] = json!({"rack": (number % RACKS).to_string()});
    }
    schedule
}
