//! Tests `ledger tail` and `ledger export`, with the client and the command line.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::body::to_bytes;
use campanile_cli::ExitStatus;
use campanile_client::{Client, ClientTls, Endpoint, Error, LedgerFilter, Options, StreamEvent};
use campanile_core::model::attempt::AttemptResult;
use campanile_storage::archive::ArchiveReader;
use serde_json::{Value, json};

use super::Served;
use crate::cli_support::{
    CommandOutput, Node, ScriptedResponse, cli, dead_url, exit_of, json_response, problem,
};
use crate::fake_api::{Api, minutely};

fn client(urls: &[String]) -> Client {
    let endpoints = urls.iter().map(|url| Endpoint::parse(url).unwrap()).collect();
    let (timeout, tls) = (Duration::from_secs(10), ClientTls::default());
    Client::new(Options { endpoints, token: None, timeout, tls }).unwrap()
}

fn events(text: &str) -> ScriptedResponse {
    ScriptedResponse {
        status: 200,
        headers: vec![("content-type", "text/event-stream".into()), ("campanile-applied-index", "90".into())],
        body: text.into(),
    }
}

fn row(position: &str) -> String {
    format!("id: {position}\nevent: row\ndata: {{\"position\": \"{position}\"}}\n\n")
}

fn row_event(position: &str) -> StreamEvent {
    StreamEvent::Row { position: position.into(), row: json!({ "position": position }) }
}

#[tokio::test]
async fn a_client_that_loses_its_node_continues_after_the_last_row_at_another() {
    let calls = AtomicUsize::new(0);
    let node = Node::start(move |_| match calls.fetch_add(1, Ordering::SeqCst) {
        0 => events(&format!("retry: 1000\n\n{}{}id: 3.0", row("1.0"), row("2.0"))),
        1 => problem(429, "rate_limited", "full"),
        2 => events(": nothing new\n\nid: 4.0\nevent: at\ndata: {}\n\nevent: later\ndata: {}\n\n"),
        _ => events(&format!(
            "event: behind\ndata: {{\"rows\": 7}}\n\n{}event: expired\ndata: {{}}\n\n",
            row("5.0")
        )),
    });
    let client = client(&[dead_url(), node.url()]);
    let filter =
        LedgerFilter { after: Some("0.0".into()), types: vec!["fired".into()], schedule: Some("a/x".into()) };
    let mut stream = client.follow(filter);
    assert_eq!(stream.next().await, Ok(row_event("1.0")));
    assert_eq!(stream.next().await, Ok(row_event("2.0")));
    assert_eq!(stream.next().await, Ok(StreamEvent::Progress { position: "4.0".into() }));
    assert_eq!(stream.next().await, Ok(StreamEvent::Lagging { rows: 7 }));
    assert_eq!(stream.next().await, Ok(row_event("5.0")));
    assert_eq!(stream.position(), Some("5.0"));
    let Err(Error::Problem(expired)) = stream.next().await else { panic!("rows are deleted") };
    assert_eq!(expired.code, "watch_expired");

    let requests = node.requests();
    let ids: Vec<_> = requests.iter().map(|request| request.header("last-event-id")).collect();
    let two = Some("2.0".to_owned());
    assert_eq!(ids, [None, two.clone(), two, Some("4.0".to_owned())]);
    assert_eq!(requests[0].line(), "GET /v1/ledger/stream?after=0.0&type=fired&schedule=a%2Fx");
}

#[tokio::test]
async fn a_client_returns_permanent_errors_at_once_and_unreachable_after_its_timeout() {
    for (status, code) in [(410, "watch_expired"), (401, "unauthenticated"), (400, "bad_request")] {
        let node = Node::start(move |_| problem(status, code, "no"));
        let client = client(&[node.url()]);
        let Err(Error::Problem(problem)) = client.ledger_stream(None).next().await else { panic!("{code}") };
        assert_eq!((problem.status, problem.code.as_str()), (status, code));
        assert_eq!(node.requests().len(), 1);
    }
    let endpoints = vec![Endpoint::parse(&dead_url()).unwrap()];
    let (timeout, tls) = (Duration::from_millis(300), ClientTls::default());
    let client = Client::new(Options { endpoints, token: None, timeout, tls }).unwrap();
    let error = client.ledger_stream(None).next().await.unwrap_err();
    assert!(matches!(error, Error::Unreachable { .. }), "{error:?}");
}

#[tokio::test]
async fn the_client_reads_every_row_of_a_node() {
    let served = Served::start().await;
    served.api.log.fill(5_000);
    let client = client(std::slice::from_ref(&served.url));
    let mut stream = client.ledger_stream(None);
    let mut rows = Vec::new();
    while rows.len() < 5_002 {
        if let StreamEvent::Row { row, .. } = stream.next().await.unwrap() {
            rows.push(row);
        }
    }
    served.api.log.fill(0);
    assert_eq!(
        stream.next().await,
        Ok(StreamEvent::Row { position: "3.0".into(), row: last_row(&served.api).await })
    );
    assert_eq!(
        rows[..1000],
        served.api.get("/v1/ledger?limit=1000").await.body["items"].as_array().unwrap()[..]
    );
}

async fn last_row(api: &Api) -> Value {
    api.get("/v1/ledger?after=2").await.body["items"][0].clone()
}

#[tokio::test]
async fn an_export_in_segments_has_every_row_and_its_end() {
    let api = Api::leader();
    api.log.fill(1_234);
    let response = api.open("/v1/ledger/export", &[]).await;
    assert_eq!(response.headers()["content-type"], "application/octet-stream");
    let bytes = to_bytes(response.into_body(), usize::MAX).await.unwrap();
    let mut archive = ArchiveReader::open(&bytes[..]).unwrap();
    let note: Value = serde_json::from_slice(archive.note()).unwrap();
    assert_eq!(
        (&note["content"], &note["rows"], &note["end"]),
        (&json!("ledger"), &json!(1_236), &json!("2.1234"))
    );
    let mut rows = 0;
    while archive.next_row().unwrap().is_some() {
        rows += 1;
    }
    assert_eq!((rows, archive.head().rows), (1_236, 1_236));
}

async fn exported(api: &Api) -> Vec<u8> {
    let response = api.open("/v1/ledger/export", &[]).await;
    to_bytes(response.into_body(), usize::MAX).await.unwrap().to_vec()
}

#[tokio::test]
async fn an_export_begins_with_the_oldest_retained_row() {
    let api = Api::leader();
    (0..5).for_each(|_| api.log.fill(7));
    // The file with the deleted rows still exists, because it also has newer ones.
    api.log.drop_before(4);
    let holding = exported(&api).await;
    let mut archive = ArchiveReader::open(&holding[..]).unwrap();
    let note: Value = serde_json::from_slice(archive.note()).unwrap();
    assert_eq!((&note["rows"], archive.base().rows), (&json!(24), 17));
    let first = archive.next_row().unwrap().unwrap().position;
    assert_eq!(first.to_string(), api.get("/v1/ledger?limit=1").await.body["items"][0]["position"]);
    // After a snapshot from a peer, a node does not have that file. The export has the same bytes.
    api.log.install_snapshot(4);
    assert_eq!(exported(&api).await, holding);
}

#[tokio::test]
async fn tail_and_export_print_the_rows_that_match_their_filters() {
    let served = Served::start().await;
    for name in ["x", "y"] {
        served.api.put(&format!("/v1/schedules/a/{name}"), &minutely()).await;
    }
    for _ in 0..4 {
        served.api.next_minute();
        served.api.log.work(AttemptResult::Succeeded);
    }
    let all = served.api.get("/v1/ledger?limit=1000").await.body["items"].as_array().unwrap().clone();
    let uid = all.iter().find(|row| row["schedule"] == "a/x").unwrap()["uid"].clone();
    let matching = |types: &[&str], only_x: bool| -> Vec<Value> {
        let has_type = |row: &&Value| types.contains(&row["type"].as_str().unwrap());
        all.iter().filter(has_type).filter(|row| !only_x || row["uid"] == uid).cloned().collect()
    };
    let lines = |ran: &CommandOutput| -> Vec<Value> {
        assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
        ran.out.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    };
    let export = served.cli(&["ledger", "export", "--type", "fired,attempt_ended", "-s", "a/x"], "").await;
    assert_eq!(lines(&export), matching(&["fired", "attempt_ended"], true));
    let tail = ["ledger", "tail", "-o", "jsonl", "-n", "3", "--type", "fired"];
    let newest = served.cli(&tail, "").await;
    assert_eq!(lines(&newest), matching(&["fired"], false)[5..]);
    let none = served.cli(&["ledger", "tail", "--type", "queue_paused", "-o", "jsonl"], "").await;
    assert_eq!(lines(&none), Vec::<Value>::new());

    // A warning names the deleted rows, and the newest rows are still shown.
    served.api.log.drop_before(4);
    let expired = served.cli(&["ledger", "export", "--after", "1.0"], "").await;
    assert_eq!(expired.exit, ExitStatus::Failed, "{}", expired.out);
    assert!(
        expired.err.contains("the oldest that is kept is 4.0") && expired.err.contains("without --after"),
        "{}",
        expired.err
    );
    let left = served.cli(&["ledger", "tail", "-n", "1000", "-o", "jsonl"], "").await;
    assert_eq!(lines(&left)[0]["position"], "4.0");

    for (args, hint) in [
        (&["tail", "--type", "fird"][..], "fired"),
        (&["tail", "-s", "a/b/c"], "--schedule"),
        (&["export", "-o", "segments", "--type", "fired"], "-o jsonl"),
    ] {
        let refused = served.cli(&[&["ledger"], args].concat(), "").await;
        assert_eq!(refused.exit, ExitStatus::Usage, "{args:?}");
        assert!(refused.err.contains(hint), "{args:?}: {}", refused.err);
    }
}

#[test]
fn tail_follow_continues_after_the_last_page_with_the_same_filter() {
    let node = Node::start(|request| match request.path.as_str() {
        "/v1/ledger" => {
            let mut page = json_response(200, json!({"items": [{"position": "40.1", "type": "fired"}]}));
            page.headers[1].1 = "42".into();
            page
        }
        _ => events(&format!("{}event: expired\ndata: {{}}\n\n", row("43.0"))),
    });
    let args =
        ["ledger", "tail", "-f", "-o", "jsonl", "--type", "fired", "-s", "a/x", "--endpoint", &node.url()];
    let ran = cli(&args);
    assert_eq!(ran.exit, ExitStatus::Failed, "{}", ran.err);
    assert!(ran.out.contains("40.1") && ran.out.contains("43.0"), "{}", ran.out);
    assert_eq!(
        node.lines().last().unwrap(),
        "GET /v1/ledger/stream?after=42&type=fired&schedule=a%2Fx",
        "every entry up to 42 was scanned"
    );
}

#[tokio::test]
async fn the_command_line_writes_an_export_and_detects_a_truncated_one() {
    let served = Served::start().await;
    served.api.log.fill(3_000);
    let url = served.url.clone();
    let (exit, out, err) = tokio::task::spawn_blocking(move || export_from(&url)).await.unwrap();
    let head = served.api.get("/v1/cluster").await.body["ledger"]["hash"].as_str().unwrap().to_owned();
    assert_eq!(exit, ExitStatus::Done);
    assert!(err.starts_with("3002 events up to 2.3000, complete\n"), "{err}");
    assert!(err.ends_with(&format!(" --head 2.3000:{head}\n")), "{err}");

    let node = Node::start(move |_| ScriptedResponse {
        status: 200,
        headers: vec![("content-type", "application/octet-stream".into())],
        body: String::new(),
    });
    let (exit, _, err) = tokio::task::spawn_blocking(move || export_from(&node.url())).await.unwrap();
    assert_eq!(exit, ExitStatus::Failed);
    assert!(err.contains("damaged") && err.contains("cut off"), "{err}");
    assert!(ArchiveReader::open(&out[..]).is_ok());
}

#[test]
fn an_export_in_segments_rejects_a_start_position() {
    let refused = cli(&["ledger", "export", "-o", "segments", "--after", "1.0", "--endpoint", &dead_url()]);
    assert_eq!(refused.exit, ExitStatus::Usage, "{}", refused.err);
}

fn export_from(url: &str) -> (ExitStatus, Vec<u8>, String) {
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let args = ["ledger", "export", "-o", "segments", "--endpoint", url];
    let exit = exit_of(&args, &mut out, &mut err, &mut std::io::empty());
    (exit, out, String::from_utf8(err).unwrap())
}
