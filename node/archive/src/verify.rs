//! Verifies that a ledger accounts for every scheduled time. Reads its rows, checks their hash chain, and passes them
//! to the verifier of core.
//!
//! ```text
//!   ledger of a node ─┐                        channel                       ┌─▶ chain: digests in the rows
//!                     ├─▶ source: reads, hashes ──────▶ one thread: decodes ─┤
//!   archive (export) ─┘                        4 batches                     └─▶ core::verify: scheduled times
//! ```
//! Both threads cost about the same, so a pass takes about half the sum. This module does not depend on HTTP or the
//! command line. It proposes nothing, and trusts only the rows, not the index or the machine.

mod chain;

use std::io::{BufReader, Cursor, Read};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use campanile_api::ledger::hex;
use campanile_api::time::Rfc3339;
use campanile_api::verify::{ChainBreak, ChainHead, ChainReport, VerifyFailure, VerifyReport};
use campanile_core::primitives::id::LogIndex;
use campanile_core::primitives::time::Timestamp;
use campanile_core::verify::{Counts, Report, RowPosition, Scope, Verifier, Violation};
use campanile_raft::versioned as bytes;
use campanile_storage::StorageError;
use campanile_storage::archive::{ArchiveError, ArchiveErrorKind, ArchiveReader, CheckedRow};
use campanile_storage::ledger::{Hash, Head, LedgerReader, Position, Row, Scan, ScannedRow};

use self::chain::FormatVersionCheck;

pub use self::chain::{BrokenChain, ChainCheck, ParseHeadError, TrustedHead};

/// The maximum number of batches that wait for the slower thread.
const MAX_QUEUED_BATCHES: usize = 4;

/// The maximum number of rows in a batch.
const BATCH_ROWS: usize = 4_096;
/// The maximum size of the row bodies in a batch from a ledger.
const BATCH_BYTES: usize = 4 << 20;

const BUFFER_SIZE: usize = 1 << 20;

/// A source of rows, in log order.
pub trait Source: Send {
    /// Returns true if rows before the first one were dropped.
    fn is_truncated(&self) -> bool;

    /// Returns the row before the first one and the hash there, if rows were dropped and it is known.
    fn base(&self) -> Option<(Position, Hash)> {
        None
    }

    /// Returns the next rows; `None` at the end. A problem with a row is reported with that row. A problem that
    /// prevents further reads is reported at the end of the last batch.
    fn next(&mut self) -> Option<Batch>;
}

/// What a pass checks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VerifyRequest {
    /// The scheduled times to check.
    pub scope: Scope,
    /// Heads that the chain must contain. If the end of the ledger was cut off, one of them is missing.
    pub heads: Vec<TrustedHead>,
}

impl From<Scope> for VerifyRequest {
    fn from(scope: Scope) -> Self {
        Self { scope, heads: Vec::new() }
    }
}

/// Some rows, in log order.
#[derive(Debug, Default)]
pub struct Batch {
    /// Each row, and why it does not continue the previous one, if it does not.
    pub rows: Vec<(Row, Option<String>)>,
    /// Why nothing after these rows can be read.
    pub read_error: Option<String>,
    pub progress: Progress,
}

/// The progress of a pass, in a unit that the source defines.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Progress {
    pub done: u64,
    pub total: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifyResult {
    pub report: Report,
    /// The result for the hash chain.
    pub chain: ChainCheck,
}

impl VerifyResult {
    /// Returns true if no problem was found.
    pub fn is_clean(&self) -> bool {
        self.report.is_clean() && self.chain.is_intact()
    }

    /// Returns the report on a file. A node adds what only it knows.
    pub fn report(&self) -> VerifyReport {
        let Report { counts, violations, until, retry_at, zones_differ } = &self.report;
        let Counts { schedules, rows, decided, fired, skipped, .. } = counts;
        VerifyReport {
            clean: self.is_clean(),
            node: None,
            schedules: *schedules,
            decided: *decided,
            fired: *fired,
            skipped: skipped.iter().map(|(reason, count)| (reason.as_str().to_owned(), *count)).collect(),
            unscheduled: counts.on_demand,
            timers_fired: Some(counts.timers).filter(|count| *count > 0),
            timers_waiting: Some(counts.timers_waiting).filter(|count| *count > 0),
            missing: counts.missing,
            doubled: counts.doubled,
            phantom: counts.phantom,
            early: counts.early,
            never_started: counts.never_started,
            out_of_order: counts.out_of_order,
            pending: counts.pending,
            undelivered: counts.undelivered,
            unverified: counts.unverified,
            until: (*rows > 0).then_some(Rfc3339(*until)),
            retry_at: retry_at.map(Rfc3339),
            up_to_date: None,
            matching_nodes: None,
            chain: self.chain.report(),
            violations: self
                .chain
                .breaks
                .iter()
                .map(break_report)
                .chain(violations.iter().map(violation_report))
                .collect(),
            zones_differ: zones_differ.clone(),
        }
    }
}

/// The caller has cancelled a pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the verification was interrupted")]
pub struct VerifyAborted;

/// Verifies everything that a source contains. Calls `on_progress` with the progress from time to time, and aborts if
/// it returns `false`. Blocks, and uses two threads: the current one and a new one.
///
/// Fails if the pass was aborted. That does not mean that the ledger has a problem.
pub fn verify(
    source: impl Source,
    request: impl Into<VerifyRequest>,
    on_progress: impl FnMut(Progress) -> bool,
) -> Result<VerifyResult, VerifyAborted> {
    let VerifyRequest { scope, heads } = request.into();
    let after = scope.after;
    let mut verifier = Verifier::new(scope);
    if source.is_truncated() {
        verifier.begins_midway();
    }
    let chain = ChainCheck::new(heads, source.base());
    std::thread::scope(|threads| {
        let (send, batches) = sync_channel(MAX_QUEUED_BATCHES);
        threads.spawn(move || read_batches(source, &send));
        check_batches(&batches, verifier, chain, after, on_progress)
    })
}

/// Reads until the end, or until the receiver is dropped.
fn read_batches(mut source: impl Source, to: &SyncSender<Batch>) {
    while let Some(batch) = source.next() {
        if to.send(batch).is_err() {
            return;
        }
    }
}

fn check_batches(
    batches: &Receiver<Batch>,
    mut verifier: Verifier,
    mut chain: ChainCheck,
    after: Option<Timestamp>,
    mut on_progress: impl FnMut(Progress) -> bool,
) -> Result<VerifyResult, VerifyAborted> {
    let mut versions = FormatVersionCheck::default();
    while let Ok(batch) = batches.recv() {
        for (row, flaw) in &batch.rows {
            chain.add_row(row.position, row.hash, flaw.as_deref());
            match bytes::decode_row_with_version(&row.body) {
                Ok((version, decoded)) => {
                    if let Some(why) = versions.check_row(row.position, version, &decoded.event) {
                        chain.add_problem(row.position, why);
                    }
                    chain.check_event(row.position, &decoded.event, Some(decoded.at) > after);
                    verifier.push(
                        RowPosition { index: LogIndex(row.position.index), n: row.position.n },
                        &decoded,
                    );
                }
                Err(error) => chain.add_undecodable_row(row.position, &error.to_string()),
            }
        }
        if let Some(why) = batch.read_error {
            chain.add_read_error(why);
        }
        if !on_progress(batch.progress) {
            return Err(VerifyAborted);
        }
    }
    chain.end();
    Ok(VerifyResult { report: verifier.finish(), chain })
}

/// A ledger as it was when the pass began. Its node can append, delete and replace rows meanwhile.
#[derive(Debug)]
pub struct LedgerSource {
    scan: Scan,
    /// The head before the first row that retention has left.
    start: Head,
    /// Why the rows up to there cannot be read.
    start_error: Option<StorageError>,
    is_done: bool,
}

impl LedgerSource {
    /// Starts a pass over the current ledger.
    pub fn now(ledger: &LedgerReader) -> Self {
        let mut scan = ledger.scan();
        let start_error = scan.skip_to(scan.floor()).err();
        Self { start: scan.head(), scan, start_error, is_done: false }
    }

    /// Adds the next rows to a batch. Returns true if more may follow.
    fn fill(&mut self, batch: &mut Batch) -> Result<bool, StorageError> {
        self.start_error.take().map_or(Ok(()), Err)?;
        let mut bytes = 0;
        while batch.rows.len() < BATCH_ROWS && bytes < BATCH_BYTES {
            let next = self.scan.next_row().map_err(|broken| self.scan.storage_error(&broken))?;
            let Some(ScannedRow { row, flaw }) = next else { return Ok(false) };
            bytes += row.body.len();
            batch.rows.push((row, flaw.map(|flaw| flaw.to_string())));
        }
        Ok(true)
    }
}

impl Source for LedgerSource {
    fn is_truncated(&self) -> bool {
        self.start.position.is_some()
    }

    fn next(&mut self) -> Option<Batch> {
        if self.is_done {
            return None;
        }
        let mut batch = Batch::default();
        let has_more = self.fill(&mut batch);
        self.is_done = !matches!(has_more, Ok(true));
        batch.read_error = has_more.err().map(|error| format!("the ledger cannot be read further: {error}"));
        let [done, total] =
            [self.scan.head(), self.scan.end()].map(|head| head.rows.saturating_sub(self.start.rows));
        batch.progress = Progress { done, total };
        Some(batch)
    }
}

/// An archive that is being read.
#[derive(Debug)]
pub struct ArchiveSource<R: Read> {
    archive: ArchiveReader<BufReader<R>>,
    /// The total number of bytes; 0 if it is unknown.
    bytes: u64,
    is_done: bool,
}

/// Why a file cannot be verified.
#[derive(Debug, thiserror::Error)]
pub enum OpenArchiveError {
    /// It is an export in JSON lines.
    #[error("this is an export in JSON lines, which has no hash chain to check")]
    JsonLines,
    /// It is another kind of file, or of a newer version.
    #[error(transparent)]
    Foreign(ArchiveError),
    /// It is damaged before its first row.
    #[error(transparent)]
    Flawed(ArchiveError),
}

impl<R: Read> ArchiveSource<PeekedReader<R>> {
    /// Opens an archive with this total number of bytes (0 if it is unknown).
    pub fn open(mut input: R, bytes: u64) -> Result<Self, OpenArchiveError> {
        let mut first = Vec::with_capacity(1);
        // The reader of the archive reports read errors, with their position.
        let _ = input.by_ref().take(1).read_to_end(&mut first);
        let is_json = first == b"{";
        let input = BufReader::with_capacity(BUFFER_SIZE, Cursor::new(first).chain(input));
        match ArchiveReader::open(input) {
            Ok(archive) => Ok(Self { archive, bytes, is_done: false }),
            Err(ArchiveError {
                fault: ArchiveErrorKind::NotAnArchive | ArchiveErrorKind::CutOff, ..
            }) if is_json => Err(OpenArchiveError::JsonLines),
            Err(
                error @ ArchiveError {
                    fault: ArchiveErrorKind::NotAnArchive | ArchiveErrorKind::TooNew { .. },
                    ..
                },
            ) => Err(OpenArchiveError::Foreign(error)),
            Err(error) => Err(OpenArchiveError::Flawed(error)),
        }
    }

    /// Returns the header that the writer of the archive has stored.
    pub fn note(&self) -> &[u8] {
        self.archive.note()
    }
}

/// An input whose first byte was read in advance.
type PeekedReader<R> = std::io::Chain<Cursor<Vec<u8>>, R>;

impl<R: Read + Send> Source for ArchiveSource<R> {
    fn is_truncated(&self) -> bool {
        self.base().is_some()
    }

    fn base(&self) -> Option<(Position, Hash)> {
        let base = self.archive.base();
        base.position.map(|position| (position, base.hash))
    }

    fn next(&mut self) -> Option<Batch> {
        if self.is_done {
            return None;
        }
        let mut batch = Batch::default();
        while batch.rows.len() < BATCH_ROWS && !self.is_done {
            match self.archive.next_checked_row() {
                Ok(Some(CheckedRow { row, offset, flaw })) => {
                    let problem = flaw.map(|flaw| format!("{flaw} (in the part at byte {offset})"));
                    batch.rows.push((row, problem));
                }
                Ok(None) => self.is_done = true,
                Err(error) => {
                    batch.read_error = Some(error.to_string());
                    self.is_done = true;
                }
            }
        }
        let read = self.archive.offset();
        batch.progress = Progress { done: read, total: self.bytes.max(read) };
        Some(batch)
    }
}

impl ChainCheck {
    fn report(&self) -> ChainReport {
        let head = |(position, hash): (Position, Hash)| ChainHead {
            position: position.to_string(),
            hash: hex(&hash),
        };
        let broken = |broken: &BrokenChain| ChainBreak {
            position: broken.position.map(|position| position.to_string()),
            why: broken.why.clone(),
        };
        ChainReport {
            ok: self.is_intact(),
            head: self.head.map(head),
            rows: self.rows,
            compared: self.compared,
            heads: self.matched_heads,
            broken: self.breaks.first().map(broken),
            breaks: self.broken,
        }
    }
}

fn violation_report(violation: &Violation) -> VerifyFailure {
    VerifyFailure {
        fault: violation.kind.as_str().into(),
        position: violation.position.map(|RowPosition { index, n }| Position::new(index.0, n).to_string()),
        schedule: violation.schedule.as_ref().map(ToString::to_string),
        uid: violation.uid.map(|uid| uid.to_string()),
        scheduled_at: violation.scheduled_at.map(Rfc3339),
        detail: violation.detail.clone(),
    }
}

fn break_report(broken: &BrokenChain) -> VerifyFailure {
    VerifyFailure {
        fault: "chain".into(),
        position: broken.position.map(|position| position.to_string()),
        schedule: None,
        uid: None,
        scheduled_at: None,
        detail: broken.why.clone(),
    }
}
