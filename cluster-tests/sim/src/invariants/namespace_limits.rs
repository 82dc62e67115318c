//! A namespace gets no schedule, timer or firing beyond its limits, and nothing is skipped for a limit that it has not
//! reached.
//!
//! Limits and usage are counted from the rows. The limit on firings does not apply to backfills, timers that are
//! already set, notifications and reports of a missing upstream. A scheduled time that is admitted fires for all its
//! workers, and a firing that replaces another needs no quota.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::model::event::{AfterAttempt, DropReason, Event, SkipReason};
use campanile_core::model::firing::{FiringId, FiringKind};
use campanile_core::model::namespace::Limits;
use campanile_core::primitives::id::ScheduleUid;
use campanile_testkit::step::missed_run;

use super::settle_fencing::reports_missing_upstream;
use super::{Findings, Invariant, is_for_further_worker};
use crate::history::CommittedEntry;

/// The usage of each namespace, and the namespace of each existing schedule.
#[derive(Debug, Default)]
pub(super) struct NamespaceLimits {
    namespaces: BTreeMap<String, Namespace>,
    names: BTreeMap<ScheduleUid, String>,
    /// Whether the cluster has cancelled or merged a firing in this entry, and has created none since.
    is_replacing: bool,
}

#[derive(Debug, Default)]
struct Namespace {
    limits: Limits,
    schedules: BTreeSet<ScheduleUid>,
    timers: BTreeSet<(ScheduleUid, Box<str>)>,
    firings: BTreeSet<FiringId>,
}

impl Namespace {
    fn has_all_firings(&self) -> bool {
        self.limits.firings.is_some_and(|max| self.firings.len() as u64 >= max)
    }
}

impl Invariant for NamespaceLimits {
    fn name(&self) -> &'static str {
        "namespace limits hold"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        self.is_replacing = false;
        for row in step.rows {
            if let Some(violation) = self.observe(step, &row.event) {
                found.add(self.name(), || format!("entry {}: {:?} {violation}", step.index, row.event));
            }
        }
    }
}

impl NamespaceLimits {
    fn namespace_mut(&mut self, uid: ScheduleUid) -> Option<&mut Namespace> {
        self.namespaces.get_mut(self.names.get(&uid)?)
    }

    /// Counts an event, and returns what is wrong with it.
    fn observe(&mut self, step: &CommittedEntry<'_>, event: &Event) -> Option<&'static str> {
        let exceeds = |count: usize, max: Option<u64>| max.is_some_and(|max| count as u64 > max);
        self.is_replacing |= missed_run(event).is_some();
        match event {
            Event::LimitsSet { namespace, limits, .. } => {
                self.namespaces.entry(namespace.to_string()).or_default().limits = *limits;
                None
            }
            Event::Defined { uid, name, .. } => {
                self.names.insert(*uid, name.namespace().to_owned());
                let Namespace { limits, schedules, .. } =
                    self.namespaces.entry(name.namespace().to_owned()).or_default();
                (schedules.insert(*uid) && exceeds(schedules.len(), limits.schedules))
                    .then_some("exceeds the schedules")
            }
            Event::Deleted { uid, .. } => {
                let namespace = self.namespaces.get_mut(&self.names.remove(uid)?)?;
                namespace.schedules.remove(uid);
                namespace.timers.retain(|(of, _)| of != uid);
                namespace.firings.retain(|firing| firing.uid != *uid);
                None
            }
            Event::TimersChanged { uid, set, cancelled, .. } => {
                let Namespace { limits, timers, .. } = self.namespace_mut(*uid)?;
                let before = timers.len();
                cancelled.iter().for_each(|key| _ = timers.remove(&(*uid, key.clone())));
                timers.extend(set.iter().map(|(key, _)| (*uid, key.clone())));
                (timers.len() > before && exceeds(timers.len(), limits.timers))
                    .then_some("exceeds the timers")
            }
            Event::Cancelled { by, .. } => {
                self.is_replacing |= &**by == "campanile";
                None
            }
            Event::Fired { firing, kind, timer, .. } => {
                let replaces = std::mem::take(&mut self.is_replacing);
                let namespace = self.namespace_mut(firing.uid)?;
                let was_full = namespace.has_all_firings();
                namespace.firings.insert(*firing);
                if let (FiringKind::Timer(_), Some(key)) = (kind, &timer.0) {
                    namespace.timers.remove(&(firing.uid, key.clone()));
                }
                let is_free = matches!(
                    kind,
                    FiringKind::Backfill(_) | FiringKind::Timer(_) | FiringKind::Notification(_)
                );
                (was_full
                    && !is_free
                    && !replaces
                    && !is_for_further_worker(step, *firing)
                    && !reports_missing_upstream(step, *firing))
                .then_some("exceeds the firings")
            }
            Event::AttemptEnded { firing, outcome: AfterAttempt::End { .. }, .. } => {
                self.namespace_mut(firing.uid)?.firings.remove(firing);
                None
            }
            Event::Skipped { uid, reason: SkipReason::NamespaceLimit(_), .. } => {
                (!self.namespace_mut(*uid)?.has_all_firings()).then_some("is below the limit")
            }
            Event::FollowUpDropped { to: Some(to), reason: DropReason::NamespaceLimit(_), .. } => {
                (!self.namespaces.get(to.namespace())?.has_all_firings()).then_some("is below the limit")
            }
            _ => None,
        }
    }
}
