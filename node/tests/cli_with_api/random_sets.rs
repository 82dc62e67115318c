//! Random sets with all kinds of documents, valid and invalid.

use campanile_cli::ExitStatus;
use campanile_testkit::seed::{Rng, Seed, env_number};
use serde_json::{Value, json};

use super::Served;
use crate::cli_support::cli_reading;
use crate::fake_api::{Api, merged};

const NAMES: [&str; 4] = ["w", "x", "y", "z"];

/// Returns the schedules and the other documents of a set. About one in `rarity` choices is a mistake, or refers to something
/// that the set may lack.
fn random_set(rng: &mut Rng, rarity: u64) -> (Vec<Value>, Vec<Value>) {
    let (number, day) = (1 + rng.below(9), 1 + rng.below(9));
    let mut resources = vec![
        json!({"kind": "calendar", "name": format!("c{day}"), "dates": [format!("2099-01-0{number}")]}),
        json!({"kind": "queue", "name": format!("q{day}"), "rate": {"count": number, "per": "1s"}, "namespaces": ["a"]}),
        json!({"kind": "quota", "namespace": "a", "schedules": 4 + number}),
        json!({"kind": "notify", "namespace": "a", "email": [format!("ops{number}@example.com")], "on": ["failed"]}),
    ];
    let wrong_resources = [
        json!({"dates": ["tomorrow"]}),
        json!({"name": "a b"}),
        json!({"kind": "freeze"}),
        json!({"namespaces": ["other"]}),
        json!({"schedules": 1}),
        json!({"slack": {"secret": "hook"}}),
    ];
    let wrong_schedules = [
        json!({"timout": "5s"}),
        json!({"name": "w"}),
        json!({"specs": [{"cron": "61 * * * *"}]}),
        json!({"specs": [{"cron": "0 3 * * *", "time_zone": "Mars/Base"}]}),
        json!({"specs": [{"at": "2001-01-01T00:00:00Z"}, {"every": "1d"}]}),
        json!({"exclude": [{"cron": "* * * * *"}], "end_at": "2099-01-01T00:00:00Z", "start_at": "2098-12-01T00:00:00Z"}),
        json!({"exclude": [{"calendar": "elsewhere"}]}),
        json!({"target": {"command": {"run": "x", "env": {"K": {"secret": "key"}}}}}),
        json!({"on_success": {"schedule": "w"}}),
        json!({"on_success": {"schedule": "z"}}),
        json!({"formerly": ["x"]}),
    ];
    let spoil = |rng: &mut Rng, document: Value, mistakes: &[Value]| match rng.one_in(rarity) {
        true => merged(document, &mistakes[rng.below(mistakes.len() as u64) as usize]),
        false => document,
    };
    let mut schedules = Vec::new();
    for (index, name) in NAMES.into_iter().enumerate() {
        let mut schedule = json!({
            "namespace": "a", "name": name, "labels": {"set": "a"}, "specs": [{"cron": format!("{} 3 * * *", rng.below(60))}],
            "exclude": [{"calendar": format!("c{day}")}], "target": {"queue": {"name": format!("q{day}")}},
        });
        if let Some(next) = NAMES.get(index + 1).filter(|_| rng.percent(70)) {
            schedule["on_success"] = json!({"schedule": next});
        }
        schedules.push(spoil(rng, schedule, &wrong_schedules));
    }
    resources = resources.into_iter().map(|resource| spoil(rng, resource, &wrong_resources)).collect();
    (schedules, resources)
}

fn file((schedules, resources): &(Vec<Value>, Vec<Value>)) -> String {
    Value::from_iter(schedules.iter().chain(resources).cloned()).to_string()
}

#[tokio::test]
async fn a_node_refuses_what_check_refuses_and_otherwise_only_for_what_it_has_listed() {
    let (mut rng, mut outcomes) = (Seed::from_environment().rng("sets"), [0; 3]);
    for _ in 0..env_number("SETS", 150) {
        let set = random_set(&mut rng, 8);
        let text = file(&set);
        let input = text.clone();
        let checked = tokio::task::spawn_blocking(move || {
            cli_reading(&["schedule", "check", "-", "-o", "json"], &input)
        });
        let report: Value = serde_json::from_str(&checked.await.unwrap().out).unwrap();
        let api = Api::leader();
        let applied = api.post("/v1/apply", &json!({"schedules": set.0, "resources": set.1})).await;
        let context = format!("{text}\n{report:#}\n{}", applied.text);
        if applied.status == 200 {
            assert!(report["code"].is_null(), "{context}");
            outcomes[0] += 1;
            continue;
        }
        for list in ["schedules", "calendars", "queues", "namespaces", "recipients"] {
            assert_eq!(
                api.get(&format!("/v1/{list}")).await.body["items"],
                json!([]),
                "a rejected set has changed {list}"
            );
        }
        let relies_on = |kind: &str| report["needs_cluster"][kind] != json!([]);
        let is_listed = |error: &Value| {
            [("no calendar", "calendars"), ("no secret", "secrets"), ("past", "past_times")]
                .into_iter()
                .any(|(words, kind)| error["detail"].as_str().unwrap().contains(words) && relies_on(kind))
        };
        if report["code"].is_null() {
            assert!(applied.body["errors"].as_array().unwrap().iter().all(is_listed), "{context}");
            outcomes[1] += 1;
        } else {
            // A node can stop at what only it can check, before it gets to the error.
            let has_stopped =
                applied.body["errors"].as_array().is_some_and(|errors| errors.iter().any(is_listed));
            assert!(has_stopped || report["code"] == applied.body["code"], "{context}");
            outcomes[2] += 1;
        }
    }
    assert!(!outcomes.contains(&0), "{outcomes:?}");
}

#[tokio::test]
async fn an_interrupted_apply_leaves_nothing_missing_and_an_export_recreates_the_cluster() {
    let (mut rng, served, mut interrupted) = (Seed::from_environment().rng("sets"), Served::start().await, 0);
    let applied = || served.api.app.service.cluster_handle().state().applied().0;
    for _ in 0..env_number("SETS", 20) {
        let set = random_set(&mut rng, u64::MAX);
        let (before, last) = (served.all().await, applied() + 1 + rng.below(3));
        let body = json!({"schedules": set.0, "resources": set.1, "prune_label": "set=a"});
        let kill = async {
            while applied() < last {
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            biased;
            () = kill => {}
            response = served.api.post("/v1/apply", &body) => assert_eq!(response.status, 200, "{}", response.text),
        }
        let after = served.all().await;
        let is_new =
            |(stored, wanted): (&Value, &Value)| stored["specs"][0]["cron"] == wanted["specs"][0]["cron"];
        assert!(
            after == before || after.len() == NAMES.len() && after.iter().zip(&set.0).all(is_new),
            "{after:?}"
        );
        interrupted += u32::from(after == before);
        for schedule in &after {
            let calendar = format!("/v1/calendars/{}", schedule["exclude"][0]["calendar"].as_str().unwrap());
            let queue = format!("/v1/queues/{}", schedule["target"]["queue"]["name"].as_str().unwrap());
            assert!(
                served.api.get(&calendar).await.status == 200
                    && served.api.get(&queue).await.body["rate"].is_object()
            );
        }
        for command in ["apply", "diff"] {
            let output = served.cli(&["schedule", command, "-f", "-"], &file(&set)).await;
            assert_eq!(output.exit, ExitStatus::Done, "{}{}", output.out, output.err);
        }
    }
    assert!(interrupted > 0);
    let (export, empty) = (served.cli(&["schedule", "export"], "").await.out, Served::start().await);
    for (cluster, command, exit) in
        [(&empty, "diff", 1), (&empty, "apply", 0), (&empty, "diff", 0), (&served, "diff", 0)]
    {
        let output = cluster.cli(&["schedule", command, "-f", "-"], &export).await;
        assert_eq!(output.exit as u8, exit, "{export}{}{}", output.out, output.err);
    }
    assert_eq!(empty.cli(&["schedule", "export"], "").await.out, export);
    assert!(
        ["calendar", "queue", "quota", "notify"].iter().all(|kind| export.contains(&format!("kind: {kind}")))
    );
}
