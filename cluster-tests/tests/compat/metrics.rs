//! Every metric of the previous release still exists, with its type and its labels.

use std::time::Duration;

use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::wait::poll_until;
use campanile_testkit::seed::Seed;
use serde_json::json;

use crate::compat::configuration::certificates;
use crate::compat::frozen::{self, List};

#[tokio::test]
async fn no_metric_or_label_was_removed() {
    // Some series exist only with a certificate, a schedule, a queue, a firing that has succeeded, and a schedule
    // for backups.
    let folder = certificates();
    let [cert, key, ca] =
        ["127.0.0.1.pem", "127.0.0.1-key.pem", "ca.pem"].map(|name| folder.path().join(name));
    let tls = json!({ "tls": { "cert_file": cert, "key_file": key, "ca_file": ca, "allow_plain": true } });
    let extra = toml::Table::try_from(tls).unwrap();
    let cluster = Cluster::start(Options { nodes: 1, extra, ..Options::new(Seed::from_environment()) }).await;
    let api = cluster.api(1);
    // A new cluster begins at the oldest format version, and has an id once it has left that.
    cluster.id().await;
    let backups = json!({ "specs": [], "target": { "backup": { "to": folder.path() } } });
    api.put("/v1/schedules/a/backups", &backups).await.unwrap();
    api.put("/v1/schedules/a/b", &json!({ "specs": [], "target": { "queue": { "name": "q" } } }))
        .await
        .unwrap();
    api.post("/v1/schedules/a/b/trigger", &json!({})).await.unwrap();
    let leased = api.post("/v1/queues/q/lease", &json!({ "worker": "w", "wait": "30s" })).await.unwrap().body;
    let settle = format!("/v1/leases/{}/settle", leased[0]["lease"].as_str().unwrap());
    api.post(&settle, &json!({ "outcome": "succeeded" })).await.unwrap();

    let released = frozen::PREVIOUS.list("metrics.txt");
    let mut breaks = Vec::new();
    poll_until(Duration::from_secs(10), async || {
        let page = api.get("/metrics").await.unwrap().body;
        breaks = frozen::removed(&released, &families(page.as_str().unwrap()));
        breaks.is_empty().then_some(())
    })
    .await;
    frozen::assert_still_offered(&breaks);
}

/// Lists the metrics of a page in the text format of Prometheus, in which the series of a metric follow its type.
fn families(page: &str) -> List {
    let mut list = List::new();
    let mut family = "";
    for line in page.lines() {
        if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|line| line.split_once(' ')) {
            family = name;
            list.entry(name.to_owned()).or_default().insert(format!("type={kind}"));
        } else if let Some((_, labels)) = line.split_once('{').filter(|_| !line.starts_with('#')) {
            let names = labels.split("\",").filter_map(|label| label.split_once('='));
            list.entry(family.to_owned()).or_default().extend(names.map(|(name, _)| format!("label={name}")));
        }
    }
    list
}
