//! The work, the names and the callers of tasks.

use std::sync::Arc;

use super::MachineState;
use super::join::NewNames;
use crate::model::definition::{Definition, ScheduleName};
use crate::model::firing::Firing;
use crate::model::firing::dead_letter::DeadLetterRecord;
use crate::model::follow_up::{FollowUp, FollowUpAction};
use crate::model::schedule::Schedule;
use crate::model::task::{Settings, Work, with_handler};
use crate::primitives::format::ReplayGate;
use crate::primitives::id::ScheduleUid;

impl MachineState {
    /// Returns the work that protects a schedule from being pruned: any work of a task, and the timers of others.
    pub fn work_of(&self, schedule: &Schedule) -> Option<Work> {
        let has_fired_timer = || self.live_firings_of(schedule.uid).any(|firing| firing.timer.0.is_some());
        if self.timers.contains_key(&schedule.uid) {
            Some(Work::Timers)
        } else if !schedule.is_task() {
            (self.has(ReplayGate::PendingWorkKept) && has_fired_timer()).then_some(Work::Timers)
        } else if schedule.unfinished + schedule.pending_follow_ups > 0 {
            Some(Work::Firings)
        } else {
            self.dead_letters.has_schedule(schedule.uid).then_some(Work::DeadLetters)
        }
    }

    /// Returns true if `apply` does not prune a schedule. Before format version 6, it knows only of timers.
    pub(crate) fn is_spared(&self, uid: ScheduleUid) -> bool {
        let work = self.schedule(uid).and_then(|schedule| self.work_of(schedule));
        work.is_some_and(|work| work == Work::Timers || self.has(ReplayGate::TasksKeptWhileBusy))
    }

    /// Returns the schedule with this name, or else the one that had it before a rename.
    pub fn named_now_or_before(&self, name: &ScheduleName) -> Option<&Arc<Schedule>> {
        self.named(name).or_else(|| self.schedule(self.former_names.get(name)?))
    }

    /// Returns true if a task has a former name.
    pub fn has_former_names(&self) -> bool {
        !self.former_names.of_tasks.is_empty()
    }

    /// Returns all names of the renamed tasks in a queue that have or had a handler.
    pub fn names_of_handler<'a>(
        &'a self,
        queue: &'a str,
        handler: &'a str,
    ) -> impl Iterator<Item = &'a ScheduleName> {
        let is_in_queue = move |task: &Arc<Schedule>| {
            task.is_task() && task.definition.target.queue().is_some_and(|own| **own == *queue)
        };
        let tasks = self.former_names.with_handler(handler);
        tasks
            .filter(move |(uid, _)| self.schedule(*uid).is_some_and(is_in_queue))
            .flat_map(|(_, names)| names)
    }

    /// Returns the schedules that call a task by a former name, or follow settings that it no longer has. Each comes
    /// with the definition that it should have.
    pub fn outdated_callers(&self) -> impl Iterator<Item = (&Arc<Schedule>, Definition)> {
        let outdated = self.callers.iter().filter_map(|((name, copy), uids)| {
            let task = self.named_now_or_before(name).filter(|task| task.is_task())?;
            let settings = copy
                .as_ref()
                .and_then(|copy| Settings::from_definition(&task.definition, copy.has_fixed_delay));
            (task.name != *name || settings != *copy).then_some((task, settings, uids))
        });
        outdated.flat_map(move |(task, settings, uids)| {
            uids.iter().filter_map(move |uid| {
                let caller = self.schedule(*uid)?;
                let updated = match &settings {
                    Some(settings) => settings.given_to(&caller.definition),
                    None => with_handler(&caller.definition, task.name.name()),
                };
                Some((caller, updated))
            })
        })
    }

    /// Gives a schedule a name that no other has, in its namespace. The caller then writes its new revision.
    pub(crate) fn rename(&mut self, uid: ScheduleUid, to: &ScheduleName) {
        let Some(before) = self.schedule(uid).cloned() else { return };
        self.release_incident_name(uid);
        if self.has(ReplayGate::IncidentNamesKept) && self.has_open_alert(uid) {
            self.problems.incident_names.0.entry(uid).or_insert_with(|| before.name.clone());
        }
        // The due index has the name beside each firing.
        let firings: Vec<Arc<Firing>> = self.live_firings_of(uid).cloned().collect();
        firings.iter().for_each(|firing| self.due.leave_firing(firing, &self.schedules));
        self.update_unindexed(uid, |schedule| schedule.name = to.clone());
        firings.iter().for_each(|firing| self.due.enter_firing(firing, &self.schedules));
        self.names.set(&before.name, None);
        self.names.set(to, Some(uid));
        self.deleted.take(to);
        self.callers.remove(uid, &before.name, &before.definition);
        self.callers.insert(uid, to, &before.definition);
        self.former_names.rename(uid, &before.name, to);
        if self.has(ReplayGate::ScheduleRenames) {
            self.windows.rename(&before.name, to, self.clock());
        }
        for letter in self.dead_letters.of(uid).cloned().collect::<Vec<_>>() {
            let renamed = DeadLetterRecord { schedule: to.clone(), ..Arc::unwrap_or_clone(letter) };
            self.dead_letters.insert(Arc::new(renamed));
        }
    }

    /// Lets the results that renamed schedules have had count for the schedules that run after their new names.
    pub(crate) fn rename_upstream_results(&mut self, new_names: &NewNames<'_>) {
        if new_names.is_empty() || !self.has(ReplayGate::RenamesInSets) {
            return;
        }
        self.joins.rename(new_names);
        for follow_up in
            self.follow_ups.clone().iter().filter(|it| matches!(it.next, FollowUpAction::Join { .. }))
        {
            if let Some(to) = new_names.get(&follow_up.cause.schedule) {
                let mut renamed = FollowUp::clone(follow_up);
                Arc::make_mut(&mut renamed.cause).schedule = (*to).clone();
                self.follow_ups.insert(Arc::new(renamed));
            }
        }
    }

    /// Forgets the [incident name](crate::state::problem::Problems::incident_name) of a schedule, and that its pages are
    /// [unrecorded](crate::state::incident::Incidents::unrecorded), once it has no open alert.
    pub(crate) fn release_incident_name(&mut self, uid: ScheduleUid) {
        let is_known =
            self.problems.incident_name(uid).is_some() || self.problems.incidents().unrecorded.contains(&uid);
        if is_known && !self.has_open_alert(uid) {
            self.problems.incident_names.0.remove(&uid);
            self.problems.incidents.0.unrecorded.remove(&uid);
        }
    }

    /// Returns true if an alert about a schedule is still to be sent, or still to be resolved.
    pub(crate) fn has_open_alert(&self, uid: ScheduleUid) -> bool {
        self.notices.has_any(uid)
            || self.problems.of(uid).is_some()
            || self.problems.missed_work_of(uid).is_some_and(|missed| missed.has_lapse)
            || self.schedule(uid).is_some_and(|schedule| self.roster.away_for(schedule).next().is_some())
    }
}
