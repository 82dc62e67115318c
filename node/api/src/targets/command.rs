//! Command targets as JSON. Workers run the command.

pub mod service;

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::model::definition::{Command as CoreCommand, DeliverTo, MAX_PRIORITY, QueueTarget};
use campanile_core::primitives::format::Since;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::secret::{HIDDEN_VALUE, REDACTED, read_values, shown_refs};
use super::worker::{is_one_worker, read_selection, selection_of};
use crate::wire::object_reader::{FromJson, Json, ObjectReader};
use crate::wire::size::ByteSize;
use crate::wire::time::DurationText;
use service::{Service, syntax};

/// The queue of commands that name none, and of workers that are started without a queue.
pub const DEFAULT_QUEUE: &str = "default";
/// The most paths in `env_file`.
const MAX_ENV_FILES: usize = 16;
/// Starts `run` in the lease of a command with `env_file` or `systemd`, before the real `shell` and `run`. Only nodes of
/// 0.5.0 send this form, so workers must read it until 0.5.0 is no longer the previous release.
const REFUSAL: &str =
    "/bin/sh -c 'echo \"this worker is too old for env_file and systemd: upgrade it\" >&2; exit 127'";

/// A command that a worker runs for each firing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Command {
    /// The command line.
    #[schema(min_length = 1, examples("pg_dump mydb > /backup/mydb.sql"))]
    pub run: String,
    /// `true` runs the command line with the shell in `env.SHELL`, or else with `/bin/sh`. `false` splits it into a
    /// program and its arguments, with the quotes of a shell but without variables, pipes and wildcards.
    #[serde(default = "yes")]
    #[schema(default = true)]
    pub shell: bool,
    /// `true` means that `run` has the lines of a systemd service, such as `ExecStart=`. The worker follows them by the
    /// rules of systemd, without a shell.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub systemd: bool,
    /// The text on standard input. By default, it is the payload.
    #[serde(default)]
    pub stdin: String,
    /// Additional environment variables. In a request, a value can also be `{"secret": "NAME"}`; responses have those in
    /// `secret_env`.
    #[serde(default)]
    pub env: BTreeMap<String, String>,
    /// Environment variables with the names of the secrets that are their values. Only a lease has the values, in `env`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub secret_env: BTreeMap<String, String>,
    /// Files on the machine of the worker with further variables, which override `env`. The worker reads them as systemd
    /// reads `EnvironmentFile=`. Each is an absolute path and can have wildcards. After `-`, it can be missing. A request
    /// can also have one path instead of a list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(max_items = 16, examples(json!(["-/etc/default/backup"])))]
    pub env_file: Vec<String>,
    /// The user that runs the command. The worker must allow it. The default is the user of the worker.
    #[serde(default)]
    #[schema(max_length = 200, examples("postgres"))]
    pub user: Option<String>,
    /// The working directory, an absolute path. The default is the home directory of `user`, or the directory in which the
    /// worker was started.
    #[serde(default)]
    pub working_dir: Option<String>,
    /// The time limit of one attempt. After it, the command is stopped, and retried only with `at_least_once`. By
    /// default, there is none.
    #[serde(default)]
    pub timeout: Option<DurationText>,
    /// The limit on the memory of all processes of an attempt together. Above it, the command is killed and fails. By
    /// default, there is no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_memory: Option<ByteSize>,
    /// The limit on the CPU time of all processes of an attempt together. Above it, the command is stopped and fails.
    /// By default, there is no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_cpu_time: Option<DurationText>,
    /// Exit codes that count as a success besides 0, such as 1 for `grep` or 24 for `rsync`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<u16>, examples(json!([1, 24])))]
    pub success_codes: Vec<u8>,
    /// The queue of the workers that can run the command.
    #[serde(default = "default_queue")]
    #[schema(
        default = "default",
        max_length = 200,
        pattern = "^[A-Za-z0-9._-]*[A-Za-z0-9_-][A-Za-z0-9._-]*$"
    )]
    pub queue: String,
    /// The priority in the queue. Commands with a higher priority start first.
    #[serde(default)]
    #[schema(default = 0, minimum = -100, maximum = 100)]
    pub priority: i8,
    /// The labels that a worker must have to run the command, such as `{"gpu": "yes"}`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub worker_labels: BTreeMap<String, String>,
    /// `one_worker` runs the command once. `every_worker` runs it on each live worker.
    #[serde(default, skip_serializing_if = "is_one_worker")]
    #[schema(value_type = String, default = "one_worker", pattern = "^(one_worker|every_worker)$")]
    pub deliver: DeliverTo,
}

const fn yes() -> bool {
    true
}

fn default_queue() -> String {
    DEFAULT_QUEUE.into()
}

impl Command {
    /// Returns a shell command with the default settings.
    #[must_use]
    pub fn new(run: &str) -> Self {
        (&CoreCommand::new(run, DEFAULT_QUEUE)).into()
    }

    /// Returns the command of a schedule from a lease, which has it as it is or after `REFUSAL`.
    ///
    /// # Errors
    /// Fails if the form is unknown.
    pub fn from_leased(leased: &Self) -> Result<Self, &'static str> {
        let Some(words) = leased.run.strip_prefix(REFUSAL) else { return Ok(leased.clone()) };
        match shlex::split(words).as_deref() {
            Some([shell, run]) => Ok(Self { run: run.clone(), shell: shell == "true", ..leased.clone() }),
            _ => Err("this worker does not know the form of the command: upgrade it"),
        }
    }

    /// Returns true if the command is a service, or has files with variables.
    #[must_use]
    pub fn follows_systemd(&self) -> bool {
        self.systemd || !self.env_file.is_empty()
    }
}

impl From<&CoreCommand> for Command {
    fn from(command: &CoreCommand) -> Self {
        let CoreCommand {
            run,
            shell,
            stdin,
            env,
            secret_env,
            env_files,
            is_service,
            user,
            working_dir,
            timeout,
            max_memory,
            max_cpu_time,
            success_codes,
            queue,
        } = command;
        let (worker_labels, deliver) = selection_of(queue);
        Self {
            run: run.to_string(),
            shell: *shell,
            systemd: is_service.0,
            stdin: stdin.to_string(),
            env: env.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect(),
            secret_env: shown_refs(&secret_env.0),
            env_file: env_files.0.iter().map(ToString::to_string).collect(),
            user: user.as_deref().map(str::to_owned),
            working_dir: working_dir.as_deref().map(str::to_owned),
            timeout: timeout.map(DurationText),
            max_memory: max_memory.0.map(ByteSize),
            max_cpu_time: max_cpu_time.0.map(DurationText),
            success_codes: success_codes.0.to_vec(),
            queue: queue.queue.to_string(),
            priority: queue.priority,
            worker_labels,
            deliver,
        }
    }
}

impl FromJson for CoreCommand {
    fn from_json(json: Json<'_>) -> Option<Self> {
        const HINT: &str = "such as \"pg_dump mydb > /backup/mydb.sql\"";
        json.object(|fields| {
            let run: Option<Box<str>> = fields.required("run", "a command needs a command line", HINT);
            let (env, secret_env) = read_values(fields, ("env", "secret_env"), check_variable);
            let command = Self {
                shell: fields.read("shell").unwrap_or(true),
                stdin: fields.read("stdin").unwrap_or_default(),
                env,
                secret_env: Since(secret_env),
                env_files: Since(fields.read_with("env_file", read_env_files).unwrap_or_default()),
                is_service: Since(fields.read("systemd").unwrap_or(false)),
                user: fields.read("user"),
                working_dir: fields.read("working_dir"),
                timeout: fields.read("timeout"),
                max_memory: Since(fields.read("max_memory").map(|ByteSize(bytes)| bytes)),
                max_cpu_time: Since(fields.read("max_cpu_time")),
                success_codes: Since(
                    fields.read_with("success_codes", read_success_codes).unwrap_or_default(),
                ),
                queue: QueueTarget {
                    queue: fields.read("queue").unwrap_or_else(|| DEFAULT_QUEUE.into()),
                    priority: fields.read_in_range("priority", -MAX_PRIORITY..=MAX_PRIORITY).unwrap_or(0),
                    workers: read_selection(fields, None),
                },
                run: run?,
            };
            check_texts(fields, &command);
            Some(command)
        })
    }
}

/// Adds an error for each text that no process can be started with.
fn check_texts(fields: &ObjectReader<'_>, command: &CoreCommand) {
    if command.run.contains('\0') {
        fields.add_error("run", "contains a NUL character", "remove it");
    }
    if command.run.contains(REDACTED) {
        fields.add_error("run", HIDDEN_VALUE.0, HIDDEN_VALUE.1);
    }
    if command.is_service.0 {
        if let Err(why) = Service::parse(&command.run) {
            fields.add_error(
                "run",
                why,
                "with `systemd: true`, write lines such as \"ExecStart=/opt/backup\"",
            );
        }
    } else if !command.shell
        && let Err(why) = split_words(&command.run)
    {
        fields.add_error("run", why, "correct the quotes, or use `shell: true`");
    }
    if let Some(user) = command.user.as_deref().filter(|user| !is_account_name(user)) {
        fields.add_error("user", format!("{user:?} is not a user name"), "such as \"postgres\"");
    }
    if let Some(path) = command.working_dir.as_deref()
        && (!path.starts_with('/') || path.contains('\0'))
    {
        fields.add_error("working_dir", format!("{path:?} is not an absolute path"), "such as \"/srv/app\"");
    }
}

/// Returns true if a text can be the name or the number of a user or a group.
fn is_account_name(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (1..=200).contains(&name.len()) && !name.starts_with('-') && name.bytes().all(is_plain)
}

/// Reads a list of exit codes. People often list 0 too, which always counts.
fn read_success_codes(json: Json<'_>) -> Option<Box<[u8]>> {
    let codes = json.items(|json| {
        let code = json.value().as_u64().and_then(|code| u8::try_from(code).ok());
        if code.is_none() {
            json.add_error("is not an exit code between 0 and 255", "such as [1, 24]");
        }
        code
    })?;
    Some(codes.into_iter().filter(|code| *code > 0).collect::<BTreeSet<u8>>().into_iter().collect())
}

/// Reads one path, or a list.
fn read_env_files(json: Json<'_>) -> Option<Box<[Box<str>]>> {
    let read = |json: Json<'_>| {
        let path = json.text()?;
        if let Err(why) = check_env_file(path) {
            json.add_error(
                format!("{path:?}: {why}"),
                "such as \"/etc/default/backup\" or \"-/etc/app/*.env\"",
            );
        }
        Some(Box::<str>::from(path))
    };
    let paths = if json.value().is_string() { vec![read(json)?] } else { json.items(read)? };
    if paths.len() > MAX_ENV_FILES {
        json.add_error(format!("more than {MAX_ENV_FILES} paths"), "use a wildcard");
    }
    Some(paths.into())
}

/// Checks a path of `env_file`.
///
/// # Errors
/// Fails if a worker cannot look for it.
pub fn check_env_file(path: &str) -> Result<(), String> {
    if path.contains("[:") {
        return Err("a pattern can only have `*`, `?` and lists such as `[a-z]`".to_owned());
    }
    syntax::check_path(path.strip_prefix('-').unwrap_or(path))
}

fn check_variable(json: Json<'_>, name: &str, value: &str) -> Box<str> {
    if let Err((detail, hint)) = check_variable_name(name) {
        json.add_error(detail, hint);
    } else if value.contains('\0') {
        json.add_error("contains a NUL character", "remove it");
    }
    name.into()
}

/// Checks the name of an additional environment variable.
///
/// # Errors
/// Fails if a command cannot have a variable with this name. Returns the error and a hint.
pub fn check_variable_name(name: &str) -> Result<(), (String, &'static str)> {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    if name.is_empty() || name.as_bytes()[0].is_ascii_digit() || !name.bytes().all(plain) {
        return Err((format!("{name:?} is not a variable name"), "letters, digits and '_'"));
    }
    if name.starts_with("CAMPANILE_") {
        return Err(("is set by the worker".to_owned(), "use another name"));
    }
    Ok(())
}

/// Splits a command line into words as a shell does, without variables and patterns.
///
/// # Errors
/// Fails if a quote is not closed, or there is no word.
pub fn split_words(line: &str) -> Result<Vec<String>, &'static str> {
    match shlex::split(line) {
        Some(words) if !words.is_empty() => Ok(words),
        Some(_) => Err("the command is empty"),
        None => Err("a quote is not closed, or the line ends with a backslash"),
    }
}

/// Returns true if the value of a variable has what its author probably expects a shell to expand.
#[must_use]
pub fn looks_unexpanded(value: &str) -> bool {
    value.starts_with("~/") || ["${", "$PATH", "$HOME"].iter().any(|reference| value.contains(reference))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::wire::object_reader::read;
    use crate::wire::payload::JsonBody;

    #[test]
    fn a_command_needs_only_its_command_line() {
        let body = JsonBody::parse(br#"{"run": "date"}"#).unwrap();
        let command: CoreCommand = read(&body).unwrap();
        assert_eq!(command, CoreCommand::new("date", "default"));
        assert_eq!(serde_json::to_value(Command::from(&command)).unwrap()["queue"], "default");
    }

    #[test]
    fn texts_that_no_process_can_have_are_rejected_with_their_position() {
        let text = r#"{"run": "echo 'a", "shell": false, "user": "-x", "working_dir": "tmp",
            "env": {"1A": "x", "CAMPANILE_LEASE": "x", "OK": "x"}}"#;
        let problem = read::<CoreCommand>(&JsonBody::parse(text.as_bytes()).unwrap()).unwrap_err();
        let pointers: Vec<&str> = problem.errors.iter().map(|error| error.pointer.as_str()).collect();
        assert_eq!(pointers, ["/env/1A", "/env/CAMPANILE_LEASE", "/run", "/user", "/working_dir"]);
    }

    #[test]
    fn success_codes_are_a_set_of_exit_codes() {
        let read = |codes: &str| {
            let text = format!(r#"{{"run": "date", "success_codes": {codes}}}"#);
            read::<CoreCommand>(&JsonBody::parse(text.as_bytes()).unwrap())
        };
        assert_eq!(*read("[24, 0, 1, 24]").unwrap().success_codes.0, [1, 24]);
        assert_eq!(read("[1, 256]").unwrap_err().errors[0].pointer, "/success_codes/1");
    }

    #[test]
    fn a_node_rejects_files_and_lines_that_a_worker_cannot_follow() {
        let read = |text: &str| read::<CoreCommand>(&JsonBody::parse(text.as_bytes()).unwrap());
        let one_path = read(r#"{"run": "date", "env_file": "-/etc/a"}"#).unwrap();
        assert_eq!(Command::from(&one_path).env_file, ["-/etc/a"]);
        let problem =
            read(r#"{"run": "User=a", "systemd": true, "env_file": ["/a", "a", "/a/../b"]}"#).unwrap_err();
        let pointers: Vec<&str> = problem.errors.iter().map(|error| error.pointer.as_str()).collect();
        assert_eq!(pointers, ["/env_file/1", "/env_file/2", "/run"]);
    }
}
