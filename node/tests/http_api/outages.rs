//! Tests outages (times without a leader) over HTTP and on the command line.

use campanile_cli::ExitStatus;
use campanile_core::time::Span;
use serde_json::{Value, json};

use crate::http_api::export::Served;
use crate::http_api::fake::{Api, minutely, schedule};

/// Creates two outages: one of 30 seconds with late runs, and one of an hour in which most runs were skipped.
async fn two_outages(api: &Api) {
    api.put("/v1/schedules/a/minutely", &minutely()).await;
    api.put("/v1/schedules/a/tens", &schedule(&json!([{"every": "10s"}]))).await;
    api.put("/v1/schedules/a/yearly", &schedule(&json!([{"cron": "@yearly"}]))).await;
    api.advance(Span::from_secs(45));
    api.change_leader(2, Span::from_secs(20));
    api.log.tick();
    api.advance(Span::from_secs(25));
    api.change_leader(3, Span::from_secs(3600));
    api.log.tick();
}

#[tokio::test]
async fn an_outage_lists_late_and_skipped_runs() {
    let api = Api::leader();
    two_outages(&api).await;
    let list = api.get("/v1/outages").await;
    let items = list.body["items"].as_array().unwrap();
    assert_eq!(items.len(), 2, "{}", list.text);
    let first = &items[1];
    assert_eq!(
        (&first["from"], &first["to"], &first["length_ms"]),
        (&json!("2026-12-01T00:00:45Z"), &json!("2026-12-01T00:01:05Z"), &json!(20_000))
    );
    assert_eq!((&first["previous_leader"]["node"], &first["next_leader"]["node"]), (&json!(1), &json!(2)));
    assert_eq!(first["next_leader"]["term"], 2);
    // One schedule was due at 00:00:50 and 00:01:00, the other at 00:01:00.
    assert_eq!(first["late"], json!({"firings": 3, "median_ms": 5_000, "max_ms": 15_000}));
    assert_eq!(
        (&first["skipped"], &first["more_schedules"], &first["complete"]),
        (&json!({}), &json!(0), &json!(true))
    );
    let names: Vec<&Value> =
        first["schedules"].as_array().unwrap().iter().map(|it| &it["schedule"]).collect();
    assert_eq!(names, [&json!("a/tens"), &json!("a/minutely")]);

    let second = &items[0];
    assert_eq!(second["previous_leader"]["node"], 2);
    assert_eq!(second["next_leader"]["node"], 3);
    // All runs of the hour are skipped, except those of the last minute, which the catch-up window includes.
    assert_eq!((&second["late"]["max_ms"], &second["skipped"]["too_late"]), (&json!(60_000), &json!(412)));
    let id = second["id"].as_str().unwrap();
    assert_eq!(api.get(&format!("/v1/outages/{id}")).await.body, *second);
    for unknown in ["1.0", "999.0", "7", "x"] {
        assert_eq!(
            api.get(&format!("/v1/outages/{unknown}")).await.problem(),
            (404, "not_found"),
            "{unknown}"
        );
    }
}

#[tokio::test]
async fn outages_are_filtered_by_time_and_listed_in_pages() {
    let api = Api::leader();
    two_outages(&api).await;
    let ids = |body: &Value| -> Vec<String> {
        body["items"].as_array().unwrap().iter().map(|it| it["id"].as_str().unwrap().to_owned()).collect()
    };
    let all = ids(&api.get("/v1/outages").await.body);
    let first = api.get("/v1/outages?limit=1").await.body;
    let token = first["next_page_token"].as_str().unwrap();
    let second = api.get(&format!("/v1/outages?limit=1&page_token={token}")).await.body;
    assert_eq!([ids(&first), ids(&second)].concat(), all);
    assert_eq!(second["next_page_token"], Value::Null);
    assert_eq!(ids(&api.get("/v1/outages?before=2026-12-01T00:30:00Z").await.body), all[1..]);
    assert_eq!(ids(&api.get("/v1/outages?after=2026-12-01T00:30:00Z").await.body), all[..1]);
    assert_eq!(api.get("/v1/outages?page_token=x").await.problem(), (400, "bad_request"));
}

#[tokio::test]
async fn an_outage_with_more_rows_than_the_scan_limit_is_marked_incomplete() {
    let api = Api::with_scan_limit(2);
    two_outages(&api).await;
    let list = api.get("/v1/outages").await.body;
    let first = &list["items"][1];
    assert_eq!(first["complete"], false, "{first:#}");
    assert!(first["late"]["firings"].as_u64() < Some(3), "{first:#}");
    let id = first["id"].as_str().unwrap();
    assert_eq!(api.get(&format!("/v1/outages/{id}")).await.body, *first);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_line_shows_outages_and_explanations() {
    let served = Served::start().await;
    two_outages(&served.api).await;
    let list = served.cli(&["outage", "ls"], "").await;
    assert_eq!(list.exit, ExitStatus::Done, "{}", list.err);
    assert!(list.out.starts_with("ID "), "{}", list.out);
    assert!(list.out.contains("20.0 s"), "{}", list.out);
    let names = served.cli(&["outage", "ls", "-o", "name"], "").await.out;
    let id = names.lines().last().unwrap();
    let shown = served.cli(&["outage", "get", id], "").await;
    assert!(shown.out.contains("a/tens") && shown.out.contains("2, term 2, epoch "), "{}", shown.out);
    assert_eq!(served.cli(&["outage", "get", "x"], "").await.exit, ExitStatus::Usage);
    assert_eq!(served.cli(&["outage", "get", "1.0"], "").await.exit, ExitStatus::NotFound);

    let late = served.cli(&["explain", "a/minutely", "--at", "2026-12-01T00:01:00Z"], "").await.out;
    assert!(
        late.contains("Its start was delayed by ") && late.contains("there was no working leader"),
        "{late}"
    );
    assert!(late.contains("  $ campanile outage get ") && !late.contains("(term"), "{late}");
    let skipped = served.cli(&["explain", "a/minutely", "--at", "2026-12-01T00:30:00Z"], "").await.out;
    assert!(
        skipped.contains("$ campanile schedule trigger a/minutely --scheduled-at 2026-12-01T00:30:00Z"),
        "{skipped}"
    );
    assert!(skipped.contains("it was skipped") && !skipped.contains("of the log"), "{skipped}");
    let explanation =
        served.cli(&["explain", "a/minutely", "--at", "2026-12-01T00:01:00Z", "-o", "wide"], "").await;
    assert_eq!(explanation.exit, ExitStatus::Done, "{}", explanation.err);
    assert!(explanation.out.contains("It was scheduled: node 2 (term 2)"), "{}", explanation.out);
    assert!(
        explanation.out.contains("STEP") && explanation.out.contains("there was no working leader"),
        "{}",
        explanation.out
    );
    served.api.log.pass(Span::from_secs(17));
    let newest = served.cli(&["explain", "a/minutely"], "").await;
    assert!(
        newest.out.starts_with("a/minutely was due at 2026-12-01T01:01:00Z and has not started"),
        "{}",
        newest.out
    );
    let json = served.cli(&["explain", "a/minutely", "--at", "2026-12-01T00:30:00Z", "-o", "json"], "").await;
    let json: Value = serde_json::from_str(&json.out).unwrap();
    assert_eq!(json["verdict"], "skipped");
    for unknown in ["a/nothing", "nothing"] {
        assert_eq!(served.cli(&["explain", unknown], "").await.exit, ExitStatus::NotFound);
    }
    assert_eq!(
        served.cli(&["explain", "0 2 * * *", "--at", "2026-12-01T00:30:00Z"], "").await.exit,
        ExitStatus::Usage
    );
    // Explaining a cron pattern needs no node.
    assert!(served.cli(&["explain", "@daily"], "").await.out.starts_with("At 00:00"));
}
