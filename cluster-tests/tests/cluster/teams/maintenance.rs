//! A freeze and a silence hold across a kill of the leader, and everything is accounted for afterwards.

use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::ledger_reader::Ledger;
use campanile_cluster_tests::receiver::{Behavior, Receiver, now};
use campanile_cluster_tests::verify_command::verify_every_ledger;
use campanile_cluster_tests::wait::wait_for;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::{parse_timestamp, timestamp_text};
use campanile_testkit::seed::Seed;
use serde_json::{Value, json};

use super::{WITHIN, post, run, start_inbox, until};
use crate::cluster::put;

#[tokio::test(flavor = "multi_thread")]
async fn nothing_runs_in_a_freeze_and_nothing_is_sent_in_a_silence_through_a_failover() {
    let mut cluster = Cluster::start(Options::new(Seed::from_environment())).await;
    let (leader, receiver, inbox) = (cluster.leader().await, Receiver::start().await, start_inbox());
    let api = cluster.api(leader % 3 + 1);
    let schedule = |specs: Value, path: &str| json!({"specs": specs, "target": {"webhook": {"url": receiver.url(path)}}});
    ["/broken", "/mended"].into_iter().for_each(|path| receiver.set_behavior(path, Behavior::Status(400)));
    put(&api, "/v1/recipients", &json!({"webhook": format!("{}/people", inbox.url())})).await;
    for (name, specs) in [
        ("db/tick", json!([{"every": "1s"}])),
        ("db/paused", json!([])),
        ("web/broken", json!([])),
        ("web/mended", json!([])),
    ] {
        put(&api, &format!("/v1/schedules/{name}"), &schedule(specs, &name[name.find('/').unwrap()..])).await;
    }
    post(&api, "/v1/schedules/db/paused/pause").await;
    let far = timestamp_text(now() + Span::from_secs(3600));
    put(&api, "/v1/silences/quiet", &json!({"namespace": "web", "until": far})).await;
    let freeze = |until: &str| json!({"namespace": "db", "until": until, "catch_up": false});
    let from = time(&put(&api, "/v1/freezes/night", &freeze(&far)).await["from"]);

    let trigger = post(&api, "/v1/schedules/db/tick/trigger").await;
    run(&api, "web/broken", "failed").await;
    run(&api, "web/mended", "failed").await;
    cluster.kill(leader);
    cluster.leader().await;
    receiver.set_behavior("/mended", Behavior::Status(200));
    run(&api, "web/mended", "succeeded").await;
    // Longer than a message waits for further events.
    let end = now() + Span::from_secs(12);
    put(&api, "/v1/silences/quiet", &json!({"namespace": "web", "until": timestamp_text(end)})).await;
    put(&api, "/v1/freezes/night", &freeze(&timestamp_text(end))).await;
    cluster.spawn(leader);

    let message = wait_for("a message", WITHIN, async || inbox.bodies("/people").pop()).await;
    assert!(now() >= end, "sent in the silence: {message}");
    assert!(
        message.contains("web/broken") && !message.contains("web/mended") && !message.contains("db/"),
        "{message}"
    );
    until(&api, &format!("/v1/firings/{}", trigger["id"].as_str().unwrap()), |firing| {
        firing["state"] == "succeeded"
    })
    .await;
    until(&api, "/v1/schedules/db/tick", |tick| time(&tick["status"]["last"]["scheduled_at"]) > end).await;
    assert_eq!(api.get("/v1/schedules/db/paused").await.unwrap().body["status"]["state"], "paused");

    let mut ledger = Ledger::default();
    ledger.read_on(&api).await.unwrap();
    let rows = || ledger.rows.iter().map(|row| &row.json);
    let starts = rows().filter(|row| row["type"] == "attempt_started" && row["uid"] == trigger["uid"]);
    assert!(starts.map(|row| time(&row["at"])).all(|at| at <= from || at >= end));
    let frozen = rows().filter(|row| row["reason"] == "frozen" && row["freeze"] == "night");
    let second = |at: Timestamp| at.as_millis().unsigned_abs().div_ceil(1000);
    assert_eq!(frozen.map(|row| row["count"].as_u64().unwrap()).sum::<u64>(), second(end) - second(from));
    for output in verify_every_ledger(&cluster, end).await.unwrap() {
        assert_eq!(output.report["clean"], true, "{}: {}", output.source, output.report);
    }
}

fn time(text: &Value) -> Timestamp {
    text.as_str().and_then(parse_timestamp).unwrap_or(Timestamp::EPOCH)
}
