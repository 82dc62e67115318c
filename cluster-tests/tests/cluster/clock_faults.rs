//! Wrong clocks in real processes: steps forward and back, a suspended cluster, and a majority with wrong clocks. The
//! related reports (B073, B074, B076) are in `core/testscripts/reports/`.
//!
//! Whatever the clocks do, every time fires once and not early, and the log's time is never ahead of a majority of the
//! clocks. The clocks of the nodes are changed while they run; the receiver's clock is correct.

use std::time::{Duration, Instant};

use campanile_cluster_tests::binary::run_to_end;
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::collect_history::{check_after_delivery, collect_history};
use campanile_cluster_tests::history_checker::{History, check_history};
use campanile_cluster_tests::ledger_reader::{Ledger, LedgerEvent};
use campanile_cluster_tests::receiver::{Behavior, Receiver, now};
use campanile_cluster_tests::{schedule_fixtures, wait::wait_for};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::parse_timestamp;
use campanile_testkit::seed::Seed;
use serde_json::{Value, json};

const WITHIN: Duration = Duration::from_secs(30);
const SECOND: i64 = 1_000;
const HOUR: i64 = 3_600 * SECOND;
const DAY: i64 = 24 * HOUR;
const YEAR: i64 = 365 * DAY;
/// Schedules that fire every second.
const SCHEDULES: usize = 10;

/// Starts a cluster with changeable clocks and waits until it fires.
async fn ticking(seed: Seed, max_clock_ahead: &str) -> (Cluster, Receiver) {
    ticking_on(Options::new(seed), max_clock_ahead).await
}

async fn ticking_on(options: Options, max_clock_ahead: &str) -> (Cluster, Receiver) {
    let receiver = Receiver::start().await;
    let extra = format!("[cluster]\nmax_clock_ahead = \"{max_clock_ahead}\"").parse().unwrap();
    let cluster = Cluster::start(Options { movable_clocks: true, extra, ..options }).await;
    let ticking: Vec<_> = (0..SCHEDULES)
        .map(|n| schedule_fixtures::cron(&format!("ticking/n{n}"), "* * * * * *", &receiver.url("/fine")))
        .collect();
    schedule_fixtures::create_all(&cluster.api(1), &ticking).await.unwrap();
    more_calls(&receiver, 2 * SCHEDULES).await;
    (cluster, receiver)
}

async fn more_calls(receiver: &Receiver, count: usize) {
    let enough = receiver.count() + count;
    wait_for("calls", WITHIN, async || (receiver.count() >= enough).then_some(())).await;
}

/// Waits until another node leads, and returns it.
async fn successor(cluster: &mut Cluster, old: usize) -> usize {
    wait_for("a successor", WITHIN, async || cluster.leader_now().await.filter(|leader| *leader != old)).await
}

/// Waits until `GET /v1/cluster` of a node returns what is wanted.
async fn wait_for_status(
    cluster: &Cluster,
    node: usize,
    what: &str,
    wanted: impl Fn(&Value) -> bool,
) -> Value {
    let what = format!("node {node} to report {what}");
    wait_for(&what, WITHIN, async || cluster.status(node).await.filter(&wanted)).await
}

fn warns(view: &Value, text: &str) -> bool {
    view["warnings"].as_array().unwrap().iter().any(|warning| warning.as_str().unwrap().contains(text))
}

async fn passes(instant: Timestamp) {
    wait_for("time to pass", WITHIN, async || (now() >= instant).then_some(())).await;
}

async fn ledger(cluster: &Cluster, node: usize) -> Ledger {
    let mut ledger = Ledger::default();
    ledger.read_on(&cluster.api(node)).await.unwrap();
    ledger
}

/// Asserts that no row has a time in the future.
fn assert_never_ahead(history: &History, by: i64) {
    let latest = now().as_millis() + by;
    for (node, ledger) in &history.ledgers {
        let ahead = ledger.rows.iter().find(|row| row.at.as_millis() > latest);
        assert!(ahead.is_none(), "node {node}: {:?}", ahead.map(|row| &row.json));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_with_a_clock_8h_ahead_steps_down() {
    let seed = Seed::from_environment();
    let (mut cluster, receiver) = ticking(seed, "1s").await;
    let wrong = cluster.leader().await;
    cluster.set_both_clocks(wrong, 8 * HOUR);
    let began = Instant::now();
    // A write must not move the log's time ahead either, whichever node receives it.
    let written = schedule_fixtures::cron("written/ahead", "*/2 * * * * *", &receiver.url("/fine"));
    written.create(&cluster.api(wrong)).await.unwrap();
    let right = successor(&mut cluster, wrong).await;
    eprintln!("node {wrong} was ahead; node {right} led after {:?}", began.elapsed());
    assert!(began.elapsed() < Duration::from_secs(10));

    let own = wait_for_status(&cluster, wrong, "that it is ahead", |view| view["clock_ahead"] == true).await;
    assert!(warns(&own, "check NTP on its machine"), "{own}");
    assert!(own["quorum_offset_ms"].as_i64().unwrap() > 7 * HOUR, "{own}");
    let ready = cluster.api(wrong).get("/readyz").await.unwrap();
    assert_eq!(ready.status, 503);
    assert!(ready.body.to_string().contains("ahead of a majority of clocks"), "{}", ready.body);
    let metrics = cluster.api(wrong).get("/metrics").await.unwrap().body;
    assert!(metrics.as_str().unwrap().contains("campanile_clock_ahead 1\n"), "{metrics}");
    wait_for_status(&cluster, right, "that a peer is ahead", |view| warns(view, "8h")).await;
    cluster
        .wait_for_command(&["cluster", "status"], |status| {
            status.stdout.contains("is not ready: its clock is ahead")
        })
        .await;

    more_calls(&receiver, 2 * SCHEDULES).await;
    assert_ne!(cluster.leader().await, wrong, "a node with a wrong clock must not lead again");
    cluster.set_clock(wrong, 0);
    cluster.wait_ready().await;

    let history = collect_history(&cluster, &receiver, now()).await.unwrap();
    assert_never_ahead(&history, 0);
    let result = check_history(&history);
    eprintln!("{result}");
    result.assert_clean();
    assert!(result.counts.fired > 4 * SCHEDULES);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_whose_clock_is_a_year_ahead_for_three_seconds_fires_on_time() {
    let seed = Seed::from_environment();
    let (cluster, receiver) = ticking_on(Options { nodes: 1, ..Options::new(seed) }, "1s").await;
    cluster.set_clock(1, YEAR);
    passes(now() + Span::from_secs(3)).await;
    cluster.set_clock(1, 0);
    more_calls(&receiver, 3 * SCHEDULES).await;

    let history = collect_history(&cluster, &receiver, now()).await.unwrap();
    assert_never_ahead(&history, 0);
    let rows = &history.ledgers[0].1.rows;
    let late = rows.iter().filter_map(|row| match &row.event {
        LedgerEvent::Fired { firing, .. } => Some(row.at.since(firing.scheduled_at)),
        _ => None,
    });
    assert!(late.max().unwrap() < Span::from_secs(3), "a tick waited for the clock");
    let result = check_history(&history);
    eprintln!("{result}");
    result.assert_clean();
    assert_eq!(result.counts.skipped, 0);
}

/// Restarts the only node with a clock that is this far ahead, and checks that it rejects the clock.
async fn restart_ahead(cluster: &mut Cluster, ahead: i64) {
    cluster.kill(1);
    cluster.set_clock(1, ahead);
    cluster.spawn(1);
    let api = cluster.api(1);
    let refused = wait_for("the node to refuse its clock", WITHIN, async || {
        let reply = api.get("/readyz").await.ok()?;
        reply.body.to_string().contains("campanile cluster accept-clock").then_some(reply.status)
    });
    assert_eq!(refused.await, 503);
    let log = parse_timestamp(cluster.wait_status(1).await["clock"].as_str().unwrap());
    assert!(log.unwrap() <= now(), "the log's time must not be ahead");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_clock_far_ahead_waits_until_it_is_corrected_or_accepted() {
    let seed = Seed::from_environment();
    let (mut cluster, receiver) = ticking_on(Options { nodes: 1, ..Options::new(seed) }, "1s").await;
    restart_ahead(&mut cluster, YEAR).await;
    cluster.set_clock(1, 0);
    more_calls(&receiver, 2 * SCHEDULES).await;
    cluster.wait_ready().await;

    // A month has really passed, and the clock is correct.
    restart_ahead(&mut cluster, 30 * DAY).await;
    let accepted = run_to_end(cluster.command(&["cluster", "accept-clock"]));
    assert!(accepted.stdout.contains("clock accepted"), "{accepted}");
    more_calls(&receiver, 2 * SCHEDULES).await;
    cluster.wait_ready().await;
    let ledger = ledger(&cluster, 1).await;
    let outage = ledger
        .rows
        .iter()
        .find(|row| row.json["type"] == "outage" && row.at > now() + Span::from_secs(86_400));
    assert!(outage.is_some(), "the month is recorded as an outage");
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_with_a_clock_set_back_steps_down() {
    let seed = Seed::from_environment();
    let (mut cluster, receiver) = ticking(seed, "1s").await;
    let wrong = cluster.leader().await;
    cluster.set_clock(wrong, -HOUR);
    successor(&mut cluster, wrong).await;
    more_calls(&receiver, 3 * SCHEDULES).await;
    let behind =
        wait_for_status(&cluster, wrong, "that it is behind", |view| warns(view, "behind a majority")).await;
    assert_eq!(behind["clock_ahead"], false);
    cluster.set_clock(wrong, 0);
    cluster.wait_ready().await;

    let result = check_after_delivery(&cluster, &receiver, now()).await.unwrap();
    eprintln!("{result}");
    result.assert_clean();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_with_a_clock_set_back_waits() {
    let seed = Seed::from_environment();
    let (mut cluster, receiver) = ticking_on(Options { nodes: 1, ..Options::new(seed) }, "1s").await;
    let leader = cluster.leader().await;
    cluster.set_clock(leader, -HOUR);
    let stepped = now() + Span::from_millis(200);
    passes(stepped + Span::from_secs(3)).await;
    let waiting = ledger(&cluster, leader).await;
    let scheduled_times = waiting.rows.iter().filter_map(|row| match &row.event {
        LedgerEvent::Fired { firing, .. } => Some(firing.scheduled_at),
        _ => None,
    });
    assert!(scheduled_times.max().unwrap() <= stepped, "it did not wait");
    let behind =
        wait_for_status(&cluster, leader, "that it waits", |view| warns(view, "the log's time is")).await;
    assert_eq!((&behind["clock_ahead"], &behind["committing"]), (&false.into(), &false.into()));
    cluster.set_clock(leader, 0);
    more_calls(&receiver, 3 * SCHEDULES).await;

    let result = check_after_delivery(&cluster, &receiver, now()).await.unwrap();
    eprintln!("{result}");
    result.assert_clean();
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_suspended_for_3h_accounts_for_missed_times() {
    let seed = Seed::from_environment();
    let (cluster, receiver) = ticking(seed, "1s").await;
    let slept = now();
    cluster.node_numbers().for_each(|node| cluster.set_both_clocks(node, 3 * HOUR));
    let woke = slept + Span::from_millis(3 * HOUR as u64);
    let after = woke + Span::from_secs(2);
    wait_for("calls after the sleep", WITHIN, async || {
        let calls = receiver.calls();
        let late = calls.iter().filter(|call| call.scheduled_at > Some(after)).count();
        (late >= SCHEDULES).then_some(())
    })
    .await;

    let mut history = collect_history(&cluster, &receiver, woke).await.unwrap();
    assert_never_ahead(&history, 3 * HOUR);
    // The receiver was suspended too: shift its clock like those of the nodes.
    for call in history.calls.iter_mut().filter(|call| call.received_at > slept) {
        call.received_at = call.received_at + Span::from_millis(3 * HOUR as u64);
    }
    let result = check_history(&history);
    eprintln!("{result}");
    result.assert_clean();
    // All times before the one-minute catch-up window are skipped, with one row for each schedule.
    let missed = SCHEDULES as u64 * (3 * 3_600 - 60 - 10);
    assert!(result.counts.skipped >= missed, "{result}");
    let skips = history.ledgers[0]
        .1
        .rows
        .iter()
        .filter(|row| matches!(row.event, LedgerEvent::Skipped { .. }))
        .count();
    assert!(skips <= 3 * SCHEDULES, "{skips} rows");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_that_was_waiting_when_the_node_was_suspended_is_sent() {
    let receiver = Receiver::start().await;
    let options = Options { nodes: 1, movable_clocks: true, ..Options::new(Seed::from_environment()) };
    let cluster = Cluster::start(options).await;
    // The ticker and the dispatcher wake up in either order.
    for round in 1..=20 {
        let path = format!("/busy-{round}");
        receiver.set_behavior(&path, Behavior::BusyFirst { failing: 1, status: 503, retry_after: 600 });
        let name = format!("yearly/report-{round}");
        let schedule = schedule_fixtures::cron(&name, "0 0 1 1 *", &receiver.url(&path));
        schedule.create(&cluster.api(1)).await.unwrap();
        let trigger = format!("{}/trigger", schedule.path());
        let triggered = cluster.api(1).post(&trigger, &json!({})).await.unwrap();
        assert!(triggered.is_success(), "{}", triggered.body);
        wait_for("the first attempt to end", WITHIN, async || {
            let rows = ledger(&cluster, 1).await.rows;
            let ended = rows.iter().filter(|row| matches!(row.event, LedgerEvent::AttemptEnded { .. }));
            (ended.count() == 2 * round - 1).then_some(())
        })
        .await;

        // A firing ends if no attempt could start for an hour, but the time asleep must not count.
        cluster.set_both_clocks(1, 3 * HOUR * i64::try_from(round).unwrap());
        wait_for("the retry", WITHIN, async || {
            (receiver.calls().iter().filter(|call| call.is_delivered()).count() == round).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_follows_a_majority_that_is_ahead_only_if_the_log_accepts_its_time() {
    let seed = Seed::from_environment();
    let (mut cluster, receiver) = ticking(seed, "1s").await;
    let right = cluster.leader().await;
    let wrong: Vec<usize> = cluster.node_numbers().filter(|node| *node != right).collect();
    wrong.iter().for_each(|node| cluster.set_both_clocks(*node, YEAR));
    let view = wait_for_status(&cluster, right, "that both others are ahead", |view| {
        view["nodes"].as_array().unwrap().iter().filter(|node| node["unfit"]["kind"] == "log_time").count()
            == 2
    })
    .await;
    assert_eq!(view["clock_ahead"], false);
    more_calls(&receiver, 2 * SCHEDULES).await;
    cluster.wait_ready_of(right).await;
    assert_never_ahead(&collect_history(&cluster, &receiver, now()).await.unwrap(), 0);

    // No node can know which clock is correct, so the majority's time is used. The nodes must report the difference.
    wrong.iter().for_each(|node| cluster.set_both_clocks(*node, DAY));
    let new = successor(&mut cluster, right).await;
    let view =
        wait_for_status(&cluster, new, "that a node is behind", |view| warns(view, "behind a majority"))
            .await;
    assert_eq!(view["clock_ahead"], false);
    let left =
        wait_for_status(&cluster, right, "that it is behind", |view| warns(view, "behind a majority")).await;
    assert!(left["quorum_offset_ms"].as_i64().unwrap() < -23 * HOUR, "{left}");
}

#[tokio::test(flavor = "multi_thread")]
async fn new_leader_with_a_slow_clock_repeats_nothing() {
    let seed = Seed::from_environment();
    let (mut cluster, receiver) = ticking(seed, "5s").await;
    let old = cluster.leader().await;
    let others: Vec<usize> = cluster.node_numbers().filter(|node| *node != old).collect();
    others.iter().for_each(|node| cluster.set_clock(*node, -4 * SECOND));
    wait_for_status(&cluster, old, "that it is ahead of them", |view| {
        view["quorum_offset_ms"].as_i64() > Some(3_000)
    })
    .await;
    more_calls(&receiver, SCHEDULES).await;
    cluster.kill(old);
    let killed = now();
    let new = successor(&mut cluster, old).await;
    cluster.spawn(old);
    wait_for("instants after the last one of the old leader", WITHIN, async || {
        let calls = receiver.calls();
        let later = calls.iter().filter(|call| call.scheduled_at > Some(killed + Span::from_secs(1))).count();
        (later >= SCHEDULES).then_some(())
    })
    .await;
    eprintln!("node {old} was killed, node {new} took over four seconds behind");
    others.iter().for_each(|node| cluster.set_clock(*node, 0));
    cluster.wait_ready().await;

    let result = check_after_delivery(&cluster, &receiver, now()).await.unwrap();
    eprintln!("{result}");
    result.assert_clean();
    assert!(result.counts.leader_epochs >= 2);
}
