//! Moves the clock of a running node by an offset from a file, so that tests can give real processes wrong clocks.
//!
//! This is an environment variable and not a configuration key, so that it cannot reach production in a copied file.
//! The node logs a warning if it is set.

use std::path::PathBuf;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Names the file. It contains how many milliseconds the wall clock is ahead, such as `-10000`. A second number moves
/// the monotonic clock too, like a sleep of the machine. For tests only.
pub(super) const VARIABLE: &str = "CAMPANILE_TEST_CLOCK_FILE";
/// Minimum time between two reads of the file.
const READ_INTERVAL: Duration = Duration::from_millis(50);

/// A clock offset that is read from a file.
#[derive(Debug)]
pub(super) struct FileOffset {
    file: PathBuf,
    /// The offset of the wall clock at the last read of the file.
    offset_ms: AtomicI64,
    /// The offset of the monotonic clock at the last read of the file.
    slept_ms: AtomicI64,
    start: Instant,
    /// When to read the file again, in milliseconds since `start`.
    next_read_ms: AtomicU64,
}

impl FileOffset {
    /// Returns the offset file that the environment names, if any. It is leaked, so that a clock can be copied.
    pub(super) fn from_environment() -> Option<&'static Self> {
        let file = PathBuf::from(std::env::var_os(VARIABLE)?);
        tracing::warn!(
            file = %file.display(),
            "a file moves the clock of this node because {VARIABLE} is set, which is for tests only"
        );
        Some(Box::leak(Box::new(Self::new(file))))
    }

    fn new(file: PathBuf) -> Self {
        let (offset_ms, slept_ms) = (AtomicI64::new(0), AtomicI64::new(0));
        Self { file, offset_ms, slept_ms, start: Instant::now(), next_read_ms: AtomicU64::new(0) }
    }

    /// Returns the offset of the wall clock. If the file is missing or incomplete, the last offset stays.
    pub(super) fn offset_ms(&self) -> i64 {
        self.refresh();
        self.offset_ms.load(Ordering::Acquire)
    }

    /// Returns the offset of the monotonic clock.
    pub(super) fn slept_ms(&self) -> i64 {
        self.refresh();
        self.slept_ms.load(Ordering::Acquire)
    }

    fn refresh(&self) {
        let passed = u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX);
        if passed >= self.next_read_ms.load(Ordering::Acquire)
            && let Some((offset, slept)) = self.read()
        {
            self.offset_ms.store(offset, Ordering::Release);
            self.slept_ms.store(slept, Ordering::Release);
            let next = passed.saturating_add(READ_INTERVAL.as_millis() as u64);
            self.next_read_ms.store(next, Ordering::Release);
        }
    }

    fn read(&self) -> Option<(i64, i64)> {
        let text = std::fs::read_to_string(&self.file).ok()?;
        let mut numbers = text.split_whitespace().map(str::parse);
        Some((numbers.next()?.ok()?, numbers.next().unwrap_or(Ok(0)).ok()?))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn an_invalid_offset_file_keeps_the_previous_offset() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("offset");
        let moved = FileOffset::new(file.clone());
        let offsets_after = |text: &str| {
            std::fs::write(&file, text).unwrap();
            moved.next_read_ms.store(0, Ordering::Release);
            (moved.offset_ms(), moved.slept_ms())
        };
        assert_eq!(moved.offset_ms(), 0, "the file does not exist yet");
        assert_eq!(
            [
                offsets_after("28800000\n"),
                offsets_after("-10000"),
                offsets_after("-"),
                offsets_after("0"),
                offsets_after("5000 4000")
            ],
            [(28_800_000, 0), (-10_000, 0), (-10_000, 0), (0, 0), (5_000, 4_000)]
        );
    }
}
