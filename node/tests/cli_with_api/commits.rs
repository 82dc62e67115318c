//! Walks through a random history of commits with the pipeline of the manual: a review, a merge and a drift check.
//!
//! The oracle is an empty cluster to which the commit was applied, and both are read through the API, not through an export.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::http::HeaderMap;
use campanile_cli::ExitStatus;
use campanile_core::model::token::Access;
use campanile_server::auth::{Authenticator, Principal};
use campanile_testkit::seed::{Rng, Seed, env_number};
use futures_util::FutureExt;
use serde_json::{Value, json};

use super::Served;
use crate::fake_api::{Api, merged};

/// The documents of a commit, by their files.
type Commit = BTreeMap<&'static str, Value>;

const FILES: [&str; 8] = ["x", "y", "z", "backup", "calendar", "queue", "quota", "notify"];

/// The token `read` or `write` is the team's. Any other request is the admin's.
fn authenticator() -> Authenticator {
    Arc::new(|headers: HeaderMap| {
        let token = headers.get("authorization").and_then(|it| it.to_str().ok()?.strip_prefix("Bearer "));
        let team = token
            .filter(|it| *it != "admin")
            .map(|it| Access { scopes: vec![it.parse().unwrap()], namespaces: vec!["a".into()] });
        std::future::ready(Ok(Principal::new("ci".into(), Arc::new(team.unwrap_or_else(Access::admin)))))
            .boxed()
    })
}

fn document(file: &str, rng: &mut Rng) -> Value {
    let number = 1 + rng.below(3);
    let target = match file {
        "calendar" => return json!({"kind": file, "name": "a.off", "dates": [format!("2099-01-0{number}")]}),
        "queue" => return json!({"kind": file, "name": "a.db", "max_in_flight": number}),
        "quota" => return json!({"kind": file, "namespace": "a", "timers": number}),
        "notify" => {
            return json!({"kind": file, "namespace": "a", "email": [format!("ops{number}@example.com")]});
        }
        "backup" => json!({"backup": {"to": "/backups"}}),
        _ => json!({"command": {"run": format!("job {number}"), "queue": rng.pick(&["a.db", "shared"])}}),
    };
    let more = [
        json!({}),
        json!({"retry": {"max_attempts": 3}}),
        json!({"exclude": [{"calendar": "a.off"}]}),
        json!({"exclude": [{"calendar": "holidays"}]}),
        json!({"specs": [{"every": "7d"}], "start_at": "2090-01-01T09:00:00Z"}),
    ];
    let job = json!({"namespace": "a", "name": file, "specs": [{"cron": format!("{number} 3 1 1 *")}], "target": target});
    merged(job, &more[rng.below(more.len() as u64) as usize])
}

fn set_of(commit: &Commit) -> Value {
    let (resources, schedules): (Vec<_>, Vec<_>) = commit.values().partition(|it| it["kind"].is_string());
    json!({"schedules": schedules, "resources": resources, "prune_label": "team=a"})
}

/// Returns a cluster with what no set declares, and with a worker that admits no team.
async fn cluster() -> Api {
    let api = Api::with_authenticator(authenticator());
    let by_hand = json!({"specs": [], "target": {"queue": {"name": "other"}}});
    for (path, body) in [
        ("calendars/holidays", json!({})),
        ("queues/a.manual", json!({"max_in_flight": 9})),
        ("schedules/a/manual", by_hand),
    ] {
        assert!(api.put(&format!("/v1/{path}"), &body).await.status.is_success());
    }
    let asked = api.post("/v1/queues/shared/lease", &json!({"worker": "w", "wait": "0s"})).await;
    assert_eq!(asked.status, 200, "{}", asked.text);
    api
}

/// Returns all that a cluster has, apart from history and pauses.
async fn contents(api: &Api) -> Value {
    let get = async |path: &str| api.get(&format!("/v1/{path}")).await.body;
    let mut schedules = get("schedules").await["items"].take();
    for schedule in schedules.as_array_mut().unwrap() {
        for field in ["uid", "revision", "created_at", "updated_at", "updated_by", "status", "paused"] {
            schedule[field].take();
        }
    }
    let mut resources = Vec::new();
    for (path, pointer) in [
        ("calendars/a.off", "/dates"),
        ("calendars/holidays", "/dates"),
        ("queues/a.db", "/max_in_flight"),
        ("queues/a.manual", "/max_in_flight"),
        ("namespaces", "/items/0/limits"),
        ("recipients", "/items/0/email"),
    ] {
        resources.push(json!([path, get(path).await.pointer(pointer)]));
    }
    json!([schedules, resources])
}

/// Changes by hand something that the last merge has declared.
async fn edit_by_hand(api: &Api, merged: &Commit, rng: &mut Rng) {
    let Some((&file, _)) = merged.iter().nth(rng.below(FILES.len() as u64) as usize) else { return };
    let job = format!("/v1/schedules/a/{file}");
    let (method, path, body) = match (file, rng.below(3)) {
        ("calendar", _) => ("PUT", "/v1/calendars/a.off".into(), json!({"dates": ["2098-01-01"]})),
        ("queue", 0) => ("POST", "/v1/queues/a.db/pause".into(), json!({})),
        ("queue", _) => ("PUT", "/v1/queues/a.db".into(), json!({"max_in_flight": 7})),
        ("quota", _) => ("PUT", "/v1/namespaces/a/limits".into(), json!({"timers": 7})),
        ("notify", _) => ("DELETE", "/v1/recipients/a".into(), json!({})),
        (_, 0) => ("DELETE", job, json!({})),
        (_, 1) => ("POST", job + "/pause", json!({})),
        _ => ("PATCH", job, json!({"overlap": "skip"})),
    };
    api.send_as("admin", method, &path, &body).await;
}

/// Applies a commit, and gives up after some log entries.
async fn interrupt(api: &Api, commit: &Commit, rng: &mut Rng) {
    let applied = || api.app.service.cluster_handle().state().applied().0;
    let (last, set) = (applied() + 1 + rng.below(3), set_of(commit));
    let kill = async {
        while applied() < last {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        biased;
        () = kill => {}
        _ = api.post("/v1/apply", &set) => {}
    }
}

#[tokio::test]
async fn after_each_merge_the_cluster_has_what_the_commit_says() {
    let mut rng = Seed::from_environment().rng("commits");
    let (served, tokens) = (Served::serve(cluster().await).await, tempfile::tempdir().unwrap());
    let step = async |words: &[&str], token: &str, commit: &Commit| {
        let file = tokens.path().join(token);
        std::fs::write(&file, token).unwrap();
        let flags = ["-f", "-", "--prune", "--label", "team=a", "--token-file", file.to_str().unwrap()];
        served
            .cli(
                &[&["schedule"], words, &flags].concat(),
                &Value::from_iter(commit.values().cloned()).to_string(),
            )
            .await
    };
    let mut history = vec![Commit::from([("x", document("x", &mut rng))])];
    let (mut last_merged, mut outcomes) = (Commit::new(), BTreeMap::<String, u32>::new());
    for _ in 0..env_number("COMMITS", 60) {
        let mut commit = match rng.percent(30) {
            true => history[rng.below(history.len() as u64) as usize].clone(),
            false => history.last().unwrap().clone(),
        };
        for _ in 0..rng.below(3) {
            // A set cannot be empty, so the first file stays.
            match rng.pick(&FILES) {
                file if file != "x" && rng.percent(40) => _ = commit.remove(file),
                file => _ = commit.insert(file, document(file, &mut rng)),
            }
        }
        match rng.below(5) {
            0 => edit_by_hand(&served.api, &last_merged, &mut rng).await,
            1 => interrupt(&served.api, &history[rng.below(history.len() as u64) as usize], &mut rng).await,
            _ => {}
        }
        let empty = cluster().await;
        let is_valid = empty.post("/v1/apply", &set_of(&commit)).await.status == 200;
        let (before, expected) = (contents(&served.api).await, contents(&empty).await);
        let context = format!("{}\n{before}", set_of(&commit));

        let drift = step(&["diff"], "admin", &commit).await;
        assert_eq!(
            drift.exit == ExitStatus::Done,
            is_valid && before == expected,
            "{context}\n{}{}",
            drift.out,
            drift.err
        );
        let review = step(&["apply", "--dry-run"], "read", &commit).await;
        let mut merge = step(&["apply", "--yes"], "write", &commit).await;
        // A commit can have two faults, and each command names the one that it finds first.
        let has_two_faults = review.exit == ExitStatus::Auth && merge.err.contains("would not run");
        assert!(review.exit == merge.exit || has_two_faults, "{context}\n{}\n{}", review.err, merge.err);
        *outcomes.entry(format!("{:?}", merge.exit)).or_default() += 1;
        if merge.exit != ExitStatus::Done {
            assert_eq!(contents(&served.api).await, before, "{context}");
            merge = step(&["apply", "--yes"], "admin", &commit).await;
        }
        // Not even an admin can move a job that a team has written to workers that do not admit it.
        assert!(
            merge.exit == ExitStatus::Done || !is_valid || merge.err.contains("would not run"),
            "{context}\n{}",
            merge.err
        );
        if merge.exit == ExitStatus::Done {
            assert!(is_valid, "{context}");
            assert_eq!(contents(&served.api).await, expected, "{context}");
            assert_eq!(step(&["diff"], "write", &commit).await.exit, ExitStatus::Done, "{context}");
            last_merged.clone_from(&commit);
            history.push(commit);
        }
    }
    assert!(outcomes.len() > 1 && history.len() > 10, "{outcomes:?}");
}
