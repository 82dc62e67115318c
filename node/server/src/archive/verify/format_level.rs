//! Checks the format version of each row. It must be the one that the ledger itself has announced.

use campanile_core::event::Event;
use campanile_core::format::FormatVersion;
use campanile_storage::ledger::Position;

/// The format version that rows must have.
#[derive(Debug, Default)]
pub(super) struct FormatVersionCheck {
    /// The version of the first row, because a ledger may begin anywhere; later the announced version.
    current: Option<FormatVersion>,
    /// The version that an entry has announced. The rows of that entry still have the old version.
    next: Option<(u64, FormatVersion)>,
}

impl FormatVersionCheck {
    /// Checks the next row, written at `level`. Returns a description of the problem, if there is one.
    pub(super) fn check_row(
        &mut self,
        position: Position,
        level: FormatVersion,
        event: &Event,
    ) -> Option<String> {
        if let Some((_, next)) = self.next.take_if(|(index, _)| *index < position.index) {
            self.current = Some(next);
        }
        let current = *self.current.get_or_insert(level);
        if level != current {
            return Some(format!("the row has format version {level}, but the ledger is at {current}"));
        }
        let Event::FormatVersionSet { from, level: next } = event else { return None };
        self.next = Some((position.index, *next));
        (*from != current || next <= from).then(|| {
            format!("the format version is raised from {from} to {next}, but the ledger is at {current}")
        })
    }
}

#[cfg(test)]
mod tests {
    use campanile_core::id::LogIndex;

    use super::*;

    #[test]
    fn rows_must_have_the_format_version_announced_before_their_entry() {
        let (four, five) = (FormatVersion(4), FormatVersion(5));
        let other = Event::LedgerTruncated { before: LogIndex(1) };
        let raised = |from, level| Event::FormatVersionSet { from, level };
        let mut level = FormatVersionCheck::default();
        let mut is_wrong =
            |index, n, at, event: &Event| level.check_row(Position::new(index, n), at, event).is_some();
        assert!(!is_wrong(7, 0, four, &other));
        assert!(is_wrong(8, 0, five, &other), "before it was announced");
        assert!(!is_wrong(9, 0, four, &raised(four, five)));
        assert!(!is_wrong(9, 1, four, &other), "a row of the same entry");
        assert!(!is_wrong(10, 0, five, &other));
        assert!(is_wrong(11, 0, four, &other), "below the announced version");
        assert!(is_wrong(12, 0, five, &raised(four, five)), "it is at five already");
    }
}
