//! Tests the agenda, and times in the time zone of the terminal.

use crate::cli_support::{Node, cli, cli_in_zone, cli_reading, json_response, problem};
use campanile_cli::ExitStatus;
use serde_json::{Value, json};

/// Returns a schedule as a node lists it.
fn schedule(name: &str, cron: &str, more: &Value) -> Value {
    let mut schedule = json!({
        "namespace": "ops", "name": name, "paused": false, "exclude": [], "start_at": null, "end_at": null,
        "max_firings": null, "specs": [{"cron": cron, "time_zone": "Europe/Berlin", "day_match": "any"}],
        "status": {"state": "active", "fired": 7, "until": null, "watermark": "2026-12-01T07:59:59Z"},
    });
    schedule.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    schedule
}

/// A node with schedules on two pages, and a calendar.
fn node() -> Node {
    Node::start(|request| match (request.path.as_str(), request.query.contains("page_token")) {
        ("/v1/calendars/holidays", _) => json_response(
            200,
            json!({"name": "holidays", "description": "", "time_zone": null, "dates": ["2026-12-02"], "spans": [],
                "users": 1, "updated_at": "2026-11-01T00:00:00Z", "updated_by": "admin"}),
        ),
        ("/v1/freezes", _) => json_response(200, json!({"items": []})),
        ("/v1/schedules", false) => {
            let closed = json!({"exclude": [{"calendar": "holidays"}]});
            let paused = json!({"paused": true, "status": {"state": "paused"}});
            let items = [
                schedule("ping", "* * * * *", &json!({})),
                schedule("backup", "30 2 * * *", &json!({})),
                schedule("closed", "30 2 * * *", &closed),
                schedule("off", "* * * * *", &paused),
            ];
            json_response(200, json!({"items": items, "next_page_token": "more"}))
        }
        ("/v1/schedules", true) => {
            let limited = json!({"max_firings": 8});
            let items = [
                schedule("report", "30 2 * * *", &json!({})),
                schedule("limited", "0 10,12 * * *", &limited),
            ];
            json_response(200, json!({ "items": items }))
        }
        _ => problem(404, "not_found", "no such path"),
    })
}

fn cells(line: &str) -> Vec<&str> {
    line.split("  ").map(str::trim).filter(|cell| !cell.is_empty()).collect()
}

#[test]
fn the_agenda_has_one_line_a_minute_in_local_time() {
    let node = node();
    let ran = cli_in_zone(&["agenda", "-n", "ops", "-l", "a=b", "--endpoint", &node.url()], "Europe/Berlin");
    assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
    let lines: Vec<Vec<&str>> = ran.out.lines().map(cells).collect();
    assert_eq!(
        lines,
        [
            ["TIME (Europe/Berlin)", "SCHEDULE", "WHEN"],
            ["2026-12-01 09:00", "ops/ping", "1,440 runs: Every minute, Berlin time"],
            ["2026-12-01 10:00", "ops/limited", "At 10:00 and 12:00 every day, Berlin time"],
            ["2026-12-02 02:30", "ops/backup, ops/report", "At 02:30 every day, Berlin time"],
        ]
    );
    assert_eq!(
        ran.err,
        "1,443 runs of 4 schedules until 2026-12-02T09:00:00+01:00; not shown: 1 paused, finished or errored\n"
    );
    assert_eq!(
        node.lines(),
        [
            "GET /v1/freezes?limit=1000",
            "GET /v1/schedules?namespace=ops&label=a%3Db&limit=1000",
            "GET /v1/calendars/holidays",
            "GET /v1/schedules?namespace=ops&label=a%3Db&limit=1000&page_token=more",
        ]
    );
}

#[test]
fn other_formats_of_the_agenda_have_each_run_in_utc() {
    let node = node();
    let args = ["agenda", "--from", "tomorrow", "--for", "3h", "-o", "jsonl", "--endpoint", &node.url()];
    let ran = cli_in_zone(&args, "Europe/Berlin");
    let runs: Vec<Value> = ran.out.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let text = "At 02:30 every day, Berlin time";
    assert_eq!(runs[0]["scheduled_at"], "2026-12-01T23:00:00Z", "a run at the start belongs to the range");
    assert_eq!(runs[0]["count"], 180);
    assert_eq!(
        runs[1..],
        ["ops/backup", "ops/report"].map(|name| json!({
            "scheduled_at": "2026-12-02T01:30:00Z", "schedule": name, "count": 1, "text": text,
        }))
    );
}

#[test]
fn the_agenda_of_files_needs_no_cluster() {
    let files = "name: a\nlabels: {team: web}\nspecs: [{cron: 0 6 * * *}]\n---\n\
        name: b\nspecs: [{cron: 0 7 * * *}]\n---\n\
        name: c\nlabels: {team: web}\npaused: true\nspecs: [{every: 1h}]\n";
    let args = ["agenda", "--for", "2d", "--from", "2026-12-24", "-l", "team=web", "-f", "-"];
    assert_eq!(cli_reading(&args, files).exit, ExitStatus::Failed, "`schedule check` refuses them too");
    let files = &files.replace("specs:", "target: {command: {run: x}}\nspecs:");
    let ran = cli_reading(&args, files);
    assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
    let times: Vec<Vec<&str>> = ran.out.lines().skip(1).map(|line| cells(line)[..2].to_vec()).collect();
    assert_eq!(times, [["2026-12-24 06:00", "default/a"], ["2026-12-25 06:00", "default/a"]]);

    let wrong = cli_reading(&["agenda", "-f", "-"], &files.replace("0 6 *", "0 24 *"));
    assert_eq!((wrong.exit, wrong.out.as_str()), (ExitStatus::Failed, ""));
    assert!(
        wrong.err.starts_with("error: at standard input, schedule 1 (default/a) /specs/0/cron"),
        "{}",
        wrong.err
    );
    assert_eq!(cli(&["agenda", "--for", "367d"]).exit, ExitStatus::Usage);
}

#[test]
fn times_are_read_and_printed_in_the_time_zone_of_the_terminal() {
    let node = Node::start(|_| {
        let firing = |at: &str| {
            crate::cli_support::firing(
                json!({"id": "frg_1", "schedule": "a/b", "state": "succeeded", "scheduled_at": at}),
            )
        };
        json_response(200, json!({"items": [firing("2026-12-01T07:50:00Z"), firing("2026-11-20T07:00:00Z")]}))
    });
    let url = node.url();
    let first_cells = |args: &[&str]| {
        let args = [["firing", "ls", "--endpoint", &url].as_slice(), args].concat();
        let ran = cli_in_zone(&args, "Europe/Berlin");
        assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
        ran.out.lines().map(|line| cells(line)[0].to_owned()).collect::<Vec<_>>()
    };
    let local = first_cells(&["--from", "08:07", "--before", "-1h"]);
    assert_eq!(local, ["SCHEDULED (Europe/Berlin)", "10 min ago", "2026-11-20 08:00"]);
    let utc = first_cells(&["--from", "08:07", "--utc"]);
    assert_eq!(utc, ["SCHEDULED (UTC)", "10 min ago", "2026-11-20 07:00"]);
    assert_eq!(
        node.lines(),
        [
            "GET /v1/firings?after=2026-12-01T07%3A06%3A59.999Z&before=2026-12-01T07%3A00%3A00Z&limit=100",
            "GET /v1/firings?after=2026-11-30T08%3A06%3A59.999Z&limit=100",
        ]
    );
    let wrong = cli(&["firing", "ls", "--from", "last week"]);
    assert_eq!(wrong.exit, ExitStatus::Usage);
    assert!(wrong.err.contains("08:07, -1h, +30m"), "{}", wrong.err);
}

#[test]
fn a_fixed_delay_whose_run_has_not_ended_is_listed_with_its_earliest_start() {
    let node = Node::start(|request| {
        let waiting = schedule("sync", "", &json!({"specs": [{"fixed_delay": "10m"}]}));
        let items = if request.path == "/v1/schedules" { vec![waiting] } else { Vec::new() };
        json_response(200, json!({ "items": items }))
    });
    let ran = cli_in_zone(&["agenda", "--endpoint", &node.url()], "Europe/Berlin");
    let lines: Vec<Vec<&str>> = ran.out.lines().skip(1).map(|line| cells(line)[..2].to_vec()).collect();
    assert_eq!(lines, [["2026-12-01 09:10", "ops/sync"]], "{}", ran.err);
}
