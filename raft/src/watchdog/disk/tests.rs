//! Tests the limits for a hanging disk and their consequences, with a log whose writer is controlled by the
//! test.
#![allow(clippy::unwrap_used)]

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use campanile_storage::log::{Limits as LogLimits, MemoryDisk, MemoryLog, Writer};

use super::*;

fn limits(step_down: Option<u64>, stop: Option<u64>) -> WatchdogLimits {
    let seconds = |limit: Option<u64>| limit.map(Duration::from_secs);
    WatchdogLimits {
        disk_step_down: seconds(step_down),
        disk_stop: seconds(stop),
        ..WatchdogLimits::default()
    }
}

/// Returns the states of a disk with their times in milliseconds. The first batch ends after 1 s and the
/// second one at `ends`. Samples are taken every 500 ms.
fn health_changes(limits: WatchdogLimits, ends: u64) -> Vec<(u64, DiskHealth)> {
    let (mut disk, start) = (Disk::new(limits), Instant::now());
    let mut changes: Vec<(u64, DiskHealth)> = Vec::new();
    for at in (0..=12_000).step_by(500) {
        let (batches, is_busy) = (u64::from(at >= 1_000) + u64::from(at >= ends), at < ends);
        let stats = LogStats { batches, is_busy, ..LogStats::default() };
        let health = disk.sample(&stats, start + Duration::from_millis(at));
        if changes.last().is_none_or(|(_, last)| *last != health) {
            changes.push((at, health));
        }
    }
    changes
}

#[test]
fn a_write_that_does_not_complete_is_reported_as_hanging_and_then_as_lost() {
    use DiskHealth::{Hangs, Lost, Works};
    let never = u64::MAX;
    for (what, limits, ends, expected) in [
        ("it ends in time", limits(Some(5), Some(10)), 5_000, vec![(0, Works)]),
        ("it ends", limits(Some(5), Some(10)), 8_000, vec![(0, Works), (6_500, Hangs), (8_000, Works)]),
        ("both", limits(Some(5), Some(10)), never, vec![(0, Works), (6_500, Hangs), (11_500, Lost)]),
        ("no transfer", limits(None, Some(10)), never, vec![(0, Works), (11_500, Lost)]),
        ("no stop", limits(Some(5), None), never, vec![(0, Works), (6_500, Hangs)]),
        ("neither", limits(None, None), never, vec![(0, Works)]),
    ] {
        assert_eq!(health_changes(limits, ends), expected, "{what}");
    }
}

#[test]
fn a_busy_disk_that_completes_batches_and_an_idle_disk_do_not_hang() {
    let start = Instant::now();
    for (what, batches, is_busy) in [("busy", 1, true), ("idle", 0, false)] {
        let mut disk = Disk::new(limits(Some(1), Some(2)));
        for sample in 0..100 {
            let stats = LogStats { batches: sample * batches, is_busy, ..LogStats::default() };
            let health = disk.sample(&stats, start + SAMPLE_INTERVAL * u32::try_from(sample).unwrap());
            assert_eq!(health, DiskHealth::Works, "{what}");
        }
    }
}

/// A watched log whose writer runs only when the test calls it.
struct Watched {
    log: Log,
    writer: Writer,
    disk: MemoryDisk,
    watchdogs: Arc<WatchdogState>,
    fatal: Fatal,
    transfer_requests: Arc<AtomicUsize>,
}

impl Watched {
    /// Returns a log whose leadership transfer fails at the first request and succeeds at the second.
    fn new(limits: WatchdogLimits) -> Self {
        let disk = MemoryDisk::default();
        let store = Box::new(MemoryLog::open(&disk));
        let (log, writer) = Log::without_thread(store, LogLimits::default()).unwrap();
        let (watchdogs, fatal, transfer_requests) =
            (WatchdogState::new(), Fatal::default(), Arc::<AtomicUsize>::default());
        let requests = Arc::clone(&transfer_requests);
        let transfer = move || std::future::ready(requests.fetch_add(1, Ordering::Relaxed) > 0);
        crate::runtime::spawn(serve(log.clone(), limits, Arc::clone(&watchdogs), fatal.clone(), transfer));
        Self { log, writer, disk, watchdogs, fatal, transfer_requests }
    }

    async fn pass(&self, seconds: u64) {
        tokio::time::sleep(Duration::from_secs(seconds)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_unsynced_vote_triggers_one_leadership_transfer_and_then_stops_the_node() {
    let watched = Watched::new(limits(Some(5), Some(30)));
    watched.pass(100).await;
    assert_eq!(watched.watchdogs.stats(), super::super::WatchdogStats::default(), "the disk is idle");
    watched.log.save_vote(Bytes::from("vote"), Box::new(|_| ()));
    watched.pass(4).await;
    assert!(!watched.watchdogs.disk_hangs());
    watched.pass(2).await;
    assert!(watched.watchdogs.disk_hangs());
    watched.pass(20).await;
    assert_eq!(watched.transfer_requests.load(Ordering::Relaxed), 2, "one failed and one successful request");
    assert_eq!((watched.watchdogs.stats().disk_hangs, watched.watchdogs.stats().disk_leadership_transfers), (1, 1));
    assert_eq!(watched.fatal.reason(), None);
    watched.pass(6).await;
    let reason = "the disk hangs: a write to the log has not completed for 30 s";
    assert_eq!(watched.fatal.reason().as_deref(), Some(reason));
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_works_again_lets_its_node_lead_again() {
    let mut watched = Watched::new(limits(Some(5), Some(30)));
    for hangs in 1..=3 {
        watched.log.append(vec![(hangs, Bytes::from("entry"))], Box::new(|_| ())).unwrap();
        watched.pass(10).await;
        assert!(watched.watchdogs.disk_hangs());
        watched.writer.run_once();
        watched.pass(1).await;
        assert!(!watched.watchdogs.disk_hangs());
        assert_eq!(watched.watchdogs.stats().disk_hangs, hangs);
    }
    assert_eq!(watched.fatal.reason(), None);
}

#[tokio::test(start_paused = true)]
async fn a_log_that_has_failed_stops_the_node_before_consensus_writes_again() {
    let mut watched = Watched::new(limits(None, None));
    watched.disk.refuse_syncs();
    watched.log.purge_to(0, Bytes::new(), Box::new(|_| ()));
    watched.writer.run_once();
    watched.pass(1).await;
    let reason = watched.fatal.reason().unwrap();
    assert!(reason.starts_with("syncing the log failed"), "{reason}");
}
