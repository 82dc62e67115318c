//! Invariants of the state machine. The check reads the whole state, so it is for tests and simulations.
//! A node that starts logs a violation, and continues.

use std::collections::{BTreeMap, BTreeSet};

use super::Machine;
use crate::model::backfill::{Backfill, BackfillState};
use crate::model::firing::{FiringKind, Phase};
use crate::primitives::format::ReplayGate;
use crate::primitives::id::{BackfillId, ScheduleUid};
use crate::query::blocking;
use crate::recurrence::spec::Exclusion;
use crate::state::due::DueIndex;

/// Checks all invariants.
/// Fails with a description of the first violation.
pub fn check(machine: &Machine) -> Result<(), String> {
    names_and_schedules_agree(machine)?;
    schedules_are_valid(machine)?;
    firings_are_valid(machine)?;
    sessions_are_valid(machine)?;
    backfills_are_valid(machine)?;
    follow_ups_are_valid(machine)?;
    tokens_are_valid(machine)?;
    timers_are_valid(machine)?;
    quotas_match_state(machine)?;
    due_index_matches_state(machine)
}

fn names_and_schedules_agree(machine: &Machine) -> Result<(), String> {
    if machine.names.len() != machine.schedules.len() {
        return Err(format!("{} names for {} schedules", machine.names.len(), machine.schedules.len()));
    }
    for (uid, schedule) in &machine.schedules {
        if schedule.uid != *uid || machine.names.get(&schedule.name) != Some(*uid) {
            return Err(format!("the name {} has no matching schedule", schedule.name));
        }
    }
    for (uid, names) in &machine.former_names.of_tasks {
        let selects_it = |name| machine.named_now_or_before(name).is_some_and(|task| task.uid == *uid);
        if names.last() != machine.schedule(*uid).map(|task| &task.name) || !names.iter().all(selects_it) {
            return Err(format!("the names {names:?} do not belong to schedule {uid}"));
        }
    }
    Ok(())
}

fn quotas_match_state(machine: &Machine) -> Result<(), String> {
    match machine.quotas().iter().find(|(namespace, quota)| quota.usage != machine.count_usage(namespace)) {
        Some((namespace, quota)) => Err(format!("the namespace {namespace} does not have {:?}", quota.usage)),
        None => Ok(()),
    }
}

fn schedules_are_valid(machine: &Machine) -> Result<(), String> {
    for schedule in machine.schedules.values() {
        let name = &schedule.name;
        if schedule.next_at.is_some_and(|next_at| next_at <= schedule.watermark) {
            return Err(format!("the next time of {name} is not after its watermark"));
        }
        let has_times = match schedule.definition.fixed_delay() {
            Some(_) => machine.fixed_delay_due(schedule).is_some(),
            None => !schedule.definition.specs.is_empty(),
        };
        let needs_next = schedule.is_active() && has_times;
        if needs_next != schedule.next_at.is_some() {
            return Err(format!("{name} is {:?} with next time {:?}", schedule.state, schedule.next_at));
        }
        let unfinished = machine.live_firings_of(schedule.uid).count();
        if unfinished != schedule.unfinished as usize {
            return Err(format!(
                "{name} counts {} unfinished firings, but has {unfinished}",
                schedule.unfinished
            ));
        }
        let blocked =
            machine.live_firings_of(schedule.uid).filter(|firing| firing.phase == Phase::Blocked).count();
        // See `MachineState::miscount_blocked`.
        let may_be_higher = !machine.has(ReplayGate::ExactBlockedCount);
        if blocked > schedule.held as usize || blocked < schedule.held as usize && !may_be_higher {
            return Err(format!("{name} counts {} blocked firings, but has {blocked}", schedule.held));
        }
        let notifications =
            machine.live_firings_of(schedule.uid).filter(|firing| firing.is_notification()).count();
        if notifications != schedule.live_notifications as usize {
            return Err(format!(
                "{name} counts {} notifications, but has {notifications}",
                schedule.live_notifications
            ));
        }
        if let Some(secret) = schedule.definition.secrets().find(|secret| machine.secret(secret).is_none()) {
            return Err(format!("{name} uses the secret {secret}, which does not exist"));
        }
        for calendar in schedule.definition.exclude.iter().filter_map(Exclusion::calendar) {
            if machine.calendar(calendar).is_none() {
                return Err(format!("{name} uses the calendar {calendar}, which does not exist"));
            }
        }
    }
    Ok(())
}

fn firings_are_valid(machine: &Machine) -> Result<(), String> {
    for firing in machine.live_firings() {
        let id = firing.id;
        if firing.decided.at < id.scheduled_at {
            return Err(format!("{id:?} was decided before its scheduled time"));
        }
        if firing.reserved_until().is_some() && firing.ready_at().is_none_or(|at| at > machine.clock()) {
            return Err(format!("{id:?} has a reservation, but cannot start"));
        }
        if firing.pending_report.0.is_some() && firing.lease().is_none() {
            return Err(format!("{id:?} has a pending report, but no running attempt"));
        }
        match &firing.phase {
            // A ping can come between the deadline and the tick that ends the firing. Its lease lasts one millisecond.
            Phase::Running(lease)
                if firing.definition.target.ping().is_some()
                    && lease.until == lease.started_at.next_millis() => {}
            Phase::Running(lease) if lease.until > firing.deadline() => {
                return Err(format!("the lease of {id:?} ends after its deadline"));
            }
            Phase::Running(lease) if lease.attempt != firing.attempt => {
                return Err(format!(
                    "{id:?} runs attempt {}, but the last attempt is {}",
                    lease.attempt, firing.attempt
                ));
            }
            Phase::Ready if firing.attempt.0 != 0 => {
                return Err(format!("{id:?} is ready after an attempt"));
            }
            Phase::Blocked if firing.attempt.0 != 0 && !firing.waits_for_its_job() => {
                return Err(format!("{id:?} is blocked after an attempt by a strict rule"));
            }
            Phase::Blocked
                if firing.claim.0.is_some()
                    && blocking::blocker(machine, firing, machine.clock()).is_none() =>
            {
                return Err(format!("{id:?} is blocked by no firing that can make progress"));
            }
            Phase::Ready | Phase::Waiting { .. } | Phase::Running(_) | Phase::Blocked => {}
        }
    }
    Ok(())
}

fn sessions_are_valid(machine: &Machine) -> Result<(), String> {
    for ((id, attempt), session) in machine.sessions.iter() {
        let running = machine.firing(id).and_then(|firing| firing.lease()).map(|lease| lease.attempt);
        if running != Some(attempt) && !machine.is_unreported(id, attempt) {
            return Err(format!("session {session} has attempt {attempt} of {id:?}, which awaits no report"));
        }
    }
    Ok(())
}

fn backfills_are_valid(machine: &Machine) -> Result<(), String> {
    let mut unfinished: BTreeMap<BackfillId, u32> = BTreeMap::new();
    for firing in machine.live_firings() {
        if let FiringKind::Backfill(id) = firing.kind {
            *unfinished.entry(id).or_default() += 1;
        }
    }
    let mut running: BTreeSet<ScheduleUid> = BTreeSet::new();
    for backfill in machine.backfills() {
        let id = backfill.id;
        if backfill.is_running() && !running.insert(backfill.uid) {
            return Err(format!("backfill {id} runs at the same time as another one of its schedule"));
        }
        if backfill.unfinished != unfinished.get(&id).copied().unwrap_or(0) {
            return Err(format!(
                "backfill {id} counts {} unfinished firings, but the firings give {unfinished:?}",
                backfill.unfinished
            ));
        }
        backfill_is_valid(machine, backfill).map_err(|why| format!("backfill {id} {why}"))?;
    }
    let ended = machine.backfills().count() - running.len();
    if running.len() > machine.table_quota(machine.capacities.running_backfills).most()
        || ended > machine.capacities.ended_backfills
    {
        return Err(format!("too many backfills: {} running, {ended} ended", running.len()));
    }
    Ok(())
}

fn backfill_is_valid(machine: &Machine, backfill: &Backfill) -> Result<(), &'static str> {
    let plan = &backfill.plan;
    if backfill.position < plan.after || backfill.position > plan.until {
        return Err("is outside of its range");
    }
    if backfill.unfinished > plan.max_in_flight {
        return Err("exceeds max_in_flight");
    }
    if backfill.fired != backfill.succeeded + backfill.failed + u64::from(backfill.unfinished) {
        return Err("has an inconsistent number of firings");
    }
    if backfill.is_running() == backfill.ended_at.is_some() {
        return Err("has an end time that does not match its state");
    }
    if backfill.state == BackfillState::Completed && backfill.position != plan.until {
        return Err("is completed before the end of its range");
    }
    if backfill.is_running() {
        let schedule = machine.schedule(backfill.uid).ok_or("runs, but its schedule does not exist")?;
        if schedule.name != backfill.name
            || plan.until > schedule.watermark
            || plan.until > backfill.created_at
        {
            return Err("has a range beyond the watermark of its schedule");
        }
    }
    Ok(())
}

fn follow_ups_are_valid(machine: &Machine) -> Result<(), String> {
    let mut pending: BTreeMap<ScheduleUid, u32> = BTreeMap::new();
    for follow_up in machine.follow_ups() {
        *pending.entry(follow_up.from).or_default() += 1;
    }
    for schedule in machine.schedules.values() {
        let chained = pending.remove(&schedule.uid).unwrap_or(0);
        if chained != schedule.pending_follow_ups {
            return Err(format!(
                "{} counts {} pending follow-ups, but has {chained}",
                schedule.name, schedule.pending_follow_ups
            ));
        }
    }
    if pending.is_empty() {
        Ok(())
    } else {
        Err("a pending follow-up belongs to a schedule that does not exist".into())
    }
}

fn tokens_are_valid(machine: &Machine) -> Result<(), String> {
    let tokens = machine.tokens();
    if tokens.len() > machine.capacities.tokens {
        return Err(format!("too many tokens: {}", tokens.len()));
    }
    match tokens.iter().find(|(_, token)| !token.access.is_within_limits()) {
        Some((name, _)) => Err(format!("the token {name} has no scope, or too many scopes or namespaces")),
        None => Ok(()),
    }
}

fn timers_are_valid(machine: &Machine) -> Result<(), String> {
    if let Some(uid) = machine.timers.keys().find(|uid| machine.schedule(**uid).is_none()) {
        return Err(format!("schedule {uid} has timers, but does not exist"));
    }
    let counted = machine.live_firings().filter(|firing| machine.schedule(firing.id.uid).is_some());
    let payloads: usize = counted.map(|firing| firing.quota_bytes()).sum();
    if payloads as u64 != machine.payload_usage.bytes {
        return Err("the size of all payloads is wrong".into());
    }
    let bytes: u64 = machine.timers.values().map(|set| set.bytes()).sum();
    if bytes == machine.timer_usage.bytes { Ok(()) } else { Err("the size of all timers is wrong".into()) }
}

fn due_index_matches_state(machine: &Machine) -> Result<(), String> {
    let mut due = DueIndex::new(machine.format_level, machine.due.queued().turns().clone());
    for (name, queue) in machine.queues() {
        due.configure_queue(name, &queue.settings);
    }
    machine.secrets_after(None).for_each(|(name, secret)| due.enter_secret(name, secret));
    machine.schedules.values().for_each(|schedule| due.insert(schedule));
    machine.live_firings().for_each(|firing| due.enter_firing(firing, &machine.schedules));
    machine.timers.keys().for_each(|uid| due.set_next_timer(*uid, machine.next_timer_of(*uid)));
    machine.backfills.values().for_each(|backfill| due.enter_backfill(backfill));
    machine.success_due.iter().for_each(|(uid, at)| due.enter_success(Some(*at), *uid));
    if let Some(uid) = machine.success_due.keys().find(|uid| machine.schedule(**uid).is_none()) {
        return Err(format!("a success of schedule {uid} is expected, but it does not exist"));
    }
    if let Some(uid) = machine.problems.uids().find(|uid| machine.schedule(*uid).is_none()) {
        return Err(format!("schedule {uid} has a problem, but does not exist"));
    }
    let noted =
        machine.deferred.times.keys().chain(machine.deferred.timers.keys()).chain(machine.pings.keys());
    if let Some(uid) = noted.into_iter().find(|uid| machine.schedule(**uid).is_none()) {
        return Err(format!("schedule {uid} has deferred work or pings, but does not exist"));
    }
    if due == machine.due { Ok(()) } else { Err("the due index does not match the state".into()) }
}
