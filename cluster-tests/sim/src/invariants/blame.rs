//! The broken worker of the [fleet](crate::workload::fleet) is listed as failing, and no healthy one ever is.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::model::attempt::{AttemptResult, Holder};
use campanile_core::model::event::Event;
use campanile_core::primitives::time::{Span, Timestamp};

use super::{Findings, Invariant};
use crate::history::CommittedEntry;
use crate::workload::fleet::{BATCHES, BROKEN, QUEUE};

/// After this many batches in which the broken worker has failed a timer and another has run one, there is no doubt.
const ENOUGH_BATCHES: usize = 3;
/// A leader looks every five seconds, and its commit can be slow.
const FOUND_WITHIN: Span = Span::from_secs(45);

#[derive(Debug, Default)]
pub(super) struct Blame {
    /// The results in each batch, under the present leader: true for a failure on the broken worker.
    batches: BTreeMap<Timestamp, BTreeSet<bool>>,
    is_clear_since: Option<Timestamp>,
}

impl Invariant for Blame {
    fn name(&self) -> &'static str {
        "only a broken worker is blamed"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        let now = step.after.clock();
        let marked = || step.after.roster().outliers().iter().filter(|it| &*it.key.queue == QUEUE);
        for healthy in marked().filter(|it| &*it.key.host != BROKEN && it.since == now) {
            found.add(self.name(), || format!("{} is listed as failing", healthy.key.host));
        }
        if step.before.epoch() != step.after.epoch() || marked().any(|it| &*it.key.host == BROKEN) {
            *self = Self::default();
            return;
        }
        for row in step.rows {
            if let Event::AttemptEnded { firing, report: Some(report), .. } = &row.event
                && step.before.schedule(firing.uid).is_some_and(|it| it.name.as_str() == BATCHES)
                && let Some(lease) = step.before.firing(*firing).and_then(|it| it.lease())
                && matches!(report.result, AttemptResult::Succeeded | AttemptResult::Failed)
            {
                let is_broken = lease.holder == Holder::Worker(BROKEN.into());
                self.batches.entry(firing.scheduled_at).or_default().insert(is_broken);
            }
        }
        if self.batches.values().filter(|results| results.len() == 2).count() >= ENOUGH_BATCHES {
            let since = *self.is_clear_since.get_or_insert(now);
            if now.since(since) > FOUND_WITHIN {
                found.add(self.name(), || {
                    format!("the broken worker is not listed, though that is clear since {since:?}")
                });
                *self = Self::default();
            }
        }
    }
}
