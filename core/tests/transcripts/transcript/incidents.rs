//! Script commands for incidents, and the promises about them that every log entry must keep.

use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{DismissIncident, IncidentChange, Operation, UpdateIncidents};
use campanile_core::model::definition::{NoticeKind, ScheduleName};
use campanile_core::model::event::{DISMISS_INCIDENT, Event};
use campanile_core::model::maintenance::MaintenanceKind;
use campanile_core::model::reply::Reply;
use campanile_core::primitives::format::{Needs, Since};
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::Timestamp;
use campanile_core::state::incident::{
    ChannelId, IncidentId, Member, MemberStatus, Page, PageStatus, RefusingChannel, Subject, Topic,
};
use campanile_core::state::notice::{Notice, ReportedNotice};

use super::audit::Entry;
use super::verbs::request;
use super::{Runner, Words, health, shown};

/// Scripts need only one incident, because the state machine does not group.
const INCIDENT: IncidentId = IncidentId(1);
/// The number of refusing channels that every namespace can record.
const REFUSALS: usize = 20;

/// Plans the operation of a line. Returns nothing if the verb is not one of this file.
pub fn plan(runner: &Runner, words: &Words) -> Option<Operation> {
    let channel = || ChannelId(words.number("channel").unwrap_or(1));
    let changes = match words.verb() {
        "dismiss-incident" => return Some(dismiss(runner, words)),
        "member" => vec![member(runner, words)],
        "page" => vec![page(words, channel(), runner.now())],
        // `delivered [channel=N]`: the channel has accepted all notices that there are now.
        "delivered" => {
            let notices = runner.machine.notices().iter();
            notices.map(|notice| IncidentChange::Delivered(channel(), notice.reported())).collect()
        }
        // `receipts [channel=N] [forgotten]`: the channel has accepted an alert about each open problem.
        "receipts" => {
            let at = (!words.flag("forgotten")).then(|| runner.now());
            let topics =
                runner.machine.problems().schedules().map(|uid| Topic::Event(uid, NoticeKind::Failed));
            topics
                .map(|topic| IncidentChange::Receipt { topic, channel: channel(), at, needs: Needs })
                .collect()
        }
        // `refusal NAMESPACE [count=N] [ended]`: its first N channels refuse alerts, or no longer do.
        "refusal" => {
            let refusal = RefusingChannel { schedule: None, since: runner.now(), text: "".into() };
            let refusal = (!words.flag("ended")).then_some(refusal);
            let channels = (1..=words.number("count").unwrap_or(1)).map(ChannelId);
            channels
                .map(|id| IncidentChange::Refusal((Some(words.word(1).into()), id), refusal.clone()))
                .collect()
        }
        _ => return None,
    };
    Some(Operation::UpdateIncidents(UpdateIncidents { changes, needs: Needs }))
}

/// Parses `NAME`, `late:NAME`, `worker:NAME`, `cluster:KEY` or `channel:NAMESPACE`. The schedule need not exist.
fn subject(machine: &Machine, text: &str) -> Subject {
    let uid = |name: &str| {
        let name = ScheduleName::parse(name).expect("a name");
        machine.named(&name).map_or(ScheduleUid(u64::MAX), |schedule| schedule.uid)
    };
    match text.split_once(':') {
        None => Subject::Schedule(uid(text)),
        Some(("late", name)) => Subject::LateRuns(uid(name)),
        Some(("worker", name)) => Subject::Worker(name.into()),
        Some(("cluster", key)) => Subject::Cluster(key.into()),
        Some(("channel", namespace)) => Subject::Channel((Some(namespace.into()), ChannelId(1))),
        Some(_) => panic!("unknown subject {text}"),
    }
}

/// `dismiss-incident SUBJECT[,SUBJECT]`.
fn dismiss(runner: &Runner, words: &Words) -> Operation {
    let members = words.word(1).split(',').map(|text| {
        let subject = subject(&runner.machine, text);
        let schedule = if let Subject::Schedule(uid) = subject { runner.machine.schedule(uid) } else { None };
        (subject, schedule.and_then(|it| health::evaluate(runner, it)).map(|it| it.reason))
    });
    Operation::DismissIncident(DismissIncident {
        incident: INCIDENT,
        members: members.collect(),
        request: request(words),
        needs: Needs,
    })
}

/// `member SUBJECT pending|alerting|recovering|resolved|none`.
fn member(runner: &Runner, words: &Words) -> IncidentChange {
    let subject = subject(&runner.machine, words.word(1));
    let status = match words.word(2) {
        "pending" => Some(MemberStatus::Pending),
        "alerting" => Some(MemberStatus::Alerting),
        "recovering" => Some(MemberStatus::Recovering),
        "resolved" => Some(MemberStatus::Resolved),
        "none" => None,
        other => panic!("unknown status {other}"),
    };
    let to = status.map(|status| Member {
        incident: INCIDENT,
        status,
        since: runner.now(),
        is_flapping: status == MemberStatus::Recovering,
        ..Member::default()
    });
    let from = runner.machine.problems().incidents().status_of(&subject);
    IncidentChange::Member { subject, from, to }
}

/// `page trigger|repeat|triggered|resolve|resolved [channel=N]`.
fn page(words: &Words, channel: ChannelId, now: Timestamp) -> IncidentChange {
    let key = (INCIDENT, channel);
    match words.word(1) {
        "trigger" => {
            let status = PageStatus::Triggering("{}".into());
            let page = Page {
                dedup_key: "key".into(),
                settings: Arc::default(),
                schedule: Notice::CLUSTER,
                status,
                triggered_at: Since::default(),
            };
            IncidentChange::Trigger(key, page)
        }
        "repeat" => IncidentChange::Repeat { key, payload: "{\"again\":1}".into(), at: now, needs: Needs },
        "triggered" => IncidentChange::Triggered(key),
        "resolve" => IncidentChange::Resolve(key),
        "resolved" => IncidentChange::Resolved(key),
        other => panic!("unknown change {other}"),
    }
}

/// `incidents`: everything that the state has about them.
pub fn all(machine: &Machine) -> Vec<String> {
    let incidents = machine.problems().incidents();
    let mut lines = Vec::new();
    for (subject, member) in &incidents.members {
        lines.push(format!("member {subject:?} {:?} since {}", member.status, shown(member.since)));
    }
    for ((_, channel), page) in &incidents.pages {
        lines.push(format!("page channel={} {:?}", channel.0, page.status));
    }
    for (owner, channel) in incidents.refusals.keys() {
        lines.push(format!("refusal {} channel={}", owner.as_deref().unwrap_or("cluster"), channel.0));
    }
    lines.extend(incidents.unrecorded.iter().map(|uid| format!("unrecorded {uid}")));
    if lines.is_empty() { vec!["no incidents".into()] } else { lines }
}

pub fn check(entry: &Entry<'_>) {
    let changes = match (&entry.command.body, entry.reply) {
        (Operation::UpdateIncidents(update), Reply::Changed(_)) => update.changes.as_slice(),
        _ => &[],
    };
    a_dismissed_incident_has_no_open_alert(entry);
    a_page_stays_until_it_is_resolved(entry, changes);
    a_repetition_replaces_no_trigger(entry, changes);
    a_delivery_hides_no_newer_event(entry, changes);
    only_a_channel_changes_its_receipts(entry, changes);
    an_unrelated_edit_leaves_a_success_missing(entry);
    no_refusal_displaces_another(entry, changes);
    a_silence_of_one_schedule_mutes_no_other(entry);
}

fn a_dismissed_incident_has_no_open_alert(entry: &Entry<'_>) {
    let (Operation::DismissIncident(dismiss), Reply::Changed(_)) = (&entry.command.body, entry.reply) else {
        return;
    };
    let is_repeated = dismiss.request.key.is_some() && entry.rows.is_empty();
    if is_repeated {
        return;
    }
    let problems = entry.after.problems();
    for (subject, _) in &dismiss.members {
        let is_open = match subject {
            Subject::Schedule(uid) => problems.of(*uid).is_some(),
            Subject::Channel(channel) => problems.incidents().refusals.contains_key(channel),
            _ => false,
        };
        assert!(
            !is_open && !problems.incidents().status_of(subject).is_open(),
            "a dismissed incident has an open alert"
        );
    }
    let is_recorded = |event: &Event| matches!(event, Event::ActionRecorded { action, .. } if &**action == DISMISS_INCIDENT);
    assert!(entry.rows.iter().any(|row| is_recorded(&row.event)), "a dismissal is not in the audit log");
}

fn a_page_stays_until_it_is_resolved(entry: &Entry<'_>, changes: &[IncidentChange]) {
    let is_resolving = |page: &Page| matches!(page.status, PageStatus::Resolving(_));
    for (key, before) in &entry.before.problems().incidents().pages {
        match entry.after.problems().incidents().pages.get(key) {
            Some(after) => assert!(!is_resolving(before) || is_resolving(after), "a resolve was lost"),
            None => assert!(
                is_resolving(before) && changes.contains(&IncidentChange::Resolved(*key)),
                "a page has disappeared without its resolve"
            ),
        }
    }
}

/// An open page is sent again under its key. One that is being sent keeps its payload, whose confirmation is on its way.
fn a_repetition_replaces_no_trigger(entry: &Entry<'_>, changes: &[IncidentChange]) {
    let [IncidentChange::Repeat { key, payload, .. }] = changes else { return };
    let [before, after] = [entry.before, entry.after].map(|it| it.problems().incidents().pages.get(key));
    match before.zip(after) {
        Some((before, after)) if before.status == PageStatus::Open => {
            assert_eq!(
                (&after.dedup_key, &after.status),
                (&before.dedup_key, &PageStatus::Triggering(payload.clone()))
            )
        }
        _ => assert_eq!(before, after, "a repetition has changed a page that is not open"),
    }
}

/// "An edit does not resolve the alert, unless it lengthens or removes the period, or changes the times."
fn an_unrelated_edit_leaves_a_success_missing(entry: &Entry<'_>) {
    let is_only_edit = entry.rows.iter().all(|row| matches!(row.event, Event::Defined { .. }));
    if !is_only_edit || entry.rows.len() != 1 {
        return;
    }
    for before in entry.before.schedules_after(None).filter(|it| entry.before.is_missing(it.uid)) {
        let Some(after) = entry.after.schedule(before.uid) else { continue };
        let [old, new] = [before, after].map(|schedule| {
            let it = &schedule.definition;
            (
                &it.specs,
                &it.exclude,
                &it.window,
                it.max_firings,
                it.upstream(),
                it.policy.expect_success_within,
            )
        });
        assert!(old != new || entry.after.is_missing(before.uid), "an edit has hidden a missing success");
    }
}

/// Events count as delivered only if the channel has accepted that many of this very notice.
fn a_delivery_hides_no_newer_event(entry: &Entry<'_>, changes: &[IncidentChange]) {
    for notice in entry.after.notices().iter() {
        let before =
            entry.before.notices().get(notice.uid, notice.kind).filter(|it| it.since == notice.since);
        for (channel, count) in &notice.about.0.delivered.0 {
            let earlier = before.and_then(|it| it.about.0.delivered.0.get(channel));
            let accepted = ReportedNotice { count: *count, ..notice.reported() };
            let is_accepted =
                earlier == Some(count) || changes.contains(&IncidentChange::Delivered(*channel, accepted));
            assert!(is_accepted && *count <= notice.count, "a delivery hides a newer event");
            assert!(earlier <= Some(count), "a delivery was forgotten");
        }
    }
}

fn only_a_channel_changes_its_receipts(entry: &Entry<'_>, changes: &[IncidentChange]) {
    let mut expected = entry.before.problems().incidents().receipts.0.clone();
    for change in changes {
        let IncidentChange::Receipt { topic, channel, at, .. } = change else { continue };
        expected = expected.alter(|_| *at, (topic.clone(), *channel));
    }
    assert_eq!(entry.after.problems().incidents().receipts.0, expected, "a receipt has changed by itself");
}

fn no_refusal_displaces_another(entry: &Entry<'_>, changes: &[IncidentChange]) {
    let after = &entry.after.problems().incidents().refusals;
    for channel in entry.before.problems().incidents().refusals.keys().filter(|it| !after.contains_key(*it)) {
        let has_ended = match &entry.command.body {
            Operation::DismissIncident(dismiss) => {
                dismiss.members.contains(&(Subject::Channel(channel.clone()), None))
            }
            _ => changes.contains(&IncidentChange::Refusal(channel.clone(), None)),
        };
        assert!(has_ended, "a refusal was displaced");
    }
    for change in changes {
        let IncidentChange::Refusal(channel, Some(_)) = change else { continue };
        let own = after.keys().filter(|(owner, _)| *owner == channel.0).count();
        assert!(own <= REFUSALS, "a namespace has too many refusals");
        assert!(own == REFUSALS || after.contains_key(channel), "a refusal within the quota was dropped");
    }
}

fn a_silence_of_one_schedule_mutes_no_other(entry: &Entry<'_>) {
    for window in entry.after.windows().iter() {
        let Some(name) = &window.selector.schedule.0 else { continue };
        assert_eq!(window.kind, MaintenanceKind::Silence, "a freeze names a schedule");
        let name = format!("{}/{name}", window.selector.namespace.as_deref().expect("a namespace"));
        for schedule in entry.after.schedules_after(None) {
            assert_eq!(
                window.selector.selects(schedule),
                schedule.name.as_str() == name,
                "a silence selects the wrong schedules"
            );
        }
    }
}
