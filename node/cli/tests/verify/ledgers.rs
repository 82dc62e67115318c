//! Tests that a correct ledger has no violations: from an export, from a node's files, from the middle, and in parts.

use campanile_archive::verify::{LedgerSource, VerifyAborted, verify};
use campanile_core::verify::Scope;
use campanile_storage::ledger::{Ledger, Options, Row};

use super::sample_ledger::SampleLedger;
use super::{export, verify_report, verify_result};

fn ledger_of(rows: &[Row], dir: &std::path::Path) -> Ledger {
    let mut ledger = Ledger::open(dir, Options::default()).unwrap();
    for entry in rows.chunk_by(|a, b| a.position.index == b.position.index) {
        let bodies: Vec<&[u8]> = entry.iter().map(|row| &row.body[..]).collect();
        ledger.append(entry[0].position.index, &bodies).unwrap();
    }
    ledger
}

#[test]
fn a_correct_ledger_is_clean_as_an_export_and_in_the_files_of_a_node() {
    let sample = SampleLedger::get();
    let exported = verify_result(export(&sample.rows), Scope::default());
    assert!(exported.is_clean(), "{:#?}", exported.report.violations);
    let dir = tempfile::tempdir().unwrap();
    let ledger = ledger_of(&sample.rows, dir.path());
    let own = verify(LedgerSource::now(&ledger.reader()), Scope::default(), |_| true).unwrap();
    assert_eq!(own, exported);
    let counts = &own.report.counts;
    println!("{counts:?}");
    assert_eq!(own.chain.rows, sample.rows.len() as u64);
    assert!(own.chain.compared >= 14, "every end that a leader stated is compared: {}", own.chain.compared);
    assert!(counts.decided > 1_500 && counts.fired > 1_200, "{counts:?}");
    assert_eq!(counts.skipped.values().sum::<u64>(), counts.decided - counts.fired);
}

#[test]
fn a_verification_covers_the_rows_that_retention_deletes_meanwhile() {
    let sample = SampleLedger::get();
    let dir = tempfile::tempdir().unwrap();
    let mut ledger = ledger_of(&sample.rows, dir.path());
    let source = LedgerSource::now(&ledger.reader());
    ledger.drop_prefix(ledger.head().index());
    let result = verify(source, Scope::default(), |_| true).unwrap();
    assert!(result.is_clean() && result.chain.rows == sample.rows.len() as u64, "{:?}", result.chain.breaks);
}

#[test]
fn a_cancelled_verification_ends() {
    let sample = SampleLedger::get();
    let dir = tempfile::tempdir().unwrap();
    let ledger = ledger_of(&sample.rows, dir.path());
    let ended = verify(LedgerSource::now(&ledger.reader()), Scope::default(), |_| false);
    assert_eq!(ended, Err(VerifyAborted));
}

#[test]
fn a_ledger_without_rows_is_clean() {
    let report = verify_report(export(&[]), Scope::default());
    assert!(report.clean && report.chain.ok && report.chain.head.is_none());
}

#[test]
fn a_ledger_without_its_first_rows_is_clean_but_partly_unverified() {
    let sample = SampleLedger::get();
    let dir = tempfile::tempdir().unwrap();
    let mut ledger = ledger_of(&sample.rows, dir.path());
    ledger.drop_prefix(sample.rows[sample.rows.len() / 2].position.index);
    let result = verify(LedgerSource::now(&ledger.reader()), Scope::default(), |_| true).unwrap();
    assert!(result.is_clean(), "{:#?}", result.report.violations);
    assert!(result.report.counts.unverified > 0 && result.report.counts.decided == 0);
}

#[test]
fn a_scope_excludes_other_schedules() {
    let sample = SampleLedger::get();
    let namespace = |name: &str| Scope { namespaces: vec![name.into()], ..Scope::default() };
    let whole = verify_report(export(&sample.rows), Scope::default());
    let parts = ["a", "b"].map(|name| verify_report(export(&sample.rows), namespace(name)));
    assert!(parts.iter().all(|part| part.clean));
    assert_eq!(parts.iter().map(|part| part.decided).sum::<u64>(), whole.decided);
    assert_eq!(parts[1].skipped.keys().collect::<Vec<_>>(), ["overlap"]);
}
