//! `campanile schedule apply`, `put` and `diff`: applies a set of files with one request, all or nothing, or shows what that
//! would change, as fields and as scheduled times.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use campanile_api::apply::{ApplyResponse, ScheduleDiff};
use campanile_api::diff::{FieldChange, OccurrenceDiff, ScheduleDryRun};
use campanile_api::resource::ResourceChange;
use campanile_api::schedule::Warning;
use campanile_client::{ApiRequest, Client, Error};
use clap::Args;
use serde_json::{Value, json};

use crate::commands::changes::{print_field_changes, read_current, redact};
use crate::connection::path_of;
use crate::connection::response::{Summary, list_in, read_as};
use crate::importers::SOURCE_LABEL;
use crate::input::args;
use crate::input::files::confirm_or_fail;
use crate::input::manifest::{Documents, ScheduleManifest, VERSION_FIELDS, read_all};
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::format::{escape_control, joined, plural, shown};
use crate::terminal::io::Io;
use crate::terminal::ordered;
use crate::terminal::print::{Format, print_warnings_of_set};
use crate::terminal::progress::with_status_line;

/// Arguments that select a set of schedules.
#[derive(Debug, Args)]
pub(crate) struct ApplyArgs {
    /// File, or directory whose .yaml, .yml, .json and .jsonl files are read in name order; `-` reads standard input
    /// (repeatable)
    #[arg(short, long = "file", value_name = "FILE|DIR", required = true)]
    files: Vec<PathBuf>,
    /// Delete what the set of --label has declared and the files lack: schedules, calendars, queues, quotas and channels
    #[arg(long, requires = "label")]
    prune: bool,
    /// Label that names the set to prune; every schedule in the files gets it
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = args::pair, requires = "prune")]
    label: Option<(String, String)>,
}

impl ApplyArgs {
    pub(super) const fn without_prune(files: Vec<PathBuf>) -> Self {
        Self { files, prune: false, label: None }
    }
}

/// The request timeout grows with the size of the set: by 45 s for 10,000 schedules of 300 bytes.
const TIME_PER_BYTE: Duration = Duration::from_micros(15);

/// Maximum number of scheduled times shown per schedule. Other output formats show all.
const MAX_TIMES_SHOWN: usize = 8;

const RED: &str = "31";
const GREEN: &str = "32";
const YELLOW: &str = "33";

/// Options of `schedule apply`.
#[derive(Debug)]
pub(super) struct Mode {
    /// Print the changes without applying them.
    pub(super) dry_run: bool,
    /// Delete many schedules without asking.
    pub(super) yes: bool,
    /// The entity tag that the only schedule of the set must still have.
    pub(super) if_match: Option<String>,
}

/// The schedules to apply, and the label to prune by.
struct ScheduleSet {
    documents: Documents,
    prune: Option<(String, String)>,
}

impl ScheduleSet {
    /// Reads the schedules from files and directories.
    fn read(io: &mut Io<'_>, args: ApplyArgs) -> Result<Self, CliError> {
        Ok(Self { documents: read_all(io, &args.files)?, prune: args.label })
    }

    /// Makes the only schedule a copy of the revision that has this entity tag. The node then refuses to undo a later one.
    async fn require_version(&mut self, client: &Client, etag: &str) -> Result<(), CliError> {
        let ([schedule], []) = (&mut self.documents.schedules[..], &self.documents.resources[..]) else {
            return Err(CliError::usage("--if-match needs a single schedule, but the input has several", ""));
        };
        let (stored, current) = read_current(client, &path_of(&schedule.name)).await?;
        if current.is_none_or(|current| current.trim_matches('"') != etag.trim_matches('"')) {
            return Err(CliError::Input {
                exit: ExitStatus::Conflict,
                detail: format!("{} does not have the ETag {etag}, so nothing was changed", schedule.name),
                hint: format!("read it again with `campanile schedule get {} -o wide`", schedule.name),
            });
        }
        VERSION_FIELDS.into_iter().for_each(|field| schedule.body[field] = stored[field].clone());
        Ok(())
    }

    fn body(&self, dry_run: bool) -> String {
        self.documents.request(self.prune.as_ref(), dry_run)
    }

    /// Splits the pointer of a warning into the position of its document in the files, and the pointer to the field.
    fn locate(&self, warning: Warning) -> (String, Warning) {
        match self.documents.locate(&warning.pointer) {
            Some((source, field)) => (source, Warning { pointer: field.into(), ..warning }),
            None => (String::new(), warning),
        }
    }
}

pub(super) async fn apply(
    client: &Client,
    args: ApplyArgs,
    mode: Mode,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let mut set = ScheduleSet::read(io, args)?;
    if let Some(etag) = &mode.if_match {
        set.require_version(client, etag).await?;
    }
    if mode.dry_run {
        let changes = fetch_changes(client, &set, io).await?;
        return print_set(io, format, &changes, Values::Redacted);
    }
    if !mode.yes {
        confirm_prune(client, &set, io).await?;
    }
    let applied = send(client, &set, false, io).await?;
    // A field that a file leaves out returns to its default, which must not go unnoticed.
    for (name, fields) in &read_as::<ApplyResponse>(&applied)?.fields {
        print_field_changes(io, name, fields);
    }
    print_applied(io, format, &applied)
}

/// Applies the schedules of an import, and prints the result.
pub(crate) async fn apply_all(
    client: &Client,
    schedules: Vec<ScheduleManifest>,
    prune: Option<(String, String)>,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let set = ScheduleSet { documents: Documents { schedules, resources: Vec::new() }, prune };
    let applied = send(client, &set, false, io).await?;
    print_applied(io, Format::Table, &applied)
}

/// Returns the changes that applying the set would make.
async fn fetch_changes(client: &Client, set: &ScheduleSet, io: &mut Io<'_>) -> Result<Value, CliError> {
    send(client, set, true, io).await
}

/// Asks for confirmation if `--prune` would delete more than one schedule, and more than 10 % of those with
/// the label.
async fn confirm_prune(client: &Client, set: &ScheduleSet, io: &mut Io<'_>) -> Result<(), CliError> {
    let Some((key, value)) = &set.prune else { return Ok(()) };
    let kept: BTreeSet<&str> =
        set.documents.schedules.iter().map(|document| document.name.as_str()).collect();
    let (mut pruned, mut labelled) = (0, 0);
    let mut pages =
        client.pages(ApiRequest::get("/v1/schedules").query("label", &format!("{key}={value}")), None);
    while let Some(schedules) = pages.next().await? {
        let schedules: Vec<Summary> = read_as(&schedules.into())?;
        labelled += schedules.len();
        pruned += schedules.iter().filter(|schedule| !kept.contains(schedule.full_name().as_str())).count();
    }
    let is_few = |pruned: usize| pruned <= 1 || pruned * 10 <= labelled;
    if !is_few(pruned) {
        // Only the cluster knows which of them the set renames. If it refuses the set, the question comes first.
        let body = set.body(true);
        let client = client
            .with_timeout(client.timeout() + TIME_PER_BYTE * u32::try_from(body.len()).unwrap_or(u32::MAX));
        if let Ok(response) = client.send(&ApiRequest::post_text("/v1/apply", body, "application/json")).await
        {
            pruned = list_in(&response.body, "pruned").len();
        }
    }
    if is_few(pruned) {
        return Ok(());
    }
    let question =
        format!("--prune deletes {pruned} of the {labelled} schedules with the label {key}={value}");
    confirm_or_fail(io, question, "check them with `schedule diff`, then add --yes")
}

/// Sends the set, and rewrites the pointers of errors and warnings to positions in the files.
async fn send(client: &Client, set: &ScheduleSet, dry_run: bool, io: &mut Io<'_>) -> Result<Value, CliError> {
    let body = set.body(dry_run);
    let more_time = TIME_PER_BYTE * u32::try_from(body.len()).unwrap_or(u32::MAX);
    let client = client.with_timeout(client.timeout() + more_time);
    let request = ApiRequest::post_text("/v1/apply", body, "application/json");
    let count = set.documents.schedules.len();
    let words = |seconds| Some(format!("{count} schedules sent, waiting for the cluster: {seconds} s"));
    match with_status_line(client.send(&request), io, words).await {
        Ok(response) => {
            let ApplyResponse { warnings, .. } = read_as(&response.body)?;
            print_warnings_of_set(io, warnings.into_iter().map(|warning| set.locate(warning)).collect());
            Ok(response.body)
        }
        Err(Error::Problem(mut problem)) => {
            problem.errors.iter_mut().for_each(|error| set.documents.relocate(&mut error.pointer));
            Err(Error::Problem(problem).into())
        }
        Err(other) => Err(other.into()),
    }
}

fn print_applied(io: &mut Io<'_>, format: Format, applied: &Value) -> Result<(), CliError> {
    match format {
        Format::Json => return Ok(writeln!(io.out, "{}", ordered::json(applied)?)?),
        Format::Yaml => return Ok(write!(io.out, "{}", ordered::yaml(applied)?)?),
        Format::Jsonl => return Ok(writeln!(io.out, "{applied}")?),
        Format::Table | Format::Name => {}
    }
    let applied: &ApplyResponse = &read_as(applied)?;
    let ApplyResponse { created, changed, unchanged, pruned, renamed, .. } = applied;
    if format == Format::Table {
        for ResourceChange { resource, change, .. } in changed_resources(applied) {
            writeln!(io.out, "{} {}", shown(change), shown(resource))?;
        }
        for (to, from) in renamed {
            writeln!(io.out, "renamed {} to {}", shown(from), shown(to))?;
        }
    }
    for (change, names) in
        [("created", created), ("changed", changed), ("unchanged", unchanged), ("pruned", pruned)]
    {
        if format == Format::Table && change == "unchanged" {
            print_unchanged(io, applied);
            continue;
        }
        for name in names.iter().map(shown) {
            match format {
                Format::Name => writeln!(io.out, "{name}")?,
                _ => writeln!(io.out, "{change} {name}")?,
            }
        }
    }
    if format == Format::Table {
        print_retired(io, applied)?;
    }
    Ok(())
}

fn changed_resources(response: &ApplyResponse) -> impl Iterator<Item = &ResourceChange> {
    response.resources.iter().filter(|resource| resource.change != "unchanged")
}

fn print_unchanged(io: &mut Io<'_>, response: &ApplyResponse) {
    let count = response.unchanged.len() + response.resources.len() - changed_resources(response).count();
    let hidden = match response.warnings.iter().filter(|warning| warning.code == "not_compared").count() {
        0 => String::new(),
        hidden => format!(
            ", as far as this token can see: {} not fully compared",
            plural(hidden as u64, "document")
        ),
    };
    if count > 0 {
        io.message(&format!("{count} unchanged{hidden}"));
    }
}

/// Prints the tasks that `--prune` keeps.
fn print_retired(io: &mut Io<'_>, applied: &ApplyResponse) -> io::Result<()> {
    let mut names = applied.retired.iter().map(shown);
    names.try_for_each(|name| writeln!(io.out, "retired {name}: it stays while it is in use"))
}

/// Shows what applying the files would change. Exits with code 1 if there are changes.
pub(super) async fn diff(
    client: &Client,
    args: ApplyArgs,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let set = ScheduleSet::read(io, args)?;
    let mut dry_run = fetch_changes(client, &set, io).await?;
    ignore_missing_sources(&mut dry_run);
    print_set(io, format, &dry_run, Values::Whole)?;
    let is_changed = |resource: &Value| resource["change"] != "unchanged";
    let diffs =
        !list_in(&dry_run, "diffs").is_empty() || list_in(&dry_run, "resources").iter().any(is_changed);
    if diffs { Err(CliError::AlreadyReported(ExitStatus::Failed)) } else { Ok(()) }
}

/// Counts the schedules as unchanged that lack only the label which `import --apply` adds to the printed ones.
fn ignore_missing_sources(dry_run: &mut Value) {
    let is_missing_source = |field: &Value| {
        let is_only_label =
            || field["from"].as_object().is_some_and(|labels| labels.keys().eq([SOURCE_LABEL]));
        let is_gone = field["to"].is_null() || field["to"] == json!({});
        is_gone
            && (field["pointer"] == format!("/labels/{SOURCE_LABEL}")
                || field["pointer"] == "/labels" && is_only_label())
    };
    let Some(diffs) = dry_run["diffs"].as_array_mut() else { return };
    let is_same = |diff: &mut Value| matches!(list_in(diff, "fields"), [field] if is_missing_source(field));
    let same: Vec<Value> = diffs.extract_if(.., is_same).map(|diff| diff["schedule"].clone()).collect();
    let names: BTreeSet<_> = same.iter().map(Value::as_str).collect();
    dry_run["changed"]
        .as_array_mut()
        .into_iter()
        .for_each(|it| it.retain(|name| !names.contains(&name.as_str())));
    dry_run["unchanged"].as_array_mut().into_iter().for_each(|it| it.extend(same.clone()));
}

/// How the table view prints the values of fields.
#[derive(Clone, Copy)]
enum Values {
    /// For `diff`, which exists to show them.
    Whole,
    /// For the report of a write, which ends up in logs.
    Redacted,
}

impl Values {
    fn show(self, pointer: &str, json: &str) -> String {
        match (self, serde_json::from_str(json)) {
            (Self::Redacted, Ok(value)) => match redact(pointer, &value) {
                // The text of a payload keeps its order and its escape sequences.
                same if same == value => json.to_owned(),
                redacted => redacted.to_string(),
            },
            _ => json.to_owned(),
        }
    }
}

/// Prints the changes that a set of schedules would make.
fn print_set(io: &mut Io<'_>, format: Format, dry_run: &Value, values: Values) -> Result<(), CliError> {
    match format {
        Format::Json => writeln!(io.out, "{}", ordered::json(dry_run)?)?,
        Format::Yaml => write!(io.out, "{}", ordered::yaml(dry_run)?)?,
        Format::Jsonl => {
            let resources = list_in(dry_run, "resources").iter().filter(|it| it["change"] != "unchanged");
            resources.chain(list_in(dry_run, "diffs")).try_for_each(|diff| writeln!(io.out, "{diff}"))?;
        }
        Format::Name => {
            let diffs = read_as::<ApplyResponse>(dry_run)?.diffs;
            diffs.iter().flatten().try_for_each(|diff| writeln!(io.out, "{}", shown(&diff.schedule)))?;
        }
        Format::Table => {
            let dry_run: ApplyResponse = read_as(dry_run)?;
            changed_resources(&dry_run).try_for_each(|resource| print_resource(io, resource, values))?;
            dry_run.diffs.iter().flatten().try_for_each(|diff| print_diff(io, diff, values))?;
            print_retired(io, &dry_run)?;
            print_unchanged(io, &dry_run);
            if !dry_run.unlisted.is_empty() {
                io.message(&format!("declared by no set, and left alone: {}", joined(&dry_run.unlisted, "")));
            }
        }
    }
    Ok(())
}

/// Prints the changes that an edit of one schedule would make.
pub(super) fn print_dry_run(io: &mut Io<'_>, name: &str, dry_run: ScheduleDryRun) -> Result<(), CliError> {
    let ScheduleDryRun { change, fields, times, text, next, .. } = dry_run;
    print_diff(
        io,
        &ScheduleDiff { schedule: name.to_owned(), change, fields, times: Some(times), text, next },
        Values::Redacted,
    )
}

fn print_diff(io: &mut Io<'_>, diff: &ScheduleDiff, values: Values) -> Result<(), CliError> {
    print_fields(io, (&diff.schedule, &diff.change), &diff.fields, |pointer, json| {
        values.show(pointer, json)
    })?;
    if diff.change == "unchanged" {
        return Ok(());
    }
    if diff.change != "pruned" {
        writeln!(io.out, "    {}", shown(&diff.text))?;
    }
    print_time_changes(io, diff.times.as_ref())
}

fn print_resource(io: &mut Io<'_>, resource: &ResourceChange, values: Values) -> Result<(), CliError> {
    // Only channels have credentials, and they have the same fields as `notify` of a schedule.
    let show = |pointer: &str, json: &str| values.show(&format!("/notify{pointer}"), json);
    print_fields(io, (&resource.resource, &resource.change), &resource.fields, show)?;
    for moved in &resource.schedules {
        writeln!(io.out, "    {}", shown(&moved.schedule))?;
        print_time_changes(io, Some(&moved.times))?;
    }
    Ok(())
}

fn print_fields(
    io: &mut Io<'_>,
    (name, change): (&str, &str),
    fields: &[FieldChange],
    show: impl Fn(&str, &str) -> String,
) -> Result<(), CliError> {
    let change = shown(&change);
    let (sign, colour) = match change.as_str() {
        "created" => ("+", GREEN),
        "pruned" => ("-", RED),
        "changed" => ("~", YELLOW),
        _ => ("=", ""),
    };
    let head = format!("{sign} {} {change}", shown(&name));
    writeln!(io.out, "{}", paint(io, colour, &head))?;
    for FieldChange { pointer, from, to } in fields {
        // The values are JSON, so that strings and numbers look different.
        let line = match (&*show(pointer, &from.0), &*show(pointer, &to.0)) {
            ("", to) => format!("{pointer}: {to}"),
            (from, "") => format!("{pointer}: {from} removed"),
            (from, to) => format!("{pointer}: {from} -> {to}"),
        };
        writeln!(io.out, "    {}", escape_control(&line))?;
    }
    Ok(())
}

/// Prints the removed and added scheduled times in order.
pub(crate) fn print_time_changes(io: &mut Io<'_>, times: Option<&OccurrenceDiff>) -> Result<(), CliError> {
    let Some(OccurrenceDiff { until, added, removed, unchanged }) = times else {
        writeln!(io.out, "    scheduled times: not computed, too many schedules")?;
        return Ok(());
    };
    let mut moves = Vec::new();
    for (runs, sign, colour) in [(removed, "-", RED), (added, "+", GREEN)] {
        moves.extend(runs.iter().map(|run| (run.scheduled_at, sign, colour, shown(&run.local))));
    }
    moves.sort();
    let (removed, added) = (removed.len(), added.len());
    writeln!(
        io.out,
        "    scheduled times until {until}: {removed} removed, {added} added, {unchanged} kept"
    )?;
    for (scheduled_at, sign, colour, local) in moves.iter().take(MAX_TIMES_SHOWN) {
        let line = paint(io, colour, &format!("{sign} {scheduled_at}  {local}"));
        writeln!(io.out, "      {line}")?;
    }
    if moves.len() > MAX_TIMES_SHOWN {
        writeln!(io.out, "      … {} more", moves.len() - MAX_TIMES_SHOWN)?;
    }
    Ok(())
}

/// Colours a text only if standard output is a terminal.
fn paint(io: &Io<'_>, colour: &str, text: &str) -> String {
    if io.terminal && !colour.is_empty() { io.paint(colour, text) } else { text.to_owned() }
}
