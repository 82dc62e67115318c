//! What a namespace owns, its limits, maintenance, `after` and moved days over HTTP, and bad input for each.

use axum::Extension;
use campanile_core::model::attempt::AttemptResult;
use campanile_core::primitives::time::Span;
use campanile_server::http::ClientAddress;
use serde_json::{Value, json};

use crate::fake_api::{Api, Response, minutely, minutely_with};
use crate::http_api::access::authenticator;

async fn send(api: &Api, user: &str, request: &str, body: &Value) -> Response {
    let (method, path) = request.split_once(' ').unwrap();
    api.send_as(user, method, path, body).await
}

/// Gives requests an address, so that they enter the audit log.
fn audited(mut api: Api) -> Api {
    api.router = api.router.layer(Extension(ClientAddress([192, 0, 2, 7].into())));
    api
}

fn names(response: &Response) -> Vec<&str> {
    response.body["items"].as_array().unwrap().iter().map(|item| item["name"].as_str().unwrap()).collect()
}

#[tokio::test]
async fn a_team_uses_what_has_its_prefix_and_nothing_of_others() {
    let api = audited(Api::with_authenticator(authenticator()));
    for team in ["a", "z"] {
        for (request, body) in [
            (format!("PUT /v1/schedules/{team}/first"), minutely()),
            (format!("PUT /v1/secrets/{team}.x"), json!({"secret": "hunter2"})),
            (format!("PUT /v1/calendars/{team}.x"), json!({"dates": ["2027-01-01"]})),
            (format!("PUT /v1/queues/{team}.x"), json!({"max_in_flight": 1})),
            (
                format!("PUT /v1/freezes/{team}.x"),
                json!({"namespace": team, "until": "2026-12-02T00:00:00Z"}),
            ),
            (format!("PUT /v1/recipients/{team}"), json!({"slack": {"secret": format!("{team}.x")}})),
        ] {
            let response = send(&api, &format!("write@{team}"), &request, &body).await;
            assert!(response.status.is_success(), "{request}: {}", response.text);
        }
    }
    for (team, status) in [("z", 422), ("a", 200)] {
        let name = format!("{team}.x");
        for fields in [
            json!({"target": {"command": {"run": "true", "env": {"P": {"secret": name}}}}}),
            json!({"target": {"webhook": {"url": "https://a.example", "headers": {"x-key": {"secret": name}}}}}),
            json!({"on_failure": [{"schedule": "other"}, {"command": {"run": "true", "env": {"P": {"secret": name}}}}]}),
            json!({"notify": {"pagerduty": {"secret": name}}}),
            json!({"exclude": [{"calendar": name}]}),
            json!({"target": {"queue": {"name": name}}}),
            json!({"concurrency_key": name, "overlap": "skip"}),
            json!({"specs": [], "after": [format!("{team}/upstream")]}),
        ] {
            let response = send(&api, "write@a", "PUT /v1/schedules/a/first", &minutely_with(&fields)).await;
            assert_eq!(response.status, status, "{fields}: {}", response.text);
        }
    }
    for list in ["secrets", "queues", "freezes"] {
        assert_eq!(
            names(&send(&api, "read@a", &format!("GET /v1/{list}"), &Value::Null).await),
            ["a.x"],
            "{list}"
        );
    }
    for list in ["freezes", "recipients"] {
        let first = send(&api, "read", &format!("GET /v1/{list}?limit=1"), &Value::Null).await.body;
        let next = format!("GET /v1/{list}?page_token={}", first["next_page_token"].as_str().unwrap());
        let rest = send(&api, "read", &next, &Value::Null).await.body["items"].take();
        assert_eq!([&first["items"][0]["namespace"], &rest[0]["namespace"]], ["a", "z"], "{list}");
    }
    let until = "2026-12-02T00:00:00Z";
    let backup = minutely_with(&json!({"target": {"backup": {"to": "/tmp"}}}));
    for (user, request, body, status) in [
        ("write@a", "PUT /v1/freezes/a.y", json!({"namespace": "z", "until": until}), 403),
        ("write@a", "PUT /v1/silences/a.y", json!({"labels": {"k": "v"}, "until": until}), 403),
        ("write@a", "PUT /v1/recipients/a", json!({"slack": {"secret": "z.x"}}), 422),
        (
            "write@a",
            "POST /v1/notify/test",
            json!({"namespace": "a", "notify": {"slack": {"secret": "z.x"}}}),
            422,
        ),
        (
            "operate@a",
            "POST /v1/notify/test",
            json!({"namespace": "a", "notify": {"slack": {"secret": "a.x"}}}),
            403,
        ),
        ("write@a", "DELETE /v1/secrets/a.x", Value::Null, 409),
        ("write", "PUT /v1/schedules/a/backup", backup.clone(), 422),
        ("admin", "PUT /v1/schedules/a/backup", backup, 201),
    ] {
        let response = send(&api, user, request, &body).await;
        assert_eq!(response.status, status, "{user} {request}: {}", response.text);
    }
    let audit = send(&api, "read@a", "GET /v1/audit?operation=put_maintenance", &Value::Null).await.body;
    assert_eq!((&audit["items"][0]["changes"][0]["name"], &audit["items"][1]), (&json!("a.x"), &Value::Null));
}

#[tokio::test]
async fn only_an_admin_changes_runs_or_deletes_a_backup_schedule() {
    let api = Api::with_authenticator(authenticator());
    let backup = minutely_with(&json!({"target": {"backup": {"to": "/tmp"}}, "labels": {"app": "ops"}}));
    assert_eq!(send(&api, "admin", "PUT /v1/schedules/a/backup", &backup).await.status, 201);
    api.log.pass(Span::from_secs(1));
    let firing = send(&api, "admin", "POST /v1/schedules/a/backup/trigger", &json!({})).await.body;
    let rerun = format!("POST /v1/firings/{}/rerun", firing["id"].as_str().unwrap());
    let set = |mut schedule: Value| {
        (schedule["namespace"], schedule["name"]) = (json!("a"), json!("backup"));
        json!({"schedules": [schedule]})
    };
    for (request, body) in [
        ("PATCH /v1/schedules/a/backup", json!({"specs": [{"every": "1s"}]})),
        ("PUT /v1/schedules/a/backup", minutely()),
        ("POST /v1/apply", set(minutely())),
        ("DELETE /v1/schedules/a/backup", Value::Null),
        ("POST /v1/schedules/a/backup/pause", json!({})),
        ("POST /v1/schedules/a/backup/trigger", json!({})),
        ("PUT /v1/schedules/a/backup/timers/k", json!({"delay": "1s"})),
        (&rerun, json!({})),
        ("PUT /v1/schedules/a/other", minutely_with(&json!({"on_success": {"schedule": "backup"}}))),
    ] {
        api.log.pass(Span::from_secs(1));
        let response = send(&api, "write", request, &body).await;
        assert!(
            response.status == 403 && response.text.contains("scope admin"),
            "{request}: {}",
            response.text
        );
    }
    let unchanged = send(&api, "write", "POST /v1/apply", &set(backup)).await;
    assert_eq!(unchanged.status, 200, "{}", unchanged.text);
}

#[tokio::test]
async fn a_team_chooses_no_payload_for_the_secret_of_another() {
    let api = Api::with_authenticator(authenticator());
    for (owner, is_allowed) in [("a", true), ("z", false)] {
        let (secret, path) = (format!("{owner}.key"), format!("/v1/schedules/a/{owner}"));
        send(&api, "admin", &format!("PUT /v1/secrets/{secret}"), &json!({"secret": "hunter2"})).await;
        let target =
            json!({"webhook": {"url": "https://a.example", "headers": {"x-key": {"secret": secret}}}});
        let body = minutely_with(&json!({"target": target, "overlap": "allow"}));
        send(&api, "admin", &format!("PUT {path}"), &body).await;
        api.log.pass(Span::from_secs(1));
        let firing = send(&api, "admin", &format!("POST {path}/trigger"), &json!({"payload": 1})).await.body;
        let rerun = format!("POST /v1/firings/{}/rerun", firing["id"].as_str().unwrap());
        for (request, body, is_allowed) in [
            (format!("POST {path}/trigger"), json!({"payload": 2}), is_allowed),
            (format!("PUT {path}/timers/k"), json!({"delay": "1h", "payload": 2}), is_allowed),
            (
                format!("POST {path}/timers"),
                json!({"set": [{"key": "k", "delay": "1h", "payload": 2}]}),
                is_allowed,
            ),
            (rerun.clone(), json!({"payload": 2}), is_allowed),
            (format!("POST {path}/trigger"), json!({}), true),
            (format!("PUT {path}/timers/k"), json!({"delay": "1h"}), true),
            (rerun, json!({}), true),
        ] {
            api.log.pass(Span::from_secs(1));
            let response = send(&api, "write@a", &request, &body).await;
            let is_expected = if is_allowed { response.status.is_success() } else { response.status == 403 };
            assert!(is_expected, "{request} {body}: {}", response.text);
        }
    }
}

#[tokio::test]
async fn a_team_cannot_sign_off_the_worker_of_another() {
    let api = Api::with_authenticator(authenticator());
    send(&api, "worker@z", "POST /v1/queues/shared/lease", &json!({"worker": "w", "wait": "0s"})).await;
    for (user, status) in [("worker@a", 403), ("worker@z", 204), ("worker@z", 204)] {
        let response = send(&api, user, "DELETE /v1/queues/shared/workers/w", &Value::Null).await;
        assert_eq!(response.status, status, "{user}: {}", response.text);
    }
}

#[tokio::test]
async fn a_limit_refuses_what_exceeds_it_and_names_the_remedy() {
    let api = Api::leader();
    api.put("/v1/schedules/a/one", &minutely()).await;
    let limits = json!({"schedules": 1, "timers": 1, "firings": 1});
    assert_eq!(api.put("/v1/namespaces/a/limits", &limits).await.body, limits);
    let later = json!({"delay": "1h"});
    assert_eq!(api.put("/v1/schedules/a/one/timers/1", &later).await.status, 201);
    let (schedule, timer) = (
        api.put("/v1/schedules/a/two", &minutely()).await,
        api.put("/v1/schedules/a/one/timers/2", &later).await,
    );
    api.log.pass(Span::from_secs(1));
    assert_eq!(api.post("/v1/schedules/a/one/trigger", &json!({})).await.status, 202);
    api.log.pass(Span::from_secs(1));
    for refused in [schedule, timer, api.post("/v1/schedules/a/one/trigger", &json!({})).await] {
        assert!(
            refused.status.is_client_error() && refused.text.contains("campanile namespace limit a"),
            "{}",
            refused.text
        );
    }
    let listed = api.get("/v1/namespaces").await.body["items"].clone();
    let etag = listed[0]["etag"].as_str().unwrap();
    let expected =
        json!({"name": "a", "schedules": 1, "timers": 1, "firings": 1, "limits": limits, "etag": etag});
    assert_eq!(listed, json!([expected]));
    for status in [200, 412] {
        assert_eq!(
            api.send("PUT", "/v1/namespaces/a/limits", &[("if-match", etag)], "{}").await.status,
            status
        );
    }
    assert_eq!(api.put("/v1/schedules/a/two", &minutely()).await.status, 201);
}

/// 5 December 2026 is a Saturday.
#[tokio::test]
async fn explain_names_a_freeze_a_moved_day_and_the_schedules_that_one_waits_for() {
    let api = Api::leader();
    let moved = json!({"specs": [{"cron": "0 9 5 * *"}], "exclude": [{"cron": "* * * * sat,sun"}], "if_excluded": "next_day"});
    assert_eq!(
        api.put("/v1/schedules/a/moved", &minutely_with(&moved)).await.body["status"]["next"][0],
        "2026-12-07T09:00:00Z"
    );
    api.put("/v1/schedules/a/first", &minutely()).await;
    api.put("/v1/schedules/a/frozen", &minutely_with(&json!({"labels": {"db": "main"}}))).await;
    api.put("/v1/schedules/a/last", &minutely_with(&json!({"specs": [], "after": ["first", "frozen"]})))
        .await;
    let freeze = json!({"labels": {"db": "main"}, "note": "new disks", "until": "2026-12-01T02:00:00Z"});
    assert_eq!(api.put("/v1/freezes/night", &freeze).await.status, 201);
    api.next_minute();
    api.log.work(AttemptResult::Succeeded);
    api.log.tick();
    for (question, answer) in [
        ("frozen?at=2026-12-01T00:01:00Z", "the freeze night"),
        ("moved?at=2026-12-05T09:00:00Z", "It moves to 2026-12-07"),
        ("moved?at=2026-12-07T09:00:00Z", "the excluded 2026-12-05"),
        ("last?at=2026-12-01T00:01:00Z", "a/frozen"),
    ] {
        let response = api.get(&format!("/v1/explain/a/{question}")).await;
        assert!(response.status == 200 && response.text.contains(answer), "{question}: {}", response.text);
    }
    assert_eq!(api.get("/v1/schedules/a/frozen").await.body["status"]["freeze"]["note"], "new disks");
    assert_eq!(
        api.get("/v1/schedules/a/last").await.body["status"]["period"]["missing"],
        json!(["a/frozen"])
    );
    assert_eq!(api.get("/v1/verify").await.body["clean"], true);
}

#[tokio::test]
async fn a_schedule_with_every_new_field_can_be_sent_back_unchanged() {
    let api = Api::leader();
    api.put("/v1/secrets/a.x", &json!({"secret": "hunter2"})).await;
    let secret = json!({"secret": "a.x"});
    for fields in [
        json!({"specs": [], "after": ["one", "two"], "period": {"every": "1h"}, "expect_duration": "5m",
            "target": {"command": {"run": "true", "env": {"A": "1", "P": secret}}},
            "on_success": [{"schedule": "x"}, {"webhook": {"url": "https://a.example", "headers": {"X-Key": secret}}}],
            "notify": {"slack": secret, "after_failures": 3}}),
        json!({"target": {"ping": {"grace": "5m"}}}),
        json!({"target": {"backup": {"to": "s3://b/p", "keep": 2}}}),
    ] {
        let stored = api.put("/v1/schedules/a/b", &minutely_with(&fields)).await;
        assert!(stored.status.is_success(), "{}", stored.text);
        for kind in ["webhook", "command", "ping", "backup"] {
            let listed = api.get(&format!("/v1/schedules?target={kind}")).await;
            assert_eq!(names(&listed).len(), usize::from(fields["target"][kind].is_object()), "{kind}");
        }
        assert_eq!(
            api.put("/v1/schedules/a/b", &stored.body).await.body["revision"],
            stored.body["revision"]
        );
    }
}

#[tokio::test]
async fn bad_input_names_its_field_and_changes_nothing() {
    let api = audited(Api::leader());
    let until = "2026-12-02T00:00:00Z";
    let schedules = [
        (
            json!({"target": {"command": {"run": "true", "env": {"P": {"secret": "none"}}}}}),
            "/target/command",
        ),
        (
            json!({"target": {"command": {"run": "true", "env": {"P": {"secrt": "x"}}}}}),
            "/target/command/env/P",
        ),
        (json!({"notify": {"slack": {"secret": "none"}}}), "/notify/slack"),
        (json!({"notify": {"after_failures": 0}}), "/notify/after_failures"),
        (json!({"expect_duration": "0s"}), "/expect_duration"),
        (json!({"after": ["x"]}), "/specs"),
        (json!({"specs": [], "after": ["x", "x"]}), "/after"),
        (json!({"specs": [], "after": ["x"], "period": {"cron": "61 * * * *"}}), "/period"),
        (json!({"period": {"every": "1h"}}), "/period"),
        (json!({"on_success": vec![json!({"schedule": "x"}); 17]}), "/on_success"),
        (json!({"if_excluded": "next_day"}), "/if_excluded"),
        (json!({"target": {"ping": {"grace": "0s"}}}), "/target/ping/grace"),
        (json!({"target": {"ping": {}}, "overlap": "skip"}), "/overlap"),
        (json!({"target": {"backup": {"to": "backups"}}}), "/target/backup/to"),
        (json!({"target": {"backup": {"to": "/b", "keep": 0}}}), "/target/backup/keep"),
    ];
    let others = [
        ("/v1/freezes/f", json!({}), "/until"),
        ("/v1/freezes/f", json!({"until": "2026-11-01T00:00:00Z"}), "/until"),
        ("/v1/freezes/f", json!({"until": "2030-01-01T00:00:00Z"}), "/until"),
        ("/v1/silences/s", json!({"from": "2026-12-03T00:00:00Z", "until": until}), "/until"),
        ("/v1/silences/s", json!({"label": {"a": "b"}, "until": until}), "/label"),
        ("/v1/silences/s", json!({"namespace": "a b", "until": until}), "/namespace"),
        ("/v1/silences/s", json!({"schedule": "b", "until": until}), "/namespace"),
        ("/v1/silences/s", json!({"namespace": "a", "schedule": "a/b", "until": until}), "/schedule"),
        ("/v1/freezes/f", json!({"namespace": "a", "schedule": "b", "until": until}), "/schedule"),
        ("/v1/recipients/a", json!({"inherit": true}), "/inherit"),
        ("/v1/namespaces/a/limits", json!({"timers": -1}), "/timers"),
        ("/v1/recipients/a", json!({"email": ["nobody"]}), "/email"),
        ("/v1/recipients", json!({"webhook": "http://169.254.0.1/"}), "/webhook"),
    ];
    for (path, body, pointer) in schedules
        .map(|(fields, pointer)| ("/v1/schedules/a/b", minutely_with(&fields), pointer))
        .into_iter()
        .chain(others)
    {
        let response = api.put(path, &body).await;
        let error = &response.body["errors"][0];
        let is_named =
            error["pointer"].as_str().is_some_and(|found| found.starts_with(pointer)) && error["hint"] != "";
        assert!(response.status == 422 && is_named, "{body}: {}", response.text);
    }
    let cycle = api.put("/v1/schedules/a/b", &minutely_with(&json!({"specs": [], "after": ["b"]}))).await;
    assert!(cycle.status == 422 && cycle.text.contains("a/b -> a/b; remove one"), "{}", cycle.text);
    assert_eq!(api.get("/v1/audit").await.body["items"], json!([]));
}

#[tokio::test]
async fn a_patch_changes_only_its_fields_and_the_status_has_recent_and_missing_results() {
    let api = audited(Api::leader());
    let body = minutely_with(&json!({"payload": {"old": 1}, "expect_success_within": "90s"}));
    api.put("/v1/schedules/a/b", &body).await;
    api.put("/v1/schedules/a/other", &minutely_with(&json!({"specs": []}))).await;
    for _ in 0..2 {
        api.next_minute();
        api.log.work(AttemptResult::Failed);
    }
    let listed = api.get("/v1/schedules?status=missing&recent=true").await;
    let status = &listed.body["items"][0]["status"];
    assert_eq!((names(&listed), &status["missing_since"]), (vec!["b"], &json!("2026-12-01T00:01:30Z")));
    assert_eq!((&status["recent"][0], &status["recent"][1]["state"]), (&status["last"], &json!("failed")));
    api.post("/v1/schedules/a/b/pause", &json!({})).await;
    let patched =
        api.send("PATCH", "/v1/schedules/a/b?payload=replace", &[], r#"{"payload": {"new": 1.10}}"#).await;
    assert!(
        patched.text.contains(r#""payload":{"new":1.10}"#) && patched.body["status"]["state"] == "paused",
        "{}",
        patched.text
    );
    assert!(api.log.view().schedules_after(None).all(|schedule| !schedule.definition.paused));
    assert_eq!(api.get("/v1/audit?schedule=a/other").await.body["items"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn fields_that_do_not_do_what_they_seem_to_get_a_warning() {
    let api = Api::leader();
    for (name, cron) in [("daily", "0 2 * * *"), ("later", "0 5 * * *"), ("workdays", "0 3 * * mon-fri")] {
        let body = minutely_with(&json!({"specs": [{"cron": cron}]}));
        send(&api, "", &format!("PUT /v1/schedules/a/{name}"), &body).await;
    }
    for (fields, expected) in [
        (
            json!({"specs": [], "after": ["daily"], "exclude": [{"cron": "* * * * *"}], "max_firings": 3}),
            "no_effect no_effect",
        ),
        (json!({"specs": [], "after": ["daily", "later"]}), ""),
        (json!({"specs": [], "after": ["daily", "later"], "period": {"every": "1h"}}), "rhythms_differ"),
        (json!({"specs": [], "after": ["daily", "workdays"]}), "rhythms_differ"),
        (json!({"specs": [], "after": ["daily", "workdays"], "period": {"cron": "0 0 * * mon"}}), ""),
    ] {
        let put = send(&api, "", "PUT /v1/schedules/a/job", &minutely_with(&fields)).await;
        let warnings = put.body["status"]["warnings"].as_array().unwrap_or_else(|| panic!("{}", put.text));
        let codes: Vec<&str> = warnings.iter().map(|it| it["code"].as_str().unwrap()).collect();
        assert_eq!(codes.join(" "), expected, "{fields}");
    }
}

#[tokio::test]
async fn the_key_of_ping_urls_stays_while_a_schedule_of_its_namespace_expects_pings() {
    let (api, watched) = (Api::leader(), minutely_with(&json!({"target": {"ping": {}}})));
    let bare = async |request: &str| send(&api, "", request, &Value::Null).await;
    send(&api, "", "PUT /v1/schedules/a/job", &watched).await;
    send(&api, "", "PUT /v1/schedules/ab/job", &watched).await;
    api.log.pass(Span::from_secs(1));
    let url = bare("POST /v1/schedules/a/job/ping_url").await.body;
    let refused = bare("DELETE /v1/secrets/a.ping-key").await;
    assert!(refused.status == 409 && refused.text.contains("a/job"), "{}", refused.text);
    assert_eq!(bare(&format!("GET {}/", url["path"].as_str().unwrap())).await.text, "OK");
    bare("DELETE /v1/schedules/a/job").await;
    assert_eq!(bare("DELETE /v1/secrets/a.ping-key").await.status, 204);
}

#[tokio::test]
async fn a_team_silences_one_of_its_schedules() {
    let api = audited(Api::with_authenticator(authenticator()));
    let body = json!({"namespace": "a", "schedule": "one", "until": "2026-12-02T00:00:00Z"});
    assert_eq!(send(&api, "write@z", "PUT /v1/silences/z.x", &body).await.status, 403);
    assert_eq!(send(&api, "write@a", "PUT /v1/silences/a.x", &body).await.status, 201);
    for (name, is_silenced) in [("a/one", true), ("a/two", false), ("z/one", false)] {
        send(&api, "admin", &format!("PUT /v1/schedules/{name}"), &minutely()).await;
        let schedule = send(&api, "admin", &format!("GET /v1/schedules/{name}"), &Value::Null).await.body;
        assert_eq!(schedule["status"]["silence"].is_object(), is_silenced, "{name}");
    }
    let audit = send(&api, "read@a", "GET /v1/audit?operation=put_maintenance", &Value::Null).await.body;
    assert_eq!(audit["items"][0]["changes"][0]["window"]["schedule"], "one");
}

#[tokio::test]
async fn only_its_team_sees_the_dismissal_of_an_incident_in_the_audit_log() {
    let api = audited(Api::with_authenticator(authenticator()));
    send(&api, "write@a", "PUT /v1/schedules/a/b", &minutely()).await;
    api.next_minute();
    api.log.work(AttemptResult::Failed);
    let incidents = send(&api, "read@a", "GET /v1/incidents", &Value::Null).await.body;
    let dismiss = format!("POST /v1/incidents/{}/dismiss", incidents["items"][0]["id"].as_str().unwrap());
    assert_eq!(send(&api, "operate@a", &dismiss, &Value::Null).await.status, 200);
    for (user, count) in [("read@a", 1), ("read@z", 0)] {
        let audit = send(&api, user, "GET /v1/audit?operation=dismiss_incident", &Value::Null).await.body;
        assert_eq!(audit["items"].as_array().unwrap().len(), count, "{user}");
    }
}

#[tokio::test]
async fn a_team_opens_and_repairs_only_its_part_of_one_incident() {
    let api = Api::with_authenticator(authenticator());
    for name in ["a/one", "a/two", "z/one"] {
        send(&api, "admin", &format!("PUT /v1/schedules/{name}"), &minutely()).await;
    }
    for _ in 0..2 {
        api.next_minute();
        api.log.work(AttemptResult::Failed);
    }
    let get = async |user, path: String| send(&api, user, &format!("GET /v1/{path}"), &Value::Null).await;
    let incidents = get("admin", "incidents".into()).await.body;
    let incident =
        incidents["items"].as_array().unwrap().iter().find(|it| it["schedules"][0] == "a/one").unwrap();
    let id = incident["id"].as_str().unwrap();
    let own: Vec<_> = incident["schedules"].as_array().unwrap().iter().filter(|it| *it != "z/one").collect();

    assert_eq!(get("read@a", format!("incidents/{id}")).await.body["schedules"], json!(own));
    for path in ["incidents/1f", "incidents/x", "dead_letters?incident=1f"] {
        assert_eq!(get("admin", path.into()).await.status, 404, "{path}");
    }
    let listed = get("read@a", format!("dead_letters?incident={id}")).await.body;
    assert_eq!(listed["items"].as_array().unwrap().len(), 2 * own.len());
    let filter = json!({ "incident": id });
    let rerun = send(&api, "operate@a", "POST /v1/dead_letters/rerun", &filter).await.body;
    assert_eq!(rerun["rerun"].as_array().unwrap().len(), own.len(), "each schedule runs once: {rerun}");
    let discarded = send(&api, "operate@a", "POST /v1/dead_letters/discard", &filter).await.body;
    assert_eq!(discarded["discarded"], own.len());
    assert_eq!(get("read@z", "dead_letters".into()).await.body["items"].as_array().unwrap().len(), 2);
}

#[tokio::test]
async fn a_team_sees_the_calendars_and_silences_of_others_only_if_they_apply_to_it() {
    let api = Api::with_authenticator(authenticator());
    let silence = json!({"labels": {"team": "payroll"}, "until": "2026-12-02T00:00:00Z"});
    let preview = json!({"specs": [{"every": "1d"}], "exclude": [{"calendar": "payroll.layoffs"}]});
    for (request, body) in [
        ("PUT /v1/schedules/payroll/run", minutely()),
        ("PUT /v1/schedules/shop/run", minutely()),
        ("PUT /v1/calendars/payroll.layoffs", json!({"dates": ["2027-01-01"]})),
        ("PUT /v1/calendars/holidays", json!({"dates": ["2027-01-01"]})),
        ("PUT /v1/silences/move", silence),
    ] {
        assert_eq!(send(&api, "admin", request, &body).await.status, 201, "{request}");
    }
    let read = async |path: &str| send(&api, "read@shop", &format!("GET {path}"), &Value::Null).await;
    assert_eq!(names(&read("/v1/calendars").await), ["holidays"]);
    assert_eq!(read("/v1/calendars/payroll.layoffs").await.status, 404);
    assert_eq!(send(&api, "read@shop", "POST /v1/preview", &preview).await.status, 403);
    assert_eq!(names(&read("/v1/silences").await), [""; 0]);

    let subject = minutely_with(&json!({"labels": {"team": "payroll"}, "exclude": preview["exclude"]}));
    assert_eq!(send(&api, "admin", "PUT /v1/schedules/shop/run", &subject).await.status, 200);
    assert_eq!(names(&read("/v1/calendars").await), ["holidays", "payroll.layoffs"]);
    assert_eq!(send(&api, "read@shop", "POST /v1/preview", &preview).await.status, 200);
    assert_eq!(names(&read("/v1/silences").await), ["move"]);
}

#[tokio::test]
async fn whatever_a_team_puts_into_a_shared_queue_needs_admission() {
    let api = Api::with_authenticator(authenticator());
    let job = json!({"specs": [], "target": {"queue": {"name": "batch"}}, "payload": {}});
    let webhook = json!({"specs": [], "target": {"webhook": {"url": "https://a.example", "queue": "batch"}}});
    let created = send(&api, "write@shop", "PUT /v1/schedules/shop/job", &job).await;
    assert!(created.text.contains("not_admitted"), "{}", created.text);
    api.log.pass(Span::from_secs(1));
    send(&api, "write@shop", "POST /v1/schedules/shop/job/trigger", &json!({})).await;
    let lease =
        async || send(&api, "admin", "POST /v1/queues/batch/lease", &json!({"worker": "w"})).await.text;
    assert!(!lease().await.contains("shop/job"));
    let refused = send(&api, "write@shop", "PUT /v1/schedules/shop/hook", &webhook).await;
    assert!(refused.status == 422 && refused.text.contains("does not admit"), "{}", refused.text);

    send(&api, "admin", "PUT /v1/queues/batch", &json!({"namespaces": ["shop"]})).await;
    assert!(lease().await.contains("shop/job"));
    assert_eq!(send(&api, "write@shop", "PUT /v1/schedules/shop/hook", &webhook).await.status, 201);
}
