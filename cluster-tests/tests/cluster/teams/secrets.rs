//! One secret reaches a command, a webhook and a recipient. It is nowhere else in clear.

use std::fs;
use std::path::Path;

use campanile_cluster_tests::binary::{self, run_to_end};
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::process::Process;
use campanile_cluster_tests::wait::wait_for;
use campanile_testkit::seed::Seed;
use serde_json::json;

use super::{WITHIN, run, start_inbox};
use crate::cluster::put;

const SECRET: &str = "planted-4f9c2e71b0d3";
/// Prints the secret whole, and in two writes that the worker uploads separately.
const COMMAND: &str = r#"printf %s "$PASSWORD" > "$PROOF"; echo "whole $PASSWORD" >&2
printf 'split %.11s' "$PASSWORD"; sleep 2; echo "${PASSWORD#???????????}"; exit 1"#;

#[tokio::test(flavor = "multi_thread")]
async fn a_planted_secret_is_nowhere_in_clear() {
    let [private, searched] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (key, proof) = (private.path().join("key"), private.path().join("proof"));
    fs::write(&key, "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=").unwrap();
    let extra = format!("secrets.key_file = {key:?}").parse().unwrap();
    let mut cluster = Cluster::start(Options { extra, ..Options::new(Seed::from_environment()) }).await;
    let leader = cluster.leader().await;
    let (api, inbox) = (cluster.api(leader % 3 + 1), start_inbox());
    let location = |name: &str| searched.path().join(name).to_str().unwrap().to_owned();
    let worker =
        cluster.command(&["worker", "--spool", &location("spool"), "--output-archive", &location("archive")]);
    let _worker = Process::start(worker, Path::new(&location("worker.log"))).unwrap();

    put(&api, "/v1/secrets/shop.db", &json!({"secret": SECRET})).await;
    put(&api, "/v1/secrets/shop.chat", &json!({"secret": format!("{}/{SECRET}", inbox.url())})).await;
    put(&api, "/v1/recipients/shop", &json!({"webhook": {"secret": "shop.chat"}})).await;
    let command =
        json!({"command": {"run": COMMAND, "env": {"PROOF": proof, "PASSWORD": {"secret": "shop.db"}}}});
    let webhook = json!({"webhook": {"url": format!("{}/echo", inbox.url()), "headers": {"Authorization": {"secret": "shop.db"}}}});
    let follow_up = json!({"webhook": {"url": format!("{}/follow-up", inbox.url())}});
    let mut paths = [
        "ledger?limit=1000",
        "ledger/export",
        "audit",
        "schedules",
        "secrets",
        "secrets/shop.db",
        "recipients",
        "firings",
        "dead_letters",
        "workers",
        "hosts",
        "cluster",
        "queues",
    ]
    .map(|path| format!("/v1/{path}"))
    .to_vec();
    let stars = "*".repeat(SECRET.len());
    for (name, target, shown) in [
        ("shop/hook", webhook, format!("refused \"{stars}")),
        ("shop/dump", command, format!("whole {stars}\nsplit {stars}\n")),
    ] {
        let schedule =
            json!({"specs": [], "target": target, "retry": {"max_attempts": 1}, "on_failure": follow_up});
        put(&api, &format!("/v1/schedules/{name}"), &schedule).await;
        let id = run(&api, name, "failed").await["id"].as_str().unwrap().to_owned();
        let logs = run_to_end(cluster.command(&["logs", &id]));
        assert!(logs.stdout.contains(&shown), "{logs}");
        paths.extend([
            format!("/v1/firings/{id}"),
            format!("/v1/firings/{id}/output"),
            format!("/v1/explain/{name}"),
            format!("/v1/schedules/{name}/revisions"),
        ]);
    }
    assert_eq!(fs::read_to_string(proof).unwrap(), SECRET);
    let messages = wait_for("a message about both", WITHIN, async || {
        Some(inbox.bodies(&format!("/{SECRET}")).concat())
            .filter(|all| all.contains("shop/hook") && all.contains("shop/dump"))
    })
    .await;
    assert!(messages.contains(&stars), "{messages}");
    assert_clean("messages", (messages + &inbox.bodies("/follow-up").concat()).as_bytes());

    paths.push("/metrics".into());
    for node in cluster.node_numbers() {
        for path in &paths {
            let response = cluster.api(node).request(reqwest::Method::GET, path).send().await.unwrap();
            assert_eq!(response.status(), 200, "{path}");
            assert_clean(path, &response.bytes().await.unwrap());
        }
    }
    let tested = run_to_end(cluster.command(&["notify", "test", "-n", "shop"]));
    assert_eq!(tested.code, Some(0), "{tested}");
    assert_clean("notify test", tested.to_string().as_bytes());
    assert_eq!(run_to_end(cluster.command(&["backup", &location("backup")])).code, Some(0));
    assert_eq!(
        run_to_end(binary::campanile(["restore", &location("backup"), "--data", &location("restored")])).code,
        Some(0)
    );
    cluster.kill_all();
    for node in cluster.node_numbers() {
        assert_clean("the log of a node", cluster.output(node).as_bytes());
        assert!(search(cluster.data(node)) > 3);
    }
    assert!(search(searched.path()) > 3);
}

/// Neither half of the secret may occur.
fn assert_clean(location: &str, bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    assert!(!text.contains(&SECRET[..11]) && !text.contains(&SECRET[11..]), "the secret is in {location}");
}

/// Searches all files below a path, and returns their number.
fn search(path: &Path) -> usize {
    if path.is_file() {
        assert_clean(path.to_str().unwrap(), &fs::read(path).unwrap_or_default());
        return 1;
    }
    fs::read_dir(path).into_iter().flatten().map(|entry| search(&entry.unwrap().path())).sum()
}
