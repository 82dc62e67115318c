//! Measures how long nothing fires after the leader is killed.
//!
//! 100 schedules fire every second, 10 ms apart, so that the next scheduled time is at most 10 ms away. There are two
//! results: until the first call from another node arrives (`failover_*`), and until the log's time of the first
//! decision of the new leader (`failover_decided_*`).

use std::time::Duration;

use anyhow::{Context, Result};
use campanile_cluster_tests::ledger_reader::{Ledger, LedgerEvent};
use campanile_cluster_tests::receiver::{Receiver, now};
use campanile_cluster_tests::{schedule_fixtures, wait::wait_for};
use campanile_core::primitives::time::Timestamp;

use crate::Plan;
use crate::cluster_fixture::ClusterFixture;
use crate::load;
use crate::report::Report;

const SCHEDULES: u64 = 100;
const KILLS: usize = 10;
const FOUND_WITHIN: Duration = Duration::from_secs(30);

pub(crate) async fn measure(plan: &Plan, report: &mut Report) -> Result<()> {
    let receiver = Receiver::start().await;
    let mut fixture = ClusterFixture::set(plan, toml::Table::new()).await?;
    let (api, url) = (fixture.leader_api().await, receiver.url("/"));
    let schedules = (0..SCHEDULES).map(move |n| {
        schedule_fixtures::schedule(&format!("fine/n{n}"), &schedule_fixtures::every_second(n * 10), &url)
    });
    load::create(&api, schedules).await?;

    let mut rng = plan.seed.rng("failover");
    let kills = if plan.quick { 2 } else { KILLS };
    let (mut arrived, mut at) = (Vec::new(), Vec::new());
    for kill in 1..=kills {
        settle(&receiver, rng.between(Duration::from_secs(1), Duration::from_secs(3))).await;
        let leader = fixture.cluster.leader().await;
        let id = fixture.cluster.status(leader).await.context("the leader answers")?["node"].to_string();
        let killed_at = now();
        fixture.cluster.kill(leader);
        let first = first_call(&receiver, &id, killed_at).await;
        println!(
            "   kill {kill:>2}: node {leader}, first call of another after {} ms",
            first.since(killed_at).as_millis()
        );
        arrived.push(first.since(killed_at).as_millis() as f64);
        at.push(killed_at);
        fixture.cluster.spawn(leader);
        fixture.cluster.wait_ready().await;
    }
    let api = fixture.leader_api().await;
    let mut ledger = Ledger::default();
    ledger.read_on(&api).await?;
    let decided: Vec<f64> = at.iter().filter_map(|killed_at| first_decision(&ledger, *killed_at)).collect();

    let how =
        format!("kill -9 to the first call from another node; 100 every 1s, 10 ms apart; {kills} kills");
    report.add("failover_median_ms", "ms", arrived.clone(), how);
    report.add("failover_max_ms", "ms", vec![arrived.into_iter().fold(0.0, f64::max)], "the longest of them");
    report.add(
        "failover_decided_median_ms",
        "ms",
        decided,
        "kill -9 to the log's time of the first decision by another node",
    );
    Ok(())
}

/// Waits for a random time and until calls arrive.
async fn settle(receiver: &Receiver, span: Duration) {
    tokio::time::sleep(span).await;
    receiver.forget();
    wait_for("calls", FOUND_WITHIN, async || (receiver.count() > 20).then_some(())).await;
}

/// Returns when the first call arrived that another node sent after the kill.
async fn first_call(receiver: &Receiver, killed: &str, killed_at: Timestamp) -> Timestamp {
    wait_for("a call from another node", FOUND_WITHIN, async || {
        let calls = receiver.calls();
        calls
            .iter()
            .find(|call| call.received_at >= killed_at && call.node != killed)
            .map(|call| call.received_at)
    })
    .await
}

/// Returns the milliseconds from a kill to the log's time of the first decision of a new leader.
fn first_decision(ledger: &Ledger, killed_at: Timestamp) -> Option<f64> {
    let after = ledger
        .rows
        .iter()
        .skip_while(|row| !(matches!(row.event, LedgerEvent::LeaderEpoch { .. }) && row.at >= killed_at));
    let first = after.into_iter().find(|row| matches!(row.event, LedgerEvent::Fired { .. }))?;
    Some(first.at.since(killed_at).as_millis() as f64)
}
