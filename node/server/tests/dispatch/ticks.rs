//! Tests the ticker: each scheduled time is decided once and never early, even if replies are lost.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use campanile_core::model::event::Event;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::Timestamp;

use super::receiver::{Receiver, ok};
use super::test_cluster::{TestCluster, every_second, on_demand};
use crate::fake_cluster::faults::Fault;

/// Number of schedules. Each has its own millisecond of the second, so there are many small ticks.
const SCHEDULES: i64 = 40;

fn scheduled_times(events: &[Event]) -> BTreeMap<ScheduleUid, Vec<Timestamp>> {
    let mut scheduled_times: BTreeMap<ScheduleUid, Vec<Timestamp>> = BTreeMap::new();
    for event in events {
        if let Event::Fired { firing, .. } = event {
            scheduled_times.entry(firing.uid).or_default().push(firing.scheduled_at);
        }
    }
    scheduled_times
}

async fn put_all(cluster: &TestCluster, url: &str) {
    for n in 0..SCHEDULES {
        cluster.put(&format!("t/s{n}"), &every_second(url, n * 25)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn each_scheduled_time_is_decided_once_and_never_early() {
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::start(ok).await);
    put_all(&cluster, &receiver.url).await;
    let twice = |events: &[Event]| {
        let scheduled_times = scheduled_times(events);
        scheduled_times.len() as i64 == SCHEDULES && scheduled_times.values().all(|all| all.len() >= 2)
    };
    let events = cluster.events(twice).await;
    for (uid, scheduled_times) in scheduled_times(&events) {
        let gaps: Vec<u64> =
            scheduled_times.windows(2).map(|pair| pair[1].since(pair[0]).as_millis()).collect();
        assert!(gaps.iter().all(|gap| *gap == 1_000), "{uid}: {scheduled_times:?}");
    }
    let now = cluster.now();
    assert!(scheduled_times(&events).values().flatten().all(|scheduled_at| *scheduled_at <= now));
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_lost_reply_to_a_tick_causes_no_duplicate_firing() {
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::start(ok).await);
    put_all(&cluster, &receiver.url).await;
    cluster.log.faults.inject(Fault::ReplyLost, 30);
    // After a stall, a few large ticks decide the first two times of all schedules, and leave faults unused.
    let events = cluster
        .events(|events| {
            let scheduled_times = scheduled_times(events);
            cluster.log.faults.is_empty()
                && scheduled_times.len() as i64 == SCHEDULES
                && scheduled_times.values().all(|all| all.len() >= 2)
        })
        .await;
    for (uid, scheduled_times) in scheduled_times(&events) {
        assert!(
            scheduled_times.windows(2).all(|pair| pair[1].since(pair[0]).as_millis() == 1_000),
            "{uid}: {scheduled_times:?}"
        );
    }
    assert_eq!(cluster.log.faults.clear(), 0, "replies were lost");
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_tick_that_is_too_large_for_an_entry_is_split() {
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::start(ok).await);
    cluster.log.largest_tick.store(3, Ordering::Relaxed);
    for n in 0..SCHEDULES {
        cluster.put(&format!("t/s{n}"), &every_second(&receiver.url, 0)).await;
    }
    let events = cluster.events(|events| scheduled_times(events).len() as i64 == SCHEDULES).await;
    let all = scheduled_times(&events);
    assert!(
        all.values().all(|scheduled_times| scheduled_times.windows(2).all(|pair| pair[0] < pair[1])),
        "{all:?}"
    );
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_idle_leader_advances_the_log_time_once_an_hour() {
    // The time of this log begins in 1970.
    let cluster = TestCluster::one_node();
    let start = cluster.now();
    cluster.wait_for_first_tick().await;
    assert!(cluster.log.view().clock() >= start);
    // The leader also raises the format version.
    tokio::time::sleep(Duration::from_secs(10)).await;
    let moved = cluster.log.view().applied();
    tokio::time::sleep(Duration::from_secs(60)).await;
    cluster.put("a/b", &on_demand("http://127.0.0.1:1/")).await;
    assert_eq!(cluster.log.view().applied().0, moved.0 + 1, "the leader advances the time only once");
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_with_a_clock_ahead_settles_but_decides_nothing_until_corrected() {
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::held(ok).await);
    cluster.put("a/slow", &every_second(&receiver.url, 0)).await;
    receiver.wait_for(1).await;
    // From here on, the peers' clocks stop, and this one continues.
    let stopped_at = cluster.now();
    cluster.log.latest.store(stopped_at.as_millis(), Ordering::Relaxed);
    // When the reports of its attempts are settled, no earlier tick or `Begin` is in flight.
    receiver.release(100);
    let decided =
        |events: &[Event]| events.iter().filter(|event| matches!(event, Event::Fired { .. })).count();
    let before = cluster.settled(1).await;
    assert!(
        before
            .iter()
            .all(|event| !matches!(event, Event::Fired { firing, .. } if firing.scheduled_at > stopped_at))
    );
    // Wait for the next two scheduled times.
    tokio::time::sleep(Duration::from_millis(2_100)).await;
    assert_eq!(
        decided(&cluster.log.events()),
        decided(&before),
        "nothing is decided by a clock that is ahead"
    );
    assert!(cluster.log.view().clock() <= stopped_at, "and the log's time does not follow it");

    cluster.log.latest.store(i64::MAX, Ordering::Relaxed);
    let after = cluster.events(|events| decided(events) >= decided(&before) + 3).await;
    let scheduled_times = scheduled_times(&after).into_values().next().unwrap();
    assert!(
        scheduled_times.windows(2).all(|pair| pair[1].since(pair[0]).as_millis() == 1_000),
        "{scheduled_times:?}"
    );
    cluster.close().await;
}
