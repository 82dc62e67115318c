//! Slow disks make jobs late, but do not stop them. If they are so slow that jobs stop, `status` and an alert say so.
//!
//! The manual promises commits while a quorum syncs within five seconds, and an alert within the grace period otherwise.

use campanile_api::notify::NotifyMessage;

use super::{Bounds, Findings, Invariant};
use crate::history::{CommittedEntry, FinalState, History, SimMillis};

const SLOWEST_SYNC: SimMillis = 5_000;
/// The syncs within which a leader commits, and within which a new one is elected and does so.
const SYNCS_PER_COMMIT: u64 = 4;
const SYNCS_PER_ELECTION: u64 = 25;
/// How long the effects of another fault can last after its end.
const AFTERMATH: SimMillis = 60_000;
/// How long it can take until there is something to commit, and the nodes have noticed that it waits.
const NOTICED_WITHIN: SimMillis = 5_000;

#[derive(Debug)]
pub(super) struct SlowDisks {
    bounds: Bounds,
    last_commit: Option<SimMillis>,
    /// The long periods without a commit: from, to.
    gaps: Vec<(SimMillis, SimMillis)>,
}

impl SlowDisks {
    pub(super) const fn new(bounds: Bounds) -> Self {
        Self { bounds, last_commit: None, gaps: Vec::new() }
    }

    /// Returns the syncs of a quorum in a period, if it has worked all the time.
    fn slowest_sync(history: &History, (from, to): (SimMillis, SimMillis)) -> Option<SimMillis> {
        let first = history.quorum_syncs.iter().rposition(|(since, _)| *since <= from)?;
        let during = history.quorum_syncs[first..].iter().take_while(|(since, _)| *since < to);
        during.map(|(_, sync)| *sync).try_fold(0, |slowest, sync| Some(sync?.max(slowest)))
    }

    fn check_commits(&self, history: &History, (from, to): (SimMillis, SimMillis), found: &mut Findings) {
        let others = history.disturbances.iter().filter(|(start, _)| *start < to).map(|(_, end)| *end).max();
        let is_alone = others.is_none_or(|end| end + AFTERMATH < from);
        let from = from.max(others.unwrap_or(0));
        let Some(sync) = Self::slowest_sync(history, (from, to)).filter(|sync| *sync <= SLOWEST_SYNC) else {
            return;
        };
        let allowed = self.bounds.failover.as_millis()
            + sync * if is_alone { SYNCS_PER_COMMIT } else { SYNCS_PER_ELECTION };
        if to > from + allowed {
            found.add(self.name(), || {
                format!("nothing is committed from {from} to {to} ms, with syncs of {sync} ms")
            });
        }
    }

    fn check_reports(&self, history: &History, (from, to): (SimMillis, SimMillis), found: &mut Findings) {
        let overdue = from + self.bounds.grace_period.as_millis() + NOTICED_WITHIN;
        let is_disturbed = history.disturbances.iter().any(|(start, end)| *start < to && from < *end);
        if to <= overdue || is_disturbed {
            return;
        }
        let mut reports = history.status_reports.iter();
        if let Some((asked, ..)) =
            reports.find(|(asked, responded, run)| *run && overdue < *asked && *responded < to)
        {
            found.add(self.name(), || {
                format!("nothing is committed from {from} to {to} ms, but jobs run at {asked} ms")
            });
        }
        let sent = history.messages.iter().filter(|message| message.sent <= overdue);
        let events = sent
            .filter_map(|it| Some((it.sent, serde_json::from_value::<NotifyMessage>(it.body.clone()).ok()?)));
        let outages =
            events.flat_map(|(sent, message)| message.events.into_iter().map(move |event| (sent, event)));
        let outages: Vec<_> =
            outages.filter(|(_, event)| event.problem.as_deref() == Some("no_leader")).collect();
        let mut starts = outages.iter().filter(|(_, event)| event.kind == "cluster_problem");
        // The alert of an earlier gap can still be open.
        if 2 * starts.clone().count() <= outages.len() && !starts.any(|(sent, _)| *sent >= from) {
            found.add(self.name(), || {
                format!("nothing is committed from {from} to {to} ms, and no alert says so")
            });
        }
    }
}

impl Invariant for SlowDisks {
    fn name(&self) -> &'static str {
        "slow disks stop no jobs unnoticed"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, _: &mut Findings) {
        let before = self.last_commit.replace(step.seen);
        let is_long = |before: &SimMillis| step.seen > before + self.bounds.failover.as_millis();
        self.gaps.extend(before.filter(is_long).map(|before| (before, step.seen)));
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        // A history that was not recorded by a run says nothing about the disks.
        for gap in self.gaps.iter().filter(|_| !end.history.quorum_syncs.is_empty()) {
            self.check_commits(end.history, *gap, found);
            self.check_reports(end.history, *gap, found);
        }
    }
}
