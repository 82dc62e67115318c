//! Bugs that the simulation injects into this crate, like the mutants of `core`. Without the feature `mutants` they are
//! always off, and the compiler removes the guarded code.

/// A deliberate bug of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutant {
    /// Entries are reported as durable before they are synced. The sync happens before the next write.
    AcknowledgedBeforeSync,
    /// The commit position is written with the next batch, even if its entries are queued behind that batch.
    CommitBeforeEntries,
    /// A read that begins in the store lacks the entries that the cache evicts meanwhile.
    ShortLogRead,
}

#[cfg(feature = "mutants")]
thread_local! {
    static ACTIVE: std::cell::Cell<Option<Mutant>> = const { std::cell::Cell::new(None) };
}

/// Enables a bug, or none, on this thread.
#[cfg(feature = "mutants")]
pub fn set(mutant: Option<Mutant>) {
    ACTIVE.set(mutant);
}

#[cfg(feature = "mutants")]
pub(crate) fn is_on(mutant: Mutant) -> bool {
    ACTIVE.get() == Some(mutant)
}

#[cfg(not(feature = "mutants"))]
pub(crate) const fn is_on(_: Mutant) -> bool {
    false
}
