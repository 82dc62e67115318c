//! Tests the files in `deploy/monitoring`: they can be parsed, and use only metrics that exist.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;

const ALERTS: &str = "deploy/monitoring/alerts.yaml";
const DASHBOARD: &str = "deploy/monitoring/grafana-dashboard.json";

fn read(path: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)).unwrap()
}

/// Returns all names of metrics in a text.
fn metrics_in(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.filter(|word| word.starts_with("campanile_") || word.starts_with("process_")).collect()
}

/// The reference page has every metric, because another test compares it with a running node.
#[test]
fn alerts_and_dashboard_use_only_metrics_that_exist() {
    let reference = read("docs/reference/metrics.md");
    let rows = reference.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    let known: BTreeSet<&str> = rows.collect();
    for path in [ALERTS, DASHBOARD, "docs/operations/monitoring.md"] {
        let text = read(path);
        let used = metrics_in(&text);
        assert!(!used.is_empty(), "{path} uses no metric");
        for name in used {
            let of_histogram = ["_bucket", "_sum", "_count"].iter().find_map(|end| name.strip_suffix(*end));
            let exists = known.contains(name) || of_histogram.is_some_and(|name| known.contains(name));
            assert!(exists, "{path} uses {name}, which is not in docs/reference/metrics.md");
        }
    }
}

#[test]
fn every_alert_has_a_duration_a_summary_and_a_first_step() {
    let alerts: Value = serde_saphyr::from_str(&read(ALERTS)).unwrap();
    let groups = alerts["groups"].as_array().unwrap();
    let rules: Vec<&Value> = groups.iter().flat_map(|group| group["rules"].as_array().unwrap()).collect();
    assert!(rules.len() >= 8, "{} alerts", rules.len());
    for rule in rules {
        let texts = [&rule["for"], &rule["annotations"]["summary"], &rule["annotations"]["description"]];
        assert!(texts.iter().all(|text| text.is_string()), "{rule:#}");
    }
}

#[test]
fn every_panel_of_the_dashboard_has_a_query() {
    let dashboard: Value = serde_json::from_str(&read(DASHBOARD)).unwrap();
    for panel in dashboard["panels"].as_array().unwrap() {
        assert!(panel["targets"][0]["expr"].is_string(), "{}", panel["title"]);
    }
}
