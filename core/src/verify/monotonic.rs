//! Checks values that must only grow: row positions, the log's time, epochs, terms and fencing tokens.
//! Derives from them up to which time everything had to be decided.

use super::report::{Findings, RowPosition, Violation, ViolationKind};
use crate::model::event::{Event, EventRow};
use crate::primitives::id::{Epoch, FencingToken, Term};
use crate::primitives::time::{Span, Timestamp};
use crate::recurrence::cron::timestamp_text;

/// The newest value of everything that must only grow.
#[derive(Debug)]
pub(super) struct MonotonicChecks {
    grace_period: Span,
    /// The last row.
    pub(super) position: Option<RowPosition>,
    /// The time of the last row.
    pub(super) at: Timestamp,
    epoch: Epoch,
    term: Term,
    token: Option<FencingToken>,
    /// When the grace period last restarted: a new leader took over, a leader had a backlog, or a stretch without rows
    /// ended.
    grace_from: Timestamp,
    horizon: Timestamp,
}

impl MonotonicChecks {
    pub(super) fn new(grace_period: Span) -> Self {
        let first = Timestamp::from_millis(i64::MIN);
        Self {
            grace_period,
            position: None,
            at: first,
            epoch: Epoch(0),
            term: Term(0),
            token: None,
            grace_from: first,
            horizon: first,
        }
    }

    /// Checks a row. A value that is too low becomes the new value, so that one error is reported once.
    pub(super) fn record(&mut self, position: RowPosition, row: &EventRow, findings: &mut Findings) {
        let mut out_of_order = |detail: String| {
            findings.report(ViolationKind::OutOfOrder, 1, || log_violation(position, detail))
        };
        if self.position.is_some_and(|before| before >= position) {
            out_of_order(format!("row {} comes after a row with a higher position", shown(position)));
        }
        if row.at < self.at {
            let (at, before) = (timestamp_text(row.at), timestamp_text(self.at));
            out_of_order(format!(
                "row {} has the time {at}, but the previous row has {before}",
                shown(position)
            ));
        }
        match &row.event {
            Event::LeaderEpoch { epoch, term, .. } => {
                if *epoch <= self.epoch || *term < self.term {
                    let (old, old_term) = (self.epoch, self.term);
                    out_of_order(format!(
                        "epoch {epoch} of term {term} follows epoch {old} of term {old_term}"
                    ));
                }
                (self.epoch, self.term) = (*epoch, *term);
            }
            Event::AttemptStarted { firing, lease } => {
                let token = lease.fencing_token;
                if self.token.is_some_and(|before| before >= token) {
                    out_of_order(format!("fencing token {token} of {firing} was granted after a newer one"));
                }
                if token.index() != position.index {
                    out_of_order(format!("fencing token {token} of {firing} belongs to another log entry"));
                }
                self.token = Some(token);
            }
            _ => {}
        }
        self.record_gap(row.at);
        self.position = Some(position);
        self.pass(row.at);
        if matches!(row.event, Event::LeaderEpoch { .. }) {
            self.grace_from = self.grace_from.max(row.at);
        }
    }

    /// Handles a time without rows that is longer than `grace_period`. Nothing was due, or all nodes were stopped.
    /// Everything that had to be decided before that stretch is still checked. For the rest, the grace period restarts
    /// at its end.
    fn record_gap(&mut self, at: Timestamp) {
        let is_silence = self.grace_period > Span::ZERO && self.position.is_some();
        if is_silence && at.since(self.at) > self.grace_period {
            if self.at > self.grace_from {
                self.horizon = self.horizon.max(self.at - self.grace_period);
            }
            self.grace_from = self.grace_from.max(at);
        }
    }

    /// Records a decision. If it is later than `grace_period`, the leader had a backlog at that time.
    pub(super) fn decided(&mut self, scheduled_at: Timestamp) {
        if self.at.since(scheduled_at) > self.grace_period {
            self.grace_from = self.at;
        }
    }

    /// Advances the time.
    fn pass(&mut self, at: Timestamp) {
        self.at = self.at.max(at);
        let due = self.at - self.grace_period;
        if due > self.grace_from {
            self.horizon = self.horizon.max(due);
        }
    }

    /// Returns the time up to which everything had to be decided, if the ledger is complete up to `until`.
    pub(super) fn horizon(&mut self, until: Option<Timestamp>) -> Timestamp {
        until.into_iter().for_each(|until| self.pass(until));
        until.map_or(self.horizon, |until| self.horizon.min(until))
    }

    /// Returns the first time at which everything up to `end` must be decided, if the leader does not change.
    pub(super) fn overdue_at(&self, end: Timestamp) -> Timestamp {
        (self.grace_from.max(end) + self.grace_period).next_millis()
    }
}

/// Formats the position of a row.
pub(super) fn shown(position: RowPosition) -> String {
    format!("{}/{}", position.index, position.n)
}

/// Creates a violation that concerns the log and not a schedule.
pub(super) fn log_violation(position: RowPosition, detail: String) -> Violation {
    Violation {
        kind: ViolationKind::OutOfOrder,
        position: Some(position),
        schedule: None,
        uid: None,
        scheduled_at: None,
        detail,
    }
}
