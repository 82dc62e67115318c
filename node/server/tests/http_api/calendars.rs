//! Tests calendars over HTTP: dates, time ranges, iCalendar texts, preconditions, references, and the effects of a
//! change.

use serde_json::{Value, json};

use crate::fake_api::{Api, schedule};

const PATH: &str = "/v1/calendars/holidays";
const ICAL: &str = "BEGIN:VCALENDAR\r\nVERSION:2.0\r\nX-WR-CALNAME:Feiertage\r\nBEGIN:VEVENT\r\nDTSTART;VALUE=DATE:20261225\r\n\
SUMMARY:Weihnachten\r\nEND:VEVENT\r\nBEGIN:VTODO\r\nEND:VTODO\r\nEND:VCALENDAR\r\n";

/// Returns a schedule that runs daily at 02:30 and excludes the calendar.
fn user() -> Value {
    let mut body = schedule(&json!([{"cron": "30 2 * * *", "time_zone": "Europe/Berlin"}]));
    body["exclude"] = json!([{"calendar": "holidays"}]);
    body
}

#[tokio::test]
async fn a_calendar_is_put_read_listed_and_removed() {
    let api = Api::leader();
    let body = json!({"description": "closed", "time_zone": "Europe/Berlin", "dates": ["2026-12-26", "2026-12-25", "2026-12-25"],
        "spans": [{"from": "2026-12-10T00:00:00Z", "to": "2026-12-11T00:00:00Z"}]});
    let created = api.put(PATH, &body).await;
    assert_eq!((created.status.as_u16(), created.header("etag")), (201, "\"2\""), "{}", created.text);
    assert_eq!(created.body["dates"], json!(["2026-12-25", "2026-12-26"]), "sorted, without duplicates");
    let again = api.put(PATH, &created.body).await;
    assert_eq!(
        (again.status.as_u16(), again.header("etag")),
        (200, "\"2\""),
        "a response can be put again: {}",
        again.text
    );
    let mut stored = created.body.clone();
    let upcoming = stored.as_object_mut().unwrap().remove("upcoming").unwrap();
    assert_eq!(upcoming, json!([{"span": body["spans"][0]}, {"date": "2026-12-25"}, {"date": "2026-12-26"}]));
    assert_eq!(api.get(PATH).await.body, stored);
    api.put("/v1/calendars/another", &json!({})).await;
    let list = api.get("/v1/calendars?limit=1").await;
    assert_eq!(list.body["items"][0]["name"], "another");
    let rest = api
        .get(&format!("/v1/calendars?page_token={}", list.body["next_page_token"].as_str().unwrap()))
        .await;
    assert_eq!(
        (
            rest.body["items"].as_array().unwrap().len(),
            &rest.body["items"][0]["date_count"],
            &rest.body["items"][0]["span_count"]
        ),
        (1, &json!(2), &json!(1))
    );
    for _ in 0..2 {
        assert_eq!(api.send("DELETE", PATH, &[], "").await.status, 204, "delete is idempotent");
    }
    assert_eq!(api.get(PATH).await.problem(), (404, "not_found"));
}

#[tokio::test]
async fn an_icalendar_text_is_imported_with_warnings_for_ignored_parts() {
    let leader = Api::leader();
    let follower = Api::follower_of(&leader);
    let media = [("content-type", "text/calendar; charset=utf-8")];
    for (api, headers, body) in [
        (&leader, &media[..], ICAL.to_owned()),
        (&follower, &media[..], ICAL.to_owned()),
        (&leader, &[], ICAL.to_owned()),
        (&leader, &[], json!({"ical": ICAL}).to_string()),
    ] {
        let response = api.send("PUT", PATH, headers, &body).await;
        assert!(response.status.is_success(), "{}", response.text);
        assert_eq!(
            (&response.body["dates"], &response.body["description"]),
            (&json!(["2026-12-25"]), &json!("Feiertage"))
        );
        assert!(
            !response.body["import_warnings"].as_array().unwrap().is_empty(),
            "the VTODO causes a warning: {}",
            response.text
        );
    }
    assert_eq!(leader.get(PATH).await.body.get("import_warnings"), None);
    let cut = leader.send("PUT", PATH, &media, &ICAL[..100]).await;
    assert_eq!(cut.problem(), (422, "invalid_schedule"));
    let inside = leader.put(PATH, &json!({"ical": &ICAL[..100]})).await;
    assert_eq!(inside.body["errors"][0]["pointer"], "/ical", "{}", inside.text);
}

#[tokio::test]
async fn errors_in_a_calendar_have_a_pointer_and_a_hint() {
    let api = Api::leader();
    for (body, pointers) in [
        (json!({"dates": ["2026-02-30", 5]}), json!(["/dates/0", "/dates/1"])),
        (
            json!({"spans": [{"from": "2026-12-02T00:00:00Z", "to": "2026-12-01T00:00:00Z"}, {"from": "x"}, 7]}),
            json!(["/spans/0/to", "/spans/1/to", "/spans/1/from", "/spans/2"]),
        ),
        (json!({"time_zone": "Mars/Olympus"}), json!(["/time_zone"])),
        (json!({"date": []}), json!(["/date"])),
        (json!({"ical": ICAL, "dates": ["2026-12-25"]}), json!(["/ical"])),
        (json!({"description": "x".repeat(2000)}), json!(["/description"])),
        (
            json!({"dates": (0..6000).map(|n| format!("{}-01-{:02}", 2000 + n / 28, 1 + n % 28)).collect::<Vec<_>>()}),
            json!([""]),
        ),
    ] {
        let response = api.put(PATH, &body).await;
        assert_eq!(response.status, 422, "{}", response.text);
        assert_eq!(response.error_pointers(), pointers, "{}", response.text);
        assert!(
            response.body["errors"].as_array().unwrap().iter().all(|error| error["hint"] != ""),
            "{}",
            response.text
        );
    }
    assert_eq!(api.put("/v1/calendars/a%20b", &json!({})).await.body["errors"][0]["pointer"], "/name");
    assert_eq!(api.send("PUT", PATH, &[], "dates: []").await.problem(), (400, "bad_request"));
    assert_eq!(api.log.committed(), 0);
}

#[tokio::test]
async fn calendar_writes_check_their_preconditions() {
    let api = Api::leader();
    let tag = api.put(PATH, &json!({"dates": ["2026-12-25"]})).await.header("etag").to_owned();
    for dry in ["", "?dry_run=true"] {
        let path = format!("{PATH}{dry}");
        assert_eq!(
            api.send("PUT", &path, &[("if-none-match", "*")], "{}").await.problem(),
            (409, "already_exists")
        );
        assert_eq!(
            api.send("PUT", &path, &[("if-match", "\"9\"")], "{}").await.problem(),
            (412, "version_conflict")
        );
        let absent = api.send("PUT", &format!("/v1/calendars/none{dry}"), &[("if-match", &tag)], "{}").await;
        assert_eq!(absent.problem(), (412, "version_conflict"));
    }
    assert_eq!(
        api.send("DELETE", PATH, &[("if-match", "\"9\"")], "").await.problem(),
        (412, "version_conflict")
    );
    assert_eq!(api.send("PUT", PATH, &[("if-match", &tag)], "{}").await.status, 200);
}

#[tokio::test]
async fn a_calendar_in_use_cannot_be_deleted_and_the_error_names_its_schedules() {
    let api = Api::leader();
    api.put(PATH, &json!({})).await;
    for name in ["b", "a"] {
        assert_eq!(api.put(&format!("/v1/schedules/x/{name}"), &user()).await.status, 201);
    }
    assert_eq!(api.get(PATH).await.body["users"], 2);
    let refused = api.send("DELETE", PATH, &[], "").await;
    assert_eq!(refused.problem(), (409, "in_use"));
    assert!(refused.body["detail"].as_str().unwrap().contains("x/a, x/b"), "{}", refused.text);
}

#[tokio::test]
async fn a_dry_run_reports_the_schedules_that_a_calendar_change_affects() {
    let api = Api::leader();
    api.put(PATH, &json!({"dates": ["2026-12-25"]})).await;
    api.put("/v1/schedules/x/user", &user()).await;
    api.put("/v1/schedules/x/other", &schedule(&json!([{"cron": "30 2 * * *"}]))).await;
    let mut unmoved = user();
    unmoved["specs"] = json!([{"cron": "0 0 1 6 *"}]);
    api.put("/v1/schedules/x/unmoved", &unmoved).await;
    let dry_run = api.put(&format!("{PATH}?dry_run=true"), &json!({"dates": ["2026-12-24"]})).await;
    assert_eq!(dry_run.status, 200, "{}", dry_run.text);
    assert_eq!((&dry_run.body["users"], &dry_run.body["checked"]), (&json!(2), &json!(2)));
    let moved = &dry_run.body["changed_schedules"];
    assert_eq!((moved.as_array().unwrap().len(), &moved[0]["schedule"]), (1, &json!("x/user")));
    assert_eq!(moved[0]["times"]["added"][0]["scheduled_at"], "2026-12-25T01:30:00Z");
    assert_eq!(moved[0]["times"]["removed"][0]["scheduled_at"], "2026-12-24T01:30:00Z");
    assert_eq!(api.get(PATH).await.body["dates"], json!(["2026-12-25"]), "nothing is stored");

    let next = api.get("/v1/schedules/x/user/next?count=1&after=2026-12-24T12:00:00Z").await;
    assert_eq!(next.body["items"][0]["scheduled_at"], "2026-12-26T01:30:00Z");
    assert!(next.body["text"].as_str().unwrap().contains("holidays"), "{}", next.text);
    let request = json!({"specs": user()["specs"], "exclude": user()["exclude"], "after": "2026-12-24T12:00:00Z", "count": 1});
    assert_eq!(api.post("/v1/preview", &request).await.body["next"], next.body["items"]);
    let whole_years = json!({"spans": [{"from": "2026-01-01T00:00:00Z", "to": "9999-01-01T00:00:00Z"}]});
    let dry_run = api.put(&format!("{PATH}?dry_run=true"), &whole_years).await;
    assert_eq!(dry_run.body["warnings"][0]["code"], "all_excluded", "{}", dry_run.text);
}
