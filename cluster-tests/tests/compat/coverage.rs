//! Counts the commands, replies and events in the frozen data directories, so that a gap is known.

use std::collections::BTreeSet;
use std::path::Path;

use campanile_core::command::Operation;
use campanile_core::id::LogIndex;
use campanile_core::machine::Machine;
use campanile_raft::encoding::decode_entry;
use campanile_raft::snapshot::decode_machine;
use campanile_raft::types::Payload;
use campanile_storage::log::{LogStore, SledLog};
use campanile_storage::snapshot::SnapshotDir;

use crate::frozen;
use crate::stored_data::DIRECTORIES;

/// The number of commands of the release. Later ones follow them in [`Operation::NAMES`].
const COMMANDS: usize = 40;
const REPLIES: usize = 23;
const EVENTS: usize = 45;

#[test]
fn the_logs_use_every_command_and_reply_that_the_release_can_write() {
    let mut commands = BTreeSet::new();
    let mut replies = BTreeSet::new();
    for name in DIRECTORIES {
        let folder = frozen::unpack(&format!("{name}.tar.xz"));
        for (command, reply) in replay(&folder.path().join("data")) {
            commands.insert(command);
            replies.insert(reply);
        }
    }
    // This reply exists only for an idempotency key. The release has returned it for a repeated lease request.
    let recorded = frozen::json("snapshot-and-log.json.xz");
    let exchanges = recorded["exchanges"].as_array().unwrap();
    if exchanges.iter().any(|one| one["key"].is_string() && one["response"][0]["lease"].is_string()) {
        replies.insert("Leased".to_owned());
    }
    println!("{} commands: {commands:?}\n{} replies: {replies:?}", commands.len(), replies.len());
    let unused: Vec<_> =
        Operation::NAMES[..COMMANDS].iter().filter(|name| !commands.contains(*name)).collect();
    assert_eq!(unused, [&"set_format_version"], "the release knows one version");
    assert_eq!(replies.len(), REPLIES);
}

#[test]
fn the_ledgers_have_every_event_that_the_release_can_write() {
    let mut types = BTreeSet::new();
    for name in DIRECTORIES {
        let recorded = frozen::json(&format!("{name}.json.xz"));
        types.extend(recorded["ledger"].as_array().unwrap().iter().map(|row| row["type"].to_string()));
    }
    println!("{} events: {types:?}", types.len());
    // The release knows one format version. It accepts no schedule that it cannot evaluate.
    let unreachable = ["\"format_version_set\"", "\"errored\""];
    assert!(unreachable.iter().all(|name| !types.contains(*name)));
    assert_eq!(types.len() + unreachable.len(), EVENTS);
}

/// Applies the log after the snapshot, and returns the name of each command and of its reply.
fn replay(data: &Path) -> Vec<(&'static str, String)> {
    let snapshot = SnapshotDir::open(&data.join("snapshots")).unwrap().latest().unwrap().image;
    let first = snapshot.as_ref().map_or(0, |snapshot| snapshot.index + 1);
    let mut machine =
        snapshot.map_or_else(Machine::default, |snapshot| decode_machine(&snapshot.body).unwrap());
    let log = SledLog::open(&data.join("log")).unwrap();
    let mut used = Vec::new();
    for (index, bytes) in log.reader().read_range(first..u64::MAX, usize::MAX).unwrap() {
        if let Payload::Normal(proposal) = decode_entry(&bytes).unwrap().payload {
            let command = proposal.command().unwrap();
            let reply = format!("{:?}", machine.apply(LogIndex(index), &command).0);
            used.push((command.body.name(), reply.split('(').next().unwrap().to_owned()));
        }
    }
    used
}
