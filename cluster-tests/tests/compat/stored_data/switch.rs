//! A leader with older data switches to the format of the previous release before it proposes anything else.

use std::path::Path;

use campanile_core::machine::command::Operation;
use campanile_core::primitives::format::FormatVersion;
use campanile_raft::encoding::decode_entry;
use campanile_raft::types::Payload;
use campanile_storage::log::{LogStore, SledLog};

use super::{Node, directories, version_5};
use crate::compat::frozen;

#[tokio::test]
async fn no_command_lies_between_the_new_epoch_and_the_switch() {
    for release in frozen::releases().filter(|release| release.version < FormatVersion::PREVIOUS.0) {
        let mut names = directories(release);
        if release.version == 5 {
            names.extend(version_5::WRONG_COUNTERS);
        }
        for name in names {
            println!("the directory {name}");
            let frozen_end = last_index(&release.unpack(&format!("{name}.tar.xz")).path().join("data"));
            let mut node = Node::open(release, name).await;
            node.cluster.kill(1);
            assert_switches_first(node.cluster.data(1), frozen_end);
        }
    }
}

/// Returns the index of the last entry in the log of a node that is not running.
pub(super) fn last_index(data: &Path) -> u64 {
    SledLog::open(&data.join("log")).unwrap().bounds().tip().unwrap()
}

/// Checks the commands that follow the frozen ones in the log of a node that is not running.
pub(super) fn assert_switches_first(data: &Path, frozen_end: u64) {
    let log = SledLog::open(&data.join("log")).unwrap();
    let mut names = Vec::new();
    for (_, bytes) in log.reader().read_range(frozen_end + 1..u64::MAX, usize::MAX).unwrap() {
        let Payload::Normal(proposal) = decode_entry(&bytes).unwrap().payload else { continue };
        let command = proposal.command().unwrap();
        if let Operation::SetFormatVersion(version) = &command.body {
            assert_eq!(*version, FormatVersion::PREVIOUS);
            // A leader can lose its leadership before the switch, so there can be several epochs.
            names.dedup();
            assert_eq!(names, ["leader_epoch"]);
            return;
        }
        names.push(command.body.name());
    }
    panic!("the log has no switch, only {names:?}");
}
