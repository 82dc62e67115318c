//! Lets jobs print their credentials, fail with them, and get them echoed. Then looks for them in alerts, logs and metrics, and in
//! what every operation of the OpenAPI document shows to tokens that cannot write.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use campanile_core::primitives::format::FormatVersion;
use campanile_testkit::ports::free_port;
use campanile_testkit::process::Process;
use campanile_testkit::wait::{TIMEOUT, blocking::wait_for};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli_support::{Node as Receiver, json_response};
use crate::serve_support::{binary, config, serve};

const ADMIN: &str = "an-admin-token-of-enough-length-0123456789";
/// Each stored credential contains this.
const MARK: &str = "hunter2";

struct Api(u16);

impl Api {
    /// Returns the status and the body. A stream is read until it is quiet.
    fn send(&self, token: &str, method: &str, path: &str, body: &Value) -> (u16, String) {
        let Ok(mut stream) = TcpStream::connect(("127.0.0.1", self.0)) else { return (0, String::new()) };
        let body = if method == "GET" { String::new() } else { body.to_string() };
        let head =
            format!("host: localhost\r\nauthorization: Bearer {token}\r\ncontent-type: application/json");
        write!(stream, "{method} {path} HTTP/1.0\r\n{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len())
            .unwrap();
        let mut bytes = vec![0];
        stream.read_exact(&mut bytes).unwrap();
        stream.set_read_timeout(path.contains("/stream").then_some(Duration::from_secs(1))).unwrap();
        _ = stream.read_to_end(&mut bytes);
        let text = String::from_utf8_lossy(&bytes);
        (text[9..12].parse().unwrap(), text.split_once("\r\n\r\n").unwrap().1.to_owned())
    }

    fn admin(&self, method: &str, path: &str, body: &Value) -> Value {
        let (status, text) = self.send(ADMIN, method, path, body);
        assert!(status < 300, "{method} {path}: {text}");
        serde_json::from_str(&text).unwrap()
    }

    fn first(&self, path: &str) -> Value {
        wait_for(path, TIMEOUT, || self.admin("GET", path, &Value::Null)["items"].get(0).cloned())
    }
}

/// Stores a marked value in every field that has credentials, twice, so that revisions and the audit log have them too.
fn store_credentials(api: &Api, url: &str, env_file: &Path) {
    for round in 1..=2 {
        let value = format!("{MARK}-{round}");
        // Runs of eight bytes are masked wherever they occur, so each place gets a value that no other one hides.
        let [path, query, header, variable, nested, line, file] =
            ["P7q2Lm9x", "Q", "H", "V", "N", "L", "F"].map(|place| format!("{place}{MARK}{place}{round}"));
        let webhook = json!({ "webhook": { "url": format!("{url}/run/{path}?key={query}"), "headers": { "x-key": header } } });
        fs::write(env_file, format!("DB_PASSWORD={file}\nVERBOSE=true\n")).unwrap();
        let run =
            format!("echo true; set -x; false $KEY $DATABASE $DB_PASSWORD postgres://app:{line}@db/shop");
        let env = json!({ "KEY": variable, "DATABASE": format!("mysql://app:{nested}@db/shop"), "USE_TOKEN": "true" });
        let command = json!({ "command": { "run": run, "env": env, "env_file": [env_file] } });
        let channel = format!("{url}/channel/{value}");
        let notify = json!({ "slack": channel, "webhook": channel, "pagerduty": format!("{value:0<32}") });
        for (name, target) in [("job", &webhook), ("command", &command)] {
            let mut body = json!({ "specs": [{ "every": "1d" }], "target": target, "on_failure": webhook });
            body["on_success"] = json!({ "all": [webhook, command] });
            body["notify"] = notify.clone();
            api.admin("PUT", &format!("/v1/schedules/a/{name}"), &body);
        }
        for path in ["/v1/recipients", "/v1/recipients/a"] {
            api.admin("PUT", path, &notify);
        }
    }
}

#[test]
fn no_operation_shows_a_credential_to_a_token_that_cannot_write_it() {
    let (dir, api) = (TempDir::new().unwrap(), Api(free_port()));
    let is_alert = |path: &str| !path.starts_with("/run/");
    let receiver = Receiver::start(move |request| match is_alert(&request.path) {
        true => json_response(200, json!("ok")),
        false => json_response(400, json!(format!("refused: {request:?}"))),
    });
    let (path, token_file) =
        (config(dir.path(), &dir.path().join("data"), api.0, free_port()), dir.path().join("token"));
    fs::write(&token_file, ADMIN).unwrap();
    let sections = format!("[egress]\nallow = [\"127.0.0.0/8\"]\n[pagerduty]\nurl = {:?}\n", receiver.url());
    fs::write(&path, fs::read_to_string(&path).unwrap() + &sections).unwrap();
    let log = dir.path().join("log");
    let start = |command: &mut Command| {
        let file = fs::File::options().create(true).append(true).open(&log).unwrap();
        Process::spawn(command.stdout(file.try_clone().unwrap()).stderr(file))
    };
    let mut node = start(
        serve(&path).env("CAMPANILE_API__TOKEN_FILE", &token_file).env("CAMPANILE_TEST_NOTIFY_SPEEDUP", "20"),
    );
    let newest = format!("\"format_version\":{}", FormatVersion::NEWEST.0);
    node.run_until("the node is ready", || {
        api.send(ADMIN, "GET", "/v1/cluster", &Value::Null).1.contains(&newest)
    });

    store_credentials(&api, &receiver.url(), &dir.path().join("job.env"));
    let endpoint = format!("http://127.0.0.1:{}", api.0);
    let spool = dir.path().join("spool");
    let _worker = start(
        binary()
            .args(["worker", "--endpoint", &endpoint, "--token-file"])
            .arg(&token_file)
            .arg("--spool")
            .arg(spool),
    );
    let timer = json!({ "delay": "1h" });
    api.admin("PUT", "/v1/schedules/a/job/timers/k", &timer);
    let command = api.admin("POST", "/v1/schedules/a/command/trigger", &json!({}));
    let firing = api.admin("POST", "/v1/schedules/a/job/trigger", &json!({}));
    let alerts = || -> String {
        let requests = receiver.requests().into_iter().filter(|request| is_alert(&request.path));
        // PagerDuty's key is the address of the alert.
        requests
            .map(|request| request.body.to_string().replace(&format!("{:0<32}", format!("{MARK}-2")), ""))
            .collect()
    };
    node.run_until("both failures are alerted", || {
        ["+ false ", "refused: "].iter().all(|it| alerts().contains(it))
    });
    let command = command["id"].as_str().unwrap();
    let printed =
        api.admin("GET", &format!("/v1/firings/{command}"), &Value::Null)["attempts"][0]["output"].clone();
    let stars = "*".repeat(MARK.len() + 3);
    assert_eq!(
        printed,
        format!("true\n+ false {stars} mysql://app:{stars}@db/shop {stars} postgres://app:{stars}@db/shop\n")
    );
    let (firing, incident) = (firing["id"].as_str().unwrap(), api.first("/v1/incidents")["id"].clone());
    let now = api.admin("GET", "/v1/schedules/a/command", &Value::Null)["updated_at"].clone();
    assert!(api.admin("GET", "/v1/schedules/a/job", &Value::Null).to_string().contains(MARK));

    let document = api.admin("GET", "/v1/openapi.json", &Value::Null);
    let paths = document["paths"].as_object().unwrap();
    // Reads come first, while everything that they describe still exists.
    let operations: Vec<(String, &String)> = ["get", "post", "put", "patch", "delete"]
        .iter()
        .flat_map(|method| {
            paths
                .iter()
                .filter(move |(_, it)| it.get(method).is_some())
                .map(|(path, _)| (method.to_uppercase(), path))
        })
        .collect();
    let as_of = format!("?as_of={}", now.as_str().unwrap());
    let queries = ["", &as_of, "?after=0", "?schedule=a/job", "?key=k"];
    for scope in ["read", "operate"] {
        let token = api.admin("POST", "/v1/tokens", &json!({ "name": scope, "scopes": [scope] }));
        let (mut successes, mut with_hidden) = (0, Vec::new());
        for (method, route) in &operations {
            for (name, firing) in [("job", firing), ("command", command)] {
                let id = if route.contains("incidents") {
                    incident.to_string().replace('"', "")
                } else {
                    firing.into()
                };
                let path = [
                    ("{namespace}/{name}", &*format!("a/{name}")),
                    ("{namespace}", "a"),
                    ("{name}", "default"),
                ]
                .into_iter()
                .chain([("{id}", &*id), ("{firing}", firing), ("{key}", "k"), ("{worker}", "w")])
                .fold(route.to_string(), |path, (from, to)| path.replace(from, to));
                for query in queries.iter().filter(|query| query.is_empty() || method == "GET") {
                    let body = if route.contains("timers") { timer.clone() } else { json!({}) };
                    let (status, text) =
                        api.send(token["token"].as_str().unwrap(), method, &format!("{path}{query}"), &body);
                    assert!(!text.contains(MARK), "{scope}: {method} {path}{query}: {text}");
                    successes += usize::from(status < 300);
                    with_hidden.extend(text.contains("***hidden***").then_some(route.as_str()));
                }
            }
        }
        assert!(successes > 80, "{scope}: only {successes} requests have succeeded");
        for route in
            ["/v1/schedules", "/v1/schedules/{namespace}/{name}/revisions", "/v1/ledger", "/v1/recipients"]
        {
            assert!(with_hidden.contains(&route), "{scope}: {route} has no definition");
        }
    }
    let metrics = api.send(ADMIN, "GET", "/metrics", &Value::Null).1;
    for text in [alerts(), metrics, fs::read_to_string(&log).unwrap()] {
        assert!(!text.is_empty() && !text.contains(MARK), "{text}");
    }
}

#[test]
fn a_restored_token_changes_no_definition_and_releases_nothing_while_the_cluster_is_held() {
    let (dir, api) = (TempDir::new().unwrap(), Api(free_port()));
    let (data, token_file, backup) =
        (dir.path().join("data"), dir.path().join("token"), dir.path().join("backup"));
    let path = config(dir.path(), &data, api.0, free_port());
    fs::write(&token_file, ADMIN).unwrap();
    let start = || {
        let mut node = Process::silent(serve(&path).env("CAMPANILE_API__TOKEN_FILE", &token_file));
        node.run_until("the node is ready", || api.send(ADMIN, "GET", "/readyz", &Value::Null).0 == 200);
        node
    };
    let create_token = |name: &str| {
        let created = api.admin("POST", "/v1/tokens", &json!({ "name": name, "scopes": ["admin"] }));
        created["token"].as_str().unwrap().to_owned()
    };
    let job = json!({ "specs": [], "target": { "command": { "run": "true" } } });
    let node = start();
    let old = create_token("old");
    api.admin("PUT", "/v1/schedules/a/job", &job);
    let mut back_up = binary();
    back_up.arg("backup").arg(&backup).args(["--endpoint", &format!("127.0.0.1:{}", api.0), "--token-file"]);
    assert!(back_up.arg(&token_file).output().unwrap().status.success());
    drop(node);

    for flags in [&[][..], &["--definitions-only"]] {
        fs::remove_dir_all(&data).unwrap();
        assert!(
            binary()
                .arg("restore")
                .arg(&backup)
                .arg("--data")
                .arg(&data)
                .args(flags)
                .output()
                .unwrap()
                .status
                .success()
        );
        let _node = start();
        let (new, release) = (create_token("new"), json!({ "gap": "run" }));
        for (token, request, body, expected) in [
            (&*old, "GET /v1/schedules/a/job", Value::Null, 200),
            (&old, "PUT /v1/schedules/a/job/timers/k", json!({ "delay": "1h" }), 201),
            (&old, "PUT /v1/schedules/a/other", job.clone(), 503),
            (&old, "POST /v1/apply", json!({ "schedules": [] }), 503),
            (&old, "POST /v1/tokens", json!({ "name": "more", "scopes": ["admin"] }), 403),
            (&old, "GET /v1/backup", Value::Null, 403),
            (&old, "POST /v1/restore/release", release.clone(), 403),
            (&new, "PUT /v1/schedules/a/new", job.clone(), 201),
            (&new, "POST /v1/restore/release", release.clone(), 403),
            (&new, "DELETE /v1/freezes/restore", json!({}), 403),
            (ADMIN, "POST /v1/restore/release", release.clone(), 204),
            (&old, "PUT /v1/schedules/a/other", job.clone(), 201),
        ] {
            let (method, path) = request.split_once(' ').unwrap();
            let (status, text) = api.send(token, method, path, &body);
            assert_eq!(status, expected, "{flags:?} {request}: {text}");
        }
    }
}
