//! Asks every operation of the OpenAPI document with tokens that cannot write, and looks for stored credentials in the responses.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use campanile_core::primitives::format::FormatVersion;
use campanile_testkit::ports::free_port;
use campanile_testkit::process::Process;
use campanile_testkit::wait::{TIMEOUT, blocking::wait_for};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli_support::{Node as Receiver, json_response};
use crate::serve_support::{config, serve};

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
fn store_credentials(api: &Api, url: &str) {
    for round in 1..=2 {
        let value = format!("{MARK}-{round}");
        let webhook =
            json!({ "webhook": { "url": format!("{url}/run?key={value}"), "headers": { "x-key": value } } });
        let command = json!({ "command": { "run": "true", "env": { "KEY": value } } });
        let channel = format!("{url}/{value}");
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
    let receiver = Receiver::start(|_| json_response(400, json!("refused")));
    let (path, token_file) =
        (config(dir.path(), &dir.path().join("data"), api.0, free_port()), dir.path().join("token"));
    fs::write(&token_file, ADMIN).unwrap();
    let sections = format!("[egress]\nallow = [\"127.0.0.0/8\"]\n[pagerduty]\nurl = {:?}\n", receiver.url());
    fs::write(&path, fs::read_to_string(&path).unwrap() + &sections).unwrap();
    let mut node = Process::silent(serve(&path).env("CAMPANILE_API__TOKEN_FILE", token_file));
    let newest = format!("\"format_version\":{}", FormatVersion::NEWEST.0);
    node.run_until("the node is ready", || {
        api.send(ADMIN, "GET", "/v1/cluster", &Value::Null).1.contains(&newest)
    });

    store_credentials(&api, &receiver.url());
    let timer = json!({ "delay": "1h" });
    api.admin("PUT", "/v1/schedules/a/job/timers/k", &timer);
    api.admin("POST", "/v1/schedules/a/command/trigger", &json!({}));
    let firing = api.admin("POST", "/v1/schedules/a/job/trigger", &json!({}));
    api.first("/v1/dead_letters");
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
            let id = if route.contains("incidents") {
                incident.to_string().replace('"', "")
            } else {
                firing.into()
            };
            for name in ["job", "command"] {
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
}
