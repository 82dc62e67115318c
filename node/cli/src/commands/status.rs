//! `campanile status`: whether jobs run and what needs attention, on one screen. The nodes group problems into
//! incidents, which this command prints.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use campanile_api::cluster::{Cluster, ClusterProblem};
use campanile_api::health::Health;
use campanile_api::incident::{Incident, Incidents};
use campanile_api::maintenance::Maintenance;
use campanile_api::missed::MissedRuns;
use campanile_api::overview::{Advisory, Overview, ScheduleCounts};
use campanile_api::page::Page;
use campanile_api::problem::Code;
use campanile_api::restore::RestoreGap;
use campanile_api::time::Rfc3339;
use campanile_api::worker::Worker;
use campanile_client::{ApiRequest, Client};
use campanile_core::model::event::BY_RESTORE;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query::health::Reason;
use clap::Args;
use serde::Serialize;
use serde_json::json;

use super::cluster::status_of_quorum;
use super::{incident, maintenance};
use crate::connection::connect;
use crate::connection::response::{Summary, has_code, read_as};
use crate::input::args::{self, Connect, Output};
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::format::{escape_control, names, plural, shown};
use crate::terminal::io::Io;
use crate::terminal::print::{Format, print_one};

/// Maximum number of unhealthy schedules that are read, and of workers in one page.
const MAX_READ: u64 = 1_000;
/// Maximum number of incidents in the table view. The other formats have all that were read.
const MAX_SHOWN: usize = 6;
/// Maximum number of schedules that a line names, and of freezes that are shown.
const MAX_NAMED: usize = 3;
/// The reason of the item for a cluster that is held after a restore.
const RESTORED: &str = "restored";

/// Arguments of `campanile status`.
#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    output: Output,
    /// Only schedules of this namespace
    #[arg(short, long, value_parser = args::segment)]
    namespace: Option<String>,
}

#[derive(Debug, Serialize)]
struct Status {
    /// `None` for a user who is limited to namespaces.
    jobs_run: Option<bool>,
    summary: String,
    /// Of the selected namespace, or of all that the user can read.
    schedules: ScheduleCounts,
    /// The active freezes. They are intended, so they change neither `jobs_run` nor the exit code.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    freezes: Vec<Maintenance>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    paused_workers: Vec<String>,
    /// The workers that fail jobs which succeed elsewhere.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    failing_workers: Vec<String>,
    /// The names that several live workers use.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    shared_worker_names: Vec<String>,
    /// For scripts, and for the table view if the node has no incidents.
    attention: Vec<Item>,
    incidents: Vec<Incident>,
    /// What raises no alert. It does not change the exit code.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    advisories: Vec<Advisory>,
    #[serde(skip)]
    more_incidents: u64,
}

impl Status {
    /// Returns true if freezes hold all schedules that are counted.
    fn is_frozen(&self) -> bool {
        let ScheduleCounts { total, frozen, .. } = self.schedules;
        let selects_all =
            |freeze: &Maintenance| freeze.window.namespace.is_none() && freeze.window.labels.is_empty();
        (total > 0 && frozen == total) || self.freezes.iter().any(selects_all)
    }
}

/// One cause, with the schedules that it holds up.
#[derive(Debug, Default, Serialize)]
struct Item {
    /// A schedule, `cluster`, or `worker NAME`.
    subject: String,
    reason: String,
    detail: String,
    /// The error line of its last run.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    since: Option<Rfc3339>,
    holds_up: Vec<String>,
    next: String,
}

impl Item {
    /// Returns the item as an incident without an id.
    fn to_incident(&self) -> Incident {
        Incident {
            subject: self.subject.clone(),
            detail: self.detail.clone(),
            error: self.error.clone(),
            since: self.since,
            schedules: self.holds_up.clone(),
            schedule_count: self.holds_up.len() as u64,
            next: vec![self.next.clone()],
            ..Incident::default()
        }
    }
}

pub(super) async fn run(args: StatusArgs, io: &mut Io<'_>) -> Result<(), CliError> {
    let namespace = args.namespace.as_deref();
    let status = read(&connect(&args.connect)?, namespace, io).await?;
    match args.output.format {
        Format::Name => status.attention.iter().try_for_each(|item| writeln!(io.out, "{}", item.subject))?,
        format => print_one(io, format, &json!(status), "", |io, _| Ok(print(io, &status, namespace)?))?,
    }
    // Scripts expect 0 for a job that is healthy or paused, even if its incident is still open. The refusing channel
    // of a namespace is the only current problem that `attention` lacks.
    let is_well = status.attention.is_empty() && status.incidents.iter().all(|it| it.kind != "channel");
    match (status.jobs_run != Some(false), is_well) {
        (true, true) => Ok(()),
        (true, false) => Err(CliError::AlreadyReported(ExitStatus::NeedsAttention)),
        (false, _) => Err(CliError::AlreadyReported(ExitStatus::Unreachable)),
    }
}

async fn read(client: &Client, namespace: Option<&str>, io: &mut Io<'_>) -> Result<Status, CliError> {
    let stale = |path| ApiRequest::get(path).query("consistency", "stale");
    let (jobs_run, summary, problems) = match status_of_quorum(client).await {
        // If no jobs run, this user sees it in the health of the schedules, or as an error of the next request.
        Err(error) if has_code(&error, Code::Forbidden) => {
            (None, "This user cannot see the nodes.".into(), Vec::new())
        }
        response => {
            let Cluster { committing, summary, problems, nodes, .. } = read_as(&response?)?;
            if nodes.iter().any(|node| node.state_check.is_some_and(|check| !check.equal)) {
                io.warn("the nodes have different data; see `campanile cluster status`");
            }
            (Some(committing), summary, problems)
        }
    };
    // Without a quorum only stale reads succeed, and with slow commits only they are quick. Otherwise read current data, so
    // that good news is never out of date.
    let is_impaired =
        jobs_run == Some(false) || problems.iter().any(|it| it.kind == ClusterProblem::JOBS_LATE);
    let get = |path| if is_impaired { stale(path) } else { ApiRequest::get(path) };
    let overview: Overview =
        read_as(&client.send(&get("/v1/overview").query_if("namespace", namespace)).await?.body)?;
    let list = |status: &str| get("/v1/schedules").query("status", status).query_if("namespace", namespace);
    let health = |schedule: Summary| Some((schedule.full_name(), *schedule.status.health?));
    let unhealthy = schedules(client, list("unhealthy")).await?.into_iter().filter_map(health).collect();
    let waiting =
        if overview.schedules.waiting > 0 { schedules(client, list("waiting")).await? } else { Vec::new() };
    // Skip what is shown elsewhere: the first line says that no jobs run, and a restore has its own item with its time.
    let is_shown = |kind: &str| ![ClusterProblem::JOBS_STOPPED, ClusterProblem::RESTORE_HELD].contains(&kind);
    let problems = problems.into_iter().filter(|problem| is_shown(&problem.kind)).map(cluster_item);
    let restore = if jobs_run == Some(true) && !is_impaired { held_restore(client).await? } else { None };
    let attention = restore
        .into_iter()
        .chain(problems)
        .chain(away_workers(&waiting))
        .chain(by_cause(&unhealthy))
        .collect();
    let freezes = if jobs_run == Some(false) {
        Vec::new()
    } else {
        active_freezes(client, get("/v1/freezes"), namespace).await?
    };
    let open: Incidents =
        read_as(&client.send(&get("/v1/incidents").query_if("namespace", namespace)).await?.body)?;
    let (paused_workers, failing_workers, shared_worker_names) = if is_impaired {
        Default::default()
    } else {
        tokio::join!(
            workers_with(client, "paused"),
            workers_with(client, "failing"),
            workers_with(client, "shared_name")
        )
    };
    let mut advisories = overview.advisories;
    if !is_impaired {
        advisories.extend(missed_runs(client, namespace, overview.at.0).await);
    }
    let Incidents { items: incidents, more: more_incidents } = open;
    Ok(Status {
        paused_workers,
        failing_workers,
        shared_worker_names,
        jobs_run,
        summary,
        schedules: overview.schedules,
        freezes,
        attention,
        incidents,
        advisories,
        more_incidents,
    })
}

/// Counts the runs of the last day that never started. It ignores errors, because the rest of the status does not need it.
async fn missed_runs(client: &Client, namespace: Option<&str>, now: Timestamp) -> Option<Advisory> {
    let after = Rfc3339(now - Span::from_secs(86_400));
    let request = ApiRequest::get("/v1/missed").query("after", &after).query("count_only", &true);
    let response = client.try_once(&request.query_if("namespace", namespace)).await.ok()?;
    let MissedRuns { missed, made_up, complete, .. } = read_as(&response.body).ok()?;
    let (count, bound) = (missed.saturating_sub(made_up), if complete { "" } else { "at least " });
    (count > 0).then(|| Advisory {
        kind: "missed_runs".into(),
        detail: format!("Missed in the last 24 hours: {bound}{}.", plural(count, "run")),
        next: "campanile report --from -1d".into(),
    })
}

/// Returns the names of the workers that have a flag of the list. It ignores errors, because they only add a detail.
async fn workers_with(client: &Client, flag: &'static str) -> Vec<String> {
    let list = || ApiRequest::get("/v1/workers").query(flag, &true).query("limit", &MAX_READ);
    let mut names = BTreeSet::new();
    let mut request = Some(list());
    while let Some(next) = request {
        let response = client.try_once(&next).await.ok();
        let Some(page) = response.and_then(|it| read_as::<Page<Worker>>(&it.body).ok()) else { break };
        names.extend(page.items.into_iter().map(|worker| worker.name));
        request = page.next_page_token.map(|token| list().query("page_token", &token));
    }
    names.into_iter().collect()
}

/// Returns the freezes that now apply to a namespace, or to any. The hold after a restore has its own item.
async fn active_freezes(
    client: &Client,
    list: ApiRequest,
    namespace: Option<&str>,
) -> Result<Vec<Maintenance>, CliError> {
    let response = client.send(&list.query("limit", "1000")).await?;
    let mut freezes = read_as::<Page<Maintenance>>(&response.body)?.items;
    freezes.retain(|freeze| freeze.state == "active" && freeze.updated_by != BY_RESTORE);
    if let Some(namespace) = namespace {
        freezes.retain(|freeze| freeze.window.namespace.as_deref().is_none_or(|own| own == namespace));
    }
    Ok(freezes)
}

async fn schedules(client: &Client, list: ApiRequest) -> Result<Vec<Summary>, CliError> {
    let (mut pages, mut all) = (client.pages(list, Some(MAX_READ)), Vec::new());
    while let Some(schedules) = pages.next().await? {
        all.extend(read_as::<Vec<Summary>>(&schedules.into())?);
    }
    Ok(all)
}

/// Returns an item if the cluster is held after a restore. Its schedules then count as held, and not as unhealthy.
async fn held_restore(client: &Client) -> Result<Option<Item>, CliError> {
    match client.send(&ApiRequest::get("/v1/restore/gap")).await {
        Err(error) if has_code(&error, Code::NotFound) => Ok(None),
        response => {
            let gap: RestoreGap = read_as(&response?.body)?;
            Ok(Some(Item {
                subject: "cluster".into(),
                reason: RESTORED.into(),
                detail: "it is held after a restore, and starts nothing until it is released".into(),
                since: Some(gap.until),
                next: "campanile cluster release".into(),
                ..Item::default()
            }))
        }
    }
}

fn cluster_item(ClusterProblem { kind, detail, .. }: ClusterProblem) -> Item {
    let next = if kind == ClusterProblem::NOTIFICATION_FAILED {
        "campanile notify ls"
    } else {
        "campanile cluster status"
    };
    Item { subject: "cluster".into(), reason: kind, detail, next: next.into(), ..Item::default() }
}

/// Returns an item for each machine that is away and that a schedule needs, also if no run is due yet.
fn away_workers(waiting: &[Summary]) -> Vec<Item> {
    let mut needed_by = BTreeMap::<&String, Vec<String>>::new();
    for schedule in waiting {
        schedule
            .status
            .away_workers
            .iter()
            .for_each(|name| needed_by.entry(name).or_default().push(schedule.full_name()));
    }
    let item = |(name, schedules): (&String, Vec<String>)| Item {
        subject: format!("worker {}", shown(name)),
        reason: Reason::WorkerAway.as_str().into(),
        detail: format!(
            "it is away, and would run {}; start it, or use `campanile worker forget`",
            names(&schedules, schedules.len() as u64, MAX_NAMED)
        ),
        next: "campanile worker ls".into(),
        ..Item::default()
    };
    needed_by.into_iter().map(item).collect()
}

/// Returns one item for each root cause, the newest first.
fn by_cause(unhealthy: &BTreeMap<String, Health>) -> Vec<Item> {
    let mut held_up = BTreeMap::<&String, Vec<String>>::new();
    for name in unhealthy.keys() {
        let mut chain = vec![name];
        while let Some(cause) = &unhealthy[chain[chain.len() - 1]].cause
            && unhealthy.contains_key(cause)
            && !chain.contains(&cause)
        {
            chain.push(cause);
        }
        held_up.entry(chain[chain.len() - 1]).or_default().extend((chain.len() > 1).then(|| name.clone()));
    }
    let item = |(name, holds_up): (&String, Vec<String>)| {
        let Health { reason, detail, error, since, .. } = unhealthy[name].clone();
        let (reason, detail) = (reason.unwrap_or_default(), detail.unwrap_or_default());
        Item {
            subject: name.clone(),
            reason,
            detail,
            error,
            since,
            holds_up,
            next: unhealthy[name].next_command(name),
        }
    };
    let mut items: Vec<Item> = held_up.into_iter().map(item).collect();
    items.sort_by_key(|item| Reverse(item.since.map(|since| since.0)));
    items
}

fn print(io: &mut Io<'_>, status: &Status, namespace: Option<&str>) -> std::io::Result<()> {
    let verdict = match status.jobs_run {
        Some(true) if status.attention.iter().any(|item| item.reason == RESTORED) => "No jobs start.",
        Some(true) | None if status.is_frozen() => "Jobs are frozen.",
        Some(true) if status.attention.iter().any(|item| item.reason == ClusterProblem::JOBS_LATE) => {
            "Jobs run late."
        }
        Some(true) => "Jobs run.",
        Some(false) => "No jobs run.",
        None => "The cluster has a quorum.",
    };
    let first = io.wrapped(&format!("{verdict} {}", escape_control(&status.summary)));
    writeln!(io.out, "{first}")?;
    let ScheduleCounts { total, unhealthy, held, .. } = status.schedules;
    if status.jobs_run != Some(false) {
        let healthy = total.saturating_sub(unhealthy + held);
        writeln!(io.out, "Schedules: {healthy} healthy, {unhealthy} unhealthy, {held} held.")?;
        print_freezes(io, &status.freezes)?;
        print_workers(io, status)?;
        writeln!(io.out)?;
        if status.attention.is_empty() && status.incidents.is_empty() && status.advisories.is_empty() {
            writeln!(io.out, "Nothing needs attention.")?;
        }
    } else {
        writeln!(io.out, "  $ campanile cluster status\n")?;
    }
    let (incidents, list) = if status.incidents.is_empty() {
        (status.attention.iter().map(Item::to_incident).collect::<Vec<_>>(), "schedule ls --status unhealthy")
    } else {
        (status.incidents.clone(), "incident ls")
    };
    // A suggested command must not dismiss more than the user has seen.
    let scope = namespace.map(|namespace| format!(" --namespace {namespace}")).unwrap_or_default();
    incidents.iter().take(MAX_SHOWN).try_for_each(|it| incident::print(io, it, &scope, MAX_NAMED))?;
    let more = incidents.len().saturating_sub(MAX_SHOWN) as u64 + status.more_incidents;
    if more > 0 {
        writeln!(io.out, "and {more} more\n  $ campanile {list}{scope}")?;
    }
    for Advisory { detail, next, .. } in status.advisories.iter().filter(|_| status.jobs_run != Some(false)) {
        let detail = io.wrapped(&io.local_times(&escape_control(detail)));
        writeln!(io.out, "{detail}\n  $ {}", shown(next))?;
    }
    Ok(())
}

fn print_freezes(io: &mut Io<'_>, freezes: &[Maintenance]) -> std::io::Result<()> {
    for freeze in freezes.iter().take(MAX_NAMED) {
        let until = io.short_time(freeze.window.until.0);
        let schedules = maintenance::selected(freeze);
        let line = io.wrapped(&format!(
            "The freeze {} holds {schedules} schedules until {until}.",
            shown(&freeze.name)
        ));
        writeln!(io.out, "{line}")?;
    }
    if freezes.len() > MAX_NAMED {
        writeln!(io.out, "and {} more\n  $ campanile freeze ls", freezes.len() - MAX_NAMED)?;
    }
    Ok(())
}

fn print_workers(io: &mut Io<'_>, status: &Status) -> std::io::Result<()> {
    for (workers, before, after) in [
        (&status.paused_workers, "Paused workers", " `campanile worker resume NAME` ends a pause."),
        (
            &status.failing_workers,
            "Workers that fail jobs which succeed elsewhere",
            " They are served last. `campanile firing ls --worker NAME` lists their runs, and `campanile worker pause NAME` \
             takes one out of service.",
        ),
        (
            &status.shared_worker_names,
            "Several workers have the same name",
            " They count as one: give each its own with --name.",
        ),
    ] {
        if !workers.is_empty() {
            let line = io.wrapped(&escape_control(&format!(
                "{before}: {}.{after}",
                names(workers, workers.len() as u64, MAX_NAMED)
            )));
            writeln!(io.out, "{line}")?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_stands_for_what_it_holds_up() {
        let unhealthy = [
            ("a/alone", "of_a_later_release", None),
            ("a/load", "key_held", Some("z/dump")),
            ("a/report", "upstream", Some("a/load")),
            ("a/waits", "upstream", Some("a/paused")),
            ("z/dump", "stuck", None),
        ];
        let unhealthy = unhealthy.map(|(name, reason, cause)| {
            let (reason, cause) = (Some(reason.to_owned()), cause.map(str::to_owned));
            (name.to_owned(), Health { reason, cause, ..Health::of(None, None) })
        });
        let line = |item: &Item| format!("{} [{}] {}", item.subject, item.holds_up.join(" "), item.next);
        assert_eq!(
            by_cause(&unhealthy.into()).iter().map(line).collect::<Vec<_>>(),
            [
                "a/alone [] campanile schedule get a/alone",
                "a/waits [] campanile schedule get a/paused",
                "z/dump [a/load a/report] campanile schedule get z/dump",
            ]
        );
    }
}
