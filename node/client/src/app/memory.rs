//! The timers and the clock of an application in a test.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use campanile_core::definition::ScheduleName;
use campanile_core::time::Timestamp;
use serde_json::value::{RawValue, to_raw_value};

use campanile_api::time::Rfc3339;
use campanile_api::timer::{NewTimer, Timer};
use campanile_core::timer::Timer as CoreTimer;

#[derive(Debug)]
pub(super) struct Memory(Mutex<State>);

#[derive(Debug)]
struct State {
    now: Timestamp,
    timers: BTreeMap<(ScheduleName, String), Timer>,
}

impl Memory {
    pub(super) fn new(now: Timestamp) -> Self {
        Self(Mutex::new(State { now, timers: BTreeMap::new() }))
    }

    pub(super) fn now(&self) -> Timestamp {
        self.state().now
    }

    pub(super) fn set(&self, schedule: &ScheduleName, new: &NewTimer) {
        let State { now, timers } = &mut *self.state();
        let at =
            new.timer.at.map_or_else(|| *now + new.timer.delay.unwrap_or_default().0, |at| at.0.max(*now));
        let id = (schedule.clone(), new.key.clone());
        if !(new.if_absent && timers.contains_key(&id)) {
            timers.insert(id, CoreTimer { key: &new.key, at, payload: &new.timer.payload.0 }.into());
        }
    }

    /// Returns true if the timer waited.
    pub(super) fn cancel(&self, schedule: &ScheduleName, key: &str) -> bool {
        self.state().timers.remove(&(schedule.clone(), key.to_owned())).is_some()
    }

    /// Returns timers as a node does.
    pub(super) fn list(&self, schedule: &ScheduleName, prefix: &str) -> Vec<Box<RawValue>> {
        let state = self.state();
        let found = state.timers.iter().filter(|((of, key), _)| of == schedule && key.starts_with(prefix));
        found.filter_map(|(_, timer)| to_raw_value(timer).ok()).collect()
    }

    /// Removes the first timer that is due by `until`, and moves the clock to its time. Without one, moves it to `until`.
    pub(super) fn take_due(&self, until: Timestamp) -> Option<(ScheduleName, Timer)> {
        let State { now, timers } = &mut *self.state();
        let first =
            timers.iter().filter(|(_, timer)| timer.at <= Rfc3339(until)).min_by_key(|(_, timer)| timer.at);
        *now = first.map_or(until, |(_, timer)| timer.at.0);
        let id = first?.0.clone();
        timers.remove(&id).map(|timer| (id.0, timer))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
