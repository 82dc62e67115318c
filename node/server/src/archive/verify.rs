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

mod archive;
mod chain;
mod format_level;
mod ledger;
mod report;
mod trusted_heads;

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use campanile_core::event::EventRow as CoreRow;
use campanile_core::id::LogIndex;
use campanile_core::verify::{Report, RowPosition, Scope, Verifier};
use campanile_raft::prerelease::{self, WRITTEN_BEFORE_RELEASE};
use campanile_raft::versioned as bytes;
use campanile_storage::Kind;
use campanile_storage::ledger::{Hash, Position, Row};

pub use archive::{ArchiveSource, OpenArchiveError};
pub use chain::{BrokenChain, ChainCheck};
use format_level::FormatVersionCheck;
pub use ledger::LedgerSource;
pub use trusted_heads::{ParseHeadError, TrustedHead};

/// The maximum number of batches that wait for the slower thread.
const BATCHES: usize = 4;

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
    pub cut: Option<String>,
    /// Whether the remaining rows were dropped or replaced legitimately. The pass must then start again.
    pub overtaken: bool,
    /// The progress of the source.
    pub progress: Progress,
}

/// The progress of a pass, in a unit that the source defines.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Progress {
    /// The amount that is done.
    pub done: u64,
    /// The total amount.
    pub total: u64,
}

/// The result of a pass.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifyResult {
    /// The result for the scheduled times.
    pub report: Report,
    /// The result for the hash chain.
    pub chain: ChainCheck,
}

impl VerifyResult {
    /// Returns true if no problem was found.
    pub fn is_clean(&self) -> bool {
        self.report.is_clean() && self.chain.is_whole()
    }
}

/// Why a pass has no result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum VerifyAborted {
    /// The caller has cancelled it.
    #[error("the verification was interrupted")]
    Cancelled,
    /// Retention, or a snapshot from a peer, removed rows before they were read.
    #[error("ledger rows were removed while they were read; try again in a moment")]
    LedgerChanged,
    /// The rows have a layout from before the first release.
    #[error(
        "it {WRITTEN_BEFORE_RELEASE}: verify it with that version; docs/operations/upgrade.md says how to move to this one"
    )]
    Prerelease,
}

/// Verifies everything that a source contains. Calls `watch` with the progress from time to time, and aborts if it
/// returns `false`. Blocks, and uses two threads: the current one and a new one.
///
/// Fails if the pass was aborted. That does not mean that the ledger has a problem.
pub fn verify(
    source: impl Source,
    request: impl Into<VerifyRequest>,
    watch: impl FnMut(Progress) -> bool,
) -> Result<VerifyResult, VerifyAborted> {
    let VerifyRequest { scope, heads } = request.into();
    let mut verifier = Verifier::new(scope);
    if source.is_truncated() {
        verifier.begins_midway();
    }
    let chain = ChainCheck::expecting(heads, source.base());
    std::thread::scope(|threads| {
        let (send, batches) = sync_channel(BATCHES);
        threads.spawn(move || read(source, &send));
        check_batches(&batches, verifier, chain, watch)
    })
}

/// Reads until the end, or until the receiver is dropped.
fn read(mut source: impl Source, to: &SyncSender<Batch>) {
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
    mut watch: impl FnMut(Progress) -> bool,
) -> Result<VerifyResult, VerifyAborted> {
    let mut level = FormatVersionCheck::default();
    while let Ok(batch) = batches.recv() {
        for (row, flaw) in &batch.rows {
            chain.add_row(row.position, row.hash, flaw.as_deref());
            match bytes::decode_with_version::<CoreRow>(Kind::Event, &row.body) {
                Ok((at, read)) => {
                    if let Some(why) = level.check_row(row.position, at, &read.event) {
                        chain.add_problem(row.position, why);
                    }
                    chain.check_event(row.position, &read.event);
                    verifier
                        .push(RowPosition { index: LogIndex(row.position.index), n: row.position.n }, &read);
                }
                Err(_) if chain.is_whole() && prerelease::is_row(&row.body) => {
                    return Err(VerifyAborted::Prerelease);
                }
                Err(error) => chain.unreadable(row.position, &error.to_string()),
            }
        }
        if let Some(why) = batch.cut {
            chain.cut(why);
        }
        if batch.overtaken {
            return Err(VerifyAborted::LedgerChanged);
        }
        if !watch(batch.progress) {
            return Err(VerifyAborted::Cancelled);
        }
    }
    chain.end();
    Ok(VerifyResult { report: verifier.finish(), chain })
}
