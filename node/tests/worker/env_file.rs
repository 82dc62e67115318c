//! Tests `env_file`: the worker reads it as systemd does, and only with the rights that it gives to commands.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};

use serde_json::{Value, json};
use tempfile::TempDir;

use super::process::is_root;
use super::service::{own_output, run};

/// Returns a command that prints `A` and `B`. Its paths are relative to `folder`.
fn printing(folder: &TempDir, paths: &[&str]) -> Value {
    let absolute = |path: &&str| match path.strip_prefix('-') {
        Some(path) => format!("-{}/{path}", folder.path().display()),
        None => format!("{}/{path}", folder.path().display()),
    };
    let paths: Vec<String> = paths.iter().map(absolute).collect();
    json!({"run": "printf '[%s][%s]' \"$A\" \"$B\"", "env": {"A": "given"}, "env_file": paths})
}

#[test]
fn a_file_has_the_syntax_of_systemd_with_that_of_dotenv() {
    let table: [(&[u8], &str); 14] = [
        (b"A=postgres://db/app?x=1&y=2\nB=pa$word`id`$(id)", "[postgres://db/app?x=1&y=2][pa$word`id`$(id)]"),
        (b"; note\n# A=1\n\n  B = a  b # c \t\n", "[given][a  b # c]"),
        (b"A=1\r\nB=\"2\"\r\n", "[1][2]"),
        (b"A=1\rB=2\r", "[1][2]"),
        (b"A='a\\n\nb '\nB=\"\\$x \\\" \\n \\\\\"", "[a\\n\nb ][$x \" \\n \\]"),
        (b"A=\"a\" 'b' c\"d\"\nB=it's", "[abc\"d\"][it's]"),
        (b"A=a\\\n  b\\ \nB=\"c\\\nd\"", "[a  b ][cd]"),
        (b"A=\nB=1\nB='open", "[][open]"),
        (b"set A=1\nno assignment\nB=2", "[given][2]"),
        (b"\xef\xbb\xbfexport A=1\nB=\xc3\xa9${A}", "[1][\u{e9}1]"),
        (b"# caf\xe9 \\\nA=1\nB=2", "[given][2]"),
        (b"", "[given][]"),
        (b"A=1\nB=caf\xe9", ""),
        (b"A\0=\x001\0", ""),
    ];
    let folder = TempDir::new().unwrap();
    let commands = table.iter().enumerate().map(|(number, (content, _))| {
        fs::write(folder.path().join(number.to_string()), content).unwrap();
        printing(&folder, &[&number.to_string()])
    });
    for (lease, (content, expected)) in run(&[], &commands.collect::<Vec<_>>()).iter().zip(table) {
        let found = (own_output(lease), lease.result().0 == "failed");
        assert_eq!(found, (expected.to_owned(), expected.is_empty()), "{}", content.escape_ascii());
    }
}

#[test]
fn paths_can_have_wildcards_and_be_optional() {
    let folder = TempDir::new().unwrap();
    for (name, text) in [("10.env", "A=1\nB=1"), ("9.env", "B=2"), (".9.env", "A=hidden"), ("wrong", "A=\0")]
    {
        fs::write(folder.path().join(name), text).unwrap();
    }
    let table: [(&[&str], &str); 6] = [
        (&["*.env"], "[1][2]"),
        (&["?.env", "[0-5][!a].e*v"], "[1][1]"),
        (&["-missing", "-*/missing", "-wrong", "-."], "[given][]"),
        (&["missing"], "does not exist"),
        (&["*.conf"], "does not exist"),
        (&["."], "Is a directory"),
    ];
    let commands: Vec<Value> = table.iter().map(|(paths, _)| printing(&folder, paths)).collect();
    for (lease, (paths, expected)) in run(&[], &commands).iter().zip(table) {
        let has_succeeded = lease.result().0 == "succeeded";
        assert!(
            lease.output().contains(expected) && has_succeeded == expected.starts_with('['),
            "{paths:?}: {lease:?}"
        );
    }
}

#[test]
fn a_reference_that_stays_is_pointed_out_unless_it_is_in_single_quotes() {
    let folder = TempDir::new().unwrap();
    fs::write(folder.path().join("env"), "A='${HOME}'\nB=${HOME}/out").unwrap();
    let lease = &run(&[], &[printing(&folder, &["env"])])[0];
    assert_eq!(own_output(lease), "[${HOME}][${HOME}/out]");
    assert!(lease.output().contains("env:2: `~`") && !lease.output().contains("env:1"), "{lease:?}");
}

#[test]
fn a_service_reads_its_files_again_for_each_line() {
    let folder = TempDir::new().unwrap();
    let mut command = printing(&folder, &["-made"]);
    command["run"] = "ExecStartPre=sh -c 'echo A=made > made'\nExecStart=echo $A".into();
    (command["systemd"], command["working_dir"]) = (true.into(), folder.path().to_str().into());
    assert_eq!(run(&[], &[command])[0].output(), "made\n");
}

#[test]
fn a_service_keeps_the_rules_of_systemd() {
    let folder = TempDir::new().unwrap();
    fs::write(folder.path().join("env"), "\u{feff}A=1\nexport A=2\nC=3\nB=${C}").unwrap();
    let mut command = printing(&folder, &["env"]);
    (command["systemd"], command["run"]) = (true.into(), "ExecStart=echo ${A} ${B}".into());
    assert_eq!(own_output(&run(&[], &[command])[0]), "given ${C}\n");
}

#[test]
fn a_file_that_never_ends_does_not_outlast_the_timeout() {
    let folder = TempDir::new().unwrap();
    assert!(std::process::Command::new("mkfifo").arg(folder.path().join("pipe")).status().unwrap().success());
    let mut waiting = printing(&folder, &["pipe"]);
    waiting["timeout"] = "200ms".into();
    let leases = run(&[], &[waiting, json!({"run": "true", "env_file": ["/dev/zero"]})]);
    assert_eq!(leases[0].result().0, "timed_out");
    assert!(leases[1].output().contains("larger than 2 MiB"), "{:?}", leases[1]);
}

#[test]
fn a_file_of_root_is_read_only_by_a_worker_that_allows_root() {
    if !is_root() {
        return eprintln!("NOT TESTED: needs root");
    }
    let folder = TempDir::new().unwrap();
    fs::create_dir(folder.path().join("closed")).unwrap();
    for name in ["open", "private", "group", "closed/inside"] {
        fs::write(folder.path().join(name), "B=value").unwrap();
    }
    for (name, mode) in
        [("", 0o755), ("open", 0o644), ("private", 0o600), ("group", 0o640), ("closed", 0o700)]
    {
        fs::set_permissions(folder.path().join(name), Permissions::from_mode(mode)).unwrap();
    }
    symlink("private", folder.path().join("link")).unwrap();
    let mut commands = Vec::new();
    for path in ["open", "private", "-private", "group", "link", "-closed/inside", "-closed/*"] {
        let mut command = printing(&folder, &[path]);
        command["user"] = "nobody".into();
        commands.push(command.clone());
        (command["systemd"], command["run"]) = (true.into(), "ExecStart=printf [%%s] $A $B".into());
        commands.push(command);
    }
    for (number, lease) in run(&["--allow-user", "*"], &commands).iter().enumerate() {
        let is_refused = lease.result().0 == "failed" && lease.output().contains("--allow-user root");
        assert_eq!((lease.output().contains("value"), is_refused), (number < 2, number >= 2), "{lease:?}");
    }
    for lease in run(&["--allow-user", "nobody", "--allow-user", "root"], &commands) {
        assert_eq!(lease.output(), "[given][value]");
    }
}

#[test]
fn a_command_that_has_never_started_is_refused_whatever_its_success_codes() {
    let table = [
        (json!({"run": "true", "working_dir": "/nowhere"}), "cannot enter /nowhere"),
        (json!({"run": "true", "env_file": ["/nowhere"]}), "env_file /nowhere does not exist"),
        (json!({"run": "no-such-program", "shell": false, "working_dir": "/"}), "was not found in PATH"),
        (json!({"run": "./etc/passwd", "shell": false, "working_dir": "/"}), "is not an executable file"),
        (json!({"run": "ExecStart=/nowhere", "systemd": true}), "is not an executable file"),
        (json!({"run": "./bin/sh -c 'exit 127'", "shell": false, "working_dir": "/"}), ""),
        (json!({"run": "ExecStartPre=true\nExecStart=/nowhere", "systemd": true}), ""),
    ];
    let table = table
        .into_iter()
        .filter(|(command, _)| cfg!(not(feature = "portable")) || command["systemd"] != true);
    let (mut commands, reasons): (Vec<Value>, Vec<&str>) = table.unzip();
    commands.iter_mut().for_each(|command| command["success_codes"] = json!([2, 126, 127, 203]));
    for (lease, reason) in run(&[], &commands).iter().zip(reasons) {
        let is_refused = lease.settled.as_ref().unwrap()["refused"] == true;
        let expected = if reason.is_empty() { (false, "succeeded") } else { (true, "failed") };
        assert_eq!((is_refused, &*lease.result().0), expected, "{lease:?}");
        assert!(lease.output().contains(reason), "{lease:?}");
    }
}
