//! Tests `campanile serve --dev --worker`, which is a node and a worker in one process.

use std::io::Write;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;

use campanile_testkit::ports::free_address;

use super::process::{Process, is_running, lines, wait_for};
use crate::serve_support::binary;

#[test]
fn a_test_node_with_a_worker_runs_commands_and_stops_them_when_it_ends() {
    let folder = tempfile::tempdir().unwrap();
    let (data, pids) = (folder.path().join("data"), folder.path().join("pids"));
    let address = free_address().to_string();
    // Where the kernel does not tell who connects, the command line finds the token in this directory.
    let binary = || {
        let mut line = binary();
        line.env("XDG_CONFIG_HOME", folder.path());
        line
    };
    let mut line = binary();
    line.env("CAMPANILE_ENDPOINT", "https://another.example");
    line.args(["serve", "--dev", "--worker", "--listen", &address, "--data-dir"]).arg(&data);
    let node = Process::start(line);
    let command = format!("echo $$ $CAMPANILE_ENDPOINT >> {}; exec sleep 600", pids.display());
    let created = wait_for(|| {
        let mut create = binary();
        create.args(["schedule", "create", "job", "--every", "1s", "--overlap", "skip"]);
        let output = create.args(["--command", &command, "--endpoint", &address]).output().unwrap();
        // 4: an earlier request created it, although its response was lost.
        matches!(output.status.code(), Some(0 | 4))
    });
    assert!(created, "the schedule was not created");
    let printed = lines(&pids, 1).remove(0);
    let (pid, endpoint) = printed.split_once(' ').unwrap();
    assert!(is_running(pid));
    assert_eq!(endpoint, format!("http://{address}"));

    let status = |headers: &str| {
        let mut stream = TcpStream::connect(&address).unwrap();
        write!(stream, "GET /v1/schedules HTTP/1.0\r\n{headers}\r\n\r\n").unwrap();
        std::io::read_to_string(stream).unwrap()[9..12].to_owned()
    };
    let token = std::fs::read_to_string(data.join("admin.token")).unwrap();
    for proxied in [
        "host: localhost\r\nx-forwarded-for: 203.0.113.9",
        "host: localhost\r\nvia: 1.1 a",
        "host: a.example",
    ] {
        assert_eq!(status(proxied), "401", "{proxied}");
        assert_eq!(
            status(&format!("{proxied}\r\nauthorization: Bearer {}", token.trim())),
            "200",
            "{proxied}"
        );
    }
    let ended = node.stopped();
    assert_eq!(ended.code, Some(0), "{}", ended.err);
    assert!(!ended.err.contains(" INFO "), "{}", ended.err);
    assert!(!is_running(pid), "the command still runs");
}

#[test]
fn a_test_node_beyond_loopback_needs_the_token_that_it_prints_and_keeps() {
    let folder = tempfile::tempdir().unwrap();
    let (data, port) = (folder.path().join("data"), free_address().port());
    let token_file = data.join("admin.token");
    let run = |arguments: &[&str], has_token: bool| {
        let mut line = binary();
        line.args(arguments).args(["--endpoint", &format!("127.0.0.1:{port}")]);
        line.envs(has_token.then_some(("CAMPANILE_TOKEN_FILE", &token_file))).output().unwrap()
    };
    let tokens = ["first", "second"].map(|name| {
        let (mut line, log) = (binary(), folder.path().join(name));
        line.args(["serve", "--dev", "--worker", "--listen", &format!("0.0.0.0:{port}"), "--data-dir"])
            .arg(&data);
        let mut node = Process::logging_to(line, &log);
        let create = ["schedule", "create", name, "--manual", "--command", "true"];
        assert!(wait_for(|| matches!(run(&create, true).status.code(), Some(0 | 4))));
        assert!(run(&["schedule", "trigger", name, "--wait"], true).status.success());
        let refused = run(&["schedule", "ls"], false);
        assert!(
            !refused.status.success() && String::from_utf8_lossy(&refused.stderr).contains("token"),
            "{refused:?}"
        );

        let token = std::fs::read_to_string(&token_file).unwrap();
        assert_eq!(token_file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(data.metadata().unwrap().permissions().mode() & 0o777, 0o700);
        let link = format!("http://localhost:{port}/#token={token}");
        assert!(wait_for(|| std::fs::read_to_string(&log).unwrap().contains(&link)));
        node.signal("TERM");
        assert_eq!(node.exited(), Some(0));
        token
    });
    assert_eq!(tokens[0], tokens[1]);
}
