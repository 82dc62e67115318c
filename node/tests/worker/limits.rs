//! Tests `max_memory` and `max_cpu_time`, and commands in cgroups.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use serde_json::{Value, json};

use super::fake::Queue;
use super::node::Node;
use super::process::{Held, Process, is_running, lines, signal, wait_for, worker};

/// Holds about 20 MB in the background: `tail` keeps a line until its end.
const MEMORY: &str = "(head -c 20000000 /dev/zero; sleep 2) | tail -n 1 > /dev/null &";
/// Uses CPU time in short processes that have no parent.
const CPU: &str = "while :; do (head -c 2000000 /dev/zero | cksum &) | cat > /dev/null; done";

/// Runs commands below and above their limits. No single process exceeds one. Each command begins with `first`.
fn check_limits(first: &str, start: impl FnOnce(Command) -> Process) {
    let memory = "stopped for using more than 48MiB of memory, its max_memory";
    let cpu_time = "stopped after 300ms of processor time, its max_cpu_time";
    let cases = [
        (
            json!({"run": format!("{MEMORY} wait"), "max_memory": "48MiB", "max_cpu_time": "1m"}),
            "succeeded",
            "",
        ),
        (
            json!({"run": format!("{} wait", MEMORY.replace('2', "3").replace("sleep 3", "sleep 600").repeat(2)), "max_memory": "48MiB"}),
            "failed",
            memory,
        ),
        (json!({"run": CPU, "max_cpu_time": "300ms"}), "failed", cpu_time),
        (json!({"run": "sleep 1", "max_cpu_time": "300ms"}), "succeeded", ""),
    ];
    let queue = Queue::default();
    for (mut command, ..) in cases.clone() {
        command["run"] = format!("{first}{}", command["run"].as_str().unwrap()).into();
        queue.push_fields(json!({ "command": command }));
    }
    let node = Node::start(&queue);
    let _process = start(worker(&[&node], &[], &[]));
    for (lease, (command, outcome, error)) in queue.settled(cases.len()).iter().zip(cases) {
        assert_eq!(lease.result(), (outcome.to_owned(), error.to_owned()), "{command}");
    }
}

#[test]
fn limits_count_all_processes_of_a_command() {
    check_limits("", Process::start);
}

/// A cgroup below that of the test, marked as systemd marks one with `Delegate=yes`.
struct Delegated(PathBuf);

impl Delegated {
    fn new(name: &str) -> Option<Self> {
        let own = fs::read_to_string("/proc/self/cgroup").ok()?;
        let own = own.lines().find_map(|line| line.strip_prefix("0::/"))?;
        let mounts = ["/sys/fs/cgroup", "/sys/fs/cgroup/unified"].map(PathBuf::from);
        let mount = mounts.into_iter().find(|mount| mount.join("cgroup.controllers").exists())?;
        let cgroup = Self(mount.join(own).join(format!("test-{}-{name}", std::process::id())));
        fs::create_dir(&cgroup.0).ok()?;
        rustix::fs::setxattr(&cgroup.0, "user.delegate", b"1", rustix::fs::XattrFlags::empty()).ok()?;
        Some(cgroup)
    }

    fn start(&self, worker: &Command) -> Process {
        let mut line = Command::new("sh");
        line.args(["-c", "echo 0 > \"$0/cgroup.procs\" && exec \"$@\""]).arg(&self.0);
        line.arg(worker.get_program()).args(worker.get_args());
        Process::start(line)
    }

    fn children(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(&self.0).into_iter().flatten().flatten();
        entries.map(|entry| entry.path()).filter(|path| path.is_dir()).collect()
    }
}

impl Drop for Delegated {
    fn drop(&mut self) {
        let _ = fs::write(self.0.join("cgroup.kill"), "1");
        wait_for(|| {
            self.children().iter().for_each(|child| drop(fs::remove_dir(child)));
            fs::remove_dir(&self.0).is_ok() || !self.0.exists()
        });
    }
}

#[test]
fn limits_also_work_in_a_cgroup() {
    let Some(cgroup) = Delegated::new("limits") else {
        return eprintln!("NOT TESTED: needs a writable cgroup");
    };
    check_limits("", |worker| cgroup.start(&worker));
}

/// `su` moves a process to another cgroup through `pam_systemd`.
#[test]
fn limits_count_processes_that_have_left_the_cgroup() {
    let Some((cgroup, session)) = Delegated::new("left").zip(Delegated::new("session")) else {
        return eprintln!("NOT TESTED: needs a writable cgroup");
    };
    let leave = format!("echo 0 > {}/cgroup.procs || exit; ", session.0.display());
    check_limits(&leave, |worker| cgroup.start(&worker));
}

#[test]
fn a_cgroup_has_only_its_command_and_is_removed_with_it() {
    let Some(cgroup) = Delegated::new("tree") else {
        return eprintln!("NOT TESTED: needs a writable cgroup");
    };
    let (held, queue) = (Held::new(), Queue::default());
    let node = Node::start(&queue);
    let mut process = cgroup.start(&worker(&[&node], &[], &[]));
    let command = |line: &str| -> Value { json!({"command": {"run": line}}) };
    // Only the cgroup shows that this process belongs to the command.
    let hidden = held.file("hidden");
    let hide = format!("(setsid env -i sleep 600 & echo $! > {})", hidden.display());
    queue.push_fields(command(&format!("{hide}; {}", held.line())));
    let (first, supervisor) = held.started(1);
    let is_inside =
        |pid: &str| fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap().contains("/campanile-");
    assert!(is_inside(&first) && wait_for(|| !is_inside(&supervisor)));
    signal(&supervisor, "KILL");
    assert_eq!(queue.settled(1)[0].result().0, "timed_out");
    assert!(!is_running(&lines(&hidden, 1)[0]));

    queue.push_fields(command("sleep 600 > /dev/null 2>&1 & echo $!"));
    let daemon = queue.settled(2)[1].output();
    process.signal("TERM");
    assert_eq!(process.exited(), Some(0));
    assert!(wait_for(|| cgroup.children().is_empty()), "{:?}", cgroup.children());
    assert!(is_running(daemon.trim()));
}
