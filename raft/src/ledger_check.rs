//! Compares the running hash of this node's ledger with those of the other nodes, as entries are applied.
//!
//! ```text
//!   entry with the leader's digest -> own digest is equal: continue
//!                                  \-> differs: ask all voters -> most disagree: find the difference, mark, stop
//!                                                             \-> else: log an error
//! ```
//! Equal machines write equal rows. If the rows of a node differ, nothing that it reports can be trusted, and a
//! snapshot would spread the difference. Only a majority of the voters can show that, so one node cannot make the
//! others give up their data. A node that differs is not repaired: it writes the file `ledger-differs`
//! ([`crate::quarantine`]) and starts empty. That file reports what was found, not which ledger is right.
//! [`crate::consistency`] reports the differences that no majority decides.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use campanile_core::model::event::LedgerDigest;
use campanile_storage::StorageError;
use campanile_storage::ledger::{Digest, Head, LedgerReader, Position};
use futures_util::future::join_all;

use crate::transport::digest::{DigestResponse, FetchDigest};
use crate::types::{Membership, Peer};
use crate::{quarantine, runtime};

/// How often the voters are asked while no majority agrees. Some may not have applied the entry yet.
const ROUNDS: u32 = 5;
/// The pause between two of these rounds.
const PAUSE: Duration = Duration::from_millis(200);

/// Compares this node's ledger with those of other nodes.
pub struct LedgerChecker {
    node: u64,
    data: PathBuf,
    reader: LedgerReader,
    fetch: FetchDigest,
}

/// Why a comparison stops this node.
#[derive(Debug, thiserror::Error)]
pub enum LedgerCheckError {
    #[error(transparent)]
    Differs(#[from] Divergence),
    /// Its ledger cannot be read, or its directory cannot be marked.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl LedgerChecker {
    /// Checks the ledger that `reader` reads. `fetch` requests the digests of other nodes.
    pub const fn new(node: u64, data: PathBuf, reader: LedgerReader, fetch: FetchDigest) -> Self {
        Self { node, data, reader, fetch }
    }

    /// Compares this node's ledger with a digest from the leader. `agreed` is the last digest that was compared. Fails
    /// if a majority of the voters agrees on another digest. The data directory is then marked, and this node must
    /// stop.
    pub(crate) async fn compare(
        &self,
        stated: LedgerDigest,
        agreed: Option<LedgerDigest>,
        members: &Membership,
    ) -> Result<(), LedgerCheckError> {
        let Some(own) = self.reader.digest_at(stated.index.0)?.map(DigestResponse::from) else {
            tracing::debug!(index = %stated.index, "the row to compare is no longer in the ledger");
            return Ok(());
        };
        let theirs = response_of(stated);
        if own == theirs {
            return Ok(());
        }
        for _ in 0..ROUNDS {
            let digests = self.fetch_from_voters(stated.index.0, members).await;
            if self.is_majority(digests.iter().filter(|(_, digest)| *digest == own).count(), members) {
                tracing::error!(index = %stated.index, "the leader's ledger differs from that of most nodes, including this one");
                return Ok(());
            }
            self.check_digests(stated.index.0, own, &digests, agreed, members).await?;
            if digests.iter().all(|(_, digest)| *digest != DigestResponse::NotYet) {
                break;
            }
            tokio::time::sleep(PAUSE).await;
        }
        tracing::error!(index = %stated.index, "the leader's ledger differs from that of this node, and no majority confirms either");
        Ok(())
    }

    /// Compares a digest of this node with those of the other voters. A leader calls this before it proposes its
    /// digest. Fails like [`LedgerChecker::compare`] if most voters agree on another digest.
    pub(crate) async fn check_with_majority(
        &self,
        end: LedgerDigest,
        agreed: Option<LedgerDigest>,
        members: &Membership,
    ) -> Result<(), LedgerCheckError> {
        let digests = self.fetch_from_voters(end.index.0, members).await;
        self.check_digests(end.index.0, response_of(end), &digests, agreed, members).await
    }

    /// Returns true if a majority of the voters has the digest of this node at `index`. Fails like
    /// [`LedgerChecker::compare`] if a majority has another one.
    pub(crate) async fn is_confirmed(
        &self,
        index: u64,
        members: &Membership,
    ) -> Result<bool, LedgerCheckError> {
        let Some(own) = self.own(index).await else { return Ok(false) };
        let digests = self.fetch_from_voters(index, members).await;
        self.check_digests(index, own, &digests, None, members).await?;
        Ok(self.is_majority(digests.iter().filter(|(_, digest)| *digest == own).count(), members))
    }

    /// Fails if a majority of the voters agrees on a digest other than `own`.
    async fn check_digests(
        &self,
        index: u64,
        own: DigestResponse,
        digests: &[((u64, Peer), DigestResponse)],
        agreed: Option<LedgerDigest>,
        members: &Membership,
    ) -> Result<(), LedgerCheckError> {
        for (witness, theirs) in digests {
            let agreeing = digests.iter().filter(|(_, digest)| digest == theirs).count();
            if is_known(*theirs) && *theirs != own && 2 * agreeing > members.voter_ids().count() {
                return Err(self.record_divergence(index, own, *theirs, agreed, witness).await);
            }
        }
        Ok(())
    }

    /// Returns true if `others` and this node are more than half of the voters.
    fn is_majority(&self, others: usize, members: &Membership) -> bool {
        let voters: Vec<u64> = members.voter_ids().collect();
        2 * (others + usize::from(voters.contains(&self.node))) > voters.len()
    }

    async fn fetch_from_voters(
        &self,
        index: u64,
        members: &Membership,
    ) -> Vec<((u64, Peer), DigestResponse)> {
        let others = members.voter_ids().filter(|voter| *voter != self.node);
        let peers = others.filter_map(|voter| Some((voter, members.get_node(&voter)?.clone())));
        let digests = join_all(peers.map(|(voter, peer)| {
            let digest = (self.fetch)(voter, &peer, index);
            async move { Some(((voter, peer), digest.await?)) }
        }));
        digests.await.into_iter().flatten().collect()
    }

    /// Finds where the difference begins, by asking a node of the majority, and marks the data directory.
    async fn record_divergence(
        &self,
        index: u64,
        own: DigestResponse,
        stated: DigestResponse,
        agreed: Option<LedgerDigest>,
        witness: &(u64, Peer),
    ) -> LedgerCheckError {
        let from = match agreed {
            Some(agreed) if self.own(agreed.index.0).await == Some(response_of(agreed)) => agreed.index.0,
            _ => self.reader.base().index(),
        };
        let (after, first) = self.bisect(witness, from.min(index), index).await;
        let differs = Divergence { index, own, stated, after, first };
        match differs.write(&self.data) {
            Ok(()) => differs.into(),
            Err(error) => error.into(),
        }
    }

    /// Returns the last index at which both ledgers agree, if known, and the first at which they differ. Running hashes
    /// that differ once differ from then on, so a binary search finds it.
    pub(crate) async fn bisect(&self, witness: &(u64, Peer), from: u64, to: u64) -> (Option<u64>, u64) {
        let (mut agreed, mut differs) = (from, to);
        if self.digests_match(witness, from).await == Some(false) {
            return (None, from);
        }
        while differs - agreed > 1 {
            let middle = agreed + (differs - agreed) / 2;
            match self.digests_match(witness, middle).await {
                Some(true) => agreed = middle,
                Some(false) => differs = middle,
                None => break,
            }
        }
        (Some(agreed), differs)
    }

    /// Returns whether both had the same digest at `index`; `None` if one of them does not know it.
    pub(crate) async fn digests_match(&self, (node, peer): &(u64, Peer), index: u64) -> Option<bool> {
        let own = self.own(index).await?;
        let theirs = (self.fetch)(*node, peer, index).await.filter(|digest| is_known(*digest))?;
        Some(own == theirs)
    }

    async fn own(&self, index: u64) -> Option<DigestResponse> {
        let reader = self.reader.clone();
        runtime::blocking(move || reader.digest_at(index)).await.ok()?.ok()?.map(DigestResponse::from)
    }
}

/// A difference between two ledgers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Divergence {
    /// The entry up to which they were compared.
    pub index: u64,
    /// The digest of this node at `index`.
    pub own: DigestResponse,
    /// The digest of the majority at `index`.
    pub stated: DigestResponse,
    /// The last entry at which they agreed; `None` if they differed at the first that could be compared.
    pub after: Option<u64>,
    /// The first entry at which they are known to differ.
    pub first: u64,
}

impl Divergence {
    pub fn write(&self, data: &Path) -> Result<(), StorageError> {
        quarantine::mark_damaged(data, quarantine::LEDGER_DIFFERS, &self.to_string())
    }
}

impl fmt::Display for Divergence {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { index, own, stated, after, first } = self;
        write!(out, "the ledger of this node differs from that of the others at entry {index}: ")?;
        match after {
            Some(after) if after + 1 == *first => write!(out, "the first differing index is {first}")?,
            Some(after) => write!(out, "the first differing index is between {} and {first}", after + 1)?,
            None => write!(out, "the first differing index is {first} or before")?,
        }
        write!(out, " (here {}, there {})", Shown(*own), Shown(*stated))
    }
}

impl std::error::Error for Divergence {}

struct Shown(DigestResponse);

impl fmt::Display for Shown {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            DigestResponse::At { index, n, hash } => {
                write!(out, "{index}.{n} ")?;
                hash.iter().try_for_each(|byte| write!(out, "{byte:02x}"))
            }
            DigestResponse::Empty => out.write_str("no row"),
            DigestResponse::Dropped => out.write_str("dropped"),
            DigestResponse::NotYet => out.write_str("not yet"),
        }
    }
}

/// Returns the digest of a ledger; `None` if it is empty.
pub(crate) fn digest_of(head: Head) -> Option<LedgerDigest> {
    let Position { index, n } = head.position?;
    Some(LedgerDigest { index: campanile_core::primitives::id::LogIndex(index), n, hash: head.hash })
}

fn response_of(LedgerDigest { index, n, hash }: LedgerDigest) -> DigestResponse {
    Digest { position: Some(Position::new(index.0, n)), hash }.into()
}

const fn is_known(response: DigestResponse) -> bool {
    matches!(response, DigestResponse::At { .. } | DigestResponse::Empty)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn differs(after: Option<u64>, first: u64) -> Divergence {
        let at = |hash| DigestResponse::At { index: 90, n: 1, hash: [hash; 16] };
        Divergence { index: 90, own: at(0xab), stated: at(0x01), after, first }
    }

    #[test]
    fn a_marked_directory_is_reported_as_corrupt_with_the_difference() {
        let dir = tempfile::tempdir().unwrap();
        quarantine::check(dir.path()).unwrap();
        differs(Some(41), 42).write(dir.path()).unwrap();
        let refused = quarantine::check(dir.path()).unwrap_err();
        assert!(matches!(refused, StorageError::Corrupt { .. }), "{refused:?}");
        let message = refused.to_string();
        assert!(message.contains("differs from that of the others at entry 90"), "{message}");
        assert!(message.contains("the first differing index is 42 (here 90.1 abab"), "{message}");
    }

    #[test]
    fn an_unconfirmed_first_difference_is_reported_as_a_range() {
        assert!(differs(Some(20), 42).to_string().contains("between 21 and 42"));
        assert!(differs(None, 20).to_string().contains("is 20 or before"));
    }
}
