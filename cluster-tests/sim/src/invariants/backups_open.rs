//! Every backup opens and passes `verify`. It has the state after its last entry, and the rows of the committed log up
//! to there.

use campanile_core::machine::Machine;
use campanile_core::machine::command::Command;
use campanile_core::primitives::id::LogIndex;

use super::{Findings, Invariant, difference, ledgers_match};
use crate::history::{Backup, CommittedEntry, FinalState};

pub const BACKUPS_OPEN: &str = "every backup opens";

/// The committed commands, which are applied again up to each backup.
#[derive(Debug, Default)]
pub(super) struct BackupsOpen {
    commands: Vec<(u64, Command)>,
}

impl Invariant for BackupsOpen {
    fn name(&self) -> &'static str {
        BACKUPS_OPEN
    }

    fn step(&mut self, step: &CommittedEntry<'_>, _: &mut Findings) {
        self.commands.push((step.index, step.command.clone()));
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        let mut add = |Backup { node, taken_at, .. }: &Backup, violation: &str| {
            found.add(BACKUPS_OPEN, || format!("the backup of machine {node} at {taken_at} {violation}"));
        };
        let mut backups = Vec::new();
        for backup in &end.history.backups {
            match &backup.opened {
                Ok(opened) => backups.push((backup, opened)),
                Err(why) => add(backup, &format!("does not open: {why}")),
            }
        }
        backups.sort_by_key(|(_, opened)| opened.index());
        let capacities = *end.machine.capacities();
        let (mut machine, mut commands) =
            (Machine::default().with_capacities(capacities), self.commands.iter().peekable());
        for (backup, opened) in backups {
            let last = opened.index();
            while let Some((index, command)) = commands.next_if(|(index, _)| *index <= last) {
                machine.apply(LogIndex(*index), command);
            }
            if machine.applied().0 < last {
                machine.pass(LogIndex(last));
            }
            let stored = opened.machine.clone().with_capacities(capacities);
            if stored != machine {
                add(
                    backup,
                    &format!(
                        "has another state than the log at entry {last}: {}",
                        difference(&stored, &machine)
                    ),
                );
            }
            let log = &end.rows[..end.rows.partition_point(|(index, _)| *index <= last)];
            if let Some(violation) =
                ledgers_match::compare_up_to_end(&opened.rows, log, ledgers_match::kept_from(end.rows))
            {
                add(backup, &violation);
            }
        }
    }
}
