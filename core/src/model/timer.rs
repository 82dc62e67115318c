//! Timers: delayed triggers of a schedule. A timer is a key, a time and a payload.
//!
//! A timer takes 28 bytes more than its payload and twice its key, and 26 more with a trace. It leaves the state when
//! it fires or is cancelled. The rules are in [`crate::machine`].

use std::borrow::Cow;
use std::hash::BuildHasher;

use foldhash::fast::FixedState;
use serde::{Deserialize, Serialize};

use super::trace::TraceContext;
use crate::collections::fair_semaphore::FOR_EACH_FREE;
use crate::collections::packed::{PackedMap, RECORD_HEADER, SkimmedMap};
use crate::primitives::format::Since;
use crate::primitives::time::{Span, Timestamp};

/// The longest key, in bytes.
pub const MAX_KEY: usize = 256;
/// The maximum number of timers that one request sets and cancels.
pub const MAX_CHANGES: usize = 10_000;
/// While a schedule has this many unfinished firings, its timers wait. A firing takes several times the memory of a
/// timer.
pub const MAX_UNFINISHED: u32 = 10_000;
/// A schedule can have this many times more timers that are being retried.
pub(crate) const RETRIED_PER_UNFINISHED: u32 = 9;
/// The bytes that count for a schedule with timers, beside those of the timers.
const SET_BYTES: u64 = 2_048;
/// Marks a stored timer whose payload is preceded by a trace context. UTF-8 never contains this byte, so timers without
/// a trace need no marker.
const TRACE_MARK: u8 = 0xff;

/// A timer that waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timer<'a> {
    /// Identifies it within its schedule.
    pub key: &'a str,
    pub at: Timestamp,
    /// The JSON text for its firing. Empty means the payload of the schedule.
    pub payload: &'a str,
    /// The trace of the request that has set it.
    pub trace: Option<TraceContext>,
}

impl<'a> Timer<'a> {
    /// Returns the bytes that it counts against the limits.
    pub fn size(&self) -> u64 {
        let trace = self.trace.map_or(0, |_| size_of_val(&TRACE_MARK) + TraceContext::BYTES);
        (2 * (RECORD_HEADER + size_of::<Timestamp>() + self.key.len()) + trace + self.payload.len()) as u64
    }

    /// Returns its payload and its trace as they are stored.
    fn value(&self) -> Cow<'a, [u8]> {
        let payload = self.payload.as_bytes();
        self.trace.map_or(payload.into(), |trace| [&[TRACE_MARK][..], &trace.0, payload].concat().into())
    }

    fn stored(key: &'a str, at: Timestamp, value: &'a [u8]) -> Self {
        let (trace, payload) = split_value(value);
        Self { key, at, payload: text(payload), trace }
    }
}

fn split_value(value: &[u8]) -> (Option<TraceContext>, &[u8]) {
    let traced = value.strip_prefix(&[TRACE_MARK]).and_then(<[u8]>::split_first_chunk);
    traced.map_or((None, value), |(trace, payload)| (Some(TraceContext(*trace)), payload))
}

/// A change of one timer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimerChange {
    pub key: Box<str>,
    /// The new timer. `None` cancels it.
    pub set: Option<SetTimer>,
}

/// A new or moved timer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetTimer {
    pub when: When,
    /// The JSON text for its firing. Empty means the payload of the schedule.
    pub payload: Box<str>,
    /// Whether a timer with this key stays as it is.
    pub if_absent: bool,
    pub trace: Since<7, Option<TraceContext>>,
}

impl SetTimer {
    /// Returns the timer that this sets at `now`.
    pub fn timer<'a>(&'a self, key: &'a str, now: Timestamp) -> Timer<'a> {
        Timer { key, at: self.when.resolve(now), payload: &self.payload, trace: self.trace.0 }
    }
}

/// When a timer fires.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum When {
    /// At this time.
    At(Timestamp),
    /// This long after the command.
    After(Span),
}

impl When {
    /// Returns the time of a timer that is set at `now`. It is always later, so all timers of one millisecond are known
    /// before the first of them fires, and can be numbered.
    pub fn resolve(self, now: Timestamp) -> Timestamp {
        let at = match self {
            Self::At(at) => at,
            Self::After(delay) => now + delay,
        };
        at.max(now.next_millis())
    }
}

impl TimerChange {
    /// Returns at least its size in a log entry, in bytes.
    pub fn encoded_size(&self) -> usize {
        let trace = |set: &SetTimer| set.trace.0.map_or(0, |_| TraceContext::BYTES);
        self.key.len() + self.set.as_ref().map_or(0, |set| set.payload.len() + trace(set)) + 33
    }
}

/// The maximum number of bytes of timers that wait. From format version 7 on, the payloads of unfinished firings count
/// too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimerLimits {
    /// In the whole cluster.
    pub cluster: u64,
    /// In one namespace.
    pub namespace: u64,
}

impl TimerLimits {
    /// Returns true if a namespace with `held` of `all` bytes leaves too few to the others, by the rule of
    /// [`crate::collections::fair_semaphore`]. An operator who lets one namespace use all bytes has opted out of that
    /// rule.
    pub(crate) const fn crowds_out_others(self, held: u64, all: u64) -> bool {
        self.namespace < self.cluster
            && held > self.cluster.saturating_sub(all).saturating_mul(FOR_EACH_FREE as u64)
    }
}

impl Default for TimerLimits {
    fn default() -> Self {
        Self { cluster: 512 << 20, namespace: 256 << 20 }
    }
}

/// The timers of one schedule.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimerSet {
    /// From time and key to the trace and the payload.
    by_time: PackedMap,
    /// From the key to the time. Snapshots have this index too, because sorting millions of keys would delay a start.
    by_key: PackedMap,
    /// The time of the timer that fired last, and how many of that time have fired. It is not needed after the set was
    /// empty, because new timers are always later.
    fired: (Timestamp, u32),
}

/// The fields of a [`TimerSet`], for a decoder that keeps nothing.
pub(crate) type SkimmedTimers = (SkimmedMap, SkimmedMap, (Timestamp, u32));

impl TimerSet {
    pub const fn len(&self) -> usize {
        self.by_key.len()
    }

    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the bytes that count against the limits.
    pub const fn bytes(&self) -> u64 {
        if self.is_empty() { 0 } else { SET_BYTES + (self.by_time.bytes() + self.by_key.bytes()) as u64 }
    }

    pub fn get<'a>(&'a self, key: &'a str) -> Option<Timer<'a>> {
        self.with_payload(key, read_time(self.by_key.get(key.as_bytes())?))
    }

    /// Passes the bytes of all timers to `consume`, and returns the set without them.
    pub(crate) fn without_pages(&self, consume: &mut dyn FnMut(&[u8])) -> Self {
        for map in [&self.by_time, &self.by_key] {
            consume(&(map.len() as u64).to_le_bytes());
            map.pages().for_each(&mut *consume);
        }
        Self { by_time: PackedMap::default(), by_key: PackedMap::default(), fired: self.fired }
    }

    /// Returns the timer that fires next.
    pub fn first(&self) -> Option<Timer<'_>> {
        self.by_time.first().map(timer_of)
    }

    /// Returns the timers in the order in which they fire, starting at this time and key.
    pub fn by_time<'a>(&'a self, at: Timestamp, key: &str) -> impl Iterator<Item = Timer<'a>> + use<'a> {
        self.by_time.iter_from(&position(at, key)).map(timer_of)
    }

    /// Returns the timers in the order of the bytes of their keys, starting at this one.
    pub fn by_key<'a>(&'a self, key: &str) -> impl Iterator<Item = Timer<'a>> + use<'a> {
        self.by_key
            .iter_from(key.as_bytes())
            .filter_map(|(key, at)| self.with_payload(text(key), read_time(at)))
    }

    /// Changes the timers with these keys. `decide` gets the index of a key, and whether it has a timer.
    pub(crate) fn change<'a>(&mut self, keys: &[&str], mut decide: impl FnMut(usize, bool) -> Change<'a>) {
        let (mut positions, mut payloads) = (Vec::new(), Vec::new());
        self.by_key.update(keys, |index, before| {
            let before = before.map(read_time);
            let after = match decide(index, before.is_some()) {
                Change::Keep => return before.map(time_bytes),
                Change::Cancel => None,
                Change::Set(timer) => Some(timer),
            };
            let writes = [before.map(|at| (at, None)), after.map(|timer| (timer.at, Some(timer.value())))];
            for (at, payload) in writes.into_iter().flatten() {
                positions.push(position(at, keys[index]));
                payloads.push(payload);
            }
            after.map(|timer| time_bytes(timer.at))
        });
        self.by_time.update(&positions, |index, _| payloads[index].as_deref());
    }

    /// Removes and returns the first timers, as long as `is_due` accepts them.
    pub(crate) fn take_while(&mut self, is_due: impl FnMut(&Timer<'_>) -> bool) -> Vec<DueTimer> {
        let number = |Timer { key, at, payload, trace }: Timer<'_>| {
            let ordinal = if self.fired.0 == at { self.fired.1 } else { 0 };
            self.fired = (at, ordinal + 1);
            let payload = (!payload.is_empty()).then(|| payload.into());
            DueTimer { key: key.into(), at, ordinal, payload, trace }
        };
        let due: Vec<DueTimer> = self.by_time.iter().map(timer_of).take_while(is_due).map(number).collect();
        self.change(&Vec::from_iter(due.iter().map(|timer| &*timer.key)), |_, _| Change::Cancel);
        due
    }

    /// Returns true if both maps have the same timers, and all texts are valid. Reads each map once, in its order.
    pub(crate) fn is_consistent(&self) -> bool {
        let hash = |at: &[u8], key: &[u8]| FixedState::default().hash_one((at, key));
        let by_key = self.by_key.iter().fold(0, |sum, (key, at)| sum ^ hash(at, key));
        let by_time = self.by_time.iter().try_fold(0, |sum, (position, value)| {
            let (at, key) = position.split_at_checked(size_of::<Timestamp>())?;
            str::from_utf8(key).and(str::from_utf8(split_value(value).1)).ok().map(|_| sum ^ hash(at, key))
        });
        !self.is_empty() && by_time == Some(by_key)
    }

    fn with_payload<'a>(&'a self, key: &'a str, at: Timestamp) -> Option<Timer<'a>> {
        Some(Timer::stored(key, at, self.by_time.get(&position(at, key))?))
    }
}

/// What becomes of the timer with one key.
pub(crate) enum Change<'a> {
    Keep,
    Cancel,
    Set(Timer<'a>),
}

/// A timer that has left its set to fire.
pub(crate) struct DueTimer {
    pub(crate) key: Box<str>,
    pub(crate) at: Timestamp,
    /// Its ordinal among the timers of its millisecond.
    pub(crate) ordinal: u32,
    pub(crate) payload: Option<Box<str>>,
    pub(crate) trace: Option<TraceContext>,
}

/// Returns bytes that sort like the time.
pub(crate) const fn time_bytes(at: Timestamp) -> [u8; 8] {
    (at.as_millis() ^ i64::MIN).to_be_bytes()
}

/// Reads the result of [`time_bytes`].
pub(crate) fn read_time(bytes: &[u8]) -> Timestamp {
    Timestamp::from_millis(i64::from_be_bytes(*bytes.first_chunk().expect("a time")) ^ i64::MIN)
}

fn position(at: Timestamp, key: &str) -> Vec<u8> {
    [&time_bytes(at), key.as_bytes()].concat()
}

fn timer_of<'a>((position, value): (&'a [u8], &'a [u8])) -> Timer<'a> {
    Timer::stored(text(&position[size_of::<Timestamp>()..]), read_time(position), value)
}

fn text(bytes: &[u8]) -> &str {
    str::from_utf8(bytes).expect("a set has only texts")
}
