//! Tests commands with `systemd: true`: the worker follows their lines as systemd does.

use std::process::Command;

use campanile_api::command::Command as ScheduledCommand;
use serde_json::{Value, json};

use super::fake::{Lease, Queue};
use super::node::Node;
use super::process::{Held, Process, is_root, is_running, run_one, worker};

/// Returns the fields of the lease that a node gives for a command.
pub(super) fn leased(command: &Value) -> Value {
    json!({"command": serde_json::from_value::<ScheduledCommand>(command.clone()).unwrap()})
}

/// Returns the fields of the lease that a node of 0.5.0 gives for a command with `env_file` or `systemd`.
fn disguised(command: &Value) -> Value {
    const REFUSAL: &str =
        "/bin/sh -c 'echo \"this worker is too old for env_file and systemd: upgrade it\" >&2; exit 127'";
    let command: ScheduledCommand = serde_json::from_value(command.clone()).unwrap();
    let run = format!("{REFUSAL} {} '{}'", command.shell, command.run.replace('\'', r"'\''"));
    let command = ScheduledCommand { run, shell: false, ..command };
    json!({"command": command})
}

/// Runs commands on one worker, and returns their leases.
pub(super) fn run(flags: &[&str], commands: &[Value]) -> Vec<Lease> {
    let queue = Queue::default();
    commands.iter().for_each(|command| queue.push_fields(leased(command)));
    let node = Node::start(&queue);
    let mut line = worker(&[&node], flags, &[]);
    line.env("OF_WORKER", "1");
    let _process = Process::start(line);
    queue.settled(commands.len())
}

/// Returns the output of a command without the messages of the worker.
pub(super) fn own_output(lease: &Lease) -> String {
    lease.output().split_inclusive('\n').filter(|line| !line.starts_with("campanile: ")).collect()
}

fn oneshot(lines: &str) -> Value {
    json!({"systemd": true, "run": format!("Type=oneshot\n{lines}"), "env": {"TWO": "1 2", "MIX": "'a b' c\\ d * \"e"}})
}

/// Checks a table. Each row has the lines of a service, its output, and its error.
fn check(table: &[(&str, &str, &str)]) {
    let commands: Vec<Value> = table.iter().map(|(lines, ..)| oneshot(lines)).collect();
    for (lease, (lines, output, error)) in run(&[], &commands).iter().zip(table) {
        assert_eq!(
            (&*own_output(lease), &*lease.result().1),
            (*output, *error),
            "{lines}: {}",
            lease.output()
        );
    }
}

#[test]
fn a_program_gets_the_arguments_that_systemd_passes() {
    check(&[
        (
            r#"ExecStart=printf [%%s] "a b" > * $TWO ${TWO} x${TWO}y x$TWO $$TWO it\'s \x41 \; """#,
            "[a b][>][*][1][2][1 2][x1 2y][x$TWO][$TWO][it's][A][;][]",
            "",
        ),
        ("ExecStart=printf [%%s] $MIX", "[a b][c d][*][e]", ""),
        (
            "ExecStart=printf [%%s] $NONE ${NONE} $TWO/x ${TWO:-x} ${TWO $OF_WORKER",
            "[][${TWO:-x}][${TWO]",
            "",
        ),
        ("ExecStart=:printf [%%s] ${TWO} $TWO", "[${TWO}][$TWO]", ""),
        ("ExecStart=sh -c 'printf $TWO \\\n# note\n  | cat'", "1", ""),
        ("ExecStart=@/bin/sh name -c 'echo $0'", "name\n", ""),
        ("UMask=027\nWorkingDirectory=-/missing\nExecStart=sh -c 'cat; umask; pwd'", "0027\n/\n", ""),
    ]);
}

#[test]
fn the_lines_run_in_the_order_of_their_steps_until_one_fails() {
    let last = "ExecStopPost=echo $SERVICE_RESULT $EXIT_CODE $EXIT_STATUS";
    let with_last = |lines: &str| format!("{lines}\n{last}");
    check(&[
        (
            "ExecStop=printf d\nExecStartPost=printf c\nExecStart=printf a ; printf b\nExecStartPre=-false",
            "abcd",
            "",
        ),
        ("ExecStart=sh -c 'exit 24'\nSuccessExitStatus=24\nExecStartPost=echo next", "next\n", ""),
        ("ExecStart=sh -c 'kill -USR1 0'\nSuccessExitStatus=SIGUSR1", "", ""),
        ("Type=simple\nExecStart=sh -c 'kill 0'", "", ""),
        ("ExecStart=-/missing\nExecStart=/missing", "", "exit code 203"),
        ("WorkingDirectory=/missing\nExecStart=echo never", "", "exit code 200"),
        (
            &with_last("ExecStart=false\nExecStart=echo never\nExecStop=echo never"),
            "exit-code exited 1\n",
            "exit code 1",
        ),
        (&with_last("ExecStart=sh -c 'kill 0'"), "signal killed TERM\n", "exit code 143"),
        (&with_last("TimeoutStartSec=1\nExecStart=-sleep 600"), "timeout killed TERM\n", "exit code 124"),
        (&with_last("ExecCondition=sh -c 'exit 254'\nExecStart=echo never"), "exec-condition\n", ""),
        ("ExecCondition=sh -c 'exit 255'\nExecStart=echo never", "", "exit code 255"),
        ("ExecCondition=sh -c 'kill -KILL 0'\nExecStart=echo never", "", "exit code 137"),
    ]);
}

#[test]
fn a_condition_skips_a_service_and_an_assert_fails_it() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("empty.bak"), "").unwrap();
    let mut table = vec![
        ("ConditionPathIsMountPoint=/proc", true),
        ("ConditionPathIsMountPoint=DIR", false),
        (
            "ConditionPathExists=DIR/empty.bak\nConditionPathIsDirectory=DIR\nConditionPathIsReadWrite=DIR",
            true,
        ),
        ("ConditionPathExists=DIR\nConditionPathExists=!DIR", false),
        ("ConditionPathExists=|/missing\nConditionFileIsExecutable=|/bin/sh", true),
        ("ConditionFileNotEmpty=|DIR/empty.bak\nConditionDirectoryNotEmpty=|DIR", false),
        ("ConditionPathExistsGlob=DIR/e*.[a-c]a?\nConditionPathIsSymbolicLink=/proc/self", true),
        ("ConditionPathExistsGlob=DIR/[!e]*\nAssertPathExists=/missing", false),
        ("RequiresMountsFor=/proc/self", true),
    ];
    match Command::new("systemd-analyze").args(["condition", "ConditionCPUs=>0"]).output() {
        Ok(_) => table.extend([("ConditionCPUs=>0", true), ("ConditionMemory=!>1K", false)]),
        Err(_) => eprintln!("NOT TESTED: conditions about the machine need systemd-analyze"),
    }
    let service = |lines: &str| {
        format!("{}\nExecStart=echo ran", lines.replace("DIR", folder.path().to_str().unwrap()))
    };
    let services: Vec<_> =
        table.iter().map(|(lines, runs)| (service(lines), if *runs { "ran\n" } else { "" })).collect();
    let mut rows: Vec<_> = services.iter().map(|(lines, output)| (lines.as_str(), *output, "")).collect();
    rows.push(("AssertPathExists=/missing\nExecStart=echo never", "", "exit code 127"));
    rows.push(("ConditionMemory=unclear\nExecStart=echo never", "", "exit code 127"));
    check(&rows);
}

#[test]
fn processes_that_are_left_end_with_the_service() {
    let lease = run(&[], &[oneshot("ExecStart=sh -c 'sleep 600 > /dev/null 2>&1 & echo $!'")]).remove(0);
    assert_eq!(lease.result().0, "succeeded");
    assert!(!is_running(lease.output().trim()));
}

#[test]
fn the_last_lines_also_run_if_the_worker_stops_the_service() {
    let held = Held::new();
    let lines = "ExecStart=-sh -c ${HOLD}\nExecStart=echo never\nExecStopPost=echo $SERVICE_RESULT";
    let mut command = oneshot(lines);
    command["env"] = json!({"HOLD": held.line()});
    let (queue, _node, process) = run_one(&["--drain-within", "1ms", "--grace", "50s"], leased(&command));
    held.started(1);
    process.signal("TERM");
    let lease = queue.settled(1).remove(0);
    assert!(
        own_output(&lease).ends_with("signal\n") && !lease.output().contains("never"),
        "{}",
        lease.output()
    );
}

#[test]
fn a_line_has_no_rights_that_the_worker_would_refuse_to_a_command() {
    if !is_root() {
        return eprintln!("NOT TESTED: needs root");
    }
    let private = tempfile::tempdir().unwrap();
    Command::new("chmod").arg("700").arg(private.path()).status().unwrap();
    let as_nobody =
        |lines: &str| json!({"systemd": true, "user": "nobody", "run": format!("Type=oneshot\n{lines}")});
    let commands = [
        as_nobody("ExecStart=sh -c 'id -un; id -G | grep -cw 0; grep CapPrm /proc/self/status; echo $USER'"),
        as_nobody("ExecStartPre=+id -un\nExecStart=!id -un\nExecStartPost=id -un"),
        as_nobody("Group=0\nExecStart=id -g"),
        as_nobody(&format!("ConditionPathExists=!{}/file\nExecStart=echo ran", private.path().display())),
        as_nobody(&format!("WorkingDirectory={}\nExecStart=echo never", private.path().display())),
        oneshot("ExecStart=id -un"),
    ];
    let limited = "nobody\n0\nCapPrm:\t0000000000000000\nnobody\n";
    let leases = run(&["--allow-user", "nobody"], &commands);
    assert_eq!(leases[0].output(), limited);
    let reasons = [
        "prefix `+`",
        "not in the group 0",
        "Permission denied",
        "cannot enter",
        "does not run commands as root",
    ];
    for (lease, reason) in leases[1..].iter().zip(reasons) {
        let ((outcome, error), settled) = (lease.result(), lease.settled.as_ref().unwrap());
        assert!(outcome == "failed" && settled.to_string().contains(reason), "{reason}: {error}, {settled}");
    }
    let leases = run(&["--allow-user", "nobody", "--allow-user", "root"], &commands);
    let outputs: Vec<String> = leases.iter().map(own_output).collect();
    assert_eq!(outputs, [limited, "root\nroot\nnobody\n", "0\n", "ran\n", "", "root\n"]);

    let mut untrusted = leased(&commands[0]);
    untrusted["untrusted"] = true.into();
    let (queue, _node, _process) = run_one(&["--allow-user", "nobody"], untrusted);
    assert!(queue.settled(1)[0].result().1.contains("limited to namespaces"));
}

#[test]
fn a_worker_accepts_both_forms_of_a_leased_command() {
    let with_file = json!({"run": "echo 'ran' #", "env_file": ["-/missing"]});
    for command in [oneshot("ExecStart=echo ran"), with_file] {
        for fields in [leased(&command), disguised(&command)] {
            let (queue, _node, _process) = run_one(&[], fields);
            assert_eq!(own_output(&queue.settled(1)[0]), "ran\n");
        }
    }
}

#[test]
fn output_is_appended_to_the_files_of_a_service() {
    let folder = tempfile::tempdir().unwrap();
    let [both, only] = ["both", "only"].map(|name| folder.path().join(name).display().to_string());
    std::fs::write(&both, "old\n").unwrap();
    let job = "ExecStart=sh -c 'echo out; echo err >&2'";
    check(&[
        (&format!("StandardOutput=append:{both}\n{job}"), "", ""),
        (&format!("StandardOutput=append:{only}\nStandardError=journal\n{job}"), "err\n", ""),
    ]);
    assert_eq!([both, only].map(|path| std::fs::read_to_string(path).unwrap()), ["old\nout\nerr\n", "out\n"]);
}
