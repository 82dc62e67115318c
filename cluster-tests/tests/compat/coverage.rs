//! Checks that the frozen data directories contain every command, reply and event that their release can write.

use std::collections::BTreeSet;
use std::path::Path;

use campanile_core::machine::Machine;
use campanile_core::machine::command::Operation;
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::LogIndex;
use campanile_raft::encoding::decode_entry;
use campanile_raft::snapshot::read_machine;
use campanile_raft::types::Payload;
use campanile_storage::log::{LogStore, SledLog};
use campanile_storage::snapshot::SnapshotDir;

use crate::compat::frozen::{self, Release};
use crate::compat::stored_data::directories;

#[test]
fn the_logs_use_every_command_and_reply_that_their_release_can_write() {
    for release in frozen::releases() {
        let mut commands = BTreeSet::new();
        let mut replies = cached_replies(release);
        for name in directories(release) {
            let folder = release.unpack(&format!("{name}.tar.xz"));
            for (command, reply) in replay(&folder.path().join("data")) {
                commands.insert(command);
                replies.insert(reply);
            }
        }
        println!("{} commands: {commands:?}\n{} replies: {replies:?}", commands.len(), replies.len());
        let names = Operation::NAMES[..release.commands].iter().copied();
        let unused: Vec<_> = names.filter(|name| !commands.contains(name)).collect();
        let mut unreachable = Vec::from_iter(knows_one_version(release).then_some("set_format_version"));
        // A restore applies this command before it writes the first snapshot, so it is never in a log.
        unreachable.extend((release.version >= 6).then_some("record_restore"));
        assert_eq!(unused, unreachable);
        assert_eq!(replies.len(), release.replies);
    }
}

#[test]
fn the_ledgers_have_every_event_that_their_release_can_write() {
    for release in frozen::releases() {
        let mut types = BTreeSet::new();
        for name in directories(release) {
            let recorded = release.json(&format!("{name}.json.xz"));
            let rows = recorded["ledger"].as_array().unwrap();
            types.extend(rows.iter().map(|row| row["type"].as_str().unwrap().to_owned()));
        }
        println!("{} events: {types:?}", types.len());
        // A release accepts no schedule that it cannot evaluate.
        let mut unreachable = vec!["errored"];
        unreachable.extend(knows_one_version(release).then_some("format_version_set"));
        assert!(unreachable.iter().all(|name| !types.contains(*name)));
        assert_eq!(types.len() + unreachable.len(), release.events);
    }
}

fn knows_one_version(release: Release) -> bool {
    release.version == FormatVersion::OLDEST.0
}

/// Returns the replies that are stored only for an idempotency key, if the release has answered such a repeated
/// request.
fn cached_replies(release: Release) -> BTreeSet<String> {
    let recorded = release.json("snapshot-and-log.json.xz");
    let repeated = recorded["exchanges"].as_array().unwrap().iter().filter(|one| one["key"].is_string());
    let replies = repeated.filter_map(|one| match &one["response"] {
        leases if leases[0]["lease"].is_string() => Some("Leased"),
        timers if timers["existed"].is_array() => Some("Timers"),
        _ => None,
    });
    replies.map(str::to_owned).collect()
}

/// Applies the log after the snapshot, and returns the name of each command and of its reply.
fn replay(data: &Path) -> Vec<(&'static str, String)> {
    let snapshot = SnapshotDir::open(&data.join("snapshots")).unwrap().latest().unwrap().snapshot;
    let first = snapshot.as_ref().map_or(0, |snapshot| snapshot.index + 1);
    let mut machine =
        snapshot.map_or_else(Machine::default, |snapshot| read_machine(&mut { snapshot.body }).unwrap());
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
