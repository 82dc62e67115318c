//! Restoring over the API works only on a node that is alone and empty.

use std::fs;

use campanile_cluster_tests::api::{Api, ApiResponse};
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::schedule_fixtures;
use campanile_cluster_tests::seed::Seed;
use reqwest::Method;

use crate::cluster::backup_restore::small_backup;

#[tokio::test(flavor = "multi_thread")]
async fn restore_api_works_on_an_empty_single_node() {
    let seed = Seed::from_environment();
    let folder = tempfile::tempdir().unwrap();
    let backup = fs::read(small_backup(seed, folder.path()).await).unwrap();
    let mut cluster = Cluster::start(Options { nodes: 1, ..Options::new(seed) }).await;
    let api = cluster.api(1);
    let cut = give(&api, &backup[..backup.len() / 2]).await;
    assert_eq!((cut.status, cut.code()), (400, "bad_request"), "{}", cut.body);
    assert!(cut.body["detail"].as_str().unwrap().contains("cut off"), "{}", cut.body);

    let taken = give(&api, &backup).await;
    assert_eq!(taken.status, 202, "{}", taken.body);
    assert_eq!(taken.body["schedules"], 1);
    let other = schedule_fixtures::cron("late/one", "0 0 1 1 *", "http://127.0.0.1:1/");
    let closed = api.put(&other.path(), &other.body).await.unwrap();
    assert_eq!((closed.status, closed.code()), (503, "not_ready"), "what came now would be lost");

    cluster.kill(1);
    cluster.spawn(1);
    cluster.wait_ready().await;
    let kept = cluster.api(1).get("/v1/schedules/kept/one").await.unwrap();
    assert_eq!(kept.status, 200, "{}", kept.body);
    assert!(cluster.data(1).join("replaced-1").is_dir(), "the data of the empty cluster must be kept");
    other.create(&cluster.api(1)).await.unwrap();
    let again = give(&cluster.api(1), &backup).await;
    assert_eq!((again.status, again.code()), (409, "conflict"), "{}", again.body);
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_api_rejects_a_multi_node_cluster() {
    let seed = Seed::from_environment();
    let cluster = Cluster::start(Options::new(seed)).await;
    let refused = give(&cluster.api(2), b"whatever it is").await;
    assert_eq!((refused.status, refused.code()), (409, "conflict"), "{}", refused.body);
    assert!(refused.body["detail"].as_str().unwrap().contains("campanile restore"), "{}", refused.body);
}

async fn give(api: &Api, file: &[u8]) -> ApiResponse {
    let request = api.request(Method::POST, "/v1/restore").header("content-type", "application/octet-stream");
    Api::send(request.body(file.to_vec())).await.unwrap()
}
