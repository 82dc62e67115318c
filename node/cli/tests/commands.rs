//! Tests the requests and the output of commands that have no test file of their own.

use crate::cli_support::{
    Node, ReceivedRequest, ScriptedResponse, cli, cli_reading, complete, firing, json_response, problem,
};
use campanile_cli::ExitStatus;
use serde_json::{Value, json};

#[test]
fn trigger_waits_for_its_firing_and_exits_with_its_result() {
    let settling = |state: &'static str| {
        let polls = std::sync::atomic::AtomicUsize::new(0);
        Node::start(move |request: &ReceivedRequest| {
            let earlier_polls = polls.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            let state = if earlier_polls < 2 { "running" } else { state };
            let attempts = json!([{"number": 1, "holder": {"node": 2}, "outcome": "failed", "status": 503, "error": "no room"}]);
            let firing =
                firing(json!({"id": "frg_9", "schedule": "shop/x", "state": state, "attempts": attempts}));
            json_response(if request.method == "POST" { 202 } else { 200 }, firing)
        })
    };
    for (state, exit) in [
        ("succeeded", ExitStatus::Done),
        ("failed", ExitStatus::FiringFailed),
        ("timed_out", ExitStatus::FiringFailed),
        ("skipped", ExitStatus::FiringFailed),
        ("running", ExitStatus::TimedOut),
    ] {
        let node = settling(state);
        let args = [
            "schedule",
            "trigger",
            "shop/x",
            "--payload",
            "[1]",
            "--wait",
            "--timeout",
            // It is also the limit for each response, so it must outlast a stall of the machine.
            "3s",
            "--endpoint",
        ];
        let ran = cli(&[args.as_slice(), &[&node.url()]].concat());
        assert_eq!(ran.exit, exit, "{state}: {}", ran.err);
        assert_eq!(node.lines()[..2], ["POST /v1/schedules/shop/x/trigger", "GET /v1/firings/frg_9"]);
        assert_eq!(node.requests()[0].body, json!({"payload": [1]}));
        assert_eq!(ran.err.contains("no room"), exit == ExitStatus::FiringFailed, "{}", ran.err);
    }
}

#[test]
fn trigger_waits_for_every_worker() {
    let on = |worker: &str, state: &str| {
        firing(json!({"id": format!("frg_{worker}"), "schedule": "shop/x", "worker": worker, "state": state}))
    };
    for (state, exit, printed) in
        [("succeeded", ExitStatus::Done, "frg_a\n"), ("failed", ExitStatus::FiringFailed, "frg_b\n")]
    {
        let node = Node::start(move |request| match request.path.as_str() {
            "/v1/schedules/shop/x/firings" => {
                let (mut away, mut unrelated) = (on("c", "timed_out"), on("d", "failed"));
                away["worker_was_away"] = json!(true);
                unrelated["decided"]["index"] = json!(8);
                json_response(
                    200,
                    json!({"items": [away, on("b", "running"), on("a", "succeeded"), unrelated]}),
                )
            }
            "/v1/firings/frg_b" => json_response(200, on("b", state)),
            _ => json_response(202, on("a", "succeeded")),
        });
        let ran = node.cli(&["schedule", "trigger", "shop/x", "--wait", "-o", "name"]);
        assert_eq!((ran.exit, ran.out.as_str()), (exit, printed), "{}", ran.err);
        assert!(ran.err.contains(&format!("b: {state} (frg_b)\nc: away (frg_c)\n")), "{}", ran.err);
    }
}

#[test]
fn a_ping_url_that_names_one_of_several_nodes_has_a_warning() {
    for (host, count, warns) in [("n1", 3, true), ("n1", 1, false), ("balancer", 3, false)] {
        let nodes: Vec<Value> =
            (1..=count).map(|id| json!({"api_address": format!("http://n{id}")})).collect();
        let node = Node::start(move |request| match request.path.as_str() {
            "/v1/cluster" => json_response(200, json!({"nodes": nodes})),
            _ => json_response(
                200,
                json!({"path": "/ping/1", "uuid": "1", "url": format!("http://{host}/ping/1")}),
            ),
        });
        let ran = node.cli(&["schedule", "ping-url", "a"]);
        assert_eq!(ran.out, format!("http://{host}/ping/1\n"));
        assert_eq!(ran.err.contains("api.public_url"), warns, "{host} of {count}: {}", ran.err);
    }
}

#[test]
fn firings_are_listed_and_shown_with_their_attempts() {
    let node = Node::start(|request| {
        let firing = firing(json!({
            "id": "frg_1", "schedule": "shop/x", "scheduled_at": "2026-12-01T08:00:00Z", "state": "skipped", "kind": "scheduled",
            "reason": "too_late", "skipped": {"from": "2026-12-01T07:00:00Z", "count": 3}, "lateness_ms": 4,
            "attempts": [{"number": 1, "holder": {"worker": "host/1"}, "started_at": "2026-12-01T08:00:01Z", "outcome": null, "error": "a\u{7}b"}],
        }));
        if request.path.ends_with("firings") {
            json_response(200, json!({"items": [firing]}))
        } else {
            json_response(200, firing)
        }
    });
    let ls = node.cli(&["firing", "ls", "-s", "shop/x", "--state", "skipped"]).out;
    assert!(ls.contains("skipped × 3 since 2026-12-01T07:00:00Z"), "{ls}");
    let get = node.cli(&["firing", "get", "frg_1"]).out;
    assert!(get.contains("1 by worker host/1, started 2026-12-01T08:00:01Z, running: a\\u{7}b"), "{get}");
    assert_eq!(
        node.lines(),
        ["GET /v1/schedules/shop/x/firings?state=skipped&limit=100", "GET /v1/firings/frg_1"]
    );
    assert_eq!(node.cli(&["firing", "get", "../schedules"]).exit, ExitStatus::Usage);
}

#[test]
fn json_keeps_what_a_later_release_sends() {
    let listing = |holder: Value| {
        let attempts = json!([{"number": 1, "holder": holder}]);
        let later = firing(json!({"id": "frg_1", "state": "queued", "later": [1.5], "attempts": attempts}));
        let page = json!({"items": [later]});
        (later, Node::start(move |_| json_response(200, page.clone())))
    };
    for (holder, table) in [(json!({"node": 1}), ExitStatus::Done), (json!({"later": 1}), ExitStatus::Failed)]
    {
        let (later, node) = listing(holder);
        let ls = |format| node.cli(&["firing", "ls", "-o", format]);
        assert_eq!((ls("jsonl").out, ls("table").exit), (format!("{later}\n"), table));
    }
}

/// A ledger of 2,500 rows, in which only every third log entry has a row.
fn ledger() -> Node {
    Node::start(|request| {
        let query = |name: &str| {
            request.query.split('&').find_map(|pair| pair.strip_prefix(&format!("{name}=")).map(String::from))
        };
        let after: u64 = query("after").map_or(0, |after| after.split('.').next().unwrap().parse().unwrap());
        let limit: usize = query("limit").unwrap().parse().unwrap();
        let row = |index: u64| json!({"position": format!("{index}.0"), "at": "2026-12-01T08:00:00Z", "type": "fired", "firing": "frg", "hash": "ff"});
        let rows: Vec<Value> =
            (1..=2500).map(|n| n * 3).filter(|index| *index > after).take(limit).map(row).collect();
        let next = rows.last().filter(|_| rows.len() == limit).map(|row| row["position"].clone());
        let mut response = json_response(200, json!({"items": rows, "next_page_token": next}));
        response.headers[1].1 = "7502".into();
        response
    })
}

#[test]
fn only_a_complete_export_becomes_a_file() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("ledger.jsonl");
    let export = ["ledger", "export", file.to_str().unwrap()];
    let failing = Node::start(|request| match request.query.contains("after=") {
        false => json_response(200, json!({"items": [{"position": "1.0"}], "next_page_token": "1.0"})),
        true => problem(403, "forbidden", "no"),
    });
    assert_eq!(failing.cli(&export).exit, ExitStatus::Auth);
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);

    let saved = ledger().cli(&export);
    assert!(saved.exit == ExitStatus::Done && saved.out.is_empty(), "{saved:?}");
    assert_eq!(failing.cli(&export).exit, ExitStatus::Auth);
    assert_eq!(std::fs::read_to_string(&file).unwrap().lines().count(), 2500);

    let piped = failing.cli(&["ledger", "export"]);
    assert!(piped.exit == ExitStatus::Auth && piped.err.contains("the export is incomplete"), "{piped:?}");
}

#[cfg(unix)]
#[test]
fn an_export_replaces_only_a_regular_file() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("file");
    let link = folder.path().join("link");
    std::fs::write(&file, "").unwrap();
    std::os::unix::fs::symlink(&file, &link).unwrap();
    for path in [link.as_path(), folder.path()] {
        let ran = ledger().cli(&["ledger", "export", path.to_str().unwrap()]);
        assert!(ran.exit == ExitStatus::Usage && ran.err.contains("name a regular file"), "{ran:?}");
    }
    assert!(link.is_symlink());
    assert_eq!(ledger().cli(&["ledger", "export", file.to_str().unwrap()]).exit, ExitStatus::Done);
}

#[test]
fn an_export_has_every_row_once_and_a_tail_the_newest() {
    let node = ledger();
    let positions = |ran: &crate::cli_support::CommandOutput| -> Vec<String> {
        assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
        let rows = ran.out.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        rows.map(|row| row["position"].as_str().unwrap().to_owned()).collect()
    };
    let all: Vec<String> = (1..=2500).map(|n| format!("{}.0", n * 3)).collect();
    assert_eq!(positions(&node.cli(&["ledger", "export"])), all);
    assert_eq!(positions(&node.cli(&["ledger", "export", "--after", "7400.5"])), all[2466..]);
    for lines in [0, 1, 20, 1500, 5000] {
        let ran = node.cli(&["ledger", "tail", "-o", "jsonl", "-n", &lines.to_string()]);
        assert_eq!(positions(&ran), all[2500_usize.saturating_sub(lines)..], "{lines}");
    }
    let table = node.cli(&["ledger", "tail", "-n", "1"]).out;
    assert!(
        table.starts_with("POSITION") && table.contains("firing=frg") && !table.contains("ff"),
        "{table}"
    );
}

#[test]
fn cluster_status_shows_the_progress_of_a_snapshot() {
    let transfer = json!({"sent_bytes": 412_300_000, "total_bytes": 2_150_000_000_u64, "bytes_per_second": 11_800_000, "remaining_seconds": 147});
    let nodes =
        json!([{"id": 1, "role": "leader"}, {"id": 4, "role": "learner", "snapshot_transfer": transfer}]);
    let cluster = complete("Cluster", json!({"node": 1, "leader": 1, "committing": true, "nodes": nodes}));
    let leader = Node::start(move |_| json_response(200, cluster.clone()));
    let ran = leader.cli(&["cluster", "status"]);
    let expected =
        "node 4 is receiving a snapshot: 412.3 of 2150.0 MB at 11.80 MB/s, about 2 min 27 s remaining";
    assert!(
        ran.out.split_whitespace().collect::<Vec<_>>().join(" ").ends_with(expected),
        "{}{}",
        ran.out,
        ran.err
    );
}

#[test]
fn cluster_status_says_first_that_a_restore_holds_the_schedules() {
    let problems = json!([{"kind": "restore_held", "detail": ""}]);
    let cluster =
        complete("Cluster", json!({"node": 1, "leader": 1, "committing": true, "problems": problems}));
    let node = Node::start(move |_| json_response(200, cluster.clone()));
    let ran = node.cli(&["cluster", "status"]);
    assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
    assert!(ran.out.starts_with("No jobs start") && ran.out.contains("cluster release"), "{}", ran.out);
}

#[test]
fn cluster_status_shows_the_view_of_the_leader() {
    let cluster = |node: u64, leader: Value, reachable: Value| {
        complete(
            "Cluster",
            json!({"name": "prod", "node": node, "version": "0.1.0", "committing": !leader.is_null(), "leader": leader, "term": 3, "applied": 90, "last_log": 91,
            "nodes": [{"id": 1, "role": "leader", "api_address": "http://n1", "peer_address": "n1:1", "reachable": true, "lag": 0},
                      {"id": 2, "role": "follower", "api_address": "http://n2", "peer_address": "n2:1", "reachable": reachable, "lag": 7, "clock_offset_ms": -3, "free_disk_bytes": 5_120_000_000_u64, "tzdb_version": "2025b", "version": "0.4.0", "max_format_version": 10}],
            "warnings": ["the nodes have different tz data"]}),
        )
    };
    let follower = Node::start(move |_| json_response(200, cluster(2, json!(1), Value::Null)));
    let leader = Node::start(move |_| json_response(200, cluster(1, json!(1), json!(false))));
    let ran = cli(&["cluster", "status", "--endpoint", &format!("{},{}", follower.url(), leader.url())]);
    assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
    let row = ran.out.lines().find(|line| line.starts_with('2')).unwrap();
    let cells: Vec<&str> = row.split("  ").map(str::trim).filter(|cell| !cell.is_empty()).collect();
    assert_eq!(
        cells,
        ["2", "follower", "down", "7", "-", "-3 ms", "5.1 GB", "0.4.0", "2025b", "10", "http://n2", "n2:1"]
    );
    assert!(ran.out.contains("90 of 91"), "{}", ran.out);
    assert!(ran.out.ends_with("\nwarning: the nodes have different tz data\n"), "{}", ran.out);

    let headless = Node::start(move |_| json_response(200, cluster(1, Value::Null, json!(false))));
    let ran = headless.cli(&["cluster", "status"]);
    assert_eq!((ran.exit, ran.out.contains("none")), (ExitStatus::Unreachable, true), "{}", ran.out);
    assert!(ran.err.contains("no leader: there is no quorum (missing: node 2 (n2:1))"), "{}", ran.err);
}

#[test]
fn cluster_hosts_shows_the_hosts_of_one_node() {
    let node = Node::start(|_| {
        json_response(
            200,
            json!({"node": 2, "items": [
            {"host": "a.example", "in_flight": 3, "waiting": 0, "state": "closed", "failures": 0,
                "failing_since": null, "open_until": null},
            {"host": "b.example:8080", "in_flight": 0, "waiting": 40, "state": "open", "failures": 12,
                "failing_since": "2026-12-01T07:02:00Z", "open_until": "2026-12-01T08:00:08Z"}]}),
        )
    });
    let ran = node.cli(&["cluster", "hosts"]);
    assert_eq!((ran.exit, node.lines()), (ExitStatus::Done, vec!["GET /v1/hosts".to_owned()]), "{}", ran.err);
    let row = ran.out.lines().find(|line| line.starts_with("b.")).unwrap();
    let cells: Vec<&str> = row.split("  ").map(str::trim).filter(|cell| !cell.is_empty()).collect();
    assert_eq!(cells, ["b.example:8080", "0", "40", "open", "12", "58 min ago", "in 8 s"]);
    assert_eq!(ran.err, "as seen by node 2\n");
    let names = node.cli(&["cluster", "hosts", "-o", "name"]).out;
    assert_eq!(names, "a.example\nb.example:8080\n");
}

#[test]
fn transfer_and_remove_send_the_documented_requests() {
    let node = electing(&[(1, 1), (3, 2), (3, 2), (1, 3)]);
    assert_eq!(node.cli(&["cluster", "transfer", "--to", "3"]).exit, ExitStatus::Done);
    assert_eq!(node.cli(&["cluster", "transfer"]).exit, ExitStatus::Done);
    assert_eq!(node.cli(&["cluster", "remove", "2"]).exit, ExitStatus::Done);
    let writes = node.lines().into_iter().zip(node.requests()).filter(|(line, _)| !line.starts_with("GET"));
    let (lines, requests): (Vec<_>, Vec<_>) = writes.unzip();
    assert_eq!(
        lines,
        ["POST /v1/cluster/transfer", "POST /v1/cluster/transfer", "DELETE /v1/cluster/nodes/2"]
    );
    assert_eq!((&requests[0].body, &requests[1].body), (&json!({"to": 3}), &json!({})));
}

#[test]
fn a_transfer_succeeds_only_when_the_other_node_leads() {
    let transfer = |states, to: &[&str]| electing(states).cli(&[&["cluster", "transfer"], to].concat()).exit;
    assert_eq!(transfer(&[(1, 1), (1, 1), (1, 1), (3, 2)], &["--to", "3"]), ExitStatus::Done);
    assert_eq!(transfer(&[(1, 1), (1, 1), (2, 2)], &["--to", "3"]), ExitStatus::Failed);
    assert_eq!(transfer(&[(1, 1), (1, 1), (1, 2)], &[]), ExitStatus::Failed);

    let unfit = json!({"id": 3, "peer_address": "", "api_address": "", "role": "follower", "unfit": {"kind": "disk", "detail": "it stalls"}});
    let node = Node::start(move |_| {
        json_response(200, complete("Cluster", json!({"leader": 1, "term": 1, "nodes": [unfit]})))
    });
    let ran = node.cli(&["cluster", "transfer", "--to", "3"]);
    assert!(
        ran.err.contains("hand the leadership back: it stalls") && node.lines().len() == 1,
        "{}",
        ran.err
    );
}

/// Returns a node that reports one leader and term after the other.
fn electing(states: &'static [(u64, u64)]) -> Node {
    let next = std::sync::atomic::AtomicUsize::new(0);
    Node::start(move |_| {
        let (leader, term) =
            states[next.fetch_add(1, std::sync::atomic::Ordering::Relaxed).min(states.len() - 1)];
        json_response(200, json!({"leader": leader, "term": term}))
    })
}

#[test]
fn health_succeeds_only_if_every_node_is_ready() {
    let ready = Node::start(|_| ScriptedResponse { status: 200, headers: vec![], body: "ok".into() });
    let not_ready = Node::start(|request| match request.path.as_str() {
        "/livez" => ScriptedResponse { status: 200, headers: vec![], body: String::new() },
        _ => problem(503, "not_ready", "catching up"),
    });
    assert_eq!(ready.cli(&["health"]).exit, ExitStatus::Done);
    let both = format!("{},{},{}", ready.url(), not_ready.url(), crate::cli_support::dead_url());
    let ran = cli(&["health", "-o", "jsonl", "--endpoint", &both]);
    let states: Vec<Value> =
        ran.out.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()["health"].clone()).collect();
    assert_eq!(
        (ran.exit, states),
        (ExitStatus::Unreachable, vec![json!("ready"), json!("not_ready"), json!("unreachable")])
    );
    assert_eq!(not_ready.requests().len(), 1);
    assert_eq!(not_ready.cli(&["health", "--live"]).exit, ExitStatus::Done);
}

#[test]
fn explain_needs_no_cluster_and_shows_the_position_of_an_error() {
    let ran = cli(&[
        "explain",
        "30 2 * * *",
        "--tz",
        "Europe/Berlin",
        "-c",
        "2",
        "--from",
        "2026-03-28T00:00:00Z",
        "-o",
        "json",
    ]);
    let output: Value = serde_json::from_str(&ran.out).unwrap();
    let scheduled_times: Vec<&Value> =
        output["next"].as_array().unwrap().iter().map(|next| &next["scheduled_at"]).collect();
    assert_eq!(scheduled_times, [&json!("2026-03-28T01:30:00Z"), &json!("2026-03-29T01:00:00Z")]);
    assert_eq!(output["next"][1]["note"], "moved_from_gap");

    let wrong = cli(&["explain", "0 24 * * *"]);
    assert_eq!((wrong.exit, wrong.out.as_str()), (ExitStatus::Failed, ""));
    assert!(
        wrong.err.starts_with("error: ") && wrong.err.contains("\n  0 24 * * *\n    ^ column 3\n  hint: "),
        "{}",
        wrong.err
    );
    let zone = cli(&["explain", "0 2 * * *", "--tz", "Europe/Berlim"]);
    assert_eq!(zone.exit, ExitStatus::Failed);
    assert!(zone.err.contains("Berlim"), "{}", zone.err);
}

#[test]
fn explain_supports_recurrence_rules_and_exclusions() {
    let dir = tempfile::tempdir().unwrap();
    let ics = dir.path().join("closed.ics");
    let event = "BEGIN:VCALENDAR\nBEGIN:VEVENT\nDTSTART;VALUE=DATE:20260327\nEND:VEVENT\nEND:VCALENDAR\n";
    std::fs::write(&ics, event).unwrap();
    let ics = ics.display().to_string();
    let rule = [
        "explain",
        "RRULE:FREQ=MONTHLY;BYDAY=-1FR",
        "--start",
        "2026-01-30T09:00:00",
        "--tz",
        "Europe/Berlin",
    ];
    let more = [
        "--from",
        "2026-02-01T00:00:00Z",
        "-c",
        "3",
        "--exclude",
        "2026-02-27",
        "--exclude",
        &ics,
        "-o",
        "json",
    ];
    let ran = cli(&[rule.as_slice(), more.as_slice()].concat());
    let output: Value = serde_json::from_str(&ran.out).unwrap();
    let locals: Vec<&str> =
        output["next"].as_array().unwrap().iter().map(|next| next["local"].as_str().unwrap()).collect();
    assert_eq!(
        locals,
        ["2026-04-24T09:00:00+02:00", "2026-05-29T09:00:00+02:00", "2026-06-26T09:00:00+02:00"],
        "{}",
        ran.err
    );
    assert!(output["text"].as_str().unwrap().contains("last Friday"), "{}", output["text"]);
    assert!(output["text"].as_str().unwrap().contains("not on 2026-02-27"), "{}", output["text"]);

    let all = cli(&["explain", "0 2 * * *", "--exclude", "* 2 * * *"]);
    assert_eq!(all.exit, ExitStatus::Done);
    assert!(all.err.contains("remove every scheduled time"), "{}", all.err);
    let wrong = cli(&["explain", "0 2 * * *", "--exclude", "61 * * * *"]);
    assert!(wrong.err.contains("\n  61 * * * *\n  ^ column 1\n"), "{}", wrong.err);
    let wrong = cli(&["explain", "FREQ=YERLY", "--start", "2026-01-30T09:00:00"]);
    assert_eq!(wrong.exit, ExitStatus::Failed);
    for args in
        [["explain", "FREQ=DAILY"].as_slice(), &["explain", "0 2 * * *", "--start", "2026-01-30T09:00:00"]]
    {
        assert_eq!(cli(args).exit, ExitStatus::Usage, "{args:?}");
    }
}

#[test]
fn import_prints_schedules_that_put_accepts_and_can_apply_them() {
    let node = Node::start(|request| {
        let schema = if request.method == "PUT" { "Schedule" } else { "ApplyResponse" };
        json_response(201, complete(schema, json!({"created": ["ops/sync"], "items": []})))
    });
    let crontab = "@reboot x\n*/5 * * * * /opt/sync.sh a%b\nMAILTO=me\n";
    let import = |more: &[&str]| {
        let args =
            [["import", "crontab", "-", "-n", "ops", "--url", "http://h/run"].as_slice(), more].concat();
        cli_reading(&args, crontab)
    };
    let printed = import(&[]);
    assert_eq!((printed.exit, node.requests().len()), (ExitStatus::Done, 0));
    assert!(printed.out.starts_with("# line 2: */5 * * * * /opt/sync.sh a%b\n"), "{}", printed.out);
    assert!(printed.err.contains("-:1: not carried over: @reboot"), "{}", printed.err);
    assert!(printed.err.contains("-:3: left out: MAILTO"), "{}", printed.err);
    assert!(printed.err.contains("-: 1 command line carried over, 1 not"), "{}", printed.err);
    assert_eq!(
        cli_reading(&["schedule", "put", "-f", "-", "--endpoint", &node.url()], &printed.out).exit,
        ExitStatus::Done
    );

    let applied = import(&["--apply", "--endpoint", &node.url()]);
    assert_eq!(
        (applied.exit, applied.out.as_str()),
        (ExitStatus::Done, "created ops/sync\n"),
        "{}",
        applied.err
    );
    let requests = node.requests();
    assert_eq!(requests[1].line(), "GET /v1/schedules?namespace=ops&limit=1000");
    assert_eq!(requests[2].line(), "POST /v1/apply");
    let (put, applied) = (&requests[0].body["schedules"][0], &requests[2].body["schedules"]);
    let mut expected = put.clone();
    expected["labels"]["campanile.source"] =
        applied[0]["labels"]["campanile.source"].as_str().unwrap().into();
    assert_eq!(*applied, json!([expected]));
    assert_eq!(put["payload"], json!({"command": "/opt/sync.sh a", "stdin": "b\n"}));

    let strict = import(&["--apply", "--strict", "--endpoint", &node.url()]);
    let applies = node.requests().iter().filter(|request| request.method == "POST").count();
    assert_eq!((strict.exit, applies), (ExitStatus::Failed, 2));
}

#[test]
fn an_invalid_command_line_exits_with_code_2_and_one_error() {
    for args in [
        ["schedule", "get", "a/b/c"].as_slice(),
        &["schedule", "create", "x", "--url", "http://h/"],
        &["schedule", "create", "x", "--every", "soon", "--url", "http://h/"],
        &["schedule", "create", "x", "--every", "1m"],
        &["schedule", "create", "x", "--every", "1m", "--url", "http://h/", "--command", "true"],
        &["schedule", "create", "x", "--every", "1m", "--queue", "batch", "--method", "GET"],
        &["schedule", "create", "x", "--every", "1m", "--url", "http://h/", "--priority", "1"],
        &["schedule", "pause", "x", "--until", "someday"],
        &["schedule", "ls", "--endpoint", "ftp://x"],
        &["schedule", "trigger", "x", "--payload", "not json"],
        &["import", "crontab", "/nonexistent", "--url", "http://h/"],
        &["import", "crontab", "-", "--url", "http://h/", "--tz", "Mars/Olympus"],
        &["import", "crontab", "-"],
        &["serve"],
        &["nonsense"],
    ] {
        let ran = cli(args);
        assert_eq!((ran.exit, ran.out.as_str()), (ExitStatus::Usage, ""), "{args:?}");
        assert!(ran.err.starts_with("error: "), "{args:?}: {}", ran.err);
    }
}

#[test]
fn help_and_completions_go_to_standard_output() {
    for args in
        [["--help"].as_slice(), &["--version"], &["schedule", "create", "--help"], &["completions", "bash"]]
    {
        let ran = cli(args);
        assert_eq!((ran.exit, ran.err.as_str()), (ExitStatus::Done, ""), "{args:?}");
        assert!(ran.out.contains("campanile"), "{args:?}");
    }
}
