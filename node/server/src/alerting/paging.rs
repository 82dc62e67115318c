//! Compares the open incidents with their pages, and plans the triggers and resolves that make them equal.
//!
//! A PagerDuty service sees only the schedules whose settings name it, so its page ends when those have recovered.
//! A page is committed before it is sent, so that the next leader can resolve it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use campanile_core::command::IncidentChange;
use campanile_core::definition::{NoticeKind, NotifySettings};
use campanile_core::format::Since;
use campanile_core::incident::{MemberStatus, Page, PageKey, PageStatus};
use campanile_core::machine::Machine;
use campanile_core::notice::{About, MAX_NAMED_WORKERS, Notice};
use campanile_core::schedule::Schedule;

use super::message::{self, UnsentNotice};
use super::observation::{Observation, Observer};
use super::{Notifier, Recipient, audience, has_pages, id_text, pagerduty};
use crate::reports::health::detail;

/// Maximum number of unsent triggers of one service, which accepts about 120 requests a minute. Others follow later.
const MAX_UNSENT: usize = 10;

/// The part of an incident that one service sees.
struct Wanted<'a> {
    settings: NotifySettings,
    /// The schedules that have the problem now, outside of a silence.
    affected: Vec<Affected<'a>>,
    /// The first workers that are away.
    workers: Vec<Arc<str>>,
    /// Whether one of them has had it for the group wait.
    is_due: bool,
}

struct Affected<'a> {
    seen: &'a Observation<'a>,
    schedule: &'a Schedule,
    kind: NoticeKind,
    /// True if its runs cannot start, because a worker is away.
    lacks_worker: bool,
}

/// Returns the changes of the pages. Reads the ledger.
pub(super) fn plan(observer: Observer<'_>, notifier: &Notifier) -> Vec<IncidentChange> {
    let stored = observer.stored();
    let alerted = stored.members.iter().filter(|(_, member)| member.status.is_alerted());
    let all: Vec<_> = alerted.filter_map(|(subject, _)| observer.observe(subject.clone())).collect();
    let wanted = wanted(observer, notifier, &all);
    let mut changes = Vec::new();
    let mut used_keys = BTreeSet::new();
    let mut unsent = BTreeMap::<_, usize>::new();
    for (key @ (_, channel), page) in &stored.pages {
        match page.status {
            PageStatus::Resolving(_) if service(notifier, observer.machine, *key, page).is_none() => {
                tracing::warn!(
                    dedup_key = page.dedup_key,
                    "the routing key of an incident is gone; resolve it in PagerDuty"
                );
                changes.push(IncidentChange::Resolved(*key));
            }
            PageStatus::Resolving(_) => {}
            _ if !wanted.contains_key(key) => changes.push(IncidentChange::Resolve(*key)),
            _ => {
                used_keys.insert((*channel, page.dedup_key.clone()));
                *unsent.entry(*channel).or_default() += usize::from(page.status != PageStatus::Open);
            }
        }
    }
    for (key @ (incident, channel), wanted) in wanted {
        let unsent = unsent.entry(channel).or_default();
        if !wanted.is_due || stored.pages.contains_key(&key) || *unsent >= MAX_UNSENT {
            continue;
        }
        *unsent += 1;
        let mut page = new_page(observer, notifier, &wanted);
        if wanted.affected.len() > 1 || !used_keys.insert((channel, page.dedup_key.clone())) {
            page.dedup_key =
                pagerduty::key(&notifier.cluster, &format!("incident-{}", id_text(incident))).into();
        }
        changes.push(IncidentChange::Trigger(key, page));
    }
    changes
}

/// Returns the service of a page, unless its routing key has left the secrets or the configuration.
pub(super) fn service(
    notifier: &Notifier,
    machine: &Machine,
    (_, channel): PageKey,
    page: &Page,
) -> Option<Recipient> {
    let known = notifier.recipients(machine, notifier.configured.values().chain([&*page.settings]));
    known.into_iter().find(|recipient| recipient.id() == channel)
}

fn wanted<'a>(
    observer: Observer<'a>,
    notifier: &Notifier,
    all: &'a [Observation<'a>],
) -> BTreeMap<PageKey, Wanted<'a>> {
    let mut pages = BTreeMap::new();
    let mut listed = BTreeSet::new();
    let mut expanded = BTreeSet::new();
    let mut services = BTreeMap::new();
    for seen in all {
        let member = &observer.stored().members[&seen.subject];
        let is_current = !seen.is_over && member.status != MemberStatus::Recovering;
        let since = if member.status == MemberStatus::Relapsed {
            member.since
        } else {
            seen.since().unwrap_or(member.since)
        };
        let has_waited = observer.now.since(since) >= notifier.pace.group_wait;
        for schedule in seen.schedules.iter().filter(|it| has_pages(observer.machine, it.uid)) {
            for all in observer.settings(schedule) {
                let (Some(kind), Some(settings)) = (seen.event_for(&all), audience::pager(&all)) else {
                    continue;
                };
                let find = |settings: &_| {
                    notifier.recipients(observer.machine, [settings]).first().map(Recipient::id)
                };
                let Some(channel) = *services.entry(settings.clone()).or_insert_with_key(find) else {
                    continue;
                };
                let new = Wanted { settings, affected: Vec::new(), workers: Vec::new(), is_due: false };
                let page = pages.entry((member.incident, channel)).or_insert(new);
                if !is_current || observer.is_silenced(schedule) {
                    continue;
                }
                page.is_due |= has_waited;
                if let Some(name) = seen.subject.worker()
                    && page.workers.len() < MAX_NAMED_WORKERS
                    && !page.workers.contains(name)
                {
                    page.workers.push(Arc::clone(name));
                }
                let is_new = expanded.insert((member.incident, channel, schedule.uid));
                if !is_new {
                    continue;
                }
                let lacks_worker = seen.is_of_worker() && observer.impact().lacks_worker(schedule);
                for schedule in observer.expand(seen, schedule) {
                    let is_new = listed.insert((member.incident, channel, schedule.uid));
                    page.affected.extend(is_new.then_some(Affected { seen, schedule, kind, lacks_worker }));
                }
            }
        }
    }
    pages
}

/// Returns the page for an incident that is due, with the key of its first schedule.
fn new_page(observer: Observer<'_>, notifier: &Notifier, wanted: &Wanted<'_>) -> Page {
    let machine = observer.machine;
    let stops_jobs = wanted.affected.iter().any(|it| it.lacks_worker);
    let shown = wanted.affected.iter().filter(|it| it.lacks_worker || !stops_jobs);
    let notices: Vec<_> = shown.map(|affected| notice(observer, affected, &wanted.workers)).collect();
    let events = message::events(&notices, observer.records, machine);
    let payload = pagerduty::payload(&notifier.cluster, &events, stops_jobs);
    let mut settings = wanted.settings.clone();
    settings
        .pagerduty
        .take_if(|key| notifier.configured.values().any(|it| it.pagerduty.as_ref() == Some(&*key)));
    Page {
        dedup_key: pagerduty::dedup_key(&notifier.cluster, &events[0], &events[0].kind).into(),
        settings: Arc::new(settings),
        schedule: notices[0].notice.uid,
        status: PageStatus::Triggering(payload.to_string().into()),
    }
}

/// Describes the present problem of a schedule as a notice, so that a page has the same words as a message.
fn notice(observer: Observer<'_>, affected: &Affected<'_>, workers: &[Arc<str>]) -> UnsentNotice {
    let &Affected { seen, schedule, kind, .. } = affected;
    let condition = seen.condition.as_ref();
    let text =
        condition.map(|condition| detail(observer.machine, observer.health(), schedule, condition).into());
    let count = if kind == NoticeKind::Failed { schedule.consecutive_failures.max(1).into() } else { 1 };
    let notice = Notice {
        firing: seen.failure().or(condition.and_then(|condition| condition.firing)),
        workers: Since(if seen.is_of_worker() { workers.to_vec() } else { Vec::new() }),
        about: Since(About { reason: seen.reason(), texts: text.into_iter().collect(), ..About::default() }),
        ..Notice::new(schedule.uid, schedule.name.clone(), kind, observer.machine.applied(), observer.now)
    };
    UnsentNotice { notice: Arc::new(notice), count }
}
