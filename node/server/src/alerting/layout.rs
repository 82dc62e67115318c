//! Writes the subject and the text of a message, for a narrow screen. The events of an incident share a section.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use campanile_api::cluster::ClusterProblem;
use campanile_api::notify::{NotifyEvent, NotifyMessage};
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::cron::local_text;
use campanile_core::state::problem;

use super::{advice, incident_url};
use crate::history::text::{printable, printable_lines, shortened};

/// Maximum number of sections with details, and of events with their runs.
pub(super) const DETAILED: usize = 10;
/// Maximum length of a cause in a subject, and of a command, in characters.
const MAX_LINE: usize = 200;
/// Maximum length of a description, in characters.
const MAX_DESCRIPTION: usize = 500;
/// Maximum number of lines of output in an alert.
const OUTPUT_LINES: usize = 20;
/// Maximum number of schedules or machines that one line names.
const NAMED: usize = 3;

/// The kinds of events, the worst first. The cluster and its machines can be the cause of everything else.
const RANKS: [&str; 15] = [
    "cluster_problem",
    "worker_away",
    "failed",
    "waiting",
    "missing",
    REFUSED,
    "skipped",
    "slow",
    FLAPPING,
    "late",
    "output",
    "cluster_recovered",
    "recovered",
    "served",
    "caught_up",
];
const FLAPPING: &str = "flapping";
/// A notification channel that refuses alerts is a problem of the cluster, but stops no job.
const REFUSED: &str = "refused";

/// One event, or several with the same cause. Each channel has its own markup for the parts.
#[derive(Debug, Default)]
pub(super) struct Section {
    /// What has happened: `billing/invoice-run failed 3 times`.
    pub(super) title: String,
    /// Why. It can be any text that a job has printed.
    pub(super) cause: Option<String>,
    /// Labels and values, such as the command.
    pub(super) facts: Vec<(&'static str, String)>,
    /// The schedules of a shared cause, the first ones with their commands.
    pub(super) members: Vec<String>,
    /// What the job has printed.
    pub(super) output: Option<String>,
    /// Command lines.
    pub(super) next: Vec<String>,
    /// The id of the incident, while that is open.
    pub(super) incident: Option<String>,
    /// The number of its events.
    pub(super) events: usize,
}

/// Returns the position of an event in a message. A stop of all jobs precedes the problems that cause it.
pub(super) fn rank(event: &NotifyEvent) -> (usize, bool) {
    let stops = [ClusterProblem::JOBS_STOPPED, ClusterProblem::RESTORE_HELD, problem::ClusterProblem::OUTAGE];
    let stops_all = event.problem_kind.as_deref().is_some_and(|kind| stops.contains(&kind));
    (RANKS.iter().position(|kind| *kind == class(event)).unwrap_or(RANKS.len()), !stops_all)
}

/// Puts the events of a section side by side. Within a rank, the section with the most events comes first.
pub(super) fn by_incident(events: Vec<NotifyEvent>) -> Vec<NotifyEvent> {
    let mut groups: BTreeMap<_, (usize, Vec<NotifyEvent>)> = BTreeMap::new();
    for (position, event) in events.into_iter().enumerate() {
        let cause = section_key(&event).ok_or(position);
        groups.entry((rank(&event), cause)).or_insert((position, Vec::new())).1.push(event);
    }
    let mut groups: Vec<_> = groups.into_values().collect();
    groups.sort_by_key(|(position, events)| (rank(&events[0]), Reverse(events.len()), *position));
    groups.into_iter().flat_map(|(_, events)| events).collect()
}

/// Returns the worst news, and then counts the rest: `worker db-1 is away; 2 failed, 3 recovered`.
pub(super) fn subject(events: &[NotifyEvent]) -> String {
    let events = shown(events);
    let mut classes = events.chunk_by(|one, other| class(one) == class(other));
    let Some(worst @ [first, ..]) = classes.next() else { return String::new() };
    let same_cause = worst.chunk_by(|one, other| share_section(one, other)).next().unwrap_or(worst);
    let brief = |cause: String| first.summary.as_deref().map_or(cause, one_line);
    let lead = match (first.kind.as_str(), worst.len() - same_cause.len()) {
        ("output", _) => {
            let command = first.command.as_ref().or(first.url.as_ref());
            return format!("Output of {}{}", first.schedule, after_colon(command.map(|it| one_line(it))));
        }
        (_, 0) => headline(&section(worst), brief),
        ("cluster_problem" | "cluster_recovered" | "worker_away", more) => {
            format!("{} (and {more} more)", headline(&section(same_cause), brief))
        }
        _ => format!(
            "{} schedules {}: {}",
            worst.len(),
            verb(first),
            names(worst.iter().map(|it| &it.schedule))
        ),
    };
    let is_of_one = events.iter().all(|event| event.schedule == first.schedule && event.problem.is_none());
    let count = |same: &[&NotifyEvent]| match is_of_one || class(same[0]) == REFUSED {
        true => verb(same[0]).to_owned(),
        false if is_about_workers(same[0]) => section(same).title,
        false => format!("{} {}", same.len(), verb(same[0])),
    };
    let others: Vec<String> = classes.map(count).collect();
    if others.is_empty() { lead } else { format!("{lead}; {}", others.join(", ")) }
}

/// Returns the sections of a message.
pub(super) fn sections(message: &NotifyMessage) -> Vec<Section> {
    let is_resolved = |event: &NotifyEvent| message.events.iter().any(|end| resolves(end, event));
    let of_group = |same: &[&NotifyEvent]| match is_resolved(same[0]) {
        true => Section {
            facts: vec![("State", "resolved".into())],
            next: Vec::new(),
            incident: None,
            ..section(same)
        },
        false => section(same),
    };
    shown(&message.events).chunk_by(|one, other| share_section(one, other)).map(of_group).collect()
}

/// Returns the section of events with the same cause, at least one.
pub(super) fn section(same: &[&NotifyEvent]) -> Section {
    let first = same[0];
    let machines: BTreeSet<&String> = same.iter().filter_map(|event| event.machine.as_ref()).collect();
    let machine = (!machines.is_empty()).then(|| ("Machine", one_line(&names(machines.into_iter()))));
    let note =
        first.flapping.then(|| ("Flapping", "it stays one open problem until it is stable".to_owned()));
    let mut section = Section {
        title: title(same),
        cause: cause(first),
        next: next_steps(same),
        incident: first.incident.clone().filter(|_| !first.next.is_empty()),
        events: same.len(),
        ..Section::default()
    };
    if same.len() > 1 {
        let member = |(position, event): (usize, &&NotifyEvent)| {
            let target = target(event).filter(|_| position < DETAILED && first.kind == "failed");
            format!("{}{}", event.schedule, after_colon(target.map(|(_, target)| target)))
        };
        section.members = same.iter().enumerate().map(member).collect();
        section.facts = machine.filter(|_| !first.next.is_empty()).into_iter().chain(note).collect();
    } else if !first.next.is_empty() || first.output.is_some() {
        let attempts = first.firing.as_ref().map(|firing| firing.attempts.len()).filter(|count| *count > 1);
        let facts = [
            first.error.as_ref().filter(|_| first.kind != "failed").map(|error| ("Error", error.clone())),
            target(first),
            machine,
            scheduled_at(first).map(|at| ("Scheduled", at)),
            attempts.map(|count| ("Attempts", count.to_string())),
            first.in_a_row.map(|count| ("Failures in a row", count.to_string())),
            note,
        ];
        section.facts = facts.into_iter().flatten().collect();
        section.output = output(first);
    }
    if !first.next.is_empty() {
        let descriptions: BTreeSet<&String> =
            same.iter().filter_map(|event| event.description.as_ref()).collect();
        let line = |text: &String| shortened(&printable_lines(text).join(" "), MAX_DESCRIPTION);
        section.facts.extend(descriptions.into_iter().take(NAMED).map(|text| ("Description", line(text))));
    }
    section
}

/// Returns the commands of the first event. Several failures are run again together, and name a worker only if they share it.
fn next_steps(same: &[&NotifyEvent]) -> Vec<String> {
    let first = same[0];
    let can_rerun = same.len() > 1 && same.iter().all(|event| event.rerun.is_some());
    let (true, Some(firing), Some(incident)) = (can_rerun, &first.rerun, &first.incident) else {
        return first.next.clone();
    };
    let pause = advice::pause_failing_worker(first).filter(|_| !common_workers(same).is_empty());
    let rerun = advice::rerun(incident, same.iter().map(|event| event.schedule.as_str()));
    pause.into_iter().chain([advice::logs(firing), rerun]).collect()
}

/// Returns the workers that each of these events is about, or none if they differ.
fn common_workers<'a>(same: &[&'a NotifyEvent]) -> &'a [String] {
    let names = &same[0].workers;
    if same.iter().all(|event| event.workers == *names) { names } else { &[] }
}

/// Returns a section in one line, such as `billing/invoice-run failed 3 times: exit code 1`. `quote` gets the cause.
pub(super) fn headline(section: &Section, quote: impl Fn(String) -> String) -> String {
    format!("{}{}", section.title, after_colon(section.cause.as_deref().map(one_line).map(quote)))
}

/// Returns the message as plain text.
pub(super) fn text(message: &NotifyMessage) -> String {
    let (mut lines, mut sections) = (Vec::new(), sections(message));
    let is_output = message.events.first().is_some_and(|event| event.output.is_some());
    let listed = if is_output { Vec::new() } else { sections.split_off(sections.len().min(DETAILED)) };
    for Section { title, cause, facts, members, output, next, incident, .. } in sections {
        let facts = facts.into_iter().map(|(label, value)| format!("{label}: {value}"));
        if is_output {
            // As in cron's mail, the output is the message.
            lines.extend(output.into_iter().chain([String::new(), title]).chain(facts));
        } else {
            lines.extend([title].into_iter().chain(cause).chain(facts));
            lines.extend(members.into_iter().map(|member| format!("- {member}")));
            lines.extend(incident.map(|id| format!("Incident: {}", incident_reference(message, &id))));
            lines.extend(output.map(|output| format!("Output:\n> {}", output.replace('\n', "\n> "))));
            lines.extend((!next.is_empty()).then(|| format!("Next:\n{}", next.join("\n"))));
        }
        lines.push(String::new());
    }
    lines.extend(listed.iter().map(|section| headline(section, |cause| cause)));
    lines.extend((message.more > 0).then(|| format!("and {} more", message.more)));
    lines.extend((!listed.is_empty() || message.more > 0).then(String::new));
    lines.extend(message.notes.iter().cloned().chain((!message.notes.is_empty()).then(String::new)));
    lines.push(footer(message));
    lines.join("\n")
}

/// Returns the address of an incident, or the command that shows it if other machines cannot open the dashboard.
fn incident_reference(message: &NotifyMessage, id: &str) -> String {
    message.url.as_deref().map_or_else(|| format!("campanile incident get {id}"), |url| incident_url(url, id))
}

pub(super) fn footer(message: &NotifyMessage) -> String {
    let url = message.url.as_deref().map(|url| format!("{url}\n")).unwrap_or_default();
    format!("Campanile cluster {}\n{url}", message.cluster)
}

/// Returns the scheduled time as a text, such as `2026-12-01 02:30:00 (Europe/Berlin)`.
pub(super) fn scheduled_at(event: &NotifyEvent) -> Option<String> {
    local(event.firing.as_ref()?.scheduled_at.0, &event.time_zone)
}

pub(super) fn local(at: Timestamp, time_zone: &str) -> Option<String> {
    let local = local_text(at, time_zone)?;
    let (date, time) = local.split_once('T')?;
    Some(format!("{date} {} ({time_zone})", time.get(..8)?))
}

/// Returns `worker a`, or `workers a, b`.
pub(super) fn workers(names: &[String]) -> String {
    format!("worker{} {}", if names.len() == 1 { "" } else { "s" }, one_line(&names.join(", ")))
}

/// Leaves out the end of a problem of the cluster whose start is in the same message.
fn shown(events: &[NotifyEvent]) -> Vec<&NotifyEvent> {
    let starts: Vec<&NotifyEvent> = events.iter().filter(|event| event.kind == "cluster_problem").collect();
    events.iter().filter(|event| !starts.iter().any(|start| resolves(event, start))).collect()
}

fn resolves(end: &NotifyEvent, start: &NotifyEvent) -> bool {
    start.kind == "cluster_problem" && end.kind == "cluster_recovered" && end.problem == start.problem
}

fn class(event: &NotifyEvent) -> &str {
    let is_refusal = event.problem_kind.as_deref() == Some(ClusterProblem::NOTIFICATION_FAILED);
    match event.kind.as_str() {
        _ if event.flapping => FLAPPING,
        "cluster_problem" if is_refusal => REFUSED,
        kind => kind,
    }
}

fn is_about_workers(event: &NotifyEvent) -> bool {
    matches!(event.kind.as_str(), "worker_away" | "served") && !event.workers.is_empty()
}

/// Returns what the events of a section have in common: their incident, or else their whole text.
fn section_key(event: &NotifyEvent) -> Option<(String, String)> {
    let cause = match event.kind.as_str() {
        "cluster_problem" | "cluster_recovered" | "output" => None,
        _ if is_about_workers(event) => Some(event.workers.join(" ")),
        "recovered" | "served" | "caught_up" | "late" => Some(cause(event).unwrap_or_default()),
        _ => event.incident.clone(),
    };
    Some((event.kind.clone(), cause?))
}

fn share_section(one: &NotifyEvent, other: &NotifyEvent) -> bool {
    class(one) == class(other) && section_key(one).is_some_and(|cause| section_key(other) == Some(cause))
}

fn cause(event: &NotifyEvent) -> Option<String> {
    let cause = match event.kind.as_str() {
        "failed" => event.error.as_ref(),
        "cluster_recovered" => event.summary.as_ref(),
        _ => None,
    };
    Some(printable(cause.or(event.reason.as_ref())?.trim().lines().next()?))
}

/// Returns what has happened to several schedules.
fn verb(event: &NotifyEvent) -> &'static str {
    match class(event) {
        "cluster_problem" => "with the cluster",
        "cluster_recovered" => "resolved in the cluster",
        REFUSED => "notifications fail",
        "failed" => "failed",
        "waiting" | "worker_away" => "waiting for a worker",
        "missing" => "unhealthy",
        "skipped" => "skipped runs",
        "slow" => "slow",
        FLAPPING => "flapping",
        "late" => "started late",
        "served" => "no longer waiting",
        "caught_up" => "caught up",
        _ => "recovered",
    }
}

fn title(same: &[&NotifyEvent]) -> String {
    let first @ NotifyEvent { schedule, count, .. } = same[0];
    if is_about_workers(first) {
        let names: BTreeSet<&String> = same.iter().flat_map(|event| &event.workers).collect();
        let names: Vec<String> = names.into_iter().cloned().collect();
        let (verb, state) = (
            if names.len() == 1 { "is" } else { "are" },
            if first.kind == "served" { "back" } else { "away" },
        );
        let of_one = if same.len() == 1 { format!(" ({schedule})") } else { String::new() };
        return format!("{} {verb} {state}{of_one}", workers(&names));
    }
    let on = match common_workers(same) {
        [] => String::new(),
        names => format!(" on {}", workers(names)),
    };
    if same.len() > 1 {
        let on = if first.kind == "failed" { on.as_str() } else { "" };
        return format!("{} schedules {}{on}", same.len(), verb(first));
    }
    let state = first.firing.as_ref().map_or("failed", |firing| firing.state.as_str());
    let times = if *count == 1 { String::new() } else { format!(" {count} times") };
    let what = match (first.kind.as_str(), first.health.as_deref()) {
        ("cluster_problem", _) => return "Cluster".into(),
        ("cluster_recovered", _) => return "Resolved".into(),
        ("output", _) if *count > 1 => {
            return format!("Output of {schedule}; that of {} earlier runs is left out", count - 1);
        }
        ("output", _) => return format!("Output of {schedule}"),
        ("recovered" | "served", _) if first.firing.is_none() && first.reason.is_some() => {
            "has no open alert".to_owned()
        }
        ("recovered", _) if first.firing.is_none() && !first.ends.is_empty() => "is healthy again".to_owned(),
        ("served", _) => "no longer waits for a worker".to_owned(),
        ("waiting", _) => "is waiting".to_owned(),
        ("failed", _) if state == "timed_out" => format!("timed out{times}{on}"),
        ("failed", _) if state == "unknown" && *count == 1 => format!("has an unknown result{on}"),
        ("failed", _) => format!("failed{times}{on}"),
        ("slow", _) => format!("is slow{on}"),
        ("missing", Some("stuck" | "key_held")) => "is stuck".to_owned(),
        ("missing", Some("no_success") | None) => "is missing".to_owned(),
        ("missing", Some(_)) => "is unhealthy".to_owned(),
        ("skipped", _) if *count == 1 => "skipped a run".to_owned(),
        ("skipped", _) => format!("skipped {count} runs"),
        ("late", _) => format!("started late{times}"),
        _ => format!("succeeded again{on}"),
    };
    format!("{schedule} {what}{}", if first.flapping { " again" } else { "" })
}

fn target(event: &NotifyEvent) -> Option<(&'static str, String)> {
    let command = event.command.as_ref().map(|command| ("Command", command));
    let (label, text) = command.or(event.url.as_ref().map(|url| ("URL", url)))?;
    let changed = event.earlier_revision.map(|revision| format!(" (revision {revision}, changed since)"));
    Some((label, one_line(text) + &changed.unwrap_or_default()))
}

/// Returns all output if that is the event, or else the last lines of a failure, unless its error has them.
fn output(event: &NotifyEvent) -> Option<String> {
    let is_news = |lines: &String| !event.error.as_deref().unwrap_or_default().contains(lines.trim());
    event
        .output
        .as_deref()
        .map(|all| printable_lines(all).join("\n"))
        .or_else(|| last_lines(event).filter(is_news))
}

/// Returns the last lines of the output of a failed run.
pub(super) fn last_lines(event: &NotifyEvent) -> Option<String> {
    let firing = event.firing.as_ref().filter(|_| event.kind == "failed")?;
    let lines = printable_lines(firing.attempts.iter().rev().find_map(|attempt| attempt.output.as_deref())?);
    Some(lines[lines.len().saturating_sub(OUTPUT_LINES)..].join("\n")).filter(|lines| !lines.is_empty())
}

/// Returns `a, b, c and 4 more`.
pub(super) fn names<'a>(mut all: impl ExactSizeIterator<Item = &'a String>) -> String {
    let first: Vec<&str> = all.by_ref().take(NAMED).map(String::as_str).collect();
    let more = if all.len() > 0 { format!(" and {} more", all.len()) } else { String::new() };
    format!("{}{more}", first.join(", "))
}

fn after_colon(text: Option<String>) -> String {
    text.map(|text| format!(": {text}")).unwrap_or_default()
}

/// Returns a text in one line, shortened.
fn one_line(text: &str) -> String {
    shortened(&printable(text.trim()), MAX_LINE)
}
