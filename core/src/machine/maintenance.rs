//! Creates and deletes freezes and silences, and makes firings wait for the end of a freeze.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::alerts::notice;
use super::phase::{self, Wait};
use super::{ApplyContext, defer};
use crate::collections::fair_share::tenant_of;
use crate::model::event::Event;
use crate::model::firing::Firing;
use crate::model::idempotency::{Precondition, RequestMeta};
use crate::model::maintenance::{MAX_LENGTH, Maintenance, MaintenanceKind, Selector};
use crate::model::reply::{Change, Rejection, Reply};
use crate::model::schedule::Schedule;
use crate::primitives::format::{Needs, ReplayGate, Since};
use crate::primitives::time::Timestamp;
use crate::query::hold::{self, Hold, Times};

/// Creates or replaces a freeze or a silence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutMaintenance {
    pub kind: MaintenanceKind,
    pub name: Arc<str>,
    /// The schedules that it applies to.
    pub selector: Selector,
    /// A human-readable reason.
    pub note: Box<str>,
    /// Its start. Without one, or with a past one, it starts now or continues.
    pub from: Option<Timestamp>,
    pub until: Timestamp,
    /// See [`Maintenance::catch_up`].
    pub catch_up: Since<6, bool>,
    /// See [`Maintenance::run_once`].
    pub run_once: Since<7, bool>,
    pub condition: Precondition,
    pub request: RequestMeta,
    pub needs: Needs<5>,
}

/// Deletes a freeze or a silence, which also ends it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteMaintenance {
    pub kind: MaintenanceKind,
    pub name: Arc<str>,
    pub condition: Precondition,
    pub request: RequestMeta,
    pub needs: Needs<5>,
}

pub(super) fn put(cx: &mut ApplyContext<'_>, command: &PutMaintenance) -> Result<Reply, Rejection> {
    let (now, old) = (cx.commit.at, cx.state.windows.get(command.kind, &command.name).cloned());
    command.condition.check(old.as_ref().map(|old| old.updated_index))?;
    let began = old.as_ref().filter(|old| old.covers(now) || old.until == command.until);
    let began = began.map_or(now, |old| old.from.min(now));
    let window = Maintenance {
        kind: command.kind,
        name: command.name.clone(),
        selector: command.selector.clone(),
        note: command.note.clone(),
        from: command.from.filter(|from| *from > now).unwrap_or(began),
        until: command.until,
        catch_up: command.catch_up,
        run_once: command.run_once,
        updated_index: cx.commit.index,
        updated_by: command.request.by.clone(),
    };
    let content = |window: &Maintenance| {
        let Maintenance { selector, note, from, until, catch_up, run_once, .. } = window.clone();
        (selector, note, from, until, catch_up, run_once)
    };
    if let Some(old) = old.as_ref().filter(|old| content(old) == content(&window)) {
        return Ok(Reply::Setting(Change::Unchanged, old.updated_index, Needs));
    }
    check(cx, &window)?;
    store(cx, window);
    Ok(Reply::Setting(if old.is_some() { Change::Changed } else { Change::Created }, cx.commit.index, Needs))
}

/// Adds or replaces a window, whatever the limits are.
pub(super) fn store(cx: &mut ApplyContext<'_>, window: Maintenance) {
    let old = cx.state.windows.get(window.kind, &window.name).cloned();
    cx.emit(Event::MaintenancePut { window: Arc::new(window.clone()), needs: Needs });
    cx.state.windows.insert(window, cx.commit.at, cx.state.capacities.ended_windows);
    old.iter().for_each(|old| release(cx, old));
}

fn check(cx: &ApplyContext<'_>, new: &Maintenance) -> Result<(), Rejection> {
    if new.until <= new.from.max(cx.commit.at) || new.until.since(new.from) > MAX_LENGTH {
        let why = "the end must be in the future, after the start, and at most 366 days after it";
        return Err(Rejection::Invalid(why.into()));
    }
    if new.selector.schedule.0.is_some()
        && (new.kind == MaintenanceKind::Freeze || new.selector.namespace.is_none())
    {
        return Err(Rejection::Invalid("only a silence with a namespace can name a schedule".into()));
    }
    check_limits(cx, new)
}

fn check_limits(cx: &ApplyContext<'_>, new: &Maintenance) -> Result<(), Rejection> {
    let is_separate = cx.has(ReplayGate::SeparateWindowLimits);
    let what = match new.kind {
        _ if !is_separate => "freezes and silences",
        MaintenanceKind::Freeze => "freezes",
        MaintenanceKind::Silence => "silences",
    };
    let is_counted = |window: &&Arc<Maintenance>| {
        let is_replaced = (window.kind, &window.name) == (new.kind, &new.name);
        !is_replaced && window.until > cx.commit.at && (window.kind == new.kind || !is_separate)
    };
    let open = || cx.state.windows.iter().filter(is_counted);
    let (quota, tenant) = (cx.quota(|sizes| sizes.windows), tenant_of(&new.name));
    let own = || open().filter(|other| !quota.has_shares || tenant_of(&other.name) == tenant);
    let counts_in_namespace = |window: &Maintenance| {
        window.selector.namespace.is_some() && (window.selector.schedule.0.is_none() || !is_separate)
    };
    let of_namespace = own()
        .filter(|other| counts_in_namespace(other) && other.selector.namespace == new.selector.namespace);
    let max = cx.capacities().windows_per_namespace;
    let why = if counts_in_namespace(new) && of_namespace.count() >= max {
        format!("the namespace has {max} {what}; delete one").into()
    } else if quota.admits(tenant, own().count(), open().count()) {
        return Ok(());
    } else if quota.has_shares {
        quota.refusal(tenant, own().count(), what)
    } else {
        format!("the cluster has {} {what}; delete one", quota.size).into()
    };
    Err(Rejection::Limit(why))
}

pub(super) fn delete(cx: &mut ApplyContext<'_>, command: &DeleteMaintenance) -> Result<Reply, Rejection> {
    let window = cx.state.windows.get(command.kind, &command.name);
    command.condition.check(window.map(|window| window.updated_index))?;
    Ok(Reply::Deleted(remove(cx, command.kind, &command.name, &command.request.by)))
}

/// Removes a window. Returns false if there is none.
pub(super) fn remove(cx: &mut ApplyContext<'_>, kind: MaintenanceKind, name: &str, by: &str) -> bool {
    let Some(window) = cx.state.windows.get(kind, name).cloned() else { return false };
    cx.state.windows.remove(&window);
    release(cx, &window);
    cx.emit(Event::MaintenanceDeleted { window, by: by.into(), needs: Needs });
    true
}

/// Ends a window that was removed or replaced. The firings that it held stop waiting, unless a freeze still holds them.
fn release(cx: &mut ApplyContext<'_>, old: &Maintenance) {
    if old.kind == MaintenanceKind::Freeze
        && old.from < cx.commit.at
        && cx.has(ReplayGate::RemovedFreezesKept)
    {
        let elapsed = Maintenance { until: old.until.min(cx.commit.at), ..old.clone() };
        cx.state.removed_freezes.insert(0, Arc::new(elapsed));
        cx.state.removed_freezes.truncate(cx.state.capacities.ended_windows);
    }
    if old.kind == MaintenanceKind::Freeze && old.covers(cx.commit.at) {
        let held = cx.state.due().waiting_until(old.until).filter_map(|id| cx.state.firing(id));
        for firing in held.cloned().collect::<Vec<_>>() {
            let (until, run_once) = cx
                .state
                .freeze_of(&firing, cx.commit.at)
                .map_or((cx.commit.at, old.run_once.0), |it| (it.until, it.run_once.0));
            wait(cx, &firing, until, run_once);
        }
        if cx.has(ReplayGate::DeferredWork) {
            notice::freeze_ended(cx, old);
            defer::review(cx, |schedule| old.selector.selects(schedule));
        }
    }
}

/// Returns the name and the end of the freeze that skips a scheduled time. A freeze in which firings would wait also
/// skips it, once the schedule has too many unfinished firings.
pub(super) fn skips(
    cx: &ApplyContext<'_>,
    schedule: &Schedule,
    at: Timestamp,
) -> Option<(Arc<str>, Timestamp)> {
    let removed = cx.state.removed_freezes.iter().map(|freeze| &**freeze);
    let removed = removed.filter(|freeze| freeze.covers(at) && freeze.selector.selects(schedule));
    let present = (!cx.state.windows.is_empty()).then(|| hold::planned(cx.state, schedule));
    let skipping = present.into_iter().flatten().chain(removed.map(Hold::Freeze)).filter_map(|hold| {
        let Hold::Freeze(freeze) = hold else { return None };
        let skips = match hold.kind().times_at(&schedule.definition, cx.state.format_level()) {
            Times::Skipped => true,
            Times::Wait => schedule.unfinished >= cx.capacities().unfinished,
            Times::CatchUp | Times::Overlap => false,
        };
        (skips && freeze.covers(at)).then_some(freeze)
    });
    skipping.max_by_key(|freeze| freeze.until).map(|freeze| (freeze.name.clone(), freeze.until))
}

/// Makes a firing that could start wait for the end of a freeze. Returns true if there is one.
pub(super) fn hold(cx: &mut ApplyContext<'_>, firing: &Firing) -> bool {
    let Some(freeze) = cx.state.freeze_of(firing, cx.commit.at) else { return false };
    wait(cx, firing, freeze.until, freeze.run_once.0);
    super::release::step_aside(cx, firing);
    true
}

/// A freeze with `run_once` ends with a run, whatever the window is.
fn wait(cx: &mut ApplyContext<'_>, firing: &Firing, until: Timestamp, run_once: bool) {
    if run_once {
        phase::excuse(cx, firing.id, until);
    }
    phase::postpone(cx, firing.id, until, Wait::Hold);
}
