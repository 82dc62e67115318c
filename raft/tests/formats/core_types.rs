//! Golden bytes of the core types in the log, the ledger and the snapshots: every command, every event, and a machine.
//! If bytes change under a released version, the replicas of a mixed cluster diverge.
#![allow(clippy::unwrap_used, clippy::disallowed_methods)]

mod commands;
mod events;
mod machine;
mod teams;
mod values;
mod version_5;

use std::fmt::Write as _;

use campanile_core::command::Command;
use campanile_core::event::EventRow;
use campanile_core::format::FormatVersion;
use campanile_raft::types::Proposal;
use campanile_raft::versioned;
use campanile_storage::codec::Kind;

use crate::{hex, unhex};

/// The format version of the file.
const VERSION: FormatVersion = FormatVersion(4);
const GOLDEN: &str = include_str!("../data/v4/golden.txt");

/// Returns the first word of a value, which is the name of its variant.
fn name(value: &impl std::fmt::Debug) -> String {
    format!("{value:?}").split([' ', '(', '{']).next().unwrap().to_owned()
}

#[test]
fn every_command_event_and_snapshot_keeps_its_bytes() {
    let mut text = String::new();
    for command in commands::commands() {
        let bytes = Proposal::encode(VERSION, &command).unwrap();
        assert_eq!(bytes.command().unwrap(), command, "read back");
        writeln!(text, "command {VERSION} {} {}", name(&command.body), hex(bytes.bytes())).unwrap();
    }
    for row in events::rows() {
        let bytes = versioned::encode(Kind::Event, VERSION, &row).unwrap();
        let back: EventRow = versioned::decode(Kind::Event, &bytes).unwrap();
        assert_eq!(back, row, "read back");
        writeln!(text, "event {VERSION} {} {}", name(&row.event), hex(&bytes)).unwrap();
    }
    let machine = machine::machine();
    let bytes = campanile_raft::snapshot::encode_machine(&machine).unwrap();
    assert!(campanile_raft::snapshot::decode_machine(&bytes).unwrap() == machine, "read back");
    writeln!(text, "image {VERSION} Machine {}", hex(&bytes)).unwrap();
    assert_same(&text, GOLDEN);
}

fn assert_same(text: &str, golden: &str) {
    for (line, expected) in text.lines().zip(golden.lines()) {
        let what = line.rsplit_once(' ').map_or(line, |(what, _)| what);
        assert!(line == expected, "{what} is encoded differently from its golden bytes");
    }
    assert_eq!(text.lines().count(), golden.lines().count(), "the number of values differs");
}

#[test]
fn the_golden_bytes_decode_to_the_same_values() {
    let mut commands = commands::commands().into_iter();
    let mut rows = events::rows().into_iter();
    for line in GOLDEN.lines() {
        let words: Vec<&str> = line.split(' ').collect();
        let bytes = unhex(words[3]);
        match words[0] {
            "command" => {
                let read: Command = Proposal::from_bytes(bytes.into()).command().unwrap();
                assert_eq!(Some(read), commands.next());
            }
            "event" => {
                let read: EventRow = versioned::decode(Kind::Event, &bytes).unwrap();
                assert_eq!(Some(read), rows.next());
            }
            _ => assert!(campanile_raft::snapshot::decode_machine(&bytes).unwrap() == machine::machine()),
        }
    }
}

#[test]
fn commands_with_an_unknown_schema_are_rejected() {
    let mut bytes = Proposal::encode(VERSION, &commands::commands()[0]).unwrap().bytes().to_vec();
    for schema in [1_u16, FormatVersion::NEWEST.0 + 1] {
        bytes[1..3].copy_from_slice(&schema.to_le_bytes());
        let refused = Proposal::from_bytes(bytes.clone().into()).command().unwrap_err();
        assert_eq!(refused.to_string(), format!("schema {schema} of a command is unknown to this version"));
    }
}

#[test]
fn damaged_lengths_in_events_cause_no_large_allocation() {
    let largest = [&[0xff; 8][..], &[0x7f]].concat();
    for row in events::rows() {
        let bytes = versioned::encode(Kind::Event, VERSION, &row).unwrap();
        for at in 3..bytes.len() {
            let damaged = [&bytes[..at], &largest, &bytes[at + 1..]].concat();
            // A huge allocation would panic. If the byte is not part of a length, the result may still be a valid
            // event.
            let _read = versioned::decode::<EventRow>(Kind::Event, &damaged);
        }
    }
}

/// Version 5 is not released, so `GOLDEN_UPDATE=1` can rewrite its file.
#[test]
fn what_version_5_adds_keeps_its_bytes() {
    let mut text = String::new();
    for command in version_5::commands() {
        text += &line_of_version_5("command", Kind::Command, &name(&command.body), &command);
    }
    for row in version_5::rows() {
        text += &line_of_version_5("event", Kind::Event, &name(&row.event), &row);
    }
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/v5/golden.txt");
    if std::env::var_os("GOLDEN_UPDATE").is_some() {
        std::fs::write(file, &text).unwrap();
    }
    assert_same(&text, &std::fs::read_to_string(file).unwrap());
}

fn line_of_version_5<T>(word: &str, kind: Kind, name: &str, value: &T) -> String
where
    T: serde::Serialize + serde::de::DeserializeOwned + PartialEq + std::fmt::Debug,
{
    assert!(versioned::check_writable(VERSION, value).is_err(), "version 4 has this: {value:?}");
    let bytes = versioned::encode(kind, FormatVersion(5), value).unwrap();
    assert_eq!(versioned::decode::<T>(kind, &bytes).unwrap(), *value, "read back");
    format!("{word} 5 {name} {}\n", hex(&bytes))
}
