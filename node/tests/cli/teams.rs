//! Tests the commands for maintenance, recipients and limits with a real node.

use std::time::{SystemTime, UNIX_EPOCH};

use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::cron::timestamp_text;

use crate::cli::real_node::RealNode;
use crate::cli_support::{cli, cli_reading};

#[test]
fn every_list_is_accepted_by_a_real_node() {
    let node = RealNode::start();
    let help = cli(&["--help-all"]).out;
    let commands = help.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    // Contexts are not on a node, and a list of timers needs a schedule.
    let has_list = |command: &&str| {
        !["context", "timer"].contains(command) && cli(&[command, "--help"]).out.contains("\n  ls ")
    };
    let lists: Vec<&str> = commands.filter(has_list).collect();
    assert!(lists.contains(&"freeze") && lists.len() > 10, "{lists:?}");
    for command in lists {
        node.run(&[command, "ls"]);
    }
}

#[test]
fn what_was_put_is_listed_until_it_is_removed() {
    let node = RealNode::start();
    let run = |line: &str| node.run(&line.split(' ').collect::<Vec<_>>()).out;
    // The command line of the tests has another clock than the node.
    let now = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap();
    let freeze_now =
        format!("freeze put a --all --until {}", timestamp_text(Timestamp::from_millis(now + 3_600_000)));
    run("schedule create jobs/a --manual --command true");
    for (put, list, shown, remove) in [
        (freeze_now.as_str(), "schedule ls", "active, frozen", "freeze rm a"),
        ("freeze put a -n shop --from 2099-01-01 --for 2h", "freeze ls", "shop/*", "freeze rm a"),
        ("silence put a -l db=main --from 2099-01-01 --for 1h", "silence ls", "db=main", "silence rm a"),
        ("notify put -n shop --email a@example.com", "notify ls", "a@example.com", "notify rm -n shop"),
        ("namespace limit shop --timers 7", "namespace ls", "0 of 7", "namespace limit shop --none"),
    ] {
        run(put);
        assert!(run(list).contains(shown), "{list}: {}", run(list));
        run(remove);
        assert!(!run(list).contains(shown), "{list}: {}", run(list));
    }
}

#[test]
fn a_put_drops_limits_and_channels_only_on_request_and_prints_them() {
    let node = RealNode::start();
    let said = |line: &str| node.run(&line.split(' ').collect::<Vec<_>>()).err;
    for (put, first, second, removal, dropped) in [
        (
            "queue put q",
            "--max-in-flight 4",
            "--rate 1/1s",
            "--max-in-flight none",
            "q: /max_in_flight: 4 removed\n",
        ),
        (
            "namespace limit shop",
            "--timers 7",
            "--schedules 9",
            "--timers none",
            "shop: /timers: 7 removed\n",
        ),
        (
            "notify put -n shop",
            "--webhook http://127.0.0.1:9/",
            "--email a@example.com",
            "--replace --email a@example.com",
            "shop: /webhook: removed\n",
        ),
        (
            "notify put -n b",
            "--webhook http://127.0.0.1:9/",
            "--email a@example.com",
            "--webhook none",
            "b: /webhook: removed\n",
        ),
    ] {
        assert_eq!(said(&format!("{put} {first}")), "");
        assert_eq!(said(&format!("{put} {second}")), "");
        assert_eq!(said(&format!("{put} {removal}")), dropped);
    }
    for (first, second, kept) in [("1/1s --burst 1", "9/1s", true), ("9/1s --burst 9", "1/1s", false)] {
        said(&format!("queue put r --rate {first}"));
        assert_eq!(said(&format!("queue put r --rate {second}")).contains("/burst"), !kept, "{first}");
    }
    said("schedule create a --manual --command x --deadline 1h");
    let file = "name: a\nspecs: []\ntarget: {command: {run: x}}\n";
    let ran = cli_reading(&["schedule", "put", "-f", "-", "--endpoint", &node.url], file);
    assert!(ran.err.ends_with("default/a: /deadline: \"1h\" removed\n"), "{}", ran.err);
}

#[test]
fn a_channel_is_added_beside_the_present_ones() {
    let node = RealNode::start();
    let put = |flags: &str| {
        let line = format!("notify put -n shop -o json {flags}");
        let ran = node.run(&line.split(' ').collect::<Vec<_>>());
        let mut stored: serde_json::Value = serde_json::from_str(&ran.out).expect(&ran.err);
        stored
            .as_object_mut()
            .unwrap()
            .retain(|key, _| !["namespace", "source", "updated_by", "etag"].contains(&&**key));
        stored
    };
    cli_reading(&["secret", "put", "key", "-f", "-", "--endpoint", &node.url], "http://127.0.0.1:9/secret");
    put("--add --pagerduty-secret key --webhook-secret key --email a@example.com --after-failures 3");
    let mut expected = serde_json::json!({
        "email": ["a@example.com", "b@example.com"], "secrets": {"pagerduty": "key", "webhook": "key"},
        "after_failures": 3, "on": ["failed", "recovered", "missing"],
    });
    assert_eq!(put("--add --email b@example.com --email a@example.com"), expected);
    expected["secrets"] = serde_json::json!({"pagerduty": "key"});
    expected["webhook"] = "http://127.0.0.1:9/".into();
    assert_eq!(put("--add --webhook http://127.0.0.1:9/"), expected);
    assert_eq!(put("--add --email b@example.com"), expected);
}

#[test]
fn a_freeze_says_what_it_changes_and_warns_if_it_holds_nothing() {
    let node = RealNode::start();
    let said = |line: &str| node.run(&line.split(' ').collect::<Vec<_>>()).err;
    said("schedule create shop/a --every 10m --command true");
    let typo = said("freeze put a -n shpo --from 2099-01-01 --for 2h");
    assert!(typo.starts_with("warning: it is planned, but selects no schedule"), "{typo}");
    let mended = said("freeze put a -n shop");
    assert!(mended.starts_with("it was planned: a from 2099") && mended.contains("for shpo/*"), "{mended}");
    assert!(
        mended.contains(
            "it is planned, and holds 1 schedule with 12 scheduled times\nskipped:\n  shop/a  12 runs\n"
        ),
        "{mended}"
    );
    assert!(said("freeze put a --times catch-up").ends_with("each of them would run once at its end\n"));
    assert!(said("freeze put a --all").contains("dead man's switch"));
}

#[test]
fn the_next_times_and_the_agenda_name_a_planned_freeze() {
    let node = RealNode::start();
    let shown = |line: &str| node.run(&line.split(' ').collect::<Vec<_>>()).out;
    shown("schedule create shop/a --every 1d --start-at 2099-01-01T00:00:00Z --command true");
    for (times, effect) in [("skip", "skipped by the freeze up"), ("once", "held by the freeze up")] {
        shown(&format!("freeze put up -n shop --from 2099-01-01T12:00:00Z --for 1d --times {times}"));
        for line in ["schedule next shop/a", "schedule get shop/a", "agenda --from 2099-01-01T12:00:00Z"] {
            assert!(shown(line).contains(effect), "{line}: {}", shown(line));
        }
    }
}

#[test]
fn white_space_at_the_end_of_a_secret_is_reported() {
    let node = RealNode::start();
    for (text, is_reported) in
        [("word\r\n", false), ("two\nlines\n", false), ("word \n", true), ("word\n\n", true)]
    {
        let put = cli_reading(&["secret", "put", "a", "-f", "-", "--endpoint", &node.url], text);
        assert_eq!(
            (put.out.is_empty(), put.err.contains("part of the secret")),
            (false, is_reported),
            "{put:?}"
        );
    }
}

#[test]
fn the_status_and_a_waiting_trigger_name_an_active_freeze() {
    let node = RealNode::start();
    let run = |line: &str| cli(&format!("{line} --endpoint {}", node.url).split(' ').collect::<Vec<_>>());
    let now = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap();
    let until = timestamp_text(Timestamp::from_millis(now + 3_600_000));
    node.run(&["schedule", "create", "jobs/a", "--manual", "--command", "true"]);
    node.run(&["freeze", "put", "stocktaking", "-n", "shop", "--until", &until]);
    let partly = run("status");
    assert!(partly.out.starts_with("Jobs run.") && partly.out.contains("stocktaking"), "{}", partly.out);
    assert!(!run("status -n jobs").out.contains("stocktaking"));

    node.run(&["freeze", "put", "db-upgrade", "--all", "--until", &until]);
    let frozen = run("status");
    assert!(
        frozen.out.starts_with("Jobs are frozen.") && frozen.out.contains("db-upgrade"),
        "{}",
        frozen.out
    );
    assert_eq!(frozen.exit, partly.exit);
    let held = run("schedule trigger jobs/a --wait --timeout 2s").err;
    assert!(held.contains("db-upgrade") && !held.contains("failed"), "{held}");
}

#[test]
fn a_command_that_runs_at_most_once_shows_no_retries() {
    let node = RealNode::start();
    for (delivery, is_retried) in [("at_least_once", true), ("at_most_once", false)] {
        node.run(&["schedule", "create", delivery, "--manual", "--command", "true", "--delivery", delivery]);
        let shown = node.run(&["schedule", "get", delivery]).out;
        assert_eq!([shown.contains("max_attempts"), shown.contains("Retry on")], [is_retried; 2], "{shown}");
    }
}

#[test]
fn the_audit_log_says_what_has_changed_without_credentials() {
    let node = RealNode::start();
    let merge = ["schedule", "apply", "-f", "-", "--prune", "-l", "app=x", "--endpoint", &node.url];
    let job = "{namespace: a, name: one, specs: [], target: {command: {run: x}}}\n";
    let resources = "kind: notify\nnamespace: a\nwebhook: http://localhost:9/hunter2?key=hunter2\n---\n\
                     kind: queue\nname: a.db\nmax_in_flight: 2\n---\nkind: quota\nnamespace: a\ntimers: 5\n---\n";
    cli_reading(&merge, &(resources.to_owned() + job));
    let reverted = cli_reading(&merge, job);
    assert_eq!(reverted.out, "pruned queue a.db\npruned quota a\npruned notify a\n", "{}", reverted.err);
    node.run(&["silence", "put", "quiet", "--namespace", "a", "--from", "2099-01-01", "--for", "1h"]);
    node.run(&["schedule", "last-success", "a/one", "--set", "2026-01-01T00:00:00Z"]);
    let shown = node.run(&["schedule", "last-success", "a/one", "-o", "jsonl"]);
    assert_eq!(shown.out, "{\"at\":\"2026-01-01T00:00:00Z\"}\n", "{}", shown.err);
    let rows = node.run(&["audit", "ls", "-o", "json"]).out;
    assert!(rows.contains("webhook localhost") && !rows.contains("hunter2"), "{rows}");
    let log = node.run(&["audit", "ls"]).out;
    for words in [
        "notify put --namespace a (webhook localhost",
        "queue put a.db --max-in-flight 2",
        "namespace limit a --timers 5",
        "queue rm a.db, namespace limit a (none), notify rm --namespace a",
        "silence put quiet --namespace a --from ",
        "schedule last-success a/one --set ",
    ] {
        assert!(log.contains(words), "{words}: {log}");
    }
}
