//! Tests that commands and flags from other tools work, or get the right hint.

use campanile_cli::ExitStatus;

use crate::cli_support::{Node, cli, problem};

#[test]
fn a_guessed_command_gets_the_command_that_does_it_and_no_similar_word() {
    for (words, hint) in [
        (["retry", "invoices"].as_slice(), "`campanile firing rerun NAME`"),
        (&["ls"], "`campanile schedule ls`"),
        (&["--utc", "show", "invoices"], "`campanile schedule get NAME`"),
        (&["job", "ls"], "`campanile schedule ls`"),
        (&["run", "ls"], "`campanile firing ls`"),
        (&["nodes"], "`campanile cluster status`"),
    ] {
        let ran = cli(words);
        assert_eq!(ran.exit, ExitStatus::Usage);
        assert!(ran.err.contains(hint) && !ran.err.contains("similar"), "{}", ran.err);
    }
    assert!(cli(&["shedule"]).err.contains("'schedule'"), "a typing error still gets the similar command");
    assert!(!cli(&["token", "retry"]).err.contains("firing"));
}

#[test]
fn a_synonym_sends_the_same_requests() {
    for (guess, real) in [
        ("schedule show a", "schedule get a"),
        ("firing describe frg_1", "firing get frg_1"),
        ("firing retry frg_1", "firing rerun frg_1"),
        ("dead-letter retry frg_1", "dead-letter rerun frg_1"),
        ("cluster nodes", "cluster status"),
    ] {
        let [guess, real] = [guess, real].map(|line| {
            let node = Node::start(|_| problem(403, "forbidden", "no"));
            cli(&format!("{line} --endpoint {}", node.url()).split(' ').collect::<Vec<_>>());
            node.lines()
        });
        assert!(guess == real && !real.is_empty(), "{guess:?} {real:?}");
    }
}

#[test]
fn version_and_timezone_work() {
    assert_eq!(cli(&["version"]).out, cli(&["--version"]).out);
    let create = ["schedule", "create", "a", "--cron", "@daily", "--command", "true", "--print"];
    for command in [create.as_slice(), &["explain", "@daily"]] {
        let [long, short] =
            ["--timezone", "--tz"].map(|flag| cli(&[command, &[flag, "Asia/Tokyo"]].concat()).out);
        assert!(long == short && long.contains("Tokyo"), "{long}");
    }
}
