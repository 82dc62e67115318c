//! Queues and their limits. Workers lease firings from a queue, and a webhook can name one to share its limits.
//!
//! This module has only the settings. The firings of a queue are in the index ([`crate::state::due`]), in the order
//! in which they are leased. A queue without settings exists with the defaults as soon as a schedule names
//! it.

use serde::{Deserialize, Serialize};

use super::definition::check_segment;
use super::sliding_window::SlidingWindow;
use crate::primitives::format::Since;
use crate::primitives::id::LogIndex;
use crate::primitives::time::{Span, Timestamp};

/// The maximum number of queues with their own settings.
pub const MAX_QUEUES: usize = 10_000;
/// The maximum number of leases per period of a rate.
pub const MAX_RATE: u32 = 1_000_000;
/// The longest period of a rate.
pub const MAX_RATE_PERIOD: Span = Span::from_secs(86_400);
/// The maximum number of leases in one request.
pub const MAX_LEASES: u32 = 100;
/// The shortest and the longest `ttl` of a lease.
pub const LEASE_TTL: (Span, Span) = (Span::from_secs(1), Span::from_secs(3_600));

/// The settings of a queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueSettings {
    /// The maximum number of leased firings; `None` for no limit.
    pub max_in_flight: Option<u32>,
    /// The maximum number of leased firings with the same concurrency key.
    pub max_in_flight_per_key: u32,
    /// The maximum rate of new leases; `None` for no limit.
    pub rate: Option<Rate>,
    /// How many leases the rate allows at once after a quiet time. `None` means those of one period.
    pub burst: Since<10, Option<u32>>,
    /// Whether no period of the rate has more leases than its count. Otherwise a burst comes on top of the rate.
    pub has_sliding_window: Since<11, bool>,
    /// The order among firings of one priority. `None` leaves it to the kind of their target.
    pub order: Since<10, Option<QueueOrder>>,
    /// The namespaces whose schedules can use it. Empty means all.
    pub namespaces: Since<5, Namespaces>,
}

/// The order in which a queue starts firings of the same priority.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum QueueOrder {
    /// The oldest first.
    Fifo,
    /// Round robin across namespaces, and across the schedules of each.
    Fair,
}

impl QueueOrder {
    /// Returns the name in the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Fifo => "fifo",
            Self::Fair => "fair",
        }
    }
}

/// The namespaces that a queue or a worker serves. Empty means all.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Namespaces(pub Vec<Box<str>>);

impl Namespaces {
    /// The maximum number of names.
    pub const MAX: usize = 32;

    /// Returns true if there is no restriction.
    pub fn is_all(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if this namespace is served.
    pub fn includes(&self, namespace: &str) -> bool {
        self.is_all() || self.0.iter().any(|own| **own == *namespace)
    }

    /// Returns true if these include all of the `other` ones.
    pub fn covers(&self, other: &Self) -> bool {
        self.is_all() || !other.is_all() && other.0.iter().all(|namespace| self.includes(namespace))
    }
}

impl Default for QueueSettings {
    fn default() -> Self {
        Self {
            max_in_flight: None,
            max_in_flight_per_key: 1,
            rate: None,
            burst: Since(None),
            has_sliding_window: Since(false),
            order: Since(None),
            namespaces: Since::default(),
        }
    }
}

/// A number of leases per period.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rate {
    /// The number of leases, from 1 to [`MAX_RATE`].
    pub count: u32,
    /// The period, from 1 s to [`MAX_RATE_PERIOD`].
    pub per: Span,
}

/// A queue in the replicated state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Queue {
    pub settings: QueueSettings,
    /// Set while the queue is paused. A paused queue grants no leases.
    pub paused: Option<QueuePause>,
    /// The leases that the rate has left.
    pub(crate) bucket: Option<TokenBucket>,
    /// The recent leases, if the rate has a sliding window.
    pub(crate) window: Since<11, SlidingWindow>,
    /// When a user last changed it.
    pub updated_at: Timestamp,
    /// The log index of that change; used as the entity tag.
    pub updated_index: LogIndex,
    pub updated_by: Box<str>,
}

/// The pause of a queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueuePause {
    /// A human-readable reason. Can be empty.
    pub note: Box<str>,
    pub at: Timestamp,
    pub by: Box<str>,
}

/// A token bucket in whole numbers, so that no rounding errors add up. A lease costs as many units as its
/// period has milliseconds. Each millisecond adds `count` units.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TokenBucket {
    units: u64,
    at: Timestamp,
}

/// A rate with its burst, which is the size of the bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RateLimit {
    count: u32,
    per: Span,
    burst: u32,
}

impl TokenBucket {
    pub(crate) fn full(rate: RateLimit, now: Timestamp) -> Self {
        Self { units: Self::capacity(rate), at: now }
    }

    fn capacity(rate: RateLimit) -> u64 {
        u64::from(rate.burst) * rate.per.as_millis()
    }

    /// Adds the units that have accrued by `now`.
    fn filled(self, rate: RateLimit, now: Timestamp) -> Self {
        let back = now.since(self.at).as_millis().saturating_mul(u64::from(rate.count));
        Self { units: self.units.saturating_add(back).min(Self::capacity(rate)), at: now.max(self.at) }
    }

    /// Returns the bucket for a new limit, with the leases that the old one has left at `now`.
    pub(crate) fn converted(self, old: RateLimit, new: RateLimit, now: Timestamp) -> Self {
        let Self { units, at } = self.filled(old, now);
        let units = u128::from(units) * u128::from(new.per.as_millis()) / u128::from(old.per.as_millis());
        Self { units: u64::try_from(units).unwrap_or(u64::MAX).min(Self::capacity(new)), at }
    }

    /// Takes one lease, which must be available.
    fn taken(self, rate: RateLimit, now: Timestamp) -> Self {
        let filled = self.filled(rate, now);
        Self { units: filled.units.strict_sub(rate.per.as_millis()), ..filled }
    }

    /// Returns how many leases are available at `now`.
    fn available(self, rate: RateLimit, now: Timestamp) -> u32 {
        u32::try_from(self.filled(rate, now).units / rate.per.as_millis()).unwrap_or(u32::MAX)
    }

    /// Returns when the next lease is available, or `None` if one is available at `now`.
    pub(crate) fn next_at(self, rate: RateLimit, now: Timestamp) -> Option<Timestamp> {
        let filled = self.filled(rate, now);
        let lacking = rate.per.as_millis().saturating_sub(filled.units);
        (lacking > 0).then(|| now + Span::from_millis(lacking.div_ceil(u64::from(rate.count))))
    }
}

impl Queue {
    /// Returns how many further leases its pause and `max_in_flight` allow, if `leased` firings have one.
    pub fn free_slots(&self, leased: u32) -> u32 {
        let max = if self.paused.is_some() { Some(0) } else { self.settings.max_in_flight };
        max.map_or(u32::MAX, |max| max.saturating_sub(leased))
    }

    /// Returns how many leases the rate allows at `now`.
    pub fn available_tokens(&self, now: Timestamp) -> u32 {
        let of_bucket = self.bucket.zip(self.settings.rate_limit()).map(|(it, rate)| it.available(rate, now));
        let of_window = self.settings.windowed_rate().map(|rate| self.window.0.available(rate, now));
        of_bucket.into_iter().chain(of_window).min().unwrap_or(u32::MAX)
    }

    /// Returns when the rate allows the next lease, or `None` if it allows one now.
    pub fn next_available_at(&self, now: Timestamp) -> Option<Timestamp> {
        let of_window = self.settings.windowed_rate().and_then(|rate| self.window.0.next_at(rate, now));
        self.bucket?.next_at(self.settings.rate_limit()?, now).max(of_window)
    }

    /// Takes one lease from the rate. Fails with the time of the next one if none is available.
    pub(crate) fn take_token(&mut self, now: Timestamp) -> Result<(), Timestamp> {
        self.next_available_at(now).map_or(Ok(()), Err)?;
        self.bucket = self.bucket.zip(self.settings.rate_limit()).map(|(it, rate)| it.taken(rate, now));
        if let Some(rate) = self.settings.windowed_rate() {
            self.window.0.add(rate, now);
        }
        Ok(())
    }
}

impl QueueSettings {
    pub(crate) fn rate_limit(&self) -> Option<RateLimit> {
        self.rate.map(|Rate { count, per }| RateLimit { count, per, burst: self.burst.0.unwrap_or(count) })
    }

    fn windowed_rate(&self) -> Option<Rate> {
        self.rate.filter(|_| self.has_sliding_window.0)
    }

    /// Returns how many leases can come at once, on top of the rate. `None` if none can.
    pub fn effective_burst(&self) -> Option<u32> {
        self.rate_limit().filter(|_| !self.has_sliding_window.0).map(|limit| limit.burst)
    }

    /// Checks the bounds of the settings.
    /// Fails with the invalid field, the problem and a hint.
    pub fn check(&self) -> Result<(), (&'static str, String, &'static str)> {
        if self.max_in_flight == Some(0) {
            return Err(("/max_in_flight", "0 would never lease".into(), "at least 1, or pause the queue"));
        }
        if self.max_in_flight_per_key == 0 {
            return Err(("/max_in_flight_per_key", "0 would never lease".into(), "at least 1"));
        }
        let Namespaces(namespaces) = &self.namespaces.0;
        if namespaces.len() > Namespaces::MAX {
            return Err(("/namespaces", format!("{} namespaces", namespaces.len()), "at most 32"));
        }
        if let Some((name, why)) = namespaces.iter().find_map(|name| Some((name, check_segment(name).err()?)))
        {
            return Err(("/namespaces", format!("the namespace {name:?} {why}"), "such as [\"billing\"]"));
        }
        if let Some(burst) = self.burst.0 {
            if self.rate.is_none() {
                return Err(("/burst", "a burst needs a rate".into(), "set `rate` too"));
            }
            if !(1..=MAX_RATE).contains(&burst) {
                return Err(("/burst", format!("{burst} leases"), "between 1 and 1000000"));
            }
        }
        let Some(rate) = self.rate else { return Ok(()) };
        if !(1..=MAX_RATE).contains(&rate.count) {
            return Err(("/rate/count", format!("{} leases", rate.count), "between 1 and 1000000, or null"));
        }
        if rate.per < Span::from_secs(1) || rate.per > MAX_RATE_PERIOD {
            return Err((
                "/rate/per",
                format!("a period of {}", rate.per),
                "between 1s and 1d; for even spacing, set `burst` to 1",
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take(bucket: TokenBucket, rate: RateLimit, now: Timestamp) -> Option<TokenBucket> {
        bucket.next_at(rate, now).is_none().then(|| bucket.taken(rate, now))
    }

    #[test]
    fn a_rate_allows_a_burst_of_one_period_and_then_single_leases() {
        let rate = RateLimit { count: 3, per: Span::from_secs(1), burst: 3 };
        let at = |millis| Timestamp::from_millis(millis);
        let mut bucket = TokenBucket::full(rate, at(0));
        for _ in 0..3 {
            bucket = take(bucket, rate, at(0)).expect("a full bucket has the leases of one period");
        }
        assert_eq!(take(bucket, rate, at(0)), None);
        assert_eq!(bucket.next_at(rate, at(0)), Some(at(334)));
        assert_eq!(take(bucket, rate, at(333)), None);
        bucket = take(bucket, rate, at(334)).expect("a third of a second adds one lease");
        // Nothing is lost by rounding: the long-term rate is exactly three per second.
        let mut given = 0;
        for now in 335..=30_334 {
            if let Some(less) = take(bucket, rate, at(now)) {
                (bucket, given) = (less, given + 1);
            }
        }
        assert_eq!(given, 90);
    }

    #[test]
    fn a_bucket_never_holds_more_than_one_period_of_leases() {
        let rate = RateLimit { count: 2, per: Span::from_secs(60), burst: 2 };
        let mut bucket = TokenBucket::full(rate, Timestamp::EPOCH);
        let late = Timestamp::from_millis(i64::MAX / 4);
        for _ in 0..2 {
            bucket = take(bucket, rate, late).expect("a full bucket");
        }
        assert_eq!(take(bucket, rate, late), None);
        assert_eq!(bucket.next_at(rate, late), Some(late + Span::from_secs(30)));
    }
}
