//! `campanile freeze` and `campanile silence`: maintenance windows that hold schedules, or mute their alerts.

use std::path::PathBuf;

use campanile_api::maintenance::Maintenance;
use campanile_api::page::Page;
use campanile_api::problem::Code;
use campanile_api::time::Rfc3339;
use campanile_api::upcoming::Upcoming;
use campanile_client::{ApiRequest, Client, Error};
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::maintenance::MaintenanceKind;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::parse_timestamp;
use clap::{Arg, ArgGroup, Args, Command, Subcommand};
use serde_json::{Value, json};

use super::update::{retry_on_conflict, unchanged};
use crate::connection::response::read_as;
use crate::connection::{connect, print_list, remove_each};
use crate::input::args::{self, RemoteArgs};
use crate::input::manifest::read_object;
use crate::input::time_args::TimeText;
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::format::{key_values, optional, plural, shown};
use crate::terminal::io::Io;
use crate::terminal::print::{Format, print_typed};
use crate::terminal::table::{Column, TableSpec};

/// Subcommands of `campanile freeze` and `campanile silence`.
#[derive(Debug, Subcommand)]
pub(super) enum MaintenanceCommand {
    /// List freezes that are planned, active or recently ended
    #[command(visible_alias = "list")]
    Ls,
    /// Create or update a freeze; flags that you leave out keep their values
    Put(Box<MaintenancePutArgs>),
    /// End and delete freezes
    #[command(visible_alias = "delete")]
    Rm {
        /// Names of the windows to delete
        #[arg(required = true, value_name = "NAME", value_parser = args::segment)]
        names: Vec<String>,
    },
}

/// Adapts the help of a subcommand, which is written for freezes, to silences.
pub(super) fn describe_for_silences(command: Command) -> Command {
    let about = command.get_about().map(|about| about.to_string().replace("freeze", "silence"));
    let adapt = |arg: Arg| match arg.get_id().as_str() {
        "times" => arg.hide(true),
        "schedule" => arg.hide(false),
        _ => arg,
    };
    command.about(about.unwrap_or_default()).mut_args(adapt)
}

const COLUMNS: &[Column<Maintenance>] = &[
    Column::new("NAME", |it: &Maintenance| shown(&it.name)),
    Column::new("STATE", |it: &Maintenance| shown(&it.state)),
    Column::new("SCHEDULES", selected),
    Column::new("FROM {zone}", |it: &Maintenance| optional(it.window.from)).minor(3),
    Column::new("UNTIL {zone}", |it: &Maintenance| shown(&it.window.until)),
    Column::new("BY", |it: &Maintenance| shown(&it.updated_by)).minor(1),
    Column::new("NOTE", |it: &Maintenance| shown(&it.window.note)).minor(2).prose(),
];
/// Maximum number of schedules that are named for one outcome.
const MAX_NAMED: usize = 20;

static FREEZES: TableSpec<Maintenance> =
    TableSpec { plural: "freezes", columns: COLUMNS, name: |it| shown(&it.name) };
static SILENCES: TableSpec<Maintenance> =
    TableSpec { plural: "silences", columns: COLUMNS, name: |it| shown(&it.name) };

/// Arguments of `put`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("end").args(["until", "length", "file"]))]
pub(super) struct MaintenancePutArgs {
    /// Name of the window. If your token is limited to namespaces, prefix it with one of them, such as shop.migration
    #[arg(value_name = "NAME", value_parser = args::segment)]
    name: String,
    /// Select the schedules of this namespace
    #[arg(short, long, value_parser = args::segment)]
    namespace: Option<String>,
    /// Select the schedules with this label (repeatable; all must match)
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = args::pair)]
    label: Vec<(String, String)>,
    /// Select only this schedule, given as NAMESPACE/NAME
    #[arg(long, hide = true, value_name = "NAME", value_parser = args::name)]
    #[arg(conflicts_with_all = ["namespace", "label", "all", "file"])]
    schedule: Option<ScheduleName>,
    /// Select all schedules
    #[arg(long, conflicts_with_all = ["namespace", "label"])]
    all: bool,
    /// Start of the window. HH:MM means its next occurrence, or its most recent one if the window is already active
    /// [default: now]
    #[arg(long, value_name = "TIME", value_parser = TimeText::parse)]
    from: Option<TimeText>,
    /// End of the window. HH:MM means its first occurrence after the start
    #[arg(long, value_name = "TIME", value_parser = TimeText::parse)]
    until: Option<TimeText>,
    /// Length of the window, such as 2h; counted from now if the window is active and --from is left out
    #[arg(long = "for", value_name = "DURATION", value_parser = args::span)]
    length: Option<Span>,
    /// Allow a later --from for an active window, which ends it now and reopens it then
    #[arg(long)]
    postpone: bool,
    /// What happens to the runs that are due during a freeze: skip them, run each schedule once at the end, or apply
    /// the catch-up policy of each schedule [default: once]
    #[arg(long, value_name = "CHOICE", value_parser = ["skip", "once", "catch-up"])]
    times: Option<String>,
    /// Reason for the window, shown in lists
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
    /// YAML or JSON file with namespace, labels, from, until and note; `-` reads standard input
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["namespace", "label", "from", "note", "times"])]
    file: Option<PathBuf>,
}

pub(super) async fn run(
    kind: MaintenanceKind,
    args: RemoteArgs<MaintenanceCommand>,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let (client, format) = (connect(&args.connect)?, args.output.format);
    let table = if kind == MaintenanceKind::Freeze { &FREEZES } else { &SILENCES };
    let list = format!("/v1/{}", table.plural);
    match args.command {
        MaintenanceCommand::Ls => print_list(&client, ApiRequest::get(list), None, table, format, io).await,
        MaintenanceCommand::Put(put) => put_window(&client, kind, &list, &put, format, io).await,
        MaintenanceCommand::Rm { names } => {
            let all = read_all(&client, &list).await?;
            let exists = |name: &String| all.iter().any(|window| window.name == *name);
            if let Some(name) = names.iter().find(|name| !exists(name)) {
                let kind = kind.as_str();
                let (detail, hint) =
                    (format!("there is no {kind} {name}"), format!("`campanile {kind} ls` lists them"));
                return Err(CliError::Input { exit: ExitStatus::NotFound, detail, hint });
            }
            remove_each(
                &client,
                &names,
                |name| format!("{list}/{name}"),
                format,
                io,
                |name| format!("deleted {name}"),
            )
            .await
        }
    }
}

/// Returns all freezes or all silences. One page is enough, because a cluster has at most a few hundred.
pub(super) async fn read_all(client: &Client, list: &str) -> Result<Vec<Maintenance>, CliError> {
    let page = client.send(&ApiRequest::get(list).query("limit", "1000")).await?.body;
    Ok(read_as::<Page<Maintenance>>(&page)?.items)
}

/// Returns the name and the time of a window.
pub(super) fn describe(Maintenance { name, window, .. }: &Maintenance) -> String {
    format!("{} from {} until {}", shown(name), optional(window.from), window.until)
}

/// Describes the schedules that a window selects.
pub(super) fn selected(Maintenance { window, .. }: &Maintenance) -> String {
    match (&window.namespace, key_values(&window.labels).as_str()) {
        (None, "") => "all".to_owned(),
        (None, labels) => labels.to_owned(),
        (Some(namespace), labels) => {
            let name = window.schedule.as_ref().map_or_else(|| "*".to_owned(), shown);
            format!("{}/{name} {labels}", shown(namespace)).trim_end().to_owned()
        }
    }
}

/// Changes only the fields that the user names, and prints the effect. `list` is the path of all windows of this kind.
async fn put_window(
    client: &Client,
    kind: MaintenanceKind,
    list: &str,
    args: &MaintenancePutArgs,
    format: Format,
    io: &mut Io<'_>,
) -> Result<(), CliError> {
    let file = args.file.as_ref().map(|file| read_object(io, file)).transpose()?;
    let now = io.now;
    let (old, after) = retry_on_conflict(async || {
        let stored = read_all(client, list).await?.into_iter().find(|window| window.name == args.name);
        let condition = unchanged(stored.as_ref().map(|window| &*window.etag));
        // A window that has ended passes none of its fields on to a new one of the same name.
        let old = stored.filter(|window| window.state != "ended");
        let named = file.clone().unwrap_or_else(|| body_from_flags(args, old.as_ref(), now));
        let request =
            ApiRequest::put(format!("{list}/{}", args.name), complete(named, args, old.as_ref(), now)?);
        Ok((old, client.send(&request.precondition(condition)).await?.body))
    })
    .await?;
    let line = |window: &Maintenance| format!("{} for {}", describe(window), selected(window));
    print_typed(io, format, &after, &args.name, |io, window| {
        let line = io.local_times(&line(&window));
        Ok(writeln!(io.out, "{} {line}", kind.as_str())?)
    })?;
    if let Some(old) = old {
        io.message(&format!("it was {}: {}", old.state, line(&old)));
    }
    print_effect(client, kind, read_as(&after)?, io).await;
    if kind == MaintenanceKind::Freeze && args.all {
        io.message(
            "note: --all also holds any heartbeat to an external monitor (dead man's switch); pause that monitor, or \
             select with --namespace or --label",
        );
    }
    Ok(())
}

/// Returns the fields that the flags name.
fn body_from_flags(args: &MaintenancePutArgs, old: Option<&Maintenance>, now: Timestamp) -> Value {
    let end =
        |start| args.until.as_ref().map(|until| until.next_from(start)).or(args.length.map(|it| start + it));
    let from = args.from.as_ref().map(|from| {
        // If the command that planned an active window for 22:00 is repeated at 23:00, it still means tonight.
        let continues =
            |last: &Timestamp| is_active(old) && !args.postpone && end(*last).is_none_or(|end| end > now);
        Some(from.last()).filter(continues).unwrap_or_else(|| from.next_from(now))
    });
    let planned = old.and_then(|old| old.window.from).map_or(now, |from| from.0.max(now));
    let until = end(from.unwrap_or(planned));
    let mut body = json!({ "note": args.note, "from": from.map(Rfc3339), "until": until.map(Rfc3339) });
    if let Some(times) = &args.times {
        body["catch_up"] = (times != "skip").into();
        if times == "once" {
            body["run_once"] = true.into();
        }
    }
    if args.namespace.is_some() || !args.label.is_empty() {
        (body["namespace"], body["labels"]) = (json!(args.namespace), args.label.iter().cloned().collect());
    }
    if let Some(schedule) = &args.schedule {
        body["namespace"] = schedule.namespace().into();
        body["schedule"] = schedule.name().into();
    }
    body
}

/// Fills in the fields that the user left out from the old window. Fails if the result would hold more or less than the
/// user asked for.
fn complete(
    mut body: Value,
    args: &MaintenancePutArgs,
    old: Option<&Maintenance>,
    now: Timestamp,
) -> Result<Value, CliError> {
    let from = body["from"].as_str().and_then(parse_timestamp);
    if is_active(old) && !args.postpone && from.is_some_and(|from| from > now) {
        let detail = format!("{} is active, and a later start would end it now", args.name);
        return Err(CliError::usage(detail, "leave out the start, use another name, or add --postpone"));
    }
    let names_selection = args.all || body.get("namespace").or(body.get("labels")).is_some();
    let is_narrow =
        !body["namespace"].is_null() || !(body["labels"].is_null() || body["labels"] == json!({}));
    if is_narrow == args.all && (names_selection || old.is_none()) {
        return Err(CliError::usage(
            "it is not clear which schedules to select",
            "name a namespace or labels, or else add --all",
        ));
    }
    if let Some(old) = old.map(|old| json!(old.window)) {
        let selection = ["namespace", "schedule", "labels"]
            .into_iter()
            .filter(|field| !names_selection && old.get(field).is_some());
        let names_rule = body.get("catch_up").or(body.get("run_once")).is_some();
        let rule =
            ["catch_up", "run_once"].into_iter().filter(|field| !names_rule && old.get(field).is_some());
        for field in selection.chain(["note", "from", "until"]).chain(rule) {
            if body[field].is_null() {
                body[field] = old[field].clone();
            }
        }
    }
    if body["until"].is_null() && args.file.is_none() {
        return Err(CliError::usage(format!("{} needs an end", args.name), "add --for 2h, or --until 06:00"));
    }
    Ok(body)
}

fn is_active(window: Option<&Maintenance>) -> bool {
    window.is_some_and(|window| window.state == "active")
}

/// Prints which schedules and runs the window affects. The change is already stored, so an error here is only a
/// warning.
async fn print_effect(client: &Client, kind: MaintenanceKind, new: Maintenance, io: &mut Io<'_>) {
    let (Maintenance { state, window, .. }, is_freeze) = (new, kind == MaintenanceKind::Freeze);
    if let (Some(namespace), Some(name)) = (&window.namespace, &window.schedule) {
        let name = format!("{namespace}/{name}");
        return match client.send(&ApiRequest::get(format!("/v1/schedules/{name}"))).await {
            Ok(_) => io.message(&format!("it is {state}, and mutes 1 schedule")),
            Err(Error::Problem(problem)) if problem.code == Code::NotFound.as_str() => {
                io.warn(&format!("it is {state}, but there is no schedule {}; check the name", shown(&name)))
            }
            Err(_) => io.warn(&format!("it is {state}, but its schedule cannot be read")),
        };
    }
    let rule = match (window.catch_up == Some(true), window.run_once) {
        (false, _) => "skip",
        (true, false) => "catch_up",
        (true, true) => "run_once",
    };
    let request = ApiRequest::get("/v1/upcoming").query_if("from", window.from).query("to", &window.until);
    let request =
        request.query_if("namespace", window.namespace).query_if("freeze", is_freeze.then_some(rule));
    let request = window
        .labels
        .iter()
        .fold(request, |request, (key, value)| request.query("label", &format!("{key}={value}")));
    let upcoming =
        client.send(&request).await.ok().and_then(|response| read_as::<Upcoming>(&response.body).ok());
    let Some(Upcoming { schedules, times, frozen, .. }) = upcoming else {
        return io
            .warn(&format!("it is {state}, but its schedules cannot be counted; see `campanile agenda`"));
    };
    let times = times.max(frozen.iter().map(|it| it.late + it.skipped).sum());
    let (held, times) = (plural(schedules, "schedule"), plural(times, "scheduled time"));
    match (schedules, is_freeze) {
        (0, _) => {
            io.warn(&format!("it is {state}, but selects no schedule; check the namespace and the labels"))
        }
        (_, false) => io.message(&format!("it is {state}, and mutes {held}")),
        (_, true) => io.message(&format!("it is {state}, and holds {held} with {times}")),
    }
    print_outcome(io, "run late, at its end", frozen.iter().map(|it| (&it.schedule, it.late)));
    print_outcome(io, "skipped", frozen.iter().map(|it| (&it.schedule, it.skipped)));
    if !window.run_once && frozen.iter().any(|it| it.late == 0) {
        io.message("with --times once, each of them would run once at its end");
    }
}

/// Names the schedules that have some times with an outcome.
fn print_outcome<'a>(io: &mut Io<'_>, outcome: &str, all: impl Iterator<Item = (&'a String, u64)>) {
    let line = |(name, count)| format!("  {}  {}", shown(name), plural(count, "run"));
    let mut lines: Vec<String> = all.filter(|(_, count)| *count > 0).map(line).collect();
    if lines.len() > MAX_NAMED {
        let more = lines.split_off(MAX_NAMED).len();
        lines.push(format!("  and {more} more; see `campanile agenda`"));
    }
    if !lines.is_empty() {
        io.message(&format!("{outcome}:\n{}", lines.join("\n")));
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::input::time_args;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: MaintenancePutArgs,
    }

    /// Returns the window that a line asks for at 23:00 on the 9th, or its error. The old one ends at 02:00.
    fn put(old_from: Option<&str>, flags: &str, file: Option<Value>) -> String {
        let now = parse_timestamp("2027-01-09T23:00:00Z").expect("a time");
        time_args::set_clock(now, "UTC");
        let old = old_from.map(|from| {
            let state = if from < "23" { "active" } else { "planned" };
            let (from, until) = (format!("2027-01-09T{from}:00Z"), "2027-01-10T02:00:00Z");
            let old = json!({ "name": "a", "state": state, "updated_by": "", "namespace": "db", "note": "why", "from": from, "until": until });
            read_as::<Maintenance>(&old).expect("a window")
        });
        let Line { args } = Line::parse_from(format!("put a {flags}").split_whitespace());
        match complete(
            file.unwrap_or_else(|| body_from_flags(&args, old.as_ref(), now)),
            &args,
            old.as_ref(),
            now,
        ) {
            Ok(body) => ["namespace", "note", "from", "until"]
                .map(|it| body[it].as_str().unwrap_or("-"))
                .join(" ")
                .replace("2027-01-", "")
                .replace(":00Z", ""),
            Err(error) => format!("{error:?}"),
        }
    }

    #[test]
    fn what_is_left_out_stays_and_an_active_window_does_not_end_by_accident() {
        let (active, planned) = (Some("22:00"), Some("23:30"));
        for (old, flags, expected) in [
            (active, "-n db --from 22:00 --for 6h", "db why 09T22:00 10T04:00"),
            (active, "--for 6h", "db why 09T22:00 10T05:00"),
            (active, "--note new", "db new 09T22:00 10T02:00"),
            (active, "--all", "- why 09T22:00 10T02:00"),
            (active, "--from 08:00 --for 1h", "would end it now"),
            (active, "--from +1h", "would end it now"),
            (active, "--from 22:00 --for 1h --postpone", "db why 10T22:00 10T23:00"),
            (planned, "--for 1h", "db why 09T23:30 10T00:30"),
            (planned, "--from now -n shop", "shop why 09T23:00 10T02:00"),
            (None, "--all --from 2027-01-20T22:00 --until 02:00", "- - 20T22:00 21T02:00"),
            (None, "--all --from +1h --until +2h", "- - 10T00:00 10T01:00"),
            (None, "--for 1h", "--all"),
            (None, "--all", "needs an end"),
        ] {
            let found = put(old, flags, None);
            assert!(found.contains(expected), "{old:?} {flags}: {found}");
        }
    }

    #[test]
    fn a_silence_keeps_its_schedule_until_another_selection_is_named() {
        let old = json!({
            "name": "a", "state": "active", "updated_by": "", "namespace": "db", "schedule": "dump",
            "until": "2027-01-10T02:00:00Z",
        });
        let old: Maintenance = read_as(&old).expect("a window");
        assert_eq!(selected(&old), "db/dump");
        for (flags, expected) in [
            ("--note new", json!(["db", "dump"])),
            ("--schedule shop/mail", json!(["shop", "mail"])),
            ("-n db", json!(["db", null])),
        ] {
            let Line { args } = Line::parse_from(format!("put a {flags}").split_whitespace());
            let named = body_from_flags(&args, Some(&old), Timestamp::EPOCH);
            let body = complete(named, &args, Some(&old), Timestamp::EPOCH).expect("a window");
            assert_eq!(json!([body["namespace"], body["schedule"]]), expected, "{flags}");
        }
    }

    #[test]
    fn a_file_selects_all_schedules_only_with_the_flag() {
        for old in [None, Some("22:00")] {
            for file in [json!({ "namespace": null }), json!({ "labels": {} })] {
                assert!(put(old, "-f x", Some(file.clone())).contains("not clear"));
                assert!(put(old, "-f x --all", Some(file)).starts_with("- "));
            }
            assert!(put(old, "-f x --all", Some(json!({ "namespace": "db" }))).contains("not clear"));
        }
    }
}
