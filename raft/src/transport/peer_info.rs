//! What this node knows about its peers: their reports, its own observations, and the progress of snapshots for them.
//!
//! Peers add a report to every response: their wall clock, their tz data, the format versions that they can read, their
//! disk with its write latency, and when their certificate expires. The node compares clocks and tz data, and its leader raises the format
//! version. Each clock reading is tied to the monotonic clock, so if this node's wall clock is changed, it immediately
//! differs from every earlier reading.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use campanile_core::model::identities::RandomId;
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::NodeId;
use campanile_core::primitives::time::{Span, Timestamp};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::WINDOW;
use crate::types::LogId;

/// The maximum age of a recent report. A leader receives a report from each member many times a second.
const FRESH: Duration = Duration::from_secs(5);
/// The maximum length of a recorded tz data version. Versions of the tz database have five characters.
const MAX_TZ_VERSION_LEN: usize = 64;

const MILLISECOND: Duration = Duration::from_millis(1);

/// A source of wall time. The node provides it, because this crate reads no wall clock.
pub type WallClock = Arc<dyn Fn() -> Timestamp + Send + Sync>;

/// The latest report of a peer. Each field is `None` until the peer has reported it.
#[derive(Debug, Clone, Default)]
pub struct PeerInfo {
    pub clock: Option<PeerClock>,
    pub tzdb_version: Option<Arc<str>>,
    /// The newest format version that the peer can read, and the time of the report.
    pub max_format: Option<(FormatVersion, Instant)>,
    pub certificate_expires_at: Option<Timestamp>,
    pub disk: Option<RandomId>,
    /// See [`crate::Progress::write_latency`]. Zero until it is reported.
    pub write_latency: Duration,
    /// What this node has observed in its requests to the peer.
    pub(crate) contact: Contact,
}

/// A reading of a peer's wall clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerClock {
    /// The time on the peer's clock.
    pub showed: Timestamp,
    /// The local time of the reading: the middle of the round trip.
    pub read_at: Instant,
    /// The round trip of the response. The reading is accurate to half of it.
    pub round_trip: Duration,
}

impl PeerClock {
    /// Returns the time on the peer's clock at `moment`, assuming that the clock was not changed since.
    pub fn at(&self, moment: Instant) -> Timestamp {
        match moment.checked_duration_since(self.read_at) {
            Some(since) => self.showed + Span::from(since),
            None => self.showed - Span::from(self.read_at - moment),
        }
    }

    /// Returns how far the peer's clock is ahead of a clock that shows `ours` at `moment`, in milliseconds.
    /// Negative if it is behind.
    pub fn offset_millis(&self, ours: Timestamp, moment: Instant) -> i64 {
        self.at(moment).as_millis().saturating_sub(ours.as_millis())
    }

    /// Returns true if both can be readings of one clock that was not changed in between.
    fn agrees(&self, later: &Self) -> bool {
        let apart = self.offset_millis(later.showed, later.read_at).unsigned_abs();
        // Half of each round trip, and up to one millisecond per reading for rounding.
        let slack = (self.round_trip + later.round_trip) / 2 + 2 * MILLISECOND;
        u128::from(apart) <= slack.as_millis()
    }
}

/// A peer whose release cannot run at [`FormatVersion::PREVIOUS`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "node {node} runs a release with format version {max_format}, and this release runs only beside those with {} or \
     newer: stop all nodes and start them with this release, or upgrade node by node through each release in between",
    FormatVersion::PREVIOUS
)]
pub struct OutdatedPeer {
    node: NodeId,
    max_format: FormatVersion,
}

/// The latest reports of all peers.
#[derive(Debug, Default)]
pub struct Peers(Mutex<Reports>);

#[derive(Debug, Default)]
struct Reports {
    peers: BTreeMap<NodeId, PeerInfo>,
    /// The highest format version that a peer reported as the cluster's current one.
    written: FormatVersion,
}

impl Peers {
    /// Returns the latest report of a peer.
    pub fn get(&self, peer: NodeId) -> PeerInfo {
        self.lock().peers.get(&peer).cloned().unwrap_or_default()
    }

    /// Reads or changes what is known of a peer.
    pub(crate) fn update<T>(&self, peer: NodeId, change: impl FnOnce(&mut PeerInfo) -> T) -> T {
        change(self.lock().peers.entry(peer).or_default())
    }

    /// Records a peer's clock from a response that arrived at `received`. A recent reading with a shorter
    /// round trip is more accurate and is kept, unless the new one contradicts it. In that case the peer's
    /// clock was changed.
    pub fn record_clock(&self, peer: NodeId, showed: Timestamp, received: Instant, round_trip: Duration) {
        let read_at = received.checked_sub(round_trip / 2).unwrap_or(received);
        let reading = PeerClock { showed, read_at, round_trip };
        let mut reports = self.lock();
        let known = reports.peers.entry(peer).or_default().clock.get_or_insert(reading);
        let fresh = received.saturating_duration_since(known.read_at) <= FRESH;
        if !fresh || round_trip <= known.round_trip || !known.agrees(&reading) {
            *known = reading;
        }
    }

    /// Records the version of a peer's tz data. Ignores texts that cannot be a version.
    pub fn record_tzdb_version(&self, peer: NodeId, version: &str) {
        if version.is_empty() || version.len() > MAX_TZ_VERSION_LEN {
            return;
        }
        let mut reports = self.lock();
        let known = &mut reports.peers.entry(peer).or_default().tzdb_version;
        if known.as_deref() != Some(version) {
            *known = Some(version.into());
        }
    }

    /// Records when a peer's certificate expires. `None` means that the peer does not use TLS.
    pub fn record_certificate_expiry(&self, peer: NodeId, expires_at: Option<Timestamp>) {
        self.lock().peers.entry(peer).or_default().certificate_expires_at = expires_at;
    }

    /// Records the newest format version that a peer can read.
    pub fn record_max_format_version(&self, peer: NodeId, max_format: FormatVersion, received: Instant) {
        self.lock().peers.entry(peer).or_default().max_format = Some((max_format, received));
    }

    /// Records the format version that the cluster writes, as reported by a peer.
    pub fn record_cluster_format_version(&self, level: FormatVersion) {
        let mut reports = self.lock();
        reports.written = reports.written.max(level);
    }

    /// Returns the highest format version that a peer reported as the cluster's current one. Returns the
    /// oldest version without a report.
    pub fn cluster_format_version(&self) -> FormatVersion {
        self.lock().written
    }

    /// Returns the newest format version that all these peers and a node with version `own` can read. Returns
    /// `None` if one of them has not reported its version recently, because a stopped member may return with
    /// an older version.
    pub fn common_format_version(
        &self,
        own: FormatVersion,
        peers: impl IntoIterator<Item = NodeId>,
        now: Instant,
    ) -> Option<FormatVersion> {
        let reports = self.lock();
        peers.into_iter().try_fold(own, |least, peer| {
            let (level, received) = reports.peers.get(&peer)?.max_format?;
            (now.saturating_duration_since(received) <= FRESH).then(|| least.min(level))
        })
    }

    /// Fails if a peer has recently reported a release that the switch to [`FormatVersion::PREVIOUS`] would stop.
    pub fn check_releases(&self, now: Instant) -> Result<(), OutdatedPeer> {
        for (&node, peer) in &self.lock().peers {
            if let Some((max_format, received)) = peer.max_format
                && max_format < FormatVersion::PREVIOUS
                && now.saturating_duration_since(received) <= FRESH
            {
                return Err(OutdatedPeer { node, max_format });
            }
        }
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, Reports> {
        self.0.lock()
    }
}

/// Why a member does not take part in the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Absence {
    /// Nothing answers at its address, for this reason.
    Down(String),
    /// It runs, but has not started yet.
    Starting,
    /// The node at its address has no id, or another one: its data is gone.
    Empty,
    /// The node at its address does not belong to this cluster, for this reason.
    Foreign(String),
    /// Its log lacks entries that it has acknowledged.
    Reverted,
}

impl std::fmt::Display for Absence {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(match self {
            Self::Down(why) | Self::Foreign(why) => why,
            Self::Starting => "it is starting",
            Self::Empty => "it has lost its data",
            Self::Reverted => "it was started from an old copy of its data",
        })
    }
}

/// What this node has observed of one peer: whether it responds, how fast, and how far its log reaches.
#[derive(Debug, Clone, Default)]
pub(crate) struct Contact {
    /// Why the last probe failed, and when the current series of failures began.
    pub(crate) absence: Option<(Absence, Instant)>,
    /// The round trips of the last probes that succeeded, the newest last.
    round_trips: [Option<Duration>; 3],
    /// The longest round trip of a heartbeat since it was last read.
    pub(crate) slowest_heartbeat: Duration,
    /// The term in which it last acknowledged entries to this node, and the index of the last one.
    pub(crate) acknowledged: Option<(u64, u64)>,
    /// The last entry that it has reported as committed and on its disk. No leader can make it remove that.
    pub(crate) kept: Option<u64>,
    /// An entry that it had acknowledged or kept, and no longer has.
    pub(crate) lost: Option<u64>,
    /// The term in which it last voted for this node, and the last entry of its log then.
    pub(crate) voted: Option<(u64, Option<LogId>)>,
    /// True if the last snapshot for it has failed.
    pub(crate) lacks_snapshot: bool,
    /// The snapshot that is being sent to it.
    pub(crate) transfer: Weak<Transfer>,
    /// The last entry of the snapshot that it has installed, until it has caught up with the log after that.
    pub(crate) installed: Option<u64>,
    /// True if it is too far behind for the log. The next append then fails, so that openraft releases the entries.
    pub(crate) is_too_far_behind: bool,
    /// When this node last asked it for a pre-vote, and with which last entry.
    pub(crate) pre_vote: Option<(Instant, Option<LogId>)>,
}

impl Contact {
    /// Records the result of a probe that began at `sent`.
    pub(crate) fn probed(&mut self, sent: Instant, result: Result<(), Absence>) {
        let since = self.absence.take().map_or(sent, |(_, since)| since);
        match result {
            Ok(()) => self.round_trips = [self.round_trips[1], self.round_trips[2], Some(sent.elapsed())],
            Err(absence) => self.absence = Some((absence, since)),
        }
    }

    /// Returns the round trip of the network. It is the shortest of the last three, because load only adds time.
    pub(crate) fn round_trip(&self) -> Option<Duration> {
        self.round_trips.iter().flatten().min().copied()
    }

    /// Records the report of its log in a response. `kept_before` was known when the request was sent.
    pub(crate) fn reported(
        &mut self,
        node: NodeId,
        end: Option<u64>,
        kept: Option<u64>,
        kept_before: Option<u64>,
    ) {
        self.kept = self.kept.max(kept);
        match (end, kept_before) {
            (Some(end), Some(index)) if end < index => self.lose(node, index),
            // If its log reaches the lost entry again, the operator has put the right data back.
            _ => self.lost = self.lost.filter(|lost| end.is_some_and(|end| end < *lost)),
        }
    }

    /// Records that its log lacks the entry at `index`.
    pub(crate) fn lose(&mut self, node: NodeId, index: u64) {
        if self.lost.is_none() {
            self.lost = Some(index);
            tracing::error!(%node, index, "the log of a node went back: it no longer counts, and must join again under a new id");
        }
    }
}

/// The progress of a snapshot that the leader sends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransferProgress {
    /// The bytes that were handed to the connection. The last megabyte may not have arrived yet.
    pub sent_bytes: u64,
    /// An estimate of all bytes. It leaves out the rows that the receiver had before.
    pub total_bytes: u64,
    /// The average rate. `None` until it can be measured.
    pub bytes_per_second: Option<u64>,
}

impl TransferProgress {
    /// Returns how long the rest takes at the average rate.
    pub fn remaining(&self) -> Option<Duration> {
        (self.total_bytes - self.sent_bytes).checked_div(self.bytes_per_second?).map(Duration::from_secs)
    }
}

/// Counts the bytes of a snapshot that is being sent, for the status of the cluster.
#[derive(Debug)]
pub(crate) struct Transfer {
    /// The last entry in the snapshot.
    pub(crate) index: u64,
    counts: Mutex<Option<Counts>>,
}

#[derive(Debug, Clone, Copy)]
struct Counts {
    sent: u64,
    total: u64,
    /// When the HTTP/2 window first filled up, and the bytes sent until then. The rate leaves them out, because they
    /// are accepted immediately and say nothing about the link.
    window_full: Option<(Instant, u64)>,
}

impl Transfer {
    pub(crate) const fn new(index: u64) -> Self {
        Self { index, counts: Mutex::new(None) }
    }

    /// Records that about `total` bytes will be sent.
    pub(crate) fn begin(&self, total: u64) {
        *self.counts.lock() = Some(Counts { sent: 0, total, window_full: None });
    }

    /// Counts bytes that were handed to the connection.
    pub(crate) fn count(&self, bytes: usize) {
        if let Some(counts) = &mut *self.counts.lock() {
            counts.sent += bytes as u64;
            if counts.sent > u64::from(WINDOW) {
                counts.window_full.get_or_insert((Instant::now(), counts.sent));
            }
        }
    }

    /// Returns the progress, or `None` before the receiver has answered the offer.
    pub(crate) fn progress(&self) -> Option<TransferProgress> {
        let Counts { sent, total, window_full } = (*self.counts.lock())?;
        let rate = window_full.filter(|(_, before)| sent > *before).and_then(|(since, before)| {
            ((sent - before) * 1_000).checked_div(u64::try_from(since.elapsed().as_millis()).ok()?)
        });
        Some(TransferProgress { sent_bytes: sent, total_bytes: total.max(sent), bytes_per_second: rate })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    const PEER: NodeId = NodeId(2);

    fn at(millis: i64) -> Timestamp {
        Timestamp::from_millis(millis)
    }

    fn millis(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn setting_the_local_clock_changes_the_offset_of_an_earlier_reading() {
        let (peers, start) = (Peers::default(), Instant::now());
        peers.record_clock(PEER, at(50_000), start + millis(5), millis(10));
        let reading = peers.get(PEER).clock.unwrap();
        assert_eq!(reading.offset_millis(at(50_000), start), 0);
        assert_eq!(reading.offset_millis(at(51_000), start + millis(1_000)), 0);
        // The local clock was set forward by an hour between the two.
        assert_eq!(reading.offset_millis(at(3_651_000), start + millis(1_000)), -3_600_000);
    }

    #[test]
    fn an_accurate_clock_reading_is_kept_until_it_is_old_or_contradicted() {
        let (peers, start) = (Peers::default(), Instant::now());
        let trip = || peers.get(PEER).clock.unwrap().round_trip;
        peers.record_clock(PEER, at(1_000), start, millis(4));
        peers.record_clock(PEER, at(1_960), start + millis(1_000), millis(100));
        assert_eq!(trip(), millis(4), "the new one agrees, and is less accurate");
        peers.record_clock(PEER, at(9_000), start + millis(1_100), millis(100));
        assert_eq!(trip(), millis(100), "the peer's clock was set");
        peers.record_clock(PEER, at(9_050), start + millis(1_150), millis(2));
        assert_eq!(trip(), millis(2), "more accurate");
        peers.record_clock(PEER, at(14_200), start + millis(6_300), millis(100));
        assert_eq!(trip(), millis(100), "the accurate one is old");
    }

    #[test]
    fn the_common_format_version_requires_a_recent_report_of_every_member() {
        let (peers, start) = (Peers::default(), Instant::now());
        let [a, b] = [NodeId(2), NodeId(3)];
        let newer = FormatVersion(FormatVersion::NEWEST.0 + 1);
        assert_eq!(
            peers.common_format_version(FormatVersion::NEWEST, [], start),
            Some(FormatVersion::NEWEST),
            "a single node"
        );
        peers.record_max_format_version(a, newer, start);
        assert_eq!(
            peers.common_format_version(FormatVersion::NEWEST, [a, b], start),
            None,
            "one has not reported"
        );
        peers.record_max_format_version(b, FormatVersion(3), start);
        assert_eq!(
            peers.common_format_version(FormatVersion::NEWEST, [a, b], start + FRESH),
            Some(FormatVersion(3))
        );
        peers.record_max_format_version(b, newer, start + FRESH);
        assert_eq!(
            peers.common_format_version(FormatVersion::NEWEST, [a, b], start + FRESH),
            Some(FormatVersion::NEWEST),
            "limited by the own version"
        );
        assert_eq!(
            peers.common_format_version(FormatVersion::NEWEST, [a, b], start + FRESH * 2),
            None,
            "the first report is too old"
        );
    }

    #[test]
    fn only_a_running_peer_before_the_previous_release_is_refused() {
        let (peers, start) = (Peers::default(), Instant::now());
        peers.record_max_format_version(NodeId(3), FormatVersion::PREVIOUS, start);
        assert_eq!(peers.check_releases(start), Ok(()));
        let max_format = FormatVersion(FormatVersion::PREVIOUS.0 - 1);
        peers.record_max_format_version(PEER, max_format, start);
        assert_eq!(peers.check_releases(start), Err(OutdatedPeer { node: PEER, max_format }));
        assert_eq!(peers.check_releases(start + FRESH * 2), Ok(()), "it has stopped responding");
    }

    #[test]
    fn the_highest_reported_cluster_format_version_is_kept() {
        let peers = Peers::default();
        assert_eq!(peers.cluster_format_version(), FormatVersion::OLDEST);
        for level in [7, 5] {
            peers.record_cluster_format_version(FormatVersion(level));
        }
        assert_eq!(peers.cluster_format_version(), FormatVersion(7));
    }
}
