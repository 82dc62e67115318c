//! Channels that come, go and refuse, reminders, and problems that outlast a success. The checks know only the faults, and
//! what the channels have accepted.

use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_core::machine::command::{DiscardDeadLetters, Operation, Precondition, SetRecipients};
use campanile_core::model::definition::{NotifySettings, ScheduleName};
use campanile_core::plan::FiringOverrides;
use campanile_core::primitives::format::{FormatVersion, Needs, Since};
use campanile_testkit::seed::Seed;

use super::site::{Fault, HOUR, MINUTE, REMINDER, Site, request};
use super::{FAILS, site};
use crate::history::NamespaceFilter;

/// A channel that has refused is tried again within five minutes.
const SETTLED: u64 = 6 * MINUTE;

impl Site {
    fn set_channel(&self, namespace: &str, settings: Option<NotifySettings>) {
        self.commit(Operation::SetRecipients(SetRecipients {
            namespace: Some(namespace.into()),
            settings: settings.map(Arc::new),
            condition: Precondition::None,
            request: request(),
            needs: Needs,
        }));
    }

    /// Returns the second and the kind of each event about a job or a worker that a host has accepted.
    fn heard(&self, host: &str, subject: &str) -> Vec<(u64, String)> {
        let inbox = self.inbox.lock().unwrap();
        let mut heard = Vec::new();
        for (at, _, body) in inbox.of_teams.iter().filter(|(_, to, _)| to == host) {
            let events = body["events"].as_array().unwrap().iter();
            let own = events.filter(|it| it["schedule"] == subject || it["workers"][0] == subject);
            heard.extend(own.map(|event| (*at, event["kind"].as_str().unwrap().to_owned())));
        }
        // An absent worker has an event for each of its schedules.
        heard.dedup();
        heard
    }

    /// Returns the minute and the text of each message to a chat that begins with these words.
    fn chat(&self, words: &str) -> Vec<(u64, String)> {
        let inbox = self.inbox.lock().unwrap();
        let texts = inbox
            .of_teams
            .iter()
            .map(|(at, _, body)| (at / MINUTE, body["text"].as_str().unwrap().to_owned()));
        texts.filter(|(_, text)| text.trim_start_matches('*').starts_with(words)).collect()
    }

    /// Runs an item of `db/orders` at a minute, with or without a fault.
    async fn order_at(&mut self, minute: u64, fault: Option<fn(&'static str) -> Fault>) {
        self.run_until(minute * MINUTE).await;
        // The end of a fault is no time of a step, so nobody runs the job again.
        self.faults.extend(fault.map(|fault| (fault("db/orders"), self.second..self.second + 1)));
        let overrides =
            FiringOverrides { payload: Some(minute.to_string().into()), ..FiringOverrides::default() };
        self.trigger_with(ScheduleName::parse("db/orders").unwrap(), overrides);
    }
}

fn webhook(host: &str) -> NotifySettings {
    NotifySettings { webhook: Some(format!("http://{host}").into()), ..NotifySettings::default() }
}

fn chat() -> NotifySettings {
    NotifySettings { slack: Some("http://team-chat".into()), ..NotifySettings::default() }
}

#[tokio::test(start_paused = true)]
async fn a_channel_that_accepts_has_heard_of_each_open_problem_once() {
    let seed = Seed::from_environment();
    let mut rng = seed.rng("channels");
    let mut site = Site::new(1, FormatVersion::NEWEST);
    let problems = [
        ("db", "db/export", FAILS),
        ("db", "db/sometimes-long", Fault::Fails("db/sometimes-long")),
        ("web", "web/flaky", Fault::Fails("web/flaky")),
        ("batch", "batch-1", Fault::DeadWorker),
    ];
    for (.., fault) in problems {
        let start = MINUTE * (1 + rng.below(30));
        site.faults.push((fault, start..start + MINUTE * (60 + rng.below(60))));
    }
    site.failovers = (0..12).map(|_| 5 * rng.below(3 * HOUR / 5)).collect();
    // The host of each namespace, and when it or its behaviour last changed.
    let mut channels = BTreeMap::<&str, (String, u64)>::new();
    let mut checked = 0;
    while site.second < 3 * HOUR {
        let namespace = rng.pick(&["db", "web", "batch"]);
        let host = format!("team-{namespace}-{}", rng.below(3));
        match rng.below(8) {
            0 => {
                site.set_channel(namespace, None);
                channels.remove(namespace);
            }
            1..=4 => {
                site.set_channel(namespace, Some(webhook(&host)));
                channels.insert(namespace, (host, site.second));
            }
            _ => {
                let refusals = &mut site.inbox.lock().unwrap().refusals;
                if refusals.remove(&host).is_none() {
                    refusals.insert(host, rng.pick(&[410, 503]));
                }
                channels.entry(namespace).and_modify(|(_, since)| *since = site.second);
            }
        }
        site.run_until(site.second + 5 * (1 + rng.below(60))).await;
        for ((namespace, subject, _), (_, time)) in problems.iter().zip(&site.faults) {
            let Some((host, since)) = channels.get(namespace) else { continue };
            let is_refusing = site.inbox.lock().unwrap().refusals.contains_key(host);
            if !is_refusing && (time.start.max(*since) + SETTLED..time.end).contains(&site.second) {
                assert!(
                    !site.heard(host, subject).is_empty(),
                    "{seed}: {host} lacks {subject} at {}",
                    site.second
                );
                checked += 1;
            }
        }
    }
    for ((namespace, subject, _), (_, time)) in problems.iter().zip(&site.faults) {
        for host in (0..3).map(|number| format!("team-{namespace}-{number}")) {
            let (ends, starts): (Vec<_>, Vec<_>) = site
                .heard(&host, subject)
                .into_iter()
                .partition(|(_, kind)| kind == "recovered" || kind == "served");
            assert!(starts.len() <= 1, "{seed}: {host} has heard of {subject} at {starts:?}");
            assert!(
                ends.iter().all(|(at, _)| *at >= time.end),
                "{seed}: {subject} has ended at {ends:?}, in {time:?}"
            );
        }
    }
    assert!(checked > 0, "{seed}: no channel was stable during a problem");
}

#[tokio::test(start_paused = true)]
async fn a_new_channel_gets_one_message_with_what_is_open_and_not_silenced() {
    let mut site = site(&[
        (FAILS, 1, 30),
        (Fault::Fails("db/sometimes-long"), 1, 30),
        (Fault::Fails("web/flaky"), 1, 30),
    ]);
    site.run_until(5 * MINUTE).await;
    site.silence("web", HOUR);
    ["db", "web"].into_iter().for_each(|namespace| site.set_channel(namespace, Some(webhook("team"))));
    site.failovers = vec![6 * MINUTE];
    site.run_until(20 * MINUTE).await;
    let inbox = site.inbox.lock().unwrap();
    let [(_, _, message)] = &inbox.of_teams[..] else { panic!("{:#?}", inbox.of_teams) };
    assert_eq!(message["subject"], "Still open: 2 schedules failed: db/export, db/sometimes-long");
}

#[tokio::test(start_paused = true)]
async fn a_chat_gets_one_reminder_a_day_and_one_report_a_week_despite_failovers() {
    let day = REMINDER / MINUTE;
    let mut site = site(&[(FAILS, 2, 2 * day + 30), (Fault::Fails("db/sometimes-long"), 20, day + 40)]);
    site.set_channel("db", Some(NotifySettings { weekly_report: Since(true), ..chat() }));
    site.set_channel("web", Some(chat()));
    site.silence("web", 9 * HOUR);
    site.failovers = (1..20).map(|number| number * 10 * MINUTE).collect();
    site.run_until(3 * REMINDER + 10 * MINUTE).await;
    let [(first, both), (second, one)] = &site.chat("Reminder")[..] else { panic!("{:#?}", site.chat("")) };
    assert_eq!([*first, *second], [day + 2, 2 * day + 2]);
    assert!(both.contains("db/sometimes-long") && both.contains("Silences mute alerts: quiet"), "{both}");
    assert!(one.contains("db/export") && !one.contains("db/sometimes-long"), "{one}");
    assert_eq!(site.chat("Weekly report for db").len(), 1);
    assert!(
        site.state().problems().incidents().receipts.0.len() <= 2,
        "the receipts of problems end with them"
    );
}

#[tokio::test(start_paused = true)]
async fn a_failed_item_stays_open_and_only_a_new_error_or_a_series_is_alerted_again() {
    let mut site = site(&[]);
    site.expect_success("db/orders", 9 * HOUR);
    site.failovers = vec![8 * MINUTE, 17 * MINUTE];
    for (minute, fails) in [(1, true), (3, false), (5, true), (7, false)] {
        site.order_at(minute, fails.then_some(Fault::Fails)).await;
    }
    assert_eq!((site.pages_at(10).await, site.event_kinds().len()), ((1, 1), 1));
    let incident = site.status(&NamespaceFilter::default()).remove(0);
    assert_eq!(incident.detail, "2 runs have failed, and no other run does their work");

    site.order_at(11, Some(Fault::Crashes)).await;
    site.order_at(13, None).await;
    site.order_at(14, Some(Fault::Fails)).await;
    site.order_at(15, Some(Fault::Crashes)).await;
    assert_eq!((site.pages_at(16).await, site.event_kinds().len()), ((2, 1), 2));

    for minute in 17..26 {
        site.order_at(minute, Some(Fault::Fails)).await;
    }
    site.order_at(27, None).await;
    assert_eq!((site.pages_at(30).await, site.event_kinds()), ((3, 1), vec!["failed".to_owned(); 3]));

    let firings = site.state().dead_letters().iter().map(|letter| letter.firing).collect();
    site.commit(Operation::DiscardDeadLetters(DiscardDeadLetters { firings, request: request() }));
    assert_eq!(site.pages_at(32).await, (3, 0));
    assert_eq!(
        site.inbox.lock().unwrap().messages[3].1.subject,
        "db/orders has no open alert: test has dismissed it"
    );
}

#[tokio::test(start_paused = true)]
async fn the_weekly_report_also_reaches_the_channels_of_the_configuration() {
    let mut site = site(&[]);
    let settings = Some(Arc::new(NotifySettings { weekly_report: Since(true), ..NotifySettings::default() }));
    let (condition, request) = (Precondition::None, request());
    site.commit(Operation::SetRecipients(SetRecipients {
        namespace: None,
        settings,
        condition,
        request,
        needs: Needs,
    }));
    assert_eq!(site.pages_at(1).await, (0, 0));
    let subjects: Vec<_> =
        site.inbox.lock().unwrap().messages.iter().map(|(_, it)| it.subject.clone()).collect();
    assert_eq!(subjects, ["Weekly report: no run was due"]);
}
