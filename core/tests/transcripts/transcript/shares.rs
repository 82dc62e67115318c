//! A namespace within its share loses nothing because of another. The checks count entries, and call no code that decides.

use std::collections::BTreeMap;

use campanile_core::machine::command::Operation;
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::event::{Event, SkipReason};
use campanile_core::model::reply::{Rejection, Reply};
use campanile_core::state::notice::Notice;

use super::audit::Entry;

pub fn check(entry: &Entry<'_>) {
    only_a_large_holder_is_refused(entry);
    only_a_large_holder_loses_dead_letters(entry);
    only_a_large_holder_loses_notices(entry);
    only_a_large_holder_loses_permanent_workers(entry);
    only_a_namespace_that_fills_a_queue_is_skipped(entry);
    timers_leave_room(entry);
    only_its_own_kind_fills_a_namespace(entry);
    waiting_payloads_count_in_the_quota(entry);
}

fn prefix(name: &str) -> &str {
    name.split_once('.').map_or("", |(prefix, _)| prefix)
}

fn count<'a>(holders: impl Iterator<Item = &'a str>) -> BTreeMap<&'a str, usize> {
    let mut counts = BTreeMap::new();
    holders.for_each(|holder| *counts.entry(holder).or_default() += 1);
    counts
}

/// Returns true if a holder has fewer entries than are free.
fn is_within_quota(counts: &BTreeMap<&str, usize>, holder: &str, size: usize) -> bool {
    counts.get(holder).unwrap_or(&0) + counts.values().sum::<usize>() < 2 * size
}

fn only_a_large_holder_is_refused(entry: &Entry<'_>) {
    let (machine, sizes) = (entry.after, entry.after.capacities());
    // The other limits are those of idempotency keys, and of the windows of one namespace.
    let Reply::Rejected(Rejection::Limit(why)) = entry.reply else { return };
    if why.starts_with("the cluster remembers") || why.starts_with("the namespace has") {
        return;
    }
    let (name, names, size): (&str, Vec<&str>, usize) = match &entry.command.body {
        Operation::PutCalendar(put) => {
            (&put.name, machine.calendars_after(None).map(|it| &**it.0).collect(), sizes.calendars)
        }
        Operation::PutSecret(put) => {
            (&put.name, machine.secrets_after(None).map(|it| &**it.0).collect(), sizes.secrets)
        }
        Operation::PutQueue(put) => (&put.name, machine.queues().map(|it| &**it.0).collect(), sizes.queues),
        Operation::PutMaintenance(put) => {
            // Silences and freezes have separate quotas.
            let open =
                machine.windows().iter().filter(|it| it.until > machine.clock() && it.kind == put.kind);
            (&put.name, open.map(|it| &*it.name).collect(), sizes.windows)
        }
        _ => return,
    };
    let counts = count(names.into_iter().map(prefix));
    assert!(
        !is_within_quota(&counts, prefix(name), size),
        "a namespace within its share was refused: {name}"
    );
    assert!(!prefix(name).is_empty() || counts.contains_key(""), "the admin has no room");
}

/// The limit of a namespace counts neither the other kind of window, nor the silences of single schedules.
fn only_its_own_kind_fills_a_namespace(entry: &Entry<'_>) {
    let (Operation::PutMaintenance(put), Reply::Rejected(Rejection::Limit(why))) =
        (&entry.command.body, entry.reply)
    else {
        return;
    };
    if why.starts_with("the namespace has") {
        let same = entry
            .before
            .windows()
            .iter()
            .filter(|it| it.kind == put.kind && it.selector.schedule.0.is_none());
        let count = same.filter(|it| it.selector.namespace == put.selector.namespace).count();
        assert!(
            put.selector.schedule.0.is_none() && count >= entry.before.capacities().windows_per_namespace,
            "{why}"
        );
    }
}

/// Whoever loses a dead letter to a full list had at least an equal part of it.
fn only_a_large_holder_loses_dead_letters(entry: &Entry<'_>) {
    let (before, after) = (entry.before.dead_letters(), entry.after.dead_letters());
    let has_ended = |event: &Event| matches!(event, Event::AttemptEnded { .. });
    // Other rows can remove dead letters for other reasons.
    if !entry.rows.iter().all(|row| has_ended(&row.event)) {
        return;
    }
    let (added, size) = (entry.rows.len(), entry.after.capacities().dead_letters);
    let counts = count(before.iter().map(|letter| letter.schedule.namespace()));
    // The random sequences have three namespaces.
    let share = size / 3;
    for lost in before.iter().filter(|letter| added > 0 && after.get(letter.firing).is_none()) {
        let is_own = |event: &Event| {
            let Event::AttemptEnded { firing, .. } = event else { return false };
            entry
                .before
                .schedule(firing.uid)
                .is_some_and(|it| it.name.namespace() == lost.schedule.namespace())
        };
        let own = entry.rows.iter().filter(|row| is_own(&row.event)).count();
        assert!(
            counts[lost.schedule.namespace()] + own > share,
            "a namespace within its share has lost a dead letter"
        );
        // "One job's failures do not evict the dead letters of another."
        let kept = |name: &ScheduleName| after.iter().filter(|it| it.schedule == *name).count();
        let mut neighbours = after.iter().filter(|it| it.schedule.namespace() == lost.schedule.namespace());
        assert!(
            !entry.has_format_11() || neighbours.all(|it| kept(&it.schedule) <= kept(&lost.schedule) + added),
            "a schedule has lost a dead letter to one that has more"
        );
    }
}

/// A failure has its notice, unless the namespace has as many as are free.
fn only_a_large_holder_loses_notices(entry: &Entry<'_>) {
    let machine = entry.after;
    if machine.notices().dropped() == entry.before.notices().dropped() {
        return;
    }
    let of_schedules = machine.notices().iter().filter(|notice| notice.uid != Notice::CLUSTER);
    let counts = count(of_schedules.map(|notice| notice.schedule.namespace()));
    for schedule in machine.schedules_after(None).filter(|it| it.definition.policy.notify.is_none()) {
        let has_failed = entry
            .before
            .schedule(schedule.uid)
            .is_some_and(|it| it.consecutive_failures < schedule.consecutive_failures);
        assert!(
            !has_failed
                || machine.notices().iter().any(|notice| notice.uid == schedule.uid)
                || !is_within_quota(&counts, schedule.name.namespace(), machine.capacities().notices),
            "a namespace within its share has lost a notice"
        );
    }
}

fn only_a_large_holder_loses_permanent_workers(entry: &Entry<'_>) {
    let Operation::UpdateRoster(update) = &entry.command.body else { return };
    let (workers, size) = (entry.after.roster().workers(), entry.after.capacities().permanent_workers);
    let counts = count(workers.keys().map(|(queue, _)| prefix(queue)));
    for (key, _) in update.present.iter().filter(|_| update.forgotten.is_empty()) {
        let is_refused = !workers.contains_key(key) && !matches!(entry.reply, Reply::Rejected(_));
        assert!(
            !is_refused || !is_within_quota(&counts, prefix(&key.0), size),
            "a namespace within its share has lost a worker"
        );
    }
}

/// Without a limit of its own, a namespace loses a time only to its own firings in the same queue.
fn only_a_namespace_that_fills_a_queue_is_skipped(entry: &Entry<'_>) {
    let machine = entry.before;
    for row in entry.rows {
        let Event::Skipped { uid, reason: SkipReason::NamespaceLimit(_), .. } = row.event else { continue };
        let Some(schedule) = machine.schedule(uid) else { continue };
        let namespace = schedule.name.namespace();
        if machine.quotas().get(namespace).is_some_and(|quota| quota.limits.firings.is_some()) {
            continue;
        }
        let is_own = |uid| machine.schedule(uid).is_some_and(|it| it.name.namespace() == namespace);
        let queue = schedule.definition.target.limiting_queue();
        // A retry can move to the queue of a later revision in this entry.
        let is_in_queue = |id| {
            [machine, entry.after]
                .iter()
                .filter_map(|it| it.firing(id))
                .any(|it| it.definition.target.limiting_queue() == queue)
        };
        let waiting = machine.live_firings().filter(|it| is_own(it.id.uid) && is_in_queue(it.id));
        let added = entry
            .rows
            .iter()
            .filter(|row| matches!(row.event, Event::Fired { firing, .. } if is_own(firing.uid)));
        assert!(
            queue.is_some() && waiting.count() + added.count() >= machine.capacities().queued,
            "a namespace within its share has lost a time"
        );
    }
}

/// A namespace that adds timers leaves an eighth of its bytes to the others.
fn timers_leave_room(entry: &Entry<'_>) {
    let Operation::LeaseOps(work) = &entry.command.body else { return };
    let [change] = &work.timers.0[..] else { return };
    let (usage, limits, namespace) = (entry.after.timer_usage(), change.limits, change.name.namespace());
    let held = usage.bytes_of(namespace);
    if held > entry.before.timer_usage().bytes_of(namespace) && limits.namespace < limits.cluster {
        assert!(usage.bytes + held / 8 <= limits.cluster, "a namespace has taken the last room for timers");
    }
}

/// A namespace cannot add a timer while its timers and the payloads of its unfinished firings exceed its limit.
fn waiting_payloads_count_in_the_quota(entry: &Entry<'_>) {
    let Operation::LeaseOps(work) = &entry.command.body else { return };
    let ([change], true) = (&work.timers.0[..], work.settles.is_empty()) else { return };
    let (machine, namespace) = (entry.after, change.name.namespace());
    let timers = machine.timer_usage().bytes_of(namespace);
    if timers > entry.before.timer_usage().bytes_of(namespace) {
        let is_own = |uid| machine.schedule(uid).is_some_and(|it| it.name.namespace() == namespace);
        let own = machine.live_firings().filter(|it| is_own(it.id.uid));
        let payloads: usize = own.filter_map(|it| Some(it.payload.as_ref()?.len())).sum();
        assert!(timers + payloads as u64 <= change.limits.namespace, "a namespace has exceeded its bytes");
    }
}
