//! Judges the messages of a week by the promises in `docs/reference/alerts.md`. It uses none of the code that sends them.

use std::collections::BTreeMap;

use campanile_api::notify::{NotifyEvent, NotifyMessage};
use campanile_core::event::{AfterAttempt, Event, EventRow};
use campanile_core::firing::{FiringId, FiringResult};
use campanile_core::time::{Span, Timestamp};

use super::{DAY, START};

/// How soon an incident must be alerted.
const WITHIN: Span = Span::from_secs(30);
/// How long due work can wait before its schedule is unhealthy.
const GRACE_PERIOD: Span = Span::from_secs(60);

pub(super) fn check(ledger: &[EventRow], messages: &[(Timestamp, NotifyMessage)]) {
    let about = |selects: &dyn Fn(&NotifyEvent) -> bool| -> Vec<Timestamp> {
        messages.iter().filter(|(_, message)| message.events.iter().any(selects)).map(|(at, _)| *at).collect()
    };
    let is_alert = |event: &NotifyEvent| !matches!(event.kind.as_str(), "recovered" | "served");
    let is_of_reboot = |event: &NotifyEvent| event.workers == ["web-2"];

    for (prefix, unhealthy_at) in incidents(ledger) {
        let alerts =
            about(&|event| event.schedule.starts_with(prefix) && is_alert(event) && !is_of_reboot(event));
        let ends =
            about(&|event| event.schedule.starts_with(prefix) && !is_alert(event) && !is_of_reboot(event));
        eprintln!("{prefix} was alerted {} after it turned unhealthy", alerts[0].since(unhealthy_at));
        assert!(
            alerts.len() == 1 && alerts[0] <= unhealthy_at + WITHIN,
            "{prefix} at {unhealthy_at:?}: {alerts:?}"
        );
        assert!(ends.last() > alerts.last(), "the incident of {prefix} has no end");
    }

    for name in ["web/flaky", "db/sometimes-long"] {
        let all = about(&|event| event.schedule == name && !is_of_reboot(event));
        let alerts = about(&|event| event.schedule == name && !is_of_reboot(event) && is_alert(event));
        eprintln!("{name} had {} alerts and {} messages", alerts.len(), all.len());
        let on = |times: &[Timestamp], day| {
            times.iter().filter(|at| at.since(START).as_millis() / 1_000 / DAY == day).count()
        };
        // The first recovery comes before anybody can know that it will not last.
        assert!((0..7).all(|day| on(&alerts, day) <= 2 && on(&all, day) <= 3), "{name}: {all:?}");
        assert!(!alerts.is_empty(), "{name} was never reported");
    }

    // Gone, back, gone again, and permanently back. The short reboots cause no alert.
    assert_eq!(about(&is_of_reboot).len(), 4, "{:?}", about(&is_of_reboot));
    let expected = ["db/payroll", "web/sync", "batch/", "web/flaky", "db/sometimes-long"];
    let others = messages.iter().flat_map(|(_, message)| &message.events).filter(|event| {
        !is_of_reboot(event) && !expected.iter().any(|prefix| event.schedule.starts_with(prefix))
    });
    assert_eq!(others.collect::<Vec<_>>(), [] as [&NotifyEvent; 0], "the laptop and the restart are no news");
    eprintln!("the week had {} messages", messages.len());
}

/// Returns when each incident made a schedule unhealthy, with the start of the names of its schedules.
fn incidents(ledger: &[EventRow]) -> [(&'static str, Timestamp); 3] {
    let (mut names, mut fired) = (BTreeMap::new(), BTreeMap::<FiringId, Timestamp>::new());
    let (mut failure, mut lost_times, mut long_wait) = (None, Vec::new(), None);
    for EventRow { at, event } in ledger {
        match event {
            Event::Defined { uid, name, .. } => _ = names.insert(*uid, name.as_str()),
            Event::Fired { firing, .. } if names[&firing.uid].starts_with("batch/") => {
                _ = fired.insert(*firing, *at)
            }
            Event::AttemptStarted { firing, .. } => {
                let since = fired.remove(firing).filter(|since| at.since(*since) > GRACE_PERIOD);
                long_wait = long_wait.into_iter().chain(since).min();
            }
            Event::AttemptEnded {
                firing,
                outcome: AfterAttempt::End { state: FiringResult::Failed, .. },
                ..
            } if names[&firing.uid] == "db/payroll" => {
                failure = failure.or(Some(*at));
            }
            Event::Skipped { uid, .. } if names[uid] == "web/sync" => lost_times.push(*at),
            _ => {}
        }
    }
    [
        ("db/payroll", failure.unwrap()),
        ("web/sync", lost_times[2]),
        ("batch/", long_wait.unwrap() + GRACE_PERIOD),
    ]
}
