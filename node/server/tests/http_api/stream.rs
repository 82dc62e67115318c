//! Tests `/v1/ledger/stream`: it sends every row once, from any position, with keep-alives and bounded memory.

use std::time::Duration;

use axum::body::BodyDataStream;
use axum::response::Response;
use campanile_server::service::ledger_stream::{LAG_THRESHOLD, MAX_STREAMS};
use futures_util::StreamExt;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};

use crate::fake_api::{Api, KEEPALIVE_INTERVAL, minutely};

/// Reads a stream block by block.
struct Reader {
    body: BodyDataStream,
    text: String,
}

impl Reader {
    async fn open(api: &Api, path: &str, headers: &[(&str, &str)]) -> Self {
        Self::from_response(api.open(path, headers).await).await
    }

    async fn from_response(response: Response) -> Self {
        assert_eq!(response.status(), 200);
        assert_eq!(response.headers()["content-type"], "text/event-stream");
        let mut reader = Self { body: response.into_body().into_data_stream(), text: String::new() };
        assert_eq!(reader.block().await.as_deref(), Some("retry: 1000"));
        reader
    }

    /// Returns the next block, or `None` at the end of the stream.
    async fn block(&mut self) -> Option<String> {
        loop {
            if let Some((block, rest)) = self.text.split_once("\n\n") {
                let block = block.to_owned();
                self.text = rest.to_owned();
                return Some(block);
            }
            let chunk = timeout(Duration::from_secs(60), self.body.next()).await.expect("no data for 60 s");
            self.text.push_str(std::str::from_utf8(&chunk?.unwrap()).unwrap());
        }
    }

    /// Returns id, kind and data of the next event.
    async fn event(&mut self) -> Option<(String, String, Value)> {
        let block = loop {
            let block = self.block().await?;
            if !block.starts_with(':') {
                break block;
            }
        };
        let field = |name: &str| block.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default();
        let data = serde_json::from_str(field("data: ")).unwrap_or_default();
        Some((field("id: ").to_owned(), field("event: ").to_owned(), data))
    }

    /// Returns the next rows.
    async fn rows(&mut self, count: usize) -> Vec<Value> {
        let mut rows = Vec::new();
        while rows.len() < count {
            let (id, kind, row) = self.event().await.unwrap();
            assert_eq!((kind.as_str(), row["position"].as_str()), ("row", Some(id.as_str())), "{row}");
            rows.push(row);
        }
        rows
    }
}

/// Returns every row of `/v1/ledger`.
async fn all(api: &Api) -> Vec<Value> {
    api.get("/v1/ledger?limit=1000").await.body["items"].as_array().unwrap().clone()
}

/// Creates a minutely schedule with some firings.
async fn some_rows(api: &Api, name: &str) {
    assert!(api.put(&format!("/v1/schedules/a/{name}"), &minutely()).await.status.is_success());
    for _ in 0..3 {
        api.next_minute();
        api.log.work(campanile_core::model::attempt::AttemptResult::Succeeded);
    }
}

#[tokio::test]
async fn a_stream_sends_new_rows_and_can_be_resumed_after_any_row() {
    let api = Api::leader();
    some_rows(&api, "x").await;
    let mut reader = Reader::open(&api, "/v1/ledger/stream", &[]).await;
    let before = all(&api).await;
    assert_eq!(reader.rows(before.len()).await, before);
    some_rows(&api, "y").await;
    let after = all(&api).await;
    assert_eq!(reader.rows(after.len() - before.len()).await, after[before.len()..]);

    // The header of a reader that reconnects overrides the position in the URL. Any node can continue.
    let follower = Api::follower_of(&api);
    for index in [0, 3, before.len() - 1, after.len() - 2] {
        let id = after[index]["position"].as_str().unwrap();
        let headers = [("last-event-id", id)];
        let mut again = Reader::open(&follower, "/v1/ledger/stream?after=1.0", &headers).await;
        assert_eq!(again.rows(after.len() - index - 1).await, after[index + 1..], "behind {id}");
        let mut named = Reader::open(&api, &format!("/v1/ledger/stream?after={id}"), &[]).await;
        assert_eq!(named.rows(1).await, after[index + 1..index + 2]);
    }
}

#[tokio::test]
async fn a_stream_can_start_with_new_rows_or_wait_for_a_future_position() {
    let api = Api::leader();
    some_rows(&api, "x").await;
    let last = api.log.view().applied().0;
    let mut now = Reader::open(&api, "/v1/ledger/stream?after=now", &[]).await;
    let mut ahead = Reader::open(&api, &format!("/v1/ledger/stream?after={}", last + 1), &[]).await;
    api.log.fill(0);
    api.log.fill(0);
    let position = |row: &Value| row["position"].as_str().unwrap().to_owned();
    let received: Vec<String> = now.rows(2).await.iter().map(position).collect();
    assert_eq!(received, [format!("{}.0", last + 1), format!("{}.0", last + 2)]);
    assert_eq!(position(&ahead.rows(1).await[0]), format!("{}.0", last + 2));
}

#[tokio::test]
async fn a_deleted_position_is_rejected_and_its_stream_ends() {
    let api = Api::leader();
    some_rows(&api, "x").await;
    let mut reader = Reader::open(&api, "/v1/ledger/stream?after=1.0", &[]).await;
    api.log.drop_all_rows();
    let expired = api.get("/v1/ledger/stream?after=0").await;
    api.log.fill(1);
    assert_eq!(expired.problem(), (410, "watch_expired"));
    let refused = api.get("/v1/ledger/stream?after=1.0").await;
    assert_eq!(refused.problem(), (410, "watch_expired"));
    // `/v1/ledger` returns the same error, with the first available position.
    for path in ["/v1/ledger?after=1.0", "/v1/ledger?page_token=1.0", "/v1/ledger?after=1.0&type=fired"] {
        assert_eq!(api.get(path).await.body, refused.body, "{path}");
    }
    let oldest = all(&api).await[0]["position"].as_str().unwrap().to_owned();
    let detail = refused.body["detail"].as_str().unwrap();
    assert!(detail.contains(&format!("the oldest that is kept is {oldest}")), "{detail}");
    let (id, kind, data) = reader.event().await.unwrap();
    assert_eq!((id.as_str(), kind.as_str(), data), ("", "expired", json!({"code": "watch_expired"})));
    assert_eq!(reader.event().await, None);
    // Without a position, the stream begins with the first available row.
    let mut fresh = Reader::open(&api, "/v1/ledger/stream", &[]).await;
    assert_eq!(fresh.rows(2).await, all(&api).await);
}

#[tokio::test]
async fn a_stream_ends_if_retention_deletes_rows_before_they_are_sent() {
    let api = Api::leader();
    api.log.fill(600);
    let mut reader = Reader::open(&api, "/v1/ledger/stream", &[]).await;
    let first = reader.rows(1).await;
    assert_eq!(first[0]["position"], "1.0");
    api.log.drop_all_rows();
    api.log.fill(1);
    // The page that was already read is still sent, but nothing after it.
    let mut count = 1;
    let end = loop {
        let (_, kind, row) = reader.event().await.unwrap();
        if kind != "row" {
            break kind;
        }
        assert_eq!(row["position"], if count == 0 { "1.0".into() } else { format!("2.{}", count - 1) });
        count += 1;
    };
    assert_eq!(end, "expired");
    assert!(count < 600, "{count}");
}

/// Creates entries with many rows, and returns the rows.
async fn many_entries(api: &Api) -> Vec<Value> {
    (0..18).for_each(|_| api.log.fill(50));
    all(api).await
}

#[tokio::test]
async fn installing_a_snapshot_does_not_skip_or_repeat_streamed_rows() {
    let api = Api::leader();
    let rows = many_entries(&api).await;
    let mut slow = Reader::open(&api, "/v1/ledger/stream", &[]).await;
    let mut current = Reader::open(&api, "/v1/ledger/stream?after=now", &[]).await;
    assert_eq!(slow.rows(30).await, rows[..30]);
    // All files of the ledger are replaced. The slow reader still has a page of 500 rows, up to the tenth entry.
    api.log.install_snapshot(6);
    assert_eq!(slow.rows(rows.len() - 30).await, rows[30..]);
    api.log.fill(3);
    let received = current.rows(4).await;
    assert_eq!(slow.rows(4).await, received);
    assert_eq!(received[0]["position"], "20.0");
}

#[tokio::test]
async fn a_stream_ends_if_a_snapshot_starts_after_its_position() {
    let api = Api::leader();
    let rows = many_entries(&api).await;
    let mut slow = Reader::open(&api, "/v1/ledger/stream", &[]).await;
    assert_eq!(slow.rows(30).await, rows[..30]);
    api.log.install_snapshot(15);
    let mut count = 30;
    let end = loop {
        let (_, kind, row) = slow.event().await.unwrap();
        if kind != "row" {
            break kind;
        }
        assert_eq!(row, rows[count]);
        count += 1;
    };
    assert_eq!((end.as_str(), count), ("expired", 500), "the page that was already read is sent");
    let mut fresh = Reader::open(&api, "/v1/ledger/stream", &[]).await;
    assert_eq!(fresh.rows(1).await[0]["position"], "15.0");
}

#[tokio::test]
async fn an_idle_stream_sends_keep_alives() {
    let api = Api::leader();
    let mut reader = Reader::open(&api, "/v1/ledger/stream?after=now", &[]).await;
    for _ in 0..3 {
        let started = Instant::now();
        assert_eq!(reader.block().await.as_deref(), Some(": nothing new"));
        assert!(started.elapsed() >= KEEPALIVE_INTERVAL);
    }
    api.log.fill(0);
    assert_eq!(reader.rows(1).await.len(), 1);
}

#[tokio::test]
async fn a_filtered_stream_reports_its_position_while_no_row_matches() {
    let api = Api::leader();
    for name in ["x", "y", "x"] {
        some_rows(&api, name).await;
    }
    let deleted = api.send("DELETE", "/v1/schedules/a/x", &[], "").await;
    assert!(deleted.status.is_success(), "{}", deleted.text);
    let rows = all(&api).await;
    let uid = rows.iter().find(|row| row["schedule"] == "a/x").unwrap()["uid"].clone();
    let expected: Vec<Value> = rows.iter().filter(|row| row["uid"] == uid).cloned().collect();
    assert!(expected.len() > 10 && expected.len() < rows.len());
    let mut by_schedule = Reader::open(&api, "/v1/ledger/stream?schedule=a/x", &[]).await;
    assert_eq!(by_schedule.rows(expected.len()).await, expected, "the rows of a deleted schedule");

    let fired: Vec<Value> =
        expected.iter().filter(|row| row["type"] == "fired" || row["type"] == "deleted").cloned().collect();
    let path = "/v1/ledger/stream?schedule=a/x&type=fired,deleted";
    let mut by_type = Reader::open(&api, path, &[]).await;
    assert_eq!(by_type.rows(fired.len()).await, fired);
    // Pages accept the same filters.
    for limit in [1, 3, 1000] {
        let (mut received, mut token) = (Vec::new(), String::new());
        loop {
            let path = format!("/v1/ledger?schedule=a/x&type=fired,deleted&limit={limit}{token}");
            let page = api.get(&path).await.body;
            let items = page["items"].as_array().unwrap();
            assert!(items.len() <= limit, "{page:#}");
            received.extend(items.iter().cloned());
            let Some(next) = page["next_page_token"].as_str() else { break };
            token = format!("&page_token={next}");
        }
        assert_eq!(received, fired, "{limit} at a time");
    }

    let mut without_matches = Reader::open(&api, "/v1/ledger/stream?type=queue_paused", &[]).await;
    let (id, kind, data) = without_matches.event().await.unwrap();
    let last = rows.last().unwrap()["position"].as_str().unwrap().to_owned();
    assert_eq!((id, kind.as_str(), data), (last.clone(), "at", json!({ "position": last })));
    assert_eq!(without_matches.block().await.as_deref(), Some(": nothing new"), "it is sent once");
    // After many rows that do not match the filter, the stream sends its position before the keep-alive is due.
    api.log.fill(2_000);
    assert_eq!(without_matches.event().await.unwrap().1, "at");
}

#[tokio::test]
async fn a_stream_reports_how_many_rows_its_reader_is_behind() {
    let api = Api::leader();
    api.log.fill(LAG_THRESHOLD * 2);
    let mut reader = Reader::open(&api, "/v1/ledger/stream?after=1.0", &[]).await;
    let (id, kind, data) = reader.event().await.unwrap();
    let rows = data["rows"].as_u64().unwrap();
    assert_eq!((id.as_str(), kind.as_str()), ("", "behind"));
    assert!(rows > LAG_THRESHOLD * 19 / 10 && rows <= LAG_THRESHOLD * 2, "{rows}");
    // The warning is sent once, and all rows still follow.
    let received = reader.rows(LAG_THRESHOLD as usize * 2 + 1).await;
    assert_eq!(received.last().unwrap()["position"], format!("2.{}", LAG_THRESHOLD * 2));
}

#[tokio::test]
async fn the_number_of_streams_is_limited_and_a_closed_stream_frees_its_place() {
    let api = Api::leader();
    let mut open = Vec::new();
    for _ in 0..MAX_STREAMS {
        open.push(api.open("/v1/ledger/stream", &[]).await);
    }
    assert!(open.iter().all(|stream| stream.status() == 200));
    assert_eq!(api.get("/v1/ledger/stream").await.problem(), (429, "rate_limited"));
    open.pop();
    assert_eq!(api.open("/v1/ledger/stream", &[]).await.status(), 200);
}

#[tokio::test]
async fn a_stopping_node_ends_its_streams_and_rejects_new_ones() {
    let api = Api::leader();
    let mut reader = Reader::open(&api, "/v1/ledger/stream?after=now", &[]).await;
    api.stop();
    assert_eq!(reader.block().await, None);
    assert_eq!(api.get("/v1/ledger/stream").await.problem(), (503, "not_ready"));
}

#[tokio::test]
async fn invalid_positions_types_and_schedules_are_rejected() {
    let api = Api::leader();
    for (query, hint) in [
        ("after=later", "42.0"),
        ("type=fird", "fired"),
        ("type=fired,skiped", "skipped"),
        ("schedule=x/y/z", "schedule"),
        ("afer=1.0", "after"),
    ] {
        for path in ["/v1/ledger/stream", "/v1/ledger"] {
            let refused = api.get(&format!("{path}?{query}")).await;
            assert_eq!(refused.problem(), (400, "bad_request"), "{query}");
            assert!(refused.body["detail"].as_str().unwrap().contains(hint), "{query}: {}", refused.text);
        }
    }
}
