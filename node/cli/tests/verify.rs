//! Tests the verification of ledgers: a correct one, and the same one with faults.
#![allow(clippy::print_stdout)]

mod command;
mod faults;
mod forger;
mod heads;
mod ledgers;
mod sample_ledger;

use std::io::Cursor;

use campanile_api::verify::VerifyReport;
use campanile_archive::verify::{ArchiveSource, TrustedHead, VerifyRequest, VerifyResult, verify};
use campanile_storage::archive::ArchiveWriter;
use campanile_storage::ledger::Row;

/// Returns an export of these rows, which must begin with the first one.
pub(crate) fn export(rows: &[Row]) -> Vec<u8> {
    let mut archive = ArchiveWriter::begin(Vec::new(), b"{}").unwrap();
    archive.rows(rows).unwrap();
    archive.end().unwrap()
}

/// Returns the result for an export.
pub(crate) fn verify_result(export: Vec<u8>, request: impl Into<VerifyRequest>) -> VerifyResult {
    let bytes = export.len() as u64;
    let archive = ArchiveSource::open(Cursor::new(export), bytes).unwrap();
    verify(archive, request, |progress| progress.done <= progress.total).unwrap()
}

/// Returns the head of a ledger that ends with this row.
pub(crate) fn head(row: &Row) -> TrustedHead {
    TrustedHead { position: row.position, hash: row.hash }
}

/// Returns the report for an export, as users see it.
pub(crate) fn verify_report(export: Vec<u8>, request: impl Into<VerifyRequest>) -> VerifyReport {
    verify_result(export, request).report()
}
