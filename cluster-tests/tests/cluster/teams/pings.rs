//! Pings without a token at a follower, also after a kill of the leader.

use campanile_cluster_tests::api::client;
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::receiver::now;
use campanile_cluster_tests::wait::wait_for;
use campanile_core::primitives::time::Span;
use campanile_core::recurrence::cron::timestamp_text;
use campanile_testkit::seed::Seed;
use serde_json::json;

use super::{WITHIN, post, until};
use crate::cluster::put;

#[tokio::test(flavor = "multi_thread")]
async fn pings_become_firings_and_a_missing_one_fails() {
    let mut cluster = Cluster::start_with_key(Options::new(Seed::from_environment())).await;
    let leader = cluster.leader().await;
    let api = cluster.api(leader % 3 + 1);
    let due = now() + Span::from_secs(3);
    for (name, grace) in [("reports", "1m"), ("silent", "1s")] {
        let specs = json!([{"at": timestamp_text(due)}, {"at": "2099-01-01T00:00:00Z"}]);
        put(
            &api,
            &format!("/v1/schedules/shop/{name}"),
            &json!({"specs": specs, "target": {"ping": {"grace": grace}}}),
        )
        .await;
    }
    let path = post(&api, "/v1/schedules/shop/reports/ping_url").await["path"].as_str().unwrap().to_owned();
    let ping = async |path: String, body: &'static str| {
        client().post(format!("{}{path}", api.base())).body(body).send().await.unwrap().status().as_u16()
    };
    let last = async |name: &str, state: &str| {
        until(&api, &format!("/v1/schedules/shop/{name}/firings"), |page| page["items"][0]["state"] == state)
            .await["items"]
            .take()
    };

    // An early ping waits at most four seconds for its firing, which must leave time for a late tick.
    wait_for("the last second", WITHIN, async || (now() + Span::from_secs(1) >= due).then_some(())).await;
    assert_eq!(ping(format!("{path}/start"), "").await, 200);
    last("reports", "running").await;
    cluster.kill(leader);
    cluster.leader().await;
    assert_eq!(ping(format!("{path}/3"), "no such table").await, 200);
    let failed = &last("reports", "failed").await[0];
    assert_eq!(
        (&failed["kind"], &failed["attempts"][0]["error"]),
        (&json!("scheduled"), &json!("exit code 3"))
    );
    let output = api.get(&format!("/v1/firings/{}/output", failed["id"].as_str().unwrap())).await.unwrap();
    assert!(output.body.to_string().contains("no such table"), "{}", output.body);

    let forged = format!("{}{}", &path[..path.len() - 1], if path.ends_with('0') { 1 } else { 0 });
    assert_eq!(
        [ping(forged, "").await, ping(format!("{path}/256"), "").await, ping(path, "").await],
        [404, 400, 200]
    );
    assert_eq!(last("reports", "succeeded").await.as_array().unwrap().len(), 2);
    let missed = last("silent", "failed").await.to_string();
    assert!(missed.contains("no ping"), "{missed}");
}
