//! Converts the action of a job. HTTP requests become webhooks, and commands run on workers. With `--url`,
//! all but HTTP requests become payloads for that webhook.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use campanile_api::command::Command;
use campanile_api::payload::Payload;
use campanile_api::target::Target;
use campanile_api::time::DurationText;
use campanile_api::webhook::Webhook;
use campanile_core::model::definition::MAX_DEADLINE;
use campanile_core::primitives::time::Span;
use serde_json::{Map, Value, json};

use super::{HINT_MACHINE, text_of};
use crate::importers::go_cron::duration;
use crate::importers::spanned::{Entry, ObjectReader};
use crate::importers::{CommandTarget, Import, ImportOptions, MAX_ATTEMPT_TIME, Severity, SourceLocation};

/// HTTP methods that webhooks support.
const METHODS: [&str; 5] = ["POST", "PUT", "PATCH", "GET", "DELETE"];
/// Default timeout of Dkron's http executor.
const HTTP_TIMEOUT: Span = Span::from_secs(30);

/// The values that Go reads as true.
const TRUE: [&str; 6] = ["1", "t", "T", "true", "TRUE", "True"];

/// The target and payload of a schedule.
pub(super) struct JobAction {
    pub(super) target: Target,
    pub(super) payload: Payload,
}

/// Converts `executor` and `executor_config`, or reports an error and returns `None`.
pub(super) fn read(
    job: &mut ObjectReader<'_>,
    name: &str,
    settings: &ImportOptions,
    import: &mut Import,
) -> Option<JobAction> {
    let executor = job.text("executor", import);
    let config = job.inner("executor_config", import);
    match executor {
        Some(("http", at)) => http(config, at, name, import),
        Some(("shell", _)) => Some(match &settings.target {
            CommandTarget::Queue(queue) => {
                let target = worker_command(config, name, queue, import)?.into();
                JobAction { target, payload: Payload::default() }
            }
            CommandTarget::Webhook(url) => shell(config, url, import),
        }),
        Some((other, at)) => {
            let url = settings.url_for(at, &format!("{name:?} uses the executor {other:?}"), import)?;
            let texts = job.get("executor_config").map(|entry| entry.value.to_value());
            Some(JobAction {
                target: Webhook::new(url).into(),
                payload: json!({ "executor": other, "config": texts }).into(),
            })
        }
        None => {
            import.report(job.location(), Severity::Error, format!("{name:?} has no executor"), "");
            None
        }
    }
}

fn http(
    mut config: ObjectReader<'_>,
    at: SourceLocation,
    name: &str,
    import: &mut Import,
) -> Option<JobAction> {
    let Some((url, _)) = config.text("url", import) else {
        import.report(at, Severity::Error, format!("the HTTP request of {name:?} has no url"), "");
        return None;
    };
    let (method, at) = config.text("method", import).unwrap_or(("GET", at));
    let method = method.to_ascii_uppercase();
    if !METHODS.contains(&method.as_str()) {
        let detail = format!("{name:?} sends a {method} request, which webhooks do not support");
        import.report(at, Severity::Error, detail, format!("supported methods: {}", METHODS.join(", ")));
        return None;
    }
    let mut headers = headers(&mut config, import);
    let timeout = seconds(&mut config, import).unwrap_or(DurationText(HTTP_TIMEOUT));
    let (payload, content_type) = body(&mut config, &mut headers, import);
    for field in ["expectCode", "expectBody"] {
        config.warn_unsupported(
            field,
            "a response with status 2xx is a success, all others are failures",
            import,
        );
    }
    config.ignore(&["debug"]);
    config.warn_unread("", import);
    let webhook =
        Webhook { method: Some(method), headers, timeout: Some(timeout), content_type, ..Webhook::new(url) };
    Some(JobAction { target: webhook.into(), payload })
}

/// Parses the headers: a text with a JSON list of `Name: value`.
fn headers(config: &mut ObjectReader<'_>, import: &mut Import) -> BTreeMap<String, String> {
    let Some((text, at)) = config.text("headers", import) else { return BTreeMap::new() };
    let Ok(lines) = serde_json::from_str::<Vec<String>>(text) else {
        let detail = "the headers are not a JSON list of strings, so they are not carried over";
        import.report(at, Severity::Warning, detail, "use a list such as [\"X-Env: prod\"]");
        return BTreeMap::new();
    };
    let mut headers = BTreeMap::new();
    for line in lines.iter().filter(|line| !line.is_empty()) {
        match line.split_once(':') {
            Some((name, value)) => {
                headers.insert(name.trim().to_owned(), value.trim().to_owned());
            }
            None => {
                let detail = format!("the header {line:?} has no colon, so it is not carried over");
                import.report(at, Severity::Warning, detail, "");
            }
        }
    }
    headers
}

/// Parses the timeout of a request, a text with a number of seconds.
fn seconds(config: &mut ObjectReader<'_>, import: &mut Import) -> Option<DurationText> {
    let entry = config.get("timeout")?;
    match text_of(entry).parse::<u64>() {
        // No limit.
        Ok(0) => Some(DurationText(MAX_ATTEMPT_TIME)),
        Ok(seconds) => Some(limited(Span::from_secs(seconds), entry.location, import)),
        Err(_) => {
            let detail = format!("the timeout {:?} is not a number of seconds", text_of(entry));
            import.report(entry.location, Severity::Warning, detail, "");
            None
        }
    }
}

/// Returns the payload and the content type that send the same bytes as the body. The type is taken from `headers`.
fn body(
    config: &mut ObjectReader<'_>,
    headers: &mut BTreeMap<String, String>,
    import: &mut Import,
) -> (Payload, Option<String>) {
    let Some((text, _)) = config.text("body", import) else { return (Payload::default(), None) };
    let json = serde_json::from_str::<Value>(text).ok();
    let usual = if json.is_some() { "application/json" } else { "text/plain" };
    if let Some(payload) =
        json.filter(|json| !json.is_null()).map(Payload::from).filter(|payload| *payload.0 == *text)
    {
        return (payload, None);
    }
    let given = headers.extract_if(.., |name, _| name.eq_ignore_ascii_case("content-type")).last();
    (Value::from(text).into(), Some(given.map_or_else(|| usual.to_owned(), |(_, value)| value)))
}

fn shell(mut config: ObjectReader<'_>, url: &str, import: &mut Import) -> JobAction {
    let mut webhook = Webhook::new(url);
    let mut payload = Map::new();
    for field in ["command", "shell", "env", "cwd", "timeout"] {
        if let Some(entry) = config.get(field).filter(|entry| !text_of(entry).is_empty()) {
            payload.insert(field.to_owned(), text_of(entry).into());
            if field == "timeout" {
                webhook.timeout = time_limit(entry, import);
            }
        }
    }
    config.warn_unread(HINT_MACHINE, import);
    JobAction { target: webhook.into(), payload: Value::Object(payload).into() }
}

/// Returns the time limit of the command as the timeout of the webhook, which responds when the command has ended.
fn time_limit(entry: &Entry, import: &mut Import) -> Option<DurationText> {
    match duration(&text_of(entry)) {
        Some(Span::ZERO) => Some(DurationText(MAX_ATTEMPT_TIME)),
        Some(limit) => Some(limited(limit.max(Span::from_secs(1)), entry.location, import)),
        None => {
            let detail = format!("the timeout {:?} is not a duration", text_of(entry));
            import.report(entry.location, Severity::Warning, detail, "");
            None
        }
    }
}

fn limited(limit: Span, location: SourceLocation, import: &mut Import) -> DurationText {
    if limit > MAX_ATTEMPT_TIME {
        let detail = format!("the timeout is {limit}, but an attempt can take at most {MAX_ATTEMPT_TIME}");
        import.report(location, Severity::Warning, detail, "the receiver must respond before that");
    }
    DurationText(limit.min(MAX_ATTEMPT_TIME))
}

/// Returns the command for the workers of `queue`, or reports an error and returns `None`.
fn worker_command(
    mut config: ObjectReader<'_>,
    job: &str,
    queue: &str,
    import: &mut Import,
) -> Option<Command> {
    let mut setting = |name: &'static str| {
        let entry = config.get(name)?;
        Some((text_of(entry), entry.location)).filter(|(text, _)| !text.is_empty())
    };
    let shell = setting("shell").is_some_and(|(text, _)| TRUE.contains(&text.as_str()));
    let run =
        setting("command").map(|(text, at)| if shell { text } else { without_shell(&text, at, import) });
    let directory = setting("cwd");
    if let Some((relative, at)) = directory.as_ref().filter(|(text, _)| !text.starts_with('/')) {
        let detail = format!("the cwd {relative:?} depends on where Dkron's agent was started");
        import.report(*at, Severity::Error, detail, "write an absolute path");
        return None;
    }
    let mut command = Command {
        shell,
        stdin: setting("payload").and_then(|(text, at)| stdin(&text, at, import)).unwrap_or_default(),
        env: setting("env").map(|(text, at)| env(&text, at, import)).unwrap_or_default(),
        user: setting("su").map(|(text, at)| user(&text, at, import)),
        working_dir: directory.map(|(text, _)| text),
        timeout: setting("timeout").and_then(|(text, at)| timeout(&text, at, import)),
        queue: queue.to_owned(),
        ..Command::new(&run.unwrap_or_default())
    };
    command.env.insert("ENV_JOB_NAME".to_owned(), job.to_owned());
    config.warn_unread(HINT_MACHINE, import);
    Some(command)
}

/// Returns a command line that a worker splits into the same words as Dkron does. Dkron has no comments, and ignores everything
/// from the first operator of a shell on. A worker would pass the rest as arguments, so `rm a && gzip b` would remove `b`.
fn without_shell(line: &str, at: SourceLocation, import: &mut Import) -> String {
    let mut run = String::new();
    let mut quote = None;
    let mut letters = line.char_indices();
    while let Some((position, letter)) = letters.next() {
        match (letter, quote) {
            ('\\', None | Some('"')) => {
                run.push(letter);
                run.extend(letters.next().map(|(_, escaped)| escaped));
                continue;
            }
            ('"' | '\'', None) => quote = Some(letter),
            _ if quote == Some(letter) => quote = None,
            ('#', None) => run.push('\\'),
            (';' | '&' | '|' | '<' | '>', None) => {
                let detail =
                    format!("without `shell`, Dkron ignores {:?}, so it is left out", &line[position..]);
                import.report(at, Severity::Warning, detail, "to run all of it, set \"shell\": \"true\"");
                // The number in `2>` belongs to the operator.
                let before_number = run.trim_end_matches(|digit: char| digit.is_ascii_digit());
                let kept = if letter == '>' && before_number.ends_with(' ') { before_number } else { &run };
                return kept.trim_end().to_owned();
            }
            _ => {}
        }
        run.push(letter);
    }
    run
}

/// Decodes the standard input.
fn stdin(text: &str, at: SourceLocation, import: &mut Import) -> Option<String> {
    let decoded = STANDARD.decode(text).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    if decoded.is_none() {
        let detail = "the payload is not a text in base64, so it is not carried over";
        import.report(at, Severity::Warning, detail, "let the command read it from a file");
    }
    decoded
}

/// Parses the variables, a text such as `A=b,C=d`.
fn env(text: &str, at: SourceLocation, import: &mut Import) -> BTreeMap<String, String> {
    let mut env = BTreeMap::new();
    for variable in text.split(',').map(str::trim_start).filter(|variable| !variable.is_empty()) {
        match variable.split_once('=') {
            Some((name, value)) => {
                env.insert(name.to_owned(), value.to_owned());
            }
            None => {
                let detail = format!("the variable {variable:?} has no value, so it is not carried over");
                import.report(at, Severity::Warning, detail, "Dkron ends a value at a comma");
            }
        }
    }
    env
}

/// Returns the user of `user:group`.
fn user(text: &str, at: SourceLocation, import: &mut Import) -> String {
    let (user, group) = text.split_once(':').unwrap_or((text, ""));
    if !group.is_empty() {
        let detail = format!("the group {group:?} is not carried over");
        import.report(at, Severity::Warning, detail, "the command has all groups of its user");
    }
    user.to_owned()
}

fn timeout(text: &str, at: SourceLocation, import: &mut Import) -> Option<DurationText> {
    let Some(limit) = duration(text) else {
        import.report(at, Severity::Warning, format!("the timeout {text:?} is not a duration"), "");
        return None;
    };
    // Zero means no limit.
    (limit > Span::ZERO).then(|| DurationText(limit.clamp(Span::from_secs(1), MAX_DEADLINE)))
}
