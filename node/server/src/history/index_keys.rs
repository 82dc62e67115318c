//! Defines the keys under which the index finds ledger rows.
//!
//! The index is sorted by uid, scheduled time and run. Firings use these fields as they are. Everything else has its
//! own index space, a pseudo uid, and reuses the fields for other values. For example, the changes of a schedule are
//! sorted by log index, so its state at an earlier entry is one lookup backwards from there, however many firings there
//! were since.
//!
//! Real uids are below 2^53 (see [`ScheduleUid`]), so one high bit separates each index space from the schedules and
//! from the others.

use campanile_core::model::definition::ScheduleName;
use campanile_core::model::event::{Event, Subject};
use campanile_core::model::firing::FiringId;
use campanile_core::primitives::format::Since;
use campanile_core::primitives::hash::mix;
use campanile_core::primitives::id::{RerunNumber, ScheduleUid};
use campanile_core::primitives::time::Timestamp;
use campanile_raft::versioned;
use campanile_storage::history::{Key, KeyExtractor};
use campanile_storage::ledger::Position;

/// Changes of a schedule, under its uid with this bit set.
const CHANGES: u64 = 1 << 62;
/// Rows with the name of a schedule, under a hash of the name with this bit set.
const NAMES: u64 = 1 << 61;
/// Rows with a calendar, under a hash of its name with this bit set.
const CALENDARS: u64 = 1 << 60;
/// Firings and cancellations of timers, under the uid of their schedule with this bit set. The scheduled time is a hash
/// of the key.
const TIMERS: u64 = 1 << 56;
/// The bits of a hash.
const HASH: u64 = CALENDARS - 1;
/// All schedules, under this uid, with their own uid as the scheduled time.
pub(crate) const SCHEDULES: ScheduleUid = ScheduleUid(1 << 59);
/// All checkpoints, under this uid, with their first entry as the scheduled time.
pub(crate) const CHECKPOINTS: ScheduleUid = ScheduleUid(SCHEDULES.0 + 1);
/// All requests of users, under this uid, sorted by log index. The run number is a hash of the user ([`user_hash`]).
pub(crate) const REQUESTS: ScheduleUid = ScheduleUid(SCHEDULES.0 + 2);
/// The number of low bits of `run` that hold the kind of a change. The others hold the number of its row, so that keys
/// sort in log order.
const KIND_BITS: u32 = 4;
/// The index space for leaders, by the index of their epoch entry. No schedule has this uid. So the leader at an index
/// is one lookup.
pub(super) const LEADERS: ScheduleUid = ScheduleUid(1 << 57);
/// The index space for outages, by the time when they ended. No schedule has this uid.
pub(super) const OUTAGES: ScheduleUid = ScheduleUid(1 << 58);
/// Definitions are indexed by revision, under the uid of their schedule with this bit set. So the newest one is one
/// lookup that passes no firings.
const DEFINITIONS: u64 = 1 << 63;
/// Ranges of skips are indexed under this run number. No firing has it: no scheduled time is run again billions of
/// times, and the numbers of timers end below it. So every other run number is a firing, and past firings are known
/// from the keys alone.
pub(crate) const SKIPS: u32 = u32::MAX;

/// Returns the index keys of a row: a firing by its scheduled time, a range of skips by its last time, and changes of a
/// schedule also by log index. A change of these keys needs a new version.
pub const HISTORY_KEYS: KeyExtractor = KeyExtractor { version: 2, extract: history_keys };

fn history_keys(position: Position, body: &[u8], keys: &mut Vec<Key>) {
    if let Ok(read) = versioned::decode_row(body) {
        keys.extend(primary_key(position, &read.event));
        add_secondary_keys(position, &read.event, keys);
    }
}

fn primary_key(position: Position, event: &Event) -> Option<Key> {
    let key = |uid: ScheduleUid, scheduled_at: i64, run: RerunNumber| Key {
        uid: uid.0,
        scheduled_at,
        run: run.0,
        position,
    };
    match event {
        Event::Skipped { uid, to, .. } => Some(key(*uid, to.as_millis(), RerunNumber(SKIPS))),
        Event::LeaderEpoch { epoch, .. } => Some(key(LEADERS, i64::try_from(epoch.0).ok()?, RerunNumber(0))),
        Event::Defined { uid, revision, .. } => {
            Some(key(definitions_of(*uid), i64::from(revision.0), RerunNumber(0)))
        }
        Event::Outage { to, .. } => Some(key(OUTAGES, to.as_millis(), RerunNumber(0))),
        _ => match event.subject() {
            Subject::Firing(id) => Some(key(id.uid, id.scheduled_at.as_millis(), id.run)),
            Subject::Schedule(_) | Subject::Cluster => None,
        },
    }
}

/// Adds the keys of a row that changes a schedule, a calendar or a timer.
fn add_secondary_keys(position: Position, event: &Event, keys: &mut Vec<Key>) {
    // The log never reaches 2^63 entries.
    let log_index = i64::try_from(position.index).unwrap_or(i64::MAX);
    let key = |uid: ScheduleUid, scheduled_at: i64, run: u32| Key { uid: uid.0, scheduled_at, run, position };
    if let Some((uid, change)) = ChangeKind::from_event(event) {
        keys.push(key(changes_of(uid), log_index, position.n << KIND_BITS | change as u32));
    }
    match event {
        Event::Defined { uid, name, .. } | Event::ScheduleCheckpoint { uid, name, .. } => {
            keys.push(key(named(name), log_index, position.n));
            keys.push(key(SCHEDULES, uid.0.cast_signed(), 0));
        }
        Event::CalendarPut { name, .. }
        | Event::CalendarDeleted { name, .. }
        | Event::CalendarCheckpoint { name, .. } => {
            keys.push(key(calendar_named(name), log_index, position.n))
        }
        Event::CheckpointCompleted { from } => {
            keys.push(key(CHECKPOINTS, i64::try_from(from.0).unwrap_or(i64::MAX), 0))
        }
        Event::Fired { firing, timer: Since(Some(timer)), .. } => {
            keys.push(key(timers_of(firing.uid), timer_hash(timer), 0));
        }
        Event::TimersChanged { uid, cancelled, .. } => {
            keys.extend(cancelled.iter().map(|timer| key(timers_of(*uid), timer_hash(timer), 0)));
        }
        Event::UserRequest { by, .. } => keys.push(key(REQUESTS, log_index, user_hash(by))),
        _ => {}
    }
}

/// How a row changed a schedule. The key contains this, so that a search does not read the rows of other changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChangeKind {
    /// It got a new definition.
    Defined,
    /// A checkpoint repeated its definition and its state.
    Checkpoint,
    /// It was deleted.
    Deleted,
    /// It was paused.
    Paused,
    /// It was resumed.
    Resumed,
    /// It cannot be evaluated.
    Errored,
    /// It has no more scheduled times.
    Finished,
    /// A user moved the watermark.
    WatermarkSet,
    /// Its next scheduled time changed, because a calendar or the time zone data changed.
    NextChanged,
}

impl ChangeKind {
    const ALL: [Self; 9] = [
        Self::Defined,
        Self::Checkpoint,
        Self::Deleted,
        Self::Paused,
        Self::Resumed,
        Self::Errored,
        Self::Finished,
        Self::WatermarkSet,
        Self::NextChanged,
    ];

    fn from_event(event: &Event) -> Option<(ScheduleUid, Self)> {
        Some(match event {
            Event::Defined { uid, .. } => (*uid, Self::Defined),
            Event::ScheduleCheckpoint { uid, .. } => (*uid, Self::Checkpoint),
            Event::Deleted { uid, .. } => (*uid, Self::Deleted),
            Event::Paused { uid, .. } => (*uid, Self::Paused),
            Event::Resumed { uid, .. } => (*uid, Self::Resumed),
            Event::Errored { uid, .. } => (*uid, Self::Errored),
            Event::Finished { uid } => (*uid, Self::Finished),
            Event::WatermarkSet { uid, .. } => (*uid, Self::WatermarkSet),
            Event::NextChanged { uid, .. } => (*uid, Self::NextChanged),
            _ => return None,
        })
    }

    /// Returns the kind of a change from its key.
    pub(crate) fn from_key(key: Key) -> Option<Self> {
        Self::ALL.get((key.run & ((1 << KIND_BITS) - 1)) as usize).copied()
    }
}

/// Returns the index space for the changes of a schedule, sorted by log index and then by row.
pub(crate) fn changes_of(uid: ScheduleUid) -> ScheduleUid {
    ScheduleUid(uid.0 | CHANGES)
}

/// Returns the index space for the rows with this name, sorted by log index. Hashes can collide, so the caller must
/// compare the name.
pub(crate) fn named(name: &ScheduleName) -> ScheduleUid {
    ScheduleUid(NAMES | hash(name.as_str()))
}

/// Returns the index space for the rows with this calendar, sorted by log index. Hashes can collide, so the caller must
/// compare the name.
pub(crate) fn calendar_named(name: &str) -> ScheduleUid {
    ScheduleUid(CALENDARS | hash(name))
}

/// Returns the index space for the timers of a schedule.
pub(crate) fn timers_of(uid: ScheduleUid) -> ScheduleUid {
    ScheduleUid(uid.0 | TIMERS)
}

/// Returns the scheduled time under which the key of a timer is indexed. Hashes can collide, so the caller must compare
/// the key.
pub(crate) fn timer_hash(key: &str) -> i64 {
    // 32 bits make collisions rare enough, and take less space in the index.
    i64::from(hash(key) as u32)
}

/// Returns the run number for the requests of a user. Hashes can collide, so the caller must compare the user.
pub(crate) fn user_hash(user: &str) -> u32 {
    hash(user) as u32
}

fn hash(text: &str) -> u64 {
    text.bytes().fold(0, |hash, byte| mix(hash ^ u64::from(byte))) & HASH
}

/// Returns the uid under which the definitions of a schedule are indexed.
pub(super) fn definitions_of(uid: ScheduleUid) -> ScheduleUid {
    ScheduleUid(uid.0 | DEFINITIONS)
}

/// Returns the firing that a key belongs to. For a range of skips, returns the firing that its last time would have
/// had.
pub(super) fn firing_of(key: Key) -> FiringId {
    let run = if key.run == SKIPS { 0 } else { key.run };
    FiringId {
        uid: ScheduleUid(key.uid),
        scheduled_at: Timestamp::from_millis(key.scheduled_at),
        run: RerunNumber(run),
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn change_keys_of_one_entry_sort_like_their_rows_and_contain_their_kind() {
        let uid = ScheduleUid(7);
        let rows = [Event::Finished { uid }, Event::Deleted { uid, by: "a".into() }];
        let mut keys = Vec::new();
        for (n, event) in rows.iter().enumerate() {
            add_secondary_keys(Position::new(9, n as u32), event, &mut keys);
        }
        assert!(keys.is_sorted());
        let changes: Vec<_> = keys.iter().map(|key| ChangeKind::from_key(*key)).collect();
        assert_eq!(changes, [Some(ChangeKind::Finished), Some(ChangeKind::Deleted)]);
    }

    #[test]
    fn key_spaces_do_not_overlap() {
        let name = ScheduleName::parse("a/b").expect("a name");
        let spaces = [changes_of(ScheduleUid(1 << 52)), named(&name), calendar_named("a"), SCHEDULES];
        let bits: Vec<u32> = spaces.iter().map(|uid| uid.0.leading_zeros()).collect();
        assert!(bits.is_sorted() && spaces.iter().all(|uid| uid.0 >= 1 << 53), "{spaces:?}");
    }
}
