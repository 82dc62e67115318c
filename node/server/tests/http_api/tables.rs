//! Sends every row of the tables of scheduled times and of invalid definitions to a node over real HTTP.

use std::net::SocketAddr;

use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::cron::parse_timestamp;
use serde_json::{Value, json};

use crate::fake_api::{Api, schedule};
use crate::http_api::bad_input::{column, rejects};

const TABLES: [(&str, &str, usize); 2] = [
    ("next.tsv", include_str!("../../../../core/tests/data/next.tsv"), 100),
    ("random.tsv", include_str!("../../../../core/tests/data/random.tsv"), 2_400),
];

/// One row of a table of scheduled times.
struct Row {
    id: &'static str,
    cron: &'static str,
    time_zone: &'static str,
    after: &'static str,
    next: Vec<Timestamp>,
}

fn rows(text: &'static str) -> Vec<Row> {
    let lines = text.lines().filter(|line| !line.starts_with('#') && !line.is_empty());
    lines
        .map(|line| {
            let cells: Vec<&str> = line.split('\t').collect();
            let [id, cron, time_zone, after, next] = cells[..] else { panic!("five cells: {line}") };
            let next = next.split_whitespace().map(|instant| parse_timestamp(instant).unwrap()).collect();
            Row { id, cron, time_zone, after, next }
        })
        .collect()
}

/// Starts a node that listens on loopback until the runtime of the test ends.
async fn serve() -> (Api, SocketAddr) {
    let api = Api::leader();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(axum::serve(listener, api.router.clone()).into_future());
    (api, address)
}

/// Returns an HTTP client that keeps its connection open.
fn client() -> reqwest::Client {
    campanile_client::Client::new(campanile_client::Options {
        endpoints: vec![campanile_client::Endpoint::parse("http://localhost").unwrap()],
        token: None,
        timeout: std::time::Duration::from_secs(1),
        tls: campanile_client::ClientTls::default(),
    })
    .unwrap(); // It installs the cryptography that any client of this process needs.
    reqwest::Client::builder().no_proxy().tls_certs_only(std::iter::empty()).build().unwrap()
}

async fn send(client: &reqwest::Client, request: reqwest::RequestBuilder) -> (u16, Value) {
    let response = client.execute(request.build().unwrap()).await.unwrap();
    let status = response.status().as_u16();
    (status, serde_json::from_slice(&response.bytes().await.unwrap()).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_public_api_returns_every_scheduled_time_of_the_tables() {
    let (_api, address) = serve().await;
    let client = client();
    for (table, text, least) in TABLES {
        let rows = rows(text);
        assert!(rows.len() >= least, "{table} has {} rows", rows.len());
        for row in rows {
            let preview = json!({"specs": [{"cron": row.cron, "time_zone": row.time_zone}], "after": row.after, "count": row.next.len()});
            let request = client.post(format!("http://{address}/v1/preview")).json(&preview);
            let (status, body) = send(&client, request).await;
            assert_eq!(status, 200, "{table} {}: {body}", row.id);
            let next: Vec<Timestamp> = body["next"]
                .as_array()
                .unwrap()
                .iter()
                .map(|next| parse_timestamp(next["scheduled_at"].as_str().unwrap()).unwrap())
                .collect();
            assert_eq!(
                next, row.next,
                "{table} {}: {} in {} after {}",
                row.id, row.cron, row.time_zone, row.after
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_public_api_rejects_every_invalid_text_with_its_position() {
    let (api, address) = serve().await;
    let client = client();
    for (kind, text, why) in rejects() {
        let (spec, pointer) = match kind {
            "cron" => (json!({"cron": text}), "/specs/0/cron"),
            _ => (json!({"cron": "0 2 * * *", "time_zone": text}), "/specs/0/time_zone"),
        };
        let put = client.put(format!("http://{address}/v1/schedules/a/b")).json(&schedule(&json!([spec])));
        let preview = client.post(format!("http://{address}/v1/preview")).json(&json!({"specs": [spec]}));
        for request in [put, preview] {
            let (status, body) = send(&client, request).await;
            assert_eq!((status, &body["code"]), (422, &json!("invalid_schedule")), "{text:?} ({why})");
            let error = &body["errors"][0];
            assert_eq!(error["pointer"], pointer, "{text:?} ({why})");
            assert!(error["hint"].as_str().is_some_and(|hint| !hint.is_empty()), "{text:?} ({why})");
            if kind == "cron" {
                assert_eq!(error["column"].as_u64(), column(&text), "{text:?} ({why})");
            }
        }
    }
    assert_eq!(api.log.committed(), 0);
}
