//! Tests `campanile outage`.

use campanile_cli::ExitStatus;
use campanile_core::primitives::time::Span;
use serde_json::Value;

use super::Served;
use crate::fake_api::outages::two_outages;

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
