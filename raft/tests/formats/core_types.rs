//! Golden bytes of the core types in the log, the ledger and the snapshots: every command, every event, and a machine.
//! If bytes change under a released version, the replicas of a mixed cluster diverge.
#![allow(clippy::unwrap_used, clippy::disallowed_methods)]

mod commands;
mod events;
mod machine;
mod teams;
mod values;
mod version_10;
mod version_11;
mod version_12;
mod version_5;
mod version_6;
mod version_7;
mod version_8;
mod version_9;

use std::fmt::Write as _;

use campanile_core::machine::Machine;
use campanile_core::machine::command::Command;
use campanile_core::model::event::EventRow;
use campanile_core::primitives::format::FormatVersion;
use campanile_raft::snapshot::{decode_machine, encode_machine};
use campanile_raft::types::Proposal;
use campanile_raft::versioned;

use crate::formats::{RELEASED, data_file, data_text, hex, unhex};

/// The values in a file of golden bytes.
#[derive(Default)]
struct Samples {
    commands: Vec<Command>,
    rows: Vec<EventRow>,
    machine: Option<Machine>,
}

impl Samples {
    fn added_by(version: FormatVersion) -> Self {
        let (commands, rows) = match version.0 {
            4 => (commands::commands(), events::rows()),
            5 => (version_5::commands(), version_5::rows()),
            6 => (version_6::commands(), version_6::rows()),
            7 => (version_7::commands(), Vec::new()),
            8 => (version_8::commands(), version_8::rows()),
            9 => (version_9::commands(), version_9::rows()),
            10 => (version_10::commands(), Vec::new()),
            11 => (version_11::commands(), Vec::new()),
            12 => (version_12::commands(), version_12::rows()),
            _ => panic!("version {version} has no samples: add a module for them"),
        };
        Self { commands, rows, machine: None }
    }

    /// Returns what these versions add.
    fn of_versions(versions: impl Iterator<Item = FormatVersion>) -> Self {
        let mut all = Self::default();
        for added in versions.map(Self::added_by) {
            all.commands.extend(added.commands);
            all.rows.extend(added.rows);
        }
        all
    }

    /// Returns the files of a version with their values. `golden.txt` has what the version adds, and a snapshot. Its
    /// release adds `inherited.txt` for the values of older versions, which versions 5 to 7 have in the first file.
    fn files(version: FormatVersion) -> Vec<(&'static str, Self)> {
        let machine = Some(machine::machine(version));
        if version.0 < 8 {
            let all = Self::of_versions(versions().filter(|other| *other <= version));
            return vec![("golden.txt", Self { machine, ..all })];
        }
        let mut files = vec![("golden.txt", Self { machine, ..Self::added_by(version) })];
        if RELEASED.contains(&version) {
            files.push(("inherited.txt", Self::of_versions(versions().filter(|other| *other < version))));
        }
        files
    }
}

fn versions() -> impl Iterator<Item = FormatVersion> {
    (FormatVersion::OLDEST.0..=FormatVersion::NEWEST.0).map(FormatVersion)
}

/// Returns the first word of a value, which is the name of its variant.
fn name(value: &impl std::fmt::Debug) -> String {
    format!("{value:?}").split([' ', '(', '{']).next().unwrap().to_owned()
}

fn files_of(
    versions: impl IntoIterator<Item = FormatVersion>,
) -> impl Iterator<Item = (FormatVersion, &'static str, Samples)> {
    let files =
        |version| Samples::files(version).into_iter().map(move |(file, samples)| (version, file, samples));
    versions.into_iter().flat_map(files)
}

fn golden_text(version: FormatVersion, samples: Samples) -> String {
    let mut text = String::new();
    for command in samples.commands {
        let bytes = Proposal::encode(version, &command).unwrap();
        assert_eq!(bytes.command().unwrap(), command, "read back");
        writeln!(text, "command {version} {} {}", name(&command.body), hex(bytes.bytes())).unwrap();
    }
    for row in samples.rows {
        let bytes = versioned::encode_row(version, &row).unwrap();
        let back: EventRow = versioned::decode_row(&bytes).unwrap();
        assert_eq!(back, row, "read back");
        writeln!(text, "event {version} {} {}", name(&row.event), hex(&bytes)).unwrap();
    }
    if let Some(machine) = samples.machine {
        let bytes = encode_machine(&machine).unwrap();
        assert!(decode_machine(&bytes).unwrap() == machine, "read back");
        writeln!(text, "image {version} Machine {}", hex(&bytes)).unwrap();
    }
    text
}

/// `GOLDEN_UPDATE=1` rewrites the file of the open version.
#[test]
fn every_command_event_and_snapshot_keeps_its_bytes() {
    for (version, file, samples) in files_of(versions()) {
        let text = golden_text(version, samples);
        if !RELEASED.contains(&version) && std::env::var_os("GOLDEN_UPDATE").is_some() {
            std::fs::write(data_file(version, file), &text).unwrap();
        }
        let golden = data_text(version, file);
        for (line, expected) in text.lines().zip(golden.lines()) {
            let what = line.rsplit_once(' ').map_or(line, |(what, _)| what);
            assert!(line == expected, "{what} is encoded differently from its golden bytes");
        }
        assert_eq!(
            text.lines().count(),
            golden.lines().count(),
            "the number of values of version {version} differs"
        );
    }
}

#[test]
fn the_golden_bytes_decode_to_the_same_values() {
    for (version, file, samples) in files_of(RELEASED) {
        let (mut commands, mut rows) = (samples.commands.into_iter(), samples.rows.into_iter());
        for line in data_text(version, file).lines() {
            let words: Vec<&str> = line.split(' ').collect();
            let bytes = unhex(words[3]);
            match words[0] {
                "command" => {
                    let read: Command = Proposal::from_bytes(bytes.into()).command().unwrap();
                    assert_eq!(Some(read), commands.next());
                }
                "event" => {
                    let read: EventRow = versioned::decode_row(&bytes).unwrap();
                    assert_eq!(Some(read), rows.next());
                }
                _ => assert!(Some(decode_machine(&bytes).unwrap()) == samples.machine, "version {version}"),
            }
        }
    }
}

#[test]
fn what_a_version_adds_cannot_be_written_at_the_one_before() {
    for (before, version) in versions().zip(versions().skip(1)) {
        let Samples { commands, rows, .. } = Samples::added_by(version);
        for command in commands {
            assert!(versioned::check_writable(before, &command).is_err(), "version {before} has {command:?}");
        }
        for row in rows {
            assert!(versioned::check_writable(before, &row).is_err(), "version {before} has {row:?}");
        }
    }
}

#[test]
fn commands_with_an_unknown_schema_are_rejected() {
    let mut bytes =
        Proposal::encode(FormatVersion::OLDEST, &commands::commands()[0]).unwrap().bytes().to_vec();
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
        let bytes = versioned::encode_row(FormatVersion::OLDEST, &row).unwrap();
        for at in 3..bytes.len() {
            let damaged = [&bytes[..at], &largest, &bytes[at + 1..]].concat();
            // A huge allocation would panic. If the byte is not part of a length, the result may still be a valid
            // event.
            let _read = versioned::decode_row(&damaged);
        }
    }
}
