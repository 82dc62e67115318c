//! Tests `--from` and `--until`.

use campanile_cli::ExitStatus;
use serde_json::json;

use crate::cli_support::{CommandOutput, Node, cli, json_response, problem};

const START: &str = "2026-11-01T00:00:00Z";
const JUST_BEFORE: &str = "2026-10-31T23:59:59.999Z";
const END: &str = "2026-11-02T00:00:00Z";

fn run(line: &str) -> CommandOutput {
    cli(&line.split(' ').collect::<Vec<_>>())
}

/// Returns the query and the body of the first request of a command.
fn sent(line: &str) -> String {
    let node = Node::start(|_| problem(403, "forbidden", "no"));
    let ran = run(&format!("{line} --endpoint {}", node.url()));
    assert_eq!(ran.exit, ExitStatus::Auth, "{line}: {}", ran.err);
    let request = node.requests().remove(0);
    format!("{} {}", request.query.replace("%3A", ":"), request.text)
}

#[test]
fn from_includes_its_time_and_before_is_an_alias_of_until() {
    for (command, end_flag) in [
        ("firing ls", "--before"),
        ("dead-letter ls", "--before"),
        ("dead-letter discard", "--before"),
        ("outage ls", "--before"),
        ("timer ls a", "--before"),
        ("schedule backfill a", "--until"),
        ("verify --only", "--until"),
    ] {
        let new = sent(&format!("{command} --from {START} --until {END}"));
        assert!(new.contains(JUST_BEFORE) && new.contains(END), "{command}: {new}");
        assert_eq!(new, sent(&format!("{command} --from {START} {end_flag} {END}")));
        let help = run(&format!("{command} --help")).out;
        assert!(help.contains("--from") && !help.contains("--before"), "{help}");
    }
    assert!(sent(&format!("schedule next a --from {START}")).contains(&format!("after={JUST_BEFORE}")));
    assert_eq!(run(&format!("explain @daily -c 1 -o name --from {START}")).out, format!("{START}\n"));
    for flag in ["--from", "--since"] {
        assert!(sent(&format!("audit ls {flag} {START}")).contains(&format!("since={START}")));
    }
    assert!(run("schedule backfill a").err.contains("--from"));
}

#[test]
fn the_agenda_takes_a_start_with_an_end_or_a_length() {
    let folder = tempfile::tempdir().unwrap();
    let [a, b] = ["a", "b"].map(|name| {
        let path = folder.path().join(name);
        std::fs::write(
            &path,
            json!({"name": name, "specs": [{"cron": "@daily"}], "target": {"command": {"run": "x"}}})
                .to_string(),
        )
        .unwrap();
        path.display().to_string()
    });
    for flags in [
        format!("-f {a} {b} --from {START} --until {END}"),
        format!("-f {a} {b} --from {START} --for 1d"),
        format!("-f {a} -f {b} --from {START}"),
        format!("--from -30d8h --until 00:00 --file {a} --file {b}"),
    ] {
        let ran = run(&format!("agenda {flags}"));
        assert!(ran.out.contains("2026-11-01 00:00  default/a, default/b"), "{flags}: {ran:?}");
        assert_eq!(ran.err, format!("2 runs of 2 schedules until {END}\n"));
    }
    for (flags, expected) in [
        ("--from tomorow".to_owned(), "use a time such as"),
        (format!("-f {a} --from {END} --until {START}"), "out of range"),
        (format!("-f {a} --until +367d"), "out of range"),
        ("--until +1h --for 1h".to_owned(), "cannot be used with"),
    ] {
        let ran = run(&format!("agenda {flags}"));
        assert!(ran.exit == ExitStatus::Usage && ran.err.contains(expected), "{flags}: {}", ran.err);
    }
}

#[test]
fn a_date_as_the_end_includes_its_day_in_the_zone_of_the_schedule() {
    let node = Node::start(|request| match request.path.as_str() {
        "/v1/schedules/default/a" => {
            json_response(200, json!({"specs": [{"cron": "@daily", "time_zone": "Asia/Tokyo"}]}))
        }
        _ => problem(403, "forbidden", "no"),
    });
    for (command, until, expected) in [
        ("schedule backfill a", "2026-11-02", "2026-11-02T14:59:59.999Z"),
        ("schedule backfill a", "2026-11-02T00:00", END),
        ("firing ls --schedule a", "2026-11-02", "2026-11-02T15:00:00Z"),
        ("firing ls", "2026-11-02", "2026-11-03T00:00:00Z"),
        ("verify --only", "2026-11-02", "2026-11-02T23:59:59.999Z"),
    ] {
        run(&format!("{command} --from {START} --until {until} --endpoint {}", node.url()));
        let request = node.requests().pop().unwrap();
        let sent = format!("{} {}", request.query.replace("%3A", ":"), request.text);
        assert!(sent.contains(expected), "{command} {until}: {sent}");
    }
    assert!(
        !sent(&format!("schedule backfill a --from {START} --until today")).contains("until"),
        "it is not over"
    );
}
