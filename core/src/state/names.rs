//! The index from the name of a schedule to its uid. Packed, because a tree takes twice the memory.

use std::ops::Bound;

use crate::collections::packed::PackedMap;
use crate::model::definition::ScheduleName;
use crate::primitives::id::ScheduleUid;

/// The uids of all schedules, ordered by name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct NameIndex(PackedMap);

impl NameIndex {
    pub(crate) const fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn get(&self, name: &ScheduleName) -> Option<ScheduleUid> {
        self.0.get(name.as_str().as_bytes()).map(read_uid)
    }

    /// Returns the uids in the order of their names, starting at `from`.
    pub(crate) fn iter_from(&self, from: Bound<ScheduleName>) -> impl Iterator<Item = ScheduleUid> {
        let first = match from {
            Bound::Unbounded => String::new(),
            Bound::Included(name) => name.to_string(),
            Bound::Excluded(name) => format!("{name}\0"),
        };
        self.iter_from_text(&first)
    }

    /// Returns the uids in the order of their names, starting at a text that need not be a name.
    pub(crate) fn iter_from_text<'a>(&'a self, first: &str) -> impl Iterator<Item = ScheduleUid> + use<'a> {
        self.0.iter_from(first.as_bytes()).map(|(_, uid)| read_uid(uid))
    }

    /// Gives a name to a schedule, or to none.
    pub(super) fn set(&mut self, name: &ScheduleName, uid: Option<ScheduleUid>) {
        self.0.update(&[name.as_str()], |_, _| uid.map(|uid| uid.0.to_le_bytes()));
    }
}

fn read_uid(bytes: &[u8]) -> ScheduleUid {
    ScheduleUid(u64::from_le_bytes(*bytes.first_chunk().expect("a uid")))
}
