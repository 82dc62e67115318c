//! Tests secrets with a real node and worker: what a job gets, and what remains readable of what it prints.
#![allow(clippy::print_stderr, reason = "the output of a test says what it could not try")]

use std::fs;
use std::process::Command;
use std::time::Duration;

use campanile_cli::ExitStatus;
use campanile_client::{ApiRequest, Client, ClientTls, Endpoint, Options};
use campanile_testkit::process::Process;
use campanile_testkit::seed::Seed;
use campanile_testkit::wait::blocking::wait_for;
use serde_json::{Value, json};

use crate::cli::real_node::{RealNode, start_in};
use crate::cli_support::{Node, cli_reading, json_response};

const WITHIN: Duration = Duration::from_secs(120);

fn send(node: &RealNode, request: &ApiRequest) -> Value {
    let endpoints = vec![Endpoint::parse(&node.url).unwrap()];
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let client =
            Client::new(Options { endpoints, token: None, timeout: WITHIN, tls: ClientTls::default() });
        client.unwrap().send(request).await.unwrap().body
    })
}

fn worker(node: &RealNode) -> Process {
    start_in(["worker", "--endpoint", &node.url], &node.folder)
}

/// Stores a secret with the command line, and returns its messages.
fn put(node: &RealNode, name: &str, value: &str) -> String {
    let ran = cli_reading(&["secret", "put", name, "-f", "-", "--endpoint", &node.url], value);
    assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
    ran.err
}

/// Creates a schedule that has one attempt, and triggers it.
fn trigger(node: &RealNode, name: &str, mut definition: Value) {
    (definition["specs"], definition["retry"]) = (json!([]), json!({"max_attempts": 1}));
    send(node, &ApiRequest::put(format!("/v1/schedules/default/{name}"), definition));
    node.run(&["schedule", "trigger", name]);
}

/// Waits for the end of the triggered firing of a schedule. Returns its output and its error.
fn result(node: &RealNode, name: &str) -> (String, String) {
    let (id, attempt) = wait_for(name, WITHIN, || {
        let firings = send(node, &ApiRequest::get(format!("/v1/schedules/default/{name}/firings")));
        let id =
            firings["items"].as_array()?.iter().find(|firing| firing["kind"] == "manual")?["id"].as_str()?;
        let attempt = send(node, &ApiRequest::get(format!("/v1/firings/{id}")))["attempts"][0].clone();
        attempt["settled_at"].is_string().then(|| (id.to_owned(), attempt))
    });
    (node.run(&["logs", &id]).out, attempt["error"].as_str().unwrap_or_default().to_owned())
}

/// Runs a command that has a value in `$S`.
fn run_with(node: &RealNode, name: &str, value: &str, mut command: Value) -> (String, String) {
    put(node, name, value);
    command["env"] = json!({"S": {"secret": name}});
    trigger(node, name, json!({"target": {"command": command}}));
    result(node, name)
}

#[test]
#[ignore = "needs ssh-keygen"]
fn an_ssh_key_arrives_as_it_was_made_and_is_not_in_the_log() {
    let node = RealNode::start();
    let file = node.folder.path().join("id");
    let Ok(made) =
        Command::new("ssh-keygen").args(["-q", "-N", "", "-t", "ed25519", "-f"]).arg(&file).status()
    else {
        assert!(std::env::var_os("CI").is_none(), "ssh-keygen is not installed");
        return eprintln!("NOT TESTED: needs ssh-keygen");
    };
    assert!(made.success());
    let (key, _worker) = (fs::read_to_string(&file).unwrap(), worker(&node));
    let line = r#"umask 077; printf %s "$S" > got; ssh-keygen -y -f got > got.pub && echo $S"#;
    let (output, error) =
        run_with(&node, "deploy", &key, json!({"run": line, "working_dir": node.folder.path()}));
    assert_eq!((output, error), ("*".repeat(key.len() - 1) + "\n", String::new()));
    let read = |name: &str| fs::read_to_string(node.folder.path().join(name)).unwrap();
    assert_eq!(read("got"), key);
    assert_eq!(read("got.pub").split_whitespace().nth(1), read("id.pub").split_whitespace().nth(1));
}

#[test]
fn pieces_of_a_value_are_hidden_and_the_errors_of_the_worker_are_not() {
    let node = RealNode::start();
    let _worker = worker(&node);
    let stars = |text: &str| "*".repeat(text.len());
    for (name, value, line, output) in [
        (
            "url",
            "mysql://shop:blue-river-0815@db/live",
            r#"echo "${S%/*}/x""#,
            stars("mysql://shop:blue-river-0815@db/") + "x\n",
        ),
        ("password", "redis://:tiny1@cache", r#"p=${S##*:}; echo "AUTH ${p%@*}""#, "AUTH *****\n".into()),
        (
            "lines",
            "north\nsouth west\neast\n",
            r#"echo "$S" | grep . | sort -r"#,
            "**********\n*****\n****\n".into(),
        ),
    ] {
        assert_eq!(run_with(&node, name, value, json!({ "run": line })).0, output, "{name}");
    }
    let words = "code\nsignal\ntimeout\ntime\nstopped after the limit";
    for (name, command, error) in [
        ("exit", json!({"run": "exit 3"}), "exit code 3"),
        ("signal", json!({"run": "kill -9 $$"}), "killed by signal 9"),
        ("slow", json!({"run": "sleep 600", "timeout": "1s"}), "stopped after 1s, its timeout"),
        (
            "busy",
            json!({"run": "while :; do :; done", "max_cpu_time": "1s"}),
            "stopped after 1s of processor time, its max_cpu_time",
        ),
    ] {
        assert_eq!(run_with(&node, name, words, command).1, error);
    }
}

#[test]
fn a_short_value_gets_a_warning_and_no_mask_and_a_switch_is_not_imported_as_a_secret() {
    let node = RealNode::start();
    assert!(put(&node, "pin", "123\n").contains("warning: the secret pin has less than 4 bytes"));
    assert_eq!(put(&node, "pin", "1234\n"), "");

    let crontab = "PASSIVE_FTP=1\nSTORAGE_ACCOUNT_KEY=made-up-key\nDB_PASS=12\n\
                   0 0 1 1 * echo copied 10 of 121 files with $STORAGE_ACCOUNT_KEY; exit 1\n";
    let imported =
        cli_reading(&["import", "crontab", "-", "--secrets", "--apply", "--endpoint", &node.url], crontab);
    assert!(imported.err.contains("db_pass has less than 4 bytes"), "{}", imported.err);
    let schedule = node.schedules().remove(0);
    let command = &schedule["target"]["command"];
    let moved: Vec<_> = command["secret_env"].as_object().unwrap().keys().collect();
    assert_eq!(moved, ["DB_PASS", "STORAGE_ACCOUNT_KEY"]);

    let _worker = worker(&node);
    trigger(
        &node,
        "again",
        json!({"target": {"command": {"run": command["run"], "secret_env": command["secret_env"]}}}),
    );
    let expected = ("copied 10 of 121 files with ***********\n".to_owned(), "exit code 1".to_owned());
    assert_eq!(result(&node, "again"), expected);
}

/// Returns passwords with letters, signs and characters beyond ASCII. `SEED` repeats them.
fn passwords(count: usize) -> Vec<String> {
    let mut rng = Seed::from_environment().rng("passwords");
    let chars: Vec<char> = "GHJKMQVWXYZ@/\"\\%&+$<'ü€😀".chars().collect();
    (0..count).map(|_| (0..8 + rng.below(5)).map(|_| rng.pick(&chars)).collect()).collect()
}

/// Returns a password as it is, in JSON, in JSON with only ASCII, and in a URL.
fn forms(password: &str) -> [String; 4] {
    let json = json!(password).to_string();
    let json = &json[1..json.len() - 1];
    let ascii = |unit: u16| if unit < 128 { char::from(unit as u8).into() } else { format!("\\u{unit:04x}") };
    let percent =
        |byte: u8| if byte.is_ascii_alphabetic() { char::from(byte).into() } else { format!("%{byte:02X}") };
    [
        password.into(),
        json.into(),
        json.encode_utf16().map(ascii).collect(),
        password.bytes().map(percent).collect(),
    ]
}

/// Returns all texts of a JSON value.
fn texts(value: &Value) -> String {
    match value {
        Value::String(text) => format!("{text}\n"),
        Value::Array(items) => items.iter().map(texts).collect(),
        Value::Object(fields) => fields.values().map(texts).collect(),
        _ => String::new(),
    }
}

#[test]
#[ignore = "slow"]
fn generated_secrets_are_not_readable_in_logs_messages_or_the_ledger() {
    let (node, passwords) = (RealNode::start(), passwords(5));
    let all: Vec<String> = passwords.iter().flat_map(|password| forms(password)).collect();
    let printed: String = all.iter().map(|form| format!("[{form}]\n")).collect();
    let masked: String = all.iter().map(|form| format!("[{}]\n", "*".repeat(form.len()))).collect();
    fs::write(node.folder.path().join("printed"), &printed).unwrap();
    let mut secrets = json!({});
    for (number, password) in passwords.iter().enumerate() {
        put(&node, &format!("s{number}"), password);
        secrets[format!("S{number}")] = json!({"secret": format!("s{number}")});
    }
    let inbox = Node::start(|_| json_response(200, json!({})));
    let job = |command: Value| json!({"target": {"command": command}, "on_failure": {"webhook": {"url": inbox.url()}}});

    // This holder of a lease masks nothing itself.
    trigger(&node, "other", job(json!({"run": "true", "env": secrets})));
    let leased =
        send(&node, &ApiRequest::post("/v1/queues/default/lease", json!({"worker": "other", "wait": "30s"})));
    let report = json!({"outcome": "failed", "output": printed, "error": printed});
    send(
        &node,
        &ApiRequest::post(format!("/v1/leases/{}/settle", leased[0]["lease"].as_str().unwrap()), report),
    );
    assert_eq!(result(&node, "other"), (masked.clone(), masked.clone()));

    let (_worker, writes) = (worker(&node), printed.len() / 7 + 1);
    let line = format!("for n in $(seq {writes}); do dd bs=7 count=1 2> /dev/null; done < printed; exit 1");
    let mut split = job(json!({"run": line, "env": secrets, "working_dir": node.folder.path()}));
    split["notify"] = json!({"webhook": inbox.url()});
    trigger(&node, "split", split);
    assert_eq!(result(&node, "split"), (masked, "exit code 1".to_owned()));

    let requests = wait_for("two follow-ups and a message", WITHIN, || {
        Some(inbox.requests()).filter(|all| all.len() >= 3)
    });
    let messages: String = requests.iter().map(|request| texts(&request.body)).collect();
    let ledger = texts(&send(&node, &ApiRequest::get("/v1/ledger").query("limit", &1_000)));
    for text in [messages, ledger] {
        assert!(text.contains("[********"), "{text}");
        for form in all.iter().map(|form| form.as_bytes()) {
            let is_shown = |piece: &[u8]| text.as_bytes().windows(piece.len()).any(|other| other == piece);
            assert!(!form.windows(8).any(is_shown), "{} is in {text}", String::from_utf8_lossy(form));
        }
    }
}
