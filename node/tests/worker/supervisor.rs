//! Tests that a command depends on its supervisor, and not on its worker.

use std::fs;
use std::process::Command;

use serde_json::json;

use super::fake::Queue;
use super::node::Node;
use super::process::{Held, Process, is_running, lines, run_one, signal, wait_for, worker};
use super::spool::wait_for_file;

#[test]
fn a_worker_that_detaches_leaves_its_command_and_the_next_one_counts_it() {
    let held = Held::new();
    let spool = held.file("spool");
    let flags = ["--detach", "--concurrency", "2", "--spool", spool.to_str().unwrap()];
    let (queue, node, mut old) =
        run_one(&flags, json!({"command": {"run": format!("{}; echo done", held.line())}}));
    let (command, _) = held.started(1);
    wait_for_file(&spool, "lse_1");
    old.signal("TERM");
    assert_eq!(old.exited(), Some(0));
    assert!(is_running(&command));
    queue.change(|state| state.polls.clear());
    let _new = Process::start(worker(&[&node], &flags, &[]));
    assert_eq!(queue.wait("a request", |state| state.polls.first().map(|poll| poll["max"].clone())), 1);
    held.release();
    assert_eq!(queue.settled(1)[0].output(), "done\n");
}

#[test]
fn sighup_drains_unless_it_was_ignored() {
    let (held, queue) = (Held::new(), Queue::default());
    queue.push_fields(json!({"command": {"run": held.line()}}));
    let node = Node::start(&queue);
    // A process inherits an ignored signal, so the test sets both cases itself.
    let start = |signals: &str, command: &[&str]| {
        let (inner, mut line) = (worker(&[&node], &[], command), Command::new("env"));
        line.arg(signals).arg(inner.get_program()).args(inner.get_args());
        Process::start(line)
    };
    let process = start("--default-signal=HUP", &[]);
    held.started(1);
    process.signal("HUP");
    held.release();
    assert_eq!(process.ended().code, Some(0));
    assert_eq!(queue.settled(1)[0].result().0, "succeeded");

    let process = start("--ignore-signal=HUP", &["true"]);
    for count in 2..5 {
        queue.push(json!(null));
        queue.settled(count);
        process.signal("HUP");
    }
    assert!(!process.stopped().err.contains("SIGHUP"));
}

#[test]
fn a_worker_whose_program_was_replaced_still_starts_commands() {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let (program, queue) = (folder.path().join("campanile"), Queue::default());
    let node = Node::start(&queue);
    let inner = worker(&[&node], &[], &["true"]);
    fs::hard_link(inner.get_program(), &program).unwrap();
    let mut line = Command::new(&program);
    line.args(inner.get_args());
    let _process = Process::start(line);
    fs::remove_file(&program).unwrap();
    fs::write(&program, "another release").unwrap();
    (0..3).for_each(|number| queue.push(json!(number)));
    assert!(queue.settled(3).iter().all(|lease| lease.result().0 == "succeeded"));
}

#[test]
fn supervisors_do_not_need_the_files_of_the_token_and_the_certificates() {
    let (folder, queue) = (tempfile::tempdir().unwrap(), Queue::default());
    let node = Node::start(&queue);
    let own = rcgen::generate_simple_self_signed(["worker".to_owned()]).unwrap();
    let mut line = worker(&[&node], &[], &["true"]);
    for (variable, content) in [
        ("CAMPANILE_TOKEN_FILE", "s3cret".to_owned()),
        ("CAMPANILE_CA_FILE", own.cert.pem()),
        ("CAMPANILE_CERT_FILE", own.cert.pem()),
        ("CAMPANILE_KEY_FILE", own.signing_key.serialize_pem()),
    ] {
        fs::write(folder.path().join(variable), content).unwrap();
        line.env(variable, folder.path().join(variable));
    }
    let _process = Process::start(line);
    queue.wait("a request", |state| state.polls.first().map(drop));
    drop(folder);
    (0..3).for_each(|number| queue.push(json!(number)));
    assert!(queue.settled(3).iter().all(|lease| lease.result().0 == "succeeded"));
}

#[test]
fn the_processes_of_a_killed_supervisor_are_stopped_by_its_worker_or_the_next_one() {
    for kills_worker in [false, true] {
        let held = Held::new();
        let (spool, escaped) = (held.file("spool"), held.file("escaped"));
        let flags = ["--spool", spool.to_str().unwrap()];
        // Only the worker for Linux finds an orphan in another session.
        let orphan = if cfg!(feature = "portable") { "sleep 600" } else { "setsid sleep 600" };
        let line = format!("trap '' TERM; ({orphan} & echo $! > {}); {}", escaped.display(), held.line());
        let (queue, node, mut first) = run_one(&flags, json!({"command": {"run": line}}));
        let (command, supervisor) = held.started(1);
        wait_for_file(&spool, "lse_1");
        if kills_worker {
            first.signal("KILL");
            first.exited();
        }
        signal(&supervisor, "KILL");
        let _next = kills_worker.then(|| Process::start(worker(&[&node], &flags, &[])));
        let error = "the supervisor of the command was killed, so the command was stopped";
        assert_eq!(queue.settled(1)[0].result(), ("timed_out".to_owned(), error.to_owned()));
        assert!(!is_running(&command) && !is_running(&lines(&escaped, 1)[0]));
        assert!(wait_for(|| fs::read_dir(&spool).unwrap().count() == 0));
    }
}

#[test]
fn a_supervisor_that_gets_sigterm_stops_its_command_and_reports_a_retry() {
    let held = Held::new();
    let (queue, _node, _process) = run_one(&[], json!({"command": {"run": held.line()}}));
    let (command, supervisor) = held.started(1);
    signal(&supervisor, "TERM");
    assert_eq!(queue.settled(1)[0].result().0, "retry");
    assert!(!is_running(&command));
}

/// Waits until the worker has a fork server, and returns its process id.
#[cfg(not(feature = "portable"))]
fn fork_server(process: &Process) -> String {
    let has_name = |pid: &String| {
        fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| name == "fork-server\n")
    };
    let mut found = None;
    wait_for(|| {
        found = process.all().into_iter().find(has_name);
        found.is_some()
    });
    found.expect("a fork server")
}

#[cfg(not(feature = "portable"))]
#[test]
fn a_killed_fork_server_affects_no_running_waiting_or_later_command() {
    let held = Held::new();
    let fields = || json!({"command": {"run": held.line()}});
    let (queue, _node, process) = run_one(&[], fields());
    held.started(1);
    let first = fork_server(&process);
    signal(&first, "KILL");
    assert!(wait_for(|| !is_running(&first)));
    queue.push_fields(fields());
    held.started(2);

    // The request for the third supervisor waits in the socket of the fork server, and is lost with it.
    let second = fork_server(&process);
    signal(&second, "STOP");
    queue.push_fields(fields());
    queue.wait("the third lease", |state| state.leases.get(2).map(drop));
    signal(&second, "KILL");
    held.started(3);
    held.release();
    assert!(queue.settled(3).iter().all(|lease| lease.result().0 == "succeeded"));
    assert_eq!(held.starts(), 3);
}

#[cfg(not(feature = "portable"))]
#[test]
fn after_a_burst_only_the_fork_server_is_left_with_one_thread_and_it_ends_with_the_worker() {
    let (held, queue) = (Held::new(), Queue::default());
    let node = Node::start(&queue);
    // A line in the log of the fork server would start a thread.
    let process = Process::shell(&[&node], &["--concurrency", "9", "--log", "trace"], &held.line());
    let server = fork_server(&process);
    (0..9).for_each(|number| queue.push(json!(number)));
    let (_, supervisor) = held.started(9);
    held.release();
    queue.settled(9);
    assert!(wait_for(|| process.all().len() == 2));
    assert!(wait_for(|| fs::metadata(format!("/proc/{supervisor}")).is_err()), "a zombie is left");
    assert_eq!(fs::read_dir(format!("/proc/{server}/task")).unwrap().count(), 1);
    process.signal("KILL");
    assert!(wait_for(|| !is_running(&server)));
}

#[test]
fn the_token_is_in_no_command_line_environment_or_spool_file() {
    let held = Held::new();
    let (token, spool) = (held.file("token"), held.file("spool"));
    fs::write(&token, "s3cret").unwrap();
    let flags = ["--token-file", token.to_str().unwrap(), "--spool", spool.to_str().unwrap()];
    let (_queue, _node, process) = run_one(&flags, json!({"command": {"run": held.line()}}));
    let (command, _) = held.started(1);
    wait_for_file(&spool, "lse_1");
    let of_processes = process
        .all()
        .into_iter()
        .flat_map(|pid| ["cmdline", "environ"].map(|file| format!("/proc/{pid}/{file}").into()));
    for file in fs::read_dir(&spool).unwrap().map(|file| file.unwrap().path()).chain(of_processes) {
        assert!(
            !String::from_utf8_lossy(&fs::read(&file).unwrap_or_default()).contains("s3cret"),
            "{}",
            file.display()
        );
    }
    // The command cannot reach the socket of the worker or the spool file either.
    let open = fs::read_dir(format!("/proc/{command}/fd"))
        .unwrap()
        .flatten()
        .flat_map(|fd| fs::read_link(fd.path()));
    let open: Vec<String> = open.map(|target| target.display().to_string()).collect();
    assert!(
        open.len() >= 3 && !open.iter().any(|target| target.contains("socket") || target.contains("spool")),
        "{open:?}"
    );
}
