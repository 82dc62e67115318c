//! Captures the log messages of the product during a run, for the trace and to detect branches that have no other
//! visible effect.
//!
//! Each thread has its own subscriber, because a run uses only one thread. Messages of other crates are ignored.

use std::fmt;

use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::{DefaultGuard, Interest, set_default};
use tracing::{Event, Metadata, Subscriber};

use super::trace::{Trace, digest};

/// The branch for a log message, by the beginning of the message.
const BRANCHES: &[(&str, &str)] = &[
    ("became leader", "took office"),
    ("lost leadership", "lost office"),
    ("proposal rejected: this node has lost the leadership", "stale leader rejected"),
    ("this node must stop", "node must stop"),
    ("the disk hangs: this node waits", "disk hang seen"),
    ("leadership transferred because the disk hangs", "disk-hang hand-over"),
    ("this node is not ready: its clock is ahead of a majority", "clock guard blocked decisions"),
    ("the system clock jumped ahead", "leap not followed"),
    ("this node is not ready: its clock shows", "clock jump held"),
    ("leadership transferred because this node is not ready", "leader stepped down"),
    ("truncated the torn tail of the ledger", "torn ledger tail"),
    ("the ledger is damaged", "ledger damaged"),
    ("the data directory is damaged", "data directory damaged"),
    ("joining an existing cluster", "joined with an empty disk"),
    ("a learner becomes a voter", "learner becomes a voter"),
    ("completing the membership change", "members changed to the end by another leader"),
    ("raising the format version", "format level raised"),
    ("tick not committed", "tick not committed"),
    ("tick too large for a log entry", "tick too large"),
    ("lease rejected", "lease refused"),
    ("report rejected: the attempt has already ended", "report too late"),
    ("report not committed", "report not settled"),
    ("recovered a lease whose reply was lost", "lease found again"),
    ("backfills make no progress", "backfill step failed"),
    ("retrying lease commands", "holders carried again"),
    ("deleting old ledger rows", "rows of the ledger dropped"),
    ("the leader's ledger differs", "ledgers differ"),
    ("cannot become leader yet", "office not taken yet"),
    ("cannot send a snapshot", "snapshot not sent"),
    ("a snapshot is damaged", "snapshot unreadable"),
];

/// The branch for the reason with which a node exits.
const REASONS: &[(&str, &str)] = &[
    ("consensus is stuck", "stopped without a quorum's answer"),
    ("the disk hangs: a write to the log has not completed", "stopped for a disk that hangs"),
    ("the log of this node went back", "old copy detected"),
    ("cannot apply the log", "stopped by what it cannot apply"),
    ("writes format version", "version too old for the cluster"),
];

/// Captures messages on this thread until the returned guard is dropped.
pub(super) fn listen(trace: Trace) -> DefaultGuard {
    set_default(LogCapture(trace))
}

struct LogCapture(Trace);

impl Subscriber for LogCapture {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        if self.enabled(metadata) { Interest::always() } else { Interest::never() }
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && metadata.target().starts_with("campanile")
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::DEBUG)
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut text = EventText::default();
        event.record(&mut text);
        if let Some((_, branch)) = BRANCHES.iter().find(|(begins, _)| text.message.starts_with(begins)) {
            self.0.reach(branch);
        }
        for (_, branch) in REASONS.iter().filter(|(reason, _)| text.fields.contains(reason)) {
            self.0.reach(branch);
        }
        // Hash only the message, because fields may contain file names.
        self.0.note("log", &[digest(text.message.as_bytes())], || {
            format!(
                "{} {}: {}{}",
                event.metadata().level(),
                event.metadata().target(),
                text.message,
                text.fields
            )
        });
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

#[derive(Default)]
struct EventText {
    message: String,
    fields: String,
}

impl Visit for EventText {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        match field.name() {
            "message" => self.message = format!("{value:?}"),
            name => self.fields += &format!(" {name}={value:?}"),
        }
    }
}
