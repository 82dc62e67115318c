//! The timers of all schedules, and the quota of bytes that they share with the payloads of unfinished firings.

use std::sync::Arc;

use imbl::OrdMap;

use super::MachineState;
use crate::model::firing::Firing;
use crate::model::schedule::Schedule;
use crate::model::timer::RETRIED_PER_UNFINISHED;
use crate::model::timer::{TimerLimits, TimerSet};
use crate::primitives::format::ReplayGate;
use crate::primitives::id::ScheduleUid;
use crate::primitives::mutant::{self, Mutant};
use crate::primitives::time::Timestamp;

/// The number and the size of all timers, or of the payloads of all unfinished firings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ByteUsage {
    pub count: u64,
    /// The bytes of all of them.
    pub bytes: u64,
    by_namespace: OrdMap<Arc<str>, u64>,
}

impl ByteUsage {
    /// Returns the bytes of a namespace.
    pub fn bytes_of(&self, namespace: &str) -> u64 {
        self.by_namespace.get(namespace).copied().unwrap_or(0)
    }

    /// Updates the totals after a change to the timers of one schedule or to the payload of one firing. `before` and
    /// `after` are `(count, bytes)`.
    fn replace(&mut self, namespace: &str, before: (u64, u64), after: (u64, u64)) {
        self.count = self.count + after.0 - before.0;
        self.bytes = self.bytes + after.1 - before.1;
        match (self.bytes_of(namespace) + after.1 - before.1, self.by_namespace.get_mut(namespace)) {
            (0, _) => drop(self.by_namespace.remove(namespace)),
            (bytes, Some(known)) => *known = bytes,
            (bytes, None) => drop(self.by_namespace.insert(namespace.into(), bytes)),
        }
    }
}

impl MachineState {
    /// Returns the timers of a schedule. `None` if none waits.
    pub fn timers_of(&self, uid: ScheduleUid) -> Option<&TimerSet> {
        self.timers.get(&uid).map(|set| &**set)
    }

    /// Returns how many timers wait, and their size.
    pub const fn timer_usage(&self) -> &ByteUsage {
        &self.timer_usage
    }

    /// Returns why a namespace cannot add this many bytes of timers or payloads, if it cannot.
    ///
    /// A timer that fires keeps its payload in memory until a worker has done the work. So the payloads of unfinished
    /// firings count too, or a queue without a worker would fill the memory of every node.
    pub fn exceeded_byte_quota(&self, namespace: &str, added: u64, limits: TimerLimits) -> Option<String> {
        // Older format levels lack two of these checks, and every node must apply the log as its cluster's level does.
        let counts_payloads =
            self.has(ReplayGate::PayloadQuotas) && !mutant::is_on(Mutant::PayloadsNotCounted);
        let payloads = Some(&self.payload_usage).filter(|_| counts_payloads);
        let waiting = payloads.map_or(0, |payloads| payloads.bytes_of(namespace));
        let own = self.timer_usage.bytes_of(namespace) + waiting + added;
        let all = self.timer_usage.bytes + payloads.map_or(0, |payloads| payloads.bytes) + added;
        let why = if all > limits.cluster {
            format!("the cluster has reached timers.max_size, {} KiB", limits.cluster >> 10)
        } else if own > limits.namespace {
            let max = limits.namespace >> 10;
            format!("the namespace {namespace} has reached timers.max_namespace_size, {max} KiB")
        } else if self.has(ReplayGate::FairShares) && limits.crowds_out_others(own, all) {
            format!("the rest of timers.max_size is for namespaces with fewer timers than {namespace}")
        } else {
            return None;
        };
        Some(match waiting >> 10 {
            0 => why,
            kib => format!(
                "{why} (its unfinished firings have {kib} KiB of payloads; does their queue have a worker?)"
            ),
        })
    }

    /// Returns the bytes that count against [`TimerLimits`]: those of the cluster, and of the namespace with the most.
    pub fn byte_quota_usage(&self) -> (u64, u64) {
        let both = [&self.timer_usage, &self.payload_usage];
        let namespaces = both.iter().flat_map(|usage| usage.by_namespace.keys());
        let largest = namespaces.map(|name| both.iter().map(|usage| usage.bytes_of(name)).sum()).max();
        (both.iter().map(|usage| usage.bytes).sum(), largest.unwrap_or(0))
    }

    /// Adds the payload and the checkpoint of a firing to the usage of its namespace (`by` is 1), or removes them (-1).
    pub(super) fn count_payload(&mut self, firing: &Firing, by: i32) {
        let bytes = firing.quota_bytes();
        if bytes > 0
            && let Some(schedule) = self.schedules.get(&firing.id.uid)
        {
            let size = (1, bytes as u64);
            let (before, after) = if by > 0 { ((0, 0), size) } else { (size, (0, 0)) };
            self.payload_usage.replace(schedule.name.namespace(), before, after);
        }
    }

    /// Changes the timers of an existing schedule, and updates the indexes.
    pub(crate) fn change_timers<T>(
        &mut self,
        uid: ScheduleUid,
        change: impl FnOnce(&mut TimerSet) -> T,
    ) -> T {
        let name = &self.schedules.get(&uid).expect("timers belong to a schedule").name;
        let set = Arc::make_mut(self.timers.entry(uid).or_default());
        let size = |set: &TimerSet| (set.len() as u64, set.bytes());
        let before = size(set);
        let result = change(set);
        let after = size(set);
        self.timer_usage.replace(name.namespace(), before, after);
        if set.is_empty() {
            self.timers.remove(&uid);
            self.deferred.timers.remove(&uid);
        }
        // The quota of a namespace also limits its number of timers, separately from the byte limits of this module.
        self.count_in_quota(uid, |usage| usage.timers = usage.timers + after.0 - before.0);
        self.index_timers(uid);
        result
    }

    /// Updates when the next timer of a schedule fires. Call it when the schedule is paused or resumed, and when it
    /// can have run out of [room](Self::room_for_timers), or have got some.
    pub(crate) fn index_timers(&mut self, uid: ScheduleUid) {
        self.due.set_next_timer(uid, self.next_timer_of(uid));
    }

    /// Returns how many more timers of a schedule can fire before one of its firings has to end. Those that are being
    /// retried do not count up to a further limit, so that some bad ones do not hold up the others for an hour.
    pub(crate) fn room_for_timers(&self, schedule: &Schedule) -> u32 {
        let max = self.capacities.unfinished;
        let retried =
            if self.has(ReplayGate::RetriesLeaveRoom) { self.due.retried_timers(schedule.uid) } else { 0 };
        (max + retried.min(max * RETRIED_PER_UNFINISHED)).saturating_sub(schedule.unfinished)
    }

    /// Returns when the next timer of a schedule fires. `None` while its timers must wait.
    pub(crate) fn next_timer_of(&self, uid: ScheduleUid) -> Option<Timestamp> {
        let (first, schedule) = (self.timers.get(&uid)?.first()?, self.schedules.get(&uid)?);
        let at = self.timers_deferred_until(uid).map_or(first.at, |until| until.max(first.at));
        let can_fire = !schedule.is_paused() && self.room_for_timers(schedule) > 0;
        (can_fire && at != Timestamp::NEVER).then_some(at)
    }
}
