//! A week with one fault after the other, judged by the promises in `docs/reference/alerts.md`. The checks know only the
//! faults, and what the channels and `status` have shown.

use std::collections::BTreeSet;

use campanile_api::notify::NotifyEvent;
use campanile_core::primitives::format::FormatVersion;

use super::pager::schedules;
use super::site::{DAY, Fault, HOUR, MINUTE, Site};
use crate::history::NamespaceFilter;

/// How soon an incident must be opened and closed, in seconds.
const WITHIN: u64 = 30;
/// The jobs that have bad runs all week.
const FLAPPING: [&str; 2] = ["web/flaky", "db/sometimes-long"];

/// The half day of each fault, its length, a text of its alert, and the seconds from its first effect until it counts.
const FAULTS: [(Fault, u64, u64, &str, u64); 7] = [
    (Fault::Fails("db/payroll"), 2, 90 * MINUTE, "db/payroll", 5),
    (Fault::Fails("db/export"), 2, 90 * MINUTE, "db/export", 5),
    (Fault::Hang, 4, 90 * MINUTE, "web/sync", 15 * MINUTE),
    (Fault::DeadWorker, 5, 90 * MINUTE, "batch-1", MINUTE),
    (Fault::Database, 7, 90 * MINUTE, "connection refused", 5),
    (Fault::Fails("web/tolerant"), 9, 6 * MINUTE, "web/tolerant", 2 * MINUTE + 5),
    (Fault::NoQuorum, 10, 10 * MINUTE, "no leader", MINUTE),
];

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn in_a_week_each_cause_opens_one_incident_in_time() {
    let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap());
    eprintln!("SEED={seed}");
    let mut site = Site::new(seed, FormatVersion::NEWEST);
    site.has_noise = true;
    let starts: Vec<u64> = (0..14).map(|half| half * DAY / 2 + site.random_time(0..8 * HOUR)).collect();
    for (fault, half, length, ..) in FAULTS.into_iter().chain([(Fault::Reboots, 12, 40 * MINUTE, "", 0)]) {
        let time = starts[half as usize]..starts[half as usize] + length;
        let failovers =
            [time.clone(), 0..7 * DAY, 0..7 * DAY, 0..7 * DAY].map(|range| site.random_time(range));
        site.failovers.extend(failovers);
        let edit = site.random_time(time.clone());
        site.edits.push(edit);
        site.faults.push((fault, time));
    }

    let mut shown = (BTreeSet::new(), 0);
    while site.second < 7 * DAY {
        site.run_until(site.second + 15).await;
        let status = site.status(&NamespaceFilter::default());
        site.check_truth_of(&status);
        let open: BTreeSet<String> =
            status.iter().filter(|it| it.state != "pending").map(|it| it.id.clone()).collect();
        if open != shown.0 || site.has(Fault::NoQuorum) {
            shown = (open, site.second);
        } else if site.second >= shown.1 + WITHIN {
            let pager = &site.inbox.lock().unwrap().pager;
            let ids = pager
                .open()
                .map(|it| it.payload["custom_details"]["incident"].as_str().unwrap_or(&it.key).to_owned());
            assert_eq!(ids.collect::<BTreeSet<_>>(), open, "at {}: {status:#?}", site.second);
        }
    }
    check_pager(&site);
    check_messages(&site);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn in_a_week_no_incident_says_that_it_works_while_a_member_fails() {
    let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap());
    eprintln!("SEED={seed}");
    let mut site = Site::new(seed, FormatVersion::NEWEST);
    // Each day, the same jobs fail together three times, and recover one by one in a random order.
    for start in (0..7).flat_map(|day| (0..3).map(move |round| day * DAY + HOUR + round * 40 * MINUTE)) {
        for job in ["web/flaky", "db/sometimes-long", "db/export", "web/sync"] {
            let end = site.random_time(start + 6 * MINUTE..start + 30 * MINUTE);
            site.faults.push((Fault::LacksDatabase(job), start..end));
        }
        let failover = site.random_time(start..start + 40 * MINUTE);
        site.failovers.push(failover);
    }
    let mut mixed = 0;
    while site.second < 7 * DAY {
        site.run_until(site.second + 15).await;
        mixed += site.check_truth_of(&site.status(&NamespaceFilter::default()));
    }
    assert!(mixed > 100, "only {mixed} checks have met an incident that had partly recovered");
}

/// Returns by when a fault must be alerted. A new leader first gives waiting work a minute.
fn deadline(site: &Site, position: usize) -> u64 {
    let (fault, time) = &site.faults[position];
    let due = site.first_hits.get(fault).unwrap_or(&time.start) + FAULTS[position].4;
    let waits = matches!(fault, Fault::Hang | Fault::DeadWorker);
    let failovers = site.failovers.iter().filter(|at| waits && **at <= due + WITHIN);
    failovers.map(|at| at + MINUTE).fold(due, u64::max) + WITHIN
}

fn check_pager(site: &Site) {
    let pager = &site.inbox.lock().unwrap().pager;
    for (position, (fault, _, _, text, _)) in FAULTS.into_iter().enumerate() {
        let time = &site.faults[position].1;
        let [incident] = pager.about(text)[..] else { panic!("{fault:?}: {:#?}", pager.about(text)) };
        let (deadline, closed) = (deadline(site, position), incident.closed.unwrap());
        assert!((time.start..=deadline).contains(&incident.opened), "due by {deadline}: {incident:#?}");
        // The first run after the repair can be one of the single failures of the tolerant job.
        let end = time.end
            + if text == "web/tolerant" && (time.end / MINUTE).is_multiple_of(20) { MINUTE } else { 0 };
        assert!((time.end..=end + WITHIN).contains(&closed), "{time:?}: {incident:#?}");
        assert_eq!(incident.payload["severity"], "error");
        eprintln!(
            "{fault:?}: opened {} s before its deadline, closed after {} s",
            deadline - incident.opened,
            closed - time.end
        );
    }
    // Away, and away again. The short reboots cause no alert.
    assert_eq!(pager.about("web-2").len(), 2);
    let flapping = FLAPPING.map(|name| pager.about(name).iter().map(|it| it.opened).collect::<Vec<_>>());
    assert!(flapping.iter().all(|times| most_on_a_day(times) <= 2), "{flapping:?}");
    assert_eq!(pager.incidents.len(), FAULTS.len() + 2 + flapping.concat().len(), "{pager:#?}");
    // "A failover neither loses nor repeats an alert": a trigger is repeated for a new schedule, or once an hour.
    for incident in pager.incidents.iter().filter(|it| !it.key.ends_with("no_leader")) {
        for pair in incident.triggers.windows(2) {
            let [(before, earlier), (after, later)] = pair else { unreachable!() };
            let has_grown = schedules(later).any(|name| schedules(earlier).all(|other| other != name))
                || later["summary"] != earlier["summary"] && schedules(later).count() > 1;
            assert!(has_grown || after - before >= 55 * MINUTE, "{incident:#?}");
        }
    }
    eprintln!("the week had {} incidents", pager.incidents.len());
}

fn check_messages(site: &Site) {
    let messages = &site.inbox.lock().unwrap().messages;
    let about = |selects: &dyn Fn(&NotifyEvent) -> bool| -> Vec<u64> {
        messages.iter().filter(|(_, message)| message.events.iter().any(selects)).map(|(at, _)| *at).collect()
    };
    let is_alert = |event: &NotifyEvent| !matches!(event.kind.as_str(), "recovered" | "served");
    let is_of_reboot = |event: &NotifyEvent| event.workers == ["web-2"];
    let names = |event: &NotifyEvent, text: &str| {
        event.schedule == text && !is_of_reboot(event) || event.workers == [text]
    };

    for (position, (fault, _, _, text, _)) in FAULTS.into_iter().enumerate() {
        if !matches!(fault, Fault::Database | Fault::NoQuorum) {
            let alerts = about(&|event| names(event, text) && is_alert(event));
            assert!(alerts.len() == 1 && alerts[0] <= deadline(site, position), "{fault:?}: {alerts:?}");
            assert!(about(&|event| names(event, text)).last() > alerts.last(), "{fault:?} has no end");
        }
    }
    for name in FLAPPING {
        let all = about(&|event| names(event, name));
        let alerts = about(&|event| names(event, name) && is_alert(event));
        // The first recovery comes before anybody can know that it will not last.
        assert!((1..=2).contains(&most_on_a_day(&alerts)) && most_on_a_day(&all) <= 3, "{name}: {all:?}");
    }
    // Gone, back, gone again, and permanently back.
    assert_eq!(about(&is_of_reboot).len(), 4, "{:?}", about(&is_of_reboot));

    let expected =
        || FAULTS.iter().map(|fault| fault.3).chain(FLAPPING).chain(["web-2", "campanile/cluster"]);
    let others =
        messages.iter().flat_map(|(_, it)| &it.events).filter(|event| !expected().any(|it| names(event, it)));
    let (failures, ends): (Vec<_>, Vec<_>) = others.partition(|event| is_alert(event));
    let causes: BTreeSet<_> = failures.iter().map(|event| (&event.incident, &event.error)).collect();
    assert_eq!(causes.len(), 1, "only the database outage is left: {causes:?}");
    let schedules: BTreeSet<_> = failures.iter().map(|event| &event.schedule).collect();
    assert_eq!([failures.len(), ends.len()], [schedules.len(); 2], "each job fails and recovers once");
}

fn most_on_a_day(times: &[u64]) -> usize {
    times.chunk_by(|one, next| one / DAY == next / DAY).map(<[u64]>::len).max().unwrap_or(0)
}
