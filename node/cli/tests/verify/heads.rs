//! Tests trusted heads: a forged archive is valid in itself, but does not match heads that were stored elsewhere.

use campanile_archive::verify::{TrustedHead, VerifyRequest};
use campanile_cli::ExitStatus;
use campanile_core::verify::Scope;
use campanile_storage::archive::ArchiveWriter;
use campanile_storage::ledger::{Head, Row};
use serde_json::Value;

use super::command::run;
use super::forger::Forger;
use super::sample_ledger::{SampleLedger, read};
use super::{export, head, verify_report};

fn expecting(heads: &[TrustedHead]) -> VerifyRequest {
    VerifyRequest { scope: Scope::default(), heads: heads.to_vec() }
}

/// Returns the heads of three nodes that are almost equally far.
fn heads() -> [TrustedHead; 3] {
    let rows = &SampleLedger::get().rows;
    [head(&rows[rows.len() - 1]), head(&rows[rows.len() - 5]), head(&rows[rows.len() - 90])]
}

/// Returns the details of all violations, which concern only the hash chain.
fn violations_of(rows: &[Row], heads: &[TrustedHead]) -> Vec<String> {
    let report = verify_report(export(rows), expecting(heads));
    assert_eq!(report.clean, report.chain.ok, "the scheduled times are correct: {report:#?}");
    report.violations.into_iter().map(|one| one.detail).collect()
}

#[test]
fn an_archive_with_all_trusted_heads_is_clean() {
    let report = verify_report(export(&SampleLedger::get().rows), expecting(&heads()));
    assert!(report.clean, "{:#?}", report.violations);
    assert_eq!(report.chain.heads, 3);
}

#[test]
fn a_truncated_archive_does_not_reach_the_trusted_heads() {
    let rows = &SampleLedger::get().rows;
    let cut = &rows[..rows.len() - 20];
    assert_eq!(violations_of(cut, &[]), Vec::<String>::new(), "only the trusted heads reveal the cut");
    let reasons = violations_of(cut, &heads());
    let end = format!("ends at {}", cut.last().unwrap().position);
    assert!(reasons.len() == 2 && reasons.iter().all(|why| why.contains(&end)), "{reasons:#?}");
}

#[test]
fn a_rebuilt_hash_chain_does_not_match_the_trusted_heads() {
    let rows = &SampleLedger::get().rows;
    let mut forged = rows.clone();
    // This is the note of a user, so no scheduled time depends on it.
    let index = forged.len() - 200;
    let decoded = read(&forged[index - 1]);
    forged[index] = super::sample_ledger::with(&forged[index], &decoded);
    let forged = Forger::Perfect.hide(forged);
    let report = verify_report(export(&forged), expecting(&heads()));
    let violations: Vec<_> =
        report.violations.iter().filter(|one| one.detail.contains("the given head")).collect();
    assert_eq!(violations.len(), 3, "{:#?}", report.violations);
    assert!(violations.iter().all(|one| one.fault == "chain" && one.detail.contains("was changed")));
}

#[test]
fn a_trusted_head_before_the_first_row_is_reported_as_too_old() {
    let rows = &SampleLedger::get().rows;
    let at = rows.len() / 2;
    let base = Head { position: Some(rows[at].position), hash: rows[at].hash, ..Head::default() };
    let mut archive = ArchiveWriter::begin(Vec::new(), b"{}").unwrap();
    archive.base(base).unwrap();
    archive.rows(&rows[at + 1..]).unwrap();
    let bytes = archive.end().unwrap();
    let begins = verify_report(bytes.clone(), expecting(&[head(&rows[at]), head(&rows[rows.len() - 1])]));
    assert_eq!((begins.chain.ok, begins.chain.heads), (true, 2), "the row before the first one also counts");
    let earlier = verify_report(bytes, expecting(&[head(&rows[at - 7])]));
    let why = &earlier.chain.broken.as_ref().unwrap().why;
    assert!(why.contains("give a later one"), "{why}");
}

#[test]
fn the_head_option_accepts_the_format_of_cluster_status() {
    let rows = &SampleLedger::get().rows;
    let [newest, older, _] = heads().map(|head| head.to_string());
    let whole = run(&export(rows), &["--head", &newest, "--head", &older, "-o", "wide"]);
    assert_eq!(whole.exit, ExitStatus::Done, "{}{}", whole.out, whole.err);
    assert!(whole.out.contains("given heads found: 2"), "{}", whole.out);
    let cut = run(&export(&rows[..rows.len() - 3]), &["--head", &newest, "-o", "json"]);
    assert_eq!(cut.exit, ExitStatus::Failed, "{}{}", cut.out, cut.err);
    let report: Value = serde_json::from_str(&cut.out).unwrap();
    assert_eq!((&report["clean"], &report["chain"]["heads"]), (&Value::Bool(false), &Value::from(0)));
    assert_eq!(report["violations"][0]["fault"], "chain", "{report:#}");
    for no_head in ["48211.0", "48211.0:8f3c", "x"] {
        let refused = run(&export(rows), &["--head", no_head]);
        assert_eq!(refused.exit, ExitStatus::Usage, "{no_head}");
        assert!(refused.err.contains("cluster status"), "{}", refused.err);
    }
}
