//! Tests the texts of messages.
#![allow(clippy::unwrap_used)]
use campanile_core::model::definition::ScheduleName;
use campanile_core::primitives::format::Since;
use campanile_core::primitives::id::{LogIndex, RerunNumber, ScheduleUid};
use campanile_core::state::notice::About;
use serde_json::json;

use super::*;

const RUN: FiringId = FiringId { uid: ScheduleUid(1), scheduled_at: Timestamp::EPOCH, run: RerunNumber(0) };

fn unsent(schedule: &str, kind: NoticeKind, count: u64) -> UnsentNotice {
    with(schedule, kind, count, |_| ())
}

fn with(schedule: &str, kind: NoticeKind, count: u64, change: impl FnOnce(&mut Notice)) -> UnsentNotice {
    let name = ScheduleName::parse(schedule).unwrap();
    let mut notice =
        Notice { count, ..Notice::new(ScheduleUid(1), name, kind, LogIndex(7), Timestamp::EPOCH) };
    change(&mut notice);
    UnsentNotice { notice: Arc::new(notice), count }
}

fn to_events(unsent: &UnsentNotice) -> Vec<NotifyEvent> {
    events_of(unsent, Waits::new(&Machine::default()), &|_, _| true)
        .into_iter()
        .map(|(event, _)| event)
        .collect()
}

fn message(events: impl IntoIterator<Item = Vec<NotifyEvent>>) -> NotifyMessage {
    let cluster = ClusterInfo { name: "c".into(), url: Some("https://jobs.example".into()) };
    compose(&cluster, &[], layout::by_incident(events.into_iter().flatten().collect()), 100)
}

/// Returns a message with events: the schedule, the kind and the time of each.
pub(in crate::alerting) fn sample(
    events: impl IntoIterator<Item = (impl Into<String>, &'static str, i64)>,
) -> NotifyMessage {
    let template = event(&unsent("a/x", NoticeKind::Failed, 1), Waits::new(&Machine::default()));
    let events = events.into_iter().map(|(schedule, kind, at)| {
        let last_at = Rfc3339(Timestamp::from_millis(at));
        let ends = if kind == "recovered" { vec!["failed".into()] } else { Vec::new() };
        NotifyEvent { schedule: schedule.into(), kind: kind.into(), last_at, ends, ..template.clone() }
    });
    NotifyMessage { events: events.collect(), ..message([]) }
}

fn failure(schedule: &str, count: u64, error: &str) -> Vec<NotifyEvent> {
    let attempt = |number: u32, output: &str| {
        json!({
            "number": number, "holder": { "worker": "db-1" }, "fencing_token": 1,
            "started_at": "2026-12-01T01:30:00Z", "sent_at": null, "settled_at": "2026-12-01T01:31:00Z",
            "outcome": "failed", "status": null, "error": "exit code 1", "output": output,
        })
    };
    let firing = json!({
        "id": "frg_1", "schedule": schedule, "uid": "1", "revision": 1,
        "scheduled_at": "2026-12-01T01:30:00Z", "run": 0, "kind": "scheduled", "state": "failed",
        "reason": "exit code 1", "error": error,
        "decided": { "at": "2026-12-01T01:30:00Z", "index": 5, "term": 1, "node": 1 },
        "lateness_ms": 0,
        "attempts": [attempt(1, "old"), attempt(2, "\u{1b}[31mno such table\u{1b}[0m\nrolled back\n")],
    });
    let event = event(
        &with(schedule, NoticeKind::Failed, count, |it| it.firing = Some(RUN)),
        Waits::new(&Machine::default()),
    );
    let event = NotifyEvent {
        time_zone: "Europe/Berlin".into(),
        command: Some("/srv/run --all".into()),
        incident: Some(format!("{:x}", error.len())),
        ..event
    };
    vec![with_advice(with_firing(event, serde_json::from_value(firing).unwrap(), true))]
}

fn of_cluster(kind: NoticeKind, texts: &[&str]) -> Vec<NotifyEvent> {
    let about =
        Since(About { texts: texts.iter().map(|text| Box::from(*text)).collect(), ..About::default() });
    to_events(&with("campanile/cluster", kind, texts.len() as u64, |it| {
        (it.uid, it.about) = (Notice::CLUSTER, about)
    }))
}

#[test]
fn a_failed_run_has_its_error_command_machine_and_next_steps() {
    let message = message([failure("billing/invoice-run", 3, "no such table (exit code 1)")]);
    assert_eq!(message.subject, "billing/invoice-run failed 3 times: no such table (exit code 1)");
    assert_eq!(message.events[0].reason.as_deref(), Some("exit code 1"));
    assert_eq!(
        message.text.replace(&RUN.to_string(), "ID"),
        "billing/invoice-run failed 3 times
no such table (exit code 1)
Command: /srv/run --all
Machine: db-1
Scheduled: 2026-12-01 02:30:00 (Europe/Berlin)
Attempts: 2
Incident: https://jobs.example/#/incidents/1b
Output:
> no such table
> rolled back
Next:
campanile logs ID
campanile firing rerun ID

Campanile cluster c
https://jobs.example
"
    );
}

#[test]
fn a_shared_cause_is_stated_once_and_comes_first() {
    let refused = |name| failure(name, 1, "db-1: Connection refused");
    let shared =
        message([refused("a/x"), refused("a/y"), to_events(&unsent("a/z", NoticeKind::Recovered, 1))]);
    assert_eq!(shared.subject, "2 schedules failed: db-1: Connection refused; 1 recovered");
    let mixed = message([failure("a/other", 9, "disk full"), refused("a/x"), refused("a/y")]);
    assert_eq!(mixed.subject, "3 schedules failed: a/x, a/y, a/other");
    assert_eq!(mixed.text.matches("Connection refused").count(), 1);
    let start = "2 schedules failed\ndb-1: Connection refused\nMachine: db-1\n- a/x: /srv/run --all\n- a/y: ";
    assert!(mixed.text.starts_with(start) && mixed.text.contains("rerun --incident"), "{}", mixed.text);
}

#[test]
fn the_subject_starts_with_the_worst_news() {
    let away = |name| {
        to_events(&with(name, NoticeKind::WorkerAway(Needs), 1, |it| it.workers = Since(vec!["db-2".into()])))
    };
    let mut flaky = failure("a/flaky", 1, "timeout");
    flaky[0].flapping = true;
    let machine = message([flaky.clone(), away("a/x"), away("a/y")]);
    assert_eq!(machine.subject, "worker db-2 is away; 1 flapping");
    assert_eq!(machine.text.matches("db-2").count(), 1);
    assert_eq!(
        message([flaky, failure("a/payroll", 1, "no funds")]).subject,
        "a/payroll failed: no funds; 1 flapping"
    );
    let stop = of_cluster(NoticeKind::ClusterProblem(Needs), &["the disk of node 1 is full", "no jobs run"]);
    assert_eq!(
        message([away("a/x"), away("a/y"), stop]).subject,
        "Cluster: no jobs run (and 1 more); worker db-2 is away"
    );
    let refusal =
        of_cluster(NoticeKind::ClusterProblem(Needs), &["notifications by slack to #ops fail (404)"]);
    assert_eq!(
        message([refusal, away("a/x"), away("a/y")]).subject,
        "worker db-2 is away; notifications fail"
    );
    let both = message([
        to_events(&unsent("a/x", NoticeKind::Failed, 500)),
        to_events(&unsent("a/x", NoticeKind::Recovered, 1)),
    ]);
    assert_eq!(both.subject, "a/x failed 500 times; recovered");
}

#[test]
fn an_outage_that_has_ended_is_one_entry() {
    let kinds = [NoticeKind::ClusterProblem(Needs), NoticeKind::ClusterRecovered(Needs)];
    let message = message(kinds.map(|kind| of_cluster(kind, &["no jobs ran for 2m"])));
    assert_eq!((message.subject.as_str(), message.events.len()), ("Cluster: no jobs ran for 2m", 2));
    assert!(
        message.text.starts_with("Cluster\nno jobs ran for 2m\nState: resolved\n\nCampanile"),
        "{}",
        message.text
    );
}

#[test]
fn each_output_is_an_event_and_those_that_had_no_room_are_counted() {
    let about = Since(About { outputs: Since(vec![RUN; 3]), ..About::default() });
    let counts = |count| -> Vec<u64> {
        let events = to_events(&with("a/x", NoticeKind::Output(Needs), count, |it| it.about = about.clone()));
        events.iter().map(|event| event.count).collect()
    };
    assert_eq!((counts(2), counts(7)), (vec![1, 1], vec![5, 1, 1]));
}

#[test]
fn the_url_in_a_message_has_no_credentials() {
    let webhook = campanile_core::model::definition::Webhook::new(
        "https://ann:secret@app.example:8443/run?token=secret",
    );
    assert_eq!(public_url(&Target::Webhook(Box::new(webhook))).unwrap(), "https://app.example:8443/run");
}

#[test]
fn a_later_failure_has_another_id_while_its_notice_waits_for_another_recipient() {
    let one_of = |total| id("c", &[UnsentNotice { count: 1, ..unsent("a/x", NoticeKind::Failed, total) }]);
    assert_eq!(one_of(1), one_of(1));
    assert_ne!(one_of(1), one_of(2));
}

#[test]
fn an_alert_has_the_description_of_its_schedule() {
    let mut events = [failure("a/x", 1, "refused"), failure("a/y", 1, "refused")];
    events[1][0].description = Some("Runbook:\nhttps://wiki.example/y".into());
    for shown in [&events[1..], &events] {
        let text = message(shown.to_vec()).text;
        assert!(text.contains("Description: Runbook: https://wiki.example/y\n"), "{text}");
    }
}

#[test]
fn no_rerun_is_advised_for_a_job_that_may_have_run_or_has_been_run_again() {
    let is_advised = |outcome: &str, is_dead_letter: bool| {
        let mut event = failure("a/x", 1, "").remove(0);
        let mut firing = event.firing.take().unwrap();
        let last = firing.attempts.last_mut().unwrap();
        (last.outcome, last.requeued) = (Some(outcome.into()), outcome == "not_sent");
        event.next.clear();
        !with_advice(with_firing(event, firing, is_dead_letter)).next.is_empty()
    };
    assert!(is_advised("failed", true));
    assert!(!is_advised("lease_ended", true));
    assert!(is_advised("not_sent", true));
    assert!(!is_advised("not_sent", false));
}

#[test]
fn the_order_and_the_subject_of_problems_do_not_depend_on_their_words() {
    let problem = |key: &str, summary: &str| {
        let text = format!("{summary}; see the manual").into();
        let problem =
            ClusterProblem { key: key.into(), since: Timestamp::EPOCH, text, summary: Since(summary.into()) };
        let notice =
            Notice::about_problem(NoticeKind::ClusterProblem(Needs), &problem, LogIndex(7), Timestamp::EPOCH);
        to_events(&UnsentNotice { notice: Arc::new(notice), count: 1 })
    };
    let all = [
        problem("notification_failed/slack-1", "no jobs can be reported"),
        problem("disk_low/1", "no jobs ran on this disk"),
        problem("jobs_stopped", "stop: all"),
    ];
    assert_eq!(message(all).subject, "Cluster: stop: all (and 1 more); notifications fail");
}
