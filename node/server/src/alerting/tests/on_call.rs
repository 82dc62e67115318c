//! A week in which people acknowledge and resolve pages in PagerDuty, and edit schedules, while the faults last. The checks
//! know only which runs have met a fault, and what PagerDuty has received.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::primitives::format::FormatVersion;

use super::pager::schedules;
use super::site::{DAY, Fault, HOUR, MINUTE, Site};

/// Each fault with its day. Those of one day overlap.
const FAULTS: [(Fault, u64); 8] = [
    (Fault::Volatile("db"), 0),
    (Fault::Crashes("db/export"), 1),
    (Fault::Fails("db/payroll"), 1),
    (Fault::BrokenWorker, 2),
    (Fault::Volatile("web"), 4),
    (Fault::Volatile("batch"), 4),
    (Fault::Crashes("web/sync"), 4),
    (Fault::Fails("db/export"), 6),
];
/// A job that is missing from the fourth day on.
const MISSING: &str = "db/never";

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn in_a_week_no_failing_job_is_without_a_page_for_more_than_an_hour() {
    let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap());
    eprintln!("SEED={seed}");
    let mut site = Site::new(seed, FormatVersion::NEWEST);
    let mut visits = BTreeSet::new();
    for (fault, day) in FAULTS {
        let start = day * DAY + site.random_time(0..2 * HOUR);
        let time = start..start + 8 * HOUR;
        for _ in 0..4 {
            let [visit, failover, edit] = [(); 3].map(|()| site.random_time(time.clone()));
            visits.insert(visit / MINUTE);
            site.failovers.push(failover);
            site.edits.push(edit);
        }
        site.faults.push((fault, time));
    }

    let mut covered_at = BTreeMap::<String, u64>::new();
    let mut longest = 0;
    let mut resolved = 0;
    while site.second < 7 * DAY {
        site.run_until(site.second + 15).await;
        let now = site.second;
        if now == 3 * DAY {
            site.expect_success(MISSING, HOUR);
        }
        let pager = &mut site.inbox.lock().unwrap().pager;
        let broken: BTreeSet<&str> = site
            .failing
            .keys()
            .map(String::as_str)
            .chain((now >= 3 * DAY + HOUR).then_some(MISSING))
            .collect();
        covered_at.retain(|name, _| broken.contains(name.as_str()));
        for name in broken {
            let since = covered_at.entry(name.to_owned()).or_insert(now);
            longest = longest.max(now - *since);
            assert!(now - *since <= HOUR, "{name} has had no page from {since} to {now}");
            if pager.open().any(|incident| incident.names(name)) {
                *since = now;
            }
        }
        let triggers = pager.incidents.iter().flat_map(|it| &it.triggers);
        for (_, payload) in triggers.filter(|(at, _)| at + 15 >= now) {
            let causes: BTreeSet<_> = schedules(payload).filter_map(|name| site.failing.get(name)).collect();
            assert!(causes.len() <= 1, "{causes:?} share a page: {payload:#}");
        }
        if visits.remove(&(now / MINUTE)) {
            // A page is acknowledged at one visit, and resolved at the next.
            for incident in pager.incidents.iter_mut().filter(|it| it.closed.is_none()) {
                let was_acknowledged = std::mem::replace(&mut incident.is_acknowledged, true);
                if was_acknowledged {
                    incident.closed = Some(now);
                    resolved += 1;
                }
            }
        }
    }

    let pager = &site.inbox.lock().unwrap().pager;
    let keys = |text| pager.about(text).iter().map(|it| it.key.as_str()).collect::<BTreeSet<_>>();
    for text in ["db.example", "web.example", "batch.example", "No space left", MISSING] {
        assert_eq!(keys(text).len(), 1, "{text}: {:?}", keys(text));
    }
    // The first failures blame nobody.
    let (_, payload) = pager.about("No space left").last().unwrap().triggers.last().unwrap();
    assert!(payload["summary"].as_str().unwrap().contains(" on worker web-1"), "{payload:#}");
    let commands = payload["custom_details"]["commands"].to_string();
    assert!(commands.contains("campanile worker pause --queue=web web-1"), "{commands}");
    assert!(
        pager.about(MISSING).iter().all(|it| it.closed.is_none() || it.is_acknowledged),
        "an edit has resolved it"
    );
    assert!(pager.open().all(|incident| incident.names(MISSING)), "{:#?}", pager.open().collect::<Vec<_>>());
    assert!(resolved >= 10, "only {resolved} pages were resolved by hand");
    eprintln!("{resolved} pages were resolved by hand, and a job had no page for at most {longest} s");
}
