//! Replays logs of a released version. A restart does the same, so any difference would look like a damaged ledger.
//!
//! Commit `ac38a428` wrote `logs.txt.gz` and `hashes.txt`: its transcripts, runs of its model test, and commands at the
//! limits of a definition. A line of a log is its name and one command in hexadecimal.

use std::collections::{BTreeMap, HashSet};
use std::io::read_to_string;
use std::mem::discriminant;

use campanile_core::command::Command;
use campanile_core::format::FormatVersion;
use campanile_core::id::LogIndex;
use campanile_core::machine::Machine;
use campanile_core::reply::{Rejection, Reply};
use campanile_raft::snapshot::{decode_machine, encode_machine};
use campanile_raft::versioned;
use campanile_storage::Kind;
use campanile_storage::ledger::{Hash, Position, chain_hash};
use flate2::read::GzDecoder;

use crate::{hex, unhex};

const VERSION: FormatVersion = FormatVersion(4);

fn logs() -> BTreeMap<String, Vec<Command>> {
    let text = read_to_string(GzDecoder::new(&include_bytes!("../../data/v4/logs.txt.gz")[..])).unwrap();
    let mut logs = BTreeMap::<String, Vec<Command>>::new();
    for (name, command) in text.lines().map(|line| line.split_once(' ').unwrap()) {
        let bytes = unhex(command);
        let command = versioned::decode(Kind::Command, &bytes).unwrap();
        assert!(versioned::encode(Kind::Command, VERSION, &command).unwrap() == bytes, "{command:?}");
        logs.entry(name.to_owned()).or_default().push(command);
    }
    logs
}

/// Returns the running hashes of the ledger, of the replies, and of snapshots: after each of the first 100
/// entries, then after every 25th. The replay continues from each snapshot.
fn hashes(log: &[Command]) -> String {
    let mut machine = Machine::default();
    let [mut ledger, mut replies, mut snapshots] = [Hash::default(); 3];
    for (command, index) in log.iter().zip(1..) {
        let (reply, rows) = machine.apply(LogIndex(index), command);
        let extend =
            |hash: &mut Hash, n, bytes: &[u8]| *hash = chain_hash(hash, Position::new(index, n), bytes);
        for (row, n) in rows.iter().zip(0..) {
            extend(&mut ledger, n, &versioned::encode(Kind::Event, VERSION, row).unwrap());
        }
        extend(&mut replies, 0, &versioned::encode(Kind::Worked, VERSION, &without_wording(reply)).unwrap());
        // The last entry of a log can raise the version.
        if machine.format_level() == VERSION && (index <= 100 || index % 25 == 0) {
            let snapshot = encode_machine(&machine).unwrap();
            extend(&mut snapshots, 0, &snapshot);
            machine = decode_machine(&snapshot).unwrap();
        }
    }
    format!("ledger={} replies={} snapshots={}", hex(&ledger), hex(&replies), hex(&snapshots))
}

/// The wording of a rejection is for people, and can improve.
fn without_wording(reply: Reply) -> Reply {
    match reply {
        Reply::Rejected(Rejection::Invalid(_)) => Reply::Rejected(Rejection::Invalid("".into())),
        Reply::Rejected(Rejection::Limit(_)) => Reply::Rejected(Rejection::Limit("".into())),
        other => other,
    }
}

#[test]
fn logs_of_version_4_replay_to_the_same_hashes() {
    let lines = include_str!("../../data/v4/hashes.txt").lines();
    let released: BTreeMap<&str, &str> = lines.map(|line| line.split_once(' ').unwrap()).collect();
    let logs = logs();
    assert_eq!(logs.len(), released.len());
    let differences: Vec<String> = (logs.iter())
        .map(|(name, log)| (name, released[name.as_str()], hashes(log)))
        .filter(|(_, released, current)| released != current)
        .map(|(name, released, current)| format!("{name}\n  released: {released}\n   current: {current}"))
        .collect();
    assert!(
        differences.is_empty(),
        "logs of version 4 replay differently; see \"Change what a command does\" in CONTRIBUTING.md\n{}",
        differences.join("\n")
    );
}

#[test]
fn the_logs_have_every_command_event_and_reply_of_version_4() {
    let (mut commands, mut events, mut replies) = (HashSet::new(), HashSet::new(), HashSet::new());
    for log in logs().values() {
        let mut machine = Machine::default();
        for (command, index) in log.iter().zip(1..) {
            let (reply, rows) = machine.apply(LogIndex(index), command);
            commands.insert(discriminant(&command.body));
            events.extend(rows.iter().map(|row| discriminant(&row.event)));
            replies.insert(discriminant(&reply));
        }
    }
    let variants =
        |name: &str| include_str!("../../data/v4/layout.txt").matches(&format!("// {name} ")).count();
    assert_eq!(commands.len(), variants("Operation"));
    // `apply` does not write `MembersChanged`: consensus does. `Leased` is only the cached form of a reply.
    assert_eq!(events.len(), variants("Event") - 1);
    assert_eq!(replies.len(), variants("Reply") - 1);
}
