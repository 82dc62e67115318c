//! The limits and recipients of namespaces. Only namespaces with limits have counters.

use std::sync::Arc;

use imbl::OrdMap;

use super::MachineState;
use crate::model::namespace::{Limits, Quota, Recipients, Usage};
use crate::model::schedule::Schedule;
use crate::primitives::format::ReplayGate;
use crate::primitives::id::ScheduleUid;
use crate::primitives::time::{Span, Timestamp};

/// A schedule is behind if it has an unfinished firing that is this old. The default limit of firings applies only to
/// such schedules, so that a short burst can exceed it.
const BEHIND: Span = Span::from_secs(60);

impl MachineState {
    /// Returns the namespaces that have limits.
    pub const fn quotas(&self) -> &OrdMap<Arc<str>, Quota> {
        &self.quotas
    }

    /// Returns the recipients that were set through the API, by namespace. `None` is the cluster.
    pub const fn recipients(&self) -> &OrdMap<Option<Arc<str>>, Recipients> {
        &self.recipients
    }

    /// Returns the schedules of a namespace, in the order of their names.
    pub fn in_namespace<'a>(&'a self, namespace: &'a str) -> impl Iterator<Item = &'a Arc<Schedule>> {
        let following =
            self.names.iter_from_text(&format!("{namespace}/")).filter_map(|uid| self.schedule(uid));
        following.take_while(move |schedule| schedule.name.namespace() == namespace)
    }

    /// Returns the namespaces that have schedules, from the first schedule whose name is not before `text`. They come in the
    /// order of the names of their schedules, so `a-b` precedes `a`.
    pub fn namespaces_from(&self, text: &str) -> impl Iterator<Item = &str> + use<'_> {
        let first_from = move |text: &str| self.schedule(self.names.iter_from_text(text).next()?);
        // '0' follows '/'.
        let next = move |last: &&Arc<Schedule>| first_from(&format!("{}0", last.name.namespace()));
        std::iter::successors(first_from(text), next).map(|first| first.name.namespace())
    }

    /// Counts what a namespace has. Reads all its schedules.
    pub fn count_usage(&self, namespace: &str) -> Usage {
        self.in_namespace(namespace).fold(Usage::default(), |sum, schedule| Usage {
            schedules: sum.schedules + 1,
            timers: sum.timers + self.timers_of(schedule.uid).map_or(0, |set| set.len() as u64),
            firings: sum.firings + u64::from(schedule.unfinished),
        })
    }

    pub(crate) fn set_limits(&mut self, namespace: &Arc<str>, limits: Limits) {
        let known = self.quotas.remove(namespace).map(|quota| quota.usage);
        if limits != Limits::default() {
            let usage = known.unwrap_or_else(|| self.count_usage(namespace));
            self.quotas.insert(namespace.clone(), Quota { limits, usage });
        }
    }

    /// Returns the quota of the namespace of a schedule.
    pub(crate) fn quota_of(&self, uid: ScheduleUid) -> Option<&Quota> {
        if self.quotas.is_empty() { None } else { self.quotas.get(self.schedule(uid)?.name.namespace()) }
    }

    /// Returns true if a schedule gets no further firing, because its namespace has too many. A namespace without a
    /// limit has a default one for each queue, so that a queue without a worker cannot fill the memory.
    pub(crate) fn is_at_firing_limit(&self, schedule: &Schedule, now: Timestamp) -> bool {
        if let Some(quota) = self.quota_of(schedule.uid).filter(|quota| quota.limits.firings.is_some()) {
            return quota.has_all_firings();
        }
        let target = &schedule.definition.target;
        let queue = if self.has(ReplayGate::SharedQueues) { target.limiting_queue() } else { target.queue() };
        let Some(queue) = queue else { return false };
        self.has(ReplayGate::QueueLimitPerNamespace)
            && schedule.unfinished > 0
            && self.due.queued().waiting_of(queue, schedule.name.namespace()) >= self.capacities.queued
            && self
                .live_firings_of(schedule.uid)
                .next()
                .is_some_and(|oldest| now.since(oldest.decided.at) >= BEHIND)
    }

    /// Changes the usage of the namespace of a schedule.
    pub(super) fn count_in_quota(&mut self, uid: ScheduleUid, change: impl FnOnce(&mut Usage)) {
        if self.quota_of(uid).is_some()
            && let Some(schedule) = self.schedules.get(&uid)
            && let Some(quota) = self.quotas.get_mut(schedule.name.namespace())
        {
            change(&mut quota.usage);
        }
    }

    /// Replaces or removes recipients, and counts the secrets that they use.
    pub(crate) fn set_recipients(&mut self, namespace: Option<Arc<str>>, new: Option<Recipients>) {
        let old = self.recipients.remove(&namespace);
        for (recipients, by) in [(&new, 1), (&old, -1)] {
            let secrets = recipients.iter().flat_map(|recipients| recipients.settings.secret_names());
            self.secret_users.count(secrets.map(|name| &**name), by);
        }
        self.recipients.extend(new.map(|new| (namespace, new)));
    }
}
