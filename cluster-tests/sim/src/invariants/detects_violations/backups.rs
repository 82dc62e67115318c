//! Backups that do not open or differ from the log, and restored clusters that do not continue.

use campanile_core::model::definition::{Delivery, Policy};
use campanile_core::model::event::{Event, EventRow};
use campanile_core::primitives::format::Needs;
use campanile_core::primitives::id::FencingToken;
use campanile_core::primitives::time::Span;
use campanile_core::state::capacity::Capacities;

use super::super::history_builder::{HistoryBuilder, every};
use super::super::{BACKUPS_OPEN, Bounds, Findings, Restore, check_repeats, check_restore};
use crate::backup::OpenedBackup;
use crate::history::Backup;

fn backup_of(builder: &HistoryBuilder) -> OpenedBackup {
    OpenedBackup { machine: builder.machine.clone(), rows: builder.rows() }
}

/// A history with a backup in its middle, which `change` damages.
fn with_backup(change: impl FnOnce(OpenedBackup) -> Result<OpenedBackup, String>) -> HistoryBuilder {
    let mut builder = HistoryBuilder::plain();
    let opened = change(backup_of(&builder));
    builder.history.backups.push(Backup { node: 1, taken_at: builder.moment, file: Vec::new(), opened });
    builder.tick_at(70_000);
    builder.deliver();
    builder
}

#[test]
fn a_backup_that_does_not_open_or_differs_from_the_log_is_found() {
    with_backup(Ok).assert_clean();
    with_backup(|_| OpenedBackup::open(b"no backup", Capacities::default()))
        .assert_found(BACKUPS_OPEN, "does not open");
    let without_row = |position: fn(usize) -> usize| {
        with_backup(|mut backup| {
            backup.rows.remove(position(backup.rows.len()));
            Ok(backup)
        })
    };
    without_row(|_| 0).assert_found(BACKUPS_OPEN, "lacks entry 1");
    without_row(|count| count - 1).assert_found(BACKUPS_OPEN, "ends at entry");

    let mut other = HistoryBuilder::with(every(20, Policy::default())).leader.machine;
    let other_state = with_backup(|backup| {
        other.pass(backup.machine.applied());
        Ok(OpenedBackup { machine: other, ..backup })
    });
    other_state.assert_found(BACKUPS_OPEN, "has another state than the log");
}

/// A cluster that continues after a backup with one open firing.
fn continued() -> Restore {
    let mut builder = HistoryBuilder::plain();
    builder.tick_at(70_000);
    let backup = backup_of(&builder);
    builder.deliver();
    Restore { backup, highest_token: None, later: Ok(backup_of(&builder)), now: builder.now() }
}

#[test]
fn a_restored_cluster_that_stops_loses_data_or_repeats_tokens_is_found() {
    let found = |change: fn(&mut Restore)| {
        let (mut restore, mut found) = (continued(), Findings::default());
        change(&mut restore);
        check_restore(&restore, Bounds::default(), &mut found);
        found.details.into_iter().map(|(_, what)| what).collect::<String>()
    };
    assert_eq!(found(|_| ()), "");
    assert!(found(|restore| restore.later = Err("no leader".into())).contains("has no backup that opens"));
    assert!(found(|restore| restore.now = restore.now + Span::from_secs(60)).contains("has not decided"));
    assert!(
        found(|restore| restore.highest_token = Some(FencingToken(u64::MAX))).contains("grants the token")
    );
    assert!(found(|restore| drop(restore.later.as_mut().unwrap().rows.remove(0))).contains("lacks entry 1"));
    let without_end = |restore: &mut Restore| {
        let (_, last) = restore.later.as_mut().unwrap().rows.pop().unwrap();
        assert!(matches!(last.event, Event::AttemptEnded { .. }));
    };
    assert!(found(without_end).contains("has lost"));
}

#[test]
fn work_that_starts_in_a_hold_or_in_both_clusters_is_found() {
    let found = |delivery, is_held| {
        let mut builder = HistoryBuilder::with(every(10, Policy { delivery, ..Policy::default() }));
        builder.tick_at(70_000);
        let (backup, mut found) = (builder.machine.applied().0, Findings::default());
        assert!(!builder.begin().is_empty());
        let event = Event::Restored { from: builder.now(), is_held, needs: Needs };
        let restored = [vec![(backup + 1, EventRow { at: builder.now(), event })], builder.rows()].concat();
        check_repeats(&builder.rows(), backup, &restored, &mut found);
        format!("{:?}", found.details)
    };
    assert_eq!(found(Delivery::AtLeastOnce, false), "[]");
    assert!(found(Delivery::AtLeastOnce, true).contains("while the cluster was held"));
    assert!(found(Delivery::AtMostOnce, false).contains("has started in both clusters"));
}
