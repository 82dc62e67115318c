//! Reads schedules and the resources that they use from files and directories, as YAML or JSON with any number of documents.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use campanile_core::model::definition::ScheduleName;
use serde::Serialize;
use serde_json::Value;

use super::files::{check_text, read_text_file};
use super::json;
use super::yaml::{self, YamlError};
use crate::terminal::error::CliError;
use crate::terminal::io::Io;
use crate::terminal::progress::Progress;

/// File extensions that are read in a directory.
const EXTENSIONS: [&str; 4] = ["yaml", "yml", "json", "jsonl"];
/// Maximum depth of nested directories.
const MAX_DEPTH: usize = 16;
/// Number of files after which the progress is drawn again.
const FILES_PER_STEP: usize = 100;

/// The fields that say of which revision a file is a copy. With them, the node refuses to undo a later one.
pub(crate) const VERSION_FIELDS: [&str; 3] = ["uid", "revision", "created_at"];
/// The start of the fields beside `items` that only hold YAML anchors, as in Docker Compose.
const ANCHOR_PREFIX: &str = "x-";
/// Fields that only responses have.
pub(crate) const RESPONSE_ONLY_FIELDS: [&str; 8] =
    ["uid", "revision", "created_at", "updated_at", "updated_by", "status", "as_of", "exists_now"];

/// A definition from a file.
#[derive(Clone)]
pub(crate) struct ScheduleManifest {
    /// File and position of the definition, for messages.
    pub(crate) source: String,
    pub(crate) name: ScheduleName,
    pub(crate) body: Value,
}

/// A calendar, a queue, a quota or notification channels from a file. The node's own code reads its fields.
#[derive(Clone)]
pub(crate) struct ResourceManifest {
    pub(crate) source: String,
    pub(crate) body: Value,
}

pub(crate) enum Document {
    Schedule(ScheduleManifest),
    Resource(ResourceManifest),
}

/// The documents of some files.
#[derive(Clone, Default)]
pub(crate) struct Documents {
    pub(crate) schedules: Vec<ScheduleManifest>,
    pub(crate) resources: Vec<ResourceManifest>,
}

/// Where a document is in its file: in which of its values that are not empty, and at which JSON pointer there.
pub(crate) type Position = (usize, String);

impl Documents {
    pub(crate) fn add(&mut self, document: Document) {
        match document {
            Document::Schedule(schedule) => self.schedules.push(schedule),
            Document::Resource(resource) => self.resources.push(resource),
        }
    }

    /// Returns the body of a request that applies them.
    pub(crate) fn request(&self, prune: Option<&(String, String)>, dry_run: bool) -> String {
        #[derive(Serialize)]
        struct Body<'a> {
            schedules: Vec<&'a Value>,
            #[serde(skip_serializing_if = "Vec::is_empty")]
            resources: Vec<&'a Value>,
            #[serde(skip_serializing_if = "Option::is_none")]
            prune_label: Option<String>,
            dry_run: bool,
        }
        let body = Body {
            schedules: self.schedules.iter().map(|document| &document.body).collect(),
            resources: self.resources.iter().map(|document| &document.body).collect(),
            prune_label: prune.map(|(key, value)| format!("{key}={value}")),
            dry_run,
        };
        serde_json::to_string(&body).expect("the documents are JSON")
    }

    /// Splits a JSON pointer into that request. Returns its document, as in `billing.yaml, schedule 3 (billing/run)`, and the
    /// pointer to the field.
    pub(crate) fn locate<'a>(&self, pointer: &'a str) -> Option<(String, &'a str)> {
        let (list, index, field) = split_pointer(pointer)?;
        let source = match list {
            "schedules" => self.schedules.get(index).map(|it| format!("{} ({})", it.source, it.name))?,
            _ => self.resources.get(index)?.source.clone(),
        };
        Some((source, field))
    }

    /// Rewrites the pointer of an error to its position in the files.
    pub(crate) fn relocate(&self, pointer: &mut String) {
        if let Some((source, field)) = self.locate(pointer) {
            *pointer = format!("{source} {field}").trim_end().to_owned();
        }
    }
}

/// Splits `/schedules/3/jitter` into `schedules`, 3 and `/jitter`.
pub(crate) fn split_pointer(pointer: &str) -> Option<(&str, usize, &str)> {
    let (list, rest) = pointer.strip_prefix('/')?.split_once('/')?;
    let (index, field) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    matches!(list, "schedules" | "resources").then_some((list, index.parse().ok()?, field))
}

/// Reads the documents of files and directories in order. Reads everything before anything is sent, so
/// that a syntax error in the last file leaves the cluster unchanged.
pub(crate) fn read_all(io: &mut Io<'_>, paths: &[PathBuf]) -> Result<Documents, CliError> {
    let mut progress = Progress::default();
    let documents = read_files(io, &list_files(paths)?, &mut progress);
    progress.clear(io);
    let documents = documents?;
    if documents.schedules.is_empty() && documents.resources.is_empty() {
        return Err(no_documents());
    }
    Ok(documents)
}

pub(crate) fn no_documents() -> CliError {
    CliError::usage("the input has no schedules", "")
}

/// Returns the files that these files and directories stand for.
pub(crate) fn list_files(paths: &[PathBuf]) -> Result<Vec<PathBuf>, CliError> {
    let mut files = Vec::new();
    paths.iter().try_for_each(|path| collect(path, &mut Visited::default(), &mut files))?;
    Ok(files)
}

fn read_files(io: &mut Io<'_>, files: &[PathBuf], progress: &mut Progress) -> Result<Documents, CliError> {
    let mut documents = Documents::default();
    for (index, path) in files.iter().enumerate() {
        if index % FILES_PER_STEP == FILES_PER_STEP - 1 {
            let words = format!("{index} of {} files read", files.len());
            progress.draw(io, index as f64 / files.len() as f64, &words);
        }
        let text = read_text_file(io, path)?;
        for document in read_strictly(&file_name(path), &text)? {
            check_text(path, &text, document.body())?;
            documents.add(document);
        }
    }
    Ok(documents)
}

/// The directories that a search has entered, without symbolic links.
#[derive(Default)]
struct Visited {
    ancestors: Vec<PathBuf>,
    all: BTreeSet<PathBuf>,
}

/// Collects the files of a directory and its subdirectories in order of their names, without hidden ones.
fn collect(path: &Path, visited: &mut Visited, files: &mut Vec<PathBuf>) -> Result<(), CliError> {
    if path == Path::new("-") || !path.is_dir() {
        files.push(path.to_owned());
        return Ok(());
    }
    let cannot_read = |error| CliError::usage(format!("cannot read {}: {error}", path.display()), "");
    let real = path.canonicalize().map_err(cannot_read)?;
    if visited.ancestors.contains(&real) {
        let detail = format!("{} is a link to a directory that contains it", path.display());
        return Err(CliError::usage(detail, "remove the link"));
    }
    if visited.ancestors.len() > MAX_DEPTH {
        let detail = format!("{} is more than {MAX_DEPTH} directories deep", path.display());
        return Err(CliError::usage(detail, "move it up, or name only the directories with schedules"));
    }
    if !visited.all.insert(real.clone()) {
        return Ok(());
    }
    visited.ancestors.push(real);
    let mut entries: Vec<PathBuf> = std::fs::read_dir(path)
        .and_then(|entries| entries.map(|entry| entry.map(|entry| entry.path())).collect())
        .map_err(cannot_read)?;
    entries.sort();
    for entry in entries {
        let hidden = entry.file_name().is_some_and(|name| name.to_string_lossy().starts_with('.'));
        let has_ending = |path: &Path, endings: &[&str]| {
            path.extension()
                .is_some_and(|ending| endings.iter().any(|known| ending.eq_ignore_ascii_case(known)))
        };
        let known = has_ending(&entry, &EXTENSIONS);
        // Notepad adds this ending unasked. If the file were left out, `--prune` would delete its schedules.
        if !hidden && has_ending(&entry, &["txt"]) && has_ending(&entry.with_extension(""), &EXTENSIONS) {
            let detail = format!("{} has the ending .txt after that of a schedule file", entry.display());
            return Err(CliError::usage(
                detail,
                "remove `.txt` from its name, or move it out of the directory",
            ));
        }
        if !hidden && (known || entry.is_dir()) {
            collect(&entry, visited, files)?;
        }
    }
    visited.ancestors.pop();
    Ok(())
}

pub(crate) fn file_name(path: &Path) -> String {
    if path == Path::new("-") { "standard input".to_owned() } else { path.display().to_string() }
}

/// A document, or why it is invalid.
pub(crate) type ReadDocument = Result<Document, String>;

/// Reads the documents of a text, or lists of them. `file` names it in messages. A document that cannot be read is the end
/// of a sentence that says why.
pub(crate) fn read_documents(file: &str, text: &str) -> Result<Vec<(Position, ReadDocument)>, YamlError> {
    let values = parse(text)?;
    values.iter().try_for_each(check_list)?;
    let values = values.into_iter().filter(|value| !value.is_null()).enumerate();
    let bodies = values.flat_map(|(number, value)| unfold(value).map(move |(at, body)| ((number, at), body)));
    let read = |(index, (position, body)): (usize, (Position, Value))| {
        let document = match body["kind"].as_str() {
            Some(kind) if kind != "schedule" => {
                let name = [&body["name"], &body["namespace"]].into_iter().find_map(Value::as_str);
                let source = format!(
                    "{file}, document {} ({})",
                    index + 1,
                    [kind, name.unwrap_or_default()].join(" ").trim_end()
                );
                Ok(Document::Resource(ResourceManifest { source, body }))
            }
            _ => schedule(format!("{file}, schedule {}", index + 1), body).map(Document::Schedule),
        };
        (position, document)
    };
    Ok(bodies.enumerate().map(read).collect())
}

/// Like [`read_documents`], but fails at the first mistake.
fn read_strictly(file: &str, text: &str) -> Result<Vec<Document>, CliError> {
    let all = read_documents(file, text).map_err(|why| CliError::usage(format!("{file}: {why}"), ""))?;
    let wrong = |index: usize, why| CliError::usage(format!("{file}, schedule {} {why}", index + 1), "");
    all.into_iter()
        .enumerate()
        .map(|(index, (_, document))| document.map_err(|why| wrong(index, why)))
        .collect()
}

/// Reads a text that has only schedules.
pub(crate) fn read_text(file: &str, text: &str) -> Result<Vec<ScheduleManifest>, CliError> {
    let schedule = |document| match document {
        Document::Schedule(schedule) => Ok(schedule),
        Document::Resource(other) => {
            Err(CliError::usage(format!("{} is not a schedule", other.source), "remove its kind"))
        }
    };
    read_strictly(file, text)?.into_iter().map(schedule).collect()
}

impl Document {
    pub(crate) const fn body(&self) -> &Value {
        match self {
            Self::Schedule(ScheduleManifest { body, .. }) | Self::Resource(ResourceManifest { body, .. }) => {
                body
            }
        }
    }
}

/// Reads a file with one object, such as a freeze.
pub(crate) fn read_object(io: &mut Io<'_>, path: &Path) -> Result<Value, CliError> {
    let wrong = |why: &str| CliError::usage(format!("{}: {why}", path.display()), "");
    let text = read_text_file(io, path)?;
    match <[Value; 1]>::try_from(parse(&text).map_err(|why| wrong(&why.to_string()))?) {
        Ok([object]) if object.is_object() => check_text(path, &text, &object).map(|()| object),
        _ => Err(wrong("the file must have one YAML or JSON object")),
    }
}

/// Parses a stream of JSON documents, as printed by `-o json` and `-o jsonl`, or a YAML stream.
fn parse(text: &str) -> Result<Vec<Value>, YamlError> {
    if !text.trim_start().starts_with(['{', '[']) {
        return yaml::parse_values(text);
    }
    let invalid = |detail| YamlError { location: None, detail };
    match serde_json::Deserializer::from_str(text).into_iter::<Value>().collect() {
        Ok(values) => json::check_keys(text).map(|()| values).map_err(invalid),
        // YAML can begin with a bracket too. The parser that gets further knows what the author has meant.
        Err(json) => yaml::parse_values(text).map_err(|yaml| match yaml.location {
            Some(at) if at.line() < json.line() as u64 => invalid(format!("this is not valid JSON: {json}")),
            _ => yaml,
        }),
    }
}

/// Refuses fields beside `items`. They look like values for all schedules, and would apply to none.
fn check_list(value: &Value) -> Result<(), YamlError> {
    let fields =
        value.as_object().filter(|_| value["items"].is_array()).into_iter().flat_map(|fields| fields.keys());
    let is_known = |field: &str| {
        matches!(field, "items" | "next_page_token" | "$schema") || field.starts_with(ANCHOR_PREFIX)
    };
    let unknown: Vec<String> =
        fields.filter(|field| !is_known(field)).map(|field| format!("{field:?}")).collect();
    if unknown.is_empty() {
        return Ok(());
    }
    let detail = format!(
        "fields beside `items` apply to no schedule: {}; write them in each item, and begin a field that only holds a YAML anchor \
         with `{ANCHOR_PREFIX}`",
        unknown.join(", ")
    );
    Err(YamlError { location: None, detail })
}

/// Splits a list, or a response with `items`, into its documents, each with its JSON pointer. A JSON Schema has none, because
/// users keep one beside their schedules for their editor.
fn unfold(mut value: Value) -> impl Iterator<Item = (String, Value)> {
    let list = if value["items"].is_array() { "/items" } else { "" };
    let documents = match value.pointer_mut(list).and_then(Value::as_array_mut).map(std::mem::take) {
        Some(items) => {
            items.into_iter().enumerate().map(|(index, item)| (format!("{list}/{index}"), item)).collect()
        }
        None if is_json_schema(&value) => Vec::new(),
        None => vec![(String::new(), value)],
    };
    documents.into_iter()
}

fn is_json_schema(value: &Value) -> bool {
    value["name"].is_null() && value["$schema"].as_str().is_some_and(|url| url.contains("//json-schema.org/"))
}

/// Validates the name of a definition and removes the fields that only responses have.
fn schedule(origin: String, body: Value) -> Result<ScheduleManifest, String> {
    let Value::Object(mut fields) = body else { return Err("is not a schedule: it has no fields".into()) };
    let Some(Value::String(name)) = fields.get("name") else {
        return Err("has no name, or its name is not a string".into());
    };
    let name = match fields.get("namespace") {
        None | Some(Value::Null) => ScheduleName::parse(name),
        Some(Value::String(namespace)) => ScheduleName::new(namespace, name),
        Some(_) => return Err("has a namespace that is not a string".into()),
    };
    let name = name.map_err(|bad| format!("has a bad name: the {} {}", bad.segment, bad.why))?;
    // Keep a status that asks for a pause: the node then rejects it and explains how to pause a schedule.
    let is_paused = fields.get("paused").is_some_and(|paused| *paused == true);
    let requests_pause =
        fields.get("status").is_some_and(|it| !it.is_object() || it["state"] == "paused" && !is_paused);
    // Whoever applies a version of the past means to undo what came after it.
    let is_copy = fields.contains_key("revision") && !fields.contains_key("as_of");
    for added in RESPONSE_ONLY_FIELDS {
        let is_needed = is_copy && VERSION_FIELDS.contains(&added) || requests_pause && added == "status";
        if !is_needed {
            fields.remove(added);
        }
    }
    // `null` means the default. Without these fields, a list of 100,000 schedules fits into one request.
    fields.retain(|name, value| !value.is_null() && (name != "kind" || *value != "schedule"));
    fields.insert("namespace".into(), name.namespace().into());
    fields.insert("name".into(), name.name().into());
    Ok(ScheduleManifest { source: origin, name, body: Value::Object(fields) })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parse(text: &str) -> Result<Vec<Value>, String> {
        super::parse(text).map_err(|error| error.to_string())
    }

    fn names(text: &str) -> Result<Vec<String>, String> {
        let schedules = read_text("file", text).map_err(|error| format!("{error:?}"))?;
        Ok(schedules.iter().map(|schedule| schedule.name.to_string()).collect())
    }

    #[test]
    fn definitions_are_read_from_every_form_that_is_printed() {
        for text in [
            "name: a\n---\nnamespace: b\nname: c\n",
            "{\"name\": \"a\"}\n{\"namespace\": \"b\", \"name\": \"c\"}\n",
            "[{\"name\": \"a\"}, {\"name\": \"b/c\"}]",
            "- name: a\n- name: b/c\n",
            "items:\n- name: a\n- {name: b/c}\n",
            "{name: a}\n---\n---\n{name: b/c}\n",
        ] {
            assert_eq!(names(text), Ok(vec!["default/a".to_owned(), "b/c".to_owned()]), "{text}");
        }
        assert_eq!(names("# nothing\n"), Ok(vec![]));
    }

    #[test]
    #[ignore = "slow"]
    fn thousands_of_yaml_documents_and_items_are_read() {
        let merged =
            format!("- &a {{name: a, labels: {{x: y}}}}\n{}", "- {<<: *a, name: b}\n".repeat(19_999));
        for text in [
            "name: a\n---\n".repeat(20_000),
            "- {name: a, specs: [1, 2, 3, 4, 5, 6, 7, 8, 9]}\n".repeat(20_000),
            merged,
        ] {
            assert_eq!(names(&text).map(|names| names.len()), Ok(20_000));
        }
    }

    #[test]
    #[ignore = "slow"]
    fn a_limit_of_yaml_is_named_in_words() {
        let level = |n| format!("a{n}: &a{n} [{}]\n", vec![format!("*a{}", n - 1); 9].join(", "));
        let aliases = format!("a0: &a0 [x]\n{}", (1..10).map(level).collect::<String>());
        assert!(parse(&aliases).is_err_and(|why| why.starts_with("aliases repeat too many values")));
        for depth in [100, 100_000] {
            let text = format!("payload: {}{}", "[".repeat(depth), "]".repeat(depth));
            // The program parses on its main thread, which has a larger stack than that of a test.
            let thread = std::thread::Builder::new().stack_size(8 << 20).spawn(move || parse(&text));
            let why = thread.expect("a thread").join().expect("no panic").expect_err("too deep");
            assert!(why.starts_with("lists and maps are nested more than"), "{why}");
        }
    }

    #[test]
    fn deep_and_looping_directories_are_errors() {
        let error = |root: &Path| {
            let collected = collect(root, &mut Visited::default(), &mut Vec::new());
            collected.err().map(|error| format!("{error:?}")).unwrap_or_default()
        };
        let root = tempfile::tempdir().expect("a directory");
        let deepest = root.path().join("d/".repeat(MAX_DEPTH));
        std::fs::create_dir_all(&deepest).expect("directories");
        assert_eq!(error(root.path()), "");
        std::fs::create_dir(deepest.join("d")).expect("a directory");
        assert!(error(root.path()).contains("is more than 16 directories deep"));
        std::os::unix::fs::symlink(".", root.path().join("a")).expect("a link");
        assert!(error(root.path()).contains("is a link to a directory that contains it"));
    }

    #[test]
    fn a_json_schema_is_not_read_as_a_schedule() {
        let schema = r#"{"$schema": "http://json-schema.org/draft-07/schema#", "title": "a"}"#;
        assert_eq!(names(schema), Ok(vec![]));
        assert!(names(r#"{"$schema": "schedule.schema.json", "specs": []}"#).is_err(), "it lacks its name");
    }

    #[test]
    fn no_part_of_a_file_is_dropped() {
        for (text, why) in [
            (
                "namespace: shop\npaused: true\nitems: [{name: a}]",
                r#"no schedule: \"namespace\", \"paused\""#,
            ),
            (r#"{"name": "a", "target": {"command": {"run": "x", "run": "y"}}}"#, "occurs twice"),
            ("{\"name\": \"a\"}\n{\"name\": \"b\", \"name\": \"c\"}", "line 2"),
            ("{\"name\": \"a\"}\n{\"name\": \"b\"}\n{\"name\": \"c\",}", "JSON: trailing comma at line 3"),
        ] {
            assert!(names(text).is_err_and(|error| error.contains(why)), "{text}: {:?}", names(text));
        }
        let anchors =
            "x-common: &common {namespace: shop}\nnext_page_token: null\nitems: [{<<: *common, name: a}]";
        assert_eq!(names(anchors), Ok(vec!["shop/a".to_owned()]));
    }

    #[test]
    fn yaml_errors_fit_on_one_line() {
        let why = parse("a: b: c\n").expect_err("no YAML");
        assert!(why.starts_with("line 1 column") && !why.contains('\n'), "{why:?}");
    }

    #[test]
    fn invalid_definitions_are_rejected_with_a_reason() {
        for text in [
            "just text",
            "name: 5",
            "specs: []",
            "name: a b",
            "name: a\nnamespace: 5",
            "name: a\nname: b",
            "a: [",
        ] {
            assert!(names(text).is_err(), "{text}");
        }
    }

    #[test]
    fn fields_that_only_responses_have_are_removed_apart_from_the_version() {
        let response = json!({"name": "a", "uid": "7", "revision": 2, "status": {}, "updated_by": "me", "labels": {"x": "y"}});
        let put = schedule(String::new(), response).expect("a document").body;
        assert_eq!(
            put,
            json!({"namespace": "default", "name": "a", "uid": "7", "revision": 2, "labels": {"x": "y"}})
        );
        for (paused, is_left) in [(true, false), (false, true)] {
            let body = json!({"name": "a", "paused": paused, "status": {"state": "paused"}});
            let put = schedule(String::new(), body).expect("a document").body;
            assert_eq!(put.get("status").is_some(), is_left, "a status alone does not pause");
        }
    }
}
