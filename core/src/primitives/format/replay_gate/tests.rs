//! Checks that the frozen logs of `raft/tests/data` protect every gate, so that none can be removed unnoticed.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, clippy::disallowed_types, clippy::print_stdout)]

use std::any::Any;
use std::cell::Cell;
use std::fs::File;
use std::io::read_to_string;
use std::panic::{AssertUnwindSafe, catch_unwind};

use campanile_storage::{Kind, codec};
use flate2::read::GzDecoder;
use strum::IntoEnumIterator;

use super::ReplayGate;
use crate::machine::Machine;
use crate::machine::command::Command;
use crate::machine::snapshot::MachineSnapshot;
use crate::primitives::format::FormatVersion;
use crate::primitives::id::LogIndex;
use crate::state::capacity::Capacities;

thread_local! {
    static FORCED_OPEN: Cell<Option<ReplayGate>> = const { Cell::new(None) };
}

/// Returns true if every format version has this gate, in this thread.
pub(in crate::primitives::format) fn is_forced_open(gate: &dyn Any) -> bool {
    FORCED_OPEN.get().is_some_and(|forced| gate.downcast_ref() == Some(&forced))
}

struct Log {
    name: String,
    first_version: FormatVersion,
    commands: Vec<Command>,
}

fn logs(release: u16) -> Vec<Log> {
    let file = format!("{}/../raft/tests/data/v{release}/logs.txt.gz", env!("CARGO_MANIFEST_DIR"));
    let text = read_to_string(GzDecoder::new(File::open(file).unwrap())).unwrap();
    let mut logs: Vec<Log> = Vec::new();
    for (name, hex) in text.lines().map(|line| line.split_once(' ').unwrap()) {
        let byte_at = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        let bytes: Vec<u8> = (0..hex.len()).step_by(2).map(byte_at).collect();
        let frame = codec::open(Kind::Command, &bytes).unwrap();
        let version = FormatVersion(frame.schema());
        let name = format!("v{release}/{name}");
        if logs.last().is_none_or(|log| log.name != name) {
            logs.push(Log { name, first_version: version, commands: Vec::new() });
        }
        logs.last_mut().unwrap().commands.push(version.scope(|| frame.decode()).unwrap().unwrap());
    }
    logs
}

/// Returns true if the log has another ledger, another state or other replies when the gate is open from its start.
fn differs(log: &Log, gate: ReplayGate) -> bool {
    let encoded = |machine: &Machine| {
        let snapshot = MachineSnapshot::from_machine(machine);
        FormatVersion::NEWEST.scope(|| codec::encode(Kind::Snapshot, 0, &snapshot)).unwrap().unwrap()
    };
    // These limits are thousands of firings, which is more than a frozen log can have.
    let capacities = match gate {
        ReplayGate::QueueLimitPerNamespace => Capacities { queued: 1, ..Capacities::default() },
        ReplayGate::RetriesLeaveRoom => Capacities { unfinished: 1, ..Capacities::default() },
        _ => Capacities::default(),
    };
    let start = || Machine::at_version(log.first_version).with_capacities(capacities);
    let mut released = start();
    let mut forced = with_open(gate, start);
    for (command, index) in log.commands.iter().zip(1..) {
        let result = released.apply(LogIndex(index), command);
        let forced_result = with_open(gate, || forced.apply(LogIndex(index), command));
        // The encoding of the state takes most of the time.
        let compares_state = index <= 50 || index % 10 == 0;
        if result != forced_result || (compares_state && encoded(&released) != encoded(&forced)) {
            return true;
        }
    }
    encoded(&released) != encoded(&forced)
}

fn with_open<T>(gate: ReplayGate, run: impl FnOnce() -> T) -> T {
    FORCED_OPEN.set(Some(gate));
    let result = catch_unwind(AssertUnwindSafe(run));
    FORCED_OPEN.set(None);
    result.unwrap_or_else(|_| panic!("apply has panicked with {gate:?}"))
}

#[test]
#[ignore = "slow"]
fn forcing_any_gate_open_changes_a_frozen_log() {
    let logs: Vec<Log> = (FormatVersion::OLDEST.0..=FormatVersion::PREVIOUS.0).rev().flat_map(logs).collect();
    let mut unprotected = Vec::new();
    for gate in ReplayGate::iter() {
        let mut older = logs.iter().filter(|log| !log.first_version.has(gate));
        match older.find(|log| differs(log, gate)) {
            Some(log) => println!("{gate:?} changes {}", log.name),
            None => unprotected.push(gate),
        }
    }
    assert!(unprotected.is_empty(), "record a log with the release before each of {unprotected:?}");
}
