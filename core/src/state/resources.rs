//! Accessors for backfills, calendars, queues, tokens, dead letters and follow-ups, and counters of how many
//! schedules use each name.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use imbl::OrdMap;

use super::dead_letter::DeadLetters;
use super::{CalendarEntry, MachineState};
use crate::model::backfill::Backfill;
use crate::model::definition::{Action, Definition, ScheduleName};
use crate::model::firing::{Firing, Followers};
use crate::model::follow_up::{FollowUp, FollowUpAction, FollowUpId};
use crate::model::queue::{Queue, QueueSettings};
use crate::model::resource::{ResourceId, ResourceKind, SetLabel};
use crate::model::schedule::Schedule;
use crate::model::token::Token;
use crate::primitives::format::ReplayGate;
use crate::primitives::id::{BackfillId, ScheduleUid};
use crate::primitives::mutant::{self, Mutant};
use crate::primitives::time::Timestamp;

/// Returns the range of all names after `after`, or of all names.
pub(super) fn behind(after: Option<&str>) -> (Bound<&str>, Bound<&str>) {
    (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded)
}

/// Counts how many schedules use each name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RefCounts(OrdMap<Arc<str>, u32>);

impl RefCounts {
    /// Returns the number of schedules that use this name.
    pub fn get(&self, name: &str) -> u32 {
        self.0.get(name).copied().unwrap_or(0)
    }

    /// Adds `by` to the counter of each name. A schedule counts once per name, even if it uses the name
    /// several times.
    pub(super) fn count<'a>(&mut self, names: impl Iterator<Item = &'a str>, by: i32) {
        let mut names: Vec<&str> = names.collect();
        names.sort_unstable();
        names.dedup();
        for name in names {
            match self.get(name).saturating_add_signed(by) {
                0 => self.0.remove(name),
                users => self.0.insert(name.into(), users),
            };
        }
    }
}

impl MachineState {
    /// Returns the backfill with this id, if it is still kept.
    pub fn backfill(&self, id: BackfillId) -> Option<&Arc<Backfill>> {
        self.backfills.get(&id)
    }

    /// Returns all backfills that are kept, the oldest first.
    pub fn backfills(&self) -> impl DoubleEndedIterator<Item = &Arc<Backfill>> {
        self.backfills.values()
    }

    pub fn calendar(&self, name: &str) -> Option<&Arc<CalendarEntry>> {
        self.calendars.get(name)
    }

    /// Returns the calendars after `after`, or all, in the order of their names.
    pub fn calendars_after<'a>(
        &'a self,
        after: Option<&'a str>,
    ) -> impl Iterator<Item = (&'a Arc<str>, &'a Arc<CalendarEntry>)> {
        self.calendars.range::<_, str>(behind(after))
    }

    /// Returns the number of schedules that use a calendar.
    pub fn calendar_users(&self, name: &str) -> u32 {
        self.calendar_users.get(name)
    }

    /// Returns the queue with this name, if it has its own settings.
    pub fn queue(&self, name: &str) -> Option<&Arc<Queue>> {
        self.queues.get(name)
    }

    /// Returns all queues with their own settings, in the order of their names.
    pub fn queues(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<Queue>)> {
        self.queues.iter()
    }

    /// Returns up to `max` queue names after `after`, in order. Includes queues that have their own
    /// settings, contain firings or are used by a schedule.
    pub fn queue_names_after(&self, after: Option<&str>, max: usize) -> Vec<Arc<str>> {
        let put = self.queues.range::<_, str>(behind(after)).map(|(name, _)| name).take(max);
        let named = self.queue_users.0.range::<_, str>(behind(after)).map(|(name, _)| name).take(max);
        let filled = self.due().queued().names_within(behind(after)).take(max);
        let names: BTreeSet<&Arc<str>> = put.chain(named).chain(filled).collect();
        names.into_iter().take(max).cloned().collect()
    }

    /// Returns the settings of a queue, or the defaults.
    pub fn queue_settings(&self, name: &str) -> QueueSettings {
        self.queue(name).map(|queue| queue.settings.clone()).unwrap_or_default()
    }

    /// Returns the calendars, queues, quotas and notification channels that are stored.
    pub fn resources(&self) -> impl Iterator<Item = ResourceId> {
        let named = |kind| move |name: &Arc<str>| ResourceId { kind, name: Some(name.clone()) };
        let calendars = self.calendars.keys().map(named(ResourceKind::Calendar));
        let queues = self.queues.keys().map(named(ResourceKind::Queue));
        let quotas = self.quotas.keys().map(named(ResourceKind::Quota));
        let channels =
            self.recipients.keys().map(|name| ResourceId { kind: ResourceKind::Notify, name: name.clone() });
        calendars.chain(queues).chain(quotas).chain(channels)
    }

    pub fn has_resource(&self, id: &ResourceId) -> bool {
        let name = id.name.as_deref().unwrap_or_default();
        match id.kind {
            ResourceKind::Calendar => self.calendars.contains_key(name),
            ResourceKind::Queue => self.queues.contains_key(name),
            ResourceKind::Quota => self.quotas.contains_key(name),
            ResourceKind::Notify => self.recipients.contains_key(&id.name),
        }
    }

    /// Returns the sets that declare a resource.
    pub fn sets_of(&self, id: &ResourceId) -> &[SetLabel] {
        self.declarations.get(id).map_or(&[], Vec::as_slice)
    }

    /// Returns the resources that a set declares, whether they exist or not.
    pub fn declared_by<'a>(&'a self, set: &'a SetLabel) -> impl Iterator<Item = &'a ResourceId> {
        self.declarations.iter().filter(|(_, sets)| sets.contains(set)).map(|(id, _)| id)
    }

    /// Returns all tokens by name, including expired ones.
    pub fn tokens(&self) -> &OrdMap<Arc<str>, Arc<Token>> {
        &self.tokens
    }

    pub fn token(&self, name: &str) -> Option<&Arc<Token>> {
        self.tokens.get(name)
    }

    pub fn dead_letters(&self) -> &DeadLetters {
        &self.dead_letters
    }

    /// Returns the pending follow-ups, in the order in which their firings ended.
    pub fn follow_ups(&self) -> impl Iterator<Item = &Arc<FollowUp>> {
        self.follow_ups.iter()
    }

    /// Returns true if the firing of a follow-up can have the millisecond of an earlier one of the same tick. Otherwise
    /// a schedule would get at most 1,000 a second. It is not possible with `deliver: every_worker` or in a recovery
    /// window, because the firings for the workers and the timers of a restore already use the run numbers.
    pub(crate) fn can_share_time(&self, follow_up: &FollowUp, follower: &Schedule, at: Timestamp) -> bool {
        !matches!(follow_up.next, FollowUpAction::Join { .. })
            && !follower.definition.target.is_for_every_worker()
            && self.gap.as_ref().is_none_or(|gap| gap.until < at)
    }

    /// Returns the schedule that gets the firing of a follow-up.
    pub(crate) fn follower(&self, follow_up: &FollowUp) -> Option<&Arc<Schedule>> {
        match &follow_up.next {
            FollowUpAction::Trigger(name) => self.triggered(name, follow_up.to.0),
            FollowUpAction::Notify { .. } => self.schedule(follow_up.from),
            FollowUpAction::Join { uid, .. } => self.schedule(*uid),
        }
    }

    /// Returns the schedule that a name in `on_success` or `on_failure` stands for. That includes a task that had the
    /// name.
    pub fn follower_named(&self, name: &ScheduleName) -> Option<&Arc<Schedule>> {
        let follows_renames = self.has(ReplayGate::FollowUpsByUid) && !mutant::is_on(Mutant::FollowUpByName);
        if follows_renames { self.named_now_or_before(name) } else { self.named(name) }
    }

    /// Like [`MachineState::follower_named`], if the name stood for the schedule `uid` earlier.
    pub(crate) fn triggered(&self, name: &ScheduleName, uid: Option<ScheduleUid>) -> Option<&Arc<Schedule>> {
        let known = uid.filter(|_| !mutant::is_on(Mutant::FollowUpByName)).and_then(|uid| self.schedule(uid));
        known.or_else(|| self.follower_named(name))
    }

    /// Returns the schedules that the follow-ups of a definition name now, if there are any.
    pub(crate) fn followers_of(&self, definition: &Definition) -> Option<Box<Followers>> {
        let names = definition
            .actions()
            .filter_map(Action::schedule)
            .filter(|_| self.has(ReplayGate::FollowUpsByUid));
        let found: Vec<_> =
            names.filter_map(|name| Some((name.clone(), self.follower_named(name)?.uid))).collect();
        (!found.is_empty()).then(|| Box::new(Followers(found)))
    }

    pub(crate) fn insert_backfill(&mut self, backfill: Backfill) {
        self.due.enter_backfill(&backfill);
        self.backfills.insert(backfill.id, Arc::new(backfill));
    }

    /// Changes a backfill and updates the due index.
    pub(crate) fn change_backfill<T>(
        &mut self,
        id: BackfillId,
        change: impl FnOnce(&mut Backfill) -> T,
    ) -> Option<T> {
        let backfill = Arc::make_mut(self.backfills.get_mut(&id)?);
        self.due.leave_backfill(backfill);
        let result = change(backfill);
        self.due.enter_backfill(backfill);
        Some(result)
    }

    pub(crate) fn insert_queue(&mut self, name: &Arc<str>, queue: Queue) {
        self.configure_queue(name, &queue.settings);
        self.queues.insert(name.clone(), Arc::new(queue));
    }

    pub(crate) fn remove_queue(&mut self, name: &Arc<str>) {
        self.configure_queue(name, &QueueSettings::default());
        self.queues.remove(name);
    }

    /// Passes the new settings of a queue to the index.
    fn configure_queue(&mut self, name: &Arc<str>, settings: &QueueSettings) {
        if self.queue_settings(name).order == settings.order {
            return self.due.configure_queue(name, settings);
        }
        let is_in_queue = |firing: &Firing| firing.definition.target.limiting_queue() == Some(name);
        self.reindex_firings(is_in_queue, |due| due.configure_queue(name, settings));
    }

    pub(crate) fn insert_follow_up(&mut self, follow_up: Arc<FollowUp>) {
        self.update_unindexed(follow_up.from, |schedule| schedule.pending_follow_ups += 1);
        self.follow_ups.insert(follow_up);
    }

    pub(crate) fn remove_follow_up(&mut self, id: FollowUpId) -> Option<Arc<FollowUp>> {
        let follow_up = self.follow_ups.remove(id)?;
        self.update_unindexed(follow_up.from, |schedule| schedule.pending_follow_ups -= 1);
        Some(follow_up)
    }

    /// Removes and returns the pending follow-ups of a schedule that is about to be deleted.
    pub(crate) fn remove_follow_ups_of(&mut self, uid: ScheduleUid) -> Vec<Arc<FollowUp>> {
        let ids: Vec<FollowUpId> = self.follow_ups.caused_by(uid).map(|follow_up| follow_up.id).collect();
        ids.into_iter().filter_map(|id| self.remove_follow_up(id)).collect()
    }
}
