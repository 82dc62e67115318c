//! Measures the extra memory for a snapshot of 100,000 schedules. It has its own file, because it measures the whole
//! process. Without `/proc`, the test checks nothing.
#![allow(clippy::print_stdout)]

use std::fs;
use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::model::definition::{Definition, ScheduleName, Target, Webhook};
use campanile_core::primitives::time::Timestamp;
use campanile_raft::snapshot::{SnapshotHeader, encode_machine, save_machine};
use campanile_storage::snapshot::SnapshotDir;
use campanile_testkit::leader::Leader;
use campanile_testkit::values::every;

const SCHEDULES: usize = 100_000;

fn machine() -> Machine {
    let mut leader = Leader::at(Timestamp::EPOCH);
    for n in 0..SCHEDULES {
        let webhook = Webhook::new(&format!("http://receiver-{}.example/hook", n % 100));
        let definition = Arc::new(Definition::new(vec![every(3_600)], Target::Webhook(Box::new(webhook))));
        leader.put(Timestamp::EPOCH, &format!("job-{n}"), definition);
        leader.rows.clear();
    }
    leader.machine
}

/// Returns a field of `/proc/self/status`, in bytes.
fn status(name: &str) -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()? * 1024)
}

#[test]
#[ignore = "measures its own process"]
fn a_snapshot_needs_less_than_a_quarter_of_the_memory_of_the_state() {
    let empty = status("VmRSS:").unwrap();
    let machine = machine();
    let state = status("VmRSS:").unwrap() - empty;
    // Writing 5 resets the peak memory of this process (see `clear_refs` in proc(5)).
    fs::write("/proc/self/clear_refs", "5").unwrap();
    let dir = tempfile::tempdir().unwrap();
    let images = SnapshotDir::open(dir.path()).unwrap();
    let covered = SnapshotHeader { last: None, membership: Default::default(), ledger: Default::default() };
    let before = status("VmRSS:").unwrap();
    save_machine(&images, &covered, &machine).unwrap();
    let extra = status("VmHWM:").unwrap().saturating_sub(before);
    let bytes = images.latest().unwrap().snapshot.unwrap().load().unwrap().body;
    assert!(bytes == encode_machine(&machine).unwrap(), "the file has other bytes");
    println!("state {state}, image {}, beside the state {extra}", bytes.len());
    let last = ScheduleName::parse(&format!("job-{}", SCHEDULES - 1)).unwrap();
    assert!(machine.named(&last).is_some());
    assert!(state > SCHEDULES as u64 * 100, "{state} bytes of {SCHEDULES} schedules");
    assert!(extra < state / 4, "{extra} bytes beside a state of {state}");
}
