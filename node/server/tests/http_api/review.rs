//! Tests who may preview and change what with a set.

use serde_json::{Value, json};

use crate::fake_api::{Api, Response, merged};
use crate::http_api::access::authenticator;

async fn apply(api: &Api, token: &str, set: &Value) -> Response {
    api.send_as(token, "POST", "/v1/apply", set).await
}

/// Returns a set that has a value in each place for a credential.
fn with_credential(value: &str, cron: &str) -> Value {
    let webhook = json!({"url": format!("https://a.example/?key={value}"), "headers": {"x-key": value}});
    let slack = format!("https://hooks.example/{value}");
    let schedule = json!({
        "namespace": "a", "name": "job", "specs": [{"cron": cron}], "target": {"webhook": webhook}, "notify": {"slack": slack},
        "on_failure": {"command": {"run": "x", "env": {"KEY": value}}},
    });
    json!({"schedules": [schedule], "resources": [{"kind": "notify", "namespace": "a", "slack": slack}]})
}

#[tokio::test]
async fn a_reader_gets_the_same_preview_for_a_right_and_a_wrong_guess() {
    let api = Api::with_authenticator(authenticator());
    assert_eq!(apply(&api, "right", &with_credential("hunter2", "0 3 * * *")).await.status, 200);
    for (token, cron, changed) in
        [("read", "0 3 * * *", 0), ("read@a", "0 3 * * *", 0), ("read@a", "0 4 * * *", 1)]
    {
        let guess = |value| merged(with_credential(value, cron), &json!({"dry_run": true}));
        let (right, wrong) =
            (apply(&api, token, &guess("hunter2")).await, apply(&api, token, &guess("wrong")).await);
        assert_eq!((&right.body, right.status.as_u16()), (&wrong.body, 200));
        assert_eq!(right.body["changed"].as_array().unwrap().len(), changed, "{}", right.text);
        assert_eq!(right.text.matches("not_compared").count(), 2, "{}", right.text);
    }
    let other = json!({"namespace": "a", "name": "job", "specs": [], "target": {"queue": {"name": "q"}}});
    let set = json!({"schedules": [other], "resources": [{"kind": "notify", "namespace": "a"}]});
    assert_eq!(apply(&api, "read", &set).await.problem(), (403, "forbidden"));
    let dry_run = merged(set, &json!({"dry_run": true}));
    assert!(!apply(&api, "read", &dry_run).await.text.contains("hunter2"));
    assert!(apply(&api, "write", &dry_run).await.text.contains("hunter2"));
    assert_eq!(apply(&api, "read@b", &dry_run).await.problem(), (403, "forbidden"));
}

#[tokio::test]
async fn a_resource_needs_its_own_permission_only_if_it_changes() {
    let api = Api::with_authenticator(authenticator());
    let set = |number: u8| {
        [
            json!({"kind": "calendar", "name": "holidays", "dates": [format!("2099-01-0{number}")]}),
            json!({"kind": "queue", "name": "shared", "max_in_flight": number, "namespaces": ["a"]}),
            json!({"kind": "quota", "namespace": "a", "timers": number}),
        ]
    };
    let of = |resources: &[Value]| json!({"schedules": [], "resources": resources});
    assert_eq!(apply(&api, "right", &of(&set(1))).await.status, 200);
    assert_eq!(apply(&api, "write@a", &of(&set(1))).await.status, 200);
    let own = json!({"kind": "queue", "name": "a.own", "max_in_flight": 1});
    for changed in set(2) {
        assert_eq!(apply(&api, "write@a", &of(&[own.clone(), changed])).await.problem(), (403, "forbidden"));
    }
    for unchanged in set(1).into_iter().skip(1).chain([json!({"kind": "notify"})]) {
        let preview = merged(of(&[unchanged]), &json!({"dry_run": true}));
        assert_eq!(apply(&api, "read@b", &preview).await.problem(), (403, "forbidden"));
    }
    let job = json!({"namespace": "a", "name": "j", "specs": [], "labels": {"set": "a"}, "target": {"queue": {"name": "shared"}}});
    let pruning = json!({"schedules": [job], "resources": [own], "prune_label": "set=a", "dry_run": true});
    let preview = apply(&api, "read@a", &pruning).await.body;
    assert_eq!(preview["resources"][0]["change"], "created");
    assert_eq!(preview["unlisted"], json!(["calendar holidays", "queue shared", "quota a"]));
}

#[tokio::test]
async fn a_rename_takes_no_other_job() {
    let api = Api::leader();
    let set = |name: &str, formerly: &[&str], label: &str| {
        let job = json!({"name": name, "formerly": formerly, "labels": {"set": label}, "specs": [], "target": {"queue": {"name": "q"}}});
        json!({"schedules": [job], "prune_label": format!("set={label}")})
    };
    api.post("/v1/apply", &set("report", &[], "audit")).await;
    api.post("/v1/apply", &set("sales", &[], "shop")).await;
    for (formerly, why) in
        [(&["report", "sales"][..], "exists too"), (&["report"], "belongs to the set set=audit")]
    {
        let refused = api.post("/v1/apply", &set("revenue", formerly, "shop")).await;
        assert!(refused.status == 422 && refused.text.contains(why), "{}", refused.text);
    }
    let renamed = api.post("/v1/apply", &set("revenue", &["sales"], "shop")).await;
    assert_eq!(renamed.body["renamed"], json!({"default/revenue": "default/sales"}));
}

#[tokio::test]
async fn a_schedule_cannot_be_renamed_into_another_namespace() {
    let set = json!({"schedules": [{"name": "a", "formerly": ["shop/a"], "specs": [], "target": {"queue": {"name": "q"}}}]});
    let refused = Api::leader().post("/v1/apply", &set).await;
    assert!(
        refused.status == 422 && refused.text.contains("cannot move to another namespace"),
        "{}",
        refused.text
    );
}
