//! Replays logs of the released versions. A restart does the same, so any difference would look like a damaged ledger.
//!
//! Each release wrote its `logs.txt.gz` and `hashes.txt`: its transcripts, runs of its model test, and commands at the
//! limits of a definition. Versions from 5 on also have random requests, and those from 8 on repeat some logs of version 7
//! under their own rules. A line of a log is its name and one command in hexadecimal. A log begins at the version of its
//! first command. The logs of versions 10 and 11 whose names end in `-at-N` reach gates that no older log does.

use std::collections::{BTreeMap, HashSet};
use std::fs::File;
use std::io::read_to_string;
use std::mem::discriminant;

use campanile_core::machine::Machine;
use campanile_core::machine::command::Command;
use campanile_core::model::reply::{Rejection, Reply};
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::LogIndex;
use campanile_raft::snapshot::{decode_machine, encode_machine};
use campanile_raft::state_hash::StateHash;
use campanile_raft::versioned;
use campanile_storage::Kind;
use campanile_storage::ledger::{Hash, Position, chain_hash};
use flate2::read::GzDecoder;

use crate::formats::{RELEASED, data_file, data_text, hex, unhex};

/// The prefix of logs with a state whose snapshot the release cannot load. It has hashed them without a restart.
///
/// In most, a ping starts a blocked firing. Version 5 still counts it as blocked, and so decides later overlaps
/// differently. In the others, a ping starts a firing after its deadline.
const NO_RESTART: &str = "no-restart/";

struct Log {
    first_version: FormatVersion,
    commands: Vec<Command>,
}

fn logs(release: FormatVersion) -> BTreeMap<String, Log> {
    let text =
        read_to_string(GzDecoder::new(File::open(data_file(release, "logs.txt.gz")).unwrap())).unwrap();
    let mut logs = BTreeMap::new();
    for (name, command) in text.lines().map(|line| line.split_once(' ').unwrap()) {
        let bytes = unhex(command);
        let (version, command) = versioned::decode_with_version(Kind::Command, &bytes).unwrap();
        assert!(versioned::encode(Kind::Command, version, &command).unwrap() == bytes, "{command:?}");
        let empty = Log { first_version: version, commands: Vec::new() };
        logs.entry(name.to_owned()).or_insert(empty).commands.push(command);
    }
    logs
}

/// Returns the running hashes of the ledger, of the replies, and of snapshots: after each of the first 100
/// entries, then after every 25th. With `restarts`, the replay continues from each snapshot.
fn hashes(release: FormatVersion, log: &Log, restarts: bool) -> String {
    let mut machine = Machine::at_version(log.first_version);
    let [mut ledger, mut replies, mut snapshots] = [Hash::default(); 3];
    for (command, index) in log.commands.iter().zip(1..) {
        let version = machine.format_level();
        let (reply, rows) = machine.apply(LogIndex(index), command);
        let extend =
            |hash: &mut Hash, n, bytes: &[u8]| *hash = chain_hash(hash, Position::new(index, n), bytes);
        for (row, n) in rows.iter().zip(0..) {
            extend(&mut ledger, n, &versioned::encode_row(version, row).unwrap());
        }
        extend(
            &mut replies,
            0,
            &versioned::encode(Kind::LeaseResponse, version, &without_wording(reply)).unwrap(),
        );
        // The last entry of a log can raise the version above that of the release.
        if machine.format_level() <= release && (index <= 100 || index % 25 == 0) {
            let snapshot = encode_machine(&machine).unwrap();
            extend(&mut snapshots, 0, &snapshot);
            if restarts {
                machine = decode_machine(&snapshot).unwrap();
            }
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
#[ignore = "slow"]
fn logs_of_each_released_version_replay_to_the_same_hashes() {
    for release in RELEASED {
        let text = data_text(release, "hashes.txt");
        let released: BTreeMap<&str, &str> = text.lines().map(|line| line.split_once(' ').unwrap()).collect();
        let logs = logs(release);
        assert_eq!(logs.len(), released.len());
        let differences: Vec<String> = (logs.iter())
            .map(|(name, log)| {
                (name, released[name.as_str()], hashes(release, log, !name.starts_with(NO_RESTART)))
            })
            .filter(|(_, released, current)| released != current)
            .map(|(name, released, current)| format!("{name}\n  released: {released}\n   current: {current}"))
            .collect();
        assert!(
            differences.is_empty(),
            "logs of version {release} replay differently; see \"Change what a command does\" in docs/development/formats.md\n{}",
            differences.join("\n")
        );
    }
}

/// Snapshots are not compared, because a restart can split the pages of timers differently.
#[test]
#[ignore = "slow"]
fn a_restart_from_a_snapshot_that_the_release_could_not_load_changes_no_decision() {
    let release = FormatVersion(5);
    let mut logs = logs(release);
    logs.retain(|name, _| name.starts_with(NO_RESTART));
    assert!(logs.contains_key("no-restart/wrong-counter"));
    for (name, log) in &logs {
        let [restarted, steady] = [true, false].map(|restarts| hashes(release, log, restarts));
        assert_eq!(restarted.split(" snapshots=").next(), steady.split(" snapshots=").next(), "{name}");
    }
}

/// Nodes compare this hash, although they have restarted at different times and can run different releases.
#[test]
#[ignore = "slow"]
fn the_hash_of_a_state_depends_only_on_its_log() {
    let sums = RELEASED.map(|release| {
        let mut sum = 0_u32;
        for (name, log) in logs(release) {
            let mut steady = Machine::at_version(log.first_version);
            let mut restarted = steady.clone();
            for (command, index) in log.commands.iter().zip(1..) {
                steady.apply(LogIndex(index), command);
                restarted.apply(LogIndex(index), command);
                if index % 7 == 0 && steady.format_level() <= release {
                    restarted = decode_machine(&encode_machine(&restarted).unwrap()).unwrap();
                    let hash = StateHash::compute(&steady).unwrap();
                    assert_eq!(StateHash::compute(&restarted).unwrap(), hash, "version {release}, {name}");
                    sum = sum.wrapping_add(hash.hash);
                }
            }
        }
        sum
    });
    assert_eq!(
        sums,
        [
            3_619_832_410,
            4_141_881_242,
            1_365_119_070,
            512_178_679,
            3_286_915_207,
            1_717_378_106,
            282_875_369,
            3_868_970_512
        ],
        "the hash of a released version has changed"
    );
}

#[test]
#[ignore = "slow"]
fn the_logs_have_every_command_event_and_reply_of_their_version() {
    for release in RELEASED {
        let (mut commands, mut events, mut replies) = (HashSet::new(), HashSet::new(), HashSet::new());
        for log in logs(release).values() {
            let mut machine = Machine::at_version(log.first_version);
            for (command, index) in log.commands.iter().zip(1..) {
                let (reply, rows) = machine.apply(LogIndex(index), command);
                commands.insert(discriminant(&command.body));
                events.extend(rows.iter().map(|row| discriminant(&row.event)));
                replies.insert(discriminant(&reply));
            }
        }
        let layout = data_text(release, "layout.txt");
        let variants = |name: &str| layout.matches(&format!("// {name} ")).count();
        assert_eq!(commands.len(), variants("Operation"), "version {release}");
        // `apply` does not write `MembersChanged`: consensus does.
        assert_eq!(events.len(), variants("Event") - 1, "version {release}");
        // One reply is only the cached form of another: `Leased` in version 4, and `Timers` since pings return that.
        assert_eq!(replies.len(), variants("Reply") - 1, "version {release}");
    }
}
