//! The data directories, the backup and the export of each release open whole, and unfinished work continues.
//!
//! The clock of each node is set to the moment at which the release stopped, so the date of the test does not matter.

#[cfg(target_os = "linux")]
mod killed_cluster;
mod switch;
mod version_10;
mod version_11;
mod version_5;
mod version_6;
mod version_7;
mod version_8;
mod version_9;

use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use campanile_cluster_tests::api::{self, Api};
use campanile_cluster_tests::binary::campanile;
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::ledger_reader::Ledger;
use campanile_cluster_tests::receiver::{self, Receiver};
use campanile_cluster_tests::wait::wait_for;
use campanile_core::recurrence::cron::parse_timestamp;
use campanile_testkit::seed::Seed;
use reqwest::Method;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpListener;

use crate::compat::frozen::{self, Release};

/// The directory from which the backup and the export were taken.
const FULL: &str = "snapshot-and-log";
/// The namespaces of [`FULL`]: that of the requests before its snapshot, and that of the same requests after it.
const PARTS: [&str; 2] = ["snapshot", "log"];
const WITHIN: Duration = Duration::from_secs(30);

/// The bodies of all alerts that have arrived, as one text.
type Alerts = Arc<Mutex<String>>;

/// A node for frozen data, and what the release answered for that data.
struct Node {
    release: Release,
    cluster: Cluster,
    recorded: Value,
    files: TempDir,
    /// The requests that the node has sent to PagerDuty.
    pages: Alerts,
    is_restored: bool,
}

#[tokio::test]
async fn a_directory_without_a_snapshot_opens() {
    for release in frozen::releases() {
        Node::open(release, "log-only").await.assert_answers_as_recorded(|_| true).await;
    }
}

#[tokio::test]
async fn a_directory_with_a_snapshot_opens_and_its_work_continues() {
    for release in frozen::releases() {
        let mut node = Node::open(release, FULL).await;
        node.assert_answers_as_recorded(|_| true).await;
        node.continue_work().await;
    }
}

#[tokio::test]
async fn the_backup_restores_and_its_work_continues() {
    for release in frozen::releases() {
        let mut node = Node::prepare(release, FULL).await;
        let mut restore = campanile(["restore", "--no-hold"]);
        restore.arg(write(release, &node.files, "backup.campanile")).arg("--data").arg(node.cluster.data(1));
        frozen::succeed(restore);
        node.is_restored = true;
        node.start().await;
        // A backup has only the last lines of outputs.
        node.assert_answers_as_recorded(|path| !path.ends_with("/output")).await;
        node.continue_work().await;
    }
}

#[test]
fn the_export_verifies_with_the_same_report() {
    for release in frozen::releases() {
        let folder = TempDir::new().unwrap();
        let mut verify = campanile(["verify", "-o", "json", "ledger.archive"]);
        write(release, &folder, "ledger.archive");
        verify.current_dir(folder.path());
        let report: Value = serde_json::from_str(&frozen::succeed(verify)).unwrap();
        let released = serde_json::from_str(&release.text("ledger.verified.json")).unwrap();
        frozen::assert_compatible(&frozen::changed("verify", &released, &report));
    }
}

/// Returns the names of the data directories that together have the commands, replies and events of a release.
pub(crate) fn directories(release: Release) -> Vec<&'static str> {
    let mut names = vec![FULL, "log-only"];
    if release.version >= 6 {
        names.extend(version_6::RESTORED);
    }
    if release.version >= 9 {
        names.push(version_9::REPLAYED);
    }
    names
}

/// Returns true if a difference is only that a lease ends later.
fn is_later_lease_end(difference: &str) -> bool {
    let times =
        difference.split_once("/0 /until was ").and_then(|(_, times)| times.split_once(", and now is "));
    let time = |text: &str| parse_timestamp(text.trim_matches('"'));
    times.is_some_and(|(before, now)| time(before).is_some() && time(before) < time(now))
}

/// Returns true if the only difference is the `sampled` flag of a generated trace context, which 0.1.0 cleared by
/// mistake.
fn is_restored_sampling(difference: &str) -> bool {
    let contexts =
        difference.split_once("/traceparent was ").and_then(|(_, both)| both.split_once(", and now is "));
    contexts.is_some_and(|(before, now)| {
        before.strip_suffix("-00\"").is_some_and(|ids| now == format!("{ids}-01\""))
    })
}

/// Writes a decompressed file into a folder.
fn write(release: Release, folder: &TempDir, name: &str) -> PathBuf {
    let file = folder.path().join(name);
    fs::write(&file, release.decompress(&format!("{name}.xz"))).unwrap();
    file
}

/// Starts a server that runs until the test ends, and returns its URL. The receiver for webhooks keeps no bodies.
async fn receive_alerts() -> (String, Alerts) {
    async fn receive(State(alerts): State<Alerts>, body: String) -> &'static str {
        alerts.lock().unwrap().push_str(&body);
        "ok"
    }
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (url, alerts) = (format!("http://{}", listener.local_addr().unwrap()), Alerts::default());
    let router: Router = Router::new().fallback(receive).with_state(Arc::clone(&alerts));
    tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
    (url, alerts)
}

impl Node {
    async fn open(release: Release, name: &str) -> Self {
        let mut node = Self::prepare(release, name).await;
        fs::rename(node.files.path().join("data"), node.cluster.data(1)).unwrap();
        node.start().await;
        node
    }

    async fn prepare(release: Release, name: &str) -> Self {
        let files = release.unpack(&format!("{name}.tar.xz"));
        // The frozen data has open pages, which must not reach the real PagerDuty.
        let (pager, pages) = receive_alerts().await;
        // The frozen webhooks have the host 127.0.0.2, which this node must not call.
        let extra = json!({
            "egress": { "allow": ["127.0.0.1/32"] },
            "pagerduty": { "url": format!("{pager}/enqueue") },
            "secrets": { "key_file": files.path().join("secrets.key") },
        });
        let extra = toml::Table::try_from(extra).unwrap();
        let options =
            Options { nodes: 1, movable_clocks: true, extra, ..Options::new(Seed::from_environment()) };
        Self {
            release,
            cluster: Cluster::prepare(options).await,
            recorded: release.json(&format!("{name}.json.xz")),
            files,
            pages,
            is_restored: false,
        }
    }

    async fn start(&mut self) {
        const DOWN_FOR_MILLIS: i64 = 60_000;
        self.start_after(DOWN_FOR_MILLIS).await;
    }

    /// Starts the node with a clock that is this long after the stop of the release.
    async fn start_after(&mut self, millis: i64) {
        let stopped_at = parse_timestamp(self.recorded["stopped_at"].as_str().unwrap()).unwrap();
        self.cluster.set_clock(1, stopped_at.as_millis() + millis - receiver::now().as_millis());
        self.cluster.spawn(1);
        self.cluster.wait_ready().await;
    }

    /// Compares the ledger with its hashes, and the responses. A write is repeated with its idempotency key.
    async fn assert_answers_as_recorded(&self, applies: impl Fn(&str) -> bool) {
        let rows = self.recorded["ledger"].as_array().unwrap();
        let mut ledger = Ledger::default();
        ledger.read_on(&self.cluster.api(1)).await.unwrap();
        let kept = ledger.rows.into_iter().take(rows.len()).map(|row| row.json).collect();
        frozen::assert_compatible(&frozen::changed("ledger", &self.recorded["ledger"], &kept));

        let client = api::client();
        let mut breaks = Vec::new();
        for exchange in self.recorded["exchanges"].as_array().unwrap() {
            let text = |field: &str| exchange[field].as_str();
            let (method, path) = (text("method").unwrap(), text("path").unwrap());
            if !applies(path) {
                continue;
            }
            let api = match text("token") {
                Some(token) => Api::new(client.clone(), &self.cluster.url(1), token),
                None => self.cluster.api(1),
            };
            let mut request =
                api.request(method.parse().unwrap(), path).header("content-type", "application/json");
            if let Some(key) = text("key") {
                request = request.header("idempotency-key", key).body(text("body").unwrap_or("").to_owned());
            }
            let response = Api::send(request).await.unwrap();
            let released = json!({ "status": exchange["status"], "body": exchange["response"] });
            let current = json!({ "status": response.status, "body": response.body });
            breaks.extend(frozen::changed(&format!("{method} {path}"), &released, &current));
        }
        // These two are not stored: the first is the present time, and a restored node has a new id.
        breaks.retain(|text| {
            !text.contains("/next_available_at was \"")
                && !text.starts_with("GET /v1/whoami /body /node was 1")
        });
        // A restored node has the newest format, in which its time without a leader extends the leases of workers.
        breaks.retain(|text| !(self.is_restored && is_later_lease_end(text)));
        breaks.retain(|text| !(self.release.version == 7 && is_restored_sampling(text)));
        if self.release.version <= 6 {
            breaks.retain(|text| !is_shorter_description(text));
            allow_stops_after_failures(&mut breaks);
        }
        frozen::assert_compatible(&breaks);
    }

    /// Sends a request that must succeed, and returns the body of its response.
    async fn send(&self, method: Method, path: &str, body: Option<Value>) -> Value {
        let mut request = self.cluster.api(1).request(method, path);
        if let Some(body) = body {
            request = request.json(&body);
        }
        let response = Api::send(request).await.unwrap();
        assert!(response.is_success(), "{path}: {}", response.body);
        response.body
    }

    async fn get(&self, path: &str) -> Value {
        self.send(Method::GET, path, None).await
    }

    async fn post(&self, path: &str, body: Value) -> Value {
        self.send(Method::POST, path, Some(body)).await
    }

    async fn delete(&self, path: &str) {
        self.send(Method::DELETE, path, None).await;
    }

    async fn lease(&self, queue: &str) -> Value {
        self.post(&format!("/v1/queues/{queue}/lease"), json!({ "worker": "new", "wait": "30s" })).await[0]
            .take()
    }

    async fn settle(&self, leased: &Value) {
        let path = format!("/v1/leases/{}/settle", leased["lease"].as_str().unwrap());
        assert_eq!(self.post(&path, json!({ "outcome": "succeeded" })).await["state"], "succeeded");
    }

    /// Finishes what the release has left open, in the snapshot and in the log after it.
    async fn continue_work(&mut self) {
        let api = self.cluster.api(1);
        self.settle(&self.recorded["running_lease"]).await;
        let receiver = Receiver::start().await;
        for (part, calls) in PARTS.into_iter().zip(1..) {
            assert_eq!(self.lease(&format!("{part}-payload")).await["payload"], json!({ "from": "trigger" }));
            // Three firings of backfills wait, so the fourth needs a new step.
            for _ in 0..4 {
                let leased = self.lease(&format!("{part}-backfill")).await;
                assert_eq!(leased["kind"], "backfill");
                self.settle(&leased).await;
            }
            // A webhook is sent only if its secret can be decrypted.
            let path = format!("/v1/schedules/{part}/signed");
            let webhook = json!({ "url": receiver.url("/"), "secret_ref": format!("{part}.hook") });
            api.put(&path, &json!({ "specs": [], "target": { "webhook": webhook } })).await.unwrap();
            self.post(&format!("{path}/trigger"), json!({})).await;
            wait_for("a signed webhook", WITHIN, async || (receiver.count() >= calls).then_some(())).await;
        }
        // These steps come first, because those of version 5 move the clock past the end of the running leases.
        if self.release.version >= 8 {
            version_8::continue_work(self).await;
        }
        if self.release.version >= 9 {
            version_9::continue_work(self).await;
        }
        if self.release.version >= 10 {
            version_10::continue_work(self).await;
        }
        if self.release.version >= 11 {
            version_11::continue_work(self).await;
        }
        if self.release.version >= 5 {
            version_5::continue_work(self).await;
        }
        if self.release.version >= 6 {
            version_6::continue_work(self).await;
        }
        if self.release.version >= 7 {
            version_7::continue_work(self).await;
        }
        if self.release.version >= 11 {
            version_11::continue_on_the_next_day(self).await;
        }
        self.assert_verifies().await;
    }

    async fn assert_verifies(&self) {
        let report = self.get("/v1/verify").await;
        assert_eq!(report["clean"], true, "{report}");
    }
}

/// Releases up to format 6 described an interval as "Every minute of elapsed time". The rest of the text must be the same.
fn is_shorter_description(text: &str) -> bool {
    let change = text.split_once(" was \"").and_then(|(_, change)| change.split_once(", and now is \""));
    change.is_some_and(|(released, current)| released.replace(" of elapsed time", "") == current)
}

/// Releases up to format 6 gave `failed` as the reason also if the next run hung or never started, which hid that stop.
/// Only the reason of such a schedule may differ, with its time and its firing.
fn allow_stops_after_failures(breaks: &mut Vec<String>) {
    let corrected = |text: &String| {
        let (health, now) = text.split_once(" /health /reason was \"failed\", and now is ")?;
        ["\"slow\"", "\"unsent\""].contains(&now).then(|| health.to_owned())
    };
    let fields =
        |health: String| ["reason", "since", "firing"].map(|field| format!("{health} /health /{field} was "));
    let allowed: Vec<String> = breaks.iter().filter_map(corrected).flat_map(fields).collect();
    breaks.retain(|text| !allowed.iter().any(|start| text.starts_with(start)));
}
