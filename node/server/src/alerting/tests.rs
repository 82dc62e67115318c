//! Tests the rules of incidents, one by one and in a whole [`week`], also with people [`on_call`].
#![allow(clippy::unwrap_used, clippy::print_stderr)]

mod channels;
mod on_call;
mod pager;
mod site;
mod week;

use std::sync::Arc;

use campanile_core::machine::command::{Operation, PauseWorker, Precondition, SetRecipients, UpdateProblems};
use campanile_core::model::definition::{NotifySettings, ScheduleName};
use campanile_core::primitives::format::{FormatVersion, Needs, Since};
use campanile_core::state::problem::ClusterProblem;

use crate::history::NamespaceFilter;
use site::{Fault, MINUTE, START, Site, request};

const FAILS: Fault = Fault::Fails("db/export");

/// Returns a site with faults from one minute to another.
fn site(faults: &[(Fault, u64, u64)]) -> Site {
    let mut site = Site::new(1, FormatVersion::NEWEST);
    site.faults = faults.iter().map(|(fault, from, to)| (*fault, from * MINUTE..to * MINUTE)).collect();
    site
}

impl Site {
    /// Returns how many incidents the pager has opened by a minute, and how many of them are still open.
    async fn pages_at(&mut self, minute: u64) -> (usize, usize) {
        self.run_until(minute * MINUTE).await;
        let pager = &self.inbox.lock().unwrap().pager;
        (pager.incidents.len(), pager.open().count())
    }

    /// Returns the minutes of the triggers of the first incident.
    fn trigger_minutes(&self) -> Vec<u64> {
        self.inbox.lock().unwrap().pager.incidents[0].triggers.iter().map(|(at, _)| at / MINUTE).collect()
    }

    fn states(&self) -> Vec<String> {
        self.status(&NamespaceFilter::default()).into_iter().map(|incident| incident.state).collect()
    }

    fn event_kinds(&self) -> Vec<String> {
        let messages = &self.inbox.lock().unwrap().messages;
        messages.iter().flat_map(|(_, it)| &it.events).map(|event| event.kind.clone()).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn a_flapping_job_that_breaks_pages_again_under_its_own_key() {
    let mut site =
        site(&[(FAILS, 2, 3), (FAILS, 5, 6), (FAILS, 8, 9), (Fault::Crashes("db/export"), 12, 20)]);
    site.failovers = vec![4 * MINUTE, 7 * MINUTE, 13 * MINUTE];
    assert_eq!(site.pages_at(11).await, (2, 1));
    assert_eq!(site.states(), ["flapping"]);
    assert_eq!(site.pages_at(15).await, (3, 1));
    assert_eq!(site.pages_at(21).await, (3, 0));
    assert_eq!(site.event_kinds(), ["failed", "recovered", "failed", "failed", "recovered"]);
    assert!(site.inbox.lock().unwrap().pager.incidents.iter().all(|it| it.key.ends_with("/db/export")));
}

#[tokio::test(start_paused = true)]
async fn failures_that_nobody_was_told_of_do_not_flap() {
    let fails = Fault::Fails("web/tolerant");
    let mut site = site(&[(fails, 2, 4), (fails, 6, 10), (fails, 12, 13)]);
    assert_eq!(site.pages_at(4).await, (0, 0));
    assert_eq!(site.states(), ["pending"]);
    assert_eq!(site.pages_at(11).await, (1, 0));
    assert_eq!(site.pages_at(15).await, (1, 0));
}

#[tokio::test(start_paused = true)]
async fn what_is_over_within_the_group_wait_pages_nobody() {
    let mut site = site(&[]);
    site.faults.push((FAILS, 120..130));
    assert_eq!(site.pages_at(4).await, (0, 0));
    assert_eq!(site.event_kinds(), ["failed", "recovered"]);
}

#[tokio::test(start_paused = true)]
async fn every_incident_can_be_dismissed() {
    let mut site = site(&[(FAILS, 2, 3), (FAILS, 5, 6), (Fault::Hang, 0, 30), (Fault::DeadWorker, 2, 30)]);
    assert_eq!(site.pages_at(25).await, (4, 3));
    for incident in site.status(&NamespaceFilter::default()) {
        site.dismiss(&incident.id);
    }
    assert_eq!(site.pages_at(30).await, (4, 0));
    assert_eq!(site.states(), ["dismissed", "dismissed"]);
    assert_eq!(site.pages_at(32).await, (4, 0));
    assert_eq!(site.states(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn workers_that_leave_together_are_one_incident() {
    let mut site = site(&[(Fault::DeadRack, 2, 10), (Fault::DeadWorker, 2, 20)]);
    assert_eq!(site.pages_at(9).await, (2, 2));
    let mut subjects: Vec<_> =
        site.status(&NamespaceFilter::default()).into_iter().map(|it| it.subject).collect();
    subjects.sort();
    assert_eq!(subjects, ["2 workers", "worker batch-1"]);
    assert_eq!(site.inbox.lock().unwrap().pager.about("workers web-1, web-2 are away").len(), 1);
    assert_eq!(site.pages_at(18).await, (2, 1));
}

#[tokio::test(start_paused = true)]
async fn a_failover_repeats_nothing_while_another_channel_is_down() {
    // The notice of an outage stays until PagerDuty has it too.
    let mut site = site(&[(Fault::NoQuorum, 1, 3), (Fault::PagerDown, 3, 8), (FAILS, 4, 20)]);
    site.failovers = vec![6 * MINUTE, 7 * MINUTE];
    assert_eq!(site.pages_at(5).await, (1, 1));
    let sent = site.event_kinds();
    assert_eq!(site.pages_at(12).await, (2, 1));
    assert_eq!(site.event_kinds(), sent);
}

#[tokio::test(start_paused = true)]
async fn a_team_sees_only_its_part_of_an_incident_and_its_own_refusing_channel() {
    let mut site = site(&[(Fault::Database, 1, 30)]);
    let settings = Some(Arc::new(NotifySettings {
        webhook: Some("http://gone.example".into()),
        ..NotifySettings::default()
    }));
    let namespace = Some("db".into());
    site.commit(Operation::SetRecipients(SetRecipients {
        namespace,
        settings,
        condition: Precondition::None,
        request: request(),
        needs: Needs,
    }));
    assert_eq!(site.pages_at(20).await, (1, 1));
    for (team, expected) in [("db", &["channel", "schedule"][..]), ("web", &["schedule"]), ("batch", &[])] {
        let status = site.status(&NamespaceFilter::only(team));
        assert_eq!(status.iter().map(|it| it.kind.as_str()).collect::<Vec<_>>(), expected);
        assert!(status.iter().flat_map(|it| &it.schedules).all(|name| name.starts_with(team)));
    }
    assert!(!site.inbox.lock().unwrap().pager.incidents[0].payload.to_string().contains("db/"));
}

#[tokio::test(start_paused = true)]
async fn an_old_failure_does_not_hide_the_next_outage() {
    let mut site = site(&[(Fault::Crashes("batch/job-14"), 0, 200), (Fault::Crashes("db/export"), 130, 200)]);
    site.run_until(MINUTE).await;
    // This job is daily.
    site.trigger(ScheduleName::parse("batch/job-14").unwrap());
    assert_eq!(site.pages_at(129).await, (1, 1));
    assert_eq!(site.pages_at(131).await, (2, 2));
}

#[tokio::test(start_paused = true)]
async fn a_job_that_fails_differently_after_an_outage_gets_its_own_page() {
    let mut site = site(&[(Fault::Database, 1, 20), (Fault::Crashes("web/job-0"), 20, 60)]);
    assert_eq!(site.pages_at(19).await, (1, 1));
    assert_eq!(site.pages_at(37).await, (2, 1));
    let inbox = site.inbox.lock().unwrap();
    assert_eq!(inbox.pager.about("web/job-0 failed").last().unwrap().closed, None);
    assert!(inbox.messages.last().unwrap().1.subject.contains("ImportError"));
}

#[tokio::test(start_paused = true)]
async fn another_kind_of_problem_is_not_flapping() {
    let mut site = site(&[(Fault::Fails("web/sync"), 1, 7), (Fault::Hang, 10, 35)]);
    assert_eq!(site.pages_at(34).await, (2, 1));
    assert_eq!(site.pages_at(36).await, (2, 0));
}

#[tokio::test(start_paused = true)]
async fn a_page_is_repeated_for_each_group_that_joins_and_hourly_but_not_for_a_failover() {
    let [first, second, third] = ["db/export", "web/flaky", "db/sometimes-long"].map(Fault::Crashes);
    let mut site = site(&[(first, 2, 200), (second, 10, 200), (third, 10, 200)]);
    site.failovers = vec![5 * MINUTE, 11 * MINUTE, 40 * MINUTE, 70 * MINUTE];
    assert_eq!(site.pages_at(130).await, (1, 1));
    assert_eq!(site.trigger_minutes(), [2, 10, 69, 128]);

    let incident = site.status(&NamespaceFilter::default()).remove(0);
    let rerun = format!("campanile dead-letter rerun --incident {}", incident.id);
    assert!(incident.next.contains(&rerun), "{incident:?}");
    {
        let inbox = site.inbox.lock().unwrap();
        assert_eq!(inbox.pager.incidents[0].triggers[1].1["custom_details"]["commands"][1], rerun);
        let [_, (_, joined)] = &inbox.messages[..] else { panic!("{:#?}", inbox.messages) };
        assert!(joined.subject.starts_with("2 schedules failed"), "{}", joined.subject);
        assert!(
            joined.text.contains(&format!("Incident: campanile incident get {}", incident.id)),
            "{}",
            joined.text
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_silenced_or_dismissed_problem_is_not_repeated() {
    let mut site = site(&[(FAILS, 2, 200), (Fault::DeadWorker, 5, 200)]);
    assert_eq!(site.pages_at(10).await, (2, 2));
    site.silence("db", 90 * MINUTE);
    site.dismiss(&site.status(&NamespaceFilter::only("batch"))[0].id);
    assert_eq!(site.pages_at(110).await, (2, 1));
    assert_eq!(site.trigger_minutes(), [2, 100]);
}

#[tokio::test(start_paused = true)]
async fn a_problem_of_the_cluster_is_repeated_under_its_key_until_it_ends() {
    let mut site = site(&[]);
    let report = |site: &Site, cluster| {
        site.commit(Operation::UpdateProblems(UpdateProblems {
            cluster: Some(cluster),
            ..UpdateProblems::default()
        }))
    };
    report(
        &site,
        vec![ClusterProblem {
            key: "disk/1".into(),
            since: START,
            text: "the disk is full".into(),
            summary: Default::default(),
        }],
    );
    assert_eq!(site.pages_at(125).await, (1, 1));
    assert_eq!(site.trigger_minutes(), [0, 59, 118]);
    report(&site, Vec::new());
    assert_eq!(site.pages_at(200).await, (1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_node_without_a_leader_repeats_its_page() {
    let mut site = site(&[(Fault::NoQuorum, 1, 70)]);
    assert_eq!(site.pages_at(65).await, (1, 1));
    assert_eq!(site.trigger_minutes(), [2, 2, 61, 61]);
}

#[tokio::test(start_paused = true)]
async fn an_incident_of_format_8_keeps_its_key_and_is_joined_and_resolved_after_the_upgrade() {
    let mut site = Site::new(1, FormatVersion(8));
    site.faults = vec![(Fault::Volatile("db"), 0..80 * MINUTE)];
    site.run_until(10).await;
    site.trigger(ScheduleName::parse("db/job-1").unwrap());
    assert_eq!(site.pages_at(1).await, (1, 1));
    site.store_causes("2027-01-04T00:00:00Z job[7]: error: read tcp 192.0.2.5:40000->db.example:5432: reset");
    site.commit(Operation::SetFormatVersion(FormatVersion::NEWEST));
    assert_eq!(site.pages_at(79).await, (1, 1));
    assert!(site.status(&NamespaceFilter::default())[0].schedule_count > 10);
    assert_eq!(site.pages_at(82).await, (1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_worker_is_blamed_only_if_the_jobs_have_succeeded_elsewhere() {
    for (fault, is_blamed) in [(Fault::BrokenWorker, true), (Fault::Volatile("web"), false)] {
        let mut site = site(&[(fault, 20, 100)]);
        assert_eq!(site.pages_at(90).await, (1, 1));
        let incident = site.status(&NamespaceFilter::default()).remove(0);
        assert_eq!(incident.machines, ["web-1"]);
        assert_eq!(incident.next[0] == "campanile worker pause --queue=web web-1", is_blamed, "{incident:?}");
        let inbox = site.inbox.lock().unwrap();
        let (_, payload) = inbox.pager.incidents[0].triggers.last().unwrap();
        assert_eq!(payload["summary"].to_string().contains("failed on worker web-1"), is_blamed, "{payload}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_incident_describes_the_member_that_still_fails() {
    let [first, second] = ["web/flaky", "db/export"].map(Fault::LacksDatabase);
    let mut site = site(&[(first, 1, 2), (second, 1, 30), (first, 4, 5)]);
    site.run_until(10 * MINUTE).await;
    let status = site.status(&NamespaceFilter::default());
    assert_eq!(site.check_truth_of(&status), 1, "{status:#?}");
    assert_eq!(status[0].schedules, ["db/export", "web/flaky"]);
}

#[tokio::test(start_paused = true)]
async fn a_broken_worker_is_one_page_until_it_is_repaired() {
    let mut site = site(&[(Fault::BrokenOfTwo, 10, 90)]);
    for minute in 12..90 {
        assert_eq!(site.pages_at(minute).await, (1, 1), "{:#?}", site.inbox.lock().unwrap().pager);
        let status = site.status(&NamespaceFilter::default());
        site.check_truth_of(&status);
        // In minute 12, the jobs may just have recovered. Then they fail there again.
        let blamed = (minute > 12).then_some("web-1");
        assert_eq!(status[0].failing_worker.as_deref(), blamed, "in minute {minute}: {status:#?}");
    }
    assert_eq!(site.pages_at(105).await, (1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_broken_worker_that_is_paused_is_still_named_but_no_pause_is_advised() {
    let mut site = site(&[(Fault::BrokenOfTwo, 10, 90)]);
    assert_eq!(site.pages_at(20).await, (1, 1));
    let advises_pause = |site: &Site| {
        let incident = site.status(&NamespaceFilter::default()).remove(0);
        assert_eq!(incident.failing_worker.as_deref(), Some("web-1"));
        let is_advised = incident.next.contains(&"campanile worker pause --queue=web web-1".to_owned());
        assert_eq!(
            incident.detail.ends_with("on worker web-1, which is paused"),
            !is_advised,
            "{incident:#?}"
        );
        is_advised
    };
    assert!(advises_pause(&site));
    site.commit(Operation::PauseWorker(PauseWorker {
        worker: ("web".into(), "web-1".into()),
        profile: Default::default(),
        scope: Since::default(),
        request: request(),
        needs: Needs,
    }));
    assert!(!advises_pause(&site));
}

#[tokio::test(start_paused = true)]
async fn one_failure_on_a_healthy_worker_is_resolved_within_two_minutes() {
    let mut site = site(&[(Fault::BrokenOfTwo, 10, 11)]);
    assert_eq!(site.pages_at(13).await, (1, 0));
}

#[tokio::test(start_paused = true)]
async fn an_edit_while_a_worker_is_away_alerts_nobody_again() {
    let mut site = site(&[(Fault::DeadWorker, 2, 40)]);
    site.edits = vec![10 * MINUTE];
    assert_eq!(site.pages_at(39).await, (1, 1));
    assert!(site.event_kinds().iter().all(|kind| kind == "worker_away"), "{:?}", site.event_kinds());
}
