//! Tests `import machine --apply` with a real node: the switch, the way back, and later imports.

use campanile_cli::ExitStatus;

use crate::cli::real_node::RealNode;
use crate::cli_support::CommandOutput;
use crate::cli_support::machine::Machine;

fn apply(machine: &Machine, node: &RealNode, more: &[&str]) -> CommandOutput {
    machine.import(&[&["--apply", "--endpoint", &node.url], more].concat())
}

/// Writes a crontab with a daily job of each name.
fn write_jobs(machine: &Machine, names: &[&str]) {
    let lines: Vec<String> =
        names.iter().map(|name| format!("# name: {name}\n@daily root {name}\n")).collect();
    machine.write("etc/crontab", &lines.concat());
}

/// Returns `name state` for each schedule.
fn states(node: &RealNode) -> Vec<String> {
    let text = |value: &serde_json::Value| value.as_str().unwrap().to_owned();
    node.schedules()
        .iter()
        .map(|found| text(&found["name"]) + " " + &text(&found["status"]["state"]))
        .collect()
}

/// Runs the printed pipeline whose second command starts with `campanile schedule VERB`.
fn run_step(node: &RealNode, printed: &CommandOutput, verb: &str) {
    let mut steps = printed.err.lines().filter_map(|line| line.split_once(" | xargs -n 1 campanile "));
    let (list, each) = steps.find(|(_, each)| each.starts_with(&format!("schedule {verb}"))).unwrap();
    for name in node.run(&list.split_whitespace().skip(1).collect::<Vec<_>>()).out.lines() {
        node.run(&each.split(' ').chain([name]).collect::<Vec<_>>());
    }
}

#[test]
fn schedules_run_only_between_the_switch_and_the_way_back() {
    let (node, web, db) = (RealNode::start(), Machine::debian("web"), Machine::debian("db"));
    write_jobs(&db, &["a"]);
    apply(&db, &node, &[]);
    write_jobs(&web, &["a"]);
    apply(&web, &node, &[]);
    write_jobs(&web, &["a", "b"]);
    let printed = apply(&web, &node, &[]);
    assert_eq!(printed.out, "created default/web.b\n", "{}", printed.err);
    assert_eq!(states(&node), ["db.a paused", "web.a paused", "web.b paused"]);

    run_step(&node, &printed, "resume");
    node.run(&["schedule", "pause", "web.b"]);
    write_jobs(&web, &["a", "b", "c"]);
    let updated = apply(&web, &node, &[]);
    assert!(updated.err.ends_with("--namespace default --allow-user root\n"), "{}", updated.err);
    assert_eq!(states(&node), ["db.a paused", "web.a active", "web.b paused", "web.c active"]);
    assert_eq!(apply(&web, &node, &[]).out, "");

    run_step(&node, &printed, "pause");
    write_jobs(&web, &["a", "b", "c", "d"]);
    apply(&web, &node, &[]);
    assert!(states(&node).iter().all(|state| state.ends_with(" paused")), "{:?}", states(&node));
}

#[test]
fn a_schedule_that_was_resumed_for_a_trial_does_not_start_the_others() {
    let (node, web) = (RealNode::start(), Machine::debian("web"));
    write_jobs(&web, &["a", "b"]);
    apply(&web, &node, &[]);
    node.run(&["schedule", "resume", "web.a"]);
    assert_eq!(apply(&web, &node, &[]).exit, ExitStatus::Done);
    assert_eq!(states(&node), ["web.a active", "web.b paused"]);
}

#[test]
fn an_update_deletes_the_schedules_of_removed_lines_but_many_only_on_request() {
    let (node, web) = (RealNode::start(), Machine::debian("web"));
    node.run(&["schedule", "create", "own", "--manual", "--queue", "web", "--command", "true"]);
    write_jobs(&web, &["a", "b", "c", "d"]);
    apply(&web, &node, &[]);
    web.write(
        "etc/crontab",
        "# name: a\n@hourly root a\n# name: b\n@daily root b\n# name: c\n@daily root c\n",
    );
    assert_eq!(apply(&web, &node, &[]).out, "changed default/web.a\npruned default/web.d\n");

    write_jobs(&web, &["c"]);
    let refused = apply(&web, &node, &[]);
    assert_eq!((refused.exit, node.schedules().len()), (ExitStatus::Conflict, 4));
    assert!(
        refused.err.contains("default/web.a, default/web.b") && refused.err.contains("--yes"),
        "{refused:?}"
    );
    apply(&web, &node, &["--yes"]);
    assert_eq!(states(&node), ["own active", "web.c paused"]);
}

#[test]
fn the_schedules_of_another_machine_with_the_same_name_stay() {
    let (node, first, second) = (RealNode::start(), Machine::debian("debian"), Machine::debian("debian"));
    first.write("etc/machine-id", "1111\n");
    second.write("etc/machine-id", "2222\n");
    write_jobs(&first, &["a"]);
    write_jobs(&second, &["b"]);
    apply(&first, &node, &[]);
    for (machine, more, difference) in [
        (&second, [].as_slice(), "(another /etc/machine-id)"),
        (&first, &["--queue", "other"], "(queue debian)"),
        (&first, &["-n", "other"], "(another namespace)"),
    ] {
        let refused = apply(machine, &node, more);
        assert_eq!(refused.exit, ExitStatus::Conflict, "{}", refused.err);
        assert!(refused.err.contains(difference) && refused.err.contains("--name"), "{}", refused.err);
    }
    assert_eq!(apply(&second, &node, &["--name", "second"]).out, "created default/second.b\n");
    assert_eq!(apply(&first, &node, &["--queue", "other", "--replace"]).out, "changed default/debian.a\n");
}
