//! Runs the command line in this process, against a scripted node that records its requests.

#![allow(clippy::needless_pass_by_value)]

pub(crate) mod machine;

use std::ffi::OsString;
use std::io::{Read, Write};
use std::ops::Deref;
use std::sync::LazyLock;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use campanile_cli::{CliResult, ExitStatus, Io, run};
use campanile_core::recurrence::cron::parse_timestamp;
use campanile_testkit::ports::free_address;
pub(crate) use campanile_testkit::receiver::ReceivedRequest;
use campanile_testkit::receiver::Receiver;
use serde_json::{Value, json};

pub(crate) struct ScriptedResponse {
    pub(crate) status: u16,
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) body: String,
}

impl IntoResponse for ScriptedResponse {
    fn into_response(self) -> Response {
        let mut response = Response::builder().status(self.status);
        for (name, value) in self.headers {
            response = response.header(name, value);
        }
        response.body(Body::from(self.body)).unwrap()
    }
}

pub(crate) fn json_response(status: u16, body: Value) -> ScriptedResponse {
    let headers =
        vec![("content-type", "application/json".to_owned()), ("campanile-applied-index", "90".to_owned())];
    ScriptedResponse { status, headers, body: body.to_string() }
}

/// Returns a firing with these fields, and with the others that each release sends.
pub(crate) fn firing(mut fields: Value) -> Value {
    let complete = |value: &mut Value, required: Value| {
        for (name, default) in required.as_object().unwrap() {
            value.as_object_mut().unwrap().entry(name).or_insert_with(|| default.clone());
        }
    };
    let at = "2026-12-01T08:00:00Z";
    complete(
        &mut fields,
        json!({
            "uid": "7", "revision": 1, "scheduled_at": at, "run": 0, "kind": "scheduled",
            "decided": {"at": at, "index": 9}, "lateness_ms": 0, "attempts": [],
        }),
    );
    for attempt in fields["attempts"].as_array_mut().unwrap() {
        complete(attempt, json!({"fencing_token": 1, "started_at": at}));
    }
    fields
}

/// Adds empty values for the fields that a schema of the OpenAPI document requires.
pub(crate) fn complete(schema: &str, mut value: Value) -> Value {
    fill(&mut value, &json!({"$ref": format!("#/components/schemas/{schema}")}));
    value
}

fn fill(value: &mut Value, schema: &Value) {
    static DOCUMENT: LazyLock<Value> =
        LazyLock::new(|| serde_json::from_str(include_str!("../../../tests/openapi.json")).unwrap());
    if let Some(reference) = schema["$ref"].as_str() {
        return fill(value, DOCUMENT.pointer(&reference[1..]).unwrap());
    }
    schema["allOf"].as_array().into_iter().flatten().for_each(|part| fill(value, part));
    if value.is_null() {
        *value = match schema["type"].as_str() {
            _ if schema["format"] == "date-time" => json!("2026-12-01T08:00:00Z"),
            Some("string") => json!(""),
            Some("integer" | "number") => json!(0),
            Some("boolean") => json!(false),
            Some("array") => json!([]),
            Some("object") => json!({}),
            _ => Value::Null,
        };
    }
    value.as_array_mut().into_iter().flatten().for_each(|item| fill(item, &schema["items"]));
    for name in schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        fill(&mut value[name], &schema["properties"][name]);
    }
}

/// Creates a problem response with a code.
pub(crate) fn problem(status: u16, code: &str, detail: &str) -> ScriptedResponse {
    json_response(
        status,
        json!({"type": "about:blank", "title": code, "status": status, "code": code, "detail": detail}),
    )
}

/// A node that responds as `script` returns. It ends when it is dropped.
pub(crate) struct Node(Receiver);

impl Node {
    pub(crate) fn start(
        script: impl Fn(&ReceivedRequest) -> ScriptedResponse + Send + Sync + 'static,
    ) -> Self {
        Self(Receiver::start(script))
    }

    /// Runs `campanile` with `args` against this node.
    pub(crate) fn cli(&self, args: &[&str]) -> CommandOutput {
        cli(&[args, &["--endpoint", &self.url()]].concat())
    }

    pub(crate) fn lines(&self) -> Vec<String> {
        self.requests().iter().map(ReceivedRequest::line).collect()
    }
}

impl Deref for Node {
    type Target = Receiver;

    fn deref(&self) -> &Receiver {
        &self.0
    }
}

/// Returns a URL at which nothing listens.
pub(crate) fn dead_url() -> String {
    format!("http://{}", free_address())
}

#[derive(Debug)]
pub(crate) struct CommandOutput {
    pub(crate) exit: ExitStatus,
    pub(crate) out: String,
    pub(crate) err: String,
}

/// Runs `campanile` with `args`.
pub(crate) fn cli(args: &[&str]) -> CommandOutput {
    cli_reading(args, "")
}

/// Runs `campanile` with `args` and `input` on its standard input.
pub(crate) fn cli_reading(args: &[&str], input: &str) -> CommandOutput {
    cli_with(args, input, |_| ())
}

/// Runs `campanile` with `args` on a machine in a time zone.
pub(crate) fn cli_in_zone(args: &[&str], zone: &str) -> CommandOutput {
    cli_with(args, "", |io| io.zone = zone.into())
}

/// Runs `campanile` with `args` at a terminal in Berlin that has `columns`, and answers its questions with `input`.
pub(crate) fn cli_at_terminal(args: &[&str], columns: usize, input: &str) -> CommandOutput {
    cli_with(args, input, |io| {
        io.terminal = true;
        io.columns = Some(columns);
        io.zone = "Europe/Berlin".into();
    })
}

/// Runs `campanile` with `args` and `input`, after `change` has adjusted its environment.
pub(crate) fn cli_with(args: &[&str], input: &str, change: impl FnOnce(&mut Io<'_>)) -> CommandOutput {
    let (mut out, mut err, mut input) = (Vec::new(), Vec::new(), input.as_bytes());
    let mut io = plain_io(&mut out, &mut err, &mut input);
    change(&mut io);
    let exit = run_client(args, &mut io);
    CommandOutput { exit, out: String::from_utf8(out).unwrap(), err: String::from_utf8(err).unwrap() }
}

/// Runs `campanile` with the given streams.
pub(crate) fn exit_of(
    args: &[&str],
    out: &mut dyn Write,
    err: &mut dyn Write,
    input: &mut dyn Read,
) -> ExitStatus {
    run_client(args, &mut plain_io(out, err, input))
}

/// Returns an environment without a terminal, at a fixed time in UTC.
fn plain_io<'a>(out: &'a mut dyn Write, err: &'a mut dyn Write, input: &'a mut dyn Read) -> Io<'a> {
    Io {
        out,
        err,
        input,
        terminal: false,
        columns: None,
        wide: false,
        color: false,
        now: parse_timestamp("2026-12-01T08:00:00Z").unwrap(),
        clock: || parse_timestamp("2026-12-01T08:00:00Z").unwrap(),
        zone: "UTC".into(),
    }
}

fn run_client(args: &[&str], io: &mut Io<'_>) -> ExitStatus {
    match run(["campanile"].iter().chain(args).map(OsString::from), io) {
        CliResult::Exit(exit) => exit,
        CliResult::Local(command) => panic!("not a client command: {command:?}"),
    }
}

/// Splits a line as a shell does, for single quotes only.
pub(crate) fn shell_words(line: &str) -> Vec<&str> {
    let parts = line.split('\'').enumerate();
    parts
        .flat_map(|(index, part)| if index % 2 == 1 { vec![part] } else { part.split_whitespace().collect() })
        .collect()
}
