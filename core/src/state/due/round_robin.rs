//! Round robin across the namespaces and the schedules of a queue.
//!
//! Each of them stands in line by a time: that at which its first firing became ready, or that of its last lease if that is
//! later. So a lease sends it to the end of the line, and a newcomer waits for at most one lease of each of the others. A
//! cursor would need less state, but workers that can run different firings would move it past each other's namespaces.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use super::queued::{FIRST, HostKey, LAST, MAX_SKIPPED, Served, SortKey};
use crate::model::firing::FiringId;
use crate::primitives::id::ScheduleUid;
use crate::primitives::time::Timestamp;

/// The maximum number of namespaces whose turn a queue remembers. Above it, the oldest turn is forgotten.
const MAX_NAMESPACES: usize = 10_000;

/// A position in the line. `sequence` orders the leases of one millisecond.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Turn {
    pub at: Timestamp,
    pub sequence: u64,
}

impl Turn {
    const FIRST: Self = Self::ready_at(FIRST.1);

    /// Returns the position of a firing that becomes ready at this time.
    pub(super) const fn ready_at(at: Timestamp) -> Self {
        Self { at, sequence: 0 }
    }

    /// Returns this position, or that after the last lease if that is later.
    pub(super) fn behind(self, last: Option<Self>) -> Self {
        last.map_or(self, |last| self.max(last))
    }
}

/// The last leases in one queue. Snapshots contain them, because they do not follow from the firings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Turns {
    namespaces: OrdMap<Arc<str>, Turn>,
    pub(super) schedules: OrdMap<ScheduleUid, Turn>,
}

impl Turns {
    pub(super) fn of_namespace(&self, namespace: &str) -> Option<Turn> {
        self.namespaces.get(namespace).copied()
    }

    /// Sets the turn of a namespace. Returns the namespace whose turn was forgotten to make room, with that turn.
    pub(super) fn set_namespace(&mut self, namespace: &str, turn: Turn) -> Option<(Arc<str>, Turn)> {
        if let Some(known) = self.namespaces.get_mut(namespace) {
            *known = turn;
            return None;
        }
        let mut forgotten = None;
        if self.namespaces.len() >= MAX_NAMESPACES {
            let oldest = self.namespaces.iter().min_by_key(|(_, turn)| **turn).map(|(name, _)| name.clone());
            forgotten = oldest.and_then(|name| self.namespaces.remove_with_key(&name));
        }
        self.namespaces.insert(namespace.into(), turn);
        forgotten
    }
}

/// The host of a webhook. `None` for the firings of workers.
pub(super) type Host = Option<Arc<HostKey>>;

/// The position of a schedule in line. No two schedules have the same.
type Place = (Turn, ScheduleUid);

const FRONT: Place = (Turn::FIRST, ScheduleUid(0));

/// The last leases of a schedule and of its namespace, as far as they decide the order.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct LastTurns {
    pub(super) schedule: Option<Turn>,
    pub(super) namespace: Option<Turn>,
}

/// A firing that can be leased, ordered by which comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Candidate<'a> {
    /// Negated.
    pub(super) priority: i8,
    /// The position of its namespace. Without a round robin, it is its own.
    pub(super) namespace_position: Turn,
    pub(super) position: Turn,
    pub(super) ready_at: Timestamp,
    pub(super) id: FiringId,
    /// Empty without a round robin.
    pub(super) namespace: &'a str,
}

impl Candidate<'_> {
    /// Returns true if it comes before all firings that stand at this place or behind it.
    fn precedes(&self, namespace_position: Turn, (position, uid): Place) -> bool {
        // Schedules share a position only if their firings have become ready at that time.
        (self.namespace_position, self.position, self.ready_at, self.id.uid)
            < (namespace_position, position, position.at, uid)
    }
}

/// What a search of a [`Line`] looks for.
#[derive(Clone, Copy)]
pub(super) struct Wanted<'a> {
    /// Negated.
    pub(super) priority: i8,
    pub(super) now: Timestamp,
    pub(super) served: Served<'a>,
    pub(super) routes: RouteFilter<'a>,
    /// `None` unless the namespaces are served round robin.
    pub(super) turns: Option<&'a Turns>,
}

/// Where a node can send.
#[derive(Clone, Copy)]
pub struct RouteFilter<'a> {
    /// Returns false if it can send nothing for a namespace.
    pub namespace: &'a dyn Fn(&str) -> bool,
    pub host: &'a dyn Fn(&HostKey) -> bool,
}

impl RouteFilter<'_> {
    /// Everywhere.
    pub const ALL: Self = Self { namespace: &|_| true, host: &|_| true };
}

/// Waiting firings in three levels of a tournament: the first schedule of each host stands for that host, and the first host of
/// each namespace for the namespace. So a search skips a host or a namespace in one step, and stops at the first entry that
/// cannot beat what it has found. Each level has its entries once for each negated priority.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Line {
    firings: OrdSet<(ScheduleUid, Host, SortKey)>,
    /// The namespace of each schedule that has firings here.
    owners: OrdMap<ScheduleUid, SmolStr>,
    schedules: OrdSet<(SmolStr, Host, i8, Place)>,
    hosts: OrdSet<(SmolStr, i8, Place, Host)>,
    /// By the position of the namespace, which its last lease can put behind that of its first host.
    namespaces: OrdSet<(i8, Turn, Place, SmolStr)>,
}

impl Line {
    pub(super) fn contains(&self, uid: ScheduleUid) -> bool {
        self.owners.contains_key(&uid)
    }

    pub(super) fn insert(&mut self, namespace: &str, host: &Host, key: SortKey, last: LastTurns) {
        let (priority, _, FiringId { uid, .. }) = key;
        let before = self.place(uid, host, priority, last.schedule);
        self.firings.insert((uid, host.clone(), key));
        if before.is_none() {
            self.owners.insert(uid, namespace.into());
        }
        self.reposition(uid, host, priority, before, last);
    }

    pub(super) fn remove(&mut self, host: &Host, key: SortKey, last: LastTurns) {
        let (priority, _, FiringId { uid, .. }) = key;
        let before = self.place(uid, host, priority, last.schedule);
        let removed = self.firings.remove(&(uid, host.clone(), key));
        debug_assert!(removed.is_some(), "{key:?} is not in the line");
        self.reposition(uid, host, priority, before, last);
        if self.firings.get_next(&(uid, None, FIRST)).is_none_or(|(other, ..)| *other != uid) {
            self.owners.remove(&uid);
        }
    }

    /// Moves a schedule whose last lease was at `old`, and is now that in `turns`.
    pub(super) fn move_schedule(&mut self, uid: ScheduleUid, old: Option<Turn>, turns: &Turns) {
        let Some(namespace) = self.owners.get(&uid) else { return };
        let last = LastTurns {
            schedule: turns.schedules.get(&uid).copied(),
            namespace: turns.of_namespace(namespace),
        };
        let mut from = (uid, None, FIRST);
        while let Some((_, host, (priority, ..))) =
            self.firings.get_next(&from).filter(|it| it.0 == uid).cloned()
        {
            self.reposition(uid, &host, priority, self.place(uid, &host, priority, old), last);
            from = (uid, host, (priority, LAST.1, LAST.2));
        }
    }

    /// Moves a namespace whose last lease has changed.
    pub(super) fn move_namespace(&mut self, namespace: &str, old: Option<Turn>, new: Option<Turn>) {
        let namespace = SmolStr::from(namespace);
        let mut next = Some(i8::MIN);
        while let Some(from) = next
            && let Some((other, priority, place, _)) =
                self.hosts.get_next(&(namespace.clone(), from, FRONT, None))
            && *other == namespace
        {
            let entry = |last| (*priority, place.0.behind(last), *place, namespace.clone());
            next = priority.checked_add(1);
            replace(&mut self.namespaces, Some(entry(old)), Some(entry(new)));
        }
    }

    /// Returns the wanted firing that is first in line.
    pub(super) fn first(&self, wanted: Wanted<'_>) -> Option<Candidate<'_>> {
        let mut best: Option<Candidate<'_>> = None;
        let line = self.namespaces.range((wanted.priority, Turn::FIRST, FRONT, SmolStr::default())..);
        for (priority, position, place, namespace) in line {
            let is_beaten = best.is_some_and(|best| best.precedes(*position, *place));
            if *priority != wanted.priority || position.at > wanted.now || is_beaten {
                break;
            }
            best = best.into_iter().chain(self.first_of(namespace, wanted)).min();
        }
        best
    }

    /// Returns the wanted firing of a namespace that is first in line.
    pub(super) fn first_of(&self, namespace: &str, wanted: Wanted<'_>) -> Option<Candidate<'_>> {
        if !(wanted.routes.namespace)(namespace) {
            return None;
        }
        let last = wanted.turns.and_then(|turns| turns.of_namespace(namespace));
        let mut best: Option<Candidate<'_>> = None;
        for (name, priority, place, host) in
            self.hosts.range((namespace.into(), wanted.priority, FRONT, None)..)
        {
            let is_beaten = best.is_some_and(|best| best.precedes(place.0.behind(last), *place));
            if name != namespace || *priority != wanted.priority || place.0.at > wanted.now || is_beaten {
                break;
            }
            if host.as_deref().is_none_or(wanted.routes.host)
                && let Some((position, (priority, ready_at, id))) = self.first_for(name, host, wanted)
            {
                let namespace_position = position.behind(last);
                let namespace = if wanted.turns.is_some() { name.as_str() } else { "" };
                let found = Candidate { priority, namespace_position, position, ready_at, id, namespace };
                best = best.into_iter().chain([found]).min();
            }
        }
        best
    }

    /// Returns the wanted firing for a host whose schedule is first in line, with its position.
    fn first_for(&self, namespace: &SmolStr, host: &Host, wanted: Wanted<'_>) -> Option<(Turn, SortKey)> {
        let Wanted { priority, now, served, .. } = wanted;
        let line = self.schedules_for(namespace, host, priority).take_while(|(turn, _)| turn.at <= now);
        // The firings of a schedule are nearly always served alike, so its first one stands for all.
        let firsts =
            line.filter_map(|(turn, uid)| Some((turn, self.firings_of(uid, host, priority).next()?)));
        let accepted = firsts.filter(|(_, (_, _, id))| (served.accepts)(*id));
        accepted.take(MAX_SKIPPED).find_map(|(turn, (_, _, id))| {
            let ready = self.firings_of(id.uid, host, priority).take_while(|(_, at, _)| *at <= now);
            Some((turn, served.first(ready)?))
        })
    }

    /// Returns each host once for each priority, with the time from which its first schedule stands in line.
    pub(super) fn hosts(&self) -> impl Iterator<Item = (&HostKey, Timestamp)> {
        self.hosts.iter().filter_map(|(_, _, (turn, _), host)| Some((host.as_deref()?, turn.at)))
    }

    fn firings_of(
        &self,
        uid: ScheduleUid,
        host: &Host,
        priority: i8,
    ) -> impl Iterator<Item = SortKey> + use<'_> {
        let bound = |(_, at, id): SortKey| (uid, host.clone(), (priority, at, id));
        self.firings.range(bound(FIRST)..=bound(LAST)).map(|(.., key)| *key)
    }

    fn schedules_for<'a>(
        &'a self,
        namespace: &'a SmolStr,
        host: &'a Host,
        priority: i8,
    ) -> impl Iterator<Item = Place> {
        let from = self.schedules.range((namespace.clone(), host.clone(), priority, FRONT)..);
        from.take_while(move |it| (&it.0, &it.1, it.2) == (namespace, host, priority)).map(|it| it.3)
    }

    fn first_host(&self, namespace: &SmolStr, priority: i8) -> Option<Place> {
        let first = self.hosts.get_next(&(namespace.clone(), priority, FRONT, None))?;
        (first.0 == *namespace && first.1 == priority).then_some(first.2)
    }

    fn place(&self, uid: ScheduleUid, host: &Host, priority: i8, last: Option<Turn>) -> Option<Place> {
        let (_, at, _) = self.firings_of(uid, host, priority).next()?;
        Some((Turn::ready_at(at).behind(last), uid))
    }

    /// Moves a schedule from the place that it had `before`, and replays the levels above it until one stays the same.
    fn reposition(
        &mut self,
        uid: ScheduleUid,
        host: &Host,
        priority: i8,
        before: Option<Place>,
        last: LastTurns,
    ) {
        let after = self.place(uid, host, priority, last.schedule);
        if before == after {
            return;
        }
        let namespace = self.owners[&uid].clone();
        let host_before = self.schedules_for(&namespace, host, priority).next();
        let entry = |place| (namespace.clone(), host.clone(), priority, place);
        replace(&mut self.schedules, before.map(entry), after.map(entry));
        let host_after = self.schedules_for(&namespace, host, priority).next();
        if host_before == host_after {
            return;
        }
        let namespace_before = self.first_host(&namespace, priority);
        let entry = |place| (namespace.clone(), priority, place, host.clone());
        replace(&mut self.hosts, host_before.map(entry), host_after.map(entry));
        let namespace_after = self.first_host(&namespace, priority);
        let entry = |place: Place| (priority, place.0.behind(last.namespace), place, namespace.clone());
        replace(&mut self.namespaces, namespace_before.map(entry), namespace_after.map(entry));
    }
}

/// Replaces an entry of one level.
fn replace<T: Ord + Clone>(level: &mut OrdSet<T>, old: Option<T>, new: Option<T>) {
    if old == new {
        return;
    }
    if let Some(old) = old {
        let removed = level.remove(&old);
        debug_assert!(removed.is_some(), "the levels of a line disagree");
    }
    level.extend(new);
}
